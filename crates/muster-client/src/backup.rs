//! Creating backups and checking their status.

use std::time::{Duration, SystemTime};

use muster_proto::v1;
use muster_proto::v1::backup_service_client::BackupServiceClient;

use crate::client::Client;
use crate::connection::rpc::rpc;
use crate::error::{Attempt, Result, final_error};
use crate::jobs::views::time;

/// The progress of a backup.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BackupProgress {
    /// Human-readable description of the current step.
    pub step: String,
    /// Number of bytes processed so far in the current step of the backup.
    pub done: u64,
    /// Total number of bytes that the current step of the backup will process, or 0 if unknown.
    pub total: u64,
}

/// A completed backup.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BackupInfo {
    /// Name of the backup.
    pub id: String,
    /// Index of the last log entry in the backup.
    pub log_index: u64,
    /// Rolling hash of the replicated state at `log_index`.
    pub state_hash: u64,
    /// Number of files in the backup.
    pub files: u64,
    /// Total size of the files in bytes.
    pub bytes: u64,
    /// Number of files that had to be uploaded, because they were not already in the backup location.
    pub new_files: u64,
    /// Total size in bytes of the files that this backup had to upload.
    pub new_bytes: u64,
    /// Number of live jobs in the backup.
    pub live_jobs: u64,
    /// How long the backup took.
    pub took: Duration,
    /// The key that signed the backup, in hexadecimal. `None` if the backup is not signed.
    pub signed_by: Option<String>,
}

/// The backup status known to the responding node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BackupStatus {
    /// ID of the responding node.
    pub node_id: u64,
    /// The backup location. `None` if backups are not configured.
    pub location: Option<String>,
    /// The key that signs backups, in hexadecimal.
    pub signed_by: Option<String>,
    /// The public key with which the node encrypts backups.
    pub encrypted_to: Option<String>,
    /// True if this node is creating a backup.
    pub running: bool,
    /// Name of the cluster's newest backup, regardless of which node created it.
    pub last_id: Option<String>,
    /// Time at which the newest backup was completed.
    pub last_finished: Option<SystemTime>,
    /// Index of the last log entry in the newest backup. `None` if the backup's manifest cannot be read.
    pub last_log_index: Option<u64>,
    /// Size of the newest backup in bytes. `None` if its manifest cannot be read.
    pub last_bytes: Option<u64>,
    /// Number of bytes that the newest backup uploaded. Set only if this node created the backup.
    pub last_new_bytes: Option<u64>,
    /// How long the newest backup took. Set only if this node created the backup.
    pub last_took: Option<Duration>,
    /// The error from this node's last backup attempt or from accessing the backup location.
    pub error: Option<String>,
    /// Time between scheduled backups. `None` if backups are created only on request.
    pub interval: Option<Duration>,
    /// Status of the continuous upload of the Raft log to the backup location. `None` if the log is not archived.
    pub archive: Option<ArchiveInfo>,
}

/// The status of log archiving, which continuously uploads the Raft log to the backup location.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ArchiveInfo {
    /// True if the responding node is the leader and is therefore archiving the log.
    pub active: bool,
    /// Index of the last Raft log entry that is known to be archived.
    pub archived_index: u64,
    /// Number of applied Raft log entries that have not been archived yet.
    pub lag_entries: u64,
    /// How long Raft log entries have been waiting to be archived.
    pub lag: Duration,
    /// Time at which log entries were last uploaded to the archive.
    pub last_sent: Option<SystemTime>,
    /// Number of gaps (ranges of log entries that are missing from the archive) since the node started.
    pub gaps: u64,
    /// The error from the last archiving attempt, if it failed.
    pub error: Option<String>,
}

impl Client {
    /// Creates a backup that contains every write acknowledged before the call, and reports its progress to `progress`.
    ///
    /// The call has no timeout. Dropping the future stops the backup and leaves no partial backup behind.
    pub async fn create_backup(&self, mut progress: impl FnMut(BackupProgress)) -> Result<BackupInfo> {
        use v1::create_backup_response::Answer;
        let mut responses = self
            .open(rpc!(BackupServiceClient::create_backup), v1::CreateBackupRequest {})
            .await?;
        loop {
            let answer = match responses.message().await {
                Ok(Some(response)) => response.answer,
                Ok(None) => return Err(connection_lost()),
                Err(status) => {
                    return Err(match Attempt::from_status(&status) {
                        Attempt::Rejected(reason) => final_error(reason, false),
                        Attempt::Retry(reason) | Attempt::Unanswered(reason) | Attempt::Foreign(reason) => {
                            final_error(reason, true)
                        }
                    });
                }
            };
            match answer {
                Some(Answer::Progress(v1::BackupProgress { step, done, total })) => {
                    progress(BackupProgress { step, done, total });
                }
                Some(Answer::Backup(backup)) => return Ok(backup.into()),
                None => {}
            }
        }
    }

    /// Returns the backup status known to the responding node, which is the leader if the leader is reachable.
    pub async fn backup_status(&self) -> Result<BackupStatus> {
        let response = self
            .query(
                rpc!(BackupServiceClient::get_backup_status),
                v1::GetBackupStatusRequest {},
            )
            .await?;
        Ok(response.into())
    }
}

/// Returns the error for a stream that closed before reporting the backup's outcome.
fn connection_lost() -> crate::Error {
    let reason = crate::error::local(
        crate::Code::Unavailable,
        "CONNECTION_LOST",
        "the connection to the node was lost during the backup",
    );
    final_error(reason, true)
}

fn duration_from_proto(duration: Option<prost_types::Duration>) -> Option<Duration> {
    duration.and_then(|duration| duration.try_into().ok())
}

fn non_empty(text: String) -> Option<String> {
    (!text.is_empty()).then_some(text)
}

impl From<v1::Backup> for BackupInfo {
    fn from(backup: v1::Backup) -> Self {
        Self {
            id: backup.id,
            log_index: backup.log_index,
            state_hash: backup.state_hash,
            files: backup.files,
            bytes: backup.bytes,
            new_files: backup.new_files,
            new_bytes: backup.new_bytes,
            live_jobs: backup.live_jobs,
            took: duration_from_proto(backup.took).unwrap_or_default(),
            signed_by: non_empty(backup.signed_by),
        }
    }
}

impl From<v1::GetBackupStatusResponse> for BackupStatus {
    fn from(status: v1::GetBackupStatusResponse) -> Self {
        Self {
            node_id: status.node_id,
            location: non_empty(status.location),
            signed_by: non_empty(status.signed_by),
            encrypted_to: non_empty(status.encrypted_to),
            running: status.running,
            last_id: non_empty(status.last_id),
            last_finished: time(status.last_finished),
            last_log_index: status.last_log_index,
            last_bytes: status.last_bytes,
            last_new_bytes: status.last_new_bytes,
            last_took: duration_from_proto(status.last_took),
            error: non_empty(status.error),
            interval: duration_from_proto(status.interval),
            archive: status.archive.map(|archive| ArchiveInfo {
                active: archive.active,
                archived_index: archive.archived_index,
                lag_entries: archive.lag_entries,
                lag: duration_from_proto(archive.lag).unwrap_or_default(),
                last_sent: time(archive.last_sent),
                gaps: archive.gaps,
                error: non_empty(archive.error),
            }),
        }
    }
}
