//! The `Core` type, which holds the whole replicated state.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use crate::alert::AlertRow;
use crate::audit::Audit;
use crate::batch::Batches;
use crate::cancel::Graces;
use crate::charts::Charts;
use crate::cluster::Cluster;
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
use crate::jobs::debug::DebugRow;
use crate::jobs::ended::Ring;
use crate::jobs::job::JobSpec;
use crate::jobs::job_index::JobIndex;
use crate::jobs::live::Job;
use crate::jobs::order::Order;
use crate::jobs::timer::Timers;
use crate::long_running::Long;
use crate::memory::{MemoryBudget, TenantTotals};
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
use crate::stats::Stats;
use crate::storage::dirty::Dirty;
use crate::storage::row::MetaRow;
use crate::storage::rows::Rows;
use crate::tenants::limit::LimitLevel;
use crate::tenants::pauses::PauseRow;
use crate::tenants::tenant::{Queue, Tenant};
use crate::unique::UniqueKeys;
use crate::workflow::{MemberEnd, Workflows};

/// Name of the tenant that exists from the start and is meant when none is named.
pub const DEFAULT_TENANT: &str = "default";
/// Name of the tenant of Muster's own jobs; it exists from the start.
pub const SYSTEM_TENANT: &str = "_system";

/// The replicated state.
///
/// Everything that [`Core::rows`] does not return is an index derived from those rows. `check_invariants` recomputes the indexes, and
/// `restore` rebuilds them.
#[derive(Debug)]
pub struct Core {
    pub(crate) meta: MetaRow,
    /// By number: the tenant's id less 1.
    pub(crate) tenants: List<TenantRef, Tenant>,
    pub(crate) tenant_of: Table<Name, TenantRef>,
    pub(crate) queues: Slab<QueueRef, Queue>,
    pub(crate) dispatch: Dispatch,
    pub(crate) orders: Slab<OrderRef, Order>,
    /// By queue and key.
    pub(crate) order_of: Table<(QueueRef, Name), OrderRef>,
    pub(crate) jobs: Slab<JobRef, Job>,
    /// The positions of live and recently finished jobs, by id.
    pub(crate) known: JobIndex,
    /// Holder of each idempotency key, live or lately ended.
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
    pub(crate) event_rules: EventRules,
    pub(crate) charts: Charts,
    pub(crate) stats: Stats,
    pub(crate) alerts: Rows<AlertRow>,
    pub(crate) rollouts: Rollouts,
    pub(crate) debug: Rows<DebugRow>,
    pub(crate) settings: Rows<SettingsRow>,
    pub(crate) pauses: Rows<PauseRow>,
    pub(crate) history_quotas: Rows<HistoryQuotaRow>,
    pub(crate) live: LiveCounts,
    /// Bytes of all live jobs, their last failures among them.
    pub(crate) job_bytes: u64,
    /// Those of them that the shell keeps in files.
    pub(crate) paged: u64,
    /// Memory of all lanes.
    pub(crate) lane_memory: TenantTotals,
    pub(crate) dirty: Dirty,
    pub(crate) effects: Effects,
    pub(crate) entry: Entry,
    /// The media type last seen, to share one copy.
    pub(crate) content_type: Name,
    /// Set only on a test server, to the same value on all of its nodes. It is not stored.
    pub(crate) jitter_seed: Option<u64>,
}

/// The entry being applied.
#[derive(Debug, Default)]
pub(crate) struct Entry {
    pub(crate) index: LogIndex,
    /// The memory that its commands may use; `None`: unlimited.
    pub(crate) memory: Option<MemoryBudget>,
    /// The jobs that are being created have already passed the memory check.
    pub(crate) admitted: bool,
    /// Jobs accepted in it.
    pub(crate) accepted: u64,
    /// Leases granted in it.
    pub(crate) granted: u32,
    /// Leases until whose number memory is fetched already.
    pub(crate) prefetched: u32,
    /// Jobs ended in it.
    pub(crate) ended: usize,
    /// Administrative requests done in it.
    pub(crate) requests: u32,
    /// Schedules made in it, and runs that somebody asked for.
    pub(crate) schedules: u64,
    /// Schedules with runs that ended.
    pub(crate) freed_schedules: Vec<ScheduleId>,
    /// Jobs for which gates are shut may not be able to start any more.
    pub(crate) may_stick: bool,
    /// The command being applied is a repeat of one done before.
    pub(crate) repeat: bool,
    /// Positions of such commands.
    pub(crate) repeated: Vec<u32>,
    /// Ended jobs whose place others took in it.
    pub(crate) revived: Vec<Revived>,
    pub(crate) events: Vec<Event>,
    /// Jobs to enqueue at its end, since others ended as cancelled.
    pub(crate) followers: Vec<JobSpec>,
    /// Sessions that left leases behind, and may have none any more.
    pub(crate) detached: Vec<SessionRef>,
    /// Jobs of workflows that ended in it, and for whose children nothing was done yet.
    pub(crate) member_ends: VecDeque<MemberEnd>,
    /// Batches that may have to end or to call back.
    pub(crate) batches: BTreeSet<(TenantId, JobId)>,
    /// Jobs that became available in a lane with a rollout, and are not yet marked as canary or stable.
    pub(crate) unmarked: Vec<JobRef>,
    /// The caller of the audited command that is being applied.
    pub(crate) caller: Option<Name>,
}

impl Default for Core {
    fn default() -> Self {
        Self::new()
    }
}

impl Core {
    /// The state before the first log entry: the tenants `default` and `_system`, nothing else.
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
            event_rules: EventRules::default(),
            charts: Charts::default(),
            stats: Stats::default(),
            alerts: Rows::default(),
            rollouts: Rollouts::default(),
            debug: Rows::default(),
            settings: Rows::default(),
            pauses: Rows::default(),
            history_quotas: Rows::default(),
            live: LiveCounts::default(),
            job_bytes: 0,
            paged: 0,
            lane_memory: TenantTotals::default(),
            dirty: Dirty::default(),
            effects: Effects::default(),
            entry: Entry::default(),
            content_type: "".into(),
            jitter_seed: None,
        };
        core.make_cluster_gate();
        core
    }

    /// Makes a tenant; returns its number.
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

    /// Notes that the entry at `index` held no commands.
    pub fn skip(&mut self, index: LogIndex) {
        self.meta.applied = index;
        self.dirty.meta = true;
    }

    /// The earliest replicated time at which a `Tick` would do something.
    pub fn next_due(&self) -> Option<Timestamp> {
        if self.dispatch.has_work() || self.batches.are_swept() {
            return Some(self.meta.now);
        }
        let others = self.dispatch.first_timer().into_iter().chain(self.unique.first_end());
        let others = others
            .chain(self.long.first_timer())
            .chain(self.waits.first_end())
            .chain(self.rollouts.first_hold());
        self.timers.first().into_iter().chain(others).min()
    }

    /// The earliest replicated time at which the leader has something to do: a `Tick`, or a schedule to look at.
    pub fn next_wake(&self) -> Option<Timestamp> {
        self.next_due().into_iter().chain(self.next_schedule()).min()
    }

    /// Whether a job of this id may have ended and be remembered by the history alone. No clock decides this, but the ids that were
    /// forgotten: one with a later time in it than all of them is not among them.
    pub fn may_have_forgotten(&self, id: JobId) -> bool {
        id.minted_at().is_none_or(|at| at <= self.meta.forgotten_until)
    }

    /// Counters: cluster id, applied index, replicated time, state hash, floor of remembered ended jobs.
    pub fn meta(&self) -> &MetaRow {
        &self.meta
    }
}
