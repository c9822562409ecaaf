//! The actor of a worker that runs inside the node. It receives jobs from its session, runs each in a task and reports
//! the outcome.

use std::collections::HashMap;
use std::convert::Infallible;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use futures::FutureExt;
use muster_core::ranges::RESULT_BYTES_MAX;
use muster_core::{Assignment, AttemptOutcome, AttemptReport, Feature, JobId, LeaseId, Millis, Note};
use muster_text::duration;
use ractor::{Actor, ActorProcessingErr, ActorRef};
use tokio_util::sync::CancellationToken;

use super::handler::{Handler, HandlerError, JobContext, WorkerDefinition, timed_out};
use crate::context::Context;
use crate::error::Error;
use crate::session::open_local_session;
use crate::session::{
    SessionHandle, SessionHello, SessionInput, SessionOutput, SessionReceiver, SessionSender, StopReason,
};
use crate::task::OwnedTask;

/// How long the session of a worker inside the node may be silent before it is lost. It expires only if the node hangs.
const TTL: Duration = Duration::from_secs(10);
/// How long a worker inside the node waits before it tries again to open its session.
const OPEN_RETRY_DELAY: Duration = Duration::from_millis(500);
/// How long a handler has to return after a cancellation request.
const CANCEL_GRACE: Duration = Duration::from_secs(10);

/// Messages to the actor of a worker that runs inside the node.
#[derive(Debug)]
pub(crate) enum WorkerMsg {
    /// Open the worker's session with the cluster.
    Open,
    /// The session has been opened.
    Opened(Box<SessionHandle>),
    /// The session has jobs, stop requests or acknowledgements for the worker.
    Output(SessionOutput),
    /// A session heartbeat is due.
    Heartbeat,
    /// A heartbeat for a running attempt is due.
    AttemptHeartbeat(Note),
    /// An attempt has finished.
    Done { lease: LeaseId, outcome: AttemptOutcome },
    /// The session has ended.
    Over,
    /// The node is stopping.
    Stopping,
    /// The node was drained (true) or undrained (false).
    Drain(bool),
    /// The time that running jobs get to finish when the node stops or is drained has expired.
    TimeUp,
    #[cfg(test)]
    Panic,
}

pub(crate) struct LocalWorker;

pub(crate) struct WorkerArgs {
    pub context: Arc<Context>,
    pub definition: WorkerDefinition,
}

pub(crate) struct WorkerState {
    context: Arc<Context>,
    definition: WorkerDefinition,
    session: Option<Open>,
    stopping: bool,
    /// True while the node is drained, during which no session is opened.
    paused: bool,
    task: Option<OwnedTask>,
    _watches: [OwnedTask; 2],
}

struct Open {
    sender: SessionSender,
    /// True if the worker accepts no more jobs and closes its session once the running jobs have finished.
    leaving: bool,
    running: HashMap<LeaseId, Running>,
    _pump: OwnedTask,
}

struct Running {
    job: JobId,
    /// The number of the worker's slots that the job occupies.
    slots: u32,
    cancel: CancellationToken,
    _task: OwnedTask,
}

impl Actor for LocalWorker {
    type Msg = WorkerMsg;
    type State = WorkerState;
    type Arguments = WorkerArgs;

    async fn pre_start(
        &self,
        myself: ActorRef<WorkerMsg>,
        args: WorkerArgs,
    ) -> Result<WorkerState, ActorProcessingErr> {
        let mut drained = args.context.hub.drained();
        let paused = *drained.borrow_and_update();
        if !paused {
            myself.cast(WorkerMsg::Open)?;
        }
        let mut stopping = args.context.stopping.subscribe();
        let worker = myself.clone();
        let stop = OwnedTask::spawn(async move {
            if stopping.wait_for(|stopping| *stopping).await.is_ok() {
                let _ = worker.cast(WorkerMsg::Stopping);
            }
        });
        let drain = OwnedTask::spawn(async move {
            while drained.changed().await.is_ok() {
                let drained = *drained.borrow_and_update();
                if myself.cast(WorkerMsg::Drain(drained)).is_err() {
                    return;
                }
            }
        });
        Ok(WorkerState {
            context: args.context,
            definition: args.definition,
            session: None,
            stopping: false,
            paused,
            task: None,
            _watches: [stop, drain],
        })
    }

    async fn handle(
        &self,
        myself: ActorRef<WorkerMsg>,
        message: WorkerMsg,
        state: &mut WorkerState,
    ) -> Result<(), ActorProcessingErr> {
        match message {
            WorkerMsg::Open if state.paused => {}
            WorkerMsg::Open => {
                let opening = open(Arc::clone(&state.context), state.definition.clone(), myself);
                state.task = Some(OwnedTask::spawn(opening));
            }
            WorkerMsg::Opened(handle) => state.opened(*handle, &myself).await,
            WorkerMsg::Output(output) => state.output(output, &myself).await,
            WorkerMsg::Heartbeat => state.send_input(SessionInput::default()).await,
            WorkerMsg::AttemptHeartbeat(note) => state.send_note(note).await,
            WorkerMsg::Done { lease, outcome } => state.done(lease, outcome, &myself).await,
            WorkerMsg::Over => {
                // The leases are lost, so abort the running attempts by dropping them.
                state.session = None;
                if state.stopping {
                    myself.stop(None);
                } else if !state.paused {
                    myself.cast(WorkerMsg::Open)?;
                }
            }
            WorkerMsg::Stopping => {
                state.stopping = true;
                if state.session.is_none() {
                    myself.stop(None);
                } else {
                    state.leave(&myself).await;
                }
            }
            WorkerMsg::Drain(true) => {
                state.paused = true;
                // Abort any attempt to open a session.
                state.task = None;
                state.leave(&myself).await;
            }
            WorkerMsg::Drain(false) => {
                state.paused = false;
                // If a session is still closing, `Over` opens the next one.
                if state.session.is_none() && !state.stopping {
                    myself.cast(WorkerMsg::Open)?;
                }
            }
            WorkerMsg::TimeUp => state.hand_back().await,
            #[cfg(test)]
            WorkerMsg::Panic => panic!("asked to panic"),
        }
        Ok(())
    }
}

async fn open(context: Arc<Context>, definition: WorkerDefinition, worker: ActorRef<WorkerMsg>) {
    loop {
        let hello = SessionHello {
            name: definition.name.clone(),
            class: definition.class.clone(),
            ttl: TTL.as_millis() as u64,
            message_bytes_max: usize::MAX,
            confirms_starts: false,
            reconnect: None,
        };
        match open_local_session(&context, hello).await {
            Ok(handle) => {
                let _ = worker.cast(WorkerMsg::Opened(Box::new(handle)));
                return;
            }
            Err(Error::Stopping) => return,
            Err(error) => tracing::debug!(worker = %definition.name, %error, "opening the session of a local worker"),
        }
        tokio::time::sleep(OPEN_RETRY_DELAY).await;
    }
}

async fn pump(mut receiver: SessionReceiver, worker: ActorRef<WorkerMsg>) {
    let mut beat = tokio::time::interval(TTL / 3);
    beat.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        let message = tokio::select! {
            output = receiver.next() => match output {
                Some(output) => WorkerMsg::Output(output),
                None => WorkerMsg::Over,
            },
            _ = beat.tick() => WorkerMsg::Heartbeat,
        };
        let over = matches!(message, WorkerMsg::Over);
        if worker.cast(message).is_err() || over {
            return;
        }
    }
}

impl WorkerState {
    async fn opened(&mut self, handle: SessionHandle, myself: &ActorRef<WorkerMsg>) {
        let (sender, receiver) = handle.split();
        self.session = Some(Open {
            sender,
            leaving: false,
            running: HashMap::new(),
            _pump: OwnedTask::spawn(pump(receiver, myself.clone())),
        });
        if self.stopping || self.paused {
            self.hand_back().await;
            return;
        }
        self.send_input(SessionInput {
            credits: self.definition.concurrency,
            ..SessionInput::default()
        })
        .await;
    }

    /// Sends reports, free slots or heartbeats to the worker's session. Errors are ignored, because the task that reads
    /// the session (`pump`) reports its end.
    async fn send_input(&self, input: SessionInput) {
        if let Some(session) = &self.session {
            let _ = session.sender.send(input).await;
        }
    }

    async fn send_note(&self, note: Note) {
        self.send_input(SessionInput {
            notes: vec![note],
            ..SessionInput::default()
        })
        .await;
    }

    async fn output(&mut self, output: SessionOutput, myself: &ActorRef<WorkerMsg>) {
        let Some(session) = &mut self.session else { return };
        let mut freed = 0;
        for job in output.jobs {
            let running = start(&self.definition.handler, &job, myself.clone());
            session.running.insert(job.lease, running);
        }
        for stop in output.stops {
            match stop.reason {
                StopReason::Cancel => {
                    if let Some(running) = session.running.get(&stop.lease) {
                        running.cancel.cancel();
                    }
                }
                StopReason::LeaseLost => {
                    freed += session.running.remove(&stop.lease).map_or(0, |running| running.slots);
                }
            }
        }
        if freed > 0 {
            self.send_input(SessionInput {
                credits: freed,
                ..SessionInput::default()
            })
            .await;
        }
        self.leave_if_idle().await;
    }

    async fn done(&mut self, lease: LeaseId, outcome: AttemptOutcome, myself: &ActorRef<WorkerMsg>) {
        let Some(session) = &mut self.session else { return };
        // Ignore an attempt that was stopped in the meantime.
        let Some(running) = session.running.remove(&lease) else {
            return;
        };
        let mut outcome = match outcome {
            AttemptOutcome::Failed { .. } if running.cancel.is_cancelled() => AttemptOutcome::Cancelled,
            other => other,
        };
        if let AttemptOutcome::Throttled { shared, .. } = &mut outcome {
            *shared = self.definition.class.tenants.is_empty() && self.context.has(Feature::SharedLimits);
        }
        tracing::debug!(
            worker = %self.definition.name, job = %running.job, actor = ?myself.get_id(),
            "attempt finished"
        );
        let report = AttemptReport {
            job: running.job,
            lease,
            outcome,
        };
        self.send_input(SessionInput {
            reports: vec![report],
            credits: running.slots,
            ..SessionInput::default()
        })
        .await;
        self.leave_if_idle().await;
    }

    /// Stops accepting jobs, and gives the running jobs the configured time (`local_drain`) to finish before they are
    /// handed back.
    async fn leave(&mut self, myself: &ActorRef<WorkerMsg>) {
        let Some(session) = &mut self.session else { return };
        session.leaving = true;
        self.send_input(SessionInput {
            quiet: true,
            ..SessionInput::default()
        })
        .await;
        let worker = myself.clone();
        let drain = self.context.options.local_drain;
        self.task = Some(OwnedTask::spawn(async move {
            tokio::time::sleep(drain).await;
            let _ = worker.cast(WorkerMsg::TimeUp);
        }));
        self.leave_if_idle().await;
    }

    async fn leave_if_idle(&mut self) {
        let idle = |session: &Open| session.leaving && session.running.is_empty();
        if self.session.as_ref().is_some_and(idle) {
            self.hand_back().await;
        }
    }

    /// Reports all running attempts as preempted and closes the session.
    async fn hand_back(&mut self) {
        let Some(session) = &mut self.session else { return };
        let reports = session
            .running
            .drain()
            .map(|(lease, running)| AttemptReport {
                job: running.job,
                lease,
                outcome: AttemptOutcome::Preempted,
            })
            .collect();
        self.send_input(SessionInput {
            reports,
            bye: true,
            ..SessionInput::default()
        })
        .await;
    }
}

fn start(handler: &Arc<dyn Handler>, job: &Assignment, worker: ActorRef<WorkerMsg>) -> Running {
    let cancel = CancellationToken::new();
    let context = JobContext {
        job: Arc::clone(&job.spec),
        attempt: job.attempt,
        fence: job.lease.fence(),
        sequence: job.sequence,
        deadline: deadline(job),
        cancelled: cancel.clone(),
        parents: job.parents.clone(),
    };
    let lease = job.lease;
    let handler = Arc::clone(handler);
    let (alive, timeout) = (Note::heartbeat(job.spec.id, lease), job.spec.heartbeat_timeout());
    let task = OwnedTask::spawn(async move {
        let outcome = tokio::select! {
            outcome = run(handler.as_ref(), context) => outcome,
            never = heartbeats(&worker, alive, timeout), if timeout != 0 => match never {},
        };
        let _ = worker.cast(WorkerMsg::Done { lease, outcome });
    });
    Running {
        job: job.spec.id,
        slots: job.spec.options.slots,
        cancel,
        _task: task,
    }
}

/// Sends job heartbeats on behalf of a handler inside the node, which cannot send its own. The attempt timeout still
/// limits the handler.
async fn heartbeats(worker: &ActorRef<WorkerMsg>, alive: Note, timeout: Millis) -> Infallible {
    loop {
        tokio::time::sleep(Duration::from_millis(timeout) / 3).await;
        let _ = worker.cast(WorkerMsg::AttemptHeartbeat(alive.clone()));
    }
}

/// Returns the attempt's deadline on this node's clock, which may differ from the cluster's.
fn deadline(job: &Assignment) -> Option<SystemTime> {
    let timeout = Duration::from_millis(job.spec.options.attempt_timeout);
    SystemTime::now().checked_add(timeout).filter(|_| job.deadline > 0)
}

/// Runs an attempt and produces an outcome, even if the handler panics, hangs or ignores cancellation.
async fn run(handler: &dyn Handler, context: JobContext) -> AttemptOutcome {
    let (cancelled, deadline) = (context.cancelled.clone(), context.deadline);
    let timeout = Duration::from_millis(context.job.options.attempt_timeout);
    let job = Arc::clone(&context.job);
    // The call itself may panic before it returns a future.
    let attempt = AssertUnwindSafe(async { handler.run(context).await }).catch_unwind();
    let grace = async {
        cancelled.cancelled().await;
        tokio::time::sleep(CANCEL_GRACE).await;
    };
    let out_of_time = async {
        match deadline {
            Some(deadline) => {
                let left = deadline.duration_since(SystemTime::now()).unwrap_or_default();
                tokio::time::sleep(left).await;
            }
            None => std::future::pending().await,
        }
    };
    tokio::select! {
        outcome = attempt => bounded(outcome.unwrap_or_else(|panic| panicked(&*panic))),
        () = grace => AttemptOutcome::Cancelled,
        () = out_of_time => {
            let text = format!("no result within the attempt timeout of {}", duration::show(timeout));
            timed_out(&job, text)
        }
    }
}

fn panicked(panic: &(dyn std::any::Any + Send)) -> AttemptOutcome {
    let text = panic
        .downcast_ref::<&str>()
        .copied()
        .or_else(|| panic.downcast_ref::<String>().map(String::as_str));
    HandlerError::retry("panic", text.unwrap_or("the handler panicked")).into()
}

fn bounded(outcome: AttemptOutcome) -> AttemptOutcome {
    match outcome {
        AttemptOutcome::Succeeded { result } if result.len() > RESULT_BYTES_MAX => {
            let text = format!(
                "the result is {} bytes long; the limit is {RESULT_BYTES_MAX} bytes",
                result.len()
            );
            HandlerError::fatal("result_too_large", text).into()
        }
        other => other,
    }
}
