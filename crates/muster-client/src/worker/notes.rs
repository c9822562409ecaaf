//! Buffers the heartbeats, progress reports and checkpoints of running attempts until they are sent.

use std::collections::BTreeMap;
use std::time::Duration;

use muster_proto::v1;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

use super::context::Context;
use super::failure::JobError;
use super::log;
use super::secret;
use crate::encryption::codec::Codec;

/// Default interval at which the worker sends its attempts' heartbeats, progress and checkpoints. The cluster writes
/// them to its log at this interval, so sending them more often has no benefit.
const FLUSH_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum size of the attempt updates (progress, checkpoints and log lines) in one message to the node, excluding the
/// final updates of finished attempts.
const BYTES_MAX: usize = 4 << 20;
/// Maximum size of the state that a handler can save for its next attempt, measured before encryption, which makes it
/// slightly larger.
const CHECKPOINT_BYTES_MAX: usize = 64 << 10;
/// Upper bound on the encoded size of one update from a running attempt, excluding its checkpoint and log lines.
const NOTE_OVERHEAD: usize = 1 << 10;

#[derive(Debug, Default)]
pub(super) struct Notes {
    pending: Mutex<PendingNotes>,
    added: Notify,
    /// Every progress report so far, recorded only for unit tests of handlers. A real worker retains and sends only the
    /// latest report.
    history: Option<Mutex<Vec<v1::Progress>>>,
}

#[derive(Debug, Default)]
struct PendingNotes {
    /// Each attempt's unsent heartbeat, progress, checkpoint and log updates, merged into one message, by fencing
    /// token.
    notes: BTreeMap<u64, v1::JobNote>,
    /// The unsent updates of the attempts that wait for a `Heartbeat` call. The stream carries only their plain
    /// heartbeats, so that newer updates cannot overtake the call.
    diverted: BTreeMap<u64, v1::JobNote>,
    /// When the attempts' pending updates were last sent in full. `None` if the next ones can be sent immediately.
    sent_at: Option<Instant>,
    /// The interval at which the attempts' updates are sent. A job with a short heartbeat timeout reduces it below
    /// [`FLUSH_INTERVAL`].
    interval: Option<Duration>,
    /// The fencing token of the attempt at which to resume sending updates that did not fit into one message. Without
    /// it, attempts with large updates could starve attempts with higher tokens.
    resume_from: Option<u64>,
}

fn bytes(note: &v1::JobNote) -> usize {
    let lines = if note.log.is_some() { log::NOTE_BYTES_MAX } else { 0 };
    NOTE_OVERHEAD + lines + note.checkpoint.as_ref().map_or(0, bytes::Bytes::len)
}

/// Adds the attempt's identity and its unsent log lines to a note, and encrypts it.
fn complete(mut note: v1::JobNote, context: &Context, codec: &Codec) -> v1::JobNote {
    note.job_id = context.job_id().to_string();
    note.fence = context.fence();
    note.log = note.log.and_then(|_| context.take_lines());
    secret::seal_note(codec, context, note)
}

/// Fails the job permanently if a job checkpoint of `bytes` bytes exceeds the size limit.
pub(super) fn check_checkpoint(bytes: usize) -> Result<(), JobError> {
    if bytes <= CHECKPOINT_BYTES_MAX {
        return Ok(());
    }
    let message = format!("the checkpoint is {bytes} bytes, but the limit is {CHECKPOINT_BYTES_MAX}");
    Err(JobError::permanent(message).with_class("CheckpointTooLarge"))
}

impl Notes {
    pub(super) fn with_history() -> Self {
        Self {
            history: Some(Mutex::default()),
            ..Self::default()
        }
    }

    pub(super) fn report_progress(&self, fence: u64, progress: v1::Progress) {
        if let Some(history) = &self.history {
            history.lock().push(progress.clone());
        }
        self.update(fence, |note| note.progress = Some(progress));
    }

    pub(super) fn progress_history(&self) -> Vec<v1::Progress> {
        self.history.as_ref().map_or_default(|history| history.lock().clone())
    }

    pub(super) fn unsent_checkpoint(&self, fence: u64) -> Option<bytes::Bytes> {
        self.pending.lock().notes.get(&fence)?.checkpoint.clone()
    }

    /// Shortens the interval at which heartbeats are sent, so that a job with this heartbeat timeout keeps its lease.
    pub(super) fn adapt_to_timeout(&self, heartbeat_timeout: Duration) {
        let mut pending = self.pending.lock();
        pending.interval = Some(pending.interval.unwrap_or(FLUSH_INTERVAL).min(heartbeat_timeout / 8));
    }

    pub(super) fn update(&self, fence: u64, change: impl FnOnce(&mut v1::JobNote)) {
        let first = {
            let mut guard = self.pending.lock();
            let pending = &mut *guard;
            let first = pending.notes.is_empty();
            let note = pending.notes.entry(fence).or_default();
            change(pending.diverted.get_mut(&fence).unwrap_or(note));
            first
        };
        if first {
            self.added.notify_one();
        }
    }

    /// Keeps an attempt's updates off the stream. Returns false if they are diverted already.
    pub(super) fn divert(&self, fence: u64) -> bool {
        let mut pending = self.pending.lock();
        if pending.diverted.contains_key(&fence) {
            return false;
        }
        let note = std::mem::take(pending.notes.entry(fence).or_default());
        pending.diverted.insert(fence, note);
        true
    }

    pub(super) fn is_diverted(&self, fence: u64) -> bool {
        self.pending.lock().diverted.contains_key(&fence)
    }

    /// Takes the note for an attempt's `Heartbeat` call, unless its notes are no longer diverted.
    pub(super) fn take_diverted(&self, context: &Context) -> Option<v1::JobNote> {
        // The lock is held until the log lines are taken, because a report may need them.
        let mut pending = self.pending.lock();
        let mut note = std::mem::take(pending.diverted.get_mut(&context.fence())?);
        note.sequence = context.note_sequence();
        Some(complete(note, context, context.steps().codec()))
    }

    /// Returns an attempt's unsent updates to the stream. Returns false if they were not diverted.
    pub(super) fn end_diversion(&self, fence: u64) -> bool {
        let mut pending = self.pending.lock();
        let Some(note) = pending.diverted.remove(&fence) else {
            return false;
        };
        pending.notes.insert(fence, note);
        self.added.notify_one();
        true
    }

    /// Waits until an attempt queues a heartbeat or other update while none is pending. Cancel-safe.
    pub(super) async fn wait_for_note(&self) {
        self.added.notified().await;
    }

    /// Returns the time at which the attempts' pending heartbeats and other updates must be sent, or `None` if there
    /// are none.
    pub(super) fn due_at(&self) -> Option<Instant> {
        let pending = self.pending.lock();
        let due = || {
            pending.sent_at.map_or_else(Instant::now, |sent_at| {
                sent_at + pending.interval.unwrap_or(FLUSH_INTERVAL)
            })
        };
        (!pending.notes.is_empty()).then(due)
    }

    /// Returns an upper bound on the encoded size of the unsent updates of the attempt with this fencing token.
    pub(super) fn bytes_of(&self, fence: u64) -> usize {
        self.pending.lock().notes.get(&fence).map_or(0, bytes)
    }

    /// Takes the attempt updates (heartbeats, progress, checkpoints and log lines) for the next message to the node:
    /// those of the `finished` attempts and, if `with_others` is true, as many others as fit. Updates of attempts that
    /// no longer hold a lease are discarded.
    pub(super) fn take<'a>(
        &self,
        finished: impl Iterator<Item = u64>,
        with_others: bool,
        lease: impl Fn(u64) -> Option<&'a Context>,
        codec: &Codec,
    ) -> Vec<v1::JobNote> {
        let mut taken: Vec<(u64, v1::JobNote)> = Vec::new();
        {
            let mut pending = self.pending.lock();
            if pending.notes.is_empty() {
                return Vec::new();
            }
            for fence in finished {
                taken.extend(pending.notes.remove(&fence).map(|note| (fence, note)));
            }
            let (from, mut sent) = (pending.resume_from.unwrap_or(0), 0);
            let mut round = pending.notes.split_off(&from);
            while with_others
                && sent < BYTES_MAX
                && let Some((fence, note)) = round.pop_first()
            {
                sent += bytes(&note);
                taken.push((fence, note));
            }
            pending.resume_from = round.keys().next().copied();
            pending.sent_at = pending.resume_from.is_none().then(Instant::now);
            pending.notes.append(&mut round);
            for (fence, note) in &mut taken {
                note.sequence = lease(*fence).map_or(0, Context::note_sequence);
            }
        }
        let notes = taken
            .into_iter()
            .filter_map(|(fence, note)| Some(complete(note, lease(fence)?, codec)));
        notes.collect()
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn large_notes_do_not_starve_later_attempts() {
        const ATTEMPTS: u64 = 100;
        let (notes, flushed) = (Notes::default(), RefCell::new(BTreeSet::new()));
        let lease = |fence| {
            flushed.borrow_mut().insert(fence);
            None
        };
        for is_complete in [false, true] {
            for fence in 0..ATTEMPTS {
                notes.update(fence, |note| {
                    note.checkpoint = Some(vec![0; CHECKPOINT_BYTES_MAX].into());
                });
            }
            notes.take(std::iter::empty(), true, lease, &Codec::default());
            assert_eq!(
                notes.pending.lock().sent_at.is_some(),
                is_complete,
                "the rest does not wait"
            );
        }
        assert_eq!(flushed.borrow().len() as u64, ATTEMPTS);
    }
}
