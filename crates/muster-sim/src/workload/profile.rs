//! The tenant, queue and kind names that a test workload uses, and the scale of its times and limits.

use std::ops::Range;

use muster_core::{LimitLevel, Millis};

use crate::workload::Action;

/// The level of a limit rule, its tenant pattern and its name pattern.
pub type Selector = (LimitLevel, &'static str, &'static str);

/// The tenant pattern of a [`Selector`] for a limit that all tenants share.
pub const SHARED: &str = "shared";

/// The names and scale that adapt the test workload to a cluster and its workers. A profile cannot disable an
/// operation.
pub struct Profile {
    /// The tenants for which the workload makes calls. A tenant that is listed twice gets twice the load.
    pub tenants: &'static [&'static str],
    /// The tenants that the workload reconfigures and suspends, and whose finished jobs it purges.
    pub managed_tenants: &'static [&'static str],
    /// The queues into which the workload enqueues jobs.
    pub queues: &'static [&'static str],
    /// The queues that the workload pauses and resumes.
    pub paused_queues: &'static [&'static str],
    /// The job kinds that the workload enqueues. Jobs of the first kind must normally succeed.
    pub kinds: &'static [Kind],
    /// The job kinds that the workload pauses and resumes.
    pub paused_kinds: &'static [&'static str],
    /// The limit keys from which generated jobs choose theirs.
    pub limit_keys: &'static [&'static str],
    /// The selectors of the rate and concurrency limit rules that the workload sets and deletes.
    pub limits: &'static [Selector],
    /// The ordering keys from which generated jobs choose theirs.
    pub ordering_keys: &'static [&'static str],
    /// The range from which each generated job's `max_crashes` is drawn.
    pub crashes: Range<u64>,
    /// The factor by which the workload multiplies its delays, backoffs, deadlines and other durations.
    pub time_scale: u64,
    /// The factor by which the workload multiplies the job and byte quotas and the rate and concurrency limits that it
    /// sets.
    pub load_scale: u64,
    /// The approximate size of an ordinary payload, from which byte quotas are derived.
    pub payload_bytes: u64,
}

/// A kind of job, with the options that suit its handler. Several entries can have the same name.
pub struct Kind {
    /// The name of the job kind, which selects its handler.
    pub name: &'static str,
    /// How often the workload chooses this entry, relative to the weights of the other kinds.
    pub weight: u64,
    /// The range from which the handler's argument is drawn. The argument is the number with which the job's payload
    /// starts.
    pub argument: Range<u64>,
    /// The range from which each job's `max_attempts` is drawn.
    pub attempts: Range<u64>,
    /// The range from which each job's attempt timeout is drawn; 0 disables the timeout.
    pub timeout: Range<Millis>,
    /// The heartbeat timeout of the jobs of this kind; 0 disables it.
    pub heartbeat_timeout: Millis,
    /// Whether the jobs of this kind become dead when an attempt times out.
    pub fail_on_timeout: bool,
    /// A limit key that every job of this kind has, in addition to any random ones.
    pub limit_key: Option<&'static str>,
}

impl Profile {
    /// Resumes a tenant and the queues and kinds that the workload may have paused in it, so that all jobs can finish.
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
        queues
            .chain(kinds)
            .chain([Action::ResumeTenant(tenant.into())])
            .collect()
    }
}
