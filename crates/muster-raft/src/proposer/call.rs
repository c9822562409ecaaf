//! One caller's commands while they await a reply.

use std::collections::HashSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::time::Duration;

use muster_core::{Command, Name, Reply};
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::error::{ProposeError, Waits};
use crate::proposer::admission::Permit;
use crate::proposer::slices::Sliced;
use crate::proposer::{Line, linger};
use crate::resources::disk_space;
use crate::resources::memory;

pub(crate) type CallResult = Result<Vec<Reply>, ProposeError>;

/// The error message for a call whose deadline passed before its commands were passed to Raft or to the leader.
pub(super) const NOT_ACCEPTED: &str = "no leader accepted the command before the deadline";
/// The error message for a call whose deadline passed after its commands were passed to Raft or to the leader.
pub(super) const NOT_CONFIRMED: &str = "the deadline passed before the cluster confirmed the command";

/// The size that counts as one job towards the limit for floods.
const BYTES_PER_JOB: usize = 2 << 10;

/// The reason why new jobs are rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Full {
    /// The disks of a majority of the nodes are full.
    Disk,
    /// Live jobs use `used` bytes of memory out of `limit`.
    Memory { used: u64, limit: u64 },
    /// The commands waiting to be proposed have reached the node's limit on their number or size.
    Waiting { what: Waits, value: u64, limit: u64 },
    /// One tenant's commands waiting to be proposed have reached its share of the node's limit.
    Share { what: Waits, value: u64, limit: u64 },
    /// The leader is overloaded: the oldest call in the caller's queue has waited longer than `lag_max` to be proposed.
    Late { waited: Duration, lag_max: Duration },
}

impl Full {
    pub(crate) fn error(self) -> ProposeError {
        match self {
            Self::Disk => ProposeError::DiskFull {
                retry_after: disk_space::RETRY_AFTER,
            },
            Self::Memory { used, limit } => ProposeError::MemoryFull {
                used,
                limit,
                retry_after: memory::RETRY_AFTER,
            },
            Self::Waiting { what, value, limit } => ProposeError::Overloaded {
                what,
                value,
                limit,
                own: false,
                retry_after: super::RETRY_AFTER,
            },
            Self::Share { what, value, limit } => ProposeError::Overloaded {
                what,
                value,
                limit,
                own: true,
                retry_after: super::RETRY_AFTER,
            },
            Self::Late { waited, lag_max } => ProposeError::Late {
                waited,
                lag_max,
                retry_after: super::RETRY_LATE,
            },
        }
    }
}

/// Returns the commands that add new jobs, each with the tenant of those jobs.
pub(crate) fn new_jobs(commands: &[Command]) -> impl Iterator<Item = (&Name, &Command)> {
    commands
        .iter()
        .filter_map(|command| command.new_jobs().first().map(|job| (&job.tenant, command)))
}

/// Returns true if any of the commands adds new jobs.
pub(crate) fn has_new_jobs(commands: &[Command]) -> bool {
    new_jobs(commands).next().is_some()
}

/// Tracks whether a call's commands may have taken effect, which determines the error when its deadline passes. The
/// caller and the proposer share it.
#[derive(Debug, Default)]
pub(crate) struct ProposalStatus(AtomicU8);

const WAITING: u8 = 0;
const HANDED_OVER: u8 = 1;
const UNCERTAIN: u8 = 2;
const WITHDRAWN: u8 = 3;

impl ProposalStatus {
    fn step(&self, from: u8, to: u8) -> bool {
        self.0
            .compare_exchange(from, to, Ordering::AcqRel, Ordering::Acquire)
            .is_ok()
    }

    /// Marks the commands as handed over to Raft or to the leader. Returns false if the caller has withdrawn them, in
    /// which case they must not be sent.
    pub(crate) fn hand_over(&self) -> bool {
        self.step(WAITING, HANDED_OVER) || self.0.load(Ordering::Acquire) != WITHDRAWN
    }

    /// Records that Raft or the leader returned the commands without applying them. Uncertainty from an earlier attempt
    /// remains.
    pub(crate) fn take_back(&self) {
        self.step(HANDED_OVER, WAITING);
    }

    /// Records that the outcome of the commands is unknown.
    pub(crate) fn mark_uncertain(&self) {
        self.step(HANDED_OVER, UNCERTAIN);
    }

    /// Withdraws the commands when the caller gives up. Returns true if they are guaranteed never to take effect.
    pub(crate) fn withdraw(&self) -> bool {
        self.step(WAITING, WITHDRAWN)
    }

    /// Returns true if the commands cannot have taken effect: they were never handed over, or every attempt was
    /// returned without effect.
    pub(crate) fn certain(&self) -> bool {
        matches!(self.0.load(Ordering::Acquire), WAITING | WITHDRAWN)
    }
}

/// The commands that one caller has submitted for the Raft log, with its deadline and reply channel.
#[derive(Debug)]
pub(crate) struct Call {
    /// The commands, in order. Empty while they are held by the group of calls that is being proposed or forwarded.
    pub(crate) commands: Vec<Command>,
    /// The line of the fair queue in which the call waits to be proposed.
    pub(crate) line: Line,
    /// The number of commands, which stays valid while `commands` is empty.
    pub(crate) count: usize,
    /// The estimated encoded size of the commands.
    pub(crate) bytes: usize,
    /// The bytes that fair queueing charges for this call. For commands forwarded by a follower, which can contain the
    /// jobs of many tenants, this counts only the largest tenant.
    pub(crate) cost: usize,
    pub(crate) status: Arc<ProposalStatus>,
    pub(crate) reply: oneshot::Sender<CallResult>,
    /// The time at which the call started waiting on this node.
    pub(crate) since: Instant,
    /// The time at which the caller stops waiting.
    pub(crate) deadline: Instant,
    /// True if the call came from another node that regards this node as the leader. Such a call is never forwarded
    /// again.
    pub(crate) forwarded: bool,
    /// True if each command must be stored in one log entry, even if it is not atomic.
    pub(crate) whole: bool,
    /// Set once the leader has proposed a part of the commands.
    pub(crate) sliced: Option<Box<Sliced>>,
    /// The reserved capacity. A slice has none, because the rest of its call holds it.
    pub(crate) permit: Option<Permit>,
}

impl Call {
    /// Completes the call with `result`. It is not an error if the caller is gone.
    pub(crate) fn end(self, result: CallResult) {
        let result = match self.sliced {
            Some(sliced) => result.and_then(|last| sliced.join(last)),
            None => result,
        };
        let _gone = self.reply.send(result);
    }

    /// Fails the call with `NotDone` if it cannot have taken effect, and otherwise with `Unknown`.
    pub(crate) fn fail(self, reason: &str) {
        let reason = reason.to_owned();
        let error = if self.status.certain() {
            ProposeError::NotDone { reason }
        } else {
            ProposeError::Unknown { reason }
        };
        self.end(Err(error));
    }

    /// Fails a call whose deadline passed while it was waiting.
    pub(crate) fn expire(self) {
        let reason = if self.status.certain() {
            NOT_ACCEPTED
        } else {
            NOT_CONFIRMED
        };
        self.fail(reason);
    }

    /// Fails the call because the leader is not accepting new jobs.
    pub(crate) fn refuse(self, full: Full) {
        if self.status.certain() {
            self.end(Err(full.error()));
        } else {
            self.fail(&full.error().to_string());
        }
    }

    /// Returns true if the call adds new jobs.
    pub(crate) fn has_new_jobs(&self) -> bool {
        self.line != Line::Others
    }

    /// Returns the number of jobs in a waiting call, where a large job counts as several.
    pub(crate) fn weight(&self) -> usize {
        linger::items(&self.commands).max(self.bytes / BYTES_PER_JOB)
    }

    /// Returns whether a waiting call is a flood by itself.
    pub(crate) fn is_flood(&self, limit: usize) -> bool {
        self.sliced.is_some() || self.tenant_jobs() > limit
    }

    /// Returns the weight of a waiting call's new jobs. For forwarded commands, it estimates that of the largest tenant.
    pub(crate) fn tenant_jobs(&self) -> usize {
        if !self.has_new_jobs() {
            return 0;
        }
        self.weight() * self.cost / self.bytes.max(1)
    }

    /// Returns true if this call may go before an `earlier` one in the same queue. A small forwarded group overtakes a
    /// flood unless they have a tenant in common, so each tenant's jobs keep their order.
    pub(crate) fn may_overtake(&self, earlier: &Self, flood_jobs: Option<usize>) -> bool {
        let is_other_tenant = || {
            let tenants: HashSet<_> = new_jobs(&self.commands).map(|(tenant, _)| tenant).collect();
            !new_jobs(&earlier.commands).any(|(tenant, _)| tenants.contains(tenant))
        };
        self.forwarded
            && flood_jobs.is_some_and(|limit| earlier.is_flood(limit) && self.weight() <= limit)
            && is_other_tenant()
    }

    /// Returns true if the caller is no longer waiting.
    pub(crate) fn abandoned(&self) -> bool {
        self.reply.is_closed()
    }
}

/// Several calls whose commands are proposed or forwarded together. The group can be split into its calls again.
#[derive(Debug, Default)]
pub(crate) struct Group {
    pub(crate) calls: Vec<Call>,
    /// The commands of all calls in the group. While their log entry is in flight, they are held in `Proposed` instead.
    pub(crate) commands: Vec<Command>,
    /// The number of jobs, reports and other commands in the group.
    pub(crate) items: usize,
    /// The weight of the calls that count against the limit for floods.
    pub(crate) flooded: usize,
    /// The time at which the group was sent, if it measures the commit time without load.
    pub(crate) probe: Option<Instant>,
}

impl Group {
    pub(crate) fn push(&mut self, mut call: Call) {
        self.items += linger::items(&call.commands);
        self.commands.append(&mut call.commands);
        self.calls.push(call);
    }

    /// Returns true if the group adds new jobs. Checking the first call is enough, because a forwarded group never
    /// mixes calls that add jobs with other calls.
    pub(crate) fn has_new_jobs(&self) -> bool {
        self.calls.first().is_some_and(Call::has_new_jobs)
    }

    /// Splits the group into its original calls, each with its own commands.
    pub(crate) fn split(self) -> Vec<Call> {
        let Self {
            mut calls, commands, ..
        } = self;
        let mut commands = commands.into_iter();
        for call in &mut calls {
            call.commands = commands.by_ref().take(call.count).collect();
        }
        calls
    }

    /// Distributes the replies to the calls. If the number of replies is wrong, fails all calls and returns false.
    pub(crate) fn answer(self, replies: Vec<Reply>) -> bool {
        if replies.len() != self.calls.iter().map(|call| call.count).sum::<usize>() {
            for call in self.calls {
                call.fail("the leader returned an unexpected number of replies");
            }
            return false;
        }
        let mut replies = replies.into_iter();
        for call in self.calls {
            let own = replies.by_ref().take(call.count).collect();
            call.end(Ok(own));
        }
        true
    }
}

#[cfg(test)]
pub(crate) mod testing {
    use muster_core::{JobId, JobOptions, JobSpec, Payload};

    use super::*;
    use crate::proposer::Admission;

    /// Returns a command that enqueues a job with a payload of the given size.
    pub(crate) fn enqueue(tenant: &str, bytes: usize) -> Command {
        let spec = JobSpec {
            id: JobId(1),
            tenant: tenant.into(),
            queue: "q".into(),
            kind: "k".into(),
            schema_version: 1,
            payload: Payload {
                data: vec![0; bytes].into(),
                ..Payload::default()
            },
            priority: Default::default(),
            available_at: 0,
            idempotency_key: None,
            ordering: None,
            options: JobOptions::default().into(),
            metadata: Vec::new(),
            seed: 0,
            origin: Default::default(),
            history_searched: 0,
            start: Default::default(),
            extras: None,
        };
        Command::Enqueue(spec.into())
    }

    /// Returns a test call that waits in the given line of the fair queue, and the receiver of its result.
    pub(crate) fn call(line: Line, bytes: usize) -> (Call, oneshot::Receiver<CallResult>) {
        let (reply, response) = oneshot::channel();
        let command = match line {
            Line::Others => Command::Tick,
            Line::Jobs(_) => enqueue("default", 0),
        };
        let admission = Arc::new(Admission::new(10, 1 << 30));
        let call = Call {
            commands: vec![command],
            line,
            count: 1,
            bytes,
            cost: bytes,
            status: Arc::new(ProposalStatus::default()),
            reply,
            since: Instant::now(),
            deadline: Instant::now(),
            forwarded: false,
            whole: false,
            sliced: None,
            permit: admission.admit(1, bytes, line).ok(),
        };
        (call, response)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn status_is_certain_only_if_commands_had_no_effect() {
        let status = ProposalStatus::default();
        assert!(status.certain());
        assert!(status.hand_over());
        assert!(!status.withdraw(), "handed over: may take effect");
        status.take_back();
        assert!(status.certain());
        assert!(status.hand_over());
        status.mark_uncertain();
        assert!(status.hand_over(), "repeated");
        status.take_back();
        assert!(
            !status.certain(),
            "a repeat without effect does not undo the first doubt"
        );
        assert!(!status.withdraw());
    }

    #[test]
    fn withdrawn_call_is_not_handed_over() {
        let status = ProposalStatus::default();
        assert!(status.withdraw());
        assert!(!status.hand_over());
        assert!(status.certain());
    }
}
