//! Creates a backup on the node that receives the call, and streams its progress.

use std::time::Duration;

use muster_object_storage::{ArchiveStatus, BackupStatus, Backups, Created, Progress, ProgressSink};
use muster_proto::v1;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio_util::sync::{CancellationToken, DropGuard};

use crate::api::Api;
use crate::bounds::STREAM_SILENCE_MAX;
use crate::caller::{CallContext, Caller, ResponseStream};
use crate::convert;
use crate::errors::{Error, StreamError};

/// The minimum interval between the progress messages of a backup.
const REPORT_INTERVAL: Duration = Duration::from_millis(200);

/// A backup in progress.
struct RunningBackup {
    progress: watch::Receiver<Option<Progress>>,
    task: JoinHandle<muster_object_storage::Result<Created>>,
    /// Cancels the backup when the caller disconnects.
    _stop: DropGuard,
}

impl Api {
    pub(crate) async fn create_backup(
        &self,
        context: CallContext,
        _: v1::CreateBackupRequest,
    ) -> Result<ResponseStream<v1::CreateBackupResponse>, Error> {
        let caller = self.caller(context)?;
        self.require_writable()?;
        let permit = self.waits().enter(&caller.tenant)?;
        let backups = self
            .backups()
            .cloned()
            .ok_or(muster_object_storage::Error::NotConfigured);
        let backups = backups.map_err(Error::from)?;
        self.linearize(caller.deadline).await?;
        let running = Some(spawn_backup(backups));
        let answers = futures::stream::unfold(running, move |running| {
            // Hold the permit until the stream is dropped.
            let _ = &permit;
            next(running)
        });
        Ok(caller.access.while_authorized(answers))
    }

    pub(crate) async fn get_backup_status(
        &self,
        _: Caller,
        _: v1::GetBackupStatusRequest,
    ) -> Result<v1::GetBackupStatusResponse, Error> {
        let node = self.raft().node();
        Ok(match self.backups() {
            Some(backups) => status(node, backups.latest_status().await),
            None => v1::GetBackupStatusResponse {
                node_id: node,
                ..v1::GetBackupStatusResponse::default()
            },
        })
    }
}

fn spawn_backup(backups: Backups) -> RunningBackup {
    let (sender, progress) = watch::channel(None);
    let sink: ProgressSink = std::sync::Arc::new(move |progress| {
        sender.send_replace(Some(progress));
    });
    let stop = CancellationToken::new();
    let stopped = stop.clone();
    let task = tokio::spawn(async move { backups.create(&sink, &stopped).await });
    RunningBackup {
        progress,
        task,
        _stop: stop.drop_guard(),
    }
}

type Answer = Result<v1::CreateBackupResponse, StreamError>;

async fn next(running: Option<RunningBackup>) -> Option<(Answer, Option<RunningBackup>)> {
    use v1::create_backup_response::Answer;
    let mut running = running?;
    let ended = tokio::select! {
        biased;
        ended = &mut running.task => Some(ended),
        () = changed(&mut running.progress) => None,
        () = tokio::time::sleep(STREAM_SILENCE_MAX) => None,
    };
    let answer = match ended {
        None => {
            let progress = *running.progress.borrow();
            let progress = progress.map(|progress| v1::BackupProgress {
                step: progress.step.name().to_owned(),
                done: progress.done,
                total: progress.total,
            });
            let answer = Some(Answer::Progress(progress.unwrap_or_default()));
            return Some((Ok(v1::CreateBackupResponse { answer }), Some(running)));
        }
        Some(Ok(Ok(created))) => Ok(v1::CreateBackupResponse {
            answer: Some(Answer::Backup(backup(&created))),
        }),
        Some(Ok(Err(error))) => Err(Error::from(error).into()),
        Some(Err(error)) => Err(Error::Internal(format!("the backup task failed: {error}")).into()),
    };
    Some((answer, None))
}

/// Waits for the backup's progress to change, and then pauses to limit the rate of progress messages.
async fn changed(progress: &mut watch::Receiver<Option<Progress>>) {
    if progress.changed().await.is_err() {
        // The sender has been dropped, so the task is about to finish.
        std::future::pending::<()>().await;
    }
    tokio::time::sleep(REPORT_INTERVAL).await;
}

fn backup(created: &Created) -> v1::Backup {
    let manifest = &created.manifest;
    let jobs = &manifest.jobs;
    v1::Backup {
        id: manifest.id.clone(),
        log_index: manifest.position.index,
        state_hash: manifest.state_hash,
        files: manifest.files.len() as u64,
        bytes: manifest.bytes,
        new_files: created.new_files,
        new_bytes: created.new_bytes,
        live_jobs: jobs.total(),
        took: Some(convert::duration(created.took)),
        signed_by: created.signed_by.map_or_default(|key| key.to_string()),
    }
}

fn status(node: u64, status: BackupStatus) -> v1::GetBackupStatusResponse {
    let last = status.last;
    let of = |number: fn(&muster_object_storage::LastBackup) -> Option<u64>| last.as_ref().and_then(number);
    v1::GetBackupStatusResponse {
        node_id: node,
        location: status.location,
        signed_by: status.signed_by.unwrap_or_default(),
        encrypted_to: status.encrypted_to.unwrap_or_default(),
        running: status.running,
        last_id: last.as_ref().map_or_default(|last| last.id.clone()),
        last_finished: last.as_ref().map(|last| instant(last.finished)),
        last_log_index: of(|last| last.index),
        last_bytes: of(|last| last.bytes),
        last_new_bytes: of(|last| last.new_bytes),
        last_took: last.as_ref().and_then(|last| last.took).map(convert::duration),
        error: status.error.unwrap_or_default(),
        interval: (!status.interval.is_zero()).then(|| convert::duration(status.interval)),
        archive: status.archive.map(archive),
    }
}

fn archive(archive: ArchiveStatus) -> v1::ArchiveStatus {
    v1::ArchiveStatus {
        active: archive.active,
        archived_index: archive.archived_index,
        lag_entries: archive.lag_entries,
        lag: Some(convert::duration(archive.lag)),
        last_sent: archive.last_sent.map(instant),
        gaps: archive.gaps,
        error: archive.error.unwrap_or_default(),
    }
}

fn instant(at: jiff::Timestamp) -> prost_types::Timestamp {
    prost_types::Timestamp {
        seconds: at.as_second(),
        nanos: at.subsec_nanosecond(),
    }
}
