//! Formats tenants as text and JSON.

use std::fmt::Write;

use muster_client::{PriorityOrder, TenantDetails, TenantInfo};
use serde_json::{Value, json};

use crate::input::retention;
use crate::output::human;
use crate::output::json::millis;
use crate::output::table;

pub(crate) const HEADINGS: [&str; 13] = [
    "TENANT",
    "WEIGHT",
    "PRIORITIES",
    "WAITING",
    "RUNNING",
    "BYTES",
    "SLOTS",
    "GUARANTEED",
    "SUCCEEDED",
    "DEAD",
    "FAILURES",
    "RUN TIME",
    "QUOTA",
];

pub(crate) fn row(tenant: &TenantInfo) -> Vec<String> {
    vec![
        match tenant.suspended {
            Some(_) => format!("{} (suspended)", tenant.name),
            None => tenant.name.clone(),
        },
        tenant.weight.to_string(),
        priorities(tenant.priority_order),
        human::count(tenant.scheduled + tenant.blocked + tenant.available + tenant.retrying),
        human::count(tenant.running),
        human::size(tenant.bytes),
        human::count(tenant.running_slots),
        match tenant.guaranteed_slots {
            0 => "-".to_owned(),
            slots => human::count(u64::from(slots)),
        },
        human::count(tenant.totals.succeeded),
        human::count(tenant.totals.dead),
        human::count(tenant.totals.failures),
        human::duration(tenant.totals.run_time),
        quota_use(tenant),
    ]
}

/// Formats how priority affects a tenant's job order: `strict`, `fifo`, or the waiting time that equals one priority
/// level.
fn priorities(order: PriorityOrder) -> String {
    match order {
        PriorityOrder::Aging(aging) => human::duration(aging),
        order => order.to_string(),
    }
}

/// Formats the number of worker slots that the tenant's running jobs occupy, and the number guaranteed to the tenant.
fn slots(tenant: &TenantInfo) -> String {
    let running = human::count(tenant.running_slots);
    match tenant.guaranteed_slots {
        0 => running,
        slots => format!("{running}, {} guaranteed", human::count(u64::from(slots))),
    }
}

/// Formats the usage of the tenant's most heavily used quota, such as `82% jobs`.
fn quota_use(tenant: &TenantInfo) -> String {
    let quota = &tenant.quota;
    let part = |used: u64, most: u64, what| (most > 0).then(|| (u128::from(used) * 100 / u128::from(most), what));
    let rate = quota.enqueue_rate.and_then(|rate| {
        let left = tenant.enqueue_tokens.unwrap_or(rate.burst);
        part(
            u64::from(rate.burst.saturating_sub(left)),
            u64::from(rate.burst),
            "rate",
        )
    });
    let jobs = part(tenant.live(), quota.jobs_max, "jobs");
    let bytes = part(tenant.bytes, quota.bytes_max, "bytes");
    match [rate, bytes, jobs].into_iter().flatten().max_by_key(|(part, _)| *part) {
        Some((part, what)) => format!("{part}% {what}"),
        None => "-".to_owned(),
    }
}

/// Formats the detail page of a tenant, with one field per line.
pub(crate) fn page(tenant: &TenantInfo) -> String {
    let TenantInfo { quota, totals, .. } = tenant;
    let of = |used: String, most: u64, shown: fn(u64) -> String| match most {
        0 => used,
        most => format!("{used} of {}", shown(most)),
    };
    let rate = quota.enqueue_rate.map(|rate| {
        let left = tenant.enqueue_tokens.unwrap_or(rate.burst);
        format!(
            "{}/{}, burst {}; {} available now",
            human::count(u64::from(rate.count)),
            human::duration(rate.period),
            human::count(u64::from(rate.burst)),
            human::count(u64::from(left))
        )
    });
    let lines = [
        ("tenant", tenant.name.clone()),
        ("weight", tenant.weight.to_string()),
        ("priorities", priorities(tenant.priority_order)),
        ("payload max", human::size(u64::from(tenant.payload_bytes_max))),
        (
            "live jobs",
            of(human::count(tenant.live()), quota.jobs_max, human::count),
        ),
        ("bytes", of(human::size(tenant.bytes), quota.bytes_max, human::size)),
        ("enqueue rate", rate.unwrap_or_else(|| "unlimited".to_owned())),
        ("scheduled", human::count(tenant.scheduled)),
        ("blocked", human::count(tenant.blocked)),
        ("available", human::count(tenant.available)),
        (
            "running",
            of(
                human::count(tenant.running),
                u64::from(tenant.concurrency),
                human::count,
            ),
        ),
        ("slots", slots(tenant)),
        ("retrying", human::count(tenant.retrying)),
        ("keeps", retention::list(&tenant.retention)),
        ("enqueued", human::count(totals.enqueued)),
        ("succeeded", human::count(totals.succeeded)),
        ("dead", human::count(totals.dead)),
        ("cancelled", human::count(totals.cancelled)),
        ("expired", human::count(totals.expired)),
        ("failures", human::count(totals.failures)),
        ("crashes", human::count(totals.crashes)),
        ("run time", human::duration(totals.run_time)),
    ];
    let mut page = String::new();
    if let Some(note) = &tenant.suspended {
        let _ = writeln!(
            page,
            "{:<14}{}",
            "suspended",
            if note.is_empty() { "yes" } else { note }
        );
    }
    for (name, value) in lines {
        let _ = writeln!(page, "{}", table::fact(name, value));
    }
    page.truncate(page.trim_end().len());
    page
}

pub(crate) fn json(tenant: &TenantInfo) -> Value {
    let totals = &tenant.totals;
    json!({
        "name": tenant.name,
        "weight": tenant.weight,
        "guaranteed_slots": tenant.guaranteed_slots,
        "keep": tenant.retention.iter().map(retention::text).collect::<Vec<_>>(),
        "payload_bytes_max": tenant.payload_bytes_max,
        "priority_order": tenant.priority_order.as_str(),
        "aging_ms": match tenant.priority_order {
            PriorityOrder::Aging(aging) => Some(millis(aging)),
            _ => None,
        },
        "scheduled": tenant.scheduled,
        "blocked": tenant.blocked,
        "available": tenant.available,
        "running": tenant.running,
        "running_slots": tenant.running_slots,
        "retrying": tenant.retrying,
        "totals": {
            "enqueued": totals.enqueued,
            "started": totals.started,
            "succeeded": totals.succeeded,
            "dead": totals.dead,
            "cancelled": totals.cancelled,
            "expired": totals.expired,
            "failures": totals.failures,
            "crashes": totals.crashes,
            "run_time_ms": millis(totals.run_time),
        },
        "schedules_max": tenant.schedules_max,
        "quota": {
            "jobs_max": tenant.quota.jobs_max,
            "bytes_max": tenant.quota.bytes_max,
            "enqueue_rate": tenant.quota.enqueue_rate.map(|rate| json!({
                "count": rate.count,
                "period_ms": millis(rate.period),
                "burst": rate.burst,
            })),
        },
        "bytes": tenant.bytes,
        "enqueue_tokens": tenant.enqueue_tokens,
        "concurrency": tenant.concurrency,
        "suspended": tenant.suspended,
    })
}

pub(crate) fn details_headings() -> Vec<&'static str> {
    HEADINGS.into_iter().chain(["BACKLOG", "MEMORY"]).collect()
}

pub(crate) fn details_row(details: &TenantDetails) -> Vec<String> {
    let mut cells = row(&details.tenant);
    cells.extend([backlog(details), memory(details)]);
    cells
}

pub(crate) fn details_page(details: &TenantDetails) -> String {
    let mut lines = vec![page(&details.tenant), table::fact("backlog", backlog(details))];
    if let Some(load) = &details.load {
        lines.push(table::fact("memory", human::size(load.memory_bytes)));
        for (cause, bytes) in &load.memory_by_cause {
            lines.push(table::fact("", format!("{cause}: {}", human::size(*bytes))));
        }
        lines.push(table::fact("paced jobs", human::count(load.paced_jobs)));
        lines.push(table::fact("held keys", human::count(load.held_ordering_keys)));
    } else {
        lines.push(table::fact("memory", "unknown"));
    }
    lines.join("\n")
}

pub(crate) fn details_json(details: &TenantDetails) -> Value {
    let mut value = json(&details.tenant);
    value["backlog_bytes"] = details.backlog_bytes.into();
    let load = details.load.as_ref();
    value["memory_bytes"] = load.map(|load| load.memory_bytes).into();
    value["memory_by_cause"] = load.map_or(Value::Null, |load| load.memory_by_cause.iter().cloned().collect());
    value["paced_jobs"] = load.map(|load| load.paced_jobs).into();
    value["held_ordering_keys"] = load.map(|load| load.held_ordering_keys).into();
    value
}

/// Formats the tenant's memory with its largest cause, such as `3 MiB (schedules)`.
fn memory(details: &TenantDetails) -> String {
    let Some(load) = &details.load else {
        return "unknown".to_owned();
    };
    let size = human::size(load.memory_bytes);
    match load.memory_by_cause.first() {
        Some((cause, _)) => format!("{size} ({cause})"),
        None => size,
    }
}

fn backlog(details: &TenantDetails) -> String {
    details.backlog_bytes.map_or_else(|| "unknown".to_owned(), human::size)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use muster_client::{Quota, RateLimit, proto};

    use super::*;

    fn tenant() -> TenantInfo {
        TenantInfo {
            name: "acme".to_owned(),
            weight: 100,
            available: 12_000,
            running: 50,
            concurrency: 50,
            running_slots: 60,
            guaranteed_slots: 1_000,
            bytes: 3 << 20,
            ..TenantInfo::default()
        }
    }

    #[test]
    fn formats_tenant_row() {
        let info = TenantInfo {
            name: "docs".into(),
            weight: 300,
            available: 1_200,
            retrying: 3,
            running: 8,
            running_slots: 12,
            guaranteed_slots: 20,
            bytes: 3 << 19,
            ..TenantInfo::default()
        };
        assert_eq!(
            row(&info).join(" | "),
            "docs | 300 | 30s | 1,203 | 8 | 1.5 MiB | 12 | 20 | 0 | 0 | 0 | 0ms | -"
        );
        assert_eq!(HEADINGS.len(), row(&info).len());
    }

    #[test]
    fn shows_backlog_size_unless_node_omits_it() {
        for (available, backlog_bytes, text, value) in [
            (3, 2_048, "2 KiB", json!(2_048)),
            (0, 0, "0 B", json!(0)),
            (3, 0, "unknown", Value::Null),
        ] {
            let details = TenantDetails::from(proto::Tenant {
                available,
                backlog_bytes,
                ..Default::default()
            });
            assert_eq!(details_row(&details)[HEADINGS.len()], text);
            assert!(details_page(&details).contains(&format!("\nbacklog       {text}\n")));
            assert_eq!(details_json(&details)["backlog_bytes"], value);
        }
    }

    #[test]
    fn shows_memory_by_cause_unless_node_omits_it() {
        let old = TenantDetails::from(proto::Tenant::default());
        assert_eq!(memory(&old), "unknown");
        assert_eq!(details_json(&old)["memory_by_cause"], Value::Null);

        let uses = [("schedules", 2_048), ("routing", 1_024)].map(|(cause, bytes)| proto::MemoryUse {
            cause: cause.to_owned(),
            bytes,
        });
        let details = TenantDetails::from(proto::Tenant {
            load: Some(proto::TenantLoad {
                memory_bytes: 3_072,
                memory_by_cause: uses.into(),
                paced_jobs: 4,
                held_ordering_keys: 5,
            }),
            ..Default::default()
        });
        assert_eq!(details_row(&details)[details_headings().len() - 1], "3 KiB (schedules)");
        let expected = "
memory        3 KiB
              schedules: 2 KiB
              routing: 1 KiB
paced jobs    4
held keys     5";
        assert!(details_page(&details).ends_with(expected));
        assert_eq!(details_json(&details)["memory_by_cause"]["routing"], 1_024);
    }

    #[test]
    fn shows_most_heavily_used_quota() {
        assert_eq!(quota_use(&tenant()), "-");
        let mut bounded = tenant();
        bounded.quota = Quota {
            jobs_max: 100_000,
            bytes_max: 4 << 20,
            enqueue_rate: None,
        };
        assert_eq!(quota_use(&bounded), "75% bytes");
        bounded.quota.enqueue_rate = Some(RateLimit {
            count: 100,
            period: Duration::from_secs(1),
            burst: 20,
        });
        bounded.enqueue_tokens = Some(0);
        assert_eq!(quota_use(&bounded), "100% rate");
    }

    #[test]
    fn formats_tenant_page() {
        let mut bounded = tenant();
        bounded.quota = Quota {
            jobs_max: 100_000,
            bytes_max: 0,
            enqueue_rate: Some(RateLimit {
                count: 1_000,
                period: Duration::from_secs(1),
                burst: 20,
            }),
        };
        bounded.enqueue_tokens = Some(7);
        let page = page(&bounded);
        for line in [
            "priorities    30s",
            "live jobs     12,050 of 100,000",
            "bytes         3 MiB",
            "enqueue rate  1,000/1s, burst 20; 7 available now",
            "running       50 of 50",
            "slots         60, 1,000 guaranteed",
        ] {
            assert!(page.lines().any(|found| found == line), "{line:?} is not in\n{page}");
        }
    }
}
