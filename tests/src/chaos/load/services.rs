//! Calls the services for rollouts, replays, debug mode, alerts and usage through the generated gRPC clients.

use std::sync::Arc;
use std::time::Duration;

use muster_core::{LimitLevel, RolloutAction, RolloutCommand, instant_text};
use muster_proto::v1;
use muster_proto::v1::alert_service_client::AlertServiceClient;
use muster_proto::v1::job_service_client::JobServiceClient;
use muster_proto::v1::monitoring_service_client::MonitoringServiceClient;
use muster_proto::v1::replay_service_client::ReplayServiceClient;
use muster_proto::v1::rollout_service_client::RolloutServiceClient;
use muster_proto::v1::usage_service_client::UsageServiceClient;
use muster_sim::history::{FinalUsage, Record, Usage};
use muster_sim::workload::Action;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Request, Status};

use super::{PROFILE, TENANTS, now_ms};
use crate::chaos::end::DRAIN_TIMEOUT;
use crate::chaos::excluded::is_excluded;
use crate::chaos::world::World;
use crate::eventually;

const TIMEOUT: Duration = Duration::from_secs(5);
const ALERT_RULE: &str = "backlog";

fn channel(address: String) -> Channel {
    let endpoint = Endpoint::from_shared(address).expect("a valid address");
    endpoint.connect_timeout(TIMEOUT).timeout(TIMEOUT).connect_lazy()
}

pub(super) fn any_node(world: &World) -> Channel {
    let mut addresses = world.addresses.all();
    channel(addresses.swap_remove(rand::random_range(0..addresses.len())))
}

pub(super) fn request<T>(tenant: &str, message: T) -> Request<T> {
    let mut request = Request::new(message);
    let tenant = tenant.parse().expect("a valid tenant name");
    request.metadata_mut().insert("muster-tenant", tenant);
    request
}

/// Makes the gRPC call for a rollout, replay or debug mode action of the workload once, without recording it in the
/// run's history.
pub(super) async fn call(world: &World, action: &Action) -> Result<(), Status> {
    let node = any_node(world);
    match action {
        Action::Rollout(command) => change_rollout(node, command).await,
        Action::Replay { tenant, choice } => replay(node, tenant, *choice).await,
        Action::ReplayMany { tenant, queue, limit } => {
            let jobs = v1::EndedJobs {
                queue: queue.to_string(),
                states: vec![v1::JobState::Succeeded.into(), v1::JobState::Dead.into()],
                ..v1::EndedJobs::default()
            };
            let start = v1::StartReplayRequest {
                tenants: None,
                jobs: Some(jobs),
                rate: None,
                limit: *limit,
                include_older: false,
            };
            let mut service = ReplayServiceClient::new(node);
            service.start_replay(request(tenant, start)).await.map(drop)
        }
        Action::DebugKind { tenant, kind, duration } => {
            let debug = v1::SetDebugRequest {
                kind: kind.to_string(),
                duration: Duration::from_millis(*duration).try_into().ok(),
                ..v1::SetDebugRequest::default()
            };
            let mut service = MonitoringServiceClient::new(node);
            service.set_debug(request(tenant, debug)).await.map(drop)
        }
        _ => unreachable!("the client library makes the other calls"),
    }
}

async fn change_rollout(node: Channel, command: &RolloutCommand) -> Result<(), Status> {
    let name = |level| (command.level == level).then(|| command.name.to_string());
    let target = Some(v1::RolloutTarget {
        kind: name(LimitLevel::Kind).unwrap_or_default(),
        queue: name(LimitLevel::Queue).unwrap_or_default(),
        all_tenants: command.tenant.is_none(),
    });
    let tenant = command.tenant.as_deref().unwrap_or(TENANTS[0].name);
    let mut service = RolloutServiceClient::new(node);
    match &command.action {
        RolloutAction::Set(settings) => {
            let set = v1::SetRolloutRequest {
                target,
                build: settings.build.as_deref().unwrap_or_default().to_owned(),
                percent: settings.percent,
                tenants: settings.tenants.as_ref().map(|names| v1::TenantList {
                    names: names.iter().map(ToString::to_string).collect(),
                }),
                fallback_after: (settings.fallback_after).and_then(|time| Duration::from_millis(time).try_into().ok()),
                max_failure_percent: settings.max_failure_percent,
                min_attempts: settings.min_attempts,
                stable_fallback: settings.stable_fallback,
            };
            service.set_rollout(request(tenant, set)).await.map(drop)
        }
        RolloutAction::Promote => {
            let promote = request(tenant, v1::PromoteRolloutRequest { target });
            service.promote_rollout(promote).await.map(drop)
        }
        RolloutAction::RollBack => {
            let roll_back = request(tenant, v1::RollBackRolloutRequest { target });
            service.roll_back_rollout(roll_back).await.map(drop)
        }
        RolloutAction::Delete => {
            let delete = request(tenant, v1::DeleteRolloutRequest { target });
            service.delete_rollout(delete).await.map(drop)
        }
    }
}

/// Replays a few jobs that have recently succeeded.
async fn replay(node: Channel, tenant: &str, choice: u64) -> Result<(), Status> {
    let list = v1::ListJobsRequest {
        queue: PROFILE.queues[choice as usize % PROFILE.queues.len()].to_owned(),
        states: vec![v1::JobState::Succeeded.into()],
        page_size: 4,
        ..v1::ListJobsRequest::default()
    };
    let page = JobServiceClient::new(node.clone())
        .list_jobs(request(tenant, list))
        .await?;
    let ids = page.into_inner().jobs.into_iter().map(|job| job.id).collect();
    let replay = request(tenant, v1::ReplayJobsRequest { ids });
    ReplayServiceClient::new(node).replay_jobs(replay).await.map(drop)
}

/// Keeps an alert rule in place until the run is over. Its alerts fire and resolve often, because any backlog triggers them.
pub(super) async fn alerts(world: Arc<World>) {
    let (tenant, service) = (TENANTS[0].name, || AlertServiceClient::new(any_node(&world)));
    let rule = v1::AlertRule {
        name: ALERT_RULE.to_owned(),
        condition: Some(v1::alert_rule::Condition::Backlog(1)),
        notify: vec![v1::AlertDestination {
            kind: PROFILE.kinds[0].name.to_owned(),
            ..v1::AlertDestination::default()
        }],
        ..v1::AlertRule::default()
    };
    eventually("the alert rule is set", DRAIN_TIMEOUT, || async {
        let rule = Some(rule.clone());
        service()
            .set_alert_rule(request(tenant, v1::SetAlertRuleRequest { rule }))
            .await
            .ok()
    })
    .await;
    world.over().await;
    eventually("the alert rule is deleted", DRAIN_TIMEOUT, || async {
        let name = ALERT_RULE.to_owned();
        let deleted = service()
            .delete_alert_rule(request(tenant, v1::DeleteAlertRuleRequest { name }))
            .await;
        deleted
            .err()
            .is_none_or(|status| status.code() == Code::NotFound)
            .then_some(())
    })
    .await;
}

/// Reads the billable usage per tenant and kind from one node, and records it in the run's history.
pub(crate) async fn record_usage(world: &World, node: u64) -> Result<(), Status> {
    let address = world
        .addresses
        .of(node)
        .ok_or(Status::not_found("the node has no address"))?;
    let query = v1::GetUsageRequest {
        // The default period starts with the month, which may have changed during the run.
        from: instant_text(now_ms() - 7 * 24 * 3_600_000)[..10].to_owned(),
        all_tenants: true,
        ..v1::GetUsageRequest::default()
    };
    let mut service = UsageServiceClient::new(channel(address));
    let usage = service.get_usage(request(TENANTS[0].name, query)).await?.into_inner();
    for row in usage.rows.into_iter().filter(|row| !is_excluded(&row.tenant)) {
        world.recorder.record(&Record::Usage(FinalUsage {
            node,
            tenant: row.tenant.into(),
            kind: row.kind.into(),
            usage: Usage {
                jobs: row.jobs,
                attempts: row.attempts,
                slot_ms: Duration::from_secs_f64(row.slot_seconds + 0.000_5).as_millis() as u64,
                payload_bytes: row.payload_bytes,
            },
        }));
    }
    Ok(())
}
