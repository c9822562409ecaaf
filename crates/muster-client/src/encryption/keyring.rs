//! The keyring for client-side encryption, and its file format. `docs/guides/encrypted-payloads.md` specifies both.

use std::collections::BTreeMap;
use std::fmt;
use std::io::Write;
use std::path::Path;
use std::sync::Arc;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::hmac;
use ring::rand::{SecureRandom, SystemRandom};
use serde::{Deserialize, Serialize};

use crate::encryption::codec::{Binding, DataType, Encrypted};
use crate::error::{Error, Result};
use crate::secret_file;

const KEY_BYTES: usize = 32;
/// The HMAC label with which the key that generates nonces is derived from an encryption key.
const NONCE_KEY_LABEL: &[u8] = b"muster nonce key";
/// Maximum length of a key ID, which appears in content types and in encrypted text.
const ID_BYTES_MAX: usize = 32;

/// The keys with which a client encrypts and decrypts payloads. See
/// [`ClientBuilder::keyring`](crate::ClientBuilder::keyring).
///
/// The *current* key encrypts new data, and older keys are retained to decrypt existing data. A separate key, which
/// [`Self::rotate`] does not change, computes the digests that identify retried calls. Create a keyring with `muster keyring create` or
/// [`Self::create`].
#[derive(Clone)]
pub struct Keyring(Arc<Keys>);

struct Keys {
    current: String,
    by_id: BTreeMap<String, LessSafeKey>,
    digest: hmac::Key,
    /// The key that generates nonces. It is derived from the current encryption key, so that the holder of a retired
    /// keyring cannot predict nonces.
    nonce: hmac::Key,
}

/// The format of a keyring file. Keys are encoded in base64.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Stored {
    /// ID of the key that encrypts new data.
    current: String,
    /// All encryption keys, by ID.
    keys: BTreeMap<String, String>,
    /// The key for the payload digests with which the cluster recognises a retried call.
    digest: String,
}

/// A ciphertext and a keyed digest of its plaintext. The digest is never 0.
pub(crate) struct Sealed {
    pub digest: u64,
    pub bytes: Vec<u8>,
}

impl Keyring {
    /// Reads a keyring from a file. Fails if the file is world-readable.
    pub fn read(path: impl AsRef<Path>) -> Result<Self> {
        let path = path.as_ref();
        read_stored(path)?.open().map_err(|why| invalid(path, &why))
    }

    /// Parses the contents of a keyring file. Use this for keyrings from another source, such as a secret manager.
    pub fn parse(text: &str) -> Result<Self> {
        let stored: Stored = serde_json::from_str(text.trim_start_matches('\u{feff}'))
            .map_err(|error| keyring_error(malformed(&error)))?;
        stored.open().map_err(keyring_error)
    }

    /// Creates a keyring file with one key, accessible only to its owner, and returns the key's ID. Fails if the file
    /// already exists.
    pub fn create(path: impl AsRef<Path>) -> Result<String> {
        let id = "1".to_owned();
        let stored = Stored {
            current: id.clone(),
            keys: BTreeMap::from([(id.clone(), new_key()?)]),
            digest: new_key()?,
        };
        write(path.as_ref(), &stored).map_err(|error| invalid(path.as_ref(), &error.to_string()))?;
        Ok(id)
    }

    /// Adds a new key to a keyring file, makes it the current key, and returns its ID.
    pub fn rotate(path: impl AsRef<Path>) -> Result<String> {
        Self::add_key(path.as_ref(), false)
    }

    /// Like [`Self::rotate`], but also replaces the digest key. Use it after a keyring has leaked, because the old digest
    /// key lets its holder confirm a guess about a new payload.
    ///
    /// The cluster no longer recognises a retry of a call that was first made with the old digest key, and rejects it as
    /// a conflict.
    pub fn rotate_with_digest(path: impl AsRef<Path>) -> Result<String> {
        Self::add_key(path.as_ref(), true)
    }

    fn add_key(path: &Path, replace_digest: bool) -> Result<String> {
        let mut stored = read_stored(path)?;
        stored.open().map_err(|why| invalid(path, &why))?;
        if replace_digest {
            stored.digest = new_key()?;
        }
        let numbers = stored.keys.keys().filter_map(|id| id.parse::<u64>().ok());
        let id = (numbers.max().unwrap_or(0) + 1).to_string();
        stored.keys.insert(id.clone(), new_key()?);
        stored.current.clone_from(&id);
        let failed = |error: std::io::Error| invalid(path, &error.to_string());
        // Replace the file atomically, because another process may be reading it.
        let mut new = path.as_os_str().to_owned();
        new.push(".new");
        let new = Path::new(&new);
        write(new, &stored).map_err(failed)?;
        std::fs::rename(new, path).map_err(failed)?;
        Ok(id)
    }

    pub(crate) fn current(&self) -> &str {
        &self.0.current
    }

    /// Encrypts `plain` with the current key. The output is deterministic for the same `binding` (data type, tenant and
    /// job kind), `discriminator` and plaintext. Returns `None` if the plaintext is too long.
    pub(crate) fn seal(&self, binding: Binding<'_>, discriminator: &str, mut plain: Vec<u8>) -> Option<Sealed> {
        let key = self.0.by_id.get(&self.0.current)?;
        let binding = associated_data(binding);
        let mut digest = hmac::Context::with_key(&self.0.digest);
        digest.update(&binding);
        digest.update(&(discriminator.len() as u64).to_le_bytes());
        digest.update(discriminator.as_bytes());
        digest.update(&plain);
        let digest = digest.sign();
        // The nonce depends on everything that is encrypted, so it is never used for two different messages.
        let nonce = hmac::sign(&self.0.nonce, digest.as_ref());
        let nonce = nonce.as_ref().first_chunk::<NONCE_LEN>()?;
        let digest = u64::from_le_bytes(*digest.as_ref().get(NONCE_LEN..)?.first_chunk()?).max(1);
        let tag = key
            .seal_in_place_separate_tag(Nonce::assume_unique_for_key(*nonce), Aad::from(&binding), &mut plain)
            .ok()?;
        let bytes = [&nonce[..], &plain, tag.as_ref()].concat();
        Some(Sealed { digest, bytes })
    }

    #[cfg(feature = "worker")]
    pub(crate) fn digest(&self, plain: &[u8]) -> Option<[u8; 32]> {
        hmac::sign(&self.0.digest, plain).as_ref().first_chunk().copied()
    }

    pub(crate) fn open(&self, binding: Binding<'_>, key: &str, sealed: &[u8]) -> Result<Vec<u8>, Encrypted> {
        let id = || key.to_owned();
        let key = self.0.by_id.get(key).ok_or_else(|| Encrypted::NoKey { key: id() })?;
        let altered = || Encrypted::Altered { key: id() };
        let (nonce, content) = sealed.split_first_chunk::<NONCE_LEN>().ok_or_else(altered)?;
        let mut content = content.to_vec();
        let nonce = Nonce::assume_unique_for_key(*nonce);
        let opened = key.open_in_place(nonce, Aad::from(associated_data(binding)), &mut content);
        let length = opened.map_err(|_| altered())?.len();
        content.truncate(length);
        Ok(content)
    }
}

impl fmt::Debug for Keyring {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ids: Vec<_> = self.0.by_id.keys().collect();
        f.debug_struct("Keyring")
            .field("current", &self.0.current)
            .field("keys", &ids)
            .finish()
    }
}

impl Stored {
    fn open(&self) -> std::result::Result<Keyring, String> {
        let mut keys = BTreeMap::new();
        for (id, key) in &self.keys {
            let is_part = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'_' | b'-');
            if !(1..=ID_BYTES_MAX).contains(&id.len()) || !id.bytes().all(is_part) {
                return Err(format!(
                    "the key id {id:?} is invalid; use 1 to {ID_BYTES_MAX} characters from A-Z a-z 0-9 . _ -"
                ));
            }
            let key = UnboundKey::new(&AES_256_GCM, &decode_key(id, key)?).map_err(|error| error.to_string())?;
            keys.insert(id.clone(), LessSafeKey::new(key));
        }
        let Some(current) = self.keys.get(&self.current) else {
            return Err(format!("the current key {:?} is missing", self.current));
        };
        let current = hmac::Key::new(hmac::HMAC_SHA256, &decode_key(&self.current, current)?);
        Ok(Keyring(Arc::new(Keys {
            current: self.current.clone(),
            by_id: keys,
            digest: hmac::Key::new(hmac::HMAC_SHA256, &decode_key("digest", &self.digest)?),
            nonce: hmac::Key::new(hmac::HMAC_SHA256, hmac::sign(&current, NONCE_KEY_LABEL).as_ref()),
        })))
    }
}

/// Encodes the associated data that is authenticated with a ciphertext. Each part has a length prefix, so that the
/// encoding is unambiguous.
fn associated_data(binding: Binding<'_>) -> Vec<u8> {
    let what: &[u8] = match binding.what {
        DataType::Payload => b"payload",
        DataType::Result => b"result",
        DataType::Error => b"error",
    };
    let mut name = Vec::new();
    for part in [what, binding.tenant.as_bytes(), binding.kind.as_bytes()] {
        name.extend((part.len() as u64).to_le_bytes());
        name.extend(part);
    }
    name
}

fn decode_key(id: &str, text: &str) -> std::result::Result<[u8; KEY_BYTES], String> {
    let bytes = BASE64_STANDARD
        .decode(text)
        .ok()
        .and_then(|bytes| bytes.try_into().ok());
    bytes.ok_or_else(|| format!("key {id} is not {KEY_BYTES} bytes in base64"))
}

fn new_key() -> Result<String> {
    let mut key = [0; KEY_BYTES];
    let made = SystemRandom::new().fill(&mut key);
    made.map_err(|_| keyring_error("the system random number generator failed".to_owned()))?;
    Ok(BASE64_STANDARD.encode(key))
}

fn read_stored(path: &Path) -> Result<Stored> {
    let bytes = secret_file::read(path).map_err(keyring_error)?;
    serde_json::from_slice(&bytes).map_err(|error| invalid(path, &malformed(&error)))
}

/// Describes a parse error in a keyring file without revealing the file's contents. serde's own message would quote a
/// value of the wrong type.
fn malformed(error: &serde_json::Error) -> String {
    if !error.is_data() {
        return format!("not valid JSON: {error}");
    }
    let (line, column) = (error.line(), error.column());
    format!(
        "not a keyring at line {line} column {column}: expected an object with exactly `current`, `keys` and `digest`"
    )
}

/// Creates a keyring file that only its owner can access. Fails if the file exists.
fn write(path: &Path, stored: &Stored) -> std::io::Result<()> {
    let mut options = std::fs::OpenOptions::new();
    options.write(true).create_new(true);
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
    let mut file = options.open(path)?;
    file.write_all(serde_json::to_string_pretty(stored)?.as_bytes())?;
    file.write_all(b"\n")?;
    file.sync_all()
}

fn keyring_error(message: String) -> Error {
    Error::Invalid {
        field: "keyring",
        message,
    }
}

fn invalid(path: &Path, why: &str) -> Error {
    keyring_error(format!("{}: {why}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keyring_file_is_private_and_never_overwritten() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("keys");
        Keyring::create(&file).unwrap();
        let text = std::fs::read_to_string(&file).unwrap();
        assert!(Keyring::create(&file).is_err(), "there is one");
        assert_eq!(std::fs::read_to_string(&file).unwrap(), text);
        let keyring = Keyring::parse(&text).unwrap();
        assert_eq!(format!("{keyring:?}"), "Keyring { current: \"1\", keys: [\"1\"] }");
        #[cfg(unix)]
        {
            use std::os::unix::fs::PermissionsExt;
            Keyring::rotate(&file).unwrap();
            assert_eq!(file.metadata().unwrap().permissions().mode() & 0o777, 0o600);
            std::fs::set_permissions(&file, std::fs::Permissions::from_mode(0o604)).unwrap();
            let message = Keyring::read(&file).unwrap_err().to_string();
            assert!(message.contains("chmod o-rwx"), "{message}");
        }
    }

    #[test]
    fn invalid_keyring_is_rejected_without_quoting_secrets() {
        let key = BASE64_STANDARD.encode([7; KEY_BYTES]);
        let text = |current: &str, id: &str, key: &str| {
            format!("{{\"current\":\"{current}\",\"keys\":{{\"{id}\":\"{key}\"}},\"digest\":\"{key}\"}}")
        };
        assert!(Keyring::parse(&text("a", "a", &key)).is_ok());
        for (wrong, expected) in [
            (text("b", "a", &key), "keyring: the current key \"b\" is missing"),
            (text("a", "a", "c2VjcmV0"), "keyring: key a is not 32 bytes in base64"),
            (text("a b", "a b", &key), "keyring: the key id \"a b\" is invalid"),
            ("\"c2VjcmV0\"".into(), "keyring: not a keyring at line 1"),
            (
                "{\n\"current\": \"a\",\n}".into(),
                "keyring: not valid JSON: trailing comma at line 3",
            ),
        ] {
            let message = Keyring::parse(&wrong).unwrap_err().to_string();
            assert!(message.starts_with(expected) && !message.contains("c2Vj"), "{message}");
        }
    }

    #[test]
    fn retired_keyring_cannot_reproduce_nonce_or_rotated_digest() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("keys");
        let seal = || {
            let binding = Binding {
                what: DataType::Payload,
                tenant: "shop",
                kind: "pay",
            };
            Keyring::read(&file)
                .unwrap()
                .seal(binding, "order-17", b"yes".to_vec())
                .unwrap()
        };
        Keyring::create(&file).unwrap();
        let guess = seal();
        Keyring::rotate(&file).unwrap();
        assert_ne!(seal().bytes[..NONCE_LEN], guess.bytes[..NONCE_LEN]);
        assert_eq!(seal().digest, guess.digest);
        Keyring::rotate_with_digest(&file).unwrap();
        assert_ne!(seal().digest, guess.digest);
    }
}
