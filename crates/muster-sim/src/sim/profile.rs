//! The tenants, queues, kinds and limits of the simulator's workload, and the calls that set them up.

use muster_core::LimitLevel;

use crate::workload::{Action, DURABLE, Kind, Profile, Rng, SHARED, Selector};

pub(crate) const TENANTS: [&str; 4] = ["default", "acme", "umbra", "zeta"];
pub(crate) const QUEUES: [&str; 3] = ["mail", "media", "index"];
pub(crate) const KINDS: [&str; 4] = ["resize", "send", "scan", DURABLE];

/// The level, tenant pattern and name pattern of each limit rule that the simulated workload can set. The first
/// [`INITIAL_LIMITS`] rules exist from the start.
const LIMITS: [Selector; 17] = [
    (LimitLevel::Tenant, "acme", "*"),
    (LimitLevel::Tenant, "umbra", "*"),
    (LimitLevel::Key, "*", "*"),
    (LimitLevel::Key, "*", "api*"),
    (LimitLevel::Queue, "zeta", "mail"),
    (LimitLevel::Kind, "*", "s*"),
    (LimitLevel::Key, SHARED, "api*"),
    (LimitLevel::Queue, SHARED, "media"),
    (LimitLevel::Kind, SHARED, "s*"),
    (LimitLevel::Cluster, "*", "*"),
    (LimitLevel::Tenant, "*", "*"),
    (LimitLevel::Tenant, "z*", "*"),
    (LimitLevel::Queue, "*", "m*"),
    (LimitLevel::Kind, "acme", "send"),
    (LimitLevel::Key, "*", "api:1"),
    (LimitLevel::Key, "default", "api*"),
    (LimitLevel::Key, "umbra", "disk"),
];
const INITIAL_LIMITS: usize = 7;

/// Defines a job kind for the simulated workload. Simulated workers derive the outcome of an attempt from its fencing
/// token, so kinds other than [`DURABLE`] differ only in their timeouts.
const fn kind(name: &'static str, weight: u64, times_out: bool, heartbeat_timeout: u64) -> Kind {
    Kind {
        name,
        weight,
        argument: 0..1,
        attempts: 1..5,
        timeout: if times_out { 100..1_000 } else { 0..0 },
        heartbeat_timeout,
        fail_on_timeout: false,
        limit_key: None,
    }
}

pub(crate) static PROFILE: Profile = Profile {
    tenants: &TENANTS,
    managed_tenants: &TENANTS,
    queues: &QUEUES,
    paused_queues: &QUEUES,
    kinds: &[
        kind(KINDS[0], 15, true, 0),
        kind(KINDS[1], 9, true, 0),
        kind(KINDS[1], 3, false, 1_000),
        kind(KINDS[2], 9, true, 1_000),
        kind(KINDS[2], 6, false, 0),
        kind(DURABLE, 2, true, 0),
    ],
    paused_kinds: &KINDS,
    limit_keys: &["api", "api:1", "api:2", "disk"],
    limits: &LIMITS,
    ordering_keys: &["account", "file", "user:1", "user:2"],
    crashes: 1..4,
    time_scale: 1,
    load_scale: 1,
    payload_bytes: 22,
};

/// Returns the workload actions that create the tenants and the initial limit rules.
pub(super) fn set_up(rng: &mut Rng) -> Vec<Action> {
    let mut actions = Vec::from(TENANTS.map(|tenant| PROFILE.tenant_settings(tenant, rng)));
    actions.extend(LIMITS[..INITIAL_LIMITS].iter().map(|limit| PROFILE.limit(*limit, rng)));
    actions
}
