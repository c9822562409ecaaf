//! I23: no job starts while its queue or kind is paused. Checked at every job start in the log, and from the clients'
//! view by comparing fencing tokens with the log indexes of the pause and resume.
//!
//! A suspended tenant starts no job either, and accepts only the jobs that the cluster has promised to enqueue. Checked
//! against the log.

use std::collections::{HashMap, HashSet};

use crate::check::Findings;
use crate::facts::{Call, End, Facts, Fast, Line, NameNo};
use crate::history::{Effect, Id, Micros, Name, Origin};

/// The target of a pause: whether it is a kind rather than a queue, its tenant and its name.
type PauseTarget = (bool, Name, Name);

pub(super) fn check(facts: &Facts, findings: &mut Findings) {
    check_externally(facts, findings);
    check_against_log(facts, findings);
    check_suspensions(facts, findings);
}

/// A call that paused or resumed a queue or kind, as observed by its caller.
struct Change {
    is_pause: bool,
    /// The earliest log index at which the change may have taken effect. A duplicate of the request may have been
    /// applied first, in which case the response has the index of a later entry that changed nothing.
    first: u64,
    /// The log index by which the change had taken effect, or `None` if there was no response. With real processes,
    /// responses contain no index, so a resume uses an index that was known before the call. That is sufficient,
    /// because a single caller pauses and resumes alternately in those runs.
    last: Option<u64>,
    line: Line,
}

/// The ranges of log indexes in which a queue or kind was definitely paused, sorted by start. Each element has a start,
/// the latest end of all ranges up to it, and the history line of the pause with that end.
struct PausedRanges(Vec<(u64, u64, Line)>);

impl PausedRanges {
    fn of(changes: &[Change]) -> Self {
        let resumed = |stop: &Change| {
            let resumes = changes.iter().filter(|change| !change.is_pause);
            let later = resumes.filter(|resume| resume.last.is_none_or(|last| last >= stop.first));
            later.map(|resume| resume.first).min().unwrap_or(u64::MAX)
        };
        let stops = changes.iter().filter(|change| change.is_pause);
        let mut all: Vec<_> = stops
            .filter_map(|stop| Some((stop.last?, resumed(stop), stop.line)))
            .collect();
        all.sort_unstable();
        for at in 1..all.len() {
            if all[at - 1].1 > all[at].1 {
                (all[at].1, all[at].2) = (all[at - 1].1, all[at - 1].2);
            }
        }
        Self(all)
    }

    fn at(&self, index: u64) -> Option<Line> {
        let started = self.0.partition_point(|(start, ..)| *start <= index);
        let (_, end, line) = self.0[..started].last()?;
        (index < *end).then_some(*line)
    }
}

/// The highest log index that any response had reported as committed, as a function of time.
struct Committed(Vec<(Micros, u64)>);

impl Committed {
    fn of(facts: &Facts) -> Self {
        let told = |call: &Call| call.completed.map(|stamp| stamp.at).zip(call.index);
        let answers = facts.calls.iter().filter_map(told);
        // The version of a job in a read is the log index of its last change.
        let reads = facts.reads.iter().filter_map(|read| {
            let (.., version) = read.seen?;
            Some((facts.call(read.call).completed?.at, version))
        });
        let mut all: Vec<_> = answers.chain(reads).collect();
        all.sort_unstable();
        let mut highest = 0;
        for (_, index) in &mut all {
            highest = highest.max(*index);
            *index = highest;
        }
        Self(all)
    }

    fn before(&self, at: Micros) -> u64 {
        let told = self.0.partition_point(|(told, _)| *told < at);
        told.checked_sub(1).map_or(0, |last| self.0[last].1)
    }
}

fn check_externally(facts: &Facts, findings: &mut Findings) {
    if facts.pauses.is_empty() {
        return;
    }
    let committed = Committed::of(facts);
    let mut changes: HashMap<(bool, (NameNo, NameNo)), Vec<Change>, Fast> = HashMap::default();
    // For each caller, target and direction: the earliest index at which a call without a response may have taken
    // effect.
    let mut unknown: HashMap<_, u64, Fast> = HashMap::default();
    for pause in &facts.pauses {
        let call = facts.call(pause.call);
        let what = (pause.of_kind, pause.what);
        // A caller that received no response may retry with the same request id.
        let before = unknown.remove(&(call.process, what, pause.paused));
        if call.end == End::Fail {
            continue;
        }
        let last = call.index.filter(|_| call.end == End::Ok);
        let first = before.unwrap_or_else(|| committed.before(call.invoked.at) + 1);
        if last.is_none() {
            unknown.insert((call.process, what, pause.paused), first);
        }
        changes.entry(what).or_default().push(Change {
            is_pause: pause.paused,
            first: last.map_or(first, |last| first.min(last)),
            last,
            line: call.invoked.line,
        });
    }
    let stops: HashMap<_, PausedRanges, Fast> = changes
        .iter()
        .map(|(what, all)| (*what, PausedRanges::of(all)))
        .collect();
    let mut queue_of: Vec<Option<(NameNo, NameNo)>> = vec![None; facts.jobs()];
    for row in &facts.last.jobs {
        queue_of[row.job as usize] = Some((row.tenant, row.queue));
    }
    let asks = facts.requests_by_job();
    for attempt in &facts.attempts {
        let job = attempt.job as usize;
        let queue = queue_of[job].map(|queue| (false, queue));
        let kind = asks[job].map(|ask| (true, (ask.tenant, ask.kind)));
        for what in [queue, kind].into_iter().flatten() {
            let Some(stopped) = stops.get(&what) else { continue };
            findings.count_checked(1);
            if let Some(line) = stopped.at(attempt.fence >> 24) {
                let started = attempt.started.map_or(line, |stamp| stamp.line);
                findings.add_violation([line, started], || {
                    format!(
                        "job {} was granted under fence {} {}",
                        facts.id(attempt.job),
                        attempt.fence,
                        if what.0 {
                            "and its kind is stopped"
                        } else {
                            "in a stopped queue"
                        }
                    )
                });
            }
        }
    }
}

fn check_against_log(facts: &Facts, findings: &mut Findings) {
    let mut stopped: HashSet<PauseTarget, Fast> = HashSet::default();
    let mut jobs: HashMap<Id, [PauseTarget; 2], Fast> = HashMap::default();
    let (mut grants, mut any) = (0, false);
    for (index, entry) in &facts.entries {
        for effect in &entry.effects {
            match effect {
                Effect::Paused { tenant, queue, paused } => {
                    any |= *paused;
                    set_paused(&mut stopped, (false, tenant.clone(), queue.clone()), *paused);
                }
                Effect::KindPaused { tenant, kind, paused } => {
                    any |= *paused;
                    set_paused(&mut stopped, (true, tenant.clone(), kind.clone()), *paused);
                }
                Effect::Accepted(job) => {
                    let queue = (false, job.tenant.clone(), job.queue.clone());
                    let kind = (true, job.tenant.clone(), job.kind.clone());
                    jobs.insert(job.job, [queue, kind]);
                }
                Effect::Granted { job, .. } => {
                    grants += 1;
                    let own = jobs.get(job).map_or_default(<[PauseTarget; 2]>::as_slice);
                    for (is_kind, _, name) in own.iter().filter(|what| stopped.contains(*what)) {
                        findings.add_violation([entry.line], || {
                            let what = if *is_kind { "kind" } else { "queue" };
                            format!("job {job} of stopped {what} {name:?} was granted at index {index}")
                        });
                    }
                }
                Effect::Ended { job, .. } => {
                    jobs.remove(job);
                }
                _ => {}
            }
        }
    }
    // If nothing was ever paused, the grants do not exercise this invariant.
    findings.count_checked(if any { grants } else { 0 });
}

fn check_suspensions(facts: &Facts, findings: &mut Findings) {
    let mut suspended_tenants: HashSet<&Name, Fast> = HashSet::default();
    let mut tenant_of: HashMap<Id, &Name, Fast> = HashMap::default();
    for (index, entry) in &facts.entries {
        for effect in &entry.effects {
            let (job, what) = match effect {
                Effect::Suspended { tenant, suspended } => {
                    if *suspended {
                        findings.count_checked(1);
                        suspended_tenants.insert(tenant);
                    } else {
                        suspended_tenants.remove(tenant);
                    }
                    continue;
                }
                Effect::Accepted(job) => {
                    tenant_of.insert(job.job, &job.tenant);
                    let is_follow_up = job.origin == Origin::Parent && job.extras.parent_step.is_none();
                    if is_follow_up || matches!(job.origin, Origin::Callback | Origin::Cancel | Origin::Alert) {
                        continue;
                    }
                    (job.job, "accepted")
                }
                Effect::Granted { job, .. } => (*job, "started"),
                _ => continue,
            };
            if let Some(tenant) = tenant_of.get(&job).filter(|tenant| suspended_tenants.contains(*tenant)) {
                findings.add_violation([entry.line], || {
                    format!("at index {index} job {job} of the suspended tenant {tenant:?} is {what}")
                });
            }
        }
    }
}

fn set_paused(stopped: &mut HashSet<PauseTarget, Fast>, what: PauseTarget, paused: bool) {
    if paused {
        stopped.insert(what);
    } else {
        stopped.remove(&what);
    }
}

#[cfg(test)]
mod tests {
    use crate::check::by_hand::*;

    #[test]
    fn rejects_invalid_histories() {
        assert_detects(
            super::check,
            &[
                &|history| history.extend(pause(9, 1, "mail", true, 1)),
                &|history| history.extend(pause(9, 1, "mail", true, 10)),
                &|history| history.extend(pause_kind(9, 1, "send", true, 10)),
                &|history| {
                    history.push(applied(
                        20,
                        vec![
                            kind_paused("send", true),
                            accepted(id(9), 0),
                            granted(id(9), 20 << 24, 1),
                        ],
                    ));
                },
                &|history| {
                    history.push(applied(
                        20,
                        vec![paused("mail", true), accepted(id(9), 0), granted(id(9), 20 << 24, 1)],
                    ));
                },
                &|history| history.extend([pause(9, 1, "mail", true, 1), pause(8, 1, "mail", false, 10)].concat()),
                // As with real processes, only a read reveals a log index.
                &|history| {
                    for record in history.iter_mut() {
                        if let Record::Complete(complete) = record {
                            complete.index = None;
                        }
                    }
                    let mut seen = read(9, 1, A, JobState::Succeeded, 4);
                    if let [Record::Invoke(invoke), Record::Complete(complete)] = &mut seen {
                        (invoke.at, complete.at, complete.index) = (22_000, 23_000, None);
                    }
                    let stopped = [pause(9, 2, "mail", true, 1), pause(9, 3, "mail", false, 4)].concat();
                    history.extend(seen.into_iter().chain(stopped));
                },
            ],
        );
    }

    fn suspension(suspended: bool) -> Effect {
        let tenant = "t".into();
        Effect::Suspended { tenant, suspended }
    }

    /// Adds log entries to a test history in which job 9 is accepted and its tenant is suspended, followed by
    /// `effects`.
    fn while_suspended(history: &mut Vec<Record>, effects: Vec<Effect>) {
        history.push(applied(20, vec![accepted(id(9), 0), suspension(true)]));
        history.push(applied(21, effects));
    }

    fn created_by(origin: Origin) -> Effect {
        accepted_as(id(10), |job| job.origin = origin)
    }

    #[test]
    fn rejects_work_of_suspended_tenant() {
        assert_detects(
            super::check,
            &[
                &|history| while_suspended(history, vec![granted(id(9), 21 << 24, 1)]),
                &|history| while_suspended(history, vec![created_by(Origin::Api)]),
                &|history| while_suspended(history, vec![created_by(Origin::Schedule)]),
                &|history| while_suspended(history, vec![created_by(Origin::Cancel), granted(id(10), 21 << 24, 1)]),
            ],
        );
    }

    #[test]
    fn accepts_promised_jobs_and_work_after_resume() {
        for effects in [
            vec![created_by(Origin::Callback)],
            vec![suspension(false), created_by(Origin::Api), granted(id(9), 21 << 24, 1)],
        ] {
            accept(super::check, &|history| while_suspended(history, effects.clone()));
        }
    }

    #[test]
    fn duplicate_resume_may_take_effect_earlier() {
        accept(super::check, &|history| {
            let mut resume = pause(8, 1, "mail", false, 10);
            if let Record::Invoke(invoke) = &mut resume[0] {
                invoke.at = 0;
            }
            history.extend([pause(9, 1, "mail", true, 1), resume].concat());
        });
    }

    #[test]
    fn retried_pause_may_precede_resume() {
        accept(super::check, &|history| {
            let mut first = pause(9, 1, "mail", true, 0);
            if let [Record::Invoke(invoke), Record::Complete(complete)] = &mut first {
                invoke.at = 0;
                complete.outcome = Outcome::Info("timeout".into());
            }
            history.extend([first, pause(8, 1, "mail", false, 2), pause(9, 2, "mail", true, 3)].concat());
        });
    }
}
