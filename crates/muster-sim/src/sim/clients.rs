//! Scripted clients. Each makes one call at a time, and retries with the same ids if the outcome is unknown.

use std::collections::VecDeque;

use muster_core::{
    CancelCommand, Command, EventCommand, JobFilter, JobId, JobRow, JobSpec, LogIndex, Origin as JobOrigin, Refusal,
    Reply, RequestId,
};

use crate::history::{
    Answer, Complete, FaultKind, Invoke, JobSeen, Micros, Operation, OperationKind, Outcome, Record, counts, done,
    enqueued,
};
use crate::sim::bug::LogBug;
use crate::sim::profile::{PROFILE, QUEUES, TENANTS, set_up};
use crate::sim::retries::upload;
use crate::sim::script::{PlannedCall, Script};
use crate::sim::world::{Origin, SimEvent, World};
use crate::workload::{Action, Rng, mix};

const CALL_TIMEOUT: Micros = 250_000;
/// The maximum number of retries of a call whose outcome is unknown.
const RETRIES_MAX: u32 = 5;

/// The call that a simulated client is currently making or retrying.
#[derive(Clone)]
struct Current {
    operation: Operation,
    /// The command to propose, or `None` for a read.
    command: Option<Command>,
    retries: u32,
    in_flight: bool,
    /// Whether a duplicate of the request was sent. The duplicate may succeed even if the original is rejected.
    duplicated: bool,
}

pub(crate) struct Client {
    planned: VecDeque<PlannedCall>,
    /// Administrative actions that prepare or end the run. The client performs them before its planned calls.
    actions: VecDeque<Action>,
    calls: u32,
    current: Option<Current>,
}

impl Client {
    pub(crate) fn new(number: u32, script: &Script) -> Self {
        let planned = script.calls.iter().filter(|call| call.client == number);
        Self {
            planned: planned.copied().collect(),
            actions: VecDeque::new(),
            calls: 0,
            current: None,
        }
    }

    pub(crate) fn done(&self) -> bool {
        self.planned.is_empty() && self.actions.is_empty() && self.current.is_none()
    }
}

/// Returns whether the command replays a finished job. The test history records such a call without the new job's id.
fn is_replay(command: &Command) -> bool {
    matches!(command, Command::Redrive { spec, .. } if spec.origin == JobOrigin::Replay)
}

impl World<'_> {
    /// Starts the client's next call, or retries the current one.
    pub(crate) fn client_turn(&mut self, number: u32) {
        let client = &mut self.clients[number as usize];
        if client.current.as_ref().is_some_and(|current| current.in_flight) {
            return;
        }
        if client.current.is_none() {
            let Some(action) = self.next_action(number) else { return };
            let (operation, command) = self.call(action);
            let command = command.map(|command| self.with_request_id(number, operation.kind(), command));
            self.clients[number as usize].current = Some(Current {
                operation,
                command,
                retries: 0,
                in_flight: false,
                duplicated: false,
            });
        }
        self.make_call(number);
    }

    /// Wraps an administrative command with a request id, so that a late duplicate cannot undo another client's change.
    fn with_request_id(&self, client: u32, kind: OperationKind, command: Command) -> Command {
        let has_own_id = matches!(
            kind,
            OperationKind::RunWorkflow | OperationKind::OpenBatch | OperationKind::Publish
        );
        if has_own_id || !command.is_administrative() {
            return command;
        }
        let call = self.clients[client as usize].calls + 1;
        Command::Once {
            request: RequestId(u128::from(client) << 64 | u128::from(call)),
            fingerprint: command.fingerprint(),
            proposed_after: self.commit,
            command: Box::new(command),
        }
    }

    fn make_call(&mut self, number: u32) {
        let client = &mut self.clients[number as usize];
        let Some(current) = &mut client.current else { return };
        current.in_flight = true;
        client.calls += 1;
        self.stats.calls += 1;
        let call = client.calls;
        let (operation, command) = (current.operation.clone(), current.command.clone());
        self.note(|at| {
            Record::Invoke(Invoke {
                at,
                process: number,
                call,
                operation,
            })
        });
        self.after(CALL_TIMEOUT, SimEvent::Deadline(number, call));
        let via = self.rng.below(self.nodes.len() as u64) as usize;
        if self.message_faults.duplicate > 0
            && self.rng.percent(30)
            && let Some(command) = command.clone()
        {
            self.effect(FaultKind::Duplicate);
            if let Some(current) = &mut self.clients[number as usize].current {
                current.duplicated = true;
            }
            let late = self.rng.between(500, 400_000);
            self.after(late, SimEvent::Deliver(via, vec![(command, Origin::Internal)]));
        }
        let Some(trip) = self.message_latency() else { return };
        let what = match command {
            Some(command) => {
                let origin = Origin::Call {
                    client: number,
                    number: call,
                };
                SimEvent::Deliver(via, vec![(command, origin)])
            }
            None => SimEvent::Read(via, number, call),
        };
        self.after(trip, what);
    }

    /// Handles the response to a call, or its timeout.
    pub(crate) fn replied(&mut self, number: u32, call: u32, outcome: Outcome, index: Option<LogIndex>) {
        let client = &mut self.clients[number as usize];
        let Some(current) = client
            .current
            .as_mut()
            .filter(|current| current.in_flight && call == client.calls)
        else {
            return;
        };
        current.in_flight = false;
        let outcome = match outcome {
            Outcome::Fail(why) if current.duplicated => Outcome::Info(why),
            Outcome::Ok(Answer::EnqueuedMany(items)) if current.duplicated && items.contains(&None) => {
                Outcome::Info("refused in part".into())
            }
            outcome => outcome,
        };
        let unknown = matches!(outcome, Outcome::Info(_));
        current.retries += 1;
        let again = unknown && current.retries <= RETRIES_MAX;
        if !again {
            client.current = None;
        }
        self.note(|at| {
            Record::Complete(Complete {
                at,
                process: number,
                call,
                outcome,
                index,
            })
        });
        if again {
            let pause = self.rng.between(1_000, 100_000);
            self.after(pause, SimEvent::Client(number));
        } else {
            self.after(1, SimEvent::Client(number));
        }
    }

    /// Makes the first client create the tenants and limit rules.
    pub(crate) fn set_up(&mut self) {
        self.administer(set_up(&mut Rng::new(self.options.seed ^ 0x5e7)));
    }

    /// Resumes every tenant, queue and kind and deletes every rollout, so that all remaining jobs can finish.
    pub(crate) fn resume_all(&mut self) {
        let resumes = TENANTS.iter().flat_map(|tenant| PROFILE.resume(tenant));
        self.administer(resumes.chain(PROFILE.delete_rollouts()).collect());
    }

    /// Releases the ordering keys that dead jobs hold, so that the jobs behind them can finish.
    pub(crate) fn release_orders(&mut self, leader: usize) {
        self.end_schedules(leader);
        let core = &self.nodes[leader].core;
        let mut releases = Vec::new();
        for tenant in TENANTS {
            let Some(id) = core.tenant_id(tenant) else { continue };
            for queue in QUEUES {
                let held = core.held_orders(id, queue, "", PROFILE.ordering_keys.len());
                releases.extend(held.resolve().into_iter().flatten().map(|order| Action::ReleaseOrder {
                    tenant: tenant.into(),
                    queue: queue.into(),
                    key: order.key,
                }));
            }
        }
        if self.clients[0].done() {
            self.administer(releases);
        }
    }

    fn administer(&mut self, actions: Vec<Action>) {
        self.clients[0].actions.extend(actions);
        self.after(1, SimEvent::Client(0));
    }

    /// Returns a client's next action if it is due, and otherwise schedules the client's next turn.
    fn next_action(&mut self, number: u32) -> Option<Action> {
        let client = &mut self.clients[number as usize];
        if let Some(action) = client.actions.pop_front() {
            return Some(action);
        }
        let call = *client.planned.front()?;
        if call.at > self.now {
            self.at(call.at, SimEvent::Client(number));
            return None;
        }
        client.planned.pop_front();
        let now = self.time();
        Some(
            self.workload
                .next(now, &mut Rng::new(mix(self.options.seed ^ call.seed))),
        )
    }

    /// Searches the finished jobs for a duplicate of the command's job or event, or for the job that it cancels, as the
    /// API does before a proposal. Returns the command to propose, or `None` if the search already answered the call.
    pub(crate) fn search_history(
        &mut self,
        leader: usize,
        mut command: Command,
        origin: Origin,
    ) -> Option<(Command, Origin)> {
        if let Command::Event(event) = &mut command
            && let EventCommand::Publish(event) = &mut **event
            && self.was_published(leader, &mut event.call)
        {
            self.answer_read(leader, origin, Outcome::Ok(Answer::Done));
            return None;
        }
        let upto = self.nodes[leader].applied();
        let specs: Vec<&mut JobSpec> = match &mut command {
            Command::Enqueue(spec) | Command::Redrive { spec, .. } => vec![&mut **spec],
            Command::EnqueueMany { jobs, .. } => jobs.iter_mut().collect(),
            Command::Cancel { .. } | Command::Cancelling(_) => {
                let ended = cancelled(&command).and_then(|job| self.in_history(leader, job));
                let Some(state) = ended.map(|row| row.state) else {
                    return Some((command, origin));
                };
                self.answer_read(leader, origin, Outcome::Ok(Answer::Cancelled(state)));
                return None;
            }
            _ => Vec::new(),
        };
        let many = specs.len() > 1;
        let mut found = None;
        for spec in specs {
            spec.history_searched = upto;
            self.settle_children(leader, spec);
            upload(spec, self.clock(leader).max(self.nodes[leader].core.meta().now));
            let key = spec.idempotency_key.clone().map(|key| (spec.tenant.clone(), key));
            let by_key = key.and_then(|key| self.ended_keys.get(&key).copied());
            let first = [Some(spec.id), by_key.filter(|_| spec.origin == JobOrigin::Api)]
                .into_iter()
                .flatten()
                .find_map(|id| self.in_history(leader, id));
            let same = |row: &JobRow| row.fingerprint == spec.fingerprint();
            let merged = self
                .merged
                .get(&spec.id)
                .map(|row| (row.merged_into.unwrap_or(spec.id), row.state, same(row)));
            found = found
                .or(first.map(|row| (row.spec.id, row.state, same(row))))
                .or(merged);
        }
        let Some((job, state, same)) = found else {
            return Some((command, origin));
        };
        let outcome = if same && is_replay(&command) {
            Outcome::Ok(Answer::Done)
        } else if same && !many {
            Outcome::Ok(Answer::Enqueued(crate::history::Enqueued {
                job: job.into(),
                existed: true,
                state: Some(state),
            }))
        } else {
            Outcome::Fail("another job was accepted before".into())
        };
        self.answer_read(leader, origin, outcome);
        None
    }

    /// Returns a finished job, if the leader has applied the entry that finished it.
    pub(super) fn in_history(&self, leader: usize, id: JobId) -> Option<&JobRow> {
        let applied = self.nodes[leader].applied();
        let row = self.ended.get(&id).filter(|row| row.changed_index <= applied);
        row.map(|row| &**row)
    }

    /// Sends a client a response that was computed from the leader's state, provided that the leader has a quorum and
    /// has applied all committed entries.
    fn answer_read(&mut self, leader: usize, origin: Origin, outcome: Outcome) {
        let applied = self.nodes[leader].applied();
        if self.leader_with_quorum() == Some(leader) && applied >= self.ready_from && applied >= self.commit {
            self.reply_call(origin, outcome, Some(applied));
        }
    }

    fn reply_call(&mut self, origin: Origin, outcome: Outcome, index: Option<LogIndex>) {
        let Origin::Call { client, number } = origin else {
            return;
        };
        if let Some(trip) = self.message_latency() {
            self.after(trip, SimEvent::Reply(client, number, outcome, index));
        }
    }

    /// Sends the leader's reply to a proposed command to the client.
    pub(crate) fn answer_call(
        &mut self,
        leader: usize,
        index: LogIndex,
        (client, number): (u32, u32),
        reply: Reply,
        command: &Command,
    ) {
        let outcome = match reply {
            // A workflow whose steps are rejected gets the same reply as `EnqueueMany`.
            Reply::EnqueuedMany(_) if !matches!(command, Command::EnqueueMany { .. }) => {
                Outcome::Fail("a step was rejected".to_owned())
            }
            Reply::Enqueued(_) if is_replay(command) => Outcome::Ok(Answer::Done),
            Reply::Enqueued(one) => Outcome::Ok(Answer::Enqueued(enqueued(&one))),
            Reply::EnqueuedMany(items) => {
                let items = items.iter().map(|item| item.as_ref().ok().map(enqueued)).collect();
                Outcome::Ok(Answer::EnqueuedMany(items))
            }
            Reply::Cancelled(state) => Outcome::Ok(Answer::Cancelled(state)),
            Reply::CancelledEach(states) => match states.first() {
                Some(Some(state)) => Outcome::Ok(Answer::Cancelled(*state)),
                _ => Outcome::Fail("no such job".to_owned()),
            },
            Reply::Refused(Refusal::SearchHistoryAgain { .. }) => {
                let origin = Origin::Call { client, number };
                self.after(1, SimEvent::Deliver(leader, vec![(command.clone(), origin)]));
                return;
            }
            Reply::Refused(why) => Outcome::Fail(why.to_string()),
            _ => Outcome::Ok(Answer::Done),
        };
        self.reply_call(Origin::Call { client, number }, outcome, Some(index));
    }

    /// Forwards a read to the leader and serves it there.
    pub(crate) fn serve_read(&mut self, via: usize, client: u32, number: u32) {
        if self.bug == Some(LogBug::ReadAtFollower) {
            self.serve_read_locally(via, client, number);
            return;
        }
        let Some(leader) = self.leader.filter(|leader| self.linked(via, *leader)) else {
            return;
        };
        let current = self.clients[client as usize].current.clone();
        if let Some(current) = current.filter(|current| current.in_flight) {
            let answer = self.read(leader, &current.operation);
            self.answer_read(leader, Origin::Call { client, number }, Outcome::Ok(answer));
        }
    }

    /// Serves a read from the node's own state, which is the bug `ReadAtFollower`.
    fn serve_read_locally(&mut self, node: usize, client: u32, number: u32) {
        let current = self.clients[client as usize].current.clone();
        if let Some(current) = current.filter(|current| current.in_flight && self.nodes[node].is_running()) {
            let answer = self.read(node, &current.operation);
            let applied = self.nodes[node].applied();
            self.reply_call(Origin::Call { client, number }, Outcome::Ok(answer), Some(applied));
        }
    }

    fn read(&self, leader: usize, operation: &Operation) -> Answer {
        let core = &self.nodes[leader].core;
        let seen = |row: &JobRow| JobSeen {
            job: row.spec.id.into(),
            state: row.state,
            attempts: row.attempts,
            version: row.changed_index,
            done: Some(done(row)),
        };
        match operation {
            Operation::Get { job, .. } => {
                let id = JobId(job.0);
                let ended = || self.ended.get(&id).filter(|row| self.is_retained(core, row)).cloned();
                let row = core.resident_job(id).or_else(ended);
                Answer::Job(row.map(|row| seen(&row)))
            }
            Operation::List { tenant, .. } => {
                let id = core.tenant_id(tenant);
                let jobs = id.map(|id| core.resident_jobs(id, &JobFilter::default(), None, 20, 100).0);
                Answer::Jobs(jobs.unwrap_or_default().iter().map(|row| seen(row)).collect())
            }
            Operation::Stats { tenant, queue } => {
                let queues = core.tenant_id(tenant).map_or_default(|id| core.queues(id));
                let view = queues.iter().find(|view| queue.as_ref() == Some(&view.name));
                Answer::Stats(view.map_or_default(|view| counts(&view.live)))
            }
            _ => Answer::Done,
        }
    }
}

/// Returns the job that a command cancels.
fn cancelled(command: &Command) -> Option<JobId> {
    match command {
        Command::Cancel { job, .. } => Some(*job),
        Command::Cancelling(cancel) => match &**cancel {
            CancelCommand::Jobs { jobs, .. } => jobs.first().copied(),
            CancelCommand::SetGrace { .. } => None,
        },
        _ => None,
    }
}
