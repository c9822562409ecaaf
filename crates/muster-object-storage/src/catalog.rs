//! Lists a cluster's backups and archived log segments in object storage, and finds the objects needed to restore to a
//! point in time.

use futures::{StreamExt, TryStreamExt};
use muster_core::LogIndex;

use crate::error::{Error, Result};
use crate::keys::{Trust, VerifyKey};
use crate::manifest::Manifest;
use crate::repository::Repository;
use crate::sealed;
use crate::segment::ENTRIES_MAX;

/// Maximum number of backup manifests fetched concurrently.
const AT_ONCE: usize = 8;

/// A backup found in object storage, with the result of reading its manifest.
#[derive(Debug)]
pub struct Listed {
    /// The backup's name.
    pub id: String,
    /// The manifest and its signer, or the reason why the manifest is not trusted.
    pub manifest: Result<(Manifest, Option<VerifyKey>)>,
}

/// A segment of the archived log, as described by its object's name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Segment {
    /// The index of the segment's first log entry.
    pub first: LogIndex,
    /// The index of the segment's last log entry.
    pub last: LogIndex,
    /// The size of the segment's object, in bytes.
    pub bytes: u64,
}

/// Backups and archived log of a cluster.
#[derive(Debug)]
pub struct Catalog {
    /// The backups in log order, oldest first.
    pub backups: Vec<Listed>,
    /// The segments of the archived log, sorted by their first log index.
    pub segments: Vec<Segment>,
}

impl Catalog {
    /// Reads the manifests of all of a cluster's backups, and lists all segments of its archived log.
    pub async fn load(repository: &Repository, trust: &Trust) -> Result<Self> {
        let (backups, segments) = futures::try_join!(Self::load_backups(repository, trust), segments(repository))?;
        Ok(Self { segments, ..backups })
    }

    /// Reads the manifests of all of a cluster's backups, without listing the segments of its archived log.
    pub(crate) async fn load_backups(repository: &Repository, trust: &Trust) -> Result<Self> {
        let ids = backup_ids(repository).await?;
        let fetch = async |id: String| {
            let manifest = manifest(repository, &id, trust).await;
            // A storage error fails the whole listing. Any other error affects only this backup.
            match manifest {
                Err(error @ (Error::ObjectStore { .. } | Error::TimedOut { .. })) => Err(error),
                manifest => Ok(Listed { id, manifest }),
            }
        };
        let backups = futures::stream::iter(ids.into_iter().map(fetch))
            .buffered(AT_ONCE)
            .try_collect()
            .await?;
        Ok(Self {
            backups,
            segments: Vec::new(),
        })
    }

    /// Adds to the catalog the archived log segments that contain entries after `index`. An archive may span years, so
    /// much older segments are not requested.
    pub(crate) async fn load_segments_after(&mut self, repository: &Repository, index: LogIndex) -> Result<()> {
        self.segments = segments_after(repository, index).await?;
        Ok(())
    }

    /// Returns the backups whose manifests are valid and trusted, oldest first.
    pub fn good(&self) -> impl DoubleEndedIterator<Item = &Manifest> {
        self.backups
            .iter()
            .filter_map(|listed| listed.manifest.as_ref().ok().map(|(manifest, _)| manifest))
    }

    /// Returns the backup named `id`, or the newest backup if `id` is `None`. Fails if the backup is missing or
    /// unusable.
    pub fn backup(&self, id: Option<&str>) -> Result<&Manifest> {
        let found = match id {
            Some(id) => self.backups.iter().find(|listed| listed.id == id),
            None => self.backups.last(),
        };
        match found {
            None => Err(Error::NoSuchBackup {
                wanted: id.map_or_else(|| "in this location".to_owned(), |id| format!("named {id}")),
            }),
            Some(Listed {
                manifest: Ok((manifest, _)),
                ..
            }) => Ok(manifest),
            Some(Listed {
                manifest: Err(error), ..
            }) => Err(error.clone()),
        }
    }

    /// Returns the index of the last archived entry.
    pub fn archive_end(&self) -> Option<LogIndex> {
        self.segments.iter().map(|segment| segment.last).max()
    }

    /// Returns the archived log segments to replay on the backup `from` in order to reach the log index `target`, or
    /// the end of the archive. Fails if entries are missing in between.
    pub(crate) fn path(&self, from: &Manifest, target: Option<LogIndex>) -> Result<Vec<Segment>> {
        path(&self.segments, from.position.index, target).map_err(|(from_index, to)| Error::Gap {
            from: from_index,
            to,
            backup: from.id.clone(),
        })
    }
}

/// Selects the archived log segments that lead from index `from` to `target`, or to the end of the archive. `segments`
/// must be sorted by first index. If there is a gap, the error holds the first and last missing index.
pub(crate) fn path(
    segments: &[Segment],
    from: LogIndex,
    target: Option<LogIndex>,
) -> std::result::Result<Vec<Segment>, (LogIndex, LogIndex)> {
    let mut at = from;
    let mut path = Vec::new();
    let mut rest = segments.iter().peekable();
    while target.is_none_or(|target| at < target) {
        // Among the segments that continue from here, take the one that reaches furthest. The others add nothing beyond
        // it.
        let mut next: Option<Segment> = None;
        while let Some(segment) = rest.next_if(|segment| segment.first <= at + 1) {
            if segment.last > next.map_or(at, |next| next.last) {
                next = Some(*segment);
            }
        }
        let Some(next) = next else { break };
        path.push(next);
        at = next.last;
    }
    match rest.peek() {
        Some(beyond) if target.is_none_or(|target| at < target) => Err((at + 1, beyond.first - 1)),
        _ => Ok(path),
    }
}

async fn backup_ids(repository: &Repository) -> Result<Vec<String>> {
    let found = repository.list("backups", None).await?;
    let id = |meta: &object_store::ObjectMeta| Some(meta.location.filename()?.strip_suffix(".json")?.to_owned());
    let mut ids: Vec<_> = found.iter().filter_map(id).collect();
    // Names start with a fixed-width log index, so they sort in log order.
    ids.sort_unstable();
    Ok(ids)
}

/// Returns the log index of the oldest backup, or `None` if there is no backup.
pub(crate) async fn oldest_backup_index(repository: &Repository) -> Result<Option<LogIndex>> {
    let ids = backup_ids(repository).await?;
    Ok(ids.iter().filter_map(|id| id.split('-').next()?.parse().ok()).min())
}

/// Lists all log segments, sorted by first index.
pub(crate) async fn segments(repository: &Repository) -> Result<Vec<Segment>> {
    Ok(named(&repository.list("log", None).await?))
}

/// Lists all archived log segments that reach beyond `index`, and possibly some earlier ones, sorted by first index.
pub(crate) async fn segments_after(repository: &Repository, index: LogIndex) -> Result<Vec<Segment>> {
    // Names start with the first index, and no segment has more than `ENTRIES_MAX` entries.
    let after = repository.segment(index.saturating_sub(ENTRIES_MAX), 0);
    Ok(named(&repository.list("log", Some(&after)).await?))
}

fn named(found: &[object_store::ObjectMeta]) -> Vec<Segment> {
    let mut segments: Vec<_> = found.iter().filter_map(segment).collect();
    segments.sort_unstable();
    segments
}

/// Parses the range of log indexes from the name of an archived log segment. Returns `None` if the object is not a
/// segment.
pub(crate) fn segment(meta: &object_store::ObjectMeta) -> Option<Segment> {
    let (first, last) = meta.location.filename()?.strip_suffix(".seg")?.split_once('-')?;
    let (first, last) = (first.parse().ok()?, last.parse().ok()?);
    // Reject `u64::MAX`, so that the index after `last` cannot overflow.
    (first <= last && last < u64::MAX).then_some(Segment {
        first,
        last,
        bytes: meta.size,
    })
}

/// Reads a backup's manifest, checks its signature and validates its contents.
pub(crate) async fn manifest(
    repository: &Repository,
    id: &str,
    trust: &Trust,
) -> Result<(Manifest, Option<VerifyKey>)> {
    let path = repository.backup(id);
    let bytes = repository.get(&path).await?;
    let opened = sealed::open::<Manifest>(path.as_ref(), &bytes, trust)?;
    let manifest = opened.document;
    if manifest.cluster != repository.cluster() {
        return Err(Error::Foreign {
            object: path.to_string(),
            found: manifest.cluster,
            expected: repository.cluster(),
        });
    }
    if manifest.id != id {
        return Err(Error::tampered(
            &path,
            format!("it contains the manifest of {}", manifest.id),
        ));
    }
    if manifest.store_format > muster_store::FORMAT {
        return Err(Error::NewerFormat {
            object: path.to_string(),
            found: manifest.store_format,
            newest: muster_store::FORMAT,
        });
    }
    if manifest.position.index == u64::MAX {
        return Err(Error::tampered(&path, "its log index is out of range"));
    }
    let plain = |name: &str| {
        let plain = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
        !name.is_empty() && !name.starts_with('.') && name.len() < 200 && name.bytes().all(plain)
    };
    if let Some(file) = manifest.files.iter().find(|file| !plain(&file.name)) {
        return Err(Error::tampered(
            &path,
            format!("it lists an invalid file name, {:?}", file.name),
        ));
    }
    Ok((manifest, opened.signed_by))
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::manifest::{Jobs, Position};

    pub(crate) fn base(index: u64) -> Manifest {
        Manifest {
            format: 1,
            id: "base".into(),
            cluster: 7,
            node: 1,
            version: String::new(),
            store_format: 1,
            position: Position {
                term: 1,
                node: 1,
                index,
            },
            created: jiff::Timestamp::UNIX_EPOCH,
            replicated_time_ms: 0,
            clock_offset: 0,
            state_hash: 0,
            members: Vec::new(),
            jobs: Jobs::default(),
            encrypted_to: None,
            bytes: 0,
            files: Vec::new(),
        }
    }

    fn catalog(segments: &[(u64, u64)]) -> Catalog {
        let segment = |&(first, last)| Segment { first, last, bytes: 1 };
        Catalog {
            backups: Vec::new(),
            segments: segments.iter().map(segment).collect(),
        }
    }

    #[test]
    fn segment_name_with_maximum_index_is_ignored() {
        let last = |last: u64| {
            let meta = object_store::ObjectMeta {
                location: format!("log/7-{last}.seg").into(),
                last_modified: Default::default(),
                size: 1,
                e_tag: None,
                version: None,
            };
            segment(&meta).map(|segment| segment.last)
        };
        assert_eq!([last(9), last(u64::MAX)], [Some(9), None]);
    }

    fn path(segments: &[(u64, u64)], from: u64, target: Option<u64>) -> Result<Vec<(u64, u64)>> {
        let path = catalog(segments).path(&base(from), target)?;
        Ok(path.into_iter().map(|segment| (segment.first, segment.last)).collect())
    }

    #[test]
    fn path_uses_longest_segments_and_stops_at_target() {
        let segments = [(1, 10), (5, 12), (11, 20), (13, 30), (21, 40)];
        assert_eq!(path(&segments, 9, Some(12)).unwrap(), [(5, 12)]);
        assert_eq!(path(&segments, 9, None).unwrap(), [(5, 12), (13, 30), (21, 40)]);
        assert_eq!(path(&segments, 40, None).unwrap(), []);
        assert_eq!(path(&segments, 12, Some(12)).unwrap(), []);
        assert_eq!(path(&[], 12, None).unwrap(), []);
    }

    #[test]
    fn gap_is_reported_unless_target_precedes_it() {
        let segments = [(1, 10), (14, 20)];
        assert_eq!(path(&segments, 5, Some(8)).unwrap(), [(1, 10)]);
        for target in [None, Some(12), Some(15)] {
            assert!(
                matches!(path(&segments, 5, target), Err(Error::Gap { from: 11, to: 13, .. })),
                "{target:?}"
            );
        }
        // A backup taken after the gap is not affected.
        assert_eq!(path(&segments, 13, None).unwrap(), [(14, 20)]);
        // The archive ends before the target. The caller reports how far it reaches.
        assert_eq!(path(&segments, 14, Some(25)).unwrap(), [(14, 20)]);
    }
}
