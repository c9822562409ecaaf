//! Encodes the storage keys of rows as a tag byte followed by the key's parts, so that byte order matches key order.
//!
//! Integers are big-endian. A name ends with a zero byte unless it is the last part. A zero inside a name is followed
//! by 255, which never occurs in UTF-8.

use std::sync::Arc;

use crate::Error;

/// One component of a storage key, such as an integer or a name, encoded so that byte order matches value order.
pub trait KeyPart {
    /// Appends the encoding of this key component to `out`. `last` is true for the final component of the key.
    fn write(&self, last: bool, out: &mut Vec<u8>);
    /// Decodes a key component from the start of `rest` and advances `rest` past it.
    fn read(last: bool, rest: &mut &[u8]) -> Result<Self, Error>
    where
        Self: Sized;
}

/// Encodes a storage key as the byte `tag` followed by its parts.
pub fn write_key(tag: u8, parts: &[&dyn KeyPart]) -> Vec<u8> {
    let mut out = vec![tag];
    for (at, part) in parts.iter().enumerate() {
        part.write(at + 1 == parts.len(), &mut out);
    }
    out
}

/// Decodes the components of an encoded storage key in order.
#[derive(Debug)]
pub struct KeyParts<'a> {
    rest: &'a [u8],
    left: usize,
}

impl<'a> KeyParts<'a> {
    /// Decodes a storage key from the bytes after its leading tag byte, which must contain exactly `left` parts.
    pub fn read<K>(rest: &'a [u8], left: usize, key: impl FnOnce(&mut Self) -> Result<K, Error>) -> Result<K, Error> {
        let mut parts = Self { rest, left };
        let key = key(&mut parts)?;
        match parts.rest.len() {
            0 => Ok(key),
            more => Err(Error::other(format!("{more} unexpected trailing bytes"))),
        }
    }

    /// Decodes the next component of the storage key.
    pub fn take<P: KeyPart>(&mut self) -> Result<P, Error> {
        self.left = self.left.saturating_sub(1);
        P::read(self.left == 0, &mut self.rest)
    }
}

impl<const N: usize> KeyPart for [u8; N] {
    fn write(&self, _: bool, out: &mut Vec<u8>) {
        out.extend_from_slice(self);
    }
    fn read(_: bool, rest: &mut &[u8]) -> Result<Self, Error> {
        let (part, after) = rest
            .split_first_chunk::<N>()
            .ok_or_else(|| Error::other(format!("it has {} bytes; expected {N}", rest.len())))?;
        *rest = after;
        Ok(*part)
    }
}

macro_rules! big_endian {
    ($($integer:ty),*) => {$(
        impl KeyPart for $integer {
            fn write(&self, last: bool, out: &mut Vec<u8>) {
                self.to_be_bytes().write(last, out);
            }
            fn read(last: bool, rest: &mut &[u8]) -> Result<Self, Error> {
                KeyPart::read(last, rest).map(Self::from_be_bytes)
            }
        }
    )*};
}

big_endian!(u8, u32, u64, u128);

impl KeyPart for Arc<str> {
    fn write(&self, last: bool, out: &mut Vec<u8>) {
        if last {
            out.extend_from_slice(self.as_bytes());
            return;
        }
        for byte in self.bytes() {
            out.push(byte);
            if byte == 0 {
                out.push(u8::MAX);
            }
        }
        out.push(0);
    }

    fn read(last: bool, rest: &mut &[u8]) -> Result<Self, Error> {
        if last {
            return text(std::mem::take(rest));
        }
        let mut name = Vec::new();
        while let Some((byte, after)) = rest.split_first() {
            *rest = after;
            if *byte != 0 {
                name.push(*byte);
                continue;
            }
            if rest.first() != Some(&u8::MAX) {
                return text(&name);
            }
            *rest = &rest[1..];
            name.push(0);
        }
        Err(Error::other("it is truncated inside a name"))
    }
}

fn text(bytes: &[u8]) -> Result<Arc<str>, Error> {
    let text = std::str::from_utf8(bytes).map_err(|err| Error::other(format!("its name is not valid UTF-8: {err}")))?;
    Ok(text.into())
}
