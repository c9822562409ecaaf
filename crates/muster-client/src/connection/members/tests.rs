use muster_proto::v1;
use tonic::Code;

use super::*;
use crate::error::local;

fn members(addresses: &[&str]) -> Members {
    let timing = Timing {
        connect: Duration::from_secs(1),
        attempt: Duration::from_secs(1),
    };
    Members::new(
        addresses
            .iter()
            .map(|address| address::parse(address).unwrap())
            .collect(),
        timing,
        Connector::default(),
        None,
    )
}

fn unreachable_reason() -> Reason {
    local(Code::Unavailable, "NO_NODE_REACHABLE", "")
}

#[tokio::test]
async fn failed_leader_is_avoided_despite_hints_from_other_nodes() {
    let members = members(&["a:1", "b:1"]);
    assert!(members.hint("http://b:1", "a:1"));
    assert_eq!(members.pick().address, "http://a:1");
    members.failed("http://a:1", true, Duration::from_secs(3), &unreachable_reason());
    assert_eq!(members.pick().address, "http://b:1");
    assert!(
        !members.hint("http://b:1", "a:1"),
        "an isolated leader must not be followed again at once"
    );
    assert_eq!(members.pick().address, "http://b:1");
}

fn status_of_three() -> v1::GetStatusResponse {
    let member = |node_id| v1::Member {
        node_id,
        api_address: format!("10.0.0.{node_id}:1"),
        ..v1::Member::default()
    };
    v1::GetStatusResponse {
        leader_id: 2,
        members: (1..=3).map(member).collect(),
        ..v1::GetStatusResponse::default()
    }
}

#[tokio::test(start_paused = true)]
async fn unreachable_learned_addresses_delay_only_one_attempt() {
    let (members, balancer, leader) = (members(&["balancer:1"]), "http://balancer:1", "http://10.0.0.2:1");
    members.learn(balancer, &status_of_three());
    assert_eq!(members.pick().address, leader);
    members.failed(leader, true, Duration::ZERO, &unreachable_reason());

    tokio::time::advance(PENALTY_MAX).await;
    members.learn(balancer, &status_of_three());
    for _ in 0..FAILURES_BEFORE_LAST_RESORT {
        assert_eq!(members.pick().address, balancer);
        members.failed(balancer, true, Duration::ZERO, &unreachable_reason());
    }
    assert_ne!(
        members.pick().address,
        balancer,
        "learned addresses are the last resort"
    );

    members.mark_responsive(leader);
    assert!(
        members.hint(balancer, leader),
        "an address that responded is used again"
    );
}

#[tokio::test]
async fn without_discovery_only_seeds_are_used() {
    let members = members(&["balancer:1"]).with_discovery(false);
    members.learn("http://balancer:1", &status_of_three());
    assert_eq!(members.addresses(), ["http://balancer:1"]);
    assert_eq!(members.pick().address, "http://balancer:1");
}

#[tokio::test]
async fn leader_checks_are_rate_limited_and_rotate_among_nodes() {
    let members = members(&["a:1", "b:1", "c:1"]);
    let start = Instant::now();
    assert!(members.hint("http://b:1", "a:1") && !members.has_other_leader("http://a:1"));
    let mut queried = Vec::new();
    for times in 0..3 {
        let now = start + LEADER_CHECK_INTERVAL * times;
        queried.extend(members.pick_for_leader_check("http://a:1", now));
        assert_eq!(
            members.pick_for_leader_check("http://a:1", now),
            None,
            "somebody has just asked"
        );
    }
    assert_eq!(queried, ["http://b:1", "http://c:1", "http://b:1"]);
    assert!(members.hint("http://b:1", "c:1") && members.has_other_leader("http://a:1"));
    members.failed("http://c:1", true, Duration::ZERO, &unreachable_reason());
    assert!(!members.has_other_leader("http://a:1"), "one that failed is no better");
}

#[tokio::test]
async fn failing_nodes_are_tried_in_turn_and_then_waited_for() {
    let members = members(&["a:1", "b:1", "c:1"]);
    let mut seen = Vec::new();
    for _ in 0..3 {
        let pick = members.pick();
        assert_eq!(pick.wait, Duration::ZERO);
        members.failed(&pick.address, true, Duration::ZERO, &unreachable_reason());
        seen.push(pick.address);
    }
    seen.sort();
    assert_eq!(seen, ["http://a:1", "http://b:1", "http://c:1"]);
    assert!(members.pick().wait > Duration::ZERO);
}

#[tokio::test]
async fn discovery_adds_members_and_keeps_seeds() {
    let members = members(&["seed:1"]);
    let member = |id, address: &str| v1::Member {
        node_id: id,
        api_address: address.into(),
        ..v1::Member::default()
    };
    let status = v1::GetStatusResponse {
        leader_id: 2,
        members: vec![member(1, "x:1"), member(2, "y:1"), member(3, "0.0.0.0:7001")],
        ..v1::GetStatusResponse::default()
    };
    members.learn("http://seed:1", &status);
    assert_eq!(members.addresses(), ["http://seed:1", "http://y:1", "http://x:1"]);
    assert_eq!(members.pick().address, "http://y:1");
}

#[tokio::test]
async fn stale_membership_is_ignored_and_removed_node_is_tried_last() {
    let members = members(&["old:1", "b:1"]);
    let status = |index, addresses: &[&str]| v1::GetStatusResponse {
        membership_index: index,
        members: addresses
            .iter()
            .map(|address| v1::Member {
                api_address: (*address).into(),
                ..v1::Member::default()
            })
            .collect(),
        ..v1::GetStatusResponse::default()
    };
    members.learn("http://old:1", &status(10, &["old:1", "b:1"]));
    members.learn("http://b:1", &status(20, &["b:1", "c:1"]));
    members.learn("http://old:1", &status(10, &["old:1", "b:1"]));
    let mut seen: Vec<_> = (0..3)
        .map(|_| {
            let pick = members.pick();
            members.failed(&pick.address, true, Duration::from_secs(3), &unreachable_reason());
            pick.address
        })
        .collect();
    assert_eq!(
        seen.pop().as_deref(),
        Some("http://old:1"),
        "after all others: {seen:?}"
    );
    let any: Vec<_> = (0..4).map(|_| members.pick_as(Prefer::Any).address).collect();
    assert_eq!(any.len(), 4);
}

#[tokio::test]
async fn reads_from_any_node_use_round_robin() {
    let members = members(&["a:1", "b:1"]);
    members.hint("http://b:1", "a:1");
    let mut picks: Vec<_> = (0..4).map(|_| members.pick_as(Prefer::Any).address).collect();
    picks.sort();
    assert_eq!(picks, ["http://a:1", "http://a:1", "http://b:1", "http://b:1"]);
}
