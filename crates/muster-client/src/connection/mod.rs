//! Connections to nodes: addresses, leader discovery, TLS and retries.

pub(crate) mod address;
pub(crate) mod call;
pub(crate) mod connector;
pub(crate) mod interceptor;
pub(crate) mod members;
pub(crate) mod metadata;
pub(crate) mod outage;
pub(crate) mod rejection;
pub(crate) mod rpc;
#[cfg_attr(not(feature = "tls"), path = "no_tls.rs")]
pub(crate) mod tls;
