//! The node's interface to the API layer: worker sessions, fetching and reporting jobs, watches and shutdown.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use muster_core::{
    Assignment, AttemptReport, JobFilter, JobId, Millis, Note, NoteReply, ReportReply, SessionId, TenantId,
};
use muster_raft::{ProposeError, Raft};
use ractor::{Actor, ActorRef};
use tokio::sync::{oneshot, watch};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::consensus::SharedConsensus;
use crate::context::Context;
use crate::error::Error;
use crate::feed::JobFeed;
use crate::fetch::{FetchIf, Polls, fetch, report as report_attempt, try_fetch};
use crate::hub::NodeHub;
use crate::local::HandlerRegistry;
use crate::notes::{NoteRecipient, Notes, queue_note};
use crate::options::NodeOptions;
use crate::scheduler::SchedulerMsg;
use crate::session::{SessionEnd, SessionHandle, SessionHello, SharedSession, open_session};

use crate::supervisor::{NodeSupervisor, SupervisorMsg};
use crate::traces::TraceQueue;
use crate::watch::JobWatch;

/// The number of further batches of reports that slow commits may cause. More would fill the queue of an overloaded node.
const SLOW_BATCHES_MAX: usize = 1_024;

/// The timeout for closing all sessions gracefully when the node stops.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

/// A running node: its actors, sessions and local workers over one Raft member. Cheap to clone.
#[derive(Clone)]
pub struct Node {
    raft: Option<Raft>,
    inner: Arc<Inner>,
}

struct Inner {
    context: Arc<Context>,
    supervisor: ActorRef<SupervisorMsg>,
}

impl Drop for Inner {
    fn drop(&mut self) {
        // If the node is dropped without a shutdown, the actors would otherwise keep running.
        self.context.stopping.send_replace(true);
        self.supervisor.stop(None);
    }
}

impl Node {
    /// Starts the node's actors. `hub` must be the receiver of applied entries that `raft` was started with. `handlers`
    /// run in this process for the local workers they name; pass [`HandlerRegistry::default`] for none.
    ///
    /// Call this on the runtime that should run the actors and local workers.
    pub fn start(
        options: NodeOptions,
        raft: Raft,
        hub: Arc<NodeHub>,
        handlers: HandlerRegistry,
    ) -> BoxFuture<'static, Result<Self, Error>> {
        let consensus: SharedConsensus = Arc::new(raft.clone());
        // Boxed here, so that the actors are compiled with this crate: an `async fn` is compiled with its callers.
        Box::pin(Self::start_with(options, consensus, Some(raft), hub, handlers))
    }

    pub(crate) async fn start_with(
        options: NodeOptions,
        consensus: SharedConsensus,
        raft: Option<Raft>,
        hub: Arc<NodeHub>,
        handlers: HandlerRegistry,
    ) -> Result<Self, Error> {
        options.validate()?;
        if let Some(tracing) = &options.tracing {
            let actor = "the span exporter";
            let queue = TraceQueue::start(tracing, options.node).map_err(|reason| Error::Spawn { actor, reason })?;
            if let Some(queue) = queue {
                hub.export_traces_to(queue);
            }
        }
        let context = Arc::new(Context {
            options,
            consensus,
            hub,
            handlers,
            notes: Notes::default(),
            polls: Polls::default(),
            slow_batches: tokio::sync::Semaphore::new(SLOW_BATCHES_MAX),
            fatal: watch::Sender::new(None),
            stopping: watch::Sender::new(false),
        });
        context.hub.set_node_id(context.options.node);
        context.refresh_drained();
        let (supervisor, ended) = NodeSupervisor::spawn(None, NodeSupervisor, Arc::clone(&context))
            .await
            .map_err(|error| Error::Spawn {
                actor: "the node supervisor",
                reason: error.to_string(),
            })?;
        // Nothing supervises the supervisor, so its unexpected exit is fatal to the node.
        let watched = Arc::clone(&context);
        tokio::spawn(async move {
            let _ = ended.await;
            if !watched.is_stopping() {
                watched.fail("the node supervisor crashed".to_owned());
            }
        });
        Ok(Self {
            raft,
            inner: Arc::new(Inner { context, supervisor }),
        })
    }

    /// Opens a worker session on this node. The session is replicated by the time this returns.
    pub async fn open_session(&self, hello: SessionHello) -> Result<SessionHandle, Error> {
        open_session(&self.inner.context, hello, false).await
    }

    /// Submits a heartbeat, progress report, job checkpoint or log lines from a running attempt, whichever node
    /// delivered its lease. Returns `None` if Raft has stopped.
    pub async fn submit_note(&self, note: Note) -> Option<NoteReply> {
        let (sender, receiver) = oneshot::channel();
        queue_note(&self.inner.context, note, NoteRecipient::Caller(sender)).await;
        receiver.await.ok()
    }

    /// Fetches jobs for a worker that has no stream, waiting up to `until` for the first ones. `lease_for` is how long
    /// their leases last without a heartbeat; 0 means until the attempts time out. A caller that gives up gets no jobs.
    ///
    /// With a `repeatable` id, the jobs stay leased even then, and another call with that id returns them.
    pub async fn fetch(
        &self,
        worker: SessionHello,
        lease_for: Millis,
        repeatable: Option<SessionId>,
        until: Instant,
    ) -> Result<Vec<Assignment>, Error> {
        fetch(&self.inner.context, worker, lease_for, repeatable, until).await
    }

    /// Like [`Self::fetch`], but does not wait for jobs. This node's state may be stale, because the log decides which
    /// jobs are leased, but an empty result then does not prove that none is available.
    pub async fn try_fetch(
        &self,
        worker: &SessionHello,
        lease_for: Millis,
        repeatable: Option<SessionId>,
        condition: FetchIf,
        deadline: Instant,
    ) -> Result<Vec<Assignment>, Error> {
        try_fetch(&self.inner.context, worker, lease_for, repeatable, condition, deadline).await
    }

    /// Reports the outcome of an attempt, whichever node delivered its lease.
    pub async fn report(&self, report: AttemptReport, deadline: Instant) -> Result<ReportReply, ProposeError> {
        report_attempt(&self.inner.context, report, deadline).await
    }

    /// Makes the scheduler check its timers now. A test server calls this after it has moved the clock.
    pub fn wake_scheduler(&self) {
        self.inner.context.hub.scheduler.cast(SchedulerMsg::Wake);
    }

    /// Returns whether this node is drained and therefore accepts no new worker sessions.
    pub fn is_drained(&self) -> bool {
        self.inner.context.hub.is_drained()
    }

    /// Watches a job. Start the watch before reading the job, so that no change is missed in between.
    pub fn watch_job(&self, job: JobId) -> JobWatch {
        self.inner.context.hub.watch_job(job)
    }

    /// Returns a token that is cancelled during the node's shutdown, after its worker sessions have been closed.
    pub fn stopping(&self) -> CancellationToken {
        self.inner.context.hub.stopping.child_token()
    }

    /// Subscribes to changes of a tenant's jobs that match `filter`.
    pub fn follow_jobs(&self, tenant: TenantId, filter: JobFilter) -> JobFeed {
        self.inner.context.hub.follow_jobs(tenant, filter)
    }

    /// Returns the underlying Raft member.
    ///
    /// # Panics
    /// Panics only in this crate's tests, which run nodes on a fake consensus layer.
    pub fn raft(&self) -> &Raft {
        match &self.raft {
            Some(raft) => raft,
            None => unreachable!("a node is started over Raft"),
        }
    }

    /// Returns the options that this node was started with.
    pub fn options(&self) -> &NodeOptions {
        &self.inner.context.options
    }

    /// Waits for a fatal error and returns its reason: an actor crashed repeatedly, or a checkpoint could not be
    /// written. The process should then exit.
    pub async fn failed(&self) -> String {
        let mut fatal = self.inner.context.fatal.subscribe();
        match fatal.wait_for(Option::is_some).await.map(|reason| reason.clone()) {
            Ok(Some(reason)) => reason,
            Ok(None) | Err(_) => "the node has stopped".to_owned(),
        }
    }

    /// Stops the node. New sessions are rejected, local workers release their running jobs, sessions are closed so that
    /// their workers connect elsewhere, and then the actors stop.
    ///
    /// Takes at most about `local_drain` plus one second. Raft keeps running and must be shut down afterwards.
    pub async fn shutdown(&self) {
        let context = &self.inner.context;
        if context.stopping.send_replace(true) {
            return;
        }
        // Local workers notice the shutdown themselves and close their sessions when they are done.
        let (local, remote): (Vec<_>, Vec<_>) = context.hub.links().into_iter().partition(|link| link.local);
        for link in &remote {
            link.ask_close(SessionEnd::Shutdown);
        }
        let timeout = CLOSE_TIMEOUT + context.options.local_drain;
        tokio::join!(all_ended(&remote, CLOSE_TIMEOUT), all_ended(&local, timeout));
        // List the sessions again to include any that were opened in the meantime.
        let links = context.hub.links();
        for link in links {
            link.finish(SessionEnd::Shutdown);
        }
        context.hub.stop_watches();
        let timeout = Some(CLOSE_TIMEOUT);
        let _ = self.inner.supervisor.stop_and_wait(None, timeout).await;
    }

    #[cfg(test)]
    pub(crate) fn context(&self) -> &Arc<Context> {
        &self.inner.context
    }

    #[cfg(test)]
    pub(crate) fn supervisor(&self) -> &ActorRef<SupervisorMsg> {
        &self.inner.supervisor
    }
}

async fn all_ended(links: &[Arc<SharedSession>], timeout: Duration) {
    let ends = links.iter().map(|link| async {
        let mut end = link.ended();
        let _ = end.wait_for(Option::is_some).await;
    });
    let _ = tokio::time::timeout(timeout, futures::future::join_all(ends)).await;
}
