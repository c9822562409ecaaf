//! The state machine: tenants, queues, jobs, leases and limits as a pure function of a command log.
//!
//! This crate is internal to Muster and has no stable API.
//!
//! [`Core::apply`] takes one log entry and returns replies and events. The same log produces the same results on every
//! node, so this crate uses no clock, randomness, I/O, floating point or unordered iteration. Each batch carries a
//! timestamp, and commands carry ids and seeds.

mod alert;
mod apply;
mod attempt;
mod audit;
mod batch;
mod cancel;
mod charts;
mod check;
mod cluster;
mod cold;
mod collections;
mod core;
mod dead;
mod defaults;
mod dispatch;
mod event;
mod history;
mod identity;
mod jobs;
mod legacy;
mod level;
mod long_running;
mod manual_actions;
mod memory;
mod notes;
mod protocol;
pub mod ranges;
mod rollout;
mod schedule;
mod session;
mod sqs;
mod stats;
mod step;
mod storage;
mod suspect;
mod tenancy;
mod tenants;
#[cfg(test)]
mod testing;
mod unique;
mod view;
mod workflow;

pub use crate::alert::{
    ALERT_EVENTS, AlertAction, AlertChange, AlertCommand, AlertCondition, AlertDestination, AlertGrouping, AlertRow,
    AlertRule, FiringAlert,
};
pub use crate::apply::CHILD_REFUSED;
pub use crate::attempt::{Attempt, AttemptEnd, Attempts};
pub use crate::audit::{
    AuditCommand, AuditNote, AuditOutcome, AuditPart, AuditRecord, AuditRow, AuditedCall, SetAudit,
};
pub use crate::batch::{
    BatchChange, BatchChanged, BatchCommand, BatchCounts, BatchJob, BatchRow, Callback, Entrance, NewBatch, Occasion,
    Sweep,
};
pub use crate::cancel::{CancelCommand, CancelOutcome, GraceRow};
pub use crate::charts::{CHART_MAX, CHART_MIN, Chart, ChartCounts, ChartPoint, ChartRow, ChartTenant};
pub use crate::cluster::{
    ChangeOutcome, ChangeRow, ChangesRow, ClusterCommand, ClusterRefusal, EndedChange, JoinTokenRow, Member,
    MembershipChange, NodeRow, NodeState, TokenHash,
};
pub use crate::cold::{
    ColdChanges, ColdEntries, ColdError, ColdFamily, ColdStats, ColdStore, Direction, EvictingTwins, Eviction, Lookup,
    MemoryColdStore, Twin, verify_cold_jobs,
};
pub use crate::collections::shared::Shared;
pub use crate::core::{Core, DEFAULT_TENANT, SYSTEM_TENANT};
pub use crate::dead::{
    DeadCommand, DeadGroupsRow, GroupId, NewPayload, OTHER_GROUP, ReasonCount, Redrive, RedriveId, RedriveRow,
    RedriveStep, Seen, common_message,
};
pub use crate::defaults::{DefaultsRow, JobDefaults, OptionSet, SetDefaults};
pub use crate::event::{
    EventCommand, EventRule, EventRuleRow, EventWait, KeptEventRow, NewEvent, Published, ReceivedEvent,
};
pub use crate::history::{
    HELD, HistoryCommand, HistoryQuotaRow, HistoryRow, KEPT_IDS, KEPT_KEYS, Keep, Purge, RECORD_RETENTION, Release,
    Removal, Removed, Retained, Revived, SetHistory, StoreRecords, record_channel,
};
pub use crate::identity::{Grant, IdentityCommand, KeyId, KeyRow, Provisioning, Right, Role};
pub use crate::jobs::blob::{BLOB_WAIT_MAX, Blob};
pub use crate::jobs::debug::{DEBUG_KEY, DebugCommand, DebugRow};
pub use crate::jobs::job::*;
pub use crate::jobs::lineage::{REPLAY_KEY, index_of_sequence};
pub use crate::level::{FOURTH_RELEASE, Feature, LEVEL_MAX, LEVEL_MIN, SECOND_RELEASE, THIRD_RELEASE, level_means};
pub use crate::long_running::{Detachment, LeaseCommand, LeaseRow, OUTAGE_GRACE, Resumed, poller_id};
pub use crate::manual_actions::OperateCommand;
pub use crate::memory::{BacklogShortage, MemoryBudget, MemoryCause, MemoryShortage, Shortage};
pub use crate::notes::{
    AttemptLog, JobCheckpointRow, JobLogRow, LOG_BYTES_MAX, Log, LogLine, NewLines, Note, NoteReply, Progress, SaidRow,
    Success,
};
pub use crate::protocol::command::*;
pub use crate::protocol::explain::*;
pub use crate::protocol::ids::*;
pub use crate::protocol::query::*;
pub use crate::protocol::reply::*;
pub use crate::protocol::requests::RequestRow;
pub use crate::protocol::required_level::RequiredLevel;
pub use crate::protocol::settings::{Prices, SettingsCommand, SettingsRow, SigningKey};
pub use crate::rollout::{
    BUILD_LABEL, BuildResults, Departure, RolloutAction, RolloutCommand, RolloutKey, RolloutRow, RolloutSettings,
    RolloutState,
};
pub use crate::schedule::{
    Advance, CalendarRow, CatchUp, Cause, Day, DueSchedule, FinishedRun, LATE, NEVER, Overlap, ScheduleCommand,
    ScheduleId, ScheduleRow, ScheduleSpec, ScheduleView, ScheduledRun, TickOutcome, TickRecord, TicksRow, Timing,
    instant_text, scheduled_job,
};
pub use crate::sqs::{
    DeadLetterPolicy, HandleOutcome, HandleRequest, HandleRequests, MoveStatus, MoveTask, SqsAction, SqsAttribute,
    SqsCommand, SqsCounts, SqsMessage, SqsQueueChanges, SqsQueueRow, SqsSweepRow,
};
pub use crate::stats::{
    ALL_TENANTS, BUCKET_BOUNDS, CLUSTER_SERIES_MAX, Counts, Histogram, LastFailure, Minute, NotificationCounts,
    OVERSIZED_BYTES, RecentStats, Resolution, Series, StatsRow, StatsScope, TENANT_SERIES_MAX,
};
pub use crate::step::{
    Activity, Amendment, Continuation, Envelope, FailedJob, FunctionState, NewSignal, NewStep, NewWait, OpenSteps,
    OrphanRow, SIGNALS_UNREAD, Step, StepCommand, StepId, StepReport, StepRow, StepSource, StepState, UnreadEvent,
};
pub use crate::storage::gate_row::*;
pub use crate::storage::restore::RestoreError;
pub use crate::storage::row::*;
pub use crate::suspect::{Precaution, Suspect};
pub use crate::tenancy::{ExportRecord, Owner, PurgeReceipt, TenancyCommand};
pub use crate::tenants::limit::*;
pub use crate::tenants::patterns::{PatternChange, PatternCommand, PatternPause, PatternRow, no_matching_tenant};
pub use crate::tenants::pauses::{PauseRow, PauseTarget};
pub use crate::tenants::quota::{Excess, Quota, QuotaBound, QuotaUse};
pub use crate::unique::{OLDER_PAYLOAD_TAG, OnConflict, SUPERSEDED, Unique, UniqueRow, Until};
pub use crate::view::load::{LaneLimit, LaneLoad};
pub use crate::workflow::{
    EndCounts, Need, PARENT_RESULTS_MAX, Parent, ParentEnd, ParentRow, WorkflowCommand, WorkflowJob, WorkflowRetry,
    WorkflowRow,
};
