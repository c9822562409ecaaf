//! Adapts the size of batches, because a full batch can exceed every timeout on a slow link or with a slow trigger.

use std::time::Duration;

const ROWS_MAX: i64 = 5_000;
/// `claim.sql` divides the rows among up to this many tenants, and each needs at least one.
const ROWS_MIN: i64 = 256;
const BYTES_MAX: i64 = 8 << 20;
const HALVINGS_MAX: u32 = 7;
/// The limit doubles after a batch that is read, sent and settled within this time.
const FAST: Duration = Duration::from_secs(2);

/// The maximum size of the next batch.
#[derive(Clone, Copy, Default)]
pub(crate) struct BatchLimit {
    halvings: u32,
}

impl BatchLimit {
    pub(crate) fn rows(self) -> i64 {
        (ROWS_MAX >> self.halvings).max(ROWS_MIN)
    }

    pub(crate) fn bytes(self) -> i64 {
        BYTES_MAX >> self.halvings
    }

    /// Reduces the limit to a quarter after the connection to the database or the cluster has failed.
    pub(crate) fn record_failure(&mut self) {
        self.halvings = (self.halvings + 2).min(HALVINGS_MAX);
    }

    pub(crate) fn record_settled(&mut self, took: Duration) {
        if took < FAST {
            self.halvings = self.halvings.saturating_sub(1);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limit_shrinks_after_failures_and_grows_only_after_fast_batches() {
        let mut limit = BatchLimit::default();
        (0..100).for_each(|_| limit.record_failure());
        limit.record_settled(FAST);
        assert_eq!((limit.rows(), limit.bytes()), (256, 64 << 10));
        (0..10).for_each(|_| limit.record_settled(FAST / 2));
        assert_eq!((limit.rows(), limit.bytes()), (5_000, 8 << 20));
    }
}
