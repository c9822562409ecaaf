//! Tests which enqueue calls are divided while another tenant is active.

#![allow(clippy::unwrap_used, reason = "test helpers")]

use std::collections::HashSet;

use muster_client::{Enqueue, RawJob};
use muster_proto::v1;
use muster_proto::v1::job_service_client::JobServiceClient;
use muster_tests::Cluster;

/// Enqueues jobs in one call. Returns whether the first and the last have different enqueue times, which the jobs of one
/// log entry never have.
async fn is_divided(cluster: &Cluster, node: u64, is_allowed: bool) -> bool {
    let mut jobs = JobServiceClient::connect(cluster.address(node)).await.unwrap();
    let job = v1::JobSpec {
        kind: "mail".to_owned(),
        ..Default::default()
    };
    let mut request = tonic::Request::new(v1::EnqueueManyRequest {
        jobs: vec![job; 500],
        all_or_nothing: false,
    });
    if is_allowed {
        let metadata = request.metadata_mut();
        metadata.insert("muster-divisible", "true".parse().unwrap());
    }
    let results = jobs.enqueue_many(request).await.unwrap().into_inner().results;
    let mut times = HashSet::new();
    for result in [&results[0], &results[499]] {
        let Some(v1::enqueue_result::Result::Job(enqueued)) = &result.result else {
            panic!("{result:?}")
        };
        let request = v1::GetJobRequest {
            id: enqueued.id.clone(),
            ..Default::default()
        };
        let job = jobs.get_job(request).await.unwrap().into_inner().job.unwrap();
        times.insert(job.enqueued_at.unwrap());
    }
    times.len() > 1
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn enqueue_many_is_one_log_entry_unless_the_caller_allows_division() {
    let cluster = Cluster::start_with("\n[raft]\nflood_jobs = 1\n").await;
    cluster.muster("tenant create quiet").await.assert_success();
    let quiet = cluster.client().await.with_tenant("quiet").unwrap();
    for node in [cluster.leader().await, cluster.follower().await] {
        for is_allowed in [false, true] {
            let job = RawJob::new("mail", "");
            quiet.enqueue_raw(job, Enqueue::new()).await.unwrap();
            assert_eq!(is_divided(&cluster, node, is_allowed).await, is_allowed, "node {node}");
        }
    }
}
