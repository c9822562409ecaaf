//! The backup service of a running node. It creates scheduled backups while the node is the leader, and others on
//! request.

use std::sync::Arc;
use std::time::Duration;

use jiff::Timestamp;
use muster_raft::{Raft, Role};
use object_store::ObjectMeta;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, MissedTickBehavior};
use tokio_util::sync::CancellationToken;

use crate::archive::{ArchiveStatus, Archiver};
use crate::catalog::manifest;
use crate::create::{BackupCreator, Created};
use crate::error::{Error, Result};
use crate::keys::{SigningKey, Trust};
use crate::location::{Location, instant};
use crate::merge::Merger;
use crate::options::BackupOptions;
use crate::progress::{ProgressSink, silent};
use crate::prune::prune;
use crate::repository::Repository;
use crate::throttle::Throttle;

/// The interval at which a follower looks up the last archived log index, so that it can purge its own log.
const FOLLOW_INTERVAL: Duration = Duration::from_secs(10);
/// The interval at which the leader checks whether a backup is due.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// How long the leader waits after a failed backup before it tries again.
const RETRY_DELAY: Duration = Duration::from_secs(30);
/// The interval at which the leader merges small segments of the archived log.
const MERGE_INTERVAL: Duration = Duration::from_mins(10);
/// How long a request for the backup status waits for the object store.
const STATUS_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a stopping node tries to archive the rest of its log.
const FINISH_TIMEOUT: Duration = Duration::from_secs(5);

/// The cluster's newest backup, whichever node created it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LastBackup {
    /// The backup's name.
    pub id: String,
    /// When the backup was completed.
    pub finished: Timestamp,
    /// The index of the last log entry that the backup includes, or `None` if its manifest cannot be read.
    pub index: Option<u64>,
    /// The total size of the backup's files, or `None` if its manifest cannot be read.
    pub bytes: Option<u64>,
    /// The number of bytes that had to be uploaded. Known only if this node created the backup.
    pub new_bytes: Option<u64>,
    /// How long the backup took. Known only if this node created the backup.
    pub took: Option<Duration>,
}

/// The status of backups, as seen by this node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BackupStatus {
    /// The URL of the directory or bucket in which backups are stored.
    pub location: String,
    /// The key that signs backups, or `None` if they are unsigned.
    pub signed_by: Option<String>,
    /// The key to which backups are encrypted, or `None` if they are not encrypted.
    pub encrypted_to: Option<String>,
    /// True while this node is creating a backup.
    pub running: bool,
    /// The cluster's newest backup.
    pub last: Option<LastBackup>,
    /// Why this node's last backup failed, or why the newest backup could not be looked up.
    pub error: Option<String>,
    /// The interval between backups. Zero means that backups are created only on request.
    pub interval: Duration,
    /// The status of the log archive, or `None` if archiving is disabled.
    pub archive: Option<ArchiveStatus>,
}

/// A handle to a node's backup service. Cheap to clone; the service stops when the last clone is dropped.
#[derive(Clone)]
pub struct Backups(Arc<Inner>);

struct Inner {
    shared: Arc<Shared>,
    stop: CancellationToken,
}

impl Drop for Inner {
    fn drop(&mut self) {
        self.stop.cancel();
    }
}

struct Shared {
    options: BackupOptions,
    raft: Raft,
    creator: BackupCreator,
    trust: Trust,
    /// Held while a backup is being created.
    making: tokio::sync::Mutex<()>,
    status: Mutex<BackupStatus>,
    /// Notified to request an immediate backup.
    wanted: Notify,
}

impl Backups {
    /// Starts log archiving and scheduled backups on the current runtime. Returns `None` if no backup URL is
    /// configured, or if the cluster is read-only. No request is sent before this returns, so an unreachable object
    /// store does not prevent the node from starting.
    ///
    /// The `sign_key` option must already be resolved to a path that this process can open.
    pub fn start(options: BackupOptions, raft: Raft) -> Result<Option<Self>> {
        options.validate().map_err(Error::Invalid)?;
        let Some(url) = options.url.as_ref().filter(|_| !raft.is_read_only()) else {
            return Ok(None);
        };
        let location = Location::create(url, options.ca.as_deref())?.encrypting_to(options.encrypt_to);
        let key = options.sign_key.as_deref().map(SigningKey::load).transpose()?;
        Ok(Some(Self::start_at(options, location, key, raft)))
    }

    /// Starts log archiving and scheduled backups like `start`, but in a backup location that is already open.
    pub fn start_at(options: BackupOptions, location: Location, key: Option<SigningKey>, raft: Raft) -> Self {
        let repository = location.repository(raft.status().cluster);
        let trust = match &key {
            Some(key) => Trust::Keys(vec![key.verify_key()]),
            None => Trust::Unsigned,
        };
        let status = BackupStatus {
            location: location.to_string(),
            signed_by: key.as_ref().map(|key| key.verify_key().to_string()),
            encrypted_to: options.encrypt_to.map(|key| key.to_string()),
            interval: options.interval,
            archive: options.archive.then(ArchiveStatus::default),
            ..BackupStatus::default()
        };
        let creator = BackupCreator {
            repository: repository.clone(),
            key: key.clone(),
            throttle: Throttle::new(options.bandwidth),
            hashes: Arc::default(),
        };
        let shared = Arc::new(Shared {
            creator,
            trust: trust.clone(),
            making: tokio::sync::Mutex::default(),
            status: Mutex::new(status),
            wanted: Notify::new(),
            raft: raft.clone(),
            options,
        });
        // Register the counters at zero, so that monitoring sees the first failure as an increase.
        for counter in ["muster_backup_failures_total", "muster_backup_archive_gaps_total"] {
            metrics::counter!(counter).increment(0);
        }
        let stop = CancellationToken::new();
        if shared.options.archive {
            let merger = Merger {
                repository,
                key,
                trust,
                node: raft.node(),
                from: 0,
            };
            tokio::spawn(merge(shared.clone(), merger, stop.clone()));
            tokio::spawn(archive(shared.clone(), stop.clone()));
        }
        tokio::spawn(run_schedule(shared.clone(), stop.clone()));
        Self(Arc::new(Inner { shared, stop }))
    }

    /// Creates a backup of this node's applied state. Fails if this node is already creating one.
    pub async fn create(&self, progress: &ProgressSink, stop: &CancellationToken) -> Result<Created> {
        self.0.shared.create(progress, stop).await
    }

    /// Returns the repository that holds this cluster's backups.
    pub fn repository(&self) -> &Repository {
        self.0.shared.repository()
    }

    /// Returns the status of backups, as last seen by this node.
    pub fn status(&self) -> BackupStatus {
        let mut status = self.0.shared.status.lock().clone();
        if let Some(archive) = &mut status.archive {
            archive.refresh(&self.0.shared.raft);
        }
        status
    }

    /// Stops the service and archives the rest of the log. Call this after Raft has stopped, while its store is still open.
    pub async fn finish(&self, was_leader: bool) {
        self.0.stop.cancel();
        if !self.0.shared.options.archive {
            return;
        }
        let timed_out = Error::TimedOut {
            doing: "archiving the log".to_owned(),
            seconds: FINISH_TIMEOUT.as_secs(),
        };
        let uploaded = tokio::time::timeout(FINISH_TIMEOUT, self.0.shared.archiver().final_round(was_leader)).await;
        if let Err(error) = uploaded.unwrap_or(Err(timed_out)) {
            tracing::warn!(%error, "could not archive the end of the log; a restore may lack the latest changes");
        }
    }

    /// Returns the backup status after looking up the newest backup in the object store. If the store does not respond
    /// quickly, the status's `error` reports the timeout.
    pub async fn latest_status(&self) -> BackupStatus {
        let shared = &self.0.shared;
        let timed_out = || Error::TimedOut {
            doing: format!("finding the latest backup in {}", shared.status.lock().location),
            seconds: STATUS_TIMEOUT.as_secs(),
        };
        let found = tokio::time::timeout(STATUS_TIMEOUT, shared.newest()).await;
        let mut status = self.status();
        if let Err(error) = found.unwrap_or_else(|_| Err(timed_out())) {
            status.error.get_or_insert_with(|| error.to_string());
        }
        status
    }
}

impl Shared {
    fn archiver(&self) -> Archiver {
        Archiver::new(
            self.repository().clone(),
            self.creator.key.clone(),
            self.trust.clone(),
            self.raft.clone(),
            self.options.archive_bytes,
        )
    }

    fn repository(&self) -> &Repository {
        &self.creator.repository
    }

    async fn create(&self, progress: &ProgressSink, stop: &CancellationToken) -> Result<Created> {
        let Ok(_turn) = self.making.try_lock() else {
            return Err(Error::Busy {
                what: format!("a backup by node {}", self.raft.node()),
                since: "a moment ago".to_owned(),
            });
        };
        self.status.lock().running = true;
        metrics::gauge!("muster_backup_running").set(1.0);
        let made = self.creator.make(&self.raft, progress, stop).await;
        metrics::gauge!("muster_backup_running").set(0.0);
        let mut status = self.status.lock();
        status.running = false;
        match &made {
            Ok(created) => {
                let manifest = &created.manifest;
                tracing::info!(
                    backup = manifest.id,
                    index = manifest.position.index,
                    bytes = manifest.bytes,
                    new_bytes = created.new_bytes,
                    took = ?created.took,
                    "backup completed"
                );
                status.error = None;
                status.last = Some(LastBackup {
                    id: manifest.id.clone(),
                    finished: Timestamp::now(),
                    index: Some(manifest.position.index),
                    bytes: Some(manifest.bytes),
                    new_bytes: Some(created.new_bytes),
                    took: Some(created.took),
                });
                metrics::gauge!("muster_backup_last_success_seconds").set(Timestamp::now().as_second() as f64);
                metrics::gauge!("muster_backup_last_bytes").set(manifest.bytes as f64);
                metrics::gauge!("muster_backup_last_new_bytes").set(created.new_bytes as f64);
                metrics::histogram!("muster_backup_seconds").record(created.took);
            }
            Err(Error::Empty | Error::Cancelled | Error::Busy { .. }) => {}
            Err(error) => {
                status.error = Some(error.to_string());
                metrics::counter!("muster_backup_failures_total").increment(1);
            }
        }
        made
    }

    /// Looks up the newest backup in the object store and records it in the status. Returns when it was written, by the
    /// object store's clock.
    async fn newest(&self) -> Result<Option<Timestamp>> {
        let before = self.status.lock().last.clone();
        let found = self.repository().list("backups", None).await?;
        let found = found.into_iter().max_by(|a, b| a.location.cmp(&b.location));
        let last = match &found {
            Some(meta) => Some(self.describe(meta, before.as_ref()).await),
            None => None,
        };
        let finished = last.as_ref().map(|last| last.finished);
        if let Some(finished) = finished {
            metrics::gauge!("muster_backup_last_success_seconds").set(finished.as_second() as f64);
        }
        let mut status = self.status.lock();
        // Do not overwrite a backup that this node has completed in the meantime.
        if status.last == before {
            status.last = last;
        }
        Ok(finished)
    }

    /// Returns the name, time, log index and size of the backup whose manifest object is `meta`.
    async fn describe(&self, meta: &ObjectMeta, known: Option<&LastBackup>) -> LastBackup {
        let id = meta.location.filename().unwrap_or_default().trim_end_matches(".json");
        if let Some(known) = known.filter(|known| known.id == id && known.index.is_some()) {
            return known.clone();
        }
        // Ignore errors here; `muster backup verify` reports them.
        let manifest = manifest(self.repository(), id, &self.trust).await.ok();
        let manifest = manifest.map(|(manifest, _)| manifest);
        LastBackup {
            id: id.to_owned(),
            finished: instant(meta.last_modified.timestamp_millis()),
            index: manifest.as_ref().map(|manifest| manifest.position.index),
            bytes: manifest.as_ref().map(|manifest| manifest.bytes),
            new_bytes: None,
            took: None,
        }
    }

    fn leads(&self) -> bool {
        matches!(*self.raft.role().borrow(), Role::Leader { .. })
    }
}

async fn archive(shared: Arc<Shared>, stop: CancellationToken) {
    let mut archiver = shared.archiver();
    let mut tick = tokio::time::interval(shared.options.archive_interval);
    tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut followed: Option<Instant> = None;
    loop {
        tokio::select! {
            _ = tick.tick() => {}
            () = stop.cancelled() => return,
        }
        let work = async {
            if shared.leads() {
                match archiver.round().await {
                    Ok(round) if round.gap => shared.wanted.notify_one(),
                    Ok(_) => {}
                    Err(error) => tracing::warn!(%error, "could not archive the log; retrying"),
                }
            } else {
                archiver.step_down();
                if followed.is_none_or(|at| at.elapsed() >= FOLLOW_INTERVAL) {
                    followed = Some(Instant::now());
                    if let Err(error) = archiver.follow().await {
                        archiver.status.error = Some(error.to_string());
                    }
                }
            }
        };
        tokio::select! {
            () = work => {}
            () = stop.cancelled() => return,
        }
        shared.status.lock().archive = Some(archiver.status.clone());
    }
}

/// Periodically merges small segments of the archived log while this node is the leader.
async fn merge(shared: Arc<Shared>, mut merger: Merger, stop: CancellationToken) {
    let mut tick = tokio::time::interval_at(Instant::now() + MERGE_INTERVAL, MERGE_INTERVAL);
    tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            _ = tick.tick() => {}
            () = stop.cancelled() => return,
        }
        if !shared.leads() {
            continue;
        }
        let mut role = shared.raft.role();
        let merged = tokio::select! {
            merged = merger.round() => merged,
            // The next leader continues the work.
            _ = role.wait_for(|role| !role.is_leader()) => continue,
            () = stop.cancelled() => return,
        };
        match merged {
            Ok(0) => {}
            Ok(segments) => tracing::debug!(stretches = segments, "merged archived log segments into larger objects"),
            Err(error) => {
                tracing::warn!(%error, "could not merge archived log segments; retrying");
            }
        }
    }
}

async fn run_schedule(shared: Arc<Shared>, stop: CancellationToken) {
    let mut check = tokio::time::interval(CHECK_INTERVAL);
    check.set_missed_tick_behavior(MissedTickBehavior::Delay);
    // The time of the newest backup, cached while this node is the leader.
    let mut newest: Option<Timestamp> = None;
    let mut not_before = Instant::now();
    loop {
        let wanted = tokio::select! {
            _ = check.tick() => false,
            () = shared.wanted.notified() => true,
            () = stop.cancelled() => return,
        };
        if !shared.leads() {
            newest = None;
            continue;
        }
        if !wanted && (shared.options.interval.is_zero() || Instant::now() < not_before) {
            continue;
        }
        let outcome = tokio::select! {
            outcome = make_if_due(&shared, wanted, newest, &stop) => outcome,
            () = stop.cancelled() => return,
        };
        match outcome {
            Ok(found) => newest = found,
            // The cluster is still empty, or another backup is running. Try again at the next check.
            Err(Error::Empty | Error::Busy { .. } | Error::Cancelled) => {}
            Err(error) => {
                tracing::warn!(%error, "backup failed; retrying");
                not_before = Instant::now() + RETRY_DELAY;
            }
        }
    }
}

/// Creates a backup and prunes old ones if a backup is due or requested. Returns the time of the newest backup.
async fn make_if_due(
    shared: &Shared,
    wanted: bool,
    newest: Option<Timestamp>,
    stop: &CancellationToken,
) -> Result<Option<Timestamp>> {
    let known = match newest {
        Some(newest) => Some(newest),
        None => shared.newest().await?,
    };
    let due = known.is_none_or(|known| {
        let age = Duration::try_from(Timestamp::now().duration_since(known)).unwrap_or_default();
        age >= shared.options.interval
    });
    if !due && !wanted {
        return Ok(known);
    }
    // The cached time may miss a backup by another node or leader, which only causes an extra backup.
    shared.create(&silent(), stop).await?;
    // A first backup replaces no other. The segments before it show where a restored cluster started.
    if known.is_none() {
        return Ok(Some(Timestamp::now()));
    }
    let retention = shared.options.retention();
    match prune(shared.repository(), retention, &shared.trust, false).await {
        Ok(pruned) if pruned.backups.is_empty() && pruned.files == 0 => {}
        Ok(pruned) => tracing::info!(
            backups = pruned.backups.len(),
            files = pruned.files,
            segments = pruned.segments,
            bytes = pruned.bytes,
            "removed old backups"
        ),
        Err(Error::Busy { .. }) => {}
        Err(error) => tracing::warn!(%error, "could not remove old backups"),
    }
    Ok(Some(Timestamp::now()))
}
