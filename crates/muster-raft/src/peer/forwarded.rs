//! Handles commands that followers forward to the leader.

use std::collections::HashMap;
use std::sync::Arc;

use futures::StreamExt;
use futures::stream::BoxStream;
use muster_core::{Command, Name, NodeId};
use muster_failpoint::failpoint;
use muster_proto::peer as wire;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Duration, Instant};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};

use crate::error::{ProposeError, Waits};
use crate::peer::server::Running;
use crate::proposer::{Call, CallResult, Full, ProposalStatus, new_jobs};
use crate::status::leadership::CurrentLeader;

/// The capacity of the reply channel of one follower's stream of forwarded commands. A follower has fewer requests than
/// this in flight.
const DEPTH: usize = 64;
/// The longest time that a group of commands forwarded by a follower waits on the leader. The follower enforces the
/// callers' own deadlines.
const DEADLINE: Duration = Duration::from_mins(1);

/// Proposes each group of commands that a follower forwards on this stream, and returns the stream of replies, which
/// may be in any order.
pub(super) fn serve(
    running: Running,
    mut requests: Streaming<wire::ProposeRequest>,
    check: impl Fn(Option<wire::Header>) -> Result<(), Status> + Send + 'static,
) -> BoxStream<'static, Result<wire::ProposeReply, Status>> {
    let (replies, stream) = mpsc::channel(DEPTH);
    tokio::spawn(async move {
        loop {
            let request = tokio::select! {
                request = requests.message() => request,
                () = replies.closed() => return,
            };
            // An error means that the follower has closed or lost the stream, so there is no need to notify it.
            let Ok(Some(request)) = request else { return };
            let from = request.header.as_ref().map_or(0, |header| header.from);
            if let Err(status) = check(request.header) {
                let _gone = replies.send(Err(status)).await;
                return;
            }
            let id = request.id;
            failpoint!("peer.propose.received");
            match submit(&running, from, &request) {
                Ok(response) => {
                    let replies = replies.clone();
                    tokio::spawn(async move {
                        // A dropped call means that the proposer stopped while it held the forwarded commands.
                        let result = response.await.unwrap_or(Err(ProposeError::Stopped));
                        failpoint!("peer.propose.before_answer");
                        let _gone = replies.send(Ok(reply(id, result))).await;
                    });
                }
                Err(error) => {
                    if replies.send(Ok(reply(id, Err(error)))).await.is_err() {
                        return;
                    }
                }
            }
        }
    });
    ReceiverStream::new(stream).boxed()
}

fn submit(
    running: &Running,
    from: NodeId,
    request: &wire::ProposeRequest,
) -> Result<oneshot::Receiver<CallResult>, ProposeError> {
    let not_done = |reason: String| ProposeError::NotDone { reason };
    if !matches!(*running.lead.borrow(), CurrentLeader::Me { .. }) {
        return Err(not_done("this node is not the leader".to_owned()));
    }
    let batch = muster_store::codec::decode_batch(&request.batch).map_err(|err| not_done(err.to_string()))?;
    let bytes = batch.commands.iter().map(Command::encoded_bytes).sum();
    let line = running.admission.line_of_node(from, &batch.commands);
    let permit = running
        .admission
        .admit(batch.commands.len(), bytes, line)
        .map_err(Full::error)?;
    let (reply, response) = oneshot::channel();
    let call = Call {
        count: batch.commands.len(),
        cost: largest_tenant_bytes(&batch.commands),
        commands: batch.commands,
        line,
        bytes,
        status: Arc::new(ProposalStatus::default()),
        reply,
        since: Instant::now(),
        deadline: Instant::now() + DEADLINE,
        forwarded: true,
        whole: !request.divisible,
        sliced: None,
        permit: Some(permit),
    };
    running
        .calls
        .send(call)
        .map_err(|_| not_done("the node is shutting down".to_owned()))?;
    Ok(response)
}

/// Returns the largest number of bytes of new jobs that any one tenant has in `commands`. The leader's fair queue
/// charges a forwarded group this amount, so that small tenants do not pay for a large one, and the large one pays no
/// less for being forwarded with them.
fn largest_tenant_bytes(commands: &[Command]) -> usize {
    let mut tenants: HashMap<&Name, usize> = HashMap::new();
    for (tenant, command) in new_jobs(commands) {
        *tenants.entry(tenant).or_default() += command.encoded_bytes();
    }
    tenants.into_values().max().unwrap_or(0)
}

fn reply(id: u64, result: CallResult) -> wire::ProposeReply {
    use wire::ProposeOutcome as Outcome;
    let encoded = result.map(|replies| muster_store::codec::encode_replies(&replies));
    let millis = |time: &Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
    let (value, limit) = match &encoded {
        Err(ProposeError::Overloaded { value, limit, .. }) => (*value, *limit),
        Err(ProposeError::MemoryFull { used, limit, .. }) => (*used, *limit),
        Err(ProposeError::Late { waited, lag_max, .. }) => (millis(waited), millis(lag_max)),
        _ => (0, 0),
    };
    let in_bytes = matches!(encoded, Err(ProposeError::Overloaded { what: Waits::Bytes, .. }));
    let (outcome, replies) = match encoded {
        Ok(Ok(replies)) => (Outcome::Done, replies),
        Ok(Err(error)) => {
            tracing::error!(%error, "could not encode the replies");
            (Outcome::Unknown, Default::default())
        }
        Err(ProposeError::NotDone { .. } | ProposeError::ReadOnly) => (Outcome::NotLeader, Default::default()),
        Err(ProposeError::Overloaded { .. }) => (Outcome::Overloaded, Default::default()),
        Err(ProposeError::DiskFull { .. }) => (Outcome::DiskFull, Default::default()),
        Err(ProposeError::MemoryFull { .. }) => (Outcome::MemoryFull, Default::default()),
        Err(ProposeError::Late { .. }) => (Outcome::Late, Default::default()),
        Err(ProposeError::Unknown { .. } | ProposeError::Stopped) => (Outcome::Unknown, Default::default()),
    };
    wire::ProposeReply {
        id,
        outcome: outcome as i32,
        replies,
        limit,
        value,
        in_bytes,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::proposer::testing::enqueue;

    #[test]
    fn group_cost_is_bytes_of_largest_tenant() {
        let mut commands: Vec<_> = (0..10).map(|_| enqueue("greedy", 50_000)).collect();
        commands.extend((0..20).map(|quiet| enqueue(&format!("quiet-{quiet}"), 100)));
        commands.push(Command::Tick);
        let most = largest_tenant_bytes(&commands);
        assert!((500_000..505_000).contains(&most), "{most}");
        assert_eq!(largest_tenant_bytes(&[Command::Tick]), 0);
    }
}
