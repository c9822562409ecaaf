//! Independently computes when finished jobs leave the history, from tenant retention rules and purges.
//!
//! The cluster's own retention is at least a day, which exceeds the length of any run.

use std::collections::{HashMap, HashSet};

use crate::facts::{Facts, Fast};
use crate::history::{AcceptedJob, Effect, Id, JobState, Keep, Name, Purge};

/// A placeholder for a log index that the test run did not reach.
pub(super) const NEVER: u64 = u64::MAX;
/// The shortest retention of a job in debug mode, in milliseconds.
const DEBUG_RETENTION: u64 = 7 * 24 * 3_600_000;

/// The retention rules of each tenant.
pub(super) type Rules<'f> = HashMap<&'f Name, &'f [Keep], Fast>;

/// A finished job, and the range of log indexes within which retention or a purge should remove it from the job
/// history.
pub(super) struct Departure<'f> {
    pub(super) job: &'f AcceptedJob,
    pub(super) state: JobState,
    /// The log index from which the job may be missing from the history.
    pub(super) may: u64,
    /// The log index from which the job must be missing from the history.
    pub(super) must: u64,
    /// The first purge that selected the job, with its log index.
    pub(super) purged: Option<(u64, &'f Purge)>,
    ended: u64,
    /// Whether the job is dead and blocks the other jobs with its ordering key.
    blocks_order: bool,
}

/// The finished jobs that retention or a purge may have removed from the job history by the end of a test run.
pub(super) struct Departures<'f>(pub(super) HashMap<Id, Departure<'f>, Fast>);

impl<'f> Departures<'f> {
    pub(super) fn of(facts: &'f Facts) -> Self {
        let times: Vec<(u64, u64)> = facts.entries.iter().map(|(index, entry)| (entry.now, *index)).collect();
        let index_at = |time: u64| {
            times
                .get(times.partition_point(|(now, _)| *now < time))
                .map_or(NEVER, |(_, index)| *index)
        };
        let mut rules: Rules<'f> = HashMap::default();
        let mut live: HashMap<Id, &AcceptedJob, Fast> = HashMap::default();
        let mut ended: HashMap<Id, Departure<'f>, Fast> = HashMap::default();
        // The finished jobs that a purge may still find, by tenant.
        let mut retained: HashMap<&Name, Vec<Id>, Fast> = HashMap::default();
        let mut debugged: HashSet<Id, Fast> = HashSet::default();
        for (&index, entry) in &facts.entries {
            for effect in &entry.effects {
                match effect {
                    Effect::Retention { tenant, rules: own } => {
                        rules.insert(tenant, own);
                    }
                    Effect::Accepted(job) => {
                        live.insert(job.job, job);
                    }
                    Effect::Debugged { job } => {
                        debugged.insert(*job);
                    }
                    &Effect::Ended { job: id, state, .. } => {
                        let Some(job) = live.remove(&id) else { continue };
                        let blocks_order = state == JobState::Dead && job.claims.strict;
                        let mut own = Departure {
                            job,
                            state,
                            may: NEVER,
                            must: NEVER,
                            purged: None,
                            ended: index,
                            blocks_order,
                        };
                        if let Some(time) = retention(&rules, job, state).filter(|_| !blocks_order) {
                            let time = if debugged.contains(&id) {
                                time.max(DEBUG_RETENTION)
                            } else {
                                time
                            };
                            // Dead jobs are removed in groups, up to 1/64 of their retention period late.
                            let later = if state == JobState::Dead { time / 64 } else { 0 };
                            (own.may, own.must) = (index_at(entry.now + time), index_at(entry.now + time + later));
                        }
                        // A retry of the job's workflow or batch may need the job for longer.
                        if job.member.is_some() || (job.batch.is_some() && state == JobState::Expired) {
                            own.must = NEVER;
                        }
                        ended.insert(id, own);
                        retained.entry(&job.tenant).or_default().push(id);
                    }
                    Effect::Released { job } => {
                        let Some(own) = ended.get_mut(job) else { continue };
                        own.blocks_order = false;
                        // Only the earliest removal is known, because a node updates the row's removal time only at its
                        // next checkpoint.
                        own.may =
                            retention(&rules, own.job, own.state).map_or(NEVER, |time| index_at(entry.now + time));
                    }
                    Effect::Purged(purge) => {
                        let stays = |job: &Id| ended.get_mut(job).is_some_and(|own| own.survives_purge(purge, index));
                        retained.entry(&purge.tenant).or_default().retain(stays);
                    }
                    _ => {}
                }
            }
        }
        ended.retain(|_, own| own.may != NEVER);
        Self(ended)
    }

    /// Returns whether retention or a purge may have removed the job from the job history by the end of the test run.
    pub(super) fn may_be_missing(&self, job: Id) -> bool {
        self.0.contains_key(&job)
    }
}

/// Returns the retention period of a job that finishes in `state` under the most specific rule, or `None` if it is
/// retained forever.
pub(super) fn retention(rules: &Rules<'_>, job: &AcceptedJob, state: JobState) -> Option<u64> {
    let rules = rules.get(&job.tenant)?;
    let (kind, state) = (&*job.kind, Some(state));
    let rule = |wanted| rules.iter().find(|rule| (&*rule.kind, rule.state) == wanted);
    let rule = [(kind, state), (kind, None), ("", state), ("", None)]
        .into_iter()
        .find_map(rule)?;
    Some(rule.time).filter(|time| *time > 0)
}

impl<'f> Departure<'f> {
    /// Applies a purge of the job's tenant. Returns true if the job may still be in the history afterwards.
    fn survives_purge(&mut self, purge: &'f Purge, index: u64) -> bool {
        let matches_filter = purge.queue.as_ref().is_none_or(|queue| *queue == self.job.queue)
            && (purge.states.is_empty() || purge.states.contains(&self.state))
            && (purge.as_of == 0 || self.ended <= purge.as_of)
            && purge.jobs.as_ref().is_none_or(|jobs| jobs.contains(&self.job.job));
        if matches_filter && !self.blocks_order && self.ended < index {
            (self.may, self.must) = (self.may.min(index), self.must.min(index));
            self.purged.get_or_insert((index, purge));
        }
        self.must > index
    }
}
