//! One caller's commands while they await a reply.

use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::time::Duration;

use muster_core::{Command, Name, Reply};
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::error::{ProposeError, Waits};
use crate::proposer::Line;
use crate::proposer::admission::Permit;
use crate::resources::disk_space;
use crate::resources::memory;

pub(crate) type CallResult = Result<Vec<Reply>, ProposeError>;

/// The error of a call whose deadline passed before it was handed over.
pub(super) const NOT_ACCEPTED: &str = "no leader accepted the command before the deadline";
/// The error of a call whose deadline passed after it was handed over.
pub(super) const NOT_CONFIRMED: &str = "the deadline passed before the cluster confirmed the command";

/// Why new jobs are not taken.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Full {
    /// The disks of a majority are full.
    Disk,
    /// Live jobs take so many bytes of memory, of those that they may.
    Memory { used: u64, limit: u64 },
    /// So much waits already, of what may.
    Waiting { what: Waits, value: u64, limit: u64 },
    /// So much of one tenant waits already, of what may while others need room.
    Share { what: Waits, value: u64, limit: u64 },
    /// The first command waits longer than it may.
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

/// The commands that bring new jobs, each with the tenant whose jobs they are.
pub(crate) fn new_jobs(commands: &[Command]) -> impl Iterator<Item = (&Name, &Command)> {
    commands
        .iter()
        .filter_map(|command| command.new_jobs().first().map(|job| (&job.tenant, command)))
}

/// Whether commands bring new jobs.
pub(crate) fn brings_jobs(commands: &[Command]) -> bool {
    new_jobs(commands).next().is_some()
}

/// What the caller may conclude when its deadline passes. Shared between the caller and the proposer.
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

    /// The commands are about to leave this proposer. False: the caller has given up, they must not.
    pub(crate) fn hand_over(&self) -> bool {
        self.step(WAITING, HANDED_OVER) || self.0.load(Ordering::Acquire) != WITHDRAWN
    }

    /// They came back, certainly without effect. Earlier uncertainty stays.
    pub(crate) fn take_back(&self) {
        self.step(HANDED_OVER, WAITING);
    }

    /// Nobody knows what became of them.
    pub(crate) fn doubt(&self) {
        self.step(HANDED_OVER, UNCERTAIN);
    }

    /// The caller gives up. True: they certainly never take effect.
    pub(crate) fn withdraw(&self) -> bool {
        self.step(WAITING, WITHDRAWN)
    }

    /// True when nothing was handed over, or all of it came back.
    pub(crate) fn certain(&self) -> bool {
        matches!(self.0.load(Ordering::Acquire), WAITING | WITHDRAWN)
    }
}

/// Commands of one caller.
#[derive(Debug)]
pub(crate) struct Call {
    /// In order. Empty while they are part of an entry.
    pub(crate) commands: Vec<Command>,
    /// Where it waits.
    pub(crate) line: Line,
    /// Number of commands, also while they are part of an entry.
    pub(crate) count: usize,
    /// Estimated size.
    pub(crate) bytes: usize,
    /// What its line pays: the bytes of the tenant that brings most. A group that another node forwards has the jobs of many.
    pub(crate) cost: usize,
    pub(crate) fate: Arc<ProposalStatus>,
    pub(crate) reply: oneshot::Sender<CallResult>,
    /// When it began to wait here.
    pub(crate) since: Instant,
    /// Nobody waits beyond this.
    pub(crate) deadline: Instant,
    /// Came from another node, which took this one for the leader: never forwarded again.
    pub(crate) forwarded: bool,
    pub(crate) _permit: Permit,
}

impl Call {
    /// Ends the call; a caller that went away is not an error.
    pub(crate) fn end(self, result: CallResult) {
        let _gone = self.reply.send(result);
    }

    /// Ends the call without a reply, with what is certain about it.
    pub(crate) fn fail(self, reason: &str) {
        let reason = reason.to_owned();
        let error = if self.fate.certain() {
            ProposeError::NotDone { reason }
        } else {
            ProposeError::Unknown { reason }
        };
        self.end(Err(error));
    }

    /// Ends a call whose deadline has passed while it was waiting.
    pub(crate) fn expire(self) {
        let reason = if self.fate.certain() {
            NOT_ACCEPTED
        } else {
            NOT_CONFIRMED
        };
        self.fail(reason);
    }

    /// Ends the call because the leader takes no new jobs.
    pub(crate) fn refuse(self, full: Full) {
        if self.fate.certain() {
            self.end(Err(full.error()));
        } else {
            self.fail(&full.error().to_string());
        }
    }

    /// It brings new jobs.
    pub(crate) fn brings_jobs(&self) -> bool {
        self.line != Line::Others
    }

    /// True when nobody waits any more.
    pub(crate) fn abandoned(&self) -> bool {
        self.reply.is_closed()
    }
}

/// Commands of several calls that travel together, with what is needed to give them back.
#[derive(Debug, Default)]
pub(crate) struct Group {
    pub(crate) calls: Vec<Call>,
    /// Elsewhere while they are part of an entry.
    pub(crate) commands: Vec<Command>,
}

impl Group {
    pub(crate) fn push(&mut self, mut call: Call) {
        self.commands.append(&mut call.commands);
        self.calls.push(call);
    }

    /// It brings new jobs. Those that go to the leader bring either nothing else or none.
    pub(crate) fn brings_jobs(&self) -> bool {
        self.calls.first().is_some_and(Call::brings_jobs)
    }

    /// The calls with their commands, as they were.
    pub(crate) fn split(self) -> Vec<Call> {
        let Self { mut calls, commands } = self;
        let mut commands = commands.into_iter();
        for call in &mut calls {
            call.commands = commands.by_ref().take(call.count).collect();
        }
        calls
    }

    /// Hands each call its replies. False when their number is wrong.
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

    /// A new job with a payload of so many bytes.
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

    /// A call that waits in this line, and what its caller hears.
    pub(crate) fn call(line: Line, bytes: usize) -> (Call, oneshot::Receiver<CallResult>) {
        let (reply, answer) = oneshot::channel();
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
            fate: Arc::new(ProposalStatus::default()),
            reply,
            since: Instant::now(),
            deadline: Instant::now(),
            forwarded: false,
            _permit: admission.admit(1, bytes, line).expect("room"),
        };
        (call, answer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_caller_concludes_only_what_is_certain() {
        let fate = ProposalStatus::default();
        assert!(fate.certain());
        assert!(fate.hand_over());
        assert!(!fate.withdraw(), "handed over: may take effect");
        fate.take_back();
        assert!(fate.certain());
        assert!(fate.hand_over());
        fate.doubt();
        assert!(fate.hand_over(), "repeated");
        fate.take_back();
        assert!(!fate.certain(), "a repeat without effect does not undo the first doubt");
        assert!(!fate.withdraw());
    }

    #[test]
    fn a_withdrawn_call_is_not_handed_over() {
        let fate = ProposalStatus::default();
        assert!(fate.withdraw());
        assert!(!fate.hand_over());
        assert!(fate.certain());
    }
}
