//! Reads and writes PEM files.

use std::path::Path;

use muster_text::file::Readers;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

use crate::Error;

/// Writes a file atomically.
pub(crate) fn write(path: &Path, text: &str, readers: Readers) -> Result<(), Error> {
    let written = muster_text::file::write(path, text, readers);
    written.map_err(|error| Error::file(path, format!("cannot be written: {error}")))
}

pub(crate) fn read(path: &Path) -> Result<Vec<u8>, Error> {
    std::fs::read(path).map_err(|error| Error::file(path, format!("cannot be read: {error}")))
}

pub(crate) fn read_key(path: &Path) -> Result<String, Error> {
    muster_text::file::read_secret(path).map_err(|error| Error::file(path, format!("cannot be read as a key: {error}")))
}

/// Converts the contents of a PEM file to UTF-8 without a byte-order mark. Contents that cannot be decoded are returned
/// unchanged, because comments in the file may use any code page.
pub(crate) fn pem(bytes: &[u8]) -> Vec<u8> {
    muster_text::file::decode(bytes).map_or_else(|_| bytes.to_vec(), |text| text.into_owned().into_bytes())
}

/// Reads the certificates in a PEM file. Fails if there are none.
pub(crate) fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, Error> {
    parse_certificates(path, &read(path)?)
}

/// Parses the certificates in `bytes`, the contents of the file at `path`. Fails if there are none.
pub(crate) fn parse_certificates(path: &Path, bytes: &[u8]) -> Result<Vec<CertificateDer<'static>>, Error> {
    let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(&pem(bytes)).collect();
    let found =
        found.map_err(|error| Error::file(path, format!("contains a certificate that cannot be parsed: {error}")))?;
    if found.is_empty() {
        return Err(Error::file(
            path,
            "contains no certificate; expected a block that starts with -----BEGIN CERTIFICATE-----",
        ));
    }
    Ok(found)
}

/// Parses the private key in `bytes`, the contents of the file at `path`.
pub(crate) fn parse_key(path: &Path, bytes: &[u8]) -> Result<PrivateKeyDer<'static>, Error> {
    PrivateKeyDer::from_pem_slice(&pem(bytes)).map_err(|error| {
        Error::file(
            path,
            format!("contains no usable key: {error}; expected an unencrypted key in PEM format"),
        )
    })
}

#[cfg(test)]
mod tests {

    use super::*;

    #[test]
    fn pem_files_may_use_bom_or_utf16() {
        let key = rcgen::KeyPair::generate().unwrap();
        let certificate = rcgen::CertificateParams::default().self_signed(&key).unwrap();
        let text = format!("\u{feff}{}{}", certificate.pem(), key.serialize_pem());
        let utf16: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        let file = tempfile::NamedTempFile::new().unwrap();
        for bytes in [text.into_bytes(), utf16] {
            std::fs::write(&file, &bytes).unwrap();
            assert_eq!(certificates(file.path()).unwrap(), [certificate.der().clone()]);
            assert_eq!(crate::web_authorities(file.path()).unwrap().len(), 1);
            assert_eq!(
                parse_key(file.path(), &bytes).unwrap().secret_der(),
                key.serialize_der()
            );
        }
    }
}
