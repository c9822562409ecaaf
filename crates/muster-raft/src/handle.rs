//! The handle through which the rest of the node uses the replicated log.

use std::collections::BTreeMap;
use std::net::TcpListener;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::future::BoxFuture;
use metrics::Histogram;
use muster_core::{Command, Core, JobId, LogIndex, NodeId, Reply, SessionId, Timestamp};
use muster_store::{SpaceLevel, Store};
use tokio::runtime::{Builder, Handle};
use tokio::sync::{oneshot, watch};
use tokio::time::Instant;
use tokio_util::sync::{CancellationToken, DropGuard};

use crate::blocking::blocking;
use crate::cluster::enrol;
use crate::environment::{WallClock, wall_clock};
use crate::error::{Error, ProposeError, ReadError};
use crate::membership::{HandOver, Membership, hand_over, relinquish_leadership};
use crate::node::{self, RenewSessionsCall, StartParams, Started};
use crate::options::{MemberConfig, RaftOptions};
use crate::peer::{SessionAttempts, own_progress, request_hand_over, request_progress, request_session_attempts};
use crate::reads::ReadCall;
use crate::resources::memory::MemoryUse;
use crate::sink::ApplySink;
use crate::status::leadership::CurrentLeader;
use crate::status::level::{MemberLevel, member_levels};
use crate::status::metrics::{CurrentMetrics, is_cut_off};
use crate::status::role::{RaftStatus, Role};
use crate::status::silence::answered;
use crate::storage::{PinnedState, StateUser, lock_in_place};
use crate::time::clock::ClockStatus;
use crate::types::LogId;

/// How long a linearizable read on a node with a full disk waits for the log entries that the node already has to be
/// applied.
const DISK_FULL_CATCH_UP_TIMEOUT: Duration = Duration::from_millis(200);

/// The replicated log on this node. Cheap to clone; its methods may be called from any tokio runtime.
#[derive(Clone)]
pub struct Raft(Arc<Inner>);

struct Inner {
    options: RaftOptions,
    store: Store,
    sink: Arc<dyn ApplySink>,
    parts: Started,
    stop: CancellationToken,
    /// The tokio runtime of the dedicated thread that runs Raft.
    runtime: Handle,
    /// Closes when the Raft thread has exited.
    ended: watch::Receiver<()>,
    /// Records how long readers hold the state lock.
    held: Histogram,
    _stop_with_last_handle: DropGuard,
}

/// Statistics of one checkpoint, which writes the state machine's changes to disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CheckpointStats {
    /// The index of the last log entry whose changes the checkpoint includes.
    pub applied: LogIndex,
    /// The total time for which the checkpoint held the state machine's lock.
    pub locked: Duration,
    /// The duration of the checkpoint.
    pub took: Duration,
    /// The amount of data written.
    pub written: muster_store::CheckpointSize,
}

/// An upper bound on the staleness of a node's applied state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Freshness {
    /// The index of the last log entry that this node has applied.
    pub applied: LogIndex,
    /// The maximum staleness of this node's state: at the log index `applied`, it includes every write that was
    /// acknowledged more than this long ago. `None` if no leader has confirmed a read since this node started, or if
    /// the node lags too far behind.
    pub age: Option<Duration>,
}

/// The replication progress of the members, as seen by the leader.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// The index of the leader's last entry.
    pub last_log_index: LogIndex,
    /// The index of the last entry known to be replicated to each member.
    pub matched: BTreeMap<NodeId, LogIndex>,
    /// For each other member, whether it responded to the leader within the last election timeout.
    pub answered: BTreeMap<NodeId, bool>,
    /// A description of the current step of the membership change, if one is in progress.
    pub stage: Option<String>,
}

impl Raft {
    /// Starts the Raft thread, and returns once this node has an identity and participates in the cluster. For a new
    /// cluster, this waits for all configured members. Dropping the future stops the thread.
    pub fn start(
        options: RaftOptions,
        store: Store,
        sink: Arc<dyn ApplySink>,
        peer_listener: TcpListener,
    ) -> BoxFuture<'static, Result<Self, Error>> {
        Self::start_with_clock(options, store, sink, peer_listener, wall_clock())
    }

    /// Starts the Raft thread like `start`, but uses `wall_clock` instead of the system clock.
    pub fn start_with_clock(
        options: RaftOptions,
        store: Store,
        sink: Arc<dyn ApplySink>,
        peer_listener: TcpListener,
        wall_clock: WallClock,
    ) -> BoxFuture<'static, Result<Self, Error>> {
        // Boxing the future keeps Raft's code in this crate. An `async fn` would be compiled in each calling crate.
        Box::pin(Self::start_node(options, store, sink, peer_listener, wall_clock))
    }

    async fn start_node(
        options: RaftOptions,
        store: Store,
        sink: Arc<dyn ApplySink>,
        peer_listener: TcpListener,
        wall_clock: WallClock,
    ) -> Result<Self, Error> {
        options.validate()?;
        let stop = CancellationToken::new();
        let guard = stop.clone().drop_guard();
        let (started, parts) = oneshot::channel();
        let (alive, ended) = watch::channel(());
        let seed = StartParams {
            options: options.clone(),
            store: store.clone(),
            sink: sink.clone(),
            peer_listener,
            wall_clock,
            stop: stop.clone(),
        };
        let runtime = on_own_thread(options.node, Box::pin(node::run(seed, started)), alive);
        let runtime = runtime.map_err(|err| Error::Start(err.to_string()))?;
        let parts = match parts.await {
            Ok(Ok(parts)) => parts,
            failed => {
                // Wait for the thread to exit, because the caller may close the store or remove its directory next.
                wait_for_exit(ended).await;
                return Err(match failed {
                    Ok(Err(error)) => error,
                    _ => Error::Start("the raft thread exited".to_owned()),
                });
            }
        };
        Ok(Self(Arc::new(Inner {
            options,
            store,
            sink,
            parts,
            stop,
            runtime,
            ended,
            held: StateUser::Reader.histogram(),
            _stop_with_last_handle: guard,
        })))
    }

    /// Proposes a command through the current leader and waits for its reply. Retries automatically until `deadline`.
    pub async fn propose(&self, command: Command, deadline: Instant) -> Result<Reply, ProposeError> {
        let mut replies = self.propose_many(vec![command], deadline).await?;
        replies.pop().ok_or(ProposeError::Stopped)
    }

    /// Proposes commands in order, but not necessarily in one entry, and returns one reply for each. After an error,
    /// any number of the commands may have taken effect, unless the error's variant guarantees that none did.
    pub async fn propose_many(
        &self,
        mut commands: Vec<Command>,
        deadline: Instant,
    ) -> Result<Vec<Reply>, ProposeError> {
        self.0.parts.clients.record_call();
        if let Some(hooks) = &self.0.options.test_hooks {
            for command in &mut commands {
                hooks.interceptor.intercept(self, command, deadline).await?;
            }
        }
        self.0.parts.submitter.submit(commands, deadline).await
    }

    /// Proposes a command, bypassing the hook with which a test server can change commands ([`crate::Interceptor`]).
    pub async fn propose_directly(&self, command: Command, deadline: Instant) -> Result<(), ProposeError> {
        self.0.parts.submitter.submit(vec![command], deadline).await.map(drop)
    }

    /// Proposes independent commands and returns a result for each. The failure of one command does not affect the
    /// others. Unless `whole` is true, the leader may spread the jobs of a command that is not atomic over several entries.
    pub async fn propose_each(
        &self,
        commands: Vec<Command>,
        whole: bool,
        deadline: Instant,
    ) -> Vec<Result<Reply, ProposeError>> {
        self.0.parts.clients.record_call();
        self.0.parts.submitter.submit_each(commands, whole, deadline).await
    }

    /// Calls `f` with this node's applied state. No entries are applied while `f` runs, so it must be fast.
    pub fn read<R>(&self, f: impl FnOnce(&Core) -> R) -> R {
        self.read_state(|state| f(&state.core))
    }

    /// Like [`Raft::read`], but fails if an entry was applied only in part, while the node is stopping. Use it if the
    /// absence of a job has consequences.
    pub fn read_intact<R>(&self, f: impl FnOnce(&Core) -> R) -> Result<R, Error> {
        self.read_state(|state| state.check_intact().map(|()| f(&state.core)))
    }

    fn read_state<R>(&self, f: impl FnOnce(&crate::storage::AppliedState) -> R) -> R {
        let state = lock_in_place(&self.0.parts.state);
        let since = Instant::now();
        let found = f(&state);
        drop(state);
        self.0.held.record(since.elapsed());
        found
    }

    /// Like [`Raft::read`], but first makes a job resident if it is cold. Blocks while the job is read from the disk.
    pub fn read_with_job<R>(&self, job: JobId, f: impl FnOnce(&Core) -> R) -> Result<R, Error> {
        let mut state = self.0.parts.state.lock();
        state.change(|core| core.load_job(job));
        state.check_intact().map(|()| f(&state.core))
    }

    /// Waits until [`Raft::read`] on this node sees every write that any node acknowledged before this call.
    pub async fn linearize(&self, deadline: Instant) -> Result<(), ReadError> {
        self.0.parts.clients.record_call();
        let (reply, response) = oneshot::channel();
        let call = ReadCall {
            deadline,
            forwarded: false,
            reply,
        };
        self.0.parts.reads.send(call).map_err(|_| ReadError::Stopped)?;
        let needed = match tokio::time::timeout_at(deadline, response).await {
            Ok(response) => response.map_err(|_| ReadError::Stopped)??,
            Err(_) => {
                return Err(ReadError::Unconfirmed {
                    reason: "the deadline passed".to_owned(),
                });
            }
        };
        let mut applied = self.0.parts.applied.clone();
        // A node with a full disk receives no new entries, so fail early and let another node serve the read.
        let longest = if self.0.store.room() == SpaceLevel::Out {
            deadline.min(Instant::now() + DISK_FULL_CATCH_UP_TIMEOUT)
        } else {
            deadline
        };
        match tokio::time::timeout_at(longest, applied.wait_for(|applied| *applied >= needed)).await {
            Ok(reached) => reached.map(drop).map_err(|_| ReadError::Stopped),
            Err(_) => Err(ReadError::Behind {
                applied: *self.0.parts.applied.borrow(),
                needed,
            }),
        }
    }

    /// Returns the fingerprint of the cluster's certificate authority for use in join tokens, or `None` if the nodes do
    /// not use TLS.
    pub fn authority(&self) -> Option<muster_tls::Digest> {
        self.0.options.tls.as_ref().map(muster_tls::Tls::authority)
    }

    /// Obtains a renewed certificate for this node's `public_key`, trying the other members first. Fails if no member
    /// can sign it.
    pub async fn renew_certificate(&self, public_key: &[u8]) -> Result<muster_tls::SignedCertificate, Error> {
        let mut members = self.members();
        members.sort_by_key(|member| member.id == self.0.options.node);
        enrol::renew(&self.0.options, &members, public_key).await
    }

    /// Returns the approximate timestamp that this node would give a new log entry as the leader, in milliseconds since
    /// the Unix epoch. It is never earlier than the timestamp of the last applied entry.
    pub fn clock(&self) -> Timestamp {
        self.0.parts.clock.now()
    }

    /// Returns the milliseconds to add to [`Self::clock`], and to every timestamp in the state, to obtain wall-clock
    /// time. The offset is 0 unless an operator has set the cluster's clock.
    pub fn clock_offset(&self) -> i64 {
        self.0.parts.clock.offset()
    }

    /// Returns how far each member's clock differs from the cluster's time, based on recent readings.
    pub fn clocks(&self) -> ClockStatus {
        let members: Vec<NodeId> = self.members().iter().map(|member| member.id).collect();
        self.0.parts.clock.compare(&members)
    }

    /// Returns a receiver for this node's Raft role, such as leader or follower. The channel closes when Raft has
    /// stopped.
    pub fn role(&self) -> watch::Receiver<Role> {
        self.0.parts.role.clone()
    }

    /// Returns a receiver for the last applied index.
    pub fn applied(&self) -> watch::Receiver<LogIndex> {
        self.0.parts.applied.clone()
    }

    /// Returns the leader known to this node, which may be this node itself.
    pub fn leader(&self) -> Option<MemberConfig> {
        let node = match *self.0.parts.lead.borrow() {
            CurrentLeader::Nobody { .. } => return None,
            CurrentLeader::Me { .. } => self.0.options.node,
            CurrentLeader::Other { node, .. } => node,
        };
        let member = self.members().into_iter().find(|member| member.id == node);
        member.or_else(|| self.0.options.member(node).cloned())
    }

    /// Returns the leader, unless this node has had no contact with it for two election timeouts. If this node is the
    /// leader, the same limit applies to its contact with a majority.
    pub fn live_leader(&self) -> Option<MemberConfig> {
        self.leader().filter(|leader| {
            if leader.id != self.0.options.node {
                return self.has_leader_contact();
            }
            !is_cut_off(&self.0.parts.raft, &self.0.options)
        })
    }

    /// On the leader, returns the time since which it has been able to commit entries without interruption, or `None`
    /// during an outage.
    pub fn available_since(&self) -> Option<Instant> {
        self.0.parts.availability.since()
    }

    /// On the leader, returns the index of the last entry that `node` may have received, as far as the leader can tell.
    pub fn received_by(&self, node: NodeId) -> LogIndex {
        let before_term = self.0.parts.term_start.load(Ordering::Relaxed).saturating_sub(1);
        let matched = self.status().matched.into_iter().find(|(other, _)| *other == node);
        matched.map_or(before_term, |(_, matched)| before_term.max(matched))
    }

    /// Returns the index of the last entry that this node may have received before it started.
    pub fn received_before_start(&self) -> LogIndex {
        self.0.parts.received_before_start
    }

    /// Returns false if no leader has contacted this node for so long that the other nodes may have elected a new one
    /// without its knowledge.
    pub fn has_leader_contact(&self) -> bool {
        self.0.parts.membership.contact.silence() <= self.0.options.election_max * 2
    }

    /// Returns the members known to this node, sorted by id.
    pub fn members(&self) -> Vec<MemberConfig> {
        self.membership().members
    }

    /// Returns the effective membership on this node.
    pub fn membership(&self) -> Membership {
        Membership::from(&*self.0.parts.raft.current_server_metrics().membership_config)
    }

    /// Returns whether this node started without a state and has not caught up with a leader yet. Its state then has
    /// the initial feature level and settings instead of the cluster's.
    pub fn lacks_state(&self) -> bool {
        let parts = &self.0.parts;
        parts.empty_at_start && !parts.confirmations.has_caught_up(*parts.applied.borrow())
    }

    /// Returns an upper bound on the staleness of this node's applied state.
    pub fn freshness(&self) -> Freshness {
        // Read the applied index first, so that a confirmation never counts for a state that does not include its
        // index.
        let applied = *self.0.parts.applied.borrow();
        Freshness {
            applied,
            age: self.0.parts.confirmations.age(applied, Instant::now()),
        }
    }

    /// Returns a function that computes an upper bound on the staleness of this node's state, like [`Raft::freshness`],
    /// without keeping the node alive.
    pub fn age(&self) -> impl Fn() -> Option<Duration> + Send + use<> {
        let (applied, confirmations) = (self.applied(), self.0.parts.confirmations.clone());
        move || confirmations.age(*applied.borrow(), Instant::now())
    }

    /// Returns the current step of the membership change in progress, or `None` if there is none or this node is not
    /// the leader.
    pub fn stage(&self) -> Option<String> {
        self.0.parts.membership.stage.borrow().clone()
    }

    /// Fetches the members' replication progress from the leader.
    pub async fn progress(&self, deadline: Instant) -> Result<Progress, ReadError> {
        let unconfirmed = |reason: String| ReadError::Unconfirmed { reason };
        let parts = self.0.parts.membership.clone();
        let lead = *self.0.parts.lead.borrow();
        match lead {
            CurrentLeader::Me { .. } => Ok(own_progress(&parts)),
            CurrentLeader::Nobody { .. } => Err(unconfirmed("no leader is known".to_owned())),
            CurrentLeader::Other { node, .. } => {
                let limit = deadline.saturating_duration_since(Instant::now());
                self.on_raft_thread(async move { request_progress(&parts.channels, node, limit).await })
                    .await?
                    .map_err(unconfirmed)
            }
        }
    }

    /// Transfers leadership to the voter `to`. An error means that no response came from a leader, so the outcome is
    /// unknown.
    pub async fn hand_over(&self, to: NodeId, deadline: Instant) -> Result<HandOver, ReadError> {
        let unconfirmed = |reason: String| ReadError::Unconfirmed { reason };
        let parts = self.0.parts.membership.clone();
        let lead = *self.0.parts.lead.borrow();
        let limit = deadline.saturating_duration_since(Instant::now());
        match lead {
            CurrentLeader::Me { .. } => self.on_raft_thread(async move { hand_over(&parts, to).await }).await,
            CurrentLeader::Nobody { .. } => Err(unconfirmed("no leader is known".to_owned())),
            CurrentLeader::Other { node, .. } => self
                .on_raft_thread(async move { request_hand_over(&parts.channels, node, to, limit).await })
                .await?
                .map_err(unconfirmed),
        }
    }

    /// Transfers leadership to another voter if this node is the leader and a suitable voter exists. Call this before a
    /// graceful shutdown; otherwise the other nodes notice the shutdown only after an election timeout. It usually
    /// takes milliseconds, and at most three times `election_max`.
    pub async fn relinquish_leadership(&self) {
        let parts = self.0.parts.membership.clone();
        let left = self
            .on_raft_thread(async move { relinquish_leadership(&parts, |_| true).await })
            .await;
        if let Ok(Some(outcome)) = left
            && outcome != HandOver::Done
        {
            tracing::warn!(
                node = self.node(),
                ?outcome,
                "could not transfer leadership; stopping anyway. The remaining nodes elect a leader in about a \
                 second if they form a quorum"
            );
        }
    }

    /// Runs `work` on the Raft thread's runtime, which owns the connections to other nodes.
    async fn on_raft_thread<T: Send + 'static>(
        &self,
        work: impl Future<Output = T> + Send + 'static,
    ) -> Result<T, ReadError> {
        self.0.runtime.spawn(work).await.map_err(|_| ReadError::Stopped)
    }

    /// Returns whether the cluster is a read-only copy, which rejects all commands.
    pub fn is_read_only(&self) -> bool {
        self.0.parts.submitter.is_read_only
    }

    /// Returns this node's id.
    pub fn node(&self) -> NodeId {
        self.0.options.node
    }

    /// Returns the status of the replicated log.
    pub fn status(&self) -> RaftStatus {
        let answered = answered(&self.0.parts.raft, self.0.options.node, self.0.options.election_max);
        let metrics = self.0.parts.raft.current_metrics();
        let index = |id: Option<LogId>| id.map_or(0, |id| id.index);
        // Omit the nodes that have not responded to this leader yet, because their position is unknown.
        let matched = metrics.replication.iter().flatten();
        let matched = matched.filter_map(|(node, id)| Some((*node, id.as_ref()?.index)));
        let matched = matched.collect();
        RaftStatus {
            node: self.0.options.node,
            cluster: self.0.parts.cluster,
            term: metrics.current_term,
            leader: metrics.current_leader,
            last_log_index: metrics.last_log_index.unwrap_or_default(),
            commit_index: index(metrics.local_committed),
            applied_index: *self.0.parts.applied.borrow(),
            snapshot_index: index(metrics.snapshot),
            purged_index: index(metrics.purged),
            voters: metrics.membership_config.voter_ids().collect(),
            matched,
            answered,
            refilling: self.0.store.refilling(),
            space: self.0.store.space(),
            memory: self.memory(),
        }
    }

    /// Returns the memory usage and limit of live jobs.
    pub fn memory(&self) -> MemoryUse {
        self.0.parts.memory.now()
    }

    /// Returns true if this node has enough disk space and memory for more jobs.
    pub fn accepts_jobs(&self) -> bool {
        self.0.store.room() == SpaceLevel::default() && self.0.parts.memory.room_for_proposals() > 0
    }

    /// Returns the Muster version and the highest supported feature level that each member reported recently.
    pub fn member_levels(&self) -> Vec<MemberLevel> {
        member_levels(&self.0.parts.raft, &self.0.parts.facts, self.0.options.node)
    }

    /// Returns the on-disk store that holds this node's log, state and job history.
    pub fn store(&self) -> &Store {
        &self.0.store
    }

    /// Notifies the leader that these worker sessions on this node are alive, so that it does not expire them. The call
    /// is not written to the log, and a lost call is harmless if the next one arrives in time. It fails if the
    /// leader may have been replaced, because its successor would expire the sessions.
    pub async fn vouch(&self, sessions: Vec<SessionId>) -> Result<(), ProposeError> {
        if self.0.parts.role.borrow().is_leader() {
            if is_cut_off(&self.0.parts.raft, &self.0.options) {
                let reason = "the leader has lost contact with the majority".to_owned();
                return Err(ProposeError::NotDone { reason });
            }
            self.0.sink.vouched(self.0.options.node, &sessions);
            return Ok(());
        }
        let (reply, response) = oneshot::channel();
        self.0
            .parts
            .vouches
            .send(RenewSessionsCall { sessions, reply })
            .await
            .map_err(|_| ProposeError::Stopped)?;
        response.await.unwrap_or(Err(ProposeError::Stopped))
    }

    /// Queries `node` for the attempts of its worker sessions; see [`ApplySink::session_attempts`]. Returns `None` if
    /// the node does not respond in time or runs release 0.3.
    pub async fn session_attempts(&self, node: NodeId, session: Option<SessionId>) -> Option<SessionAttempts> {
        if node == self.node() {
            return Some(self.0.sink.session_attempts(session));
        }
        let channels = self.0.parts.membership.channels.clone();
        let request = async move { request_session_attempts(&channels, node, session).await };
        self.on_raft_thread(request).await.ok().flatten()
    }

    /// Writes the changes since the last checkpoint to the state store. Checkpoints run one at a time. A failure stops
    /// the node, because the changes can then be recovered only by replaying the log.
    pub async fn checkpoint(&self) -> Result<CheckpointStats, Error> {
        let (checkpointer, fatal) = (self.0.parts.checkpointer.clone(), self.0.parts.fatal.clone());
        // Changes that were taken from the state must be written even if the caller is cancelled. The closure always
        // runs to completion.
        let written = blocking(move || {
            checkpointer.write().inspect_err(|error| {
                fatal.send_replace(Some(error.clone()));
            })
        });
        written
            .await
            .map_err(|err| Error::Storage(format!("the checkpoint task failed: {err}")))?
    }

    /// Writes a checkpoint of the state, keeps its files available for a backup, and returns it with a summary of its
    /// contents. Returns `None` before the first log entry.
    pub async fn pin_state(&self) -> Result<Option<PinnedState>, Error> {
        let (checkpointer, fatal) = (self.0.parts.checkpointer.clone(), self.0.parts.fatal.clone());
        let pinned = blocking(move || {
            checkpointer.pin().inspect_err(|error| {
                fatal.send_replace(Some(error.clone()));
            })
        });
        pinned
            .await
            .map_err(|err| Error::Storage(format!("the task that pins the state failed: {err}")))?
    }

    /// Records that the log is archived in object storage up to the index `upto`, and may be purged up to there. This
    /// matters only if [`RaftOptions::log_hold_bytes`] is set.
    pub fn archived(&self, upto: LogIndex) {
        self.0.parts.archived.fetch_max(upto, Ordering::Relaxed);
    }

    /// Builds a snapshot of the whole state in the background. [`RaftStatus::snapshot_index`] advances when it is
    /// complete.
    pub async fn snapshot(&self) -> Result<(), Error> {
        self.0
            .parts
            .raft
            .trigger()
            .snapshot()
            .await
            .map_err(|err| Error::Raft(err.to_string()))
    }

    /// Purges log entries up to an index that a snapshot covers. A member that still needs them receives the snapshot
    /// instead.
    pub async fn purge_log(&self, upto: LogIndex) -> Result<(), Error> {
        self.0
            .parts
            .raft
            .trigger()
            .purge_log(upto)
            .await
            .map_err(|err| Error::Raft(err.to_string()))
    }

    /// Waits until Raft stops with an error that requires the process to exit. Never completes after a graceful
    /// shutdown.
    pub async fn fatal(&self) -> Error {
        let mut fatal = self.0.parts.fatal.subscribe();
        match fatal.wait_for(Option::is_some).await.map(|error| error.clone()) {
            Ok(Some(error)) => error,
            Ok(None) | Err(_) => std::future::pending().await,
        }
    }

    /// Stops the node immediately after a failure, without writing a final checkpoint.
    pub async fn abandon(&self) {
        self.0.parts.fatal.send_if_modified(|fatal| {
            let first = fatal.is_none();
            fatal.get_or_insert(Error::Stopped);
            first
        });
        self.shutdown().await;
    }

    /// Stops Raft, closes the peer server and writes a final checkpoint. The caller must close the store afterwards.
    pub async fn shutdown(&self) {
        self.0.stop.cancel();
        wait_for_exit(self.0.ended.clone()).await;
    }
}

/// Runs a node on a dedicated thread and runtime. `alive` is dropped when both have stopped.
fn on_own_thread(node: NodeId, run: BoxFuture<'static, ()>, alive: watch::Sender<()>) -> std::io::Result<Handle> {
    let runtime = Builder::new_current_thread()
        .enable_all()
        .thread_name(format!("raft-{node}-blocking"))
        .build()?;
    let handle = runtime.handle().clone();
    let thread = std::thread::Builder::new().name(format!("raft-{node}"));
    thread.spawn(move || {
        runtime.block_on(run);
        runtime.shutdown_timeout(Duration::from_secs(1));
        drop(alive);
    })?;
    Ok(handle)
}

async fn wait_for_exit(mut ended: watch::Receiver<()>) {
    // `changed` fails when the thread drops the sender.
    while ended.changed().await.is_ok() {}
}
