//! The leader's task that carries out membership changes.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use muster_core::{ChangeOutcome, ClusterCommand, Command, LogIndex, NodeId, Reply};
use muster_failpoint::{Injected, failpoint};
use openraft::ChangeMembers;
use openraft::raft::Precondition;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::handover::{HandOver, hand_over};
use super::step::{self, MembershipAction, View};
use super::{Membership, Parts};
use crate::status::metrics::CurrentMetrics;
use crate::status::silence::answered;
use crate::storage::lock_yielding;
use crate::types::{Address, LogId};

/// The interval at which the leader checks whether a waiting membership change can proceed.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// The delay before the leader retries a failed step of a membership change.
const RETRY_DELAY: Duration = Duration::from_millis(200);
/// The timeout of one step of a membership change. The leader may then select a different step.
const STEP_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) async fn run(parts: Parts, stop: CancellationToken) {
    let mut role = parts.role.clone();
    loop {
        tokio::select! {
            leads = role.wait_for(|role| role.is_leader()) => if leads.is_err() { return },
            () = stop.cancelled() => return,
        }
        let leader = LeaderState {
            parts: parts.clone(),
            seen: None,
            last_response_at: Instant::now(),
        };
        tokio::select! {
            () = leader.run() => {}
            over = role.wait_for(|role| !role.is_leader()) => if over.is_err() { return },
            () = stop.cancelled() => return,
        }
        parts.stage.send_replace(None);
    }
}

/// The leader's in-memory state for carrying out membership changes, one step at a time.
struct LeaderState {
    parts: Parts,
    /// The id of the membership change in progress, and the time at which this leader first saw it.
    seen: Option<(LogIndex, Instant)>,
    /// The time at which the joining node last responded.
    last_response_at: Instant,
}

impl LeaderState {
    async fn run(mut self) {
        let mut changed = self.parts.changed.clone();
        loop {
            changed.mark_unchanged();
            let (view, membership) = self.current_view().await;
            let step = step::next(&view);
            self.report_stage(&view, &step);
            match step {
                MembershipAction::Idle => {
                    if changed.changed().await.is_err() {
                        return;
                    }
                }
                MembershipAction::Wait(_) => {
                    let _news = tokio::time::timeout(CHECK_INTERVAL, changed.changed()).await;
                }
                step => {
                    let taken = tokio::time::timeout(STEP_TIMEOUT, self.take(&view, membership, step)).await;
                    let failed = taken.unwrap_or_else(|_| Err("the step timed out".to_owned()));
                    if let Err(reason) = failed {
                        tracing::info!(reason, "a membership change step failed; retrying");
                        tokio::time::sleep(RETRY_DELAY).await;
                    }
                }
            }
        }
    }

    async fn current_view(&mut self) -> (View, Option<LogId>) {
        let parts = &self.parts;
        let me = parts.options.node;
        let server = parts.raft.current_server_metrics();
        let committed = server.membership_config == server.committed_membership_config;
        let stored = server.membership_config;
        let membership = Membership::from(&*stored);
        let answers = answered(&parts.raft, me, parts.options.election_max);
        let (matched, last_log, purged) = {
            let metrics = parts.raft.current_metrics();
            let index = |id: &Option<LogId>| id.map_or(0, |id| id.index);
            let matched = metrics.replication.iter().flatten();
            let matched: BTreeMap<_, _> = matched.map(|(node, id)| (*node, index(id))).collect();
            let last_log = metrics.last_log_index.unwrap_or_default();
            (matched, last_log, index(&metrics.purged))
        };
        let (change, joining, drained, sessions) = {
            let state = lock_yielding(&parts.state).await;
            let core = &state.core;
            let change = core.membership_changes().current.clone();
            let joining = change.as_ref().and_then(|row| core.node(row.change.node()));
            let joining = joining.map(|row| Address {
                peer: row.peer.to_string(),
                api: row.api.to_string(),
            });
            let drained: BTreeSet<_> = core.nodes().filter(|row| row.drained).map(|row| row.node).collect();
            let leaves = change.as_ref().and_then(|row| row.change.leaves());
            let sessions = leaves.map_or(0, |node| core.sessions_on(node));
            (change, joining, drained, sessions)
        };
        let now = Instant::now();
        let id = change.as_ref().map(|row| row.id);
        if self.seen.map(|(id, _)| id) != id {
            self.seen = id.map(|id| (id, now));
            self.last_response_at = now;
        }
        let answering: BTreeSet<NodeId> = answers
            .into_iter()
            .filter(|(_, answers)| *answers)
            .map(|(id, _)| id)
            .collect();
        // Treat a node that is receiving a snapshot as alive, because it does not respond during the installation,
        // however long that takes.
        let sending = parts.channels.sending();
        let is_alive = |node: NodeId| answering.contains(&node) || sending.contains_key(&node);
        if change.as_ref().is_some_and(|row| is_alive(row.change.node())) {
            self.last_response_at = now;
        }
        let view = View {
            me,
            voters: membership.voters,
            nodes: stored
                .membership()
                .nodes()
                .map(|(id, address)| (*id, address.clone()))
                .collect(),
            committed,
            change,
            joining,
            drained,
            sessions,
            last_log,
            purged,
            matched,
            answering,
            since: self.seen.map_or_default(|(_, at)| now - at),
            silence: now - self.last_response_at,
        };
        (view, *stored.log_id())
    }

    /// Publishes the current step of the membership change in the cluster status, and logs it if it has changed.
    fn report_stage(&self, view: &View, step: &MembershipAction) {
        let change = view.change.as_ref().map(|row| row.change.to_string());
        let stage = match step {
            MembershipAction::Idle => None,
            MembershipAction::Wait(what) => Some(format!("waiting {what}")),
            MembershipAction::Change { change, .. } => Some(describe(change)),
            MembershipAction::HandOver(to) => Some(format!("transferring leadership to node {to}")),
            MembershipAction::Drain(node) => Some(format!("draining node {node}")),
            MembershipAction::Abort(reason) => Some(format!("aborting: {reason}")),
            MembershipAction::End(ChangeOutcome::Done) => Some("done".to_owned()),
            MembershipAction::End(ChangeOutcome::Undone { reason }) => Some(format!("rolled back: {reason}")),
        };
        let new = self.parts.stage.send_if_modified(|known| {
            // The text after a comma is a progress detail, whose changes are published but not logged.
            let begin = |text: &Option<String>| text.as_ref().map(|text| text.split(',').next().map(str::to_owned));
            let new = begin(known) != begin(&stage);
            known.clone_from(&stage);
            new
        });
        if new && let Some(stage) = stage {
            tracing::info!(change, stage, "membership");
        }
    }

    async fn take(&self, view: &View, membership: Option<LogId>, step: MembershipAction) -> Result<(), String> {
        failpoint!("membership.step.before", Injected::into_text);
        match step {
            MembershipAction::Idle | MembershipAction::Wait(_) => Ok(()),
            MembershipAction::Change { change, retain } => {
                // Apply the change only if the membership has not changed since the step was selected.
                let same = Precondition::LastMembershipLogId {
                    last_membership_log_id: membership,
                };
                failpoint!("membership.change.before", Injected::into_text);
                let changed = self.parts.raft.change_membership_if(change, retain, [same]).await;
                failpoint!("membership.change.after", Injected::into_text);
                changed.map(drop).map_err(|error| error.to_string())
            }
            MembershipAction::HandOver(to) => match hand_over(&self.parts, to).await {
                HandOver::Done => Ok(()),
                other => Err(format!("could not transfer leadership to node {to}: {other:?}")),
            },
            MembershipAction::Drain(node) => {
                let replaced = view.change.as_ref().map_or_default(|row| row.change.to_string());
                self.propose(ClusterCommand::Drain {
                    node,
                    drained: true,
                    note: replaced.into(),
                })
                .await
            }
            MembershipAction::Abort(reason) => {
                let change = id(view)?;
                let reason = reason.into();
                self.propose(ClusterCommand::AbortChange { change, reason }).await
            }
            MembershipAction::End(outcome) => {
                let change = id(view)?;
                failpoint!("membership.end.before", Injected::into_text);
                self.propose(ClusterCommand::EndChange { change, outcome }).await?;
                failpoint!("membership.end.after", Injected::into_text);
                Ok(())
            }
        }
    }

    async fn propose(&self, command: ClusterCommand) -> Result<(), String> {
        let commands = vec![Command::Cluster(Box::new(command))];
        let replies = self
            .parts
            .submitter
            .submit(commands, Instant::now() + STEP_TIMEOUT)
            .await;
        match replies.map_err(|error| error.to_string())?.pop() {
            Some(Reply::Refused(refusal)) => Err(refusal.to_string()),
            _ => Ok(()),
        }
    }
}

fn id(view: &View) -> Result<LogIndex, String> {
    let id = view.change.as_ref().map(|row| row.id);
    id.ok_or_else(|| "no membership change is in progress".to_owned())
}

type Changes = ChangeMembers<NodeId, Address>;

fn describe(change: &Changes) -> String {
    match change {
        Changes::AddNodes(nodes) => format!("adding {} as a learner", ids(nodes.keys())),
        Changes::AddVoterIds(nodes) if nodes.is_empty() => "finalizing the membership".to_owned(),
        Changes::AddVoterIds(nodes) => format!("promoting {} to voter", ids(nodes)),
        Changes::RemoveVoters(nodes) => format!("demoting {} to learner", ids(nodes)),
        Changes::RemoveNodes(nodes) => format!("removing {}", ids(nodes)),
        Changes::SetNodes(nodes) => format!("updating the address of {}", ids(nodes.keys())),
        other => other.to_string(),
    }
}

fn ids<'a>(nodes: impl IntoIterator<Item = &'a NodeId>) -> String {
    let nodes: Vec<_> = nodes.into_iter().map(|node| format!("node {node}")).collect();
    nodes.join(" and ")
}
