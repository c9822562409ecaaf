//! I49: for a suspect (a job that has crashed a worker before), a lost worker or a timeout counts against the job's
//! limits exactly if its handler may have started. It may have started if its worker confirmed the start or cannot
//! confirm starts. Only a job that has crashed is a suspect, and a job succeeds only if it may have started. A
//! suspect is isolated exactly if one more crash would make it dead. Checked against the log.

use std::collections::{HashMap, HashSet};

use crate::check::Findings;
use crate::facts::{Facts, Fast};
use crate::history::{Effect, How, Id, ReportVerdict};

/// The running jobs that are suspected of crashing workers, and whose worker has not yet confirmed that the handler
/// started.
#[derive(Default)]
pub(super) struct Unconfirmed(HashSet<Id, Fast>);

impl Unconfirmed {
    /// Updates the set from one effect of a log entry. Returns the job if the effect is the first confirmation that its
    /// current attempt has started.
    pub(super) fn follow(&mut self, effect: &Effect) -> Option<Id> {
        match *effect {
            Effect::Granted { job, .. } => drop(self.0.remove(&job)),
            Effect::Suspect { job } => drop(self.0.insert(job)),
            Effect::StartConfirmed { job } => return self.0.take(&job),
            _ => {}
        }
        None
    }
}

pub(super) fn check(facts: &Facts, findings: &mut Findings) {
    if !findings.needs_server(facts) {
        return;
    }
    check_isolation(facts, findings);
    let mut unconfirmed = Unconfirmed::default();
    let (mut confirming, mut crashed) = (HashSet::<Id, Fast>::default(), HashSet::<Id, Fast>::default());
    let failing_on_timeout = facts.failing_on_timeout();
    let mut sessions: HashMap<Id, Id, Fast> = HashMap::default();
    for (index, entry) in &facts.entries {
        for effect in &entry.effects {
            unconfirmed.follow(effect);
            let has_not_started = |job: &Id| {
                unconfirmed.0.contains(job) && sessions.get(job).is_some_and(|session| confirming.contains(session))
            };
            let verdict = match effect {
                Effect::Suspect { job } => Some((
                    job,
                    crashed.contains(job) || failing_on_timeout.contains(job),
                    "is a suspect, but has not crashed",
                )),
                Effect::NotCharged { job } => Some((job, has_not_started(job), "is not charged, but may have started")),
                Effect::Revoked {
                    job,
                    why: How::Crashed | How::TimedOut,
                    ..
                } => Some((job, !has_not_started(job), "is charged, but has not started")),
                Effect::Reported {
                    job,
                    how: How::Succeeded,
                    verdict: ReportVerdict::Accepted,
                    ..
                } => Some((job, !has_not_started(job), "succeeds, but its start was not confirmed")),
                _ => None,
            };
            if let Some((job, holds, violation)) = verdict {
                findings.count_checked(1);
                if !holds {
                    findings.add_violation([entry.line], || format!("at index {index}, job {job} {violation}"));
                }
            }
            match *effect {
                Effect::ConfirmsStarts { session } => drop(confirming.insert(session)),
                Effect::Granted { job, session, .. } => drop(sessions.insert(job, session)),
                Effect::Revoked {
                    job, why: How::Crashed, ..
                }
                | Effect::Reported {
                    job,
                    how: How::Crashed,
                    verdict: ReportVerdict::Accepted,
                    ..
                } => drop(crashed.insert(job)),
                _ => {}
            }
        }
    }
}

/// Checks that a suspect's lease requests isolation exactly for the job's last permitted crash. Jobs whose payload was
/// replaced are excluded, because a replacement can change their limit and their count.
///
/// A job with `fail_on_timeout` confirms its start even if it is no suspect. The log does not distinguish a lost worker
/// from a lost node, which makes no suspect, so such a job must be isolated only after a worker has reported a crash.
fn check_isolation(facts: &Facts, findings: &mut Findings) {
    // For each job: the number of crashes that it has left, and its limit.
    let mut crashes_left: HashMap<Id, (u32, u32), Fast> = HashMap::default();
    let mut isolated = None;
    let (replaced, failing_on_timeout) = (facts.replaced(), facts.failing_on_timeout());
    let mut reported_crash = HashSet::<Id, Fast>::default();
    for (index, entry) in &facts.entries {
        for effect in &entry.effects {
            match effect {
                Effect::Accepted(job) if !replaced.contains(&job.job) => {
                    crashes_left.insert(job.job, (job.max_crashes, job.max_crashes));
                }
                Effect::JobSuspended { job, .. } => {
                    crashes_left.entry(*job).and_modify(|(left, limit)| *left = *limit);
                    reported_crash.remove(job);
                }
                Effect::Revoked {
                    job, why: How::Crashed, ..
                }
                | Effect::Reported {
                    job,
                    how: How::Crashed,
                    verdict: ReportVerdict::Accepted,
                    ..
                } => {
                    crashes_left
                        .entry(*job)
                        .and_modify(|(left, _)| *left = left.saturating_sub(1));
                    reported_crash.extend(matches!(effect, Effect::Reported { .. }).then_some(*job));
                }
                Effect::Isolated { job } => isolated = Some(job),
                Effect::Suspect { job } => {
                    let is_isolated = isolated.take() == Some(job);
                    let Some((left, _)) = crashes_left.get(job) else {
                        continue;
                    };
                    findings.count_checked(1);
                    let is_suspect = is_isolated || !failing_on_timeout.contains(job) || reported_crash.contains(job);
                    if is_suspect && is_isolated != (*left <= 1) {
                        let verb = if is_isolated { "is" } else { "is not" };
                        findings.add_violation([entry.line], || {
                            format!("at index {index}, job {job} {verb} isolated with {left} crashes left")
                        });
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

    const JOB: Id = id(9);
    const CONFIRMS: Effect = Effect::ConfirmsStarts { session: SESSION };
    const CONFIRMED: Effect = Effect::StartConfirmed { job: JOB };
    const NOT_CHARGED: Effect = Effect::NotCharged { job: JOB };
    const SUSPECT: Effect = Effect::Suspect { job: JOB };

    fn lost(why: How) -> Effect {
        let (job, fence) = (JOB, 20 << 24);
        Effect::Revoked { job, fence, why }
    }

    /// Adds log entries to a test history in which a job crashes once and is leased again as a crash suspect, followed
    /// by `effects`.
    fn suspect_then(history: &mut Vec<Record>, effects: Vec<Effect>) {
        let first = vec![accepted(JOB, 0), granted(JOB, 20 << 24, 1), lost(How::Crashed)];
        history.push(applied(20, first));
        history.push(applied(21, vec![granted(JOB, 21 << 24, 2), SUSPECT]));
        history.push(applied(22, effects));
    }

    #[test]
    fn rejects_wrong_charges() {
        assert_detects(
            super::check,
            &[
                &|history| suspect_then(history, vec![CONFIRMS, lost(How::Crashed)]),
                &|history| suspect_then(history, vec![CONFIRMS, lost(How::TimedOut)]),
                &|history| suspect_then(history, vec![CONFIRMS, CONFIRMED, NOT_CHARGED]),
                &|history| {
                    suspect_then(
                        history,
                        vec![CONFIRMS, reported(JOB, 21 << 24, ReportVerdict::Accepted)],
                    );
                },
                &|history| suspect_then(history, vec![NOT_CHARGED]),
                &|history| history.push(applied(20, vec![accepted(JOB, 0), granted(JOB, 20 << 24, 1), SUSPECT])),
            ],
        );
    }

    /// Adds log entries to a test history in which a job crashes once and is leased again as a suspect.
    fn suspect_with(history: &mut Vec<Record>, max_crashes: u32, is_isolated: bool) {
        let job = accepted_as(JOB, |job| job.max_crashes = max_crashes);
        history.push(applied(20, vec![job, granted(JOB, 20 << 24, 1), lost(How::Crashed)]));
        let mut lease = vec![granted(JOB, 21 << 24, 2)];
        lease.extend(is_isolated.then_some(Effect::Isolated { job: JOB }));
        lease.push(SUSPECT);
        history.push(applied(21, lease));
    }

    /// Adds log entries to a test history in which a job with `fail_on_timeout` has one crash left after `crash`, and is
    /// leased again without isolation.
    fn confirmed_after(history: &mut Vec<Record>, crash: Effect) {
        let job = accepted_as(JOB, |job| (job.max_crashes, job.extras.fail_on_timeout) = (2, true));
        history.push(applied(20, vec![job, granted(JOB, 20 << 24, 1), crash]));
        history.push(applied(21, vec![granted(JOB, 21 << 24, 2), SUSPECT]));
    }

    #[test]
    fn only_last_permitted_crash_is_isolated() {
        let reported_crash = Effect::Reported {
            job: JOB,
            fence: 20 << 24,
            how: How::Crashed,
            verdict: ReportVerdict::Accepted,
        };
        accept(super::check, &|history| confirmed_after(history, lost(How::Crashed)));
        accept(super::check, &|history| suspect_with(history, 2, true));
        accept(super::check, &|history| suspect_with(history, 3, false));
        assert_detects(
            super::check,
            &[
                &|history| suspect_with(history, 2, false),
                &|history| suspect_with(history, 3, true),
                &|history| confirmed_after(history, reported_crash.clone()),
                &|history| suspect_then(history, vec![lost(How::Crashed), granted(JOB, 22 << 24, 3), SUSPECT]),
            ],
        );
    }

    #[test]
    fn accepts_correct_charges() {
        for effects in [
            vec![CONFIRMS, NOT_CHARGED],
            vec![CONFIRMS, CONFIRMED, lost(How::Crashed)],
            vec![lost(How::Crashed)],
        ] {
            accept(super::check, &|history| suspect_then(history, effects.clone()));
        }
    }
}
