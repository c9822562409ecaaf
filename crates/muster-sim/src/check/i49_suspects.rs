//! I49: for a suspect (a job that has crashed a worker before), a lost worker or a timeout counts against the job's
//! limits exactly if its handler may have started. It may have started if its worker confirmed the start or cannot
//! confirm starts. Only a job that has crashed is a suspect, and a job succeeds only if it may have started. Checked
//! against the log.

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
    let mut unconfirmed = Unconfirmed::default();
    let (mut confirming, mut crashed) = (HashSet::<Id, Fast>::default(), HashSet::<Id, Fast>::default());
    let mut sessions: HashMap<Id, Id, Fast> = HashMap::default();
    for (index, entry) in &facts.entries {
        for effect in &entry.effects {
            unconfirmed.follow(effect);
            let has_not_started = |job: &Id| {
                unconfirmed.0.contains(job) && sessions.get(job).is_some_and(|session| confirming.contains(session))
            };
            let verdict = match effect {
                Effect::Suspect { job } => Some((job, crashed.contains(job), "is a suspect, but has not crashed")),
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
