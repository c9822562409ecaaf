//! The fair queue of calls waiting to be proposed.
//!
//! It applies start-time fair queueing (Goyal, Vin and Cheng, 1996) to bytes: first between new jobs and all other
//! commands, and then between tenants. A tenant with many callers therefore delays neither other tenants nor reports
//! and cancellations. See `docs/internals/adr/027-overload.md`.

use std::collections::{BTreeSet, HashMap, VecDeque};

use tokio::time::Instant;

use super::call::Call;
use crate::resources::shares::Shareholder;

/// One of the queues in which calls wait to be proposed. Fair queueing shares the log between these queues.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Line {
    /// Calls that add no new jobs. They finish existing jobs or are rare.
    Others,
    /// Calls that add new jobs for one tenant, or that one node forwarded.
    Jobs(Shareholder),
}

/// The virtual time of start-time fair queueing, in bytes, for a set of call queues that compete for the log.
#[derive(Default)]
struct VirtualClock {
    /// The current virtual time, which is the start tag of the call that was served last.
    now: u64,
    /// The highest finish tag (start tag plus cost) of any call served.
    max_finish_tag: u64,
}

impl VirtualClock {
    /// Advances virtual time for a served call with start tag `tag`, and returns the start tag of the next call in its
    /// queue.
    fn serve(&mut self, tag: u64, cost: u64) -> u64 {
        self.now = tag;
        self.max_finish_tag = self.max_finish_tag.max(tag + cost);
        tag + cost
    }

    /// Returns the start tag for a queue that was idle and now has a call. The tag is at least the virtual time, so a
    /// queue gains no advantage from being idle.
    fn join(&self, tag: u64) -> u64 {
        tag.max(self.now)
    }

    /// Advances virtual time when all queues are empty, so that past service does not count against later calls.
    fn on_idle(&mut self) {
        self.now = self.max_finish_tag;
    }
}

/// One queue of calls waiting to be proposed, in order, with its start tag for fair queueing.
#[derive(Default)]
struct Queue {
    calls: VecDeque<Call>,
    tag: u64,
    /// The sum of the calls' [`Call::tenant_jobs`].
    jobs: usize,
}

/// An emptied queue of calls, or map of such queues, keeps its allocation only if it has capacity for at most this many
/// elements.
const RETAINED_CAPACITY: usize = 64;

impl Queue {
    fn pop(&mut self) -> Option<Call> {
        let call = self.calls.pop_front();
        self.jobs -= call.as_ref().map_or(0, Call::tenant_jobs);
        if self.calls.is_empty() && self.calls.capacity() > RETAINED_CAPACITY {
            self.calls = VecDeque::new();
        }
        call
    }
}

/// All calls waiting to be proposed on this node, in a fair queue across tenants and between new jobs and other
/// commands.
#[derive(Default)]
pub(super) struct Waiting {
    others: Queue,
    /// The queues of calls that add new jobs, per tenant or forwarding node. An empty queue is retained while its start
    /// tag is ahead of virtual time.
    lines: HashMap<Shareholder, Queue, foldhash::fast::RandomState>,
    /// The tenants and forwarding nodes that have new jobs waiting, ordered by start tag. The first is served next.
    by_tag: BTreeSet<(u64, Shareholder)>,
    /// The fair-queueing start tag shared by all calls that add new jobs. It is compared with the tag of `others` to
    /// select which category is served next.
    jobs_tag: u64,
    /// The virtual time for scheduling between the two categories of calls: `others` and new jobs.
    categories: VirtualClock,
    /// The virtual time for scheduling new jobs fairly among tenants and forwarding nodes.
    tenants: VirtualClock,
    commands: usize,
}

impl Waiting {
    pub(super) fn is_empty(&self) -> bool {
        self.others.calls.is_empty() && self.by_tag.is_empty()
    }

    /// Returns the total number of waiting commands.
    pub(super) fn commands(&self) -> usize {
        self.commands
    }

    #[cfg(test)]
    fn push(&mut self, call: Call) {
        self.push_before_floods(call, None);
    }

    /// Adds a call to its queue, before the floods that it [may overtake](Call::may_overtake).
    pub(super) fn push_before_floods(&mut self, call: Call, flood_jobs: Option<usize>) {
        self.commands += call.count;
        let calls = self.join(&call);
        let position = calls
            .iter()
            .rposition(|earlier| !call.may_overtake(earlier, flood_jobs));
        calls.insert(position.map_or(0, |position| position + 1), call);
    }

    /// Returns a call to the front of its queue, and refunds the fair-queueing cost that was charged when it was
    /// popped.
    pub(super) fn put_back(&mut self, call: Call) {
        self.commands += call.count;
        let (line, bytes, cost) = (call.line, call.bytes, call.cost);
        self.join(&call).push_front(call);
        self.refund(line, bytes, cost);
    }

    /// Returns the queue to which `call` is about to be added. If the queue was idle, its start tag first
    /// catches up with virtual time.
    fn join(&mut self, call: &Call) -> &mut VecDeque<Call> {
        let Line::Jobs(holder) = call.line else {
            if self.others.calls.is_empty() {
                self.others.tag = self.categories.join(self.others.tag);
            }
            return &mut self.others.calls;
        };
        if self.by_tag.is_empty() {
            self.jobs_tag = self.categories.join(self.jobs_tag);
        }
        let line = self.lines.entry(holder).or_default();
        if line.calls.is_empty() {
            line.tag = self.tenants.join(line.tag);
            self.by_tag.insert((line.tag, holder));
        }
        line.jobs += call.tenant_jobs();
        &mut line.calls
    }

    /// Returns whether the next call adds new jobs, or `None` if no call is waiting.
    pub(super) fn next_has_new_jobs(&self) -> Option<bool> {
        match (self.others.calls.is_empty(), self.by_tag.is_empty()) {
            (true, true) => None,
            (false, false) => Some(self.jobs_tag < self.others.tag),
            (no_others, _) => Some(no_others),
        }
    }

    /// Returns the next call that adds new jobs or, if `jobs` is false, the next other call.
    pub(super) fn peek(&self, jobs: bool) -> Option<&Call> {
        if !jobs {
            return self.others.calls.front();
        }
        let (_, holder) = self.by_tag.first()?;
        self.lines.get(holder)?.calls.front()
    }

    /// Returns the number of jobs that are waiting in the queue of the next call that adds new jobs.
    pub(super) fn next_line_jobs(&self) -> usize {
        let line = self.by_tag.first().and_then(|(_, holder)| self.lines.get(holder));
        line.map_or(0, |line| line.jobs)
    }

    /// Removes the call that [`Self::peek`] returns, and charges its cost to its queue's fair share.
    pub(super) fn pop(&mut self, jobs: bool) -> Option<Call> {
        let call = if jobs {
            let (tag, holder) = self.by_tag.pop_first()?;
            let line = self.lines.get_mut(&holder)?;
            let call = line.pop()?;
            line.tag = self.tenants.serve(tag, call.cost as u64);
            if !line.calls.is_empty() {
                self.by_tag.insert((line.tag, holder));
            }
            self.jobs_tag = self.categories.serve(self.jobs_tag, call.bytes as u64);
            call
        } else {
            let call = self.others.pop()?;
            self.others.tag = self.categories.serve(self.others.tag, call.bytes as u64);
            call
        };
        self.commands -= call.count;
        self.settle();
        Some(call)
    }

    /// Cuts a slice from the next call that adds new jobs, and charges only the slice. The call stays first in its queue.
    pub(super) fn pop_slice(&mut self, weight: usize) -> Option<Call> {
        let &(tag, holder) = self.by_tag.first()?;
        let line = self.lines.get_mut(&holder)?;
        let call = line.calls.front_mut()?;
        let (count, jobs) = (call.count, call.tenant_jobs());
        let slice = call.cut_slice(weight)?;
        self.commands -= count - call.count;
        line.jobs = line.jobs - jobs + call.tenant_jobs();
        line.tag = self.tenants.serve(tag, slice.cost as u64);
        self.by_tag.pop_first();
        self.by_tag.insert((line.tag, holder));
        self.jobs_tag = self.categories.serve(self.jobs_tag, slice.bytes as u64);
        Some(slice)
    }

    /// Refunds the fair-queueing cost of a call that was popped but discarded, because its caller was no longer
    /// waiting.
    pub(super) fn refund_discarded(&mut self, call: &Call) {
        self.refund(call.line, call.bytes, call.cost);
    }

    fn refund(&mut self, line: Line, bytes: usize, cost: usize) {
        let Line::Jobs(holder) = line else {
            self.others.tag = self.others.tag.saturating_sub(bytes as u64);
            return;
        };
        self.jobs_tag = self.jobs_tag.saturating_sub(bytes as u64);
        let Some(line) = self.lines.get_mut(&holder) else {
            return;
        };
        let waits = self.by_tag.remove(&(line.tag, holder));
        line.tag = line.tag.saturating_sub(cost as u64);
        if waits {
            self.by_tag.insert((line.tag, holder));
        }
    }

    /// Frees the empty per-tenant and per-node queues whose start tag is not ahead of virtual time, because they are
    /// equivalent to new queues.
    pub(super) fn forget(&mut self) {
        let now = self.tenants.now;
        self.lines.retain(|_, line| !line.calls.is_empty() || line.tag > now);
    }

    fn settle(&mut self) {
        if !self.by_tag.is_empty() {
            return;
        }
        self.tenants.on_idle();
        if self.lines.capacity() > RETAINED_CAPACITY {
            self.lines = HashMap::default();
        }
        self.lines.clear();
        if self.others.calls.is_empty() {
            self.categories.on_idle();
        }
    }

    /// Returns the time since which the first call in the queue of `call` has been waiting, not counting the floods that
    /// `call` may overtake.
    pub(super) fn since(&self, call: &Call, flood_jobs: Option<usize>) -> Option<Instant> {
        let line = match call.line {
            Line::Others => &self.others,
            Line::Jobs(holder) => self.lines.get(&holder)?,
        };
        let first = line
            .calls
            .iter()
            .find(|earlier| !call.may_overtake(earlier, flood_jobs));
        first.map(|first| first.since)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Call> {
        let lines = self.by_tag.iter().filter_map(|(_, holder)| self.lines.get(holder));
        self.others.calls.iter().chain(lines.flat_map(|line| &line.calls))
    }

    /// Removes and returns the calls for which `should_remove` is true. The other calls keep their order.
    pub(super) fn take_out(&mut self, mut should_remove: impl FnMut(&Call) -> bool) -> Vec<Call> {
        let mut taken = Vec::new();
        let mut sift = |line: &mut Queue| {
            for call in std::mem::take(&mut line.calls) {
                if should_remove(&call) {
                    line.jobs -= call.tenant_jobs();
                    taken.push(call);
                } else {
                    line.calls.push_back(call);
                }
            }
            !line.calls.is_empty()
        };
        sift(&mut self.others);
        self.by_tag
            .retain(|(_, holder)| self.lines.get_mut(holder).is_some_and(&mut sift));
        self.commands -= taken.iter().map(|call| call.count).sum::<usize>();
        self.settle();
        taken
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::proposer::call::testing;

    const GREEDY: Line = Line::Jobs(Shareholder(1));
    const QUIET: Line = Line::Jobs(Shareholder(2));

    fn call(line: Line, bytes: usize) -> Call {
        testing::call(line, bytes).0
    }

    /// Pops all calls, and returns the queue of each in the order in which they were served.
    fn served(waiting: &mut Waiting) -> Vec<Line> {
        let next = || waiting.next_has_new_jobs().and_then(|jobs| waiting.pop(jobs));
        std::iter::from_fn(next).map(|call| call.line).collect()
    }

    #[tokio::test]
    async fn light_caller_does_not_wait_behind_heavy_caller() {
        let mut waiting = Waiting::default();
        for _ in 0..100 {
            waiting.push(call(GREEDY, 1_000));
        }
        for _ in 0..50 {
            assert!(waiting.pop(true).is_some());
        }
        waiting.push(call(QUIET, 100));
        waiting.push(call(QUIET, 100));
        waiting.push(call(Line::Others, 100));
        let order = served(&mut waiting);
        assert_eq!(order.len(), 53);
        let place = |line| order.iter().rposition(|served| *served == line).expect("served");
        assert!(place(Line::Others) <= 1, "{order:?}");
        assert!(place(QUIET) <= 4, "{order:?}");
        assert!(waiting.is_empty() && waiting.commands() == 0);
    }

    #[tokio::test]
    async fn backlogged_lines_are_served_equal_bytes() {
        let mut waiting = Waiting::default();
        let mut bytes = [0_usize; 3];
        let lines = [(Line::Others, 900), (GREEDY, 500), (QUIET, 70)];
        for (line, size) in lines {
            waiting.push(call(line, size));
        }
        for _ in 0..5_000 {
            let jobs = waiting.next_has_new_jobs().expect("three calls wait");
            let done = waiting.pop(jobs).expect("it is there");
            let at = lines
                .iter()
                .position(|(line, _)| *line == done.line)
                .expect("one of them");
            bytes[at] += done.bytes;
            waiting.push(call(done.line, done.bytes));
        }
        let [others, greedy, quiet] = bytes;
        assert!(others.abs_diff(greedy + quiet) <= 2_000, "{bytes:?}");
        assert!(greedy.abs_diff(quiet) <= 1_000, "{bytes:?}");
    }

    #[tokio::test]
    async fn idle_line_earns_no_credit() {
        for busy in [GREEDY, Line::Others] {
            for arrives_first in [GREEDY, Line::Others] {
                let mut waiting = Waiting::default();
                for _ in 0..100 {
                    waiting.push(call(busy, 1_000));
                }
                served(&mut waiting);
                let then = if arrives_first == GREEDY { Line::Others } else { GREEDY };
                for line in [arrives_first, then, QUIET] {
                    for _ in 0..10 {
                        waiting.push(call(line, 1_000));
                    }
                }
                let order = served(&mut waiting);
                let early = |line| order[..12].iter().filter(|served| **served == line).count();
                let early = [Line::Others, GREEDY, QUIET].map(early);
                assert!(
                    early[0].abs_diff(6) <= 1 && early[1].abs_diff(3) <= 1,
                    "{busy:?} {order:?}"
                );
            }
        }
    }

    #[tokio::test]
    async fn past_service_is_forgotten_when_queue_empties() {
        let mut waiting = Waiting::default();
        for line in [GREEDY, Line::Others] {
            waiting.push(call(line, 1_000_000));
        }
        served(&mut waiting);
        for _ in 0..10 {
            waiting.push(call(QUIET, 1_000));
        }
        waiting.push(call(GREEDY, 1_000));
        waiting.push(call(Line::Others, 1_000));
        let order = served(&mut waiting);
        for line in [GREEDY, Line::Others] {
            let place = order.iter().position(|served| *served == line);
            assert!(place.is_some_and(|place| place <= 3), "{order:?}");
        }
        assert!(waiting.lines.is_empty());
    }

    #[tokio::test]
    async fn lines_are_charged_only_for_proposed_calls() {
        let mut waiting = Waiting::default();
        for _ in 0..100 {
            waiting.push(call(GREEDY, 1_000));
            waiting.push(call(QUIET, 1_000));
        }
        // Half of the first line's calls are abandoned, and a tenth of all calls are put back.
        let mut order = Vec::new();
        for round in 0..100 {
            let taken = waiting.pop(true).expect("two hundred wait");
            match round % 10 {
                0 => waiting.put_back(taken),
                _ if taken.line == GREEDY && round % 2 == 0 => waiting.refund_discarded(&taken),
                _ => order.push(taken.line),
            }
        }
        let greedy = order.iter().filter(|line| **line == GREEDY).count();
        assert!(greedy.abs_diff(order.len() / 2) <= 2, "{order:?}");
    }

    #[tokio::test]
    async fn forwarded_group_is_charged_its_cost_not_its_size() {
        let mut waiting = Waiting::default();
        for _ in 0..40 {
            waiting.push(call(GREEDY, 1_000));
            let mut forwarded = call(QUIET, 1_000);
            forwarded.cost = 333;
            waiting.push(forwarded);
        }
        let order = served(&mut waiting);
        let forwarded = order[..40].iter().filter(|served| **served == QUIET).count();
        assert!(forwarded.abs_diff(30) <= 1, "{order:?}");
    }

    #[tokio::test]
    async fn other_calls_go_before_rest_of_only_waiting_call() {
        let mut waiting = Waiting::default();
        waiting.push(Call {
            commands: vec![testing::enqueue("greedy", 0); 100],
            count: 100,
            ..call(GREEDY, 10_000)
        });
        assert_eq!(waiting.pop_slice(10).map(|slice| slice.count), Some(10));
        assert_eq!((waiting.commands(), waiting.next_line_jobs()), (90, 90));
        waiting.push(call(QUIET, 100));
        waiting.push(call(Line::Others, 100));
        assert_eq!(served(&mut waiting), [Line::Others, QUIET, GREEDY]);
    }

    #[tokio::test]
    async fn small_forwarded_group_overtakes_only_floods_of_other_tenants() {
        let group = |tenant, jobs| Call {
            commands: vec![testing::enqueue(tenant, 0); jobs],
            forwarded: true,
            ..call(GREEDY, jobs)
        };
        let mut waiting = Waiting::default();
        waiting.push(group("first", 20));
        waiting.push(group("second", 30));
        assert_eq!(waiting.since(&group("quiet", 1), Some(10)), None, "it is not late");
        assert!(waiting.since(&group("first", 1), Some(10)).is_some());
        waiting.push_before_floods(group("quiet", 1), Some(10));
        waiting.push_before_floods(group("other", 2), Some(10));
        waiting.push_before_floods(group("first", 3), Some(10));
        let sizes: Vec<_> = waiting.iter().map(|call| call.commands.len()).collect();
        assert_eq!(sizes, [1, 2, 20, 3, 30]);
        assert_eq!(waiting.next_line_jobs(), 56);
    }

    #[tokio::test]
    async fn idle_line_is_removed_once_virtual_time_passes_its_tag() {
        let mut waiting = Waiting::default();
        waiting.push(call(QUIET, 1_000));
        for _ in 0..10 {
            waiting.push(call(GREEDY, 300));
        }
        waiting.pop(true);
        waiting.pop(true);
        waiting.forget();
        assert_eq!(waiting.lines.len(), 2, "one has been served more");
        for _ in 0..5 {
            waiting.pop(true);
        }
        waiting.forget();
        assert_eq!(waiting.lines.len(), 1);
    }

    #[tokio::test]
    async fn put_back_and_removal_preserve_order() {
        let mut waiting = Waiting::default();
        for bytes in 1..=5 {
            waiting.push(call(GREEDY, bytes));
        }
        let first = waiting.pop(true).expect("five wait");
        waiting.put_back(first);
        let taken = waiting.take_out(|call| call.bytes % 2 == 0);
        assert_eq!(taken.iter().map(|call| call.bytes).collect::<Vec<_>>(), [2, 4]);
        assert_eq!(waiting.iter().map(|call| call.bytes).collect::<Vec<_>>(), [1, 3, 5]);
        assert_eq!(waiting.commands(), 3);
    }
}
