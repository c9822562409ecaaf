//! `muster cluster …`

mod change;
mod clock;
mod follow;
mod join;
mod recover;
mod token;
mod upgrade;

use std::net::SocketAddr;
use std::time::Duration;

use clap::{Args, Subcommand};
use muster_text::address::Address;

use crate::commands::Run;
use crate::failure::Failure;
use crate::input::global::Format;
use crate::input::parse;
use crate::output::human;
use crate::views::cluster;

/// After so long people are told what they wait for.
const SILENCE: Duration = Duration::from_secs(1);

/// What to do with the cluster.
#[derive(Debug, Subcommand)]
pub enum Verb {
    /// Show the leader, the nodes, their positions in the log, and what is wrong
    Status,
    /// Add a node: prints the command that starts it, then waits until it has joined
    Add {
        /// Id of the new node, never used before; `muster cluster status` shows the next free one
        node: u64,
        #[command(flatten)]
        joining: Joining,
        /// Keep it a learner: it stores everything and serves reads, but does not vote
        #[arg(long)]
        learner: bool,
    },
    /// Replace a node by a new one; the old one may be gone already
    Replace {
        /// The node to replace
        old: u64,
        /// Id of the new node, never used before
        new: u64,
        #[command(flatten)]
        joining: Joining,
    },
    /// Remove a node. It first hands over its workers and the lead. Its id cannot be used again
    Remove {
        /// The member
        node: u64,
        #[command(flatten)]
        wait: Wait,
    },
    /// Give a learner a vote
    Promote {
        /// The learner
        node: u64,
        #[command(flatten)]
        wait: Wait,
    },
    /// Take the vote from a node: it stays as a learner
    Demote {
        /// The node
        node: u64,
        #[command(flatten)]
        wait: Wait,
    },
    /// Change the address of a node that has moved
    SetAddress {
        /// The member
        node: u64,
        /// New address for other nodes, as `peer` in its configuration [default: unchanged]
        #[arg(long, value_name = "HOST:PORT", required_unless_present = "api")]
        peer: Option<String>,
        /// New address for clients, as `api` in its configuration [default: unchanged]
        #[arg(long, value_name = "HOST:PORT")]
        api: Option<String>,
        #[command(flatten)]
        wait: Wait,
    },
    /// Cancel the current change of the nodes; one that cannot be undone any more is completed
    Abort {
        /// Why, for the next operator; at most 1 KiB
        #[arg(long, default_value = "")]
        reason: String,
        #[command(flatten)]
        wait: Wait,
    },
    /// Prepare a node for maintenance: it hands over its workers and the lead, but still stores and votes
    Drain {
        /// The node
        node: u64,
        /// Why, for the next operator; at most 1 KiB
        #[arg(long, default_value = "")]
        note: String,
        #[command(flatten)]
        wait: Wait,
    },
    /// End the drain of a node: it takes workers and the lead again
    Undrain {
        /// The node
        node: u64,
    },
    /// Make another node the leader
    TransferLeader {
        /// The node that is to lead
        node: u64,
    },
    /// Create, list and revoke the tokens with which new nodes join
    Token {
        #[command(subcommand)]
        verb: token::Verb,
    },
    /// Set the cluster's time of day, by which jobs with a start time start
    Clock {
        #[command(subcommand)]
        verb: clock::Verb,
    },
    /// Make a new cluster from a surviving node when a majority is gone for good
    Recover(recover::RecoverArgs),
    /// Finish an upgrade: switch on the new release's features once all nodes run it
    Upgrade(upgrade::UpgradeArgs),
}

/// How a new node joins.
#[derive(Args, Clone, Debug)]
pub struct Joining {
    /// Its address for clients, as `api` in its configuration
    #[arg(long, value_name = "HOST:PORT")]
    api: Address,
    /// Its address for other nodes, as `peer` in its configuration
    #[arg(long, value_name = "HOST:PORT")]
    peer: Address,
    /// Its address for Prometheus, as `metrics` in its configuration [default: none]
    #[arg(long, value_name = "IP:PORT")]
    metrics: Option<SocketAddr>,
    /// How long its join token is valid [default: 15m]
    #[arg(long, value_parser = parse::duration)]
    ttl: Option<Duration>,
    #[command(flatten)]
    wait: Wait,
}

/// Whether to wait for the end.
#[derive(Args, Clone, Copy, Debug)]
pub struct Wait {
    /// Return as soon as the change has begun; `muster cluster status` shows its progress
    #[arg(long)]
    no_wait: bool,
}

pub(super) async fn run(run: &Run, verb: Verb) -> Result<(), Failure> {
    match verb {
        Verb::Status => status(run).await,
        Verb::Add { node, joining, learner } => join::add(run, node, joining, learner).await,
        Verb::Replace { old, new, joining } => join::replace(run, old, new, joining).await,
        Verb::Remove { node, wait } => change::remove(run, node, wait).await,
        Verb::Promote { node, wait } => change::promote(run, node, wait).await,
        Verb::Demote { node, wait } => change::demote(run, node, wait).await,
        Verb::SetAddress { node, peer, api, wait } => {
            let (peer, api) = (peer.unwrap_or_default(), api.unwrap_or_default());
            change::set_address(run, node, &peer, &api, wait).await
        }
        Verb::Abort { reason, wait } => change::abort(run, &reason, wait).await,
        Verb::Drain { node, note, wait } => change::drain(run, node, &note, wait).await,
        Verb::Undrain { node } => change::undrain(run, node).await,
        Verb::TransferLeader { node } => change::transfer_leader(run, node).await,
        Verb::Token { verb } => token::run(run, verb).await,
        Verb::Clock { verb } => clock::run(run, verb).await,
        Verb::Recover(args) => recover::run(run, &args).await,
        Verb::Upgrade(args) => upgrade::run(run, args).await,
    }
}

async fn status(run: &Run) -> Result<(), Failure> {
    let mut status = patiently(run, run.client.cluster_status()).await.map_err(|error| {
        Failure::new("get the cluster's status", error).if_unreachable(
            "start a node, or name one that runs with --address; a node answers once it has found the others: see its log",
        )
    })?;
    // The leader alone knows how far the others are, and who answers.
    let mut members = status.members.iter();
    let leader = members.find(|member| Some(member.node_id) == status.leader_id && member.node_id != status.node_id);
    if let Some(leader) = leader
        && let Ok(seen) = run.client.node_status(&leader.api_address).await
        && seen.leader_id == Some(seen.node_id)
    {
        status.members = seen.members;
        status.change = seen.change;
    }
    if run.output.format == Format::Table {
        run.output
            .text(cluster::scripts::status(&status), &cluster::status(&status));
    }
    run.output.rows(
        cluster::scripts::status(&status),
        &cluster::MEMBERS,
        cluster::members(&status),
    );
    Ok(())
}

/// Waits for a call, and says for whose answer if it takes long.
async fn patiently<T>(run: &Run, call: impl Future<Output = T>) -> T {
    let mut call = std::pin::pin!(call);
    tokio::select! {
        answer = &mut call => return answer,
        () = tokio::time::sleep(SILENCE) => {}
    }
    run.output.remark(&format!(
        "no answer yet from {}; waiting for {} at most",
        run.client.addresses().join(", "),
        human::duration(run.global.deadline())
    ));
    call.await
}
