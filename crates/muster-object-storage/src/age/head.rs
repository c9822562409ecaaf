//! The header of an encrypted file, which contains the file key encrypted to the recipient.

use base64::Engine;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::hkdf::{HKDF_SHA256, Salt};
use ring::hmac;
use ring::rand::{SecureRandom, SystemRandom};
use x25519_dalek::PublicKey;

use super::keys::{DecryptKey, EncryptKey};

const VERSION: &str = "age-encryption.org/v1\n";
/// One for each reader; the next line is the wrapped key.
const READER: &str = "-> X25519 ";
const END: &str = "---";
const FILE_KEY: usize = 16;
/// What follows the head, and makes the key of the content.
pub(super) const SALT: usize = 16;
/// Longest head. Ours have 184 bytes.
pub(super) const BYTES_MAX: usize = 16 << 10;

/// Derives 32 bytes.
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

/// The key that wraps the key of a file, by what both sides know. It is used once, so its nonce is zero.
fn wrapping(shared: &[u8; 32], share: &[u8; 32], reader: &EncryptKey) -> Option<LessSafeKey> {
    let salt = [&share[..], &reader.0].concat();
    cipher(&derive(shared, &salt, "age-encryption.org/v1/X25519")?)
}

fn once() -> Nonce {
    Nonce::assume_unique_for_key([0; NONCE_LEN])
}

fn mark(file_key: &[u8], head: &str) -> Option<hmac::Tag> {
    let key = hmac::Key::new(hmac::HMAC_SHA256, &derive(file_key, &[], "header")?);
    Some(hmac::sign(&key, head.as_bytes()))
}

/// A new head with its salt, and the cipher of the content.
pub(super) fn write(to: &EncryptKey) -> Option<(Vec<u8>, LessSafeKey)> {
    let (mut file_key, mut salt) = ([0; FILE_KEY], [0; SALT]);
    SystemRandom::new().fill(&mut file_key).ok()?;
    SystemRandom::new().fill(&mut salt).ok()?;
    let own = DecryptKey::random().ok()?;
    let share = own.encrypt_key().0;
    let shared = own.0.diffie_hellman(&PublicKey::from(to.0));
    let mut wrapped = file_key.to_vec();
    wrapping(shared.as_bytes(), &share, to)?
        .seal_in_place_append_tag(once(), Aad::empty(), &mut wrapped)
        .ok()?;
    let text = |bytes: &[u8]| STANDARD_NO_PAD.encode(bytes);
    let head = format!("{VERSION}{READER}{}\n{}\n{END}", text(&share), text(&wrapped));
    let mark = mark(&file_key, &head)?;
    let mut head = format!("{head} {}\n", text(mark.as_ref())).into_bytes();
    head.extend(salt);
    Some((head, cipher(&derive(&file_key, &salt, "payload")?)?))
}

/// Where a head ends with its salt; `None`: later.
pub(super) fn end(bytes: &[u8]) -> Option<usize> {
    let begins = bytes.windows(5).position(|window| window == b"\n--- ")? + 1;
    let line = bytes[begins..].iter().position(|byte| *byte == b'\n')? + 1;
    let end = begins + line + SALT;
    (end <= bytes.len()).then_some(end)
}

/// The cipher of the content, if one of the keys is meant and nothing was changed.
pub(super) fn read(whole: &[u8], keys: &[DecryptKey]) -> Option<LessSafeKey> {
    let (text, salt) = whole.split_at_checked(whole.len().checked_sub(SALT)?)?;
    let text = std::str::from_utf8(text).ok()?;
    let (readers, given) = text.strip_suffix('\n')?.rsplit_once(' ')?;
    let given = STANDARD_NO_PAD.decode(given).ok()?;
    let mut lines = readers.strip_prefix(VERSION)?.lines();
    while let Some(line) = lines.next() {
        let Some(share) = line.strip_prefix(READER) else {
            continue;
        };
        let share: [u8; 32] = STANDARD_NO_PAD.decode(share).ok()?.try_into().ok()?;
        let wrapped = STANDARD_NO_PAD.decode(lines.next()?).ok()?;
        for key in keys {
            let shared = key.0.diffie_hellman(&PublicKey::from(share));
            let mut wrapped = wrapped.clone();
            let opened = wrapping(shared.as_bytes(), &share, &key.encrypt_key())?;
            let Ok(file_key) = opened.open_in_place(once(), Aad::empty(), &mut wrapped) else {
                continue;
            };
            let key = hmac::Key::new(hmac::HMAC_SHA256, &derive(file_key, &[], "header")?);
            hmac::verify(&key, readers.as_bytes(), &given).ok()?;
            return cipher(&derive(file_key, salt, "payload")?);
        }
    }
    None
}
