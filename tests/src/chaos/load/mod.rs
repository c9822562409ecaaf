//! The client workload: tenants, producers, readers and operators.

mod batches;
mod events;
mod operator;
mod plan;
mod producer;
mod schedules;
mod tenants;
mod watcher;
mod workflows;

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use tokio::task::JoinHandle;

pub(crate) use plan::{CALM, follower, id};
pub(crate) use producer::state;
pub(crate) use tenants::{API, TENANTS, create};

use crate::chaos::world::World;

/// Clients at once, operators and watchers apart.
const PRODUCERS: u32 = 32;
/// Those who follow single jobs.
const WATCHERS: u32 = 8;

/// Payloads of those who fill the log.
const BULK_BYTES: usize = 100_000;
/// Between two of them.
const BULK_EVERY: Duration = Duration::from_millis(25);

/// Enqueues few jobs with large payloads, so that the log grows, until it is dropped. What it was about to enqueue then is of
/// unknown outcome.
pub(crate) async fn fill_log(world: &Arc<World>, number: u32) {
    let mut producer = producer::Producer::new(Arc::clone(world), 10_000 + number);
    loop {
        let plan = plan::Plan {
            bytes: BULK_BYTES,
            ..plan::Plan::plain(&mut producer.rng, TENANTS[0].name, "bulk", "work")
        };
        producer.enqueue(&plan).await;
        tokio::time::sleep(BULK_EVERY).await;
    }
}

/// Time that a job of the largest size gets: it goes to a node, from there to the leader, and from there to the others.
const LARGE: Duration = Duration::from_secs(30);

/// Enqueues one job after the other that is as large as there can be, until it is dropped; `accepted` counts those that were accepted.
pub(crate) async fn enqueue_large(world: &Arc<World>, number: u32, accepted: &AtomicU32) {
    let client = world.client_within(number as usize, LARGE, LARGE);
    let mut producer = producer::Producer::with_client(Arc::clone(world), 20_000 + number, &client);
    loop {
        let plan = plan::Plan {
            // The payload begins with a number.
            bytes: tenants::PAYLOAD_BYTES_MAX as usize - 8,
            ..plan::Plan::plain(&mut producer.rng, TENANTS[0].name, "bulk", "work")
        };
        if producer.enqueue(&plan).await.is_some() {
            accepted.fetch_add(1, Ordering::Relaxed);
        }
        tokio::time::sleep(LARGE / 10).await;
    }
}

/// Starts all clients. They end when the run is over and what they paused is resumed.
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
    tasks.extend((0..WATCHERS).map(|number| tokio::spawn(watcher::run(Arc::clone(world), number))));
    tasks
}
