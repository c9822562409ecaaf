//! Certificate enrolment: a new node generates its key, and an existing cluster member signs its certificate.

use muster_text::file::Readers;
use rcgen::{KeyPair, PKCS_ECDSA_P256_SHA256, PublicKeyData, SignatureAlgorithm};

use crate::file;
use crate::{Authority, Error, Subject, TlsOptions};

/// A cluster member's response to a new node's request for a certificate, in PEM format.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SignedCertificate {
    /// The new node's certificate.
    pub certificate: String,
    /// The certificates of the authorities that the cluster trusts.
    pub authority: String,
}

/// A new node's pending request for a certificate. Holds the node's private key until a cluster member has signed the
/// certificate.
pub struct Enrolment {
    key: KeyPair,
}

impl Enrolment {
    /// Generates the new node's key, as the first step in obtaining its certificate.
    pub fn begin() -> Result<Self, Error> {
        Ok(Self { key: crate::new_key()? })
    }

    /// Returns the new node's public key, for which a cluster member signs the certificate.
    pub fn public_key(&self) -> &[u8] {
        self.key.public_key_raw()
    }

    /// Writes the node's key, the trusted authorities and the certificate. The certificate is written last, so its
    /// presence implies that the other files exist.
    pub fn finish(&self, signed: &SignedCertificate, options: &TlsOptions) -> Result<(), Error> {
        for (path, text) in [
            (&options.certificate, &signed.certificate),
            (&options.authority, &signed.authority),
        ] {
            file::parse_certificates(path, text.as_bytes())?;
        }
        file::write(&options.key, &self.key.serialize_pem(), Readers::Owner)?;
        file::write(&options.authority, &signed.authority, Readers::All)?;
        file::write(&options.certificate, &signed.certificate, Readers::All)
    }
}

/// An uncompressed point on the P-256 curve.
struct Point([u8; 65]);

impl PublicKeyData for Point {
    fn der_bytes(&self) -> &[u8] {
        &self.0
    }

    fn algorithm(&self) -> &'static SignatureAlgorithm {
        &PKCS_ECDSA_P256_SHA256
    }
}

impl Authority {
    /// Signs a certificate for a node's public key, and returns it in PEM format.
    pub(crate) fn enrol(&self, subject: &Subject, days: u32, public_key: &[u8]) -> Result<String, Error> {
        let point = public_key.try_into().map(Point).ok().filter(|point| point.0[0] == 4);
        let point = point.ok_or_else(|| Error::make("the node did not present a usable public key"))?;
        let created = self.sign(subject, days, &point)?;
        Ok(created.pem())
    }
}
