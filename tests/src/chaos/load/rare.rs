//! A client that deliberately exercises the features that random calls reach only a few times in five minutes.

use std::sync::Arc;
use std::time::Duration;

use muster_core::{JobId, JobOptions, JobSpec, NewSignal, OrderingKey, OrderingPolicy, Payload, Priority};
use muster_sim::history::{Answer, JobState};
use muster_sim::workload::{Action, DURABLE, Join, Stage, Target, Wait};
use tokio::time::{Instant, sleep};

use super::convert::now_ms;
use super::producer::Producer;
use super::{PROFILE, TENANTS};
use crate::chaos::world::World;

/// The number of the client, which selects its random seed and first node. No other client has it.
const NUMBER: u32 = 3_000;
/// The workload never suspends this tenant or purges its history.
const TENANT: &str = TENANTS[0].name;
const QUEUE: &str = "rare";
/// A bulk replay selects unordered jobs first, so this queue contains only ordered jobs.
const ORDERED_QUEUE: &str = "rare-ordered";
/// One of the signals for which the workload's durable functions wait.
const SIGNAL: &str = "approval";
/// The minimum duration of a round, the run time of its long jobs, and the time that a job may take to suspend.
const ROUND: Duration = Duration::from_secs(3);

/// Makes the calls that lead to each rare feature, in rounds until the run is over. The history records the outcomes.
pub(crate) async fn exercise_rare_features(world: Arc<World>) {
    let mut producer = Producer::new(Arc::clone(&world), NUMBER);
    while !world.is_over() {
        let next = Instant::now() + ROUND;
        producer.enqueue_future_suspects().await;
        producer.signal_twice_and_run_now().await;
        producer.replay_ordered_job().await;
        producer.signal_waiting_job().await;
        tokio::time::sleep_until(next).await;
    }
}

/// Returns a job that overtakes the backlog.
fn urgent(queue: &str) -> JobSpec {
    JobSpec {
        priority: Priority::Critical,
        ..Producer::plain(TENANT, queue)
    }
}

fn signal(job: JobId) -> Action {
    Action::Signal(NewSignal {
        tenant: TENANT.into(),
        job,
        id: job.to_string().into(),
        name: SIGNAL.into(),
        payload: Payload::default(),
        history_searched: 0,
    })
}

/// Whether the job is a durable function that first suspends for long enough to receive [`SIGNAL`].
fn starts_with_signal_wait(spec: &JobSpec) -> bool {
    let script = PROFILE.script(&spec.payload.data);
    let Some(Stage::Waits { waits, join, .. }) = script.first() else {
        return false;
    };
    let has_long_wait = matches!(&waits[0], (name, Wait::Signal { timeout: 1_000.., .. }) if &**name == SIGNAL);
    &*spec.kind == DURABLE && *join == Join::All && has_long_wait
}

impl Producer {
    /// Enqueues long jobs, which must run in isolation after the first loss of their worker.
    async fn enqueue_future_suspects(&mut self) {
        let jobs = std::iter::repeat_with(|| {
            let mut spec = urgent(QUEUE);
            spec.payload.data = format!("{} {}", ROUND.as_millis(), spec.id).into();
            let options = JobOptions {
                max_crashes: 2,
                ..(*spec.options).clone()
            };
            spec.options = options.into();
            spec
        });
        let enqueue = Action::EnqueueMany {
            jobs: jobs.take(8).collect(),
            all_or_nothing: true,
        };
        let _ = self.perform(&enqueue).await;
    }

    async fn signal_twice_and_run_now(&mut self) {
        let delayed = JobSpec {
            available_at: now_ms() + 5_000,
            ..urgent(QUEUE)
        };
        let Some(job) = self.enqueue(delayed).await else { return };
        let (tenant, jobs) = (TENANT.into(), vec![job]);
        for action in [signal(job), signal(job), Action::RunNow { tenant, jobs }] {
            let _ = self.perform(&action).await;
        }
    }

    /// Enqueues an ordered job, and replays the oldest finished job of its queue.
    async fn replay_ordered_job(&mut self) {
        let key = OrderingKey {
            key: ORDERED_QUEUE.into(),
            policy: OrderingPolicy::SkipDead,
        };
        self.enqueue(JobSpec {
            ordering: Some(Box::new(key)),
            ..urgent(ORDERED_QUEUE)
        })
        .await;
        let (tenant, queue) = (TENANT.into(), ORDERED_QUEUE.into());
        let _ = self
            .perform(&Action::ReplayMany {
                tenant,
                queue,
                limit: 1,
            })
            .await;
    }

    /// Enqueues a durable function, and signals it as soon as it has suspended.
    async fn signal_waiting_job(&mut self) {
        let mut jobs = (0..1_000_000).map(|_| PROFILE.job(TENANT, now_ms(), &mut self.rng));
        let JobSpec { kind, payload, .. } = jobs
            .find(starts_with_signal_wait)
            .expect("a script that waits for the signal");
        let durable = JobSpec {
            kind,
            payload,
            ..urgent(QUEUE)
        };
        let Some(id) = self.enqueue(durable).await else { return };
        let (tenant, end) = (TENANT.into(), Instant::now() + ROUND);
        let get = Action::Get(Target { tenant, id });
        while Instant::now() < end {
            if matches!(self.perform(&get).await, Ok(Answer::Job(Some(job))) if job.state == JobState::Blocked) {
                let _ = self.perform(&signal(id)).await;
                return;
            }
            sleep(Duration::from_millis(100)).await;
        }
    }
}
