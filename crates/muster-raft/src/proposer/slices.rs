//! Spreads the jobs of a large call over several log entries, so that other tenants' calls can go between them.
//!
//! The leader cuts slices from the front of the call, which remains first in its queue. The last slice is the call itself,
//! and joins the replies. After a change of leader, the whole call is retried, which preserves the order of its jobs.

use std::collections::HashMap;
use std::sync::Arc;

use muster_core::{Command, JobSpec, Name, Reply};
use tokio::sync::oneshot;

use super::call::{Call, CallResult};
use super::linger;
use crate::error::ProposeError;

/// The original form of a call from which slices have been cut.
#[derive(Debug)]
pub(crate) struct Sliced {
    commands: Vec<Command>,
    bytes: usize,
    cost: usize,
    /// The results of the earlier slices, in order. Dropping a receiver abandons its slice.
    earlier: Vec<oneshot::Receiver<CallResult>>,
}

/// Returns the jobs of a command that has the same effect if it is divided.
fn divisible(command: &mut Command) -> Option<&mut Vec<JobSpec>> {
    match command {
        Command::EnqueueMany {
            jobs,
            all_or_nothing: false,
        } => Some(jobs),
        _ => None,
    }
}

/// Returns the first position from `position` on that separates no jobs with the same ordering or unique key. Between two
/// entries a quota can refill, so it could reject one such job and accept a later one.
fn next_safe_cut(jobs: &[JobSpec], mut position: usize) -> usize {
    fn keys(job: &JobSpec) -> impl Iterator<Item = &Name> {
        let unique = job.extras.as_ref().and_then(|extras| extras.unique.as_ref());
        let ordering = job.ordering.iter().map(|ordering| &ordering.key);
        ordering.chain(unique.map(|unique| &unique.key))
    }
    let mut ends = HashMap::new();
    for (index, job) in jobs.iter().enumerate() {
        ends.extend(keys(job).map(|key| (key, index + 1)));
    }
    for (index, job) in jobs.iter().enumerate() {
        if index == position {
            break;
        }
        position = keys(job).fold(position, |position, key| position.max(ends[key]));
    }
    position
}

/// Returns where the first `items` jobs end: after so many whole commands, and so many jobs of the next one. Returns
/// `None` if nothing would remain. With `keep_whole`, the point is never inside a command.
fn cut_point(commands: &mut [Command], mut items: usize, keep_whole: bool) -> Option<(usize, usize)> {
    for (index, command) in commands.iter_mut().enumerate() {
        if items == 0 {
            return Some((index, 0));
        }
        if let Some(jobs) = divisible(command).filter(|_| !keep_whole)
            && let position = next_safe_cut(jobs, items)
            && position < jobs.len()
        {
            return Some((index, position));
        }
        items = items.saturating_sub(command.new_jobs().len().max(1));
    }
    None
}

impl Call {
    /// Removes jobs of about the given [weight](Self::weight) from the front of the call, and returns them as a call of
    /// their own. Returns `None` if the call is no larger than that, or cannot be divided.
    pub(super) fn cut_slice(&mut self, weight: usize) -> Option<Self> {
        let items = linger::items(&self.commands);
        let wanted = weight * items / self.weight().max(1);
        let (whole, jobs) = cut_point(&mut self.commands, wanted.max(1), self.whole)?;
        let sliced = self.sliced.get_or_insert_with(|| {
            Box::new(Sliced {
                commands: self.commands.clone(),
                bytes: self.bytes,
                cost: self.cost,
                earlier: Vec::new(),
            })
        });
        let mut commands: Vec<_> = self.commands.drain(..whole).collect();
        if let Some(rest) = self.commands.first_mut().and_then(divisible).filter(|_| jobs > 0) {
            commands.push(Command::EnqueueMany {
                jobs: rest.drain(..jobs).collect(),
                all_or_nothing: false,
            });
        }
        let share = |total: usize| total * linger::items(&commands) / items;
        let (bytes, cost) = (share(self.bytes), share(self.cost));
        let (reply, result) = oneshot::channel();
        sliced.earlier.push(result);
        self.count = self.commands.len();
        self.bytes -= bytes;
        self.cost -= cost;
        // From now on, an error no longer means that the call had no effect.
        self.status.mark_uncertain();
        Some(Self {
            count: commands.len(),
            commands,
            bytes,
            cost,
            status: Arc::default(),
            reply,
            sliced: None,
            permit: None,
            ..*self
        })
    }

    /// Returns whether [`Self::cut_slice`] created this call.
    pub(super) fn is_slice(&self) -> bool {
        self.permit.is_none()
    }

    /// Restores the call's original commands for a retry, and abandons its slices.
    pub(super) fn restore_slices(&mut self) {
        if let Some(sliced) = self.sliced.take() {
            self.count = sliced.commands.len();
            (self.commands, self.bytes, self.cost) = (sliced.commands, sliced.bytes, sliced.cost);
        }
    }
}

impl Sliced {
    /// Returns one reply for each of the call's original commands, given the replies to its last slice.
    pub(super) fn join(self, last: Vec<Reply>) -> CallResult {
        let incomplete = || ProposeError::Unknown {
            reason: "only some of the jobs may have been accepted".to_owned(),
        };
        let mut replies = Vec::new();
        // Entries are applied in order, so every earlier slice that was applied has its result.
        for mut slice in self.earlier {
            replies.extend(slice.try_recv().ok().and_then(Result::ok).ok_or_else(incomplete)?);
        }
        let mut replies = replies.into_iter().chain(last);
        let join = |mut command| {
            let mut reply = replies.next()?;
            if let (Some(jobs), Reply::EnqueuedMany(results)) = (divisible(&mut command), &mut reply) {
                while results.len() < jobs.len() {
                    let Reply::EnqueuedMany(more) = replies.next()? else {
                        return None;
                    };
                    results.extend(more);
                }
            }
            Some(reply)
        };
        let joined: Option<Vec<Reply>> = self.commands.into_iter().map(join).collect();
        joined.ok_or_else(incomplete)
    }
}

#[cfg(test)]
mod tests {
    use muster_core::{Enqueued, JobId, JobState};
    use rand::rngs::StdRng;
    use rand::{RngExt, SeedableRng};

    use super::*;
    use crate::proposer::Line;
    use crate::proposer::call::testing;
    use crate::resources::shares::Shareholder;

    fn many(ids: std::ops::Range<u128>, all_or_nothing: bool) -> Command {
        let spec = testing::enqueue("noisy", 0).new_jobs()[0].clone();
        let jobs = ids.map(|id| JobSpec {
            id: JobId(id),
            ..spec.clone()
        });
        Command::EnqueueMany {
            jobs: jobs.collect(),
            all_or_nothing,
        }
    }

    fn call(commands: Vec<Command>) -> (Call, oneshot::Receiver<CallResult>) {
        let bytes = commands.iter().map(Command::encoded_bytes).sum();
        let (mut call, result) = testing::call(Line::Jobs(Shareholder(0)), bytes);
        (call.count, call.commands) = (commands.len(), commands);
        assert!(call.status.hand_over());
        (call, result)
    }

    fn replies(commands: &[Command]) -> Vec<Reply> {
        let accept = |spec: &JobSpec| {
            Ok(Enqueued {
                job: spec.id,
                state: JobState::Available,
                existed: false,
                sequence: 0,
            })
        };
        let reply = |command: &Command| match command {
            Command::EnqueueMany { jobs, .. } => Reply::EnqueuedMany(jobs.iter().map(accept).collect()),
            _ => Reply::Done,
        };
        commands.iter().map(reply).collect()
    }

    fn apply(call: Call) {
        assert_eq!(call.count, call.commands.len());
        let replies = replies(&call.commands);
        call.end(Ok(replies));
    }

    #[tokio::test]
    async fn sliced_call_has_same_replies_and_keeps_atomic_commands_whole() {
        for seed in 0..200 {
            let mut rng = StdRng::seed_from_u64(seed);
            let command = |number: u128| match rng.random_range(0..4) {
                0 => Command::Tick,
                kind => many(number * 100..number * 100 + rng.random_range(1..20), kind == 1),
            };
            let commands: Vec<_> = (0..5).map(command).collect();
            let (mut rest, result) = call(commands.clone());
            let limit = rng.random_range(1..10);
            while let Some(mut slice) = rest.cut_slice(limit) {
                for part in &mut slice.commands {
                    match divisible(part) {
                        Some(jobs) => assert!((1..=limit).contains(&jobs.len()), "seed {seed}"),
                        None => assert!(commands.contains(part), "seed {seed}"),
                    }
                }
                apply(slice);
            }
            apply(rest);
            assert_eq!(result.await, Ok(Ok(replies(&commands))), "seed {seed}");
        }
    }

    #[tokio::test]
    async fn jobs_with_same_key_stay_in_one_slice() {
        let first_slice = |keys: &str| {
            let mut command = many(0..keys.len() as u128, false);
            for (job, key) in divisible(&mut command)
                .expect("not atomic")
                .iter_mut()
                .zip(keys.chars())
            {
                job.ordering = Some(Box::new(muster_core::OrderingKey {
                    key: key.to_string().into(),
                    policy: Default::default(),
                }));
            }
            let slice = call(vec![command]).0.cut_slice(2);
            slice.map(|slice| slice.commands[0].new_jobs().len())
        };
        assert_eq!(first_slice("abcde"), Some(2));
        assert_eq!(first_slice("abcacde"), Some(5));
        assert_eq!(first_slice("abcda"), None);
    }

    #[tokio::test]
    async fn slice_of_large_jobs_has_fewer_jobs() {
        let (mut rest, _result) = call(vec![many(0..100, false)]);
        rest.bytes = 100 * (64 << 10);
        let slice = rest.cut_slice(256).expect("6 MiB");
        assert_eq!((slice.commands[0].new_jobs().len(), slice.bytes), (8, 512 << 10));
    }

    #[tokio::test]
    async fn outcome_is_unknown_if_only_some_slices_are_applied() {
        for is_first_lost in [true, false] {
            let (mut rest, result) = call(vec![many(0..10, false)]);
            let first = rest.cut_slice(4).expect("ten jobs");
            let (lost, applied) = if is_first_lost { (first, rest) } else { (rest, first) };
            lost.status.take_back();
            lost.fail("a reason");
            apply(applied);
            assert!(matches!(result.await, Ok(Err(ProposeError::Unknown { .. }))));
        }
    }

    #[tokio::test]
    async fn restored_call_has_all_jobs_and_abandons_its_slices() {
        let (mut rest, _result) = call(vec![many(0..10, false)]);
        let bytes = rest.bytes;
        let slice = rest.cut_slice(4).expect("ten jobs");
        assert!(slice.is_slice() && !rest.is_slice());
        rest.restore_slices();
        assert_eq!((rest.commands, rest.bytes), (vec![many(0..10, false)], bytes));
        assert!(slice.abandoned());
    }
}
