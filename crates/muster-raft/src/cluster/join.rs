//! Join tokens, and the procedure by which a new node joins an existing cluster.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use muster_core::NodeId;
use muster_proto::peer as wire;
use sha2::{Digest, Sha256};
use tokio::time::Instant;
use tonic::Request;

use crate::convert;
use crate::error::Error;
use crate::options::MemberConfig;
use crate::peer::{Channels, Lane, hello};

/// The prefix of every join token. The number is the version of the token format.
const PREFIX: &str = "muster-join-1";
/// The timeout of one join request to a member, including the time for the member to propose the join through Raft.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(8);
/// The delay between rounds of join requests to the members.
const RETRY_DELAY: Duration = Duration::from_millis(300);
/// The interval between log messages while a new node waits for its join request to be accepted.
const LOG_INTERVAL: Duration = Duration::from_secs(5);

/// A single-use token that allows one new node to join one cluster.
///
/// The text form, `muster-join-1.CLUSTER.NODE.SECRET`, must be kept secret, because anyone who has it can join as that
/// node. The cluster stores only a hash of the secret. If the nodes use TLS, the token ends with `.AUTHORITY`, which
/// lets the new node authenticate the members from the first connection.
#[derive(Clone, PartialEq, Eq)]
pub struct JoinToken {
    /// The id of the cluster to join.
    pub cluster: u128,
    /// The node that may join.
    pub node: NodeId,
    pub(crate) secret: [u8; 32],
    /// The fingerprint of the cluster's certificate authority, from [`crate::Raft::authority`]. [`Self::mint`] leaves
    /// it unset.
    pub authority: Option<muster_tls::Digest>,
}

impl JoinToken {
    /// Creates a token with a random secret.
    pub fn mint(cluster: u128, node: NodeId) -> Self {
        Self {
            cluster,
            node,
            secret: rand::random(),
            authority: None,
        }
    }

    /// Returns the hash of the secret, which the cluster stores.
    pub fn hash(&self) -> [u8; 32] {
        hash(&self.secret)
    }
}

pub(crate) fn hash(secret: &[u8]) -> [u8; 32] {
    Sha256::digest(secret).into()
}

/// Formats the complete token, including the secret.
impl fmt::Display for JoinToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{PREFIX}.{:032x}.{}.", self.cluster, self.node)?;
        f.write_str(&hex::encode(self.secret))?;
        if let Some(authority) = &self.authority {
            write!(f, ".{}", hex::encode(authority))?;
        }
        Ok(())
    }
}

/// Omits the secret, so that it does not appear in logs.
impl fmt::Debug for JoinToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{PREFIX}.{:032x}.{}.…", self.cluster, self.node)
    }
}

/// The error for a string that is not a valid join token. The message describes the problem and never contains the
/// secret.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid join token: {0}; expected {PREFIX}.CLUSTER.NODE.SECRET, as printed by `muster cluster token create`")]
pub struct BadToken(&'static str);

impl FromStr for JoinToken {
    type Err = BadToken;

    fn from_str(text: &str) -> Result<Self, BadToken> {
        let parts: Vec<_> = text.trim().split('.').collect();
        let (prefix, cluster, node, secret, authority) = match parts[..] {
            [prefix, cluster, node, secret] => (prefix, cluster, node, secret, None),
            [prefix, cluster, node, secret, authority] => (prefix, cluster, node, secret, Some(authority)),
            _ => return Err(BadToken("it does not have four or five parts")),
        };
        if prefix != PREFIX {
            return Err(BadToken("it has the wrong prefix"));
        }
        let cluster = u128::from_str_radix(cluster, 16).map_err(|_| BadToken("its cluster id is not a number"))?;
        let node = node.parse().map_err(|_| BadToken("its node id is not a number"))?;
        let secret = bytes(secret).ok_or(BadToken("its secret is truncated or corrupt"))?;
        let authority = match authority {
            Some(text) => Some(bytes(text).ok_or(BadToken(
                "its certificate authority fingerprint is truncated or corrupt",
            ))?),
            None => None,
        };
        Ok(Self {
            cluster,
            node,
            secret,
            authority,
        })
    }
}

/// Parses exactly 64 hexadecimal digits.
fn bytes(text: &str) -> Option<[u8; 32]> {
    let digits = text.as_bytes().as_chunks::<2>().0.iter();
    let bytes: Option<Vec<u8>> = digits
        .map(|pair| u8::from_str_radix(std::str::from_utf8(pair).ok()?, 16).ok())
        .collect();
    bytes.filter(|_| text.len() == 64)?.try_into().ok()
}

/// Presents the join token to each member in turn until one admits this node to the cluster. Keeps retrying while
/// another membership change is in progress or no member is reachable.
pub(crate) async fn join(
    channels: &Channels,
    token: &JoinToken,
    own: &MemberConfig,
    instance: u128,
    members: &[NodeId],
) -> Result<(), Error> {
    let mut waits: BTreeMap<NodeId, String> = BTreeMap::new();
    let mut logged_at: Option<Instant> = None;
    loop {
        for member in members {
            // Check the member's cluster id first, to distinguish a wrong cluster from an invalid token.
            if let Ok(Some(response)) = hello(channels, own.id, *member).await
                && let Some(theirs) = response.cluster.filter(|theirs| *theirs != token.cluster)
            {
                return Err(Error::TokenOfOtherCluster {
                    node: own.id,
                    token: token.cluster,
                    peer: *member,
                    theirs,
                });
            }
            match request_join(channels, token, own, instance, *member).await {
                JoinResponse::Accepted => {
                    tracing::info!(
                        node = own.id,
                        member,
                        cluster = format!("{:032x}", token.cluster),
                        "join request accepted"
                    );
                    return Ok(());
                }
                JoinResponse::Refused(reason) => return Err(Error::JoinRefused { node: own.id, reason }),
                JoinResponse::Wait(reason) => drop(waits.insert(*member, reason)),
            }
        }
        if logged_at.is_none_or(|at| at.elapsed() >= LOG_INTERVAL) {
            logged_at = Some(Instant::now());
            tracing::info!(node = own.id, ?waits, "waiting to join");
        }
        tokio::time::sleep(RETRY_DELAY).await;
    }
}

enum JoinResponse {
    Accepted,
    Refused(String),
    Wait(String),
}

async fn request_join(
    channels: &Channels,
    token: &JoinToken,
    own: &MemberConfig,
    instance: u128,
    member: NodeId,
) -> JoinResponse {
    let mut client = match channels.client(member, None, Lane::Control) {
        Ok(client) => client,
        Err(error) => return JoinResponse::Wait(error.to_string()),
    };
    let mut request = Request::new(wire::JoinRequest {
        header: Some(channels.header(member)),
        secret: token.secret.to_vec().into(),
        instance: Some(convert::cluster_out(instance)),
        peer: own.peer.clone(),
        api: own.api.clone(),
    });
    request.set_timeout(REQUEST_TIMEOUT);
    let reply = match client.join(request).await {
        Ok(reply) => reply.into_inner(),
        Err(status) => return JoinResponse::Wait(status.message().to_owned()),
    };
    match reply.outcome {
        Some(wire::join_reply::Outcome::Accepted(_)) => JoinResponse::Accepted,
        Some(wire::join_reply::Outcome::Refused(reason)) => JoinResponse::Refused(reason),
        Some(wire::join_reply::Outcome::Wait(reason)) => JoinResponse::Wait(reason),
        None => JoinResponse::Wait("the response has no outcome".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn token_round_trips_and_debug_output_hides_secret() {
        let token = JoinToken::mint(0xabc, 4);
        let text = token.to_string();
        assert_eq!(text.parse(), Ok(token.clone()));
        let pinned = JoinToken {
            authority: Some([0xab; 32]),
            ..token.clone()
        };
        assert_eq!(pinned.to_string().parse(), Ok(pinned));
        assert_eq!(format!(" {text}\n").parse(), Ok(token.clone()));
        assert_eq!(text.len(), PREFIX.len() + 1 + 32 + 1 + 1 + 1 + 64);
        assert!(!format!("{token:?}").contains(&text[text.len() - 64..]));
        assert_ne!(JoinToken::mint(0xabc, 4).hash(), token.hash());
    }

    #[test]
    fn malformed_token_is_rejected_without_revealing_secret() {
        let text = JoinToken::mint(0xabc, 4).to_string();
        for (bad, wrong) in [
            (String::new(), "four or five parts"),
            (text.replace("join-1", "join-2"), "prefix"),
            (text.replace(".4.", ".x."), "node"),
            (text[..text.len() - 1].to_owned(), "secret"),
            (format!("{text}0"), "secret"),
            (format!("{text}.0"), "authority"),
            (format!("{}zz", &text[..text.len() - 2]), "secret"),
            (format!("{}é", &text[..text.len() - 2]), "secret"),
        ] {
            let error = bad.parse::<JoinToken>().unwrap_err().to_string();
            assert!(error.contains(wrong), "{error}");
            assert!(bad.len() < 80 || !error.contains(&bad[bad.len() - 20..]), "{error}");
        }
    }
}
