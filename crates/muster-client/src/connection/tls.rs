//! TLS connections. Certificate files are read for each connection, so renewals take effect immediately.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::{AlertDescription, CertificateError, ClientConfig, RootCertStore};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tonic::transport::Uri;

use crate::secret_file;

/// The environment variable that holds the path of the default CA file.
const CA_VARIABLE: &str = "MUSTER_CA";

/// The client's TLS settings: the CAs that it trusts and the certificate that it presents.
#[derive(Clone, Debug, Default)]
pub(crate) struct Tls {
    /// Path of a file of CA certificates to trust in addition to the system's root certificates.
    pub ca: Option<PathBuf>,
    /// Root certificates that are trusted in addition to those of the system and of `ca`.
    pub extra_roots: &'static [CertificateDer<'static>],
    /// Paths of the client's certificate and private key.
    pub certificate: Option<(PathBuf, PathBuf)>,
}

impl Tls {
    /// Uses the CA file from `MUSTER_CA` if none was configured.
    pub(crate) fn or_environment(mut self) -> Self {
        let named = || std::env::var_os(CA_VARIABLE).filter(|name| !name.is_empty());
        self.ca = self.ca.or_else(|| named().map(PathBuf::from));
        self
    }

    /// Returns true if the client presents a certificate.
    pub(crate) fn has_certificate(&self) -> bool {
        self.certificate.is_some()
    }

    /// Checks for configuration errors that would make every connection fail.
    pub(crate) fn check(&self) -> Result<(), String> {
        self.config().map(drop)
    }

    /// Performs the TLS handshake over `stream`, verifying the server against the host in `to`.
    pub(crate) async fn connect<S>(&self, to: &Uri, stream: S) -> io::Result<TlsStream<S>>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let tls = self.clone();
        let config = tokio::task::spawn_blocking(move || tls.config()).await;
        let config = config.map_err(io::Error::other)?.map_err(io::Error::other)?;
        let host = to.host().unwrap_or_default().trim_matches(['[', ']']);
        let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
        let connecting = TlsConnector::from(Arc::new(config)).connect(name, stream);
        connecting
            .await
            .map_err(|error| io::Error::new(error.kind(), reason(&error, host).unwrap_or_else(|| error.to_string())))
    }

    fn config(&self) -> Result<ClientConfig, String> {
        let mut roots = RootCertStore::empty();
        // Failures to load system roots are ignored, because a custom CA may be sufficient. A missing root is reported
        // on the first connection.
        let (_taken, _unusable) = roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
        roots.add_parsable_certificates(self.extra_roots.iter().cloned());
        if let Some(path) = &self.ca {
            for certificate in certificates(path)? {
                roots
                    .add(certificate)
                    .map_err(|error| format!("{}: {error}", path.display()))?;
            }
        }
        #[expect(deprecated, reason = "Muster uses ring: docs/internals/adr/041")]
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let builder = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .map_err(|error| error.to_string())?
            .with_root_certificates(roots);
        let mut config = match &self.certificate {
            None => builder.with_no_client_auth(),
            Some((certificate, key)) => {
                let secret = PrivateKeyDer::from_pem_slice(&secret_file::read(key)?)
                    .map_err(|_| format!("{} contains no private key in PEM format", key.display()))?;
                builder
                    .with_client_auth_cert(certificates(certificate)?, secret)
                    .map_err(|error| format!("{} and {}: {error}", certificate.display(), key.display()))?
            }
        };
        config.alpn_protocols = vec![b"h2".to_vec()];
        Ok(config)
    }
}

fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, String> {
    let bytes = std::fs::read(path).map_err(|error| format!("{}: {error}", path.display()))?;
    let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(&secret_file::utf8(&bytes)).collect();
    match found {
        Ok(found) if !found.is_empty() => Ok(found),
        _ => Err(format!("{} contains no certificates in PEM format", path.display())),
    }
}

/// Describes why the TLS handshake with `host` failed. Returns `None` if `error` is not a TLS error.
pub(crate) fn reason(error: &io::Error, host: &str) -> Option<String> {
    let error = error.get_ref()?.downcast_ref::<rustls::Error>()?;
    Some(match error {
        rustls::Error::InvalidCertificate(problem) => format!("its certificate {}", describe_certificate_error(problem, host)),
        rustls::Error::InvalidMessage(_) => "this port does not use TLS: use http://".to_owned(),
        rustls::Error::AlertReceived(AlertDescription::CertificateRequired) => {
            "it requires a client certificate: use ClientBuilder::client_certificate or `muster context set --certificate`".to_owned()
        }
        rustls::Error::AlertReceived(alert) => format!("it closed the connection with the TLS alert {alert:?}"),
        other => format!("TLS: {other}"),
    })
}

fn describe_certificate_error(problem: &CertificateError, host: &str) -> String {
    let at = |time: &UnixTime| {
        let seconds = i64::try_from(time.as_secs()).unwrap_or(i64::MAX);
        prost_types::Timestamp { seconds, nanos: 0 }.to_string()
    };
    match problem {
        CertificateError::NotValidForName => format!("is not valid for {host}"),
        CertificateError::NotValidForNameContext { presented, .. } => {
            // rustls formats names as `DnsName("localhost")`.
            let name = |name: &String| {
                name.split(['"', '(', ')'])
                    .rfind(|part| !part.is_empty())
                    .unwrap_or(name)
                    .to_owned()
            };
            let names: Vec<_> = presented.iter().map(name).collect();
            format!("is valid for {}, but not for {host}", names.join(", "))
        }
        // `BadSignature` occurs if the issuer is a different CA with the same name as a trusted CA.
        CertificateError::UnknownIssuer | CertificateError::BadSignature => {
            format!("was issued by an authority that is not trusted here: set {CA_VARIABLE} to the CA certificate file")
        }
        CertificateError::Expired => "has expired".to_owned(),
        CertificateError::ExpiredContext { not_after, .. } => format!("expired at {}", at(not_after)),
        CertificateError::NotValidYet => "is not valid yet: check this machine's clock".to_owned(),
        CertificateError::NotValidYetContext { not_before, .. } => {
            format!("is not valid until {}: check this machine's clock", at(not_before))
        }
        CertificateError::UnsupportedSignatureAlgorithmContext { .. }
        | CertificateError::UnsupportedSignatureAlgorithmForPublicKeyContext { .. } => {
            "uses an unsupported signature algorithm; use RSA or ECDSA (P-256 or P-384) with SHA-256 or SHA-384, or Ed25519"
                .to_owned()
        }
        other => format!("is rejected: {other}"),
    }
}
