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
    /// Reports this job's outcome immediately, independently of the other jobs in the group.
    pub fn end(self, result: Result<J::Output, JobError>) {
        let result = result.and_then(|output| encode(&output));
        self.call.end(&self.context, Verdict::Ended(result));
    }
}

/// How a job in a group ended.
#[derive(Clone, Debug)]
enum Verdict {
    Ended(Result<Bytes, JobError>),
    Panicked(String),
}

/// What all groups of a handler have in common.
#[derive(Debug, Default)]
struct Shared {
    /// Jobs that a call of the handler works on.
    busy: Mutex<HashSet<JobId>>,
    /// A job was let go of, or an attempt is over before its outcome.
    changed: Notify,
}

impl Shared {
    /// Waits until no call works on the job any more: its last attempt lost its lease there, and a job never runs twice at once.
    async fn let_go(&self, job: JobId) {
        self.until(|| !self.busy.lock().contains(&job)).await;
    }

    async fn until(&self, holds: impl Fn() -> bool) {
        loop {
            let mut changed = std::pin::pin!(self.changed.notified());
            changed.as_mut().enable();
            if holds() {
                return;
            }
            changed.await;
        }
    }
}

/// A call of the handler.
#[derive(Debug)]
struct Call {
    /// By fence: jobs without an outcome, and who waits for it.
    open: Mutex<BTreeMap<u64, (JobId, oneshot::Sender<Verdict>)>>,
    shared: Arc<Shared>,
}

impl Call {
    fn end(&self, context: &Context, verdict: Verdict) {
        let open = self.open.lock().remove(&context.fence());
        self.tell(open, &verdict);
    }

    /// The handler has returned.
    fn end_rest(&self, verdict: &Verdict) {
        let rest = std::mem::take(&mut *self.open.lock());
        self.tell(rest.into_values(), verdict);
    }

    fn tell(&self, jobs: impl IntoIterator<Item = (JobId, oneshot::Sender<Verdict>)>, verdict: &Verdict) {
        for (job, waits) in jobs {
            self.shared.busy.lock().remove(&job);
            // Its lease may be lost.
            let _gone = waits.send(verdict.clone());
        }
        self.shared.changed.notify_waiters();
    }

    /// All jobs that have no outcome yet have lost their leases.
    fn is_in_vain(&self) -> bool {
        let open = self.open.lock();
        !open.is_empty() && open.values().all(|(_, waits)| waits.is_closed())
    }
}

struct Member<J> {
    job: J,
    context: Context,
    waits: oneshot::Sender<Verdict>,
}

/// Jobs that wait for others.
struct Gathering<J> {
    number: u64,
    members: Vec<Member<J>>,
}

struct State<J> {
    /// By tenant: a call never mixes them.
    gathering: HashMap<String, Gathering<J>>,
    number: u64,
}

impl<J: Job> State<J> {
    /// The members of a group, unless that has begun.
    fn take(&mut self, tenant: &str, number: u64) -> Option<Vec<Member<J>>> {
        self.gathering.get(tenant).filter(|group| group.number == number)?;
        self.gathering.remove(tenant).map(|group| group.members)
    }
}

type Function<J> = Box<dyn Fn(Vec<GroupedJob<J>>) -> BoxFuture<'static, Result<(), JobError>> + Send + Sync>;

/// The groups of one handler.
pub(super) struct Groups<J> {
    max_batch: usize,
    linger: Duration,
    handler: Function<J>,
    state: Mutex<State<J>>,
    shared: Arc<Shared>,
}

fn is<J>(member: &Member<J>, context: &Context) -> bool {
    member.context.fence() == context.fence()
}

/// An attempt in a group, which may be dropped at any time.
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
                gathering: HashMap::new(),
                number: 0,
            }),
            shared: Arc::default(),
        }
    }

    /// Runs a job with others.
    pub(super) async fn run(self: Arc<Self>, job: J, context: Context) -> Result<Bytes, JobError> {
        tokio::select! {
            () = self.shared.let_go(context.job_id()) => {}
            _ = context.cancelled() => return Err(JobError::cancelled()),
        }
        // Dropped after the channel, which then tells the call that nobody waits.
        let _place = GroupMembership {
            groups: Arc::clone(&self),
            context: context.clone(),
        };
        let (waits, mut verdict) = oneshot::channel();
        self.join(Member {
            job,
            context: context.clone(),
            waits,
        });
        let verdict = tokio::select! {
            biased;
            verdict = &mut verdict => verdict,
            _ = context.cancelled() => {
                if self.withdraw(&context) {
                    return Err(JobError::cancelled());
                }
                // The handler has it, and decides.
                verdict.await
            }
        };
        match verdict {
            Ok(Verdict::Ended(result)) => result,
            // Caught and told like that of any other handler.
            Ok(Verdict::Panicked(text)) => std::panic::resume_unwind(Box::new(text)),
            Err(_) => Err(JobError::retry("the runtime is shutting down")),
        }
    }

    fn join(self: &Arc<Self>, member: Member<J>) {
        let tenant = member.context.tenant().to_owned();
        let mut state = self.state.lock();
        let next = state.number + 1;
        let gathering = state.gathering.entry(tenant.clone()).or_insert_with(|| Gathering {
            number: next,
            members: Vec::new(),
        });
        gathering.members.push(member);
        let (number, members) = (gathering.number, gathering.members.len());
        state.number = state.number.max(number);
        // Taken out under the same lock, or another thread could add to a full group.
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

    /// Takes out a job that waits for others. False: it does not.
    fn withdraw(&self, context: &Context) -> bool {
        let mut state = self.state.lock();
        let Some(gathering) = state.gathering.get_mut(context.tenant()) else {
            return false;
        };
        let at = gathering.members.iter().position(|member| is(member, context));
        let found = at.map(|at| gathering.members.remove(at));
        if gathering.members.is_empty() {
            state.gathering.remove(context.tenant());
        }
        found.is_some()
    }

    /// Calls the handler with a group.
    fn begin(self: &Arc<Self>, members: Vec<Member<J>>) {
        let mut open = BTreeMap::new();
        let mut jobs = Vec::new();
        for member in members {
            let id = member.context.job_id();
            member.context.begin_call();
            self.shared.busy.lock().insert(id);
            open.insert(member.context.fence(), (id, member.waits));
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
            call.end_rest(&verdict);
        };
        tokio::spawn(work.instrument(span));
    }

    /// Runs the handler, as long as somebody waits for an outcome. Returns that of the jobs that it gave none.
    async fn call(&self, jobs: Vec<GroupedJob<J>>, call: &Call) -> Verdict {
        let run = AssertUnwindSafe(async { (self.handler)(jobs).await }).catch_unwind();
        let result = tokio::select! {
            result = run => result,
            () = self.shared.until(|| call.is_in_vain()) => {
                return Verdict::Ended(Err(JobError::retry("the lease was lost")));
            }
        };
        match result {
            Ok(Ok(())) => {
                let error = JobError::retry("the handler returned without an outcome for this job");
                Verdict::Ended(Err(error.with_class("NoOutcome")))
            }
            Ok(Err(error)) => Verdict::Ended(Err(error)),
            Err(panic) => Verdict::Panicked(JobError::panicked(&*panic).message().to_owned()),
        }
    }
}
