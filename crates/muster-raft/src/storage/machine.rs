//! Applies committed entries to the state machine.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::{Stream, TryStreamExt};
use metrics::Histogram;
use muster_core::{Core, Event, JobId, LogIndex, Lookup, NodeId, NodeState, Reply};
use muster_failpoint::failpoint;
use muster_store::Store;
use openraft::storage::{EntryResponder, RaftStateMachine};
use openraft::{EntryPayload, OptionalSend};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::blocking::blocking;
use crate::error::Error;
use crate::proposer::Proposed;
use crate::resources::memory::Memory;
use crate::sink::{AppliedEntry, ApplySink, ObservedEntry};
use crate::status::agreement::{StateHashes, comparable};
use crate::storage::busy::BusyTime;
use crate::storage::checkpoint::CheckpointWriter;
use crate::storage::log::load_commands;
use crate::storage::snapshot::{Builder, SnapshotData, StateSnapshot, own};
use crate::storage::state::{AppliedState, Decoded};
use crate::time::clock::ReplicatedClock;
use crate::types::{LeaderId, LogId, Replies, SnapshotMeta, StoredMembership, TypeConfig};

/// The time after which the task that applies log entries yields during a long replay, so that heartbeats are not
/// delayed.
const YIELD_INTERVAL: Duration = Duration::from_millis(2);
/// Log entries larger than this are applied on a blocking thread, so that the Raft thread can replicate the next entry
/// meanwhile. For smaller entries, the two context switches would cost more than that gains.
const INLINE_BYTES_MAX: usize = 32 << 10;

/// The channels that publish the progress of the state machine.
pub(crate) struct Watches {
    /// The last applied index.
    pub(crate) applied: watch::Sender<LogIndex>,
    /// Term and node of the leader that proposed the last applied entry.
    pub(crate) lead: watch::Sender<Option<LeaderId>>,
    /// The index of the first log entry that this node applied in the term of the last applied entry.
    pub(crate) term_start: Arc<AtomicU64>,
    /// Notified of updates to the replicated node records and the planned membership change.
    /// Its value is the set of removed nodes.
    pub(crate) changed: watch::Sender<BTreeSet<NodeId>>,
}

/// The Raft state machine, which applies committed entries to the in-memory job state and notifies the tasks that wait
/// for them. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Machine {
    parts: Arc<MachineParts>,
    /// Whether a background read of cold jobs is in progress.
    is_reading_ahead: Arc<AtomicBool>,
    /// Records how long an entry waits for the state lock. `applied` records the total time until the entry is applied.
    waited: Histogram,
    applied: Histogram,
    pub(crate) busy: BusyTime,
}

/// The components that a `Machine` uses.
pub(crate) struct MachineParts {
    pub(crate) state: Arc<Mutex<AppliedState>>,
    pub(crate) store: Store,
    pub(crate) checkpointer: CheckpointWriter,
    pub(crate) sink: Arc<dyn ApplySink>,
    pub(crate) watches: Watches,
    pub(crate) clock: Arc<ReplicatedClock>,
    pub(crate) proposed: Proposed,
    pub(crate) memory: Memory,
    pub(crate) state_hashes: StateHashes,
    /// This node's id.
    pub(crate) node: NodeId,
    pub(crate) level_max: u32,
    pub(crate) fatal: Arc<watch::Sender<Option<Error>>>,
}

impl Machine {
    pub(crate) fn new(parts: MachineParts) -> Self {
        let machine = Self {
            parts: Arc::new(parts),
            is_reading_ahead: Arc::default(),
            waited: metrics::histogram!("muster_apply_wait_seconds"),
            applied: metrics::histogram!("muster_apply_seconds"),
            busy: BusyTime::default(),
        };
        machine.publish();
        machine
    }

    fn publish(&self) {
        let (last, now, offset) = {
            let state = self.parts.state.lock();
            self.parts.memory.observe(&state.core);
            self.parts.watches.changed.send_replace(removed_nodes(&state.core));
            (state.last, state.core.meta().now, state.core.clock_offset())
        };
        if let Some(last) = last {
            self.parts.clock.saw(now, offset);
            self.announce(last);
        }
    }

    fn announce(&self, last: LogId) {
        self.parts.watches.lead.send_if_modified(|lead| {
            let changed = *lead != Some(last.leader_id);
            if changed {
                self.parts.watches.term_start.store(last.index, Ordering::Relaxed);
            }
            *lead = Some(last.leader_id);
            changed
        });
        self.parts.watches.applied.send_replace(last.index);
    }

    /// Reports a fatal error for an entry or snapshot that this version cannot apply. The node stops before any part of
    /// it is applied.
    fn refuse(&self, error: Error) -> io::Error {
        tracing::error!(node = self.parts.node, %error, "fatal error; the process must exit");
        let reason = error.to_string();
        self.parts.fatal.send_if_modified(|fatal| {
            let first = fatal.is_none();
            fatal.get_or_insert(error);
            first
        });
        io::Error::other(reason)
    }

    /// Records a feature level in the data directory before the level becomes active, so that an older version can no
    /// longer open the directory.
    async fn prepare_level(&self, index: LogIndex, level: u32) -> io::Result<()> {
        if level > self.parts.level_max {
            return Err(self.refuse(Error::LevelTooHigh {
                node: self.parts.node,
                index,
                needed: level,
                newest: self.parts.level_max,
            }));
        }
        let store = self.parts.store.clone();
        let raised = blocking(move || store.raise_level(level)).await;
        raised.map_err(io::Error::other)?.map_err(io::Error::other)?;
        tracing::info!(node = self.parts.node, index, level, "feature level activated");
        Ok(())
    }

    /// Applies an entry that was decoded from `data`. Decoding happens beforehand, so that readers do not wait for it.
    fn apply_entry(&self, entry: Decoded, data: Bytes) -> io::Result<Vec<Reply>> {
        let id = entry.id;
        // Copy the commands for the observer of applied entries, if there is one, because applying the entry consumes
        // them.
        let witnessed = self
            .parts
            .sink
            .witness()
            .map(|witness| (witness, data, entry.commands().to_vec()));
        let started = Instant::now();
        let mut state = self.parts.state.lock();
        self.waited.record(started.elapsed());
        let ended = state.ended.len();
        let outcome = state.apply(entry)?;
        if let Some((witness, data, commands)) = witnessed {
            witness.applied(&ObservedEntry {
                index: id.index,
                term: id.leader_id.term,
                data,
                commands: &commands,
                applied: &outcome,
                core: &state.core,
            });
        }
        self.parts.store.state().note_time(state.core.history_time());
        for row in &state.ended[ended..] {
            // Add the finished job to the history under the lock, so that a reader always finds it in either the live
            // state or the history.
            self.parts.store.state().note_ended(row.clone());
        }
        for event in &outcome.events {
            match event {
                Event::HistoryRemoved(removal) => self.parts.store.state().note_removal(removal.clone()),
                Event::Audited(record) => self.parts.store.state().note_audited(record.clone()),
                _ => {}
            }
        }
        self.parts.state_hashes.applied(id.index, comparable(&state.core));
        self.parts.memory.observe(&state.core);
        let applied = AppliedEntry {
            index: id.index,
            now: state.core.meta().now,
            events: outcome.events,
            accepted: if self.parts.sink.follows_jobs() {
                accepted(&outcome.replies)
            } else {
                Vec::new()
            },
            next_due: state.core.next_wake(),
        };
        let offset = state.core.clock_offset();
        let about_nodes = |event: &Event| matches!(event, Event::NodeChanged { .. } | Event::MembershipChange);
        let removed = applied
            .events
            .iter()
            .any(about_nodes)
            .then(|| removed_nodes(&state.core));
        let upcoming = state.core.read_ahead_of_lists();
        drop(state);
        self.applied.record(started.elapsed());
        self.parts.clock.saw(applied.now, offset);
        failpoint!("apply.entry.before_announce");
        self.announce(id);
        if let Some(removed) = removed {
            self.parts.watches.changed.send_replace(removed);
        }
        self.read_in_background(upcoming);
        self.parts.sink.applied(&applied);
        Ok(outcome.replies)
    }

    /// Returns whether an entry can be applied on the Raft thread, because it will not wait for the disk.
    async fn may_apply_inline(&self) -> bool {
        let state = super::lock_yielding(&self.parts.state).await;
        !state.core.has_cold_state() && !self.parts.checkpointer.is_overdue(&state)
    }

    /// Makes room in memory for an entry, and reads the cold jobs that it names into the cache.
    fn prepare_entry(&self, entry: &Decoded) -> Result<(), Error> {
        let state = self.parts.state.lock();
        let (is_overdue, named) = (
            self.parts.checkpointer.is_overdue(&state),
            state.core.read_ahead_for(entry.commands()),
        );
        drop(state);
        named.resolve().map_err(|error| Error::Storage(error.to_string()))?;
        if is_overdue {
            self.parts.checkpointer.write_if_overdue()?;
        }
        Ok(())
    }

    /// Starts a read that fills the cache, unless the previous one is still in progress.
    fn read_in_background(&self, read: Lookup<()>) {
        if let Lookup::Pending(read) = read
            && !self.is_reading_ahead.swap(true, Ordering::Relaxed)
        {
            let is_reading = Arc::clone(&self.is_reading_ahead);
            tokio::task::spawn_blocking(move || {
                // The store stops the node if the read fails.
                let _failed = read();
                is_reading.store(false, Ordering::Relaxed);
            });
        }
    }
}

fn removed_nodes(core: &Core) -> BTreeSet<NodeId> {
    core.nodes()
        .filter(|row| row.state == NodeState::Removed)
        .map(|row| row.node)
        .collect()
}

/// Returns the ids of the newly enqueued jobs, excluding duplicates.
fn accepted(replies: &[Reply]) -> Vec<JobId> {
    let mut jobs = Vec::new();
    for reply in replies {
        match reply {
            Reply::Enqueued(job) if !job.existed => jobs.push(job.job),
            Reply::EnqueuedMany(results) => {
                let new = results.iter().flatten().filter(|job| !job.existed);
                jobs.extend(new.map(|job| job.job));
            }
            _ => {}
        }
    }
    jobs
}

impl RaftStateMachine<TypeConfig> for Machine {
    type SnapshotData = SnapshotData;
    type SnapshotBuilder = Builder;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, StoredMembership), io::Error> {
        let state = self.parts.state.lock();
        Ok((state.last, state.membership.clone()))
    }

    async fn apply<S>(&mut self, mut entries: S) -> Result<(), io::Error>
    where
        S: Stream<Item = Result<EntryResponder<TypeConfig>, io::Error>> + Unpin + OptionalSend,
    {
        let mut yielded_at = Instant::now();
        while let Some((mut entry, responder)) = entries.try_next().await? {
            load_commands(&self.parts.store, &mut entry)?;
            let (index, started) = (entry.log_id.index, Instant::now());
            let data = match &entry.payload {
                EntryPayload::Normal(data) => data.0.clone(),
                EntryPayload::Blank | EntryPayload::Membership(_) => Bytes::new(),
            };
            // A responder means that this node proposed the entry and is still waiting for it. Without one, leave the
            // cached commands to the proposer, which may need them for a retry.
            let lent = responder.as_ref().and_then(|_| self.parts.proposed.take(&data));
            let entry = Decoded::new(entry, lent).map_err(|error| {
                self.refuse(Error::UndecodableEntry {
                    node: self.parts.node,
                    index,
                    detail: error.to_string(),
                })
            })?;
            if let Some(level) = entry.sets_level() {
                self.prepare_level(index, level).await?;
            }
            failpoint!("apply.entry.before", io::Error::from);
            let replies = if data.len() > INLINE_BYTES_MAX || !self.may_apply_inline().await {
                let machine = self.clone();
                let applied = blocking(move || {
                    machine.prepare_entry(&entry).map_err(|error| machine.refuse(error))?;
                    machine.apply_entry(entry, data)
                })
                .await;
                applied.map_err(io::Error::other)??
            } else {
                self.apply_entry(entry, data)?
            };
            failpoint!("apply.entry.after", io::Error::from);
            if let Some(responder) = responder {
                responder.send(Replies(replies));
                failpoint!("apply.entry.after_answer", io::Error::from);
            }
            let finished = Instant::now();
            self.busy.add(finished - started);
            if finished - yielded_at > YIELD_INTERVAL {
                tokio::task::yield_now().await;
                yielded_at = Instant::now();
            }
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Builder {
        Builder(self.parts.checkpointer.clone())
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMeta, snapshot: SnapshotData) -> Result<(), io::Error> {
        let current = self.parts.state.lock().last;
        if current.is_some() && current >= meta.last_log_id {
            return Ok(());
        }
        failpoint!("snapshot.install.before", io::Error::from);
        let (checkpointer, node, level_max) = (self.parts.checkpointer.clone(), self.parts.node, self.parts.level_max);
        let jobs_memory = self.parts.memory.own();
        let installed = blocking(move || checkpointer.install(&snapshot, node, level_max, jobs_memory)).await;
        installed.map_err(io::Error::other)?.map_err(|error| match error {
            Error::LevelTooHigh { .. } => self.refuse(error),
            other => io::Error::other(other),
        })?;
        failpoint!("snapshot.install.before_announce", io::Error::from);
        self.publish();
        self.parts.sink.restored();
        Ok(())
    }

    /// Returns a snapshot that covers at least the purged entries, which is all that a lagging member needs. openraft
    /// calls this at startup and for each transfer.
    async fn get_current_snapshot(&mut self) -> Result<Option<StateSnapshot>, io::Error> {
        failpoint!("snapshot.current.before", io::Error::from);
        let store = self.parts.store.clone();
        let found = blocking(move || {
            let purged = store.log().bounds().purged.map_or(0, |purged| purged.index);
            store.state().snapshot_with(purged)
        });
        let pinned = found.await.map_err(io::Error::other)?.map_err(io::Error::other)?;
        pinned.map(own).transpose().map_err(io::Error::other)
    }
}
