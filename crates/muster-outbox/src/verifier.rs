//! Verifies the certificate of a PostgreSQL server.
//!
//! rustls follows the rules of the public web. The PostgreSQL manual and Debian's packages create certificates that libpq accepts and
//! those rules do not: self-signed CA certificates, version 1 certificates, and certificates with the host only in their common name.
//! This verifier also accepts these, but only on the authority of `sslrootcert`.

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls13_signature_with_raw_key};
use rustls::pki_types::{
    CertificateDer, ServerName, SignatureVerificationAlgorithm, SubjectPublicKeyInfoDer, UnixTime,
};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, DigitallySignedStruct, Error, RootCertStore, SignatureScheme};
use webpki::RawPublicKeyEntity;
use x509_parser::prelude::{FromDer, GeneralName, X509Certificate, X509Version};

/// How thoroughly a PostgreSQL server's TLS certificate is verified.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Verification {
    /// Any certificate is accepted.
    None,
    /// The certificate must be valid and have a trusted issuer.
    Issuer,
    /// The certificate must be valid, have a trusted issuer and name the host.
    Full,
}

#[derive(Debug)]
pub(crate) struct Verifier {
    pub verification: Verification,
    /// The system's and the public CAs. Empty if `private_roots` is not.
    pub public_roots: RootCertStore,
    /// The certificates in the file that the database URL's `sslrootcert` names. The list is empty if the system's and
    /// the public CAs are trusted instead.
    pub private_roots: Vec<CertificateDer<'static>>,
    pub algorithms: WebPkiSupportedAlgorithms,
}

impl Verifier {
    /// Returns the public roots, and the private roots that `is_trusted` selects.
    fn roots(&self, is_trusted: impl Fn(&CertificateDer) -> bool) -> RootCertStore {
        let mut store = self.public_roots.clone();
        store.add_parsable_certificates(self.private_roots.iter().filter(|root| is_trusted(root)).cloned());
        store
    }

    fn verify_issuer(
        &self,
        der: &CertificateDer,
        intermediates: &[CertificateDer],
        now: UnixTime,
    ) -> Result<(), Error> {
        let is_root = self.private_roots.iter().any(|root| root[..] == der[..]);
        let certificate = parse(der).ok();
        let Some(certificate) = certificate.filter(|parsed| is_root || parsed.version() == X509Version::V1) else {
            let parsed = ParsedCertificate::try_from(der)?;
            let verify = |roots| {
                verify_server_cert_signed_by_trust_anchor(&parsed, &roots, intermediates, now, self.algorithms.all)
            };
            verify(self.roots(|_| true))?;
            // rustls checks neither the validity nor the purpose of a root, and working relays may depend on that.
            if verify(self.roots(|root| parse(root).is_ok_and(|root| may_issue(&root, now.as_secs() as i64)))).is_err()
            {
                tracing::warn!(
                    "the issuer of the database's certificate has expired or is not a CA; replace it in sslrootcert"
                );
            }
            return Ok(());
        };
        let (validity, now) = (certificate.validity(), now.as_secs() as i64);
        if now < validity.not_before.timestamp() {
            return Err(CertificateError::NotValidYet.into());
        }
        if now > validity.not_after.timestamp() {
            return Err(CertificateError::Expired.into());
        }
        let is_issuer = |root: X509Certificate| {
            let (message, signature) = (certificate.tbs_certificate.as_ref(), &certificate.signature_value.data);
            root.subject().as_raw() == certificate.issuer().as_raw()
                && may_issue(&root, now)
                && !constrains_names(&root)
                && is_signed(&root.public_key().raw.into(), self.algorithms.all, message, signature)
        };
        if is_root || self.private_roots.iter().flat_map(|root| parse(root)).any(is_issuer) {
            return Ok(());
        }
        Err(CertificateError::UnknownIssuer.into())
    }

    fn verify_name(
        &self,
        der: &CertificateDer,
        intermediates: &[CertificateDer],
        host: &ServerName,
    ) -> Result<(), Error> {
        let result = match ParsedCertificate::try_from(der) {
            Ok(parsed) => verify_server_name(&parsed, host),
            Err(_) => Err(CertificateError::NotValidForName.into()),
        };
        if result.is_ok() || self.private_roots.is_empty() {
            return result;
        }
        // rustls does not apply an issuer's name constraints to the common name.
        let is_unconstrained = |issuer: &[u8]| parse(issuer).is_ok_and(|issuer| !constrains_names(&issuer));
        if self.private_roots.iter().all(|root| is_unconstrained(root))
            && intermediates.iter().all(|issuer| is_unconstrained(issuer))
            && common_name_matches(&parse(der)?, host)
        {
            return Ok(());
        }
        result
    }
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if self.verification != Verification::None {
            self.verify_issuer(end_entity, intermediates, now)?;
        }
        if self.verification == Verification::Full {
            self.verify_name(end_entity, intermediates, server_name)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let key = public_key(certificate)?;
        let mut schemes = self.algorithms.mapping.iter();
        if schemes.any(|(scheme, algorithms)| {
            *scheme == signed.scheme && is_signed(&key, algorithms, message, signed.signature())
        }) {
            return Ok(HandshakeSignatureValid::assertion());
        }
        Err(CertificateError::BadSignature.into())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature_with_raw_key(message, &public_key(certificate)?, signed, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

fn parse(der: &[u8]) -> Result<X509Certificate<'_>, CertificateError> {
    match X509Certificate::from_der(der) {
        Ok((_, certificate)) => Ok(certificate),
        Err(_) => Err(CertificateError::BadEncoding),
    }
}

fn public_key(der: &CertificateDer) -> Result<SubjectPublicKeyInfoDer<'static>, Error> {
    match ParsedCertificate::try_from(der) {
        Ok(parsed) => Ok(parsed.subject_public_key_info()),
        Err(_) => Ok(parse(der)?.public_key().raw.to_vec().into()),
    }
}

fn is_signed(
    key: &SubjectPublicKeyInfoDer,
    algorithms: &[&dyn SignatureVerificationAlgorithm],
    message: &[u8],
    signature: &[u8],
) -> bool {
    RawPublicKeyEntity::try_from(key).is_ok_and(|key| {
        let mut algorithms = algorithms.iter();
        algorithms.any(|algorithm| key.verify_signature(*algorithm, message, signature).is_ok())
    })
}

/// Returns whether a trusted certificate may issue others at the Unix time `now`. A server's own certificate in
/// `sslrootcert` must not authenticate other servers. As in OpenSSL, a root without basic constraints is a CA if it
/// has version 1 or its key usage permits signing certificates.
fn may_issue(root: &X509Certificate, now: i64) -> bool {
    let Ok(usage) = root.key_usage() else { return false };
    let is_implicit_ca = matches!(root.basic_constraints(), Ok(None))
        && root.subject().as_raw() == root.issuer().as_raw()
        && (root.version() == X509Version::V1 || usage.is_some());
    let validity = root.validity();
    (validity.not_before.timestamp()..=validity.not_after.timestamp()).contains(&now)
        && (root.is_ca() || is_implicit_ca)
        && usage.is_none_or(|usage| usage.value.key_cert_sign())
}

fn constrains_names(issuer: &X509Certificate) -> bool {
    !matches!(issuer.name_constraints(), Ok(None))
}

/// Returns whether a certificate's common name matches the host under libpq's rule: the common name counts unless the
/// certificate has an alternative name of the host's type.
fn common_name_matches(certificate: &X509Certificate, host: &ServerName) -> bool {
    let is_ip = matches!(host, ServerName::IpAddress(_));
    let has_same_type = |name: &GeneralName| match name {
        GeneralName::DNSName(_) => !is_ip,
        GeneralName::IPAddress(_) => is_ip,
        _ => false,
    };
    match certificate.subject_alternative_name() {
        Ok(None) => {}
        Ok(Some(names)) if !names.value.general_names.iter().any(has_same_type) => {}
        _ => return false,
    }
    let host = host.to_str();
    let name = certificate.subject().iter_common_name().next();
    let Some(name) = name.and_then(|name| name.as_str().ok()) else {
        return false;
    };
    match (name.strip_prefix("*."), host.split_once('.')) {
        (Some(domain), Some((_, parent))) => !is_ip && domain.eq_ignore_ascii_case(parent),
        _ => name.eq_ignore_ascii_case(&host),
    }
}
