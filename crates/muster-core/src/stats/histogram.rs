//! A histogram of durations with fixed buckets, so that histograms of different intervals can be added.

use serde::{Deserialize, Serialize};

use crate::protocol::ids::Millis;

/// The inclusive upper bounds of the buckets, in milliseconds. One more bucket holds all longer durations. The bucket
/// numbers are persisted.
pub const BUCKET_BOUNDS: [Millis; 47] = [
    1,
    2,
    3,
    5,
    7,
    10,
    15,
    20,
    30,
    50,
    70,
    100,
    150,
    200,
    300,
    500,
    700,
    1_000,
    1_500,
    2_000,
    3_000,
    5_000,
    7_000,
    10_000,
    15_000,
    20_000,
    30_000,
    45_000,
    60_000,
    90_000,
    120_000,
    180_000,
    300_000,
    420_000,
    600_000,
    900_000,
    1_200_000,
    1_800_000,
    2_700_000,
    3_600_000,
    5_400_000,
    7_200_000,
    10_800_000,
    21_600_000,
    43_200_000,
    86_400_000,
    259_200_000,
];

/// A distribution of durations.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Histogram {
    /// The index and count of each non-empty bucket, in ascending order.
    buckets: Vec<(u8, u64)>,
    sum: Millis,
    min: Millis,
    max: Millis,
}

impl Histogram {
    /// Adds one duration.
    pub fn record(&mut self, duration: Millis) {
        self.widen(duration, duration, duration);
        self.add_to_bucket(BUCKET_BOUNDS.partition_point(|bound| *bound < duration) as u8, 1);
    }

    /// Adds all durations of `other`.
    pub fn add(&mut self, other: &Self) {
        if !other.buckets.is_empty() {
            self.widen(other.sum, other.min, other.max);
        }
        for (bucket, count) in &other.buckets {
            self.add_to_bucket(*bucket, *count);
        }
    }

    fn widen(&mut self, sum: Millis, min: Millis, max: Millis) {
        self.sum = self.sum.saturating_add(sum);
        self.min = if self.buckets.is_empty() {
            min
        } else {
            self.min.min(min)
        };
        self.max = self.max.max(max);
    }

    fn add_to_bucket(&mut self, bucket: u8, count: u64) {
        match self.buckets.binary_search_by_key(&bucket, |(number, _)| *number) {
            Ok(at) => self.buckets[at].1 += count,
            Err(at) => self.buckets.insert(at, (bucket, count)),
        }
    }

    /// Returns the number of durations.
    pub fn count(&self) -> u64 {
        self.buckets.iter().map(|(_, count)| count).sum()
    }

    /// Returns the sum of all durations.
    pub fn sum(&self) -> Millis {
        self.sum
    }

    /// Returns the longest duration, or 0 if there is none.
    pub fn max(&self) -> Millis {
        self.max
    }

    /// Returns the number of durations that are at most `bound`, which must be one of [`BUCKET_BOUNDS`].
    pub fn count_up_to(&self, bound: Millis) -> u64 {
        let end = BUCKET_BOUNDS.partition_point(|other| *other <= bound);
        let within = self.buckets.iter().filter(|(bucket, _)| usize::from(*bucket) < end);
        within.map(|(_, count)| count).sum()
    }

    /// Estimates a percentile by interpolating within its bucket. Returns `None` if the histogram is empty.
    pub fn percentile(&self, percent: u64) -> Option<Millis> {
        let mut rank = (self.count() * percent.min(100)).div_ceil(100).max(1);
        for (bucket, count) in &self.buckets {
            if rank > *count {
                rank -= count;
                continue;
            }
            let bound = |number: usize| BUCKET_BOUNDS.get(number).copied().unwrap_or(Millis::MAX);
            let high = bound((*bucket).into()).min(self.max);
            let low = usize::from(*bucket).checked_sub(1).map_or(0, bound);
            let low = low.max(self.min).min(high);
            return Some(low + (u128::from(high - low) * u128::from(rank) / u128::from(*count)) as u64);
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(durations: impl IntoIterator<Item = Millis>) -> Histogram {
        let mut histogram = Histogram::default();
        durations.into_iter().for_each(|duration| histogram.record(duration));
        histogram
    }

    #[test]
    fn percentiles_of_a_uniform_distribution_are_accurate() {
        let histogram = of(1..=10_000);
        assert_eq!(
            [50, 95, 99, 100].map(|percent| histogram.percentile(percent).unwrap()),
            [5_000, 9_500, 9_900, 10_000]
        );
        assert_eq!((histogram.count_up_to(1_000), histogram.count()), (1_000, 10_000));
    }

    #[test]
    fn percentiles_stay_between_the_shortest_and_longest_duration() {
        for duration in [0, 123, Millis::MAX] {
            assert_eq!(of([duration; 9]).percentile(50), Some(duration));
        }
        assert_eq!(Histogram::default().percentile(50), None);
    }

    #[test]
    fn adding_histograms_equals_recording_all_durations() {
        let mut sum = of([40, 7_000]);
        sum.add(&Histogram::default());
        sum.add(&of([3, 41]));
        assert_eq!(sum, of([3, 40, 41, 7_000]));
    }
}
