//! Turns the job statistics of each minute into cumulative Prometheus counters for a bounded set of series (tenant,
//! queue and kind).

use std::cmp::Reverse;
use std::collections::BTreeMap;

use muster_core::{Counts, Histogram, Millis, Name, Timestamp};

/// The maximum number of Prometheus series that are exported with their own tenant, queue and kind labels. The rest are
/// summed under `other`.
pub(super) const NAMED_MAX: usize = 200;
/// After this time without jobs, a Prometheus series is no longer exported with its own labels.
const IDLE_MAX: Millis = 3_600_000;
/// For this long after a series gets its own labels, a busier series cannot replace it. This limits how many series
/// Prometheus has to store.
const TENURE_MIN: Millis = 600_000;
/// The upper bounds of the histogram buckets that are exported to Prometheus, a subset of
/// [`muster_core::BUCKET_BOUNDS`].
pub(super) const BOUNDS: [Millis; 12] = [
    5, 20, 100, 500, 1_000, 5_000, 15_000, 60_000, 300_000, 900_000, 3_600_000, 21_600_000,
];

/// The label values of a Prometheus series: tenant, queue and kind.
pub(super) type Labels = [Name; 3];
/// Job counts and latencies, keyed by the start of the minute and the labels of the series.
pub(super) type Minutes = BTreeMap<(Timestamp, Labels), Totals>;

/// Returns the labels of the catch-all series, which sums the series that are not exported individually.
pub(super) fn other() -> Labels {
    ["other"; 3].map(Name::from)
}

/// A histogram: the count of each bucket, including the unbounded one, followed by the sum in milliseconds.
pub(super) type Buckets = [u64; BOUNDS.len() + 2];

fn buckets(histogram: &Histogram) -> Buckets {
    let (mut buckets, mut below) = (Buckets::default(), 0);
    let cumulative = BOUNDS.iter().map(|bound| histogram.count_up_to(*bound));
    for (bucket, count) in buckets.iter_mut().zip(cumulative.chain([histogram.count()])) {
        *bucket = count - std::mem::replace(&mut below, count);
    }
    buckets[BOUNDS.len() + 1] = histogram.sum();
    buckets
}

/// The Prometheus counters and latency histograms of one combination of tenant, queue and kind.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Totals {
    pub enqueued: u64,
    pub started: u64,
    pub failed: u64,
    /// The numbers of succeeded, dead, cancelled and expired jobs, in that order.
    pub finished: [u64; 4],
    pub wait: Buckets,
    pub run: Buckets,
}

impl Totals {
    pub(super) fn of(counts: &Counts) -> Self {
        Self {
            enqueued: counts.enqueued,
            started: counts.started,
            failed: counts.failed,
            finished: [counts.succeeded, counts.dead, counts.cancelled, counts.expired],
            wait: buckets(&counts.wait),
            run: buckets(&counts.run),
        }
    }

    fn combine(&self, other: &Self, with: fn(u64, u64) -> u64) -> Self {
        Self {
            enqueued: with(self.enqueued, other.enqueued),
            started: with(self.started, other.started),
            failed: with(self.failed, other.failed),
            finished: std::array::from_fn(|at| with(self.finished[at], other.finished[at])),
            wait: std::array::from_fn(|at| with(self.wait[at], other.wait[at])),
            run: std::array::from_fn(|at| with(self.run[at], other.run[at])),
        }
    }

    pub(super) fn add(&mut self, other: &Self) {
        *self = self.combine(other, u64::saturating_add);
    }

    /// Returns the sum of the job and attempt counters, which is used to choose the busiest series for export.
    pub(super) fn activity(&self) -> u64 {
        self.enqueued + self.started + self.failed + self.finished.iter().sum::<u64>()
    }
}

#[derive(Debug)]
struct Named {
    totals: Totals,
    since: Timestamp,
    active_at: Timestamp,
    /// Whether a scrape has already included this series. The first scrape reports 0.
    is_published: bool,
}

/// The cumulative job counters that the leader exports to Prometheus. They restart with each term of leadership.
#[derive(Debug, Default)]
pub(super) struct Counters {
    named: BTreeMap<Labels, Named>,
    other: Totals,
    /// The statistics of recent minutes that have already been added to the counters, so that the next scrape adds only
    /// the increase.
    seen: Minutes,
    /// The statistics of each recent minute that have already been added to the counters, summed over all series.
    seen_sums: BTreeMap<Timestamp, Totals>,
}

impl Counters {
    pub(super) fn is_named(&self, labels: &Labels) -> bool {
        self.named.contains_key(labels)
    }

    /// Chooses the series that are exported with their own labels instead of being summed under `other`, preferring the
    /// largest. `sizes` has the live jobs plus the recent activity of each series that has any.
    pub(super) fn select(&mut self, sizes: &BTreeMap<Labels, u64>, now: Timestamp) {
        self.named.retain(|labels, named| {
            if sizes.contains_key(labels) {
                named.active_at = now;
            }
            now.saturating_sub(named.active_at) < IDLE_MAX
        });
        let other = other();
        let unnamed = |labels: &Labels| !self.is_named(labels) && *labels != other;
        let mut candidates: Vec<_> = sizes.iter().filter(|(labels, _)| unnamed(labels)).collect();
        candidates.sort_by_key(|(_, size)| Reverse(**size));
        let settled = self.named.iter();
        let settled = settled.filter(|(_, named)| now.saturating_sub(named.since) >= TENURE_MIN);
        let mut smallest: Vec<_> = settled
            .map(|(labels, _)| (sizes.get(labels).copied().unwrap_or(0), labels.clone()))
            .collect();
        smallest.sort_by_key(|(size, _)| Reverse(*size));
        for (labels, size) in candidates {
            if self.named.len() >= NAMED_MAX {
                let Some((_, displaced)) = smallest.pop().filter(|(small, _)| *size > 2 * small) else {
                    break;
                };
                self.named.remove(&displaced);
            }
            let named = Named {
                totals: Totals::default(),
                since: now,
                active_at: now,
                is_published: false,
            };
            self.named.insert(labels.clone(), named);
        }
    }

    /// Adds to the counters the amount by which the statistics in `minutes` have grown since the previous call. Later
    /// calls must not include minutes before `keep_from`.
    ///
    /// A series can drop out of a minute's summary, so `other` gets the part of the total growth that the individually
    /// exported series do not account for.
    pub(super) fn count(&mut self, minutes: Minutes, keep_from: Timestamp) {
        let (mut named_growth, mut all_growth) = (Totals::default(), Totals::default());
        let mut sums: BTreeMap<Timestamp, Totals> = BTreeMap::new();
        for ((from, labels), totals) in minutes {
            sums.entry(from).or_default().add(&totals);
            let named = self.named.get_mut(&labels);
            let growth = grow(self.seen.entry((from, labels)).or_default(), &totals);
            if let Some(named) = named {
                named.totals.add(&growth);
                named_growth.add(&growth);
            }
        }
        for (from, sum) in sums {
            all_growth.add(&grow(self.seen_sums.entry(from).or_default(), &sum));
        }
        self.other.add(&all_growth.combine(&named_growth, u64::saturating_sub));
        self.seen.retain(|(from, _), _| *from >= keep_from);
        self.seen_sums.retain(|from, _| *from >= keep_from);
    }

    /// Creates counters that start at 0 and exclude the current contents of `minutes`.
    pub(super) fn after(minutes: Minutes) -> Self {
        let mut counters = Self::default();
        counters.count(minutes, 0);
        counters.other = Totals::default();
        counters
    }

    /// Returns the values to export. A new series is first exported as 0, so that `increase()` includes its first
    /// events.
    pub(super) fn publish(&mut self) -> Vec<(Labels, Totals)> {
        let named = self.named.iter_mut().map(|(labels, named)| {
            let is_new = !std::mem::replace(&mut named.is_published, true);
            (labels.clone(), if is_new { Totals::default() } else { named.totals })
        });
        named.chain([(other(), self.other)]).collect()
    }
}

/// Raises `seen` to `current`, and returns the difference.
fn grow(seen: &mut Totals, current: &Totals) -> Totals {
    let growth = current.combine(seen, u64::saturating_sub);
    seen.add(&growth);
    growth
}

#[cfg(test)]
mod tests {
    use super::*;

    fn labels(kind: impl ToString) -> Labels {
        ["shop".into(), "default".into(), kind.to_string().into()]
    }

    fn minutes(rows: &[(Timestamp, &str, u64)]) -> Minutes {
        let row = |&(from, kind, enqueued)| {
            let totals = Totals {
                enqueued,
                ..Totals::default()
            };
            ((from, labels(kind)), totals)
        };
        rows.iter().map(row).collect()
    }

    #[test]
    fn counters_grow_across_minutes_and_never_decrease() {
        let mut counters = Counters::after(minutes(&[(0, "mail", 100)]));
        counters.select(&[(labels("mail"), 1)].into(), 0);
        let mut step = |rows, keep_from| {
            counters.count(minutes(rows), keep_from);
            let published = counters.publish().into_iter();
            published.map(|(_, totals)| totals.enqueued).collect::<Vec<_>>()
        };
        assert_eq!(step(&[(0, "mail", 101), (0, "rare", 2)], 0), [0, 2]);
        assert_eq!(step(&[(0, "mail", 103), (0, "rare", 2), (1, "mail", 4)], 1), [7, 2]);
        assert_eq!(step(&[(1, "summarised", 5)], 1), [7, 3]);
    }

    #[test]
    fn largest_series_are_named_until_idle_or_displaced() {
        let mut sizes: BTreeMap<_, _> = (1..=1_000).map(|size| (labels(size), size)).collect();
        sizes.insert(other(), 9_000);
        let mut counters = Counters::default();
        counters.select(&sizes, 0);
        assert_eq!(counters.publish().len(), NAMED_MAX + 1);
        let named = |counters: &Counters| [1, 800, 801].map(|kind| counters.is_named(&labels(kind)));
        sizes.insert(labels(1), 5_000);
        counters.select(&sizes, TENURE_MIN - 1);
        assert_eq!(named(&counters), [false, false, true]);
        counters.select(&sizes, TENURE_MIN);
        assert_eq!(named(&counters), [true, false, false]);
        counters.select(&BTreeMap::new(), TENURE_MIN + IDLE_MAX);
        assert_eq!(counters.publish().len(), 1);
    }

    #[test]
    fn exported_buckets_are_subset_of_stored_buckets() {
        assert!(BOUNDS.iter().all(|bound| muster_core::BUCKET_BOUNDS.contains(bound)));
        let mut histogram = Histogram::default();
        for duration in [5, 6, 20, 30_000_000] {
            histogram.record(duration);
        }
        assert_eq!(buckets(&histogram), [1, 2, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1, 30_000_031]);
    }
}
