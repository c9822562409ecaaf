//! A polling worker that fetches jobs, sends heartbeats and abandons some jobs.

use std::sync::Arc;
use std::time::Duration;

use muster_client::{Client, FetchJobs, FetchedJob};
use muster_sim::history::WorkerLog;

use super::TTL;
use super::handler::Attempt;
use super::library::result;
use crate::chaos::world::World;

const NAME: &str = "fetcher";
/// The polling worker's delay between two heartbeats, and between two requests for jobs.
const PAUSE: Duration = Duration::from_millis(200);

/// Fetches and runs one tenant's jobs until the run is over.
pub(super) async fn run(world: Arc<World>, number: usize, tenant: &str) {
    let client = world.client(number).with_tenant(tenant).expect("a good name");
    let log = world.recorder.worker(NAME);
    let wanted = FetchJobs {
        kinds: ["work", "long", "flaky"].map(str::to_owned).to_vec(),
        slots: 4,
        wait: Some(Duration::from_secs(1)),
        lease_for: Some(TTL),
        name: NAME.to_owned(),
        ..FetchJobs::default()
    };
    while !world.is_over() {
        let jobs = client.fetch_jobs(&wanted).await.unwrap_or_default();
        let remembered = jobs.iter().filter(|job| !(job.fence >> 24).is_multiple_of(10));
        futures::future::join_all(remembered.map(|job| work(&world, &client, &log, job))).await;
        tokio::time::sleep(PAUSE).await;
    }
}

async fn work(world: &World, client: &Client, log: &WorkerLog, job: &FetchedJob) {
    let attempt = Attempt {
        job: job.id.parse().expect("an id"),
        fence: job.fence,
        number: job.attempt,
        kind: job.kind.clone(),
        argument: Attempt::argument(&job.payload),
    };
    let stop = async {
        while !client.heartbeat(job).await.unwrap_or_default() {
            tokio::time::sleep(PAUSE).await;
        }
    };
    let how = attempt.run(world, log, stop).await;
    log.ended(attempt.job, attempt.fence, how);
    if client.report(job, result(how)).await.is_ok() {
        log.answered(attempt.job, attempt.fence, true);
    }
}
