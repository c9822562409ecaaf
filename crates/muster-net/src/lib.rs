//! Accepts, opens, encrypts, limits and times out a node's connections.
//!
//! This crate is internal to Muster and has no stable API.
//!
//! All listeners and all traffic between nodes use this crate. Tonic provides HTTP/2 on top of it, and `muster-tls`
//! provides certificates and peer identities.

mod accept;
mod connection;
mod dial;
pub mod files;
pub mod ports;
mod rejection;
mod tls_handshake;

pub use accept::{CANCELLED_MAX, Port, incoming};
pub use connection::Connection;
pub use dial::{ClientTls, connect_lazy, connect_lazy_with, connect_tls_lazy};
pub use muster_link::{NEVER, Watched};
pub use tls_handshake::ServerTls;
