//! Commands for membership changes other than joins, for draining nodes, and for transferring leadership.

use std::collections::BTreeSet;

use muster_client::Error;
use serde_json::json;

use super::{Run, Wait, follow, with_slow_notice};
use crate::failure::Failure;

fn failed(action: &str, error: Error) -> Failure {
    Failure::new(action, error).if_unknown("check `muster cluster status` before you retry")
}

pub(super) async fn remove(run: &Run, node: u64, wait: Wait) -> Result<(), Failure> {
    let action = format!("remove node {node}");
    let started = with_slow_notice(run, run.client.remove_node(node)).await;
    follow(run, &action, started, wait).await?;
    warn_if_few_voters(run).await;
    Ok(())
}

pub(super) async fn promote(run: &Run, node: u64, wait: Wait) -> Result<(), Failure> {
    let started = with_slow_notice(run, run.client.promote_node(node)).await;
    follow(run, &format!("promote node {node}"), started, wait).await
}

pub(super) async fn demote(run: &Run, node: u64, wait: Wait) -> Result<(), Failure> {
    let started = with_slow_notice(run, run.client.demote_node(node)).await;
    follow(run, &format!("demote node {node}"), started, wait).await?;
    warn_if_few_voters(run).await;
    Ok(())
}

pub(super) async fn set_address(run: &Run, node: u64, peer: &str, api: &str, wait: Wait) -> Result<(), Failure> {
    let started = with_slow_notice(run, run.client.set_node_address(node, peer, api)).await;
    follow(run, &format!("set the address of node {node}"), started, wait).await
}

async fn follow(run: &Run, action: &str, started: Result<u64, Error>, wait: Wait) -> Result<(), Failure> {
    let id = started.map_err(|error| failed(action, error))?;
    match id {
        0 => run.output.text(json!({ "change_id": 0 }), "nothing to change"),
        id if wait.no_wait => run
            .output
            .text(json!({ "change_id": id }), &format!("membership change {id} started")),
        id => follow::change(run, action, id).await?,
    }
    Ok(())
}

pub(super) async fn abort(run: &Run, reason: &str, wait: Wait) -> Result<(), Failure> {
    let action = "abort the membership change";
    let status = with_slow_notice(run, run.client.cluster_status()).await;
    let known = status.map_err(|error| failed(action, error))?.change;
    let id = known.map_or(0, |change| change.id);
    match run.client.abort_change(id, reason).await {
        Err(error) if id == 0 && error.reason().is_some_and(|reason| reason.reason == "NO_SUCH_CHANGE") => {
            return abort_join(run, action, error).await;
        }
        result => result.map_err(|error| failed(action, error))?,
    }
    // 0 means that the first node queried did not know about the change yet.
    if wait.no_wait || id == 0 {
        run.output.text(
            json!({ "change_id": id }),
            "abort requested; see `muster cluster status`",
        );
        return Ok(());
    }
    follow::aborted_change(run, action, id).await
}

/// Aborts an `add` or `replace` whose node has not joined yet. The membership is still unchanged at that point, so only
/// the join token needs to be revoked.
async fn abort_join(run: &Run, action: &str, no_change: Error) -> Result<(), Failure> {
    let tokens = run.client.join_tokens().await;
    let tokens = tokens.map_err(|error| failed(action, error))?;
    let nodes: BTreeSet<u64> = tokens.iter().map(|token| token.node_id).collect();
    let mut awaited = nodes.iter();
    match (awaited.next(), awaited.next()) {
        (None, _) => Err(failed(action, no_change)),
        (Some(node), None) => {
            let revoked = run.client.revoke_join_token(*node).await;
            revoked.map_err(|error| failed(action, error))?;
            run.output.text(
                json!({ "change_id": 0, "node_id": node }),
                &format!("cancelled the pending join of node {node} and revoked its token"),
            );
            Ok(())
        }
        _ => Err(Failure::not_applied(
            action,
            format!(
                "no membership change is in progress, but nodes {nodes:?} have join tokens; to cancel one join, run: \
                 muster cluster token revoke --node ID"
            ),
        )),
    }
}

pub(super) async fn drain(run: &Run, node: u64, note: &str, wait: Wait) -> Result<(), Failure> {
    let action = format!("drain node {node}");
    let drained = with_slow_notice(run, run.client.drain_node(node, note)).await;
    drained.map_err(|error| Failure::new(&action, error).if_unknown("it is safe to retry the command"))?;
    if !wait.no_wait {
        follow::drain(run, &action, node).await?;
    }
    let text = format!(
        "node {node} is drained; it still votes and stores data. To return it to service: muster cluster undrain {node}"
    );
    run.output
        .text(json!({ "node_id": node, "drained": true, "note": note }), &text);
    Ok(())
}

pub(super) async fn undrain(run: &Run, node: u64) -> Result<(), Failure> {
    let undrained = with_slow_notice(run, run.client.undrain_node(node)).await;
    undrained.map_err(|error| {
        Failure::new(format!("undrain node {node}"), error).if_unknown("it is safe to retry the command")
    })?;
    let text = format!("node {node} accepts workers and can become the leader again");
    run.output.text(json!({ "node_id": node, "drained": false }), &text);
    Ok(())
}

pub(super) async fn transfer_leader(run: &Run, node: u64) -> Result<(), Failure> {
    let action = format!("transfer leadership to node {node}");
    let transferred = with_slow_notice(run, run.client.transfer_leader(node)).await;
    transferred.map_err(|error| failed(&action, error))?;
    run.output
        .text(json!({ "leader_id": node }), &format!("node {node} is now the leader"));
    Ok(())
}

/// Prints a warning if fewer than three voters remain, because the cluster then cannot tolerate a voter's failure.
async fn warn_if_few_voters(run: &Run) {
    let Ok(status) = run.client.cluster_status().await else {
        return;
    };
    let voters = status.members.iter().filter(|member| member.role != "learner").count();
    if voters < 3 {
        run.output.remark(&format!(
            "only {voters} voter(s) remain, so any voter failure makes the cluster unavailable; three voters tolerate one failure"
        ));
    }
}
