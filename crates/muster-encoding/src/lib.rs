//! The binary format of stored values, which lets their types gain fields and variants. Internal to Muster; not a stable API.
//!
//! Integers, strings and byte strings use the standard format of bincode 2: an integer up to 250 takes one byte, and a larger
//! one takes a marker byte followed by its little-endian bytes. Lists and maps start with their length, an option with 0 or 1,
//! and an enum with the index of its variant.
//!
//! This crate adds the framing of structs. A struct starts with one byte that counts its fields, and trailing fields that are
//! *zero* are omitted. Zero is the value that the byte 0 decodes to: 0, `false`, `None`, an empty string or list, the first
//! variant of an enum if it has no fields, or a struct that contains only zeros.
//!
//! A type can therefore be extended in two ways:
//! - Append a field to a struct or to a variant with named fields. The field is zero in all existing data, so zero must
//!   preserve the previous behaviour.
//! - Append a variant to an enum.
//!
//! Data that contains an unknown field or variant is rejected with [`Error::Newer`]. As long as the additions are unused, old
//! and new versions write identical bytes. Never reorder or remove fields and variants.

mod decode;
mod encode;
mod error;
mod key;

pub use decode::{FieldCounts, decode, decode_first_field};
pub use encode::encode_into;
pub use error::Error;
pub use key::{KeyPart, KeyParts, write_key};

/// The largest integer that bincode encodes as a single byte.
const SINGLE_BYTE_MAX: u8 = 250;

#[cfg(test)]
mod tests;
