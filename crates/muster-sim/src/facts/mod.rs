//! The facts of one history, in tables shared by all checkers.
//!
//! Names and ids are interned, a call and its completion share a row, and duplicate reports are merged, so a million
//! operations fit in a few hundred megabytes.

mod gather;
mod intern;
mod tables;

use std::collections::{BTreeMap, HashMap, HashSet};

pub use crate::facts::intern::{Fast, Numbers};
pub use crate::facts::tables::*;
use crate::history::{Applied, Effect, Fault, FaultKind, Header, How, Id, Leader, Micros, Name, OperationKind, Record};

/// Clocks that nobody moved on purpose agree to a quarter of a second.
const EARLINESS: Micros = 250_000;

/// Everything a history says.
pub struct Facts {
    /// What the run was.
    pub header: Header,
    /// Records read.
    pub records: u64,
    pub(crate) job_numbers: Numbers<Id>,
    pub(crate) name_numbers: Numbers<Name>,
    /// Calls in the order of their invocations.
    pub calls: Vec<Call>,
    /// Jobs asked for, by any call.
    pub asks: Vec<Ask>,
    /// Jobs looked at.
    pub reads: Vec<Read>,
    /// Counts of jobs that were asked for.
    pub count_reads: Vec<CountRead>,
    /// Cancels.
    pub cancels: Vec<Cancel>,
    /// Queues and kinds stopped or resumed.
    pub pauses: Vec<Pause>,
    /// Changes of the rule book of limits.
    pub rules: Vec<RuleChange>,
    /// Calls whose arguments the log tells, with what they name.
    others: Vec<(u32, Name)>,
    /// Limit keys of jobs asked for, and what a start takes of each.
    pub limit_keys: Vec<(NameNo, u32)>,
    /// Attempts as workers saw them.
    pub attempts: Vec<Attempt>,
    /// Uses of the fenced resource.
    pub writes: Vec<Write>,
    /// Watches.
    pub watches: Vec<Watch>,
    /// Deliveries of watches.
    pub watched: Vec<Delivery>,
    /// Takeovers of the lead.
    pub leaders: Vec<(Line, Leader)>,
    /// What nodes applied, without effects.
    pub applied: Vec<(Line, Applied)>,
    /// Effects by log index, each index once. Empty: the history has no server side.
    pub entries: BTreeMap<u64, Entry>,
    /// Effects of a second node that differ from the first's: both lines.
    pub disputed: Vec<(Line, Line)>,
    /// Faults.
    pub faults: Vec<(Line, Fault)>,
    /// When the last fault was over, if the run said so.
    pub healed: Option<Micros>,
    /// The last scan.
    pub last: Last,
    open: HashMap<(u32, u32), u32, Fast>,
    attempt_of: HashMap<(u64, u32), u32, Fast>,
    /// How attempts ended whose children were rejected, by job and fencing token.
    rejected: HashMap<(Id, u64), How, Fast>,
}

impl Facts {
    /// Nothing yet.
    pub fn new(header: Header) -> Self {
        Self {
            header,
            records: 0,
            job_numbers: Numbers::default(),
            name_numbers: Numbers::default(),
            calls: Vec::new(),
            asks: Vec::new(),
            reads: Vec::new(),
            count_reads: Vec::new(),
            cancels: Vec::new(),
            pauses: Vec::new(),
            rules: Vec::new(),
            others: Vec::new(),
            limit_keys: Vec::new(),
            attempts: Vec::new(),
            writes: Vec::new(),
            watches: Vec::new(),
            watched: Vec::new(),
            leaders: Vec::new(),
            applied: Vec::new(),
            entries: BTreeMap::new(),
            disputed: Vec::new(),
            faults: Vec::new(),
            healed: None,
            last: Last::default(),
            open: HashMap::default(),
            attempt_of: HashMap::default(),
            rejected: HashMap::default(),
        }
    }

    /// The facts of records in memory; the first stands on line 2.
    pub fn of(header: Header, records: impl IntoIterator<Item = Record>) -> Self {
        let mut facts = Self::new(header);
        for (at, record) in records.into_iter().enumerate() {
            facts.see(at as Line + 2, record);
        }
        facts
    }

    /// How many jobs the history knows; they are numbered from 0.
    pub fn jobs(&self) -> usize {
        self.job_numbers.len()
    }

    /// Id of a job by its number.
    pub fn id(&self, job: JobNo) -> Id {
        self.job_numbers.get(job).copied().unwrap_or_default()
    }

    /// Number of a job, if the history knows it.
    pub fn job(&self, id: Id) -> Option<JobNo> {
        self.job_numbers.find(&id)
    }

    /// A name by its number.
    pub fn name(&self, name: NameNo) -> &str {
        self.name_numbers.get(name).map_or("", |name| name)
    }

    /// What was asked of each job, by its number. One that revives a dead job is what that one was.
    pub fn ask_of_jobs(&self) -> Vec<Option<&Ask>> {
        let mut of: Vec<Option<&Ask>> = vec![None; self.jobs()];
        for ask in &self.asks {
            let first = &mut of[ask.job as usize];
            if first.is_none() {
                *first = Some(ask);
            }
        }
        // A revived job may die and be revived again; a chain has no more links than there are asks.
        for job in 0..of.len() {
            let mut ask = of[job];
            for _ in 0..self.asks.len() {
                match ask.and_then(|ask| ask.redrives) {
                    Some(from) => ask = of[from as usize],
                    None => break,
                }
            }
            of[job] = ask.filter(|ask| ask.redrives.is_none());
        }
        of
    }

    /// The call a row belongs to.
    pub fn call(&self, call: u32) -> &Call {
        &self.calls[call as usize]
    }

    /// What the calls of this kind name that went well, and where they stand.
    pub fn acknowledged(&self, kind: OperationKind) -> impl Iterator<Item = (&Name, Line)> {
        let calls = self.acknowledged_calls(kind);
        calls.map(|(what, call)| (what, call.invoked.line))
    }

    /// The acknowledged calls of this kind, each with the name of its target.
    pub fn acknowledged_calls(&self, kind: OperationKind) -> impl Iterator<Item = (&Name, &Call)> {
        let calls = self.others.iter().map(|(call, what)| (what, self.call(*call)));
        calls.filter(move |(_, call)| (call.kind, call.end) == (kind, End::Ok))
    }

    /// Jobs whose payload a later enqueue replaced. That restarts their attempts and time limits, which only the log shows.
    pub fn replaced(&self) -> HashSet<Id, Fast> {
        self.jobs_with(|effect| match effect {
            Effect::Replaced { job, .. } => Some(*job),
            _ => None,
        })
    }

    /// Jobs whose delay or backoff an operator ended.
    pub fn ran_now(&self) -> HashSet<Id, Fast> {
        self.jobs_with(|effect| match effect {
            Effect::RanNow { job, .. } => Some(*job),
            _ => None,
        })
    }

    /// Jobs that had a deadline at any time.
    pub fn with_deadline(&self) -> HashSet<Id, Fast> {
        self.jobs_with(|effect| match effect {
            Effect::Deadline { job, .. } => Some(*job),
            _ => None,
        })
    }

    /// The jobs that `select` returns for the effects in the log.
    pub fn jobs_with(&self, select: impl Fn(&Effect) -> Option<Id>) -> HashSet<Id, Fast> {
        self.entries
            .values()
            .flat_map(|entry| &entry.effects)
            .filter_map(select)
            .collect()
    }

    /// Clocks of nodes were moved: replicated time says nothing about the recording clock.
    pub fn clocks_moved(&self) -> bool {
        let moved = |fault: &Fault| matches!(fault.kind, FaultKind::ClockJump | FaultKind::Days);
        self.faults.iter().any(|(_, fault)| moved(fault))
    }

    /// By how much something may seem to be too early, in microseconds, if nobody moved a clock. Deliveries may be late for long;
    /// that excuses nothing that came early.
    pub fn earliness(&self) -> Micros {
        self.header.slack_us.min(EARLINESS)
    }

    /// Number of the row of an attempt.
    pub fn attempt(&self, job: JobNo, fence: u64) -> Option<&Attempt> {
        self.attempt_of
            .get(&(fence, job))
            .map(|at| &self.attempts[*at as usize])
    }
}
