//! Loads a node's certificate files and builds the TLS configuration from them.

use std::path::Path;
use std::sync::Arc;
use std::time::SystemTime;

use rustls::client::danger::ServerCertVerifier;
use rustls::client::{Resumption, WebPkiServerVerifier};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
use rustls::version::TLS13;
use rustls::{CertificateError, ClientConfig, RootCertStore, ServerConfig};

use crate::chain::{VerifiedChain, first_expiry};
use crate::name::NodeName;
use crate::{Certificate, Digest, Error, TlsOptions, file, provider};

/// The raw contents of a node's certificate and key files.
#[derive(PartialEq, Eq)]
pub(crate) struct Files {
    authority: Vec<u8>,
    node: Pair,
    api: Option<Pair>,
}

/// The raw contents of a certificate file and its key file.
#[derive(PartialEq, Eq)]
struct Pair {
    certificate: Vec<u8>,
    key: Vec<u8>,
}

impl Files {
    pub(crate) fn read(options: &TlsOptions) -> Result<Self, Error> {
        let pair = |certificate: &Path, key: &Path| -> Result<Pair, Error> {
            Ok(Pair {
                // The key is written first, so reading the certificate first never pairs a new certificate with the old
                // key.
                certificate: file::read(certificate)?,
                key: file::read_key(key)?.into_bytes(),
            })
        };
        let api = options.api_certificate.as_ref().zip(options.api_key.as_ref());
        Ok(Self {
            authority: file::read(&options.authority)?,
            node: pair(&options.certificate, &options.key)?,
            api: api.map(|(certificate, key)| pair(certificate, key)).transpose()?,
        })
    }
}

/// A node's parsed certificates and the TLS configurations built from them. They are active until the certificate files
/// change.
pub(crate) struct Material {
    pub(crate) domain: String,
    /// The certificate of this node.
    pub(crate) own: Certificate,
    /// The digest of the authority at the root of this node's certificate chain.
    pub(crate) authority: Digest,
    /// The expiry times of the node, authority and API certificates, by metric label. A chain expires as soon as its
    /// leaf or an intermediate certificate does.
    pub(crate) expiries: Vec<(&'static str, SystemTime)>,
    /// The configuration for incoming connections from other nodes. It also accepts clients without a certificate,
    /// because a new node connects to request one.
    pub(crate) peer: Arc<ServerConfig>,
    /// The configuration for outgoing connections to other nodes.
    pub(crate) dial: Arc<ClientConfig>,
    /// The configuration for incoming client connections.
    pub(crate) api: Arc<ServerConfig>,
    /// The configuration of the metrics port, which serves scrapers and probes.
    pub(crate) metrics: Arc<ServerConfig>,
}

type Chain = Vec<CertificateDer<'static>>;

impl Material {
    /// Builds the TLS configurations. Fails on any problem that would prevent other nodes from trusting this node.
    pub(crate) fn new(files: &Files, options: &TlsOptions, node: u64) -> Result<Self, Error> {
        let authorities = file::parse_certificates(&options.authority, &files.authority)?;
        let mut roots = RootCertStore::empty();
        for authority in &authorities {
            let added = roots.add(authority.clone());
            added.map_err(|error| Error::file(&options.authority, explain_verification_error(&error)))?;
        }
        let roots = Arc::new(roots);
        let (chain, key) = pair(&files.node, &options.certificate, &options.key)?;
        let own = read(&chain, &options.certificate)?;
        let name = own.nodes().find(|name| name.node == node).ok_or_else(|| {
            let reason = format!(
                "is not the certificate of node {node}: its names are {:?}, but one must be node-{node}.DOMAIN, with \
                 the same domain for all nodes in the cluster",
                own.names
            );
            Error::file(&options.certificate, reason)
        })?;
        verify_node_certificate(&chain, &name, &roots, options)?;
        let verified = VerifiedChain::build(&chain, &authorities).ok_or_else(|| {
            Error::file(
                &options.certificate,
                "has no valid path to a certificate in `authority`",
            )
        })?;
        // Present the root as well, because a joining node only knows its digest.
        let mut presented = chain.clone();
        presented.push(verified.root_der.clone());

        let mut expiries = vec![("node", verified.until), ("authority", verified.root.until)];
        let (api_chain, api_key) = match (&files.api, &options.api_certificate, &options.api_key) {
            (Some(files), Some(certificate), Some(key)) => {
                let (chain, key) = pair(files, certificate, key)?;
                let leaf = read(&chain, certificate)?;
                expiries.push(("api", api_expiry(&chain, &authorities).unwrap_or(leaf.until)));
                (chain, key)
            }
            _ => (chain.clone(), key.clone_key()),
        };
        Ok(Self {
            domain: name.domain,
            own,
            authority: verified.root.digest,
            expiries,
            peer: Arc::new(peer(presented, key.clone_key(), &roots, options)?),
            dial: Arc::new(dial(chain, key, &roots, options)?),
            api: Arc::new(public_server_config(
                Listener::Api,
                api_chain.clone(),
                api_key.clone_key(),
                &roots,
                options,
            )?),
            metrics: Arc::new(public_server_config(
                Listener::Metrics,
                api_chain,
                api_key,
                &roots,
                options,
            )?),
        })
    }
}

/// Returns when the certificate chain presented to API clients expires. Clients may trust a root that this node does
/// not know. In that case every certificate in the file is assumed to be needed.
fn api_expiry(chain: &Chain, authorities: &[CertificateDer<'static>]) -> Option<SystemTime> {
    let roots = [authorities, webpki_root_certs::TLS_SERVER_ROOT_CERTS].concat();
    VerifiedChain::build(chain, &roots).map_or_else(|| first_expiry(chain), |verified| Some(verified.until))
}

fn pair(files: &Pair, certificate: &Path, key: &Path) -> Result<(Chain, PrivateKeyDer<'static>), Error> {
    let chain = file::parse_certificates(certificate, &files.certificate)?;
    Ok((chain, file::parse_key(key, &files.key)?))
}

fn read(chain: &Chain, path: &Path) -> Result<Certificate, Error> {
    let first = chain.first().ok_or_else(|| Error::file(path, "is empty"))?;
    Certificate::parse(first).map_err(|reason| Error::file(path, reason))
}

/// Verifies this node's certificate as other nodes will, both as a server and as a client certificate.
fn verify_node_certificate(
    chain: &Chain,
    name: &NodeName,
    roots: &Arc<RootCertStore>,
    options: &TlsOptions,
) -> Result<(), Error> {
    let failed = |error: &dyn std::fmt::Display| Error::file(&options.certificate, error);
    let Some((own, others)) = chain.split_first() else {
        return Err(failed(&"is empty"));
    };
    let name = ServerName::try_from(name.to_string()).map_err(|error| failed(&error))?;
    let server = WebPkiServerVerifier::builder_with_provider(Arc::clone(roots), provider()).build();
    let server = server.map_err(|error| failed(&error))?;
    let client = verifier(roots, options, false)?;
    let now = UnixTime::now();
    let as_server = server.verify_server_cert(own, others, &name, &[], now).map(drop);
    let as_client = client.verify_client_cert(own, others, now).map(drop);
    as_server
        .and(as_client)
        .map_err(|error| failed(&explain_verification_error(&error)))
}

fn verifier(
    roots: &Arc<RootCertStore>,
    options: &TlsOptions,
    allow_unauthenticated: bool,
) -> Result<Arc<dyn ClientCertVerifier>, Error> {
    let verifier = WebPkiClientVerifier::builder_with_provider(Arc::clone(roots), provider());
    let verifier = if allow_unauthenticated {
        verifier.allow_unauthenticated()
    } else {
        verifier
    };
    verifier.build().map_err(|error| Error::file(&options.authority, error))
}

/// Explains a verification error in terms of the configured files.
fn explain_verification_error(error: &rustls::Error) -> String {
    use CertificateError::{
        Expired, ExpiredContext, InvalidPurpose, InvalidPurposeContext, NotValidYet, NotValidYetContext, UnknownIssuer,
    };
    let rustls::Error::InvalidCertificate(reason) = error else {
        return error.to_string();
    };
    match reason {
        UnknownIssuer => "was not signed by any certificate authority in `authority`".to_owned(),
        Expired | ExpiredContext { .. } => {
            "has expired, or one of its intermediate certificates has; see `muster tls show`".to_owned()
        }
        NotValidYet | NotValidYetContext { .. } => {
            "is not valid yet; see `muster tls show`, and check this machine's clock".to_owned()
        }
        InvalidPurpose | InvalidPurposeContext { .. } => {
            "must have both extended key usages, serverAuth and clientAuth".to_owned()
        }
        _ => format!("cannot be used: {}", crate::root_cause(error)),
    }
}

fn key_mismatch_error(certificate: &Path) -> impl Fn(rustls::Error) -> Error + '_ {
    move |error| Error::file(certificate, format!("cannot be used with its key: {error}"))
}

fn peer(
    chain: Chain,
    key: PrivateKeyDer<'static>,
    roots: &Arc<RootCertStore>,
    options: &TlsOptions,
) -> Result<ServerConfig, Error> {
    let mut config = ServerConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&TLS13])
        .map_err(Error::make)?
        .with_client_cert_verifier(verifier(roots, options, true)?)
        .with_single_cert(chain, key)
        .map_err(key_mismatch_error(&options.certificate))?;
    // Disable resumption: a resumed session would rely on the certificates of its original handshake, which may have
    // been replaced.
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    config.alpn_protocols = vec![b"h2".to_vec()];
    Ok(config)
}

fn dial(
    chain: Chain,
    key: PrivateKeyDer<'static>,
    roots: &Arc<RootCertStore>,
    options: &TlsOptions,
) -> Result<ClientConfig, Error> {
    let mut config = ClientConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&TLS13])
        .map_err(Error::make)?
        .with_root_certificates(Arc::clone(roots))
        .with_client_auth_cert(chain, key)
        .map_err(key_mismatch_error(&options.certificate))?;
    config.resumption = Resumption::disabled();
    config.alpn_protocols = vec![b"h2".to_vec()];
    Ok(config)
}

/// The listeners that present the client-facing certificate: the API port and the metrics port.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Listener {
    Api,
    Metrics,
}

fn public_server_config(
    listener: Listener,
    chain: Chain,
    key: PrivateKeyDer<'static>,
    roots: &Arc<RootCertStore>,
    options: &TlsOptions,
) -> Result<ServerConfig, Error> {
    let config = ServerConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()
        .map_err(Error::make)?;
    let config = if options.client_certificates {
        // Probes have no certificate, so the metrics port requires one for each scrape instead of in the handshake.
        config.with_client_cert_verifier(verifier(roots, options, listener == Listener::Metrics)?)
    } else {
        config.with_no_client_auth()
    };
    let certificate = options.api_certificate.as_ref().unwrap_or(&options.certificate);
    let mut config = config
        .with_single_cert(chain, key)
        .map_err(key_mismatch_error(certificate))?;
    config.alpn_protocols = match listener {
        Listener::Api => vec![b"h2".to_vec(), b"http/1.1".to_vec()],
        Listener::Metrics => vec![b"http/1.1".to_vec()],
    };
    Ok(config)
}

#[cfg(test)]
mod tests {
    use muster_text::file::Readers;
    use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair};
    use time::{Duration, OffsetDateTime};

    use super::*;

    struct Issued {
        certificate: rcgen::Certificate,
        issuer: Issuer<'static, KeyPair>,
        until: SystemTime,
    }

    /// Issues a node certificate if `name` is a node's name, and a CA certificate otherwise.
    fn issue(name: &str, days: i64, parent: Option<&Issued>) -> Issued {
        let mut params = CertificateParams::default();
        if NodeName::parse(name).is_some() {
            params = CertificateParams::new([name.to_owned()]).unwrap();
        } else {
            params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        }
        params.distinguished_name.push(DnType::CommonName, name);
        params.not_after = (OffsetDateTime::now_utc() + Duration::days(days))
            .replace_nanosecond(0)
            .unwrap();
        let key = KeyPair::generate().unwrap();
        let certificate = parent.map_or_else(|| params.self_signed(&key), |by| params.signed_by(&key, &by.issuer));
        Issued {
            certificate: certificate.unwrap(),
            until: params.not_after.into(),
            issuer: Issuer::new(params, key),
        }
    }

    fn load(chain: &[&Issued], roots: &[&Issued]) -> Result<Material, Error> {
        let dir = tempfile::tempdir().unwrap();
        let mut options = TlsOptions::default().relative_to(dir.path()).for_node(1);
        (options.api_certificate, options.api_key) = (Some(options.certificate.clone()), Some(options.key.clone()));
        let pem = |all: &[&Issued]| all.iter().map(|one| one.certificate.pem()).collect::<String>();
        file::write(&options.authority, &pem(roots), Readers::All)?;
        file::write(&options.certificate, &pem(chain), Readers::All)?;
        file::write(&options.key, &chain[0].issuer.key().serialize_pem(), Readers::Owner)?;
        Material::new(&Files::read(&options)?, &options, 1)
    }

    #[test]
    fn expiry_and_root_come_from_the_verified_path() {
        let (namesake, root) = (issue("Root", 5, None), issue("Root", 900, None));
        let intermediate = issue("Intermediate", 10, Some(&root));
        let leaf = issue("node-1.jobs.example", 100, Some(&intermediate));
        let unused = issue("Unrelated", 1, None);
        for chain in [
            &[&leaf, &intermediate][..],
            &[&leaf, &intermediate, &unused],
            &[&leaf, &root, &intermediate],
        ] {
            let material = load(chain, &[&namesake, &root]).unwrap();
            let expected = [
                ("node", intermediate.until),
                ("authority", root.until),
                ("api", intermediate.until),
            ];
            assert_eq!(material.expiries, expected);
            assert_eq!(material.authority, crate::digest(root.certificate.der()));
        }
    }

    #[test]
    fn unsupported_signature_algorithm_error_is_readable() {
        let error = rustls::Error::from(CertificateError::UnsupportedSignatureAlgorithmContext {
            signature_algorithm_id: vec![6, 9, 42, 134, 72, 134, 247, 13, 1, 1, 5],
            supported_algorithms: vec![rustls::pki_types::alg_id::ED25519],
        });
        let text = explain_verification_error(&error);
        assert!(
            text.contains("unsupported signature algorithm") && !text.contains('['),
            "{text}"
        );
        assert!(text.ends_with(&crate::root_cause(&std::io::Error::other(std::io::Error::other(error)))));
    }
}
