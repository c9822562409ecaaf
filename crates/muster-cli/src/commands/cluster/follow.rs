//! Reports the progress of a membership change: one line per step, or a spinner on a terminal. The change continues if the command exits.

use std::io::IsTerminal;
use std::time::{Duration, Instant, SystemTime};

use indicatif::{ProgressBar, ProgressStyle};
use muster_client::{ClusterStatus, MembershipChange};

use super::Run;
use crate::failure::Failure;
use crate::input::global::Format;
use crate::output::human;
use crate::views::cluster;

/// The interval at which the cluster status is polled.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// The time within which every reachable node is expected to learn of a membership change, and a new leader to be
/// elected.
const PROPAGATION_DELAY: Duration = Duration::from_secs(3);

/// Shows the progress of a membership change or node drain: as a spinner on a terminal, and otherwise as one line per
/// step.
struct ProgressReporter<'a> {
    run: &'a Run,
    bar: Option<ProgressBar>,
    last_message: String,
    /// When the cluster was last seen to have a leader.
    leader_seen_at: Instant,
}

impl<'a> ProgressReporter<'a> {
    fn new(run: &'a Run) -> Self {
        let animated = run.output.format == Format::Table && std::io::stderr().is_terminal();
        let bar = animated.then(|| {
            let bar = ProgressBar::new_spinner();
            if let Ok(style) = ProgressStyle::with_template("{spinner} {elapsed} {msg}") {
                bar.set_style(style);
            }
            bar.enable_steady_tick(Duration::from_millis(100));
            bar
        });
        Self {
            run,
            bar,
            last_message: String::new(),
            leader_seen_at: Instant::now(),
        }
    }

    fn report(&mut self, text: &str) {
        if let Some(bar) = &self.bar {
            bar.set_message(muster_print::escape_line(text).into_owned());
            return;
        }
        // Compare only the text before the first comma, so that lines that differ only in a count do not flood the
        // output.
        let prefix = text.split(',').next().unwrap_or_default();
        if !prefix.is_empty() && prefix != self.last_message {
            prefix.clone_into(&mut self.last_message);
            self.run.output.remark(text);
        }
    }

    /// Returns whether the cluster is stalled, meaning unreachable or without a leader. A stall is reported only if it
    /// persists, because many changes include an election.
    fn is_stalled(&mut self, status: Option<&ClusterStatus>) -> bool {
        let why = match status {
            Some(status) if status.leader_id.is_some() => {
                self.leader_seen_at = Instant::now();
                return false;
            }
            Some(_) => "waiting for a leader, which requires a majority of the nodes; see `muster cluster status`",
            None => "waiting for a node to respond",
        };
        if self.leader_seen_at.elapsed() >= PROPAGATION_DELAY {
            self.report(why);
        }
        true
    }
}

impl Drop for ProgressReporter<'_> {
    fn drop(&mut self) {
        if let Some(bar) = &self.bar {
            bar.finish_and_clear();
        }
    }
}

async fn poll_status(run: &Run) -> Option<ClusterStatus> {
    // Ignore errors: many membership changes involve a leader change, and a later poll reaches the new leader.
    run.client.cluster_status().await.ok()
}

/// Waits until a membership change has finished and prints its outcome. Fails unless the change was applied.
pub(super) async fn change(run: &Run, action: &str, id: u64) -> Result<(), Failure> {
    let change = wait_until_finished(run, id).await;
    show(run, &change);
    if change.is_done() {
        return Ok(());
    }
    Err(Failure::not_applied(action, failure_reason(&change)))
}

/// Waits until an aborted membership change has finished and prints its outcome. Fails if the change was applied
/// despite the abort.
pub(super) async fn aborted_change(run: &Run, action: &str, id: u64) -> Result<(), Failure> {
    let change = wait_until_finished(run, id).await;
    show(run, &change);
    if change.is_done() {
        return Err(Failure::not_applied(
            action,
            "the change was too far along to be rolled back, so it was completed".to_owned(),
        ));
    }
    Ok(())
}

async fn wait_until_finished(run: &Run, id: u64) -> MembershipChange {
    let mut reporter = ProgressReporter::new(run);
    loop {
        let status = poll_status(run).await;
        let is_stalled = reporter.is_stalled(status.as_ref());
        if let Some(status) = status {
            if let Some(finished) = status.last_change.clone().filter(|finished| finished.id == id) {
                return finished;
            }
            let mut changes = status.change.iter().chain(&status.last_change);
            if changes.any(|change| change.id > id) {
                // A later change has started, so this one has finished. Its outcome is lost, because only the last
                // change is recorded.
                return MembershipChange {
                    id,
                    outcome: "over",
                    ..MembershipChange::default()
                };
            }
            if let Some(change) = status.change.filter(|change| change.id == id && !is_stalled) {
                reporter.report(&change.stage);
            }
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Waits until a new node has presented its join token and become a member. Fails if the token expires or is revoked
/// first.
pub(super) async fn join(run: &Run, action: &str, node: u64, expires_at: Option<SystemTime>) -> Result<(), Failure> {
    let Some(id) = wait_for_join_start(run, node).await else {
        let expired = expires_at.is_some_and(|at| SystemTime::now() >= at);
        let why = if expired { "expired" } else { "was revoked" };
        let text = format!("the join token {why} before node {node} used it; run the command again to get a new one");
        return Err(Failure::not_applied(action, text));
    };
    if id == 0 {
        run.output.text(
            serde_json::json!({ "node_id": node }),
            &format!("node {node} is a member"),
        );
        return Ok(());
    }
    change(run, action, id).await
}

/// Waits until a node starts to join, and returns the id of its membership change. Returns 0 if the change has already
/// finished and the node is a member, and `None` if the node's token is no longer valid.
async fn wait_for_join_start(run: &Run, node: u64) -> Option<u64> {
    let mut reporter = ProgressReporter::new(run);
    let mut token_missing_since: Option<Instant> = None;
    loop {
        // Fetch the tokens before the status, so that a token used between the two calls shows up as a change in the
        // status.
        let tokens = run.client.join_tokens().await.ok();
        let status = poll_status(run).await;
        if let Some(status) = &status {
            let ours = |change: &&MembershipChange| {
                change.node_id == node && (change.change.starts_with("add") || change.change.starts_with("replace"))
            };
            if let Some(change) = status.change.iter().chain(&status.last_change).find(ours) {
                return Some(change.id);
            }
            if status.members.iter().any(|member| member.node_id == node) {
                return Some(0);
            }
        }
        match tokens {
            // The token is gone, but the node that reported the status may lag behind, so allow it time to catch up.
            Some(tokens) if tokens.iter().all(|token| token.node_id != node) => {
                if token_missing_since.get_or_insert_with(Instant::now).elapsed() >= PROPAGATION_DELAY {
                    return None;
                }
            }
            _ => token_missing_since = None,
        }
        if !reporter.is_stalled(status.as_ref()) {
            reporter.report(&format!("waiting for node {node} to join with its token"));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Waits until a drained node is not the leader and has no worker sessions.
pub(super) async fn drain(run: &Run, action: &str, node: u64) -> Result<(), Failure> {
    let mut reporter = ProgressReporter::new(run);
    loop {
        let status = poll_status(run).await;
        if !reporter.is_stalled(status.as_ref())
            && let Some(status) = status
        {
            let Some(member) = status.members.iter().find(|member| member.node_id == node) else {
                return Err(Failure::not_applied(
                    action,
                    format!("node {node} is no longer a member"),
                ));
            };
            if !member.drained {
                return Err(Failure::not_applied(
                    action,
                    "the node was undrained in the meantime".to_owned(),
                ));
            }
            match (member.role, member.worker_sessions) {
                ("leader", _) => reporter.report("transferring leadership"),
                (_, 0) => return Ok(()),
                (_, sessions) => reporter.report(&format!("waiting for workers to disconnect, {sessions} remaining")),
            }
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

fn failure_reason(change: &MembershipChange) -> String {
    if change.outcome == "undone" {
        format!("the change was rolled back: {}", change.reason)
    } else {
        "the change has finished, but its outcome is no longer recorded; see `muster cluster status`".to_owned()
    }
}

fn show(run: &Run, change: &MembershipChange) {
    let took = match (change.begun_at, change.ended_at) {
        (Some(from), Some(to)) => to.duration_since(from).ok(),
        _ => None,
    };
    let took = took.map_or_default(|took| format!(" in {}", human::duration(took)));
    run.output.text(
        cluster::json_output::change(change),
        &format!("{}: {}{took}", change.change, change.outcome),
    );
}
