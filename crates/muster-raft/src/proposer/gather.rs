//! Selects the waiting calls for the next log entry, or for the next group that a follower forwards.

use tokio::time::Instant;

use super::call::{Call, Group};
use super::flood::FloodLimit;
use super::{Proposer, linger};

/// The size above which another group in flight would wait for bandwidth rather than for a round trip.
pub(super) const SMALL_GROUP_BYTES: usize = 64 << 10;

/// How much a group of calls may contain.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Size {
    /// As much as a log entry.
    Any,
    /// Up to [`SMALL_GROUP_BYTES`], and no jobs of a flood.
    Small,
}

/// Where a group of calls goes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Destination {
    /// A log entry, which can contain any calls.
    Log,
    /// The leader, which receives calls that add new jobs (`jobs`) separately from other calls.
    Leader { jobs: bool },
}

impl Proposer {
    /// Returns the limit on jobs per group if the next call with new jobs belongs to a flood.
    pub(super) fn limit_for_next(&self, now: Instant) -> Option<usize> {
        let limit = self.flood_limit.jobs(now)?;
        let call = self.waiting.peek(true)?;
        // A follower's queue contains several tenants, so only the call itself shows whether it belongs to a flood.
        (call.is_flood(limit) || (!call.forwarded && self.waiting.next_line_jobs() > limit)).then_some(limit)
    }

    /// Takes the next group of waiting calls, within the size limits of a log entry, or returns `None` if no call is
    /// waiting. `is_idle` is true if no earlier group awaits a reply.
    pub(super) fn gather(&mut self, to: Destination, size: Size, is_idle: bool) -> Option<Group> {
        let mut group = Group::default();
        let (mut count, mut bytes, now) = (0, 0, Instant::now());
        while let Some(jobs) = match to {
            Destination::Log => self.waiting.next_has_new_jobs(),
            Destination::Leader { jobs } => Some(jobs),
        } && let Some(call) = self.waiting.peek(jobs)
        {
            let limit = self.limit_for_next(now).filter(|_| jobs);
            if size == Size::Small && (limit.is_some() || bytes + call.bytes > SMALL_GROUP_BYTES) {
                break;
            }
            // A follower forwards floods in groups of their own, which other groups can overtake on the leader.
            let would_mix = to != Destination::Log && limit.is_some() != (group.flooded > 0);
            if limit.is_some_and(|limit| group.flooded >= limit) || (would_mix && !group.calls.is_empty()) {
                break;
            }
            let fits =
                count + call.count <= self.options.entry_commands_max && bytes + call.bytes <= self.options.entry_bytes;
            // A follower forwards whole calls, because the leader could reject one slice and accept the next.
            let call = if let Some(limit) = limit
                && to == Destination::Log
                && let Some(slice) = self.take_slice(limit - group.flooded, now)
            {
                group.flooded = limit;
                slice
            } else if !fits && !group.calls.is_empty() {
                break;
            } else if let Some(call) = self.take_next(jobs, now) {
                group.flooded += limit.map_or(0, |_| call.weight());
                call
            } else {
                continue;
            };
            if limit.is_some() && to == Destination::Log {
                metrics::counter!("muster_flood_jobs_total").increment(linger::items(&call.commands) as u64);
            }
            count += call.count;
            bytes += call.bytes;
            group.push(call);
        }
        group.probe = (is_idle && FloodLimit::is_probe(group.items)).then_some(now);
        (!group.calls.is_empty()).then_some(group)
    }

    /// Cuts a slice from the next call with new jobs, if the call is larger than that and its caller is still waiting.
    fn take_slice(&mut self, weight: usize, now: Instant) -> Option<Call> {
        let call = self.waiting.peek(true)?;
        if call.deadline <= now || call.abandoned() || call.weight() <= weight || !call.status.hand_over() {
            return None;
        }
        self.waiting.pop_slice(weight).or_else(|| {
            self.waiting.peek(true)?.status.take_back();
            None
        })
    }

    /// Removes the next call from its queue, and returns it unless its caller is no longer waiting.
    fn take_next(&mut self, jobs: bool, now: Instant) -> Option<Call> {
        let call = self.waiting.pop(jobs)?;
        // After a pause of the process, the proposer may run before the caller notices its deadline.
        if call.deadline <= now {
            self.waiting.refund_discarded(&call);
            call.expire();
            return None;
        }
        if call.abandoned() || !call.status.hand_over() {
            self.waiting.refund_discarded(&call);
            return None;
        }
        Some(call)
    }
}
