//! Parsing and classifying node addresses.

use std::net::IpAddr;

use tonic::transport::Uri;

/// Normalises a node address so that it has a scheme and no trailing slash. Returns the reason if the address is
/// invalid.
pub(crate) fn parse(address: &str) -> Result<String, &'static str> {
    let address = address.trim();
    let (scheme, bare) = address.split_once("://").unwrap_or(("http", address));
    let (scheme, bare) = (scheme.to_ascii_lowercase(), bare.trim_end_matches('/'));
    if !matches!(scheme.as_str(), "http" | "https") {
        return Err("the scheme must be http or https");
    }
    if bare.starts_with("0.0.0.0:") || bare.starts_with("[::]:") {
        return Err("cannot connect to a wildcard address; use one of the node's own addresses");
    }
    if bare.ends_with(":0") {
        return Err("cannot connect to port 0");
    }
    let full = format!("{scheme}://{bare}");
    let uri: Uri = full
        .parse()
        .map_err(|_| "expected an address like http://127.0.0.1:7001")?;
    if uri.authority().is_none_or(|authority| authority.host().is_empty()) {
        return Err("the host is missing; expected an address like http://127.0.0.1:7001");
    }
    Ok(full)
}

/// Normalises a member address that the node at `from` reported, using the same scheme as `from`.
pub(crate) fn parse_reported(from: &str, address: &str) -> Result<String, &'static str> {
    let bare = address.split_once("://").map_or(address, |(_, bare)| bare);
    let scheme = if is_encrypted(from) { "https" } else { "http" };
    parse(&format!("{scheme}://{}", bare.trim()))
}

/// Returns true if the address uses TLS.
pub(crate) fn is_encrypted(address: &str) -> bool {
    address.starts_with("https://")
}

/// Returns true if traffic to the address leaves this machine unencrypted.
pub(crate) fn is_remote_plaintext(address: &str) -> bool {
    let uri: Option<Uri> = address.parse().ok();
    let host = uri.as_ref().and_then(Uri::host).unwrap_or_default();
    let ip = host.trim_matches(['[', ']']).parse::<IpAddr>();
    let is_local = ip.map_or(host == "localhost", |ip| ip.is_loopback());
    !is_encrypted(address) && !is_local
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reported_address_uses_scheme_of_reporting_node() {
        let check = |from, address, expected: &str| assert_eq!(parse_reported(from, address).as_deref(), Ok(expected));
        check("https://a:1", "b:1", "https://b:1");
        check("https://a:1", "http://b:1/", "https://b:1");
        check("http://a:1", "b:1", "http://b:1");
        assert!(parse_reported("https://a:1", "0.0.0.0:1").is_err());
    }

    #[test]
    fn only_unencrypted_remote_addresses_are_flagged() {
        let local = [
            "http://127.0.0.1:1",
            "http://[::1]:1",
            "http://localhost:1",
            "https://a:1",
        ];
        assert!(!local.into_iter().any(is_remote_plaintext));
        assert!(["http://10.0.0.1:1", "http://a:1"].into_iter().all(is_remote_plaintext));
    }

    #[test]
    fn addresses_are_normalised_or_rejected() {
        let check = |address: &str, expected: Option<&str>| assert_eq!(parse(address).ok().as_deref(), expected);
        check(" 127.0.0.1:7001/", Some("http://127.0.0.1:7001"));
        check("HTTPS://a:1", Some("https://a:1"));
        check("http://[::1]:7001", Some("http://[::1]:7001"));
        check("localhost", Some("http://localhost"));
        check("0.0.0.0:7001", None);
        check("127.0.0.1:0", None);
        check("ftp://a:1", None);
        check("not an address", None);
        check("http://", None);
        check("", None);
    }
}
