//! Syncs one file at a time on another thread, so that the sync overlaps with the caller's own.

use std::fs::File;
use std::io;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};

/// The handle of a thread that syncs files. The thread exits when the handle is dropped.
#[derive(Debug)]
pub(super) struct BackgroundSync {
    files: SyncSender<Arc<File>>,
    results: Receiver<io::Result<()>>,
    is_syncing: bool,
}

impl BackgroundSync {
    pub fn spawn(name: &str) -> io::Result<Self> {
        let (files, requests) = sync_channel::<Arc<File>>(1);
        let (responses, results) = sync_channel(1);
        std::thread::Builder::new()
            .name(name.to_owned())
            .spawn(move || requests.iter().try_for_each(|file| responses.send(file.sync_data())))?;
        Ok(Self {
            files,
            results,
            is_syncing: false,
        })
    }

    /// Starts to sync the file's data, after the previous sync has finished.
    pub fn start(&mut self, file: &Arc<File>) -> io::Result<()> {
        self.finish()?;
        self.files.send(Arc::clone(file)).map_err(io::Error::other)?;
        self.is_syncing = true;
        Ok(())
    }

    /// Waits for the sync in progress, if there is one, and returns its result.
    pub fn finish(&mut self) -> io::Result<()> {
        if !std::mem::take(&mut self.is_syncing) {
            return Ok(());
        }
        self.results.recv().map_err(io::Error::other)?
    }
}
