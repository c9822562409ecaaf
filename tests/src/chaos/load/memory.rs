//! Fills one tenant's share of the memory, first with new work and then with the jobs that accepted work creates.

use std::sync::Arc;
use std::time::{Duration, Instant};

use muster_client::Error;
use muster_core::{JobOptions, JobSpec, LimitKey, Origin};
use muster_sim::workload::{Action, Target};

use super::operator::probe;
use super::producer::Producer;
use super::{BULK_INTERVAL, TENANTS, perform, with_payload};
use crate::chaos::world::World;

const FULL_TENANT: &str = TENANTS[0].name;
const PRODUCER: u32 = 30_000;
/// The queue of the `on_cancel` jobs. It is paused while the memory is full, so that they accumulate.
const CLEANUP_QUEUE: &str = "cleanup";
/// The number of `on_cancel` jobs. Unless some are deferred, their limit keys need all the memory that is left.
const CLEANUP_JOBS: usize = 4_000;
/// The number of jobs that one call enqueues, and that one client cancels.
const CHUNK: usize = 200;

/// Enqueues large jobs until the tenant is out of memory or `time` has passed, and then triggers its `on_cancel` jobs.
/// Returns the large jobs, and whether the memory is full.
pub(crate) async fn fill_memory(world: &Arc<World>, time: Duration) -> (Vec<Target>, bool) {
    let mut producer = Producer::new(Arc::clone(world), PRODUCER);
    pause_cleanup(&mut producer, true).await;
    let mut with_cleanup = Vec::new();
    for _ in 0..CLEANUP_JOBS / CHUNK {
        let jobs: Vec<_> = std::iter::repeat_with(job_with_cleanup).take(CHUNK).collect();
        with_cleanup.extend(jobs.iter().map(target));
        let action = Action::EnqueueMany {
            jobs,
            all_or_nothing: false,
        };
        if producer.perform(&action).await.is_err() {
            break;
        }
    }
    let filled = enqueue_until_full(&mut producer, time).await;
    cancel(world, &with_cleanup).await;
    check_other_tenant(&mut producer).await;
    filled
}

/// Cancels the large jobs of [`fill_memory`], and lets its `on_cancel` jobs run.
pub(crate) async fn free_memory(world: &Arc<World>, jobs: &[Target]) {
    let mut producer = Producer::new(Arc::clone(world), PRODUCER);
    check_other_tenant(&mut producer).await;
    cancel(world, jobs).await;
    pause_cleanup(&mut producer, false).await;
}

async fn enqueue_until_full(producer: &mut Producer, time: Duration) -> (Vec<Target>, bool) {
    let (mut jobs, start) = (Vec::new(), Instant::now());
    while start.elapsed() < time {
        let spec = with_payload(probe(FULL_TENANT), 1 << 20);
        let job = target(&spec);
        match producer.perform(&Action::Enqueue(Box::new(spec))).await {
            Ok(_) => jobs.push(job),
            Err(error) if is_memory_full(&error) => return (jobs, true),
            Err(_) => tokio::time::sleep(BULK_INTERVAL).await,
        }
    }
    (jobs, false)
}

/// Fails the run if another tenant's job is rejected for lack of memory.
async fn check_other_tenant(producer: &mut Producer) {
    let action = Action::Enqueue(Box::new(Producer::plain(TENANTS[1].name, "bulk")));
    if let Err(error) = producer.perform(&action).await
        && is_memory_full(&error)
    {
        producer.world.complaints.add(format!(
            "tenant {FULL_TENANT} left no memory for another tenant: {error}"
        ));
    }
}

/// Returns a delayed job whose `on_cancel` job has its own limit keys.
fn job_with_cleanup() -> JobSpec {
    let (mut spec, mut cleanup) = (probe(FULL_TENANT), Producer::plain(FULL_TENANT, CLEANUP_QUEUE));
    let mut options = JobOptions::clone(&cleanup.options);
    options.limits.keys.extend((0..8).map(|number| LimitKey {
        key: format!("cleanup:{}:{number}", spec.id).into(),
        cost: 1,
    }));
    cleanup.options = options.into();
    cleanup.origin = Origin::Cancel;
    cleanup.follow_cancel_of(spec.id);
    spec.extras.get_or_insert_default().on_cancel = Some(Box::new(cleanup));
    spec
}

async fn pause_cleanup(producer: &mut Producer, paused: bool) {
    let action = Action::PauseQueue {
        tenant: FULL_TENANT.into(),
        queue: CLEANUP_QUEUE.into(),
        paused,
    };
    producer.set_paused(FULL_TENANT, &action, paused).await;
}

async fn cancel(world: &Arc<World>, jobs: &[Target]) {
    let mut clients = Vec::new();
    for chunk in jobs.chunks(CHUNK) {
        let actions = chunk.iter().map(|job| Action::Cancel(job.clone(), None)).collect();
        clients.push(perform(world, actions));
    }
    futures::future::join_all(clients).await;
}

fn target(spec: &JobSpec) -> Target {
    Target::from((spec.id, spec.tenant.clone()))
}

fn is_memory_full(error: &Error) -> bool {
    error.reason().is_some_and(|reason| reason.reason == "MEMORY_FULL")
}
