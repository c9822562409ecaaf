//! The seeded workload that the simulator and the chaos test share.
//!
//! [`Workload::next`] decides which [`Action`] a client takes and which options its jobs have. The simulator turns an
//! action into a command, and the chaos test turns it into a call of the client library. A [`Profile`] supplies the
//! names and the time scale of each. `docs/internals/testing.md` explains how to add an operation.

mod action;
mod coverage;
mod durable;
mod jobs;
mod operations;
mod profile;
mod rng;
mod rollouts;
mod settings;

use std::collections::VecDeque;

use muster_core::{JobId, JobSpec, Name, Timestamp};

pub use crate::workload::action::{Action, Target, args};
pub use crate::workload::coverage::{Coverage, coverage};
pub use crate::workload::durable::{DURABLE, Join, Stage, Wait};
pub use crate::workload::jobs::{COST_MAX, LABEL};
pub use crate::workload::profile::{Kind, Profile, SHARED, Selector};
pub use crate::workload::rng::Rng;
pub(crate) use crate::workload::rng::mix;
pub use crate::workload::rollouts::BUILDS;

/// The number of recently created jobs, workflows and batches that the test workload remembers, so that later calls can
/// refer to them.
const REMEMBERED: usize = 400;

/// Generates random client calls for the simulator and the chaos test, and remembers the jobs, workflows and batches
/// that they created.
pub struct Workload {
    profile: &'static Profile,
    /// The number of this generator, which keeps its idempotency keys and event ids distinct from those of other
    /// generators on the same cluster.
    number: u32,
    /// The time at which the current action is generated, in milliseconds since the Unix epoch.
    now: Timestamp,
    jobs_created: u64,
    events_published: u64,
    last_enqueued: Option<JobSpec>,
    jobs: Recent,
    durable_jobs: Recent,
    workflows: Recent,
    open_batches: Vec<(JobId, Name)>,
    sealed_batches: Recent,
}

impl Workload {
    /// Creates a generator of test calls. Generators that share a cluster need different numbers.
    pub fn new(profile: &'static Profile, number: u32) -> Self {
        Self {
            profile,
            number,
            now: 0,
            jobs_created: 0,
            events_published: 0,
            last_enqueued: None,
            jobs: Recent::default(),
            durable_jobs: Recent::default(),
            workflows: Recent::default(),
            open_batches: Vec::new(),
            sealed_batches: Recent::default(),
        }
    }

    /// Returns the next random call for a test client to make. `now` is the time in milliseconds since the Unix epoch.
    pub fn next(&mut self, now: Timestamp, rng: &mut Rng) -> Action {
        self.now = now;
        let tenant = Name::from(rng.pick(self.profile.tenants));
        let (_, generate) = weighted(operations::ALL, |(weight, _)| *weight, rng);
        generate(self, tenant.clone(), rng).unwrap_or(Action::List { tenant, queue: None })
    }

    /// Adds a job that was created outside the generator, such as by a redrive, to the jobs that later calls can read
    /// or cancel.
    pub fn remember(&mut self, job: JobId, tenant: Name) {
        self.jobs.push(job, tenant);
    }
}

/// The ids of the jobs, workflows or batches that the test workload created most recently, with their tenants.
#[derive(Default)]
struct Recent(VecDeque<(JobId, Name)>);

impl Recent {
    fn push(&mut self, id: JobId, tenant: Name) {
        self.0.truncate(REMEMBERED - 1);
        self.0.push_front((id, tenant));
    }

    /// Picks one of the `latest` newest ids.
    fn pick(&self, latest: usize, rng: &mut Rng) -> Option<(JobId, Name)> {
        self.0.get(rng.below(self.0.len().min(latest) as u64) as usize).cloned()
    }
}

/// Picks an item with a probability that is proportional to its weight.
fn weighted<'a, T>(items: &'a [T], weight: impl Fn(&T) -> u64, rng: &mut Rng) -> &'a T {
    let mut rest = rng.below(items.iter().map(&weight).sum());
    for item in items {
        match rest.checked_sub(weight(item)) {
            Some(less) => rest = less,
            None => return item,
        }
    }
    &items[0]
}
