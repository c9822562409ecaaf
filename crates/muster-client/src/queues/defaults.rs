//! Default job options for queues and kinds.

use std::collections::BTreeMap;
use std::time::Duration;

use muster_proto::v1;
use muster_proto::v1::kind_service_client::KindServiceClient;
use muster_proto::v1::queue_service_client::QueueServiceClient;
use serde::Serialize;

use crate::client::Client;
use crate::connection::rpc::rpc;
use crate::duration::optional;
use crate::error::Result;
use crate::jobs::backoff::Backoff;
use crate::jobs::fields::number;
use crate::jobs::states::Priority;
use crate::jobs::unique::{OnConflict, UniqueUntil};
use crate::kinds::{KindInfo, kind};
use crate::queues::QueueInfo;

/// Default values for options that the jobs in a queue or of a kind do not set.
///
/// Each field has the same range as in [`Enqueue`](crate::Enqueue), and `None` provides no default. A job's own options
/// take precedence, followed by its kind's defaults, its queue's defaults and the built-in defaults.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct JobDefaults {
    /// Maximum number of attempts that may fail or time out.
    pub max_attempts: Option<u32>,
    /// Maximum number of attempts that may lose their worker.
    pub max_crashes: Option<u32>,
    /// The policy for the delay between attempts.
    pub backoff: Option<Backoff>,
    /// Maximum duration of one attempt.
    pub attempt_timeout: Option<Duration>,
    /// Time within which a job must start after becoming available, or else expire.
    pub expires_in: Option<Duration>,
    /// Maximum time between heartbeats before an attempt loses its lease.
    pub heartbeat_timeout: Option<Duration>,
    /// Maximum lifetime of a job from when it is enqueued.
    pub deadline: Option<Duration>,
    /// Priority of the jobs.
    pub priority: Option<Priority>,
    /// Number of worker slots that an attempt occupies.
    pub slots: Option<u32>,
    /// Labels that are added to the job's required labels. If both have the same key, the job's value is used.
    pub required_labels: BTreeMap<String, String>,
    /// Labels that are added to the job's preferred labels. If both have the same key, the job's value is used.
    pub preferred_labels: BTreeMap<String, String>,
    /// How long a job holds its unique key, if it has one.
    pub unique_until: Option<UniqueUntil>,
    /// Determines what happens if another job holds the unique key.
    pub on_conflict: Option<OnConflict>,
}

/// Identifies a field of [`JobDefaults`], for example to clear it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
#[allow(missing_docs, reason = "the fields of JobDefaults")]
pub enum JobOption {
    MaxAttempts,
    MaxCrashes,
    Backoff,
    AttemptTimeout,
    ExpiresIn,
    HeartbeatTimeout,
    Deadline,
    Priority,
    Slots,
    RequiredLabels,
    PreferredLabels,
    UniqueUntil,
    OnConflict,
    /// See [`crate::ExtendedDefaults`].
    RetainSteps,
    /// See [`crate::ExtendedDefaults`].
    FailOnTimeout,
}

impl JobOption {
    /// Returns the name of the corresponding field.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::MaxAttempts => "max_attempts",
            Self::MaxCrashes => "max_crashes",
            Self::Backoff => "backoff",
            Self::AttemptTimeout => "attempt_timeout",
            Self::ExpiresIn => "expires_in",
            Self::HeartbeatTimeout => "heartbeat_timeout",
            Self::Deadline => "deadline",
            Self::Priority => "priority",
            Self::Slots => "slots",
            Self::RequiredLabels => "required_labels",
            Self::PreferredLabels => "preferred_labels",
            Self::UniqueUntil => "unique_until",
            Self::OnConflict => "on_conflict",
            Self::RetainSteps => "retain_steps",
            Self::FailOnTimeout => "fail_on_timeout",
        }
    }
}

pub(crate) fn names(options: &[JobOption]) -> Vec<String> {
    options.iter().map(|option| option.as_str().to_owned()).collect()
}

impl JobDefaults {
    pub(super) fn to_proto(&self) -> Result<v1::JobDefaults> {
        let labels = |labels: &BTreeMap<String, String>| labels.clone().into_iter().collect();
        let until = self.unique_until.map(UniqueUntil::to_proto).transpose()?;
        let (unique_until, unique_hold_for) = until.unwrap_or_default();
        Ok(v1::JobDefaults {
            max_attempts: number("max_attempts", self.max_attempts)?,
            max_crashes: number("max_crashes", self.max_crashes)?,
            backoff: self.backoff.map(Backoff::to_proto).transpose()?,
            attempt_timeout: optional("attempt_timeout", self.attempt_timeout)?,
            expires_in: optional("expires_in", self.expires_in)?,
            heartbeat_timeout: optional("heartbeat_timeout", self.heartbeat_timeout)?,
            deadline: optional("deadline", self.deadline)?,
            priority: self.priority.map_or(0, Priority::to_proto),
            slots: number("slots", self.slots)?,
            required_labels: labels(&self.required_labels),
            preferred_labels: labels(&self.preferred_labels),
            unique_until: unique_until.into(),
            unique_hold_for,
            on_conflict: self.on_conflict.map_or_default(OnConflict::to_proto).into(),
            retain_steps: false,
            fail_on_timeout: None,
        })
    }

    pub(crate) fn from_proto(defaults: Option<v1::JobDefaults>) -> Self {
        let Some(defaults) = defaults else {
            return Self::default();
        };
        let length = |length: Option<prost_types::Duration>| length.and_then(|length| length.try_into().ok());
        let number = |number: u32| (number != 0).then_some(number);
        Self {
            max_attempts: number(defaults.max_attempts),
            max_crashes: number(defaults.max_crashes),
            priority: (defaults.priority != 0).then(|| Priority::from_proto(defaults.priority)),
            slots: number(defaults.slots),
            unique_until: UniqueUntil::from_proto(defaults.unique_until(), defaults.unique_hold_for),
            on_conflict: OnConflict::from_proto(defaults.on_conflict()),
            backoff: defaults.backoff.as_ref().and_then(Backoff::from_proto),
            attempt_timeout: length(defaults.attempt_timeout),
            expires_in: length(defaults.expires_in),
            heartbeat_timeout: length(defaults.heartbeat_timeout),
            deadline: length(defaults.deadline),
            required_labels: defaults.required_labels.into_iter().collect(),
            preferred_labels: defaults.preferred_labels.into_iter().collect(),
        }
    }
}

impl Client {
    /// Returns one queue and its settings, even if it has no jobs.
    pub async fn get_queue(&self, queue: &str) -> Result<QueueInfo> {
        let message = v1::GetQueueRequest {
            queue: queue.to_owned(),
        };
        let response = self.query(rpc!(QueueServiceClient::get_queue), message).await?;
        Ok(response.queue.unwrap_or_default().into())
    }

    /// Returns one kind and its settings, even if it has never had a job.
    pub async fn get_kind(&self, name: &str) -> Result<KindInfo> {
        let message = v1::GetKindRequest { kind: name.to_owned() };
        let response = self.query(rpc!(KindServiceClient::get_kind), message).await?;
        Ok(kind(response.kind.unwrap_or_default()))
    }

    /// Changes a queue's default job options and returns all of its defaults.
    ///
    /// The options in `set` are set, those in `clear` are removed, and the rest are unchanged. The new defaults apply
    /// only to jobs that are enqueued afterwards.
    ///
    /// ```no_run
    /// # async fn example(client: &muster_client::Client) -> muster_client::Result<()> {
    /// use muster_client::{JobDefaults, Priority};
    ///
    /// let defaults = JobDefaults { max_attempts: Some(5), priority: Some(Priority::Low), ..JobDefaults::default() };
    /// client.set_queue_defaults("imports", &defaults, &[]).await?;
    /// # Ok(()) }
    /// ```
    pub async fn set_queue_defaults(&self, queue: &str, set: &JobDefaults, clear: &[JobOption]) -> Result<JobDefaults> {
        let message = v1::SetQueueDefaultsRequest {
            queue: queue.to_owned(),
            set: Some(set.to_proto()?),
            clear: names(clear),
        };
        let response = self
            .change(rpc!(QueueServiceClient::set_queue_defaults), message)
            .await?;
        Ok(JobDefaults::from_proto(response.defaults))
    }

    /// Like [`Self::set_queue_defaults`], but for a kind. A kind's defaults apply in every queue and take precedence
    /// over the queue's defaults.
    pub async fn set_kind_defaults(&self, kind: &str, set: &JobDefaults, clear: &[JobOption]) -> Result<JobDefaults> {
        let message = v1::SetKindDefaultsRequest {
            kind: kind.to_owned(),
            set: Some(set.to_proto()?),
            clear: names(clear),
        };
        let response = self.change(rpc!(KindServiceClient::set_kind_defaults), message).await?;
        Ok(JobDefaults::from_proto(response.defaults))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn defaults_round_trip_through_proto() {
        let all = JobDefaults {
            max_attempts: Some(5),
            max_crashes: Some(2),
            backoff: Some(Backoff::Fixed(Duration::from_secs(3))),
            attempt_timeout: Some(Duration::from_mins(1)),
            expires_in: Some(Duration::from_mins(10)),
            heartbeat_timeout: Some(Duration::from_secs(30)),
            deadline: Some(Duration::from_hours(2)),
            priority: Some(Priority::Normal),
            slots: Some(3),
            required_labels: BTreeMap::from([("gpu".into(), "a100".into())]),
            preferred_labels: BTreeMap::from([("zone".into(), "1".into())]),
            unique_until: Some(UniqueUntil::For(Duration::from_secs(9))),
            on_conflict: Some(OnConflict::Reject),
        };
        for defaults in [all, JobDefaults::default()] {
            assert_eq!(JobDefaults::from_proto(Some(defaults.to_proto().unwrap())), defaults);
        }
    }
}
