//! Selects the waiting calls for the next log entry, or for the next group that a follower forwards.

use tokio::time::Instant;

use super::call::{Call, Group};
use super::flood::FloodLimit;
use super::{Proposer, linger};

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
        (self.waiting.next_line_jobs() > limit).then_some(limit)
    }

    /// Takes the next group of waiting calls, within the size limits of a log entry, or returns `None` if no call is
    /// waiting. `is_idle` is true if no earlier group awaits a reply.
    pub(super) fn gather(&mut self, to: Destination, is_idle: bool) -> Option<Group> {
        let mut group = Group::default();
        let (mut count, mut bytes, now) = (0, 0, Instant::now());
        while let Some(jobs) = match to {
            Destination::Log => self.waiting.next_has_new_jobs(),
            Destination::Leader { jobs } => Some(jobs),
        } && let Some(call) = self.waiting.peek(jobs)
        {
            let limit = self.limit_for_next(now).filter(|_| jobs);
            // A follower forwards floods in groups of their own, which other groups can overtake on the leader.
            let would_mix = to != Destination::Log && limit.is_some() != (group.flooded > 0);
            let full = count + call.count > self.options.entry_commands_max
                || bytes + call.bytes > self.options.entry_bytes
                || limit.is_some_and(|limit| group.flooded >= limit);
            if (full || would_mix) && !group.calls.is_empty() {
                break;
            }
            let Some(mut call) = self.take_next(jobs, now) else {
                continue;
            };
            if let Some(limit) = limit {
                // A follower forwards whole calls, because the leader could reject one slice and accept the next.
                if to == Destination::Log
                    && let Some(slice) = call.cut_slice(limit - group.flooded)
                {
                    self.waiting.put_back(std::mem::replace(&mut call, slice));
                }
                group.flooded += linger::items(&call.commands);
            }
            count += call.count;
            bytes += call.bytes;
            group.push(call);
        }
        if group.flooded > 0 && to == Destination::Log {
            metrics::counter!("muster_flood_jobs_total").increment(group.flooded as u64);
        }
        group.probe = (is_idle && FloodLimit::is_probe(group.items)).then_some(now);
        (!group.calls.is_empty()).then_some(group)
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
