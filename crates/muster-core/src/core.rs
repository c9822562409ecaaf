//! The `Core` type, which holds the whole replicated state.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use crate::alert::AlertRow;
use crate::audit::Audit;
use crate::batch::Batches;
use crate::cancel::Graces;
use crate::charts::Charts;
use crate::cluster::Cluster;
use crate::cold::Cold;
use crate::collections::list::List;
use crate::collections::refs::{JobRef, OrderRef, QueueRef, SessionRef, TenantRef};
use crate::collections::slab::Slab;
use crate::collections::table::Table;
use crate::dead::Dead;
use crate::defaults::Defaults;
use crate::dispatch::Dispatch;
use crate::event::{EventRules, Waits};
use crate::history::{History, HistoryQuotaRow, Revived};
use crate::identity::Identity;
use crate::jobs::correlation::Correlations;
use crate::jobs::debug::DebugRow;
use crate::jobs::ended::Ring;
use crate::jobs::job::{JobRow, JobSpec};
use crate::jobs::job_index::JobIndex;
use crate::jobs::live::Job;
use crate::jobs::order::Order;
use crate::jobs::timer::{Timers, first_due};
use crate::long_running::Long;
use crate::memory::{BacklogUse, MemoryBudget};
use crate::memory::{Claim, Overhead};
use crate::notes::Notes;
use crate::protocol::command::TenantSettings;
use crate::protocol::hash::Effects;
use crate::protocol::ids::{JobId, LogIndex, Name, SessionId, TenantId, Timestamp};
use crate::protocol::query::LiveCounts;
use crate::protocol::reply::Event;
use crate::protocol::requests::Requests;
use crate::protocol::settings::SettingsRow;
use crate::rollout::Rollouts;
use crate::schedule::{ScheduleId, Schedules};
use crate::session::Session;
use crate::sqs::Sqs;
use crate::stats::Stats;
use crate::step::Steps;
use crate::storage::dirty::Dirty;
use crate::storage::row::MetaRow;
use crate::storage::rows::Rows;
use crate::tenants::limit::LimitLevel;
use crate::tenants::patterns::PatternRow;
use crate::tenants::pauses::PauseRow;
use crate::tenants::tenant::{Queue, Tenant};
use crate::unique::UniqueKeys;
use crate::workflow::{MemberEnd, Workflows};

/// The name of the tenant that is used when none is specified. It exists from the start.
pub const DEFAULT_TENANT: &str = "default";
/// The name of the tenant that owns Muster's own jobs. It exists from the start.
pub const SYSTEM_TENANT: &str = "_system";

/// The state machine that Raft replicates: all tenants, queues, live jobs, worker sessions and limits.
///
/// Everything that [`Core::rows`] does not return is an index derived from those rows. `check_invariants` recomputes
/// the indexes, and `restore` rebuilds them.
#[derive(Debug)]
pub struct Core {
    pub(crate) meta: MetaRow,
    /// All tenants. A tenant's position in this list is its id minus 1.
    pub(crate) tenants: List<TenantRef, Tenant>,
    pub(crate) tenant_of: Table<Name, TenantRef>,
    pub(crate) queues: Slab<QueueRef, Queue>,
    pub(crate) dispatch: Dispatch,
    pub(crate) orders: Slab<OrderRef, Order>,
    /// Maps a queue and an ordering key to the position in `orders` of the jobs that share that key.
    pub(crate) order_of: Table<(QueueRef, Name), OrderRef>,

    /// The resident jobs. The other live jobs are in `cold`, and no other index in memory refers to them.
    pub(crate) jobs: Slab<JobRef, Job>,
    pub(crate) cold: Cold,
    pub(crate) correlations: Correlations,
    /// Maps the ids of live and recently finished jobs to their positions in the in-memory tables.
    pub(crate) known: JobIndex,
    /// Maps a tenant and an idempotency key to the live or recently finished job that holds the key.
    pub(crate) keys: Table<(TenantRef, Name), JobId>,
    pub(crate) sessions: Slab<SessionRef, Session>,
    pub(crate) session_of: BTreeMap<SessionId, SessionRef>,
    pub(crate) ended: Ring,
    pub(crate) timers: Timers,
    pub(crate) cluster: Cluster,
    pub(crate) identity: Identity,
    pub(crate) requests: Requests,
    pub(crate) history: History,
    pub(crate) notes: Notes,
    pub(crate) graces: Graces,
    pub(crate) defaults: Defaults,
    pub(crate) unique: UniqueKeys,
    pub(crate) dead: Dead,
    pub(crate) schedules: Schedules,
    pub(crate) audit: Audit,
    pub(crate) long: Long,
    pub(crate) workflows: Workflows,
    pub(crate) batches: Batches,
    pub(crate) waits: Waits,
    pub(crate) steps: Steps,
    pub(crate) sqs: Sqs,
    pub(crate) event_rules: EventRules,
    pub(crate) charts: Charts,
    pub(crate) stats: Stats,
    pub(crate) alerts: Rows<AlertRow>,
    pub(crate) rollouts: Rollouts,
    pub(crate) debug: Rows<DebugRow>,
    pub(crate) settings: Rows<SettingsRow>,
    pub(crate) pauses: Rows<PauseRow>,
    pub(crate) patterns: Rows<PatternRow>,
    pub(crate) history_quotas: Rows<HistoryQuotaRow>,
    pub(crate) live: LiveCounts,
    pub(crate) backlog: BacklogUse,
    /// The total bytes of all resident jobs, including their last errors.
    pub(crate) job_bytes: u64,
    /// The part of `job_bytes` that the node has moved from the heap to memory-mapped files.
    pub(crate) paged: u64,
    pub(crate) overhead: Overhead,
    pub(crate) dirty: Dirty,
    pub(crate) effects: Effects,
    pub(crate) entry: Entry,
    /// The most recently seen payload media type, so that jobs with the same type can share one allocation.
    pub(crate) content_type: Name,
    /// The seed that makes retry jitter repeatable. It is set only on a test server, to the same value on all of its
    /// nodes, and is not stored.
    pub(crate) jitter_seed: Option<u64>,
}

/// Transient state of the log entry that is being applied.
#[derive(Debug, Default)]
pub(crate) struct Entry {
    pub(crate) index: LogIndex,
    /// The memory that the entry's commands may use; `None` means unlimited.
    pub(crate) memory: Option<MemoryBudget>,
    /// Whether the jobs that are being created have already passed the check against the cluster's memory limit, so
    /// that it is not repeated.
    pub(crate) admitted: bool,
    /// The purpose for which the jobs that are being checked request memory.
    pub(crate) claim: Claim,
    /// The number of jobs enqueued so far in this log entry.
    pub(crate) accepted: u64,
    /// The number of jobs leased to workers so far in this log entry.
    pub(crate) granted: u32,
    /// The total `load_size` of the large jobs among them.
    pub(crate) large_leased_bytes: u64,
    /// The number of turns that shared limiters have given to queued tenants in this log entry.
    pub(crate) turns: u32,
    /// The number of granted leases at which the data of the next jobs to start is again prefetched into the CPU cache.
    pub(crate) prefetched: u32,
    /// The number of jobs that finished in this entry.
    pub(crate) ended: usize,
    /// The total `load_size` of the jobs whose timers have fired in this entry.
    pub(crate) due_bytes: u64,
    /// The size of the steps that signals and cancellations may have loaded in this entry, and of the copies of awaited
    /// events.
    pub(crate) bulk_bytes: u64,
    /// The tenants that have added to `bulk_bytes`.
    pub(crate) bulk_tenants: BTreeSet<TenantRef>,
    /// The size and the id of each tenant's largest running job, once they have been needed.
    pub(crate) largest_running: BTreeMap<TenantRef, (u64, JobId)>,
    /// The number and the size of the available jobs that were deferred or released in this entry.
    pub(crate) moved: (u32, u64),
    /// The number of administrative requests applied in this entry.
    pub(crate) requests: u32,
    /// The number of schedules created and manual runs requested in this entry, from which their ids are derived.
    pub(crate) schedules: u64,
    /// The schedules that had a run finish in this log entry, and may now be able to start a waiting run.
    pub(crate) freed_schedules: Vec<ScheduleId>,
    /// Whether the rate limiters that are closed to save tokens for one job must be checked again, because this log
    /// entry may have made such a job unable to start.
    pub(crate) recheck_shut_gates: bool,
    /// Whether the current command is a duplicate of an earlier command.
    pub(crate) repeat: bool,
    /// The positions of the duplicate commands in this entry.
    pub(crate) repeated: Vec<u32>,
    /// The finished jobs that were redriven in this entry.
    pub(crate) revived: Vec<Revived>,
    pub(crate) events: Vec<Event>,
    /// The cleanup (`on_cancel`) jobs of the jobs that were cancelled in this log entry. They are enqueued at the end
    /// of the entry.
    pub(crate) followers: Vec<JobSpec>,
    /// The jobs whose failure hooks may be able to start, because an orphan that descends from them has stopped.
    pub(crate) hook_owners: BTreeSet<JobId>,
    /// The orphans that have succeeded, by their nearest ancestor that has a failure hook.
    pub(crate) succeeded_orphans: BTreeMap<JobId, Vec<JobRow>>,
    /// The worker sessions that hold leases without a connection and may have no leases left. Empty ones are removed at
    /// the end of the log entry.
    pub(crate) detached: Vec<SessionRef>,
    /// Workflow jobs that finished in this entry and whose dependents have not been updated yet.
    pub(crate) member_ends: VecDeque<MemberEnd>,
    /// The job batches that may be ready to finish or to enqueue a callback job at the end of this log entry.
    pub(crate) batches: BTreeSet<(TenantId, JobId)>,
    /// Jobs that became available in this log entry, are subject to a rollout, and have not yet been routed to its new
    /// (canary) or stable build.
    pub(crate) unmarked: Vec<JobRef>,
    /// The caller of the audited command that is being applied.
    pub(crate) caller: Option<Name>,
    /// The tenants that a command with a tenant pattern has affected. Each gets its own audit record.
    pub(crate) affected: Vec<TenantId>,
}

impl Default for Core {
    fn default() -> Self {
        Self::new()
    }
}

impl Core {
    /// Returns the state before the first log entry, which contains only the tenants `default` and `_system`.
    pub fn new() -> Self {
        let mut core = Self::empty();
        core.meta.next_tenant = 1;
        core.meta.next_fleet = 1;
        core.dirty.meta = true;
        for name in [DEFAULT_TENANT, SYSTEM_TENANT] {
            core.add_tenant(name.into(), TenantSettings::default());
        }
        core
    }

    pub(crate) fn empty() -> Self {
        let mut core = Self {
            meta: MetaRow::default(),
            tenants: List::default(),
            tenant_of: Table::default(),
            queues: Slab::default(),
            dispatch: Dispatch::default(),
            orders: Slab::default(),
            order_of: Table::default(),

            jobs: Slab::default(),
            cold: Cold::default(),
            correlations: Correlations::default(),
            known: JobIndex::default(),
            keys: Table::default(),
            sessions: Slab::default(),
            session_of: BTreeMap::new(),
            ended: Ring::default(),
            timers: Timers::default(),
            cluster: Cluster::default(),
            identity: Identity::default(),
            requests: Requests::default(),
            history: History::default(),
            notes: Notes::default(),
            graces: Graces::default(),
            defaults: Defaults::default(),
            unique: UniqueKeys::default(),
            dead: Dead::default(),
            schedules: Schedules::default(),
            audit: Audit::default(),
            long: Long::default(),
            workflows: Workflows::default(),
            batches: Batches::default(),
            waits: Waits::default(),
            steps: Steps::default(),
            sqs: Sqs::default(),
            event_rules: EventRules::default(),
            charts: Charts::default(),
            stats: Stats::default(),
            alerts: Rows::default(),
            rollouts: Rollouts::default(),
            debug: Rows::default(),
            settings: Rows::default(),
            pauses: Rows::default(),
            patterns: Rows::default(),
            history_quotas: Rows::default(),
            live: LiveCounts::default(),
            backlog: BacklogUse::default(),
            job_bytes: 0,
            paged: 0,
            overhead: Overhead::default(),
            dirty: Dirty::default(),
            effects: Effects::default(),
            entry: Entry::default(),
            content_type: "".into(),
            jitter_seed: None,
        };
        core.make_cluster_gate();
        core
    }

    /// Creates a tenant and returns its position in the tenant table.
    pub(crate) fn add_tenant(&mut self, name: Name, settings: TenantSettings) -> TenantRef {
        let id = TenantId(self.meta.next_tenant);
        self.meta.next_tenant += 1;
        let number = self.tenants.push(Tenant::fresh(id, name.clone(), settings));
        self.tenant_of.insert(name, number);
        self.find_gate(LimitLevel::Tenant, number, &"".into());
        self.mark_tenant(number);
        number
    }

    /// Makes backoff jitter depend only on this seed and on each job's kind and payload, so that tests are repeatable.
    pub fn seed_jitter(&mut self, seed: u64) {
        self.jitter_seed = Some(seed);
    }

    /// Advances the applied index past an entry that contains no commands.
    pub fn skip(&mut self, index: LogIndex) {
        self.meta.applied = index;
        self.dirty.meta = true;
    }

    /// Returns the earliest time, on the log's clock, at which a timer is due or other work is pending, so that a
    /// `Tick` command would have an effect. The time can be too early if jobs are cold.
    pub fn next_due(&self) -> Option<Timestamp> {
        let is_sweeping = self.batches.has_pending_sweep() || self.sqs.sweeps.len() > 0;
        if self.dispatch.has_work() || is_sweeping || self.steps.orphans.next().is_some() {
            return Some(self.meta.now);
        }
        self.first_timer().into_iter().chain(self.next_deferral_check()).min()
    }

    /// Returns the time of the earliest timer on the log's clock. It can be too early if jobs are cold.
    pub fn first_timer(&self) -> Option<Timestamp> {
        let offset = self.meta.clock_offset;
        let others = self.dispatch.first_timer().into_iter().chain(self.unique.first_end());
        let others = others
            .chain(self.long.first_timer())
            .chain(self.waits.first_end())
            .chain(first_due(self.steps.timers(), offset))
            .chain(self.rollouts.first_hold())
            .chain(self.sqs.first_move())
            .chain(first_due(&self.cold.timers.bounds, offset));
        first_due(&self.timers.queues, offset).into_iter().chain(others).min()
    }

    /// Returns the earliest time, on the log's clock, at which the leader must propose a `Tick` command to fire timers,
    /// or evaluate a schedule.
    pub fn next_wake(&self) -> Option<Timestamp> {
        self.next_due().into_iter().chain(self.next_schedule()).min()
    }

    /// Returns whether a job with this id could have finished and been evicted from memory, so that only the on-disk
    /// job history knows it.
    ///
    /// This does not depend on a clock. If the id's timestamp is later than that of every id evicted from memory, the
    /// job cannot be one of the evicted jobs.
    pub fn may_have_forgotten(&self, id: JobId) -> bool {
        id.minted_at().is_none_or(|at| at <= self.meta.forgotten_until)
    }

    /// Returns the global counters, such as the cluster id, applied index, replicated time, state hash and the index
    /// from which finished jobs are remembered.
    pub fn meta(&self) -> &MetaRow {
        &self.meta
    }
}
