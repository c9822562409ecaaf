//! Certificate enrolment: a node generates its key, and a member signs the certificate.

use muster_text::file::Readers;
use rcgen::{KeyPair, PKCS_ECDSA_P256_SHA256, PublicKeyData, SignatureAlgorithm};

use crate::file;
use crate::{Authority, Error, Subject, TlsOptions};

/// What a member answers, in PEM.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Signed {
    /// The new node's certificate.
    pub certificate: String,
    /// Those of the authorities that the cluster trusts.
    pub authority: String,
}

/// A node's next key.
pub struct Enrolment {
    key: KeyPair,
}

impl Enrolment {
    /// Makes a key.
    pub fn begin() -> Result<Self, Error> {
        Ok(Self { key: crate::new_key()? })
    }

    /// What a member puts into the certificate.
    pub fn public_key(&self) -> &[u8] {
        self.key.public_key_raw()
    }

    /// Writes the node's files: the certificate last, as its being there means that all are.
    pub fn finish(&self, signed: &Signed, options: &TlsOptions) -> Result<(), Error> {
        for (path, text) in [
            (&options.certificate, &signed.certificate),
            (&options.authority, &signed.authority),
        ] {
            file::certificates_in(path, text.as_bytes())?;
        }
        file::write(&options.key, &self.key.serialize_pem(), Readers::Owner)?;
        file::write(&options.authority, &signed.authority, Readers::All)?;
        file::write(&options.certificate, &signed.certificate, Readers::All)
    }
}

/// A point of the curve P-256, not compressed.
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
    /// Signs for the key that a node has made.
    pub(crate) fn enrol(&self, holder: &Subject, days: u32, public_key: &[u8]) -> Result<String, Error> {
        let point = public_key.try_into().map(Point).ok().filter(|point| point.0[0] == 4);
        let point = point.ok_or_else(|| Error::make("the node did not present a usable public key"))?;
        let made = self.sign(holder, days, &point)?;
        Ok(made.pem())
    }
}
