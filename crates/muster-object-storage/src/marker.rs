//! Lock objects (markers) for the operations in progress on a cluster's backups. Pruning must not overlap a backup,
//! which may reuse existing files.
//!
//! Each operation writes its marker before it looks for others, so at least one of two concurrent operations sees the
//! other. Markers of crashed processes expire, measured by the object store's clock only.

use std::time::Duration;

use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use tokio::task::JoinHandle;

use crate::error::{Error, Result};
use crate::repository::Repository;

/// A lock on the backup location that has not been renewed for this long is assumed to belong to a process that has
/// died.
const EXPIRES_AFTER: Duration = Duration::from_mins(30);
/// The interval at which a running backup or prune operation renews its lock on the backup location.
const RENEW_INTERVAL: Duration = Duration::from_mins(5);

/// The kind of operation that holds a lock on the backup location.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Work {
    /// Creates a backup. Several backups can run concurrently.
    Backup,
    /// Removes objects that are no longer needed. Excludes all other operations.
    Prune,
}

impl Work {
    fn name(self) -> &'static str {
        match self {
            Self::Backup => "backup",
            Self::Prune => "prune",
        }
    }
}

#[derive(Serialize, Deserialize)]
struct Note {
    who: String,
    since: Timestamp,
}

/// A lock on a cluster's backups, held as an object in the backup location. It is renewed until it is dropped, and
/// removed by [`Marker::end`].
#[derive(Debug)]
pub(crate) struct Marker {
    repository: Repository,
    path: object_store::path::Path,
    renewing: JoinHandle<()>,
}

impl Drop for Marker {
    fn drop(&mut self) {
        self.renewing.abort();
    }
}

impl Marker {
    /// Takes a lock on the cluster's backups by writing a marker object, and fails if a conflicting operation is
    /// running. `who` identifies the caller in error messages.
    pub(crate) async fn begin(repository: &Repository, work: Work, who: &str) -> Result<Self> {
        let name = format!("{}-{:032x}", work.name(), rand::random::<u128>());
        let path = repository.marker(&name);
        let note = Note {
            who: format!("{} by {who}", work.name()),
            since: Timestamp::now(),
        };
        let bytes: bytes::Bytes = serde_json::to_vec(&note).unwrap_or_default().into();
        repository.put(&path, bytes.clone()).await?;
        let renewing = tokio::spawn({
            let (repository, path) = (repository.clone(), path.clone());
            async move {
                loop {
                    tokio::time::sleep(RENEW_INTERVAL).await;
                    if let Err(error) = repository.put(&path, bytes.clone()).await {
                        tracing::warn!(%error, "could not renew the lock of the running backup");
                    }
                }
            }
        });
        let marker = Self {
            repository: repository.clone(),
            path,
            renewing,
        };
        match marker.check_conflicts(work).await {
            Ok(()) => Ok(marker),
            Err(error) => {
                marker.end().await;
                Err(error)
            }
        }
    }

    async fn check_conflicts(&self, work: Work) -> Result<()> {
        let found = self.repository.list("running", None).await?;
        let own = found.iter().find(|meta| meta.location == self.path);
        let now = own.ok_or(Error::Superseded)?.last_modified;
        for other in found.iter().filter(|meta| meta.location != self.path) {
            let prunes = other.location.filename().is_some_and(|name| name.starts_with("prune-"));
            let age = (now - other.last_modified).to_std().unwrap_or_default();
            if age > EXPIRES_AFTER {
                tracing::info!(marker = %other.location, "removing an expired lock");
                self.repository.delete(&other.location).await?;
                continue;
            }
            if work == Work::Backup && !prunes {
                continue;
            }
            // The operation may have finished since it was listed.
            let Ok(note) = self.repository.get(&other.location).await else {
                continue;
            };
            let note: Option<Note> = serde_json::from_slice(&note).ok();
            return Err(Error::Busy {
                what: note
                    .as_ref()
                    .map_or_else(|| other.location.to_string(), |note| note.who.clone()),
                since: note.map_or_else(|| "at an unknown time".to_owned(), |note| note.since.to_string()),
            });
        }
        Ok(())
    }

    /// Fails if another operation removed this lock as expired, in which case objects that this operation relies on may
    /// be gone.
    pub(crate) async fn ensure_held(&self) -> Result<()> {
        if self.repository.exists(&self.path).await? {
            Ok(())
        } else {
            Err(Error::Superseded)
        }
    }

    /// Releases the lock by deleting its object. If that fails, the lock eventually expires.
    pub(crate) async fn end(self) {
        if let Err(error) = self.repository.delete(&self.path).await {
            tracing::warn!(%error, "could not remove the lock of a finished backup; it expires in 30 minutes");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::location::Location;

    #[tokio::test]
    async fn prune_and_backup_are_mutually_exclusive() {
        let repository = Location::in_memory().repository(1);
        let begin = |work| Marker::begin(&repository, work, "a test");
        let first = begin(Work::Backup).await.unwrap();
        let second = begin(Work::Backup).await.unwrap();
        let error = begin(Work::Prune).await.unwrap_err().to_string();
        assert!(error.contains("backup by a test"), "{error}");
        first.end().await;
        assert!(begin(Work::Prune).await.is_err());
        second.end().await;
        let prune = begin(Work::Prune).await.unwrap();
        assert!(matches!(begin(Work::Backup).await, Err(Error::Busy { .. })));
        assert!(matches!(begin(Work::Prune).await, Err(Error::Busy { .. })));
        prune.ensure_held().await.unwrap();
        let path = prune.path.clone();
        repository.delete(&path).await.unwrap();
        assert!(matches!(prune.ensure_held().await, Err(Error::Superseded)));
        prune.end().await;
        assert!(repository.list("running", None).await.unwrap().is_empty());
    }
}
