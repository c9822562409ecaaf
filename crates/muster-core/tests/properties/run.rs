//! Runs a test script against the state machine, a replica and the reference model, and compares them after every log
//! entry.

use std::collections::{BTreeMap, BTreeSet};

use muster_core::{
    Applied, Changes, Command, CommandBatch, Core, Enqueued, Event, JobId, JobState, LogIndex, Reply, Row, RowKey,
    Timestamp,
};

use crate::audit::{Chain, audited};
use crate::checked::CheckedCore;
use crate::effort::Effort;
use crate::model::{Check, MemoryFloors, Model, same_past};
use crate::resolve::{Resolver, setup_commands};
use crate::script::{Move, ScriptEntry};

/// An in-memory stand-in for the on-disk store: the rows of state that the checkpoints so far have written.
#[derive(Default)]
pub struct Rows(BTreeMap<RowKey, Row>);

impl Rows {
    pub fn write(&mut self, changes: Changes) {
        for key in changes.deleted() {
            self.0.remove(&key);
        }
        for row in changes.put {
            self.0.insert(row.key(), row);
        }
    }

    pub fn restore(&self) -> Result<Core, String> {
        Core::restore(self.0.values().cloned()).map_err(|fault| fault.to_string())
    }
}

/// Returns all rows of a core, ordered by key.
fn rows_of(core: &Core) -> BTreeMap<RowKey, Row> {
    core.rows().into_iter().map(|row| (row.key(), row)).collect()
}

/// The state of one test run.
pub struct Run {
    core: CheckedCore,
    replica: Core,
    /// A further replica, restored from checkpointed rows in the middle of the run. `None` before that point.
    restored: Option<Core>,
    rows: Rows,
    /// Changed rows that were taken from the state machine between checkpoints. The next checkpoint writes them first.
    ahead: Vec<Row>,
    model: Model,
    resolver: Resolver,
    clock: Timestamp,
    times: BTreeMap<LogIndex, Timestamp>,
    /// The last state that an event announced for each job.
    announced: BTreeMap<JobId, JobState>,
    effort: Effort,
    chain: Chain,
}

impl Run {
    /// Creates a test run and applies its setup commands, which set the cluster's feature level to `level`.
    pub fn new(level: u32) -> Result<Self, String> {
        let core = CheckedCore::new();
        let mut model = Model::new();
        model.found(&core)?;
        let mut run = Self {
            core,
            replica: Core::new(),
            restored: None,
            rows: Rows::default(),
            ahead: Vec::new(),
            model,
            resolver: Resolver::default(),
            clock: 1_700_000_000_000,
            times: BTreeMap::new(),
            announced: BTreeMap::new(),
            effort: Effort::default(),
            chain: Chain::default(),
        };
        run.entry(setup_commands(level))?;
        Ok(run)
    }

    /// Runs a test script. After step `cut`, a further replica is restored from the checkpointed rows and applies the
    /// rest of the log.
    pub fn follow(mut self, script: &[ScriptEntry], cut: usize) -> Result<Effort, String> {
        for (at, step) in script.iter().enumerate() {
            self.step(step)
                .map_err(|fault| format!("at step {at}, index {}: {fault}", self.model.index))?;
            if at % 3 == 1 {
                while let Some(rows) = self.core.take_some(1) {
                    self.ahead.extend(rows);
                }
            }
            // Take checkpoints only occasionally, so that each one writes the changes of several entries.
            if at % 3 == 0 || at == cut {
                self.checkpoint()?;
            }
            if at == cut {
                self.restored = Some(self.rows.restore()?);
            }
        }
        self.checkpoint()?;
        Ok(self.effort)
    }

    fn checkpoint(&mut self) -> Check {
        let (promised, changes) = (self.core.changes_len(), self.core.take_changes());
        if promised != changes.put.len() + changes.deleted().count() || self.core.changes_len() != 0 {
            return Err(format!("changes_len said {promised}, there were {changes:?}"));
        }
        self.rows.write(Changes {
            put: std::mem::take(&mut self.ahead),
            ..Changes::default()
        });
        self.rows.write(changes);
        let all = rows_of(&self.core);
        if all != self.rows.0 {
            let differs = |a: &BTreeMap<RowKey, Row>, b: &BTreeMap<RowKey, Row>| {
                a.iter()
                    .find(|(key, row)| b.get(key) != Some(row))
                    .map(|(_, row)| format!("{row:?}"))
            };
            return Err(format!(
                "the rows taken are not the state: state {:?}, taken {:?}",
                differs(&all, &self.rows.0),
                differs(&self.rows.0, &all)
            ));
        }
        Ok(())
    }

    fn step(&mut self, step: &ScriptEntry) -> Check {
        match step.time {
            Move::Forward(by) => self.clock = self.clock.max(self.model.now) + by,
            Move::Back(by) => self.clock = self.model.now.saturating_sub(by),
            Move::ToDue => self.clock = self.core.next_due().unwrap_or(self.clock).max(self.clock),
        }
        let floor = self.core.meta().ended_floor;
        let now = self.clock.max(self.model.now);
        let resolver = &mut self.resolver;
        let commands: Vec<_> = step
            .acts
            .iter()
            .filter_map(|act| resolver.resolve(act, &self.model, now, floor))
            .collect();
        if commands.is_empty() && self.model.index.is_multiple_of(2) {
            return self.skip();
        }
        self.entry(commands)
    }

    fn skip(&mut self) -> Check {
        self.model.index += 1;
        for core in [Some(&mut *self.core), Some(&mut self.replica), self.restored.as_mut()]
            .into_iter()
            .flatten()
        {
            core.skip(self.model.index);
        }
        self.times.insert(self.model.index, self.model.now);
        self.check_replicas(None)
    }

    fn entry(&mut self, commands: Vec<Command>) -> Check {
        let model = &mut self.model;
        model.index += 1;
        model.now = model.now.max(self.clock);
        model.ticked = false;
        self.times.insert(model.index, model.now);
        // Finished jobs and closed sessions are evicted from memory at the end of an entry, so read the log indexes
        // that bound the evicted ones before applying it.
        let known = MemoryFloors {
            ended_floor: self.core.meta().ended_floor,
            closed_floor: self.core.meta().closed_floor,
        };
        let batch = CommandBatch {
            stamped_at: self.clock,
            commands: commands.iter().cloned().map(audited).collect(),
            memory: None,
        };
        let applied = self.core.apply(model.index, batch.clone());
        if applied.replies.len() != commands.len() {
            return Err(format!(
                "{} commands, {} replies",
                commands.len(),
                applied.replies.len()
            ));
        }
        let mut fresh = 0;
        for (command, reply) in commands.iter().zip(&applied.replies) {
            let repeat = matches!(command, Command::Once { request, .. }
                if self.model.requests.iter().any(|(known, ..)| known == request));
            let inner = match command {
                Command::Once { command, .. } => command,
                command => command,
            };
            fresh += usize::from(matches!(command, Command::Once { .. }) && !repeat);
            self.model
                .command(command, reply, known)
                .map_err(|fault| format!("{command:?}: {fault}"))?;
            if !repeat {
                self.record_reply(reply);
                self.effort.command(inner, reply);
            }
        }
        for (job, lease, how) in std::mem::take(&mut self.model.revoked) {
            let is_expected = |event: &Event| matches!(event, Event::LeaseRevoked { lease: own, .. } if *own == lease);
            if !applied.events.iter().any(is_expected) {
                return Err(format!("no event tells that job {job} lost {lease}"));
            }
            self.effort.count(format!("{how:?} revoked"));
        }
        for spec in self.model.follow() {
            let made = Enqueued {
                job: spec.id,
                state: self.model.job(spec.id).expect("just made").state(),
                existed: false,
                sequence: 0,
            };
            let is_expected = |event: &Event| matches!(event, Event::JobMade { spec, state } if (spec.id, *state) == (made.job, made.state));
            if !applied.events.iter().any(is_expected) {
                return Err(format!("no event tells of {made:?}"));
            }
            self.accepted(made);
        }
        self.chain.follow(&commands, fresh, &applied, &self.core)?;
        self.model.settle(&self.core)?;
        self.events(&applied)?;
        let rows = self.core.rows();
        self.model.take_gathers(&self.core);
        self.model.take_reservations(&rows);
        self.model.work_is_conserved(self.core.next_due())?;
        self.model.wide_jobs_do_not_starve()?;
        self.model.record_blocked_jobs();
        self.timers(commands.last())?;
        self.model.compare(&self.core)?;
        self.model
            .compare_memory(&rows, self.core.meta().ended_floor, |index| self.times[&index])?;
        self.core.check_invariants()?;
        self.check_replicas(Some((&batch, &applied)))
    }

    /// Applies the same entry to the other replicas, and checks that they agree with the core.
    fn check_replicas(&mut self, entry: Option<(&CommandBatch, &Applied)>) -> Check {
        let index = self.model.index;
        let others = [(2, Some(&mut self.replica)), (3, self.restored.as_mut())];
        for (replica, core) in others
            .into_iter()
            .filter_map(|(replica, core)| core.map(|core| (replica, core)))
        {
            let same = entry.is_none_or(|(batch, applied)| {
                let again = core.apply(index, batch.clone());
                again.replies == applied.replies && again.events == applied.events
            });
            if !same || core.next_due() != self.core.next_due() {
                return Err(format!(
                    "replica {replica} (3 is restored from rows) answered otherwise at index {index}"
                ));
            }
            if core.meta() != self.core.meta() || rows_of(core) != rows_of(&self.core) {
                let (own, other) = (rows_of(&self.core), rows_of(core));
                let differs = |a: &BTreeMap<RowKey, Row>, b: &BTreeMap<RowKey, Row>| {
                    a.iter()
                        .find(|(key, row)| b.get(key) != Some(row))
                        .map(|(_, row)| format!("{row:?}"))
                };
                return Err(format!(
                    "replica {replica} (3 is restored from rows) differs at index {index}: {:?}, but {:?}",
                    differs(&own, &other),
                    differs(&other, &own)
                ));
            }
            core.check_invariants()?;
            self.effort.count(format!("applied by replica {replica}"));
        }
        Ok(())
    }

    fn record_reply(&mut self, reply: &Reply) {
        match reply {
            Reply::Enqueued(one) => self.accepted(*one),
            Reply::EnqueuedMany(all) => all.iter().flatten().for_each(|one| self.accepted(*one)),
            _ => {}
        }
    }

    fn accepted(&mut self, enqueued: Enqueued) {
        if enqueued.existed {
            self.effort.count("accepted before");
        } else {
            self.effort.count("accepted");
            self.entered(enqueued.job, enqueued.state);
        }
    }

    fn entered(&mut self, job: JobId, state: JobState) {
        self.announced.insert(job, state);
        self.effort.count(format!("{state:?}"));
    }

    /// Checks the entry's events in order against the model: state changes, finished jobs and leases.
    fn events(&mut self, applied: &Applied) -> Check {
        let index = self.model.index;
        let mut position = 0;
        let mut ended = BTreeSet::new();
        for event in &applied.events {
            self.effort.event(event);
            match event {
                Event::Assigned(given) => {
                    self.model.grant(position, given)?;
                    position += 1;
                    self.entered(given.spec.id, JobState::Running);
                }
                Event::JobChanged { tenant, job, state, .. } => {
                    let known = self.model.job(*job).ok_or(format!("{event:?} of an unknown job"))?;
                    if known.tenant != *tenant {
                        return Err(format!("{event:?} names another tenant"));
                    }
                    if *state != JobState::Running && !state.is_terminal() {
                        self.entered(*job, *state);
                    }
                }
                Event::JobEnded(row) => {
                    let job = self
                        .model
                        .job(row.spec.id)
                        .ok_or(format!("{event:?} of an unknown job"))?;
                    let result = if row.state == JobState::Succeeded {
                        job.result.clone().unwrap_or_default()
                    } else {
                        row.result.clone()
                    };
                    // A dead job that still blocks its ordering key never expires from the history.
                    let held = |event: &Event| matches!(event, Event::OrderHeld { job, .. } if *job == row.spec.id);
                    let leaves_at = if applied.events.iter().any(held) {
                        0
                    } else {
                        job.leaves_at
                    };
                    let same = job.ended == Some(index) && job.state() == row.state && row.ended_at == self.model.now;
                    if !same
                        || row.result != result
                        || *row.spec != job.spec
                        || row.lease.is_some()
                        || row.leaves_at != leaves_at
                        || !same_past(&job.past, &row.past)
                        || !ended.insert(row.spec.id)
                    {
                        return Err(format!(
                            "the model has {:?} ended {:?}, but {event:?}",
                            job.states, job.ended
                        ));
                    }
                    self.entered(row.spec.id, row.state);
                }
                _ => {}
            }
        }
        let unannounced = self.model.jobs.iter().find(|job| {
            let announced = self.announced.get(&job.spec.id) == Some(&job.state());
            if job.is_live() {
                !announced
            } else {
                job.ended == Some(index) && !ended.contains(&job.spec.id)
            }
        });
        if let Some(job) = unannounced {
            return Err(format!("job {} is {:?}, but no event says so", job.spec.id, job.states));
        }
        Ok(())
    }

    /// Checks that the state machine asks for a `Tick` command no later than the model's next timer, and does not ask
    /// for one immediately after all due timers have fired.
    fn timers(&self, last: Option<&Command>) -> Check {
        let due = self.core.next_due();
        if let Some(timer) = self.model.next_timer()
            && due.is_none_or(|due| due > timer)
        {
            return Err(format!(
                "a timer is due at {timer}, the core asks for a tick at {due:?}"
            ));
        }
        let again = self.model.next_timer().is_some_and(|timer| timer <= self.model.now);
        if last == Some(&Command::Tick) && !again && due.is_some_and(|due| due <= self.model.now) {
            return Err(format!(
                "at {} after a tick the core asks for one at {due:?}",
                self.model.now
            ));
        }
        Ok(())
    }
}
