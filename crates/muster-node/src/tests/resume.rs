//! Tests workers that keep their leases when they reconnect.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use muster_core::{Command, DEFAULT_TENANT, JobId, JobState, LEVEL_MAX, SessionId};
use muster_raft::Role;
use tokio::time::{Instant, timeout};

use crate::session::SharedSession;
use crate::testing::{FakeConsensus, class, eventually, output, spec, start};
use crate::{Error, Node, Reconnect, SessionEnd, SessionHandle, SessionHello, SessionInput, StopReason};

const GRACE: Duration = Duration::from_secs(5);
const JOB: JobId = JobId(1);

/// A worker with two slots that runs [`JOB`].
struct Worker {
    node: Node,
    fake: Arc<FakeConsensus>,
    reconnect: Reconnect,
}

impl Worker {
    async fn start(level: u32) -> (Self, SessionHandle) {
        let (node, fake) = start().await;
        fake.apply(Command::SetLevel { level });
        fake.enqueue(spec(JOB.0, "work"));
        let mut worker = Self {
            node,
            fake,
            reconnect: Reconnect::new(GRACE),
        };
        let mut session = worker.connect().await.unwrap();
        session
            .send(SessionInput {
                credits: 2,
                ..SessionInput::default()
            })
            .await
            .unwrap();
        worker
            .reconnect
            .leases
            .insert(output(&mut session).await.jobs[0].lease, JOB);
        (worker, session)
    }

    async fn connect(&mut self) -> Result<SessionHandle, Error> {
        let hello = SessionHello {
            name: "test".into(),
            class: class("work"),
            ttl: 10_000,
            message_bytes_max: usize::MAX,
            confirms_starts: false,
            reconnect: Some(self.reconnect.clone()),
        };
        self.reconnect.sequence += 1;
        self.node.open_session(hello).await
    }

    /// Waits until the session has closed, and returns how long that took and the job's crashes.
    async fn loss(&self) -> (Duration, u32) {
        let start = Instant::now();
        eventually("the session closes", || self.fake.sessions().is_empty()).await;
        (start.elapsed(), self.fake.job(JOB).unwrap().crashes)
    }
}

#[tokio::test(start_paused = true)]
async fn gap_assigns_no_jobs_and_loses_no_cancellation() {
    let (mut worker, session) = Worker::start(LEVEL_MAX).await;
    drop(session);
    let fake = Arc::clone(&worker.fake);
    eventually("the session is released", || {
        fake.with(|core| core.sessions()[0].row.released.is_some())
    })
    .await;
    let other = fake.enqueue(spec(2, "work"));
    assert_eq!(fake.job(other).unwrap().state, JobState::Available);
    fake.apply(Command::Cancel {
        tenant: DEFAULT_TENANT.into(),
        job: JOB,
    });
    let mut session = worker.connect().await.unwrap();
    let missed = output(&mut session).await;
    assert!(session.resumed && missed.jobs.is_empty());
    assert_eq!((missed.stops[0].job, missed.stops[0].reason), (JOB, StopReason::Cancel));
}

#[tokio::test(start_paused = true)]
async fn resumed_lease_counts_as_a_crash_after_the_grace_period() {
    let (mut worker, _replaced) = Worker::start(LEVEL_MAX).await;
    drop(worker.connect().await.unwrap());
    let (waited, crashes) = worker.loss().await;
    assert_eq!((waited.as_secs(), crashes), (GRACE.as_secs(), 1));
    let stops = output(&mut worker.connect().await.unwrap()).await.stops;
    assert_eq!((stops[0].job, stops[0].reason), (JOB, StopReason::LeaseLost));
}

#[tokio::test(start_paused = true)]
async fn period_without_a_leader_replaces_the_grace_with_the_ttl() {
    let (worker, session) = Worker::start(LEVEL_MAX).await;
    worker.fake.disconnected.store(true, Ordering::SeqCst);
    drop(session);
    assert!(timeout(Duration::from_millis(4_100), worker.loss()).await.is_err());
    worker.fake.disconnected.store(false, Ordering::SeqCst);
    assert_eq!(worker.loss().await.0.as_secs(), 13);
}

#[tokio::test(start_paused = true)]
async fn brief_election_restarts_the_ttl_of_a_broken_or_silent_stream() {
    for is_broken in [true, false] {
        let (worker, session) = Worker::start(LEVEL_MAX).await;
        let _silent = (!is_broken).then_some(session);
        assert!(timeout(Duration::from_secs(4), worker.loss()).await.is_err());
        worker.fake.set_role(Role::Leader { term: 2 });
        assert_eq!(worker.loss().await.0.as_secs(), 13, "broken: {is_broken}");
    }
}

#[tokio::test(start_paused = true)]
async fn election_before_the_stream_breaks_does_not_extend_the_grace() {
    let (worker, session) = Worker::start(LEVEL_MAX).await;
    worker.fake.set_role(Role::Leader { term: 2 });
    assert!(timeout(Duration::from_secs(1), worker.loss()).await.is_err());
    drop(session);
    assert_eq!(worker.loss().await.0.as_secs(), GRACE.as_secs());
}

#[tokio::test(start_paused = true)]
async fn stopping_node_leaves_the_leases_and_charges_no_crash() {
    let (worker, mut session) = Worker::start(LEVEL_MAX).await;
    worker.node.context().hub.links()[0].ask_close(SessionEnd::Shutdown);
    assert!(session.next().await.is_none());
    assert_eq!(worker.fake.job(JOB).unwrap().state, JobState::Running);
    let (waited, crashes) = worker.loss().await;
    assert_eq!((waited.as_secs(), crashes), (13, 0));
}

#[tokio::test(start_paused = true)]
async fn session_becomes_resumable_with_the_cluster_upgrade() {
    let (mut worker, _first) = Worker::start(5).await;
    assert!(!worker.connect().await.unwrap().resumed);
    worker.fake.apply(Command::SetLevel { level: LEVEL_MAX });
    let session = worker.connect().await.unwrap();
    assert_eq!(worker.fake.job(JOB).unwrap().lease.unwrap().session, session.id);
}

#[tokio::test(start_paused = true)]
async fn repeated_hello_does_not_replace_its_session() {
    let (mut worker, session) = Worker::start(LEVEL_MAX).await;
    worker.reconnect.sequence = 0;
    assert!(matches!(worker.connect().await, Err(Error::Refused(_))));
    assert!(worker.node.context().hub.link(session.id).is_some());
}

#[tokio::test(start_paused = true)]
async fn empty_frames_need_both_heartbeats_and_renewals() {
    let (worker, mut session) = Worker::start(LEVEL_MAX).await;
    session.announce_renewals();
    assert!(timeout(Duration::from_secs(1), session.next()).await.is_err());
    session.send(SessionInput::default()).await.unwrap();
    assert!(output(&mut session).await.is_empty());
    assert!(timeout(Duration::from_secs(5), session.next()).await.is_err());
    session.send(SessionInput::default()).await.unwrap();
    assert!(output(&mut session).await.is_empty());
    worker.fake.renewals_fail.store(true, Ordering::SeqCst);
    assert!(timeout(Duration::from_secs(5), session.next()).await.is_err());
}

#[tokio::test(start_paused = true)]
async fn silent_worker_keeps_its_leases_until_it_must_have_stopped() {
    let (worker, _silent) = Worker::start(LEVEL_MAX).await;
    let (waited, crashes) = worker.loss().await;
    assert_eq!((waited.as_secs(), crashes), (13, 1));
}

#[tokio::test(start_paused = true)]
async fn full_node_admits_one_successor_of_a_session() {
    let (worker, session) = Worker::start(LEVEL_MAX).await;
    let is_admitted = |id| {
        let link = SharedSession::new(id, GRACE, usize::MAX, 1, false);
        worker.node.context().hub.register(Arc::new(link), 1).is_ok()
    };
    let ids = [SessionId(1), session.id.with_sequence(1), session.id.with_sequence(2)];
    assert_eq!(ids.map(is_admitted), [false, true, false]);
}
