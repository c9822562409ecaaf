//! `members.json`, which records the last known addresses of the members.
//!
//! A node with a corrupt log and state uses it to find the leader. It is only a hint, and the configuration is the
//! fallback.

use std::collections::BTreeMap;
use std::path::Path;

use muster_failpoint::failpoint;
use serde::{Deserialize, Serialize};

use crate::{Error, Result, files};

const FILE: &str = "members.json";

#[derive(Serialize, Deserialize)]
struct Text {
    members: BTreeMap<u64, String>,
    /// A CRC-32 of the members, so that the node never contacts an address that a bit flip has changed.
    checksum: String,
}

fn checksum(members: &BTreeMap<u64, String>) -> String {
    let mut hasher = crc32fast::Hasher::new();
    for (node, address) in members {
        hasher.update(format!("{node} {address:?}\n").as_bytes());
    }
    format!("{:08x}", hasher.finalize())
}

/// Returns the last known addresses of the cluster's members, or an empty map if `members.json` is missing or corrupt.
pub(crate) fn load(dir: &Path) -> BTreeMap<u64, String> {
    let bytes = files::read_small(&dir.join(FILE)).ok().flatten();
    bytes.and_then(|bytes| decode(&bytes).ok()).unwrap_or_default()
}

pub(crate) fn decode(bytes: &[u8]) -> Result<BTreeMap<u64, String>> {
    let text: Text = serde_json::from_slice(bytes).map_err(damaged)?;
    if text.checksum != checksum(&text.members) {
        return Err(damaged("its checksum does not match"));
    }
    Ok(text.members)
}

pub(crate) fn encode(members: &BTreeMap<u64, String>) -> Result<Vec<u8>> {
    let text = Text {
        members: members.clone(),
        checksum: checksum(members),
    };
    let mut bytes = serde_json::to_vec_pretty(&text).map_err(damaged)?;
    bytes.push(b'\n');
    Ok(bytes)
}

fn damaged(why: impl ToString) -> Error {
    Error::damaged("members file", why.to_string())
}

/// Saves the addresses of the cluster's members to `members.json` and syncs the file. Writes nothing if they are
/// unchanged.
pub(crate) fn save(dir: &Path, members: &BTreeMap<u64, String>) -> Result<()> {
    if load(dir) == *members {
        return Ok(());
    }
    let bytes = encode(members)?;
    failpoint!("members.save.before_write", Error::injected);
    files::replace(dir, FILE, &bytes)?;
    failpoint!("members.save.after_write", Error::injected);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn round_trips_and_ignores_corrupt_file() {
        let dir = tempfile::tempdir().unwrap();
        assert!(load(dir.path()).is_empty());
        let members = BTreeMap::from([(2, "10.0.0.2:7101".to_owned()), (9, "node-9.internal:7101".to_owned())]);
        save(dir.path(), &members).unwrap();
        assert_eq!(load(dir.path()), members);
        let path = dir.path().join(FILE);
        let bytes = std::fs::read(&path).unwrap();
        for bit in 0..bytes.len() * 8 {
            let mut changed = bytes.clone();
            changed[bit / 8] ^= 1 << (bit % 8);
            std::fs::write(&path, &changed).unwrap();
            let found = load(dir.path());
            assert!(found.is_empty() || found == members, "bit {bit}: {found:?}");
        }
        save(dir.path(), &members).unwrap();
        assert_eq!(load(dir.path()), members, "a damaged one is written anew");
    }
}
