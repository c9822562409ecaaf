//! A node's view of itself and its peers: leadership, reachability, staleness, state hashes and feature levels.

pub(crate) mod agreement;
pub(crate) mod availability;
pub(crate) mod contact;
pub(crate) mod facts;
pub(crate) mod freshness;
pub(crate) mod gauges;
pub(crate) mod leadership;
pub(crate) mod level;
pub(crate) mod local_clients;
pub(crate) mod metrics;
pub(crate) mod role;
pub(crate) mod silence;
mod thread_time;
