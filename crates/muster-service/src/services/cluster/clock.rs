//! Resets the cluster's wall-clock time from the clocks of its nodes.

use muster_core::{ClusterCommand, Timestamp};
use muster_proto::v1;
use muster_raft::ClockStatus;

use crate::api::Api;
use crate::caller::Caller;
use crate::convert::TimeOfDay;
use crate::errors::{Error, Violation};
use crate::validate;

/// `ResetClock` changes nothing if the cluster's time differs from the nodes' clocks by less than this many
/// milliseconds.
const SKEW_TOLERANCE: u64 = 1_000;

impl Api {
    /// Returns the converter from the state machine's timestamps to wall-clock time.
    pub(crate) fn time_of_day(&self) -> TimeOfDay {
        TimeOfDay(self.raft().clock_offset())
    }

    /// Validates a wall-clock timestamp from a request and converts it to the state machine's time. Returns 0 if it is
    /// absent.
    pub(crate) fn instant(&self, field: &str, at: Option<&prost_types::Timestamp>) -> Result<Timestamp, Violation> {
        let Some(at) = at else { return Ok(0) };
        let at = validate::instant(field, at)?;
        Ok(at
            .saturating_add_signed(self.raft().clock_offset().saturating_neg())
            .max(1))
    }

    pub(crate) async fn reset_clock(
        &self,
        caller: Caller,
        _: v1::ResetClockRequest,
    ) -> Result<v1::ResetClockResponse, Error> {
        // Catch up first, so that the offset includes any earlier reset.
        self.linearize(caller.deadline).await?;
        let ahead_ms = ahead(&self.raft().clocks())?;
        if ahead_ms != 0 {
            let offset = self.raft().clock_offset().saturating_sub(ahead_ms);
            self.cluster_command(&caller, ClusterCommand::SetClock { offset })
                .await?;
        }
        Ok(v1::ResetClockResponse { ahead_ms })
    }
}

/// Returns how many milliseconds the cluster's time is ahead of the clocks of a majority of voters, or 0 if it is
/// within the tolerance.
fn ahead(clocks: &ClockStatus) -> Result<i64, Error> {
    let ahead = clocks.cluster.filter(|_| clocks.agree).ok_or_else(|| {
        let show = |(node, ahead): (&u64, &i64)| format!("node {node}: {ahead} ms");
        let shown: Vec<_> = clocks.nodes.iter().map(show).collect();
        Error::ClocksDiffer(shown.join(", "))
    })?;
    Ok(if ahead.unsigned_abs() < SKEW_TOLERANCE {
        0
    } else {
        ahead
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reset_requires_majority_of_clocks_to_agree() {
        let clocks = |cluster, agree| ClockStatus {
            nodes: [(1, 0), (2, 70_000)].into(),
            cluster,
            agree,
        };
        for (known, expected) in [(999, 0), (-1_000, -1_000), (5_000, 5_000)] {
            assert_eq!(ahead(&clocks(Some(known), true)).ok(), Some(expected));
        }
        for refused in [clocks(Some(5_000), false), clocks(None, true)] {
            let refused = ahead(&refused).unwrap_err().to_string();
            assert!(refused.contains("node 1: 0 ms, node 2: 70000 ms"), "{refused}");
        }
    }
}
