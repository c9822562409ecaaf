//! Who is at the other end of a connection.

use std::net::IpAddr;
use std::sync::Arc;

use muster_net::Connection;
use muster_tls::Certificate;
use tonic::transport::server::Connected;

/// Every call that comes over the connection has it in its extensions.
#[derive(Clone, Debug)]
pub(crate) struct Peer {
    pub(crate) address: Option<IpAddr>,
    /// The common name of its certificate, which was found good when the connection was set up.
    pub(crate) subject: Option<Arc<str>>,
}

impl Peer {
    pub(crate) fn meet(connection: Connection) -> Connection<Self> {
        let certificate = connection.certificate();
        let read = certificate.and_then(|certificate| Certificate::parse(&certificate).ok());
        let peer = Self {
            address: connection.connect_info().remote_addr().map(|address| address.ip()),
            subject: read.map(|read| read.subject.into()),
        };
        connection.with_info(peer)
    }
}
