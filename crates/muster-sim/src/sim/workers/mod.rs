//! Simulated workers. An attempt's duration and outcome are derived from its fencing token.

mod sessions;

use std::collections::BTreeMap;

use bytes::Bytes;
use muster_core::{
    Assignment, AttemptOutcome, AttemptReport, Command, JobError, JobId, KindVersions, LeaseCommand, LeaseId, Name,
    SessionId, Step, WorkerClass,
};

use crate::history::{Answered, BUILD_LABEL, Ended, FaultKind, Micros, Record, Started, Wrote, how};
use crate::sim::handler::{self, Handler, Next};
use crate::sim::notes;
use crate::sim::profile::{KINDS, PROFILE, QUEUES, TENANTS};
use crate::sim::world::{EPOCH_MS, Origin, SimEvent, World};
use crate::workload::{BUILDS, DURABLE, Rng, mix};

const WORKERS: usize = 6;
const REPORT_TIMEOUT: Micros = 300_000;
const REPORTS_MAX: u32 = 8;
/// The time after which a durable function resends a request. It is shorter than any attempt timeout.
const STEP_TIMEOUT: Micros = 50_000;

/// An attempt that a simulated worker is running, or whose report has not been acknowledged yet.
struct Run {
    job: JobId,
    tenant: Name,
    /// The job's limit keys.
    keys: Vec<Name>,
    /// The number of slots that the attempt uses.
    slots: u64,
    started_at: Micros,
    /// The outcome, or `None` while the attempt is running.
    outcome: Option<AttemptOutcome>,
    reports: u32,
    /// The handler, if the attempt follows the script of a durable function.
    handler: Option<Handler>,
}

pub(crate) struct Worker {
    name: Name,
    class: WorkerClass,
    capacity: u64,
    /// Whether the worker's process is running.
    up: bool,
    /// The time until which the worker is frozen.
    frozen_until: Micros,
    /// The number of times that the process has been killed. Events of an earlier incarnation are ignored.
    incarnation: u64,
    /// The number of sessions that the worker has tried to open.
    connections: u64,
    /// The connection from which the worker has its resume token, or 0 if it has none.
    first_connection: u64,
    gateway: usize,
    session: Option<SessionId>,
    opened: bool,
    credit_total: u64,
    runs: BTreeMap<u64, Run>,
    /// The assigned jobs that are suspected of crashing workers and may not start until the cluster has accepted this
    /// worker's confirmation, by fencing token.
    suspects: BTreeMap<u64, Box<Assignment>>,
}

/// An action of a simulated worker, or a message that it receives.
#[derive(Clone, Debug)]
pub(crate) enum WorkerEvent {
    /// The worker connects to a node, unless it has been killed since this incarnation of its process.
    Connect(u64),
    /// The worker learns whether its session was opened (`true`), or was rejected or timed out (`false`).
    Opened(SessionId, bool),
    /// The worker receives a job.
    Start(Box<Assignment>),
    /// The worker confirms to the cluster, or confirms again, that it is starting the attempt with this fencing token,
    /// whose job is suspected of crashing workers.
    Confirm(u64),
    /// The worker learns whether the cluster accepted its confirmation that the attempt with this fencing token is
    /// starting.
    Confirmed(u64, bool),
    /// The handler with this fencing token sends a heartbeat, progress report or step, and repeats that at the given
    /// interval.
    SendNote(u64, Micros),
    /// A handler returns, or starts its script if it is a durable function. The fields are the incarnation of the
    /// worker's process and the attempt's fencing token.
    Done(u64, u64),
    /// The durable function with this fencing token resends the request with this number, unless it has a reply.
    ResendStep(u64, u32),
    /// The durable function with this fencing token receives the steps in the reply to the request with this number, or
    /// `None` if the request was rejected.
    StepReply(u64, u32, Option<Vec<Step>>),
    /// The worker sends or resends the report of an attempt's outcome. The fields are the incarnation of the worker's
    /// process and the attempt's fencing token.
    Send(u64, u64),
    /// The worker receives the response to a report.
    ReportAck { job: JobId, fence: u64, accepted: bool },
    /// The worker is asked to stop the attempt with this fencing token. The flag is set for a cancellation, and unset
    /// for a revoked lease.
    Stop(u64, bool),
}

impl World<'_> {
    /// Creates the workers and schedules their first connections.
    pub(crate) fn create_workers(&mut self) {
        for number in 0..WORKERS {
            let capacity = 4 + 4 * (number as u64 % 3);
            let mut class = WorkerClass {
                slots: capacity as u32,
                ..class(number)
            };
            // Each seed distributes the builds differently.
            let build = BUILDS.get(self.rng.below(BUILDS.len() as u64 + 1) as usize);
            class
                .labels
                .extend(build.map(|build| (BUILD_LABEL.into(), (*build).into())));
            self.workers.push(Worker {
                name: format!("worker-{number}").into(),
                class,
                capacity,
                up: true,
                frozen_until: 0,
                incarnation: 0,
                connections: 0,
                first_connection: 0,
                gateway: 0,
                session: None,
                opened: false,
                credit_total: 0,
                runs: BTreeMap::new(),
                suspects: BTreeMap::new(),
            });
            self.after(1_000, SimEvent::Work(number, WorkerEvent::Connect(0)));
        }
    }

    /// Returns the index of the simulated worker that holds a session, if its stream is connected to this node.
    pub(crate) fn worker_at(&self, node: usize, session: SessionId) -> Option<usize> {
        let number = *self.worker_of.get(&session)?;
        let worker = &self.workers[number];
        (worker.up && worker.session == Some(session) && worker.gateway == node).then_some(number)
    }

    /// Returns the session of the worker that `choice` selects, if it has one.
    pub(crate) fn some_session(&self, choice: u64) -> Option<SessionId> {
        self.workers[choice as usize % WORKERS].session
    }

    pub(crate) fn send_worker(&mut self, worker: usize, event: WorkerEvent) {
        let trip = self.rng.between(50, 500);
        self.after(trip, SimEvent::Work(worker, event));
    }

    pub(crate) fn work(&mut self, number: usize, event: WorkerEvent) {
        let worker = &self.workers[number];
        if !worker.up {
            return;
        }
        if worker.frozen_until > self.now {
            let thaw = worker.frozen_until;
            self.effect(FaultKind::WorkerHang);
            self.at(thaw, SimEvent::Work(number, event));
            return;
        }
        let incarnation = worker.incarnation;
        match event {
            WorkerEvent::Connect(of) if of == incarnation => self.connect(number),
            WorkerEvent::Opened(session, open) if worker.session == Some(session) => self.opened(number, open),
            WorkerEvent::Start(assignment) if worker.session == Some(assignment.session) => {
                self.receive(number, assignment);
            }
            WorkerEvent::Confirm(fence) => self.confirm(number, fence),
            WorkerEvent::Confirmed(fence, accepted) => self.confirmed(number, fence, accepted),
            WorkerEvent::SendNote(fence, every) => self.send_note(number, fence, every),
            WorkerEvent::Done(of, fence) if of == incarnation => self.continue_handler(number, fence),
            WorkerEvent::ResendStep(fence, request) => self.resend_step(number, fence, request),
            WorkerEvent::StepReply(fence, request, steps) => self.step_replied(number, fence, request, steps),
            WorkerEvent::Send(of, fence) if of == incarnation => self.send_report(number, fence),
            WorkerEvent::ReportAck { job, fence, accepted } => self.report_acknowledged(number, job, fence, accepted),
            WorkerEvent::Stop(fence, cancel) => self.stop(number, fence, cancel),
            _ => {}
        }
    }

    /// Sends a command to the leader through the node `via`.
    fn propose(&mut self, via: usize, command: Command, origin: Origin) {
        if let Some(trip) = self.message_latency() {
            self.after(trip, SimEvent::Deliver(via, vec![(command, origin)]));
        }
    }

    /// Makes a simulated worker start an assigned job. A job that is suspected of crashing workers first waits if the
    /// worker has other jobs, and then has its start confirmed.
    fn receive(&mut self, number: usize, assignment: Box<Assignment>) {
        if assignment.precaution.is_none() || !confirms_starts(number) {
            return self.start(number, &assignment);
        }
        let fence = assignment.lease.fence();
        self.workers[number].suspects.insert(fence, assignment);
        let is_idle = self.workers[number].runs.is_empty();
        let wait = self.rng.between(0, if is_idle { 1_000 } else { 400_000 });
        self.after(wait, SimEvent::Work(number, WorkerEvent::Confirm(fence)));
    }

    fn confirm(&mut self, worker: usize, fence: u64) {
        let Some(suspect) = self.workers[worker].suspects.get(&fence) else {
            return;
        };
        let command = LeaseCommand::ConfirmStart {
            tenant: suspect.spec.tenant.clone(),
            job: suspect.spec.id,
            lease: suspect.lease,
        };
        let gateway = self.workers[worker].gateway;
        self.propose(gateway, command.into(), Origin::Confirm { worker, fence });
        self.after(REPORT_TIMEOUT, SimEvent::Work(worker, WorkerEvent::Confirm(fence)));
    }

    fn confirmed(&mut self, number: usize, fence: u64, accepted: bool) {
        match self.workers[number].suspects.remove(&fence) {
            Some(suspect) if accepted => self.start(number, &suspect),
            Some(suspect) => self.free_slots(number, suspect.spec.options.slots.into()),
            None => {}
        }
    }

    fn start(&mut self, number: usize, assignment: &Assignment) {
        let fence = assignment.lease.fence();
        let job = assignment.spec.id;
        // Some attempts end with a random outcome before their first step.
        let has_script = &*assignment.spec.kind == DURABLE && !mix(self.options.seed ^ fence).is_multiple_of(12);
        let worker = &mut self.workers[number];
        let name = worker.name.clone();
        worker.runs.insert(
            fence,
            Run {
                job,
                tenant: assignment.spec.tenant.clone(),
                keys: assignment
                    .spec
                    .options
                    .limits
                    .keys
                    .iter()
                    .map(|key| key.key.clone())
                    .collect(),
                slots: u64::from(assignment.spec.options.slots),
                started_at: self.now,
                outcome: None,
                reports: 0,
                handler: has_script.then(|| Handler::new(assignment)),
            },
        );
        let attempt = assignment.attempt;
        self.note(|at| {
            Record::Started(Started {
                at,
                worker: name,
                job: job.into(),
                fence,
                attempt,
            })
        });
        let incarnation = self.workers[number].incarnation;
        let mut rng = Rng::new(mix(self.options.seed ^ fence));
        let time = if rng.percent(3) {
            rng.between(200_000, 2_500_000)
        } else {
            rng.between(500, 30_000)
        };
        self.after(time, SimEvent::Work(number, WorkerEvent::Done(incarnation, fence)));
        // For some jobs every attempt sends notes, so that later attempts receive the checkpoints and steps of earlier
        // ones.
        if mix(job.0 as u64 ^ 0x5a1d).is_multiple_of(4) {
            self.after(time / 4, SimEvent::Work(number, WorkerEvent::SendNote(fence, time / 3)));
        }
    }

    fn send_note(&mut self, number: usize, fence: u64, every: Micros) {
        let worker = &self.workers[number];
        let Some(run) = worker.runs.get(&fence).filter(|run| run.outcome.is_none()) else {
            return;
        };
        let (attempt, gateway) = ((run.job, LeaseId::from_fence(fence)), worker.gateway);
        let (parts, said_at) = ((self.now - run.started_at) / 1_000, self.clock(gateway));
        let command = notes::next_note(&run.tenant, attempt, parts, said_at, &mut self.rng);
        self.propose(gateway, command, Origin::Internal);
        self.after(every, SimEvent::Work(number, WorkerEvent::SendNote(fence, every)));
    }

    /// Returns the handler of an attempt of a durable function that is still running.
    fn handler(&mut self, number: usize, fence: u64) -> Option<&mut Handler> {
        let run = self.workers[number].runs.get_mut(&fence);
        run.filter(|run| run.outcome.is_none())?.handler.as_mut()
    }

    /// Makes a durable function send its next request or end its attempt. Any other attempt ends.
    fn continue_handler(&mut self, worker: usize, fence: u64) {
        let now = self.time();
        let Some(handler) = self.handler(worker, fence) else {
            return self.done(worker, fence, None);
        };
        let request = handler.request;
        match handler.next_action(now) {
            Next::Finish(outcome) => self.done(worker, fence, outcome),
            Next::Send(command) => {
                let gateway = self.workers[worker].gateway;
                self.propose(gateway, *command, Origin::Step { worker, fence, request });
                let resend = WorkerEvent::ResendStep(fence, request);
                self.after(STEP_TIMEOUT, SimEvent::Work(worker, resend));
            }
        }
    }

    fn resend_step(&mut self, number: usize, fence: u64, request: u32) {
        if self
            .handler(number, fence)
            .is_some_and(|handler| handler.request == request)
        {
            self.continue_handler(number, fence);
        }
    }

    fn step_replied(&mut self, number: usize, fence: u64, request: u32, steps: Option<Vec<Step>>) {
        let Some(own) = self.handler(number, fence).filter(|own| own.request == request) else {
            return;
        };
        if own.receive(steps) {
            self.continue_handler(number, fence);
        } else {
            let outcome = handler::rejected(&mut self.rng);
            self.done(number, fence, Some(outcome));
        }
    }

    /// Finishes an attempt with the outcome `given`, or else with an outcome derived from the fencing token.
    fn done(&mut self, number: usize, fence: u64, given: Option<AttemptOutcome>) {
        let Some(run) = self.workers[number]
            .runs
            .get_mut(&fence)
            .filter(|run| run.outcome.is_none())
        else {
            return;
        };
        let mut rng = Rng::new(mix(self.options.seed ^ fence ^ 0xe4d));
        run.outcome = Some(given.unwrap_or_else(|| outcome(&mut rng, run)));
        let (job, slots) = (run.job, run.slots);
        let highest = self.resource.entry(job).or_insert(0);
        let accepted = fence >= *highest;
        *highest = (*highest).max(fence);
        self.note(|at| {
            Record::Wrote(Wrote {
                at,
                job: job.into(),
                fence,
                accepted,
            })
        });
        self.free_slots(number, slots);
        let mut wait = 0;
        if self.message_faults.late_report > 0 && rng.percent(30) {
            self.effect(FaultKind::LateReport);
            wait = rng.between(100_000, 4_000_000);
        }
        let event = WorkerEvent::Send(self.workers[number].incarnation, fence);
        if wait == 0 {
            self.work(number, event);
        } else {
            self.after(wait, SimEvent::Work(number, event));
        }
    }

    /// Adds a finished attempt's slots to the running total of free slots (credits) that the worker announces to the
    /// cluster.
    fn free_slots(&mut self, number: usize, slots: u64) {
        let worker = &mut self.workers[number];
        if worker.opened {
            worker.credit_total += slots;
        }
    }

    fn send_report(&mut self, number: usize, fence: u64) {
        // A worker keeps trying throughout an outage.
        let counts = self.outages == 0;
        let worker = &mut self.workers[number];
        let (session, gateway, credit_total) = (worker.session, worker.gateway, worker.credit_total);
        let name = worker.name.clone();
        let incarnation = worker.incarnation;
        let Some(run) = worker.runs.get_mut(&fence) else { return };
        run.reports += u32::from(counts);
        let (job, Some(outcome)) = (run.job, run.outcome.clone()) else {
            return;
        };
        if run.reports > REPORTS_MAX {
            worker.runs.remove(&fence);
            // The lease would otherwise last as long as the session.
            if session.is_some() {
                self.disconnect(number);
            }
            return;
        }
        let reported = how(&outcome);
        self.note(|at| {
            Record::Ended(Ended {
                at,
                worker: name,
                job: job.into(),
                fence,
                how: reported,
            })
        });
        let repeat = WorkerEvent::Send(incarnation, fence);
        self.after(REPORT_TIMEOUT, SimEvent::Work(number, repeat));
        let Some(session) = session else { return };
        let command = Command::Report {
            session,
            results: vec![AttemptReport {
                job,
                lease: LeaseId::from_fence(fence),
                outcome,
            }],
            credit_total,
        };
        let origin = Origin::Report {
            worker: number,
            job,
            fence,
        };
        if self.message_faults.double_report > 0 && self.rng.percent(40) {
            self.effect(FaultKind::DoubleReport);
            let late = self.rng.between(0, 50_000);
            self.after(late, SimEvent::Deliver(gateway, vec![(command.clone(), origin)]));
        }
        self.propose(gateway, command, origin);
    }

    fn report_acknowledged(&mut self, number: usize, job: JobId, fence: u64, accepted: bool) {
        let worker = &mut self.workers[number];
        if worker.runs.remove(&fence).is_none() {
            return;
        }
        let name = worker.name.clone();
        self.note(|at| {
            Record::Answered(Answered {
                at,
                worker: name,
                job: job.into(),
                fence,
                accepted,
            })
        });
    }

    fn stop(&mut self, number: usize, fence: u64, cancel: bool) {
        let mut rng = Rng::new(mix(self.options.seed ^ fence ^ 0x5709));
        let run = self.workers[number].runs.get(&fence);
        let Some(slots) = run.filter(|run| run.outcome.is_none()).map(|run| run.slots) else {
            return;
        };
        if rng.percent(30) {
            return;
        }
        if cancel {
            self.done(number, fence, Some(AttemptOutcome::Cancelled));
        } else {
            self.free_slots(number, slots);
            self.workers[number].runs.remove(&fence);
        }
    }

    /// Kills a worker. Returns `false` if it was not running.
    pub(crate) fn kill_worker(&mut self, number: usize) -> bool {
        let worker = &mut self.workers[number];
        worker.session = None;
        worker.opened = false;
        worker.runs.clear();
        worker.suspects.clear();
        worker.incarnation += 1;
        worker.first_connection = 0;
        std::mem::replace(&mut worker.up, false)
    }

    pub(crate) fn restart_worker(&mut self, number: usize) {
        let worker = &mut self.workers[number];
        if !std::mem::replace(&mut worker.up, true) {
            let incarnation = worker.incarnation;
            self.after(1_000, SimEvent::Work(number, WorkerEvent::Connect(incarnation)));
        }
    }

    pub(crate) fn freeze_worker(&mut self, number: usize, until: Micros) {
        let worker = &mut self.workers[number];
        worker.frozen_until = worker.frozen_until.max(until);
    }

    /// Returns the start time of the oldest attempt in progress, or `None` if all workers are idle.
    pub(crate) fn oldest_run(&self) -> Option<Micros> {
        let runs = self.workers.iter().flat_map(|worker| worker.runs.values());
        runs.map(|run| run.started_at).min()
    }
}

/// Returns whether the simulated worker with this index confirms to the cluster when it starts a job that is suspected
/// of crashing workers. The other workers model clients of release 0.3.
fn confirms_starts(number: usize) -> bool {
    number % 3 != 2
}

/// Returns whether the simulated worker with this index keeps its leases when it reconnects.
fn resumes(number: usize) -> bool {
    matches!(number, 1 | 3 | 4)
}

/// Returns the tenants, queues, kinds and labels of the simulated worker with this index. Most workers accept all jobs,
/// and some accept only one tenant or queue.
fn class(number: usize) -> WorkerClass {
    let name = |text: &str| Name::from(text);
    let mut kinds: Vec<KindVersions> = KINDS
        .iter()
        .map(|kind| KindVersions {
            kind: name(kind),
            min_version: 1,
            max_version: 1,
        })
        .collect();
    kinds.sort();
    let all = WorkerClass {
        tenants: vec![],
        queues: vec![],
        kinds,
        labels: vec![],
        slots: 1,
        sqs_only: false,
    };
    match number {
        3 => WorkerClass {
            tenants: vec![name(TENANTS[1])],
            ..all
        },
        4 => WorkerClass {
            queues: vec![name(QUEUES[0])],
            labels: vec![(name("disk"), name("fast"))],
            ..all
        },
        5 => WorkerClass {
            labels: vec![(name("disk"), name("fast"))],
            ..all
        },
        _ => all,
    }
}

fn outcome(rng: &mut Rng, run: &Run) -> AttemptOutcome {
    let failed = |retryable, retry_after| AttemptOutcome::Failed {
        error: JobError {
            class: "Oops".into(),
            message: "it broke".into(),
            details: "".into(),
        },
        retryable,
        retry_after,
    };
    match rng.below(100) {
        0..5 => AttemptOutcome::SucceededWith {
            result: Bytes::new(),
            children: PROFILE.children(&run.tenant, EPOCH_MS + run.started_at / 1_000, rng),
        },
        5..72 => AttemptOutcome::Succeeded {
            result: Bytes::from_static(b"fine"),
        },
        72..74 => AttemptOutcome::Crashed {
            error: JobError::default(),
        },
        74..88 => failed(true, 0),
        88..91 => failed(true, rng.between(1, 300)),
        91..93 => failed(false, 0),
        93..95 => AttemptOutcome::Preempted,
        95..97 => AttemptOutcome::Snoozed {
            delay: rng.below(200),
            why: JobError::default(),
        },
        97..99 => AttemptOutcome::Throttled {
            key: run.keys.first().cloned().unwrap_or_else(|| "none".into()),
            retry_after: rng.between(1, 300),
            shared: rng.percent(50),
            why: JobError::default(),
        },
        _ => AttemptOutcome::Cancelled,
    }
}

#[cfg(test)]
mod tests {
    use muster_core::Precaution;

    use super::*;
    use crate::sim::script::{Mode, Options, Script};

    #[test]
    fn idle_worker_confirms_suspect_without_delay() {
        let options = Options {
            seed: 1,
            calls: 0,
            mode: Mode::Safety,
            judged: false,
            recounts: false,
        };
        let script = Script {
            calls: vec![],
            faults: vec![],
        };
        let mut world = World::new(options, script, None, None);
        for fence in 1..=10 {
            let suspect = Assignment {
                session: SessionId(1),
                node: 0,
                lease: LeaseId::from_fence(fence),
                deadline: 0,
                attempt: 2,
                available_at: 0,
                sequence: 0,
                spec: PROFILE.plain("default", JobId(1)).into(),
                clock_offset: 0,
                checkpoint: Bytes::new(),
                steps: vec![],
                suspensions: 0,
                parents: vec![],
                precaution: Some(Precaution::Confirm),
                function: None,
                level: muster_core::LEVEL_MAX,
                holds_shared_limit: false,
            };
            let deadline = world.now + 50_000;
            world.receive(0, Box::new(suspect));
            assert!(world.workers[0].suspects.contains_key(&fence));
            // The cluster rejects the unknown lease, so the worker remains idle.
            while world.workers[0].suspects.contains_key(&fence) {
                assert!(world.step() && world.now < deadline, "suspect {fence} is still waiting");
            }
        }
    }
}
