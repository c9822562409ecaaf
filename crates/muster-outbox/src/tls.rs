//! TLS settings for connections to PostgreSQL.

use std::path::Path;
use std::sync::Arc;

use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ClientConfig, InconsistentKeys, RootCertStore};
use tokio_postgres::config::SslMode;

use crate::Database;
use crate::verifier::Verifier;

/// Builds the TLS client configuration that a PostgreSQL URL describes.
pub(crate) fn database_config(database: &Database) -> Result<ClientConfig, String> {
    let (public_roots, private_roots) = match &database.root_certificate {
        _ if database.config.get_ssl_mode() == SslMode::Disable => (Vec::new(), Vec::new()),
        Some(file) => (Vec::new(), certificates(file)?),
        None => (muster_tls::web_roots(None)?, Vec::new()),
    };
    let verifier = Arc::new(Verifier {
        verification: database.verification,
        public_roots: store(public_roots),
        private_roots,
        algorithms: provider().signature_verification_algorithms,
    });
    let builder = ClientConfig::builder_with_provider(Arc::new(provider()))
        .with_safe_default_protocol_versions()
        .map_err(|error| error.to_string())?
        .dangerous()
        .with_custom_certificate_verifier(verifier);
    let mut config = match &database.identity {
        Some((certificate, key)) => builder.with_client_cert_resolver(Arc::new(read_identity(certificate, key)?)),
        None => builder.with_no_client_auth(),
    };
    // With `sslnegotiation=direct`, PostgreSQL requires this protocol name.
    config.alpn_protocols = vec![b"postgresql".to_vec()];
    Ok(config)
}

fn store(roots: Vec<CertificateDer<'static>>) -> RootCertStore {
    let mut store = RootCertStore::empty();
    store.add_parsable_certificates(roots);
    store
}

#[expect(deprecated, reason = "Muster uses ring: docs/internals/adr/041")]
fn provider() -> rustls::crypto::CryptoProvider {
    rustls::crypto::ring::default_provider()
}

/// Reads a client certificate and its key. Unlike rustls's own function, it accepts a version 1 certificate.
fn read_identity(certificate: &Path, key: &Path) -> Result<SingleCertAndKey, String> {
    let invalid = |error: rustls::Error| format!("{} and {}: {error}", certificate.display(), key.display());
    let secret = PrivateKeyDer::from_pem_slice(read_secret(key)?.as_bytes())
        .map_err(|_| format!("{} contains no private key in PEM format", key.display()))?;
    let signer = provider().key_provider.load_private_key(secret);
    let identity = CertifiedKey::new(certificates(certificate)?, signer.map_err(invalid)?);
    match identity.keys_match() {
        Err(error @ rustls::Error::InconsistentKeys(InconsistentKeys::KeyMismatch)) => Err(invalid(error)),
        _ => Ok(identity.into()),
    }
}

/// Reads the certificates in a PEM file.
fn certificates(file: &Path) -> Result<Vec<CertificateDer<'static>>, String> {
    muster_tls::web_authorities(file).map_err(|error| format!("{} {error}", file.display()))
}

/// Reads a file that must not be world-readable.
fn read_secret(file: &Path) -> Result<String, String> {
    muster_text::file::read_secret(file).map_err(|error| format!("{}: {error}", file.display()))
}
