//! Tests every RPC with every role, in the caller's own tenant and in another. The RPCs and rights come from the
//! declarations, so new RPCs are covered automatically.

use std::collections::BTreeMap;

use bytes::{Buf, BufMut};
use muster_core::Role;
use muster_proto::v1;
use prost::Message;
use prost::encoding::{WireType, encode_key, encode_varint};
use prost_types::field_descriptor_proto::Type;
use prost_types::{DescriptorProto, FileDescriptorSet};
use tokio::task::JoinSet;
use tonic::Status;
use tonic::client::Grpc;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::transport::Channel;
use tonic_types::StatusExt;

use crate::cluster::{Cluster, TIMEOUT, Worker, hello, job};
use crate::identities::{as_tenant, create_key, grant};

/// A string that appears in all data of the tenant `docs` and in no request, so that a response that contains it
/// reveals a leak between tenants.
const MARKER: &str = "xyzzy";
const ABSENT: &str = "01900000-0000-7000-8000-000000000001";

/// A codec that passes messages through as raw bytes.
#[derive(Clone, Default)]
struct Raw;

impl Codec for Raw {
    type Encode = Vec<u8>;
    type Decode = Vec<u8>;
    type Encoder = Self;
    type Decoder = Self;
    fn encoder(&mut self) -> Self {
        Self
    }
    fn decoder(&mut self) -> Self {
        Self
    }
}

impl Encoder for Raw {
    type Item = Vec<u8>;
    type Error = Status;
    fn encode(&mut self, item: Vec<u8>, to: &mut EncodeBuf<'_>) -> Result<(), Status> {
        to.put_slice(&item);
        Ok(())
    }
}

impl Decoder for Raw {
    type Item = Vec<u8>;
    type Error = Status;
    fn decode(&mut self, from: &mut DecodeBuf<'_>) -> Result<Option<Vec<u8>>, Status> {
        let mut item = vec![0; from.remaining()];
        from.copy_to_slice(&mut item);
        Ok(Some(item))
    }
}

/// The protobuf request type of each RPC, used to generate a request for any RPC.
struct Requests {
    messages: BTreeMap<String, DescriptorProto>,
    calls: BTreeMap<String, String>,
}

impl Requests {
    fn read() -> Self {
        let files = FileDescriptorSet::decode(muster_proto::DESCRIPTORS).unwrap().file;
        let mut messages = BTreeMap::new();
        let mut calls = BTreeMap::new();
        for file in &files {
            for message in &file.message_type {
                let name = format!(".{}.{}", file.package(), message.name());
                for nested in &message.nested_type {
                    messages.insert(format!("{name}.{}", nested.name()), nested.clone());
                }
                messages.insert(name, message.clone());
            }
            for service in &file.service {
                for call in &service.method {
                    let path = format!("/{}.{}/{}", file.package(), service.name(), call.name());
                    calls.insert(path, call.input_type().to_owned());
                }
            }
        }
        Self { messages, calls }
    }

    /// Builds a request with every field set, so that it names `job` and `tenant` in every field that can refer to
    /// them.
    fn build(&self, path: &str, job: &str, tenant: &str) -> Vec<u8> {
        self.fill(&self.calls[path], job, tenant, 0)
    }

    fn fill(&self, message: &str, job: &str, tenant: &str, depth: usize) -> Vec<u8> {
        let mut bytes = Vec::new();
        let mut chosen = Vec::new();
        for field in &self.messages[message].field {
            // Set only the first field of a `oneof`.
            if let Some(choice) = field.oneof_index {
                if chosen.contains(&choice) {
                    continue;
                }
                chosen.push(choice);
            }
            let number = field.number() as u32;
            let content = match field.r#type() {
                Type::String => match field.name() {
                    name if name == "id" || name.ends_with("ids") || name.ends_with("_id") => job.as_bytes().to_vec(),
                    "tenant" | "tenants" => tenant.as_bytes().to_vec(),
                    "name" if message.contains("Tenant") => tenant.as_bytes().to_vec(),
                    // Leave pagination cursors unset.
                    "after" | "page_token" => continue,
                    _ => b"x".to_vec(),
                },
                // Use a zero wait, so that a fetch returns immediately.
                Type::Message if field.name() == "wait" => Vec::new(),
                Type::Message if depth < 4 && !field.type_name().starts_with(".google") => {
                    self.fill(field.type_name(), job, tenant, depth + 1)
                }
                Type::Bool | Type::Enum => {
                    encode_key(number, WireType::Varint, &mut bytes);
                    encode_varint(1, &mut bytes);
                    continue;
                }
                _ => continue,
            };
            encode_key(number, WireType::LengthDelimited, &mut bytes);
            encode_varint(content.len() as u64, &mut bytes);
            bytes.extend(content);
        }
        bytes
    }
}

/// Makes a unary or streaming call, and returns its first response message.
async fn call(channel: &Channel, path: &str, key: &str, tenant: &str, message: Vec<u8>) -> Result<Vec<u8>, Status> {
    let mut client = Grpc::new(channel.clone()).max_decoding_message_size(32 << 20);
    client.ready().await.expect("connected");
    let mut request = as_tenant(tenant, key, message);
    request.set_timeout(TIMEOUT);
    let path = path.parse().expect("a path");
    let responses = tokio::time::timeout(TIMEOUT, async {
        let mut responses = client.server_streaming(request, path, Raw).await?.into_inner();
        responses.message().await
    });
    responses
        .await
        .expect("a response in time")
        .map(Option::unwrap_or_default)
}

fn reason(response: &Result<Vec<u8>, Status>) -> String {
    let Err(status) = response else { return String::new() };
    let info = status.get_details_error_info();
    info.unwrap_or_else(|| panic!("no reason: {status:?}")).reason
}

fn leaks_marker(response: &Result<Vec<u8>, Status>) -> bool {
    let contains = |bytes: &[u8]| bytes.windows(MARKER.len()).any(|part| part == MARKER.as_bytes());
    match response {
        Ok(bytes) => contains(bytes),
        Err(status) => contains(status.message().as_bytes()) || contains(status.details()),
    }
}

/// Creates one object of every type in the tenant `docs`, which callers from other tenants must not see. Returns the id
/// of its running job, and the worker that runs it.
async fn populate(cluster: &Cluster, admin: &str) -> (String, Worker) {
    for name in ["shop", "docs"] {
        let tenant = v1::Tenant {
            name: name.to_owned(),
            ..Default::default()
        };
        let request = v1::CreateTenantRequest { tenant: Some(tenant) };
        cluster
            .tenants()
            .create_tenant(as_tenant("default", admin, request))
            .await
            .unwrap();
    }
    let worker = v1::WorkerHello {
        name: MARKER.to_owned(),
        tenants: vec!["docs".to_owned()],
        // The worker stays silent while the test runs, so its session needs a long TTL.
        session_ttl: Some(prost_types::Duration { seconds: 600, nanos: 0 }),
        ..hello(MARKER)
    };
    let mut worker = Worker::open(cluster.channels[0].clone(), worker).await.unwrap();
    let spec = v1::JobSpec {
        queue: MARKER.to_owned(),
        tenant: "docs".to_owned(),
        limit_keys: vec![v1::LimitKey {
            key: MARKER.to_owned(),
            ..Default::default()
        }],
        ..job(MARKER, MARKER)
    };
    let id = cluster.enqueue(spec.clone()).await.unwrap().id;
    cluster.enqueue(spec).await.unwrap();
    let frame = v1::WorkerFrame {
        credits: 1,
        ..Default::default()
    };
    worker.send(frame).await;
    worker.job().await;
    let pause = v1::PauseQueueRequest {
        queue: format!("{MARKER}-2"),
        note: MARKER.to_owned(),
    };
    cluster
        .queues()
        .pause_queue(as_tenant("docs", admin, pause))
        .await
        .unwrap();
    let limit = v1::Limit {
        level: v1::LimitLevel::Key.into(),
        names: MARKER.to_owned(),
        concurrency: 9,
        note: MARKER.to_owned(),
        ..Default::default()
    };
    let request = v1::SetLimitRequest { limit: Some(limit) };
    cluster
        .limits()
        .set_limit(as_tenant("docs", admin, request))
        .await
        .unwrap();
    create_key(cluster, admin, MARKER, vec![grant("docs", v1::Role::Viewer)])
        .await
        .unwrap();
    populate_sources(cluster, admin, &id).await;
    (id, worker)
}

/// Creates a schedule, an event rule, a batch and a workflow in the tenant `docs`, with the name and id that the
/// generated requests use.
async fn populate_sources(cluster: &Cluster, admin: &str, id: &str) {
    let made = || Some(job(MARKER, MARKER));
    let schedule = v1::Schedule {
        name: "x".to_owned(),
        cron: "@yearly".to_owned(),
        job: made(),
        ..Default::default()
    };
    let rule = v1::EventRule {
        name: "x".to_owned(),
        event: "x".to_owned(),
        job: Some(job(MARKER, "")),
        ..Default::default()
    };
    let batch = v1::OpenBatchRequest {
        id: id.to_owned(),
        name: MARKER.to_owned(),
        ..Default::default()
    };
    let workflow = v1::RunWorkflowRequest {
        id: id.to_owned(),
        name: MARKER.to_owned(),
        jobs: vec![v1::WorkflowJob {
            name: MARKER.to_owned(),
            job: made(),
            ..v1::WorkflowJob::default()
        }],
    };
    let (schedule, rule) = (Some(schedule), Some(rule));
    for (path, request) in [
        (
            "ScheduleService/CreateSchedule",
            v1::CreateScheduleRequest { schedule }.encode_to_vec(),
        ),
        (
            "EventService/SetEventRule",
            v1::SetEventRuleRequest { rule }.encode_to_vec(),
        ),
        ("BatchService/OpenBatch", batch.encode_to_vec()),
        ("WorkflowService/RunWorkflow", workflow.encode_to_vec()),
    ] {
        let path = format!("/muster.v1.{path}");
        call(&cluster.channels[0], &path, admin, "docs", request)
            .await
            .expect(&path);
    }
}

/// Returns the data of the tenant `docs` as an administrator sees it, so that the test can check that it has not
/// changed.
async fn state(cluster: &Cluster, admin: &str, id: &str) -> Vec<Vec<u8>> {
    // Get one batch rather than listing them, because roles that apply to all tenants open further batches.
    let batch = v1::GetBatchRequest {
        id: id.to_owned(),
        check_retry: false,
    }
    .encode_to_vec();
    let batch = call(
        &cluster.channels[0],
        "/muster.v1.BatchService/GetBatch",
        admin,
        "docs",
        batch,
    );
    let mut seen = vec![batch.await.unwrap()];
    for path in [
        "/muster.v1.JobService/ListJobs",
        "/muster.v1.KindService/ListKinds",
        "/muster.v1.LimitService/ListLimits",
        "/muster.v1.ScheduleService/ListSchedules",
        "/muster.v1.EventService/ListEventRules",
        "/muster.v1.WorkflowService/ListWorkflows",
    ] {
        seen.push(
            call(&cluster.channels[0], path, admin, "docs", Vec::new())
                .await
                .unwrap(),
        );
    }
    seen
}

/// Returns the expected error reason for a call that requires `right`, made for `tenant` with a role that applies only
/// in the tenant `shop`. `has` is whether the role includes the right.
fn expected(right: v1::Right, has: bool, tenant: &str) -> Option<&'static str> {
    use v1::Right::{CreateTenants, Find, ManageCluster, ManageTenants, ReadCluster};
    match right {
        Find => None,
        ReadCluster | CreateTenants | ManageTenants | ManageCluster => Some("NOT_PERMITTED"),
        _ if tenant != "shop" => Some("TENANT_NOT_FOUND"),
        _ if has => None,
        _ => Some("NOT_PERMITTED"),
    }
}

const ACCESS_ERRORS: [&str; 5] = [
    "NOT_PERMITTED",
    "TENANT_NOT_FOUND",
    "KEY_REQUIRED",
    "KEY_INVALID",
    "KEY_EXPIRED",
];

/// Tests one RPC with a role that applies only in the tenant `shop`: called for `shop`, for another tenant, and with
/// references to another tenant's objects.
async fn check_single_tenant_role(
    channel: &Channel,
    requests: &Requests,
    (path, right, has): (&str, v1::Right, bool),
    (name, key): (&str, &str),
    foreign: &str,
) {
    // A setting by pattern also covers future tenants, so it needs the right in all of them.
    let has = has && !path.ends_with("ByPattern");
    for tenant in ["shop", "docs"] {
        let response = call(channel, path, key, tenant, Vec::new()).await;
        match expected(right, has, tenant) {
            Some(reason_wanted) => assert_eq!(reason(&response), reason_wanted, "{name} for {tenant}"),
            None => assert!(
                !ACCESS_ERRORS.contains(&reason(&response).as_str()),
                "{name} for {tenant}: {response:?}"
            ),
        }
        assert!(
            !leaks_marker(&response),
            "{name} for {tenant} leaks data of the tenant docs"
        );
    }
    // The other tenant's objects must be indistinguishable from nonexistent ones.
    let theirs = call(channel, path, key, "shop", requests.build(path, foreign, "docs")).await;
    let absent = call(channel, path, key, "shop", requests.build(path, ABSENT, "none")).await;
    assert!(!leaks_marker(&theirs), "{name} leaks data of the tenant docs");
    let normalised_error = |response: Result<Vec<u8>, Status>, job: &str, tenant: &str| {
        let status = response.err()?;
        Some((
            status.code(),
            status
                .message()
                .replace(job, "JOB")
                .replace(&format!("tenants is {tenant};"), "PATTERN")
                .replace(&format!("{tenant:?}"), "TENANT"),
        ))
    };
    assert_eq!(
        normalised_error(theirs, foreign, "docs"),
        normalised_error(absent, ABSENT, "none"),
        "{name} reveals that the tenant docs exists"
    );
}

/// Checks that every RPC grants or denies access to one role as declared.
async fn check_role(channel: Channel, role: Role, key: Option<String>, key_for_all: String, foreign: String) {
    let requests = Requests::read();
    for (path, right) in muster_proto::rights() {
        let name = format!("{path} as {}", role.as_str());
        let has = role
            .rights()
            .iter()
            .any(|own| format!("{own:?}") == format!("{right:?}"));
        if let Some(key) = &key {
            check_single_tenant_role(&channel, &requests, (&path, right, has), (&name, key), &foreign).await;
        }
        // Test the same role when it is granted in all tenants.
        let response = call(&channel, &path, &key_for_all, "docs", Vec::new()).await;
        let denied = ACCESS_ERRORS.contains(&reason(&response).as_str());
        assert_eq!(denied, !has, "{name} for all tenants: {response:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_role_has_declared_rights_and_sees_only_its_tenants() {
    let cluster = Cluster::start().await;
    let admin = create_key(&cluster, "", "admin", vec![grant("*", v1::Role::ClusterAdmin)])
        .await
        .unwrap();
    let (foreign, worker) = populate(&cluster, &admin).await;
    let before = state(&cluster, &admin, &foreign).await;
    assert!(leaks_marker(&Ok(before.concat())), "the administrator sees it");
    let mut checks = JoinSet::new();
    for (wire, role) in (1..).zip(Role::ALL) {
        let role_in = |tenant: &str| {
            vec![v1::Grant {
                tenant: tenant.to_owned(),
                role: wire,
            }]
        };
        let for_all = create_key(&cluster, &admin, "all", role_in("*")).await.unwrap();
        let own = create_key(&cluster, &admin, "one", role_in("shop")).await;
        // These roles cannot be granted for a single tenant.
        assert_eq!(own.is_err(), matches!(role, Role::ClusterAdmin | Role::Provisioner));
        checks.spawn(check_role(
            cluster.channels[1].clone(),
            *role,
            own.ok(),
            for_all,
            foreign.clone(),
        ));
    }
    while let Some(tried) = checks.join_next().await {
        tried.expect("every cell is as declared");
    }
    assert!(
        state(&cluster, &admin, &foreign).await == before,
        "the data of the tenant docs must not change"
    );
    drop(worker);
    cluster.stop().await;
}
