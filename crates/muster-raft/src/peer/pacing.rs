//! Delays and merges the append requests that no client is waiting for.
//!
//! A message costs both nodes several system calls and context switches, whatever its size. Two kinds of request can wait
//! while the follower reports that it has no local clients:
//!
//! - A request that only advances the commit index is dropped if another request follows within [`DELAY`].
//! - The slowest follower is normally not needed for a majority. While another follower is responding quickly, the slowest
//!   one receives its entries in one request, and syncs once, per [`DELAY`].
//!
//! Responses are never fabricated, and commitment still requires a sync on a majority.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use futures::stream::Peekable;
use futures::{FutureExt, Stream, StreamExt, stream};
use muster_core::{LogIndex, NodeId};
use muster_proto::peer::append_reply::Result as Appended;
use muster_proto::peer::{AppendReply, AppendRequest};
use parking_lot::Mutex;
use prost::Message;
use tokio::time::Instant;

/// How long an update of the commit index waits for an entry to carry it, and how long entries for a slow follower wait
/// to be merged into one request. The latter is also the most that a stalled follower can add to the latency of an
/// entry.
const DELAY: Duration = Duration::from_millis(10);
/// How long the leader stops delaying entries for a slow follower after a delayed entry failed to commit without that
/// follower.
const BACKOFF: Duration = Duration::from_millis(250);
/// The longest pause in delaying entries for a slow follower. The pause doubles up to this limit while commits need
/// that follower, as when two of five nodes are down.
const BACKOFF_MAX: Duration = Duration::from_secs(16);
/// Append requests larger than this are sent immediately, because merging them with later ones would save little.
const MERGED_BYTES_MAX: usize = 256 << 10;

/// The response times of the followers, shared by all replication streams of a node.
#[derive(Clone, Debug, Default)]
pub(crate) struct Followers(Arc<Mutex<FollowerTimes>>);

#[derive(Debug, Default)]
struct FollowerTimes {
    by_node: BTreeMap<NodeId, ResponseTime>,
    /// No follower's entries are delayed before this time, so at most one follower waits at once.
    next_hold: Option<Instant>,
    /// The length of the last pause in delaying entries, or zero if the last delay held up no commit.
    backoff: Duration,
}

#[derive(Clone, Copy, Debug)]
struct ResponseTime {
    /// A moving average of the time from sending an entry to its acknowledgement.
    mean: Duration,
    measured_at: Instant,
}

impl Followers {
    fn record(&self, follower: NodeId, sent_at: Instant) {
        let measured_at = Instant::now();
        let sample = measured_at - sent_at;
        let by_node = &mut self.0.lock().by_node;
        let mean = by_node.get(&follower).map_or(sample, |old| (old.mean * 7 + sample) / 8);
        by_node.insert(follower, ResponseTime { mean, measured_at });
    }

    /// Returns the time until which entries may be held back from `follower`, if it is the slowest and another follower
    /// is fast.
    fn begin_hold(&self, follower: NodeId) -> Option<Instant> {
        let (mut times, now) = (self.0.lock(), Instant::now());
        let own = times.by_node.get(&follower)?.mean;
        let responding = times.by_node.iter().filter(|(_, time)| now - time.measured_at < DELAY);
        let others = responding.filter(|(node, _)| **node != follower);
        let slowest_other = others.map(|(_, time)| time.mean).max()?;
        if slowest_other > own || slowest_other >= DELAY || times.next_hold.is_some_and(|next| now < next) {
            return None;
        }
        times.next_hold = Some(now + DELAY);
        times.next_hold
    }

    fn end_hold(&self, has_committed: bool) {
        let mut times = self.0.lock();
        if has_committed {
            times.backoff = Duration::ZERO;
        } else {
            times.backoff = (times.backoff * 2).clamp(BACKOFF, BACKOFF_MAX);
            times.next_hold = Some(Instant::now() + times.backoff);
        }
    }
}

/// Delays and merges the append requests of one follower's replication stream when no client is waiting for them.
/// Clones share their state.
#[derive(Clone)]
pub(super) struct Pacer {
    follower: NodeId,
    followers: Followers,
    state: Arc<Mutex<StreamState>>,
}

#[derive(Default)]
struct StreamState {
    /// Whether the follower's last response allowed append requests to be delayed, which it does while it has no local
    /// clients.
    may_delay: bool,
    /// The entry whose response time is being measured, and when it was sent.
    timed: Option<(LogIndex, Instant)>,
}

fn last_index(request: &AppendRequest) -> Option<LogIndex> {
    Some(request.entries.last()?.id?.index)
}

fn commit_index(request: &AppendRequest) -> Option<LogIndex> {
    Some(request.leader_commit?.index)
}

/// Takes the next request if it continues `request`: it has the same vote, starts where `request` ends, and does not
/// lower the commit index. The follower checks only the vote and the previous entry of a merged request, so merging any
/// other request could corrupt its log.
async fn continuation<S>(request: &AppendRequest, requests: &mut Peekable<S>) -> Option<AppendRequest>
where
    S: Stream<Item = AppendRequest> + Unpin,
{
    let end = request.entries.last().map_or(request.previous, |entry| entry.id);
    let continues = |next: &AppendRequest| {
        next.vote == request.vote && next.previous == end && commit_index(next) >= commit_index(request)
    };
    Pin::new(requests).next_if(continues).await
}

impl Pacer {
    pub(super) fn new(follower: NodeId, followers: Followers) -> Self {
        Self {
            follower,
            followers,
            state: Arc::default(),
        }
    }

    /// Returns the same entries and final commit index as `requests`, in fewer requests.
    pub(super) fn pace<S>(self, requests: S) -> impl Stream<Item = AppendRequest>
    where
        S: Stream<Item = AppendRequest> + Unpin,
    {
        stream::unfold((self, requests.peekable()), |(pacer, mut requests)| async move {
            let request = pacer.next(&mut requests).await?;
            if let Some(index) = last_index(&request) {
                pacer.state.lock().timed.get_or_insert_with(|| (index, Instant::now()));
            }
            Some((request, (pacer, requests)))
        })
    }

    pub(super) fn on_reply(&self, reply: &AppendReply) {
        let mut state = self.state.lock();
        state.may_delay = reply.may_delay;
        if let Some(Appended::Matched(matched)) = &reply.result
            && let Some(matched) = matched.log_id
            && let Some((_, sent_at)) = state.timed.take_if(|(index, _)| *index <= matched.index)
        {
            self.followers.record(self.follower, sent_at);
        }
    }

    async fn next<S>(&self, requests: &mut Peekable<S>) -> Option<AppendRequest>
    where
        S: Stream<Item = AppendRequest> + Unpin,
    {
        let mut request = requests.next().await?;
        if !self.state.lock().may_delay {
            return Some(request);
        }
        let deadline = Instant::now() + DELAY;
        while request.entries.is_empty() {
            match tokio::time::timeout_at(deadline, continuation(&request, requests)).await {
                Ok(Some(next)) => request = next,
                Ok(None) | Err(_) => return Some(request),
            }
        }
        let last = last_index(&request);
        let is_committed = |request: &AppendRequest| commit_index(request) >= last;
        // A follower that is sent committed entries is catching up.
        if is_committed(&request) || request.encoded_len() > MERGED_BYTES_MAX {
            return Some(request);
        }
        if let Some(until) = self.followers.begin_hold(self.follower) {
            tokio::time::sleep_until(until).await;
            // openraft builds a request when it is polled, so one request covers the entries that were appended meanwhile.
            if let Some(rest) = continuation(&request, requests).now_or_never().flatten() {
                request.entries.extend(rest.entries);
                request.leader_commit = rest.leader_commit;
            }
            self.followers.end_hold(is_committed(&request));
        }
        Some(request)
    }
}
