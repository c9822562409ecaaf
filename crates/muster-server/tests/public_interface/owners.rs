//! Tests calls that contain jobs for several tenants.

use muster_proto::v1;
use tonic::{Code, Request};
use tonic_types::StatusExt;

use crate::check;
use crate::cluster::{Cluster, job};

fn job_of(tenant: &str) -> v1::JobSpec {
    v1::JobSpec {
        tenant: tenant.to_owned(),
        ..job("mail", "")
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_job_is_accepted_or_rejected_for_its_own_tenant() {
    let cluster = Cluster::start().await;
    let quota = v1::Quota {
        jobs_max: 1,
        ..Default::default()
    };
    let acme = v1::Tenant {
        name: "acme".to_owned(),
        quota: Some(quota),
        ..Default::default()
    };
    let request = v1::CreateTenantRequest { tenant: Some(acme) };
    cluster.tenants().create_tenant(request).await.expect("made");

    let frame = v1::EnqueueStreamRequest {
        sequence: 1,
        jobs: ["nobody", "", "acme", "acme", "a b", "default"].map(job_of).into(),
        timeout: None,
    };
    let responses = cluster.jobs(0).enqueue_stream(tokio_stream::iter([frame])).await;
    let response = responses
        .expect("open")
        .into_inner()
        .message()
        .await
        .expect("a response");
    let results = response.expect("a response").results.into_iter();
    let results: Vec<Result<v1::Enqueued, v1::ItemError>> = results
        .map(|result| match result.result.expect("a result") {
            v1::enqueue_result::Result::Job(job) => Ok(job),
            v1::enqueue_result::Result::Error(error) => Err(error),
        })
        .collect();
    let reasons: Vec<&str> = results
        .iter()
        .map(|result| result.as_ref().map_or_else(|error| error.reason.as_str(), |_| ""))
        .collect();
    assert_eq!(
        reasons,
        ["TENANT_NOT_FOUND", "", "", "QUOTA_EXCEEDED", "NAME_INVALID", ""]
    );
    assert_eq!(results[4].as_ref().expect_err("no name").field, "tenant");

    let id = results[2].as_ref().expect("accepted").id.clone();
    let status = cluster.get(&id).await.expect_err("not of the caller's tenant");
    check(&status, Code::NotFound, "JOB_NOT_FOUND");
    let mut request = Request::new(v1::GetJobRequest {
        id,
        ..Default::default()
    });
    request.metadata_mut().insert("muster-tenant", "acme".parse().unwrap());
    cluster.jobs(1).get_job(request).await.expect("acme's");

    let all_or_none = v1::EnqueueManyRequest {
        jobs: ["", "acme"].map(job_of).into(),
        all_or_nothing: true,
    };
    let status = cluster.jobs(0).enqueue_many(all_or_none).await.expect_err("two owners");
    check(&status, Code::InvalidArgument, "FIELDS_EXCLUSIVE");
    let fields = status.get_details_bad_request().expect("fields").field_violations;
    assert_eq!(fields[0].field, "jobs[1].tenant");
    cluster.stop().await;
}
