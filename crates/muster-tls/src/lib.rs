//! Certificates, TLS configuration, and the identities of nodes and clients.
//!
//! This crate is internal to Muster and has no stable API.
//!
//! A node's certificate has the DNS name `node-ID.DOMAIN`, where the domain identifies the cluster. Nodes therefore
//! recognise each other by name regardless of the issuer, even before the cluster has an id.

mod authority;
mod certificate;
mod chain;
mod enrolment;
mod error;
mod file;
mod first_contact;
mod hosts;
mod material;
mod name;
mod options;
mod tls;
mod web;

pub use authority::{Authority, Subject};
pub use certificate::Certificate;
pub use enrolment::{Enrolment, SignedCertificate};
pub use error::Error;
pub use first_contact::first_contact;
pub use hosts::covers_host;
pub use name::NodeName;
pub use options::TlsOptions;
pub use tls::Tls;
pub use web::{BUNDLED_ROOTS, root_cause, web_authorities, web_client, web_roots};

/// The SHA-256 digest of a certificate, used to pin a certificate authority.
pub type Digest = [u8; 32];

pub(crate) fn digest(certificate: &[u8]) -> Digest {
    use sha2::Digest as _;
    sha2::Sha256::digest(certificate).into()
}

/// Generates an ECDSA P-256 key, the type with the cheapest handshake.
pub(crate) fn new_key() -> Result<rcgen::KeyPair, Error> {
    rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).map_err(Error::make)
}

/// Returns the cryptography provider. It is always passed explicitly, because rustls panics when selecting a default if
/// the binary contains two providers.
#[expect(deprecated, reason = "Muster uses ring: docs/internals/adr/041")]
pub(crate) fn provider() -> std::sync::Arc<rustls::crypto::CryptoProvider> {
    std::sync::Arc::new(rustls::crypto::ring::default_provider())
}
