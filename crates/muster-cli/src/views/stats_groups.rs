//! Formats statistics that are grouped by tenant, queue or kind.

use muster_client::proto::{QueryStatsResponse, StatsDimension, StatsGroup};
use serde_json::{Value, json};

use crate::output::human::count;
use crate::output::message::{instant, length, millis, optional, percent, percentiles, percentiles_json, relative};

const MEASURES: [&str; 11] = [
    "AVAILABLE",
    "RUNNING",
    "DELAYED",
    "OLDEST WAIT",
    "JOBS/S",
    "FAILURE RATE",
    "DEAD",
    "WAIT P50/95/99",
    "RUN P50/95/99",
    "FAILING SINCE",
    "LAST ERROR",
];

pub(crate) fn headings(by: &[StatsDimension]) -> Vec<&'static str> {
    let names = by
        .iter()
        .map(|dimension| dimension.as_str_name().trim_start_matches("STATS_DIMENSION_"));
    names.chain(MEASURES).collect()
}

pub(crate) fn row(group: &StatsGroup, by: &[StatsDimension]) -> Vec<String> {
    let names = by.iter().map(|dimension| {
        let name = match dimension {
            StatsDimension::Tenant => &group.tenant,
            StatsDimension::Queue => &group.queue,
            _ => &group.kind,
        };
        optional(name).unwrap_or("(other)").to_owned()
    });
    let (depth, total) = (group.depth.unwrap_or_default(), group.total.unwrap_or_default());
    let last_error = group.last_failure.as_ref().map(|failure| {
        let class = optional(&failure.class).unwrap_or("error");
        format!("{class}, {}, job {}", relative(failure.at), failure.job_id)
    });
    let measures = [
        count(depth.available),
        count(depth.running),
        count(depth.delayed),
        length(depth.oldest_wait),
        format!("{:.3}", total.throughput),
        percent(total.failure_rate),
        count(total.dead),
        percentiles(total.wait),
        percentiles(total.run),
        relative(group.failing_since),
        last_error.unwrap_or_default(),
    ];
    names.chain(measures).collect()
}

pub(crate) fn json(stats: &QueryStatsResponse) -> Value {
    json!({
        "from": instant(stats.from),
        "to": instant(stats.to),
        "step_ms": millis(stats.step),
        "groups": stats.groups.iter().map(group_json).collect::<Value>(),
        "more_groups": stats.more_groups,
        "incomplete": stats.incomplete,
    })
}

fn group_json(group: &StatsGroup) -> Value {
    let (depth, total) = (group.depth.unwrap_or_default(), group.total.unwrap_or_default());
    json!({
        "tenant": optional(&group.tenant),
        "queue": optional(&group.queue),
        "kind": optional(&group.kind),
        "other": group.other,
        "depth": {
            "available": depth.available,
            "running": depth.running,
            "delayed": depth.delayed,
            "oldest_wait_ms": millis(depth.oldest_wait),
            "unroutable": depth.unroutable,
            "paused": depth.paused,
        },
        "total": {
            "enqueued": total.enqueued,
            "started": total.started,
            "succeeded": total.succeeded,
            "failed": total.failed,
            "dead": total.dead,
            "cancelled": total.cancelled,
            "expired": total.expired,
            "throughput": total.throughput,
            "failure_rate": total.failure_rate,
            "wait": total.wait.map(percentiles_json),
            "run": total.run.map(percentiles_json),
        },
        "failing_since": instant(group.failing_since),
        "last_failure": group.last_failure.as_ref().map(|failure| json!({
            "at": instant(failure.at),
            "job_id": failure.job_id,
            "class": failure.class,
        })),
    })
}

#[cfg(test)]
mod tests {
    use muster_client::proto::Activity;

    use super::*;

    #[test]
    fn columns_follow_the_requested_dimensions() {
        let group = StatsGroup {
            tenant: "shop".to_owned(),
            other: true,
            total: Some(Activity {
                failure_rate: 0.25,
                ..Activity::default()
            }),
            ..StatsGroup::default()
        };
        let by = [StatsDimension::Kind, StatsDimension::Tenant];
        let (headings, row) = (headings(&by), row(&group, &by));
        assert_eq!(headings.len(), row.len());
        let cells: Vec<_> = headings.into_iter().zip(row.iter().map(String::as_str)).collect();
        assert_eq!(cells[..2], [("KIND", "(other)"), ("TENANT", "shop")]);
        assert!(cells.contains(&("FAILURE RATE", "25.0%")), "{cells:?}");
    }
}
