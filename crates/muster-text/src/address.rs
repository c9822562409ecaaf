//! Network addresses of the form `host:port`, where the host is a DNS name or an IP address.

use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::str::FromStr;

use serde::{Deserialize, Deserializer};

use crate::ParseVisitor;

const FORM: &str = "a host and port such as node-1.example.com:7001, 10.0.0.1:7001 or [::1]:7001";
const NAME_BYTES_MAX: usize = 253;
const LABEL_BYTES_MAX: usize = 63;

/// An address that has been parsed but not resolved. Names are stored in lowercase and without a trailing dot, so that
/// equal addresses compare as equal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Address {
    /// An IP address and a port.
    Ip(SocketAddr),
    /// A DNS name and a port.
    Name(String, u16),
}

impl Address {
    /// The host without the port, as it appears in a certificate.
    pub fn host(&self) -> String {
        match self {
            Self::Ip(address) => address.ip().to_string(),
            Self::Name(name, _) => name.clone(),
        }
    }

    /// Returns the port number of the address.
    pub fn port(&self) -> u16 {
        match self {
            Self::Ip(address) => address.port(),
            Self::Name(_, port) => *port,
        }
    }

    /// The IP address, unless the host is a name.
    pub fn ip(&self) -> Option<IpAddr> {
        match self {
            Self::Ip(address) => Some(address.ip()),
            Self::Name(..) => None,
        }
    }

    /// Whether the address can only refer to this machine. Of all names, only `localhost` counts, because the meaning of
    /// any other name can change.
    pub fn is_loopback(&self) -> bool {
        match self {
            Self::Ip(address) => address.ip().is_loopback(),
            Self::Name(name, _) => name == "localhost",
        }
    }
}

impl FromStr for Address {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if let Ok(address) = text.parse() {
            return Ok(Self::Ip(address));
        }
        let named = text.rsplit_once(':').and_then(|(name, port)| {
            let name = name.strip_suffix('.').unwrap_or(name);
            let port = port.parse().ok().filter(|_| !port.starts_with('+'))?;
            is_dns_name(name).then(|| Self::Name(name.to_ascii_lowercase(), port))
        });
        named.ok_or_else(|| format!("{text:?} is not a valid address; expected {FORM}"))
    }
}

/// Returns whether `name` is a valid DNS name. A name whose last label is a number is a mistyped IP address, such as
/// `10.0.0.256`.
fn is_dns_name(name: &str) -> bool {
    let allowed = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_');
    let is_label = |label: &str| (1..=LABEL_BYTES_MAX).contains(&label.len()) && label.bytes().all(allowed);
    let last = name.rsplit('.').next().unwrap_or_default();
    name.len() <= NAME_BYTES_MAX && name.split('.').all(is_label) && !last.bytes().all(|byte| byte.is_ascii_digit())
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Ip(address) => address.fmt(f),
            Self::Name(name, port) => write!(f, "{name}:{port}"),
        }
    }
}

impl<'de> Deserialize<'de> for Address {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_str(ParseVisitor {
            parse: Self::from_str,
            form: FORM,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn valid_addresses_are_normalised() {
        for (text, normalised, host, loopback) in [
            ("127.0.0.1:7001", "127.0.0.1:7001", "127.0.0.1", true),
            ("[0:0::1]:7001", "[::1]:7001", "::1", true),
            ("LocalHost:1", "localhost:1", "localhost", true),
            (
                "Muster-0.muster.svc.:7001",
                "muster-0.muster.svc:7001",
                "muster-0.muster.svc",
                false,
            ),
            (
                "localhost.example.com:7001",
                "localhost.example.com:7001",
                "localhost.example.com",
                false,
            ),
        ] {
            let address: Address = text.parse().unwrap();
            let found = (address.to_string(), address.host(), address.is_loopback());
            assert_eq!(found, (normalised.to_owned(), host.to_owned(), loopback));
        }
    }

    #[test]
    fn invalid_addresses_are_rejected_with_the_expected_form() {
        let long = format!("{}:1", "a".repeat(64));
        for text in [
            "",
            "node",
            "node:",
            ":1",
            "node:65536",
            "a b:1",
            "a..b:1",
            "10.0.0.256:1",
            "::1:7001",
            "http://a:1",
            &long,
        ] {
            assert!(text.parse::<Address>().unwrap_err().contains(FORM), "{text}");
        }
    }
}
