//! Reports corruption and write failures that occur at run time.
//!
//! The first failure is retained and passed to a listener, so that the process exits immediately. Corruption is also
//! recorded in a file, so that the next start refills the node with data from its peers.

use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use crate::{Error, Result, files};

/// The name of the marker file in the data directory that makes the next start discard the node's data and fetch it
/// from the other nodes.
const REFILL_MARKER: &str = "damage.json";
/// The name of the marker file in the data directory that records that this node's state differs from that of a
/// majority of the nodes.
const DIVERGENCE_MARKER: &str = "diverged.json";

/// The contents of a file that marks a data directory as corrupt or diverged. Both operators and the next start read
/// it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Note {
    reason: String,
    /// When the problem was found, in milliseconds since the Unix epoch.
    found: u64,
}

/// A storage failure that stops the node.
#[derive(Clone, Debug)]
pub struct Failure {
    /// The first error that occurred.
    pub error: Error,
    /// Whether stored data is corrupt, in which case the next start replaces it with data from the other nodes.
    /// Otherwise the next start recovers from the data on disk.
    pub damage: bool,
}

type Listener = Box<dyn FnOnce(Failure) + Send>;

#[derive(Default)]
struct Raised {
    first: Option<Failure>,
    listeners: Vec<Listener>,
}

/// Records the first fatal storage failure in the log or state database of a data directory, and notifies listeners so
/// that the node exits.
pub(crate) struct Alarm {
    dir: PathBuf,
    raised: Mutex<Raised>,
}

impl Alarm {
    pub fn new(dir: &Path) -> Self {
        Self {
            dir: dir.to_owned(),
            raised: Mutex::default(),
        }
    }

    /// Registers `listener` for the first failure, and calls it immediately if one has already occurred. The listener
    /// must not block.
    pub fn listen(&self, listener: Listener) {
        let mut raised = self.raised.lock();
        match &raised.first {
            Some(failure) => {
                let failure = failure.clone();
                drop(raised);
                listener(failure);
            }
            None => raised.listeners.push(listener),
        }
    }

    pub fn is_raised(&self) -> bool {
        self.raised.lock().first.is_some()
    }

    /// Returns the result of a storage read unchanged, and notifies the listeners if it is the first fatal error.
    /// Corruption is recorded for the next start.
    pub fn read<T>(&self, result: Result<T>) -> Result<T> {
        if let Err(error) = &result
            && error.is_fatal()
        {
            self.raise(error, error.is_damage());
        }
        result
    }

    /// Returns the result of a storage write unchanged, and notifies the listeners if it is the first fatal error. A
    /// failed write does not imply corruption, because the next start checks what is on disk.
    pub fn write<T>(&self, result: Result<T>) -> Result<T> {
        if let Err(error) = &result
            && error.is_fatal()
        {
            self.raise(error, error.is_corruption());
        }
        result
    }

    pub fn raise(&self, error: &Error, damage: bool) {
        let mut raised = self.raised.lock();
        if raised.first.is_some() {
            return;
        }
        let failure = Failure {
            error: error.clone(),
            damage,
        };
        raised.first = Some(failure.clone());
        let listeners = std::mem::take(&mut raised.listeners);
        // The lock is held until the marker is written. Otherwise a second failing thread could exit the process first.
        if damage {
            tracing::error!(%error, "stored data is corrupt; this node is exiting, and will refill its data from the other nodes on its \
                 next start");
            if let Err(failed) = mark_for_refill(&self.dir, &error.to_string()) {
                tracing::error!(
                    error = %failed,
                    "could not record the corruption; the next start may encounter it again"
                );
            }
        } else {
            tracing::error!(%error, "could not read or write stored data; this node is exiting");
        }
        drop(raised);
        for listener in listeners {
            listener(failure.clone());
        }
    }
}

/// Marks a data directory so that the next start discards its data and fetches it from the other nodes.
pub(crate) fn mark_for_refill(dir: &Path, reason: &str) -> Result<()> {
    write(dir, REFILL_MARKER, reason)
}

fn write(dir: &Path, name: &str, reason: &str) -> Result<()> {
    let since = SystemTime::now().duration_since(UNIX_EPOCH);
    let note = Note {
        reason: reason.to_owned(),
        found: since.map_or(0, |since| since.as_millis() as u64),
    };
    let bytes = serde_json::to_vec_pretty(&note).unwrap_or_default();
    files::replace(dir, name, &bytes)
}

/// Returns the recorded reason if the data directory is marked to be refilled from the other nodes. A malformed marker
/// file also counts as a mark.
pub(crate) fn refill_reason(dir: &Path) -> Result<Option<String>> {
    read(dir, REFILL_MARKER)
}

/// Records in the data directory that this node's state differs from that of a majority of the nodes, so that the next
/// start does not use it.
pub(crate) fn mark_diverged(dir: &Path, reason: &str) -> Result<()> {
    write(dir, DIVERGENCE_MARKER, reason)
}

/// Returns the recorded description if the data directory is marked as having a state that differs from that of a
/// majority of the nodes.
pub(crate) fn diverged(dir: &Path) -> Result<Option<String>> {
    read(dir, DIVERGENCE_MARKER)
}

fn read(dir: &Path, name: &str) -> Result<Option<String>> {
    let bytes = files::read_small(&dir.join(name))?;
    Ok(bytes.map(|bytes| reason(name, &bytes)))
}

/// Returns the reason stored in a corruption or divergence marker file, or a generic reason if the file cannot be
/// parsed.
pub(crate) fn reason(name: &str, bytes: &[u8]) -> String {
    match serde_json::from_slice::<Note>(bytes) {
        Ok(note) => note.reason,
        Err(_) => format!("the marker file {name} exists, but cannot be read"),
    }
}

/// Moves the corruption and divergence marker files from the data directory into `aside`, where the corrupt data is set
/// aside.
pub(crate) fn move_markers_aside(dir: &Path, aside: &Path) -> Result<()> {
    for name in [REFILL_MARKER, DIVERGENCE_MARKER] {
        let note = dir.join(name);
        match std::fs::rename(&note, aside.join(name)) {
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
                return Err(Error::io(format!("moving {} aside", note.display()))(error));
            }
            _ => {}
        }
    }
    files::sync_dir(dir)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    #[test]
    fn first_failure_is_reported_once_and_corruption_is_recorded() {
        let dir = tempfile::tempdir().unwrap();
        let alarm = Alarm::new(dir.path());
        let reported = Arc::new(Mutex::new(Vec::new()));
        let listener = |reported: &Arc<Mutex<Vec<(bool, String)>>>| {
            let reported = reported.clone();
            Box::new(move |failure: Failure| reported.lock().push((failure.damage, failure.error.to_string())))
                as Listener
        };
        alarm.listen(listener(&reported));
        assert!(alarm.read::<()>(Err(Error::Closed)).is_err());
        assert!(
            alarm
                .write::<()>(Err(Error::io("syncing")(std::io::Error::from_raw_os_error(5))))
                .is_err()
        );
        assert_eq!(refill_reason(dir.path()).unwrap(), None, "a failed write is no damage");
        assert!(alarm.read::<()>(Err(Error::damaged("row", "bad"))).is_err());
        alarm.listen(listener(&reported));
        let reported = reported.lock();
        assert_eq!(reported.len(), 2);
        assert!(
            reported
                .iter()
                .all(|(damage, text)| !damage && text.starts_with("syncing")),
            "{reported:?}"
        );

        let alarm = Alarm::new(dir.path());
        assert!(alarm.read::<()>(Err(Error::damaged("row", "bad"))).is_err());
        assert_eq!(refill_reason(dir.path()).unwrap(), Some("row is corrupt: bad".into()));
        std::fs::write(dir.path().join(REFILL_MARKER), "{").unwrap();
        assert!(refill_reason(dir.path()).unwrap().is_some());
        mark_diverged(dir.path(), "another hash").unwrap();
        assert_eq!(diverged(dir.path()).unwrap(), Some("another hash".into()));
        let aside = dir.path().join("aside");
        std::fs::create_dir(&aside).unwrap();
        for _ in 0..2 {
            move_markers_aside(dir.path(), &aside).unwrap();
            assert_eq!(
                (refill_reason(dir.path()).unwrap(), diverged(dir.path()).unwrap()),
                (None, None)
            );
        }
        assert!(aside.join(REFILL_MARKER).exists() && aside.join(DIVERGENCE_MARKER).exists());
    }
}
