//! Checks that `src/public.rs` matches `proto/`. After changing `proto/`, regenerate it with `MUSTER_WRITE_FIXTURES=1
//! cargo nextest run -p muster-proto`.

#![allow(clippy::unwrap_used, missing_docs, reason = "a test")]

use std::path::Path;

/// The code that the build script generated from the current `proto/`.
const GENERATED: &str = include_str!(concat!(env!("OUT_DIR"), "/public/muster.v1.rs"));

#[test]
fn checked_in_client_code_matches_proto_files() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/public.rs");
    if std::env::var_os("MUSTER_WRITE_FIXTURES").is_some_and(|set| set == "1") {
        std::fs::write(&path, GENERATED).unwrap();
    }
    assert!(
        std::fs::read_to_string(&path).unwrap() == GENERATED,
        "src/public.rs is older than proto/: write it anew with MUSTER_WRITE_FIXTURES=1 cargo nextest run -p muster-proto"
    );
}
