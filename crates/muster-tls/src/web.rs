//! Which certificates `https` endpoints of others are checked against: those of the usual authorities, which are compiled in, those that
//! this machine trusts, and those of a file.

use std::path::Path;

use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use rustls::{ClientConfig, RootCertStore};

use crate::file::pem;
use crate::provider;

/// TLS with endpoints that are no part of a cluster. `ca`: a file of certificates in PEM.
pub fn web_client(ca: Option<&Path>) -> Result<ClientConfig, String> {
    let mut roots = RootCertStore::empty();
    roots.extend(webpki_roots::TLS_SERVER_ROOTS.iter().cloned());
    let system = rustls_native_certs::load_native_certs();
    if let Some(error) = system.errors.first() {
        tracing::warn!(%error, "not all certificates that this machine trusts can be read");
    }
    // Some are too old to be understood, on most machines.
    roots.add_parsable_certificates(system.certs);
    if let Some(file) = ca {
        roots.roots.extend(web_authorities(file)?.roots);
    }
    let mut config = ClientConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()
        .map_err(|error| error.to_string())?
        .with_root_certificates(roots)
        .with_no_client_auth();
    config.alpn_protocols = vec![b"http/1.1".to_vec()];
    Ok(config)
}

/// The certificates of a file in PEM.
pub fn web_authorities(file: &Path) -> Result<RootCertStore, String> {
    let text = std::fs::read(file).map_err(|error| format!("cannot be read: {error}"))?;
    let mut found = RootCertStore::empty();
    for certificate in CertificateDer::pem_slice_iter(&pem(&text)) {
        certificate
            .map_err(|error| error.to_string())
            .and_then(|certificate| found.add(certificate).map_err(|error| error.to_string()))
            .map_err(|error| format!("has a certificate that cannot be used: {error}"))?;
    }
    if found.is_empty() {
        return Err("has no certificate that begins with -----BEGIN CERTIFICATE-----; `openssl x509 -inform der` converts other files".to_owned());
    }
    Ok(found)
}
