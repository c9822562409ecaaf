//! Queries for chart data.

use super::row::ChartCounts;
use super::{MINUTE, MINUTE_RETENTION, TEN_MINUTES};
use crate::core::Core;
use crate::protocol::ids::{Millis, TenantId, Timestamp};

/// Recent job counts and start latencies, divided into equal time intervals.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Chart {
    /// The length of each interval: one minute, or ten minutes if the chart covers more than an hour.
    pub step: Millis,
    /// The intervals, oldest first and without gaps. The last one is still in progress.
    pub points: Vec<ChartPoint>,
}

/// The job counts of one time interval of a chart.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ChartPoint {
    /// The start of the interval, on the log's clock.
    pub from: Timestamp,
    /// The job counts and start latencies of the interval.
    pub counts: ChartCounts,
    /// Whether the counts are only a lower bound, because too many tenants were active to count each separately.
    pub at_least: bool,
}

impl Core {
    /// Returns the job counts over time of one tenant, or of all tenants, for the period `since` before `now`. The
    /// period is limited to one day.
    pub fn chart_of(&self, tenant: Option<TenantId>, now: Timestamp, since: Millis) -> Chart {
        let step = if since <= MINUTE_RETENTION { MINUTE } else { TEN_MINUTES };
        let now = now.max(self.meta.now);
        let back = now.saturating_sub(since.min(super::CHART_RETENTION));
        let first = back - back % step;
        let steps = (now - first) / step + 1;
        let empty_points = (0..steps).map(|number| ChartPoint {
            from: first + number * step,
            ..ChartPoint::default()
        });
        let mut points: Vec<ChartPoint> = empty_points.collect();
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
