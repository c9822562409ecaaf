//! The header of a file in the `age` encryption format, which contains the file key encrypted to the recipient.

use base64::Engine;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::hkdf::{HKDF_SHA256, Salt};
use ring::hmac;
use ring::rand::{SecureRandom, SystemRandom};
use x25519_dalek::PublicKey;

use super::keys::{DecryptKey, EncryptKey};

const VERSION: &str = "age-encryption.org/v1\n";
/// The start of the line that describes a recipient in an `age` file's header. The line after it holds the file key,
/// encrypted to that recipient.
const RECIPIENT: &str = "-> X25519 ";
const END: &str = "---";
const FILE_KEY: usize = 16;
/// The size of the salt that follows an `age` file's header and is used to derive the key that encrypts the content.
pub(super) const SALT: usize = 16;
/// Maximum size of an encrypted file's header. Headers written by Muster have 184 bytes.
pub(super) const BYTES_MAX: usize = 16 << 10;

/// Derives a 32-byte key with HKDF-SHA256.
fn derive(secret: &[u8], salt: &[u8], purpose: &str) -> Option<[u8; 32]> {
    let mut key = [0; 32];
    let derived = Salt::new(HKDF_SHA256, salt).extract(secret);
    let purpose = [purpose.as_bytes()];
    derived.expand(&purpose, HKDF_SHA256).ok()?.fill(&mut key).ok()?;
    Some(key)
}

pub(super) fn cipher(key: &[u8; 32]) -> Option<LessSafeKey> {
    Some(LessSafeKey::new(UnboundKey::new(&CHACHA20_POLY1305, key).ok()?))
}

/// Derives the key that encrypts an `age` file's file key from the X25519 shared secret. It is used only once, so its
/// nonce can be zero.
fn wrapping_key(shared: &[u8; 32], share: &[u8; 32], recipient: &EncryptKey) -> Option<LessSafeKey> {
    let salt = [&share[..], &recipient.0].concat();
    cipher(&derive(shared, &salt, "age-encryption.org/v1/X25519")?)
}

fn zero_nonce() -> Nonce {
    Nonce::assume_unique_for_key([0; NONCE_LEN])
}

fn header_mac(file_key: &[u8], head: &str) -> Option<hmac::Tag> {
    let key = hmac::Key::new(hmac::HMAC_SHA256, &derive(file_key, &[], "header")?);
    Some(hmac::sign(&key, head.as_bytes()))
}

/// Generates the header and salt of an `age` file that is encrypted to `to`, and returns them with the cipher for the
/// file's content.
pub(super) fn write(to: &EncryptKey) -> Option<(Vec<u8>, LessSafeKey)> {
    let (mut file_key, mut salt) = ([0; FILE_KEY], [0; SALT]);
    SystemRandom::new().fill(&mut file_key).ok()?;
    SystemRandom::new().fill(&mut salt).ok()?;
    let own = DecryptKey::random().ok()?;
    let share = own.encrypt_key().0;
    let shared = own.0.diffie_hellman(&PublicKey::from(to.0));
    let mut wrapped = file_key.to_vec();
    wrapping_key(shared.as_bytes(), &share, to)?
        .seal_in_place_append_tag(zero_nonce(), Aad::empty(), &mut wrapped)
        .ok()?;
    let text = |bytes: &[u8]| STANDARD_NO_PAD.encode(bytes);
    let head = format!("{VERSION}{RECIPIENT}{}\n{}\n{END}", text(&share), text(&wrapped));
    let mac = header_mac(&file_key, &head)?;
    let mut head = format!("{head} {}\n", text(mac.as_ref())).into_bytes();
    head.extend(salt);
    Some((head, cipher(&derive(&file_key, &salt, "payload")?)?))
}

/// Returns the offset just past an encrypted file's header and salt, or `None` if `bytes` does not yet contain all of
/// them.
pub(super) fn end(bytes: &[u8]) -> Option<usize> {
    let mac_line_start = bytes.windows(5).position(|window| window == b"\n--- ")? + 1;
    let line = bytes[mac_line_start..].iter().position(|byte| *byte == b'\n')? + 1;
    let end = mac_line_start + line + SALT;
    (end <= bytes.len()).then_some(end)
}

/// Parses an `age` file's header and returns the cipher for its content, if one of `keys` is a recipient and the header
/// is unmodified.
pub(super) fn read(whole: &[u8], keys: &[DecryptKey]) -> Option<LessSafeKey> {
    let (text, salt) = whole.split_at_checked(whole.len().checked_sub(SALT)?)?;
    let text = std::str::from_utf8(text).ok()?;
    let (header, given) = text.strip_suffix('\n')?.rsplit_once(' ')?;
    let given = STANDARD_NO_PAD.decode(given).ok()?;
    let mut lines = header.strip_prefix(VERSION)?.lines();
    while let Some(line) = lines.next() {
        let Some(share) = line.strip_prefix(RECIPIENT) else {
            continue;
        };
        let share: [u8; 32] = STANDARD_NO_PAD.decode(share).ok()?.try_into().ok()?;
        let wrapped = STANDARD_NO_PAD.decode(lines.next()?).ok()?;
        for key in keys {
            let shared = key.0.diffie_hellman(&PublicKey::from(share));
            let mut wrapped = wrapped.clone();
            let opened = wrapping_key(shared.as_bytes(), &share, &key.encrypt_key())?;
            let Ok(file_key) = opened.open_in_place(zero_nonce(), Aad::empty(), &mut wrapped) else {
                continue;
            };
            let key = hmac::Key::new(hmac::HMAC_SHA256, &derive(file_key, &[], "header")?);
            hmac::verify(&key, header.as_bytes(), &given).ok()?;
            return cipher(&derive(file_key, salt, "payload")?);
        }
    }
    None
}
