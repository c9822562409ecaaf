//! I55: a timer completes, and a wait times out, after the requested time and never earlier, unless an operator runs a
//! timer's job now. A pending wait for an event completes in the log entry that publishes the event, with that event's
//! id and payload. Checked against the log.

use std::collections::{BTreeMap, HashMap};

use crate::check::Findings;
use crate::check::clock::Clock;
use crate::facts::{Facts, Fast, Line};
use crate::history::{Effect, Id, Name, StepKey, StepRecord, StepState, StepType};

struct Pending<'f> {
    step: &'f StepRecord,
    /// The log time from which the step is due, or `None` if it has no time. An inherited timer may already have been
    /// overdue when its job was accepted.
    due: Option<u64>,
    /// The id and payload digest of the event that the step must receive in the current entry.
    event: Option<(&'f Name, u64)>,
    line: Line,
}

impl<'f> Pending<'f> {
    fn new(step: &'f StepRecord, now: u64, line: Line) -> Self {
        Self {
            step,
            due: (step.until != 0).then_some(step.until.max(now)),
            event: None,
            line,
        }
    }
}

/// The pending steps of each live job.
type Waits<'f> = BTreeMap<Id, BTreeMap<&'f StepKey, Pending<'f>>>;

pub(super) fn check(facts: &Facts, findings: &mut Findings) {
    if !findings.needs_server(facts) {
        return;
    }
    let clock = Clock::of(facts);
    let mut waits = Waits::new();
    let mut tenant_of: HashMap<Id, &Name, Fast> = HashMap::default();
    for (index, entry) in &facts.entries {
        // The jobs that an operator runs now, and the steps that must receive an event.
        let mut ran_now: Vec<Id> = Vec::new();
        let mut woken: Vec<(Id, &StepKey)> = Vec::new();
        let mut requested: &[(StepKey, u64)] = &[];
        for effect in &entry.effects {
            match effect {
                Effect::StepsOpened { delays, .. } => requested = delays,
                Effect::Accepted(job) => {
                    tenant_of.insert(job.job, &job.tenant);
                    for step in job.extras.steps.iter().filter(|step| step.is_pending()) {
                        let pending = Pending::new(step, entry.now, entry.line);
                        waits.entry(job.job).or_default().insert(&step.key, pending);
                    }
                }
                Effect::RanNow { job, .. } => ran_now.push(*job),
                Effect::Published(event) if event.jobs.is_some() => {
                    let source = StepType::Event(event.topic.clone());
                    for (job, steps) in &mut waits {
                        let is_own = tenant_of.get(job).is_some_and(|tenant| **tenant == event.tenant);
                        for (key, pending) in steps {
                            if is_own && pending.step.source == source {
                                pending.event = Some((&event.id, event.payload));
                                woken.push((*job, *key));
                            }
                        }
                    }
                }
                Effect::StepChanged { job, step } if step.is_pending() => {
                    findings.count_checked(1);
                    if !has_requested_time(step, requested, entry.now) {
                        findings.add_violation([entry.line], || {
                            format!("at index {index} job {job} opens {step:?}, but requested {requested:?}")
                        });
                    }
                    let pending = Pending::new(step, entry.now, entry.line);
                    waits.entry(*job).or_default().insert(&step.key, pending);
                }
                Effect::StepChanged { job, step } => {
                    findings.count_checked(1);
                    let pending = waits.get_mut(job).and_then(|steps| steps.remove(&step.key));
                    let pending = pending.as_ref();
                    let wrong = if is_early(step, entry.now, ran_now.contains(job)) {
                        "early"
                    } else if pending
                        .and_then(|own| own.due)
                        .is_some_and(|due| clock.is_overdue(due, entry))
                    {
                        "long after its time"
                    } else if matches!(step.source, StepType::Event(_))
                        && pending.is_some_and(|own| own.event != step.message.as_ref().map(|id| (id, step.result)))
                    {
                        "with the wrong event"
                    } else {
                        continue;
                    };
                    findings.add_violation([entry.line], || {
                        format!("at index {index} job {job} completes {step:?} {wrong}")
                    });
                }
                Effect::Ended { job, .. } => {
                    tenant_of.remove(job);
                    let steps = waits.remove(job).unwrap_or_default();
                    report_overdue(*job, &steps, |due| clock.is_overdue(due, entry), findings);
                }
                _ => {}
            }
        }
        for (job, key) in woken {
            if waits.get(&job).is_some_and(|steps| steps.contains_key(key)) {
                findings.add_violation([entry.line], || {
                    format!("at index {index} step {key:?} of job {job} does not receive its event")
                });
            }
        }
    }
    for (job, steps) in &waits {
        report_overdue(*job, steps, |due| clock.is_overdue_at_end(due), findings);
    }
}

fn has_requested_time(step: &StepRecord, requested: &[(StepKey, u64)], now: u64) -> bool {
    let delay = requested.iter().find(|(key, _)| *key == step.key);
    delay.is_none_or(|(_, delay)| step.until == if *delay == 0 { 0 } else { now + delay })
}

fn is_early(step: &StepRecord, now: u64, ran_now: bool) -> bool {
    if step.state == StepState::TimedOut {
        step.until == 0 || now < step.until
    } else {
        step.source == StepType::Timer && now < step.until && !ran_now
    }
}

fn report_overdue(
    job: Id,
    steps: &BTreeMap<&StepKey, Pending<'_>>,
    is_overdue: impl Fn(u64) -> bool,
    findings: &mut Findings,
) {
    for pending in steps.values().filter(|pending| pending.due.is_some_and(&is_overdue)) {
        findings.add_violation([pending.line], || {
            format!("job {job} never completes {:?}", pending.step)
        });
    }
}

#[cfg(test)]
mod tests {
    use crate::check::by_hand::*;

    const RAN_NOW: Effect = Effect::RanNow {
        job: HANDLER,
        expires_at: 0,
    };

    fn nap() -> StepRecord {
        timer("nap", NOW + 100)
    }

    fn payment() -> StepRecord {
        StepRecord {
            source: StepType::Event(("paid".into(), "".into())),
            ..nap()
        }
    }

    fn receives(event: &str) -> Effect {
        changed(StepRecord {
            message: Some(event.into()),
            ..completed(payment(), 2)
        })
    }

    fn altered() -> StepRecord {
        StepRecord {
            message: Some("second".into()),
            result: 7,
            ..completed(payment(), 2)
        }
    }

    fn requests_nap(delay: u64) -> Effect {
        Effect::StepsOpened {
            job: HANDLER,
            fence: 20 << 24,
            children: vec![],
            delays: vec![(nap().key, delay)],
        }
    }

    fn times_out() -> Effect {
        changed(StepRecord {
            state: StepState::TimedOut,
            ..completed(payment(), 2)
        })
    }

    /// Adds a job that opens `step`, and an entry with the effects in `then` after `wait` milliseconds.
    fn opens(history: &mut Vec<Record>, step: StepRecord, wait: u64, then: Vec<Effect>) {
        run_handler(history, vec![changed(step)]);
        history.push(later(22, wait.min(100), vec![]));
        history.push(later(23, wait, then));
    }

    #[test]
    fn rejects_invalid_histories() {
        assert_detects(
            super::check,
            &[
                &|history| opens(history, nap(), 99, vec![changed(completed(nap(), 2))]),
                &|history| opens(history, nap(), 200, vec![changed(completed(nap(), 2))]),
                &|history| opens(history, nap(), 200, vec![]),
                &|history| opens(history, nap(), 200, vec![ended(HANDLER, JobState::Cancelled)]),
                &|history| opens(history, payment(), 99, vec![RAN_NOW, times_out()]),
                &|history| opens(history, payment(), 50, vec![published("second", &[])]),
                &|history| opens(history, payment(), 50, vec![receives("first")]),
                &|history| {
                    opens(
                        history,
                        payment(),
                        50,
                        vec![published("second", &[]), changed(altered())],
                    );
                },
                &|history| run_handler(history, vec![requests_nap(200), changed(nap())]),
            ],
        );
    }

    #[test]
    fn accepts_valid_histories() {
        accept(super::check, &|history| {
            run_handler(history, vec![requests_nap(100), changed(nap())]);
        });
        for (step, wait, then) in [
            (nap(), 100, vec![changed(completed(nap(), 2))]),
            (nap(), 50, vec![RAN_NOW, changed(completed(nap(), 2))]),
            (payment(), 100, vec![times_out()]),
            (payment(), 50, vec![published("second", &[]), receives("second")]),
        ] {
            accept(super::check, &|history| {
                opens(history, step.clone(), wait, then.clone());
            });
        }
    }
}
