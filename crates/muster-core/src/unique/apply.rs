//! Resolves a conflict on a unique key. The caller must have loaded the key's holder (`load_key_holders`).

use std::sync::Arc;

use bytes::Bytes;

use super::{Key, KeyClaims, OnConflict, Until, key_of, row_key};
use crate::apply::out_of_range;
use crate::collections::refs::{JobRef, TenantRef};
use crate::core::Core;
use crate::jobs::debug::DEBUG_KEY;
use crate::jobs::job::{JobSpec, JobState, Origin, Start};
use crate::jobs::lineage::UNKNOWN_SEQUENCE;
use crate::jobs::live::Persistence;
use crate::level::Feature;
use crate::protocol::hash::Effect;
use crate::protocol::ids::{JobId, Timestamp};
use crate::protocol::reply::{Enqueued, Event, Refusal};
use crate::schedule::marks;
use crate::storage::row::EndedJob;

/// The action to take for an enqueue with a unique key.
pub(crate) enum UniqueDecision {
    /// Accept the new job. `instead_of` is the waiting job with the same unique key, if any, that is cancelled in its
    /// favour.
    Accept { instead_of: Option<JobRef> },
    /// Create no new job, and give the new payload to this waiting job, which has the same unique key.
    Change(JobRef),
    /// Change nothing, and return this existing job, which has the same unique key.
    Existed(Enqueued),
}

impl Core {
    /// Decides how to resolve a conflict on the job's unique key, without changing any state.
    ///
    /// If `redriven` is true, a conflict is rejected under every policy, because a redrive must not change a job that
    /// was enqueued after the dead one.
    pub(crate) fn resolve_unique_conflict(
        &self,
        tenant: TenantRef,
        spec: &JobSpec,
        redriven: bool,
    ) -> Result<UniqueDecision, Refusal> {
        let accepted = Ok(UniqueDecision::Accept { instead_of: None });
        let (Some(unique), Some(key)) = (spec.unique(), key_of(tenant, spec)) else {
            return accepted;
        };
        let Some(all) = self.current_claims(&key) else {
            return accepted;
        };
        let Some(taken) = self.claims_against(spec, all) else {
            let instead_of = self.waiting_for_key(all);
            return Ok(UniqueDecision::Accept { instead_of });
        };
        let waiting = self.waiting_for_key(taken);
        let protected = waiting.filter(|number| self.treats_as_replay(spec) && !self.is_replay(*number));
        match unique.on_conflict {
            // The next signal has started another job, and the signals of the dead job have no other way to be read.
            OnConflict::Reject
                if spec.is_redriven_entity() && taken.next.is_none() && unique.until == Until::Finished =>
            {
                accepted
            }
            _ if redriven => Err(taken.refuse(&key)),
            OnConflict::Reject => Err(taken.refuse(&key)),
            OnConflict::ReturnExisting => Ok(match taken.next {
                _ if spec.sqs().is_some() || !self.is_being_cancelled(taken.holder) => {
                    UniqueDecision::Existed(self.existing(taken.holder))
                }
                Some(next) => UniqueDecision::Existed(self.existing(self.jobs[next].spec.id)),
                None => UniqueDecision::Accept { instead_of: None },
            }),
            _ if let Some(number) = protected => Ok(UniqueDecision::Existed(self.existing(self.jobs[number].spec.id))),
            OnConflict::Replace | OnConflict::Debounce
                if taken.next.is_some_and(|next| self.is_entity_redrive(next)) =>
            {
                Err(taken.refuse(&key))
            }
            OnConflict::Replace | OnConflict::Debounce => Ok(match waiting {
                Some(number) if taken.next.is_some() || self.accepts_new_payload(number) => {
                    UniqueDecision::Change(number)
                }
                _ => UniqueDecision::Accept { instead_of: None },
            }),
            OnConflict::Supersede => Ok(UniqueDecision::Accept { instead_of: waiting }),
        }
    }

    /// Returns whether a waiting job can take the payload of a later enqueue. A job that has opened waits or has
    /// continued is in progress, even while it waits, and the parent of a step's child needs the result for its own payload.
    fn accepts_new_payload(&self, number: JobRef) -> bool {
        let job = &self.jobs[number];
        !self.steps.has_waits(job.spec.id) && job.generation() == 0 && job.spec.parent_step().is_none()
    }

    fn is_entity_redrive(&self, number: JobRef) -> bool {
        self.jobs[number].spec.origin == Origin::Redrive && self.has_restart(number)
    }

    /// Returns whether a running job was asked to stop, and therefore cannot stand in for a new enqueue.
    fn is_being_cancelled(&self, job: JobId) -> bool {
        self.has(Feature::CancelledJobsYieldUniqueKey)
            && self
                .resident_number(job)
                .is_some_and(|number| self.jobs[number].cancel_asked)
    }

    /// Keeps a new payload in the redrive of `dead` from superseding a job with the same unique key that is blocked behind
    /// `dead`, and therefore runs later. That job holds the key, or has lost it and is first in its ordering key.
    pub(crate) fn keep_successor_newer(&mut self, tenant: TenantRef, spec: &mut JobSpec, dead: JobId) {
        let held = self.held_order_of(tenant, spec).filter(|(_, holder)| *holder == dead);
        let (Some((order, _)), Some(key)) = (held, key_of(tenant, spec)) else {
            return;
        };
        self.load_order_head(order);
        let holder = (self.current_claims(&key)).and_then(|taken| self.resident_number(taken.holder));
        let head = self.orders[order].line.first().map(|(_, _, number)| number);
        let mut candidates = holder.into_iter().chain(head).map(|number| &self.jobs[number]);
        let successor = candidates.find(|job| {
            job.order == order && key_of(tenant, &job.spec).as_ref() == Some(&key) && !self.treats_as_replay(&job.spec)
        });
        if let Some(successor) = successor {
            spec.backdate_new_payload(&successor.spec, successor.sequence);
        }
    }

    /// Removes the unique key from the redrive of `dead` if a job that is blocked behind `dead` holds that key. Otherwise each would wait for
    /// the other. Their ordering key keeps the two from running at the same time. Live work takes the key from a
    /// replay instead.
    pub(crate) fn yield_unique_key(&self, tenant: TenantRef, spec: &mut JobSpec, dead: JobId) {
        let taken = key_of(tenant, spec).and_then(|key| self.current_claims(&key));
        if self.has(Feature::RedriveKeepsOrder)
            && let Some(successor) = taken.and_then(|taken| self.resident_number(taken.holder))
            && self.held_order_of(tenant, spec) == Some((self.jobs[successor].order, dead))
            && (self.treats_as_replay(spec) || !self.is_replay(successor))
            && let Some(extras) = &mut spec.extras
        {
            let yielded = extras.unique.take();
            extras.yielded_unique = yielded
                .filter(|_| self.has(Feature::RedriveKeepsUniqueKey))
                .map(Box::new);
        }
    }

    /// Marks a job as shared if the enqueue `call`, which is merged into it because of its unique key, comes from
    /// outside the job's batch, schedule or parent, which then must not cancel the job.
    pub(crate) fn share_with(&mut self, job: JobId, call: &JobSpec) {
        let Some(number) = self.resident_number(job).filter(|_| self.has(Feature::SharedJobs)) else {
            return;
        };
        let own = &mut self.jobs[number].spec;
        let other_batch = (own.batch()).is_some_and(|place| call.batch().is_none_or(|of| of.batch != place.batch));
        let other_schedule = (own.run_of()).is_some_and(|(name, _)| call.run_of().is_none_or(|(of, _)| of != name));
        if (other_batch || other_schedule || own.owning_parent().is_some()) && !own.is_shared() {
            Arc::make_mut(own).extras.get_or_insert_default().shared = true;
            self.mark_job(number);
        }
    }

    /// Returns the job that holds a unique key and the job that is next in line for it, or `None` if the key is free. A
    /// key that was held for a fixed time counts as free once that time has passed, even if no `Tick` has released it
    /// yet.
    fn current_claims(&self, key: &Key) -> Option<KeyClaims> {
        let over = |row: &super::UniqueRow| row.until <= self.meta.now;
        let taken = self.unique.taken.get(key).copied()?;
        let free = taken.next.is_none() && self.unique.timed.get(&row_key(key)).is_some_and(over);
        (!free).then_some(taken)
    }

    /// Returns the waiting job that later enqueues with the same unique key modify: the next job in line for the key,
    /// or else the key's holder if it is neither running nor waiting to apply its success.
    fn waiting_for_key(&self, taken: KeyClaims) -> Option<JobRef> {
        let waits = |number: &JobRef| self.jobs[*number].run.is_none() && !self.jobs[*number].has_stored_success();
        taken.next.or_else(|| self.resident_number(taken.holder).filter(waits))
    }

    /// Returns the reply for an enqueue that resolves to an existing job with the same unique key. A job that is no
    /// longer in memory is reported as succeeded, because only an SQS message keeps its key after another outcome.
    pub(crate) fn existing(&self, job: JobId) -> Enqueued {
        let state = self
            .known_in_memory(job)
            .map_or(JobState::Succeeded, |(_, state, _)| state);
        Enqueued {
            job,
            state,
            existed: true,
            sequence: 0,
        }
    }

    /// Prepares a unique key for a job that is about to be accepted: cancels the jobs that it displaces, and releases
    /// the key if it has expired.
    pub(crate) fn displace_key_holders(&mut self, tenant: TenantRef, spec: &JobSpec) {
        let Some(key) = key_of(tenant, spec) else { return };
        if self.current_claims(&key).is_none() {
            if self.unique.taken.get(&key).is_some() {
                self.free_unique_key(&key);
            }
            return;
        }
        let Some(taken) = self.unique.taken.get(&key).copied() else {
            return;
        };
        if let Some(next) = taken.next.filter(|next| self.displaces(spec, Some(*next))) {
            self.explain_yield(next, spec.id);
            self.end_job(next, JobState::Cancelled, Bytes::new(), None);
        }
        match self.resident_number(taken.holder) {
            holder if !self.displaces(spec, holder) => {}
            Some(holder) if self.jobs[holder].has_stored_success() => self.hold_until_end(&key),
            Some(holder) => {
                self.explain_yield(holder, spec.id);
                self.hold_until_end(&key);
                self.cancel_live(tenant, holder, None);
            }
            None => self.free_unique_key(&key),
        }
    }

    /// Records as the error of a job that has stopped after its cancellation that a newer job has superseded it, if one has.
    pub(crate) fn explain_stop(&mut self, number: JobRef) {
        let key = key_of(self.tenant_of_job(number), &self.jobs[number].spec);
        let next = key.and_then(|key| self.unique.taken.get(&key)?.next);
        if let Some(next) = next.filter(|next| *next != number && !self.is_replay(number))
            && self.displaces(&self.jobs[next].spec, Some(number))
        {
            self.explain_yield(number, self.jobs[next].spec.id);
        }
    }

    /// Merges an enqueue into a waiting job with the same unique key, which takes the new payload and, if the conflict
    /// policy requires it, the new start time. From then on, the id of the enqueue resolves to that job.
    pub(crate) fn merge_into_waiting(
        &mut self,
        tenant: TenantRef,
        number: JobRef,
        spec: JobSpec,
        fingerprint: u64,
    ) -> Enqueued {
        let renews = self.has(Feature::ReplaceRestartsTimeLimits);
        let restart = self.restart_at(number, &spec);
        let job = &self.jobs[number];
        let previous = job.state;
        let keeps_debug = self.has(Feature::MergeKeepsDebugMode) && job.spec.is_debug();
        let is_redrive = self.has(Feature::RedriveKeepsUniqueKey) && job.spec.origin == Origin::Redrive;
        let payload_sequence = if spec.has_unknown_age() {
            Some(UNKNOWN_SEQUENCE)
        } else {
            ((is_redrive || job.spec.has_unknown_age()) && !spec.is_replay()).then(|| self.next_sequence())
        };
        let (id, lane, waited) = (job.spec.id, job.lane, previous == JobState::Available);
        // The checkpoint and steps of earlier attempts belong to the old payload.
        if job.rare.is_some() {
            self.load_steps(number);
            self.notes.forget_checkpoint(id);
            self.change_rare_fields(number, |rare| rare.steps = Vec::new());
            self.keep_only_signals(number);
        }
        let snapshot = self.before_change(lane);
        self.unindex(number);
        if renews {
            self.reset_attempts(number);
        }
        self.forget_bytes(tenant, number);
        let job = &mut self.jobs[number];
        let own = Arc::make_mut(&mut job.spec);
        own.payload.clone_from(&spec.payload);
        own.set_blob(None);
        let extras = own.extras.get_or_insert_default();
        extras.payload_sequence = payload_sequence.unwrap_or(extras.payload_sequence);
        extras.redrive_depth = spec.redrive_depth();
        if let Some(hook) = spec.on_failure() {
            own.extras.get_or_insert_default().on_failure = Some(Box::new(hook.clone()));
        }
        // Keep the schedule's metadata, by which the schedule recognises the job when it finishes.
        let run = if renews { own.run_of() } else { own.scheduled_by() };
        let marks = run.map(|(name, instant)| marks(name.into(), instant.into()));
        own.metadata.clone_from(&spec.metadata);
        own.add_metadata(marks.into_iter().flatten());
        if keeps_debug {
            own.add_metadata([(DEBUG_KEY.into(), "true".into())]);
        }
        own.schema_version = spec.schema_version;
        if let Some((start, available_at)) = restart {
            own.start = start;
            own.available_at = available_at;
            job.available_at = available_at;
        }
        if renews {
            self.restart_time_limits(number, &spec);
        }
        let own = Arc::clone(&self.jobs[number].spec);
        self.count_bytes(tenant, number);
        // A different schema version puts the job in a different lane.
        let other = self.lane_number(tenant, &own, self.dispatch.lanes()[lane].canary);
        self.jobs[number].lane = other;
        if other != lane {
            self.hold_lane(other);
        }
        if let Some((_, available_at)) = restart {
            self.jobs[number].state = if available_at > self.meta.now {
                JobState::Scheduled
            } else {
                self.due_state(number)
            };
        }
        self.index(number);
        self.after_change(lane, snapshot);
        self.lane_changed(id, lane, other, waited);
        self.mark_job(number);
        self.note_changed(tenant, number, fingerprint, previous);
        self.report_older_payload(number);
        self.share_with(id, &spec);
        self.remember_merged(tenant, spec, fingerprint, id);
        self.take_enqueue_token(tenant);
        self.mark_tenant(tenant);
        self.existing(id)
    }

    /// Rejects a job whose `run_at` is further ahead than the `max_wait` of its unique key allows. The API makes the
    /// same check for a relative delay.
    pub(crate) fn check_max_wait(&self, spec: &JobSpec) -> Result<(), Refusal> {
        let max_wait = spec.unique().map_or(0, |unique| unique.max_wait);
        let wait = self.start_of(spec) - self.meta.now;
        if max_wait == 0 || max_wait >= wait || !matches!(spec.start, Start::At(_)) {
            return Ok(());
        }
        let allowed = format!("at least the job's delay of {wait} ms");
        Err(out_of_range("unique.max_wait", format!("{max_wait} ms"), &allowed))
    }

    /// Returns the new start time of a waiting job whose payload is replaced by the enqueue `call` with the same unique
    /// key, or `None` if the job keeps its time.
    fn restart_at(&self, number: JobRef, call: &JobSpec) -> Option<(Start, Timestamp)> {
        let (job, unique, requested) = (&self.jobs[number], call.unique()?, self.start_of(call));
        if unique.on_conflict == OnConflict::Debounce {
            let latest = job.enqueued_at.saturating_add(unique.max_wait);
            let capped = unique.max_wait != 0 && latest < requested;
            return Some(if capped {
                (Start::Available, latest)
            } else {
                (call.start, requested)
            });
        }
        let too_late = call.deadline() != 0 && self.due_at(job) >= self.meta.now.saturating_add(call.deadline());
        let restarts = self.has(Feature::ReplaceRestartsTimeLimits) && (job.state == JobState::Retrying || too_late);
        restarts.then_some((call.start, requested))
    }

    /// Resets the attempt counts of a waiting job whose payload is being replaced, because the earlier attempts ran
    /// another payload. The job must not be indexed.
    fn reset_attempts(&mut self, number: JobRef) {
        let job = &mut self.jobs[number];
        (job.attempts, job.failures, job.crashes) = (0, 0, 0);
        if job.rare.is_some() {
            self.change_rare_fields(number, |rare| {
                (rare.error, rare.returned, rare.suspect) = (None, None, None);
            });
        }
    }

    /// Replaces the `deadline` and `expires_in` of a waiting job with those of `call`, the enqueue that replaces its
    /// payload, counted from now. The job must not be indexed.
    fn restart_time_limits(&mut self, number: JobRef, call: &JobSpec) {
        self.take_deadline(number);
        let (now, deadline, expires_in) = (self.meta.now, call.deadline(), call.options.expires_in);
        let own = Arc::make_mut(&mut self.jobs[number].spec);
        if own.options.expires_in != expires_in {
            own.options.expires_in = expires_in;
        }
        if expires_in != 0 {
            own.available_at = own.available_at.max(now);
        }
        let extras = own.extras.get_or_insert_default();
        (extras.deadline, extras.deadline_from) = (deadline, if deadline == 0 { 0 } else { now });
        self.add_deadline(number);
    }

    /// Subtracts a job's size from the memory and quota totals before the job is modified.
    pub(crate) fn forget_bytes(&mut self, tenant: TenantRef, number: JobRef) {
        let job = &mut self.jobs[number];
        if job.kept == Persistence::Paged {
            self.paged -= job.spec.payload.data.len() as u64;
            job.kept = Persistence::Row;
        }
        self.job_bytes -= job.memory();
        self.correlations.remove(tenant, job);
        self.tenants[tenant].bytes -= job.spec.bytes();
    }

    pub(crate) fn count_bytes(&mut self, tenant: TenantRef, number: JobRef) {
        let job = &self.jobs[number];
        self.job_bytes += job.memory();
        self.correlations.insert(tenant, job, number);
        self.tenants[tenant].bytes += job.spec.bytes();
    }

    fn note_changed(&mut self, tenant: TenantRef, number: JobRef, fingerprint: u64, previous: JobState) {
        let job = &self.jobs[number];
        let (id, state, attempts) = (job.spec.id, job.state, job.attempts);
        let detail = fingerprint ^ job.available_at;
        self.effects
            .note(Effect::JobReplaced, (id.0 >> 64) as u64 ^ id.0 as u64, detail);
        self.entry.events.push(Event::JobReplaced {
            tenant: self.tenants[tenant].row.id,
            job: id,
            previous,
            state,
            attempts,
            available_at: job.available_at,
            expires_at: match job.spec.options.expires_in {
                0 => 0,
                time => job.spec.available_at.saturating_add(time),
            },
            started: job.started_at != 0,
        });
    }

    /// If the enqueue with this id created no job because it was merged into a job with the same unique key, returns
    /// that job.
    pub(crate) fn merged_into(&self, id: JobId) -> Option<JobId> {
        self.recently_finished(id)?.merged_into.as_deref().copied()
    }

    /// Records an enqueue that was merged into the job `into` as if it were a finished job, so that a retry with the
    /// same id or idempotency key resolves to `into`.
    pub(crate) fn remember_merged(&mut self, tenant: TenantRef, mut spec: JobSpec, fingerprint: u64, into: JobId) {
        let owner = self.tenants[tenant].row.id;
        let (id, now, index) = (spec.id, self.meta.now, self.entry.index);
        if let Some(key) = &spec.idempotency_key {
            self.keys.insert((tenant, key.clone()), id);
        }
        let remembered = EndedJob {
            job: id,
            tenant: owner,
            state: JobState::Succeeded,
            fingerprint,
            idempotency_key: spec.idempotency_key.clone(),
            lease: None,
            report_digest: 0,
            merged_into: Some(Box::new(into)),
        };
        let number = self.ended.push(index, now, remembered);
        self.known.insert(id, number.into());
        self.entry.ended += 1;
        // The payload and metadata are never read again.
        spec.payload.data = Bytes::new();
        spec.metadata = Vec::new();
        let mut row = self.row_without_attempts(owner, spec, fingerprint);
        row.merged_into = Some(into);
        self.entry.events.push(Event::CallMerged(Arc::new(row)));
    }
}

impl JobSpec {
    /// Returns whether an enqueue from outside the job's batch or schedule was merged into the job, in which case that
    /// batch or schedule must not cancel it.
    pub(crate) fn is_shared(&self) -> bool {
        self.extras.as_ref().is_some_and(|extras| extras.shared)
    }
}

impl KeyClaims {
    fn refuse(self, key: &Key) -> Refusal {
        Refusal::UniqueConflict {
            holder: self.holder,
            key: key.2.clone(),
        }
    }
}
