//! Handlers that process several jobs in one call.
//!
//! Each job remains a separate attempt with its own lease, cancellation and timeout. Its task waits in this module
//! until a group has formed and the handler has reported the job's outcome.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::future::Future;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};
use tracing::Instrument;

use super::context::Context;
use super::failure::JobError;
use super::handler::encode;
use crate::jobs::definition::Job;
use crate::jobs::id::JobId;

/// One job in the group that is passed to a [group handler](crate::WorkerBuilder::group_handler).
#[derive(Debug)]
pub struct GroupedJob<J> {
    /// The job's arguments.
    pub job: J,
    /// The context of this job's attempt. Each job can be cancelled or time out independently.
    pub context: Context,
    call: Arc<Call>,
}

impl<J: Job> GroupedJob<J> {
    /// Reports this job's outcome immediately, independently of the other jobs that the handler received in the same
    /// call.
    pub fn end(self, result: Result<J::Output, JobError>) {
        let result = result.and_then(|output| encode(&output));
        self.call.end(&self.context, Verdict::Finished(result));
    }
}

/// The outcome of one of the jobs that a handler processes together in one call.
#[derive(Clone, Debug)]
enum Verdict {
    Finished(Result<Bytes, JobError>),
    Panicked(String),
}

/// State that is shared by all invocations of one handler that processes jobs in groups.
#[derive(Debug, Default)]
struct Shared {
    /// The jobs that an invocation of the handler is currently processing.
    busy: Mutex<HashSet<JobId>>,
    /// Notified when the handler releases a job (removing it from `busy`), or when an attempt stops waiting for its
    /// outcome.
    changed: Notify,
}

impl Shared {
    /// Waits until no invocation of the group handler is processing the job. An earlier attempt that lost its lease may
    /// still be in a running invocation, and a job must never run twice at once.
    async fn wait_until_released(&self, job: JobId) {
        self.until(|| !self.busy.lock().contains(&job)).await;
    }

    async fn until(&self, condition: impl Fn() -> bool) {
        loop {
            let mut changed = std::pin::pin!(self.changed.notified());
            changed.as_mut().enable();
            if condition() {
                return;
            }
            changed.await;
        }
    }
}

/// One invocation of a handler with a group of jobs.
#[derive(Debug)]
struct Call {
    /// The jobs of this handler invocation that have no outcome yet, by fencing token, each with the sender for its
    /// outcome.
    open: Mutex<BTreeMap<u64, (JobId, oneshot::Sender<Verdict>)>>,
    shared: Arc<Shared>,
}

impl Call {
    fn end(&self, context: &Context, verdict: Verdict) {
        let open = self.open.lock().remove(&context.fence());
        self.deliver(open, &verdict);
    }

    /// Sets `verdict` as the outcome of every job for which the group handler reported none before it returned.
    fn finish_remaining(&self, verdict: &Verdict) {
        let rest = std::mem::take(&mut *self.open.lock());
        self.deliver(rest.into_values(), verdict);
    }

    fn deliver(&self, jobs: impl IntoIterator<Item = (JobId, oneshot::Sender<Verdict>)>, verdict: &Verdict) {
        for (job, sender) in jobs {
            self.shared.busy.lock().remove(&job);
            // The receiver has been dropped if the attempt lost its lease.
            let _receiver_dropped = sender.send(verdict.clone());
        }
        self.shared.changed.notify_waiters();
    }

    /// Returns true if this handler invocation still has jobs without an outcome, and all of them have lost their
    /// leases.
    fn is_abandoned(&self) -> bool {
        let open = self.open.lock();
        !open.is_empty() && open.values().all(|(_, sender)| sender.is_closed())
    }
}

struct Member<J> {
    job: J,
    context: Context,
    sender: oneshot::Sender<Verdict>,
}

/// A group of jobs that is still filling, and will be passed to the handler in one call.
struct PendingGroup<J> {
    number: u64,
    members: Vec<Member<J>>,
}

struct State<J> {
    /// Each tenant's group of jobs that is still filling before it is passed to the handler. A group never mixes
    /// tenants.
    pending: HashMap<String, PendingGroup<J>>,
    number: u64,
}

impl<J: Job> State<J> {
    /// Removes the tenant's group of waiting jobs if its serial number is `number`, and returns the jobs. Returns
    /// `None` if that group has already started or been emptied.
    fn take(&mut self, tenant: &str, number: u64) -> Option<Vec<Member<J>>> {
        self.pending.get(tenant).filter(|group| group.number == number)?;
        self.pending.remove(tenant).map(|group| group.members)
    }
}

type Function<J> = Box<dyn Fn(Vec<GroupedJob<J>>) -> BoxFuture<'static, Result<(), JobError>> + Send + Sync>;

/// Collects the jobs of one kind into groups, and calls their handler once per group.
pub(super) struct Groups<J> {
    max_batch: usize,
    linger: Duration,
    handler: Function<J>,
    state: Mutex<State<J>>,
    shared: Arc<Shared>,
}

fn is_same_attempt<J>(member: &Member<J>, context: &Context) -> bool {
    member.context.fence() == context.fence()
}

/// A guard that removes an attempt from the group of jobs that is waiting for the handler, when the attempt's task
/// finishes or is aborted.
struct GroupMembership<J: Job> {
    groups: Arc<Groups<J>>,
    context: Context,
}

impl<J: Job> Drop for GroupMembership<J> {
    fn drop(&mut self) {
        self.groups.withdraw(&self.context);
        self.groups.shared.changed.notify_waiters();
    }
}

impl<J: Job> Groups<J> {
    pub(super) fn new<F, Fut>(max_batch: u32, linger: Duration, handler: F) -> Self
    where
        F: Fn(Vec<GroupedJob<J>>) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = Result<(), JobError>> + Send + 'static,
    {
        Self {
            max_batch: max_batch as usize,
            linger,
            handler: Box::new(move |jobs| handler(jobs).boxed()),
            state: Mutex::new(State {
                pending: HashMap::new(),
                number: 0,
            }),
            shared: Arc::default(),
        }
    }

    /// Adds a job to the next group that will be passed to the handler, and waits for the job's outcome.
    pub(super) async fn run(self: Arc<Self>, job: J, context: Context) -> Result<Bytes, JobError> {
        tokio::select! {
            () = self.shared.wait_until_released(context.job_id()) => {}
            _ = context.cancelled() => return Err(JobError::cancelled()),
        }
        // Declared before the channel so that it is dropped after the receiver. The invocation that it wakes then sees
        // that the channel is closed.
        let _membership = GroupMembership {
            groups: Arc::clone(&self),
            context: context.clone(),
        };
        let (sender, mut verdict) = oneshot::channel();
        self.join(Member {
            job,
            context: context.clone(),
            sender,
        });
        let verdict = tokio::select! {
            biased;
            verdict = &mut verdict => verdict,
            () = context.stopped() => {
                if self.withdraw(&context) {
                    return Err(JobError::cancelled());
                }
                // The handler already has the job, so it decides the outcome.
                verdict.await
            }
        };
        match verdict {
            Ok(Verdict::Finished(result)) => result,
            // Resume the panic in this task, so that it is caught and reported like any other handler's panic.
            Ok(Verdict::Panicked(text)) => std::panic::resume_unwind(Box::new(text)),
            Err(_) => Err(JobError::retry("the runtime is shutting down")),
        }
    }

    fn join(self: &Arc<Self>, member: Member<J>) {
        let tenant = member.context.tenant().to_owned();
        let mut state = self.state.lock();
        let next = state.number + 1;
        let pending = state.pending.entry(tenant.clone()).or_insert_with(|| PendingGroup {
            number: next,
            members: Vec::new(),
        });
        pending.members.push(member);
        let (number, members) = (pending.number, pending.members.len());
        state.number = state.number.max(number);
        // Remove a full group under the same lock, so that another thread cannot add to it.
        let full = (members >= self.max_batch)
            .then(|| state.take(&tenant, number))
            .flatten();
        drop(state);
        if let Some(members) = full {
            self.begin(members);
        } else if members == 1 {
            let groups = Arc::clone(self);
            tokio::spawn(async move {
                tokio::time::sleep(groups.linger).await;
                let waiting = groups.state.lock().take(&tenant, number);
                if let Some(members) = waiting {
                    groups.begin(members);
                }
            });
        }
    }

    /// Removes a job from the group that is still waiting to be passed to the handler. Returns false if the job is not
    /// in such a group.
    fn withdraw(&self, context: &Context) -> bool {
        let mut state = self.state.lock();
        let Some(pending) = state.pending.get_mut(context.tenant()) else {
            return false;
        };
        let at = pending
            .members
            .iter()
            .position(|member| is_same_attempt(member, context));
        let found = at.map(|at| pending.members.remove(at));
        if pending.members.is_empty() {
            state.pending.remove(context.tenant());
        }
        found.is_some()
    }

    /// Spawns a task that calls the handler with the given group of jobs.
    fn begin(self: &Arc<Self>, members: Vec<Member<J>>) {
        let mut open = BTreeMap::new();
        let mut jobs = Vec::new();
        for member in members {
            let id = member.context.job_id();
            member.context.begin_call();
            self.shared.busy.lock().insert(id);
            open.insert(member.context.fence(), (id, member.sender));
            jobs.push((member.job, member.context));
        }
        let call = Arc::new(Call {
            open: Mutex::new(open),
            shared: Arc::clone(&self.shared),
        });
        let span = tracing::info_span!("jobs", kind = J::KIND, jobs = jobs.len());
        let jobs = jobs.into_iter().map(|(job, context)| GroupedJob {
            job,
            context,
            call: Arc::clone(&call),
        });
        let (groups, jobs) = (Arc::clone(self), jobs.collect());
        let work = async move {
            let verdict = groups.call(jobs, &call).await;
            call.finish_remaining(&verdict);
        };
        tokio::spawn(work.instrument(span));
    }

    /// Runs the handler until it returns or all remaining jobs have lost their leases. Returns the outcome for the jobs
    /// that the handler did not report.
    async fn call(&self, jobs: Vec<GroupedJob<J>>, call: &Call) -> Verdict {
        let run = AssertUnwindSafe(async { (self.handler)(jobs).await }).catch_unwind();
        let result = tokio::select! {
            result = run => result,
            () = self.shared.until(|| call.is_abandoned()) => {
                return Verdict::Finished(Err(JobError::retry("the lease was lost")));
            }
        };
        match result {
            Ok(Ok(())) => {
                let error = JobError::retry("the handler returned without an outcome for this job");
                Verdict::Finished(Err(error.with_class("NoOutcome")))
            }
            Ok(Err(error)) => Verdict::Finished(Err(error)),
            Err(panic) => Verdict::Panicked(JobError::panicked(&*panic).message().to_owned()),
        }
    }
}
