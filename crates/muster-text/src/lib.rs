//! Parses durations, sizes, addresses and text files. `cluster.toml` and the command line both use this crate, so they
//! accept the same notation.
//!
//! This crate is internal to Muster and has no stable API.

use std::fmt;

use serde::de::{Error, Visitor};

pub mod address;
pub mod duration;
pub mod file;
pub mod size;

/// A serde visitor that parses a value from a string.
struct ParseVisitor<T> {
    parse: fn(&str) -> Result<T, String>,
    /// Describes the expected format in the error for a value that is not a string, such as a bare number.
    form: &'static str,
}

impl<T> Visitor<'_> for ParseVisitor<T> {
    type Value = T;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.form)
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<T, E> {
        (self.parse)(text).map_err(E::custom)
    }
}
