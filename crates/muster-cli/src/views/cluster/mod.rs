//! Formats the cluster's status, members, join tokens and feature levels as text.

pub(crate) mod backlog;
pub(crate) mod json_output;

use std::fmt::Write as _;
use std::time::{Duration, SystemTime};

use muster_client::proto::BacklogUsage;
use muster_client::{ClusterStatus, JobsMemory, JoinTokenInfo, MemberLevel, MembershipChange, UpgradeInfo};

use crate::output::human;

/// The smallest offset of a node's or the cluster's clock that `muster cluster status` reports, in milliseconds.
const CLOCK_OFFSET_MIN_MS: u64 = 1_000;
/// The usage of the job memory or of the backlog limit at which commands warn. A single tenant is rejected near 80%.
const NEARLY_FULL_PERCENT: u128 = 70;

pub(crate) const TOKENS: [&str; 4] = ["NODE", "EXPIRES", "ROLE", "REPLACES"];

pub(crate) fn token(token: &JoinTokenInfo, now: SystemTime) -> Vec<String> {
    vec![
        token.node_id.to_string(),
        human::relative(token.expires_at, now),
        if token.learner { "learner" } else { "voter" }.to_owned(),
        token
            .replaces
            .map_or_else(|| "-".to_owned(), |node| format!("node {node}")),
    ]
}

pub(crate) const MEMBERS: [&str; 8] = ["NODE", "ROLE", "REACHABLE", "LOG", "WORKERS", "API", "PEER", "NOTE"];

pub(crate) fn members(status: &ClusterStatus) -> Vec<Vec<String>> {
    let row = |member: &muster_client::MemberInfo| {
        let matched = member
            .matched_index
            .or((member.node_id == status.node_id).then_some(status.last_log_index));
        vec![
            member.node_id.to_string(),
            member.role.to_owned(),
            match member.reachable {
                Some(true) => "yes",
                Some(false) => "no",
                None if member.node_id == status.node_id => "yes",
                None => "?",
            }
            .to_owned(),
            matched.map_or_else(|| "?".to_owned(), human::count),
            human::count(member.worker_sessions.into()),
            member.api_address.clone(),
            member.peer_address.clone(),
            match (member.drained, member.drain_note.as_str()) {
                (false, _) => String::new(),
                (true, "") => "drained".to_owned(),
                (true, note) => format!("drained: {}", human::shorten(note, 40)),
            },
        ]
    };
    status.members.iter().map(row).collect()
}

pub(crate) const LEVELS: [&str; 4] = ["NODE", "VERSION", "SUPPORTS", "ACTIVE LEVEL"];

pub(crate) fn levels(info: &UpgradeInfo) -> Vec<Vec<String>> {
    let row = |member: &MemberLevel| {
        let (version, level) = member.understands.as_ref().map_or_else(
            || ("?".to_owned(), "no recent contact".to_owned()),
            |(version, level)| (version.clone(), format!("levels up to {level}")),
        );
        vec![member.node_id.to_string(), version, level, info.level.to_string()]
    };
    info.members.iter().map(row).collect()
}

/// Formats the lines that `cluster status` prints above the member table.
pub(crate) fn status(status: &ClusterStatus, usage: Option<&BacklogUsage>) -> String {
    let mut lines = vec![
        ("cluster", cluster_text(&status.cluster_id)),
        ("leader", leader(status)),
        ("next step", recovery_advice(status)),
        (
            "reported by",
            format!("node {}, version {}", status.node_id, status.version),
        ),
        (
            "log",
            format!(
                "last {}, committed {}, applied {}",
                human::count(status.last_log_index),
                human::count(status.committed_index),
                human::count(status.applied_index)
            ),
        ),
        (
            "live jobs",
            format!(
                "{} scheduled, {} blocked, {} available, {} running, {} retrying",
                human::count(status.scheduled),
                human::count(status.blocked),
                human::count(status.available),
                human::count(status.running),
                human::count(status.retrying)
            ),
        ),
        ("durability", status.durability.clone()),
        ("disk", disk(status)),
        ("memory", memory(&status.memory)),
        ("backlog", usage.map_or_default(backlog::size_with_warning)),
        ("residency", usage.map_or_default(backlog::residency)),
        ("clocks", clocks(status)),
    ];
    if status.storage.refilling {
        lines.push((
            "data",
            "corrupt; this node does not vote until it has rebuilt its data from the other nodes".to_owned(),
        ));
    }
    if let Some(change) = &status.change {
        lines.push(("change", change_in_progress(change, status.joint)));
    } else if status.joint {
        lines.push((
            "change",
            "a membership change is partly applied; the next leader will complete it".to_owned(),
        ));
    }
    if let Some(change) = &status.last_change {
        let reason = if change.reason.is_empty() {
            String::new()
        } else {
            format!(" ({})", change.reason)
        };
        lines.push(("last change", format!("{}: {}{reason}", change.change, change.outcome)));
    }
    lines.push(("next node", status.next_node_id.to_string()));
    let mut text = String::new();
    for (name, value) in lines.into_iter().filter(|(_, value)| !value.is_empty()) {
        let _ = writeln!(text, "{name:<12}{value}");
    }
    text
}

fn cluster_text(id: &str) -> String {
    if u128::from_str_radix(id, 16).is_ok_and(muster_object_storage::is_read_only) {
        format!("{id} (read-only copy)")
    } else {
        id.to_owned()
    }
}

/// Returns recovery advice if a majority of the voters is unreachable, and otherwise an empty string.
fn recovery_advice(status: &ClusterStatus) -> String {
    let voters = status.members.iter().filter(|member| member.role != "learner");
    let (unreachable, reachable): (Vec<_>, Vec<_>) = voters.partition(|member| member.reachable == Some(false));
    if unreachable.is_empty() || unreachable.len() < reachable.len() {
        return String::new();
    }
    let unreachable: Vec<_> = unreachable.iter().map(|member| member.node_id.to_string()).collect();
    format!(
        "start nodes {}. If their data is permanently lost, use `muster cluster recover` to create a cluster from a surviving node",
        unreachable.join(", ")
    )
}

fn leader(status: &ClusterStatus) -> String {
    let Some(id) = status.leader_id else {
        return format!(
            "none in term {}: WRITES ARE UNAVAILABLE until a majority of the nodes are running",
            status.term
        );
    };
    let voters = status.members.iter().filter(|member| member.role != "learner");
    let (reachable, unreachable): (Vec<_>, Vec<_>) = voters.partition(|member| member.reachable != Some(false));
    let warning = if unreachable.len() >= reachable.len() {
        ": NO QUORUM, writes are unavailable"
    } else {
        ""
    };
    format!("node {id} in term {}{warning}", status.term)
}

fn disk(status: &ClusterStatus) -> String {
    let storage = &status.storage;
    format!(
        "{} free on node {}, {} reserved{}",
        human::size(storage.disk_free_bytes),
        status.node_id,
        human::size(storage.disk_reserve_bytes),
        match storage.room {
            "low" => ": NEARLY FULL",
            "out" => ": FULL, the node rejects new log entries",
            _ => "",
        }
    )
}

/// Lists the nodes whose clocks are at least a second ahead or behind, and likewise the cluster's own clock, or states
/// that all clocks agree.
fn clocks(status: &ClusterStatus) -> String {
    let off = |what: String, ahead: Option<i64>| {
        let ahead = ahead.filter(|ahead| ahead.unsigned_abs() >= CLOCK_OFFSET_MIN_MS)?;
        let by = human::duration(Duration::from_millis(ahead.unsigned_abs()));
        Some(format!("{what} is {by} {}", if ahead > 0 { "AHEAD" } else { "BEHIND" }))
    };
    let clocks = status.members.iter();
    let mut lines: Vec<String> = clocks
        .filter_map(|member| off(format!("node {}", member.node_id), member.clock_ahead_ms))
        .collect();
    lines.extend(off("the cluster's time".to_owned(), status.time_ahead_ms));
    match (lines.is_empty(), status.time_ahead_ms) {
        (false, _) => lines.join(", "),
        (true, Some(_)) => "agree".to_owned(),
        (true, None) => "unknown: the nodes have not exchanged their times yet".to_owned(),
    }
}

/// Returns whether the usage of the job memory or the backlog calls for a warning. A `limit` of 0 means unlimited.
pub(crate) fn is_nearly_full(used: u64, limit: u64) -> bool {
    limit != 0 && u128::from(used) * 100 >= u128::from(limit) * NEARLY_FULL_PERCENT
}

/// Describes the memory that live jobs use.
fn memory(memory: &JobsMemory) -> String {
    let JobsMemory {
        used_bytes,
        limit_bytes,
    } = *memory;
    if limit_bytes == 0 {
        return format!("{} used by live jobs, no limit", human::size(used_bytes));
    }
    let part = u128::from(used_bytes) * 100 / u128::from(limit_bytes);
    format!(
        "{} of {} for live jobs, {part}%{}",
        human::size(used_bytes),
        human::size(limit_bytes),
        match part {
            100.. => ": FULL, new jobs are rejected",
            80.. => ": NEARLY FULL, new jobs from the largest tenants are rejected",
            NEARLY_FULL_PERCENT.. => ": NEARLY FULL, new jobs from the largest tenants may be rejected",
            _ => "",
        }
    )
}

fn change_in_progress(change: &MembershipChange, joint: bool) -> String {
    let mut text = format!("{}: {}", change.change, change.outcome);
    if !change.stage.is_empty() {
        let _ = write!(text, ", {}", change.stage);
    }
    if joint {
        text.push_str(", partly applied");
    }
    text
}

#[cfg(test)]
mod tests {
    use muster_client::MemberInfo;

    use super::*;

    fn status(status: &ClusterStatus) -> String {
        super::status(status, None)
    }

    #[test]
    fn status_warns_when_memory_is_nearly_full() {
        let describe = |used_bytes, limit_bytes| {
            memory(&JobsMemory {
                used_bytes,
                limit_bytes,
            })
        };
        assert_eq!(describe(512, 0), "512 B used by live jobs, no limit");
        assert_eq!(describe(1 << 30, 4 << 30), "1 GiB of 4 GiB for live jobs, 25%");
        assert!(describe(79, 100).ends_with("79%: NEARLY FULL, new jobs from the largest tenants may be rejected"));
        assert!(describe(82, 100).ends_with("82%: NEARLY FULL, new jobs from the largest tenants are rejected"));
        assert!(describe(100, 100).ends_with("100%: FULL, new jobs are rejected"));
    }

    #[test]
    fn status_shows_membership_change_in_progress() {
        let status_with = |stage: &str, joint| ClusterStatus {
            change: Some(MembershipChange {
                change: "add node 4".into(),
                outcome: "under way",
                stage: stage.into(),
                ..MembershipChange::default()
            }),
            joint,
            ..ClusterStatus::default()
        };
        let text = status(&status_with(
            "waiting for node 4 to catch up, 120 entries are missing",
            false,
        ));
        assert!(
            text.contains(
                "change      add node 4: under way, waiting for node 4 to catch up, 120 entries are missing\n"
            ),
            "{text}"
        );
        assert!(status(&status_with("", true)).contains("add node 4: under way, partly applied\n"));
    }

    #[test]
    fn status_suggests_recovery_without_majority() {
        let status_with = |unreachable: &[u64]| ClusterStatus {
            members: (1..=3)
                .map(|node_id| MemberInfo {
                    node_id,
                    role: "follower",
                    reachable: Some(!unreachable.contains(&node_id)),
                    ..MemberInfo::default()
                })
                .collect(),
            ..ClusterStatus::default()
        };
        let text = status(&status_with(&[2, 3]));
        assert!(
            text.contains("next step   start nodes 2, 3.") && text.contains("muster cluster recover"),
            "{text}"
        );
        assert!(!status(&status_with(&[3])).contains("next step"));
    }

    #[test]
    fn status_names_skewed_clocks() {
        let check = |cluster: Option<i64>, nodes: [Option<i64>; 2], expected: &str| {
            let member = |(node_id, clock_ahead_ms)| MemberInfo {
                node_id,
                clock_ahead_ms,
                ..MemberInfo::default()
            };
            let text = status(&ClusterStatus {
                members: (1..).zip(nodes).map(member).collect(),
                time_ahead_ms: cluster,
                ..ClusterStatus::default()
            });
            assert!(text.contains(&format!("clocks      {expected}\n")), "{text}");
        };
        check(Some(0), [Some(0), Some(-999)], "agree");
        check(
            None,
            [None, None],
            "unknown: the nodes have not exchanged their times yet",
        );
        check(
            Some(90_000),
            [Some(-3_600_000), None],
            "node 1 is 1h BEHIND, the cluster's time is 1m30s AHEAD",
        );
    }

    #[test]
    fn formats_member_rows_from_leader_status() {
        let member = |node_id, role, matched_index, reachable| MemberInfo {
            node_id,
            role,
            matched_index,
            reachable,
            api_address: format!("127.0.0.1:700{node_id}"),
            peer_address: format!("127.0.0.1:710{node_id}"),
            worker_sessions: 3,
            clock_ahead_ms: None,
            drained: node_id == 2,
            drain_note: if node_id == 2 {
                "new disk".to_owned()
            } else {
                String::new()
            },
        };
        let status = ClusterStatus {
            node_id: 1,
            last_log_index: 1_500,
            members: vec![
                member(1, "leader", None, None),
                member(2, "follower", Some(1_499), Some(false)),
            ],
            ..ClusterStatus::default()
        };
        let rows = members(&status);
        assert_eq!(rows[0].join(" "), "1 leader yes 1,500 3 127.0.0.1:7001 127.0.0.1:7101 ");
        assert_eq!(
            rows[1].join(" "),
            "2 follower no 1,499 3 127.0.0.1:7002 127.0.0.1:7102 drained: new disk"
        );
        assert_eq!(MEMBERS.len(), rows[0].len());
    }
}
