//! Encrypts backups in the `age` format (<https://age-encryption.org/v1>), so that standard tools can decrypt them.
//!
//! This module implements only a single X25519 recipient, using ring. The `age` crate would add about a hundred
//! dependencies.

mod bech32;
mod head;
mod keys;
mod stream;
#[cfg(test)]
mod tests;

use std::sync::Arc;

pub use self::keys::{DecryptKey, EncryptKey};
pub(crate) use self::stream::{Opener, Sealer, open, seal, sealed_length};
use crate::error::{Error, Result};

/// The key to which new content is encrypted, and the keys with which content is decrypted.
#[derive(Clone, Debug, Default)]
pub(crate) struct Encryption {
    pub(crate) to: Option<EncryptKey>,
    pub(crate) keys: Arc<[DecryptKey]>,
}

impl Encryption {
    /// Checks that a private key is available for an object that is encrypted to the public key `to`. `None` means that
    /// the object is not encrypted.
    pub(crate) fn check(&self, object: impl ToString, to: Option<EncryptKey>) -> Result<()> {
        let Some(to) = to else { return Ok(()) };
        let known: Vec<_> = self.keys.iter().map(DecryptKey::encrypt_key).collect();
        if known.contains(&to) {
            return Ok(());
        }
        let known: Vec<_> = known.iter().map(ToString::to_string).collect();
        let given = match known[..] {
            [] => "no key was provided".to_owned(),
            _ => format!("the provided key belongs to {}", known.join(", ")),
        };
        let object = object.to_string();
        Err(Error::Encrypted { object, to, given })
    }
}
