//! Rejects new jobs when disk space or memory is low or the proposal queue lags. Rejection happens before the log, so
//! the jobs have no effect.

use std::time::Duration;

use super::Proposer;
use super::call::{Call, Full, Group};
use super::entry;
use crate::resources::disk_space;
use crate::resources::memory::Memory;
use crate::status::leadership::CurrentLeader;
use crate::status::metrics::is_cut_off;

/// A leader that has applied no entry for this long counts as partitioned rather than slow. It then does not reject new
/// jobs for queueing delay, and its clients detect the failure by their timeouts.
const STALL_THRESHOLD: Duration = Duration::from_secs(1);

/// The disk and memory state that determines whether the leader accepts new jobs.
#[derive(Clone, Default)]
pub(crate) struct Capacity {
    pub(crate) room: disk_space::DiskAlarm,
    pub(crate) memory: Memory,
}

/// Checks waiting calls one after another against the available disk space and memory, counting the memory of each call
/// that it accepts.
struct CapacityCheck {
    capacity: Capacity,
    /// The memory in bytes that remains for new jobs after the calls accepted so far.
    free: u64,
}

impl CapacityCheck {
    fn new(capacity: &Capacity) -> Self {
        Self {
            capacity: capacity.clone(),
            free: capacity.memory.room_for_proposals(),
        }
    }

    fn refusal(&mut self, call: &Call) -> Option<Full> {
        if self.capacity.room.refuses(&call.commands) {
            return Some(Full::Disk);
        }
        // There is no benefit in rejecting a call that may already be in the log.
        if self.free == u64::MAX || !call.has_new_jobs() || !call.status.certain() {
            return None;
        }
        if let Some(free) = self.free.checked_sub(call.bytes as u64) {
            self.free = free;
            return None;
        }
        let now = self.capacity.memory.now();
        Some(Full::Memory {
            used: now.used,
            limit: now.limit,
        })
    }
}

impl Proposer {
    /// On the leader, returns true if no majority has responded for so long that another leader may have been elected.
    /// An entry that is proposed in this state has an unknown outcome, whereas a call that keeps waiting certainly has
    /// no effect.
    pub(super) fn is_cut_off(&self) -> bool {
        is_cut_off(&self.raft, &self.options)
    }

    /// Returns the time without contact after which another leader may have been elected.
    pub(super) fn contact_timeout(&self) -> Duration {
        2 * self.options.election_max
    }

    /// On the leader, rejects the waiting calls for which there is not enough disk space or memory.
    pub(super) fn reject_new_jobs(&mut self) {
        let enough = self.options.waiting_bytes_max as u64;
        if self.capacity.room.is_open() && self.capacity.memory.room_for_proposals() > enough {
            return;
        }
        let mut check = CapacityCheck::new(&self.capacity);
        if !self.waiting.iter().any(|call| check.refusal(call).is_some()) {
            return;
        }
        let mut check = CapacityCheck::new(&self.capacity);
        let mut reasons = Vec::new();
        let refused = self.waiting.take_out(|call| {
            let full = check.refusal(call);
            reasons.extend(full);
            full.is_some()
        });
        for (call, full) in refused.into_iter().zip(reasons) {
            if matches!(full, Full::Memory { .. }) {
                count_refused("memory");
            }
            call.refuse(full);
        }
    }

    /// On the leader, returns the reason to reject new jobs if the oldest call in the same line of the fair queue has
    /// waited longer than `lag_max`, and `call` cannot overtake it.
    pub(super) fn late(&self, call: &Call, flood_jobs: Option<usize>) -> Option<Full> {
        let waited = self.waiting.since(call, flood_jobs)?.elapsed();
        let lag_max = self.options.lag_max;
        let leads = matches!(*self.lead.borrow(), CurrentLeader::Me { .. });
        (late(waited, self.applied_at.map(|at| at.elapsed()), lag_max) && leads)
            .then_some(Full::Late { waited, lag_max })
    }

    /// On a follower, handles forwarded calls that the leader rejected for lack of capacity: fails them, or retries
    /// calls that may already be in the log.
    pub(super) fn rejected_by_leader(&mut self, group: Group, full: Full) {
        let again = reject_all(entry::into_unsent_calls(group), full);
        if !again.is_empty() {
            self.put_back(again);
            self.pause();
        }
    }
}

/// Returns true if the oldest queued call has waited longer than `lag_max` although the leader is making progress.
/// `applied` is the time since it last applied an entry. An entry counts as in flight until it is applied, so this
/// detects a slow sync, a slow majority and a slow state machine alike.
fn late(waited: Duration, applied: Option<Duration>, lag_max: Duration) -> bool {
    waited > lag_max && applied.is_some_and(|applied| applied < STALL_THRESHOLD)
}

/// Rejects the calls of a group, and returns the ones to retry instead. A call that may already be in the log is
/// retried so that its caller learns the outcome, unless the disks are full, which is a lasting condition.
fn reject_all(calls: Vec<Call>, full: Full) -> Vec<Call> {
    let (again, refused): (Vec<_>, Vec<_>) = calls
        .into_iter()
        .partition(|call| full != Full::Disk && !call.status.certain());
    for call in refused {
        call.refuse(full);
    }
    again
}

/// Counts a call that was rejected because of overload.
pub(super) fn count_refused(cause: &'static str) {
    metrics::counter!("muster_overload_refused_total", "cause" => cause).increment(1);
}

#[cfg(test)]
mod tests {
    use tokio::sync::oneshot;

    use super::*;
    use crate::error::{ProposeError, Waits};
    use crate::proposer::call::testing;
    use crate::proposer::{CallResult, Line};
    use crate::resources::memory::LIMIT_MIN;
    use crate::resources::shares::Shareholder;

    const MEMORY: Full = Full::Memory { used: 76, limit: 77 };
    const WAITING: Full = Full::Waiting {
        what: Waits::Commands,
        value: 5,
        limit: 6,
    };
    const LATE: Full = Full::Late {
        waited: Duration::from_secs(4),
        lag_max: Duration::from_secs(3),
    };

    fn call(jobs: bool, bytes: usize) -> (Call, oneshot::Receiver<CallResult>) {
        testing::call(if jobs { Line::Jobs(Shareholder(0)) } else { Line::Others }, bytes)
    }

    #[tokio::test]
    async fn new_jobs_are_accepted_while_memory_remains() {
        let capacity = Capacity {
            memory: Memory::new(LIMIT_MIN),
            ..Capacity::default()
        };
        capacity.memory.set_used(LIMIT_MIN - 100);
        let mut check = CapacityCheck::new(&capacity);
        let verdicts = [(true, 60), (true, 60), (false, 1_000), (true, 40)];
        let verdicts = verdicts.map(|(jobs, bytes)| check.refusal(&call(jobs, bytes).0));
        let full = Full::Memory {
            used: LIMIT_MIN - 100,
            limit: LIMIT_MIN,
        };
        assert_eq!(verdicts, [None, Some(full), None, None]);
        let (uncertain, _answer) = call(true, 1_000);
        assert!(uncertain.status.hand_over());
        uncertain.status.mark_uncertain();
        assert_eq!(check.refusal(&uncertain), None, "it may be in the log already");
    }

    #[test]
    fn slow_leader_is_late_but_partitioned_leader_is_not() {
        let millis = Duration::from_millis;
        let max = millis(1_000);
        assert!(!late(millis(900), Some(millis(10)), max));
        assert!(late(millis(1_100), Some(millis(900)), max));
        assert!(!late(millis(5_000), Some(millis(5_000)), max), "nothing goes through");
        assert!(!late(millis(5_000), None, max), "nothing went through yet");
    }

    #[tokio::test]
    async fn rejected_caller_receives_reason() {
        for (full, expected) in [
            (MEMORY, "use 76 of the 77 bytes"),
            (Full::Disk, "disks"),
            (WAITING, "5 commands are already waiting, and the limit is 6"),
            (LATE, "queued for 4s on the leader, which exceeds lag_max (3s)"),
        ] {
            let (call, answer) = call(true, 1);
            call.refuse(full);
            let error = answer.await.expect("answered").expect_err("refused");
            assert!(error.to_string().contains(expected), "{error}");
            assert!(!matches!(error, ProposeError::Unknown { .. }));
        }
    }

    #[tokio::test]
    async fn uncertain_call_is_retried_unless_disks_are_full() {
        for (full, is_retried) in [(Full::Disk, false), (MEMORY, true), (WAITING, true), (LATE, true)] {
            let (uncertain, _answer) = call(true, 1);
            assert!(uncertain.status.hand_over());
            uncertain.status.mark_uncertain();
            let (certain, refused) = call(true, 1);
            let again = reject_all(vec![uncertain, certain], full);
            assert_eq!(again.len() == 1, is_retried, "{full:?}");
            assert!(refused.await.expect("answered").is_err());
        }
    }
}
