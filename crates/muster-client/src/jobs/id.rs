//! Job IDs.

use std::fmt;
use std::str::FromStr;
use std::time::{SystemTime, UNIX_EPOCH};

use rand::Rng;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::error::Error;

/// The ID of a job.
///
/// An ID is a UUID. The client generates version 7 UUIDs, which sort by creation time. It generates the ID before
/// sending a request, so the cluster can recognise a retry by its ID.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct JobId(Uuid);

impl JobId {
    /// Generates an ID from the current time and 74 random bits.
    pub fn new() -> Self {
        let millis = SystemTime::now()
            .duration_since(UNIX_EPOCH)
            .map_or(0, |since| since.as_millis() as u64);
        let mut random = [0; 10];
        rand::rng().fill_bytes(&mut random);
        Self(uuid::Builder::from_unix_timestamp_millis(millis, &random).into_uuid())
    }

    /// Derives another job ID by adding `steps` to the random bits of this one.
    ///
    /// An application that derives its job IDs from one base ID produces the same IDs when it runs again.
    #[must_use]
    pub fn plus(self, steps: u64) -> Self {
        const RANDOM: u64 = (1 << 62) - 1;
        let (high, low) = self.0.as_u64_pair();
        Self(Uuid::from_u64_pair(
            high,
            (low & !RANDOM) | (low.wrapping_add(steps) & RANDOM),
        ))
    }

    /// Returns the underlying UUID.
    pub fn as_uuid(self) -> Uuid {
        self.0
    }
}

impl Default for JobId {
    fn default() -> Self {
        Self::new()
    }
}

impl From<Uuid> for JobId {
    fn from(id: Uuid) -> Self {
        Self(id)
    }
}

impl fmt::Display for JobId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl FromStr for JobId {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        Uuid::parse_str(text).map(Self).map_err(|e| Error::Invalid {
            field: "id",
            message: format!("{text:?} is not a UUID: {e}"),
        })
    }
}

/// Formats an optional ID for the wire format, in which an empty string means no ID.
pub(crate) fn id_text(id: Option<JobId>) -> String {
    id.map_or_default(|id| id.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_are_version_7_and_round_trip_through_text() {
        let id = JobId::new();
        assert_eq!(id.as_uuid().get_version_num(), 7);
        assert_eq!(id.to_string().parse::<JobId>().unwrap(), id);
        assert_ne!(JobId::new(), JobId::new());
        assert!(matches!("no".parse::<JobId>(), Err(Error::Invalid { field: "id", .. })));
    }
}
