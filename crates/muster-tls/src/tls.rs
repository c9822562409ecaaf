//! The TLS state of a running node, which is reloaded when its files change.

use std::io;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use arc_swap::ArcSwap;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, ServerConfig};

use crate::enrolment::SignedCertificate;
use crate::material::{Files, Material};
use crate::name::NodeName;
use crate::{Authority, Certificate, Digest, Error, Subject, TlsOptions, file};

/// The interval at which the certificate and key files are checked for changes.
const RELOAD_INTERVAL: Duration = Duration::from_secs(2);

/// A node's current certificates and TLS configurations. Clones are cheap and share the same state.
#[derive(Clone)]
pub struct Tls(Arc<Inner>);

struct Inner {
    node: u64,
    options: TlsOptions,
    /// The most recent valid contents of the certificate and key files, and the TLS configurations built from them.
    current: ArcSwap<(Files, Material)>,
}

impl std::fmt::Debug for Tls {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let domain = &self.0.current.load().1.domain;
        write!(f, "Tls(node-{}.{domain})", self.0.node)
    }
}

impl Tls {
    /// Loads a node's certificate files. The paths in `options` must already have been resolved with
    /// [`TlsOptions::for_node`].
    pub fn load(options: TlsOptions, node: u64) -> Result<Self, Error> {
        let files = Files::read(&options)?;
        let material = Material::new(&files, &options, node)?;
        Ok(Self(Arc::new(Inner {
            node,
            options,
            current: ArcSwap::from_pointee((files, material)),
        })))
    }

    /// Returns the current configuration for incoming client connections.
    pub fn api(&self) -> Arc<ServerConfig> {
        Arc::clone(&self.0.current.load().1.api)
    }

    /// The current configuration of the metrics port, which offers only HTTP/1.1. It verifies a client certificate but does not
    /// require one.
    pub fn metrics(&self) -> Arc<ServerConfig> {
        Arc::clone(&self.0.current.load().1.metrics)
    }

    /// Returns the current configuration for incoming connections from other nodes.
    pub fn peer(&self) -> Arc<ServerConfig> {
        Arc::clone(&self.0.current.load().1.peer)
    }

    /// Returns the current configuration for connecting to `node`, and the name that its certificate must have.
    pub fn dial(&self, node: u64) -> io::Result<(Arc<ClientConfig>, ServerName<'static>)> {
        let current = self.0.current.load();
        let name = NodeName {
            node,
            domain: current.1.domain.clone(),
        };
        let name = ServerName::try_from(name.to_string()).map_err(io::Error::other)?;
        Ok((Arc::clone(&current.1.dial), name))
    }

    /// Returns the id of the node that a caller's certificate identifies. Fails if the caller is not a node of this
    /// cluster; the error lists the certificate's names.
    pub fn caller(&self, certificate: Option<&CertificateDer<'_>>) -> Result<u64, String> {
        let certificate = certificate.ok_or("the caller did not present a certificate")?;
        let read = Certificate::parse(certificate)?;
        let current = self.0.current.load();
        let domain = &current.1.domain;
        let found = read.nodes().find(|name| name.domain == *domain);
        found.map(|name| name.node).ok_or_else(|| {
            format!(
                "the caller's certificate is for {:?}, which is not a node of this cluster's domain {domain}",
                read.names
            )
        })
    }

    /// Returns the digest of the authority at the root of this node's certificate chain.
    pub fn authority(&self) -> Digest {
        self.0.current.load().1.authority
    }

    /// Returns whether two thirds of the validity period of this node's certificate have elapsed.
    pub fn needs_renewal(&self) -> bool {
        let own = &self.0.current.load().1.own;
        own.until.duration_since(SystemTime::now()).unwrap_or_default() < own.validity_period() / 3
    }

    /// Signs a certificate for another node's public key. Fails unless the authority's key is on this machine.
    pub fn sign(&self, subject: &Subject, days: u32, public_key: &[u8]) -> Result<SignedCertificate, Error> {
        let options = &self.0.options;
        let authority = Authority::open(&options.authority, &options.authority_key)?;
        let trusted = file::pem(&file::read(&options.authority)?);
        Ok(SignedCertificate {
            certificate: authority.enrol(subject, days, public_key)?,
            authority: String::from_utf8(trusted).map_err(|error| Error::file(&options.authority, error))?,
        })
    }

    /// Reloads the certificate and key files whenever they change, and never returns. If the new files are invalid, the
    /// previous configuration remains active.
    pub async fn watch_files(self) {
        let mut last_failure = None;
        loop {
            self.publish_expiry_metrics();
            tokio::time::sleep(RELOAD_INTERVAL).await;
            let tls = self.clone();
            let reloaded = tokio::task::spawn_blocking(move || tls.reload_if_changed());
            let Ok(reloaded) = reloaded.await else { continue };
            match reloaded {
                Ok(false) => last_failure = None,
                Ok(true) => {
                    last_failure = None;
                    tracing::info!(node = self.0.node, "reloaded the changed certificates");
                }
                Err(error) => {
                    // The files are not all replaced at the same moment, so an error may be transient. Report it only
                    // if the next check finds the same error, and only once.
                    let (times, last_error) = last_failure.take().unwrap_or((0, error.clone()));
                    let times = if last_error == error { times + 1 } else { 1 };
                    if times == 2 {
                        metrics::counter!("muster_certificate_refused_total").increment(1);
                        tracing::error!(
                            node = self.0.node, %error,
                            "could not load the changed certificates; continuing with the previous ones"
                        );
                    }
                    last_failure = Some((times, error));
                }
            }
        }
    }

    /// Reloads the certificate and key files if they have changed, and returns whether they had.
    fn reload_if_changed(&self) -> Result<bool, Error> {
        let inner = &self.0;
        let files = Files::read(&inner.options)?;
        if files == inner.current.load().0 {
            return Ok(false);
        }
        let material = Material::new(&files, &inner.options, inner.node)?;
        inner.current.store(Arc::new((files, material)));
        Ok(true)
    }

    fn publish_expiry_metrics(&self) {
        for (certificate, end) in &self.0.current.load().1.expiries {
            let end = end.duration_since(UNIX_EPOCH).unwrap_or_default();
            metrics::gauge!("muster_certificate_expires_seconds", "certificate" => *certificate).set(end.as_secs_f64());
        }
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    /// Creates a directory with an authority and a certificate for each of `nodes`.
    fn tls_dir(nodes: &[u64]) -> (tempfile::TempDir, Authority) {
        let dir = tempfile::tempdir().unwrap();
        let options = options(dir.path(), 1);
        let authority = Authority::create(&options.authority, &options.authority_key, None).unwrap();
        for node in nodes {
            issue(&authority, dir.path(), *node);
        }
        (dir, authority)
    }

    fn options(dir: &Path, node: u64) -> TlsOptions {
        TlsOptions::default().relative_to(dir).for_node(node)
    }

    fn issue(authority: &Authority, dir: &Path, node: u64) {
        let options = options(dir, node);
        let hosts = vec!["127.0.0.1".to_owned()];
        let subject = Subject::Node { node, hosts };
        authority
            .issue(&subject, 30, &options.certificate, &options.key)
            .unwrap();
    }

    #[test]
    fn invalid_file_leaves_previous_certificate_active() {
        let (dir, authority) = tls_dir(&[1]);
        let own = options(dir.path(), 1);
        let tls = Tls::load(own.clone(), 1).unwrap();
        let before = tls.api();
        assert_eq!(tls.reload_if_changed(), Ok(false));
        std::fs::write(&own.certificate, "half a").unwrap();
        let error = tls.reload_if_changed().unwrap_err().to_string();
        assert!(
            error.contains("node-1.pem") && error.contains("contains no certificate"),
            "{error}"
        );
        assert!(Arc::ptr_eq(&before, &tls.api()));
        issue(&authority, dir.path(), 1);
        assert_eq!(tls.reload_if_changed(), Ok(true));
        assert!(!Arc::ptr_eq(&before, &tls.api()));
    }

    #[test]
    fn world_readable_keys_are_rejected() {
        use std::os::unix::fs::PermissionsExt;
        let (dir, _) = tls_dir(&[1]);
        let own = options(dir.path(), 1);
        for (mode, rejected) in [(0o644, true), (0o640, false)] {
            for key in [&own.key, &own.authority_key] {
                std::fs::set_permissions(key, std::fs::Permissions::from_mode(mode)).unwrap();
            }
            let errors = [
                Tls::load(own.clone(), 1).err(),
                Authority::open(&own.authority, &own.authority_key).err(),
            ];
            let suggests_chmod = errors.map(|error| error.map(|error| error.to_string().contains("chmod o-rwx")));
            assert_eq!(suggests_chmod, [rejected.then_some(true); 2], "{mode:o}");
        }
    }

    #[test]
    fn load_rejects_certificates_that_peers_would_not_trust() {
        let (dir, _) = tls_dir(&[1, 2]);
        let rejected = |options: TlsOptions, node, words: &str| {
            let error = Tls::load(options, node).unwrap_err().to_string();
            assert!(error.contains(words), "{words:?}: {error}");
        };
        let own = options(dir.path(), 1);
        rejected(own.clone(), 2, "is not the certificate of node 2");
        let other = options(dir.path(), 2);
        rejected(
            TlsOptions {
                key: other.key,
                ..own.clone()
            },
            1,
            "cannot be used with its key",
        );
        let (other_cluster, _) = tls_dir(&[1]);
        let authority = options(other_cluster.path(), 1).authority;
        rejected(
            TlsOptions {
                authority,
                ..own.clone()
            },
            1,
            "was not signed by",
        );
        rejected(
            TlsOptions {
                certificate: dir.path().join("none"),
                ..own
            },
            1,
            "cannot be read",
        );
    }

    #[test]
    fn authority_can_be_rotated_without_interruption() {
        let (dir, old) = tls_dir(&[1]);
        let own = options(dir.path(), 1);
        let tls = Tls::load(own.clone(), 1).unwrap();
        let before = tls.authority();
        let (certificate, key) = (dir.path().join("new.pem"), dir.path().join("new.key"));
        let new = Authority::create(&certificate, &key, Some(old.domain())).unwrap();
        let both = [own.authority.as_path(), &certificate].map(|path| std::fs::read_to_string(path).unwrap());
        std::fs::write(&own.authority, both.concat()).unwrap();
        assert_eq!((tls.reload_if_changed(), tls.authority()), (Ok(true), before));
        issue(&new, dir.path(), 1);
        assert_eq!(tls.reload_if_changed(), Ok(true));
        assert_ne!(tls.authority(), before);
        std::fs::copy(&certificate, &own.authority).unwrap();
        assert_eq!(tls.reload_if_changed(), Ok(true));
    }

    #[test]
    fn caller_must_be_node_of_this_cluster() {
        let (dir, authority) = tls_dir(&[1, 2]);
        let tls = Tls::load(options(dir.path(), 1), 1).unwrap();
        let first = |path: &Path| file::certificates(path).unwrap().remove(0);
        assert_eq!(tls.caller(Some(&first(&options(dir.path(), 2).certificate))), Ok(2));
        let client = dir.path().join("client.pem");
        authority
            .issue(
                &Subject::Client("billing".into()),
                30,
                &client,
                &dir.path().join("client.key"),
            )
            .unwrap();
        let rejected = tls.caller(Some(&first(&client))).unwrap_err();
        assert!(
            rejected.contains("not a node of") && rejected.contains("muster.internal"),
            "{rejected}"
        );
        assert!(tls.caller(None).unwrap_err().contains("did not present a certificate"));
        let (other, _) = tls_dir(&[2]);
        assert!(tls.caller(Some(&first(&options(other.path(), 2).certificate))).is_err());
    }

    #[test]
    fn member_signs_certificate_for_new_node() {
        let (dir, _) = tls_dir(&[1]);
        let tls = Tls::load(options(dir.path(), 1), 1).unwrap();
        let enrolment = crate::Enrolment::begin().unwrap();
        let hosts = vec!["10.0.0.4".to_owned()];
        let subject = Subject::Node { node: 4, hosts };
        let signed = tls.sign(&subject, 90, enrolment.public_key()).unwrap();
        assert!(tls.sign(&subject, 90, b"no key").is_err());
        let machine = tempfile::tempdir().unwrap();
        let new = options(machine.path(), 4);
        enrolment.finish(&signed, &new).unwrap();
        let new = Tls::load(new, 4).unwrap();
        assert_eq!((new.authority(), new.needs_renewal()), (tls.authority(), false));
        let error = new.sign(&subject, 90, enrolment.public_key()).unwrap_err().to_string();
        assert!(error.contains("ca.key: cannot be read"), "{error}");
    }

    #[test]
    fn signing_accepts_an_authority_file_in_utf16() {
        let (dir, _) = tls_dir(&[1]);
        let options = options(dir.path(), 1);
        let pem = std::fs::read_to_string(&options.authority).unwrap();
        let utf16: Vec<u8> = format!("\u{feff}{pem}")
            .encode_utf16()
            .flat_map(u16::to_le_bytes)
            .collect();
        std::fs::write(&options.authority, utf16).unwrap();
        let tls = Tls::load(options, 1).unwrap();
        let enrolment = crate::Enrolment::begin().unwrap();
        let hosts = vec!["10.0.0.4".to_owned()];
        let signed = tls.sign(&Subject::Node { node: 4, hosts }, 90, enrolment.public_key());
        assert_eq!(signed.unwrap().authority, pem);
    }
}
