//! The rows in which the core's state is persisted. Load order does not matter.

use std::collections::BTreeSet;
use std::sync::Arc;

use muster_encoding::{KeyPart, KeyParts, write_key};
use serde::{Deserialize, Serialize};

use crate::alert::AlertRow;
use crate::audit::AuditRow;
use crate::batch::BatchRow;
use crate::cancel::GraceRow;
use crate::charts::ChartRow;
use crate::cluster::{ChangesRow, JoinTokenRow, NodeRow, TokenHash};
use crate::cold::ColdChanges;
use crate::dead::{DeadGroupsRow, RedriveRow};
use crate::defaults::DefaultsRow;
use crate::event::{EventRuleRow, KeptEventRow};
use crate::history::{HistoryQuotaRow, HistoryRow};
use crate::identity::KeyRow;
use crate::jobs::debug::DebugRow;
use crate::jobs::job::{JobRow, JobState};
use crate::long_running::LeaseRow;
#[cfg(test)]
use crate::memory::{
    Charge::{Bounded, Evictable, To, WithJob},
    MemoryCause,
};
use crate::notes::{JobCheckpointRow, JobLogRow, SaidRow};
use crate::protocol::command::{KindVersions, SessionSpec, TenantSettings};
use crate::protocol::ids::{JobId, LogIndex, Name, NodeId, SessionId, TenantId, Timestamp};
use crate::protocol::requests::RequestRow;
use crate::protocol::settings::SettingsRow;
use crate::rollout::RolloutRow;
use crate::schedule::{CalendarRow, ScheduleRow, TicksRow};
use crate::sqs::{SqsQueueRow, SqsSweepRow};
use crate::stats::{Minute, StatsRow};
use crate::step::{OrphanRow, StepRow};
use crate::storage::gate_row::{GateRow, SharedGateRow};
use crate::storage::rows::Stored;
use crate::tenancy::Export::{As, Omitted};
use crate::tenancy::{ExportRecord as Record, Owner, RowKind};
use crate::tenants::limit::{LimitLevel, LimitRule, LimitSelector};
use crate::tenants::patterns::PatternRow;
use crate::tenants::pauses::PauseRow;
use crate::unique::UniqueRow;
use crate::workflow::{ParentRow, WorkflowRow};

/// Declares [`Row`] and [`RowKey`] from a list with one line for each kind of stored row: its tag in encoded keys, the
/// type that it holds, and the parts of its key. The tag is the position in the list, so new kinds are added at the
/// end.
///
/// Each line names the owner: `cluster`, or `tenant(OWNER, EXPORT)` with the [`Owner`] of a row and its treatment
/// in a tenant's export. A row with entries for several tenants belongs to the cluster. The line ends with the
/// `Charge` that limits the memory of these rows.
macro_rules! row_kinds {
    (@owner cluster) => { Owner::Cluster };
    (@owner tenant $find:expr) => { $find };
    (@export cluster) => { None };
    (@export tenant $export:expr) => { Some($export) };
    ($($(#[$about:meta])* $tag:literal $kind:ident($held:ty) $row:ident $(: $($part:ident $type:ty = $value:expr),+)?
        => $owner:ident $(($find:expr, $export:expr))?, $charge:expr;)+) => {
        /// Every kind of stored row and its treatment in a tenant's export, in the order of the tags that identify the
        /// kinds in encoded keys.
        pub(crate) const ROW_KINDS: &[RowKind] = &[$(RowKind {
            #[cfg(test)]
            name: stringify!($kind),
            export: row_kinds!(@export $owner $($export)?),
            #[cfg(test)]
            charge: $charge,
        },)+];

        /// A unit of persisted state.
        #[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
        pub enum Row {
            $($(#[$about])* $kind($held),)+
        }

        /// The key under which a row is stored.
        #[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        pub enum RowKey {
            $($(#[$about])* $kind $(($($type),+))?,)+
        }

        impl Row {
            /// Returns the key under which this row is stored.
            pub fn key(&self) -> RowKey {
                match self {
                    $(Self::$kind(row) => <$held>::row_key(Stored::key(row)),)+
                }
            }

            /// Returns the owner of this row, which determines the tenant whose purge or export includes it.
            pub fn owner(&self) -> Owner {
                match self {
                    $(Self::$kind(row) => Stored::owner(row),)+
                }
            }
        }

        $(
            #[allow(unused_parens, clippy::unused_unit, reason = "keys of one part and of none")]
            impl Stored for $held {
                type Key = ($($($type),+)?);
                fn key(&self) -> Self::Key {
                    let $row = self;
                    ($($($value),+)?)
                }
                #[allow(unused_variables, reason = "rows of the cluster")]
                fn owner(&self) -> Owner {
                    let $row = self;
                    row_kinds!(@owner $owner $($find)?)
                }
                fn into_row(self) -> Row {
                    Row::$kind(self)
                }
                fn row_key(($($($part),+)?): Self::Key) -> RowKey {
                    RowKey::$kind $(($($part),+))?
                }
            }
        )+

        impl RowKey {
            /// Encodes the key. Encoded keys sort by the kind of row and then by the key's parts.
            pub fn encode(&self) -> Vec<u8> {
                match self {
                    $(Self::$kind $(($($part),+))? => write_key($tag, &[$($($part),+)?]),)+
                }
            }

            /// Decodes a key.
            pub fn decode(bytes: &[u8]) -> Result<Self, muster_encoding::Error> {
                let (tag, rest) = bytes.split_first().unwrap_or((&0, &[]));
                match tag {
                    $($tag => {
                        let names: &[&str] = &[$($(stringify!($part)),+)?];
                        KeyParts::read(rest, names.len(), |_parts| Ok(Self::$kind $(($(_parts.take::<$type>()?),+))?))
                    })+
                    _ => Err(muster_encoding::Error::Other(format!("unknown tag {tag}"))),
                }
            }
        }
    };
}

row_kinds! {
    /// The single row of cluster-wide counters, such as the applied log index, the replicated time and the state hash.
    1 Meta(MetaRow) _row => cluster, Bounded;
    /// A tenant.
    2 Tenant(TenantRow) row: id TenantId = row.id
        => tenant(Owner::Tenant(row.id), As(&[Record::Tenant])), Bounded;
    /// A queue that has settings. Other queues have no row and exist only while they have jobs.
    3 Queue(QueueRow) row: tenant TenantId = row.tenant, queue Name = row.queue.clone()
        => tenant(Owner::Tenant(row.tenant), As(&[Record::Queue])), To(MemoryCause::Routing);
    /// A live job.
    4 Job(Arc<JobRow>) row: id JobId = row.spec.id
        => tenant(Owner::Tenant(row.tenant), As(&[Record::Job])), WithJob;
    /// An open worker session.
    5 Session(SessionRow) row: id SessionId = row.spec.session => cluster, Bounded;
    /// The jobs that finished in one log entry, from which the in-memory list of recently finished jobs is restored.
    6 Ended(EndedRow) row: index LogIndex = row.index => cluster, Bounded;
    /// The mean run time of a tenant's job kind, which fair sharing uses to estimate the cost of an attempt.
    7 KindCost(KindCostRow) row: tenant TenantId = row.tenant, kind Name = row.kind.clone()
        => tenant(Owner::Tenant(row.tenant), Omitted("run_time_estimate")), Bounded;
    /// A limit rule.
    8 Limit(LimitRule) row: selector LimitSelector = row.selector.clone()
        => tenant(Owner::of_limit(&row.selector), As(&[Record::Limit])), Bounded;
    /// A limiter that is not in its initial state. The cluster's limiter has tenant 0, and cluster and tenant limiters
    /// have an empty name.
    9 Gate(GateRow) row: level LimitLevel = row.level, tenant TenantId = row.tenant, name Name = row.name.clone()
        => tenant(Owner::of(row.tenant), Omitted("limiter_state")), To(MemoryCause::Routing);
    /// An ordering key that is blocked by a dead job.
    10 Order(OrderRow) row: tenant TenantId = row.tenant, queue Name = row.queue.clone(), key Name = row.key.clone()
        => tenant(Owner::Tenant(row.tenant), Omitted("blocked_ordering_key")), Evictable;
    /// The fair-share state of a fleet: the workers that serve the same tenants, queues and kinds.
    11 Fleet(FleetRow) row: id u64 = row.id => cluster, Bounded;
    /// A node that is, was or is about to be a member of the cluster.
    12 Node(NodeRow) row: node NodeId = row.node => cluster, Bounded;
    /// A token that permits a node to join the cluster.
    13 JoinToken(JoinTokenRow) row: node NodeId = row.node, hash TokenHash = row.hash => cluster, Bounded;
    /// The single row that records changes of the cluster's membership.
    14 Changes(ChangesRow) _row => cluster, Bounded;
    /// An administrative request that was applied, and its reply, so that a retry is recognised.
    15 Request(RequestRow) row: index LogIndex = row.index, position u32 = row.position => cluster, Bounded;
    /// An API key.
    16 Key(KeyRow) row: id u64 = row.id
        => tenant(Owner::of_key(row), Omitted("api_key")), Bounded;
    /// The single row of retention rules and size limits for finished jobs.
    17 History(HistoryRow) _row => cluster, Bounded;
    /// The progress that the latest attempt of a live job has reported.
    18 Said(SaidRow) row: job JobId = row.job
        => tenant(Owner::Job(row.job), As(&[Record::Job])), WithJob;
    /// The job checkpoint that an attempt saved for the next attempt.
    19 JobCheckpoint(JobCheckpointRow) row: job JobId = row.job
        => tenant(Owner::Job(row.job), Omitted("job_checkpoint")), WithJob;
    /// The cancellation grace period of a queue or kind.
    20 Grace(GraceRow) row: tenant TenantId = row.tenant, level LimitLevel = row.level, name Name = row.name.clone()
        => tenant(Owner::Tenant(row.tenant), As(&[Record::CancelGrace])), Bounded;
    /// A unique key that is held for a fixed time.
    21 UniqueKey(UniqueRow) row: tenant TenantId = row.tenant, kind Name = row.kind.clone(), key Name = row.key.clone()
        => tenant(Owner::Tenant(row.tenant), Omitted("unique_key_reservation")), To(MemoryCause::UniqueKeys);
    /// The groups of jobs with the same error in which a tenant most recently had dead jobs.
    22 DeadGroups(DeadGroupsRow) row: tenant TenantId = row.tenant
        => tenant(Owner::Tenant(row.tenant), Omitted("dead_group")), Bounded;
    /// A bulk redrive that is in progress or finished recently.
    23 Redrive(RedriveRow) row: id u64 = row.what.id
        => tenant(Owner::of(row.tenant), Omitted("redrive")), Bounded;
    /// The definition of a schedule.
    24 Schedule(ScheduleRow) row: id u64 = row.id
        => tenant(Owner::Tenant(row.tenant), As(&[Record::Schedule])), To(MemoryCause::Schedules);
    /// The progress of a schedule: its next scheduled time, its pending runs and its recent outcomes.
    25 Ticks(TicksRow) row: id u64 = row.id
        => tenant(Owner::Schedule(row.id), As(&[Record::Schedule])), To(MemoryCause::Schedules);
    /// A calendar: a named set of days on which schedules do not run.
    26 Calendar(CalendarRow) row: tenant TenantId = row.tenant, name Name = row.name.clone()
        => tenant(Owner::Tenant(row.tenant), As(&[Record::Calendar])), Bounded;
    /// The single row of the audit log's replicated state.
    27 Audit(AuditRow) _row => cluster, Bounded;
    /// The default job options of a queue or kind.
    28 Defaults(DefaultsRow) row: tenant TenantId = row.tenant, level LimitLevel = row.level, name Name = row.name.clone()
        => tenant(Owner::Tenant(row.tenant), As(&[Record::Queue, Record::Kind])), Bounded;
    /// The additional lease state of a running job that has a heartbeat timeout or is past its deadline.
    29 Lease(LeaseRow) row: job JobId = row.job
        => tenant(Owner::Job(row.job), Omitted("lease")), WithJob;
    /// The lines that the handler logged during one attempt of a live job.
    30 JobLog(JobLogRow) row: job JobId = row.job, fence u64 = row.lease.fence()
        => tenant(Owner::Job(row.job), Omitted("job_log")), WithJob;
    /// A workflow that is in progress or finished recently.
    31 Workflow(WorkflowRow) row: tenant TenantId = row.tenant, id JobId = row.id
        => tenant(Owner::Tenant(row.tenant), As(&[Record::Workflow])), To(MemoryCause::Workflows);
    /// The outcome of a workflow job that has unfinished dependents.
    32 WorkflowParent(ParentRow) row: workflow JobId = row.workflow, position u32 = row.position
        => tenant(Owner::Workflow(row.workflow), Omitted("workflow_input")), To(MemoryCause::Workflows);
    /// The job counts for one time interval of the charts. The current minute has the key 0.
    33 Chart(ChartRow) row: until u64 = row.until => cluster, Bounded;
    /// A batch that is in progress or finished recently.
    34 Batch(BatchRow) row: tenant TenantId = row.tenant, id JobId = row.id
        => tenant(Owner::Tenant(row.tenant), As(&[Record::Batch])), To(MemoryCause::Batches);
    /// An event that is retained for jobs that are enqueued later.
    35 KeptEvent(KeptEventRow) row: tenant TenantId = row.tenant, name Name = row.name.clone(), key Name = row.key.clone()
        => tenant(Owner::Tenant(row.tenant), Omitted("retained_event")), To(MemoryCause::Events);
    /// A rule that creates jobs from events.
    36 EventRule(EventRuleRow) row: tenant TenantId = row.tenant, name Name = row.rule.name.clone()
        => tenant(Owner::Tenant(row.tenant), As(&[Record::EventRule])), To(MemoryCause::Events);
    /// A tenant's job statistics for the current minute.
    37 Stats(StatsRow) row: tenant TenantId = row.tenant
        => tenant(Owner::Tenant(row.tenant), Omitted("statistics")), Bounded;
    /// An alert rule and its state.
    38 Alert(AlertRow) row: tenant TenantId = row.tenant, name Name = row.rule.name.clone()
        => tenant(Owner::Tenant(row.tenant), As(&[Record::AlertRule])), Bounded;
    /// A rollout that gradually routes the jobs of a queue or kind to a new worker build.
    39 Rollout(RolloutRow) row: tenant TenantId = row.tenant, level LimitLevel = row.level, name Name = row.name.clone()
        => tenant(Owner::of(row.tenant), As(&[Record::Rollout])), Bounded;
    /// A job kind whose jobs are put into debug mode when they start.
    40 Debug(DebugRow) row: tenant TenantId = row.tenant, kind Name = row.kind.clone()
        => tenant(Owner::Tenant(row.tenant), Omitted("debug_mode")), Bounded;
    /// The single row of usage prices and the key that signs watch tokens.
    41 Settings(SettingsRow) _row => cluster, Bounded;
    /// Who paused a queue, kind or schedule, or suspended a tenant, and when.
    42 Pause(PauseRow) row: tenant TenantId = row.tenant, target u8 = row.target as u8, name Name = row.name.clone()
        => tenant(Owner::Tenant(row.tenant), Omitted("pause_origin")), Bounded;
    /// A tenant's quota on the total size of its finished jobs.
    43 HistoryQuota(HistoryQuotaRow) row: tenant TenantId = row.tenant
        => tenant(Owner::Tenant(row.tenant), As(&[Record::HistoryQuota])), Bounded;
    /// A step or signal of a live job.
    44 Step(StepRow) row: job JobId = row.job, signal u32 = row.step.signal_number(), name Name = row.step.name.clone()
        => tenant(Owner::Job(row.job), As(&[Record::Job])), WithJob;
    /// A child job that is about to be cancelled, because its parent has finished.
    45 Orphan(OrphanRow) row: job JobId = row.job
        => tenant(Owner::Job(row.job), Omitted("pending_cancellation")), WithJob;
    /// An SQS queue.
    46 SqsQueue(Arc<SqsQueueRow>) row: tenant TenantId = row.tenant, name Name = row.name.clone()
        => tenant(Owner::Tenant(row.tenant), Omitted("sqs_queue")), To(MemoryCause::SqsQueues);
    /// A purged or deleted SQS queue whose messages are being cancelled.
    47 SqsSweep(SqsSweepRow) row: tenant TenantId = row.tenant, queue Name = row.queue.clone()
        => tenant(Owner::Tenant(row.tenant), Omitted("pending_cancellation")), Bounded;
    /// A shared limiter, which has tenant 0, or one tenant's usage of it.
    48 SharedGate(Box<SharedGateRow>) row: level LimitLevel = row.gate.level, tenant TenantId = row.gate.tenant,
        tenants Name = row.tenants.clone(), name Name = row.gate.name.clone()
        => tenant(Owner::of(row.gate.tenant), Omitted("limiter_state")), To(MemoryCause::Routing);
    /// The pause and the default job options of a queue or kind in all tenants that match a pattern.
    49 Pattern(PatternRow) row: level LimitLevel = row.level, name Name = row.name.clone(), tenants Name = row.tenants.clone()
        => cluster, Bounded;
}

/// Implements `KeyPart` for id types by encoding the wrapped number.
macro_rules! id_parts {
    ($($id:ident),*) => {$(
        impl KeyPart for $id {
            fn write(&self, last: bool, out: &mut Vec<u8>) {
                self.0.write(last, out);
            }
            fn read(last: bool, rest: &mut &[u8]) -> Result<Self, muster_encoding::Error> {
                KeyPart::read(last, rest).map(Self)
            }
        }
    )*};
}

id_parts!(TenantId, JobId, SessionId);

impl KeyPart for LimitLevel {
    fn write(&self, last: bool, out: &mut Vec<u8>) {
        (*self as u8).write(last, out);
    }
    fn read(last: bool, rest: &mut &[u8]) -> Result<Self, muster_encoding::Error> {
        let number = u8::read(last, rest)?;
        let level = Self::ALL.get(usize::from(number)).copied();
        level.ok_or_else(|| muster_encoding::Error::Other(format!("unknown level {number}")))
    }
}

/// The bit that is added to the level in the key of a shared rule.
const SHARED_RULE: u8 = 0x80;

impl KeyPart for LimitSelector {
    fn write(&self, last: bool, out: &mut Vec<u8>) {
        (self.level as u8 | if self.shared { SHARED_RULE } else { 0 }).write(false, out);
        self.tenants.write(false, out);
        self.names.write(last, out);
    }
    fn read(last: bool, rest: &mut &[u8]) -> Result<Self, muster_encoding::Error> {
        let level = u8::read(false, rest)?;
        Ok(Self {
            level: KeyPart::read(false, &mut &[level & !SHARED_RULE][..])?,
            tenants: KeyPart::read(false, rest)?,
            names: KeyPart::read(last, rest)?,
            shared: level & SHARED_RULE != 0,
        })
    }
}

/// The rows that have changed since the previous checkpoint and must be written or deleted, as of one applied log
/// index.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Changes {
    /// The rows to write.
    pub put: Vec<Row>,
    /// The rows to delete, other than jobs.
    pub delete: Vec<RowKey>,
    /// The jobs whose stored rows must be deleted. The set can be very large, so it is moved here instead of being
    /// copied into `delete`.
    pub delete_jobs: BTreeSet<JobId>,
    /// The job statistics of completed minutes, to add to the stored statistics, oldest first.
    pub minutes: Vec<Arc<Minute>>,
    /// The writes to the cold store, which must be stored atomically with the rows.
    pub cold: ColdChanges,
}

impl Changes {
    /// Returns the keys of all rows to delete.
    pub fn deleted(&self) -> impl Iterator<Item = RowKey> {
        let jobs = self.delete_jobs.iter().map(|job| RowKey::Job(*job));
        self.delete.iter().cloned().chain(jobs)
    }
}

/// The global counters of the state.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MetaRow {
    /// Cluster id; 0 until bootstrap.
    pub cluster: u128,
    /// Index of the last applied entry.
    pub applied: LogIndex,
    /// The replicated time, which is the greatest entry timestamp so far.
    pub now: Timestamp,
    /// The id that the next tenant to be created receives.
    pub next_tenant: u64,
    /// The rolling hash of the effects of all applied log entries, which replicas compare to detect divergence.
    pub hash: u64,
    /// The log index from which finished jobs are remembered in memory.
    pub ended_floor: LogIndex,
    /// The latest timestamp in the id of any finished job that has been evicted from memory.
    pub forgotten_until: Timestamp,
    /// The id that the next fleet (a group of workers that serve the same tenants, queues and kinds) receives.
    pub next_fleet: u64,
    /// The log index from which closed worker sessions are remembered. A command to open a session that was proposed
    /// before this index is rejected.
    pub closed_floor: LogIndex,
    /// The most recently closed worker sessions, oldest first; at most 1,024. They are remembered so that a delayed
    /// command cannot reopen one.
    pub closed: Vec<ClosedSession>,
    /// The active feature level; 0 means the first level.
    pub level: u32,
    /// The offset in milliseconds to add to replicated time to get wall-clock time.
    pub clock_offset: i64,
    /// The version of the time zone rules with which the times of schedules were computed; empty until the first
    /// schedule is created.
    pub zone_rules: Name,
    /// The log index from which new jobs and steps have their timers ordered by tenant; 0 if they do not yet.
    pub fair_timers_from: LogIndex,
}

/// A worker session that was recently closed or lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClosedSession {
    /// The log index at which the session ended.
    pub index: LogIndex,
    /// The id of the closed worker session.
    pub session: SessionId,
    /// Whether the session was resumable and drained, so that the worker's next session is drained too.
    pub drained: bool,
}

/// The stored form of a tenant.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TenantRow {
    /// The tenant's id.
    pub id: TenantId,
    /// The tenant's name.
    pub name: Name,
    /// The tenant's settings.
    pub settings: TenantSettings,
    /// The tenant's fair-share state in each fleet of workers where it has jobs, or where it was still ahead of its
    /// share when it became idle.
    pub shares: Vec<ShareRow>,
    /// The tenant's cumulative job counts and run time since it was created.
    pub totals: Totals,
    /// The theoretical arrival time for the enqueue rate quota (see `gcra`); 0 if no tokens have been consumed.
    pub enqueue_arrival: u128,
    /// The number of the tenant's live jobs that a purge of the tenant has terminated so far.
    pub purged_jobs: u64,
    /// When the tenant was purged, or 0 if it was not. A purged tenant has no data and cannot be addressed by name.
    pub purged_at: Timestamp,
    /// The jobs that may run to completion although the tenant's backlog is full, each with the hash of its queue and kind.
    pub finishing: Vec<(JobId, u64)>,
    /// The hashes of the kinds whose follow-up jobs have exhausted the backlog. They do not start while it is exhausted.
    pub overgrown: Vec<u64>,
    /// The kinds whose follow-up jobs stay in memory, each with the bytes that a job needs in order to start.
    pub reservations: Vec<(Name, u64)>,
}

/// A tenant's fair-queueing state in one fleet: the workers that serve the same tenants, queues and kinds.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShareRow {
    /// The id of the fleet of workers that the tenant has this share of.
    pub fleet: u64,
    /// The fair-queueing start tag of the tenant's next job, unless the fleet's virtual time is later. It measures run
    /// time used, divided by weight.
    pub tag: u64,
    /// The tenant's credit: how far its fair-queueing tag may lag behind the fleet's virtual time, to refund estimated
    /// charges that were too high.
    pub owed: u64,
    /// The usage of running attempts beyond their estimated charge that the tenant has already paid for, because its
    /// fair-queueing tag was raised to the fleet's virtual time.
    pub paid: u64,
    /// The virtual time for fair queueing among the tenant's weighted queues, which is the start tag of the tenant's
    /// most recently started job.
    pub line_time: u64,
    /// The fair-queueing state of each weighted queue, and of the unweighted queues together, that has started jobs
    /// while the tenant was competing for workers. Ordered by queue.
    pub lines: Vec<LineRow>,
    /// The separate fair-queueing tag for jobs that start while the tenant is using fewer slots than it is guaranteed.
    /// Only those starts are charged to it.
    pub guarantee_tag: u64,
    /// How far `guarantee_tag` may lag behind its virtual time, to refund estimated charges that were too high for
    /// starts under the tenant's slot guarantee.
    pub guarantee_owed: u64,
}

/// The fair-queueing state of a line (one weighted queue, or all of a tenant's unweighted queues together) within its
/// tenant's share of a fleet of workers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LineRow {
    /// The name of the weighted queue; empty for the common line of all unweighted queues.
    pub queue: Name,
    /// The fair-queueing start tag of the next job from this queue or group of queues, unless the tenant's `line_time`
    /// is later. It measures run time used, divided by weight.
    pub tag: u64,
    /// How far the fair-queueing tag may lag behind the tenant's virtual time (`line_time`), to refund estimated
    /// charges that were too high.
    pub owed: u64,
}

/// A tenant's cumulative job counts and run time since it was created.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Totals {
    /// Jobs accepted.
    pub enqueued: u64,
    /// Attempts started.
    pub started: u64,
    /// Jobs that succeeded.
    pub succeeded: u64,
    /// The number of jobs that failed permanently and became dead.
    pub dead: u64,
    /// Jobs cancelled.
    pub cancelled: u64,
    /// Jobs expired.
    pub expired: u64,
    /// Attempts that failed or timed out.
    pub failures: u64,
    /// Attempts that were lost with their worker.
    pub crashes: u64,
    /// The worker time used by finished attempts, in milliseconds multiplied by slots.
    pub run_ms: u64,
}

/// Settings of a queue.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueueRow {
    /// The tenant that owns the queue.
    pub tenant: TenantId,
    /// The queue's name.
    pub queue: Name,
    /// Whether the queue is paused.
    pub paused: bool,
    /// The reason for the pause.
    pub note: Name,
    /// The queue's share of the tenant's worker time, relative to the other weighted queues and to the unweighted
    /// queues together; 0 if the queue has no weight.
    pub weight: u32,
}

/// The replicated state of an open worker session.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SessionRow {
    /// The specification with which the session was opened.
    pub spec: SessionSpec,
    /// When the session was opened.
    pub opened_at: Timestamp,
    /// The last time at which the leader recorded in the Raft log that the session was alive.
    pub vouched_at: Timestamp,
    /// The cumulative number of free slots that the session has announced.
    pub credit_total: u64,
    /// The cumulative number of slots in the leases granted to the session.
    pub granted_total: u64,
    /// Whether the session receives no new jobs, for example because its worker is draining.
    pub quiet: bool,
    /// Set while the session reserves free slots for a job that needs several slots. It starts no job until it has
    /// enough.
    pub gathers: Option<GatherRow>,
    /// Whether the session has ended and remains only to hold the leases of a worker without a stream. These leases are
    /// not tied to a node.
    pub detached: bool,
    /// Whether an operator has drained the session and its worker has been notified.
    pub drained: bool,
    /// Whether the session represents a polling worker between its calls. Such a session never has leases.
    pub poller: bool,
    /// Whether the worker can move the session's leases to a new session after its stream has ended.
    pub resumable: bool,
    /// Set once the node has stopped serving the session: the last log entry whose leases count as crashes if the
    /// worker does not resume.
    pub released: Option<LogIndex>,
}

impl SessionRow {
    pub(crate) fn opened(spec: SessionSpec, now: Timestamp) -> Self {
        Self {
            spec,
            opened_at: now,
            vouched_at: now,
            credit_total: 0,
            granted_total: 0,
            quiet: false,
            gathers: None,
            detached: false,
            drained: false,
            poller: false,
            resumable: false,
            released: None,
        }
    }
}

/// Describes the multi-slot job for which a worker session is reserving free slots.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GatherRow {
    /// The tenant whose multi-slot job the reserved slots are for.
    pub tenant: TenantId,
    /// The number of slots that the tenant's job needs.
    pub slots: u32,
}

/// The jobs that finished in one log entry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EndedRow {
    /// The log index of the entry.
    pub index: LogIndex,
    /// The replicated time of the entry.
    pub at: Timestamp,
    /// The summaries of the jobs that finished in this log entry.
    pub jobs: Vec<EndedJob>,
}

/// The summary of a recently finished job that is retained in memory.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EndedJob {
    /// The job's id.
    pub job: JobId,
    /// The tenant that owns the finished job.
    pub tenant: TenantId,
    /// The job's final state.
    pub state: JobState,
    /// The hash of the job's kind, schema version and payload, which distinguishes a retried enqueue from a different
    /// job with the same id or key.
    pub fingerprint: u64,
    /// The job's idempotency key, if it had one.
    pub idempotency_key: Option<Name>,
    /// The lease of the report that finished the job, so that a duplicate of that report is recognised.
    pub lease: Option<crate::protocol::ids::LeaseId>,
    /// The hash of the worker's report that finished the job; 0 if unknown.
    pub report_digest: u64,
    /// Set if this is not a real job, but records an enqueue that was merged into the given job because both have the
    /// same unique key.
    pub merged_into: Option<Box<JobId>>,
}

/// The mean run time of a tenant's job kind, which fair sharing uses to estimate the cost of an attempt.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KindCostRow {
    /// The tenant whose attempts were measured.
    pub tenant: TenantId,
    /// The job kind whose attempts were measured.
    pub kind: Name,
    /// Moving average of run times, in 1/256 of a millisecond.
    pub mean: u64,
}

/// An ordering key that is blocked by a dead job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OrderRow {
    /// The tenant that owns the queue.
    pub tenant: TenantId,
    /// The queue in which the ordering key is blocked.
    pub queue: Name,
    /// The ordering key whose jobs are blocked.
    pub key: Name,
    /// The dead job that blocks the ordering key.
    pub held_by: JobId,
    /// The dead job's sequence number, which its redrive inherits to take the same position among the key's jobs.
    pub sequence: u64,
}

/// The tenants, queues and kinds that a group of workers accepts. Workers with the same key form a fleet, within which
/// fair shares apply.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct FleetKey {
    /// The tenants whose jobs the workers accept, sorted; empty means all.
    pub tenants: Vec<Name>,
    /// The patterns of the queues whose jobs the workers accept, sorted; empty means all.
    pub queues: Vec<Name>,
    /// The accepted job kinds and their schema versions, sorted.
    pub kinds: Vec<KindVersions>,
}

/// A fleet: the workers that serve the same tenants, queues and kinds, regardless of their labels.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FleetRow {
    /// The fleet's id, which is never reused.
    pub id: u64,
    /// The tenants, queues and kinds that the fleet serves.
    pub key: FleetKey,
    /// The fleet's fair-queueing virtual time: the start tag of the job that started most recently.
    pub virtual_time: u64,
    /// When the fleet's last worker session closed; 0 if it has sessions.
    pub idle_since: Timestamp,
    /// The fleet's separate fair-queueing virtual time for jobs that start under a tenant's slot guarantee: the
    /// guarantee tag of the most recent such start.
    pub guarantee_time: u64,
}
