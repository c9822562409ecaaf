//! Converts tenants, their queues and their kinds to protobuf.

use std::cmp::Reverse;

use muster_core::ranges::SCHEDULES_DEFAULT;
use muster_core::{AGING_STRICT, Core, Keep, KindView, OrderView, QueueView, TenantView, Timestamp};
use muster_proto::v1;

use super::jobs::state;
use super::limits::rate;
use super::options;
use super::time::millis;

/// Converts a queue's settings and job counts to protobuf. `now` is the cluster's time, from which the wait of the
/// oldest job is computed.
pub(crate) fn queue(view: &QueueView, now: Timestamp) -> v1::Queue {
    let waiting = (view.oldest_available_at != 0).then(|| now.saturating_sub(view.oldest_available_at));
    v1::Queue {
        name: view.name.to_string(),
        paused: view.paused,
        note: view.note.to_string(),
        scheduled: view.live.scheduled,
        available: view.live.available,
        running: view.live.running,
        retrying: view.live.retrying,
        oldest_wait: waiting.map(millis),
        unroutable: view.unroutable,
        blocked: view.live.blocked,
        weight: view.weight,
        defaults: options::defaults(&view.defaults),
    }
}

/// Converts a tenant's settings, job counts and quota usage to protobuf. `now` determines its remaining enqueue rate
/// tokens.
pub(crate) fn tenant(view: &TenantView, load: v1::TenantLoad, now: Timestamp) -> v1::Tenant {
    let settings = &view.settings;
    let totals = &view.totals;
    let (order, aging) = match settings.aging {
        0 => (v1::PriorityOrder::Fifo, None),
        AGING_STRICT => (v1::PriorityOrder::Strict, None),
        aging => (v1::PriorityOrder::Aging, Some(millis(aging))),
    };
    v1::Tenant {
        name: view.name.to_string(),
        weight: settings.weight,
        totals: Some(v1::TenantTotals {
            enqueued: totals.enqueued,
            started: totals.started,
            succeeded: totals.succeeded,
            dead: totals.dead,
            cancelled: totals.cancelled,
            expired: totals.expired,
            failures: totals.failures,
            crashes: totals.crashes,
            run_time: Some(millis(totals.run_ms)),
        }),
        scheduled: view.live.scheduled,
        available: view.live.available,
        running: view.live.running,
        retrying: view.live.retrying,
        payload_bytes_max: settings.payload_bytes_max,
        blocked: view.live.blocked,
        quota: Some(v1::Quota {
            jobs_max: settings.quota.jobs_max,
            bytes_max: settings.quota.bytes_max,
            enqueue_rate: settings.quota.enqueue_rate.map(rate),
            schedules_max: match settings.quota.schedules_max {
                0 => SCHEDULES_DEFAULT,
                set => set,
            },
        }),
        bytes: view.quota_use.bytes,
        enqueue_tokens: settings.quota.tokens(&view.quota_use, now),
        concurrency: view.concurrency,
        priority_order: order.into(),
        aging,
        guaranteed_slots: settings.guaranteed_slots,
        retention: retention(&settings.retention),
        running_slots: view.running_slots,
        backlog_bytes: view.backlog_bytes,
        suspended: view.suspended.as_ref().map(ToString::to_string),
        load: Some(load),
    }
}

/// Reads a tenant's memory use and the work that is held back.
pub(crate) fn tenant_load(core: &Core, view: &TenantView) -> v1::TenantLoad {
    let mut causes = core.memory_by_cause(view.id);
    causes.sort_by_key(|(_, bytes)| Reverse(*bytes));
    let uses = causes.iter().map(|(cause, bytes)| v1::MemoryUse {
        cause: cause.as_str().to_owned(),
        bytes: *bytes,
    });
    v1::TenantLoad {
        memory_bytes: causes.iter().map(|(_, bytes)| bytes).sum(),
        memory_by_cause: uses.collect(),
        paced_jobs: core.paced_jobs(view.id),
        held_ordering_keys: view.held_orders,
    }
}

pub(crate) fn kind_of(view: &KindView) -> v1::Kind {
    v1::Kind {
        name: view.name.to_string(),
        paused: view.paused.is_some(),
        note: view.paused.as_deref().unwrap_or_default().to_owned(),
        available: view.available,
        running: view.running,
        mean_run: view.mean_run.map(millis),
        workers: view.sessions,
        defaults: options::defaults(&view.defaults),
    }
}

/// Converts an ordering key that a dead job is blocking.
pub(crate) fn held_order(view: &OrderView) -> v1::HeldOrder {
    v1::HeldOrder {
        ordering_key: view.key.to_string(),
        held_by: view.held_by.map_or_default(|job| job.to_string()),
        next: view.first.map_or_default(|job| job.to_string()),
        waiting: view.jobs,
    }
}

/// Converts retention rules. Returns `None` if there are no rules.
pub(crate) fn retention(keeps: &[Keep]) -> Option<v1::Retention> {
    let rule = |keep: &Keep| v1::RetentionRule {
        queue: keep.queue.to_string(),
        kind: keep.kind.to_string(),
        state: keep.state.map_or(0, state),
        time: (keep.time != 0).then(|| millis(keep.time)),
    };
    (!keeps.is_empty()).then(|| v1::Retention {
        rules: keeps.iter().map(rule).collect(),
    })
}
