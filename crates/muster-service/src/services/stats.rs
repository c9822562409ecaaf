//! `StatsService`: job statistics for the last 24 hours.

use muster_core::{CHART_MAX, CHART_MIN, ChartPoint, Right};
use muster_proto::v1;

use crate::api::Api;
use crate::caller::Caller;
use crate::convert::{self, TimeOfDay};
use crate::errors::{Error, Violation};
use crate::validate;

impl Api {
    pub(crate) async fn get_stats(
        &self,
        caller: Caller,
        request: v1::GetStatsRequest,
    ) -> Result<v1::GetStatsResponse, Error> {
        let since = validate::span("since", request.since.as_ref(), CHART_MIN, CHART_MAX, CHART_MAX);
        let since = since.map_err(|violation| Violation {
            allowed: "1 min to 24 h".to_owned(),
            ..violation
        })?;
        if request.all_tenants {
            caller.access.check_all(Right::Read)?;
        }
        let read = self.begin_read(request.consistency, caller.deadline).await?;
        let tenant = if request.all_tenants {
            None
        } else {
            Some(self.tenant_of_read(&caller.tenant)?)
        };
        let (now, time) = (self.raft().clock(), self.time_of_day());
        let chart = self.raft().read(|core| core.chart_of(tenant, now, since));
        Ok(v1::GetStatsResponse {
            step: Some(convert::millis(chart.step)),
            points: chart.points.iter().map(|point| point_to_proto(point, time)).collect(),
            freshness: read.freshness(),
        })
    }
}

fn point_to_proto(point: &ChartPoint, time: TimeOfDay) -> v1::StatsPoint {
    let counts = &point.counts;
    let mean = counts.waited.checked_div(counts.started);
    v1::StatsPoint {
        from: time.of(point.from),
        enqueued: counts.enqueued,
        started: counts.started,
        succeeded: counts.succeeded,
        failed: counts.failed,
        dead: counts.dead,
        cancelled: counts.cancelled,
        expired: counts.expired,
        mean_wait: mean.map(convert::millis),
        longest_wait: mean.map(|_| convert::millis(counts.longest_wait)),
        at_least: point.at_least,
    }
}
