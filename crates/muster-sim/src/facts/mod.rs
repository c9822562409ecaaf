//! The records of one test run, in tables shared by all invariant checkers.
//!
//! Names and ids are interned, a call and its completion share a row, and duplicate reports are merged, so a million
//! operations fit in a few hundred megabytes.

mod gather;
mod intern;
mod tables;

use std::collections::{BTreeMap, HashMap, HashSet};

pub use crate::facts::intern::{Fast, Interner};
pub use crate::facts::tables::*;
use crate::history::{Applied, Effect, Fault, FaultKind, Header, How, Id, Leader, Micros, Name, OperationKind, Record};

/// The maximum difference between the clocks in a test run, unless an injected fault has moved them: a quarter of a
/// second.
const EARLY_TOLERANCE: Micros = 250_000;

/// The records of one test run, organised into tables for the invariant checkers.
pub struct Facts {
    /// The header of the test run's history, which describes the run and its requirements.
    pub header: Header,
    /// The number of records read.
    pub records: u64,
    pub(crate) job_numbers: Interner<Id>,
    pub(crate) name_numbers: Interner<Name>,
    /// All client calls of the test run, in the order in which they were made.
    pub calls: Vec<Call>,
    /// The jobs that clients submitted, through any kind of call.
    pub job_requests: Vec<JobRequest>,
    /// The clients' reads of individual jobs.
    pub reads: Vec<Read>,
    /// The clients' reads of the job counts of a tenant or queue.
    pub count_reads: Vec<CountRead>,
    /// Calls that cancel a job.
    pub cancels: Vec<Cancel>,
    /// The jobs that clients asked to delete from the job history, whatever the outcome of the call.
    pub deletions: HashSet<Id, Fast>,
    /// Calls that pause or resume a queue or kind.
    pub pauses: Vec<Pause>,
    /// Calls that set or delete a limit rule.
    pub rules: Vec<RuleChange>,
    /// The client calls whose arguments appear only in the log, each as its index in `calls` and the name of its
    /// target, such as a batch id.
    others: Vec<(u32, Name)>,
    /// The limit keys of submitted jobs, each with the number of tokens that a start costs.
    pub limit_keys: Vec<(NameNo, u32)>,
    /// The attempts of all jobs, as recorded by the workers that ran them.
    pub attempts: Vec<Attempt>,
    /// The writes that job handlers made to the test's external resource, which rejects stale fencing tokens.
    pub writes: Vec<Write>,
    /// The client calls that open a stream of job changes.
    pub watches: Vec<Watch>,
    /// The job changes and progress markers that clients received on their watch streams.
    pub watched: Vec<Delivery>,
    /// The records of which node led in which Raft term.
    pub leaders: Vec<(Line, Leader)>,
    /// A record of each log entry that each node applied. Their effects are stored once, in `entries`.
    pub applied: Vec<(Line, Applied)>,
    /// The log entries and what each of them did, by log index. Empty if the nodes recorded no entries.
    pub entries: BTreeMap<u64, Entry>,
    /// The lines of each pair of records in which two nodes report different effects for the same entry.
    pub conflicting_effects: Vec<(Line, Line)>,
    /// The injected faults.
    pub faults: Vec<(Line, Fault)>,
    /// When the last fault was healed, if the run recorded it.
    pub healed: Option<Micros>,
    /// The scan of all jobs, counts and nodes at the end of the test run.
    pub last: FinalScan,
    open: HashMap<(u32, u32), u32, Fast>,
    attempt_of: HashMap<(u64, u32), u32, Fast>,
    /// The actual outcomes of attempts whose children were rejected, by job and fencing token.
    rejected: HashMap<(Id, u64), How, Fast>,
    /// The attempts whose failure did not count because the cluster was full, by job and fencing token.
    starved: HashSet<(Id, u64), Fast>,
}

impl Facts {
    /// Creates empty tables.
    pub fn new(header: Header) -> Self {
        Self {
            header,
            records: 0,
            job_numbers: Interner::default(),
            name_numbers: Interner::default(),
            calls: Vec::new(),
            job_requests: Vec::new(),
            reads: Vec::new(),
            count_reads: Vec::new(),
            cancels: Vec::new(),
            deletions: HashSet::default(),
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
            conflicting_effects: Vec::new(),
            faults: Vec::new(),
            healed: None,
            last: FinalScan::default(),
            open: HashMap::default(),
            attempt_of: HashMap::default(),
            rejected: HashMap::default(),
            starved: HashSet::default(),
        }
    }

    /// Builds the tables from records in memory. Line numbers start at 2, as in a file with a header.
    pub fn of(header: Header, records: impl IntoIterator<Item = Record>) -> Self {
        let mut facts = Self::new(header);
        for (at, record) in records.into_iter().enumerate() {
            facts.see(at as Line + 2, record);
        }
        facts
    }

    /// Returns the number of distinct jobs in the test run. Their interned numbers start at 0.
    pub fn jobs(&self) -> usize {
        self.job_numbers.len()
    }

    /// Returns the id of the job with this interned number.
    pub fn id(&self, job: JobNo) -> Id {
        self.job_numbers.get(job).copied().unwrap_or_default()
    }

    /// Returns the interned number of the job with this id, or `None` if no client, worker or final scan recorded the
    /// job.
    pub fn job(&self, id: Id) -> Option<JobNo> {
        self.job_numbers.find(&id)
    }

    /// Returns the tenant, queue, kind or key name that was interned as this number.
    pub fn name(&self, name: NameNo) -> &str {
        self.name_numbers.get(name).map_or("", |name| name)
    }

    /// Returns the first request for each job, indexed by job number. A redriven job maps to the request for the
    /// original job.
    pub fn requests_by_job(&self) -> Vec<Option<&JobRequest>> {
        let mut of: Vec<Option<&JobRequest>> = vec![None; self.jobs()];
        for request in &self.job_requests {
            let first = &mut of[request.job as usize];
            if first.is_none() {
                *first = Some(request);
            }
        }
        // A redriven job can die and be redriven again. The number of requests bounds the length of the chain.
        for job in 0..of.len() {
            let mut request = of[job];
            for _ in 0..self.job_requests.len() {
                match request.and_then(|request| request.redrives) {
                    Some(from) => request = of[from as usize],
                    None => break,
                }
            }
            of[job] = request.filter(|request| request.redrives.is_none());
        }
        of
    }

    /// Returns the client call at this index of `calls`.
    pub fn call(&self, call: u32) -> &Call {
        &self.calls[call as usize]
    }

    /// Returns the target, such as an event id, and the history line of each acknowledged client call of this kind.
    pub fn acknowledged(&self, kind: OperationKind) -> impl Iterator<Item = (&Name, Line)> {
        let calls = self.calls_of(kind).filter(|(_, call)| call.end == End::Ok);
        calls.map(|(what, call)| (what, call.invoked.line))
    }

    /// Returns the client calls of this kind in order, each with the name of its target, such as a batch id.
    pub fn calls_of(&self, kind: OperationKind) -> impl Iterator<Item = (&Name, &Call)> {
        let calls = self.others.iter().map(|(call, what)| (what, self.call(*call)));
        calls.filter(move |(_, call)| call.kind == kind)
    }

    /// Returns the jobs whose payload a later enqueue replaced. A replacement resets the attempts and time limits,
    /// which only the log shows.
    pub fn replaced(&self) -> HashSet<Id, Fast> {
        self.jobs_with(|effect| match effect {
            Effect::Replaced { job, .. } => Some(*job),
            _ => None,
        })
    }

    /// Returns the jobs whose delay or backoff an operator cut short.
    pub fn ran_now(&self) -> HashSet<Id, Fast> {
        self.jobs_with(|effect| match effect {
            Effect::RanNow { job, .. } => Some(*job),
            _ => None,
        })
    }

    /// Returns the jobs that had a deadline at any time.
    pub fn with_deadline(&self) -> HashSet<Id, Fast> {
        self.jobs_with(|effect| match effect {
            Effect::Deadline { job, .. } => Some(*job),
            _ => None,
        })
    }

    /// Returns the jobs that become dead when an attempt times out.
    pub fn failing_on_timeout(&self) -> HashSet<Id, Fast> {
        self.jobs_with(|effect| match effect {
            Effect::Accepted(job) if job.extras.fail_on_timeout => Some(job.job),
            _ => None,
        })
    }

    /// Returns the job ids that `select` extracts from the recorded effects of all log entries.
    pub fn jobs_with(&self, select: impl Fn(&Effect) -> Option<Id>) -> HashSet<Id, Fast> {
        self.entries
            .values()
            .flat_map(|entry| &entry.effects)
            .filter_map(select)
            .collect()
    }

    /// Returns whether an injected fault moved a node's clock, in which case the log's timestamps cannot be compared
    /// with the test's clock.
    pub fn clocks_moved(&self) -> bool {
        let moved = |fault: &Fault| matches!(fault.kind, FaultKind::ClockJump | FaultKind::Days);
        self.faults.iter().any(|(_, fault)| moved(fault))
    }

    /// Returns how many microseconds early an event may appear to be if no clock was moved. This is stricter than the
    /// test run's tolerance for lateness, because slow deliveries can make an event late but never early.
    pub fn early_tolerance(&self) -> Micros {
        self.header.slack_us.min(EARLY_TOLERANCE)
    }

    /// Returns the attempt with this job and fencing token.
    pub fn attempt(&self, job: JobNo, fence: u64) -> Option<&Attempt> {
        self.attempt_of
            .get(&(fence, job))
            .map(|at| &self.attempts[*at as usize])
    }
}
