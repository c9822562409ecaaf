//! Tests the procedures in `docs/operations/membership.md` with the documented commands.

#![allow(clippy::unwrap_used, clippy::expect_used, reason = "test helpers")]

use std::collections::BTreeSet;
use std::time::Duration;

use muster_client::{ClusterStatus, Enqueue, JobState, RawJob};
use muster_store::{DamagedStore, StoreOptions};
use muster_tests::{Cluster, NodePorts, Running, assert_same, eventually, states};
use rand::{RngExt, SeedableRng};
use serde_json::Value;

const LONG: Duration = Duration::from_secs(40);
/// The exit code of a node that the cluster has rejected, for example because it was removed or has an invalid join
/// token.
const REJECTED: Option<i32> = Some(4);

fn job(kind: &str) -> RawJob {
    RawJob::new(kind, &b"payload"[..])
}

/// Extracts the join token from the output of `cluster add` or `cluster replace`.
fn token(output: &str) -> Option<String> {
    let (_, rest) = output.split_once("MUSTER_JOIN=")?;
    rest.split_whitespace().next().map(str::to_owned)
}

async fn token_of(command: &Running) -> String {
    eventually("a token", LONG, || async { token(&command.stderr_so_far()) }).await
}

/// Extracts the arguments of the `muster` command that a message suggests. The command starts with `prefix`.
fn command(message: &str, prefix: &str) -> String {
    let at = message
        .find(prefix)
        .unwrap_or_else(|| panic!("{prefix:?} is not in {message}"));
    let rest = &message[at + "muster ".len()..];
    let end = rest.find([',', ';', '`', '\n']).unwrap_or(rest.len());
    rest[..end].trim_end_matches('.').to_owned()
}

async fn status(cluster: &Cluster) -> ClusterStatus {
    let leader = cluster.leader().await;
    cluster.status(leader).await.expect("the leader responds")
}

fn role(status: &ClusterStatus, node: u64) -> &'static str {
    let member = status.members.iter().find(|member| member.node_id == node);
    member.map_or("none", |member| member.role)
}

/// Waits until the leader reports `node` as unreachable.
async fn wait_until_unreachable(cluster: &Cluster, leader: u64, node: u64) {
    eventually("the node is reported as unreachable", LONG, || async {
        let seen = cluster.status(leader).await?;
        let member = seen.members.iter().find(|member| member.node_id == node)?;
        (member.reachable == Some(false)).then_some(())
    })
    .await;
}

/// Prepares a new node, adds it with the printed join token, and waits until it is a voter.
async fn add(cluster: &mut Cluster, id: u64) {
    cluster.prepare_node(id);
    join(cluster, id).await;
}

/// Adds a node whose configuration file already exists to the cluster with `muster cluster add`, and waits until it is
/// a voter.
async fn join(cluster: &mut Cluster, id: u64) {
    let line = format!("cluster add {id} --api {} --peer {}", cluster.api(id), cluster.peer(id));
    let adding = cluster.begin(&line);
    let token = token_of(&adding).await;
    cluster.start_joining(id, &token);
    let ran = adding.end().await.assert_success();
    assert!(ran.stdout.contains(&format!("add node {id}: done")), "{ran:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_ignores_the_join_token_of_another_node() {
    let mut cluster = Cluster::start().await;
    cluster.prepare_node(4);
    let line = format!("cluster add 4 --api {} --peer {}", cluster.api(4), cluster.peer(4));
    let token = token_of(&cluster.begin(&line)).await;
    cluster.kill(1);
    cluster.start_joining(1, &token);
    eventually("node 1 has rejoined", LONG, async || cluster.status(1).await?.leader_id).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_is_added_and_a_member_is_removed() {
    let mut cluster = Cluster::start().await;
    let client = cluster.client().await;
    let kept = client.enqueue_raw(job("kept"), Enqueue::new()).await.unwrap().id;
    cluster.prepare_node(4);
    let (api, peer) = (cluster.api(4), cluster.peer(4));
    let adding = cluster.begin(&format!("cluster add 4 --api {api} --peer {peer}"));
    let token = token_of(&adding).await;
    // The output contains a valid configuration file for the new node.
    let printed = adding.stderr_so_far();
    for line in [
        "id = 4".to_owned(),
        format!("api = \"{api}\""),
        format!("peer = \"{peer}\""),
        "muster server --config cluster.toml --node 4".to_owned(),
    ] {
        assert!(printed.contains(&line), "{line:?} is not in {printed}");
    }
    let file = printed
        .lines()
        .skip_while(|line| !line.contains("cluster = "))
        .take_while(|line| !line.starts_with("Then start the node"));
    let file = file.collect::<Vec<_>>().join("\n");
    let checked = cluster.run_to_exit_with(&file, 4, &["--check"]).await;
    assert_eq!(checked.code, Some(0), "{checked:?}");
    // The token is listed as outstanding, but its secret is not shown again.
    let tokens = cluster.muster("cluster token list").await.assert_success();
    let secret = token.rsplit('.').next().unwrap();
    assert!(
        tokens.stdout.contains('4') && !tokens.stdout.contains(secret),
        "{tokens:?}"
    );
    cluster.start_joining(4, &token);
    let ran = adding.end().await.assert_success();
    assert!(ran.stdout.contains("add node 4: done in"), "{ran:?}");
    assert!(
        ran.stderr.contains("waiting for node 4 to join with its token"),
        "{ran:?}"
    );
    let seen = status(&cluster).await;
    assert_eq!((role(&seen, 4), seen.next_node_id), ("follower", 5));
    cluster.agree().await;
    assert!(cluster.log(4).contains("join request accepted"));

    // The node no longer needs the token to start, and ignores it if it is still set.
    cluster.kill(4);
    cluster.start_node(4);
    cluster.agree().await;
    assert_eq!(
        cluster.client_at(4).await.get(kept).await.unwrap().state,
        JobState::Available
    );
    // Neither the node id nor the token can be used twice.
    let line = format!("cluster add 4 --api {api} --peer {peer}");
    cluster.muster(&line).await.assert_failure(&["NODE_ID_USED", "5"]);
    let other_machine = NodePorts::of(4).table().replace("node-4", "another-disk");
    let config = format!("{}{other_machine}", cluster.config_of(1));
    let twice = cluster.run_to_exit_with(&config, 4, &["--join", &token]).await;
    assert_eq!(twice.code, REJECTED, "{twice:?}");

    let ran = cluster.muster("cluster remove 4").await.assert_success();
    assert!(ran.stdout.contains("remove node 4: done"), "{ran:?}");
    let exit = cluster.exit(4).await;
    assert_eq!(exit.code, REJECTED);
    let last = exit.stderr.lines().last().unwrap().to_owned();
    assert!(last.contains("node 4 was removed"), "{last}");
    // After a restart, the removed node is rejected. The command that the error suggests adds it again under a new id.
    cluster.start_node(4);
    let exit = cluster.exit(4).await;
    assert_eq!(exit.code, REJECTED);
    let last = exit.stderr.lines().last().unwrap().to_owned();
    let line = command(&last, "muster cluster add");
    assert_eq!(line, format!("cluster add 5 --api {api} --peer {peer}"));
    let again = NodePorts {
        id: 5,
        ..cluster.ports(4)
    };
    cluster.forget(4);
    let member = cluster.ports(1);
    cluster.prepare_node_with(again, &[member], &[]);
    let adding = cluster.begin(&line);
    let token = token_of(&adding).await;
    cluster.start_joining(5, &token);
    adding.end().await.assert_success();
    cluster.agree().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn refilling_node_learns_of_removal_from_unconfigured_peers() {
    let mut cluster = Cluster::start().await;
    let only = [cluster.ports(1)];
    cluster.prepare_node_with(NodePorts::of(4), &only, &[]);
    join(&mut cluster, 4).await;
    let members_file = cluster.data(4).join("members.json");
    eventually("the node saves the members", LONG, || async {
        let text: Value = serde_json::from_slice(&std::fs::read(&members_file).ok()?).ok()?;
        (text["members"].as_object()?.len() == 4).then_some(())
    })
    .await;
    cluster.kill(4);
    // Simulate a node that stopped while it was being repaired from its peers, after its data was moved aside but
    // before any new data arrived.
    let options = StoreOptions::new(cluster.data(4));
    drop(DamagedStore::open(options).unwrap().empty().unwrap());
    cluster.muster("cluster remove 4").await.assert_success();
    cluster.muster("cluster remove 1").await.assert_success();
    assert_eq!(cluster.exit(1).await.code, REJECTED);

    cluster.start_node(4);
    let exit = cluster.exit(4).await;
    assert_eq!(exit.code, REJECTED, "{exit:?}");
    assert!(exit.stderr.contains("node 4 was removed"), "{exit:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_learner_is_added_promoted_demoted_and_removed() {
    let mut cluster = Cluster::start().await;
    cluster.prepare_node(4);
    let line = format!(
        "cluster add 4 --learner --api {} --peer {}",
        cluster.api(4),
        cluster.peer(4)
    );
    let adding = cluster.begin(&line);
    let token = token_of(&adding).await;
    cluster.start_joining(4, &token);
    adding.end().await.assert_success();
    assert_eq!(role(&status(&cluster).await, 4), "learner");
    cluster.agree().await;
    cluster
        .muster("cluster transfer-leader 4")
        .await
        .assert_failure(&["CANNOT_LEAD", "learner"]);
    cluster.muster("cluster demote 4").await.assert_failure(&["WRONG_ROLE"]);
    cluster.muster("cluster promote 4").await.assert_success();
    assert_eq!(role(&status(&cluster).await, 4), "follower");
    cluster
        .muster("cluster promote 4")
        .await
        .assert_failure(&["WRONG_ROLE"]);
    cluster.muster("cluster demote 4").await.assert_success();
    assert_eq!(role(&status(&cluster).await, 4), "learner");
    cluster.muster("cluster remove 4").await.assert_success();
    assert_eq!(cluster.exit(4).await.code, REJECTED);
    cluster.forget(4);
    cluster
        .muster("cluster promote 4")
        .await
        .assert_failure(&["NODE_REMOVED"]);
    cluster
        .muster("cluster promote 9")
        .await
        .assert_failure(&["NODE_NOT_FOUND"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn join_tokens_are_created_listed_and_revoked() {
    let mut cluster = Cluster::start().await;
    let ran = cluster
        .muster("cluster token create --node 4 --ttl 1h")
        .await
        .assert_success();
    let first = ran.stdout.trim().to_owned();
    assert!(
        first.starts_with("muster-join-1.") && ran.stdout.lines().count() == 1,
        "{ran:?}"
    );
    let listed = cluster
        .muster("cluster token list -o json")
        .await
        .assert_success()
        .json();
    assert_eq!(listed[0]["node_id"], 4);
    cluster.muster("cluster token revoke --node 4").await.assert_success();
    let listed = cluster
        .muster("cluster token list -o json")
        .await
        .assert_success()
        .json();
    assert_eq!(listed, Value::Array(Vec::new()));
    cluster.prepare_node(4);
    cluster.start_joining(4, &first);
    let exit = cluster.exit(4).await;
    assert_eq!(exit.code, REJECTED);
    let last = exit.stderr.lines().last().unwrap();
    assert!(
        last.contains("is not allowed to join") && !last.contains(first.rsplit('.').next().unwrap()),
        "{last}"
    );

    // A new token works when it is passed in a file. The revoked token did not start a membership change.
    let created = cluster
        .muster("cluster token create --node 4 -o json")
        .await
        .assert_success()
        .json();
    let file = cluster.path().join("token-4");
    std::fs::write(&file, created["token"].as_str().unwrap()).unwrap();
    cluster.set_environment(4, "MUSTER_JOIN", "");
    cluster.set_environment(4, "MUSTER_JOIN_FILE", file.to_str().unwrap());
    cluster.start_node(4);
    eventually("node 4 votes", LONG, || async {
        (role(&status(&cluster).await, 4) == "follower").then_some(())
    })
    .await;

    // A token is valid only for the node and cluster for which it was created.
    let other = cluster.muster("cluster token create --node 5").await.assert_success();
    let other = other.stdout.trim();
    let config = |id: u64| format!("{}{}", cluster.config_of(1), NodePorts::of(id).table());
    let exit = cluster.run_to_exit_with(&config(6), 6, &["--join", other]).await;
    assert_ne!(exit.code, Some(0), "{exit:?}");
    assert!(exit.stderr.contains("node 5"), "{exit:?}");
    let mut parts: Vec<&str> = other.split('.').collect();
    parts[1] = "00000000000000000000000000000001";
    let foreign = parts.join(".");
    let exit = cluster.run_to_exit_with(&config(5), 5, &["--join", &foreign]).await;
    assert_eq!(exit.code, REJECTED, "{exit:?}");
    assert!(exit.stderr.contains("belongs to cluster"), "{exit:?}");
    let exit = cluster
        .run_to_exit_with(&config(5), 5, &["--join", &other[..other.len() - 1]])
        .await;
    assert_eq!(exit.code, Some(2), "{exit:?}");
    assert!(exit.stderr.contains("invalid join token"), "{exit:?}");
    // A non-member that starts without a token gets an error that explains how to join.
    let exit = cluster.run_to_exit(&config(7), 7).await;
    assert_eq!(exit.code, REJECTED, "{exit:?}");
    assert!(exit.stderr.contains("muster cluster add 7"), "{exit:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leader_can_be_removed_but_last_voter_cannot() {
    let mut cluster = Cluster::start().await;
    let client = cluster.client().await;
    let leader = cluster.leader().await;
    let followers: Vec<u64> = cluster.ids().into_iter().filter(|id| *id != leader).collect();
    cluster.kill(followers[0]);
    wait_until_unreachable(&cluster, leader, followers[0]).await;
    // One of the two remaining voters would be unreachable.
    let line = format!("cluster remove {}", followers[1]);
    cluster
        .muster(&line)
        .await
        .assert_failure(&["QUORUM_AT_RISK", &followers[0].to_string()]);
    cluster.start_node(followers[0]);
    cluster.agree().await;
    let leader = cluster.leader().await;
    let ran = cluster
        .muster(&format!("cluster remove {leader}"))
        .await
        .assert_success();
    assert!(ran.stderr.contains("only 2 voter(s) remain"), "{ran:?}");
    assert_eq!(cluster.exit(leader).await.code, REJECTED);
    cluster.forget(leader);
    client.enqueue_raw(job("kept"), Enqueue::new()).await.unwrap();
    cluster.agree().await;

    let (leader, follower) = (cluster.leader().await, cluster.follower().await);
    cluster
        .muster(&format!("cluster remove {follower}"))
        .await
        .assert_success();
    assert_eq!(cluster.exit(follower).await.code, REJECTED);
    cluster.forget(follower);
    cluster
        .muster(&format!("cluster remove {leader}"))
        .await
        .assert_failure(&["LAST_VOTER"]);
    cluster
        .muster(&format!("cluster drain {leader}"))
        .await
        .assert_failure(&["LAST_VOTER"]);
    client.enqueue_raw(job("kept"), Enqueue::new()).await.unwrap();
    // Grow from one node back to three.
    add(&mut cluster, 4).await;
    add(&mut cluster, 5).await;
    cluster.agree().await;
    assert_eq!(client.list(&Default::default()).await.unwrap().jobs.len(), 2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn transfer_leader_moves_leadership_to_eligible_node() {
    let mut cluster = Cluster::start().await;
    let leader = cluster.leader().await;
    cluster
        .muster(&format!("cluster transfer-leader {leader}"))
        .await
        .assert_failure(&["CANNOT_LEAD", "is already the leader"]);
    cluster
        .muster("cluster transfer-leader 9")
        .await
        .assert_failure(&["NODE_NOT_FOUND"]);
    let follower = cluster.follower().await;
    cluster
        .muster(&format!("cluster transfer-leader {follower}"))
        .await
        .assert_success();
    assert_eq!(cluster.leader().await, follower);
    cluster.kill(leader);
    wait_until_unreachable(&cluster, follower, leader).await;
    cluster
        .muster(&format!("cluster transfer-leader {leader}"))
        .await
        .assert_failure(&["CANNOT_LEAD", "is not responding"]);
    cluster.start_node(leader);
    cluster.agree().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_that_lost_its_disk_is_replaced() {
    let mut cluster = Cluster::start().await;
    let client = cluster.client().await;
    let kept = client.enqueue_raw(job("kept"), Enqueue::new()).await.unwrap().id;
    let lost = cluster.leader().await;
    cluster.kill(lost);
    cluster.wipe(lost);
    cluster.start_node(lost);
    let exit = cluster.exit(lost).await;
    assert_eq!(exit.code, REJECTED);
    let last = exit.stderr.lines().last().unwrap().to_owned();
    assert!(last.contains("lost its disk"), "{last}");
    // Run the command that the error suggests, and start the replacement on the same machine.
    let line = command(&last, "muster cluster replace");
    assert!(line.starts_with(&format!("cluster replace {lost} 4 ")), "{line}");
    let own = NodePorts {
        id: 4,
        ..cluster.ports(lost)
    };
    cluster.forget(lost);
    let member = cluster.ports(cluster.leader().await);
    cluster.prepare_node_with(own, &[member], &[]);
    let replacing = cluster.begin(&line);
    let token = token_of(&replacing).await;
    cluster.start_joining(4, &token);
    let ran = replacing.end().await.assert_success();
    assert!(
        ran.stdout.contains(&format!("replace node {lost} by node 4: done")),
        "{ran:?}"
    );
    let seen = status(&cluster).await;
    assert_eq!((role(&seen, 4), role(&seen, lost)), ("follower", "none"));
    cluster.agree().await;
    assert_eq!(
        cluster.client_at(4).await.get(kept).await.unwrap().state,
        JobState::Available
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_moves_to_new_addresses() {
    let mut cluster = Cluster::start().await;
    let client = cluster.client().await;
    client.enqueue_raw(job("kept"), Enqueue::new()).await.unwrap();
    let node = cluster.follower().await;
    let old = cluster.ports(node);
    cluster.kill(node);
    let new = NodePorts::of(node);
    let config = cluster.config_of(node).replace(&old.table(), &new.table());
    cluster.set_config(node, &config);
    cluster.move_node(new);
    cluster.start_node(node);
    let exit = cluster.exit(node).await;
    assert_eq!(exit.code, REJECTED);
    let last = exit.stderr.lines().last().unwrap().to_owned();
    let line = command(&last, "muster cluster set-address");
    assert_eq!(
        line,
        format!(
            "cluster set-address {node} --peer {} --api {}",
            cluster.peer(node),
            cluster.api(node)
        )
    );
    cluster.muster(&line).await.assert_success();
    cluster.start_node(node);
    cluster.agree().await;
    let seen = status(&cluster).await;
    let member = seen.members.iter().find(|member| member.node_id == node).unwrap();
    assert_eq!(
        (member.peer_address.clone(), member.api_address.clone()),
        (cluster.peer(node), cluster.api(node))
    );
    // Two nodes cannot share an address.
    let other = cluster.leader().await;
    let taken = format!("cluster set-address {node} --peer {}", cluster.peer(other));
    cluster.muster(&taken).await.assert_failure(&["ADDRESS_TAKEN"]);
    cluster
        .muster(&format!("cluster set-address {node} --peer nowhere"))
        .await
        .assert_failure(&["ADDRESS_INVALID"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn whole_cluster_moves_to_new_addresses() {
    let mut cluster = Cluster::start().await;
    let client = cluster.client().await;
    let kept = client.enqueue_raw(job("kept"), Enqueue::new()).await.unwrap().id;
    cluster.kill_all();
    let mut config = cluster.config();
    for id in cluster.ids() {
        let new = NodePorts::of(id);
        config = config.replace(&cluster.ports(id).table(), &new.table());
        cluster.move_node(new);
    }
    for id in cluster.ids() {
        cluster.set_config(id, &config);
    }
    cluster.start_node(1);
    let exit = cluster.exit(1).await;
    assert_eq!(exit.code, REJECTED);
    assert!(exit.stderr.contains("--moved"));
    for id in cluster.ids() {
        cluster.start_node_with(id, &["--moved"]);
    }
    cluster.leader().await;
    for id in cluster.ids() {
        let line = format!(
            "cluster set-address {id} --peer {} --api {}",
            cluster.peer(id),
            cluster.api(id)
        );
        cluster.muster(&line).await.assert_success();
    }
    // The nodes now start without `--moved`.
    for id in cluster.ids() {
        cluster.kill(id);
        cluster.start_node(id);
        cluster.agree().await;
    }
    assert_eq!(
        cluster.client().await.get(kept).await.unwrap().state,
        JobState::Available
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn membership_change_can_be_aborted() {
    let mut cluster = Cluster::start().await;
    cluster
        .muster("cluster abort")
        .await
        .assert_failure(&["NO_SUCH_CHANGE"]);
    // The membership does not change until the new node joins. If its token is revoked before then, the waiting command
    // fails.
    for abort_command in ["cluster abort", "cluster token revoke --node 9"] {
        let adding = cluster.begin("cluster add 9 --api 127.0.0.1:1 --peer 127.0.0.1:2");
        token_of(&adding).await;
        cluster.muster(abort_command).await.assert_success();
        adding.end().await.assert_failure(&["the join token was revoked"]);
    }
    // A new node cannot use the address of an existing member.
    let line = format!("cluster add 9 --api {} --peer 127.0.0.1:2", cluster.api(2));
    cluster.muster(&line).await.assert_failure(&["is an address of node 2"]);
    let created = cluster.muster("cluster token create --node 4").await.assert_success();
    cluster.prepare_node(4);
    cluster.start_joining(4, created.stdout.trim());
    // Freeze the node as soon as its join request is accepted, so that it cannot catch up.
    eventually("the join request is accepted", LONG, || async {
        cluster.log(4).contains("join request accepted").then_some(())
    })
    .await;
    cluster.pause(4);
    let change = eventually("a change is in progress or complete", LONG, || async {
        let seen = cluster.status(cluster.leader().await).await?;
        seen.change.or(seen.last_change)
    })
    .await;
    if change.outcome == "under way" {
        cluster
            .muster("cluster remove 1")
            .await
            .assert_failure(&["CHANGE_UNDER_WAY", "add node 4"]);
        let seen = cluster.muster("cluster status").await.assert_success();
        assert!(seen.stdout.contains("add node 4"), "{seen:?}");
        cluster
            .muster("cluster abort --reason \"wrong machine\"")
            .await
            .assert_success();
        let seen = status(&cluster).await;
        let last = seen.last_change.as_ref().expect("a completed change");
        assert_eq!((last.outcome, last.reason.as_str()), ("undone", "wrong machine"));
        assert_eq!((role(&seen, 4), seen.joint), ("none", false));
        cluster.resume(4);
        assert_eq!(cluster.exit(4).await.code, REJECTED);
        cluster.forget(4);
        cluster.agree().await;
    } else {
        // The change completed before it could be aborted.
        cluster.resume(4);
        cluster.agree().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_joins_after_the_log_was_purged() {
    const JOBS: usize = 80;
    let mut cluster = Cluster::start_with("[raft]\nlog_keep_bytes = \"1MiB\"\n").await;
    let client = cluster.client().await;
    let mut ids = BTreeSet::new();
    for number in 0..JOBS {
        // 64 KiB of incompressible data per job, 5 MiB in total.
        let noise = rand::rngs::StdRng::seed_from_u64(number as u64);
        let payload: Vec<u8> = noise.random_iter().take(64 << 10).collect();
        let enqueued = client.enqueue_raw(RawJob::new("kept", payload), Enqueue::new()).await;
        ids.insert(enqueued.unwrap().id.to_string());
    }
    eventually("all purge their logs", LONG, || async {
        let purged = |id: &u64| cluster.log(*id).contains("purged the log");
        cluster.ids().iter().all(purged).then_some(())
    })
    .await;
    // Restart all nodes so that they have only the entries that are on disk. A node logs a purge before writing it to
    // disk, so SIGKILL could undo the purge, whereas a clean shutdown completes it.
    for id in cluster.ids() {
        assert_eq!(cluster.terminate(id).await, Some(0), "{}", cluster.log(id));
        cluster.start_node(id);
        cluster.agree().await;
    }
    cluster.leader().await;
    add(&mut cluster, 4).await;
    cluster.agree().await;
    assert!(
        cluster.log(4).contains("snapshot received"),
        "the node caught up without a snapshot: {}",
        cluster.log(4)
    );
    // The snapshot is complete: the new node returns every job after one original node is removed and another is
    // killed.
    let leader = cluster.leader().await;
    cluster
        .muster(&format!("cluster remove {leader}"))
        .await
        .assert_success();
    cluster.exit(leader).await;
    cluster.forget(leader);
    let killed = cluster.ids().into_iter().find(|id| *id != 4).unwrap();
    cluster.kill(killed);
    cluster.leader().await;
    assert_same(&states(&cluster.client_at(4).await).await, &ids);
}
