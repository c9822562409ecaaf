//! Checks that a certificate is valid for the host that clients connect to.

use std::path::Path;

use rustls::client::verify_server_name;
use rustls::pki_types::ServerName;
use rustls::server::ParsedCertificate;

use crate::{Error, file};

/// Whether a client that connects to `host` would accept the name of the first certificate in the file.
pub fn covers_host(certificate: &Path, host: &str) -> Result<bool, Error> {
    let chain = file::certificates(certificate)?;
    let (Some(leaf), Ok(name)) = (chain.first(), ServerName::try_from(host)) else {
        return Ok(false);
    };
    let leaf = ParsedCertificate::try_from(leaf).map_err(|error| Error::file(certificate, error))?;
    Ok(verify_server_name(&leaf, &name).is_ok())
}
