//! Opens and caches the connections to each node.

use std::sync::Arc;
use std::time::Duration;

use muster_link::Link;
use rand::seq::IndexedRandom;
use tonic::transport::Channel;
use tonic::{Code, Status};

use crate::connection::connector::{NodeTransport, SILENCE};
use crate::connection::rejection::Refusal;
use crate::error::{Attempt, Reason, is_mistrust, is_of_cluster, local, with_cause};

use super::{ASK, Members, runtime};

/// Maximum number of cached channels per node. Each Tokio runtime has its own channel.
const CHANNELS_MAX: usize = 16;

impl Members {
    /// Returns the cached channel to the node, or opens a channel and verifies that the peer is a Muster node. If this
    /// fails, at most a status request has been sent.
    pub(crate) async fn channel(&self, address: &str) -> Result<Channel, Reason> {
        if let Some(known) = self.known_channel(address) {
            return Ok(known);
        }
        let (channel, refusal) = self.dial(address).await?;
        match self.ask(address, channel.clone()).await {
            // An error that the cluster generated also proves that the peer is a node.
            Err(status) if !is_of_cluster(&status) => return Err(self.no_word(address, &status, Some(&refusal))),
            Ok(_) | Err(_) => self.keep_channel(address, channel.clone()),
        }
        Ok(channel)
    }

    pub(super) fn known_channel(&self, address: &str) -> Option<Channel> {
        let here = runtime();
        let state = self.state.lock();
        let node = state.nodes.iter().find(|node| node.address == address)?;
        let own = node.channels.iter().find(|(runtime, _)| *runtime == here);
        own.map(|(_, channel)| channel.clone())
    }

    pub(super) fn keep_channel(&self, address: &str, channel: Channel) {
        let here = runtime();
        let mut state = self.state.lock();
        if let Some(node) = state.nodes.iter_mut().find(|node| node.address == address) {
            node.channels.retain(|(runtime, _)| *runtime != here);
            if node.channels.len() >= CHANNELS_MAX {
                node.channels.remove(0);
            }
            node.channels.push((here, channel));
        }
    }

    /// Opens a connection to the address without verifying that the peer is a Muster node.
    pub(super) async fn dial(&self, address: &str) -> Result<(Channel, Refusal), Reason> {
        self.dial_with(address, ASK, self.link(address)).await
    }

    /// Connects with the given ping interval and stall detector.
    pub(super) async fn dial_with(
        &self,
        address: &str,
        ping: Duration,
        link: Arc<Link>,
    ) -> Result<(Channel, Refusal), Reason> {
        let unreachable = |why: String| {
            let message = format!("connecting to {address}: {why}");
            local(Code::Unavailable, "NO_NODE_REACHABLE", message)
        };
        self.judge(address, false);
        let refusal = Refusal::default();
        let way = NodeTransport {
            ask: ping,
            link,
            time: self.timing.connect,
            refusal: refusal.clone(),
        };
        let channel = tokio::time::timeout(self.timing.connect, self.connector.connect(address, way))
            .await
            .map_err(|_| unreachable(format!("no response within {:?}", self.timing.connect)))?
            .map_err(|error| {
                self.judge(address, is_mistrust(&error));
                unreachable(with_cause(&error.to_string(), &error))
            })?;
        Ok((channel, refusal))
    }

    fn link(&self, address: &str) -> Arc<Link> {
        let state = self.state.lock();
        let node = state.nodes.iter().find(|node| node.address == address);
        // If the node has since been removed from the list, start with new link measurements.
        node.map_or_else(|| Arc::new(Link::new(SILENCE)), |node| Arc::clone(&node.link))
    }

    /// Converts a failed status request into a reason. `rejection` is given if this was the first request on the
    /// connection, in which case the node may have rejected the connection itself.
    pub(super) fn no_word(&self, address: &str, status: &Status, refusal: Option<&Refusal>) -> Reason {
        if let Some(why) = refusal.and_then(Refusal::text) {
            let message = format!("{address} refused the connection: {why}");
            return local(Code::Unavailable, "NO_NODE_REACHABLE", message);
        }
        match Attempt::from_status(status) {
            Attempt::Strange(reason) => {
                self.judge(address, true);
                let message = format!("{address} is not the API address of a Muster node: {}", reason.message);
                local(Code::Unavailable, "NO_NODE_REACHABLE", message)
            }
            Attempt::Unanswered(reason) if refusal.is_some() => {
                let cause = reason.message;
                let message = format!("{address} accepts connections but does not respond like a Muster node: {cause}");
                local(reason.code, "NO_NODE_REACHABLE", message)
            }
            Attempt::Refused(reason) | Attempt::Retry(reason) | Attempt::Unanswered(reason) => Reason {
                message: format!("{address}: {}", reason.message),
                ..reason
            },
        }
    }
}
