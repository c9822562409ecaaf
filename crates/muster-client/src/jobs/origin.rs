//! The ways in which a job can be created.

use std::str::FromStr;

use muster_proto::v1;
use serde::Serialize;

use crate::error::Error;

/// Identifies how a job was created.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Origin {
    /// The job was created by an enqueue call or as part of a workflow.
    #[default]
    Api,
    /// The job was created by redriving another job.
    Redrive,
    /// The job is the cleanup job of a cancelled job.
    Cancel,
    /// The job was created by a schedule.
    Schedule,
    /// The job was created by another job's handler.
    Parent,
    /// The job is a callback that a batch of jobs enqueued to report on its outcome.
    Callback,
    /// The job was created by an event rule.
    Event,
    /// The job was created by replaying a finished job.
    Replay,
    /// The job was created by an alert rule to deliver its notification.
    Alert,
}

impl Origin {
    /// Returns the name of the origin in lowercase.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Api => "api",
            Self::Redrive => "redrive",
            Self::Cancel => "cancel",
            Self::Schedule => "schedule",
            Self::Parent => "parent",
            Self::Callback => "callback",
            Self::Event => "event",
            Self::Replay => "replay",
            Self::Alert => "alert",
        }
    }

    pub(crate) fn from_proto(number: i32) -> Self {
        match v1::JobOrigin::try_from(number) {
            Ok(v1::JobOrigin::Redrive) => Self::Redrive,
            Ok(v1::JobOrigin::Cancel) => Self::Cancel,
            Ok(v1::JobOrigin::Schedule) => Self::Schedule,
            Ok(v1::JobOrigin::Parent) => Self::Parent,
            Ok(v1::JobOrigin::Callback) => Self::Callback,
            Ok(v1::JobOrigin::Event) => Self::Event,
            Ok(v1::JobOrigin::Replay) => Self::Replay,
            Ok(v1::JobOrigin::Alert) => Self::Alert,
            _ => Self::Api,
        }
    }

    /// Returns the protobuf value. The protobuf enum has the same variants in the same order, starting at 1.
    pub(crate) fn to_proto(self) -> i32 {
        self as i32 + 1
    }
}

impl FromStr for Origin {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        let all = || {
            (1..)
                .take_while(|number| v1::JobOrigin::is_valid(*number))
                .map(Self::from_proto)
        };
        all()
            .find(|origin| origin.as_str() == text)
            .ok_or_else(|| Error::Invalid {
                field: "origin",
                message: format!(
                    "{text:?} is not one of {}",
                    all().map(Self::as_str).collect::<Vec<_>>().join(", ")
                ),
            })
    }
}
