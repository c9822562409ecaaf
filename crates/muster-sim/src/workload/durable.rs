//! The scripts that the handlers of durable functions follow, and the signals that clients send to them.
//!
//! A script depends only on the job's payload, so every attempt and redrive follows the same one. Every wait for an
//! event or signal has a timeout, so all jobs finish even if no client sends anything.

use muster_core::{JobSpec, Millis, Name, NewSignal, OrderingKey, OrderingPolicy, Payload, Timestamp};

use crate::history::digest;
use crate::workload::jobs::{PAYLOAD_BYTES, new_id, payload};
use crate::workload::operations::{EVENT_KEYS, EVENTS};
use crate::workload::{Action, Profile, Rng, Workload};

/// The job kind whose handler follows a script. The argument in its payload is the job's depth below the first parent.
pub const DURABLE: &str = "durable";
/// The greatest depth of a job that starts children.
const DEPTH_MAX: u64 = 1;
/// The argument of a job whose script only fails.
const FAILS: u64 = 9;
const SIGNALS: [&str; 2] = ["approval", "reminder"];

/// One part of a handler's script.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Stage {
    /// Runs a function step.
    Function {
        /// The step's name.
        name: Name,
        /// Whether the function raises an error, which is recorded.
        fails: bool,
        /// Whether the handler continues if the step has failed.
        catches: bool,
    },
    /// Opens waits, and then waits for them as `join` specifies.
    Waits {
        /// The name of each step or signal, and what completes it.
        waits: Vec<(Name, Wait)>,
        /// The waits that must complete before the handler continues.
        join: Join,
        /// Whether the handler continues if a step that it waited for has failed.
        catches: bool,
    },
    /// Fails the job permanently.
    Fail,
}

/// The waits of a stage that must complete before the handler continues.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Join {
    /// The handler gathers all results.
    All,
    /// The waits race.
    First,
    /// The handler continues at once, and leaves the waits open.
    Skip,
}

/// A wait in a handler's script.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "the variants and fields are named after those of `NewWait`")]
pub enum Wait {
    Sleep(Millis),
    Event {
        name: &'static str,
        key: &'static str,
        timeout: Millis,
        only_new: bool,
    },
    Signal {
        number: u32,
        timeout: Millis,
    },
    /// The handler builds the job with [`Profile::child`].
    Child {
        depth: u64,
        seed: u64,
        detached: bool,
    },
}

impl Profile {
    /// Returns the script of the durable function with this payload. Padding after the generated payload is ignored.
    pub fn script(&self, payload: &[u8]) -> Vec<Stage> {
        let payload = &payload[..payload.len().min(PAYLOAD_BYTES)];
        let argument = std::str::from_utf8(payload)
            .ok()
            .and_then(|text| text.split(' ').next());
        let depth: u64 = argument.and_then(|number| number.parse().ok()).unwrap_or(0);
        if depth == FAILS {
            return vec![Stage::Fail];
        }
        let rng = &mut Rng::new(digest(payload));
        let mut numbers = [0; SIGNALS.len()];
        let mut script = Vec::new();
        for stage in 0..rng.between(2, 5) {
            let (name, catches) = (|at: u64| Name::from(format!("step-{stage}-{at}")), rng.percent(50));
            if rng.percent(25) {
                let (name, fails) = (name(0), rng.percent(20));
                script.push(Stage::Function { name, fails, catches });
                continue;
            }
            let count = rng.pick(&[1, 1, 2, 3]);
            let waits = (0..count)
                .map(|at| self.wait(name(at), depth, &mut numbers, rng))
                .collect();
            let join = rng.pick(&[Join::All, Join::All, Join::All, Join::First, Join::First, Join::Skip]);
            script.push(Stage::Waits { waits, join, catches });
        }
        script.extend(rng.percent(15).then_some(Stage::Fail));
        script
    }

    /// Returns a random wait and its name. `numbers` counts the script's waits for each of the [`SIGNALS`].
    fn wait(&self, name: Name, depth: u64, numbers: &mut [u32], rng: &mut Rng) -> (Name, Wait) {
        let timeout = self.time(1, 300, rng);
        let wait = match rng.below(10) {
            0..2 => Wait::Sleep(rng.pick(&[0, timeout / 10, timeout, timeout])),
            2..4 => Wait::Event {
                name: rng.pick(&EVENTS),
                key: rng.pick(&EVENT_KEYS),
                timeout,
                only_new: rng.percent(20),
            },
            4..7 => {
                let which = usize::from(rng.percent(20));
                numbers[which] += 1;
                let number = numbers[which];
                return (SIGNALS[which].into(), Wait::Signal { number, timeout });
            }
            _ => Wait::Child {
                depth: depth + 1,
                seed: rng.word(),
                detached: rng.percent(25),
            },
        };
        (name, wait)
    }

    /// Returns the job for a [`Wait::Child`], with an id from `ids`. Only children that start no children themselves
    /// have an ordering key, and no other job uses that key, so jobs cannot wait for each other.
    pub fn child(&self, tenant: &str, depth: u64, seed: u64, now: Timestamp, ids: &mut Rng) -> JobSpec {
        let mut spec = self.plain(tenant, new_id(now, ids));
        let rng = &mut Rng::new(seed);
        match rng.below(10) {
            0..2 => (spec.kind, spec.payload) = (DURABLE.into(), payload(FAILS, seed)),
            2..4 if depth <= DEPTH_MAX => (spec.kind, spec.payload) = (DURABLE.into(), payload(depth, seed)),
            4 => {
                spec.ordering = Some(Box::new(OrderingKey {
                    key: "children".into(),
                    policy: OrderingPolicy::SkipDead,
                }));
            }
            5 => spec.options.expires_in = self.time(20, 100, rng),
            // The parent often finishes before a delayed child starts.
            6 | 7 => spec.available_at = now + self.time(1, 300, rng),
            _ => {}
        }
        spec
    }
}

/// Sends a signal, usually to a recent durable function. Each job has few signal ids, so some signals are duplicates.
pub(super) fn signal(load: &mut Workload, _: Name, rng: &mut Rng) -> Option<Action> {
    let (job, tenant) = if rng.percent(85) {
        load.durable_jobs.pick(3, rng)?
    } else {
        load.jobs.pick(10, rng)?
    };
    let number = rng.below(5);
    Some(Action::Signal(NewSignal {
        tenant,
        job,
        id: format!("{job}-{number}").into(),
        name: SIGNALS[usize::from(number == 0)].into(),
        payload: Payload {
            data: number.to_string().into(),
            ..Payload::default()
        },
        history_searched: 0,
    }))
}
