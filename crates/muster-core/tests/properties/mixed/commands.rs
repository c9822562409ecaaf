//! Converts random test actions to state machine commands. Jobs use only combinations of options that the API accepts.

use std::sync::Arc;

use bytes::Bytes;
use muster_core::{
    AttemptOutcome, AttemptReport, Backoff, BatchCommand, CancelCommand, Command, Entrance, EventCommand, EventRule,
    EventWait, JobDefaults, JobError, JobExtras, JobId, JobSpec, LimitLevel, Name, Need, NewBatch, NewEvent,
    OperateCommand, OptionSet, OrderingKey, Origin, Parent, ScheduleCommand, ScheduleSpec, SessionId, SetDefaults,
    Start, TenancyCommand, TenantChanges, Unique, WorkflowCommand, WorkflowJob,
};

use super::acts::{Act, End, Shape};
use super::{Run, TENANT, steps, tenant};
use crate::plain::{plain_job, plain_session};
use crate::schedules::{look, spec};

/// The number of job slots of the test's simulated worker.
const SLOTS: u32 = 3;

pub(super) fn pick<T>(all: impl IntoIterator<Item = T, IntoIter: ExactSizeIterator>, number: usize) -> Option<T> {
    let mut all = all.into_iter();
    let at = number.checked_rem(all.len())?;
    all.nth(at)
}

/// Returns one of the two names that the test gives to event rules and schedules.
pub(super) fn name(which: bool) -> Name {
    if which { "a" } else { "b" }.into()
}

impl Run {
    pub(super) fn mint(&mut self) -> JobId {
        self.minted += 1;
        JobId(self.minted.wrapping_mul(0x2545_f491_4f6c_dd1d_9e6c_63d0_676a_9a99))
    }

    /// Returns a job template, from which the cluster creates jobs later.
    fn template(shape: &Shape) -> JobSpec {
        let mut job = plain_job(JobId(0));
        job.options.max_attempts = 2;
        job.options.backoff = Backoff::Fixed { delay: 500 };
        job.options.expires_in = shape.expires_in.unwrap_or(0);
        job.start = shape.delay.map_or(Start::Available, Start::After);
        job.ordering = shape.ordering.map(|policy| {
            Box::new(OrderingKey {
                key: "order".into(),
                policy,
            })
        });
        let hook = || JobSpec {
            origin: Origin::Cancel,
            ..Self::template(&Shape {
                unique: None,
                on_failure: false,
                ..shape.clone()
            })
        };
        let extras = JobExtras {
            on_failure: shape.on_failure.then(|| Box::new(hook())),
            unique: shape.unique.map(|(until, on_conflict)| Unique {
                key: "one".into(),
                until,
                on_conflict,
                max_wait: 0,
            }),
            heartbeat_timeout: shape.heartbeat_timeout.unwrap_or(0),
            deadline: shape.deadline.map_or(0, |span| span + shape.delay.unwrap_or(0)),
            ..JobExtras::default()
        };
        job.extras = (extras != JobExtras::default()).then(|| Box::new(extras));
        job
    }

    pub(super) fn job(&self, id: JobId, shape: &Shape) -> JobSpec {
        let mut job = JobSpec {
            id,
            seed: id.0 as u64,
            ..Self::template(shape)
        };
        if shape.on_cancel {
            let mut next = Self::template(&Shape {
                unique: None,
                on_failure: false,
                ..shape.clone()
            });
            next.origin = Origin::Cancel;
            next.follow_cancel_of(id);
            job.extras.get_or_insert_default().on_cancel = Some(Box::new(next));
        }
        if let Some((timeout, run_on_timeout)) = shape.wait {
            job.extras.get_or_insert_default().wait = Some(Box::new(EventWait {
                name: "paid".into(),
                timeout,
                run_on_timeout,
                ..EventWait::default()
            }));
        }
        if let Some(batch) = shape.batch.and_then(|number| pick(&self.batches, number)) {
            job.put_in_batch(*batch, Entrance::Outside);
        }
        job
    }

    fn jobs(&mut self, shapes: &[Shape]) -> Vec<JobSpec> {
        let job = |shape| {
            let id = self.mint();
            self.job(id, shape)
        };
        shapes.iter().map(job).collect()
    }

    pub(super) fn report(&mut self, results: Vec<AttemptReport>) -> Command {
        Command::Report {
            session: self.session,
            results,
            credit_total: u64::from(SLOTS) + self.freed,
        }
    }

    /// Returns the commands that replace the current worker with a new one.
    pub(super) fn new_worker(&mut self) -> Vec<Command> {
        let lost = Command::LoseSession { session: self.session };
        (self.session, self.freed) = (SessionId(self.session.0 + 1), 0);
        self.running.clear();
        let mut hello = plain_session(self.session, SLOTS);
        hello.proposed_after = self.index;
        vec![lost, Command::OpenSession(Box::new(hello)), self.report(vec![])]
    }

    fn end(&mut self, number: usize, end: &End) -> Option<Command> {
        let (lease, job) = pick(self.running.clone(), number)?;
        self.running.remove(&lease);
        self.freed += 1;
        let outcome = match end {
            End::Succeed(children) if children.is_empty() => AttemptOutcome::Succeeded { result: Bytes::new() },
            End::Succeed(children) => AttemptOutcome::SucceededWith {
                result: Bytes::new(),
                children: self.jobs(children),
            },
            End::Continue(children) => steps::continuation(self.jobs(children)),
            End::Fail { retryable } => AttemptOutcome::Failed {
                error: JobError::default(),
                retryable: *retryable,
                retry_after: 0,
            },
            End::HandBack => AttemptOutcome::Preempted,
            End::Stop => AttemptOutcome::Cancelled,
            End::StepsFailed => AttemptOutcome::StepsFailed {
                error: JobError::default(),
                steps: self.core.steps_of(job).into_iter().map(|step| step.name).collect(),
            },
        };
        Some(self.report(vec![AttemptReport { job, lease, outcome }]))
    }

    fn workflow(&mut self, members: &[(Shape, usize, Need, bool)]) -> WorkflowCommand {
        let id = self.mint();
        self.workflows.push(id);
        let jobs = (0..).zip(members).map(|(position, (shape, parent, need, first_too))| {
            let mut parents: Vec<u32> = pick(0..position, *parent).into_iter().collect();
            if *first_too && parents.first().is_some_and(|parent| *parent > 0) {
                parents.insert(0, 0);
            }
            let need = *need;
            let shape = Shape {
                unique: None,
                batch: None,
                ..shape.clone()
            };
            let mut job = self.job(id.member(position), &shape);
            job.extras.get_or_insert_default().member = Some(Box::new(WorkflowJob {
                workflow: id,
                position,
                name: format!("job{position}").as_str().into(),
                parents: parents.into_iter().map(|position| Parent { position, need }).collect(),
            }));
            job
        });
        WorkflowCommand::Run {
            tenant: tenant(),
            id,
            name: "flow".into(),
            jobs: jobs.collect(),
        }
    }

    /// Returns the commands for an action, or no commands if the action does not apply in the current state.
    pub(super) fn commands(&mut self, act: &Act) -> Vec<Command> {
        match act {
            Act::LoseWorker => self.new_worker(),
            Act::OpenSteps(number, waits, all) => self.open_steps(*number, waits, *all),
            act => self.command(act).into_iter().collect(),
        }
    }

    fn command(&mut self, act: &Act) -> Option<Command> {
        let (tenant, grace) = (tenant(), None);
        Some(match act {
            Act::Enqueue(shapes) => Command::EnqueueMany {
                jobs: self.jobs(shapes),
                all_or_nothing: true,
            },
            Act::End(number, end) => self.end(*number, end)?,
            Act::Cancel(number, grace) => {
                let (jobs, grace) = (vec![*pick(&self.live, *number)?], *grace);
                CancelCommand::Jobs { tenant, jobs, grace }.into()
            }
            Act::Replay(number) => {
                let id = self.mint();
                let old = pick(&self.replayable, *number)?;
                Command::Redrive {
                    from: old.spec.id,
                    spec: Box::new(old.replayed(id, 1, u64::MAX, self.core.level())),
                    by: 0,
                }
            }
            Act::Redrive(number, from_step) => {
                let old = self.redrivable.swap_remove(pick(0..self.redrivable.len(), *number)?);
                Command::Redrive {
                    from: old.spec.id,
                    spec: Box::new(self.redrive_of(&old, *from_step)),
                    by: 0,
                }
            }
            Act::KeepStep(number, fails) => self.keep_step(*number, *fails)?,
            Act::Signal(number, id) => self.signal(*number, *id)?,
            Act::SignalWithStart(shape) => self.signal_with_start(shape),
            Act::Amend(number, is_final) => self.amend(*number, *is_final)?,
            Act::RunNow(number) => {
                let jobs = vec![*pick(&self.live, *number)?];
                OperateCommand::RunNow { tenant, jobs }.into()
            }
            Act::RunWorkflow(members) => self.workflow(members).into(),
            Act::CancelWorkflow(number) => {
                let id = *pick(&self.workflows, *number)?;
                WorkflowCommand::Cancel { tenant, id, grace }.into()
            }
            Act::OpenBatch(within, occasions, shape) => {
                let parent = within.and_then(|number| pick(&self.batches, number)).copied();
                let id = self.mint();
                self.batches.push(id);
                BatchCommand::Open(NewBatch {
                    tenant,
                    id,
                    name: "batch".into(),
                    parent,
                    occasions: occasions.clone(),
                    callbacks: vec![Self::template(shape); occasions.len()],
                })
                .into()
            }
            Act::SealBatch(number) => {
                let id = *pick(&self.batches, *number)?;
                BatchCommand::Seal { tenant, id }.into()
            }
            Act::CancelBatch(number) => {
                let id = *pick(&self.batches, *number)?;
                BatchCommand::Cancel { tenant, id, grace }.into()
            }
            Act::SetRule(which, shape) => EventCommand::SetRule(EventRule {
                name: name(*which),
                event: "paid".into(),
                filter: vec![],
                job: Self::template(shape),
            })
            .into(),
            Act::Publish => {
                let mut call = plain_job(self.mint());
                call.kind = "paid".into();
                let id = call.id.to_string().as_str().into();
                EventCommand::Publish(NewEvent::new(id, "".into(), 1_000, call)).into()
            }
            Act::SetSchedule(which, overlap, shape) => ScheduleCommand::Set {
                create: self.core.schedule(TENANT, &name(*which)).is_none(),
                name: name(*which),
                spec: Arc::new(ScheduleSpec {
                    job: Self::template(shape),
                    ..spec(1_000, *overlap)
                }),
            }
            .into(),
            Act::TriggerSchedule(which) => ScheduleCommand::Trigger {
                tenant,
                name: name(*which),
            }
            .into(),
            Act::Backfill(which) => ScheduleCommand::Backfill {
                tenant,
                name: name(*which),
                instants: vec![1_000, 2_000, 3_000],
            }
            .into(),
            Act::AdvanceSchedules => look(&self.core).into(),
            Act::SetDefaults(shape) => SetDefaults {
                tenant,
                level: LimitLevel::Kind,
                name: "mail".into(),
                clear: OptionSet::NONE,
                set: JobDefaults {
                    expires_in: shape.expires_in,
                    unique_until: shape.unique.map(|(until, _)| until),
                    on_conflict: shape.unique.map(|(_, on_conflict)| on_conflict),
                    heartbeat_timeout: shape.heartbeat_timeout,
                    deadline: shape.deadline,
                    ..JobDefaults::default()
                },
            }
            .into(),
            Act::Quota(jobs_max) => Command::ChangeTenant {
                name: tenant,
                changes: Box::new(TenantChanges {
                    jobs_max: Some(*jobs_max),
                    ..TenantChanges::default()
                }),
            },
            Act::Suspend(true) => TenancyCommand::Suspend {
                name: tenant,
                note: "".into(),
            }
            .into(),
            Act::Suspend(false) => TenancyCommand::Resume { name: tenant }.into(),
            Act::Empty => TenancyCommand::Empty { name: tenant }.into(),
            Act::ReleaseOrder => Command::ReleaseOrder {
                tenant,
                queue: "mail".into(),
                key: "order".into(),
            },
            Act::Tick | Act::LoseWorker | Act::OpenSteps(..) => Command::Tick,
        })
    }
}
