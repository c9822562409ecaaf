//! Combines a group of calls into one log entry on the leader.

use std::time::Instant;

use bytes::Bytes;
use muster_core::{CommandBatch, MemoryBudget, Timestamp};
use muster_failpoint::failpoint;
use openraft::errors::ClientWriteError;
use openraft::raft::ClientWriteResult;
use tokio::sync::mpsc::UnboundedSender;

use crate::proposer::call::{Call, Group};
use crate::proposer::{Proposed, Signal};
use crate::types::{Callback, CommandBytes, OpenRaft, TypeConfig};

/// A proposed entry. Its calls either receive their replies or return to the proposer, even if Raft drops the entry
/// without a response.
struct InFlight {
    group: Option<Group>,
    data: Bytes,
    proposed: Proposed,
    signals: UnboundedSender<Signal>,
    begun: Instant,
}

impl InFlight {
    /// Takes the entry's group of calls, and restores their commands from the cache unless they have been applied.
    fn take(&mut self) -> Option<Group> {
        let mut group = self.group.take()?;
        if let Some(batch) = self.proposed.take(&self.data) {
            group.commands = batch.commands;
        }
        Some(group)
    }

    fn finish(mut self, result: ClientWriteResult<TypeConfig>) {
        let Some(group) = self.take() else { return };
        let signal = match result {
            Ok(response) => {
                metrics::histogram!("muster_proposal_seconds").record(self.begun.elapsed());
                failpoint!("proposal.committed.before_answer");
                let (items, probe) = (group.items, group.probe);
                group.answer(response.data.0);
                Signal::EntryApplied { items, probe }
            }
            Err(ClientWriteError::ForwardToLeader(_)) => Signal::EntryReturned {
                calls: into_unsent_calls(group),
            },
            Err(error) => {
                tracing::info!(%error, "a proposed entry was lost in a leadership change");
                Signal::EntryReturned {
                    calls: into_uncertain_calls(group),
                }
            }
        };
        // A closed channel means that the proposer has stopped. The calls are then dropped, which closes their reply
        // channels.
        let _ended = self.signals.send(signal);
    }
}

impl Drop for InFlight {
    fn drop(&mut self) {
        if let Some(group) = self.take() {
            let _ended = self.signals.send(Signal::EntryReturned {
                calls: into_uncertain_calls(group),
            });
        }
    }
}

pub(super) fn into_unsent_calls(group: Group) -> Vec<Call> {
    let calls = group.split();
    for call in &calls {
        call.status.take_back();
    }
    calls
}

pub(super) fn into_uncertain_calls(group: Group) -> Vec<Call> {
    if group.commands.is_empty() {
        // The state machine consumed the commands and then failed, so they cannot be retried.
        for call in group.calls {
            call.status.mark_uncertain();
            call.fail("the node failed while applying the commands");
        }
        return Vec::new();
    }
    let calls = group.split();
    for call in &calls {
        call.status.mark_uncertain();
    }
    calls
}

/// Proposes the commands of a group of calls as one log entry with timestamp `stamp`. Returns false if Raft has
/// stopped.
pub(super) async fn propose(
    raft: &OpenRaft,
    group: Group,
    stamp: Timestamp,
    memory: Option<MemoryBudget>,
    proposed: &Proposed,
    signals: &UnboundedSender<Signal>,
) -> bool {
    metrics::histogram!("muster_raft_proposal_batch_commands").record(group.commands.len() as f64);
    let mut group = group;
    let batch = CommandBatch {
        stamped_at: stamp,
        commands: std::mem::take(&mut group.commands),
        memory,
    };
    let encoded = muster_store::codec::encode_batch(&batch);
    let data = match encoded {
        Ok(data) => data,
        Err(error) => {
            group.commands = batch.commands;
            let calls = into_unsent_calls(group);
            for call in calls {
                call.fail(&format!("could not encode the command: {error}"));
            }
            let _ended = signals.send(Signal::EntryReturned { calls: Vec::new() });
            return true;
        }
    };
    proposed.lend(data.clone(), batch);
    let in_flight = InFlight {
        group: Some(group),
        data: data.clone(),
        proposed: proposed.clone(),
        signals: signals.clone(),
        begun: Instant::now(),
    };
    let responder = Callback::new(move |result| in_flight.finish(result));
    failpoint!("proposal.write.before");
    let taken = raft.client_write_ff(CommandBytes(data), Some(responder)).await;
    failpoint!("proposal.write.after");
    taken.is_ok()
}
