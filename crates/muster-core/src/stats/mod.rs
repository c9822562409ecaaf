//! Statistics and usage by tenant, queue and kind.
//!
//! The state machine counts into the current (open) minute, which is the only interval in memory, so all nodes have the
//! same numbers. A closed minute is handed to the next checkpoint, and the store adds it to the intervals of each
//! [`Resolution`].

mod count;
mod histogram;
mod row;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

pub use histogram::{BUCKET_BOUNDS, Histogram};
pub use row::{
    ALL_TENANTS, CLUSTER_SERIES_MAX, Counts, LastFailure, NotificationCounts, OVERSIZED_BYTES, Resolution, Series,
    StatsRow, TENANT_SERIES_MAX,
};

use self::row::Allowance;
use crate::core::Core;
use crate::protocol::ids::{LogIndex, Millis, Name, TenantId, Timestamp};
use crate::storage::row::{Changes, Row, RowKey};

pub(crate) const MINUTE: Millis = 60_000;
pub(crate) const DAY: Millis = 24 * 60 * MINUTE;

/// The maximum number of tenant, queue and kind combinations that have their own statistics (named series) in one
/// minute. Beyond it, further activity is counted in each tenant's unnamed overflow series.
const NAMED_MAX: usize = 50_000;

/// The job statistics of all tenants for one minute that has passed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Minute {
    /// The index of the first log entry that was counted in this minute. Unlike the wall-clock time, it never
    /// decreases.
    pub number: LogIndex,
    /// The wall-clock time at which the minute starts.
    pub from: Timestamp,
    /// The statistics of each tenant that was active in this minute, ordered by tenant.
    pub tenants: Vec<StatsRow>,
}

impl Minute {
    /// Returns this minute's statistics for the tenant, all tenants or the cluster summary, as selected by `scope`.
    pub fn rows(&self, scope: StatsScope) -> Vec<StatsRow> {
        let find = |tenant| self.tenants.binary_search_by_key(&tenant, |row| row.tenant).ok();
        scope.select(self.tenants.iter(), |tenant| find(tenant).map(|at| &self.tenants[at]))
    }
}

/// Selects whose statistics a query reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StatsScope {
    /// The statistics of one tenant.
    Tenant(TenantId),
    /// The cluster-wide summary, which lists the [`CLUSTER_SERIES_MAX`] most important combinations of tenant, queue
    /// and kind individually.
    Summary,
    /// The statistics of every tenant. The cost grows with the number of tenants.
    EveryTenant,
}

impl StatsScope {
    fn select<'a>(
        self,
        mut all: impl Iterator<Item = &'a StatsRow> + Clone,
        find: impl FnOnce(TenantId) -> Option<&'a StatsRow>,
    ) -> Vec<StatsRow> {
        match self {
            Self::Tenant(tenant) => find(tenant).into_iter().cloned().collect(),
            Self::EveryTenant => all.cloned().collect(),
            Self::Summary => {
                let series = all.clone().flat_map(|row| &row.series);
                let summary = all.next().map(|first| StatsRow {
                    minute: first.minute,
                    ..StatsRow::limited(ALL_TENANTS, first.from, CLUSTER_SERIES_MAX, series)
                });
                summary.into_iter().collect()
            }
        }
    }
}

/// The statistics of the most recent minutes, which may not have been written to disk yet. Take them from the core
/// before reading the store.
#[derive(Clone, Debug)]
pub struct RecentStats {
    /// Whose statistics the query reads: one tenant, every tenant or the cluster summary.
    pub scope: StatsScope,
    closed: Vec<Arc<Minute>>,
    open: Vec<StatsRow>,
}

impl RecentStats {
    /// Returns the statistics of the minutes that are not on disk yet, given that `stored` is the `number` of the last
    /// stored minute.
    pub fn after(self, stored: LogIndex) -> impl Iterator<Item = StatsRow> {
        let closed = self.closed.into_iter().filter(move |minute| minute.number > stored);
        let open = self.open.into_iter().filter(move |row| row.minute > stored);
        closed.flat_map(move |minute| minute.rows(self.scope)).chain(open)
    }
}

/// The cached position of the counters for one tenant, queue and kind in the current minute's statistics. It is valid
/// only while `round` is that of the current minute.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct StatsSlot {
    round: u32,
    row: u32,
    series: u32,
}

#[derive(Debug)]
struct OpenRow {
    row: StatsRow,
    dirty: bool,
    written: bool,
}

/// The job statistics in memory: the current minute, and the past minutes that have not been written to disk yet.
#[derive(Debug, Default)]
pub(crate) struct Stats {
    open: Vec<OpenRow>,
    row_of: BTreeMap<TenantId, u32>,
    named: usize,
    /// The number of minutes of statistics that this process has completed. A cached counter position is valid only
    /// until it changes.
    closed_count: u32,
    dirty: Vec<u32>,
    /// The tenants whose stored row of current statistics belongs to a minute that has passed, and must be deleted by
    /// the next checkpoint.
    obsolete: BTreeSet<TenantId>,
    closed: Vec<Arc<Minute>>,
    /// The past minutes of statistics that the last checkpoint took, which it may still be writing.
    writing: Vec<Arc<Minute>>,
}

impl Stats {
    fn is_current(&self, slot: StatsSlot) -> bool {
        slot.round == self.closed_count + 1
    }

    /// Returns whether a current position is that of a tenant's unnamed overflow series.
    fn is_unnamed(&self, slot: StatsSlot) -> bool {
        self.open[slot.row as usize].row.series[slot.series as usize]
            .kind
            .is_empty()
    }

    /// Returns the position of the current minute's counters for a tenant, queue and kind, creating them if necessary.
    /// `from` and `index` identify the minute if this is its first count.
    fn slot(
        &mut self,
        (tenant, queue, kind): (TenantId, &Name, &Name),
        allowance: Allowance,
        from: Timestamp,
        index: LogIndex,
    ) -> StatsSlot {
        let row = *self.row_of.entry(tenant).or_insert(self.open.len() as u32);
        if row as usize == self.open.len() {
            let (from, minute) = self
                .open
                .first()
                .map_or((from, index), |first| (first.row.from, first.row.minute));
            self.open.push(OpenRow {
                row: StatsRow {
                    tenant,
                    from,
                    minute,
                    series: Vec::with_capacity(1),
                },
                dirty: false,
                written: self.obsolete.remove(&tenant),
            });
        }
        let series = &mut self.open[row as usize].row.series;
        let found = series
            .iter()
            .position(|series| series.kind == *kind && series.queue == *queue);
        let at = found.unwrap_or_else(|| {
            let unnamed = series.iter().position(|series| series.kind.is_empty());
            let is_full = self.named >= allowance.limit(NAMED_MAX)
                || series.len() - usize::from(unnamed.is_some()) >= allowance.limit(TENANT_SERIES_MAX);
            match unnamed {
                Some(at) if is_full => return at,
                None if is_full || kind.is_empty() => series.push(Series::unnamed(tenant)),
                _ => {
                    self.named += 1;
                    series.push(Series {
                        queue: queue.clone(),
                        kind: kind.clone(),
                        ..Series::unnamed(tenant)
                    });
                }
            }
            series.len() - 1
        });
        StatsSlot {
            round: self.closed_count + 1,
            row,
            series: at as u32,
        }
    }

    fn counts(&mut self, slot: StatsSlot) -> &mut Counts {
        let open = &mut self.open[slot.row as usize];
        if !std::mem::replace(&mut open.dirty, true) {
            self.dirty.push(slot.row);
        }
        &mut open.row.series[slot.series as usize].counts
    }

    /// Completes and returns the minute of statistics that is being counted, unless it is empty or still the `current`
    /// minute.
    fn close_unless(&mut self, current: Timestamp) -> Option<&Minute> {
        let first = self.open.first().filter(|first| first.row.from != current)?;
        let (number, from) = (first.row.minute, first.row.from);
        let written = self.open.iter().filter(|open| open.written);
        self.obsolete.extend(written.map(|open| open.row.tenant));
        let mut tenants: Vec<StatsRow> = std::mem::take(&mut self.open)
            .into_iter()
            .map(|open| open.row)
            .collect();
        tenants.sort_unstable_by_key(|row| row.tenant);
        self.row_of.clear();
        self.dirty.clear();
        self.named = 0;
        self.closed_count += 1;
        self.closed.push(Arc::new(Minute { number, from, tenants }));
        self.closed.last().map(|minute| &**minute)
    }

    pub(crate) fn changes_len(&self) -> usize {
        self.dirty.len() + self.obsolete.len()
    }

    pub(crate) fn take_changes(&mut self, changes: &mut Changes) {
        changes.put.extend(self.take_some(usize::MAX));
        let obsolete = std::mem::take(&mut self.obsolete);
        changes.delete.extend(obsolete.into_iter().map(RowKey::Stats));
        self.writing = std::mem::take(&mut self.closed);
        changes.minutes.clone_from(&self.writing);
    }

    /// Returns the number of tenants whose statistics for the current minute have changed since a checkpoint last took
    /// them.
    pub(crate) fn dirty_len(&self) -> usize {
        self.dirty.len()
    }

    /// Takes at most `max` of the current minute's changed statistics rows for a checkpoint.
    pub(crate) fn take_some(&mut self, max: usize) -> Vec<Row> {
        let taken = self.dirty.split_off(self.dirty.len().saturating_sub(max));
        let rows = taken.into_iter().map(|row| {
            let open = &mut self.open[row as usize];
            (open.dirty, open.written) = (false, true);
            Row::Stats(open.row.clone())
        });
        rows.collect()
    }

    pub(crate) fn rows(&self) -> impl Iterator<Item = Row> + '_ {
        self.open.iter().map(|open| Row::Stats(open.row.clone()))
    }

    pub(crate) fn restore(&mut self, row: StatsRow) -> Result<(), String> {
        if self.row_of.insert(row.tenant, self.open.len() as u32).is_some() {
            return Err(format!("the statistics of tenant {} are stored twice", row.tenant.0));
        }
        self.named += row.series.iter().filter(|series| !series.kind.is_empty()).count();
        self.open.push(OpenRow {
            row,
            dirty: false,
            written: true,
        });
        Ok(())
    }
}

impl Core {
    /// Returns the statistics in `scope` that are still in memory.
    pub fn recent_stats(&self, scope: StatsScope) -> RecentStats {
        let stats = &self.stats;
        let find = |tenant| stats.row_of.get(&tenant).map(|row| &stats.open[*row as usize].row);
        RecentStats {
            scope,
            closed: stats.writing.iter().chain(&stats.closed).cloned().collect(),
            open: scope.select(stats.open.iter().map(|open| &open.row), find),
        }
    }
}
