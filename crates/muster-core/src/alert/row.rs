//! The stored form of alert rules and their state.

use serde::{Deserialize, Serialize};

use crate::protocol::ids::{LogIndex, Millis, Name, TenantId, Timestamp};

/// The condition under which an alert fires.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AlertCondition {
    /// More than `percent` of the attempts in the window failed, and there were at least `min_attempts`.
    FailureRate {
        /// The percentage of failed attempts above which the alert fires.
        percent: u32,
        /// The minimum number of attempts in the window for the alert to fire.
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
    /// A schedule missed a tick or skipped consecutive ticks in the window, or its latest run is dead or expired.
    Schedule,
    /// At least this many jobs expired in the window.
    ExpiredJobs(u64),
    /// At least this many ordering keys have jobs that are waiting behind a dead job.
    BlockedKeys(u64),
}

/// Determines whether an alert rule fires separately for each job kind, for each queue, or once for all selected jobs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum AlertGrouping {
    /// The rule fires a separate alert for each job kind.
    #[default]
    Kind,
    /// The rule fires a separate alert for each queue.
    Queue,
    /// The rule fires one alert for all of the jobs that it selects.
    Total,
}

/// Where the notifications of a rule go.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AlertDestination {
    /// A webhook that the cluster's configuration defines under this name.
    Webhook(Name),
    /// Each notification is enqueued as a job in the rule's tenant.
    Job {
        /// The queue in which notification jobs are enqueued.
        queue: Name,
        /// The kind of the notification jobs.
        kind: Name,
    },
}

/// An alert rule as its author defined it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AlertRule {
    /// The name, which is unique in the tenant.
    pub name: Name,
    /// The condition under which the rule fires an alert.
    pub condition: AlertCondition,
    /// The period over which failures, dead jobs and expired jobs are counted.
    pub window: Millis,
    /// The queue whose jobs the rule monitors, or empty for all queues.
    pub queue: Name,
    /// The kind of job that the rule monitors, or empty for all kinds.
    pub kind: Name,
    /// The schedule that the rule monitors if its condition is [`AlertCondition::Schedule`], or empty for all
    /// schedules.
    pub schedule: Name,
    /// Whether the rule fires per kind, per queue or once for all selected jobs. Schedule rules always fire per
    /// schedule.
    pub grouping: AlertGrouping,
    /// The webhooks and jobs through which the rule's notifications are sent.
    pub notify: Vec<AlertDestination>,
    /// How long the condition must hold without interruption before an alert fires, or 0 to fire immediately.
    pub min_duration: Millis,
    /// A pattern for the tenants whose jobs the rule monitors together, or empty for the tenant that owns the rule.
    pub tenants: Name,
}

/// An alert that is firing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FiringAlert {
    /// The job kind, queue or schedule that the alert is about; empty for [`AlertGrouping::Total`].
    pub subject: Name,
    /// The time at which the alert started to fire, on the log's clock.
    pub since: Timestamp,
    /// A sentence that describes the problem as it was when the alert fired.
    pub summary: Name,
    /// The rule as it was when the alert fired, if the rule has changed since.
    pub fired_under: Option<Box<AlertRule>>,
}

/// An alert rule and its state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AlertRow {
    /// The tenant that owns the alert rule.
    pub tenant: TenantId,
    /// The rule's definition: its condition, its filters and its destinations.
    pub rule: AlertRule,
    /// Increases with every change of this row. It starts at the log index of the rule's creation, so a recreated rule has new revisions.
    pub revision: LogIndex,
    /// The rule's alerts that are firing, ordered by the kind, queue or schedule that they are about.
    pub firing: Vec<FiringAlert>,
    /// The time, on the log's clock, until which the rule is silenced and fires no new alerts.
    pub silenced_until: Timestamp,
    /// The operator's reason for silencing the rule.
    pub silence_note: Name,
}
