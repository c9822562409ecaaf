//! Connections for Muster's outbox relay, which makes its calls without the client's retries. This module has no stable API.

use std::sync::Arc;
use std::time::Duration;

use muster_proto::v1;
use rustls::pki_types::CertificateDer;
use tonic::Request;
use tonic::transport::Channel;

use crate::client::ClientBuilder;
use crate::connection::members::Members;
use crate::connection::metadata::Caller;
use crate::error::Result;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

/// Opens connections to a cluster for the outbox relay, using a client's addresses, TLS settings and credentials but
/// not its retries.
pub struct Cluster {
    members: Arc<Members>,
    caller: Caller,
    /// The number of `connect` calls so far. It rotates the first address to try, so that one faulty node is not chosen
    /// repeatedly.
    turn: usize,
}

impl Cluster {
    /// Validates the settings without connecting. `extra_roots` are trusted in addition to the client's root certificates.
    pub fn new(mut settings: ClientBuilder, extra_roots: &'static [CertificateDer<'static>]) -> Result<Self> {
        settings.tls.extra_roots = extra_roots;
        let client = settings.connect_timeout(CONNECT_TIMEOUT).connect_lazy()?;
        Ok(Self {
            members: Arc::clone(client.members()),
            caller: client.caller().clone(),
            turn: 0,
        })
    }

    /// Connects to the leader, or to a node that can forward calls to it.
    pub async fn connect(&mut self) -> Result<Connection, String> {
        let mut addresses = self.members.addresses();
        let first = self.turn.checked_rem(addresses.len()).unwrap_or(0);
        addresses.rotate_left(first);
        self.turn += 1;
        let mut errors = Vec::new();
        for address in addresses {
            match self.probe(&address).await {
                Ok((connection, status)) => {
                    if let Some(leader) = self.members.other_leader(&address, &status)
                        && let Ok((leader, _)) = self.probe(&leader).await
                    {
                        return Ok(leader);
                    }
                    return Ok(connection);
                }
                Err(error) => errors.push(error),
            }
        }
        // The relay recognises a repeated error by its text, which must not depend on the rotation.
        errors.sort_unstable();
        Err(errors.join("; "))
    }

    async fn probe(&self, address: &str) -> Result<(Connection, v1::GetStatusResponse), String> {
        let connected = self.members.connect_unpooled(address).await;
        let (channel, status) = connected.map_err(|reason| reason.message)?;
        if status.leader_id == 0 {
            return Err(format!("{address}: the cluster has no leader"));
        }
        let caller = self.caller.clone();
        Ok((Connection { channel, caller }, status))
    }
}

/// A connection to one node.
pub struct Connection {
    channel: Channel,
    caller: Caller,
}

impl Connection {
    /// Returns the channel for a generated gRPC client.
    pub fn channel(&self) -> Channel {
        self.channel.clone()
    }

    /// Creates a request that carries the client's credentials.
    pub fn request<T>(&self, message: T) -> Request<T> {
        self.caller.request(message)
    }
}
