//! TLS settings for connections to PostgreSQL and to the cluster.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, RootCertStore};

/// Builds a configuration that trusts `roots` and presents the certificate and private key in the `identity` files.
pub(crate) fn config(
    roots: Vec<CertificateDer<'static>>,
    identity: Option<&(PathBuf, PathBuf)>,
) -> Result<ClientConfig, String> {
    let mut store = RootCertStore::empty();
    store.add_parsable_certificates(roots);
    let builder = ClientConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()))
        .with_safe_default_protocol_versions()
        .map_err(|error| error.to_string())?
        .with_root_certificates(store);
    let Some((certificate, key)) = identity else {
        return Ok(builder.with_no_client_auth());
    };
    let secret = PrivateKeyDer::from_pem_slice(read_secret(key)?.as_bytes())
        .map_err(|_| format!("{} contains no private key in PEM format", key.display()))?;
    builder
        .with_client_auth_cert(certificates(certificate)?, secret)
        .map_err(|error| format!("{} and {}: {error}", certificate.display(), key.display()))
}

/// Reads the certificates in a PEM file.
pub(crate) fn certificates(file: &Path) -> Result<Vec<CertificateDer<'static>>, String> {
    muster_tls::web_authorities(file).map_err(|error| format!("{} {error}", file.display()))
}

/// Reads a file that must not be world-readable.
pub(crate) fn read_secret(file: &Path) -> Result<String, String> {
    muster_text::file::read_secret(file).map_err(|error| format!("{}: {error}", file.display()))
}
