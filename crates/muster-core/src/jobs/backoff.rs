//! Computes the delay between attempts with integer arithmetic.

use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::jobs::job::Backoff;
use crate::protocol::ids::Millis;

impl Backoff {
    /// Returns the delay after failure number `attempt` (starting at 1) of a job with this seed. It is for callers that
    /// need the delay before the failure is reported.
    pub fn wait(&self, attempt: u32, seed: u64) -> Millis {
        wait(self, attempt, seed, true)
    }
}

/// Returns the delay after failure number `attempt` (starting at 1) of a job with this seed. If `within_cap` is false,
/// jitter can exceed the cap, which is the behaviour of release 0.1.
pub(crate) fn wait(backoff: &Backoff, attempt: u32, seed: u64, within_cap: bool) -> Millis {
    let attempt = attempt.max(1);
    match *backoff {
        Backoff::Fixed { delay } => delay,
        Backoff::Linear { base, cap } => base.saturating_mul(u64::from(attempt)).min(cap),
        Backoff::Exponential {
            base,
            cap,
            jitter_percent,
        } => {
            let factor = 1_u64.checked_shl(attempt - 1).unwrap_or(u64::MAX);
            let middle = base.saturating_mul(factor).min(cap);
            let span = (u128::from(middle) * u128::from(jitter_percent.min(100)) / 100) as u64;
            let span_above = if within_cap { span.min(cap - middle) } else { span };
            let random = xxh3_64_with_seed(&attempt.to_le_bytes(), seed);
            let offset = random % span.saturating_add(span_above).saturating_add(1);
            (middle - span).saturating_add(offset)
        }
        Backoff::List { ref delays } => delays
            .get(attempt as usize - 1)
            .or(delays.last())
            .map_or(0, |delay| *delay),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_strategy_computes_expected_delay() {
        let linear = Backoff::Linear { base: 10, cap: 35 };
        let exact = Backoff::Exponential {
            base: 10,
            cap: 100,
            jitter_percent: 0,
        };
        for (backoff, attempt, expected) in [
            (&Backoff::Fixed { delay: 7 }, 9, 7),
            (&linear, 1, 10),
            (&linear, 3, 30),
            (&linear, 4, 35),
            (&exact, 1, 10),
            (&exact, 2, 20),
            (&exact, 4, 80),
            (&exact, 5, 100),
            (&exact, 65, 100),
            (&exact, u32::MAX, 100),
            (
                &Backoff::Linear {
                    base: u64::MAX,
                    cap: u64::MAX,
                },
                2,
                u64::MAX,
            ),
        ] {
            assert_eq!(wait(backoff, attempt, 1, true), expected, "{backoff:?} {attempt}");
        }
    }

    #[test]
    fn list_repeats_last_delay() {
        let list = Backoff::List {
            delays: [30, 0, 20].into(),
        };
        assert_eq!(
            [1, 2, 3, 4, u32::MAX].map(|attempt| list.wait(attempt, 1)),
            [30, 0, 20, 20, 20]
        );
    }

    #[test]
    fn jitter_covers_range_without_exceeding_it() {
        let check = |cap, within_cap, span: std::ops::RangeInclusive<Millis>| {
            let backoff = Backoff::Exponential {
                base: 1000,
                cap,
                jitter_percent: 20,
            };
            let waits = || (0..2000).map(|seed| wait(&backoff, 1, seed, within_cap));
            let (least, most) = (waits().min().unwrap(), waits().max().unwrap());
            let near = |one: Millis, other: Millis| one.abs_diff(other) < 20;
            let within = span.contains(&least) && span.contains(&most);
            assert!(
                within && near(least, *span.start()) && near(most, *span.end()),
                "{least} to {most}, not {span:?}"
            );
        };
        check(2000, true, 800..=1200);
        check(1100, true, 800..=1100);
        check(1000, true, 800..=1000);
        // The behaviour of release 0.1: jitter can exceed the cap.
        check(1000, false, 800..=1200);
        let wild = Backoff::Exponential {
            base: u64::MAX,
            cap: u64::MAX,
            jitter_percent: 100,
        };
        wait(&wild, 3, 5, true);
    }
}
