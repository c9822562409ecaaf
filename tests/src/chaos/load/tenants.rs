//! The tenants of a run, with their settings and limit rules.

use std::time::Duration;

use muster_client::{Error, JobState, NewTenant, PriorityOrder, Quota, RateLimit, Retention};
use muster_sim::history::{
    Answer, LimitLevel as Level, LimitRule, LimitSelector as Selector, Operation, OperationKind, RateLimit as Rate,
};
use muster_sim::workload::SHARED;

use crate::chaos::world::World;

/// The name and settings of a tenant that every chaos run creates.
pub(crate) struct Tenant {
    pub(crate) name: &'static str,
    weight: u32,
    order: PriorityOrder,
    guaranteed_slots: u32,
    /// The largest payload, in bytes, that the cluster stores itself for this tenant. Larger payloads go to the object
    /// store.
    payload_bytes_max: u32,
}

/// The tenants that every chaos run creates.
pub(crate) const TENANTS: [Tenant; 3] = [
    Tenant {
        name: "heavy",
        weight: 300,
        order: PriorityOrder::Aging(Duration::from_secs(2)),
        guaranteed_slots: 0,
        payload_bytes_max: PAYLOAD_BYTES_MAX,
    },
    Tenant {
        name: "narrow",
        weight: 100,
        order: PriorityOrder::Strict,
        guaranteed_slots: 0,
        payload_bytes_max: 16 << 10,
    },
    Tenant {
        name: "slow",
        weight: 100,
        order: PriorityOrder::Fifo,
        guaranteed_slots: 8,
        payload_bytes_max: 16 << 10,
    },
];

/// The largest payload size that can be configured.
pub(super) const PAYLOAD_BYTES_MAX: u32 = 8 << 20;

/// The name of the limit key for a simulated external API, which some job handlers report as throttled.
pub(crate) const API: &str = "api";

/// A limit rule: level, tenant pattern, name pattern, (tokens per second, burst), and concurrency.
type Rule = (Level, &'static str, &'static str, Option<(u32, u32)>, u32);

/// The rate and concurrency limits that apply unchanged throughout a chaos run.
const RULES: [Rule; 8] = [
    (Level::Cluster, "", "", Some((900, 300)), 0),
    (Level::Tenant, "narrow", "", None, 24),
    (Level::Tenant, "slow", "", Some((60, 30)), 0),
    (Level::Kind, "*", "stuck", None, 4),
    (Level::Key, "*", "account:*", None, 2),
    (Level::Key, "*", API, Some((40, 12)), 0),
    (Level::Key, SHARED, API, Some((80, 24)), 0),
    (Level::Key, SHARED, "account:*", None, 3),
];

/// Creates the tenants and schedules, and sets all rules. If a retry after an unknown outcome finds that the tenant
/// exists, the call counts as successful.
pub(crate) async fn create(world: &World) -> Result<(), Error> {
    let client = world.client(0);
    let mut process = world.recorder.process();
    for tenant in &TENANTS {
        loop {
            let call = process.invoke(Operation::SetTenant {
                tenant: tenant.name.into(),
                weight: tenant.weight,
            });
            let new = NewTenant {
                weight: tenant.weight,
                priority_order: Some(tenant.order),
                guaranteed_slots: tenant.guaranteed_slots,
                payload_bytes_max: tenant.payload_bytes_max,
                // The quota never rejects a job, but gives the quota checker a decision to verify for each one.
                quota: Quota {
                    jobs_max: 10_000_000,
                    bytes_max: 64 << 30,
                    enqueue_rate: Some(RateLimit::per_second(1_000_000)),
                },
                ..NewTenant::new(tenant.name)
            };
            let result = match client.create_tenant(new).await {
                Err(error) if error.code() == Some(muster_client::Code::AlreadyExists) => Ok(Answer::Done),
                other => other.map(|_| Answer::Done),
            };
            if world.settle(OperationKind::SetTenant, call, None, result) {
                break;
            }
        }
    }
    for rule in &RULES {
        loop {
            let call = process.invoke(Operation::SetLimit(recorded(rule)));
            let result = super::convert::set_limit(&client, &recorded(rule))
                .await
                .map(|()| Answer::Done);
            if world.settle(OperationKind::SetLimit, call, None, result) {
                break;
            }
        }
    }
    let retention = [(None, 3), (Some(JobState::Dead), 10)].map(|(state, seconds)| Retention {
        queue: String::new(),
        kind: String::new(),
        state,
        time: Some(Duration::from_secs(seconds)),
    });
    client.set_tenant_retention(TENANTS[1].name, &retention).await?;
    super::schedules::create(world).await?;

    client.tenants().await.map(drop)
}

/// Converts a rate or concurrency limit to the type used in a run's recorded history.
fn recorded((level, tenants, names, rate, concurrency): &Rule) -> LimitRule {
    let or_wildcard = |pattern: &str| {
        if pattern.is_empty() || pattern == SHARED {
            "*".into()
        } else {
            pattern.into()
        }
    };
    LimitRule {
        selector: Selector {
            level: *level,
            tenants: or_wildcard(tenants),
            names: or_wildcard(names),
            shared: *tenants == SHARED,
        },
        rate: rate.map(|(count, burst)| Rate {
            count,
            period: 1_000,
            burst,
        }),
        concurrency: *concurrency,
        note: "".into(),
    }
}
