use futures::channel::mpsc::{UnboundedSender, unbounded};
use futures::stream::BoxStream;
use muster_proto::peer as wire;

use super::*;

const FOLLOWER: NodeId = 2;
const OTHER: NodeId = 3;

fn id(index: u64) -> wire::LogId {
    wire::LogId {
        index,
        ..Default::default()
    }
}

/// Returns a request that follows the entry before `entries`, or the entry at `commit` if it has no entries.
fn request(entries: &[u64], commit: u64) -> AppendRequest {
    let entry = |index: &u64| wire::Entry {
        id: Some(id(*index)),
        ..Default::default()
    };
    AppendRequest {
        previous: Some(id(entries.first().map_or(commit, |first| first - 1))),
        entries: entries.iter().map(entry).collect(),
        leader_commit: Some(id(commit)),
        ..Default::default()
    }
}

/// A test stream of append requests to [`FOLLOWER`], which the pacer may delay and merge.
struct Link {
    input: UnboundedSender<AppendRequest>,
    output: BoxStream<'static, AppendRequest>,
    pacer: Pacer,
}

impl Link {
    /// Creates a stream whose follower took `response_millis` to acknowledge its first entry.
    async fn new(may_delay: bool, response_millis: u64) -> Self {
        let (input, requests) = unbounded();
        let pacer = Pacer::new(FOLLOWER, Followers::default());
        let output = pacer.clone().pace(requests).boxed();
        let mut link = Self { input, output, pacer };
        assert!(!link.delays_entry().await);
        tokio::time::advance(Duration::from_millis(response_millis)).await;
        let matched = wire::append_reply::Matched { log_id: Some(id(5)) };
        let result = Some(Appended::Matched(matched));
        link.pacer.on_reply(&AppendReply { result, may_delay });
        link
    }

    fn other_responds_in(&self, millis: u64) {
        let sent_at = Instant::now() - Duration::from_millis(millis);
        self.pacer.followers.record(OTHER, sent_at);
    }

    fn send(&self, entries: &[u64], commit: u64) {
        self.input.unbounded_send(request(entries, commit)).unwrap();
    }

    /// Returns the entries and commit index of the next request, and whether it was delayed.
    async fn receive(&mut self) -> (Vec<u64>, u64, bool) {
        let start = Instant::now();
        let request = self.output.next().await.unwrap();
        let entries = request.entries.iter().map(|entry| entry.id.unwrap().index);
        let delayed = start.elapsed() >= DELAY;
        (entries.collect(), request.leader_commit.unwrap().index, delayed)
    }

    /// Sends an entry that cannot commit without this follower, and returns true if it was delayed.
    async fn delays_entry(&mut self) -> bool {
        self.send(&[5], 4);
        self.receive().await.2
    }
}

#[tokio::test(start_paused = true)]
async fn follower_with_clients_receives_every_request_immediately() {
    let mut link = Link::new(false, 3).await;
    link.other_responds_in(1);
    link.send(&[], 4);
    assert_eq!(link.receive().await, (vec![], 4, false));
    assert!(!link.delays_entry().await);
}

#[tokio::test(start_paused = true)]
async fn commit_index_travels_with_next_entry_or_after_delay() {
    let mut link = Link::new(true, 3).await;
    link.send(&[], 5);
    link.send(&[6], 5);
    assert_eq!(link.receive().await, (vec![6], 5, false));
    link.send(&[], 6);
    assert_eq!(link.receive().await, (vec![], 6, true));
}

#[tokio::test(start_paused = true)]
async fn last_request_is_sent_when_stream_ends() {
    let mut link = Link::new(true, 3).await;
    link.send(&[], 5);
    link.input.close_channel();
    assert_eq!(link.receive().await, (vec![], 5, false));
    assert_eq!(link.output.next().await, None);
}

#[tokio::test(start_paused = true)]
async fn slowest_follower_receives_merged_entries_while_others_commit_them() {
    let mut link = Link::new(true, 3).await;
    for first in [6, 9] {
        link.other_responds_in(1);
        link.send(&[first], first - 1);
        link.send(&[first + 1, first + 2], first + 1);
        let merged = vec![first, first + 1, first + 2];
        assert_eq!(link.receive().await, (merged, first + 1, true));
    }
}

#[tokio::test(start_paused = true)]
async fn entries_are_not_held_back_unless_another_follower_is_faster_and_fast() {
    for (own, other, delayed) in [(8, 1, true), (1, 8, false), (70, 12, false)] {
        let mut link = Link::new(true, own).await;
        link.other_responds_in(other);
        assert_eq!(link.delays_entry().await, delayed, "{own} ms against {other} ms");
    }
}

#[tokio::test(start_paused = true)]
async fn entries_are_not_held_back_while_other_follower_is_silent() {
    let mut link = Link::new(true, 3).await;
    link.other_responds_in(1);
    tokio::time::advance(DELAY).await;
    assert!(!link.delays_entry().await);
}

#[tokio::test(start_paused = true)]
async fn merging_pauses_for_longer_each_time_follower_is_needed_for_majority() {
    let mut link = Link::new(true, 3).await;
    let steps = [
        (Duration::ZERO, true),
        (DELAY, false),
        (BACKOFF, true),
        (BACKOFF, false),
        (BACKOFF, true),
    ];
    for (wait, delayed) in steps {
        tokio::time::advance(wait).await;
        link.other_responds_in(1);
        assert_eq!(link.delays_entry().await, delayed, "after {wait:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn follower_that_is_catching_up_is_not_delayed() {
    let mut link = Link::new(true, 3).await;
    link.other_responds_in(1);
    link.send(&[6], 900);
    assert_eq!(link.receive().await, (vec![6], 900, false));
}

#[tokio::test(start_paused = true)]
async fn only_a_continuation_is_merged_with_a_request_or_replaces_it() {
    let changes: [fn(&mut AppendRequest); 4] = [
        |next| next.previous = Some(id(5)),
        |next| next.previous = Some(wire::LogId { term: 2, ..id(6) }),
        |next| next.vote = Some(wire::Vote::default()),
        |next| next.leader_commit = Some(id(4)),
    ];
    for first in [request(&[6], 5), request(&[], 6)] {
        for change in changes {
            let mut next = request(&[7], 6);
            change(&mut next);
            let link = Link::new(true, 3).await;
            link.other_responds_in(1);
            let sent = [first.clone(), next];
            for request in &sent {
                link.input.unbounded_send(request.clone()).unwrap();
            }
            link.input.close_channel();
            assert_eq!(link.output.collect::<Vec<_>>().await, sent);
        }
    }
}
