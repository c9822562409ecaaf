//! Delays and merges the append requests that no client is waiting for.
//!
//! A message costs both nodes several system calls and context switches, whatever its size. Two kinds of request can wait
//! while the follower reports that it has no local clients:
//!
//! - A request that only advances the commit index is dropped if another request follows within [`DELAY`].
//! - One follower, the *spare*, is normally not needed for a majority. It receives its entries in one request and one sync
//!   per [`DELAY`]. If an entry does not commit without it, it passes the role to the next follower, so the role ends up
//!   with a follower that is slow or down.
//!
//! Responses are never fabricated, and commitment still requires a sync on a majority.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use futures::stream::Fuse;
use futures::{FutureExt, Stream, StreamExt, stream};
use muster_core::NodeId;
use muster_proto::peer::AppendRequest;
use prost::Message;

/// The longest delay of a request. It is also the most that a stalled follower can add to the latency of an entry.
const DELAY: Duration = Duration::from_millis(10);
/// Larger requests are sent immediately, because merging them would save little.
const MERGED_BYTES_MAX: usize = 256 << 10;

/// The id of the spare follower, or 0. All replication streams of a node share it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Spare(Arc<AtomicU64>);

/// The pacing of one replication stream.
pub(super) struct Pacer<F> {
    pub(super) follower: NodeId,
    /// Whether the follower's last response allowed delays.
    pub(super) may_delay: Arc<AtomicBool>,
    pub(super) spare: Spare,
    /// Returns the current followers in ascending order.
    pub(super) followers: F,
}

impl<F: Fn() -> Vec<NodeId>> Pacer<F> {
    /// Returns the same entries and commit indexes as `requests`, in fewer requests.
    pub(super) fn pace<S>(self, requests: S) -> impl Stream<Item = AppendRequest>
    where
        S: Stream<Item = AppendRequest> + Unpin,
    {
        stream::unfold((self, requests.fuse()), |(pacer, mut requests)| async move {
            let request = pacer.next(&mut requests).await?;
            Some((request, (pacer, requests)))
        })
    }

    async fn next<S>(&self, requests: &mut Fuse<S>) -> Option<AppendRequest>
    where
        S: Stream<Item = AppendRequest> + Unpin,
    {
        let mut request = requests.next().await?;
        if !self.may_delay.load(Ordering::Relaxed) {
            return Some(request);
        }
        let deadline = tokio::time::Instant::now() + DELAY;
        while request.entries.is_empty() {
            match tokio::time::timeout_at(deadline, requests.next()).await {
                Ok(Some(next)) => request = next,
                Ok(None) | Err(_) => return Some(request),
            }
        }
        let last = request.entries.last().and_then(|entry| entry.id).map(|id| id.index);
        let is_committed = |request: &AppendRequest| request.leader_commit.map(|id| id.index) >= last;
        // A follower that is sent committed entries is catching up.
        if is_committed(&request) || !self.is_spare() || request.encoded_len() > MERGED_BYTES_MAX {
            return Some(request);
        }
        tokio::time::sleep(DELAY).await;
        // openraft builds a request when it is polled, so this one contains everything that happened meanwhile.
        if let Some(rest) = requests.next().now_or_never().flatten() {
            request.entries.extend(rest.entries);
            request.leader_commit = rest.leader_commit;
        }
        if !is_committed(&request) {
            self.pass_on_spare_role();
        }
        Some(request)
    }

    /// Whether this follower is the spare. It takes the role if no current follower has it.
    fn is_spare(&self) -> bool {
        let (followers, spare) = ((self.followers)(), self.spare.0.load(Ordering::Relaxed));
        if followers.len() < 2 {
            return false;
        }
        if followers.contains(&spare) {
            return spare == self.follower;
        }
        self.spare.0.store(self.follower, Ordering::Relaxed);
        true
    }

    fn pass_on_spare_role(&self) {
        let followers = (self.followers)();
        let next = followers.iter().find(|id| **id > self.follower).or(followers.first());
        self.spare.0.store(next.copied().unwrap_or_default(), Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use futures::channel::mpsc::{UnboundedSender, unbounded};
    use futures::stream::BoxStream;
    use muster_proto::peer as wire;
    use tokio::time::Instant;

    use super::*;

    /// A paced stream to follower 2.
    struct Link {
        input: UnboundedSender<AppendRequest>,
        output: BoxStream<'static, AppendRequest>,
        spare: Spare,
    }

    impl Link {
        fn new(may_delay: bool, spare: NodeId, followers: &'static [NodeId]) -> Self {
            let (input, requests) = unbounded();
            let spare = Spare(Arc::new(spare.into()));
            let pacer = Pacer {
                follower: 2,
                may_delay: Arc::new(may_delay.into()),
                spare: spare.clone(),
                followers: || followers.to_vec(),
            };
            let output = pacer.pace(requests).boxed();
            Self { input, output, spare }
        }

        fn send(&self, entries: &[u64], commit: u64) {
            let id = |index| {
                Some(wire::LogId {
                    index,
                    ..Default::default()
                })
            };
            let entry = |index: &u64| wire::Entry {
                id: id(*index),
                ..Default::default()
            };
            let request = AppendRequest {
                entries: entries.iter().map(entry).collect(),
                leader_commit: id(commit),
                ..Default::default()
            };
            self.input.unbounded_send(request).unwrap();
        }

        /// The entries and commit index of the next request, and whether it was delayed.
        async fn receive(&mut self) -> (Vec<u64>, u64, bool) {
            let start = Instant::now();
            let request = self.output.next().await.unwrap();
            let entries = request.entries.iter().map(|entry| entry.id.unwrap().index);
            let delayed = start.elapsed() >= DELAY;
            (entries.collect(), request.leader_commit.unwrap().index, delayed)
        }

        fn spare(&self) -> NodeId {
            self.spare.0.load(Ordering::Relaxed)
        }
    }

    #[tokio::test(start_paused = true)]
    async fn follower_with_clients_receives_every_request_immediately() {
        let mut link = Link::new(false, 2, &[2, 3]);
        link.send(&[], 4);
        link.send(&[5], 4);
        assert_eq!(link.receive().await, (vec![], 4, false));
        assert_eq!(link.receive().await, (vec![5], 4, false));
    }

    #[tokio::test(start_paused = true)]
    async fn commit_index_travels_with_next_entry_or_after_delay() {
        let mut link = Link::new(true, 3, &[2, 3]);
        link.send(&[], 4);
        link.send(&[5], 4);
        assert_eq!(link.receive().await, (vec![5], 4, false));
        link.send(&[], 5);
        assert_eq!(link.receive().await, (vec![], 5, true));
    }

    #[tokio::test(start_paused = true)]
    async fn last_request_is_sent_when_stream_ends() {
        let mut link = Link::new(true, 3, &[2, 3]);
        link.send(&[], 4);
        link.input.close_channel();
        assert_eq!(link.receive().await, (vec![], 4, false));
        assert_eq!(link.output.next().await, None);
    }

    #[tokio::test(start_paused = true)]
    async fn spare_receives_merged_entries_while_others_commit_them() {
        let mut link = Link::new(true, 0, &[2, 3]);
        link.send(&[5], 4);
        link.send(&[6, 7], 6);
        assert_eq!(link.receive().await, (vec![5, 6, 7], 6, true));
        assert_eq!(link.spare(), 2);
    }

    #[tokio::test(start_paused = true)]
    async fn spare_passes_role_on_when_entry_does_not_commit_without_it() {
        for (followers, next) in [(&[2, 3], 3), (&[1, 2], 1)] {
            let mut link = Link::new(true, 2, followers);
            link.send(&[5], 4);
            assert_eq!(link.receive().await, (vec![5], 4, true));
            assert_eq!(link.spare(), next);
            link.send(&[6], 5);
            assert_eq!(link.receive().await, (vec![6], 5, false));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn only_follower_and_lagging_follower_are_not_delayed() {
        let mut only = Link::new(true, 2, &[2]);
        only.send(&[5], 4);
        assert_eq!(only.receive().await, (vec![5], 4, false));
        let mut lagging = Link::new(true, 2, &[2, 3]);
        lagging.send(&[5], 900);
        assert_eq!(lagging.receive().await, (vec![5], 900, false));
    }
}
