//! Selects the timestamps of the leader's log entries, which define the cluster's replicated time.
//!
//! Replicated time never decreases, so one wrong clock must not advance it. The leader uses its wall clock while most
//! voters' clocks agree with it, and their time otherwise. Until it knows their clocks, it uses its own only if that
//! matches the last entry plus the elapsed monotonic time.
//!
//! If replicated time is slightly ahead, it advances at half speed until the clocks catch up. If it is far ahead, an
//! operator can record the offset in the state, and the offset is then added to the clocks.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use muster_core::{Millis, NodeId, Timestamp};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::environment::{WallClock, millis};
use crate::test_hooks::ManualClock;
use crate::time::clocks::Clocks;

/// The maximum difference between correctly synchronised clocks, including the error of reading them over the network.
pub(crate) const CLOCK_TOLERANCE: Millis = 1_000;
/// If the log's timestamps are ahead of the nodes' clocks by more than this, they advance at normal speed. A smaller
/// lead is corrected by running at half speed, which here would slow timers for too long.
const SLOW_MAX: Millis = 60_000;
/// The longest time that a new leader waits for readings of the other voters' clocks.
const PEER_CLOCKS_TIMEOUT: Duration = Duration::from_secs(3);
/// In a cluster with one voter, how long a forward jump of the wall clock must persist before the log's timestamps
/// follow it.
const SOLE_VOTER_JUMP_DELAY: Duration = Duration::from_secs(10);

/// This node's estimate of replicated time, the cluster-wide clock that timestamps log entries and never goes
/// backwards.
pub(crate) struct ReplicatedClock {
    wall: WallClock,
    /// On a test server, a manually controlled clock that replaces the nodes' clocks as the source of timestamps.
    manual: Option<ManualClock>,
    state: Mutex<State>,
}

/// The offsets of the cluster's clocks from the time that a majority of the voters' clocks have reached, in
/// milliseconds. A positive offset means that the clock is ahead.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClockStatus {
    /// For each node whose clock was read recently, the milliseconds by which it is ahead of the majority of the
    /// voters' clocks.
    pub nodes: BTreeMap<NodeId, i64>,
    /// The milliseconds by which the log's timestamps, after any correction by an operator, are ahead of the majority
    /// of the voters' clocks. `None` if too few clocks are known.
    pub cluster: Option<i64>,
    /// True if the clocks of a majority of voters agree.
    pub agree: bool,
}

/// The state of a `ReplicatedClock`. Its methods take the wall clock reading `wall` and the monotonic time `at` as
/// parameters.
struct State {
    node: NodeId,
    anchor: Anchor,
    /// The operator's correction in milliseconds, which is added to the log's timestamps to obtain wall-clock time.
    offset: i64,
    clocks: Clocks,
    /// True if this node has timestamped a log entry as the leader since it started.
    stamped: bool,
    /// In a cluster with one voter, the time since which the wall clock has been far ahead of the time expected from
    /// the last entry's timestamp.
    ahead_since: Option<Instant>,
    /// The time at which the leader started waiting for readings of the other voters' clocks.
    waits_since: Option<Instant>,
}

/// The timestamp of a log entry and the local monotonic time at which this node observed it, from which the current
/// cluster time is extrapolated.
#[derive(Clone, Copy, Debug)]
struct Anchor {
    time: Timestamp,
    at: Instant,
}

impl Anchor {
    /// Extrapolates the cluster time at `at`: the observed timestamp plus the monotonic time elapsed since.
    fn steady(self, at: Instant) -> Timestamp {
        let since = at.saturating_duration_since(self.at);
        self.time.saturating_add(millis(since))
    }

    /// Extrapolates the cluster time at `at` at half speed: the observed timestamp plus half of the monotonic time
    /// elapsed since.
    fn slow(self, at: Instant) -> Timestamp {
        let since = at.saturating_duration_since(self.at);
        self.time.saturating_add(millis(since / 2))
    }

    /// Makes the timestamp `time`, observed at `at`, the new base for extrapolation if it is later than the current
    /// half-speed estimate.
    fn saw(&mut self, time: Timestamp, at: Instant) {
        if time > self.slow(at) {
            *self = Self { time, at };
        }
    }
}

impl State {
    fn new(node: NodeId, at: Instant) -> Self {
        Self {
            node,
            anchor: Anchor { time: 0, at },
            offset: 0,
            clocks: Clocks::default(),
            stamped: false,
            ahead_since: None,
            waits_since: None,
        }
    }

    /// Returns the latest time that the clocks of a majority of voters have reached.
    fn most(&self, wall: Timestamp, at: Instant) -> Option<Timestamp> {
        self.clocks.most((self.node, wall), at)
    }

    /// Returns true unless the wall clock is far ahead of the last entry's timestamp plus the time elapsed since.
    fn fits(&self, wall: Timestamp, at: Instant) -> bool {
        self.replicated(wall) <= self.anchor.steady(at).saturating_add(CLOCK_TOLERANCE)
    }

    /// Converts a wall-clock time to a log timestamp by removing the operator's correction.
    fn replicated(&self, time_of_day: Timestamp) -> Timestamp {
        time_of_day.saturating_add_signed(self.offset.saturating_neg())
    }

    fn now(&mut self, wall: Timestamp, at: Instant) -> Timestamp {
        let (steady, fits) = (self.anchor.steady(at), self.fits(wall, at));
        let shown = match self.most(wall, at) {
            Some(most) if wall.abs_diff(most) > CLOCK_TOLERANCE => most,
            None if !fits => return steady,
            _ => wall,
        };
        // A sole voter has no other clock to compare with. It follows a forward jump only after a delay, because a
        // clock that is set incorrectly is usually corrected soon.
        if fits || !self.stamped || !self.clocks.has_single_voter() {
            self.ahead_since = None;
        } else if at.saturating_duration_since(*self.ahead_since.get_or_insert(at)) < SOLE_VOTER_JUMP_DELAY {
            return steady;
        }
        let shown = self.replicated(shown);
        if steady.saturating_sub(shown) > SLOW_MAX {
            return steady;
        }
        shown.max(self.anchor.slow(at))
    }

    fn stamp(&mut self, wall: Timestamp, at: Instant) -> Timestamp {
        let time = self.now(wall, at);
        self.anchor.saw(time, at);
        self.stamped = true;
        time
    }

    fn is_settled(&mut self, wall: Timestamp, at: Instant) -> bool {
        if self.fits(wall, at) || self.most(wall, at).is_some() {
            self.waits_since = None;
            return true;
        }
        let since = *self.waits_since.get_or_insert(at);
        at.saturating_duration_since(since) >= PEER_CLOCKS_TIMEOUT
    }

    fn compare(&mut self, nodes: &[NodeId], wall: Timestamp, at: Instant) -> ClockStatus {
        let Some(most) = self.most(wall, at) else {
            return ClockStatus::default();
        };
        let ahead = |time: Timestamp| time.cast_signed().saturating_sub(most.cast_signed());
        let own = (self.node, wall);
        let show = |node: &NodeId| Some((*node, ahead(self.clocks.show(*node, own, at)?)));
        ClockStatus {
            nodes: nodes.iter().filter_map(show).collect(),
            agree: self.clocks.agree(most, CLOCK_TOLERANCE, own, at),
            cluster: Some(ahead(self.now(wall, at).saturating_add_signed(self.offset))),
        }
    }
}

impl ReplicatedClock {
    pub(crate) fn new(node: NodeId, wall: WallClock) -> Self {
        let state = Mutex::new(State::new(node, Instant::now()));
        Self {
            wall,
            manual: None,
            state,
        }
    }

    pub(crate) fn with_manual(self, manual: Option<ManualClock>) -> Self {
        Self { manual, ..self }
    }

    fn ask<R>(&self, question: impl FnOnce(&mut State, Timestamp, Instant) -> R) -> R {
        question(&mut self.state.lock(), (self.wall)(), Instant::now())
    }

    /// Returns this machine's wall-clock time.
    pub(crate) fn wall(&self) -> Timestamp {
        (self.wall)()
    }

    /// Records the timestamp of an applied entry, and the offset that converts log timestamps to wall-clock time.
    pub(crate) fn saw(&self, time: Timestamp, offset: i64) {
        let mut state = self.state.lock();
        state.offset = offset;
        state.anchor.saw(time, Instant::now());
    }

    /// Returns the milliseconds to add to a log timestamp to obtain wall-clock time.
    pub(crate) fn offset(&self) -> i64 {
        self.state.lock().offset
    }

    /// Records that the clock of `node` showed `time` at `at`.
    pub(crate) fn read(&self, node: NodeId, time: Timestamp, at: Instant) {
        self.state.lock().clocks.note(node, time, at);
    }

    /// Sets the voters, whose clocks are compared to find the time that a majority has reached.
    pub(crate) fn set_voters(&self, voters: &[BTreeSet<NodeId>]) {
        self.state.lock().clocks.set_voters(voters);
    }

    /// Returns the estimated cluster time in milliseconds since the Unix epoch. It is never earlier than the timestamp
    /// of the last applied entry.
    pub(crate) fn now(&self) -> Timestamp {
        self.manual
            .as_ref()
            .map_or_else(|| self.ask(State::now), ManualClock::now)
    }

    /// Returns the timestamp for the next entry. It is never earlier than the previous timestamp.
    pub(crate) fn stamp(&self) -> Timestamp {
        self.manual
            .as_ref()
            .map_or_else(|| self.ask(State::stamp), ManualClock::now)
    }

    /// Returns true if the leader may timestamp log entries. Returns false while this node's clock is far ahead of the
    /// last entry, as after a full cluster outage, and the other voters' clocks are still unknown. The leader waits
    /// then, because leases granted at the old time would expire as soon as the timestamps caught up with the clocks.
    pub(crate) fn is_settled(&self) -> bool {
        self.manual.is_some() || self.ask(State::is_settled)
    }

    /// Returns how far these nodes' clocks, and the log's timestamps, are from the time that a majority of the voters'
    /// clocks have reached.
    pub(crate) fn compare(&self, nodes: &[NodeId]) -> ClockStatus {
        let mut status = self.ask(|state, wall, at| state.compare(nodes, wall, at));
        if self.manual.is_some() {
            // A manual clock is meant to differ from the wall clocks.
            status.cluster = Some(0);
        }
        status
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MINUTE: u64 = 60_000;
    const HOUR: u64 = 60 * MINUTE;
    const YEAR: u64 = 365 * 24 * HOUR;

    /// A test harness with the clock state of node 1 and a simulated time that starts at `YEAR`.
    struct Harness {
        state: State,
        begun: Instant,
        passed: u64,
        /// The milliseconds by which the node's wall clock is ahead of the correct time.
        ahead: u64,
    }

    impl Harness {
        fn new(voters: u64) -> Self {
            let begun = Instant::now();
            let mut state = State::new(1, begun);
            state.clocks.set_voters(&[(1..=voters).collect()]);
            Self {
                state,
                begun,
                passed: 0,
                ahead: 0,
            }
        }

        fn at(&self) -> Instant {
            self.begun + Duration::from_millis(self.passed)
        }

        fn right(&self) -> Timestamp {
            YEAR + self.passed
        }

        /// Records correct clock readings for these nodes.
        fn hear(&mut self, others: &[NodeId]) {
            for node in others {
                self.state.clocks.note(*node, self.right(), self.at());
            }
        }

        fn saw(&mut self, time: Timestamp) {
            let at = self.at();
            self.state.anchor.saw(time, at);
        }

        fn ask<R>(&mut self, question: impl FnOnce(&mut State, Timestamp, Instant) -> R) -> R {
            let (wall, at) = (self.right() + self.ahead, self.at());
            question(&mut self.state, wall, at)
        }

        fn stamp(&mut self) -> Timestamp {
            self.ask(State::stamp)
        }
    }

    #[test]
    fn clock_jump_on_one_node_does_not_move_replicated_time() {
        let mut harness = Harness::new(3);
        harness.hear(&[2, 3]);
        assert_eq!(harness.stamp(), YEAR);
        harness.ahead = YEAR;
        for _ in 0..4 {
            harness.passed += 500;
            harness.hear(&[2, 3]);
            assert_eq!(harness.stamp(), harness.right());
            let status = harness.ask(|state, wall, at| state.compare(&[1, 2, 4], wall, at));
            let expected = ClockStatus {
                nodes: [(1, YEAR as i64), (2, 0)].into(),
                cluster: Some(0),
                agree: true,
            };
            assert_eq!(status, expected);
        }
        harness.ahead = 0;
        harness.passed += 500;
        assert_eq!(harness.stamp(), harness.right());
    }

    #[test]
    fn without_peer_clocks_time_continues_from_last_entry() {
        let mut harness = Harness::new(3);
        harness.saw(YEAR);
        (harness.ahead, harness.passed) = (YEAR, 700);
        assert_eq!(harness.stamp(), YEAR + 700);
        // A wall clock within the tolerance is preferred, because it is more precise.
        (harness.ahead, harness.passed) = (CLOCK_TOLERANCE, 800);
        assert_eq!(harness.stamp(), YEAR + 800 + CLOCK_TOLERANCE);
    }

    #[test]
    fn after_outage_time_follows_majority_once_clocks_are_known() {
        let mut harness = Harness::new(3);
        harness.saw(YEAR - HOUR);
        assert!(!harness.ask(State::is_settled));
        harness.passed = 200;
        harness.hear(&[3]);
        assert!(harness.ask(State::is_settled));
        assert_eq!(harness.stamp(), harness.right());
    }

    #[test]
    fn leader_wait_for_peer_clocks_times_out() {
        let mut harness = Harness::new(3);
        harness.saw(YEAR - HOUR);
        assert!(!harness.ask(State::is_settled));
        harness.passed = 3_000;
        assert!(harness.ask(State::is_settled));
        assert_eq!(harness.stamp(), YEAR - HOUR + 3_000);
    }

    #[test]
    fn sole_voter_follows_clock_that_stays_ahead() {
        let mut harness = Harness::new(1);
        harness.saw(YEAR - HOUR);
        assert!(harness.ask(State::is_settled));
        assert_eq!(harness.stamp(), YEAR);
        (harness.ahead, harness.passed) = (YEAR, 2_000);
        assert_eq!(harness.stamp(), harness.right());
        (harness.ahead, harness.passed) = (0, MINUTE);
        assert_eq!(harness.stamp(), harness.right());
        // The machine was suspended for an hour.
        harness.ahead = HOUR;
        assert_eq!(harness.stamp(), harness.right());
        harness.passed += 10_000;
        assert_eq!(harness.stamp(), harness.right() + HOUR);
    }

    #[test]
    fn time_slightly_ahead_runs_at_half_speed_until_clocks_catch_up() {
        let mut harness = Harness::new(1);
        harness.saw(YEAR + MINUTE);
        for (passed, expected) in [(0, 0), (2_000, 1_000), (4_000, 2_000), (124_000, 64_000)] {
            harness.passed = passed;
            assert_eq!(harness.stamp(), YEAR + MINUTE + expected, "after {passed} ms");
        }
    }

    #[test]
    fn time_far_ahead_keeps_its_speed_and_never_decreases() {
        let mut harness = Harness::new(1);
        harness.saw(3 * YEAR);
        harness.passed = 2_000;
        assert_eq!(harness.stamp(), 3 * YEAR + 2_000);
        harness.saw(YEAR);
        assert_eq!(harness.stamp(), 3 * YEAR + 2_000);
        let status = |harness: &mut Harness| harness.ask(|state, wall, at| state.compare(&[], wall, at));
        assert_eq!(status(&mut harness).cluster, Some(2 * YEAR as i64));
        // After an operator records the offset, replicated time follows the clocks again.
        harness.state.offset = -2 * YEAR as i64;
        assert_eq!(
            (harness.stamp(), status(&mut harness).cluster),
            (3 * YEAR + 2_000, Some(0))
        );
        (harness.passed, harness.ahead) = (5_000, 900);
        assert_eq!(harness.stamp(), 3 * YEAR + 5_900);
    }
}
