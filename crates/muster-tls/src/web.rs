//! TLS to servers outside the cluster. They are verified against the compiled-in public roots, the roots that this machine trusts,
//! and an optional file.

use std::error::Error;
use std::path::Path;

use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use rustls::{CertificateError, ClientConfig, RootCertStore};
use webpki::anchor_from_trusted_cert;

use crate::file::pem;
use crate::provider;

/// The client configuration for servers outside the cluster. `ca` is a PEM file with additional roots.
pub fn web_client(ca: Option<&Path>) -> Result<ClientConfig, String> {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(web_roots(ca)?);
    let mut config = ClientConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()
        .map_err(|error| error.to_string())?
        .with_root_certificates(roots)
        .with_no_client_auth();
    config.alpn_protocols = vec![b"http/1.1".to_vec()];
    Ok(config)
}

/// Mozilla's root certificates, which are compiled into the binary.
pub const BUNDLED_ROOTS: &[CertificateDer<'static>] = webpki_root_certs::TLS_SERVER_ROOT_CERTS;

/// All roots that [`web_client`] trusts, for libraries that build their own client.
pub fn web_roots(ca: Option<&Path>) -> Result<Vec<CertificateDer<'static>>, String> {
    let system = rustls_native_certs::load_native_certs();
    if let Some(error) = system.errors.first() {
        tracing::warn!(%error, "some of this machine's trusted certificates cannot be read");
    }
    let mut roots = system.certs;
    // Most machines trust a few roots that are too old to be parsed.
    roots.retain(|root| anchor_from_trusted_cert(root).is_ok());
    roots.extend_from_slice(BUNDLED_ROOTS);
    roots.extend(ca.map(web_authorities).transpose()?.into_iter().flatten());
    Ok(roots)
}

/// Reads the root certificates in a PEM file.
pub fn web_authorities(file: &Path) -> Result<Vec<CertificateDer<'static>>, String> {
    let text = std::fs::read(file).map_err(|error| format!("cannot be read: {error}"))?;
    let unusable = |error: &dyn Error| format!("contains an unusable certificate: {error}");
    let mut found = Vec::new();
    for certificate in CertificateDer::pem_slice_iter(&pem(&text)) {
        let certificate = certificate.map_err(|error| unusable(&error))?;
        anchor_from_trusted_cert(&certificate).map_err(|error| unusable(&error))?;
        found.push(certificate);
    }
    if found.is_empty() {
        return Err(
            "contains no certificate; expected a block that starts with -----BEGIN CERTIFICATE-----. Convert DER \
             files with `openssl x509 -inform der`"
                .to_owned(),
        );
    }
    Ok(found)
}

/// Describes the innermost cause of an error. HTTP clients report only "error sending request", and rustls describes some
/// certificate errors with a page of debug output.
pub fn root_cause(mut error: &(dyn Error + 'static)) -> String {
    use CertificateError::{
        UnknownIssuer, UnsupportedSignatureAlgorithmContext, UnsupportedSignatureAlgorithmForPublicKeyContext,
    };
    loop {
        // The `source` of an I/O error skips the error that it wraps.
        let wrapped = error.downcast_ref::<std::io::Error>().and_then(std::io::Error::get_ref);
        match (wrapped, error.source()) {
            (Some(inner), _) => error = inner,
            (None, Some(inner)) => error = inner,
            (None, None) => break,
        }
    }
    match error.downcast_ref() {
        Some(rustls::Error::InvalidCertificate(
            UnsupportedSignatureAlgorithmContext { .. } | UnsupportedSignatureAlgorithmForPublicKeyContext { .. },
        )) => "the certificate chain uses an unsupported signature algorithm; use RSA or ECDSA (P-256 or P-384) with \
               SHA-256 or SHA-384, or Ed25519"
            .to_owned(),
        Some(rustls::Error::InvalidCertificate(UnknownIssuer)) => {
            "the server's certificate was issued by an untrusted authority (UnknownIssuer); set `ca` to that authority's \
             certificate"
                .to_owned()
        }
        _ => error.to_string(),
    }
}
