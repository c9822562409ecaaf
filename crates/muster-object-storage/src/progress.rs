//! Progress reporting for long operations.

use std::sync::Arc;

/// The current phase of a backup, restore or verification.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BackupPhase {
    /// Writing a checkpoint of the node's state and hard-linking its files, so that they stay available during the
    /// backup.
    Pin,
    /// Hashing the backup's files.
    Hash,
    /// Uploading the files that are not reused from earlier backups.
    Upload,
    /// Downloading the backup's files.
    Download,
    /// Downloading the archived log and applying it to the backup's state.
    Replay,
    /// Reading back all rows and large payloads of a backup in order to verify them.
    Read,
    /// Writing the data directories of the restored nodes.
    Write,
}

impl BackupPhase {
    /// Returns the phase's display name.
    pub fn name(self) -> &'static str {
        match self {
            Self::Pin => "writing a checkpoint",
            Self::Hash => "hashing files",
            Self::Upload => "uploading",
            Self::Download => "downloading",
            Self::Replay => "replaying the log",
            Self::Read => "reading all rows",
            Self::Write => "writing data directories",
        }
    }

    /// All phases.
    pub const ALL: [Self; 7] = [
        Self::Pin,
        Self::Hash,
        Self::Upload,
        Self::Download,
        Self::Replay,
        Self::Read,
        Self::Write,
    ];
}

/// The progress of a backup, restore or verification.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Progress {
    /// The current phase.
    pub step: BackupPhase,
    /// The work done in the current phase: a number of bytes, or of items such as log entries or rows.
    pub done: u64,
    /// The total work of the current phase, in the same unit as `done`, or 0 if it is unknown.
    pub total: u64,
}

/// A callback that receives frequent progress updates. It must not block.
pub type ProgressSink = Arc<dyn Fn(Progress) + Send + Sync>;

/// Returns a sink that discards all progress updates.
pub fn silent() -> ProgressSink {
    Arc::new(|_| {})
}

/// Tracks and reports the progress within one phase of a backup, restore or verification.
pub(crate) struct Meter<'a> {
    sink: &'a ProgressSink,
    progress: Progress,
}

impl<'a> Meter<'a> {
    pub(crate) fn new(sink: &'a ProgressSink, step: BackupPhase, total: u64) -> Self {
        let progress = Progress { step, done: 0, total };
        sink(progress);
        Self { sink, progress }
    }

    pub(crate) fn add(&mut self, done: u64) {
        self.progress.done += done;
        (self.sink)(self.progress);
    }
}
