//! Unique keys and their conflict policies.

use std::time::Duration;

use muster_proto::v1;
use serde::{Deserialize, Serialize};

use crate::duration::{duration_to_proto, optional};
use crate::error::Result;
use crate::jobs::fields::text;

/// Determines how long a job holds its unique key.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum UniqueUntil {
    /// The job holds the key until it reaches any terminal state.
    #[default]
    Finished,
    /// The job holds the key until its first attempt starts, or until it finishes without starting.
    Started,
    /// The job holds the key for a fixed period of 1 millisecond to 31 days from when it acquires the key, even if it
    /// succeeds in the meantime. A job that finishes without succeeding releases the key immediately.
    For(Duration),
}

impl UniqueUntil {
    pub(crate) fn to_proto(self) -> Result<(v1::UniqueUntil, Option<prost_types::Duration>)> {
        Ok(match self {
            Self::Finished => (v1::UniqueUntil::Finished, None),
            Self::Started => (v1::UniqueUntil::Started, None),
            Self::For(time) => (
                v1::UniqueUntil::Unspecified,
                Some(duration_to_proto("unique.hold_for", time)?),
            ),
        })
    }

    /// Converts the protobuf fields that specify how long a job holds its unique key. Returns `None` if neither is set.
    pub(crate) fn from_proto(until: v1::UniqueUntil, hold_for: Option<prost_types::Duration>) -> Option<Self> {
        match until {
            v1::UniqueUntil::Finished => Some(Self::Finished),
            v1::UniqueUntil::Started => Some(Self::Started),
            v1::UniqueUntil::Unspecified => hold_for?.try_into().ok().map(Self::For),
        }
    }
}

/// Determines what happens when a job is enqueued with a unique key that another job holds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum OnConflict {
    /// The call fails with the reason `UNIQUE_CONFLICT`. The `holder` entry in [`Reason::facts`](crate::Reason::facts)
    /// identifies the job that holds the key.
    #[default]
    Reject,
    /// The call returns the job that holds the key and changes nothing.
    ReturnExisting,
    /// The new job's payload replaces that of the waiting job with the same unique key, which keeps its scheduled time.
    /// If the job that holds the key is running, the call creates one job that waits for it to finish, and later calls
    /// update that waiting job.
    Replace,
    /// Like [`Self::Replace`], but the waiting job is also rescheduled to the time given in the new call.
    Debounce,
    /// The job that holds the key is cancelled, even if it is running, and the new job replaces it.
    Supersede,
}

impl OnConflict {
    /// Returns the name of the policy in `snake_case`.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Reject => "reject",
            Self::ReturnExisting => "return_existing",
            Self::Replace => "replace",
            Self::Debounce => "debounce",
            Self::Supersede => "supersede",
        }
    }

    pub(crate) fn to_proto(self) -> v1::OnConflict {
        match self {
            Self::Reject => v1::OnConflict::Reject,
            Self::ReturnExisting => v1::OnConflict::ReturnExisting,
            Self::Replace => v1::OnConflict::Replace,
            Self::Debounce => v1::OnConflict::Debounce,
            Self::Supersede => v1::OnConflict::Supersede,
        }
    }

    /// Converts the protobuf conflict policy. Returns `None` if it is unspecified.
    pub(crate) fn from_proto(policy: v1::OnConflict) -> Option<Self> {
        match policy {
            v1::OnConflict::Unspecified => None,
            v1::OnConflict::Reject => Some(Self::Reject),
            v1::OnConflict::ReturnExisting => Some(Self::ReturnExisting),
            v1::OnConflict::Replace => Some(Self::Replace),
            v1::OnConflict::Debounce => Some(Self::Debounce),
            v1::OnConflict::Supersede => Some(Self::Supersede),
        }
    }
}

/// A job's unique key and conflict policy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Unique {
    /// The unique key.
    pub key: String,
    /// How long the job holds the key.
    pub until: UniqueUntil,
    /// The conflict policy with which the job was enqueued.
    pub on_conflict: OnConflict,
}

impl Unique {
    pub(crate) fn from_proto(unique: v1::Unique) -> Self {
        Self {
            until: UniqueUntil::from_proto(unique.until(), unique.hold_for).unwrap_or_default(),
            on_conflict: OnConflict::from_proto(unique.on_conflict()).unwrap_or_default(),
            key: unique.key,
        }
    }
}

/// The uniqueness options that were set for a job.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct UniqueOptions {
    pub(crate) key: Option<String>,
    pub(crate) until: Option<UniqueUntil>,
    pub(crate) on_conflict: Option<OnConflict>,
    pub(crate) max_wait: Option<Duration>,
}

impl UniqueOptions {
    pub(crate) fn or(self, defaults: Self) -> Self {
        Self {
            key: self.key.or(defaults.key),
            until: self.until.or(defaults.until),
            on_conflict: self.on_conflict.or(defaults.on_conflict),
            max_wait: self.max_wait.or(defaults.max_wait),
        }
    }

    /// Converts the uniqueness options to their protobuf message. Returns `None` if no unique key is set.
    pub(crate) fn into_proto(self) -> Result<Option<v1::Unique>> {
        if self.key.is_none() {
            return Ok(None);
        }
        let (until, hold_for) = self.until.map(UniqueUntil::to_proto).transpose()?.unwrap_or_default();
        let on_conflict = self.on_conflict.map_or_default(OnConflict::to_proto);
        Ok(Some(v1::Unique {
            key: text("unique.key", self.key)?,
            until: until.into(),
            hold_for,
            on_conflict: on_conflict.into(),
            max_wait: optional("unique.max_wait", self.max_wait)?,
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unique_options_round_trip_through_proto() {
        for until in [
            UniqueUntil::Finished,
            UniqueUntil::Started,
            UniqueUntil::For(Duration::from_secs(90)),
        ] {
            for on_conflict in [OnConflict::Reject, OnConflict::Debounce] {
                let options = UniqueOptions {
                    key: Some("k".into()),
                    until: Some(until),
                    on_conflict: Some(on_conflict),
                    max_wait: None,
                };
                let sent = options.into_proto().unwrap().unwrap();
                let expected = Unique {
                    key: "k".into(),
                    until,
                    on_conflict,
                };
                assert_eq!(Unique::from_proto(sent), expected);
            }
        }
        let keyless = UniqueOptions {
            until: Some(UniqueUntil::Started),
            ..UniqueOptions::default()
        };
        assert_eq!(keyless.into_proto().unwrap(), None);
    }
}
