//! The cluster's certificate authority, which issues node and client certificates.

use std::net::IpAddr;
use std::path::Path;

use muster_text::file::Readers;
use rcgen::string::Ia5String;
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, KeyUsagePurpose,
    PublicKeyData, SanType,
};
use time::{Duration, OffsetDateTime};

use crate::file;
use crate::name::NodeName;
use crate::{Certificate, Error};

/// The domain under which a new cluster's domain is generated, for the names in node certificates. The `.internal`
/// top-level domain is reserved for private use.
const PARENT_DOMAIN: &str = "muster.internal";
/// The validity period of the certificate authority's own certificate, in days.
const AUTHORITY_DAYS: i64 = 3_650;
/// How far certificates are backdated, to allow for clock skew between machines.
const CLOCK_SKEW: Duration = Duration::hours(1);

/// The subject for which a certificate is issued.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Subject {
    /// A node of the cluster.
    Node {
        /// The node's id.
        node: u64,
        /// The DNS names and IP addresses at which the node is reachable.
        hosts: Vec<String>,
    },
    /// A client with the given name.
    Client(String),
}

/// A certificate authority, including its private key.
pub struct Authority {
    issuer: Issuer<'static, KeyPair>,
    /// The cluster's domain, which ends each node's certificate name `node-ID.DOMAIN`.
    domain: String,
    until: OffsetDateTime,
}

impl Authority {
    /// Creates an authority and writes its certificate and key. Fails if either file exists, because replacing an
    /// authority would invalidate every certificate that it has issued.
    ///
    /// To add a new authority to an existing cluster, pass the cluster's `domain`. With `None`, a unique domain is
    /// generated.
    pub fn create(certificate: &Path, key: &Path, domain: Option<&str>) -> Result<Self, Error> {
        for file in [certificate, key] {
            if file.exists() {
                let reason = "already exists; a certificate authority is created only once. For another cluster, \
                     choose a different directory";
                return Err(Error::file(file, reason));
            }
        }
        let pair = crate::new_key()?;
        let label = label(&pair);
        let domain = domain.map_or_else(|| format!("{label}.{PARENT_DOMAIN}"), str::to_ascii_lowercase);
        if !is_dns_name(&domain) || NodeName::parse(&domain).is_some() {
            return Err(Error::Value {
                field: "domain",
                value: domain,
                allowed: "but must be a name such as jobs.example.com".to_owned(),
            });
        }
        let mut params = authority_params(&pair);
        params.subject_alt_names = vec![dns(&domain)?];
        let created = params.self_signed(&pair).map_err(Error::make)?;
        file::write(key, &pair.serialize_pem(), Readers::Owner)?;
        file::write(certificate, &created.pem(), Readers::All)?;
        Self::open(certificate, key)
    }

    /// Loads an authority that was created by [`Authority::create`]. The certificate file may also contain other
    /// certificates.
    pub fn open(certificate: &Path, key: &Path) -> Result<Self, Error> {
        let text = file::read_key(key)?;
        let pair = KeyPair::from_pem(&text).map_err(|error| Error::file(key, error))?;
        let public = pair.subject_public_key_info();
        for der in file::certificates(certificate)? {
            let read = Certificate::parse(&der).map_err(|reason| Error::file(certificate, reason))?;
            let is_own = read.is_authority && read.key == public && read.subject == name(&pair);
            if let Some(domain) = read.names.first().filter(|_| is_own) {
                return Ok(Self {
                    domain: domain.clone(),
                    until: read.until.into(),
                    issuer: Issuer::new(authority_params(&pair), pair),
                });
            }
        }
        let reason = format!(
            "contains no certificate authority created by `muster tls init` that matches {}; to use another \
             authority, sign certificates with its own tools",
            key.display()
        );
        Err(Error::file(certificate, reason))
    }

    /// Returns the cluster's domain, which ends each node's certificate name `node-ID.DOMAIN`.
    pub fn domain(&self) -> &str {
        &self.domain
    }

    /// Generates a key and a certificate for it, and writes both files. The key is written first, so that a process
    /// that reloads when the certificate changes finds the matching key.
    pub fn issue(&self, subject: &Subject, days: u32, certificate: &Path, key: &Path) -> Result<Certificate, Error> {
        let pair = crate::new_key()?;
        let created = self.sign(subject, days, &pair)?;
        file::write(key, &pair.serialize_pem(), Readers::Owner)?;
        file::write(certificate, &created.pem(), Readers::All)?;
        Certificate::parse(created.der()).map_err(Error::Make)
    }

    /// Signs a certificate for a public key, without writing any files.
    pub(crate) fn sign(
        &self,
        subject: &Subject,
        days: u32,
        key: &impl PublicKeyData,
    ) -> Result<rcgen::Certificate, Error> {
        let (name, purposes, hosts) = match subject {
            Subject::Node { node, hosts } => {
                let name = NodeName {
                    node: *node,
                    domain: self.domain.clone(),
                };
                let purposes = vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
                (name.to_string(), purposes, hosts.as_slice())
            }
            Subject::Client(name) => (name.clone(), vec![ExtendedKeyUsagePurpose::ClientAuth], &[][..]),
        };
        let mut params = params(&name, i64::from(days));
        params.not_after = params.not_after.min(self.until);
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = purposes;
        params.use_authority_key_identifier_extension = true;
        if let Subject::Node { .. } = subject {
            params.subject_alt_names.push(dns(&name)?);
        }
        for host in hosts {
            params.subject_alt_names.push(self.host(host)?);
        }
        params.signed_by(key, &self.issuer).map_err(Error::make)
    }

    fn host(&self, host: &str) -> Result<SanType, Error> {
        if let Ok(address) = host.parse::<IpAddr>() {
            return Ok(SanType::IpAddress(address));
        }
        // Reject node names as hosts, so that one certificate cannot identify two nodes.
        let is_node = NodeName::parse(host).is_some_and(|name| name.domain == self.domain);
        if is_node || !is_dns_name(host.strip_prefix("*.").unwrap_or(host)) {
            return Err(Error::Value {
                field: "host",
                value: host.to_owned(),
                allowed: "but must be a name such as jobs.example.com or an address such as 10.0.0.1, without a port"
                    .to_owned(),
            });
        }
        dns(host)
    }
}

/// Derives the label for a certificate authority's name and generated domain from a hash of its public key. The key is
/// random, so the label is effectively unique.
fn label(pair: &KeyPair) -> String {
    let own = crate::digest(pair.public_key_raw());
    let number = own
        .iter()
        .take(6)
        .fold(0, |number, byte| number << 8 | u64::from(*byte));
    format!("{number:012x}")
}

fn name(pair: &KeyPair) -> String {
    format!("Muster {}", label(pair))
}

/// Returns the parameters of an authority's certificate, except for its domain. They are derived from its key.
fn authority_params(pair: &KeyPair) -> CertificateParams {
    let mut params = params(&name(pair), AUTHORITY_DAYS);
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    params
}

fn is_dns_name(name: &str) -> bool {
    let is_allowed = |letter: char| letter.is_ascii_alphanumeric() || letter == '-';
    name.split('.')
        .all(|part| (1..=63).contains(&part.len()) && part.chars().all(is_allowed))
}

fn dns(name: &str) -> Result<SanType, Error> {
    let name: Ia5String = name.try_into().map_err(Error::make)?;
    Ok(SanType::DnsName(name))
}

fn params(name: &str, days: i64) -> CertificateParams {
    let now = OffsetDateTime::now_utc();
    let mut params = CertificateParams::default();
    params.distinguished_name = rcgen::DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, name);
    params.not_before = now - CLOCK_SKEW;
    params.not_after = now + Duration::days(days);
    params
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn certificates_identify_subject_and_keys_are_private() {
        let dir = tempfile::tempdir().unwrap();
        let path = |name: &str| dir.path().join(name);
        let created = Authority::create(&path("tls/ca.pem"), &path("tls/ca.key"), None).unwrap();
        let again = Authority::create(&path("tls/ca.pem"), &path("tls/ca.key"), None)
            .err()
            .unwrap();
        assert!(again.to_string().contains("already exists"), "{again}");
        let authority = Authority::open(&path("tls/ca.pem"), &path("tls/ca.key")).unwrap();
        assert_eq!(authority.domain(), created.domain());

        let node = |hosts: &[&str]| Subject::Node {
            node: 2,
            hosts: hosts.iter().map(|host| (*host).to_owned()).collect(),
        };
        let issue = |subject: &Subject| authority.issue(subject, 30, &path("a.pem"), &path("a.key"));
        let certificate = issue(&node(&["10.0.0.2", "jobs.example"])).unwrap();
        let own = format!("node-2.{}", authority.domain());
        assert_eq!(certificate.names, [own.as_str(), "jobs.example"]);
        assert_eq!(certificate.addresses, ["10.0.0.2".parse::<IpAddr>().unwrap()]);
        assert_eq!(certificate.nodes().map(|name| name.node).collect::<Vec<_>>(), [2]);
        assert_eq!(Certificate::read(&path("a.pem")).unwrap(), [certificate]);
        for key in ["tls/ca.key", "a.key"] {
            let mode = std::fs::metadata(path(key)).unwrap().permissions().mode();
            assert_eq!(mode & 0o777, 0o600, "{key}");
        }

        let client = issue(&Subject::Client("billing".into())).unwrap();
        assert!(
            client.subject.contains("billing") && client.names.is_empty(),
            "{client:?}"
        );
        for host in ["10.0.0.2:7001", "https://a", "", &own] {
            let error = issue(&node(&[host])).unwrap_err().to_string();
            assert!(error.contains("host is") && error.contains("10.0.0.1"), "{error}");
        }
        let domain_error = Authority::create(&path("b.pem"), &path("b.key"), Some("jobs/example"))
            .err()
            .unwrap();
        assert!(domain_error.to_string().contains("domain is"), "{domain_error}");
        let other = Authority::open(&path("a.pem"), &path("a.key")).err().unwrap();
        assert!(
            other.to_string().contains("contains no certificate authority"),
            "{other}"
        );
    }
}
