//! Compares the cold jobs with their indexes and summaries.
//!
//! Every key is read once and in order, and the memory use does not depend on the number of jobs: instead of looking up
//! each index entry, the check compares the sum of the entries' hashes with the sum that the records imply.

use std::collections::BTreeMap;
use std::sync::Arc;

use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use super::buffer::{BufferedStore, encode};
use super::held_orders::HeldOrder;
use super::key::{self, SortKey, Tag, TimerList};
use super::lists::ColdList;
use super::record::{IndexEntries, Record, RecordId};
use super::store::{ColdError, ColdStore, Direction};
use super::summary::{ColdLane, ColdTotals, Summary};
use super::timers::ColdTimers;
use crate::check::{holds, same};
use crate::core::Core;
use crate::jobs::job::JobRow;
use crate::level::Feature;
use crate::protocol::ids::{JobId, TenantId};
use crate::step::ColdSteps;

const INDEXES: [Tag; 10] = [
    Tag::Id,
    Tag::Lane,
    Tag::Timer,
    Tag::TenantTimer,
    Tag::IdempotencyKey,
    Tag::UniqueKey,
    Tag::Order,
    Tag::Correlation,
    Tag::Parent,
    Tag::OrderHolder,
];

/// Verifies the contents of a cold store, and returns the number of its jobs. Calls `progress` for each job.
pub fn verify_cold_jobs(disk: Arc<dyn ColdStore>, progress: &mut dyn FnMut()) -> Result<u64, ColdError> {
    let store = BufferedStore::new(disk);
    let lanes = store
        .lane_summaries()
        .map(|summary| summary.map(|summary| summary.cold));
    let lanes: Vec<ColdLane> = lanes.collect::<Result<_, _>>()?;
    let summary = store.summary()?;
    verify(
        &store,
        &summary,
        &ColdTimers::read(&store, &summary)?,
        lanes.iter(),
        &mut |_, _| {
            progress();
            Ok(())
        },
    )?;
    Ok(lanes.iter().map(|lane| lane.totals.jobs.total()).sum())
}

/// The number of entries in a set, and a hash that does not depend on their order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Checksum {
    entries: u64,
    hash: u64,
}

impl Checksum {
    fn add(&mut self, key: &[u8], value: &[u8]) {
        self.entries += 1;
        self.hash = self.hash.wrapping_add(xxh3_64_with_seed(key, xxh3_64(value)));
    }
}

/// The values that the records imply.
#[derive(Default)]
struct Recount {
    /// The totals and the lengths of the priority levels, by lane number.
    lanes: BTreeMap<u64, (ColdTotals, [u64; 5])>,
    timers: BTreeMap<TimerList, u64>,
    /// The index entries, by tag.
    indexes: BTreeMap<u8, Checksum>,
}

impl Recount {
    fn add(
        &mut self,
        key: &[u8],
        record: &Record,
        summary: &Summary,
        timers: &ColdTimers,
        lane: Option<&ColdLane>,
    ) -> Result<IndexEntries, String> {
        let (job, tenant) = (record.detached_job(), record.row.tenant);
        let (id, record_id) = (
            job.spec.id,
            RecordId {
                tenant,
                accepted: job.accepted(),
            },
        );
        let lane = lane.ok_or_else(|| format!("the lane of job {id} has no summary"))?;
        holds(record_id.key() == key, || {
            format!("job {id} is stored under the key of another job")
        })?;
        let entries = IndexEntries::of(tenant, record.lane, &job, &record.steps, summary.fair_timers_from);
        let level = job.spec.priority as usize;
        let is_in_bounds = summary.may_contain(id)
            && entries.lane.is_none_or(|at| lane.levels[level].covers(at))
            && entries
                .timers
                .iter()
                .all(|(id, at)| timers.entries(*id).is_some_and(|list| list.covers(*at)));
        holds(is_in_bounds, || format!("job {id} is outside the bounds of a summary"))?;

        let size = job.size_with(record.rows_memory());
        let (totals, levels) = self.lanes.entry(record.lane).or_default();
        totals.add(ColdTotals::of(&job, &record.steps, &record.cold_steps, size));
        levels[level] += u64::from(entries.lane.is_some());
        for (id, _) in &entries.timers {
            *self.timers.entry(*id).or_default() += 1;
        }
        let pointer = encode(&record_id, 32);
        for key in &entries.keys {
            self.indexes.entry(key[0]).or_default().add(key, &pointer);
        }
        Ok(entries)
    }
}

type Visitor<'a> = &'a mut dyn FnMut(&Record, &IndexEntries) -> Result<(), String>;

fn verify<'a>(
    store: &BufferedStore,
    summary: &Summary,
    timers: &ColdTimers,
    lanes: impl Iterator<Item = &'a ColdLane>,
    visit: Visitor<'_>,
) -> Result<(), ColdError> {
    let corrupt = |detail: String| store.corrupt(detail);
    let lanes: BTreeMap<u64, &ColdLane> = lanes.map(|lane| (lane.number, lane)).collect();
    let (mut recount, mut parts) = (Recount::default(), 0);
    for entry in store.scan(Tag::Record.range(), Direction::Ascending) {
        let (key, value) = entry?;
        let record: Record = store.decode(&value)?;
        parts += verify_steps(store, (record.row.spec.id, record.cold_steps))?;
        let entries = recount.add(&key, &record, summary, timers, lanes.get(&record.lane).copied());
        entries.and_then(|entries| visit(&record, &entries)).map_err(corrupt)?;
    }
    let stored = timers.lists.iter().map(|(id, list)| (*id, list.entries.len));
    same("cold timers", stored.collect(), recount.timers).map_err(corrupt)?;
    for (number, lane) in lanes {
        let stored = (lane.totals, lane.levels.map(|list| list.len));
        same("cold jobs of a lane", Some(&stored), recount.lanes.get(&number)).map_err(corrupt)?;
    }
    recount
        .indexes
        .insert(Tag::OrderHolder as u8, verify_held_orders(store)?);
    for summary in store.steps_summaries() {
        parts += verify_steps(store, summary?)?;
    }
    same("parts of cold steps", checksum(store, Tag::Steps)?.entries, parts).map_err(corrupt)?;
    for tag in INDEXES {
        let counted = recount.indexes.remove(&(tag as u8)).unwrap_or_default();
        same(
            &format!("the {tag:?} index of cold jobs"),
            checksum(store, tag)?,
            counted,
        )
        .map_err(corrupt)?;
    }
    Ok(())
}

/// Compares the held ordering keys with the summaries of their queues, and returns the checksum that the index of their
/// holders must have.
fn verify_held_orders(store: &BufferedStore) -> Result<Checksum, ColdError> {
    let (mut queues, mut holders) = (BTreeMap::new(), Checksum::default());
    for order in store.values::<HeldOrder>(Tag::HeldOrder.range()) {
        let row = order?.row;
        holders.add(&key::order_holder(row.tenant, row.held_by), &encode(&row.held_by, 24));
        *queues.entry((row.tenant, row.queue)).or_default() += 1;
    }
    same("cold ordering keys", store.queue_summaries()?, queues).map_err(|detail| store.corrupt(detail))?;
    Ok(holders)
}

/// Compares the cold steps of a job with their summary, and returns the number of their parts.
fn verify_steps(store: &BufferedStore, (job, stored): (JobId, ColdSteps)) -> Result<u64, ColdError> {
    let (rows, mut counted) = (store.steps(job, stored.parts)?, ColdSteps::default());
    counted.add(&rows.steps, rows.checkpoint.as_ref());
    counted.parts = stored.parts;
    same("cold steps", (job, stored), (job, counted)).map_err(|detail| store.corrupt(detail))?;
    Ok(stored.parts.into())
}

/// Returns the checksum of an index. The summary of an ordering key precedes its entries, and is compared with them.
fn checksum(store: &BufferedStore, tag: Tag) -> Result<Checksum, ColdError> {
    let mut checksum = Checksum::default();
    let mut entries = store.scan(tag.range(), Direction::Ascending);
    while let Some((key, value)) = entries.next().transpose()? {
        if tag != Tag::Order {
            checksum.add(&key, &value);
            continue;
        }
        let list: ColdList = store.decode(&value)?;
        for _ in 0..list.len {
            let is_member =
                |own: &[u8]| own.starts_with(&key) && SortKey::of_entry(own).is_some_and(|at| list.covers(at));
            let Some((own, value)) = entries.next().transpose()?.filter(|(own, _)| is_member(own)) else {
                return Err(store.corrupt("the jobs of an ordering key do not match their summary"));
            };
            checksum.add(&own, &value);
        }
    }
    Ok(checksum)
}

impl Core {
    /// Verifies the cold jobs and their relation to the resident ones. Returns the number of cold jobs in each batch.
    pub(crate) fn check_cold(&self) -> Result<BTreeMap<(TenantId, JobId), u64>, String> {
        let (mut totals, mut tenants, mut lanes) = (ColdTotals::default(), BTreeMap::new(), BTreeMap::new());
        for (number, lane, cold) in self.dispatch.cold_lanes() {
            totals.add(cold.totals);
            *tenants.entry(lane.tenant).or_default() += cold.totals.jobs.total();
            lanes.insert(cold.number, number);
        }
        same("cold jobs", self.cold.totals, totals)?;
        same("lanes with cold jobs", &self.cold.lanes, &lanes)?;
        let memory = self.dispatch.cold_lanes().map(|(_, lane, cold)| cold.memory(lane.jobs));
        same("memory of lanes with cold jobs", self.cold.lane_memory, memory.sum())?;
        let stored = self.cold.tenants.iter().map(|(tenant, cold)| (*tenant, cold.jobs));
        same("cold jobs of tenants", stored.collect(), tenants)?;

        let mut batches = BTreeMap::new();
        let lanes = self.dispatch.cold_lanes().map(|(.., cold)| cold);
        let mut visit = |record: &Record, entries: &IndexEntries| {
            for batch in record.row.spec.batch().iter().flat_map(|member| member.batches()) {
                *batches.entry((record.row.tenant, batch)).or_default() += 1;
            }
            self.check_cold_job(&record.row, record.lane, entries)
        };
        let summary = Summary {
            fair_timers_from: self.meta.fair_timers_from,
            ..self.cold.summary
        };
        verify(&self.cold.store, &summary, &self.cold.timers, lanes, &mut visit).map_err(|error| error.0)?;
        Ok(batches)
    }

    fn check_cold_job(&self, row: &JobRow, lane: u64, entries: &IndexEntries) -> Result<(), String> {
        let (id, lane) = (row.spec.id, &self.dispatch.lanes()[self.cold.lanes[&lane]]);
        holds(self.known_number(id).is_none(), || {
            format!("the cold job {id} is also in memory")
        })?;
        let follows = |first: Option<_>, at: Option<SortKey>| {
            at.is_none_or(|at| first.is_some_and(|first| SortKey::from(first) < at))
        };
        let order =
            (row.spec.ordering.as_ref()).and_then(|ordering| self.order_of.get(&(lane.queue, ordering.key.clone())));
        holds(
            (self.has(Feature::FullEviction) || follows(lane.first_of(row.spec.priority), entries.lane))
                && order.is_none_or(|order| follows(self.orders[*order].line.first(), entries.order)),
            || format!("the cold job {id} is the first of its lane or ordering key"),
        )
    }

    /// Returns whether a job is resident or cold, for consistency checks.
    pub(crate) fn is_live(&self, id: JobId) -> bool {
        self.job_states([id]).resolve().is_ok_and(|states| states[0].is_some())
    }
}
