//! The names and the scale of a workload.

use std::ops::Range;

use muster_core::{LimitLevel, Millis};

use crate::workload::Action;

/// The level of a limit rule, its tenant pattern and its name pattern.
pub type Selector = (LimitLevel, &'static str, &'static str);

/// Adapts the workload to a cluster and its workers. A profile cannot disable an operation.
pub struct Profile {
    /// The tenants. A tenant that is listed twice gets twice the load.
    pub tenants: &'static [&'static str],
    /// The tenants whose settings are changed and whose history is purged.
    pub managed_tenants: &'static [&'static str],
    /// The queues.
    pub queues: &'static [&'static str],
    /// The queues that are paused and resumed.
    pub paused_queues: &'static [&'static str],
    /// The kinds. Jobs of the first kind must normally succeed.
    pub kinds: &'static [Kind],
    /// The kinds that are paused and resumed.
    pub paused_kinds: &'static [&'static str],
    /// The limit keys.
    pub limit_keys: &'static [&'static str],
    /// The limit rules that are set and deleted.
    pub limits: &'static [Selector],
    /// The ordering keys.
    pub ordering_keys: &'static [&'static str],
    /// The range of `max_crashes`.
    pub crashes: Range<u64>,
    /// The factor for delays, backoffs, deadlines and other durations.
    pub time_scale: u64,
    /// The factor for quotas of jobs and for limits.
    pub load_scale: u64,
    /// The approximate size of an ordinary payload, from which byte quotas are derived.
    pub payload_bytes: u64,
}

/// A kind of job, with the options that suit its handler. Several entries can have the same name.
pub struct Kind {
    /// The name.
    pub name: &'static str,
    /// The relative frequency.
    pub weight: u64,
    /// The range of the number with which the payload starts.
    pub argument: Range<u64>,
    /// The range of `max_attempts`.
    pub attempts: Range<u64>,
    /// The range of the attempt timeout; 0 disables it.
    pub timeout: Range<Millis>,
    /// The heartbeat timeout; 0 disables it.
    pub heartbeat_timeout: Millis,
    /// A limit key that every job has.
    pub limit_key: Option<&'static str>,
}

impl Profile {
    /// Resumes every queue and kind of a tenant that the workload may have paused, so that all jobs can finish.
    pub fn resume(&self, tenant: &str) -> Vec<Action> {
        let queues = self.paused_queues.iter().map(|queue| Action::PauseQueue {
            tenant: tenant.into(),
            queue: (*queue).into(),
            paused: false,
        });
        let kinds = self.paused_kinds.iter().map(|kind| Action::PauseKind {
            tenant: tenant.into(),
            kind: (*kind).into(),
            paused: false,
        });
        queues.chain(kinds).collect()
    }
}
