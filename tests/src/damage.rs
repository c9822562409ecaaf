//! Corrupts the data directory of a stopped or running node.

use std::fs;
use std::io::Write;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

/// Returns the files in `dir` that have one of the extensions, largest first.
pub fn files(dir: &Path, extensions: &[&str]) -> Vec<PathBuf> {
    let pass = |path: &Path| {
        path.extension()
            .is_some_and(|found| extensions.iter().any(|known| found == *known))
    };
    let mut found: Vec<_> = fs::read_dir(dir)
        .expect("a directory")
        .map(|entry| entry.expect("an entry").path())
        .filter(|path| path.is_file() && pass(path))
        .collect();
    found.sort_by_key(|path| std::cmp::Reverse(path.metadata().map_or(0, |found| found.len())));
    found
}

/// Returns the directory of the node's current state store.
pub fn state(data: &Path) -> PathBuf {
    let found = fs::read_dir(data)
        .expect("a directory")
        .map(|entry| entry.expect("an entry").path());
    let mut states = found.filter(|path| path.is_dir() && path.to_string_lossy().contains("/state-"));
    states.next().expect("a state")
}

/// Flips one bit in every 4 KiB of a file, in place.
pub fn flip(path: &Path) {
    let file = fs::OpenOptions::new()
        .read(true)
        .write(true)
        .open(path)
        .expect("a file");
    let length = file.metadata().expect("a file").len();
    for at in (0..length).step_by(4096) {
        let at = (at + 1234).min(length - 1);
        let mut byte = [0];
        file.read_exact_at(&mut byte, at).expect("a byte");
        byte[0] ^= 0x10;
        file.write_all_at(&byte, at).expect("a byte");
    }
}

/// Corrupts the Raft log of a stopped node: its RocksDB table files, and the write-ahead file that holds the newest
/// entries.
pub fn corrupt_log(data: &Path) {
    for file in files(&data.join("log"), &["log", "sst"]) {
        if file.metadata().is_ok_and(|found| found.len() > 0) {
            flip(&file);
        }
    }
}

/// Corrupts all RocksDB table files of a node's state store.
pub fn corrupt_state(data: &Path) {
    // A state store that has never been flushed has no tables.
    for file in files(&state(data), &["sst"]) {
        flip(&file);
    }
}

/// Corrupts both copies of a node's high-water mark, the file that preserves its Raft vote if the log is lost.
pub fn corrupt_marks(data: &Path) {
    for name in ["mark-a", "mark-b"] {
        let mut file = fs::OpenOptions::new()
            .write(true)
            .open(data.join(name))
            .expect("a mark");
        file.write_all(&[0xff; 40]).expect("a mark");
    }
}

/// Copies a directory recursively.
pub fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).expect("a directory");
    for entry in fs::read_dir(from).expect("a directory") {
        let entry = entry.expect("an entry");
        let target = to.join(entry.file_name());
        let kind = entry.file_type().expect("a type");
        if kind.is_dir() {
            copy(&entry.path(), &target);
        } else if kind.is_file() {
            fs::copy(entry.path(), target).expect("a copy");
        }
    }
}
