//! Tests that a leader rejects new jobs while replication lags, and accepts them again when it catches up.

#![allow(clippy::unwrap_used, clippy::expect_used, reason = "test helpers")]

use std::collections::HashSet;
use std::time::{Duration, Instant};

use muster_client::{Client, ListJobs};
use muster_proto::v1;
use muster_proto::v1::job_service_client::JobServiceClient;
use muster_tests::{Cluster, eventually};
use tokio::time::MissedTickBehavior;
use tonic::transport::Channel;
use tonic::{Code, Request, Status};
use tonic_types::StatusExt;

const LONG: Duration = Duration::from_mins(1);
/// The smallest valid value of `lag_max`, the replication lag at which the leader rejects new jobs, in milliseconds.
const LAG_MAX: u64 = 100;
/// How long the followers are frozen: longer than `lag_max`, but shorter than the election timeout.
const FREEZE_DURATION: Duration = Duration::from_millis(400);
/// The interval between enqueue calls while the followers are frozen. A call does not wait for earlier calls to
/// complete.
const CALL_INTERVAL: Duration = Duration::from_millis(2);

/// Enqueues a job without retrying, and returns its id.
async fn enqueue(mut jobs: JobServiceClient<Channel>) -> Result<String, Status> {
    let job = v1::JobSpec {
        kind: "lag".into(),
        ..v1::JobSpec::default()
    };
    let mut request = Request::new(v1::EnqueueRequest { job: Some(job) });
    request.set_timeout(LONG);
    let response = jobs.enqueue(request).await?.into_inner();
    Ok(response.job.expect("an accepted job").id)
}

/// Asserts that an enqueue was rejected as overloaded, with the documented code and details. Returns whether the cause
/// was replication lag beyond `lag_max`.
fn is_lag_rejection(status: &Status) -> bool {
    assert_eq!(status.code(), Code::ResourceExhausted, "{status:?}");
    let details = status.get_error_details();
    let info = details.error_info().expect("facts");
    assert_eq!(info.reason, "OVERLOADED", "{status:?}");
    let after = details.retry_info().and_then(|info| info.retry_delay);
    assert!(after.is_some_and(|after| !after.is_zero()), "{status:?}");
    if !status.message().contains("lag_max") {
        return false;
    }
    let fact = |name: &str| info.metadata[name].parse::<u64>().unwrap();
    assert_eq!(fact("limit"), LAG_MAX, "{status:?}");
    assert!(fact("value") >= LAG_MAX, "{status:?}");
    true
}

/// Returns the ids of all jobs.
async fn job_ids(client: &Client) -> HashSet<String> {
    let mut filter = ListJobs {
        page_size: 1_000,
        ..ListJobs::default()
    };
    let mut found = HashSet::new();
    loop {
        let page = client.list(&filter).await.unwrap();
        found.extend(page.jobs.into_iter().map(|job| job.id));
        match page.next {
            Some(next) => filter.page = Some(next),
            None => return found,
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn enqueues_are_rejected_while_lag_exceeds_lag_max() {
    let cluster = Cluster::start_with(&format!("\n[raft]\nlag_max = \"{LAG_MAX}ms\"\n")).await;
    let leader = cluster.leader().await;
    let followers: Vec<_> = cluster.ids().into_iter().filter(|id| *id != leader).collect();
    let jobs = JobServiceClient::connect(cluster.address(leader)).await.unwrap();
    let (mut accepted, mut lag_rejections) = (Vec::new(), 0);
    let deadline = Instant::now() + LONG;
    while lag_rejections == 0 {
        assert!(Instant::now() < deadline, "no call was rejected");
        for follower in &followers {
            cluster.pause(*follower);
        }
        let frozen_at = Instant::now();
        let mut calls = Vec::new();
        let mut clock = tokio::time::interval(CALL_INTERVAL);
        clock.set_missed_tick_behavior(MissedTickBehavior::Burst);
        while frozen_at.elapsed() < FREEZE_DURATION {
            clock.tick().await;
            calls.push(tokio::spawn(enqueue(jobs.clone())));
        }
        for follower in &followers {
            cluster.resume(*follower);
        }
        for call in calls {
            match call.await.unwrap() {
                Ok(id) => accepted.push(id),
                Err(status) => lag_rejections += usize::from(is_lag_rejection(&status)),
            }
        }
    }
    let again = || async { enqueue(jobs.clone()).await.ok() };
    accepted.push(eventually("jobs are accepted again", LONG, again).await);
    // Every accepted job exists, and no rejected job does.
    let found = job_ids(&cluster.client_at(leader).await).await;
    assert_eq!(found, accepted.into_iter().collect());
}
