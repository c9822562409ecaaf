//! The public and private keys for backup encryption.

use std::fmt;
use std::io::Write;
use std::path::Path;
use std::str::FromStr;

use ring::rand::{SecureRandom, SystemRandom};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use x25519_dalek::{PublicKey, StaticSecret};

use super::bech32;
use crate::error::{Error, Result};

const PUBLIC: &str = "age";
/// The Bech32 prefix of `age` private keys, which are written in upper case.
const SECRET: &str = "age-secret-key-";

/// An `age` public key to which backups are encrypted. It cannot decrypt them.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct EncryptKey(pub(super) [u8; 32]);

/// An `age` private key, which decrypts backups.
#[derive(Clone)]
pub struct DecryptKey(pub(super) StaticSecret);

impl fmt::Display for EncryptKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&bech32::encode(PUBLIC, &self.0))
    }
}

impl fmt::Debug for EncryptKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl FromStr for EncryptKey {
    type Err = String;

    fn from_str(text: &str) -> std::result::Result<Self, String> {
        if text.to_ascii_lowercase().starts_with(SECRET) {
            return Err(
                "this is a private key, which must not be stored on the nodes; use the public key, which starts with \
                 age1"
                    .to_owned(),
            );
        }
        let key = bech32::decode(PUBLIC, text).map(Self);
        key.ok_or_else(|| {
            format!(
                "{text:?} is not a valid public key; expected age1…, as printed by `muster backup keygen --encryption`"
            )
        })
    }
}

impl Serialize for EncryptKey {
    fn serialize<S: Serializer>(&self, serializer: S) -> std::result::Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for EncryptKey {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> std::result::Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        text.parse().map_err(serde::de::Error::custom)
    }
}

impl fmt::Debug for DecryptKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "DecryptKey of {}", self.encrypt_key())
    }
}

impl DecryptKey {
    /// Returns a fixed key, so that the fuzzer's corpus can be decrypted.
    #[cfg(any(test, fuzzing))]
    pub(crate) fn for_fuzzing() -> Self {
        Self(StaticSecret::from([7; 32]))
    }

    /// Generates a key and writes it to a file that only its owner can read. An existing file is never replaced.
    pub fn create(file: &Path) -> Result<Self> {
        use std::os::unix::fs::OpenOptionsExt;
        let key = Self::random()?;
        let io = || Error::io(format!("writing {}", file.display()));
        let mut out = std::fs::OpenOptions::new();
        let mut out = out.write(true).create_new(true).mode(0o600).open(file).map_err(io())?;
        let text = bech32::encode(SECRET, key.0.as_bytes()).to_ascii_uppercase();
        writeln!(out, "# public key: {}\n{text}", key.encrypt_key()).map_err(io())?;
        out.sync_all().map_err(io())?;
        Ok(key)
    }

    pub(super) fn random() -> Result<Self> {
        let mut bytes = [0; 32];
        let random = SystemRandom::new().fill(&mut bytes);
        random.map_err(|_| Error::Invalid("the system random number generator failed".to_owned()))?;
        Ok(Self(bytes.into()))
    }

    /// Reads one or more keys from a file written by [`Self::create`] or `age-keygen`.
    pub fn load(file: &Path) -> Result<Vec<Self>> {
        let wrong = |reason: String| Error::Key {
            what: format!("decryption key {}", file.display()),
            reason,
        };
        let text = muster_text::file::read(file).map_err(|error| wrong(error.to_string()))?;
        let lines = text
            .lines()
            .map(str::trim)
            .filter(|line| !line.is_empty() && !line.starts_with('#'));
        let read = |line: &str| Some(Self(bech32::decode(SECRET, &line.to_ascii_lowercase())?.into()));
        let keys: Option<Vec<_>> = lines.map(read).collect();
        keys.filter(|keys| !keys.is_empty()).ok_or_else(|| {
            wrong(
                "the file contains no private key; expected AGE-SECRET-KEY-1…, as written by `muster backup keygen \
                 --encryption`"
                    .to_owned(),
            )
        })
    }

    /// Returns the public key, to which backups are encrypted.
    pub fn encrypt_key(&self) -> EncryptKey {
        EncryptKey(PublicKey::from(&self.0).to_bytes())
    }
}
