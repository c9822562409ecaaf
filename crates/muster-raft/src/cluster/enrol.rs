//! Obtains a node certificate from a member that has the CA key. A new node authenticates with its join token, and a
//! member with its previous certificate.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use muster_core::{JoinTokenRow, NodeId, NodeState};
use muster_proto::peer as wire;
use muster_text::address::Address;
use muster_tls::{Certificate, SignedCertificate, Subject, Tls, first_contact};
use rustls::pki_types::{CertificateDer, ServerName};
use tokio::time::Instant;
use tonic::Request;

use crate::cluster::join::{JoinToken, hash};
use crate::environment::{Connect, connect};
use crate::error::Error;
use crate::options::{MemberConfig, RaftOptions};
use crate::peer::{Channels, Lane, Running};
use crate::storage::lock_yielding;

/// The timeout of one certificate request to a member.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// The delay between rounds of certificate requests to the members.
const RETRY_DELAY: Duration = Duration::from_millis(300);
/// The interval between log messages while a new node waits for its certificate.
const LOG_INTERVAL: Duration = Duration::from_secs(5);
/// The time allowed for a new join token to be replicated to every member. Rejected certificate requests are retried
/// until then.
const TOKEN_REPLICATION_WAIT: Duration = Duration::from_secs(3);
/// The validity period of a node's first certificate, in days.
const VALIDITY_DAYS: u32 = 365;

/// Obtains a signed certificate for a new node's `public_key`. Waits until a configured member signs it, and fails if
/// all of them reject the request.
pub async fn enrol(options: &RaftOptions, token: &JoinToken, public_key: &[u8]) -> Result<SignedCertificate, Error> {
    let own = options.own();
    let authority = token
        .authority
        .ok_or_else(|| no_certificate(own.id, "its join token does not identify a certificate authority"))?;
    let config = first_contact(authority).map_err(|error| no_certificate(own.id, error))?;
    // The TLS server name is a placeholder, because any member with a certificate from the join token's CA is trusted.
    let any_member = ServerName::try_from("muster.internal").map_err(|error| no_certificate(own.id, error))?;
    let connect: Connect = Arc::new(move |_, endpoint| {
        let (config, any_member) = (Arc::clone(&config), any_member.clone());
        muster_net::connect_tls_lazy(
            endpoint,
            Arc::new(move || Ok((Arc::clone(&config), any_member.clone()))),
        )
    });
    let members: Vec<MemberConfig> = options
        .members
        .iter()
        .filter(|member| member.id != own.id)
        .cloned()
        .collect();
    let channels = Channels::outside(own.id, &members, connect);
    let (started, mut logged_at) = (Instant::now(), None::<Instant>);
    loop {
        let (mut refused, mut silent) = (BTreeMap::new(), BTreeMap::new());
        for member in &members {
            match request_certificate(&channels, &token.secret, &own, public_key, member.id).await {
                Ok(Ok(signed)) => {
                    tracing::info!(
                        node = own.id,
                        member = member.id,
                        "received a signed certificate for this node"
                    );
                    return Ok(signed);
                }
                Ok(Err(reason)) => drop(refused.insert(member.id, reason)),
                Err(reason) => drop(silent.insert(member.id, reason)),
            }
        }
        if silent.is_empty() && started.elapsed() >= TOKEN_REPLICATION_WAIT {
            let said = refused
                .iter()
                .map(|(member, reason)| format!("node {member}: {reason}"));
            return Err(no_certificate(own.id, said.collect::<Vec<_>>().join("; ")));
        }
        if logged_at.is_none_or(|at| at.elapsed() >= LOG_INTERVAL) {
            logged_at = Some(Instant::now());
            tracing::info!(
                node = own.id,
                ?silent,
                ?refused,
                "waiting for a member to sign this node's certificate"
            );
        }
        tokio::time::sleep(RETRY_DELAY).await;
    }
}

/// Obtains a renewed certificate for this member's `public_key` from the first of `members` that can sign it.
pub(crate) async fn renew(
    options: &RaftOptions,
    members: &[MemberConfig],
    public_key: &[u8],
) -> Result<SignedCertificate, Error> {
    let own = options.own();
    let channels = Channels::outside(own.id, members, connect(options.tls.clone()));
    let mut said = Vec::new();
    for member in members {
        match request_certificate(&channels, &[], &own, public_key, member.id).await {
            Ok(Ok(signed)) => return Ok(signed),
            Ok(Err(reason)) | Err(reason) => said.push(format!("node {}: {reason}", member.id)),
        }
    }
    Err(no_certificate(own.id, said.join("; ")))
}

fn no_certificate(node: NodeId, reason: impl ToString) -> Error {
    Error::NoCertificate {
        node,
        reason: reason.to_string(),
    }
}

/// Requests a certificate from one member. The outer error means that the member did not respond, and the inner error
/// that it rejected the request.
async fn request_certificate(
    channels: &Channels,
    secret: &[u8],
    own: &MemberConfig,
    public_key: &[u8],
    member: NodeId,
) -> Result<Result<SignedCertificate, String>, String> {
    use wire::enrol_reply::Outcome;
    let mut client = channels
        .client(member, None, Lane::Control)
        .map_err(|error| error.to_string())?;
    let mut request = Request::new(wire::EnrolRequest {
        node: own.id,
        secret: secret.to_vec().into(),
        public_key: public_key.to_vec().into(),
        peer: own.peer.clone(),
        api: own.api.clone(),
    });
    request.set_timeout(REQUEST_TIMEOUT);
    let reply = client
        .enrol(request)
        .await
        .map_err(|status| status.message().to_owned())?;
    match reply.into_inner().outcome {
        Some(Outcome::Signed(wire::SignedCertificate { certificate, authority })) => {
            Ok(Ok(SignedCertificate { certificate, authority }))
        }
        Some(Outcome::Refused(reason)) => Ok(Err(reason)),
        None => Err("the response has no outcome".to_owned()),
    }
}

/// The subject and validity period of a certificate to be signed.
pub(crate) struct Terms {
    pub(crate) holder: Subject,
    pub(crate) days: u32,
}

/// Authorises a certificate request and returns the terms of the certificate, or the reason for rejecting the request.
/// `caller` is the client certificate of the connection.
pub(crate) async fn terms(
    running: &Running,
    tls: &Tls,
    caller: Option<&CertificateDer<'_>>,
    request: &wire::EnrolRequest,
) -> Result<Terms, String> {
    let node = request.node;
    if !request.secret.is_empty() {
        let hosts = hosts(running, request)
            .await
            .ok_or("the token is unknown, already used or expired")?;
        let holder = Subject::Node { node, hosts };
        return Ok(Terms {
            holder,
            days: VALIDITY_DAYS,
        });
    }
    if tls.caller(caller)? != node {
        return Err("the certificate belongs to another node".to_owned());
    }
    let state = lock_yielding(&running.membership.state).await;
    if state.core.node(node).is_none_or(|row| row.state != NodeState::Member) {
        return Err(format!("node {node} is not a member"));
    }
    // A renewed certificate has the same hosts and validity period as the previous one.
    let old = caller.map_or_else(|| Err(String::new()), Certificate::parse)?;
    let days = old.validity_period().as_secs() / (24 * 60 * 60);
    let hosts = old.hosts();
    Ok(Terms {
        holder: Subject::Node { node, hosts },
        days: days.try_into().unwrap_or(VALIDITY_DAYS).max(1),
    })
}

/// Returns the hosts for a new node's certificate, or `None` if its join token is invalid. Addresses stored with the
/// token take precedence over those in the request.
async fn hosts(running: &Running, request: &wire::EnrolRequest) -> Option<Vec<String>> {
    let (hash, now) = (hash(&request.secret), running.clock.now());
    let state = lock_yielding(&running.membership.state).await;
    let good = |token: &&JoinTokenRow| token.node == request.node && token.hash == hash && token.expires_at > now;
    let token = state.core.join_tokens().find(good)?;
    let said = |known: &str, asked: &str| {
        if known.is_empty() {
            asked.to_owned()
        } else {
            known.to_owned()
        }
    };
    let places = [said(&token.peer, &request.peer), said(&token.api, &request.api)];
    let addresses = places.iter().filter_map(|place| place.parse::<Address>().ok());
    let mut hosts: Vec<_> = addresses.map(|address| address.host()).collect();
    hosts.dedup();
    Some(hosts)
}
