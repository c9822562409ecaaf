//! Verifies a backup and the subsequent log archive by reading them as a restore would.

use std::collections::BTreeMap;
use std::path::Path;

use futures::StreamExt;
use muster_core::{Blob, JobFilter, JobId, JobRow, JobState, TenantId, Timestamp};
use muster_raft::offline::OfflineState;

use crate::catalog::Catalog;
use crate::error::{Error, Result};
use crate::keys::{Trust, VerifyKey};
use crate::large_payloads::Payloads;
use crate::manifest::Manifest;
use crate::progress::{BackupPhase, Meter, ProgressSink};
use crate::repository::Repository;
use crate::restore::{Plan, blocking, fetch_state, replay};

/// The number of jobs read per page when backup verification searches for payloads that are in object storage.
const PAGE: usize = 10_000;
/// Maximum number of large payloads that backup verification downloads concurrently.
const AT_ONCE: usize = 4;

/// References to job payloads in object storage, keyed by job id and the time at which the payload was stored.
type Blobs = BTreeMap<(JobId, Timestamp), Blob>;

/// The result of successfully verifying a backup and the archived log after it.
#[derive(Clone, Debug)]
pub struct Verified {
    /// The manifest of the backup that was verified.
    pub manifest: Manifest,
    /// The key that signed the backup.
    pub signed_by: Option<VerifyKey>,
    /// The number of rows of state that were read from the backup.
    pub rows: u64,
    /// The number of finished jobs that were read from the backup's history.
    pub ended: u64,
    /// The number of archived log segments after the backup. They all belong to one hash chain.
    pub segments: u64,
    /// The number of archived log entries that were replayed on top of the backup.
    pub entries: u64,
    /// The last log index that can be restored from this backup and the archived log after it.
    pub reaches: u64,
    /// The number of newer backups whose state hash was reproduced by replaying the archived log on this backup.
    pub met: u64,
    /// The number of payloads in object storage that live and dead jobs refer to, either in the backup or after
    /// replaying the archived log.
    pub payloads: u64,
    /// Whether the jobs' payloads in object storage were downloaded and checked. False if there are some and no payload
    /// store was given.
    pub payloads_checked: bool,
}

/// Verifies that a backup (the newest if `backup` is `None`) and the archived log after it can be restored. Uses a
/// temporary directory under `scratch`. `payloads` is the store for large payloads, if it is known.
///
/// If a file is corrupt, records that in the repository, so that later backups do not reuse it.
pub async fn verify(
    repository: &Repository,
    backup: Option<&str>,
    trust: &Trust,
    payloads: Option<&Payloads>,
    scratch: &Path,
    progress: &ProgressSink,
) -> Result<Verified> {
    let mut catalog = Catalog::load_backups(repository, trust).await?;
    let manifest = catalog.backup(backup)?.clone();
    catalog.load_segments_after(repository, manifest.position.index).await?;
    let signed_by = catalog
        .backups
        .iter()
        .find(|listed| listed.id == manifest.id)
        .and_then(|listed| listed.manifest.as_ref().ok()?.1);
    let plan = Plan {
        segments: catalog.path(&manifest, None)?,
        backup: manifest.clone(),
        stop: None,
    };
    let name = format!("muster-verify-{:08x}", rand::random::<u32>());
    let dir = scratch.join(name);
    std::fs::create_dir(&dir).map_err(Error::io(format!("creating {}", dir.display())))?;
    let verified = Box::pin(in_dir(repository, &catalog, plan, trust, payloads, &dir, progress)).await;
    if let Err(error) = std::fs::remove_dir_all(&dir) {
        tracing::warn!(%error, dir = %dir.display(), "could not remove a temporary directory");
    }
    Ok(Verified { signed_by, ..verified? })
}

async fn in_dir(
    repository: &Repository,
    catalog: &Catalog,
    plan: Plan,
    trust: &Trust,
    payloads: Option<&Payloads>,
    dir: &Path,
    progress: &ProgressSink,
) -> Result<Verified> {
    let data = dir.join("data");
    let mut state = match fetch_state(repository, &plan.backup, &data, progress).await {
        Err(Error::Tampered { object, reason }) => return Err(report_corruption(repository, object, &reason).await),
        fetched => fetched?,
    };
    let store = state.store().clone();
    let scanned = {
        let mut meter = Meter::new(progress, BackupPhase::Read, 0);
        let scanned = blocking(move || store.state().verify().map_err(Error::store("reading the backup"))).await?;
        meter.add(scanned.rows + scanned.ended_jobs);
        scanned
    };
    let (mut state, blobs) = blocking(move || {
        let mut blobs = Blobs::new();
        collect_blobs(&mut state, &mut blobs)?;
        Ok((state, blobs))
    })
    .await?;
    let replayed = replay(repository, catalog, &plan, trust, &mut state, progress).await?;
    let reaches = state.applied().map_or(0, |applied| applied.index);
    let blobs = blocking(move || {
        let mut blobs = blobs;
        state.write().map_err(Error::raft("writing the state"))?;
        collect_blobs(&mut state, &mut blobs)?;
        Ok(blobs)
    })
    .await?;
    let total = blobs.len() as u64;
    if let Some(payloads) = payloads {
        read_back(payloads, blobs, progress).await?;
    }
    Ok(Verified {
        manifest: plan.backup,
        signed_by: None,
        rows: scanned.rows + scanned.cold_jobs,
        ended: scanned.ended_jobs,
        segments: replayed.segments,
        entries: replayed.entries,
        reaches,
        met: replayed.met,
        payloads: total,
        payloads_checked: payloads.is_some() || total == 0,
    })
}

/// Makes later backups upload all files again. Returns the error for the corrupt object.
async fn report_corruption(repository: &Repository, object: String, reason: &str) -> Error {
    let path = repository.corruption_report();
    let remedy = match repository.put(&path, format!("{object}: {reason}\n").into()).await {
        Ok(()) => {
            "The next backup will upload all of its files again; to create it now, run `muster backup create`".into()
        }
        Err(error) => format!(
            "To make the next backup upload all of its files again, repeat this command with write access ({error})"
        ),
    };
    Error::tampered(object, format!("{reason}. {remedy}"))
}

/// Adds to `blobs` the references to payloads in object storage of all jobs that can still run: live jobs, and dead
/// jobs, which can be redriven.
fn collect_blobs(state: &mut OfflineState, blobs: &mut Blobs) -> Result<()> {
    let mut add = |rows: Vec<std::sync::Arc<JobRow>>| {
        let found = rows.iter().filter_map(|row| row.spec.blob());
        blobs.extend(found.map(|blob| ((blob.job, blob.stored_at), blob.clone())));
    };
    let dead = JobFilter {
        states: vec![JobState::Dead],
        ..JobFilter::default()
    };
    let (history, core) = (state.store().state().clone(), state.core());
    for tenant in (1..=u64::MAX)
        .map(TenantId)
        .take_while(|id| core.tenant_name(*id).is_some())
    {
        let mut live_page = Some(None);
        while let Some(page) = live_page {
            let found = core
                .jobs(tenant, &JobFilter::default(), page, PAGE / 100, PAGE)
                .resolve();
            let (rows, next) = found.map_err(|error| Error::Invalid(error.to_string()))?;
            add(rows);
            live_page = next.map(Some);
        }
        let mut dead_page = Some(None);
        while let Some(page) = dead_page {
            let found = history.history_list(tenant, &dead, page, PAGE / 100, PAGE);
            let (rows, next) = found.map_err(Error::store("listing dead jobs"))?;
            add(rows);
            dead_page = next.map(Some);
        }
    }
    Ok(())
}

/// Downloads every payload and checks its hash.
async fn read_back(payloads: &Payloads, blobs: Blobs, progress: &ProgressSink) -> Result<()> {
    let total = blobs.len() as u64;
    let mut meter = Meter::new(progress, BackupPhase::Read, total);
    let read = |blob: Blob| async move { (blob.job, payloads.get(&blob).await.map(drop)) };
    let mut outcomes = futures::stream::iter(blobs.into_values()).map(read).buffered(AT_ONCE);
    let (mut lost, mut first) = (0, None);
    while let Some((job, outcome)) = outcomes.next().await {
        match outcome {
            Err(error @ (Error::Missing { .. } | Error::Tampered { .. } | Error::StoreUnconfirmed { .. })) => {
                lost += 1;
                first.get_or_insert((job, Box::new(error)));
            }
            other => other?,
        }
        meter.add(1);
    }
    first.map_or(Ok(()), |(job, first)| {
        Err(Error::PayloadsLost {
            lost,
            total,
            job,
            first,
        })
    })
}
