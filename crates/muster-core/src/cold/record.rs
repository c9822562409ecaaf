//! The stored form of a cold job, and the index entries that point to it.

use serde::{Deserialize, Serialize};
use smallvec::SmallVec;

use super::buffer::BufferedStore;
use super::key::{self, SortKey, TimerList, TimerSet};
use super::store::{ColdError, Direction};
use crate::collections::refs::{JobRef, LaneRef, Position};
use crate::jobs::correlation::correlation_hash;
use crate::jobs::job::{JobRow, JobState};
use crate::jobs::live::Job;
use crate::jobs::order::NO_ORDER;
use crate::jobs::timer::timer_owner;
use crate::jobs::timer::{TimerKind, replicated};
use crate::notes::JobNotes;
use crate::protocol::ids::{LogIndex, TenantId};
use crate::protocol::query::Acceptance;
use crate::step::{ColdSteps, Step};

/// A cold job with all rows that belong to it.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Record {
    /// The number of the job's lane (`ColdLane::number`).
    pub(super) lane: u64,
    pub(super) row: JobRow,
    pub(super) notes: JobNotes,
    pub(super) steps: Vec<Step>,
    /// The saved work that is stored separately.
    pub(super) cold_steps: ColdSteps,
}

/// The value of an index entry, which identifies a record.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct RecordId {
    pub(super) tenant: TenantId,
    pub(super) accepted: Acceptance,
}

impl RecordId {
    pub(super) fn key(self) -> Vec<u8> {
        SortKey::from(self.accepted).within(key::records(self.tenant))
    }

    /// Returns whether no other record can lie between this one and `next`.
    fn is_followed_by(self, next: Self) -> bool {
        (next.tenant, next.accepted.at, next.accepted.sequence)
            == (self.tenant, self.accepted.at, self.accepted.sequence.wrapping_add(1))
    }
}

impl BufferedStore {
    /// Returns a record that must exist.
    pub(super) fn record(&self, id: RecordId) -> Result<Record, ColdError> {
        let missing = || self.corrupt(format!("an index refers to the missing record {id:?}"));
        self.read(&id.key())?.ok_or_else(missing)
    }

    /// Returns records that must exist. Adjacent records are read with a scan, which is cheaper than a lookup for each.
    pub(super) fn records(&self, ids: &[RecordId]) -> impl Iterator<Item = Result<Record, ColdError>> {
        /// The number of lookups that cost as much as the start of a scan.
        const RUN_MIN: usize = 8;
        ids.chunk_by(|a, b| a.is_followed_by(*b)).flat_map(move |run| {
            let [first, last] = [run[0], run[run.len() - 1]].map(|id| id.accepted.into());
            let range = || key::between(key::records(run[0].tenant), first, last);
            let mut scan = (run.len() >= RUN_MIN).then(|| self.scan(range(), Direction::Ascending));
            run.iter()
                .map(move |id| match scan.as_mut().and_then(Iterator::next).transpose()? {
                    Some((key, value)) if SortKey::of_entry(&key) == Some(id.accepted.into()) => self.decode(&value),
                    _ => self.record(*id),
                })
        })
    }

    /// Returns the record to which the index entry with this key points, if there is such an entry.
    pub(super) fn find(&self, key: &[u8]) -> Result<Option<Record>, ColdError> {
        self.read(key)?.map(|id| self.record(id)).transpose()
    }
}

impl Record {
    /// Returns the job in its in-memory form, without a lane or an ordering key.
    pub(super) fn detached_job(&self) -> Job {
        Job::from_row(self.row.clone(), LaneRef::LAST, NO_ORDER)
    }

    /// Returns the memory of the job's notes and steps while it is resident.
    pub(super) fn rows_memory(&self) -> u64 {
        self.notes.memory() + self.cold_steps.memory() + self.steps.iter().map(Step::memory).sum::<u64>()
    }

    /// Returns the job's size in the backlog.
    pub(super) fn size(&self) -> u64 {
        self.detached_job().size_with(self.rows_memory()).total()
    }

    /// Returns the row that a listing shows for the job.
    pub(super) fn listed_row(&self, clock_offset: i64) -> JobRow {
        let mut row = JobRow {
            clock_offset,
            ..self.row.clone()
        };
        if let Some(at) = self.detached_job().waits_for() {
            row.available_at = replicated(at, clock_offset);
        }
        row.changed_index = self
            .steps
            .iter()
            .map(|step| step.index)
            .fold(row.changed_index.max(self.cold_steps.last_index()), u64::max);
        if let Some(progress) = &self.notes.progress {
            progress.copy_to_row(&mut row);
        }
        row
    }

    /// Returns the job's row with its logs and steps.
    pub(super) fn into_full_row(self, clock_offset: i64) -> JobRow {
        let mut row = self.listed_row(clock_offset);
        for log in &self.notes.logs {
            log.copy_to_row(&mut row);
        }
        row.steps.extend(self.steps);
        row.steps.sort_by_key(Step::recorded);
        row
    }
}

/// The index entries of one cold job.
pub(super) struct IndexEntries {
    /// The keys of all entries. Each has the job's [`RecordId`] as its value.
    pub(super) keys: SmallVec<Vec<u8>, 6>,
    /// The job's position in its lane, if it is available.
    pub(super) lane: Option<SortKey>,
    /// The job's position among the jobs with its ordering key.
    pub(super) order: Option<SortKey>,
    /// The job's earliest timer in each list.
    pub(super) timers: SmallVec<(TimerList, SortKey), 2>,
}

impl IndexEntries {
    pub(super) fn of(
        tenant: TenantId,
        lane_number: u64,
        job: &Job,
        steps: &[Step],
        fair_timers_from: LogIndex,
    ) -> Self {
        let spec = &job.spec;
        let lane = (job.state == JobState::Available).then(|| SortKey::new(job.available_at, job.sequence));
        let (mut keys, mut order, timers) = (SmallVec::new(), None, timers(tenant, job, steps, fair_timers_from));
        keys.push(key::id(spec.id));
        keys.extend(lane.map(|at| at.within(key::lane(lane_number, spec.priority))));
        keys.extend(timers.iter().map(|(set, at)| at.within(key::timers(*set))));
        if let Some(ordering) = &spec.ordering {
            let at = order.insert(SortKey::new(0, job.sequence));
            keys.push(at.within(key::order(tenant, &spec.queue, &ordering.key)));
        }
        if let Some(name) = &spec.idempotency_key {
            keys.push(key::idempotency_key(tenant, name));
        }
        if let Some(unique) = spec.unique().filter(|_| job.holds_key()) {
            keys.push(key::unique_key(tenant, &spec.kind, &unique.key));
        }
        if let Some(id) = spec.correlation() {
            keys.push(SortKey::from(job.accepted()).within(key::correlation(tenant, correlation_hash(id))));
        }
        let pending = steps.iter().filter(|step| step.is_pending());
        keys.extend(pending.filter_map(Step::child).map(key::parent_of));
        Self {
            keys,
            lane,
            order,
            timers,
        }
    }
}

fn timers(tenant: TenantId, job: &Job, steps: &[Step], fair_from: LogIndex) -> SmallVec<(TimerList, SortKey), 2> {
    let (mut timers, owner) = (SmallVec::new(), timer_owner(fair_from, tenant, job.accepted_index()));
    timers.extend(job.timer(JobRef::FIRST).map(|timer| match timer.what {
        TimerKind::TimeOfDay => ((owner, TimerSet::JobWallClock), timer.into()),
        _ => ((owner, TimerSet::Job), timer.into()),
    }));
    timers.extend(
        job.deadline_at()
            .map(|at| ((owner, TimerSet::Deadline), SortKey::new(at, job.sequence))),
    );
    for step in steps.iter().filter(|step| step.is_pending() && step.until != 0) {
        let set = if step.waits_for_wall_clock() {
            TimerSet::StepWallClock
        } else {
            TimerSet::Step
        };
        timers.push((
            (timer_owner(fair_from, tenant, step.index), set),
            SortKey::of_step(step.until, job.spec.id),
        ));
    }
    timers.sort_unstable();
    timers.dedup_by_key(|(list, _): &mut (TimerList, SortKey)| *list);
    timers
}
