//! Unique jobs. For each tenant, kind and key, one job *holds* the key and at most one more waits for it.
//!
//! The key is released in the log entry that finishes or starts its holder, depending on the job's setting, so there is
//! no lock that could leak. This state is derived from the live jobs. Only a key that is held for a fixed period has
//! its own row.

mod apply;
mod check;
mod older_payload;
mod replays;
mod row;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

pub(crate) use apply::UniqueDecision;
pub use older_payload::OLDER_PAYLOAD_TAG;
pub use row::{OnConflict, Unique, UniqueRow, Until};

use crate::collections::refs::{JobRef, TenantRef};
use crate::collections::table::Table;
use crate::core::Core;
use crate::jobs::job::{JobSpec, JobState};
use crate::jobs::live::Job;
use crate::memory::TenantTotals;
use crate::protocol::explain::KeyWait;
use crate::protocol::ids::{JobId, Name, TenantId, Timestamp};
use crate::storage::restore::{RestoreError, wrong};
use crate::storage::rows::{Rows, Stored};

/// A unique key with its scope: the tenant's table position, the job kind and the key.
type Key = (TenantRef, Name, Name);

/// The error class of a job that was cancelled because a newer job with its unique key superseded it.
pub const SUPERSEDED: &str = "Superseded";

/// Replaces the expiry of a unique key that is held for a fixed period, if its holder is superseded while running. The
/// key is then released when the holder finishes, in any state.
const UNTIL_HOLDER_FINISHES: Timestamp = Timestamp::MAX;

/// The job that holds a unique key, and the job that is waiting to hold it next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct KeyClaims {
    /// The job that holds the unique key. If the key is held for a fixed period, the job may already have finished.
    holder: JobId,
    /// The table position of the job that receives the unique key next, if one is waiting.
    next: Option<JobRef>,
}

/// All unique keys that are held.
#[derive(Debug, Default)]
pub(crate) struct UniqueKeys {
    taken: Table<Key, KeyClaims>,
    /// The unique keys that are held for a fixed period.
    pub(crate) timed: Rows<UniqueRow>,
    /// The expiry time of each unique key that is held for a fixed period, earliest first.
    expiries: BTreeSet<(Timestamp, <UniqueRow as Stored>::Key)>,
    /// The memory usage of the unique keys that are held for a fixed period, and so can outlive their jobs.
    pub(crate) memory: TenantTotals,
}

/// Returns the memory usage of a unique key that is held for a fixed period, including its entries in three indexes.
fn memory(row: &UniqueRow) -> u64 {
    (448 + row.kind.len() + row.key.len()) as u64
}

impl UniqueKeys {
    pub(crate) fn restore(&mut self, row: UniqueRow) -> Result<(), String> {
        self.expiries.insert((row.until, Stored::key(&row)));
        self.memory.add(row.tenant, memory(&row));
        self.timed.restore(row)
    }

    /// Removes the key that an evicted job holds from memory, unless the key is held for a fixed time.
    pub(crate) fn evict_holder(&mut self, tenant: TenantRef, job: &Job) {
        if let Some(key) = key_of(tenant, &job.spec).filter(|_| job.holds_key()) {
            self.taken.remove(&key);
        }
    }

    /// Reverses `evict_holder`.
    pub(crate) fn load_holder(&mut self, tenant: TenantRef, job: &Job) {
        if let Some(key) = key_of(tenant, &job.spec).filter(|_| job.holds_key()) {
            self.taken.insert(
                key,
                KeyClaims {
                    holder: job.spec.id,
                    next: None,
                },
            );
        }
    }

    /// Returns when the next unique key that is held for a fixed period expires.
    pub(crate) fn first_end(&self) -> Option<Timestamp> {
        self.expiries
            .first()
            .map(|(until, _)| *until)
            .filter(|until| *until != UNTIL_HOLDER_FINISHES)
    }
}

/// Returns a job's unique key together with its scope (tenant and kind), if it has one.
fn key_of(tenant: TenantRef, spec: &JobSpec) -> Option<Key> {
    let unique = spec.unique()?;
    Some((tenant, spec.kind.clone(), unique.key.clone()))
}

fn row_key((tenant, kind, key): &Key) -> <UniqueRow as Stored>::Key {
    (tenant.id(), kind.clone(), key.clone())
}

impl Job {
    /// Returns whether the job is waiting for another job to release its unique key.
    pub(crate) fn awaits_key(&self) -> bool {
        self.rare.as_ref().is_some_and(|rare| rare.awaits_key)
    }

    /// Returns whether the job's own state shows that it holds its unique key. Always false for a key that is held for
    /// a fixed period, which has its own row.
    pub(crate) fn holds_key(&self) -> bool {
        let until = self.spec.unique().map(|unique| unique.until);
        !self.awaits_key()
            && match until {
                Some(Until::Finished) => true,
                Some(Until::Started) => self.started_at == 0,
                Some(Until::For(_)) | None => false,
            }
    }
}

impl Core {
    /// Returns whether the unique key of `spec` is currently held.
    pub(crate) fn is_key_held(&self, tenant: TenantRef, spec: &JobSpec) -> bool {
        self.key_holder(tenant, spec).is_some()
    }

    /// Returns the job that holds the unique key of `spec`, if the key is in memory.
    pub(crate) fn key_holder(&self, tenant: TenantRef, spec: &JobSpec) -> Option<JobId> {
        Some(self.unique.taken.get(&key_of(tenant, spec)?)?.holder)
    }

    /// Returns whether this job holds a unique key for which another job waits.
    pub(crate) fn has_key_successor(&self, tenant: TenantRef, spec: &JobSpec) -> bool {
        let taken = key_of(tenant, spec).and_then(|key| self.unique.taken.get(&key));
        taken.is_some_and(|taken| taken.holder == spec.id && taken.next.is_some())
    }

    /// Returns whether finishing a live job would leave its unique key free for the next enqueue.
    pub(crate) fn leaves_key_free(&self, number: JobRef) -> bool {
        let job = &self.jobs[number];
        let key = key_of(self.dispatch.lanes()[job.lane].tenant, &job.spec);
        key.filter(|_| job.holds_key() || self.is_replay(number))
            .and_then(|key| self.claims_against(&job.spec, *self.unique.taken.get(&key)?))
            .is_some_and(|taken| taken.holder == job.spec.id && taken.next.is_none())
    }

    /// If the job is waiting for its unique key, describes the job that holds the key and when it is released.
    pub(crate) fn key_wait(&self, number: JobRef) -> Option<KeyWait> {
        let job = &self.jobs[number];
        let key = key_of(self.dispatch.lanes()[job.lane].tenant, &job.spec).filter(|_| job.awaits_key())?;
        let holder = self.unique.taken.get(&key)?.holder;
        let timed = self.unique.timed.get(&row_key(&key));
        Some(KeyWait {
            holder,
            state: self.resident_number(holder).map(|holder| self.jobs[holder].state),
            until: timed
                .map(|row| row.until)
                .filter(|until| *until != UNTIL_HOLDER_FINISHES)
                .unwrap_or_default(),
            key: key.2,
        })
    }

    /// Rebuilds the index of which job holds and which job waits for each unique key, once all jobs have been restored.
    pub(crate) fn restore_unique_keys(&mut self) -> Result<(), RestoreError> {
        let mut taken = Vec::new();
        for row in self.unique.timed.iter() {
            let key = (
                self.number_of(row.tenant, "a unique key")?,
                row.kind.clone(),
                row.key.clone(),
            );
            taken.push((key, row.job));
        }
        let mut waiting = Vec::new();
        for (number, job) in self.jobs.iter() {
            let Some(key) = key_of(self.dispatch.lanes()[job.lane].tenant, &job.spec) else {
                continue;
            };
            if job.awaits_key() {
                waiting.push((key, number));
            } else if job.holds_key() {
                taken.push((key, job.spec.id));
            }
        }
        for (key, holder) in taken {
            let name = key.2.clone();
            if self
                .unique
                .taken
                .insert(key, KeyClaims { holder, next: None })
                .is_some()
            {
                return wrong(format!("two jobs hold the unique key {name:?}"));
            }
        }
        for (key, number) in waiting {
            let before = self.unique.taken.get(&key).copied();
            let Some(KeyClaims { holder, next: None }) = before else {
                return wrong(format!(
                    "a job is waiting for the unique key {:?}, which {before:?} holds",
                    key.2
                ));
            };
            let next = Some(number);
            self.unique.taken.insert(key, KeyClaims { holder, next });
        }
        Ok(())
    }

    /// Makes a newly accepted job the holder of its unique key, or the next in line for it.
    pub(crate) fn join_unique_key(&mut self, tenant: TenantRef, number: JobRef) {
        let job = &self.jobs[number];
        let Some(key) = key_of(tenant, &job.spec) else {
            return;
        };
        if job.awaits_key() {
            if let Some(taken) = self.unique.taken.get(&key).copied() {
                let next = Some(number);
                self.unique.taken.insert(key, KeyClaims { next, ..taken });
            }
        } else {
            self.take_unique_key(key, number);
        }
    }

    fn take_unique_key(&mut self, key: Key, number: JobRef) {
        let job = &self.jobs[number];
        let holder = job.spec.id;
        if let Some(Until::For(time)) = job.spec.unique().map(|unique| unique.until) {
            let (tenant, kind, name) = row_key(&key);
            let row = UniqueRow {
                tenant,
                kind,
                key: name,
                job: holder,
                until: self.meta.now.saturating_add(time),
            };
            self.unique.expiries.insert((row.until, Stored::key(&row)));
            self.unique.memory.add(row.tenant, memory(&row));
            self.unique.timed.insert(row);
        }
        self.unique.taken.insert(key, KeyClaims { holder, next: None });
    }

    /// Releases the unique key of a job that has just started, if the job holds it only until it starts.
    pub(crate) fn release_key_on_start(&mut self, tenant: TenantRef, number: JobRef) {
        let spec = &self.jobs[number].spec;
        let until = spec.unique().map(|unique| unique.until);
        if until == Some(Until::Started) {
            let (id, key) = (spec.id, key_of(tenant, spec));
            self.free_if_held(key, id);
        }
    }

    /// Releases the unique key of a job that has finished and been removed from the table position `number`. A key that
    /// is held for a fixed period stays held if the job succeeded or is an SQS message.
    pub(crate) fn release_key_on_finish(&mut self, tenant: TenantRef, spec: &JobSpec, number: JobRef, state: JobState) {
        let Some(key) = key_of(tenant, spec) else { return };
        let Some(taken) = self.unique.taken.get(&key).copied() else {
            return;
        };
        if taken.next == Some(number) {
            self.unique.taken.insert(key, KeyClaims { next: None, ..taken });
            return;
        }
        let timed = self.unique.timed.get(&row_key(&key));
        // A replay does not keep a timed key, because it could no longer yield the key once it has finished.
        let outlasts = timed.is_some_and(|row| row.until != UNTIL_HOLDER_FINISHES) && !self.treats_as_replay(spec);
        if !outlasts || (state != JobState::Succeeded && spec.sqs().is_none()) {
            self.free_if_held(Some(key), spec.id);
        }
    }

    /// Converts a unique key that is held for a fixed period into one that is held until its job finishes.
    fn hold_until_end(&mut self, key: &Key) {
        let (key, keys) = (row_key(key), &mut self.unique);
        keys.timed.change(&key, |row| {
            keys.expiries.remove(&(row.until, key.clone()));
            row.until = UNTIL_HOLDER_FINISHES;
            keys.expiries.insert((row.until, key.clone()));
        });
    }

    /// Releases the unique key of `spec` if `holder` holds it.
    pub(crate) fn release_key(&mut self, tenant: TenantRef, spec: &JobSpec, holder: JobId) {
        self.free_if_held(key_of(tenant, spec), holder);
    }

    fn free_if_held(&mut self, key: Option<Key>, holder: JobId) {
        let held = |key: &Key| self.unique.taken.get(key).is_some_and(|taken| taken.holder == holder);
        if let Some(key) = key.filter(held) {
            self.free_unique_key(&key);
        }
    }

    /// Releases a unique key, and passes it to the job that is waiting for it, if any.
    fn free_unique_key(&mut self, key: &Key) {
        if let Some(row) = self.unique.timed.remove(&row_key(key)) {
            self.unique.expiries.remove(&(row.until, Stored::key(&row)));
            self.unique.memory.remove(row.tenant, memory(&row));
        }
        let Some(next) = self.unique.taken.remove(key).and_then(|taken| taken.next) else {
            return;
        };
        self.jobs[next].rare().awaits_key = false;
        self.take_unique_key(key.clone(), next);
        self.mark_job(next);
        if self.jobs[next].state == JobState::Blocked && self.due_state(next) == JobState::Available {
            self.move_job(next, JobState::Available, |_| {});
        }
    }

    /// Releases all unique keys of a tenant that has no live jobs, when it is purged.
    pub(crate) fn forget_unique_keys_of(&mut self, tenant: TenantId) {
        let rows = self
            .unique
            .timed
            .after(Some((tenant, Name::default(), Name::default())));
        let own = rows.take_while(|row| row.tenant == tenant);
        let keys: Vec<Key> = own
            .map(|row| (TenantRef::of(tenant), row.kind.clone(), row.key.clone()))
            .collect();
        for key in keys {
            self.free_unique_key(&key);
        }
    }

    /// Releases the unique key whose fixed holding period ends first, if it has expired. Returns whether a key was
    /// released.
    pub(crate) fn free_due_key(&mut self) -> bool {
        let due = self
            .unique
            .expiries
            .first()
            .filter(|(until, _)| *until <= self.meta.now);
        let Some((_, (tenant, kind, name))) = due.cloned() else {
            return false;
        };
        self.free_unique_key(&(TenantRef::of(tenant), kind, name));
        true
    }
}
