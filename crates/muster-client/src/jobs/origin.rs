//! What makes jobs.

use std::str::FromStr;

use muster_proto::v1;
use serde::Serialize;

use crate::error::Error;

/// What made a job.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Origin {
    /// A call that enqueues jobs or runs a workflow.
    #[default]
    Api,
    /// The redrive of another job.
    Redrive,
    /// The cancel of a job that had named it.
    Cancel,
    /// A schedule.
    Schedule,
    /// The handler of another job.
    Parent,
    /// A batch whose callback it is.
    Callback,
    /// A rule, for an event.
    Event,
}

impl Origin {
    /// As people write it.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Api => "api",
            Self::Redrive => "redrive",
            Self::Cancel => "cancel",
            Self::Schedule => "schedule",
            Self::Parent => "parent",
            Self::Callback => "callback",
            Self::Event => "event",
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
            _ => Self::Api,
        }
    }

    /// The proto has them in the same order, from 1.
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
                    "{text:?} is none of {}",
                    all().map(Self::as_str).collect::<Vec<_>>().join(", ")
                ),
            })
    }
}
