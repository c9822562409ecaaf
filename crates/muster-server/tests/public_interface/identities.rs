//! Tests of the first API key, its permissions and its revocation.

use muster_proto::v1;
use muster_proto::v1::attempt_report::Outcome;
use muster_proto::v1::job_service_client::JobServiceClient;
use muster_proto::v1::key_service_client::KeyServiceClient;
use tokio::time::Instant;
use tonic::transport::Endpoint;
use tonic::{Code, Request, Status};

use crate::check;
use crate::cluster::{Cluster, TIMEOUT, Worker, hello, job};

pub fn grant(tenant: &str, role: v1::Role) -> v1::Grant {
    v1::Grant {
        tenant: tenant.to_owned(),
        role: role.into(),
    }
}

/// Builds a request with a tenant and an API key, either of which may be empty.
pub fn as_tenant<T>(tenant: &str, key: &str, message: T) -> Request<T> {
    let mut request = Request::new(message);
    let metadata = request.metadata_mut();
    if !tenant.is_empty() {
        metadata.insert("muster-tenant", tenant.parse().expect("ascii"));
    }
    if !key.is_empty() {
        metadata.insert("authorization", format!("Bearer {key}").parse().expect("ascii"));
    }
    request
}

pub async fn create_key(cluster: &Cluster, by: &str, name: &str, grants: Vec<v1::Grant>) -> Result<String, Status> {
    let is_provisioner = grants.iter().any(|grant| grant.role() == v1::Role::Provisioner);
    let request = v1::CreateKeyRequest {
        name: name.to_owned(),
        grants,
        ttl: None,
        provisioning: is_provisioner.then(|| v1::Provisioning {
            prefix: "customer-".to_owned(),
            template: "default".to_owned(),
        }),
    };
    let mut keys = KeyServiceClient::new(cluster.channels[0].clone());
    let created = keys.create_key(as_tenant("", by, request)).await?;
    Ok(created.into_inner().secret)
}

async fn create_tenant(cluster: &Cluster, key: &str, name: &str) {
    let tenant = v1::Tenant {
        name: name.to_owned(),
        ..Default::default()
    };
    let request = v1::CreateTenantRequest { tenant: Some(tenant) };
    cluster
        .tenants()
        .create_tenant(as_tenant("", key, request))
        .await
        .expect("made");
}

fn enqueue(kind: &str, tenant: &str) -> v1::EnqueueRequest {
    let job = v1::JobSpec {
        tenant: tenant.to_owned(),
        ..job(kind, "")
    };
    v1::EnqueueRequest { job: Some(job) }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn key_grants_its_rights_until_revoked() {
    let cluster = Cluster::start_with("[identity]\nrequired = true").await;
    let rejected = cluster.enqueue(job("mail", "")).await.expect_err("no key");
    check(&rejected, Code::Unauthenticated, "KEY_REQUIRED");
    let rejected = create_key(&cluster, "mst_guessed", "x", Vec::new())
        .await
        .expect_err("no key");
    check(&rejected, Code::Unauthenticated, "KEY_INVALID");

    // The first key is created through a node's admin socket.
    let socket = format!("unix:{}", cluster.data(1).join("admin.sock").display());
    let local = Endpoint::from_shared(socket)
        .unwrap()
        .connect()
        .await
        .expect("it listens");
    let request = v1::CreateKeyRequest {
        grants: vec![grant("*", v1::Role::ClusterAdmin)],
        ..Default::default()
    };
    let created = KeyServiceClient::new(local)
        .create_key(request)
        .await
        .expect("its user may do everything");
    let admin = created.into_inner().secret;
    create_tenant(&cluster, &admin, "shop").await;
    create_tenant(&cluster, &admin, "docs").await;

    // A key that has a single tenant does not need to name it.
    let producer = create_key(&cluster, &admin, "ci", vec![grant("shop", v1::Role::Producer)])
        .await
        .unwrap();
    let mut jobs = cluster.jobs(2);
    let created = jobs
        .enqueue(as_tenant("", &producer, enqueue("mail", "")))
        .await
        .expect("accepted");
    let id = created.into_inner().job.unwrap().id;
    let get = |id: &str| v1::GetJobRequest {
        id: id.to_owned(),
        ..Default::default()
    };
    let found = jobs
        .get_job(as_tenant("shop", &admin, get(&id)))
        .await
        .expect("there")
        .into_inner();
    assert_eq!(found.job.unwrap().tenant, "shop");
    let rejected = jobs
        .enqueue(as_tenant("", &producer, enqueue("mail", "docs")))
        .await
        .unwrap_err();
    check(&rejected, Code::NotFound, "TENANT_NOT_FOUND");
    let mut keys = KeyServiceClient::new(cluster.channels[1].clone());
    let request = as_tenant("", &producer, v1::GetCallerRequest::default());
    let caller = keys.get_caller(request).await.expect("it is known").into_inner();
    assert_eq!((caller.name.as_str(), caller.tenant.as_str()), ("ci", "shop"));
    let rights: Vec<v1::Right> = caller.rights().collect();
    assert_eq!(
        rights,
        [
            v1::Right::Find,
            v1::Right::Read,
            v1::Right::Enqueue,
            v1::Right::Cancel,
            v1::Right::Automate,
            v1::Right::ReadPayloads
        ]
    );
    let rejected = create_key(&cluster, &producer, "more", vec![grant("shop", v1::Role::Viewer)])
        .await
        .unwrap_err();
    check(&rejected, Code::PermissionDenied, "NOT_PERMITTED");

    // The key's use is recorded, and its revocation reaches all nodes and open streams.
    let started = Instant::now();
    let info = loop {
        let listed = keys
            .list_keys(as_tenant("shop", &admin, v1::ListKeysRequest::default()))
            .await;
        let listed = listed.expect("listed").into_inner().keys;
        let own = listed.into_iter().find(|key| key.name == "ci").expect("it is there");
        if own.used_at.is_some() {
            break own;
        }
        assert!(started.elapsed() < TIMEOUT, "its use is not shown");
    };
    assert!(producer.starts_with(&format!("mst_{}_", info.id)));
    let watch = v1::WatchJobRequest { id };
    let mut watching = jobs
        .watch_job(as_tenant("", &producer, watch))
        .await
        .expect("open")
        .into_inner();
    watching.message().await.expect("the job as it is");
    let revoke = v1::RevokeKeyRequest { id: info.id };
    keys.revoke_key(as_tenant("", &admin, revoke)).await.expect("revoked");
    let ended = tokio::time::timeout(TIMEOUT, watching.message()).await;
    check(
        &ended.expect("the revocation closes the stream").expect_err("it ended"),
        Code::Unauthenticated,
        "KEY_INVALID",
    );
    for channel in &cluster.channels {
        let mut jobs = JobServiceClient::new(channel.clone());
        while jobs
            .enqueue(as_tenant("", &producer, enqueue("mail", "")))
            .await
            .is_ok()
        {
            assert!(started.elapsed() < TIMEOUT, "a node accepts a revoked key");
        }
    }
    cluster.stop().await;
}

/// Knowing another tenant's lease does not allow a worker to use it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn worker_cannot_finish_another_tenants_job() {
    let cluster = Cluster::start().await;
    create_tenant(&cluster, "", "shop").await;
    let mut worker = cluster.worker(0, "mail", 1).await;
    cluster.enqueue(job("mail", "")).await.expect("accepted");
    let lease = worker.job().await;
    let key = create_key(&cluster, "", "w", vec![grant("shop", v1::Role::Worker)])
        .await
        .unwrap();
    let mut other = Worker::open_with(cluster.channels[0].clone(), hello("mail"), &key)
        .await
        .unwrap();
    let done = || Outcome::Succeeded(v1::Succeeded::default());
    let ack = other.report(&lease, done()).await;
    assert_eq!((ack.job_id.as_str(), ack.fence), (lease.id.as_str(), lease.fence));
    assert_eq!(ack.result(), v1::report_ack::Result::LeaseLost);
    assert_eq!(
        worker.report(&lease, done()).await.result(),
        v1::report_ack::Result::Accepted
    );
    let all = v1::WorkerHello {
        tenants: vec!["*".to_owned()],
        ..hello("mail")
    };
    let rejected = Worker::open_with(cluster.channels[0].clone(), all, &key)
        .await
        .err()
        .expect("not of all");
    check(&rejected, Code::PermissionDenied, "NOT_PERMITTED");
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn viewer_sees_no_payloads_and_schedule_changes_are_audited() {
    use v1::audit_service_client::AuditServiceClient;
    use v1::schedule_service_client::ScheduleServiceClient;

    let cluster = Cluster::start().await;
    let mut worker = cluster.worker(0, "mail", 1).await;
    let id = cluster.enqueue(job("mail", "private")).await.unwrap().id;
    let leased = worker.job().await;
    worker.report(&leased, crate::succeeded("private")).await;
    let mut schedules = ScheduleServiceClient::new(cluster.channels[0].clone());
    let schedule = Some(v1::Schedule {
        name: "yearly".to_owned(),
        cron: "@yearly".to_owned(),
        job: Some(job("mail", "private")),
        ..Default::default()
    });
    schedules
        .create_schedule(v1::CreateScheduleRequest { schedule })
        .await
        .unwrap();

    for (role, sees) in [(v1::Role::Viewer, false), (v1::Role::Operator, true)] {
        let key = create_key(&cluster, "", "ada", vec![grant("default", role)])
            .await
            .unwrap();
        let mut jobs = cluster.jobs(0);
        let get = v1::GetJobRequest {
            id: id.clone(),
            ..Default::default()
        };
        let got = jobs
            .get_job(as_tenant("", &key, get))
            .await
            .unwrap()
            .into_inner()
            .job
            .unwrap();
        assert_eq!((got.data_withheld, got.attempt_history.len()), (!sees, 1));
        let waited = jobs
            .wait_job(as_tenant("", &key, v1::WaitJobRequest { id: id.clone() }))
            .await
            .unwrap();
        let watch = jobs
            .watch_job(as_tenant("", &key, v1::WatchJobRequest { id: id.clone() }))
            .await;
        let watched = watch.unwrap().into_inner().message().await.unwrap();
        let get = v1::GetScheduleRequest {
            name: "yearly".to_owned(),
        };
        let schedule = schedules.get_schedule(as_tenant("", &key, get)).await.unwrap();
        for response in [
            format!("{got:?}"),
            format!("{waited:?}"),
            format!("{watched:?}"),
            format!("{schedule:?}"),
        ] {
            assert_eq!(response.contains("private"), sees, "{role:?}: {response}");
        }
    }

    let request = v1::ListAuditRequest {
        action: "CreateSchedule".to_owned(),
        ..Default::default()
    };
    let audit = AuditServiceClient::new(cluster.channels[0].clone())
        .list_audit(request)
        .await;
    let records = audit.unwrap().into_inner().records;
    assert_eq!(
        records.iter().map(|record| &record.object).collect::<Vec<_>>(),
        ["yearly"]
    );
    drop(worker);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn recreated_tenant_is_isolated_from_callers_of_purged_tenant() {
    use v1::audit_service_client::AuditServiceClient;

    let cluster = Cluster::start().await;
    let name = || "shop".to_owned();
    create_tenant(&cluster, "", "shop").await;
    let grants = ["shop", "default"].map(|tenant| grant(tenant, v1::Role::TenantAdmin));
    let old = create_key(&cluster, "", "old", grants.into()).await.unwrap();
    let mut jobs = cluster.jobs(0);
    let (frames, stream) = tokio::sync::mpsc::channel(1);
    let stream = as_tenant("shop", &old, tokio_stream::wrappers::ReceiverStream::new(stream));
    let mut responses = jobs.enqueue_stream(stream).await.unwrap().into_inner();
    let job = Some(job("mail", "private"));
    let created = jobs
        .enqueue(as_tenant("shop", &old, v1::EnqueueRequest { job: job.clone() }))
        .await;
    let get = v1::GetJobRequest {
        id: created.unwrap().into_inner().job.unwrap().id,
        ..Default::default()
    };
    let reads = async |key: &str| {
        let request = v1::ListAuditRequest {
            action: "GetJob".to_owned(),
            tenant: if key.is_empty() { String::new() } else { name() },
            ..Default::default()
        };
        let mut audit = AuditServiceClient::new(cluster.channels[0].clone());
        let listed = audit.list_audit(as_tenant("", key, request)).await;
        listed.unwrap().into_inner().records.len()
    };
    // After the first read is recorded, further reads are aggregated for ten seconds.
    let recorded = async |count| {
        let (end, mut polls) = (Instant::now() + TIMEOUT, tokio::time::interval(TIMEOUT / 200));
        while reads("").await < count {
            assert!(polls.tick().await < end, "{count} reads are not recorded");
        }
    };
    jobs.get_job(as_tenant("shop", &old, get.clone())).await.unwrap();
    recorded(1).await;
    jobs.get_job(as_tenant("shop", &old, get)).await.unwrap();

    let suspend = v1::SuspendTenantRequest {
        name: name(),
        ..Default::default()
    };
    cluster.tenants().suspend_tenant(suspend).await.unwrap();
    let purge = async || {
        cluster
            .tenants()
            .purge_tenant(v1::PurgeTenantRequest { name: name() })
            .await
    };
    while purge().await.unwrap().into_inner().receipt.is_none() {}
    create_tenant(&cluster, "", "shop").await;

    let frame = v1::EnqueueStreamRequest {
        jobs: job.into_iter().collect(),
        ..Default::default()
    };
    frames.send(frame).await.unwrap();
    let response = format!("{:?}", responses.message().await);
    let new = create_key(&cluster, "", "new", vec![grant("shop", v1::Role::TenantAdmin)]).await;
    recorded(2).await;
    assert_eq!(
        (response.contains("does not exist"), reads(&new.unwrap()).await),
        (true, 0),
        "{response}"
    );
    drop((frames, responses));
    cluster.stop().await;
}
