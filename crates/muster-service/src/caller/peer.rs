//! Identifies the remote end of a connection.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use http::HeaderMap;
use ipnet::IpNet;
use muster_tls::Certificate;

/// The remote end of a connection. It is stored in the extensions of every request on that connection.
#[derive(Clone, Debug)]
pub struct Peer {
    /// The IP address of the connection, if it has one.
    pub address: Option<IpAddr>,
    /// The client certificate, which was verified during the handshake.
    pub certificate: Option<Arc<Certificate>>,
}

impl Peer {
    /// Returns the caller's address. Each proxy appends the address that it was called from to `X-Forwarded-For`, so
    /// the caller is the last entry that is not a trusted proxy. Earlier entries may be forged.
    pub(crate) fn caller_address(&self, headers: &HeaderMap, trusted: &[IpNet]) -> Option<IpAddr> {
        let lists = headers.get_all("x-forwarded-for").into_iter().rev();
        let mut entries = lists.flat_map(|list| list.as_bytes().rsplit(|byte| *byte == b','));
        let mut address = self.address?;
        while trusted.iter().any(|network| network.contains(&address.to_canonical()))
            && let Some(earlier) = entries.next().and_then(forwarded)
        {
            address = earlier;
        }
        Some(address)
    }
}

/// Parses one `X-Forwarded-For` entry. Some proxies include the port.
fn forwarded(entry: &[u8]) -> Option<IpAddr> {
    let text = std::str::from_utf8(entry).ok()?.trim();
    text.parse()
        .ok()
        .or_else(|| Some(text.parse::<SocketAddr>().ok()?.ip()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_trusted_proxies_can_name_the_caller() {
        for (connected, lists, expected) in [
            ("192.0.2.9", &["198.51.100.1"][..], "192.0.2.9"),
            ("10.0.0.1", &[], "10.0.0.1"),
            ("10.0.0.1", &["203.0.113.7, 198.51.100.1, 10.0.0.2"], "198.51.100.1"),
            ("::ffff:10.0.0.1", &["203.0.113.7", "[2001:db8::1]:4711"], "2001:db8::1"),
            ("10.0.0.1", &["203.0.113.7, unknown"], "10.0.0.1"),
        ] {
            let peer = Peer {
                address: connected.parse().ok(),
                certificate: None,
            };
            let mut headers = HeaderMap::new();
            for list in lists {
                headers.append("x-forwarded-for", list.parse().unwrap());
            }
            assert_eq!(
                peer.caller_address(&headers, &["10.0.0.0/8".parse().unwrap()]),
                expected.parse().ok()
            );
        }
    }
}
