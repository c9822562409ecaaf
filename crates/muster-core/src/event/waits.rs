//! Jobs that wait for events, and events retained for jobs that arrive later.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;

use super::{KeptEventRow, NewEvent, ReceivedEvent};
use crate::apply::out_of_range;
use crate::check::{holds, same};
use crate::collections::refs::JobRef;
use crate::core::Core;
use crate::jobs::job::{JobError, JobSpec, JobState};
use crate::jobs::live::Job;
use crate::level::Feature;
use crate::memory::TenantTotals;
use crate::protocol::ids::{JobId, Name, TenantId, Timestamp};
use crate::protocol::reply::Refusal;
use crate::ranges::WAITERS_MAX;
use crate::step::Step;
use crate::storage::rows::{Rows, Stored};
use crate::storage::stored_text::worded;

/// The memory overhead of an event that is retained for later jobs, in bytes, excluding its key and payload.
const RETAINED_EVENT_OVERHEAD: usize = 512;

/// The identity by which a waiting job is matched to an event: the tenant, event name and event key.
type Topic = (TenantId, Name, Name);

/// The jobs that are waiting for events, and the retained events.
#[derive(Debug, Default)]
pub(crate) struct Waits {
    pub(crate) kept: Rows<KeptEventRow>,
    index: RetainedIndex,
    /// The jobs that wait for each tenant, event name and key, as (sequence number, table position) pairs. Derived from
    /// the live jobs.
    jobs: BTreeMap<Topic, BTreeSet<(u64, JobRef)>>,
}

/// The expiry times and memory usage of the retained events. Derived from their rows.
#[derive(Debug, Default, PartialEq, Eq)]
struct RetainedIndex {
    expiries: BTreeSet<(Timestamp, Topic)>,
    memory: TenantTotals,
}

impl RetainedIndex {
    fn add(&mut self, row: &KeptEventRow) {
        self.expiries.insert((row.until, Stored::key(row)));
        self.memory.add(row.tenant, memory(row));
    }

    fn remove(&mut self, row: &KeptEventRow) {
        self.expiries.remove(&(row.until, Stored::key(row)));
        self.memory.remove(row.tenant, memory(row));
    }
}

fn memory(row: &KeptEventRow) -> u64 {
    (RETAINED_EVENT_OVERHEAD + row.key.len() + row.event.payload.data.len()) as u64
}

fn topic(tenant: TenantId, spec: &JobSpec) -> Option<Topic> {
    spec.awaited().map(|wait| (tenant, wait.name.clone(), wait.key.clone()))
}

impl Waits {
    pub(crate) fn restore(&mut self, row: KeptEventRow) -> Result<(), String> {
        self.index.add(&row);
        self.kept.restore(row)
    }

    pub(crate) fn memory(&self) -> &TenantTotals {
        &self.index.memory
    }

    /// Returns when the next retained event expires, rounded up to a second so that one `Tick` command removes many
    /// events.
    pub(crate) fn first_end(&self) -> Option<Timestamp> {
        self.index
            .expiries
            .first()
            .map(|(until, _)| until.div_ceil(1_000).saturating_mul(1_000))
    }

    /// Removes up to `most` retained events that have expired.
    pub(crate) fn forget_due(&mut self, now: Timestamp, most: usize) {
        for _ in 0..most {
            let Some((_, topic)) = self.index.expiries.first().filter(|(until, _)| *until <= now).cloned() else {
                return;
            };
            self.forget(&topic);
        }
    }

    /// Removes up to `most` retained events of a tenant that is being purged. Returns whether any remain.
    pub(crate) fn forget_of(&mut self, tenant: TenantId, most: usize) -> bool {
        let rows = self.kept.after(Some((tenant, Name::default(), Name::default())));
        let own: Vec<Topic> = rows
            .take_while(|row| row.tenant == tenant)
            .take(most)
            .map(Stored::key)
            .collect();
        for topic in &own {
            self.forget(topic);
        }
        self.memory().of(tenant) > 0
    }

    /// Retains an event for jobs that start waiting later, replacing any retained event with the same name and key.
    pub(crate) fn keep(&mut self, row: KeptEventRow) {
        self.forget(&Stored::key(&row));
        self.index.add(&row);
        self.kept.insert(row);
    }

    pub(crate) fn forget(&mut self, topic: &Topic) {
        if let Some(row) = self.kept.remove(topic) {
            self.index.remove(&row);
        }
    }

    /// Adds a job to the index of jobs that wait for events, if it is waiting for one.
    pub(crate) fn add(&mut self, tenant: TenantId, job: &Job, number: JobRef) {
        if let Some(topic) = topic(tenant, &job.spec) {
            self.jobs.entry(topic).or_default().insert((job.sequence, number));
        }
    }

    /// Removes a job from the index of jobs that wait for events, when the job is removed or is about to stop waiting.
    pub(crate) fn remove(&mut self, tenant: TenantId, job: &Job, number: JobRef) {
        if let Some(topic) = topic(tenant, &job.spec)
            && let Some(jobs) = self.jobs.get_mut(&topic)
        {
            jobs.remove(&(job.sequence, number));
            if jobs.is_empty() {
                self.jobs.remove(&topic);
            }
        }
    }

    pub(super) fn count(&self, tenant: TenantId, name: &Name, key: &Name) -> usize {
        self.jobs
            .get(&(tenant, name.clone(), key.clone()))
            .map_or(0, BTreeSet::len)
    }

    /// Checks that a new job does not exceed the limit on jobs that wait for the same event name and key. `earlier` is
    /// the number of such jobs that precede it in the same call.
    pub(crate) fn check_waiter_limit(&self, tenant: TenantId, spec: &JobSpec, earlier: usize) -> Result<(), Refusal> {
        match spec.awaited() {
            Some(wait) if self.count(tenant, &wait.name, &wait.key) + earlier >= WAITERS_MAX => {
                let allowed = format!("one for which fewer than {WAITERS_MAX} jobs wait");
                Err(out_of_range(
                    "wait_for",
                    format!("{} with the key {:?}", wait.name, wait.key),
                    &allowed,
                ))
            }
            _ => Ok(()),
        }
    }

    /// Returns the retained, previously published event that a new job is waiting for, if there is one.
    pub(crate) fn retained_event_for(
        &self,
        tenant: TenantId,
        spec: &JobSpec,
        now: Timestamp,
    ) -> Option<&Arc<ReceivedEvent>> {
        let row = self.kept.get(&topic(tenant, spec)?)?;
        (row.until > now && !spec.wait()?.only_new).then_some(&row.event)
    }

    /// Delivers a matching retained event to a job that is being accepted.
    pub(crate) fn deliver_retained(&self, tenant: TenantId, spec: &mut JobSpec, now: Timestamp) {
        if let Some(event) = self.retained_event_for(tenant, spec, now) {
            stop_waiting(spec, Some(Arc::clone(event)), false);
        }
    }
}

fn stop_waiting(spec: &mut JobSpec, event: Option<Arc<ReceivedEvent>>, is_growth: bool) {
    if let Some(wait) = spec.extras.as_mut().and_then(|extras| extras.wait.as_mut()) {
        (wait.over, wait.event, wait.is_growth) = (true, event, is_growth);
    }
}

impl Job {
    /// Returns whether the job is still waiting for its event.
    pub(crate) fn awaits_event(&self) -> bool {
        self.spec.awaited().is_some()
    }

    /// Returns when the job's wait for its event times out. The time is not known while the job waits for its parents
    /// in a workflow.
    pub(crate) fn waits_until(&self) -> Option<Timestamp> {
        let wait = self.spec.awaited().filter(|wait| wait.timeout != 0)?;
        self.available_at.checked_add(wait.timeout)
    }
}

impl Core {
    /// Delivers an event to the jobs and steps that are waiting for it, and retains it for later jobs. Returns the jobs that
    /// received it.
    pub(super) fn end_waits(&mut self, tenant: TenantId, new: &NewEvent) -> Vec<JobId> {
        let topic = (tenant, new.call.kind.clone(), new.key.clone());
        // No job may receive an older event from now on.
        self.waits.forget(&topic);
        let jobs = self.waits.jobs.remove(&topic).unwrap_or_default();
        if jobs.is_empty() && new.keep_for == 0 && self.steps.waiter_count(&topic) == 0 {
            return Vec::new();
        }
        let event = Arc::new(ReceivedEvent {
            id: new.id.clone(),
            payload: new.call.payload.clone(),
        });
        let mut woken = Vec::with_capacity(jobs.len());
        for (_, number) in jobs {
            woken.push(self.jobs[number].spec.id);
            self.end_event_wait(number, Some(Arc::clone(&event)));
        }
        woken.extend(self.deliver_to_steps(&topic, &event));
        if new.keep_for != 0 {
            let (until, (_, name, key)) = (self.meta.now.saturating_add(new.keep_for), topic);
            let row = KeptEventRow {
                tenant,
                name,
                key,
                event,
                until,
            };
            self.waits.keep(row);
        }
        woken
    }

    /// Returns the pinned memory that the delivery of an event adds, and the least that it frees.
    pub(super) fn pinned_change(&self, tenant: TenantId, new: &NewEvent) -> (u64, u64) {
        let (topic, bytes) = (
            (tenant, new.call.kind.clone(), new.key.clone()),
            new.call.payload.data.len() as u64,
        );
        let (mut added, mut freed) = (0, self.steps.waiter_count(&topic) as u64 * Step::default().memory());
        for (_, number) in self.waits.jobs.get(&topic).into_iter().flatten() {
            let job = &self.jobs[*number];
            if job.awaits_key() || job.spec.pins_job_of(job.charged().total() + bytes) {
                added += bytes;
            } else {
                freed += job.pinned_size();
            }
        }
        (added, freed)
    }

    /// Expires or releases a job whose wait for an event has timed out.
    pub(crate) fn event_timed_out(&mut self, number: JobRef) {
        let job = &self.jobs[number];
        let Some(wait) = job.spec.awaited() else { return };
        if wait.run_on_timeout {
            let tenant = self.tenants[self.dispatch.lanes()[job.lane].tenant].row.id;
            self.waits.remove(tenant, job, number);
            return self.end_event_wait(number, None);
        }
        let error = JobError {
            class: "event".into(),
            message: worded!(
                self,
                "no event {} within {} ms",
                "event {} was not published within {} ms",
                wait.name,
                wait.timeout
            )
            .into(),
            details: "".into(),
        };
        self.set_error(number, error);
        self.end_job(number, JobState::Expired, Bytes::new(), None);
    }

    /// Ends a job's wait for its event, and unblocks the job unless it is also waiting for something else.
    fn end_event_wait(&mut self, number: JobRef, event: Option<Arc<ReceivedEvent>>) {
        let (job, now) = (&self.jobs[number], self.meta.now);
        let (tenant, before) = (self.dispatch.lanes()[job.lane].tenant, job.spec.bytes());
        let is_due = job.state == JobState::Blocked && !job.awaits_parents();
        let state = if is_due && !job.awaits_key() {
            self.order_state(number)
        } else {
            job.state
        };
        let is_growth = event.is_some() && self.has(Feature::Pacing);
        self.move_job(number, state, |job| {
            let spec = Arc::make_mut(&mut job.spec);
            stop_waiting(spec, event, is_growth);
            if is_due {
                // The job's position in the start order and its expiry are measured from now.
                (job.available_at, spec.available_at) = (now, now);
            }
        });
        let more = self.jobs[number].spec.bytes() - before;
        self.job_bytes += more;
        self.charge_copies(more);
        self.tenants[tenant].bytes += more;
    }

    /// Checks that the indexes of waiting jobs and retained events are consistent, and that no job can start while it
    /// is waiting for an event.
    pub(crate) fn check_waits(&self) -> Result<(), String> {
        let mut rebuilt = Waits::default();
        for (number, job) in self.jobs.iter().filter(|(_, job)| job.awaits_event()) {
            rebuilt.add(self.tenants[self.dispatch.lanes()[job.lane].tenant].row.id, job, number);
            let waits = matches!(job.state, JobState::Scheduled | JobState::Blocked);
            holds(waits, || {
                format!("job {} is {:?} without its event", job.spec.id, job.state)
            })?;
        }
        self.waits.kept.iter().for_each(|row| rebuilt.index.add(row));
        same("jobs that wait for events", &self.waits.jobs, &rebuilt.jobs)?;
        same("the index of retained events", &self.waits.index, &rebuilt.index)
    }
}
