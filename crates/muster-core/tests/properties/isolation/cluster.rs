//! A small cluster with a worker for each tenant, which checks the invariant after every log entry.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use muster_core::*;

use super::handlers::{Action, after_rejected_wait, next_action};
use super::scenario::{event, schedule};
use crate::plain::{plain_job, plain_session};

pub(super) const LIMIT: u64 = 2 << 20;
pub(super) const DAY: Millis = 24 * 3_600_000;
pub(super) const NOISY: &str = "default";
const NOISY_ID: TenantId = TenantId(1);
const QUIET: &str = "quiet";
const SLOTS: u64 = 500;
/// The number of rounds without a finished job or step after which the noisy tenant counts as stuck.
const STALL_MAX: usize = 150;

pub(super) struct Cluster {
    leader: Twin,
    /// A replica that never evicts or restarts.
    follower: Core,
    backlog_limit: u64,
    pub(super) now: Timestamp,
    ids: u128,
    running: BTreeMap<LeaseId, Assignment>,
    credits: BTreeMap<SessionId, u64>,
    /// The outcome of each attempt of the noisy tenant while its build is broken.
    broken: Option<AttemptOutcome>,
    /// The jobs that have reported a success with children.
    succeeded: BTreeSet<JobId>,
    to_redrive: Vec<Arc<JobRow>>,
    to_signal: Vec<JobId>,
    /// The number of steps that the noisy tenant has stored.
    steps: u64,
    /// Whether the state that an earlier release left still exceeds the memory.
    is_overdrawn: bool,
    /// The first violation of the invariant.
    pub(super) violation: Option<String>,
}

fn is_refused(reply: &Reply) -> bool {
    matches!(reply, Reply::Refused(_))
}

impl Cluster {
    pub(super) fn new(level: u32, backlog_limit: u64) -> Self {
        let mut cluster = Self {
            leader: Twin::of(&Core::new()).unwrap(),
            follower: Core::new(),
            backlog_limit,
            now: 1_000_000,
            ids: 0,
            running: BTreeMap::new(),
            credits: BTreeMap::new(),
            broken: None,
            succeeded: BTreeSet::new(),
            to_redrive: Vec::new(),
            to_signal: Vec::new(),
            steps: 0,
            is_overdrawn: false,
            violation: None,
        };
        cluster.apply(vec![
            Command::SetLevel { level },
            Command::SetTenant {
                name: QUIET.into(),
                settings: TenantSettings::default(),
                create_only: true,
            },
            schedule(
                QUIET.into(),
                JobSpec {
                    tenant: QUIET.into(),
                    ..plain_job(JobId(0))
                },
            ),
        ]);
        cluster.start_worker(1, QUIET);
        cluster
    }

    pub(super) fn core(&self) -> &Core {
        &self.leader.core
    }

    pub(super) fn mint(&mut self) -> JobId {
        self.ids += 1;
        JobId(self.ids)
    }

    fn require(&mut self, holds: bool, what: &str) {
        if !holds && self.violation.is_none() {
            let core = self.core();
            self.violation = Some(format!(
                "{what} ({:?}, {:?}, {:?})",
                core.memory_by_cause(NOISY_ID),
                core.live(),
                core.backlog_bytes()
            ));
        }
    }

    /// Applies a log entry, and then evicts jobs as a node does.
    pub(super) fn apply(&mut self, commands: Vec<Command>) -> Vec<Reply> {
        let core = &mut self.leader.core;
        let (index, memory) = (
            core.meta().applied + 1,
            core.memory_budget_for_entry(LIMIT, self.backlog_limit),
        );
        let batch = CommandBatch {
            stamped_at: self.now,
            commands,
            memory,
        };
        let applied = core.apply(index, batch.clone());
        assert_eq!(applied.replies, self.follower.apply(index, batch).replies);
        assert_eq!(core.meta().hash, self.follower.meta().hash);
        let unevictable = core.memory() - core.evictable_memory();
        core.evict_some(
            &mut Eviction::new((LIMIT.saturating_sub(unevictable) / 4).max(LIMIT / 64)),
            usize::MAX,
        );
        self.leader.advance_checkpoint();
        if index.is_multiple_of(197) {
            self.leader.restart().unwrap();
            self.core().check_invariants().unwrap();
        }
        self.require(
            self.is_overdrawn || self.core().memory() <= LIMIT,
            "the memory exceeds its limit",
        );
        // The results of a full worker are a large part of so small a limit.
        let backlog_fits = self.backlog_limit == 0 || self.core().backlog_bytes() <= 4 * self.backlog_limit;
        self.require(backlog_fits, "the backlog exceeds four times its limit");
        for event in applied.events {
            match event {
                Event::Assigned(run) => {
                    self.require(
                        !self.succeeded.contains(&run.spec.id),
                        "a job ran again after its success",
                    );
                    self.running.insert(run.lease, *run);
                }
                Event::JobEnded(row) if row.state == JobState::Dead => self.to_redrive.push(row),
                Event::StepChanged(row) if row.step.state == StepState::Pending && row.step.signal_number() != 0 => {
                    self.to_signal.push(row.job);
                }
                _ => {}
            }
        }
        applied.replies
    }

    fn start_worker(&mut self, session: u128, tenant: &str) {
        let mut spec = plain_session(SessionId(session), 1);
        (spec.class.tenants, spec.class.kinds) = (vec![tenant.into()], vec![KindVersions::any()]);
        let credit_total = *self.credits.entry(spec.session).or_insert(SLOTS);
        let report = Command::Report {
            session: spec.session,
            results: Vec::new(),
            credit_total,
        };
        self.apply(vec![Command::OpenSession(Box::new(spec)), report]);
    }

    /// Lets each running job take its next action.
    fn work(&mut self) {
        let (mut commands, mut waits, mut steps) = (Vec::new(), Vec::new(), Vec::new());
        for run in self.running.clone().into_values() {
            let action = match self.broken.clone().filter(|_| &*run.spec.tenant == NOISY) {
                Some(outcome) => Action::End(outcome),
                None => next_action(&run, &self.core().steps_of(run.spec.id), self.mint()),
            };
            match action {
                Action::Store(command) => {
                    steps.extend((&*run.spec.tenant == NOISY).then_some(commands.len()));
                    commands.push(command);
                }
                Action::Open(command) => {
                    waits.push((commands.len(), run));
                    commands.push(command);
                }
                Action::End(outcome) => {
                    if matches!(outcome, AttemptOutcome::SucceededWith { .. }) {
                        self.succeeded.insert(run.spec.id);
                    }
                    commands.push(self.report(&run, outcome));
                }
            }
        }
        let replies = self.apply(commands);
        self.steps += steps.iter().filter(|at| replies[**at] == Reply::Done).count() as u64;
        waits.retain(|(at, _)| is_refused(&replies[*at]));
        if !waits.is_empty() {
            let reports = waits
                .iter()
                .map(|(_, run)| self.report(run, after_rejected_wait()))
                .collect();
            self.apply(reports);
        }
    }

    fn report(&mut self, run: &Assignment, outcome: AttemptOutcome) -> Command {
        self.running.remove(&run.lease);
        let credit = self.credits.entry(run.session).or_default();
        *credit += 1;
        Command::Report {
            session: run.session,
            results: vec![AttemptReport {
                job: run.spec.id,
                lease: run.lease,
                outcome,
            }],
            credit_total: *credit,
        }
    }

    /// Advances time by a second, in which the quiet tenant must finish a plain, a scheduled and a durable job.
    pub(super) fn round(&mut self) {
        self.now += 1_000;
        let quiet = self.core().tenant_id(QUIET).unwrap();
        let before = self.core().tenant(quiet).unwrap();
        self.apply(vec![Command::Tick]);
        // Each schedule of the noisy tenant is due once.
        let advance = |due: DueSchedule| Advance {
            schedule: due.row.id,
            revision: due.row.revision,
            done: due.done,
            missed: None,
            run: if due.next == NEVER { vec![] } else { vec![self.now] },
            next: if due.row.tenant == quiet {
                self.now + 1_000
            } else {
                NEVER
            },
        };
        let mut commands = vec![
            ScheduleCommand::Advance(
                self.core()
                    .due_schedules(self.now, 2_000)
                    .into_iter()
                    .map(advance)
                    .collect(),
            )
            .into(),
        ];
        for kind in ["plain", "sleep"] {
            commands.push(Command::Enqueue(Box::new(JobSpec {
                tenant: QUIET.into(),
                kind: kind.into(),
                ..plain_job(self.mint())
            })));
        }
        self.apply(commands);
        for _ in 0..3 {
            self.work();
        }
        let after = self.core().tenant(quiet).unwrap();
        let is_served = after.totals.enqueued >= before.totals.enqueued + 3
            && after.live.total() == 1
            && after.totals.failures == 0;
        self.require(
            is_served || self.is_overdrawn,
            "the quiet tenant was delayed or rejected",
        );
        self.is_overdrawn &= !is_served || self.core().memory() > LIMIT / 10 * 9;
    }

    pub(super) fn noisy_jobs(&self) -> Vec<JobId> {
        let (rows, _) = self
            .follower
            .resident_jobs(NOISY_ID, &JobFilter::default(), None, usize::MAX, usize::MAX);
        rows.iter().map(|row| row.spec.id).collect()
    }

    fn noisy(&self) -> TenantView {
        self.core().tenant(NOISY_ID).unwrap()
    }

    /// Fails the attempts of the noisy tenant with a stack trace until none is running.
    pub(super) fn run_broken_build(&mut self, retryable: bool) {
        let error = JobError {
            class: "TypeError".into(),
            message: "it broke".repeat(20).into(),
            details: "trace".repeat(400).into(),
        };
        self.broken = Some(AttemptOutcome::Failed {
            error,
            retryable,
            retry_after: 100_000,
        });
        self.start_worker(2, NOISY);
        for _ in 0..50 {
            if self.noisy().live.running > 0 {
                self.round();
            }
        }
        self.broken = None;
    }

    pub(super) fn upgrade(&mut self) {
        (self.violation, self.is_overdrawn) = (None, true);
        self.apply(vec![Command::SetLevel { level: LEVEL_MAX }]);
    }

    /// Runs the noisy tenant's jobs with a working build. Then deletes its definitions, and redrives its dead jobs.
    pub(super) fn recover(&mut self) {
        let (failures, dead) = (self.noisy().totals.failures, std::mem::take(&mut self.to_redrive));
        self.start_worker(2, NOISY);
        let seals = self.core().batches(NOISY_ID, None, None).map(|row| {
            BatchCommand::Seal {
                tenant: NOISY.into(),
                id: row.id,
            }
            .into()
        });
        self.apply(seals.collect());
        self.drain();
        if self.violation.is_some() {
            return;
        }
        let delete = |row| match row {
            Row::Schedule(row) if row.tenant == NOISY_ID => Some(
                ScheduleCommand::Delete {
                    tenant: NOISY.into(),
                    name: row.name,
                }
                .into(),
            ),
            Row::SqsQueue(row) => Some(
                SqsCommand {
                    tenant: NOISY.into(),
                    queue: row.name.clone(),
                    action: SqsAction::Delete,
                }
                .into(),
            ),
            _ => None,
        };
        self.apply(self.core().rows().into_iter().filter_map(delete).collect());
        (self.now, self.to_redrive) = (self.now + DAY, dead);
        self.drain();
        self.require(self.noisy().totals.failures == failures, "a limit failed an attempt");
        let enqueue = Command::Enqueue(plain_job(self.mint()).into());
        let is_accepted = !is_refused(&self.apply(vec![enqueue])[0]);
        self.require(is_accepted && !self.is_overdrawn, "the noisy tenant has not recovered");
    }

    fn drain(&mut self) {
        let (mut finished, mut stalled) = (0, 0);
        while self.violation.is_none() {
            self.wake_and_redrive();
            self.round();
            let noisy = self.noisy();
            let schedules = || self.core().schedules_after(NOISY_ID, &"".into(), usize::MAX);
            if noisy.live.total() == 0
                && self.to_redrive.is_empty()
                && schedules().iter().all(|view| view.ticks.waiting.is_empty())
            {
                return;
            }
            let before = std::mem::replace(&mut finished, noisy.totals.succeeded + self.steps);
            stalled = if finished > before { 0 } else { stalled + 1 };
            self.require(stalled < STALL_MAX, "the noisy tenant is stuck");
        }
    }

    /// Sends the awaited event, signals and redrives. Rejected commands are sent again in the next round.
    fn wake_and_redrive(&mut self) {
        let (signalled, dead) = (
            std::mem::take(&mut self.to_signal),
            self.to_redrive.split_off(self.to_redrive.len().saturating_sub(500)),
        );
        let signals = signalled.iter().map(|job| {
            StepCommand::Signal(NewSignal {
                tenant: NOISY.into(),
                job: *job,
                id: "1".into(),
                name: "1".into(),
                payload: Payload::default(),
                history_searched: 0,
            })
            .into()
        });
        let level = self.core().level();
        let redrives = dead.iter().map(|row| Command::Redrive {
            from: row.spec.id,
            spec: Box::new(row.redriven(row.spec.id.redriven(), 1, u64::MAX, level)),
            by: 0,
        });
        let publish = EventCommand::Publish(event(self.mint(), "".into(), 0)).into();
        let replies = self.apply(signals.chain(redrives).chain([publish]).collect());
        let mut rejected = replies.iter().map(is_refused);
        self.to_signal
            .extend(signalled.into_iter().filter(|_| rejected.next().unwrap()));
        self.to_redrive
            .extend(dead.into_iter().filter(|_| rejected.next().unwrap()));
    }
}
