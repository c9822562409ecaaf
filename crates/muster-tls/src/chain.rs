//! Facts about a certificate chain, taken from the path that the verifier builds.
//!
//! A chain file may list its certificates in any order and contain unused ones, and two roots may share a name, so comparing
//! names does not find the path.

use std::time::SystemTime;

use rustls::pki_types::{CertificateDer, UnixTime};
use webpki::{EndEntityCert, KeyUsage, anchor_from_trusted_cert};

use crate::{Certificate, provider};

/// The path from a server certificate to a trusted root.
pub(crate) struct VerifiedChain<'a> {
    /// When the certificate or an intermediate certificate on the path expires, whichever comes first.
    pub(crate) until: SystemTime,
    pub(crate) root_der: &'a CertificateDer<'static>,
    pub(crate) root: Certificate,
}

impl<'a> VerifiedChain<'a> {
    /// Builds the verified path from the first certificate of `chain` to one of `roots`. Returns `None` if there is
    /// currently no valid path.
    pub(crate) fn build(chain: &[CertificateDer<'static>], roots: &'a [CertificateDer<'static>]) -> Option<Self> {
        let (leaf, others) = chain.split_first()?;
        let anchors: Vec<_> = roots
            .iter()
            .filter_map(|root| anchor_from_trusted_cert(root).ok())
            .collect();
        let algorithms = provider().signature_verification_algorithms.all;
        let parsed = EndEntityCert::try_from(leaf).ok()?;
        let usage = KeyUsage::server_auth();
        let path = parsed.verify_for_usage(algorithms, &anchors, others, UnixTime::now(), usage, None, None);
        let path = path.ok()?;
        let mut used = vec![leaf.clone()];
        used.extend(
            path.intermediate_certificates()
                .map(|certificate| certificate.der().into_owned()),
        );
        // A root that was reissued with the same name and key is the same anchor. The copy that expires last applies.
        let (root_der, root) = roots
            .iter()
            .filter(|root| anchor_from_trusted_cert(root).is_ok_and(|anchor| anchor == *path.anchor()))
            .filter_map(|root| Some((root, Certificate::parse(root).ok()?)))
            .max_by_key(|(_, root)| root.until)?;
        Some(Self {
            until: first_expiry(&used)?,
            root_der,
            root,
        })
    }
}

/// When the first of these certificates expires.
pub(crate) fn first_expiry(certificates: &[CertificateDer<'_>]) -> Option<SystemTime> {
    let parsed = certificates.iter().filter_map(|der| Certificate::parse(der).ok());
    parsed.map(|certificate| certificate.until).min()
}
