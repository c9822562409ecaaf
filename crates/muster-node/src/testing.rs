//! A fake consensus layer over the real state machine. It has one node and no disk, and tests can disconnect it or drop
//! its responses.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use futures::future::BoxFuture;
use muster_core::{
    Command, CommandBatch, Core, DEFAULT_TENANT, Enqueued, JobId, JobOptions, JobRow, JobSpec, KindVersions, Note,
    Origin, Payload, Priority, Reply, SessionId, Timestamp, WorkerClass,
};
use muster_raft::{AppliedEntry, ApplySink, ProposeError, Role};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::clock::wall_clock;
use crate::consensus::{Checkpointed, Consensus};
use crate::options::{NodeOptions, RestartOptions};
use crate::session::{SessionHandle, SessionHello, SessionInput, SessionOutput};
use crate::{HandlerRegistry, Node, NodeHub};

/// The timeout for any wait in a test.
pub(crate) const TEST_TIMEOUT: Duration = Duration::from_secs(20);

pub(crate) fn spec(id: u128, kind: &str) -> JobSpec {
    JobSpec {
        id: JobId(id),
        tenant: DEFAULT_TENANT.into(),
        queue: "q".into(),
        kind: kind.into(),
        schema_version: 1,
        payload: Payload::default(),
        priority: Priority::default(),
        available_at: 0,
        idempotency_key: None,
        options: JobOptions {
            backoff: muster_core::Backoff::Fixed { delay: 1 },
            ..JobOptions::default()
        }
        .into(),
        ordering: None,
        metadata: Vec::new(),
        seed: 0,
        origin: Origin::Api,
        history_searched: u64::MAX,
        start: Default::default(),
        extras: None,
    }
}

/// A single-node stand-in for Raft that applies commands directly.
pub(crate) struct FakeConsensus {
    core: Mutex<(u64, Core)>,
    hub: Arc<NodeHub>,
    role: watch::Sender<Role>,
    applied: watch::Sender<u64>,
    started: Instant,
    /// If set, all proposals and session renewals fail.
    pub disconnected: AtomicBool,
    /// The number of upcoming proposals that take effect but lose their reply.
    pub replies_to_drop: AtomicUsize,
    /// If set, session renewals fail.
    pub renewals_fail: AtomicBool,
    /// If set, commands are applied without notifying the node's sessions and actors, as if the changes had arrived in
    /// a snapshot.
    pub events_suppressed: AtomicBool,
    /// The time that was left until the proposal's deadline when a `Tick` command was last proposed.
    pub tick_timeout: Mutex<Option<Duration>>,
    /// All notes that have been proposed.
    pub notes: Mutex<Vec<Note>>,
    pub checkpoints: AtomicU64,
    pub checkpoint_fails: AtomicBool,
    /// A job that is enqueued after the next checkpoint has started, and before it takes the changed rows.
    pub enqueued_during_checkpoint: Mutex<Option<JobSpec>>,
}

impl FakeConsensus {
    pub(crate) fn new(hub: Arc<NodeHub>) -> Arc<Self> {
        Arc::new(Self {
            core: Mutex::new((0, Core::new())),
            hub,
            role: watch::Sender::new(Role::Leader { term: 1 }),
            applied: watch::Sender::new(0),
            tick_timeout: Mutex::new(None),
            notes: Mutex::default(),
            started: Instant::now(),
            disconnected: AtomicBool::new(false),
            replies_to_drop: AtomicUsize::new(0),
            renewals_fail: AtomicBool::new(false),
            events_suppressed: AtomicBool::new(false),
            checkpoints: AtomicU64::new(0),
            checkpoint_fails: AtomicBool::new(false),
            enqueued_during_checkpoint: Mutex::new(None),
        })
    }

    pub(crate) fn set_role(&self, role: Role) {
        self.role.send_replace(role);
    }

    pub(crate) fn apply(&self, command: Command) -> Reply {
        let mut guard = self.core.lock();
        let (index, core) = &mut *guard;
        *index += 1;
        let batch = CommandBatch {
            stamped_at: wall_clock(),
            commands: vec![command],
            memory: None,
        };
        let mut applied = core.apply(*index, batch);
        core.check_invariants().unwrap();
        let entry = AppliedEntry {
            index: *index,
            now: core.meta().now,
            events: applied.events,
            accepted: Vec::new(),
            next_due: core.next_wake(),
        };
        // Notify the hub under the lock, so that it sees entries in order.
        if !self.events_suppressed.load(Ordering::SeqCst) {
            self.hub.applied(&entry);
        }
        self.applied.send_replace(*index);
        applied.replies.pop().unwrap()
    }

    /// Sets the membership to this node and one other, and drains or undrains this node.
    pub(crate) fn drain(&self, drained: bool) {
        let member = |node: u64| muster_core::Member {
            node,
            peer: format!("peer-{node}").into(),
            api: format!("api-{node}").into(),
            voter: true,
        };
        {
            let mut guard = self.core.lock();
            let (index, core) = &mut *guard;
            *index += 1;
            core.set_members(*index, &[member(1), member(2)]);
        }
        let command = muster_core::ClusterCommand::Drain {
            node: 1,
            drained,
            note: "".into(),
        };
        assert_eq!(self.apply(Command::Cluster(Box::new(command))), Reply::Done);
    }

    pub(crate) fn enqueue(&self, spec: JobSpec) -> JobId {
        match self.apply(Command::Enqueue(Box::new(spec))) {
            Reply::Enqueued(Enqueued { job, .. }) => job,
            other => panic!("{other:?}"),
        }
    }

    pub(crate) fn with<R>(&self, f: impl FnOnce(&Core) -> R) -> R {
        f(&self.core.lock().1)
    }

    pub(crate) fn job(&self, job: JobId) -> Option<Arc<JobRow>> {
        self.with(|core| core.resident_job(job))
    }

    pub(crate) fn sessions(&self) -> Vec<SessionId> {
        self.with(|core| core.sessions().into_iter().map(|view| view.row.spec.session).collect())
    }
}

impl Consensus for FakeConsensus {
    fn propose(&self, command: Command, deadline: Instant) -> BoxFuture<'_, Result<Reply, ProposeError>> {
        Box::pin(async move {
            tokio::task::yield_now().await;
            match &command {
                Command::Tick => *self.tick_timeout.lock() = Some(deadline - Instant::now()),
                Command::Notes { notes, .. } => self.notes.lock().extend_from_slice(notes),
                _ => {}
            }
            if self.disconnected.load(Ordering::SeqCst) {
                let wait = Duration::from_millis(20).min(deadline - Instant::now());
                tokio::time::sleep(wait).await;
                let reason = "cut off".to_owned();
                return Err(ProposeError::NotDone { reason });
            }
            let reply = self.apply(command);
            let forget = self
                .replies_to_drop
                .try_update(Ordering::SeqCst, Ordering::SeqCst, |left| left.checked_sub(1));
            if forget.is_ok() {
                let reason = "forgotten".to_owned();
                return Err(ProposeError::Unknown { reason });
            }
            Ok(reply)
        })
    }

    fn vouch(&self, sessions: Vec<SessionId>) -> BoxFuture<'_, Result<(), ProposeError>> {
        Box::pin(async move {
            if self.disconnected.load(Ordering::SeqCst) || self.renewals_fail.load(Ordering::SeqCst) {
                let reason = "cut off".to_owned();
                return Err(ProposeError::NotDone { reason });
            }
            self.hub.vouched(1, &sessions);
            Ok(())
        })
    }

    fn checkpoint(&self) -> BoxFuture<'_, Result<Checkpointed, String>> {
        Box::pin(async move {
            if self.checkpoint_fails.load(Ordering::SeqCst) {
                return Err("disk full".to_owned());
            }
            if let Some(spec) = self.enqueued_during_checkpoint.lock().take() {
                self.enqueue(spec);
            }
            self.core.lock().1.take_changes();
            self.checkpoints.fetch_add(1, Ordering::SeqCst);
            Ok(Checkpointed::default())
        })
    }

    fn role(&self) -> watch::Receiver<Role> {
        self.role.subscribe()
    }

    fn applied(&self) -> watch::Receiver<u64> {
        self.applied.subscribe()
    }

    fn clock(&self) -> Timestamp {
        wall_clock()
    }

    fn accepts_jobs(&self) -> bool {
        true
    }

    fn available_since(&self) -> Option<Instant> {
        Some(self.started)
    }

    fn finished_job(&self, id: JobId) -> BoxFuture<'_, Result<Option<Arc<JobRow>>, String>> {
        Box::pin(async move { Ok(self.job(id)) })
    }

    fn has_leader(&self) -> bool {
        !self.disconnected.load(Ordering::SeqCst)
    }

    fn received_by(&self, _: u64) -> u64 {
        u64::MAX
    }

    fn received_before_start(&self) -> u64 {
        u64::MAX
    }

    fn with_core(&self, visit: &mut dyn FnMut(&Core)) {
        visit(&self.core.lock().1);
    }
}

/// Returns node options with short delays for tests.
pub(crate) fn options() -> NodeOptions {
    NodeOptions {
        node: 1,
        restart: RestartOptions {
            max: 3,
            backoff_min: Duration::from_millis(1),
            backoff_max: Duration::from_millis(5),
            ..RestartOptions::default()
        },
        checkpoint: crate::CheckpointOptions {
            pause_min: Duration::from_millis(5),
            pause_max: Duration::from_millis(20),
            ..crate::CheckpointOptions::default()
        },
        ..NodeOptions::default()
    }
}

pub(crate) async fn start_with(options: NodeOptions, handlers: HandlerRegistry) -> (Node, Arc<FakeConsensus>) {
    let hub = NodeHub::new();
    let fake = FakeConsensus::new(Arc::clone(&hub));
    let consensus = Arc::clone(&fake);
    let node = Node::start_with(options, consensus, None, hub, handlers).await.unwrap();
    (node, fake)
}

pub(crate) async fn start() -> (Node, Arc<FakeConsensus>) {
    start_with(options(), HandlerRegistry::default()).await
}

pub(crate) fn class(kind: &str) -> WorkerClass {
    WorkerClass {
        tenants: Vec::new(),
        queues: Vec::new(),
        kinds: vec![KindVersions {
            kind: kind.into(),
            min_version: 1,
            max_version: u32::MAX,
        }],
        labels: Vec::new(),
        slots: 16,
        sqs_only: false,
    }
}

/// Opens a session for jobs of kind `work`.
pub(crate) async fn open(node: &Node, ttl: u64, credits: u32) -> SessionHandle {
    let hello = SessionHello {
        name: "test".into(),
        class: class("work"),
        ttl,
        message_bytes_max: usize::MAX,
        confirms_starts: false,
        reconnect: None,
    };
    let session = node.open_session(hello).await.unwrap();
    if credits > 0 {
        let input = SessionInput {
            credits,
            ..SessionInput::default()
        };
        session.send(input).await.unwrap();
    }
    session
}

/// Returns the session's next output, and panics if none arrives.
pub(crate) async fn output(session: &mut SessionHandle) -> SessionOutput {
    let next = tokio::time::timeout(TEST_TIMEOUT, session.next()).await;
    next.expect("an output in time").expect("the session lives")
}

/// Waits until `condition` holds.
pub(crate) async fn eventually(what: &str, mut condition: impl FnMut() -> bool) {
    let until = Instant::now() + TEST_TIMEOUT;
    while !condition() {
        assert!(Instant::now() < until, "timed out waiting for: {what}");
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
}
