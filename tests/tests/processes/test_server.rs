//! Tests `muster test-server` through the Rust helper.

#![allow(clippy::unwrap_used, reason = "test helpers")]

mod faults;
mod process;
mod time;

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use muster_client::testing::{TestServer, TestServerBuilder};
use muster_client::{AttemptEnd, Context, Job, JobError, JobInfo, JobSearch, Worker};
use muster_tests::binary;
use serde::{Deserialize, Serialize};

const SECOND: Duration = Duration::from_secs(1);
const MINUTE: Duration = Duration::from_mins(1);
const HOUR: Duration = Duration::from_hours(1);
const DAY: Duration = Duration::from_hours(24);

#[derive(Serialize, Deserialize)]
struct Task(u32);

impl Job for Task {
    const KIND: &'static str = "task";
    type Output = ();
}

/// Returns the time at which the test server's clock starts, 2130-01-01T00:00:00Z. It is far ahead of the timestamps in
/// the ids that clients generate.
fn start_time() -> SystemTime {
    UNIX_EPOCH + 58_439 * DAY
}

fn builder() -> TestServerBuilder {
    TestServer::builder().binary(binary()).start_time(start_time())
}

async fn start() -> TestServer {
    builder().start().await.unwrap()
}

/// Starts a worker without waiting for it to connect.
fn work<F, Fut>(server: &TestServer, concurrency: u32, handler: F)
where
    F: Fn(Task, Context) -> Fut + Send + Sync + 'static,
    Fut: Future<Output = Result<(), JobError>> + Send + 'static,
{
    let worker = Worker::builder(server.client())
        .concurrency(concurrency)
        .handler(handler);
    tokio::spawn(worker.build().unwrap().run_until(std::future::pending()));
}

async fn succeed(_: Task, _: Context) -> Result<(), JobError> {
    Ok(())
}

async fn all_jobs(server: &TestServer) -> Vec<JobInfo> {
    let mut search = JobSearch::default();
    search.page_size = 1_000;
    server.client().search(&search).await.unwrap().jobs
}

fn elapsed(time: Option<SystemTime>) -> Duration {
    time.unwrap().duration_since(start_time()).unwrap()
}

fn attempt_ends(job: &JobInfo) -> Vec<AttemptEnd> {
    job.attempt_history.iter().filter_map(|attempt| attempt.end).collect()
}
