//! Queries for chart data.

use super::row::ChartCounts;
use super::{FINE_FOR, MINUTE, TEN_MINUTES};
use crate::core::Core;
use crate::protocol::ids::{Millis, TenantId, Timestamp};

/// What happened lately, step by step.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Chart {
    /// Length of a step: a minute, or ten if it reaches back further than an hour.
    pub step: Millis,
    /// Without gaps, oldest first. The last one is under way.
    pub points: Vec<ChartPoint>,
}

/// A step of a chart.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ChartPoint {
    /// Its beginning, in replicated time.
    pub from: Timestamp,
    /// What happened.
    pub counts: ChartCounts,
    /// So many tenants did something that the counts of this one may lack some of it.
    pub at_least: bool,
}

impl Core {
    /// What happened in a tenant, or in all, in the last `since` before `now`, at most a day.
    pub fn chart_of(&self, tenant: Option<TenantId>, now: Timestamp, since: Millis) -> Chart {
        let step = if since <= FINE_FOR { MINUTE } else { TEN_MINUTES };
        let now = now.max(self.meta.now);
        let back = now.saturating_sub(since.min(super::KEPT_FOR));
        let first = back - back % step;
        let steps = (now - first) / step + 1;
        let begun = (0..steps).map(|number| ChartPoint {
            from: first + number * step,
            ..ChartPoint::default()
        });
        let mut points: Vec<ChartPoint> = begun.collect();
        for row in self.charts.rows.after(Some(first)).chain([&self.charts.open]) {
            let Some(at) = row.from.checked_sub(first) else {
                continue;
            };
            let Some(point) = points.get_mut((at / step) as usize) else {
                continue;
            };
            point.at_least |= row.left_out && tenant.is_some();
            if let Some(counts) = row.of(tenant) {
                point.counts.add(counts);
            }
        }
        Chart { step, points }
    }
}
