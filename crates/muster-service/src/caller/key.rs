//! The text format of API keys: `mst_<id>_<secret><check>`.

use std::fmt;

use muster_core::KeyId;
use rand::RngExt;
use rand::distr::Alphanumeric;

const PREFIX: &str = "mst_";
/// The base-62 digits, in order of value.
const DIGITS: &[u8; 62] = b"0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz";
/// The base-62 lengths of the id (a `u64`), the secret (131 random bits) and the checksum (a `u32`).
const ID_LENGTH: usize = 11;
const SECRET_LENGTH: usize = 22;
const CHECKSUM_LENGTH: usize = 6;

/// An API key, including its secret. The trailing checksum detects typos, and distinguishes a leaked key from other
/// text.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Key {
    pub(crate) id: KeyId,
    text: String,
}

impl Key {
    /// Generates a key from a cryptographic generator that is seeded by the operating system.
    pub(crate) fn mint() -> Self {
        let mut random = rand::rng();
        let id = random.random();
        let secret: String = random
            .sample_iter(Alphanumeric)
            .take(SECRET_LENGTH)
            .map(char::from)
            .collect();
        let mut text = format!("{PREFIX}{}_{secret}", digits(id, ID_LENGTH));
        text += &digits(crc32fast::hash(text.as_bytes()).into(), CHECKSUM_LENGTH);
        Self { id, text }
    }

    /// Parses a key. Returns `None` if the text is truncated, mistyped or not a key.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let rest = text.strip_prefix(PREFIX)?;
        if rest.len() != ID_LENGTH + 1 + SECRET_LENGTH + CHECKSUM_LENGTH || !text.is_ascii() {
            return None;
        }
        let (body, check) = text.split_at(text.len() - CHECKSUM_LENGTH);
        let (id, secret) = rest.split_once('_')?;
        let whole = id.len() == ID_LENGTH && secret.bytes().all(|byte| byte.is_ascii_alphanumeric());
        (whole && digits(crc32fast::hash(body.as_bytes()).into(), CHECKSUM_LENGTH) == check).then_some(())?;
        Some(Self {
            id: number(id)?,
            text: text.to_owned(),
        })
    }

    /// Returns the hash that the cluster stores instead of the key.
    pub(crate) fn hash(&self) -> blake3::Hash {
        blake3::hash(self.text.as_bytes())
    }

    /// Returns the full key, which is shown once to its holder.
    pub(crate) fn reveal(self) -> String {
        self.text
    }
}

/// Omits the secret, so that it does not appear in logs.
impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{PREFIX}{}_…", id_text(self.id))
    }
}

/// Formats a key id as it appears in a key.
pub(crate) fn id_text(id: KeyId) -> String {
    digits(id, ID_LENGTH)
}

/// Parses a key id, given either alone or as part of a key.
pub(crate) fn id(text: &str) -> Option<KeyId> {
    let text = text.strip_prefix(PREFIX).unwrap_or(text);
    let id = text.split('_').next()?;
    (id.len() == ID_LENGTH).then(|| number(id))?
}

fn digits(mut value: u64, length: usize) -> String {
    let mut text = vec![b'0'; length];
    for digit in text.iter_mut().rev() {
        *digit = DIGITS[(value % 62) as usize];
        value /= 62;
    }
    text.into_iter().map(char::from).collect()
}

fn number(text: &str) -> Option<u64> {
    text.bytes().try_fold(0_u64, |value, byte| {
        let digit = DIGITS.iter().position(|digit| *digit == byte)?;
        value.checked_mul(62)?.checked_add(digit as u64)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_round_trips_and_typos_are_rejected() {
        let key = Key::mint();
        let text = key.clone().reveal();
        assert_eq!(text.len(), 44);
        assert_eq!(Key::parse(&text), Some(key.clone()));
        assert_eq!((id(&text), id(&id_text(key.id))), (Some(key.id), Some(key.id)));
        assert!(
            !format!("{key:?}").contains(&text[16..]),
            "the secret stays out of logs"
        );
        for at in 0..text.len() {
            let mut wrong = text.clone().into_bytes();
            wrong[at] = if wrong[at] == b'a' { b'b' } else { b'a' };
            let wrong = String::from_utf8(wrong).unwrap();
            assert_eq!(Key::parse(&wrong), None, "{wrong}");
            assert_eq!(Key::parse(&text[..at]), None);
        }
        assert_ne!(Key::mint().hash(), Key::mint().hash());
    }

    #[test]
    fn base62_round_trips_and_rejects_overflow() {
        for value in [0, 61, 62, u64::MAX] {
            assert_eq!(number(&digits(value, ID_LENGTH)), Some(value));
        }
        assert_eq!(number("zzzzzzzzzzz"), None);
        assert_eq!(id("short"), None);
    }
}
