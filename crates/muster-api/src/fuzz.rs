//! The fuzz target for JSON requests. `muster-service` has the targets for requests that are already decoded.

use crate::server::json;

/// A fuzz target: its name, and a function that must accept any input without panicking.
pub type Target = (&'static str, fn(&[u8]));

/// The fuzz targets of this crate.
pub const TARGETS: &[Target] = &[("api-json", json::fuzz::request)];

#[cfg(test)]
mod tests {
    use super::*;

    include!("../../../tests/fuzz/replay.rs");

    fn seeds() -> Vec<(&'static str, Vec<u8>)> {
        json::fuzz::seeds().into_iter().map(|seed| ("api-json", seed)).collect()
    }
}
