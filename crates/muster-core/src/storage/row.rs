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
use crate::dead::{DeadGroupsRow, RedriveRow};
use crate::defaults::DefaultsRow;
use crate::event::{EventRuleRow, KeptEventRow};
use crate::history::{HistoryQuotaRow, HistoryRow};
use crate::identity::KeyRow;
use crate::jobs::debug::DebugRow;
use crate::jobs::job::{JobRow, JobState};
use crate::long_running::LeaseRow;
use crate::notes::{JobCheckpointRow, JobLogRow, SaidRow};
use crate::protocol::command::{KindVersions, SessionSpec, TenantSettings};
use crate::protocol::ids::{JobId, LogIndex, Name, NodeId, SessionId, TenantId, Timestamp};
use crate::protocol::requests::RequestRow;
use crate::protocol::settings::SettingsRow;
use crate::rollout::RolloutRow;
use crate::schedule::{CalendarRow, ScheduleRow, TicksRow};
use crate::stats::{Minute, StatsRow};
use crate::storage::rows::Stored;
use crate::tenancy::Export::{As, Omitted};
use crate::tenancy::{ExportRecord as Record, Owner, RowKind};
use crate::tenants::limit::{LimitLevel, LimitRule, LimitSelector};
use crate::tenants::pauses::PauseRow;
use crate::unique::UniqueRow;
use crate::workflow::{ParentRow, WorkflowRow};

/// Declares [`Row`] and [`RowKey`]: a line for each kind, with its tag in keys, what the row holds, and the parts of its key. The tag is the
/// place in the list; kinds are added at its end.
///
/// Each line ends with the owner: `cluster`, or `tenant(OWNER, EXPORT)` with the [`Owner`] of a row and its treatment in an export.
/// A row with entries for several tenants belongs to the cluster.
macro_rules! row_kinds {
    (@owner cluster) => { Owner::Cluster };
    (@owner tenant $find:expr) => { $find };
    (@export cluster) => { None };
    (@export tenant $export:expr) => { Some($export) };
    ($($(#[$about:meta])* $tag:literal $kind:ident($held:ty) $row:ident $(: $($part:ident $type:ty = $value:expr),+)?
        => $owner:ident $(($find:expr, $export:expr))?;)+) => {
        /// Every kind of row, in the order of the tags.
        pub(crate) const ROW_KINDS: &[RowKind] = &[$(RowKind {
            #[cfg(test)]
            name: stringify!($kind),
            export: row_kinds!(@export $owner $($export)?),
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

            /// Returns the owner of this row.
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
    /// The single row of counters.
    1 Meta(MetaRow) _row => cluster;
    /// A tenant.
    2 Tenant(TenantRow) row: id TenantId = row.id
        => tenant(Owner::Tenant(row.id), As(&[Record::Tenant]));
    /// A queue that has settings. Other queues have no row and exist only while they have jobs.
    3 Queue(QueueRow) row: tenant TenantId = row.tenant, queue Name = row.queue.clone()
        => tenant(Owner::Tenant(row.tenant), As(&[Record::Queue]));
    /// A live job.
    4 Job(Arc<JobRow>) row: id JobId = row.spec.id
        => tenant(Owner::Tenant(row.tenant), As(&[Record::Job]));
    /// An open session.
    5 Session(SessionRow) row: id SessionId = row.spec.session => cluster;
    /// The jobs that finished in one log entry, from which the ring of recently finished jobs is restored.
    6 Ended(EndedRow) row: index LogIndex = row.index => cluster;
    /// Mean run time of a kind, for the cost estimate of fair sharing.
    7 KindCost(KindCostRow) row: tenant TenantId = row.tenant, kind Name = row.kind.clone()
        => tenant(Owner::Tenant(row.tenant), Omitted("run_time_estimate"));
    /// A limit rule.
    8 Limit(LimitRule) row: selector LimitSelector = row.selector.clone()
        => tenant(Owner::of_limit(&row.selector), As(&[Record::Limit]));
    /// A limiter that is not in its initial state. The cluster's limiter has tenant 0, and cluster and tenant limiters
    /// have an empty name.
    9 Gate(GateRow) row: level LimitLevel = row.level, tenant TenantId = row.tenant, name Name = row.name.clone()
        => tenant(Owner::of(row.tenant), Omitted("limiter_state"));
    /// An ordering key that is blocked by a dead job.
    10 Order(OrderRow) row: tenant TenantId = row.tenant, queue Name = row.queue.clone(), key Name = row.key.clone()
        => tenant(Owner::Tenant(row.tenant), Omitted("blocked_ordering_key"));
    /// A fleet of workers.
    11 Fleet(FleetRow) row: id u64 = row.id => cluster;
    /// A node that is, was or is about to be a member.
    12 Node(NodeRow) row: node NodeId = row.node => cluster;
    /// A token that permits a node to join.
    13 JoinToken(JoinTokenRow) row: node NodeId = row.node, hash TokenHash = row.hash => cluster;
    /// The single row of membership changes.
    14 Changes(ChangesRow) _row => cluster;
    /// An administrative request that was applied.
    15 Request(RequestRow) row: index LogIndex = row.index, position u32 = row.position => cluster;
    /// An API key.
    16 Key(KeyRow) row: id u64 = row.id
        => tenant(Owner::of_key(row), Omitted("api_key"));
    /// The single row of the history's settings.
    17 History(HistoryRow) _row => cluster;
    /// The latest notes, such as progress, from the last attempt of a live job.
    18 Said(SaidRow) row: job JobId = row.job
        => tenant(Owner::Job(row.job), As(&[Record::Job]));
    /// The job checkpoint that an attempt saved for the next attempt.
    19 JobCheckpoint(JobCheckpointRow) row: job JobId = row.job
        => tenant(Owner::Job(row.job), Omitted("job_checkpoint"));
    /// The cancellation grace period of a queue or kind.
    20 Grace(GraceRow) row: tenant TenantId = row.tenant, level LimitLevel = row.level, name Name = row.name.clone()
        => tenant(Owner::Tenant(row.tenant), As(&[Record::CancelGrace]));
    /// A unique key that is held for a fixed time.
    21 UniqueKey(UniqueRow) row: tenant TenantId = row.tenant, kind Name = row.kind.clone(), key Name = row.key.clone()
        => tenant(Owner::Tenant(row.tenant), Omitted("unique_key_reservation"));
    /// A tenant's most recent groups of dead jobs.
    22 DeadGroups(DeadGroupsRow) row: tenant TenantId = row.tenant
        => tenant(Owner::Tenant(row.tenant), Omitted("dead_group"));
    /// A bulk redrive that is in progress or finished recently.
    23 Redrive(RedriveRow) row: id u64 = row.what.id
        => tenant(Owner::Tenant(row.tenant), Omitted("redrive"));
    /// The definition of a schedule.
    24 Schedule(ScheduleRow) row: id u64 = row.id
        => tenant(Owner::Tenant(row.tenant), As(&[Record::Schedule]));
    /// The tick state of a schedule.
    25 Ticks(TicksRow) row: id u64 = row.id
        => tenant(Owner::Schedule(row.id), As(&[Record::Schedule]));
    /// Days on which schedules do not tick.
    26 Calendar(CalendarRow) row: tenant TenantId = row.tenant, name Name = row.name.clone()
        => tenant(Owner::Tenant(row.tenant), As(&[Record::Calendar]));
    /// The single row of the audit log.
    27 Audit(AuditRow) _row => cluster;
    /// The default job options of a queue or kind.
    28 Defaults(DefaultsRow) row: tenant TenantId = row.tenant, level LimitLevel = row.level, name Name = row.name.clone()
        => tenant(Owner::Tenant(row.tenant), As(&[Record::Queue, Record::Kind]));
    /// Additional lease state, for a running job whose lease is not fully described by its session and timeout.
    29 Lease(LeaseRow) row: job JobId = row.job
        => tenant(Owner::Job(row.job), Omitted("lease"));
    /// The log of one attempt of a live job.
    30 JobLog(JobLogRow) row: job JobId = row.job, fence u64 = row.lease.fence()
        => tenant(Owner::Job(row.job), Omitted("job_log"));
    /// A workflow that is in progress or finished recently.
    31 Workflow(WorkflowRow) row: tenant TenantId = row.tenant, id JobId = row.id
        => tenant(Owner::Tenant(row.tenant), As(&[Record::Workflow]));
    /// The outcome of a workflow job that has unfinished dependents.
    32 WorkflowParent(ParentRow) row: workflow JobId = row.workflow, position u32 = row.position
        => tenant(Owner::Workflow(row.workflow), Omitted("workflow_input"));
    /// The counts for one chart interval. The current minute has the key 0.
    33 Chart(ChartRow) row: until u64 = row.until => cluster;
    /// A batch that is in progress or finished recently.
    34 Batch(BatchRow) row: tenant TenantId = row.tenant, id JobId = row.id
        => tenant(Owner::Tenant(row.tenant), As(&[Record::Batch]));
    /// An event that is retained for jobs that are enqueued later.
    35 KeptEvent(KeptEventRow) row: tenant TenantId = row.tenant, name Name = row.name.clone(), key Name = row.key.clone()
        => tenant(Owner::Tenant(row.tenant), Omitted("retained_event"));
    /// A rule that creates jobs from events.
    36 EventRule(EventRuleRow) row: tenant TenantId = row.tenant, name Name = row.rule.name.clone()
        => tenant(Owner::Tenant(row.tenant), As(&[Record::EventRule]));
    /// A tenant's statistics for the open minute.
    37 Stats(StatsRow) row: tenant TenantId = row.tenant
        => tenant(Owner::Tenant(row.tenant), Omitted("statistics"));
    /// An alert rule and its state.
    38 Alert(AlertRow) row: tenant TenantId = row.tenant, name Name = row.rule.name.clone()
        => tenant(Owner::Tenant(row.tenant), As(&[Record::AlertRule]));
    /// A rollout.
    39 Rollout(RolloutRow) row: tenant TenantId = row.tenant, level LimitLevel = row.level, name Name = row.name.clone()
        => tenant(Owner::of(row.tenant), As(&[Record::Rollout]));
    /// A kind in debug mode.
    40 Debug(DebugRow) row: tenant TenantId = row.tenant, kind Name = row.kind.clone()
        => tenant(Owner::Tenant(row.tenant), Omitted("debug_mode"));
    /// The single row of prices and the signing key.
    41 Settings(SettingsRow) _row => cluster;
    /// The origin of a pause.
    42 Pause(PauseRow) row: tenant TenantId = row.tenant, target u8 = row.target as u8, name Name = row.name.clone()
        => tenant(Owner::Tenant(row.tenant), Omitted("pause_origin"));
    /// A tenant's history quota.
    43 HistoryQuota(HistoryQuotaRow) row: tenant TenantId = row.tenant
        => tenant(Owner::Tenant(row.tenant), As(&[Record::HistoryQuota]));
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

impl KeyPart for LimitSelector {
    fn write(&self, last: bool, out: &mut Vec<u8>) {
        self.level.write(false, out);
        self.tenants.write(false, out);
        self.names.write(last, out);
    }
    fn read(last: bool, rest: &mut &[u8]) -> Result<Self, muster_encoding::Error> {
        Ok(Self {
            level: KeyPart::read(false, rest)?,
            tenants: KeyPart::read(false, rest)?,
            names: KeyPart::read(last, rest)?,
        })
    }
}

/// Rows that changed since they were last taken, as of one applied index.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Changes {
    /// The rows to write.
    pub put: Vec<Row>,
    /// The rows to delete, other than jobs.
    pub delete: Vec<RowKey>,
    /// The jobs to delete. The set can be very large, so it is moved here instead of being copied into `delete`.
    pub delete_jobs: BTreeSet<JobId>,
    /// Closed minutes to add to the stored statistics, oldest first.
    pub minutes: Vec<Arc<Minute>>,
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
    /// Id for the next tenant.
    pub next_tenant: u64,
    /// Rolling hash of applied effects.
    pub hash: u64,
    /// The log index from which finished jobs are remembered in memory.
    pub ended_floor: LogIndex,
    /// The latest timestamp in the id of any finished job that has been evicted from memory.
    pub forgotten_until: Timestamp,
    /// Id for the next fleet.
    pub next_fleet: u64,
    /// The log index from which closed sessions are remembered. An open that was proposed before this index is
    /// rejected.
    pub closed_floor: LogIndex,
    /// The most recently closed sessions, oldest first; at most 1,024.
    pub closed: Vec<ClosedSession>,
    /// The active feature level; 0 means the first level.
    pub level: u32,
    /// The offset in milliseconds to add to replicated time to get wall-clock time.
    pub clock_offset: i64,
    /// The version of the time zone rules with which tick times were computed; empty until the first schedule is
    /// created.
    pub zone_rules: Name,
}

/// A session that was recently closed or lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClosedSession {
    /// The log index at which the session ended.
    pub index: LogIndex,
    /// The session.
    pub session: SessionId,
}

/// A tenant.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TenantRow {
    /// The tenant's id.
    pub id: TenantId,
    /// The tenant's name.
    pub name: Name,
    /// The tenant's settings.
    pub settings: TenantSettings,
    /// The tenant's fair-share state in each fleet where it is active, or where its tag was still ahead when it became
    /// idle.
    pub shares: Vec<ShareRow>,
    /// Totals since creation.
    pub totals: Totals,
    /// The theoretical arrival time for the enqueue rate quota (see `gcra`); 0 if no tokens have been consumed.
    pub enqueue_arrival: u128,
    /// The number of live jobs that a purge has terminated so far.
    pub purged_jobs: u64,
    /// When the tenant was purged, or 0 if it was not. A purged tenant has no data and cannot be addressed by name.
    pub purged_at: Timestamp,
}

/// A tenant's fair-share state in one fleet.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShareRow {
    /// The fleet.
    pub fleet: u64,
    /// The start tag of the tenant's next start, unless the fleet's virtual time is later. It measures run time used,
    /// divided by weight.
    pub tag: u64,
    /// How far the tag may lag behind the fleet's virtual time, to refund advance charges that were too high.
    pub owed: u64,
    /// The usage of running attempts beyond their advance charge that was already paid for by raising the tag to the
    /// fleet's virtual time.
    pub paid: u64,
    /// The virtual time among the lines of a tenant with weighted queues, which is the tag of the most recent start.
    pub line_time: u64,
    /// The state of each line that has started jobs while the tenant was competing, ordered by queue.
    pub lines: Vec<LineRow>,
    /// The equivalent of `tag` for starts below a guarantee. Only those starts are charged to it.
    pub guarantee_tag: u64,
    /// The equivalent of `owed` for `guarantee_tag`.
    pub guarantee_owed: u64,
}

/// A line's fair-share state within its tenant, in one fleet.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LineRow {
    /// The queue; empty for the common line of the unweighted queues.
    pub queue: Name,
    /// The start tag of the line's next start, unless the tenant's `line_time` is later. It measures run time used,
    /// divided by weight.
    pub tag: u64,
    /// How far the tag may lag behind `line_time`, to refund advance charges that were too high.
    pub owed: u64,
}

/// A tenant's totals since it was created.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Totals {
    /// Jobs accepted.
    pub enqueued: u64,
    /// Attempts started.
    pub started: u64,
    /// Jobs that succeeded.
    pub succeeded: u64,
    /// Jobs that became dead.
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
    /// The tenant.
    pub tenant: TenantId,
    /// The queue's name.
    pub queue: Name,
    /// Whether the queue is paused.
    pub paused: bool,
    /// The reason for the pause.
    pub note: Name,
    /// The queue's share of the tenant's time, relative to the other weighted queues and the common line; 0 if it is in
    /// the common line.
    pub weight: u32,
}

/// An open session.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SessionRow {
    /// The specification with which the session was opened.
    pub spec: SessionSpec,
    /// When the session was opened.
    pub opened_at: Timestamp,
    /// The last time at which the log recorded the session as alive.
    pub vouched_at: Timestamp,
    /// The cumulative number of free slots that the session has announced.
    pub credit_total: u64,
    /// The cumulative number of slots in the leases granted to the session.
    pub granted_total: u64,
    /// Whether the session receives no new leases.
    pub quiet: bool,
    /// Set while the session reserves free slots for a job that needs several. It starts nothing until it has enough.
    pub gathers: Option<GatherRow>,
    /// Whether the session has ended and remains only to hold the leases of a worker without a stream. These leases are
    /// not tied to a node.
    pub detached: bool,
    /// Whether an operator has drained the session and its worker has been notified.
    pub drained: bool,
    /// Whether the session represents a polling worker between its calls. Such a session never has leases.
    pub poller: bool,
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
        }
    }
}

/// The job for which a session reserves free slots.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GatherRow {
    /// The tenant whose turn it is.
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
    /// The jobs.
    pub jobs: Vec<EndedJob>,
}

/// The summary of a recently finished job that is retained in memory.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EndedJob {
    /// The job's id.
    pub job: JobId,
    /// The tenant.
    pub tenant: TenantId,
    /// The job's final state.
    pub state: JobState,
    /// The job's fingerprint, which distinguishes a retry from a different job.
    pub fingerprint: u64,
    /// The job's idempotency key, if it had one.
    pub idempotency_key: Option<Name>,
    /// The lease of the report that finished the job, so that a duplicate of that report is recognised.
    pub lease: Option<crate::protocol::ids::LeaseId>,
    /// The hash of that report; 0 if unknown.
    pub report_digest: u64,
    /// Set if this records an enqueue that was merged into the given job instead of creating one.
    pub merged_into: Option<Box<JobId>>,
}

/// Mean run time of a kind.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KindCostRow {
    /// The tenant.
    pub tenant: TenantId,
    /// Job kind.
    pub kind: Name,
    /// Moving average of run times, in 1/256 of a millisecond.
    pub mean: u64,
}

/// The state of one name's limiter. It is stored only if it differs from the initial state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GateRow {
    /// The limiter's level.
    pub level: LimitLevel,
    /// The tenant; 0 at the cluster level.
    pub tenant: TenantId,
    /// The queue, kind or key; empty at the cluster and tenant levels.
    pub name: Name,
    /// The theoretical arrival time of the rate, in units of 1/`count` ms (see `gcra`); 0 if the bucket is full.
    pub arrival: u128,
    /// Set if the next start would have exceeded the rate; otherwise 0. The limiter reopens no later than the first
    /// `Tick` at or after this time.
    pub shut_until: Timestamp,
    /// The job whose start would have exceeded the rate. The limiter reopens early if that job is removed or can no
    /// longer start.
    pub shut_for: Option<JobId>,
    /// The time until which the limiter is closed because a worker reported throttling; 0 if it is not throttled.
    pub throttled_until: Timestamp,
    /// The operator's reason, if the kind is paused.
    pub paused: Option<Name>,
}

/// An ordering key that is blocked by a dead job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OrderRow {
    /// The tenant.
    pub tenant: TenantId,
    /// The queue.
    pub queue: Name,
    /// The key.
    pub key: Name,
    /// The dead job.
    pub held_by: JobId,
    /// The dead job's sequence.
    pub sequence: u64,
}

/// The subscription that identifies a fleet.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct FleetKey {
    /// Tenants served, sorted; empty = all.
    pub tenants: Vec<Name>,
    /// Patterns of queues served, sorted; empty = all.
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
    /// The tag of the most recent start.
    pub virtual_time: u64,
    /// When the fleet lost its last session; 0 if it has sessions.
    pub idle_since: Timestamp,
    /// The guarantee tag of the most recent start below a guarantee.
    pub guarantee_time: u64,
}
