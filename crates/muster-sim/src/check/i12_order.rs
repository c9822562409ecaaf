//! I12: jobs with one ordering key run one at a time, in order of acceptance. Checked against the attempts whose
//! reports were accepted, and at every job start in the log, where a dead job with the strict policy must also block
//! its successors. A bulk retry or replay must keep the original order.

use std::collections::{BTreeMap, HashMap, HashSet};

use crate::check::Findings;
use crate::facts::{End, Facts, Fast, JobNo, Line, NameNo};
use crate::history::{AcceptedJob, Effect, Id, JobState, Micros, Name};

pub(super) fn check(facts: &Facts, findings: &mut Findings) {
    check_externally(facts, findings);
    check_against_log(facts, findings);
}

/// Identifies the jobs that must run in order: tenant, queue and ordering key, as interned names.
type Group = (NameNo, NameNo, NameNo);

/// A job with an ordering key, as observed by its client and its workers.
#[derive(Default)]
struct Seen {
    invoked: Micros,
    acknowledged: Option<Micros>,
    /// The time and history line of the job's first and last start, among the attempts whose reports were accepted.
    began: Option<((Micros, Line), (Micros, Line))>,
}

fn check_externally(facts: &Facts, findings: &mut Findings) {
    let mut groups: BTreeMap<Group, BTreeMap<JobNo, Seen>> = BTreeMap::new();
    let mut group_of: HashMap<JobNo, Group, Fast> = HashMap::default();
    for ask in &facts.job_requests {
        // A redriven job may take the dead job's position, and the response does not show whether it did.
        let (Some(key), None) = (ask.ordering, ask.redrives) else {
            continue;
        };
        let group = (ask.tenant, ask.queue, key);
        group_of.insert(ask.job, group);
        let call = facts.call(ask.call);
        let seen = groups.entry(group).or_default().entry(ask.job).or_insert_with(|| Seen {
            invoked: call.invoked.at,
            ..Seen::default()
        });
        seen.invoked = seen.invoked.min(call.invoked.at);
        let own = ask.end == End::Ok && ask.answer.is_some_and(|(job, ..)| job == ask.job);
        if let Some(done) = call.completed.filter(|_| own) {
            seen.acknowledged = Some(seen.acknowledged.map_or(done.at, |at| at.min(done.at)));
        }
    }
    // At equal times, ends sort before starts.
    let mut edges: Vec<(Group, Micros, bool, Line)> = Vec::new();
    for attempt in facts.attempts.iter().filter(|attempt| attempt.accepted.is_some()) {
        let (Some(group), Some(started), Some((ended, _))) =
            (group_of.get(&attempt.job), attempt.started, attempt.ended)
        else {
            continue;
        };
        // An attempt of zero duration cannot overlap another attempt.
        if ended.at > started.at {
            edges.push((*group, started.at, true, started.line));
            edges.push((*group, ended.at, false, ended.line));
        }
        if let Some(seen) = groups.get_mut(group).and_then(|jobs| jobs.get_mut(&attempt.job)) {
            let this = (started.at, started.line);
            let (first, last) = seen.began.unwrap_or((this, this));
            seen.began = Some((first.min(this), last.max(this)));
        }
    }
    one_at_a_time(facts, findings, edges);
    for jobs in groups.values() {
        in_order(findings, jobs.values());
    }
}

fn one_at_a_time(facts: &Facts, findings: &mut Findings, mut edges: Vec<(Group, Micros, bool, Line)>) {
    edges.sort_unstable();
    let mut running: Option<(Group, Line)> = None;
    for (group, at, begins, line) in edges {
        findings.count_checked(1);
        let before = running.filter(|(other, _)| *other == group);
        if let (Some((_, other)), true) = (before, begins) {
            findings.add_violation([other, line], || {
                format!("two jobs of ordering key {:?} ran at {at} µs", facts.name(group.2))
            });
        }
        running = begins.then_some((group, line));
    }
}

/// Checks that if one job was acknowledged before another was submitted, the last attempt of the first job starts
/// before the first attempt of the second.
fn in_order<'s>(findings: &mut Findings, jobs: impl Iterator<Item = &'s Seen>) {
    let began: Vec<&Seen> = jobs.filter(|seen| seen.began.is_some()).collect();
    let mut by_invoked = began.clone();
    by_invoked.sort_unstable_by_key(|seen| seen.invoked);
    let mut by_acknowledged: Vec<&Seen> = began.into_iter().filter(|seen| seen.acknowledged.is_some()).collect();
    by_acknowledged.sort_unstable_by_key(|seen| seen.acknowledged);
    let mut earlier = by_acknowledged.into_iter().peekable();
    let mut last: Option<(Micros, Line)> = None;
    for seen in by_invoked {
        while let Some(before) = earlier.next_if(|before| before.acknowledged < Some(seen.invoked)) {
            last = last.max(before.began.map(|(_, last)| last));
        }
        let (Some((first, _)), Some(before)) = (seen.began, last) else {
            continue;
        };
        findings.count_checked(1);
        if before.0 > first.0 {
            findings.add_violation([before.1, first.1], || {
                format!(
                    "a job began at {} µs and one accepted before it at {} µs",
                    first.0, before.0
                )
            });
        }
    }
}

/// The checker's model of one ordering key: its live jobs in order, and the dead job that blocks them, if any.
///
/// Within an entry, `Ended` effects follow `Accepted` effects, so a job's death can be recorded after its redrive.
/// `settled` contains such jobs.
#[derive(Default)]
struct KeyState {
    live: Vec<Id>,
    held_by: Option<Id>,
    settled: HashSet<Id, Fast>,
    ranks: HashMap<Id, Rank, Fast>,
    /// For each bulk retry, the original position of the last job that it redrove.
    retried: HashMap<u64, usize, Fast>,
}

/// The position of a job among the jobs with its ordering key. For a redriven job that may resume its old position,
/// `first` is the position of the original enqueue.
#[derive(Clone, Copy)]
struct Rank {
    own: usize,
    first: Option<usize>,
}

impl KeyState {
    /// Returns whether a job of a bulk retry follows all jobs of that retry that were originally enqueued before it.
    fn keeps_order(&mut self, job: &AcceptedJob) -> bool {
        let original = job.redrives.or(job.extras.replays).and_then(|job| self.ranks.get(&job));
        let Some(original) = original.filter(|_| job.extras.retry != 0) else {
            return true;
        };
        let position = original.first.unwrap_or(original.own);
        self.retried
            .insert(job.extras.retry, position)
            .is_none_or(|previous| previous <= position)
    }

    fn accept(&mut self, job: &AcceptedJob) {
        let dead = job.redrives.and_then(|dead| self.ranks.get(&dead).copied());
        let first = dead.filter(|_| job.returns).map(|dead| dead.first.unwrap_or(dead.own));
        let dying = job.redrives.filter(|dead| self.live.contains(dead));
        let own = match (dead, first) {
            (Some(dead), _) if dying.is_some() || self.held_by == job.redrives => dead.own,
            (_, Some(first)) if self.is_open(first) => first,
            _ => self.ranks.len(),
        };
        self.held_by = self.held_by.filter(|holder| Some(*holder) != job.redrives);
        self.settled.extend(dying);
        let at = self.live.partition_point(|other| self.ranks[other].own <= own);
        self.live.insert(at, job.job);
        self.ranks.insert(job.job, Rank { own, first });
    }

    /// Returns whether a redriven job may resume its original `position` in the order. The position must be free, and
    /// either a dead job blocks the key or an earlier redriven job has resumed its position at the front.
    fn is_open(&self, position: usize) -> bool {
        let mut taken = self.live.iter().chain(&self.held_by).map(|job| self.ranks[job].own);
        let head = self.live.first().map(|head| self.ranks[head]);
        taken.all(|own| own != position)
            && (self.held_by.is_some() || head.is_some_and(|head| head.own < position && head.first == Some(head.own)))
    }
}

/// Identifies the jobs that must run in order: tenant, queue and ordering key.
type Key = (Name, Name, Name);

/// Returns whether `step` depends directly on `other` in the same workflow.
fn depends_on(step: &AcceptedJob, other: &AcceptedJob) -> bool {
    (step.member.as_ref().zip(other.member.as_ref())).is_some_and(|(step, other)| {
        step.workflow == other.workflow && step.parents.iter().any(|parent| parent.position == other.position)
    })
}

fn check_against_log(facts: &Facts, findings: &mut Findings) {
    let mut rows: HashMap<Key, KeyState, Fast> = HashMap::default();
    let mut jobs: HashMap<Id, (Key, &AcceptedJob), Fast> = HashMap::default();
    for (index, entry) in &facts.entries {
        for effect in &entry.effects {
            match effect {
                Effect::Accepted(job) => {
                    let Some(key) = &job.claims.ordering_key else {
                        continue;
                    };
                    let group = (job.tenant.clone(), job.queue.clone(), key.clone());
                    let row = rows.entry(group.clone()).or_default();
                    if !row.keeps_order(job) {
                        findings.add_violation([entry.line], || {
                            format!(
                                "at index {index} a bulk retry enqueues job {} after a later job of {group:?}",
                                job.job
                            )
                        });
                    }
                    row.accept(job);
                    jobs.insert(job.job, (group, job));
                }
                // A step that reacts to the death of the key's holder runs outside the order.
                Effect::Entered { job, .. } => {
                    let Some((group, step)) = jobs.get(job) else { continue };
                    let row = rows.entry(group.clone()).or_default();
                    if row.held_by.is_some_and(|holder| depends_on(step, jobs[&holder].1)) {
                        row.live.retain(|other| other != job);
                        jobs.remove(job);
                    }
                }
                Effect::Granted { job, .. } => {
                    let Some((group, _)) = jobs.get(job) else { continue };
                    findings.count_checked(1);
                    let row = rows.entry(group.clone()).or_default();
                    if row.live.first() != Some(job) || row.held_by.is_some() {
                        let (live, held_by) = (&row.live, row.held_by);
                        findings.add_violation([entry.line], || {
                            format!(
                                "job {job} starts at index {index}, but of {group:?} come first {live:?}, held by {held_by:?}"
                            )
                        });
                    }
                }
                Effect::Ended { job, state, .. } => {
                    let Some((group, accepted)) = jobs.get(job) else {
                        continue;
                    };
                    let row = rows.entry(group.clone()).or_default();
                    row.live.retain(|other| other != job);
                    if *state == JobState::Dead && accepted.claims.strict && !row.settled.remove(job) {
                        row.held_by = Some(*job);
                    }
                }
                Effect::Released { job } => {
                    if let Some((group, _)) = jobs.get(job) {
                        let row = rows.entry(group.clone()).or_default();
                        row.held_by = row.held_by.filter(|held_by| held_by != job);
                    }
                }
                _ => {}
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::check::by_hand::*;

    fn ordered(job: Id, strict: bool) -> Effect {
        let Effect::Accepted(mut accepted) = accepted(job, 0) else {
            unreachable!()
        };
        accepted.claims.ordering_key = Some("k".into());
        accepted.claims.strict = strict;
        Effect::Accepted(accepted)
    }

    fn enqueue_ordered(history: &mut Vec<Record>, job: Id, number: u32, at: Micros) {
        let mut args = args(job, None);
        args.claims.ordering_key = Some("k".into());
        history.extend(enqueue_at(at, 9, number, args, Some((job, false))));
    }

    #[test]
    fn rejects_invalid_histories() {
        assert_detects(
            super::check,
            &[
                &|history| {
                    // The two jobs run concurrently.
                    enqueue_ordered(history, id(9), 1, 1_000);
                    enqueue_ordered(history, id(10), 2, 3_000);
                    replace_attempt(history, [11_000, 19_000, 20_000], id(9), 5 << 24, How::Succeeded);
                    replace_attempt(history, [18_000, 29_000, 30_000], id(10), 6 << 24, How::Succeeded);
                },
                &|history| {
                    // The second job runs first.
                    enqueue_ordered(history, id(9), 1, 1_000);
                    enqueue_ordered(history, id(10), 2, 3_000);
                    replace_attempt(history, [11_000, 19_000, 20_000], id(10), 5 << 24, How::Succeeded);
                    replace_attempt(history, [21_000, 29_000, 30_000], id(9), 6 << 24, How::Succeeded);
                },
                &|history| {
                    history.push(applied(20, vec![ordered(id(9), false), ordered(id(10), false)]));
                    history.push(applied(21, vec![granted(id(10), 21 << 24, 1)]));
                },
                &|history| {
                    let replay = |original: u128| {
                        let mut effect = ordered(id(original + 10), false);
                        if let Effect::Accepted(job) = &mut effect {
                            (job.extras.replays, job.extras.retry) = (Some(id(original)), 1);
                        }
                        effect
                    };
                    history.push(applied(20, vec![ordered(id(9), false), ordered(id(10), false)]));
                    history.push(applied(21, vec![replay(10), replay(9)]));
                },
                &|history| {
                    history.push(applied(20, vec![ordered(id(9), true), ordered(id(10), true)]));
                    history.push(applied(
                        21,
                        vec![granted(id(9), 21 << 24, 1), ended(id(9), JobState::Dead)],
                    ));
                    history.push(applied(22, vec![granted(id(10), 22 << 24, 1)]));
                },
            ],
        );
    }
}
