//! Creates a backup: uploads the snapshot files that it cannot reuse from earlier backups, then the manifest.

mod reuse;

use std::sync::Arc;
use std::time::{Duration, Instant};

use muster_failpoint::failpoint;
use muster_raft::Raft;
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

use self::reuse::{Upload, select_uploads};
use crate::error::{Error, Result};
use crate::hash::HashCache;
use crate::keys::{SigningKey, VerifyKey};
use crate::manifest::{Manifest, ManifestFile};
use crate::marker::{Marker, Work};
use crate::progress::{BackupPhase, Meter, Progress, ProgressSink};
use crate::repository::Repository;
use crate::sealed;
use crate::throttle::Throttle;

/// Maximum number of file hashes cached between backups.
const HASHES_MAX: usize = 100_000;

/// The settings and cached state for creating backups.
pub(crate) struct BackupCreator {
    pub(crate) repository: Repository,
    /// The signing key, or `None` if the configuration explicitly allows unsigned backups.
    pub(crate) key: Option<SigningKey>,
    pub(crate) throttle: Throttle,
    pub(crate) hashes: Arc<Mutex<HashCache>>,
}

/// A completed backup.
#[derive(Clone, Debug)]
pub struct Created {
    /// The manifest that was written.
    pub manifest: Manifest,
    /// The key that signed the backup, or `None` if it is unsigned.
    pub signed_by: Option<VerifyKey>,
    /// The number of files that were uploaded rather than reused.
    pub new_files: u64,
    /// The total size of the uploaded files in bytes, before encryption.
    pub new_bytes: u64,
    /// How long the backup took.
    pub took: Duration,
}

/// Creates a backup of this node's applied state. If it fails or `stop` is cancelled, no part of the backup is visible,
/// and files that were already uploaded are reused by the next backup or pruned.
pub async fn create(
    raft: &Raft,
    repository: &Repository,
    key: Option<&SigningKey>,
    progress: &ProgressSink,
    stop: &CancellationToken,
) -> Result<Created> {
    let creator = BackupCreator {
        repository: repository.clone(),
        key: key.cloned(),
        throttle: Throttle::new(0),
        hashes: Arc::default(),
    };
    creator.make(raft, progress, stop).await
}

impl BackupCreator {
    pub(crate) async fn make(&self, raft: &Raft, progress: &ProgressSink, stop: &CancellationToken) -> Result<Created> {
        let started = Instant::now();
        let who = format!("node {}", raft.node());
        let marker = Marker::begin(&self.repository, Work::Backup, &who).await?;
        let made = self.create_under_marker(raft, &marker, progress, stop, started).await;
        failpoint!("backup.create.before_unmark");
        marker.end().await;
        made
    }

    async fn create_under_marker(
        &self,
        raft: &Raft,
        marker: &Marker,
        progress: &ProgressSink,
        stop: &CancellationToken,
        started: Instant,
    ) -> Result<Created> {
        progress(Progress {
            step: BackupPhase::Pin,
            done: 0,
            total: 0,
        });
        failpoint!("backup.create.before_pin", Error::injected);
        let pinned = raft.pin_state().await.map_err(Error::raft("pinning the state"))?;
        let pinned = pinned.filter(|pinned| pinned.facts.cluster != 0).ok_or(Error::Empty)?;
        if pinned.facts.cluster != self.repository.cluster() {
            return Err(Error::Foreign {
                object: format!("the state of node {}", raft.node()),
                found: pinned.facts.cluster,
                expected: self.repository.cluster(),
            });
        }
        let linked = pinned
            .snapshot
            .files()
            .map_err(Error::store("listing the pinned state"))?;
        failpoint!("backup.create.before_hash", Error::injected);
        let files = self.hash(&linked, progress, stop).await?;

        let uploads = select_uploads(&self.repository, &files).await?;
        let new_bytes = uploads.iter().map(|upload| files[upload.index].bytes).sum();
        let new_files = uploads.len() as u64;
        let mut meter = Meter::new(progress, BackupPhase::Upload, new_bytes);
        for Upload { index, is_refresh } in uploads {
            let sent = |bytes| meter.add(bytes);
            let put = self
                .repository
                .put_file(&files[index].blake3, &linked[index].path, &self.throttle, stop, sent);
            match put.await {
                // A location with a retention policy rejects every overwrite.
                Err(error) if is_refresh && !stop.is_cancelled() => {
                    tracing::warn!(%error, "could not upload a file again; reusing the stored one");
                }
                result => result?,
            }
        }
        if stop.is_cancelled() {
            return Err(Error::Cancelled);
        }
        // If this backup's lock on the location (its marker) has expired, files that the backup relies on may have been
        // pruned.
        marker.ensure_held().await?;
        let id = format!("{:020}-{:08x}", pinned.facts.position.index, rand::random::<u32>());
        let to = self.repository.encryption.to;
        let manifest = Manifest::new(id, raft.node(), &pinned.facts, files, to);
        let bytes = sealed::seal(&manifest, self.key.as_ref(), &[])?;
        failpoint!("backup.manifest.before_put", Error::injected);
        self.repository
            .put(&self.repository.backup(&manifest.id), bytes)
            .await?;
        failpoint!("backup.manifest.after_put", Error::injected);
        Ok(Created {
            manifest,
            signed_by: self.key.as_ref().map(SigningKey::verify_key),
            new_files,
            new_bytes,
            took: started.elapsed(),
        })
    }

    async fn hash(
        &self,
        linked: &[muster_store::SnapshotFile],
        progress: &ProgressSink,
        stop: &CancellationToken,
    ) -> Result<Vec<ManifestFile>> {
        let (hashes, linked) = (self.hashes.clone(), linked.to_vec());
        let (progress, stop) = (progress.clone(), stop.clone());
        let work = move || {
            let mut meter = Meter::new(&progress, BackupPhase::Hash, linked.iter().map(|file| file.bytes).sum());
            let mut hashes = hashes.lock();
            hashes.keep_at_most(HASHES_MAX);
            let mut files = Vec::with_capacity(linked.len());
            for file in linked {
                if stop.is_cancelled() {
                    return Err(Error::Cancelled);
                }
                let (blake3, _) = hashes.hash(&file.path)?;
                meter.add(file.bytes);
                files.push(ManifestFile {
                    name: file.name,
                    bytes: file.bytes,
                    blake3,
                });
            }
            Ok(files)
        };
        tokio::task::spawn_blocking(work)
            .await
            .map_err(|error| Error::Invalid(format!("the hashing task failed: {error}")))?
    }
}
