//! The stored form of alert rules and their state.

use serde::{Deserialize, Serialize};

use crate::protocol::ids::{LogIndex, Millis, Name, TenantId, Timestamp};

/// The condition under which an alert fires.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AlertCondition {
    /// More than `percent` of the attempts in the window failed, and there were at least `min_attempts`.
    FailureRate {
        /// The threshold.
        percent: u32,
        /// The smallest sample.
        min_attempts: u32,
    },
    /// At least this many jobs became dead in the window.
    DeadJobs(u64),
    /// The oldest available job has waited for longer than this.
    Latency(Millis),
    /// More than this many jobs are available.
    Backlog(u64),
    /// A job has been available for longer than this, and no connected worker accepts it.
    NoWorkers(Millis),
    /// A schedule's latest tick was missed, or its latest run did not succeed.
    Schedule,
}

/// The unit for which a rule fires separately.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum AlertGrouping {
    /// Each kind.
    #[default]
    Kind,
    /// Each queue.
    Queue,
    /// All selected jobs together.
    Total,
}

/// Where the notifications of a rule go.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AlertDestination {
    /// A webhook that the cluster's configuration defines under this name.
    Webhook(Name),
    /// A job of the rule's tenant.
    Job {
        /// The job's queue.
        queue: Name,
        /// The job's kind.
        kind: Name,
    },
}

/// An alert rule as its author defined it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AlertRule {
    /// The name, which is unique in the tenant.
    pub name: Name,
    /// The condition.
    pub condition: AlertCondition,
    /// The period over which failures and dead jobs are counted.
    pub window: Millis,
    /// Selects one queue; empty selects all.
    pub queue: Name,
    /// Selects one kind; empty selects all.
    pub kind: Name,
    /// Selects one schedule for [`AlertCondition::Schedule`]; empty selects all.
    pub schedule: Name,
    /// The unit for which the rule fires. Schedule rules always fire per schedule.
    pub grouping: AlertGrouping,
    /// The destinations.
    pub notify: Vec<AlertDestination>,
}

/// An alert that is firing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FiringAlert {
    /// The kind, queue or schedule; empty for [`AlertGrouping::Total`].
    pub subject: Name,
    /// The replicated time at which it fired.
    pub since: Timestamp,
    /// A sentence that describes the problem at that time.
    pub summary: Name,
}

/// An alert rule and its state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AlertRow {
    /// The tenant.
    pub tenant: TenantId,
    /// The rule.
    pub rule: AlertRule,
    /// Increases with every change of this row. It starts at the log index of the rule's creation, so a recreated rule has new revisions.
    pub revision: LogIndex,
    /// The alerts that are firing, ordered by subject.
    pub firing: Vec<FiringAlert>,
    /// The replicated time until which no alert of this rule starts to fire.
    pub silenced_until: Timestamp,
    /// The reason for the silence.
    pub silence_note: Name,
}
