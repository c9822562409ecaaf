//! The body of an encrypted file: individually authenticated 64 KiB chunks, so that any file can be processed in
//! constant memory. The last chunk is flagged, so truncation is detected.

use ring::aead::{Aad, LessSafeKey, NONCE_LEN, Nonce};

use super::head;
use super::keys::{DecryptKey, EncryptKey};
use crate::error::{Error, Result};

const CHUNK: usize = 64 << 10;
const TAG_LEN: usize = 16;
/// The size of an `age` file's header with one recipient, including its salt.
const HEAD: u64 = 184;

/// Returns the size of an encrypted file whose plaintext has `bytes` bytes.
pub(crate) fn sealed_length(bytes: u64) -> u64 {
    HEAD + bytes + bytes.div_ceil(CHUNK as u64).max(1) * TAG_LEN as u64
}

/// Generates the nonce for each chunk of an encrypted file: the chunk number, followed by a byte that flags the last
/// chunk.
struct Counter(u64);

impl Counter {
    fn next(&mut self, is_last: bool) -> Nonce {
        let mut nonce = [0; NONCE_LEN];
        nonce[3..11].copy_from_slice(&self.0.to_be_bytes());
        nonce[11] = u8::from(is_last);
        self.0 += 1;
        Nonce::assume_unique_for_key(nonce)
    }
}

/// Encrypts a stream of bytes in the `age` format.
pub(crate) struct Sealer {
    cipher: LessSafeKey,
    counter: Counter,
    rest: Vec<u8>,
}

impl Sealer {
    /// Starts an encrypted file for the recipient `to`, and writes its header to `out`.
    pub(crate) fn new(to: &EncryptKey, out: &mut Vec<u8>) -> Result<Self> {
        let (head, cipher) = head::write(to).ok_or_else(failed)?;
        out.extend(head);
        Ok(Self {
            cipher,
            counter: Counter(0),
            rest: Vec::with_capacity(CHUNK),
        })
    }

    pub(crate) fn push(&mut self, mut bytes: &[u8], out: &mut Vec<u8>) -> Result<()> {
        while !bytes.is_empty() {
            // Only now is it certain that this chunk is not the last.
            if self.rest.len() == CHUNK {
                self.process_chunk(false, out)?;
            }
            let (now, later) = bytes.split_at(bytes.len().min(CHUNK - self.rest.len()));
            self.rest.extend_from_slice(now);
            bytes = later;
        }
        Ok(())
    }

    pub(crate) fn finish(mut self, out: &mut Vec<u8>) -> Result<()> {
        self.process_chunk(true, out)
    }

    fn process_chunk(&mut self, is_last: bool, out: &mut Vec<u8>) -> Result<()> {
        let nonce = self.counter.next(is_last);
        let tag = self
            .cipher
            .seal_in_place_separate_tag(nonce, Aad::empty(), &mut self.rest);
        let tag = tag.map_err(|_| failed())?;
        out.extend_from_slice(&self.rest);
        out.extend_from_slice(tag.as_ref());
        self.rest.clear();
        Ok(())
    }
}

fn failed() -> Error {
    Error::Invalid("a cryptographic operation failed".to_owned())
}

/// The error message for content that cannot be decrypted.
const CHANGED: &str = "it was modified, or is encrypted to a different key";

/// Decrypts a stream of bytes in the `age` format.
pub(crate) struct Opener<'a> {
    object: String,
    keys: &'a [DecryptKey],
    /// The cipher for the file's content, or `None` until the whole header has arrived.
    cipher: Option<LessSafeKey>,
    counter: Counter,
    rest: Vec<u8>,
}

impl<'a> Opener<'a> {
    pub(crate) fn new(object: impl ToString, keys: &'a [DecryptKey]) -> Self {
        Self {
            object: object.to_string(),
            keys,
            cipher: None,
            counter: Counter(0),
            rest: Vec::new(),
        }
    }

    pub(crate) fn push(&mut self, bytes: &[u8], out: &mut Vec<u8>) -> Result<()> {
        self.rest.extend_from_slice(bytes);
        if self.cipher.is_none() {
            match head::end(&self.rest) {
                Some(end) => {
                    let cipher = head::read(&self.rest[..end], self.keys);
                    self.cipher = Some(cipher.ok_or_else(|| self.wrong(CHANGED))?);
                    self.rest.drain(..end);
                }
                None if self.rest.len() > head::BYTES_MAX => {
                    return Err(self.wrong("it is not in the encrypted backup format"));
                }
                None => return Ok(()),
            }
        }
        // The last chunk is decrypted by `finish`.
        let whole = (self.rest.len().saturating_sub(1)) / (CHUNK + TAG_LEN);
        let mut rest = std::mem::take(&mut self.rest);
        for chunk in rest.as_chunks_mut::<{ CHUNK + TAG_LEN }>().0.iter_mut().take(whole) {
            self.process_chunk(chunk, false, out)?;
        }
        rest.drain(..whole * (CHUNK + TAG_LEN));
        self.rest = rest;
        Ok(())
    }

    pub(crate) fn finish(mut self, out: &mut Vec<u8>) -> Result<()> {
        let mut rest = std::mem::take(&mut self.rest);
        self.process_chunk(&mut rest, true, out)
    }

    fn process_chunk(&mut self, chunk: &mut [u8], is_last: bool, out: &mut Vec<u8>) -> Result<()> {
        let nonce = self.counter.next(is_last);
        let Some(cipher) = &self.cipher else {
            return Err(self.wrong("it is truncated"));
        };
        let opened = cipher.open_in_place(nonce, Aad::empty(), chunk);
        out.extend_from_slice(opened.map_err(|_| self.wrong(CHANGED))?);
        Ok(())
    }

    fn wrong(&self, reason: &str) -> Error {
        Error::tampered(&self.object, reason)
    }
}

/// Encrypts a small buffer in one call.
pub(crate) fn seal(to: &EncryptKey, bytes: &[u8]) -> Result<Vec<u8>> {
    let mut out = Vec::new();
    let mut sealer = Sealer::new(to, &mut out)?;
    sealer.push(bytes, &mut out)?;
    sealer.finish(&mut out)?;
    Ok(out)
}

/// Decrypts a small buffer in one call.
pub(crate) fn open(object: &str, bytes: &[u8], keys: &[DecryptKey]) -> Result<Vec<u8>> {
    let mut out = Vec::new();
    let mut opener = Opener::new(object, keys);
    opener.push(bytes, &mut out)?;
    opener.finish(&mut out)?;
    Ok(out)
}
