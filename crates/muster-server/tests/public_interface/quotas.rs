//! Tests of setting, reading and exceeding quotas.

use std::time::Duration;

use muster_proto::v1;
use tonic::{Code, Request, Status};
use tonic_types::StatusExt;

use crate::check;
use crate::cluster::{Cluster, job};

const SECOND: prost_types::Duration = prost_types::Duration { seconds: 1, nanos: 0 };

impl Cluster {
    async fn create(&self, quota: v1::Quota) {
        let tenant = v1::Tenant {
            name: "acme".to_owned(),
            quota: Some(quota),
            ..Default::default()
        };
        let request = v1::CreateTenantRequest { tenant: Some(tenant) };
        self.tenants().create_tenant(request).await.expect("made");
    }

    async fn tenant(&self) -> v1::Tenant {
        let request = v1::GetTenantRequest {
            name: "acme".to_owned(),
            ..Default::default()
        };
        let response = self.tenants().get_tenant(request).await.expect("shown");
        response.into_inner().tenant.expect("a tenant")
    }

    async fn enqueue_as_acme(&self, job: v1::JobSpec) -> Result<v1::Enqueued, Status> {
        let request = as_acme(v1::EnqueueRequest { job: Some(job) });
        let response = self.jobs(1).enqueue(request).await?;
        Ok(response.into_inner().job.expect("a job"))
    }

    /// Waits until the node that receives the enqueues has applied the changes made through other nodes, by making a
    /// linearizable read. Until then, the node may reject a job based on stale state.
    async fn caught_up(&self, job: &str) {
        let request = as_acme(v1::GetJobRequest {
            id: job.to_owned(),
            ..Default::default()
        });
        self.jobs(1).get_job(request).await.expect("the job is known");
    }
}

fn as_acme<T>(message: T) -> Request<T> {
    let mut request = Request::new(message);
    request.metadata_mut().insert("muster-tenant", "acme".parse().unwrap());
    request
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn quota_rejects_with_details_until_capacity_is_freed() {
    let cluster = Cluster::start().await;
    cluster
        .create(v1::Quota {
            jobs_max: 2,
            bytes_max: 1_000,
            ..v1::Quota::default()
        })
        .await;
    let first = cluster.enqueue_as_acme(job("mail", "1")).await.expect("accepted");
    cluster.enqueue_as_acme(job("mail", "22")).await.expect("accepted");
    let status = cluster.enqueue_as_acme(job("mail", "3")).await.expect_err("a third");
    check(&status, Code::ResourceExhausted, "QUOTA_EXCEEDED");
    let details = status.get_error_details();
    let facts = &details.error_info().expect("facts").metadata;
    let fact = |name: &str| facts.get(name).map(String::as_str);
    assert_eq!(
        [fact("tenant"), fact("quota"), fact("value"), fact("limit")],
        [Some("acme"), Some("jobs_max"), Some("3"), Some("2")]
    );
    let after = details.retry_info().and_then(|info| info.retry_delay);
    assert_eq!(after, Some(Duration::from_secs(1)));

    // A duplicate is not a new job, so it succeeds even if the quota is exhausted.
    let again = v1::JobSpec {
        id: first.id.clone(),
        ..job("mail", "1")
    };
    assert!(cluster.enqueue_as_acme(again).await.expect("known").existed);

    let current = cluster.tenant().await;
    assert_eq!((current.bytes, current.available, current.enqueue_tokens), (3, 2, None));
    assert_eq!(current.quota.expect("bounded").jobs_max, 2);

    // Another tenant is not affected by the quota.
    cluster.enqueue(job("mail", "4")).await.expect("accepted");
    let cancel = as_acme(v1::CancelJobRequest {
        id: first.id.clone(),
        ..Default::default()
    });
    cluster.jobs(2).cancel_job(cancel).await.expect("cancelled");
    cluster.caught_up(&first.id).await;
    cluster.enqueue_as_acme(job("mail", "5")).await.expect("accepted");

    let update = v1::UpdateTenantRequest {
        name: "acme".to_owned(),
        jobs_max: Some(0),
        ..Default::default()
    };
    cluster.tenants().update_tenant(update).await.expect("changed");
    cluster.caught_up(&first.id).await;
    cluster.enqueue_as_acme(job("mail", "6")).await.expect("accepted");
    let current = cluster.tenant().await.quota.expect("bounded");
    assert_eq!(
        (current.jobs_max, current.bytes_max),
        (0, 1_000),
        "what is not given stays"
    );
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn quota_rejects_items_individually_or_atomically() {
    let cluster = Cluster::start().await;
    cluster
        .create(v1::Quota {
            enqueue_rate: Some(v1::RateLimit {
                count: 1,
                period: Some(prost_types::Duration {
                    seconds: 3_600,
                    ..SECOND
                }),
                burst: 3,
            }),
            ..v1::Quota::default()
        })
        .await;
    let many = async |jobs: usize, all_or_nothing: bool| {
        let request = as_acme(v1::EnqueueManyRequest {
            jobs: vec![job("mail", "x"); jobs],
            all_or_nothing,
        });
        let response = cluster.jobs(2).enqueue_many(request).await.expect("answered");
        response
            .into_inner()
            .results
            .into_iter()
            .map(|result| match result.result {
                Some(v1::enqueue_result::Result::Error(error)) => Err(error),
                Some(v1::enqueue_result::Result::Job(job)) => Ok(job),
                None => panic!("no result"),
            })
    };
    let rejected: Vec<_> = many(4, true).await.collect();
    let reasons = rejected
        .iter()
        .map(|item| item.as_ref().expect_err("none").reason.as_str());
    assert_eq!(
        reasons.collect::<Vec<_>>(),
        [
            "OTHER_ITEM_REFUSED",
            "OTHER_ITEM_REFUSED",
            "OTHER_ITEM_REFUSED",
            "QUOTA_EXCEEDED"
        ]
    );
    let last = rejected[3].as_ref().expect_err("refused");
    assert_eq!(last.retry_after, None, "four never fit into a burst of three");
    assert_eq!(last.field, "quota.enqueue_rate");

    let results: Vec<_> = many(5, false).await.collect();
    assert_eq!(results.iter().filter(|item| item.is_ok()).count(), 3);
    let last = results[4].as_ref().expect_err("refused");
    assert_eq!(
        (last.code, last.reason.as_str()),
        (Code::ResourceExhausted as i32, "QUOTA_EXCEEDED")
    );
    let after = last.retry_after.as_ref().expect("when").seconds;
    assert!((3_500..=3_600).contains(&after), "{after}");
    assert_eq!(cluster.tenant().await.enqueue_tokens, Some(0));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn invalid_quota_or_unknown_tenant_is_rejected() {
    let cluster = Cluster::start().await;
    cluster.create(v1::Quota::default()).await;
    let update = v1::UpdateTenantRequest {
        name: "acme".to_owned(),
        enqueue_rate: Some(v1::RateLimit {
            count: 5,
            period: Some(prost_types::Duration {
                seconds: 32 * 86_400,
                ..SECOND
            }),
            burst: 0,
        }),
        ..Default::default()
    };
    let status = cluster.tenants().update_tenant(update).await.expect_err("too long");
    check(&status, Code::InvalidArgument, "OUT_OF_RANGE");
    let details = status.get_error_details();
    assert_eq!(
        details.bad_request().expect("a field").field_violations[0].field,
        "enqueue_rate.period"
    );
    let unknown = v1::GetTenantRequest {
        name: "nobody".to_owned(),
        ..Default::default()
    };
    let status = cluster.tenants().get_tenant(unknown).await.expect_err("nobody");
    check(&status, Code::NotFound, "TENANT_NOT_FOUND");
    cluster.stop().await;
}
