//! The interface through which callers submit commands to the proposer.

use std::sync::Arc;

use muster_core::{Command, Reply};
use tokio::sync::mpsc::UnboundedSender;
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::error::ProposeError;
use crate::options::RaftOptions;
use crate::proposer::admission::Permit;
use crate::proposer::call::{NOT_ACCEPTED, NOT_CONFIRMED};
use crate::proposer::{Admission, Call, CallResult, Line, ProposalStatus};

/// Sends calls to the proposer and waits for their results. It can be used on any runtime and is cheap to clone.
#[derive(Clone)]
pub(crate) struct Submitter {
    pub(crate) calls: UnboundedSender<Call>,
    pub(crate) admission: Arc<Admission>,
    pub(crate) is_read_only: bool,
    commands_max: usize,
    entry_bytes: usize,
    command_bytes_max: usize,
}

/// The commands of one call, with the capacity reserved for them in the proposal queue.
struct Admitted {
    commands: Vec<Command>,
    bytes: usize,
    line: Line,
    permit: Permit,
}

/// A call that has been sent to the proposer and awaits its result.
struct Pending {
    status: Arc<ProposalStatus>,
    answer: oneshot::Receiver<CallResult>,
}

impl Submitter {
    pub(crate) fn new(options: &RaftOptions, cluster: u128, calls: UnboundedSender<Call>) -> Self {
        Self {
            calls,
            admission: Arc::new(Admission::new(options.waiting_commands_max, options.waiting_bytes_max)),
            is_read_only: crate::is_read_only(cluster),
            commands_max: options.entry_commands_max,
            entry_bytes: options.entry_bytes,
            command_bytes_max: options.command_bytes_max,
        }
    }

    /// Proposes all commands and waits for all replies.
    pub(crate) async fn submit(&self, commands: Vec<Command>, deadline: Instant) -> CallResult {
        if commands.is_empty() {
            return Ok(Vec::new());
        }
        let parts = self.divide(commands)?;
        // Reserve capacity for all parts before sending any, so that an overload error means that no command was
        // proposed.
        let admitted = parts.into_iter().map(|(commands, bytes)| self.admit(commands, bytes));
        let admitted: Vec<Admitted> = admitted.collect::<Result<_, _>>()?;
        let pending = admitted.into_iter().map(|part| self.send(part, false, deadline));
        let mut pending: Vec<Pending> = pending.collect::<Result<_, _>>()?;
        if let [_] = pending.as_slice() {
            let Some(only) = pending.pop() else {
                return Err(ProposeError::Stopped);
            };
            return only.wait(deadline).await;
        }
        combine(futures::future::join_all(pending.into_iter().map(|call| call.wait(deadline))).await)
    }

    /// Proposes independent commands and returns a result for each.
    pub(crate) async fn submit_each(
        &self,
        commands: Vec<Command>,
        whole: bool,
        deadline: Instant,
    ) -> Vec<Result<Reply, ProposeError>> {
        let admit = |command| {
            let bytes = self.size_of(&command)?;
            self.admit(vec![command], bytes)
        };
        let admitted: Vec<_> = commands.into_iter().map(admit).collect();
        // Send all calls without yielding, so that they can share one entry.
        let pending = admitted.into_iter().map(|call| self.send(call?, whole, deadline));
        let pending: Vec<_> = pending.collect();
        let replies = pending
            .into_iter()
            .map(async |call| call?.wait(deadline).await?.pop().ok_or(ProposeError::Stopped));
        futures::future::join_all(replies).await
    }

    fn admit(&self, commands: Vec<Command>, bytes: usize) -> Result<Admitted, ProposeError> {
        if self.is_read_only {
            return Err(ProposeError::ReadOnly);
        }
        let line = self.admission.line_of(&commands);
        let permit = self.admission.admit(commands.len(), bytes, line).map_err(|full| {
            metrics::counter!("muster_proposals_overloaded_total").increment(1);
            full.error()
        })?;
        Ok(Admitted {
            commands,
            bytes,
            line,
            permit,
        })
    }

    fn send(&self, admitted: Admitted, whole: bool, deadline: Instant) -> Result<Pending, ProposeError> {
        let (reply, answer) = oneshot::channel();
        let status = Arc::new(ProposalStatus::default());
        let call = Call {
            count: admitted.commands.len(),
            commands: admitted.commands,
            line: admitted.line,
            bytes: admitted.bytes,
            cost: admitted.bytes,
            status: status.clone(),
            reply,
            since: Instant::now(),
            deadline,
            forwarded: false,
            whole,
            sliced: None,
            permit: Some(admitted.permit),
        };
        self.calls.send(call).map_err(|_| ProposeError::Stopped)?;
        Ok(Pending { status, answer })
    }

    /// Returns the command's estimated size, or an error if it exceeds the limit.
    fn size_of(&self, command: &Command) -> Result<usize, ProposeError> {
        let bytes = command.encoded_bytes();
        if bytes > self.command_bytes_max {
            return Err(ProposeError::NotDone {
                reason: format!(
                    "the command is {bytes} bytes long; the limit is {} bytes",
                    self.command_bytes_max
                ),
            });
        }
        Ok(bytes)
    }

    /// Splits the commands into parts that each fit into one log entry, and returns the parts with their sizes in
    /// bytes.
    fn divide(&self, commands: Vec<Command>) -> Result<Vec<(Vec<Command>, usize)>, ProposeError> {
        let mut parts: Vec<(Vec<Command>, usize)> = Vec::with_capacity(1);
        for command in commands {
            let bytes = self.size_of(&command)?;
            match parts.last_mut() {
                Some((part, size)) if part.len() < self.commands_max && *size + bytes <= self.entry_bytes => {
                    part.push(command);
                    *size += bytes;
                }
                _ => parts.push((vec![command], bytes)),
            }
        }
        Ok(parts)
    }
}

impl Pending {
    async fn wait(mut self, deadline: Instant) -> CallResult {
        match tokio::time::timeout_at(deadline, &mut self.answer).await {
            Ok(answer) => answer.unwrap_or(Err(ProposeError::Stopped)),
            Err(_) if self.status.withdraw() => Err(ProposeError::NotDone {
                reason: NOT_ACCEPTED.to_owned(),
            }),
            // The reply may have arrived just as the deadline passed.
            Err(_) => self.answer.try_recv().unwrap_or(Err(ProposeError::Unknown {
                reason: NOT_CONFIRMED.to_owned(),
            })),
        }
    }
}

/// Combines the results of a call that was split across several log entries. An error guarantees that there was no
/// effect only if that is true of every part.
fn combine(results: Vec<CallResult>) -> Result<Vec<Reply>, ProposeError> {
    let none_done = results.iter().all(|result| {
        matches!(
            result,
            Err(ProposeError::NotDone { .. }
                | ProposeError::Overloaded { .. }
                | ProposeError::DiskFull { .. }
                | ProposeError::MemoryFull { .. }
                | ProposeError::Late { .. })
        )
    });
    let mut replies = Vec::new();
    for result in results {
        match result {
            Ok(mut some) => replies.append(&mut some),
            Err(error) if none_done || error == ProposeError::Stopped => return Err(error),
            Err(error) => {
                return Err(ProposeError::Unknown {
                    reason: format!("only some of the commands may have been applied: {error}"),
                });
            }
        }
    }
    Ok(replies)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::sync::mpsc;

    use super::*;

    fn submitter(change: impl FnOnce(&mut RaftOptions)) -> (Submitter, mpsc::UnboundedReceiver<Call>) {
        let mut options = RaftOptions::new(1, Vec::new());
        change(&mut options);
        let (calls, received) = mpsc::unbounded_channel();
        (Submitter::new(&options, 1, calls), received)
    }

    #[tokio::test(start_paused = true)]
    async fn timeout_is_not_done_before_hand_over_and_unknown_after() {
        let (submitter, mut calls) = submitter(|_| ());
        let soon = || Instant::now() + Duration::from_millis(20);
        let untouched = submitter.submit(vec![Command::Tick], soon()).await;
        assert!(matches!(untouched, Err(ProposeError::NotDone { .. })), "{untouched:?}");
        drop(calls.recv().await);
        let (handed_over, ()) = tokio::join!(submitter.submit(vec![Command::Tick], soon()), async {
            let call = calls.recv().await.filter(|call| call.status.hand_over());
            tokio::time::sleep_until(soon() + Duration::from_millis(20)).await;
            drop(call);
        });
        assert!(
            matches!(handed_over, Err(ProposeError::Unknown { .. })),
            "{handed_over:?}"
        );
    }

    #[tokio::test]
    async fn overload_rejects_all_parts_of_call() {
        let (submitter, mut calls) = submitter(|options| {
            options.entry_commands_max = 2;
            options.waiting_commands_max = 3;
        });
        let refused = submitter
            .submit(vec![Command::Tick; 4], Instant::now() + Duration::from_secs(1))
            .await;
        assert!(matches!(refused, Err(ProposeError::Overloaded { .. })), "{refused:?}");
        assert!(calls.try_recv().is_err(), "nothing was sent");
    }

    #[tokio::test]
    async fn independent_commands_succeed_or_fail_separately() {
        let (submitter, mut calls) = submitter(|options| options.waiting_commands_max = 3);
        let commands = vec![Command::Tick; 5];
        let (results, ()) = tokio::join!(
            submitter.submit_each(commands, false, Instant::now() + Duration::from_secs(5)),
            async {
                let first = calls.recv().await.expect("three were sent");
                first.fail("a reason");
                while let Ok(call) = calls.try_recv() {
                    call.end(Ok(vec![Reply::Done]));
                }
            }
        );
        assert!(matches!(results[0], Err(ProposeError::NotDone { .. })), "{results:?}");
        assert_eq!(results[1..3], [Ok(Reply::Done), Ok(Reply::Done)]);
        let refused = |result: &_| matches!(result, Err(ProposeError::Overloaded { .. }));
        assert!(results.len() == 5 && results[3..].iter().all(refused), "{results:?}");
    }

    #[tokio::test]
    async fn large_call_is_split_and_replies_are_combined() {
        let (submitter, mut calls) = submitter(|options| options.entry_commands_max = 2);
        let (replies, sizes) = tokio::join!(
            submitter.submit(vec![Command::Tick; 5], Instant::now() + Duration::from_secs(5)),
            async {
                let mut sizes = Vec::new();
                for _ in 0..3 {
                    let Some(call) = calls.recv().await else { break };
                    sizes.push(call.count);
                    let replies = vec![Reply::Done; call.count];
                    call.end(Ok(replies));
                }
                sizes
            }
        );
        assert_eq!(sizes, [2, 2, 1]);
        assert_eq!(replies, Ok(vec![Reply::Done; 5]));
    }
}
