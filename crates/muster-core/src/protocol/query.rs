//! The filter and result types of queries.

use serde::{Deserialize, Serialize};

use crate::dead::GroupId;
use crate::defaults::JobDefaults;
use crate::jobs::job::{JobRow, JobSpec, JobState, Origin};
use crate::protocol::command::TenantSettings;
use crate::protocol::explain::{RoutingProblem, WorkerMatch};
use crate::protocol::ids::{JobId, LogIndex, Millis, Name, TenantId, Timestamp};
use crate::storage::row::{SessionRow, Totals};
use crate::tenants::limit::{LimitRule, LimitSelector};
use crate::tenants::quota::QuotaUse;

/// Live jobs by state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LiveCounts {
    /// Waiting for their time.
    pub scheduled: u64,
    /// Waiting for an earlier job of their ordering key.
    pub blocked: u64,
    /// May start.
    pub available: u64,
    /// Leased.
    pub running: u64,
    /// Waiting for their backoff.
    pub retrying: u64,
}

impl LiveCounts {
    /// All live jobs.
    pub fn total(&self) -> u64 {
        self.scheduled + self.blocked + self.available + self.running + self.retrying
    }
}

/// A tenant as shown.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TenantView {
    /// Identity.
    pub id: TenantId,
    /// Name.
    pub name: Name,
    /// Settings.
    pub settings: TenantSettings,
    /// Counts since creation.
    pub totals: Totals,
    /// Live jobs.
    pub live: LiveCounts,
    /// What it uses of its quota.
    pub quota_use: QuotaUse,
    /// Jobs that may run at once, by the rule of the level tenant that applies to it; 0 = not limited.
    pub concurrency: u32,
    /// Slots that its running jobs take.
    pub running_slots: u64,
    /// Why nothing is accepted or started for it; `None`: it goes on.
    pub suspended: Option<Name>,
}

/// A queue as shown.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QueueView {
    /// Name.
    pub name: Name,
    /// No job of it starts.
    pub paused: bool,
    /// Why.
    pub note: Name,
    /// Its weight among the lines of its tenant; 0: it stands in the common one.
    pub weight: u32,
    /// Live jobs.
    pub live: LiveCounts,
    /// Since when the oldest available job waits; 0 = none waits.
    pub oldest_available_at: Timestamp,
    /// Available jobs that no open session accepts.
    pub unroutable: u64,
    /// What it gives to jobs that leave options open.
    pub defaults: JobDefaults,
}

/// A list of queues that is built in several steps, so that the state is never locked for long.
#[derive(Debug, Default)]
pub struct QueueListing {
    /// The queues so far, by name.
    pub queues: Vec<QueueView>,
    /// The first lane of the last queue that is not counted yet.
    pub(crate) next_lane: Option<usize>,
}

/// What goes on behind a rule of the rule book, summed over the names that it applies to.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LimitUse {
    /// Names with live jobs, or with something to remember, that it applies to.
    pub names: u64,
    /// Running jobs.
    pub running: u64,
    /// Available jobs.
    pub waiting: u64,
    /// Names at which nothing can start now.
    pub closed: u64,
}

/// The limiter of one name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LimiterView {
    /// Rules that match the name, most specific first: the first one applies. None: it is not limited.
    pub rules: Vec<LimitRule>,
    /// Tokens that can be taken now; `None` if no rate applies.
    pub tokens: Option<u32>,
    /// Running jobs.
    pub running: u64,
    /// Available jobs.
    pub waiting: u64,
    /// As many run as may: the next one starts when one of them ends.
    pub full: bool,
    /// About when that is, by mean run times; 0 = not full, or the run time of a kind is not known yet.
    pub ends_about: Timestamp,
    /// The queue or kind is paused.
    pub paused: bool,
    /// Nothing starts before, since there is no token; 0 = not so.
    pub shut_until: Timestamp,
    /// Nothing starts before, by a worker's word; 0 = not so.
    pub throttled_until: Timestamp,
    /// Jobs that wait for this limiter and not for another one, in their turn; the first few.
    pub waiters: Vec<JobId>,
    /// Jobs that cost more than the burst and never start under this rule; the first few.
    pub too_costly: Vec<JobId>,
}

/// Rules and what goes on behind them, from a look at some limiters.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LimitUses {
    /// By rule; those without limiters among the ones looked at are left out.
    pub uses: Vec<(LimitSelector, LimitUse)>,
    /// Where to look on; `None`: all were looked at.
    pub next: Option<u32>,
}

/// A kind of a tenant's jobs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KindView {
    /// Name.
    pub name: Name,
    /// No job of it starts: why, by who paused it.
    pub paused: Option<Name>,
    /// Available jobs.
    pub available: u64,
    /// Running jobs.
    pub running: u64,
    /// Mean run time of its attempts; `None`: none has ended.
    pub mean_run: Option<Millis>,
    /// Open sessions that serve the tenant and run the kind.
    pub sessions: u64,
    /// What it gives to jobs that leave options open.
    pub defaults: JobDefaults,
}

/// Available jobs that are alike, and that no open session accepts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnroutableView {
    /// What they are.
    pub what: UnroutableKey,
    /// How many.
    pub jobs: u64,
    /// Since when the oldest of them waits.
    pub oldest_available_at: Timestamp,
    /// How far the open sessions match them.
    pub workers: WorkerMatch,
    /// Why the connected workers for their kind do not receive them.
    pub routing: Option<RoutingProblem>,
    /// When an attempt of such a job ended last that a worker had fetched; 0: none is known. That worker has no session until it asks again.
    pub fetcher_seen_at: Timestamp,
}

/// What a worker must accept.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct UnroutableKey {
    /// Queue.
    pub queue: Name,
    /// Kind.
    pub kind: Name,
    /// Schema version.
    pub schema_version: u32,
    /// Required labels.
    pub labels: Vec<(Name, Name)>,
    /// Slots that a job takes.
    pub slots: u32,
}

/// An ordering key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OrderView {
    /// The key.
    pub key: Name,
    /// The dead job for which the others wait.
    pub held_by: Option<JobId>,
    /// The first live job.
    pub first: Option<JobId>,
    /// Live jobs.
    pub jobs: u64,
}

/// A session as shown.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SessionView {
    /// Its row.
    pub row: SessionRow,
    /// Leases held.
    pub running: u32,
}

/// When a job was accepted, by which lists are ordered: time, then place among the jobs of that time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Acceptance {
    /// `JobRow::enqueued_at`.
    pub at: Timestamp,
    /// `JobRow::sequence`.
    pub sequence: u64,
}

/// Filter over jobs of one tenant; what is empty matches all.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobFilter {
    /// Queue.
    pub queue: Option<Name>,
    /// Kind.
    pub kind: Option<Name>,
    /// States.
    pub states: Vec<JobState>,
    /// A tag that they have.
    pub tag: Option<Name>,
    /// What they have in common.
    pub correlation: Option<Name>,
    /// Those that ended at this time or later, in replicated time; 0: whenever.
    pub ended_from: Timestamp,
    /// Those that ended before this time; 0: whenever.
    pub ended_before: Timestamp,
    /// Dead ones of this group that none has revived; 0: all.
    pub group: GroupId,
    /// Without those that another job revives.
    pub unrevived: bool,
    /// Live ones that have run for so long by this time that they may be stuck; 0: all.
    pub stuck_at: Timestamp,
    /// Of this batch, or of one within it.
    pub batch: Option<JobId>,
    /// Brought by this job.
    pub parent: Option<JobId>,
    /// What made them.
    pub origin: Option<Origin>,
    /// Only jobs that finished at or before this log index; 0 means no limit.
    pub as_of: LogIndex,
    /// The idempotency key. This and the next two fields are only used in lists, and are never stored.
    pub idempotency_key: Option<Name>,
    /// The unique key.
    pub unique_key: Option<Name>,
    /// The last hexadecimal digits of the id, as their value and their number of bits.
    pub id_suffix: Option<(u64, u32)>,
}

impl JobFilter {
    /// Whether a job fits, whenever it ended.
    pub fn fits(&self, spec: &JobSpec, state: JobState) -> bool {
        self.queue.as_ref().is_none_or(|queue| *queue == spec.queue)
            && self.kind.as_ref().is_none_or(|kind| *kind == spec.kind)
            && (self.states.is_empty() || self.states.contains(&state))
            && self.tag.as_ref().is_none_or(|tag| spec.tags().any(|own| own == &**tag))
            && (self.correlation.is_none() || self.correlation.as_deref() == spec.correlation())
            && self.batch.is_none_or(|batch| spec.is_in_batch(batch))
            && (self.parent.is_none() || self.parent == spec.parent())
            && self.origin.is_none_or(|origin| origin == spec.origin)
            && (self.idempotency_key.is_none() || self.idempotency_key == spec.idempotency_key)
            && self
                .unique_key
                .as_ref()
                .is_none_or(|key| spec.unique().is_some_and(|unique| unique.key == *key))
            && self
                .id_suffix
                .is_none_or(|(digits, bits)| (spec.id.0 as u64 ^ digits).trailing_zeros() >= bits)
    }

    /// Whether an ended job fits.
    pub fn fits_ended(&self, row: &JobRow) -> bool {
        self.fits(&row.spec, row.state)
            && row.ended_at >= self.ended_from
            && (self.as_of == 0 || row.changed_index <= self.as_of)
            && (self.ended_before == 0 || row.ended_at < self.ended_before)
            && (self.group == 0 || row.group == self.group)
            && (!self.unrevived || row.redriven_as.is_none())
    }
}
