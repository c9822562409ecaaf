//! The format of signed backup manifests and archived log segments: a line of JSON, a line with its signature, and a
//! body whose length and hash are in the JSON. Use `head -1 FILE | jq` to inspect one.

use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::age::EncryptKey;
use crate::error::{Error, Result};
use crate::keys::{SigningKey, Trust, VerifyKey};

/// The format version of the unencrypted backup manifests and log segments that this version writes.
pub(crate) const FORMAT: u32 = 1;
/// The format version of backup manifests and log segments with encrypted content, which early versions cannot read.
pub(crate) const ENCRYPTED: u32 = 2;

/// Returns the format version for a backup manifest or log segment, depending on whether its content is encrypted.
pub(crate) fn format(encrypted_to: Option<EncryptKey>) -> u32 {
    if encrypted_to.is_some() { ENCRYPTED } else { FORMAT }
}

/// A prefix of every signed message, so that these signatures are not valid in any other context.
const DOMAIN: &[u8] = b"muster backup document 1\n";

#[derive(Default, Serialize, Deserialize)]
struct Seal {
    signed_by: Option<VerifyKey>,
    signature: Option<String>,
}

/// The version field that all formats of backup manifests and log segments share. It is read first, to reject newer
/// formats.
#[derive(Deserialize)]
struct Format {
    format: u32,
}

fn message(line: &[u8]) -> Vec<u8> {
    [DOMAIN, line].concat()
}

/// Serialises a backup manifest or segment header as JSON, signs it if there is a key, and appends the body `rest`.
pub(crate) fn seal(document: &impl Serialize, key: Option<&SigningKey>, rest: &[u8]) -> Result<Bytes> {
    let invalid = |error: serde_json::Error| Error::Invalid(format!("could not serialize a document: {error}"));
    let mut out = serde_json::to_vec(document).map_err(invalid)?;
    let seal = key.map_or_else(Seal::default, |key| Seal {
        signed_by: Some(key.verify_key()),
        signature: Some(hex::encode(key.sign(&message(&out)))),
    });
    out.push(b'\n');
    out.extend(serde_json::to_vec(&seal).map_err(invalid)?);
    out.push(b'\n');
    out.extend_from_slice(rest);
    Ok(out.into())
}

/// A backup manifest or log segment header that was read and passed the signature check.
#[derive(Debug)]
pub(crate) struct Opened<T> {
    pub(crate) document: T,
    /// The key that signed the document, or `None` if it is unsigned.
    pub(crate) signed_by: Option<VerifyKey>,
    pub(crate) rest: Bytes,
}

/// Checks the signature of a stored backup manifest or log segment, and parses its JSON document. The document is not
/// parsed until the check has passed.
pub(crate) fn open<T: DeserializeOwned>(object: &str, bytes: &Bytes, trust: &Trust) -> Result<Opened<T>> {
    let truncated = || Error::tampered(object, "it is truncated");
    let end = |from: usize| bytes[from..].iter().position(|byte| *byte == b'\n').map(|at| from + at);
    let first = end(0).ok_or_else(truncated)?;
    let second = end(first + 1).ok_or_else(truncated)?;
    let (line, seal) = (&bytes[..first], &bytes[first + 1..second]);
    let seal: Seal = serde_json::from_slice(seal)
        .map_err(|error| Error::tampered(object, format!("its second line is invalid: {error}")))?;
    let signature = match (seal.signed_by, seal.signature) {
        (None, None) => None,
        (Some(key), Some(signature)) => {
            let signature = hex::decode(&signature).ok();
            Some((
                key,
                signature.ok_or_else(|| Error::tampered(object, "its signature is not hexadecimal"))?,
            ))
        }
        _ => return Err(Error::tampered(object, "its signature is truncated")),
    };
    let given = signature.as_ref().map(|(key, signature)| (*key, &signature[..]));
    trust.check(object, &message(line), given)?;
    let corrupt = |error: serde_json::Error| Error::tampered(object, error.to_string());
    let Format { format } = serde_json::from_slice(line).map_err(corrupt)?;
    if format > ENCRYPTED {
        return Err(Error::NewerFormat {
            object: object.to_owned(),
            found: format,
            newest: ENCRYPTED,
        });
    }
    Ok(Opened {
        document: serde_json::from_slice(line).map_err(corrupt)?,
        signed_by: given.map(|(key, _)| key),
        rest: bytes.slice(second + 1..),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Note {
        format: u32,
        text: String,
    }

    fn note(format: u32) -> Note {
        Note {
            format,
            text: "two\nlines".into(),
        }
    }

    #[test]
    fn every_bit_flip_and_truncation_is_detected() {
        let dir = tempfile::tempdir().unwrap();
        let key = SigningKey::create(&dir.path().join("key")).unwrap();
        let trust = Trust::Keys(vec![key.verify_key()]);
        let sealed = seal(&note(1), Some(&key), b"").unwrap();
        let opened = open::<Note>("note", &sealed, &trust).unwrap();
        assert_eq!((opened.document, opened.signed_by), (note(1), Some(key.verify_key())));
        for at in 0..sealed.len() {
            let mut changed = sealed.to_vec();
            changed[at] ^= 1;
            assert!(open::<Note>("note", &changed.into(), &trust).is_err(), "at {at}");
            assert!(
                open::<Note>("note", &sealed.slice(..at), &trust).is_err(),
                "cut at {at}"
            );
        }
    }

    #[test]
    fn unsigned_needs_permission_and_newer_format_is_rejected() {
        let sealed = seal(&note(1), None, b"rest").unwrap();
        assert!(matches!(
            open::<Note>("note", &sealed, &Trust::AnySigner),
            Err(Error::Unsigned { .. })
        ));
        let opened = open::<Note>("note", &sealed, &Trust::Unsigned).unwrap();
        assert_eq!((opened.signed_by, &opened.rest[..]), (None, &b"rest"[..]));
        let newer = seal(&note(ENCRYPTED + 1), None, b"").unwrap();
        assert!(matches!(
            open::<Note>("note", &newer, &Trust::Unsigned),
            Err(Error::NewerFormat {
                found: 3,
                newest: 2,
                ..
            })
        ));
    }
}
