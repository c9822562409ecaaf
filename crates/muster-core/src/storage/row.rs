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

        /// Where a row lies.
        #[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        pub enum RowKey {
            $($(#[$about])* $kind $(($($type),+))?,)+
        }

        impl Row {
            /// Where this row lies.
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
            /// Its bytes, which order by kind of row and then as the key's parts.
            pub fn encode(&self) -> Vec<u8> {
                match self {
                    $(Self::$kind $(($($part),+))? => write_key($tag, &[$($($part),+)?]),)+
                }
            }

            /// The key that has these bytes.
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
    /// A queue that has settings (one without is made and freed by its jobs).
    3 Queue(QueueRow) row: tenant TenantId = row.tenant, queue Name = row.queue.clone()
        => tenant(Owner::Tenant(row.tenant), As(&[Record::Queue]));
    /// A live job.
    4 Job(Arc<JobRow>) row: id JobId = row.spec.id
        => tenant(Owner::Tenant(row.tenant), As(&[Record::Job]));
    /// An open session.
    5 Session(SessionRow) row: id SessionId = row.spec.session => cluster;
    /// Jobs that ended in one log entry, for the memory of lately ended jobs.
    6 Ended(EndedRow) row: index LogIndex = row.index => cluster;
    /// Mean run time of a kind, for the cost estimate of fair sharing.
    7 KindCost(KindCostRow) row: tenant TenantId = row.tenant, kind Name = row.kind.clone()
        => tenant(Owner::Tenant(row.tenant), Omitted("run_time_estimate"));
    /// A rule of the rule book.
    8 Limit(LimitRule) row: selector LimitSelector = row.selector.clone()
        => tenant(Owner::of_limit(&row.selector), As(&[Record::Limit]));
    /// The state of a limiter that is not as new; of the cluster with tenant 0, of cluster and tenants without a name.
    9 Gate(GateRow) row: level LimitLevel = row.level, tenant TenantId = row.tenant, name Name = row.name.clone()
        => tenant(Owner::of(row.tenant), Omitted("limiter_state"));
    /// An ordering key whose jobs wait for a dead one.
    10 Order(OrderRow) row: tenant TenantId = row.tenant, queue Name = row.queue.clone(), key Name = row.key.clone()
        => tenant(Owner::Tenant(row.tenant), Omitted("blocked_ordering_key"));
    /// A fleet of workers.
    11 Fleet(FleetRow) row: id u64 = row.id => cluster;
    /// A node that is, was or is about to be a member.
    12 Node(NodeRow) row: node NodeId = row.node => cluster;
    /// The permission for a node to join.
    13 JoinToken(JoinTokenRow) row: node NodeId = row.node, hash TokenHash = row.hash => cluster;
    /// The single row of changes of the membership.
    14 Changes(ChangesRow) _row => cluster;
    /// An administrative request that was done.
    15 Request(RequestRow) row: index LogIndex = row.index, position u32 = row.position => cluster;
    /// An API key.
    16 Key(KeyRow) row: id u64 = row.id
        => tenant(Owner::of_key(row), Omitted("api_key"));
    /// The single row of the history's settings.
    17 History(HistoryRow) _row => cluster;
    /// What the last attempt of a live job said of itself.
    18 Said(SaidRow) row: job JobId = row.job
        => tenant(Owner::Job(row.job), As(&[Record::Job]));
    /// What an attempt left for the next one.
    19 JobCheckpoint(JobCheckpointRow) row: job JobId = row.job
        => tenant(Owner::Job(row.job), Omitted("job_checkpoint"));
    /// The grace that a queue or kind gives running jobs after a cancel.
    20 Grace(GraceRow) row: tenant TenantId = row.tenant, level LimitLevel = row.level, name Name = row.name.clone()
        => tenant(Owner::Tenant(row.tenant), As(&[Record::CancelGrace]));
    /// A unique key that is taken for a time.
    21 UniqueKey(UniqueRow) row: tenant TenantId = row.tenant, kind Name = row.kind.clone(), key Name = row.key.clone()
        => tenant(Owner::Tenant(row.tenant), Omitted("unique_key_reservation"));
    /// The groups of dead jobs that a tenant got last.
    22 DeadGroups(DeadGroupsRow) row: tenant TenantId = row.tenant
        => tenant(Owner::Tenant(row.tenant), Omitted("dead_group"));
    /// A redrive of many jobs, under way or ended lately.
    23 Redrive(RedriveRow) row: id u64 = row.what.id
        => tenant(Owner::Tenant(row.tenant), Omitted("redrive"));
    /// A schedule as people described it.
    24 Schedule(ScheduleRow) row: id u64 = row.id
        => tenant(Owner::Tenant(row.tenant), As(&[Record::Schedule]));
    /// Where a schedule stands.
    25 Ticks(TicksRow) row: id u64 = row.id
        => tenant(Owner::Schedule(row.id), As(&[Record::Schedule]));
    /// Days on which schedules do not tick.
    26 Calendar(CalendarRow) row: tenant TenantId = row.tenant, name Name = row.name.clone()
        => tenant(Owner::Tenant(row.tenant), As(&[Record::Calendar]));
    /// The single row of the audit log.
    27 Audit(AuditRow) _row => cluster;
    /// What a queue or kind gives to jobs that leave options open.
    28 Defaults(DefaultsRow) row: tenant TenantId = row.tenant, level LimitLevel = row.level, name Name = row.name.clone()
        => tenant(Owner::Tenant(row.tenant), As(&[Record::Queue, Record::Kind]));
    /// How a running job holds its lease, if its session and its timeout do not say all of it.
    29 Lease(LeaseRow) row: job JobId = row.job
        => tenant(Owner::Job(row.job), Omitted("lease"));
    /// What an attempt of a live job logged.
    30 JobLog(JobLogRow) row: job JobId = row.job, fence u64 = row.lease.fence()
        => tenant(Owner::Job(row.job), Omitted("job_log"));
    /// A workflow that goes on, or ended lately.
    31 Workflow(WorkflowRow) row: tenant TenantId = row.tenant, id JobId = row.id
        => tenant(Owner::Tenant(row.tenant), As(&[Record::Workflow]));
    /// How a job of a workflow ended whose children have not all ended.
    32 WorkflowParent(ParentRow) row: workflow JobId = row.workflow, position u32 = row.position
        => tenant(Owner::Workflow(row.workflow), Omitted("workflow_input"));
    /// What happened in a step of time; under 0 the minute under way.
    33 Chart(ChartRow) row: until u64 = row.until => cluster;
    /// A batch that goes on, or ended lately.
    34 Batch(BatchRow) row: tenant TenantId = row.tenant, id JobId = row.id
        => tenant(Owner::Tenant(row.tenant), As(&[Record::Batch]));
    /// An event that is kept for jobs that come after it.
    35 KeptEvent(KeptEventRow) row: tenant TenantId = row.tenant, name Name = row.name.clone(), key Name = row.key.clone()
        => tenant(Owner::Tenant(row.tenant), Omitted("retained_event"));
    /// Which events bring which job.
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

/// Ids are written as their numbers.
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
    /// To write.
    pub put: Vec<Row>,
    /// To remove, but for jobs.
    pub delete: Vec<RowKey>,
    /// Jobs to remove. There may be very many, which are handed over as they stand: nobody waits for a copy.
    pub delete_jobs: BTreeSet<JobId>,
    /// Closed minutes to add to the stored statistics, oldest first.
    pub minutes: Vec<Arc<Minute>>,
}

impl Changes {
    /// All rows to remove.
    pub fn deleted(&self) -> impl Iterator<Item = RowKey> {
        let jobs = self.delete_jobs.iter().map(|job| RowKey::Job(*job));
        self.delete.iter().cloned().chain(jobs)
    }
}

/// Counters of the whole state.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MetaRow {
    /// Cluster id; 0 until bootstrap.
    pub cluster: u128,
    /// Index of the last applied entry.
    pub applied: LogIndex,
    /// Replicated time: the greatest stamp so far.
    pub now: Timestamp,
    /// Id for the next tenant.
    pub next_tenant: u64,
    /// Rolling hash of applied effects.
    pub hash: u64,
    /// Lately ended jobs are remembered from this index on.
    pub ended_floor: LogIndex,
    /// The latest time that was minted into the id of a job which is not remembered any more.
    pub forgotten_until: Timestamp,
    /// Id for the next fleet.
    pub next_fleet: u64,
    /// Closed sessions are remembered from this index on; an open proposed before it is refused.
    pub closed_floor: LogIndex,
    /// The sessions closed last, oldest first, at most 1,024.
    pub closed: Vec<ClosedSession>,
    /// Feature level in force; 0 is the first.
    pub level: u32,
    /// What is to be added to replicated time for the time of day, in milliseconds.
    pub clock_offset: i64,
    /// The zone rules by which the instants of schedules were worked out; empty before the first schedule.
    pub zone_rules: Name,
}

/// A session that was closed or lost lately.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClosedSession {
    /// Log index of the end.
    pub index: LogIndex,
    /// The session.
    pub session: SessionId,
}

/// A tenant.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TenantRow {
    /// Identity.
    pub id: TenantId,
    /// Name.
    pub name: Name,
    /// Settings.
    pub settings: TenantSettings,
    /// Its place in the fair sharing of each fleet that it keeps busy, or was ahead in when it last did.
    pub shares: Vec<ShareRow>,
    /// Totals since creation.
    pub totals: Totals,
    /// Theoretical arrival time of the quota's enqueue rate (see `gcra`); 0 = nothing taken.
    pub enqueue_arrival: u128,
    /// Live jobs that a purge has ended so far.
    pub purged_jobs: u64,
    /// When it was purged; it has nothing since, and no name that can be called. 0: it was not.
    pub purged_at: Timestamp,
}

/// A tenant's place in the fair sharing of one fleet.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShareRow {
    /// The fleet.
    pub fleet: u64,
    /// Its next start is tagged with this, or later if the fleet is further: run time used over weight.
    pub tag: u64,
    /// How far its tag may lie behind the fleet: what was charged too much in advance.
    pub owed: u64,
    /// What attempts that run have used beyond their charge and have paid, since the tag was raised to the fleet's time.
    pub paid: u64,
    /// Among the lines of a tenant whose queues have weights, the tag of the job started last.
    pub line_time: u64,
    /// Places of those lines that have started jobs while the tenant competed, by queue.
    pub lines: Vec<LineRow>,
    /// What `tag` and `owed` are, among starts below guarantees, and of those alone.
    pub guarantee_tag: u64,
    /// See there.
    pub guarantee_owed: u64,
}

/// A line's place in the sharing of its tenant's time, in one fleet.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LineRow {
    /// The queue; empty for the common line of the queues without weights.
    pub queue: Name,
    /// Its next start is tagged with this, or later if the tenant is further: run time used over weight.
    pub tag: u64,
    /// How far its tag may lie behind: what was charged too much in advance.
    pub owed: u64,
}

/// Counts since creation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Totals {
    /// Jobs accepted.
    pub enqueued: u64,
    /// Attempts begun.
    pub started: u64,
    /// Jobs ended well.
    pub succeeded: u64,
    /// Jobs that died.
    pub dead: u64,
    /// Jobs cancelled.
    pub cancelled: u64,
    /// Jobs expired.
    pub expired: u64,
    /// Attempts that failed or timed out.
    pub failures: u64,
    /// Attempts whose worker vanished.
    pub crashes: u64,
    /// Worker time used by ended attempts: milliseconds times slots.
    pub run_ms: u64,
}

/// Settings of a queue.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueueRow {
    /// Owner.
    pub tenant: TenantId,
    /// Name.
    pub queue: Name,
    /// No job of it starts.
    pub paused: bool,
    /// Why.
    pub note: Name,
    /// Share of the tenant's time relative to its other queues with weights and to the common line; 0 = it stands in the common
    /// line.
    pub weight: u32,
}

/// An open session.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SessionRow {
    /// As opened.
    pub spec: SessionSpec,
    /// When opened.
    pub opened_at: Timestamp,
    /// Last time the log says it was heard of.
    pub vouched_at: Timestamp,
    /// Slots it made free, in total.
    pub credit_total: u64,
    /// Slots of the leases granted to it, in total.
    pub granted_total: u64,
    /// No new leases.
    pub quiet: bool,
    /// It gathers free slots and starts nothing until it has enough of them.
    pub gathers: Option<GatherRow>,
    /// It has ended, but for the leases that it left to a worker without a stream. They belong to no node.
    pub detached: bool,
    /// An operator asked for the end of new leases, and its worker was told.
    pub drained: bool,
    /// It represents a polling worker between its calls, and never has leases.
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

/// For what a session gathers free slots.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GatherRow {
    /// Whose turn it is.
    pub tenant: TenantId,
    /// How many slots its job takes.
    pub slots: u32,
}

/// Jobs that ended in one log entry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EndedRow {
    /// Log index.
    pub index: LogIndex,
    /// Replicated time of that entry.
    pub at: Timestamp,
    /// The jobs.
    pub jobs: Vec<EndedJob>,
}

/// What is remembered of a job that ended lately.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EndedJob {
    /// Its id.
    pub job: JobId,
    /// Owner.
    pub tenant: TenantId,
    /// How it ended.
    pub state: JobState,
    /// Tells a retry from another job.
    pub fingerprint: u64,
    /// Its key, if it had one.
    pub idempotency_key: Option<Name>,
    /// The lease whose report ended it; a repeat of that report is recognised.
    pub lease: Option<crate::protocol::ids::LeaseId>,
    /// What that report said, as a hash; 0: not known.
    pub report_digest: u64,
    /// It never was a job: this one stands for the call that brought it.
    pub merged_into: Option<Box<JobId>>,
}

/// Mean run time of a kind.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KindCostRow {
    /// Owner.
    pub tenant: TenantId,
    /// Job kind.
    pub kind: Name,
    /// Moving average of run times, in 1/256 of a millisecond.
    pub mean: u64,
}

/// The state of the limiter of one name, where it is not as new.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GateRow {
    /// Level.
    pub level: LimitLevel,
    /// Owner; 0 for the cluster.
    pub tenant: TenantId,
    /// Name of the queue, kind or key; empty for cluster and tenant.
    pub name: Name,
    /// Theoretical arrival time of the rate, in units of 1/`count` ms (see `gcra`); 0 = full.
    pub arrival: u128,
    /// Closed until a `Tick` at or after this time at the latest, since the next start would have come too early; 0 = not.
    pub shut_until: Timestamp,
    /// The job whose start that was: when it is gone or cannot start any more, the limiter opens.
    pub shut_for: Option<JobId>,
    /// The same, by a worker's word.
    pub throttled_until: Timestamp,
    /// An operator paused the kind, and why.
    pub paused: Option<Name>,
}

/// An ordering key whose jobs wait for a dead one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OrderRow {
    /// Owner.
    pub tenant: TenantId,
    /// Queue.
    pub queue: Name,
    /// The key.
    pub key: Name,
    /// The dead job.
    pub held_by: JobId,
    /// Its place.
    pub sequence: u64,
}

/// What tells one fleet of workers from another.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct FleetKey {
    /// Tenants served, sorted; empty = all.
    pub tenants: Vec<Name>,
    /// Patterns of queues served, sorted; empty = all.
    pub queues: Vec<Name>,
    /// Job kinds with the schema versions accepted, sorted.
    pub kinds: Vec<KindVersions>,
}

/// A fleet of workers: those that serve the same tenants, queues and kinds, whatever their labels.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FleetRow {
    /// Identity, never reused.
    pub id: u64,
    /// What it serves.
    pub key: FleetKey,
    /// Tag of the job started last.
    pub virtual_time: u64,
    /// Since when it has no sessions; 0 = it has.
    pub idle_since: Timestamp,
    /// Tag of the job started last below a guarantee.
    pub guarantee_time: u64,
}
