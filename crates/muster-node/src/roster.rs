//! The leader's list of open worker sessions and the time at which each was last seen.
//!
//! The list is not replicated. A new leader rebuilds it from the replicated sessions.

use std::collections::{BTreeMap, HashSet};
use std::time::Duration;

use muster_core::{Millis, SessionId, Timestamp};
use tokio::time::Instant;

/// The delay before the leader proposes again that a silent worker session is lost, if the first proposal had no
/// effect.
const LOSS_RETRY_DELAY: Duration = Duration::from_secs(1);

/// A worker session's TTL and the time of its last renewal, as recorded in the replicated state.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ReplicatedSession {
    pub session: SessionId,
    pub ttl: Millis,
    pub vouched_at: Timestamp,
    pub is_resumable: bool,
}

#[derive(Debug)]
struct Entry {
    ttl: Duration,
    /// The time at which the leader declares the worker session lost, unless the session's node renews it first.
    deadline: Instant,
    /// True if the worker session has been renewed since the leader last recorded a renewal in the Raft log.
    renewed: bool,
    /// When a renewal of the worker session was last recorded in the Raft log, as far as this leader knows.
    recorded: Instant,
}

#[derive(Debug, Default)]
pub(crate) struct Roster {
    entries: BTreeMap<SessionId, Entry>,
}

impl Roster {
    /// Builds the list of worker sessions and their expiry deadlines for a leader that takes over at `now`.
    ///
    /// Each session gets one TTL from `now`, minus the time for which it was already silent while other sessions were
    /// being renewed. Repeated elections therefore do not keep a dead session alive. A resumable session gets the
    /// whole TTL, because its worker restarts the TTL when it finds no leader.
    pub(crate) fn begin(known: &[ReplicatedSession], now: Instant) -> Self {
        let last_record = known.iter().map(|known| known.vouched_at).max().unwrap_or(0);
        let mut roster = Self::default();
        for known in known {
            let ttl = Duration::from_millis(known.ttl);
            // A live session is recorded only once per third of its TTL, so that much lag is normal.
            let behind = Duration::from_millis(last_record.saturating_sub(known.vouched_at));
            let silent = behind.saturating_sub(ttl / 3);
            // The session's node needs time to renew the session with the new leader.
            let least = if known.is_resumable { ttl } else { ttl / 2 };
            let grace = ttl.saturating_sub(silent).max(least);
            roster.entries.insert(
                known.session,
                Entry {
                    ttl,
                    deadline: now + grace,
                    renewed: false,
                    recorded: now.checked_sub(behind).unwrap_or(now),
                },
            );
        }
        roster
    }

    /// Adds newly opened worker sessions and removes closed ones. `known` lists the open sessions in the replicated
    /// state.
    pub(crate) fn refresh(&mut self, known: &[ReplicatedSession], now: Instant) {
        let open: HashSet<_> = known.iter().map(|known| known.session).collect();
        self.entries.retain(|session, _| open.contains(session));
        for known in known {
            let ttl = Duration::from_millis(known.ttl);
            self.entries.entry(known.session).or_insert(Entry {
                ttl,
                deadline: now + ttl,
                renewed: false,
                recorded: now,
            });
        }
    }

    pub(crate) fn mark_renewed(&mut self, sessions: impl IntoIterator<Item = SessionId>, now: Instant) {
        for session in sessions {
            if let Some(entry) = self.entries.get_mut(&session) {
                entry.deadline = now + entry.ttl;
                entry.renewed = true;
            }
        }
    }

    /// Returns the worker sessions that were not renewed within their TTL and must now be declared lost.
    pub(crate) fn lost(&mut self, now: Instant) -> Vec<SessionId> {
        let mut lost = Vec::new();
        for (session, entry) in &mut self.entries {
            if entry.deadline <= now {
                entry.deadline = now + LOSS_RETRY_DELAY;
                entry.renewed = false;
                lost.push(*session);
            }
        }
        lost
    }

    /// Returns the worker sessions whose renewal should be recorded in the Raft log now. Each session is recorded at
    /// most once per third of its TTL.
    pub(crate) fn record(&mut self, now: Instant) -> Vec<SessionId> {
        let mut record = Vec::new();
        for (session, entry) in &mut self.entries {
            if entry.renewed && entry.recorded + entry.ttl / 3 <= now {
                entry.renewed = false;
                entry.recorded = now;
                record.push(*session);
            }
        }
        record
    }

    /// Returns the next time at which a worker session expires or its renewal must be recorded in the Raft log,
    /// assuming no further renewals.
    pub(crate) fn next_wake(&self) -> Option<Instant> {
        let wakes = self.entries.values().map(|entry| {
            if entry.renewed {
                entry.deadline.min(entry.recorded + entry.ttl / 3)
            } else {
                entry.deadline
            }
        });
        wakes.min()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TTL: u64 = 9_000;

    fn known(session: u128, vouched_at: Timestamp) -> ReplicatedSession {
        ReplicatedSession {
            session: SessionId(session),
            ttl: TTL,
            vouched_at,
            is_resumable: false,
        }
    }

    fn after(start: Instant, millis: u64) -> Instant {
        start + Duration::from_millis(millis)
    }

    #[test]
    fn silent_session_is_lost_exactly_at_its_ttl() {
        let start = Instant::now();
        let mut roster = Roster::begin(&[known(1, 500), known(2, 500)], start);
        roster.mark_renewed([SessionId(2)], after(start, 4_000));
        assert!(roster.lost(after(start, TTL - 1)).is_empty());
        assert_eq!(roster.lost(after(start, TTL)), [SessionId(1)]);
        assert!(
            roster.lost(after(start, TTL + 1)).is_empty(),
            "proposed once for a while"
        );
        assert_eq!(roster.lost(after(start, 4_000 + TTL)), [SessionId(1), SessionId(2)]);
    }

    #[test]
    fn new_leader_counts_silence_recorded_in_log() {
        let start = Instant::now();
        // The first session was silent for 5 s longer than the second, of which a third of the TTL is normal.
        let mut roster = Roster::begin(&[known(1, 1_000), known(2, 6_000)], start);
        assert_eq!(roster.lost(after(start, 7_000)), [SessionId(1)]);
        assert_eq!(roster.lost(after(start, TTL)), [SessionId(1), SessionId(2)]);
        // However long the silence was, the session's node gets time to renew it.
        let mut roster = Roster::begin(&[known(1, 1_000), known(2, 600_000)], start);
        assert!(roster.lost(after(start, TTL / 2 - 1)).is_empty());
        assert_eq!(roster.lost(after(start, TTL / 2)), [SessionId(1)]);
    }

    #[test]
    fn new_leader_gives_a_resumable_session_its_whole_ttl() {
        let start = Instant::now();
        let resumable = ReplicatedSession {
            is_resumable: true,
            ..known(1, 1_000)
        };
        let roster = Roster::begin(&[resumable, known(2, 9_000)], start);
        assert_eq!(roster.next_wake(), Some(after(start, TTL)));
    }

    #[test]
    fn renewal_is_recorded_once_per_third_of_ttl() {
        let start = Instant::now();
        let mut roster = Roster::begin(&[known(1, 500), known(2, 500)], start);
        roster.mark_renewed([SessionId(1)], after(start, 100));
        assert!(roster.record(after(start, 2_999)).is_empty());
        assert_eq!(roster.next_wake(), Some(after(start, 3_000)));
        assert_eq!(roster.record(after(start, 3_000)), [SessionId(1)]);
        assert!(roster.record(after(start, 9_000)).is_empty(), "not heard of since");
    }

    #[test]
    fn refresh_adds_and_removes_sessions() {
        let start = Instant::now();
        let mut roster = Roster::begin(&[known(1, 500)], start);
        roster.refresh(&[known(2, 600)], after(start, 1_000));
        assert_eq!(roster.next_wake(), Some(after(start, 1_000 + TTL)));
        roster.mark_renewed([SessionId(1)], after(start, 2_000));
        assert_eq!(roster.lost(after(start, 1_000 + TTL)), [SessionId(2)]);
    }
}
