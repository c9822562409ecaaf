//! A worker that uses the client library.

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use bytes::Bytes;
use muster_client::{Context, JobError, RawPayload, Worker};
use muster_sim::history::{BUILD_LABEL, How, WorkerLog};
use muster_sim::workload::{BUILDS, DURABLE, LABEL, Rng};
use tokio::sync::{Mutex, watch};
use tokio::task::JoinHandle;

use super::handler::{Attempt, KINDS, SNOOZE};
use super::{TTL, durable};
use crate::chaos::load::{API, PROFILE, id, new_job, now_ms};
use crate::chaos::world::World;

/// The number of slots of each chaos test worker that uses the client library.
const CONCURRENCY: u32 = 16;

/// A chaos test worker that uses the client library, and is occasionally killed and restarted.
pub(super) struct LibraryWorker {
    world: Arc<World>,
    number: usize,
    generations: AtomicU32,
    instance: Mutex<Instance>,
}

struct Instance {
    task: JoinHandle<()>,
    /// Counts the running attempts of the current worker.
    running: watch::Receiver<Box<dyn Fn() -> u64 + Send + Sync>>,
    stop: watch::Sender<bool>,
}

impl LibraryWorker {
    pub(super) fn start(world: Arc<World>, number: usize) -> Self {
        let life = spawn_instance(&world, number, 0);
        Self {
            world,
            number,
            generations: AtomicU32::new(1),
            instance: Mutex::new(life),
        }
    }

    /// Kills the worker, including its connection, and starts a replacement. Returns the number of attempts that it was
    /// running. An idle worker is not killed, and yields `None`.
    pub(super) async fn kill_if_busy(&self) -> Option<u64> {
        let mut life = self.instance.lock().await;
        let running = (life.running.borrow())();
        if running == 0 {
            return None;
        }
        life.task.abort();
        let number = self.generations.fetch_add(1, Ordering::Relaxed);
        *life = spawn_instance(&self.world, self.number, number);
        Some(running)
    }

    /// Stops the worker gracefully, letting it finish its running attempts.
    pub(super) async fn stop(&self) {
        let mut life = self.instance.lock().await;
        life.stop.send_replace(true);
        let _ = tokio::time::timeout(Duration::from_secs(15), &mut life.task).await;
    }
}

fn build(world: &Arc<World>, number: usize, name: String) -> Worker {
    let log = world.recorder.worker(name.as_str());
    let mut builder = Worker::builder(&world.encrypting_client(number, "heavy"))
        .name(name)
        .tenant("*")
        .concurrency(CONCURRENCY)
        .session_ttl(TTL)
        .label(BUILD_LABEL, BUILDS[number % BUILDS.len()])
        .end_when_drained()
        .drain(Duration::from_secs(8));
    if number > 0 {
        builder = builder.label(LABEL.0, LABEL.1);
    }
    for kind in KINDS {
        let (world, log) = (Arc::clone(world), log.clone());
        builder = builder.raw_handler(kind, move |payload: RawPayload, context: Context| {
            handle(Arc::clone(&world), log.clone(), payload, context)
        });
    }
    builder = builder.raw_handler(DURABLE, move |payload: RawPayload, context: Context| {
        Box::pin(durable::handle(log.clone(), payload, context))
    });
    builder.build().expect("valid settings")
}

/// Runs a worker, and replaces it whenever it exits because it was drained.
fn spawn_instance(world: &Arc<World>, number: usize, life: u32) -> Instance {
    let (stop, stopped) = watch::channel(false);
    let (counter, running) = watch::channel::<Box<dyn Fn() -> u64 + Send + Sync>>(Box::new(|| 0));
    let world = Arc::clone(world);
    let task = tokio::spawn(async move {
        while !*stopped.borrow() && stopped.has_changed().is_ok() {
            let worker = build(&world, number, format!("library-{number}-{life}"));
            let stats = worker.stats_handle();
            counter.send_modify(|count| *count = Box::new(move || stats().running));
            let mut stopped = stopped.clone();
            let shutdown = async move {
                let _ = stopped.wait_for(|stop| *stop).await;
            };
            if let Err(error) = worker.run_until(shutdown).await {
                return world.complaints.add(format!("a worker was rejected: {error}"));
            }
        }
    });
    Instance { task, running, stop }
}

async fn handle(world: Arc<World>, log: WorkerLog, payload: RawPayload, context: Context) -> Result<Bytes, JobError> {
    let attempt = Attempt {
        job: id(context.job_id()),
        fence: context.fence(),
        number: context.attempt(),
        kind: context.kind().to_owned(),
        argument: Attempt::argument(&payload.data),
    };
    // Add children even in attempts that fail, to check that a failed attempt enqueues none.
    if attempt.kind == "flaky" && attempt.argument == 1 {
        for child in PROFILE.children(context.tenant(), now_ms(), &mut Rng::new(attempt.fence)) {
            context.enqueue_on_success_with(new_job(&child))?;
        }
    }
    let stop = async {
        context.cancelled().await;
    };
    let how = tokio::select! {
        how = attempt.run(&world, &log, stop) => how,
        never = send_notes(&context), if attempt.kind == "long" => match never {},
    };
    log.ended(attempt.job, attempt.fence, how);
    result(how)
}

/// Reports progress and saves checkpoints and steps, until the future is dropped.
async fn send_notes(context: &Context) -> Infallible {
    let mut done = 0_u64;
    loop {
        done += 1;
        context.progress(done, 0, "parts", "");
        context
            .checkpoint(format!("{} {done}", context.fence()))
            .expect("a small one");
        // The recorded log shows whether the step was saved.
        let _ = context
            .step(&format!("step-{}", done / 4), || async {
                Ok::<_, JobError>(context.fence())
            })
            .await;
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
}

/// Converts a planned attempt outcome to the value that a job handler returns to produce it.
pub(super) fn result(how: How) -> Result<Bytes, JobError> {
    match how {
        How::Succeeded => Ok(Bytes::new()),
        How::Failed { retry_after_ms: 0 } => Err(JobError::retry("as planned")),
        How::Failed { retry_after_ms } => Err(JobError::retry_after(
            Duration::from_millis(retry_after_ms),
            "as planned",
        )),
        How::FailedForGood => Err(JobError::permanent("as planned")),
        How::Snoozed => Err(JobError::snooze(SNOOZE)),
        How::Throttled => Err(JobError::throttled(API, SNOOZE)),
        How::Cancelled | How::Preempted | How::TimedOut | How::Crashed => Err(JobError::cancelled()),
        How::Suspended => unreachable!("only the client library suspends jobs"),
    }
}
