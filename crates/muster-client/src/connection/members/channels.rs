//! Opens and caches the connections to each node.

use std::sync::Arc;
use std::time::Duration;

use muster_link::Link;
use tonic::transport::Channel;
use tonic::{Code, Status};

use crate::connection::connector::{NodeTransport, STALL_TIMEOUT};
use crate::connection::rejection::Rejection;
use crate::error::{Attempt, Reason, is_from_cluster, is_handshake_error, local, with_cause};

use super::{Members, PING_INTERVAL, runtime};

/// Maximum number of cached channels per node. Each Tokio runtime has its own channel.
const CHANNELS_MAX: usize = 16;

impl Members {
    /// Returns the cached channel to the node, or opens a channel and verifies that the peer is a Muster node. If this
    /// fails, at most a status request has been sent.
    pub(crate) async fn channel(&self, address: &str) -> Result<Channel, Reason> {
        if let Some(known) = self.cached_channel(address) {
            return Ok(known);
        }
        let (channel, rejection) = self.dial(address).await?;
        match self.query(address, channel.clone()).await {
            // An error that the cluster generated also proves that the peer is a node.
            Err(status) if !is_from_cluster(&status) => {
                return Err(self.status_failure(address, &status, Some(&rejection)));
            }
            Ok(_) | Err(_) => self.cache_channel(address, channel.clone()),
        }
        Ok(channel)
    }

    pub(super) fn cached_channel(&self, address: &str) -> Option<Channel> {
        let current_runtime = runtime();
        let state = self.state.lock();
        let node = state.nodes.iter().find(|node| node.address == address)?;
        let own = node.channels.iter().find(|(runtime, _)| *runtime == current_runtime);
        own.map(|(_, channel)| channel.clone())
    }

    pub(super) fn cache_channel(&self, address: &str, channel: Channel) {
        let current_runtime = runtime();
        let mut state = self.state.lock();
        if let Some(node) = state.nodes.iter_mut().find(|node| node.address == address) {
            node.channels.retain(|(runtime, _)| *runtime != current_runtime);
            if node.channels.len() >= CHANNELS_MAX {
                node.channels.remove(0);
            }
            node.channels.push((current_runtime, channel));
        }
    }

    /// Opens a connection to the address without verifying that the peer is a Muster node.
    pub(super) async fn dial(&self, address: &str) -> Result<(Channel, Rejection), Reason> {
        self.dial_with(address, PING_INTERVAL, self.link(address)).await
    }

    /// Opens a connection to a node with the given keep-alive ping interval, using `link` to detect stalls.
    pub(super) async fn dial_with(
        &self,
        address: &str,
        ping: Duration,
        link: Arc<Link>,
    ) -> Result<(Channel, Rejection), Reason> {
        let unreachable = |why: String| {
            let message = format!("connecting to {address}: {why}");
            local(Code::Unavailable, "NO_NODE_REACHABLE", message)
        };
        self.set_foreign(address, false);
        let rejection = Rejection::default();
        let transport = NodeTransport {
            ask: ping,
            link,
            time: self.timing.connect,
            refusal: rejection.clone(),
        };
        let channel = tokio::time::timeout(self.timing.connect, self.connector.connect(address, transport))
            .await
            .map_err(|_| unreachable(format!("no response within {:?}", self.timing.connect)))?
            .map_err(|error| {
                self.set_foreign(address, is_handshake_error(&error));
                unreachable(with_cause(&error.to_string(), &error))
            })?;
        Ok((channel, rejection))
    }

    fn link(&self, address: &str) -> Arc<Link> {
        let state = self.state.lock();
        let node = state.nodes.iter().find(|node| node.address == address);
        // If the node has since been removed from the list, start with new link measurements.
        node.map_or_else(|| Arc::new(Link::new(STALL_TIMEOUT)), |node| Arc::clone(&node.link))
    }

    /// Converts the failure of a status request to a node into error details for the caller. `rejection` is given if
    /// this was the first request on the connection, in which case the node may have rejected the connection itself.
    pub(super) fn status_failure(&self, address: &str, status: &Status, rejection: Option<&Rejection>) -> Reason {
        if let Some(why) = rejection.and_then(Rejection::text) {
            let message = format!("{address} refused the connection: {why}");
            return local(Code::Unavailable, "NO_NODE_REACHABLE", message);
        }
        match Attempt::from_status(status) {
            Attempt::Foreign(reason) => {
                self.set_foreign(address, true);
                let message = format!("{address} is not the API address of a Muster node: {}", reason.message);
                local(Code::Unavailable, "NO_NODE_REACHABLE", message)
            }
            Attempt::Unanswered(reason) if rejection.is_some() => {
                let cause = reason.message;
                let message = format!("{address} accepts connections but does not respond like a Muster node: {cause}");
                local(reason.code, "NO_NODE_REACHABLE", message)
            }
            Attempt::Rejected(reason) | Attempt::Retry(reason) | Attempt::Unanswered(reason) => Reason {
                message: format!("{address}: {}", reason.message),
                ..reason
            },
        }
    }
}
