//! Caches the commands of entries that this node proposed, so that it can apply them without decoding.

use std::sync::Arc;

use bytes::Bytes;
use muster_core::CommandBatch;
use parking_lot::Mutex;

/// The decoded commands of this node's log entries in flight, cached so that it can apply the entries without decoding
/// them.
#[derive(Clone, Debug, Default)]
pub(crate) struct Proposed(Arc<Mutex<Vec<(Bytes, CommandBatch)>>>);

impl Proposed {
    pub(crate) fn lend(&self, data: Bytes, batch: CommandBatch) {
        self.0.lock().push((data, batch));
    }

    /// Removes and returns the batch from which `data` was encoded. Buffers are matched by address, not by content, and
    /// only the first caller receives the batch.
    pub(crate) fn take(&self, data: &Bytes) -> Option<CommandBatch> {
        let mut batches = self.0.lock();
        let at = batches.iter().position(|(lent, _)| lent.as_ptr() == data.as_ptr())?;
        Some(batches.swap_remove(at).1)
    }
}

#[cfg(test)]
mod tests {
    use muster_core::Command;

    use super::*;

    #[test]
    fn batch_is_matched_by_buffer_address_and_taken_once() {
        let proposed = Proposed::default();
        let (first, second) = (Bytes::from(vec![1, 2]), Bytes::from(vec![1, 2]));
        let batch = |stamped_at| CommandBatch {
            stamped_at,
            commands: vec![Command::Tick],
            memory: None,
        };
        proposed.lend(first.clone(), batch(1));
        proposed.lend(second.clone(), batch(2));
        assert_eq!(proposed.take(&Bytes::from(vec![1, 2])), None);
        assert_eq!(proposed.take(&second.clone()), Some(batch(2)));
        assert_eq!(proposed.take(&second), None);
        assert_eq!(proposed.take(&first), Some(batch(1)));
    }
}
