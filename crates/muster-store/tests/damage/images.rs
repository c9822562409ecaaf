//! The kinds of corruption, and the copies of a data directory to which they are applied.

use std::fs;
use std::path::{Path, PathBuf};

use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};

/// The size of a file block in bytes. The corruption tests flip one bit in each block of a file.
const BLOCK: u64 = 4096;
/// The maximum number of bytes truncated from a long file.
const TAIL: u64 = 64 << 10;

/// One corruption of a data directory.
#[derive(Clone, Debug)]
pub enum Damage {
    /// One bit of a file is flipped.
    Flip { file: PathBuf, at: u64, bit: u8 },
    /// A block reads as zeros.
    Zero { file: PathBuf, at: u64 },
    /// A file is truncated.
    Cut { file: PathBuf, length: u64 },
    /// Bytes are appended to a file.
    Grow { file: PathBuf },
    /// A file is deleted.
    Delete { file: PathBuf },
    /// The contents of two files are swapped.
    Swap { file: PathBuf, other: PathBuf },
    /// These files or directories are restored from an older copy.
    RollBack { what: Vec<&'static str> },
}

impl Damage {
    /// Returns the name of this kind of corruption for the table of totals.
    pub fn kind(&self) -> &'static str {
        match self {
            Self::Flip { .. } => "bit flipped",
            Self::Zero { .. } => "block of zeros",
            Self::Cut { .. } => "end cut off",
            Self::Grow { .. } => "bytes appended",
            Self::Delete { .. } => "file deleted",
            Self::Swap { .. } => "files swapped",
            Self::RollBack { .. } => "rolled back",
        }
    }

    /// Returns the role of the corrupted file in the data directory, such as `state: tables`, for the table of totals.
    pub fn file_kind(&self) -> String {
        match self {
            Self::Flip { file, .. }
            | Self::Zero { file, .. }
            | Self::Cut { file, .. }
            | Self::Grow { file }
            | Self::Delete { file }
            | Self::Swap { file, .. } => file_kind(file),
            Self::RollBack { what } => what.join(", "),
        }
    }

    /// Applies the corruption to `dir`. `older` is an earlier copy of the directory, for rollbacks.
    pub fn apply(&self, dir: &Path, older: &Path) {
        match self {
            Self::Flip { file, at, bit } => {
                let mut bytes = fs::read(dir.join(file)).unwrap();
                bytes[*at as usize] ^= 1 << bit;
                fs::write(dir.join(file), bytes).unwrap();
            }
            Self::Zero { file, at } => {
                let mut bytes = fs::read(dir.join(file)).unwrap();
                let end = bytes.len().min((at + BLOCK) as usize);
                bytes[*at as usize..end].fill(0);
                fs::write(dir.join(file), bytes).unwrap();
            }
            Self::Cut { file, length } => {
                let bytes = fs::read(dir.join(file)).unwrap();
                fs::write(dir.join(file), &bytes[..*length as usize]).unwrap();
            }
            Self::Grow { file } => {
                let mut bytes = fs::read(dir.join(file)).unwrap();
                bytes.extend([0x5a; 700]);
                fs::write(dir.join(file), bytes).unwrap();
            }
            Self::Delete { file } => fs::remove_file(dir.join(file)).unwrap(),
            Self::Swap { file, other } => {
                let kept = fs::read(dir.join(file)).unwrap();
                fs::copy(dir.join(other), dir.join(file)).unwrap();
                fs::write(dir.join(other), kept).unwrap();
            }
            Self::RollBack { what } => {
                for name in what {
                    let place = dir.join(name);
                    if place.is_dir() {
                        fs::remove_dir_all(&place).unwrap();
                        copy(&older.join(name), &place);
                    } else {
                        fs::copy(older.join(name), place).unwrap();
                    }
                }
            }
        }
    }
}

/// Returns the role of a file in the data directory, such as `state: tables`, ignoring the number in its name.
pub fn file_kind(file: &Path) -> String {
    let text = file.to_string_lossy();
    let name = file.file_name().unwrap_or_default().to_string_lossy();
    let part = match text.split('/').next() {
        Some("log") => "log",
        Some(part) if part.starts_with("state-") => "state",
        Some("snapshots") => return "snapshot".into(),
        _ => return name.into_owned(),
    };
    let kind = match file.extension().and_then(|extension| extension.to_str()) {
        Some("sst") => "tables",
        Some("log") => "write-ahead file",
        _ => name.split(['-', '.']).next().unwrap_or_default(),
    };
    format!("{part}: {kind}")
}

/// Returns the relative paths and sizes of all files in a directory.
pub fn files(dir: &Path) -> Vec<(PathBuf, u64)> {
    let mut found = Vec::new();
    walk(dir, Path::new(""), &mut found);
    found.sort();
    found
}

fn walk(dir: &Path, below: &Path, found: &mut Vec<(PathBuf, u64)>) {
    for entry in fs::read_dir(dir.join(below)).unwrap() {
        let entry = entry.unwrap();
        let path = below.join(entry.file_name());
        if entry.file_type().unwrap().is_dir() {
            walk(dir, &path, found);
        } else {
            found.push((path, entry.metadata().unwrap().len()));
        }
    }
}

/// Returns the names and contents of all files except the lock file, which any reader creates if it is missing.
pub fn contents(dir: &Path) -> Vec<(PathBuf, Vec<u8>)> {
    let read = |(file, _): (PathBuf, u64)| {
        let bytes = fs::read(dir.join(&file)).unwrap();
        (file, bytes)
    };
    let files = files(dir).into_iter().filter(|(file, _)| file != Path::new("lock"));
    files.map(read).collect()
}

pub fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for (file, _) in files(from) {
        let place = to.join(&file);
        fs::create_dir_all(place.parent().unwrap()).unwrap();
        fs::copy(from.join(&file), place).unwrap();
    }
}

/// Returns all corruptions of one round: a bit flip in each 4 KiB block of each file and in each byte of the smallest
/// files, zeroed blocks, truncations, appends, deletions and swaps. The seed selects the bits.
pub fn all(dir: &Path, seed: u64) -> Vec<Damage> {
    let mut rng = StdRng::seed_from_u64(seed);
    let mut found = Vec::new();
    let files = files(dir);
    for (file, length) in &files {
        // RocksDB's info log is never read back, so one corruption of each kind is enough.
        let length = if file_kind(file).contains(": LOG") {
            &(*length).min(1)
        } else {
            length
        };
        let file = || file.clone();
        for start in (0..*length).step_by(BLOCK as usize) {
            let at = rng.random_range(start..(start + BLOCK).min(*length));
            let bit = rng.random_range(0..8);
            found.push(Damage::Flip { file: file(), at, bit });
        }
        if *length <= 300 {
            found.extend((0..*length).map(|at| Damage::Flip {
                file: file(),
                at,
                bit: rng.random_range(0..8),
            }));
            found.extend((0..*length).map(|length| Damage::Cut { file: file(), length }));
        } else {
            let from = length.saturating_sub(TAIL);
            for _ in 0..16 {
                let length = rng.random_range(from..*length);
                found.push(Damage::Cut { file: file(), length });
            }
            let at = rng.random_range(0..length.div_ceil(BLOCK)) * BLOCK;
            found.push(Damage::Zero { file: file(), at });
        }
        found.push(Damage::Grow { file: file() });
        found.push(Damage::Delete { file: file() });
        let (other, _) = &files[rng.random_range(0..files.len())];
        if *other != file() {
            found.push(Damage::Swap {
                file: file(),
                other: other.clone(),
            });
        }
    }
    found.shuffle(&mut rng);
    found
}
