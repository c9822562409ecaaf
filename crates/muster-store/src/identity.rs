//! `identity.json`, which records the cluster and node that own a data directory.

use std::path::Path;

use muster_failpoint::failpoint;
use serde::{Deserialize, Serialize};

use crate::log::high_water_mark::HighWaterMark;
use crate::{Error, Result, files, is_read_only};

/// The data directory format that this binary writes. It also reads format 1, which release 0.1 wrote.
pub const FORMAT: u32 = 2;

/// Added to the format in the file of a read-only copy. Earlier releases would run its jobs, but reject a newer format.
const READ_ONLY: u32 = 1_000;

const FILE: &str = "identity.json";
const WHAT: &str = "identity file";

/// The cluster and node that own a data directory, with the directory's format and creation time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Identity {
    /// The cluster id.
    pub cluster: u128,
    /// The node id, which is never reused.
    pub node: u64,
    /// The format of the data. This binary writes [`FORMAT`].
    pub format: u32,
    /// When the directory was assigned to the node, in milliseconds since the Unix epoch.
    pub created: u64,
    /// The cluster that this cluster replaced through a recovery or restore. Its nodes must not participate in this
    /// cluster.
    pub predecessor: Option<u128>,
    /// A random number that identifies the directory of a node that joined with a token, or 0 for a founding node.
    pub instance: u128,
}

impl Identity {
    /// Creates the identity of a founding node, with the current format and time.
    pub fn new(cluster: u128, node: u64) -> Self {
        let created = std::time::SystemTime::now()
            .duration_since(std::time::UNIX_EPOCH)
            .map_or(0, |since| since.as_millis() as u64);
        Self {
            cluster,
            node,
            format: FORMAT,
            created,
            predecessor: None,
            instance: 0,
        }
    }

    /// Returns `true` if the node joined an existing cluster or is about to. Such a node must never bootstrap a
    /// cluster.
    pub fn joins(&self) -> bool {
        self.instance != 0
    }
}

/// The `format` field of an identity file. It is the only field that all formats share, so it is parsed first.
#[derive(Deserialize)]
struct Format {
    format: u32,
}

#[derive(Serialize, Deserialize)]
struct Text {
    format: u32,
    cluster: String,
    node: u64,
    created: u64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    predecessor: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    instance: Option<String>,
    /// A CRC-32 of the other fields, which detects a changed digit.
    checksum: String,
}

fn checksum(identity: &Identity) -> String {
    let Identity {
        cluster,
        node,
        format,
        created,
        predecessor,
        instance,
    } = identity;
    let predecessor = predecessor.map_or_else(String::new, |cluster| format!(" {cluster:032x}"));
    let text = format!("{format} {cluster:032x} {node} {created}{predecessor} {instance:032x}");
    format!("{:08x}", crc32fast::hash(text.as_bytes()))
}

pub(crate) fn encode(identity: &Identity) -> Result<Vec<u8>> {
    let format = identity.format + if is_read_only(identity.cluster) { READ_ONLY } else { 0 };
    let identity = &Identity { format, ..*identity };
    let text = Text {
        format,
        cluster: format!("{:032x}", identity.cluster),
        node: identity.node,
        created: identity.created,
        predecessor: identity.predecessor.map(|cluster| format!("{cluster:032x}")),
        instance: identity.joins().then(|| format!("{:032x}", identity.instance)),
        checksum: checksum(identity),
    };
    let mut bytes = serde_json::to_vec_pretty(&text).map_err(|err| Error::damaged(WHAT, err.to_string()))?;
    bytes.push(b'\n');
    Ok(bytes)
}

pub(crate) fn decode(bytes: &[u8]) -> Result<Identity> {
    let damaged = |err: serde_json::Error| Error::damaged(WHAT, err.to_string());
    let Format { format } = serde_json::from_slice(bytes).map_err(damaged)?;
    let newer = Error::NewerFormat {
        found: format,
        newest: FORMAT,
    };
    let text: Text = match serde_json::from_slice(bytes) {
        Ok(text) => text,
        // A newer format may have different fields.
        Err(_) if format > FORMAT => return Err(newer),
        Err(err) => return Err(damaged(err)),
    };
    let number = |what: &str, text: &str| {
        u128::from_str_radix(text, 16).map_err(|err| Error::damaged(WHAT, format!("{what} {text:?}: {err}")))
    };
    let identity = Identity {
        cluster: number("cluster", &text.cluster)?,
        node: text.node,
        format,
        created: text.created,
        instance: text.instance.map_or(Ok(0), |text| number("instance", &text))?,
        predecessor: text
            .predecessor
            .as_deref()
            .map(|text| number("predecessor", text))
            .transpose()?,
    };
    if text.checksum != checksum(&identity) {
        return Err(Error::damaged(WHAT, "its checksum does not match its content"));
    }
    let format = if is_read_only(identity.cluster) {
        format % READ_ONLY
    } else {
        format
    };
    if format > FORMAT {
        Err(newer)
    } else {
        Ok(Identity { format, ..identity })
    }
}

/// The cluster and node that own a data directory, as determined from the identity file and from the copy of their ids
/// in the high-water mark files.
pub(crate) struct Ownership {
    pub identity: Option<Identity>,
    /// Whether the identity file was corrupt, missing or from another node, and must be rewritten.
    pub repaired: bool,
}

/// Determines which cluster and node own a data directory, by comparing the identity file with the ids in the two
/// high-water mark files. Does not modify the directory.
pub(crate) fn owner(dir: &Path, mark: Option<&HighWaterMark>) -> Result<Ownership> {
    let file = match load(dir) {
        Err(error @ (Error::NewerFormat { .. } | Error::Io { .. })) => return Err(error),
        other => other,
    };
    let lost = |detail: String| Err(Error::MarkLost { detail });
    let Some(mark) = mark else {
        return match file {
            Ok(None) => Ok(Ownership {
                identity: None,
                repaired: false,
            }),
            _ => lost("they are missing, although an identity file exists".into()),
        };
    };
    let Some(owner) = mark.owner else {
        return match file {
            Err(error) if mark.end.is_some() || mark.vote.is_some() => lost(error.to_string()),
            // A node that has never voted or stored an entry can be treated as new.
            file => Ok(Ownership {
                identity: file.unwrap_or_default(),
                repaired: false,
            }),
        };
    };
    let right = |identity: &Identity| (identity.cluster, identity.node) == (owner.cluster, owner.node);
    let found = file.ok().flatten().filter(right);
    let rebuilt = || Identity {
        predecessor: owner.predecessor,
        instance: owner.instance,
        ..Identity::new(owner.cluster, owner.node)
    };
    Ok(Ownership {
        repaired: found.is_none(),
        identity: Some(found.unwrap_or_else(rebuilt)),
    })
}

pub(crate) fn load(dir: &Path) -> Result<Option<Identity>> {
    files::read_small(&dir.join(FILE))?
        .map(|bytes| decode(&bytes))
        .transpose()
}

pub(crate) fn save(dir: &Path, identity: &Identity) -> Result<()> {
    failpoint!("identity.save.before_write", Error::injected);
    files::replace(dir, FILE, &encode(identity)?)?;
    failpoint!("identity.save.after_write", Error::injected);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log::high_water_mark::Owner;
    use crate::log::record::Vote;

    #[test]
    fn read_only_copy_has_a_format_that_earlier_releases_reject() {
        let identity = Identity::new(crate::read_only_id(1), 3);
        let bytes = encode(&identity).unwrap();
        assert!(serde_json::from_slice::<Format>(&bytes).unwrap().format > FORMAT);
        assert_eq!(decode(&bytes).unwrap(), identity);
    }

    #[test]
    fn round_trips_and_rejects_newer_or_truncated_files() {
        let identity = Identity::new(0x00ab_cdef, 3);
        let bytes = encode(&identity).unwrap();
        assert_eq!(decode(&bytes).unwrap(), identity);
        let successor = Identity {
            predecessor: Some(0x12),
            ..identity
        };
        assert_eq!(decode(&encode(&successor).unwrap()).unwrap(), successor);
        let joined = Identity {
            instance: 0xfeed,
            ..identity
        };
        assert_eq!(decode(&encode(&joined).unwrap()).unwrap(), joined);

        let newer = br#"{"format": 9, "something": "else"}"#;
        assert!(matches!(
            decode(newer),
            Err(Error::NewerFormat {
                found: 9,
                newest: FORMAT
            })
        ));
        for cut in 0..bytes.len() - 2 {
            assert!(
                matches!(decode(&bytes[..cut]), Err(Error::Damaged { .. })),
                "cut at {cut}"
            );
        }
    }

    #[test]
    fn bit_flip_never_changes_identity_or_format() {
        let identity = Identity {
            predecessor: Some(0x12),
            ..Identity::new(0x00ab_cdef, 3)
        };
        let bytes = encode(&identity).unwrap();
        for bit in 0..bytes.len() * 8 {
            let mut changed = bytes.clone();
            changed[bit / 8] ^= 1 << (bit % 8);
            match decode(&changed) {
                Ok(found) => assert_eq!(found, identity, "bit {bit}"),
                Err(Error::Damaged { .. }) => {}
                Err(other) => panic!("bit {bit}: {other}"),
            }
        }
    }

    #[test]
    fn high_water_mark_restores_corrupt_identity() {
        let dir = tempfile::tempdir().unwrap();
        let owned = HighWaterMark {
            owner: Some(Owner {
                cluster: 7,
                node: 3,
                predecessor: Some(6),
                instance: 0xfeed,
            }),
            ..HighWaterMark::default()
        };
        let voted = HighWaterMark {
            vote: Some(Vote {
                number: 1,
                data: bytes::Bytes::new(),
            }),
            ..HighWaterMark::default()
        };
        let found = |mark: Option<&HighWaterMark>| {
            let found = owner(dir.path(), mark)?;
            Ok::<_, Error>((
                found.identity.map(|identity| (identity.cluster, identity.node)),
                found.repaired,
            ))
        };
        let path = dir.path().join(FILE);
        assert_eq!(found(None).unwrap(), (None, false));
        assert_eq!(found(Some(&owned)).unwrap(), (Some((7, 3)), true), "the file is lost");
        let restored = owner(dir.path(), Some(&owned)).unwrap().identity.unwrap();
        assert_eq!((restored.predecessor, restored.instance), (Some(6), 0xfeed));
        std::fs::write(&path, encode(&Identity::new(7, 4)).unwrap()).unwrap();
        assert_eq!(
            found(Some(&owned)).unwrap(),
            (Some((7, 3)), true),
            "the file is another's"
        );
        std::fs::write(&path, encode(&Identity::new(7, 3)).unwrap()).unwrap();
        assert_eq!(found(Some(&owned)).unwrap(), (Some((7, 3)), false));
        assert_eq!(found(Some(&HighWaterMark::default())).unwrap(), (Some((7, 3)), false));
        assert!(matches!(found(None), Err(Error::MarkLost { .. })));
        std::fs::write(&path, "{").unwrap();
        assert_eq!(found(Some(&owned)).unwrap(), (Some((7, 3)), true));
        assert_eq!(
            found(Some(&HighWaterMark::default())).unwrap(),
            (None, false),
            "it never took part"
        );
        assert!(matches!(found(Some(&voted)), Err(Error::MarkLost { .. })));
    }
}
