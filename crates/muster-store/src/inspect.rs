//! Inspects the data directory of a stopped node without modifying it.

use std::fs::File;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};

use crate::identity::{self, Ownership};
use crate::log::high_water_mark::{HighWaterMark, HighWaterMarkFiles, Refill};
use crate::log::inspect::LogSummary;
use crate::state::{StateCounts, StateStore, generation};
use crate::{Error, Identity, LogEntry, LogPosition, Result, alarm, files, log, refill};

/// The maximum number of findings that an inspection of a data directory lists. Further faults are only counted.
const FAULTS_MAX: usize = 100;

/// The part of a data directory that a finding of an inspection concerns.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Part {
    /// The small files at the top of the data directory: the high-water mark, the identity file, the state pointer and
    /// the marker files.
    Directory,
    /// The Raft log and the vote.
    Log,
    /// The state database: the checkpointed state, the history of finished jobs and its indexes.
    State,
}

/// A fault or remark from the inspection of a stopped node's data directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// The part of the data directory that the finding concerns.
    pub part: Part,
    /// Whether data is corrupt or lost. Otherwise the finding is informational.
    pub damage: bool,
    /// A description of the finding.
    pub text: String,
}

/// How far the inspection of a data directory has got, for a progress display.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Progress {
    /// The log is being read.
    Log {
        /// The number of bytes read so far.
        bytes: u64,
        /// The estimated size of the log, in bytes.
        of: u64,
    },
    /// The state database is being read.
    State {
        /// The number of records read so far.
        records: u64,
        /// The estimated number of records in the state database.
        of: u64,
    },
}

/// A summary of a data directory's contents and faults.
#[derive(Clone, Debug, Default)]
pub struct Inspection {
    /// The cluster and node that own the data directory, if they could be determined.
    pub identity: Option<Identity>,
    /// A summary of the Raft log in the data directory.
    pub log: LogSummary,
    /// The position of the last entry applied to the state.
    pub applied: Option<LogPosition>,
    /// The number of records of each type in the state database.
    pub state: StateCounts,
    /// The faults and remarks that the inspection found. Faults are listed only among the first hundred findings.
    pub findings: Vec<Finding>,
    /// The number of additional faults that are not listed.
    pub more: u64,
}

impl Inspection {
    /// Returns `true` if no data is corrupt or lost.
    pub fn is_intact(&self) -> bool {
        self.more == 0 && self.findings.iter().all(|finding| !finding.damage)
    }

    fn note(&mut self, part: Part, text: impl Into<String>) {
        self.findings.push(Finding {
            part,
            damage: false,
            text: text.into(),
        });
    }

    fn fault(&mut self, part: Part, text: impl ToString) {
        if self.findings.len() >= FAULTS_MAX {
            self.more += 1;
            return;
        }
        self.findings.push(Finding {
            part,
            damage: true,
            text: text.to_string(),
        });
    }
}

/// Reads the whole data directory of a stopped node and reports its faults, without modifying it.
///
/// Fails if `dir` is not a data directory, is in use, or has a newer format than this binary supports.
pub fn inspect(dir: &Path, progress: &mut dyn FnMut(Progress)) -> Result<Inspection> {
    let _lock = lock_existing(dir)?;
    let scratch = Scratch::new()?;
    let mut found = Inspection::default();
    let mark = directory(dir, &mut found)?;
    if mark.refill == Refill::Emptying {
        found.note(
            Part::Directory,
            "corrupt data is being moved aside, which the next start will complete; the log and state were not checked",
        );
        return Ok(found);
    }
    let mut bytes = 0;
    let of = size(&dir.join(log::DIR));
    let mut faults = Vec::new();
    found.log = log::inspect::inspect(
        &dir.join(log::DIR),
        &scratch.0,
        &mark,
        &mut collect(&mut faults),
        &mut |read| {
            bytes += read;
            progress(Progress::Log { bytes, of });
        },
    );
    faults.drain(..).for_each(|fault| found.fault(Part::Log, fault));
    state(dir, &scratch.0, &mut found, progress);
    check_log_meets_state(&mut found);
    Ok(found)
}

/// Returns a callback that collects faults, and stops the inspection at a limit that only widespread corruption
/// reaches.
fn collect(faults: &mut Vec<Error>) -> impl FnMut(Error) -> ControlFlow<()> {
    |error| {
        faults.push(error);
        if faults.len() < 100 * FAULTS_MAX {
            ControlFlow::Continue(())
        } else {
            ControlFlow::Break(())
        }
    }
}

/// Inspects the small files of a data directory: the high-water mark (the last synced vote and log position), the
/// identity file and the marker files. Returns the high-water mark.
fn directory(dir: &Path, found: &mut Inspection) -> Result<HighWaterMark> {
    let mark = match HighWaterMarkFiles::peek(dir) {
        Ok(mark) => mark,
        Err(error @ Error::MarkLost { .. }) => {
            found.fault(Part::Directory, error);
            None
        }
        Err(error) => return Err(error),
    };
    for name in HighWaterMarkFiles::damaged_copies(dir)? {
        found.fault(
            Part::Directory,
            format!("{name} is corrupt; the other copy is intact, and the next start rewrites both"),
        );
    }
    match identity::owner(dir, mark.as_ref()) {
        Ok(Ownership { identity, repaired }) => {
            found.identity = identity;
            if repaired {
                found.fault(
                    Part::Directory,
                    "the identity file is corrupt or missing; the next start restores it from the high-water mark",
                );
            }
        }
        Err(error @ Error::MarkLost { .. }) => found.fault(Part::Directory, error),
        Err(error) => return Err(error),
    }
    if let Some(reason) = alarm::refill_reason(dir)? {
        found.note(Part::Directory, format!("the next start refills the node: {reason}"));
    }
    if let Some(reason) = alarm::diverged(dir)? {
        found.fault(Part::Directory, reason);
    }
    if refill::aside_exists(dir) {
        found.note(
            Part::Directory,
            "corrupt data was moved to damaged/, and will be deleted when the refill is complete",
        );
    }
    let mark = mark.unwrap_or_default();
    if mark.refill == Refill::Filling {
        found.note(
            Part::Directory,
            "the node is being refilled, and does not vote until the refill is complete",
        );
    }
    Ok(mark)
}

fn state(dir: &Path, scratch: &Path, found: &mut Inspection, progress: &mut dyn FnMut(Progress)) {
    let number = match generation::current(dir) {
        Ok(Some(number)) => number,
        Ok(None) => return found.fault(Part::Directory, format!("{} is missing", generation::POINTER)),
        Err(error) => return found.fault(Part::Directory, error),
    };
    for path in generation::all(dir).unwrap_or_default() {
        if path != dir.join(generation::name(number)) {
            let text = format!(
                "{} was left by an interrupted snapshot installation; the next start removes it",
                path.display()
            );
            found.note(Part::Directory, text);
        }
    }
    let mut faults = Vec::new();
    let inspected = StateStore::inspect(
        &dir.join(generation::name(number)),
        scratch,
        &mut collect(&mut faults),
        &mut |records, of| progress(Progress::State { records, of }),
    );
    faults.drain(..).for_each(|fault| found.fault(Part::State, fault));
    match inspected {
        Ok((counts, restored)) => {
            found.state = counts;
            let Some(restored) = restored else { return };
            found.applied = restored.applied;
            if found.findings.iter().any(|finding| finding.part == Part::State) || restored.applied.is_none() {
                return;
            }
            match restored.core {
                Ok(core) => {
                    if let Err(broken) = core.check_invariants() {
                        found.fault(Part::State, format!("the rows are inconsistent: {broken}"));
                    }
                }
                Err(error) => found.fault(Part::State, format!("the rows do not form a valid state: {error}")),
            }
        }
        Err(error) => found.fault(Part::State, error),
    }
}

/// Records a finding if the saved state ends before the log starts, or after the log ends.
fn check_log_meets_state(found: &mut Inspection) {
    if let Some(purged) = found.log.purged
        && found.applied.is_none_or(|applied| applied.index < purged.index)
    {
        let error = Error::StateBelowLog {
            applied: found.applied,
            purged,
        };
        found.fault(Part::State, error);
    }
    if let (Some(applied), Some(last)) = (found.applied, found.log.last)
        && applied.index > last.index
    {
        found.note(
            Part::State,
            format!(
                "the state contains {applied}, but the log ends at {last}: the node crashed after installing a \
                 snapshot"
            ),
        );
    }
}

/// Passes the entries `from..=to` of a stopped node's log to `each`, until it returns `Break`. Does not modify the
/// directory.
///
/// Returns [`Error::LogBelowMark`] if entries in this range had been synced and are missing.
pub fn dump_log(dir: &Path, from: u64, to: u64, each: &mut dyn FnMut(LogEntry) -> ControlFlow<()>) -> Result<()> {
    let _lock = lock_existing(dir)?;
    let scratch = Scratch::new()?;
    let mut last = None;
    let mut stopped = false;
    let purged = log::inspect::dump(&dir.join(log::DIR), &scratch.0, from, to, &mut |entry| {
        last = Some(entry.position);
        let flow = each(entry);
        stopped = flow.is_break();
        flow
    })?;
    // Without the high-water mark, the expected end of the log is unknown.
    let Some(end) = HighWaterMarkFiles::peek(dir).ok().flatten().and_then(|mark| mark.end) else {
        return Ok(());
    };
    let expected = end.position;
    let reached = |at: Option<LogPosition>| at.is_some_and(|at| at.index >= expected.index);
    if stopped || !(from..=to).contains(&expected.index) || reached(last) || reached(purged) {
        return Ok(());
    }
    Err(Error::LogBelowMark { found: last, expected })
}

/// Locks an existing data directory, so that no node can start on it during the inspection.
fn lock_existing(dir: &Path) -> Result<File> {
    if !dir.join("mark-a").exists() && !dir.join(log::DIR).is_dir() {
        let none = std::io::Error::new(
            std::io::ErrorKind::NotFound,
            "it has neither a high-water mark nor a log",
        );
        return Err(Error::io(format!(
            "{} is not the data directory of a node",
            dir.display()
        ))(none));
    }
    files::lock(dir)
}

fn size(dir: &Path) -> u64 {
    let entries = std::fs::read_dir(dir).into_iter().flatten().flatten();
    entries
        .map(|entry| entry.metadata().map_or(0, |found| found.len()))
        .sum()
}

/// A temporary directory for RocksDB's info log.
struct Scratch(PathBuf);

impl Scratch {
    fn new() -> Result<Self> {
        let dir = std::env::temp_dir().join(format!(
            "muster-inspect-{}-{:?}",
            std::process::id(),
            std::thread::current().id()
        ));
        files::make_dir(&dir)?;
        Ok(Self(dir))
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        // The directory contains only RocksDB's info log, so leaving it behind is harmless.
        drop(std::fs::remove_dir_all(&self.0));
    }
}
