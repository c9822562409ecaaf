//! Membership changes and leadership transfers during a run.

use std::future::Future;
use std::sync::atomic::Ordering;
use std::time::Duration;

use muster_client::{Client, ClusterStatus, Code, Error, MembershipChange, NewNode};
use rand::RngExt;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use tokio::sync::MutexGuard;
use tokio::time::Instant;

use super::Fault;
use super::availability::REFILL_TIMEOUT;
use super::schedule::{Effect, Injector};
use crate::NodePorts;
use crate::chaos::net::MAX_NODE_ID;

/// The minimum number of voters, so that the cluster tolerates the loss of one.
const VOTERS_MIN: usize = 3;
/// The maximum number of voters, which limits the load on the machine.
const VOTERS_MAX: usize = 5;
/// How long a membership change may take while other faults are active. A new node needs a copy of all data.
const CHANGE_TIMEOUT: Duration = REFILL_TIMEOUT;
/// The timeout of a single call to a member.
const CALL_TIMEOUT: Duration = Duration::from_secs(15);
/// How long a membership request is retried after transient errors.
const RETRY_TIMEOUT: Duration = Duration::from_secs(40);
/// How long the membership may take to stabilize after the last fault.
const STABILIZE_TIMEOUT: Duration = Duration::from_mins(1);
/// The interval between status requests or retries.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// The percentage of node joins that the chaos run aborts on purpose.
const ABORT_PERCENT: u32 = 25;
/// The percentage of nodes with a lost disk that are started again under their old id, to check that the cluster
/// rejects them.
const REUSE_ID_PERCENT: u32 = 40;
/// The probability, in percent, that a node removal or drain targets the leader.
const LEADER_PERCENT: u32 = 50;

pub(super) async fn inject(injector: &Injector, fault: Fault, rng: &mut StdRng) -> Effect {
    let operator = Operator::new(injector);
    let done = match fault {
        Fault::AddNode => operator.add(rng).await,
        Fault::RemoveNode => operator.remove(rng).await,
        Fault::ReplaceNode => operator.replace(rng).await,
        Fault::TransferLeader => operator.transfer(rng).await,
        _ => operator.drain(rng).await,
    };
    match done {
        Ok(target) => Effect {
            target,
            took_effect: true,
        },
        Err(target) => Effect {
            target,
            took_effect: false,
        },
    }
}

/// A description of the completed membership change or leadership transfer, or the reason why it did not happen.
type ChangeResult = Result<String, String>;

/// A simulated operator who changes the membership.
pub(in crate::chaos) struct Operator<'a> {
    injector: &'a Injector,
    pub(in crate::chaos) client: Client,
    /// The only cluster member that a joining node contacts. With `None`, members are chosen at random.
    pub(in crate::chaos) member: Option<u64>,
}

impl<'a> Operator<'a> {
    pub(in crate::chaos) fn new(injector: &'a Injector) -> Self {
        let client = Client::builder()
            .addresses(injector.world.addresses.all())
            .deadline(CALL_TIMEOUT)
            .attempt_timeout(Duration::from_secs(2));
        Self {
            injector,
            client: client.connect_lazy().expect("good addresses"),
            member: None,
        }
    }

    async fn status(&self) -> Option<ClusterStatus> {
        self.client.cluster_status().await.ok()
    }

    /// Waits until no membership change is in progress, and returns the leader's status.
    async fn stable_status(&self) -> Result<ClusterStatus, String> {
        let end = Instant::now() + CALL_TIMEOUT;
        while Instant::now() < end {
            if let Some(status) = self.status().await
                && status.leader_id == Some(status.node_id)
                && status.change.is_none()
                && !status.joint
            {
                return Ok(status);
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Err("no leader without a change under way".into())
    }

    /// Retries a call until its outcome is known or the retry timeout expires.
    async fn retry_until_known<T, F: Future<Output = Result<T, Error>>>(
        &self,
        call: impl Fn() -> F,
    ) -> Result<T, String> {
        let end = Instant::now() + RETRY_TIMEOUT;
        loop {
            match call().await {
                Ok(answer) => return Ok(answer),
                Err(error) => {
                    let transient = matches!(error.code(), Some(Code::Unavailable | Code::DeadlineExceeded));
                    if Instant::now() >= end || !(transient || error.is_unknown()) {
                        return Err(error.to_string());
                    }
                }
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Waits for the end of a membership change of `node` whose description starts with `words`.
    async fn wait_for_change(&self, node: u64, words: &str) -> Result<MembershipChange, String> {
        let end = Instant::now() + CHANGE_TIMEOUT;
        let mut stage = String::new();
        while Instant::now() < end {
            if let Some(status) = self.status().await {
                let ours = |change: &MembershipChange| change.node_id == node && change.change.starts_with(words);
                if let Some(change) = status.last_change.filter(ours) {
                    return Ok(change);
                }
                if let Some(change) = status.change {
                    stage = change.stage;
                }
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Err(format!(
            "{words} {node} not over after {CHANGE_TIMEOUT:?}, last: {stage}"
        ))
    }

    /// Creates a join token for a new node, prepares the node and starts it. If it replaces a node, first deletes the
    /// old node's data.
    async fn start_new_node(&self, replaces: Option<u64>, rng: &mut StdRng) -> Result<u64, String> {
        let injector = self.injector;
        let id = injector.next_id.fetch_add(1, Ordering::Relaxed);
        if id > MAX_NODE_ID {
            return Err("no id is left".into());
        }
        let new = NewNode {
            node_id: id,
            replaces,
            ..NewNode::default()
        };
        let token = self
            .retry_until_known(|| self.client.create_join_token(&new))
            .await?
            .token;
        if let Some(lost) = replaces {
            injector.lose(lost);
            if rng.random_range(0..100) < REUSE_ID_PERCENT {
                let rejected = injector.is_rejected_after_wipe(lost, Duration::from_secs(8)).await;
                if rejected == Some(false) {
                    let message = format!("node {lost}, which lost its data, was not refused; see node-{lost}.log");
                    injector.world.complaints.add(message);
                }
            }
            injector.retire(lost);
        }
        let ids = injector.net.ids();
        let some = ids.sample(rng, 2).copied().collect();
        let asked: Vec<u64> = self.member.map_or(some, |member| vec![member]);
        injector
            .prepare(NodePorts::of(id), &asked)
            .await
            .map_err(|error| format!("proxies of node {id}: {error}"))?;
        injector.cluster().start_joining(id, &token);
        Ok(id)
    }

    /// Adds a node. The join is aborted with a probability of `abort_percent`.
    pub(in crate::chaos) async fn grow(&self, abort_percent: u32, rng: &mut StdRng) -> ChangeResult {
        let id = self.start_new_node(None, rng).await?;
        let mut aborted = false;
        if rng.random_range(0..100) < abort_percent {
            self.injector.expect_removal(id);
            tokio::time::sleep(Duration::from_millis(rng.random_range(0..3_000))).await;
            aborted = self.abort(id).await;
        }
        let change = self.wait_for_change(id, "add").await?;
        if change.is_done() {
            self.injector.cancel_removal(id);
            self.injector.register_member(id);
            return Ok(format!("node {id} joined"));
        }
        if !aborted {
            let reason = &change.reason;
            self.injector
                .world
                .complaints
                .add(format!("the join of node {id} was undone: {reason}"));
        }
        self.injector.confirm_removal(id);
        Ok(format!("node {id} given up half-way"))
    }

    /// Aborts the node's join if it is in progress, and returns whether the request succeeded.
    async fn abort(&self, node: u64) -> bool {
        let Some(status) = self.status().await else {
            return false;
        };
        let Some(change) = status.change.filter(|change| change.node_id == node) else {
            return false;
        };
        let asked = self
            .retry_until_known(|| self.client.abort_change(change.id, "chaos"))
            .await;
        asked.is_ok()
    }

    async fn shrink(&self, rng: &mut StdRng) -> ChangeResult {
        let ids = self.injector.net.ids();
        let leaving = self.injector.leaving();
        let mut stay: Vec<u64> = ids.into_iter().filter(|id| !leaving.contains(id)).collect();
        let leader = self.injector.observer.leader();
        if rng.random_range(0..100) < LEADER_PERCENT
            && let Some(leader) = leader.filter(|leader| stay.contains(leader))
        {
            stay = vec![leader];
        }
        let node = *stay.choose(rng).ok_or("no node is there")?;
        self.remove_member(node).await
    }

    /// Removes a node from the cluster. Its process must then exit on its own.
    pub(in crate::chaos) async fn remove_member(&self, node: u64) -> ChangeResult {
        self.injector.expect_removal(node);
        match self.client.remove_node(node).await {
            Ok(_) => {}
            Err(error) if error.is_unknown() => self.repeat_removal(node).await,
            Err(error) => {
                self.injector.cancel_removal(node);
                return Err(format!("node {node}: {error}"));
            }
        }
        let change = self.wait_for_change(node, "remove").await?;
        if change.is_done() {
            self.injector.confirm_removal(node);
            Ok(format!("node {node} removed"))
        } else {
            self.injector.cancel_removal(node);
            Err(format!("node {node} stays: {}", change.reason))
        }
    }

    /// Requests a removal again unless the cluster has run it. An error proves nothing, because the first request may
    /// still take effect.
    async fn repeat_removal(&self, node: u64) {
        let end = Instant::now() + RETRY_TIMEOUT;
        let is_ours = |change: &MembershipChange| change.node_id == node && change.change.starts_with("remove");
        while Instant::now() < end {
            if let Ok(status) = self.stable_status().await
                && (status.last_change.as_ref().is_some_and(is_ours) || self.client.remove_node(node).await.is_ok())
            {
                return;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    async fn add(&self, rng: &mut StdRng) -> ChangeResult {
        if voters(&self.stable_status().await?) >= VOTERS_MAX {
            self.shrink(rng).await?;
        }
        self.grow(ABORT_PERCENT, rng).await
    }

    async fn remove(&self, rng: &mut StdRng) -> ChangeResult {
        if voters(&self.stable_status().await?) <= VOTERS_MIN {
            self.grow(ABORT_PERCENT, rng).await?;
            if voters(&self.stable_status().await?) <= VOTERS_MIN {
                return Err("too few voters".into());
            }
        }
        self.shrink(rng).await
    }

    /// Replaces a node whose disk is lost, after waiting until other faults have left all voters available.
    async fn replace(&self, rng: &mut StdRng) -> ChangeResult {
        let end = Instant::now() + RETRY_TIMEOUT;
        let (_held, voter_ids) = loop {
            match self.lock_healthy_voters().await {
                Ok(found) => break found,
                Err(why) if Instant::now() >= end => return Err(why),
                Err(_) => tokio::time::sleep(POLL_INTERVAL).await,
            }
        };
        let old = *voter_ids.choose(rng).ok_or("no node is there")?;
        let new = self.start_new_node(Some(old), rng).await?;
        let change = self.wait_for_change(new, "replace").await?;
        if !change.is_done() {
            let message = format!("node {new} did not take the place of node {old}: {}", change.reason);
            self.injector.world.complaints.add(message.clone());
            return Err(message);
        }
        self.injector.register_member(new);
        Ok(format!("node {new} in the place of node {old}"))
    }

    /// Checks that every voter is reachable and has its data. Returns the lock that permits destroying one node's data,
    /// and the voters that are not being removed.
    async fn lock_healthy_voters(&self) -> Result<(MutexGuard<'_, ()>, Vec<u64>), String> {
        let status = self.stable_status().await?;
        let held = self.injector.data.try_lock();
        let held = held.map_err(|_| "the data of a node is damaged already")?;
        let leaving = self.injector.leaving();
        let voters: Vec<_> = status
            .members
            .iter()
            .filter(|member| member.role != "learner")
            .collect();
        // One copy of the data is about to be destroyed, so all the others must be available.
        if voters.len() < VOTERS_MIN || voters.iter().any(|member| member.reachable == Some(false)) {
            return Err("a node is away already".into());
        }
        let voter_ids = voters.iter().map(|member| member.node_id);
        Ok((held, voter_ids.filter(|id| !leaving.contains(id)).collect()))
    }

    /// Transfers leadership to a follower. Retries with other followers, as an operator would, because another fault
    /// may have taken the first one down.
    async fn transfer(&self, rng: &mut StdRng) -> ChangeResult {
        let end = Instant::now() + RETRY_TIMEOUT;
        loop {
            let done = self.hand_over(rng).await;
            if done.is_ok() || Instant::now() >= end {
                return done;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    async fn hand_over(&self, rng: &mut StdRng) -> ChangeResult {
        let status = self.stable_status().await?;
        let others = status.members.iter().filter(|member| member.role == "follower");
        let others: Vec<u64> = others.map(|member| member.node_id).collect();
        let node = *others.choose(rng).ok_or("no follower is there")?;
        let taken = self.client.transfer_leader(node).await;
        taken.map_err(|error| format!("node {node}: {error}"))?;
        Ok(format!("node {node} took the lead"))
    }

    async fn drain(&self, rng: &mut StdRng) -> ChangeResult {
        let node = self.injector.some_node(rng, LEADER_PERCENT);
        self.retry_until_known(|| self.client.drain_node(node, "chaos")).await?;
        let drained = self.drained(node).await;
        tokio::time::sleep(Duration::from_millis(rng.random_range(0..3_000))).await;
        let undrained = self.retry_until_known(|| self.client.undrain_node(node)).await;
        if drained? {
            undrained?;
            Ok(format!("node {node} drained for a while"))
        } else {
            Err(format!("node {node} kept the lead or sessions"))
        }
    }

    /// Waits until a node has given up leadership and its sessions. Returns `false` after a timeout.
    async fn drained(&self, node: u64) -> Result<bool, String> {
        let end = Instant::now() + CALL_TIMEOUT;
        while Instant::now() < end {
            if let Some(status) = self.status().await {
                let member = status.members.iter().find(|member| member.node_id == node);
                let member = member.ok_or("it is no member any more")?;
                if member.drained && member.role != "leader" && member.worker_sessions == 0 {
                    return Ok(true);
                }
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(false)
    }
}

fn voters(status: &ClusterStatus) -> usize {
    status.members.iter().filter(|member| member.role != "learner").count()
}

impl Injector {
    /// Undrains all nodes and waits for a stable membership: no change is in progress, all nodes agree on the members,
    /// and the removed nodes have exited. Called after all faults have been healed.
    pub(crate) async fn wait_for_stable_membership(&self) {
        let operator = Operator::new(self);
        let end = Instant::now() + STABILIZE_TIMEOUT;
        let mut last_problem = "nobody answered".to_owned();
        while Instant::now() < end {
            match self.check_membership_stable(&operator).await {
                Ok(()) => return,
                Err(message) => last_problem = message,
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        let message =
            format!("the membership is not at rest {STABILIZE_TIMEOUT:?} after the last fault: {last_problem}");
        self.world.complaints.add(message);
    }

    async fn check_membership_stable(&self, operator: &Operator<'_>) -> Result<(), String> {
        let status = operator.stable_status().await?;
        let members: Vec<u64> = status.members.iter().map(|member| member.node_id).collect();
        for member in status.members.iter().filter(|member| member.drained) {
            let undrained = operator.client.undrain_node(member.node_id).await;
            undrained.map_err(|error| error.to_string())?;
        }
        for node in self.leaving() {
            if members.contains(&node) {
                self.cancel_removal(node);
            } else {
                self.confirm_removal(node);
            }
        }
        // Register members whose join completed after the fault had stopped waiting for it.
        let watched = self.world.addresses.all();
        for member in &status.members {
            if !watched.contains(&format!("http://{}", member.api_address)) {
                self.register_member(member.node_id);
            }
        }
        self.check_exits();
        if let Some(learner) = status.members.iter().find(|member| member.role == "learner") {
            return Err(format!("node {} is a learner", learner.node_id));
        }
        let ids = self.net.ids();
        if ids != members {
            return Err(format!("members {members:?}, nodes {ids:?}"));
        }
        for id in ids {
            let theirs = self
                .observer
                .fetch_status(id)
                .await
                .ok_or(format!("node {id} does not answer"))?;
            let same = theirs
                .members
                .iter()
                .map(|member| member.node_id)
                .eq(members.iter().copied());
            if !same || theirs.joint || theirs.change.is_some() || theirs.membership_index != status.membership_index {
                return Err(format!("node {id} knows another membership"));
            }
        }
        Ok(())
    }
}
