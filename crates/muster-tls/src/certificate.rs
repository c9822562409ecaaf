//! The fields of an X.509 certificate. Verifying the certificate is left to rustls.

use std::net::IpAddr;
use std::path::Path;
use std::time::{Duration, SystemTime};

use rustls::pki_types::CertificateDer;
use x509_parser::asn1_rs::Tag;
use x509_parser::prelude::{AttributeTypeAndValue, FromDer, GeneralName, X509Certificate, X509Error, X509Name};

use crate::name::NodeName;
use crate::{Digest, Error, digest, file};

/// A parsed certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Certificate {
    /// The subject's most specific common name, or an empty string if it has none.
    pub subject: String,
    /// The issuer's most specific common name.
    pub issuer: String,
    /// DNS names among the subject alternative names.
    pub names: Vec<String>,
    /// IP addresses among the subject alternative names.
    pub addresses: Vec<IpAddr>,
    /// URIs among the subject alternative names, such as a SPIFFE ID.
    pub uris: Vec<String>,
    /// Start of the validity period.
    pub from: SystemTime,
    /// End of the validity period.
    pub until: SystemTime,
    /// Whether the certificate may sign other certificates.
    pub is_authority: bool,
    /// SHA-256 of the DER encoding.
    pub digest: Digest,
    /// The subject public key info, in DER.
    pub(crate) key: Vec<u8>,
}

impl Certificate {
    /// Reads all certificates in a PEM file.
    pub fn read(file: &Path) -> Result<Vec<Self>, Error> {
        let found = file::certificates(file)?;
        let read = |der: &CertificateDer<'_>| Self::parse(der).map_err(|reason| Error::file(file, reason));
        found.iter().map(read).collect()
    }

    /// Parses one certificate.
    pub fn parse(der: &CertificateDer<'_>) -> Result<Self, String> {
        Self::fields(der).map_err(|error| format!("contains a certificate that cannot be parsed: {error}"))
    }

    fn fields(der: &[u8]) -> Result<Self, X509Error> {
        let (_, parsed) = X509Certificate::from_der(der)?;
        let mut certificate = Self {
            subject: common_name(parsed.subject()),
            issuer: common_name(parsed.issuer()),
            names: Vec::new(),
            addresses: Vec::new(),
            uris: Vec::new(),
            from: parsed.validity().not_before.to_datetime().into(),
            until: parsed.validity().not_after.to_datetime().into(),
            is_authority: parsed.is_ca(),
            digest: digest(der),
            key: parsed.public_key().raw.to_vec(),
        };
        let alternatives = parsed.subject_alternative_name()?;
        for name in alternatives.iter().flat_map(|names| &names.value.general_names) {
            match name {
                GeneralName::DNSName(name) => certificate.names.push((*name).to_owned()),
                GeneralName::URI(uri) => certificate.uris.push((*uri).to_owned()),
                GeneralName::IPAddress(bytes) => certificate.addresses.extend(address(bytes)),
                _ => {}
            }
        }
        Ok(certificate)
    }

    /// The host names and addresses at which the subject is reached: all alternative names except the node's identity,
    /// `node-ID.DOMAIN` in the cluster's domain. A host such as `node-1.example.com` only looks like that name, and is
    /// included.
    pub fn hosts(&self) -> Vec<String> {
        let domain = self.nodes().next().map(|name| name.domain);
        let is_host = |name: &&String| NodeName::parse(name).is_none_or(|name| Some(name.domain) != domain);
        let names = self.names.iter().filter(is_host).cloned();
        names.chain(self.addresses.iter().map(ToString::to_string)).collect()
    }

    /// Whether the certificate identifies its subject by this name. A URI must be among the URI names, so that a common name cannot
    /// pose as a SPIFFE ID; any other name must be the common name or a DNS name. Wildcards are not expanded.
    pub fn identifies(&self, name: &str) -> bool {
        if name.contains("://") {
            return self.uris.iter().any(|uri| uri == name);
        }
        !name.is_empty() && (self.subject == name || self.names.iter().any(|dns| dns.eq_ignore_ascii_case(name)))
    }

    /// The length of the validity period.
    pub fn validity_period(&self) -> Duration {
        self.until.duration_since(self.from).unwrap_or_default()
    }

    /// The DNS names in the certificate that have the form `node-ID.DOMAIN`, which identifies a node.
    pub fn nodes(&self) -> impl Iterator<Item = NodeName> {
        self.names.iter().filter_map(|name| NodeName::parse(name))
    }
}

/// Returns the most specific common name in a distinguished name, or an empty string. A distinguished name is encoded
/// from general to specific, so `CN=billing,CN=Users,DC=example` ends with `billing`.
fn common_name(name: &X509Name<'_>) -> String {
    let Some(value) = name.iter_common_name().last().map(AttributeTypeAndValue::attr_value) else {
        return String::new();
    };
    if value.tag() == Tag::BmpString {
        let units: Vec<u16> = value
            .data
            .as_chunks()
            .0
            .iter()
            .copied()
            .map(u16::from_be_bytes)
            .collect();
        return String::from_utf16_lossy(&units);
    }
    String::from_utf8_lossy(value.data).into_owned()
}

fn address(bytes: &[u8]) -> Option<IpAddr> {
    let four = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
    four.or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from)).ok()
}

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, DistinguishedName, DnType, KeyPair, SanType};

    use super::*;

    fn certificate(change: impl FnOnce(&mut CertificateParams)) -> Certificate {
        let mut params = CertificateParams::default();
        params.distinguished_name = DistinguishedName::new();
        change(&mut params);
        Certificate::parse(params.self_signed(&KeyPair::generate().unwrap()).unwrap().der()).unwrap()
    }

    fn dns(name: &str) -> SanType {
        SanType::DnsName(name.try_into().unwrap())
    }

    #[test]
    fn the_most_specific_common_name_is_the_subject() {
        let parsed = certificate(|params| {
            // rcgen stores one value per type, so the second common name is given by its OID.
            params.distinguished_name.push(DnType::CommonName, "Users");
            params
                .distinguished_name
                .push(DnType::CustomDnType(vec![2, 5, 4, 3]), "billing");
        });
        assert_eq!(parsed.subject, "billing");
        assert!(parsed.identifies("billing") && !parsed.identifies("Users"));
    }

    #[test]
    fn dns_and_uri_names_identify_the_subject() {
        let id = "spiffe://example.org/billing";
        let parsed = certificate(|params| {
            params.subject_alt_names = vec![dns("Billing.example.org"), SanType::URI(id.try_into().unwrap())];
        });
        assert!(parsed.identifies(id) && parsed.identifies("billing.example.org"));
        assert!(!parsed.identifies("") && !parsed.identifies("spiffe://example.org/bill"));
        let impostor = certificate(|params| params.distinguished_name.push(DnType::CommonName, id));
        assert!(!impostor.identifies(id));
    }

    #[test]
    fn hosts_include_names_that_look_like_node_names() {
        let parsed = certificate(|params| {
            params.subject_alt_names = vec![dns("node-1.abc.muster.internal"), dns("node-1.example.com")];
        });
        assert_eq!(parsed.hosts(), ["node-1.example.com"]);
    }

    #[test]
    fn corrupt_certificates_never_cause_a_panic() {
        let dir = tempfile::tempdir().unwrap();
        let (certificate, key) = (dir.path().join("ca.pem"), dir.path().join("ca.key"));
        crate::Authority::create(&certificate, &key, None).unwrap();
        let whole = file::certificates(&certificate).unwrap().remove(0);
        assert!(Certificate::fields(&whole).unwrap().is_authority);
        for at in 0..whole.len() {
            assert!(Certificate::fields(&whole[..at]).is_err(), "truncated at {at}");
            for value in [0, 0x7f, 0x80, 0x84, 0xff] {
                let mut corrupt = whole.to_vec();
                corrupt[at] = value;
                let _either = Certificate::fields(&corrupt);
            }
        }
    }
}
