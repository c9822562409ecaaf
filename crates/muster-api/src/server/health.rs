//! The gRPC health service. It reports `SERVING` while a leader has a quorum, so that load balancers avoid nodes that
//! cannot serve calls.

use std::time::Duration;

use muster_node::Node;
use muster_raft::Role;
use tokio_util::sync::CancellationToken;
use tonic_health::ServingStatus;
use tonic_health::server::HealthReporter;

/// The services whose health is reported. The empty name means the whole node.
pub(crate) const SERVICES: [&str; 25] = [
    "",
    "muster.v1.JobService",
    "muster.v1.WorkerService",
    "muster.v1.QueueService",
    "muster.v1.KindService",
    "muster.v1.TenantService",
    "muster.v1.KeyService",
    "muster.v1.ClusterService",
    "muster.v1.BackupService",
    "muster.v1.HistoryService",
    "muster.v1.DeadJobService",
    "muster.v1.LimitService",
    "muster.v1.ScheduleService",
    "muster.v1.AuditService",
    "muster.v1.WorkflowService",
    "muster.v1.BatchService",
    "muster.v1.EventService",
    "muster.v1.StatsService",
    "muster.v1.MonitoringService",
    "muster.v1.AlertService",
    "muster.v1.UsageService",
    "muster.v1.RolloutService",
    "muster.v1.ReplayService",
    "muster.v1.TenantPatternService",
    "muster.v1.WatchTokenService",
];

/// How long the node still reports itself as healthy after a leader last confirmed that its state is current. A
/// confirmation is requested every second, but a busy leader may respond late, which must not make a load balancer
/// remove every node.
const CONFIRMATION_AGE_MAX: Duration = Duration::from_secs(5);
/// The interval at which the node re-evaluates the status that its gRPC health service reports.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// Keeps the status of the gRPC health service up to date until Raft or the node stops.
pub(crate) async fn follow(node: Node, reporter: HealthReporter, stopping: CancellationToken) {
    let (mut roles, age) = (node.raft().role(), node.raft().age());
    drop(node);
    let mut reported = None;
    loop {
        let status = status(*roles.borrow_and_update(), age());
        if reported.replace(status) != Some(status) {
            report(&reporter, status).await;
        }
        tokio::select! {
            changed = roles.changed() => if changed.is_err() { break },
            () = muster_raft::next_tick(CHECK_INTERVAL) => {}
            () = stopping.cancelled() => break,
        }
    }
    report(&reporter, ServingStatus::NotServing).await;
}

/// Returns whether a node can serve requests: it knows a leader that a quorum has confirmed recently, and it has caught
/// up with that leader. `age` is the staleness of the node's state.
pub fn is_serving(role: Role, age: Option<Duration>) -> bool {
    let leader = matches!(role, Role::Leader { .. } | Role::Follower { leader: Some(_), .. });
    leader && age.is_some_and(|age| age <= CONFIRMATION_AGE_MAX)
}

fn status(role: Role, age: Option<Duration>) -> ServingStatus {
    if is_serving(role, age) {
        ServingStatus::Serving
    } else {
        ServingStatus::NotServing
    }
}

async fn report(reporter: &HealthReporter, status: ServingStatus) {
    for service in SERVICES {
        reporter.set_service_status(service, status).await;
    }
}

#[cfg(test)]
mod tests {
    use prost::Message;

    use super::*;

    #[test]
    fn node_without_quorum_is_not_serving() {
        let check = |role, age: Option<u64>, serves| {
            let found = status(role, age.map(Duration::from_secs));
            assert_eq!(found == ServingStatus::Serving, serves, "{role:?}, {age:?}");
        };
        let (leader, follower) = (Role::Leader { term: 7 }, |leader| Role::Follower { term: 7, leader });
        check(leader, Some(1), true);
        check(leader, Some(6), false);
        check(leader, None, false);
        check(follower(Some(2)), Some(1), true);
        check(follower(Some(2)), Some(6), false);
        check(follower(None), Some(1), false);
        check(Role::BecomingLeader { term: 7 }, Some(1), false);
    }

    #[test]
    fn every_service_reports_health() {
        let files = prost_types::FileDescriptorSet::decode(muster_proto::DESCRIPTORS).expect("descriptors");
        let files = files.file.iter().filter(|file| file.package() == "muster.v1");
        let services = files.flat_map(|file| &file.service);
        let mut services: Vec<String> = services
            .map(|service| format!("muster.v1.{}", service.name()))
            .collect();
        let mut reported = SERVICES[1..].to_vec();
        services.sort_unstable();
        reported.sort_unstable();
        assert_eq!(reported, services);
    }
}
