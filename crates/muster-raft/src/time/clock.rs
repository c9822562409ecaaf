//! Selects the timestamps of the leader's log entries.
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

/// Clocks that are kept right differ by less, with the error of reading them over a network.
pub(crate) const CLOSE: Millis = 1_000;
/// Replicated time that is ahead by more does not wait for the clocks: timers would be slow for too long.
const SLOW_MAX: Millis = 60_000;
/// Longest wait of a new leader for what the other clocks show.
const HEAR: Duration = Duration::from_secs(3);
/// The clock of an only voter must stay ahead for so long before it counts.
const STAYS: Duration = Duration::from_secs(10);

/// An estimate of replicated time on this node.
pub(crate) struct ReplicatedClock {
    wall: WallClock,
    /// On a test server, the only source of replicated time.
    manual: Option<ManualClock>,
    state: Mutex<State>,
}

/// How the clocks of a cluster stand to what most voters' clocks show, in milliseconds: ahead, or behind if negative.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClockStatus {
    /// Those of the nodes that were heard of lately.
    pub nodes: BTreeMap<NodeId, i64>,
    /// Replicated time, with what the state adds to it. `None`: too few clocks are known.
    pub cluster: Option<i64>,
    /// The clocks of most voters show the same.
    pub agree: bool,
}

/// Its methods are told what the wall clock shows and the moment by the monotonic clock.
struct State {
    node: NodeId,
    anchor: Anchor,
    /// What is added to replicated time for the time of day.
    offset: i64,
    clocks: Clocks,
    /// This node has led since its start.
    stamped: bool,
    /// Since when the clock of an only voter is far ahead of what it stamped.
    ahead_since: Option<Instant>,
    /// Since when a leader waits for what the other clocks show.
    waits_since: Option<Instant>,
}

/// A replicated time and when this node heard of it.
#[derive(Clone, Copy, Debug)]
struct Anchor {
    time: Timestamp,
    at: Instant,
}

impl Anchor {
    /// What the monotonic clock makes of it.
    fn steady(self, at: Instant) -> Timestamp {
        let since = at.saturating_duration_since(self.at);
        self.time.saturating_add(millis(since))
    }

    /// The same at half speed.
    fn slow(self, at: Instant) -> Timestamp {
        let since = at.saturating_duration_since(self.at);
        self.time.saturating_add(millis(since / 2))
    }

    /// Takes over a time that is ahead of the slowest estimate.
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

    /// The latest time to which most voters' clocks have come.
    fn most(&self, wall: Timestamp, at: Instant) -> Option<Timestamp> {
        self.clocks.most((self.node, wall), at)
    }

    /// The wall clock is not far ahead of the last entry and the time since then.
    fn fits(&self, wall: Timestamp, at: Instant) -> bool {
        self.replicated(wall) <= self.anchor.steady(at).saturating_add(CLOSE)
    }

    /// Replicated time at a time of day.
    fn replicated(&self, time_of_day: Timestamp) -> Timestamp {
        time_of_day.saturating_add_signed(self.offset.saturating_neg())
    }

    fn now(&mut self, wall: Timestamp, at: Instant) -> Timestamp {
        let (steady, fits) = (self.anchor.steady(at), self.fits(wall, at));
        let shown = match self.most(wall, at) {
            Some(most) if wall.abs_diff(most) > CLOSE => most,
            None if !fits => return steady,
            _ => wall,
        };
        // An only voter has no second opinion. But who sets a clock wrong soon sets it right again.
        if fits || !self.stamped || !self.clocks.is_one() {
            self.ahead_since = None;
        } else if at.saturating_duration_since(*self.ahead_since.get_or_insert(at)) < STAYS {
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
        at.saturating_duration_since(since) >= HEAR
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
            agree: self.clocks.agree(most, CLOSE, own, at),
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

    /// What the clock of this machine shows.
    pub(crate) fn wall(&self) -> Timestamp {
        (self.wall)()
    }

    /// An entry with this time was applied here; the state then adds `offset` to it for the time of day.
    pub(crate) fn saw(&self, time: Timestamp, offset: i64) {
        let mut state = self.state.lock();
        state.offset = offset;
        state.anchor.saw(time, Instant::now());
    }

    /// What is added to replicated time for the time of day, in milliseconds.
    pub(crate) fn offset(&self) -> i64 {
        self.state.lock().offset
    }

    /// The clock of another node showed `time` at `at`.
    pub(crate) fn read(&self, node: NodeId, time: Timestamp, at: Instant) {
        self.state.lock().clocks.note(node, time, at);
    }

    /// Whose clocks have a say.
    pub(crate) fn set_voters(&self, voters: &[BTreeSet<NodeId>]) {
        self.state.lock().clocks.set_voters(voters);
    }

    /// Milliseconds since the Unix epoch, not before what was applied here.
    pub(crate) fn now(&self) -> Timestamp {
        self.manual
            .as_ref()
            .map_or_else(|| self.ask(State::now), ManualClock::now)
    }

    /// A stamp for the next entry, not before the last one.
    pub(crate) fn stamp(&self) -> Timestamp {
        self.manual
            .as_ref()
            .map_or_else(|| self.ask(State::stamp), ManualClock::now)
    }

    /// False: this node's clock is far ahead of the last entry, as after a stop of the whole cluster, and it is not known yet
    /// whether the other clocks are, too. A leader waits for that before it stamps: what it lets begin at the old time would be
    /// over at once when time follows the clocks.
    pub(crate) fn is_settled(&self) -> bool {
        self.manual.is_some() || self.ask(State::is_settled)
    }

    /// How the clocks of these nodes and replicated time stand.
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

    /// Node 1 of a cluster. It is `YEAR` when it starts.
    struct Harness {
        state: State,
        begun: Instant,
        passed: u64,
        /// How far its wall clock is ahead.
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

        /// The clocks of these nodes are read, and right.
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
    fn a_clock_that_jumps_does_not_move_time() {
        let mut bed = Harness::new(3);
        bed.hear(&[2, 3]);
        assert_eq!(bed.stamp(), YEAR);
        bed.ahead = YEAR;
        for _ in 0..4 {
            bed.passed += 500;
            bed.hear(&[2, 3]);
            assert_eq!(bed.stamp(), bed.right());
            let status = bed.ask(|state, wall, at| state.compare(&[1, 2, 4], wall, at));
            let expected = ClockStatus {
                nodes: [(1, YEAR as i64), (2, 0)].into(),
                cluster: Some(0),
                agree: true,
            };
            assert_eq!(status, expected);
        }
        bed.ahead = 0;
        bed.passed += 500;
        assert_eq!(bed.stamp(), bed.right());
    }

    #[test]
    fn without_word_of_the_others_time_goes_on_from_the_last_entry() {
        let mut bed = Harness::new(3);
        bed.saw(YEAR);
        (bed.ahead, bed.passed) = (YEAR, 700);
        assert_eq!(bed.stamp(), YEAR + 700);
        // A clock that fits is more precise.
        (bed.ahead, bed.passed) = (CLOSE, 800);
        assert_eq!(bed.stamp(), YEAR + 800 + CLOSE);
    }

    #[test]
    fn after_a_stop_of_the_cluster_time_follows_most_clocks_once_they_are_known() {
        let mut bed = Harness::new(3);
        bed.saw(YEAR - HOUR);
        assert!(!bed.ask(State::is_settled));
        bed.passed = 200;
        bed.hear(&[3]);
        assert!(bed.ask(State::is_settled));
        assert_eq!(bed.stamp(), bed.right());
    }

    #[test]
    fn a_leader_does_not_wait_for_ever_for_the_other_clocks() {
        let mut bed = Harness::new(3);
        bed.saw(YEAR - HOUR);
        assert!(!bed.ask(State::is_settled));
        bed.passed = 3_000;
        assert!(bed.ask(State::is_settled));
        assert_eq!(bed.stamp(), YEAR - HOUR + 3_000);
    }

    #[test]
    fn the_clock_of_an_only_voter_counts_if_it_stays_ahead() {
        let mut bed = Harness::new(1);
        bed.saw(YEAR - HOUR);
        assert!(bed.ask(State::is_settled));
        assert_eq!(bed.stamp(), YEAR);
        (bed.ahead, bed.passed) = (YEAR, 2_000);
        assert_eq!(bed.stamp(), bed.right());
        (bed.ahead, bed.passed) = (0, MINUTE);
        assert_eq!(bed.stamp(), bed.right());
        // The machine was suspended for an hour.
        bed.ahead = HOUR;
        assert_eq!(bed.stamp(), bed.right());
        bed.passed += 10_000;
        assert_eq!(bed.stamp(), bed.right() + HOUR);
    }

    #[test]
    fn time_that_is_ahead_by_a_little_goes_at_half_speed_until_clocks_have_caught_up() {
        let mut bed = Harness::new(1);
        bed.saw(YEAR + MINUTE);
        for (passed, expected) in [(0, 0), (2_000, 1_000), (4_000, 2_000), (124_000, 64_000)] {
            bed.passed = passed;
            assert_eq!(bed.stamp(), YEAR + MINUTE + expected, "after {passed} ms");
        }
    }

    #[test]
    fn time_that_is_ahead_by_much_keeps_its_speed_and_never_goes_back() {
        let mut bed = Harness::new(1);
        bed.saw(3 * YEAR);
        bed.passed = 2_000;
        assert_eq!(bed.stamp(), 3 * YEAR + 2_000);
        bed.saw(YEAR);
        assert_eq!(bed.stamp(), 3 * YEAR + 2_000);
        let status = |bed: &mut Harness| bed.ask(|state, wall, at| state.compare(&[], wall, at));
        assert_eq!(status(&mut bed).cluster, Some(2 * YEAR as i64));
        // An operator has that noted: time goes by the clocks again.
        bed.state.offset = -2 * YEAR as i64;
        assert_eq!((bed.stamp(), status(&mut bed).cluster), (3 * YEAR + 2_000, Some(0)));
        (bed.passed, bed.ahead) = (5_000, 900);
        assert_eq!(bed.stamp(), 3 * YEAR + 5_900);
    }
}
