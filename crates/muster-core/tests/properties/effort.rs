//! Counts the events that the generated test scripts cause, to check that they exercise the core: a run in which
//! nothing happens would satisfy any model.

use std::collections::BTreeMap;

use muster_core::{AttemptOutcome, Command, Event, LEVEL_MAX, Reply, ReportReply};
use proptest::strategy::{Strategy, ValueTree};
use proptest::test_runner::TestRunner;

use crate::run::Run;
use crate::script;

/// The number of times that each kind of event, such as a job start or a lost lease, occurred in a generated test run.
#[derive(Default)]
pub struct Effort(BTreeMap<String, u32>);

impl Effort {
    pub fn count(&mut self, what: impl Into<String>) {
        *self.0.entry(what.into()).or_default() += 1;
    }

    pub fn command(&mut self, command: &Command, reply: &Reply) {
        match (command, reply) {
            (Command::Enqueue(_) | Command::Redrive { .. }, Reply::Refused(_)) => self.count("refused"),
            (_, Reply::EnqueuedMany(all)) => all
                .iter()
                .filter(|one| one.is_err())
                .for_each(|_| self.count("refused")),
            (Command::SetLimit(rule), Reply::Done) if rule.selector.shared => self.count("shared rules"),
            (Command::SetLimit(_), Reply::Done) => self.count("rules"),
            (Command::DeleteLimit(_), Reply::Done) => self.count("rules gone"),
            (Command::Report { results, .. }, Reply::Reported(answers)) => {
                for (result, answer) in results.iter().zip(answers) {
                    self.count(match (answer, &result.outcome) {
                        (ReportReply::Repeated, _) => "Repeated",
                        (ReportReply::SuccessStored, _) => "SuccessStored",
                        (ReportReply::LeaseLost, _) => "LeaseLost",
                        (_, AttemptOutcome::Succeeded { .. }) => "Succeeded taken",
                        (_, AttemptOutcome::Failed { retryable: true, .. }) => "Failed taken",
                        (_, AttemptOutcome::Failed { .. }) => "FailedForGood taken",
                        (_, AttemptOutcome::Cancelled) => "Cancelled taken",
                        _ => "Uncounted taken",
                    });
                }
            }
            _ => {}
        }
    }

    pub fn event(&mut self, event: &Event) {
        match event {
            Event::Assigned(given) if !given.spec.options.limits.keys.is_empty() => self.count("start with keys"),
            Event::Assigned(given) if given.attempt == 1 => self.count("first attempt"),
            Event::Assigned(_) => self.count("later attempt"),
            Event::OrderReleased { .. } => self.count("keys released"),
            _ => {}
        }
    }
}

#[test]
fn random_histories_are_not_idle() {
    let mut runner = TestRunner::deterministic();
    let mut counts: BTreeMap<String, u32> = BTreeMap::new();
    for round in 0..160 {
        let script = script::script().new_tree(&mut runner).expect("a script").current();
        let effort = Run::new(LEVEL_MAX)
            .expect("an empty core")
            .follow(&script, round % 40)
            .expect("a good history");
        for (what, count) in effort.0 {
            *counts.entry(what).or_default() += count;
        }
    }
    let wanted = [
        ("accepted", 500),
        ("accepted before", 25),
        ("refused", 25),
        ("first attempt", 125),
        ("later attempt", 25),
        ("Succeeded taken", 25),
        ("Failed taken", 12),
        ("FailedForGood taken", 2),
        ("Uncounted taken", 12),
        ("Cancelled taken", 1),
        ("Repeated", 5),
        ("LeaseLost", 5),
        ("TimedOut revoked", 12),
        ("Crashed revoked", 5),
        ("Uncounted revoked", 5),
        ("Succeeded", 25),
        ("Dead", 12),
        ("Cancelled", 12),
        ("Expired", 5),
        ("Retrying", 12),
        ("rules", 75),
        ("shared rules", 50),
        ("rules gone", 5),
        ("keys released", 1),
        ("Blocked", 25),
        ("start with keys", 75),
        ("applied by replica 3", 250),
    ];
    for (what, least) in wanted {
        let count = counts.get(what).copied().unwrap_or_default();
        assert!(
            count >= least,
            "{what:?} happened {count} times, at least {least} are wanted; all: {counts:#?}"
        );
    }
}
