//! A reference model of the documented queue behaviour, written with plain vectors and linear scans.
//!
//! The model predicts every result that the specification determines. Where the state machine has a choice, such as the
//! tenant to serve, the worker session or the jitter, the model checks that the choice is permitted and adopts it.

mod cancels;
mod commands;
mod compare;
mod enqueues;
mod explain;
mod grants;
mod limits;
mod notes;
mod orders;
mod quotas;
mod reports;
mod timers;

use std::collections::BTreeMap;

use muster_core::{
    AttemptOutcome, Backoff, JobDefaults, JobId, JobSpec, JobState, LeaseId, LimitLevel, LimitRule, LogIndex, Millis,
    Name, Reply, RequestId, SessionId, SessionSpec, TenantId, TenantSettings, Timestamp, WorkerClass,
};

use self::limits::{Bucket, Limiter};
use self::notes::LatestNotes;
use self::orders::Hold;

pub use self::commands::MemoryFloors;
pub use self::compare::same_past;

/// The result of a check, with a description of the failure as the error.
pub type Check = Result<(), String>;

/// The expected state of the job queue, against which the property tests compare the real state machine.
#[derive(Default)]
pub struct Model {
    pub index: LogIndex,
    pub now: Timestamp,
    pub cluster: u128,
    /// The cluster's active feature level, which determines the commands and behaviours that are enabled.
    pub level: u32,
    pub tenants: Vec<Tenant>,
    pub jobs: Vec<Job>,
    pub sessions: Vec<Session>,
    /// The paused queues, as pairs of tenant and queue name.
    pub paused: Vec<(Name, Name)>,
    /// The fair-share weight of each queue that has one, by tenant and queue name.
    pub weights: Vec<((Name, Name), u32)>,
    /// The paused job kinds, as pairs of tenant and kind.
    pub paused_kinds: Vec<(Name, Name)>,
    /// The configured rate and concurrency limits.
    pub rules: Vec<LimitRule>,
    /// The token buckets of the rate limits that have been used.
    pub buckets: Vec<(Limiter, Bucket)>,
    /// The limit keys that workers reported as throttled, and until when.
    pub throttled: Vec<(Limiter, Timestamp)>,
    /// The limiters that have reserved a start for one tenant or booked one for a job, as copied from the state machine.
    pub reserving: Vec<Limiter>,
    /// The limiters whose latest start overtook a job, which may book a start at any point of the next log entry.
    pub overtaking: Vec<Limiter>,
    /// The ordering keys that are blocked by a dead job.
    pub holds: Vec<Hold>,
    /// The completed administrative requests, with their fingerprints and replies.
    pub requests: Vec<(RequestId, u64, Reply)>,
    /// The leases that the current log entry ended without a report from the worker, each with the reason.
    pub revoked: Vec<(JobId, LeaseId, How)>,
    /// True if the current log entry contained a `Tick` command, which fires due timers.
    pub ticked: bool,
    /// The retention period of finished jobs, or 0 to retain them indefinitely.
    pub keep: u64,
    /// The cancellation grace periods of queues and job kinds. The key is the tenant, whether the name is a queue or a
    /// kind, and the name.
    pub graces: BTreeMap<(Name, LimitLevel, Name), Millis>,
    /// The default job options of queues and job kinds. The key is the tenant, whether the name is a queue or a kind,
    /// and the name.
    pub defaults: BTreeMap<(Name, LimitLevel, Name), JobDefaults>,
    /// The follow-up (`on_cancel`) jobs to enqueue at the end of the current log entry, for the jobs that it cancelled.
    pub followers: Vec<JobSpec>,
    /// The bulk redrives (operations that run many dead jobs again) that were started, including stopped ones.
    pub redrives: Vec<Redrive>,
}

/// The model of a bulk redrive, an operation that runs many of a tenant's dead jobs again as new jobs.
pub struct Redrive {
    pub id: u64,
    pub tenant: Name,
    pub under_way: bool,
    /// The number of new jobs that the redrive has created.
    pub revived: u64,
}

pub struct Tenant {
    pub name: Name,
    pub id: TenantId,
    pub settings: TenantSettings,
    pub enqueued: u64,
    pub started: u64,
    pub run_ms: u64,
    /// The token bucket of the tenant's enqueue rate.
    pub enqueue_rate: Option<Bucket>,
}

pub struct Job {
    pub spec: JobSpec,
    pub tenant: TenantId,
    /// The states that the job may be in. There are several if the specification leaves the choice to the state
    /// machine.
    pub states: Vec<JobState>,
    /// The lower and upper bound of the time at which the job becomes available.
    pub due: (Timestamp, Timestamp),
    /// The job's position in the order in which jobs were accepted.
    pub order: u64,
    pub enqueued_at: Timestamp,
    pub attempts: u32,
    pub failures: u32,
    pub crashes: u32,
    pub lease: Option<Lease>,
    /// The time at which a cancelled job loses its lease, or 0 if no grace period is running.
    pub cancel_until: Timestamp,
    /// The lease and outcome of each finished attempt that the state machine is expected to record for the job.
    pub past: Vec<(LeaseId, How)>,
    /// The names of the steps whose results the job's attempts have saved.
    pub steps: Vec<Name>,
    /// The size of the steps that have rows of their own, which counts towards the tenant's quota.
    pub step_bytes: u64,
    /// Every lease that the job has had, with the holder's report if it was accepted.
    pub leases: Vec<(LeaseId, SessionId, Option<AcceptedReport>)>,
    /// The number of consecutive attempts that crashed, or were handed back or postponed. It is counted only from
    /// feature level 3 onwards.
    pub returns: u32,
    pub cancel_asked: bool,
    pub redriven_from: Option<JobId>,
    pub result: Option<bytes::Bytes>,
    /// The index of the log entry that finished the job, or `None` while the job is live.
    pub ended: Option<LogIndex>,
    /// The time at which the job expires from the history, unless other jobs are waiting for it. 0 means never.
    pub leaves_at: Timestamp,
    /// The index of the entry that last changed the job's state.
    pub changed: LogIndex,
    pub notes: LatestNotes,
}

/// A worker's accepted report of an attempt's outcome, with the cluster's feature level at that time. Below level 3,
/// the state machine does not record the outcome.
pub struct AcceptedReport {
    pub outcome: AttemptOutcome,
    pub level: u32,
}

#[derive(Clone, Copy)]
pub struct Lease {
    pub id: LeaseId,
    pub session: SessionId,
    pub since: Timestamp,
    pub deadline: Timestamp,
}

pub struct Session {
    pub spec: SessionSpec,
    /// The total number of slots that the session has announced as free. `granted` is the total that its leases have
    /// received.
    pub credits: u64,
    pub granted: u64,
    /// The tenant and number of slots of the job for which the session is reserving its free slots.
    pub gathers: Option<muster_core::GatherRow>,
    pub quiet: bool,
    pub open: bool,
    pub vouched_at: Timestamp,
}

/// How an attempt ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum How {
    Succeeded,
    Failed,
    /// The attempt failed with a non-retryable error.
    FailedForGood,
    TimedOut,
    Crashed,
    /// The job was handed back or postponed, so the attempt does not count.
    Uncounted,
    /// The attempt stopped after a cancellation request.
    Cancelled,
}

impl Job {
    pub fn state(&self) -> JobState {
        self.states[0]
    }

    pub fn is(&self, state: JobState) -> bool {
        self.states.contains(&state)
    }

    pub fn is_live(&self) -> bool {
        self.ended.is_none()
    }

    /// Returns the time at which the job expires, or `None` if it has no expiry or has started. An attempt that
    /// crashed, or was handed back or postponed, does not count as a start.
    pub fn expires_at(&self) -> Option<Timestamp> {
        let expires = self.spec.options.expires_in;
        let started = !self.leases.is_empty() && (self.returns == 0 || self.failures > 0);
        (expires != 0 && !started).then(|| self.spec.available_at + expires)
    }

    /// Returns true if workers of this class can run the job, given their tenants, queues, kinds, versions, labels and
    /// slots.
    pub fn matches(&self, class: &WorkerClass) -> bool {
        let spec = &self.spec;
        let named = |pattern: &Name| match pattern.strip_suffix('*') {
            Some(start) => spec.queue.starts_with(start),
            None => *pattern == spec.queue,
        };
        (class.tenants.is_empty() || class.tenants.contains(&spec.tenant))
            && (class.queues.is_empty() || class.queues.iter().any(named))
            && spec.options.slots <= class.slots
            && class.kinds.iter().any(|kind| {
                kind.kind == spec.kind && (kind.min_version..=kind.max_version).contains(&spec.schema_version)
            })
            && spec
                .options
                .required_labels
                .iter()
                .all(|label| class.labels.contains(label))
    }
}

impl Session {
    /// Returns the number of slots that are available for new leases.
    pub fn free(&self) -> u64 {
        if self.open && !self.quiet {
            self.credits - self.granted
        } else {
            0
        }
    }
}

impl Model {
    pub fn new() -> Self {
        Self::default()
    }

    /// Copies the built-in tenants from a new state machine into the model, and checks that they are the default tenant
    /// and `_system`.
    pub fn found(&mut self, core: &muster_core::Core) -> Check {
        for view in core.tenants() {
            self.tenants.push(Tenant {
                name: view.name.clone(),
                id: view.id,
                settings: view.settings,
                enqueued: 0,
                started: 0,
                run_ms: 0,
                enqueue_rate: None,
            });
        }
        let names: Vec<_> = self.tenants.iter().map(|tenant| &*tenant.name).collect();
        let founding = self.tenant(muster_core::DEFAULT_TENANT).map(|tenant| &tenant.settings);
        if names.len() != 2 || !names.contains(&"_system") || founding != Some(&TenantSettings::default()) {
            return Err(format!("a new core has the tenants {names:?}"));
        }
        Ok(())
    }

    pub fn tenant(&self, name: &str) -> Option<&Tenant> {
        self.tenants.iter().find(|tenant| &*tenant.name == name)
    }

    pub fn tenant_of(&mut self, id: TenantId) -> &mut Tenant {
        self.tenants
            .iter_mut()
            .find(|tenant| tenant.id == id)
            .expect("tenants are never removed")
    }

    pub fn job(&self, id: JobId) -> Option<&Job> {
        self.jobs.iter().find(|job| job.spec.id == id)
    }

    pub fn session(&self, id: SessionId) -> Option<&Session> {
        self.sessions.iter().find(|session| session.spec.session == id)
    }

    pub fn is_paused(&self, job: &Job) -> bool {
        self.queue_is_paused(job) || self.kind_is_paused(job)
    }

    pub fn queue_is_paused(&self, job: &Job) -> bool {
        self.paused.contains(&(job.spec.tenant.clone(), job.spec.queue.clone()))
    }

    pub fn weight_of(&self, tenant: &Name, queue: &Name) -> u32 {
        let own = self
            .weights
            .iter()
            .find(|((of, name), _)| (of, name) == (tenant, queue));
        own.map_or(0, |(_, weight)| *weight)
    }

    /// Identifies the group of queues (line) whose share of the tenant's time the job uses: the job's queue if that has
    /// a weight, or `None` for the group of all unweighted queues.
    pub fn line<'a>(&self, job: &'a Job) -> Option<&'a Name> {
        let weight = self.weight_of(&job.spec.tenant, &job.spec.queue);
        (weight > 0).then_some(&job.spec.queue)
    }

    pub fn kind_is_paused(&self, job: &Job) -> bool {
        self.paused_kinds
            .contains(&(job.spec.tenant.clone(), job.spec.kind.clone()))
    }
}

/// Returns the shortest and longest backoff after the `failures`-th failure. Below level 3, jitter can exceed the cap.
pub fn wait_bounds(backoff: &Backoff, failures: u32, level: u32) -> (Millis, Millis) {
    match *backoff {
        Backoff::Fixed { delay } => (delay, delay),
        Backoff::List { ref delays } => {
            let wait = delays[(failures as usize).clamp(1, delays.len()) - 1];
            (wait, wait)
        }
        Backoff::Linear { base, cap } => {
            let wait = cap.min(base.saturating_mul(u64::from(failures)));
            (wait, wait)
        }
        Backoff::Exponential {
            base,
            cap,
            jitter_percent,
        } => {
            let mut wait = u128::from(base);
            for _ in 1..failures {
                wait = (wait * 2).min(u128::from(cap));
            }
            let wait = wait.min(u128::from(cap)) as u64;
            let jitter = wait * u64::from(jitter_percent) / 100;
            let most = if level < 3 { u64::MAX } else { cap };
            (wait - jitter, (wait + jitter).min(most))
        }
    }
}
