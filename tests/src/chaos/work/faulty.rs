//! A worker that records the responses to its reports, and on request crashes, hangs, or reports twice or late.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use muster_proto::v1;
use muster_sim::history::{How, Id, WorkerLog};
use rand::RngExt;
use rand::rngs::StdRng;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinHandle;
use tokio::time::Instant;

use super::handler::Attempt;
use super::session::{Session, attempt, report};
use super::{EFFECT_TIMEOUT, TTL};
use crate::chaos::world::World;

/// The number of slots of a worker that misbehaves on request.
const CONCURRENCY: u32 = 24;
/// How long a report is held back if no node announces the loss of its lease, as happens after the session has changed.
/// Every election extends the attempt's timeout, so a shorter fixed delay often ends while the lease is still valid.
const DELAY_MAX: Duration = Duration::from_secs(10);

/// An instruction that makes a test worker misbehave or stop.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Instruction {
    /// Drop the connection as soon as jobs are running, and discard all state.
    Die,
    /// Send nothing for the given time, while the connection stays open and the handlers keep running. Then continue.
    Hang(Duration),
    /// Report the outcomes of the next attempts twice.
    Repeat,
    /// Hold back the outcomes of the next attempts until their leases are lost, then report them.
    Delay,
    /// Stop the worker.
    Stop,
}

/// A handle to a test worker that can be instructed to crash, hang, or report outcomes twice or late.
pub(crate) struct FaultyWorker {
    instructions: mpsc::Sender<(Instruction, oneshot::Sender<bool>)>,
}

impl FaultyWorker {
    pub(super) fn start(world: Arc<World>, number: u64) -> Self {
        let (instructions, incoming) = mpsc::channel(4);
        let worker = WorkerTask::new(world, number, incoming);
        tokio::spawn(worker.run());
        Self { instructions }
    }

    /// Sends an instruction and waits for its effect. Returns `false` if no effect was observed in time.
    pub(crate) async fn instruct(&self, order: Instruction) -> bool {
        let (seen, effect) = oneshot::channel();
        if self.instructions.send((order, seen)).await.is_err() {
            return false;
        }
        let effect = tokio::time::timeout(EFFECT_TIMEOUT + Duration::from_secs(10), effect).await;
        matches!(effect, Ok(Ok(true)))
    }
}

/// An instruction to misbehave that a test worker is carrying out, and the channel on which it reports whether that had
/// an effect.
struct ActiveInstruction {
    order: Instruction,
    seen: oneshot::Sender<bool>,
    until: Instant,
}

/// The reported outcome of an attempt, which the node has not acknowledged yet.
struct PendingReport {
    job: Id,
    how: How,
    /// The number of times that this report was sent without being acknowledged yet.
    copies: u32,
}

/// A running attempt.
struct Running {
    job: Id,
    task: JoinHandle<()>,
    slots: u32,
}

struct WorkerTask {
    world: Arc<World>,
    log: WorkerLog,
    name: String,
    rng: StdRng,
    instructions: mpsc::Receiver<(Instruction, oneshot::Sender<bool>)>,
    active: Option<ActiveInstruction>,
    running: HashMap<u64, Running>,
    ends: mpsc::UnboundedSender<(Attempt, How)>,
    ended: mpsc::UnboundedReceiver<(Attempt, How)>,
    pending_reports: HashMap<u64, PendingReport>,
    /// The outcomes of attempts that are deliberately reported late, with the time at which each is sent.
    late: Vec<(Instant, Attempt, How)>,
    leases_lost: u64,
    credits: u32,
    /// Set if the worker regularly drops its connection and resumes its leases.
    resume: Option<v1::WorkerResume>,
}

/// The reason why a session ended.
enum SessionEnd {
    Broken,
    Stopped,
}

impl WorkerTask {
    fn new(world: Arc<World>, number: u64, instructions: mpsc::Receiver<(Instruction, oneshot::Sender<bool>)>) -> Self {
        let (ends, ended) = mpsc::unbounded_channel();
        let name = format!("liar-{number}");
        Self {
            log: world.recorder.worker(name.as_str()),
            rng: world.rng("liar", number),
            name,
            world,
            instructions,
            active: None,
            running: HashMap::new(),
            ends,
            ended,
            pending_reports: HashMap::new(),
            late: Vec::new(),
            leases_lost: 0,
            credits: 0,
            resume: (number % 2 == 1).then(v1::WorkerResume::default),
        }
    }

    async fn run(mut self) {
        loop {
            let addresses = self.world.addresses.all();
            let at = self.rng.random_range(0..addresses.len());
            let address = addresses[at].clone();
            self.list_leases();
            if let Ok(session) = Session::open(&address, &self.name, self.resume.as_mut()).await
                && matches!(self.serve(session).await, SessionEnd::Stopped)
            {
                break;
            }
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
        for running in self.running.into_values() {
            running.task.abort();
        }
    }

    /// Prepares the next request to resume.
    fn list_leases(&mut self) {
        let Some(resume) = &mut self.resume else { return };
        let running = self.running.iter().map(|(fence, running)| (running.job, *fence));
        let reported = self.pending_reports.iter().map(|(fence, report)| (report.job, *fence));
        let late = self.late.iter().map(|(_, attempt, _)| (attempt.job, attempt.fence));
        let leases = running.chain(reported).chain(late);
        resume.leases = leases
            .map(|(job, fence)| v1::HeldLease {
                job_id: job.to_string(),
                fence,
            })
            .collect();
        resume.sequence += 1;
    }

    /// Serves a session until its stream breaks or the worker is stopped. First resends the reports that were not
    /// acknowledged in the previous session.
    async fn serve(&mut self, mut session: Session) -> SessionEnd {
        let taken: u32 = self.running.values().map(|running| running.slots).sum();
        self.credits = CONCURRENCY.saturating_sub(taken);
        let mut reports = Vec::new();
        for (fence, one) in &mut self.pending_reports {
            self.log.ended(one.job, *fence, one.how);
            one.copies = 1;
            reports.push(report(one.job, *fence, one.how));
        }
        if !self.send(&session, reports) {
            return SessionEnd::Broken;
        }
        let mut beat = tokio::time::interval(TTL / 4);
        loop {
            tokio::select! {
                biased;
                // Poll this branch first, so that after a hang the reports are sent before the worker learns that their
                // leases are lost.
                Some((attempt, how)) = self.ended.recv() => {
                    if !self.on_end(&session, attempt, how) {
                        return SessionEnd::Broken;
                    }
                }
                frame = session.next() => match frame {
                    Some(frame) => {
                        self.on_frame(frame);
                        if self.is_instructed(Instruction::Die) && !self.running.is_empty() {
                            self.die();
                            return SessionEnd::Broken;
                        }
                    }
                    None => return SessionEnd::Broken,
                },
                _ = beat.tick() => {
                    let due = self.take_late();
                    if !self.send(&session, due) {
                        return SessionEnd::Broken;
                    }
                    self.expire();
                    if self.resume.is_some() && self.active.is_none() && self.rng.random_ratio(1, 6) {
                        return SessionEnd::Broken;
                    }
                }
                order = self.instructions.recv() => match order {
                    None => return SessionEnd::Stopped,
                    Some((Instruction::Stop, seen)) => {
                        let _ = seen.send(true);
                        return SessionEnd::Stopped;
                    }
                    Some((order, seen)) => {
                        self.begin(order, seen);
                        if order == Instruction::Die && !self.running.is_empty() {
                            self.die();
                            return SessionEnd::Broken;
                        }
                        if let Instruction::Hang(time) = order {
                            // The worker neither reads nor sends, but its handlers keep running.
                            tokio::time::sleep(time).await;
                        }
                    }
                },
            }
        }
    }

    fn begin(&mut self, order: Instruction, seen: oneshot::Sender<bool>) {
        self.leases_lost = 0;
        self.active = Some(ActiveInstruction {
            order,
            seen,
            until: Instant::now() + EFFECT_TIMEOUT,
        });
    }

    /// Ends the current instruction to misbehave, and notifies the fault injector whether it took effect.
    fn complete_instruction(&mut self, effect: bool) {
        if let Some(active) = self.active.take() {
            let _ = active.seen.send(effect);
        }
    }

    fn expire(&mut self) {
        let Some(active) = &self.active else { return };
        let hung = matches!(active.order, Instruction::Hang(_)) && self.leases_lost > 0;
        if hung || active.until <= Instant::now() {
            self.complete_instruction(hung);
        }
    }

    fn is_instructed(&self, order: Instruction) -> bool {
        self.active.as_ref().is_some_and(|active| active.order == order)
    }

    /// Simulates a crash: aborts the running attempts and discards all pending reports.
    fn die(&mut self) {
        self.complete_instruction(true);
        for (_, running) in self.running.drain() {
            running.task.abort();
        }
        while self.ended.try_recv().is_ok() {}
        self.pending_reports.clear();
        self.late.clear();
        if let Some(resume) = &mut self.resume {
            resume.token.clear();
        }
    }

    fn send(&mut self, session: &Session, reports: Vec<v1::AttemptReport>) -> bool {
        session.send(v1::WorkerFrame {
            reports,
            credits: std::mem::take(&mut self.credits),
            ..v1::WorkerFrame::default()
        })
    }

    fn on_frame(&mut self, frame: v1::NodeFrame) {
        for ack in frame.acks {
            self.on_ack(&ack);
        }
        for stop in frame.stops {
            for (due, ..) in self.late.iter_mut().filter(|(_, held, _)| held.fence == stop.fence) {
                *due = Instant::now();
            }
            let Some(running) = self.running.get(&stop.fence) else {
                continue;
            };
            running.task.abort();
            let slots = running.slots;
            match stop.job_id.parse() {
                // Report the cancellation. If the attempt has already finished, its earlier outcome is reported
                // instead.
                Ok(job) if stop.reason() == v1::stop_attempt::Reason::Cancel => {
                    let attempt = Attempt {
                        job,
                        fence: stop.fence,
                        number: 0,
                        kind: String::new(),
                        argument: 0,
                    };
                    let _ = self.ends.send((attempt, How::Cancelled));
                }
                _ => {
                    self.running.remove(&stop.fence);
                    self.leases_lost += 1;
                    self.credits += slots;
                }
            }
        }
        for leased in frame.jobs {
            let Some(attempt) = attempt(&leased) else { continue };
            let (world, log, ends) = (Arc::clone(&self.world), self.log.clone(), self.ends.clone());
            let Attempt { job, fence, .. } = attempt;
            let task = tokio::spawn(async move {
                let how = attempt.run(&world, &log, std::future::pending()).await;
                let _ = ends.send((attempt, how));
            });
            let slots = leased.slots;
            self.running.insert(fence, Running { job, task, slots });
        }
    }

    fn on_ack(&mut self, ack: &v1::ReportAck) {
        let Some(known) = self.pending_reports.get_mut(&ack.fence) else {
            return;
        };
        let accepted = ack.result() == v1::report_ack::Result::Accepted;
        self.log.answered(known.job, ack.fence, accepted);
        known.copies = known.copies.saturating_sub(1);
        let twice = known.copies > 0;
        if !twice {
            self.pending_reports.remove(&ack.fence);
        }
        self.leases_lost += u64::from(!accepted);
        if (twice && self.is_instructed(Instruction::Repeat)) || (!accepted && self.is_instructed(Instruction::Delay)) {
            self.complete_instruction(true);
        }
    }

    /// Reports a finished attempt once, twice or late, depending on the current instruction. Returns `false` if the
    /// stream is broken.
    fn on_end(&mut self, session: &Session, attempt: Attempt, how: How) -> bool {
        let Some(Running { slots, .. }) = self.running.remove(&attempt.fence) else {
            return true;
        };
        self.credits += slots;
        if self.is_instructed(Instruction::Delay) && self.late.len() < 3 {
            self.late.push((Instant::now() + DELAY_MAX, attempt, how));
            return true;
        }
        let copies = if self.is_instructed(Instruction::Repeat) { 2 } else { 1 };
        let mut reports = Vec::new();
        for _ in 0..copies {
            reports.push(self.note(&attempt, how, copies));
        }
        reports.into_iter().all(|one| self.send(session, vec![one]))
    }

    /// Records an attempt's outcome in the run's history and as awaiting acknowledgement, and returns the report to
    /// send.
    fn note(&mut self, attempt: &Attempt, how: How, copies: u32) -> v1::AttemptReport {
        let Attempt { job, fence, .. } = *attempt;
        self.log.ended(job, fence, how);
        self.pending_reports.insert(fence, PendingReport { job, how, copies });
        report(job, fence, how)
    }

    fn take_late(&mut self) -> Vec<v1::AttemptReport> {
        let now = Instant::now();
        let late = std::mem::take(&mut self.late);
        let (due, rest): (Vec<_>, Vec<_>) = late.into_iter().partition(|(at, ..)| *at <= now);
        self.late = rest;
        due.into_iter()
            .map(|(_, attempt, how)| self.note(&attempt, how, 1))
            .collect()
    }
}
