//! Job states and priorities.

use std::fmt;
use std::str::FromStr;

use muster_proto::v1;
use serde::{Deserialize, Serialize};

use crate::error::Error;

/// The lifecycle state of a job. A job is *live* until it reaches a terminal state, and *finished* afterwards.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum JobState {
    /// The job is waiting for its scheduled time.
    Scheduled,
    /// The job is due, but is waiting for an earlier job with the same ordering key, the holder of its unique key, its
    /// workflow dependencies, or an event.
    Blocked,
    /// The job is ready, and can start as soon as a worker is free and its tenant's fair share and its rate and
    /// concurrency limits allow.
    Available,
    /// A worker holds the job's lease and is running it.
    Running,
    /// An attempt failed, and the job is waiting for its backoff to elapse.
    Retrying,
    /// The job completed successfully. This state is terminal.
    Succeeded,
    /// The job failed permanently and needs an operator's attention. This state is terminal, but the job can be
    /// redriven.
    Dead,
    /// The job was cancelled on request. This state is terminal.
    Cancelled,
    /// The job did not start in time or missed its deadline. This state is terminal.
    Expired,
    /// A state that this version of the client does not recognise.
    Unknown,
}

impl JobState {
    /// All states that can be used in a filter.
    pub const ALL: [Self; 9] = [
        Self::Scheduled,
        Self::Blocked,
        Self::Available,
        Self::Running,
        Self::Retrying,
        Self::Succeeded,
        Self::Dead,
        Self::Cancelled,
        Self::Expired,
    ];

    /// Returns true if a job in this state has finished.
    pub fn is_terminal(self) -> bool {
        matches!(self, Self::Succeeded | Self::Dead | Self::Cancelled | Self::Expired)
    }

    /// Returns the name of the state in lowercase.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Scheduled => "scheduled",
            Self::Blocked => "blocked",
            Self::Available => "available",
            Self::Running => "running",
            Self::Retrying => "retrying",
            Self::Succeeded => "succeeded",
            Self::Dead => "dead",
            Self::Cancelled => "cancelled",
            Self::Expired => "expired",
            Self::Unknown => "unknown",
        }
    }

    pub(crate) fn from_proto(state: i32) -> Self {
        match v1::JobState::try_from(state) {
            Ok(v1::JobState::Scheduled) => Self::Scheduled,
            Ok(v1::JobState::Blocked) => Self::Blocked,
            Ok(v1::JobState::Available) => Self::Available,
            Ok(v1::JobState::Running) => Self::Running,
            Ok(v1::JobState::Retrying) => Self::Retrying,
            Ok(v1::JobState::Succeeded) => Self::Succeeded,
            Ok(v1::JobState::Dead) => Self::Dead,
            Ok(v1::JobState::Cancelled) => Self::Cancelled,
            Ok(v1::JobState::Expired) => Self::Expired,
            Ok(v1::JobState::Unspecified) | Err(_) => Self::Unknown,
        }
    }

    pub(crate) fn to_proto(self) -> i32 {
        let state = match self {
            Self::Scheduled => v1::JobState::Scheduled,
            Self::Blocked => v1::JobState::Blocked,
            Self::Available => v1::JobState::Available,
            Self::Running => v1::JobState::Running,
            Self::Retrying => v1::JobState::Retrying,
            Self::Succeeded => v1::JobState::Succeeded,
            Self::Dead => v1::JobState::Dead,
            Self::Cancelled => v1::JobState::Cancelled,
            Self::Expired => v1::JobState::Expired,
            Self::Unknown => v1::JobState::Unspecified,
        };
        state.into()
    }
}

impl fmt::Display for JobState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

impl FromStr for JobState {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        Self::ALL
            .into_iter()
            .find(|state| state.as_str() == text)
            .ok_or_else(|| Error::Invalid {
                field: "state",
                message: format!("{text:?} is not one of {}", Self::ALL.map(Self::as_str).join(", ")),
            })
    }
}

/// The priority of a job relative to the tenant's other jobs.
///
/// By default, each level below critical is equivalent to one aging interval (30 seconds) of waiting time. A tenant can
/// change this with [`crate::PriorityOrder`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Priority {
    /// The highest priority.
    Critical,
    /// Higher than normal priority.
    High,
    /// The default priority.
    #[default]
    Normal,
    /// Lower than normal priority.
    Low,
    /// The lowest priority.
    Bulk,
}

impl Priority {
    /// All priorities, from highest to lowest.
    pub const ALL: [Self; 5] = [Self::Critical, Self::High, Self::Normal, Self::Low, Self::Bulk];

    /// Returns the name of the priority in lowercase.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Critical => "critical",
            Self::High => "high",
            Self::Normal => "normal",
            Self::Low => "low",
            Self::Bulk => "bulk",
        }
    }

    pub(crate) fn from_proto(priority: i32) -> Self {
        match v1::Priority::try_from(priority) {
            Ok(v1::Priority::Critical) => Self::Critical,
            Ok(v1::Priority::High) => Self::High,
            Ok(v1::Priority::Low) => Self::Low,
            Ok(v1::Priority::Bulk) => Self::Bulk,
            Ok(v1::Priority::Normal | v1::Priority::Unspecified) | Err(_) => Self::Normal,
        }
    }

    pub(crate) fn to_proto(self) -> i32 {
        let priority = match self {
            Self::Critical => v1::Priority::Critical,
            Self::High => v1::Priority::High,
            Self::Normal => v1::Priority::Normal,
            Self::Low => v1::Priority::Low,
            Self::Bulk => v1::Priority::Bulk,
        };
        priority.into()
    }
}

impl fmt::Display for Priority {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

impl FromStr for Priority {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        Self::ALL
            .into_iter()
            .find(|priority| priority.as_str() == text)
            .ok_or_else(|| Error::Invalid {
                field: "priority",
                message: format!("{text:?} is not one of {}", Self::ALL.map(Self::as_str).join(", ")),
            })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_and_proto_values_round_trip() {
        for state in JobState::ALL {
            assert_eq!(state.as_str().parse::<JobState>().unwrap(), state);
            assert_eq!(JobState::from_proto(state.to_proto()), state);
        }
        for priority in Priority::ALL {
            assert_eq!(priority.as_str().parse::<Priority>().unwrap(), priority);
            assert_eq!(Priority::from_proto(priority.to_proto()), priority);
        }
        assert_eq!(JobState::from_proto(99), JobState::Unknown);
        assert!("odd".parse::<JobState>().is_err());
    }
}
