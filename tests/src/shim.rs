//! A preloaded library that records a node's syncs and makes selected ones fail.

use std::path::{Path, PathBuf};
use std::process::Command;

/// Compiles the library into `dir` and returns its path, or `None` if there is no C compiler.
pub fn sync_shim(dir: &Path) -> Option<PathBuf> {
    let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("shims/sync.c");
    let library = dir.join("sync-shim.so");
    if library.is_file() {
        return Some(library);
    }
    let compiled = Command::new("cc")
        .args(["-shared", "-fPIC", "-O1", "-Wall", "-o"])
        .arg(&library)
        .arg(source)
        .arg("-ldl")
        .status();
    compiled.ok()?.success().then_some(library)
}

/// The syncs that the library recorded.
#[derive(Clone, Debug, Default)]
pub struct Syncs {
    /// The kind of file of each sync, in order.
    pub kinds: Vec<String>,
    /// The kind of file and the time of the failed sync, in milliseconds since the Unix epoch.
    pub failed: Option<(String, u64)>,
}

impl Syncs {
    /// Reads the syncs that have been recorded in `log` so far.
    pub fn read(log: &Path) -> Self {
        let mut syncs = Self::default();
        for line in std::fs::read_to_string(log).unwrap_or_default().lines() {
            let words: Vec<_> = line.split(' ').collect();
            if let [_, kind, ..] = words[..] {
                syncs.kinds.push(kind.to_owned());
                if let [_, _, at] = words[..] {
                    syncs.failed = Some((kind.to_owned(), at.parse().unwrap_or(0)));
                }
            }
        }
        syncs
    }
}
