//! Text that people write: durations, sizes, and files as their editors save them. `cluster.toml` and the command line read both
//! with this crate, so that what one takes the other takes too.

use std::fmt;

use serde::de::{Error, Visitor};

pub mod address;
pub mod duration;
pub mod file;
pub mod size;

/// A value that is written as text.
struct Written<T> {
    parse: fn(&str) -> Result<T, String>,
    /// What to write, for those who wrote no text but a bare number.
    form: &'static str,
}

impl<T> Visitor<'_> for Written<T> {
    type Value = T;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.form)
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<T, E> {
        (self.parse)(text).map_err(E::custom)
    }
}
