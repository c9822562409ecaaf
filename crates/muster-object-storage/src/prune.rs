//! Deletes old backups, unreferenced files and log segments, and leftovers of interrupted operations.

use std::collections::HashSet;
use std::time::Duration;

use jiff::Timestamp;
use object_store::path::Path;

use crate::catalog::Catalog;
use crate::error::{Error, Result};
use crate::keys::Trust;
use crate::manifest::{Manifest, ManifestFile};
use crate::marker::{Marker, Work};
use crate::repository::{REMOVED_AT_ONCE, Repository};

/// The retention policy. A backup is retained if either rule applies, and the newest backup is always retained.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Retention {
    /// The number of most recent backups to retain.
    pub keep: usize,
    /// Backups younger than this are retained.
    pub keep_for: Duration,
}

impl Retention {
    /// Splits the backups into a list to retain and a list to remove, both oldest first.
    fn split<'a>(&self, backups: &[&'a Manifest], now: Timestamp) -> (Vec<&'a Manifest>, Vec<&'a Manifest>) {
        let count = backups.len();
        let kept = |(at, backup): (usize, &&Manifest)| {
            let age = Duration::try_from(now.duration_since(backup.created)).unwrap_or_default();
            count - at <= self.keep.max(1) || age < self.keep_for
        };
        let (mut keep, mut remove) = (Vec::new(), Vec::new());
        for (at, backup) in backups.iter().enumerate() {
            if kept((at, backup)) { &mut keep } else { &mut remove }.push(*backup);
        }
        (keep, remove)
    }
}

/// The backups, files and log segments that pruning removed, or that a dry run would remove.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Pruned {
    /// The names of the removed backups.
    pub backups: Vec<String>,
    /// The names of the retained backups.
    pub kept: Vec<String>,
    /// The number of files removed because no retained backup needs them.
    pub files: u64,
    /// The number of archived log segments removed because they precede the oldest retained backup.
    pub segments: u64,
    /// The total size of the removed files and segments.
    pub bytes: u64,
}

/// Removes the backups that `retention` does not retain, and the files and log segments that the remaining backups do
/// not need. With `dry_run`, only reports what would be removed.
///
/// Fails while a backup is being created. It also fails if any backup's manifest is unreadable, because that backup's
/// files could not be distinguished from leftovers.
pub async fn prune(repository: &Repository, retention: Retention, trust: &Trust, dry_run: bool) -> Result<Pruned> {
    if dry_run {
        return work(repository, retention, trust, None).await;
    }
    let marker = Marker::begin(repository, Work::Prune, "an operator or a node").await?;
    let pruned = work(repository, retention, trust, Some(&marker)).await;
    marker.end().await;
    pruned
}

async fn work(repository: &Repository, retention: Retention, trust: &Trust, marker: Option<&Marker>) -> Result<Pruned> {
    let catalog = Catalog::load(repository, trust).await?;
    let mut backups = Vec::new();
    for listed in &catalog.backups {
        match &listed.manifest {
            Ok((manifest, _)) => backups.push(manifest),
            Err(error) => {
                return Err(Error::Invalid(format!(
                    "nothing was removed because backup {} cannot be read: {error}. If you do not need that backup, \
                     delete its manifest manually",
                    listed.id
                )));
            }
        }
    }
    let (keep, remove) = retention.split(&backups, Timestamp::now());
    let mut pruned = Pruned {
        backups: remove.iter().map(|backup| backup.id.clone()).collect(),
        kept: keep.iter().map(|backup| backup.id.clone()).collect(),
        ..Pruned::default()
    };
    // Delete manifests first, so that a manifest is never visible without its files.
    let manifests = remove.iter().map(|backup| repository.backup(&backup.id));
    delete(repository, marker, manifests.collect()).await?;

    let needed: HashSet<_> = keep
        .iter()
        .flat_map(|backup| {
            let object = move |file: &ManifestFile| repository.file(&file.blake3, backup.encrypted_to);
            backup.files.iter().map(object)
        })
        .chain([repository.corruption_report()])
        .collect();
    let mut files = repository.list("files", None).await?;
    files.retain(|file| !needed.contains(&file.location));
    pruned.files = files.len() as u64;
    pruned.bytes = files.iter().map(|file| file.size).sum();
    delete(
        repository,
        marker,
        files.into_iter().map(|file| file.location).collect(),
    )
    .await?;

    // If there is no backup, the log is the only data, so keep all of it.
    let oldest = keep.first().map_or(0, |backup| backup.position.index);
    let mut segments = catalog.segments;
    segments.retain(|segment| segment.last <= oldest);
    pruned.segments = segments.len() as u64;
    pruned.bytes += segments.iter().map(|segment| segment.bytes).sum::<u64>();
    let paths = segments
        .iter()
        .map(|segment| repository.segment(segment.first, segment.last));
    delete(repository, marker, paths.collect()).await?;
    Ok(pruned)
}

/// Deletes objects in batches, checking before each batch that the lock on the backup location (`marker`) is still
/// held. Does nothing if `marker` is `None`, which means a dry run.
async fn delete(repository: &Repository, marker: Option<&Marker>, paths: Vec<Path>) -> Result<()> {
    let Some(marker) = marker else { return Ok(()) };
    for some in paths.chunks(REMOVED_AT_ONCE) {
        marker.ensure_held().await?;
        repository.delete_all(some).await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use jiff::ToSpan;

    use super::*;
    use crate::keys::SigningKey;
    use crate::location::Location;
    use crate::manifest::{Jobs, Position};
    use crate::sealed;

    fn backup(index: u64, hours_ago: i64, files: &[u8]) -> Manifest {
        let file = |content: &u8| ManifestFile {
            name: format!("{content}.sst"),
            bytes: 1,
            blake3: [*content; 32],
        };
        Manifest {
            format: 1,
            id: format!("{index:020}-x"),
            cluster: 7,
            node: 1,
            version: String::new(),
            store_format: 1,
            position: Position {
                term: 1,
                node: 1,
                index,
            },
            created: Timestamp::now() - hours_ago.hours(),
            replicated_time_ms: 0,
            clock_offset: 0,
            state_hash: 0,
            members: Vec::new(),
            jobs: Jobs::default(),
            encrypted_to: None,
            bytes: 0,
            files: files.iter().map(file).collect(),
        }
    }

    async fn repository(backups: &[Manifest], key: Option<&SigningKey>) -> Repository {
        let repository = Location::in_memory().repository(7);
        for backup in backups {
            let bytes = sealed::seal(backup, key, &[]).unwrap();
            repository.put(&repository.backup(&backup.id), bytes).await.unwrap();
            for file in &backup.files {
                let path = repository.file(&file.blake3, None);
                repository.put(&path, "x".into()).await.unwrap();
            }
        }
        repository
    }

    async fn left(repository: &Repository, folder: &str) -> usize {
        repository.list(folder, None).await.unwrap().len()
    }

    #[tokio::test]
    async fn prune_removes_old_backups_and_unshared_objects() {
        let backups = [
            backup(10, 50, &[1, 2]),
            backup(20, 30, &[2, 3]),
            backup(30, 10, &[3, 4]),
            backup(40, 1, &[4, 5]),
        ];
        let repository = repository(&backups, None).await;
        // A file left behind by a backup that was killed.
        repository
            .put(&repository.file(&[9; 32], None), "xx".into())
            .await
            .unwrap();
        for (first, last) in [(1, 9), (10, 30), (31, 45)] {
            repository
                .put(&repository.segment(first, last), "x".into())
                .await
                .unwrap();
        }
        let retention = Retention {
            keep: 1,
            keep_for: Duration::from_hours(20),
        };
        let would = prune(&repository, retention, &Trust::Unsigned, true).await.unwrap();
        assert_eq!(
            (left(&repository, "backups").await, left(&repository, "files").await),
            (4, 6)
        );
        let pruned = prune(&repository, retention, &Trust::Unsigned, false).await.unwrap();
        assert_eq!(pruned, would);
        assert_eq!((pruned.backups.len(), pruned.kept.len()), (2, 2));
        assert_eq!((pruned.files, pruned.segments, pruned.bytes), (3, 2, 6));
        assert_eq!(
            (left(&repository, "backups").await, left(&repository, "files").await),
            (2, 3)
        );
        assert_eq!(
            (left(&repository, "log").await, left(&repository, "running").await),
            (1, 0)
        );
        let again = prune(&repository, retention, &Trust::Unsigned, false).await.unwrap();
        assert_eq!((again.backups.len(), again.files, again.segments), (0, 0, 0));
    }

    #[tokio::test]
    async fn newest_backup_is_always_retained() {
        let repository = repository(&[backup(10, 50, &[1]), backup(20, 40, &[2])], None).await;
        let none = Retention {
            keep: 0,
            keep_for: Duration::ZERO,
        };
        let pruned = prune(&repository, none, &Trust::Unsigned, false).await.unwrap();
        assert_eq!(pruned.kept, ["00000000000000000020-x"]);
    }

    #[tokio::test]
    async fn untrusted_backup_aborts_prune() {
        let dir = tempfile::tempdir().unwrap();
        let key = SigningKey::create(&dir.path().join("key")).unwrap();
        let repository = repository(&[backup(10, 50, &[1]), backup(20, 40, &[2])], None).await;
        let retention = Retention {
            keep: 1,
            keep_for: Duration::ZERO,
        };
        let error = prune(&repository, retention, &Trust::Keys(vec![key.verify_key()]), false).await;
        assert!(error.unwrap_err().to_string().contains("not signed"));
        assert_eq!(
            (left(&repository, "backups").await, left(&repository, "files").await),
            (2, 2)
        );
        assert_eq!(left(&repository, "running").await, 0);
    }
}
