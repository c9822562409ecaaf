//! Models enqueues and redrives, including duplicates and default options.

use muster_core::{
    DeadCommand, Enqueued, JobId, JobSpec, JobState, LimitLevel, Name, Priority, Refusal, Reply, SECOND_RELEASE,
    SetDefaults, Start, Timestamp,
};

use super::commands::{MemoryFloors, expect};
use super::{Check, Job, Model, Redrive};

/// Returns true if two enqueue requests count as duplicates when they share an id or idempotency key, because they have
/// the same kind, version and payload.
fn is_same_request(a: &JobSpec, b: &JobSpec) -> bool {
    a.kind == b.kind && a.schema_version == b.schema_version && a.payload == b.payload
}

/// The expected reply to an enqueue.
enum Verdict {
    New,
    Existed(JobId),
    Refused(fn(&Refusal) -> bool, &'static str),
}

impl Model {
    /// Predicts the reply to an enqueue, ignoring the quota.
    fn predict_enqueue_ignoring_quota(&self, spec: &JobSpec, known: MemoryFloors) -> Verdict {
        let Some(tenant) = self.tenant(&spec.tenant) else {
            return Verdict::Refused(|refusal| matches!(refusal, Refusal::UnknownTenant(_)), "UnknownTenant");
        };
        if let Some(first) = self.known(spec.id, known) {
            if first.tenant != tenant.id {
                return Verdict::Refused(|_| true, "a refusal");
            }
            if is_same_request(&first.spec, spec) {
                return Verdict::Existed(spec.id);
            }
            return Verdict::Refused(
                |refusal| matches!(refusal, Refusal::Conflict { what, .. } if &**what == "id"),
                "Conflict by id",
            );
        }
        let holder = spec.idempotency_key.as_ref().and_then(|key| {
            self.jobs.iter().find(|job| {
                job.tenant == tenant.id
                    && job.spec.idempotency_key.as_ref() == Some(key)
                    && self.known(job.spec.id, known).is_some()
            })
        });
        match holder {
            Some(first) if is_same_request(&first.spec, spec) => Verdict::Existed(first.spec.id),
            Some(_) => Verdict::Refused(
                |refusal| matches!(refusal, Refusal::Conflict { what, .. } if &**what == "idempotency_key"),
                "Conflict by idempotency_key",
            ),
            None if spec.history_searched < known.ended_floor => Verdict::Refused(
                |refusal| matches!(refusal, Refusal::SearchHistoryAgain { .. }),
                "SearchHistoryAgain",
            ),
            None if self.too_costly(spec) => Verdict::Refused(
                |refusal| matches!(refusal, Refusal::OutOfRange { field, .. } if field.ends_with("cost")),
                "OutOfRange of a cost",
            ),
            None => Verdict::New,
        }
    }

    fn predict_enqueue(&self, spec: &JobSpec, known: MemoryFloors) -> Verdict {
        match self.predict_enqueue_ignoring_quota(spec, known) {
            Verdict::New if self.over_quota(spec, &[]) => Verdict::Refused(
                |refusal| matches!(refusal, Refusal::QuotaExceeded { .. }),
                "QuotaExceeded",
            ),
            verdict => verdict,
        }
    }

    pub fn enqueue(
        &mut self,
        spec: &JobSpec,
        answer: &Result<Enqueued, Refusal>,
        known: MemoryFloors,
        from: Option<JobId>,
    ) -> Check {
        let is_paced = from.is_some() && answer.is_ok() && self.may_pace_redrive(spec);
        let verdict = if is_paced || self.unblocks(spec, from) {
            self.predict_enqueue_ignoring_quota(spec, known)
        } else {
            self.predict_enqueue(spec, known)
        };
        match (verdict, answer) {
            (
                Verdict::New,
                Ok(Enqueued {
                    job,
                    state,
                    existed: false,
                    sequence: 0,
                }),
            ) if *job == spec.id => {
                self.accept(spec, from);
                let made = self.jobs.last().expect("just made");
                expect(made.is(*state), "the state of a new job", answer)
            }
            (
                Verdict::Existed(id),
                Ok(Enqueued {
                    job,
                    state,
                    existed: true,
                    sequence: 0,
                }),
            ) if *job == id => {
                let first = self.job(id).expect("known");
                expect(first.is(*state), &format!("{:?}", first.states), answer)
            }
            (Verdict::Refused(test, wanted), Err(refusal)) => expect(test(refusal), wanted, answer),
            (Verdict::New, _) => Err(format!("expected a new job, the core said {answer:?}")),
            (Verdict::Existed(id), _) => Err(format!("expected the existing job {id}, the core said {answer:?}")),
            (Verdict::Refused(_, wanted), _) => Err(format!("expected {wanted}, the core said {answer:?}")),
        }
    }

    pub fn accept(&mut self, spec: &JobSpec, redriven_from: Option<JobId>) {
        let now = self.now;
        let mut spec = spec.clone();
        if redriven_from.is_none() {
            self.apply_defaults(&mut spec);
        }
        spec.available_at = self.start_of(&spec).max(now);
        let tenant = self.tenant(&spec.tenant).expect("judged").id;
        let order = self.position_of(&spec, redriven_from);
        let state = if spec.available_at > now {
            JobState::Scheduled
        } else if self.is_first_in_order(&spec, order) {
            JobState::Available
        } else {
            JobState::Blocked
        };
        self.tenant_of(tenant).enqueued += 1;
        self.take_enqueue_token(tenant);
        self.jobs.push(Job {
            tenant,
            states: vec![state],
            due: (spec.available_at, spec.available_at),
            order,
            enqueued_at: now,
            attempts: 0,
            failures: 0,
            crashes: 0,
            lease: None,
            cancel_until: 0,
            past: Vec::new(),
            steps: Vec::new(),
            step_bytes: 0,
            leases: Vec::new(),
            returns: 0,
            cancel_asked: false,
            redriven_from,
            result: None,
            ended: None,
            leaves_at: 0,
            changed: self.index,
            notes: Default::default(),
            spec,
        });
    }

    /// Returns the earliest start time of a job that is accepted now.
    pub fn start_of(&self, spec: &JobSpec) -> Timestamp {
        match spec.start {
            Start::Available => spec.available_at,
            Start::After(delay) => self.now + delay,
            Start::At(at) => at,
        }
    }

    pub fn enqueue_many(
        &mut self,
        jobs: &[JobSpec],
        all_or_nothing: bool,
        reply: &Reply,
        known: MemoryFloors,
    ) -> Check {
        let Reply::EnqueuedMany(answers) = reply else {
            // An unknown tenant may be reported with one error for the whole call.
            let tenant_is_unknown = jobs.iter().all(|spec| self.tenant(&spec.tenant).is_none());
            return expect(
                tenant_is_unknown && matches!(reply, Reply::Refused(_)),
                "EnqueuedMany",
                reply,
            );
        };
        expect(answers.len() == jobs.len(), "one answer per job", reply)?;
        let refused = answers
            .iter()
            .position(|answer| matches!(answer, Err(refusal) if !matches!(refusal, Refusal::OtherItemRefused { .. })));
        let other = |answer: &Result<Enqueued, Refusal>| matches!(answer, Err(Refusal::OtherItemRefused { .. }));
        if !all_or_nothing || refused.is_none() {
            for (spec, answer) in jobs.iter().zip(answers) {
                self.enqueue(spec, answer, known, None)?;
            }
            return Ok(());
        }
        // No job was accepted. Each rejection must be justified by the previous state or by an earlier item.
        let first = refused.unwrap_or_default();
        // The items that would be new jobs, which count towards the quota of later items.
        let mut new: Vec<&JobSpec> = Vec::new();
        // Like `new`, but including the items that the quota rejects. A later item with the same id or idempotency key
        // adds no job.
        let mut seen: Vec<&JobSpec> = Vec::new();
        for (at, (spec, answer)) in jobs.iter().zip(answers).enumerate() {
            let within = seen.iter().any(|earlier| {
                earlier.id == spec.id
                    || (earlier.idempotency_key.is_some() && earlier.idempotency_key == spec.idempotency_key)
            });
            let adds_job = !within && matches!(self.predict_enqueue_ignoring_quota(spec, known), Verdict::New);
            let over = adds_job && self.over_quota(spec, &new);
            if adds_job {
                seen.push(spec);
            }
            if adds_job && !over {
                new.push(spec);
            }
            if over {
                expect(
                    matches!(answer, Err(Refusal::QuotaExceeded { .. })),
                    "QuotaExceeded",
                    answer,
                )?;
                continue;
            }
            if other(answer) {
                expect(
                    *answer == Err(Refusal::OtherItemRefused { item: first as u32 }),
                    "the first refused item",
                    answer,
                )?;
                if let Verdict::Refused(_, wanted) = self.predict_enqueue_ignoring_quota(spec, known) {
                    return Err(format!("item {at} should be refused by itself: {wanted}"));
                }
                continue;
            }
            match (self.predict_enqueue_ignoring_quota(spec, known), answer) {
                (Verdict::Refused(test, wanted), Err(refusal)) => expect(test(refusal), wanted, answer)?,
                (_, Err(Refusal::Conflict { .. })) if within => {}
                (Verdict::Existed(id), Ok(Enqueued { job, existed: true, .. })) if *job == id => {}
                _ => return Err(format!("item {at} of a refused call was answered {answer:?}")),
            }
        }
        Ok(())
    }

    pub fn redrive(&mut self, from: JobId, spec: &JobSpec, reply: &Reply, known: MemoryFloors) -> Check {
        let answer = match reply {
            Reply::Enqueued(enqueued) => Ok(*enqueued),
            Reply::Refused(refusal) => Err(refusal.clone()),
            other => return Err(format!("a redrive was answered {other:?}")),
        };
        let Some(tenant) = self.tenant(&spec.tenant) else {
            return expect(answer.is_err(), "UnknownTenant", reply);
        };
        // A retried redrive returns the job that the first call created, whatever has happened to the dead job since.
        if self.known(spec.id, known).is_some() {
            return self.enqueue(spec, &answer, known, Some(from));
        }
        if let Some(old) = self.known(from, known)
            && (old.tenant != tenant.id || !self.may_redrive(old))
        {
            return expect(answer.is_err(), "a refusal", reply);
        }
        if self.job(from).is_some_and(|old| old.tenant != tenant.id) && answer.is_err() {
            return Ok(());
        }
        self.enqueue(spec, &answer, known, Some(from))
    }

    pub fn dead(&mut self, command: &DeadCommand, reply: &Reply) -> Check {
        let refused = matches!(reply, Reply::Refused(_));
        match command {
            _ if self.level < SECOND_RELEASE => expect(refused, "a refusal", reply),
            DeadCommand::Redrive(redrive) if self.tenant(&redrive.tenant).is_none() => {
                expect(refused, "UnknownTenant", reply)
            }
            DeadCommand::Redrive(redrive) => {
                if self.redrives.iter().all(|known| known.id != redrive.id) {
                    self.redrives.push(Redrive {
                        id: redrive.id,
                        tenant: redrive.tenant.clone(),
                        under_way: true,
                        revived: 0,
                    });
                }
                expect(*reply == Reply::Done, "Done", reply)
            }
            DeadCommand::StopRedrive { tenant, id } => {
                let known = self
                    .redrives
                    .iter_mut()
                    .find(|known| known.id == *id && known.tenant == *tenant);
                let there = known.map(|known| known.under_way = false).is_some();
                expect(refused != there, "Done, or a refusal if it is not there", reply)
            }
            DeadCommand::Advance(_) => Ok(()),
        }
    }

    pub fn may_redrive(&self, job: &Job) -> bool {
        job.is(JobState::Dead) || (self.level >= 3 && (job.is(JobState::Cancelled) || job.is(JobState::Expired)))
    }

    pub fn set_defaults(&mut self, command: &SetDefaults, reply: &Reply) -> Check {
        let key = (command.tenant.clone(), command.level, command.name.clone());
        if self.level < SECOND_RELEASE || self.tenant(&key.0).is_none() || command.set.expires_in == Some(0) {
            return expect(matches!(reply, Reply::Refused(_)), "a refusal", reply);
        }
        // The generated commands always set or clear every option that the tests use, so the entry can simply be
        // replaced.
        self.defaults.insert(key, command.set.clone());
        let wanted = Reply::DefaultsSet(Box::new(command.set.clone()));
        expect(*reply == wanted, &format!("{wanted:?}"), reply)
    }

    /// Applies the defaults of the job's kind and queue. In these tests, an option that has its built-in default value
    /// counts as unset.
    fn apply_defaults(&self, spec: &mut JobSpec) {
        let of = |level, name: &Name| self.defaults.get(&(spec.tenant.clone(), level, name.clone()));
        let (kind, queue) = (of(LimitLevel::Kind, &spec.kind), of(LimitLevel::Queue, &spec.queue));
        let expires_in = kind
            .and_then(|own| own.expires_in)
            .or(queue.and_then(|own| own.expires_in));
        let priority = kind.and_then(|own| own.priority).or(queue.and_then(|own| own.priority));
        if spec.options.expires_in == 0 {
            spec.options.expires_in = expires_in.unwrap_or(0);
        }
        if spec.priority == Priority::Normal {
            spec.priority = priority.unwrap_or_default();
        }
    }
}
