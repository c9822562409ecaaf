//! `muster cluster token …`: creates, lists and revokes the single-use tokens with which new nodes join.

use std::time::{Duration, SystemTime};

use clap::Subcommand;
use muster_client::NewNode;
use serde_json::{Value, json};

use super::Run;
use crate::failure::Failure;
use crate::input::parse;
use crate::output::json as show;
use crate::views::cluster;

/// Subcommands for join tokens.
#[derive(Debug, Subcommand)]
pub enum Verb {
    /// Create a single-use join token for a new node, and print only the token
    Create {
        /// Id of the node that may join, which must never have been used
        #[arg(long)]
        node: u64,
        /// How long the token is valid, from 1m to 24h [default: 15m]
        #[arg(long, value_parser = parse::duration)]
        ttl: Option<Duration>,
        /// Add the node as a learner instead of a voter
        #[arg(long)]
        learner: bool,
    },
    /// List valid tokens, without their secrets
    List,
    /// Revoke all join tokens of a node
    Revoke {
        /// Node id
        #[arg(long)]
        node: u64,
    },
}

pub(super) async fn run(run: &Run, verb: Verb) -> Result<(), Failure> {
    match verb {
        Verb::Create { node, ttl, learner } => {
            let new = NewNode {
                node_id: node,
                ttl,
                learner,
                ..NewNode::default()
            };
            let created = run.client.create_join_token(&new).await;
            let token = created.map_err(|error| {
                Failure::new(format!("create a join token for node {node}"), error)
                    .if_unknown("it is safe to retry the command")
            })?;
            let expires_at = token.expires_at.and_then(show::rfc3339);
            run.output.text(
                json!({ "node_id": node, "token": token.token, "expires_at": expires_at }),
                &token.token,
            );
        }
        Verb::List => {
            let tokens = run.client.join_tokens().await;
            let tokens = tokens.map_err(|error| Failure::new("list the join tokens", error))?;
            let now = SystemTime::now();
            let rows = tokens.iter().map(|token| cluster::token(token, now)).collect();
            let value = tokens.iter().map(cluster::json_output::token).collect::<Value>();
            run.output.rows(value, &cluster::TOKENS, rows);
        }
        Verb::Revoke { node } => {
            let action = format!("revoke the join tokens of node {node}");
            let revoked = run.client.revoke_join_token(node).await;
            revoked.map_err(|error| Failure::new(action, error).if_unknown("it is safe to retry the command"))?;
            run.output.text(
                json!({ "node_id": node }),
                &format!("revoked the join tokens of node {node}"),
            );
        }
    }
    Ok(())
}
