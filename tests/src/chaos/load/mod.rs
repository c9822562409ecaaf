//! The clients of a chaos run. Producers perform the workload of `muster_sim::workload`.

mod calls;
mod convert;
mod memory;
mod operator;
mod producer;
mod profile;
mod rare;
mod records;
mod schedules;
mod services;
mod tenants;
mod watcher;

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use muster_core::JobSpec;
use muster_sim::workload::Action;
use tokio::task::JoinHandle;

pub(crate) use convert::{child_job, id, new_job, now_ms};
pub(crate) use memory::{fill_memory, free_memory};
pub(crate) use producer::state;
pub(crate) use profile::{CALM, PROFILE};
pub(crate) use rare::exercise_rare_features;
pub(crate) use records::broadcast_records;
pub(crate) use services::record_usage;
pub(crate) use tenants::{API, TENANTS, create};

use self::producer::Producer;
use crate::chaos::world::World;

/// The number of concurrent clients that perform the generated workload, excluding the client that pauses queues and
/// the clients that watch jobs.
const PRODUCERS: u32 = 32;
/// The number of clients that watch individual jobs.
const WATCHERS: u32 = 8;

/// The payload size, in bytes, of the jobs that are enqueued to grow the Raft log.
const BULK_BYTES: u64 = 100_000;
/// The delay between two of the jobs that are enqueued to grow the Raft log.
const BULK_INTERVAL: Duration = Duration::from_millis(25);

fn with_payload(mut spec: JobSpec, bytes: u64) -> JobSpec {
    let unique = format!("5 {}", spec.id);
    spec.payload.data = convert::padded(unique.as_bytes(), bytes).into();
    spec
}

fn bulk(bytes: u64) -> JobSpec {
    with_payload(Producer::plain(TENANTS[0].name, "bulk"), bytes)
}

/// Makes the API calls for workload actions, and records them in the run's history. Returns whether all of them
/// succeeded.
pub(crate) async fn perform(world: &Arc<World>, actions: Vec<Action>) -> bool {
    let mut producer = Producer::new(Arc::clone(world), 30_001);
    let mut succeeded = true;
    for action in &actions {
        succeeded &= producer.perform(action).await.is_ok();
    }
    succeeded
}

/// Grows the log by enqueueing jobs with large payloads at a low rate, until the future is dropped. An enqueue that is
/// in flight at that point has an unknown outcome.
pub(crate) async fn fill_log(world: &Arc<World>, number: u32) {
    let mut producer = Producer::new(Arc::clone(world), 10_000 + number);
    loop {
        producer.enqueue(bulk(BULK_BYTES)).await;
        tokio::time::sleep(BULK_INTERVAL).await;
    }
}

/// The deadline for enqueueing a job of the maximum size. The job travels to a node, from there to the leader, and then
/// to the followers.
const LARGE_JOB_DEADLINE: Duration = Duration::from_secs(30);

/// Enqueues jobs of the maximum size one at a time, until the future is dropped. Increments `accepted` for each
/// accepted job.
pub(crate) async fn enqueue_large(world: &Arc<World>, number: u32, accepted: &AtomicU32) {
    let client = world.client_within(number as usize, LARGE_JOB_DEADLINE, LARGE_JOB_DEADLINE);
    let mut producer = Producer::with_client(Arc::clone(world), 20_000 + number, client);
    loop {
        if producer
            .enqueue(bulk(tenants::PAYLOAD_BYTES_MAX.into()))
            .await
            .is_some()
        {
            accepted.fetch_add(1, Ordering::Relaxed);
        }
        tokio::time::sleep(LARGE_JOB_DEADLINE / 10).await;
    }
}

/// Starts all clients of a chaos run. Their tasks finish when the run is over and they have resumed everything that
/// they paused.
pub(crate) fn start(world: &Arc<World>, rate: u32) -> Vec<JoinHandle<()>> {
    let mut tasks = Vec::new();
    for number in 0..PRODUCERS {
        tasks.push(tokio::spawn(producer::run(
            Arc::clone(world),
            number,
            rate.div_ceil(PRODUCERS).max(1),
        )));
    }
    tasks.push(tokio::spawn(operator::run(Arc::clone(world))));
    tasks.push(tokio::spawn(schedules::end(Arc::clone(world))));
    tasks.push(tokio::spawn(services::alerts(Arc::clone(world))));
    tasks.extend((0..WATCHERS).map(|number| tokio::spawn(watcher::run(Arc::clone(world), number))));
    tasks
}
