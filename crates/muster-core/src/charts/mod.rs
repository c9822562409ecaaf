//! Job statistics for the last 24 hours of replicated time, for the built-in charts.
//!
//! Each event is counted in a one-minute interval, both for its tenant and for the cluster. After an hour, the
//! intervals are merged into ten-minute intervals, which expire after a day.

mod row;
#[cfg(test)]
mod tests;
mod view;

pub use row::{ChartCounts, ChartRow, ChartTenant};
pub use view::{Chart, ChartPoint};

use crate::collections::refs::TenantRef;
use crate::core::Core;
use crate::level::Feature;
use crate::protocol::hash::{Effect, digest};
use crate::protocol::ids::{Millis, TenantId, Timestamp};
use crate::storage::restore::RestoreError;
use crate::storage::row::{Changes, Row, RowKey};
use crate::storage::rows::Rows;

/// The shortest period that a chart of job statistics can cover.
pub const CHART_MIN: Millis = MINUTE;
/// The longest period that a chart of job statistics can cover.
pub const CHART_MAX: Millis = CHART_RETENTION;

/// The length of the intervals in which the charts count jobs during the last hour.
pub(crate) const MINUTE: Millis = 60_000;
/// The length of the intervals into which the charts' job counts are merged after an hour.
pub(crate) const TEN_MINUTES: Millis = 10 * MINUTE;
/// How long the charts retain job counts at one-minute resolution. Minutes are merged in whole ten-minute blocks, so
/// some are retained for longer.
pub(crate) const MINUTE_RETENTION: Millis = 60 * MINUTE;
/// How long the charts retain job counts. It is rounded to whole ten-minute blocks.
pub(crate) const CHART_RETENTION: Millis = 24 * 60 * MINUTE;

/// The maximum number of tenants whose jobs the charts count separately in the current minute, in the order in which
/// they become active.
const COUNTED_TENANTS_MAX: usize = 10_000;
/// The maximum number of tenants whose separate job counts the charts retain for a completed time interval. The most
/// active tenants are retained.
const RETAINED_TENANTS_MAX: usize = 1_000;

/// Job counts and start latencies for the last day, per tenant and in total, in fixed time intervals, for charts.
#[derive(Debug, Default)]
pub(crate) struct Charts {
    /// The job counts of the completed time intervals, each one or ten minutes long.
    rows: Rows<ChartRow>,
    /// The job counts of the current minute, which is still being counted.
    open: ChartRow,
    /// The end of the current minute; 0 if counting has not started.
    over_at: Timestamp,
    /// A generation number that increases with every new minute, so that a tenant's cached position (`ChartSlot`) from
    /// an earlier minute is recognised as stale.
    round: u32,
    /// Whether the current minute's job counts have changed since they were last collected for writing to disk.
    changed: bool,
    /// Whether the current minute's job counts have a row on disk.
    written: bool,
}

/// A tenant's cached position in the charts' job counts for the current minute. It is valid only if `round` matches the
/// minute's generation number.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ChartSlot {
    round: u32,
    at: u32,
}

impl Charts {
    fn begin(&mut self, now: Timestamp) {
        let from = now - now % MINUTE;
        self.open = ChartRow {
            from,
            ..ChartRow::default()
        };
        self.over_at = from.saturating_add(MINUTE);
        self.round += 1;
        self.changed = true;
    }

    fn count(&mut self, tenant: TenantId, slot: &mut ChartSlot, add: impl Fn(&mut ChartCounts)) {
        if self.over_at == 0 {
            return;
        }
        self.changed = true;
        add(&mut self.open.all);
        if slot.round != self.round {
            if self.open.tenants.len() >= COUNTED_TENANTS_MAX {
                self.open.left_out = true;
                return;
            }
            *slot = ChartSlot {
                round: self.round,
                at: self.open.tenants.len() as u32,
            };
            self.open.tenants.push(ChartTenant {
                tenant,
                counts: ChartCounts::default(),
            });
        }
        if let Some(own) = self.open.tenants.get_mut(slot.at as usize) {
            add(&mut own.counts);
        }
    }

    /// Merges the job counts of minutes that are older than an hour into ten-minute intervals, and drops intervals that
    /// are older than a day.
    fn age(&mut self, now: Timestamp) {
        let block_start = now - now % TEN_MINUTES;
        let past = block_start.saturating_sub(CHART_RETENTION);
        while self.rows.iter().next().is_some_and(|first| first.until <= past) {
            self.rows.remove_first();
        }
        while let Some(first) = self.old_minute(block_start.saturating_sub(MINUTE_RETENTION)) {
            let from = first - first % TEN_MINUTES;
            let until = from + TEN_MINUTES;
            let minutes = self
                .rows
                .iter()
                .filter(|row| row.is_completed_minute() && row.until <= until);
            let minutes: Vec<ChartRow> = minutes.cloned().collect();
            for minute in &minutes {
                self.rows.remove(&minute.until);
            }
            let mut step = ChartRow::sum(&minutes);
            (step.from, step.until) = (from, until);
            step.settle(RETAINED_TENANTS_MAX);
            self.rows.insert(step);
        }
    }

    /// Returns the start of the oldest one-minute interval of job counts that has not been merged into a longer one, if
    /// it ended at or before `old`.
    fn old_minute(&self, old: Timestamp) -> Option<Timestamp> {
        let first = self.rows.iter().find(|row| row.is_completed_minute())?;
        (first.until <= old).then_some(first.from)
    }

    /// Returns whether any job activity has been counted in the current minute, which then needs a stored row.
    fn open_has_counts(&self) -> bool {
        self.open.all != ChartCounts::default()
    }

    pub(crate) fn changes_len(&self) -> usize {
        let open = self.changed && (self.written || self.open_has_counts());
        self.rows.changes_len() + usize::from(open)
    }

    pub(crate) fn take_changes(&mut self, changes: &mut Changes) {
        self.rows.take_changes(changes);
        if !std::mem::take(&mut self.changed) {
            return;
        }
        if self.open_has_counts() {
            self.written = true;
            changes.put.push(Row::Chart(self.open.clone()));
        } else if std::mem::take(&mut self.written) {
            changes.delete.push(RowKey::Chart(self.open.until));
        }
    }

    /// Returns the job counts of all time intervals, including the current minute, as stored rows.
    pub(crate) fn stored(&self) -> impl Iterator<Item = Row> + '_ {
        let open = self.open_has_counts().then(|| Row::Chart(self.open.clone()));
        self.rows.rows().chain(open)
    }

    pub(crate) fn restore(&mut self, row: ChartRow) -> Result<(), String> {
        if row.until != 0 {
            return self.rows.restore(row);
        }
        self.over_at = row.from.saturating_add(MINUTE);
        self.open = row;
        self.written = true;
        Ok(())
    }
}

impl Core {
    /// Updates the current minute's chart counters with `add`, both for the tenant and for the whole cluster.
    pub(crate) fn chart(&mut self, tenant: TenantRef, add: impl Fn(&mut ChartCounts)) {
        let tenant = &mut self.tenants[tenant];
        self.charts.count(tenant.row.id, &mut tenant.chart, add);
    }

    /// Closes the charts' current minute and starts the next, if the log entry's time has reached its end.
    pub(crate) fn advance_charts(&mut self) {
        let now = self.meta.now;
        // At lower levels, each replica would start counting at a different entry, depending on when it was upgraded.
        if now < self.charts.over_at || !self.has(Feature::Charts) {
            return;
        }
        let charts = &mut self.charts;
        if charts.open_has_counts() {
            let mut minute = std::mem::take(&mut charts.open);
            minute.until = charts.over_at;
            minute.settle(RETAINED_TENANTS_MAX);
            self.effects.note(Effect::MinuteCounted, minute.until, digest(&minute));
            charts.rows.insert(minute);
        }
        charts.begin(now);
        charts.age(now);
    }

    /// Rebuilds each tenant's cached position in the charts' current minute after the state has been restored from
    /// disk.
    pub(crate) fn restore_charts(&mut self) -> Result<(), RestoreError> {
        self.charts.round = 1;
        for at in 0..self.charts.open.tenants.len() {
            let number = self.number_of(self.charts.open.tenants[at].tenant, "a minute's counts")?;
            self.tenants[number].chart = ChartSlot {
                round: 1,
                at: at as u32,
            };
        }
        Ok(())
    }

    pub(crate) fn check_charts(&self) -> Result<(), String> {
        let charts = &self.charts;
        for (at, counted) in charts.open.tenants.iter().enumerate() {
            let tenant = self.tenant_by_id(counted.tenant);
            let slot = tenant.map(|tenant| (tenant.chart.round, tenant.chart.at as usize));
            crate::check::same("a tenant's position in the minute", slot, Some((charts.round, at)))?;
        }
        for row in charts.rows.iter().chain([&charts.open]) {
            crate::check::holds(row.is_sound(), || {
                format!("the counts starting at {} are inconsistent", row.from)
            })?;
        }
        Ok(())
    }
}
