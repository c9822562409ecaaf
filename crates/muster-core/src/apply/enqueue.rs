//! Accepts new jobs and detects duplicates.

use std::collections::HashMap;
use std::sync::Arc;

use super::out_of_range;
use super::quota::Planned;
use crate::collections::refs::{JobRef, LaneRef, OrderRef, TenantRef};
use crate::core::Core;
use crate::defaults::OptionSet;
use crate::jobs::job::{JobExtras, JobSpec, JobState};
use crate::jobs::lineage::SEQUENCE_POSITION_BITS;
use crate::jobs::live::{Job, Persistence, RareFields};
use crate::jobs::order::NO_ORDER;
use crate::jobs::prefetch::{PREFETCH_GROUP, PREFETCH_MIN};
use crate::level::Feature;
use crate::memory::Claim;
use crate::protocol::hash::{FixedState, fingerprint};
use crate::protocol::ids::{JobId, Name};
use crate::protocol::reply::{Enqueued, Refusal, Reply};
use crate::step::{FunctionState, Step};
use crate::storage::stored_text::worded;
use crate::tenants::limit::LimitLevel;
use crate::unique::{OnConflict, Unique, UniqueDecision};
use crate::workflow;

/// The result of checking whether an enqueued job is new or a duplicate.
pub(crate) enum Decision {
    /// The job is new. Contains its tenant's table position, and the fingerprint of its contents by which retries are
    /// recognised.
    Accept(TenantRef, u64),
    /// The job was already accepted.
    Existed(Enqueued),
}

/// The ids, keys and quota that the earlier jobs of an all-or-nothing enqueue would use, against which each later job
/// is checked.
#[derive(Default)]
struct EarlierItems {
    ids: HashMap<JobId, (Name, u64), FixedState>,
    keys: HashMap<(Name, Name), (JobId, u64), FixedState>,
    /// The earlier job of the call that has claimed each unique key, by tenant, kind and key.
    unique: HashMap<(TenantRef, Name, Name), JobId, FixedState>,
    planned: Planned,
    /// The number of the call's earlier jobs that wait for each event name and key.
    waits: HashMap<(Name, Name), usize, FixedState>,
    /// A running job that finishes and releases its unique key just before the new jobs are accepted, such as their
    /// parent.
    leaving: Option<JobId>,
}

impl Core {
    pub(crate) fn enqueue(&mut self, spec: JobSpec) -> Result<Enqueued, Refusal> {
        self.enqueue_from(spec, None)
    }

    /// Enqueues a job. For a redrive, `from` is the original job.
    pub(super) fn enqueue_from(&mut self, mut spec: JobSpec, from: Option<JobId>) -> Result<Enqueued, Refusal> {
        // A redrive keeps the options of the original job, so defaults do not apply.
        if from.is_none() {
            self.apply_defaults(&mut spec);
        }
        // A job can join a workflow only when the workflow is submitted, not through its own enqueue.
        if let Some(extras) = &mut spec.extras {
            extras.member = None;
            self.bind_message(&mut spec);
        }
        let (tenant, fingerprint) = match self.decide(&spec, from)? {
            Decision::Existed(first) => return Ok(first),
            Decision::Accept(tenant, fingerprint) => (tenant, fingerprint),
        };
        if spec.unique().is_none() {
            self.admit(tenant, &spec, None, from)?;
            return Ok(self.accept(tenant, spec, fingerprint, from));
        }
        match self.resolve_unique_conflict(tenant, &spec, from.is_some())? {
            UniqueDecision::Existed(holder) => {
                self.share_with(holder.job, &spec);
                self.remember_merged(tenant, spec, fingerprint, holder.job);
                Ok(holder)
            }
            UniqueDecision::Change(number) => {
                self.check_quota(tenant, &spec, Some(number))?;
                Ok(self.merge_into_waiting(tenant, number, spec, fingerprint))
            }
            UniqueDecision::Accept { instead_of } => {
                self.admit(tenant, &spec, instead_of, from)?;
                self.displace_key_holders(tenant, &spec);
                Ok(self.accept(tenant, spec, fingerprint, from))
            }
        }
    }

    pub(crate) fn enqueue_many(&mut self, mut jobs: Vec<JobSpec>, all_or_nothing: bool) -> Reply {
        if all_or_nothing {
            for spec in &mut jobs {
                self.apply_defaults(spec);
                self.bind_message(spec);
            }
            if let Some(refusals) = self.refuse_all(&jobs) {
                return Reply::EnqueuedMany(refusals.into_iter().map(Err).collect());
            }
            return self.as_admitted(|core| core.enqueue_many(jobs, false));
        }
        self.entry.events.reserve(jobs.len());
        let mut replies = Vec::with_capacity(jobs.len());
        let mut jobs = jobs.into_iter();
        while !jobs.as_slice().is_empty() {
            if jobs.len() >= PREFETCH_MIN {
                self.prefetch_specs(jobs.as_slice().iter());
            }
            replies.extend(jobs.by_ref().take(PREFETCH_GROUP).map(|spec| self.enqueue(spec)));
        }
        Reply::EnqueuedMany(replies)
    }

    /// Checks the jobs of an all-or-nothing enqueue. Returns `None` if all can be accepted, and otherwise an error for
    /// each job.
    pub(crate) fn refuse_all(&mut self, jobs: &[JobSpec]) -> Option<Vec<Refusal>> {
        let mut earlier = EarlierItems::default();
        let refusals: Vec<Option<Refusal>> = jobs.iter().map(|spec| self.refusal_among(spec, &mut earlier)).collect();
        let item = refusals.iter().position(Option::is_some)? as u32;
        Some(
            refusals
                .into_iter()
                .map(|own| own.unwrap_or(Refusal::OtherItemRefused { item }))
                .collect(),
        )
    }

    /// Returns the position and error of the first of `jobs` that would be rejected if they were enqueued together.
    /// `leaving` is a running job that succeeds just before they are accepted.
    pub(crate) fn first_refusal(&mut self, jobs: &[JobSpec], leaving: Option<JobRef>) -> Option<(usize, Refusal)> {
        let mut earlier = EarlierItems::default();
        if let Some(number) = leaving {
            earlier.planned = self.planned_without(number);
            earlier.leaving = self.leaves_key_free(number).then_some(self.jobs[number].spec.id);
        }
        jobs.iter()
            .enumerate()
            .find_map(|(at, spec)| Some((at, self.refusal_among(spec, &mut earlier)?)))
    }

    /// Returns the reason why a job would be rejected if all earlier jobs of the same call had been accepted.
    fn refusal_among(&mut self, spec: &JobSpec, earlier: &mut EarlierItems) -> Option<Refusal> {
        let (owner, fingerprint) = match self.decide(spec, None) {
            Err(refusal) => return Some(refusal),
            Ok(Decision::Existed(_)) => return None,
            Ok(Decision::Accept(owner, fingerprint)) => (owner, fingerprint),
        };
        if let Some((tenant, first)) = earlier.ids.get(&spec.id) {
            let same = *tenant == spec.tenant && *first == fingerprint;
            return (!same).then(|| conflict(spec.id, "id"));
        }
        if let Some(key) = &spec.idempotency_key {
            if let Some((first, other)) = earlier.keys.get(&(spec.tenant.clone(), key.clone())) {
                return (*other != fingerprint).then(|| conflict(*first, "idempotency_key"));
            }
            earlier
                .keys
                .insert((spec.tenant.clone(), key.clone()), (spec.id, fingerprint));
        }
        earlier.ids.insert(spec.id, (spec.tenant.clone(), fingerprint));
        let mut replaces_job = false;
        if let Some(unique) = spec.unique() {
            let key = (owner, spec.kind.clone(), unique.key.clone());
            match earlier.unique.get(&key) {
                Some(holder) if unique.on_conflict == OnConflict::Reject => {
                    let (holder, key) = (*holder, key.2);
                    return Some(Refusal::UniqueConflict { holder, key });
                }
                Some(_) => {}
                None => {
                    earlier.unique.insert(key, spec.id);
                    match self.resolve_unique_conflict(owner, spec, false) {
                        Err(Refusal::UniqueConflict { holder, .. }) if Some(holder) == earlier.leaving => {}
                        Err(refusal) => return Some(refusal),
                        Ok(UniqueDecision::Existed(holder)) if Some(holder.job) != earlier.leaving => return None,
                        Ok(UniqueDecision::Change(_) | UniqueDecision::Accept { instead_of: Some(_) }) => {
                            replaces_job = true;
                        }
                        Ok(_) => {}
                    }
                }
            }
        }
        if let Some(wait) = spec.awaited() {
            let before = earlier.waits.entry((wait.name.clone(), wait.key.clone())).or_default();
            if let Err(refusal) = self.waits.check_waiter_limit(self.tenants[owner].row.id, spec, *before) {
                return Some(refusal);
            }
            *before += 1;
        }
        self.plan_quota(owner, spec, replaces_job, &mut earlier.planned).err()
    }

    /// Checks whether a job is new, a duplicate or invalid, and loads conflicting jobs. `redriven` is the original job
    /// of a redrive, whose idempotency key may be taken over.
    pub(crate) fn decide(&mut self, spec: &JobSpec, redriven: Option<JobId>) -> Result<Decision, Refusal> {
        let tenant = self.tenant_number(&spec.tenant)?;
        spec.options.check()?;
        if let Some(next) = spec.extras.as_ref().and_then(|extras| extras.on_cancel.as_ref()) {
            next.options.check().map_err(|error| error.within("on_cancel"))?;
        }
        if let Some(hook) = spec.on_failure() {
            self.needs(Feature::FailureHooks)?;
            hook.options.check().map_err(|error| error.within("on_failure"))?;
        }
        spec.unique().map_or(Ok(()), Unique::check)?;
        spec.extras.as_ref().map_or(Ok(()), |extras| extras.check())?;
        let fingerprint = fingerprint(spec);
        if let Some((owner, state, first)) = self.known(spec.id) {
            return if owner == tenant && first == fingerprint {
                Ok(Decision::Existed(self.duplicate_reply(spec.id, state)))
            } else {
                Err(conflict(spec.id, "id"))
            };
        }
        self.load_key_holders(tenant, spec);
        if let Some(key) = &spec.idempotency_key
            && let Some(holder) = self.keys.get(&(tenant, key.clone())).copied()
            && Some(holder) != redriven
            && let Some((_, state, first)) = self.known(holder)
        {
            return if first == fingerprint {
                Ok(Decision::Existed(self.duplicate_reply(holder, state)))
            } else {
                Err(conflict(holder, "idempotency_key"))
            };
        }
        if self.entry.claim == Claim::New || !(self.is_follow_up(spec) || spec.extends_batch() || spec.is_resend()) {
            self.check_not_suspended(tenant)?;
        }
        spec.check_blob()?;
        if spec.may_lose_blob(self.meta.now) {
            // As with a stale history search, the caller's preparation is out of date and must be repeated.
            return Err(Refusal::SearchHistoryAgain {
                searched: spec.history_searched,
                needed: self.meta.applied,
            });
        }
        if spec.history_searched < self.meta.ended_floor {
            return Err(Refusal::SearchHistoryAgain {
                searched: spec.history_searched,
                needed: self.meta.ended_floor,
            });
        }
        self.check_costs(tenant, spec)?;
        if spec.extras.is_some() {
            let owner = self.tenants[tenant].row.id;
            match spec.sqs() {
                Some(message) if message.generation == 0 => return Err(Refusal::unknown_sqs_queue(&spec.queue)),
                // As on AWS, a message whose delay exceeds the retention period is accepted and expires.
                Some(_) => {}
                None => self.check_deadline(spec)?,
            }
            self.check_max_wait(spec)?;
            self.check_entrance(owner, spec)?;
            self.check_adopted_children(spec)?;
            self.waits.check_waiter_limit(owner, spec, 0)?;
        }
        Ok(Decision::Accept(tenant, fingerprint))
    }

    /// Returns the reply to a retry of the enqueue with this id. If that enqueue was merged into another job through
    /// its unique key, the reply refers to that job.
    fn duplicate_reply(&mut self, id: JobId, state: JobState) -> Enqueued {
        let itself = Enqueued {
            job: id,
            state,
            existed: true,
            sequence: 0,
        };
        let Some(job) = self.merged_into(id) else { return itself };
        self.load_job(job);
        self.existing(job)
    }

    /// Rejects a job whose cost exceeds the burst of a rate limit, because it could never start. If a rule changes
    /// later, jobs that were already accepted wait instead.
    fn check_costs(&self, tenant: TenantRef, spec: &JobSpec) -> Result<(), Refusal> {
        let limits = &spec.options.limits;
        if self.dispatch.rule_set().len() == 0 || (limits.cost == 1 && limits.keys.iter().all(|key| key.cost == 1)) {
            return Ok(());
        }
        let (owner, tenant) = (tenant, &self.tenants[tenant].row.name);
        let check = |level: LimitLevel, tenant: &str, name: &str, field: &str, cost: u32| {
            let rules = self.dispatch.rule_set();
            let own = rules
                .of(level, tenant, name)
                .find(|rule| self.rule_applies_to(rule, owner));
            let shared = rules.shared_of(level, tenant, name).filter(|_| !self.is_exempt(owner));
            let rates = own.into_iter().chain(shared).filter_map(|rule| rule.rate);
            match rates.min_by_key(|rate| rate.burst) {
                Some(rate) if cost > rate.burst => {
                    let allowed = worded!(
                        self,
                        "at most {}, the burst of the limit of its {}",
                        "at most {}, the burst size of its {} limit",
                        rate.burst,
                        level.as_str()
                    );
                    Err(out_of_range(field, cost, &allowed))
                }
                _ => Ok(()),
            }
        };
        check(LimitLevel::Cluster, "", "", "cost", limits.cost)?;
        check(LimitLevel::Tenant, tenant, "", "cost", limits.cost)?;
        check(LimitLevel::Queue, tenant, &spec.queue, "cost", limits.cost)?;
        check(LimitLevel::Kind, tenant, &spec.kind, "cost", limits.cost)?;
        for key in &limits.keys {
            check(LimitLevel::Key, tenant, &key.key, "limit_keys.cost", key.cost)?;
        }
        Ok(())
    }

    /// Returns the tenant's table position, the state and the content fingerprint of a live or recently finished job.
    /// Loads the job if it is cold.
    pub(crate) fn known(&mut self, id: JobId) -> Option<(TenantRef, JobState, u64)> {
        self.load_job(id);
        self.known_in_memory(id)
    }

    /// Like [`Core::known`], for a job that is not cold.
    pub(crate) fn known_in_memory(&self, id: JobId) -> Option<(TenantRef, JobState, u64)> {
        if let Some(number) = self.resident_number(id) {
            let job = &self.jobs[number];
            return Some((self.dispatch.lanes()[job.lane].tenant, job.state, job.fingerprint));
        }
        let ended = self.recently_finished(id)?;
        Some((TenantRef::of(ended.tenant), ended.state, ended.fingerprint))
    }

    pub(crate) fn tenant_number(&self, name: &Name) -> Result<TenantRef, Refusal> {
        self.tenant_of
            .get(name)
            .copied()
            .ok_or_else(|| Refusal::UnknownTenant(name.clone()))
    }

    pub(crate) fn accept(
        &mut self,
        tenant: TenantRef,
        mut spec: JobSpec,
        fingerprint: u64,
        from: Option<JobId>,
    ) -> Enqueued {
        let now = self.meta.now;
        let (mut steps, function) = self.take_extras(tenant, &mut spec);
        let step_rows = if !steps.is_empty() && self.has(Feature::DurableFunctions) {
            std::mem::take(&mut steps)
        } else {
            Vec::new()
        };
        self.charge_copies_in(&spec);
        let awaits_parents = self.has_live_parents(&spec);
        spec.available_at = if awaits_parents {
            workflow::UNKNOWN
        } else {
            self.start_of(&spec)
        };
        let lane = self.lane_number(tenant, &spec, 0);
        self.share_names(tenant, lane, &mut spec);
        let id = spec.id;
        let available_at = spec.available_at;
        let mut sequence = self.next_sequence();
        self.entry.accepted += 1;
        let order = self.join_order(lane, &mut spec);
        if order != NO_ORDER {
            sequence = self.sequence_in(order, &spec, from, sequence);
        }
        let awaits_key = spec.unique().is_some() && self.is_key_held(tenant, &spec);
        let state = if awaits_parents {
            JobState::Blocked
        } else if available_at > now {
            JobState::Scheduled
        } else if awaits_key || spec.awaited().is_some() || self.must_wait(order, sequence) {
            JobState::Blocked
        } else {
            JobState::Available
        };
        self.effects.job(id, state, 0, fingerprint ^ available_at);
        let is_message = spec.sqs().is_some();
        let had_row = self.dirty.jobs.deleted.remove(&id);
        let number = self.place_job(
            tenant,
            Job {
                spec: Arc::new(spec),
                fingerprint,
                enqueued_at: now,
                available_at,
                sequence,
                changed_index: self.entry.index,
                started_at: 0,
                run: None,
                rare: (from.is_some() || awaits_key || !steps.is_empty() || function.is_some()).then(|| {
                    Box::new(RareFields {
                        redriven_from: from,
                        steps,
                        awaits_key,
                        function,
                        ..RareFields::default()
                    })
                }),
                lane,
                order,
                attempts: 0,
                failures: 0,
                crashes: 0,
                state,
                cancel_asked: false,
                dirty: false,
                charged_spec: 0,
                is_pinned: false,
                is_charged_as_running: false,
                kept: if had_row {
                    Persistence::Row
                } else {
                    Persistence::Nothing
                },
            },
        );
        if self.jobs[number].spec.unique().is_some() {
            self.join_unique_key(tenant, number);
            self.report_older_payload(number);
        }
        self.join_workflow(number);
        if !step_rows.is_empty() {
            self.inherit_steps(number, step_rows);
        }
        self.mark_job(number);
        if let Some(from) = from {
            self.record_redriven(from, id);
            self.track_redriven_run(tenant, number);
        }
        self.refresh_lane(lane);
        self.take_enqueue_token(tenant);
        let totals = &mut self.tenants[tenant].row.totals;
        totals.enqueued += 1;
        self.chart(tenant, |counts| counts.enqueued += 1);
        self.count_enqueued(number);
        self.defer_if_short(number);
        self.mark_tenant(tenant);
        Enqueued {
            job: id,
            state,
            existed: false,
            sequence: if is_message { sequence } else { 0 },
        }
    }

    /// Returns the sequence number for the next job that is accepted.
    pub(crate) fn next_sequence(&self) -> u64 {
        // The index stays below 2^40 (see `LeaseId::fence`). An overflow would affect only the order of otherwise equal
        // jobs.
        (self.entry.index << SEQUENCE_POSITION_BITS).wrapping_add(self.entry.accepted)
    }

    /// Applies the optional features of a job that is being accepted: adds it to its batch and delivers a retained
    /// event that it waits for. Returns the steps and the function's state with which it starts.
    fn take_extras(&mut self, tenant: TenantRef, spec: &mut JobSpec) -> (Vec<Step>, Option<Box<FunctionState>>) {
        let Some(extras) = &mut spec.extras else {
            return (Vec::new(), None);
        };
        extras.named = OptionSet::NONE;
        // The event of a redrive or replay was admitted with it.
        if let Some(wait) = &mut extras.wait {
            wait.is_growth = false;
        }
        let inherited = (std::mem::take(&mut extras.steps), extras.function.take());
        let owner = self.tenants[tenant].row.id;
        self.join_batch(owner, spec);
        self.waits.deliver_retained(owner, spec, self.meta.now);
        spec.extras.take_if(|extras| **extras == JobExtras::default());
        inherited
    }

    /// Returns the table position of the job's ordering key, creating the entry if necessary, or `NO_ORDER` if the job
    /// is not ordered. The job's copy of the key's name is replaced by a shared one.
    pub(crate) fn join_order(&mut self, lane: LaneRef, spec: &mut JobSpec) -> OrderRef {
        let outside = spec.extras.as_ref().is_some_and(|extras| extras.outside_order);
        let Some(ordering) = spec.ordering.as_mut().filter(|_| !outside) else {
            return NO_ORDER;
        };
        let order = self.order_number(self.dispatch.lanes()[lane].queue, &ordering.key);
        ordering.key.clone_from(&self.orders[order].key);
        order
    }
}

fn conflict(first: JobId, what: &str) -> Refusal {
    Refusal::Conflict {
        first,
        what: what.into(),
    }
}
