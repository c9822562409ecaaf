//! Predicts the reply to each command.

use muster_core::{
    AttemptOutcome, CancelCommand, Command, DeadCommand, Enqueued, HistoryCommand, JobId, JobSpec, JobState, LEVEL_MAX,
    LeaseId, LimitLevel, LogIndex, Millis, Name, Priority, Refusal, Reply, ReportReply, SECOND_RELEASE, SessionId,
    SetDefaults, Start, TenantSettings, Timestamp, ranges,
};

use super::limits::Bucket;
use super::{Check, How, Job, Model, Redrive, Session, Taken, Tenant};

/// What the shell knows and the model cannot: how far back the core remembers ended jobs and closed sessions.
#[derive(Clone, Copy)]
pub struct Answer {
    pub ended_floor: LogIndex,
    pub closed_floor: LogIndex,
}

fn expect(condition: bool, wanted: &str, reply: &impl std::fmt::Debug) -> Check {
    if condition {
        Ok(())
    } else {
        Err(format!("expected {wanted}, the core said {reply:?}"))
    }
}

/// Kind, version and payload: what makes two requests the same.
fn alike(a: &JobSpec, b: &JobSpec) -> bool {
    a.kind == b.kind && a.schema_version == b.schema_version && a.payload == b.payload
}

/// What an enqueue must say.
enum Verdict {
    New,
    Existed(JobId),
    Refused(fn(&Refusal) -> bool, &'static str),
}

impl Model {
    /// Checks the reply to one command and does to the model what the command says.
    pub fn command(&mut self, command: &Command, reply: &Reply, known: Answer) -> Check {
        match command {
            Command::Bootstrap { cluster, .. } => {
                if self.cluster == 0 {
                    self.cluster = *cluster;
                }
                let same = self.cluster == *cluster;
                expect(
                    if same {
                        *reply == Reply::Done
                    } else {
                        matches!(reply, Reply::Refused(Refusal::OtherCluster { .. }))
                    },
                    if same { "Done" } else { "OtherCluster" },
                    reply,
                )
            }
            Command::Enqueue(spec) => {
                let answer = match reply {
                    Reply::Enqueued(enqueued) => Ok(*enqueued),
                    Reply::Refused(refusal) => Err(refusal.clone()),
                    other => return Err(format!("an enqueue was answered {other:?}")),
                };
                self.enqueue(spec, &answer, known, None)
            }
            Command::EnqueueMany { jobs, all_or_nothing } => self.enqueue_many(jobs, *all_or_nothing, reply, known),
            Command::Redrive { from, spec, by } => {
                let many = |redrive: &Redrive| redrive.id == *by && redrive.tenant == spec.tenant && redrive.under_way;
                if *by != 0 && !self.redrives.iter().any(many) {
                    return expect(matches!(reply, Reply::Refused(_)), "a refusal", reply);
                }
                self.redrive(*from, spec, reply, known)?;
                if let Some(many) = self.redrives.iter_mut().find(|redrive| redrive.id == *by) {
                    many.revived += u64::from(matches!(reply, Reply::Enqueued(job) if !job.existed));
                }
                Ok(())
            }
            Command::Cancel { tenant, job } => self.cancel(tenant, *job, reply, known),
            Command::OpenSession(spec) => {
                match self.session(spec.session).map(|session| session.open) {
                    Some(true) => return expect(*reply == Reply::Done, "Done", reply),
                    Some(false) => {
                        return expect(*reply == Reply::Refused(Refusal::SessionClosed), "SessionClosed", reply);
                    }
                    None => {}
                }
                if spec.proposed_after < known.closed_floor {
                    return expect(*reply == Reply::Refused(Refusal::SessionClosed), "SessionClosed", reply);
                }
                self.sessions.push(Session {
                    spec: (**spec).clone(),
                    credits: 0,
                    granted: 0,
                    gathers: None,
                    quiet: false,
                    open: true,
                    vouched_at: self.now,
                });
                expect(*reply == Reply::Done, "Done", reply)
            }
            Command::Report {
                session,
                results,
                credit_total,
            } => {
                let open = self.session(*session).is_some_and(|session| session.open);
                if !open && results.is_empty() {
                    return expect(*reply == Reply::Refused(Refusal::SessionClosed), "SessionClosed", reply);
                }
                let Reply::Reported(answers) = reply else {
                    return Err(format!("a report was answered {reply:?}"));
                };
                expect(answers.len() == results.len(), "one answer per result", reply)?;
                for (result, answer) in results.iter().zip(answers) {
                    self.report(result, *answer, known)?;
                }
                if let Some(session) = self
                    .sessions
                    .iter_mut()
                    .find(|held| held.spec.session == *session && held.open)
                {
                    session.credits = session.credits.max(*credit_total);
                }
                Ok(())
            }
            Command::QuietSession { session } => {
                if let Some(session) = self.sessions.iter_mut().find(|held| held.spec.session == *session) {
                    session.quiet = true;
                }
                self.done_or_closed(*session, reply)
            }
            Command::CloseSession { session } => self.end_session(*session, How::Uncounted, reply),
            Command::LoseSession { session } => self.end_session(*session, How::Crashed, reply),
            Command::Vouch { sessions } => {
                let now = self.now;
                for session in &mut self.sessions {
                    if session.open && sessions.contains(&session.spec.session) {
                        session.vouched_at = now;
                    }
                }
                expect(*reply == Reply::Done, "Done", reply)
            }
            Command::SetTenant {
                name,
                settings,
                create_only,
            } => self.set_tenant(name, settings, *create_only, reply),
            Command::ChangeTenant { name, changes } => {
                let Some(tenant) = self.tenant(name) else {
                    return expect(
                        matches!(reply, Reply::Refused(Refusal::UnknownTenant(_))),
                        "UnknownTenant",
                        reply,
                    );
                };
                let (id, settings) = (tenant.id, changes.on(&tenant.settings));
                // Told as a change, made like a setting.
                let reply = match reply {
                    Reply::TenantChanged(told) if **told == settings => &Reply::Tenant(id),
                    other => other,
                };
                self.set_tenant(name, &settings, false, reply)
            }
            Command::PauseQueue {
                tenant, queue, paused, ..
            } => {
                if self.tenant(tenant).is_none() {
                    return expect(
                        matches!(reply, Reply::Refused(Refusal::UnknownTenant(_))),
                        "UnknownTenant",
                        reply,
                    );
                }
                let queue = (tenant.clone(), queue.clone());
                self.paused.retain(|other| *other != queue);
                if *paused {
                    self.paused.push(queue);
                }
                expect(*reply == Reply::Done, "Done", reply)
            }
            Command::SetQueueWeight { tenant, queue, weight } => {
                if self.tenant(tenant).is_none() {
                    return expect(
                        matches!(reply, Reply::Refused(Refusal::UnknownTenant(_))),
                        "UnknownTenant",
                        reply,
                    );
                }
                let queue = (tenant.clone(), queue.clone());
                self.weights.retain(|(other, _)| *other != queue);
                if *weight > 0 {
                    self.weights.push((queue, *weight));
                }
                expect(*reply == Reply::Done, "Done", reply)
            }
            Command::PauseKind {
                tenant, kind, paused, ..
            } => {
                if self.tenant(tenant).is_none() {
                    return expect(
                        matches!(reply, Reply::Refused(Refusal::UnknownTenant(_))),
                        "UnknownTenant",
                        reply,
                    );
                }
                let kind = (tenant.clone(), kind.clone());
                self.paused_kinds.retain(|other| *other != kind);
                if *paused {
                    self.paused_kinds.push(kind);
                }
                expect(*reply == Reply::Done, "Done", reply)
            }
            Command::SetPriority { tenant, jobs, priority } => {
                let Some(tenant) = self.tenant(tenant).map(|tenant| tenant.id) else {
                    return Err("jobs have tenants".to_owned());
                };
                let index = self.index;
                let mut changed = 0;
                for id in jobs {
                    let job = self.jobs.iter_mut().find(|job| job.spec.id == *id);
                    let Some(job) = job.filter(|job| job.is_live() && job.tenant == tenant) else {
                        continue;
                    };
                    changed += u32::from(job.spec.priority != *priority);
                    if job.spec.priority != *priority {
                        job.changed = index;
                    }
                    job.spec.priority = *priority;
                }
                expect(*reply == Reply::Prioritised { changed }, "Prioritised", reply)
            }
            Command::Tick => {
                self.tick();
                expect(*reply == Reply::Done, "Done", reply)
            }
            Command::SetLimit(rule) => {
                let tenants = &rule.selector.tenants;
                if !tenants.ends_with('*') && self.tenant(tenants).is_none() {
                    return expect(
                        matches!(reply, Reply::Refused(Refusal::UnknownTenant(_))),
                        "UnknownTenant",
                        reply,
                    );
                }
                self.change_rules(|rules| {
                    rules.retain(|other| other.selector != rule.selector);
                    rules.push((**rule).clone());
                });
                expect(*reply == Reply::Done, "Done", reply)
            }
            Command::DeleteLimit(selector) => {
                self.change_rules(|rules| rules.retain(|other| other.selector != *selector));
                expect(*reply == Reply::Done, "Done", reply)
            }
            Command::OpenKey { tenant, key } => {
                let open = |limiter: &super::Limiter| limiter.is_key(tenant, key);
                self.throttled.retain(|(limiter, _)| !open(limiter));
                expect(*reply == Reply::Done, "Done", reply)
            }
            Command::ReleaseOrder { tenant, queue, key } => {
                self.release(tenant, queue, key);
                expect(*reply == Reply::Done, "Done", reply)
            }
            Command::Once {
                request,
                fingerprint,
                command,
                ..
            } => {
                let known_request = self.requests.iter().find(|(id, ..)| id == request);
                if let Some((_, first, answer)) = known_request {
                    let wanted = if first == fingerprint {
                        answer.clone()
                    } else {
                        Reply::Refused(Refusal::RequestReused { request: *request })
                    };
                    return expect(*reply == wanted, "what it was answered the first time", reply);
                }
                self.command(command, reply, known)?;
                self.requests.push((*request, *fingerprint, reply.clone()));
                Ok(())
            }
            Command::Dead(command) => self.dead(command, reply),
            Command::History(command) => match &**command {
                _ if self.level < SECOND_RELEASE => expect(matches!(reply, Reply::Refused(_)), "a refusal", reply),
                HistoryCommand::Set(set) => {
                    if let Some(rules) = &set.retention {
                        self.keep = rules[0].time;
                    }
                    expect(*reply == Reply::Done, "Done", reply)
                }
                HistoryCommand::Purge { .. } | HistoryCommand::Trim { .. } | HistoryCommand::Delete { .. } => {
                    expect(*reply == Reply::Done, "Done", reply)
                }
            },
            Command::Cancelling(command) => self.cancelling(command, reply, known),
            Command::SetDefaults(command) => self.set_defaults(command, reply),
            Command::KeepStep(report) => {
                let level = self.level;
                let held = |job: &&mut Job| job.lease.is_some_and(|lease| lease.id == report.lease);
                let job = self.jobs.iter_mut().find(|job| job.spec.id == report.job).filter(held);
                let Some(job) = job.filter(|_| level >= SECOND_RELEASE) else {
                    return expect(matches!(reply, Reply::Refused(_)), "a refusal", reply);
                };
                if !job.steps.contains(&report.step.name) {
                    job.steps.push(report.step.name.clone());
                }
                expect(*reply == Reply::Done, "Done", reply)
            }
            Command::Notes { said_at, notes } => self.notes(*said_at, notes, reply),
            // Not part of these histories, or of the model's: `audit.rs` looks after calls that leave records, and schedules have histories of
            // their own.
            Command::Cluster(_)
            | Command::Identity(_)
            | Command::Schedule(_)
            | Command::Audited { .. }
            | Command::Audit(_)
            | Command::Tenancy(_)
            | Command::Detach(_)
            | Command::Lease(_)
            | Command::Alert(_)
            | Command::Rollout(_)
            | Command::Debug(_)
            | Command::Settings(_)
            | Command::Operate(_)
            | Command::Batch(_)
            | Command::Event(_)
            | Command::Workflow(_) => Ok(()),
            Command::SetLevel { level } => {
                if *level < self.level {
                    return expect(
                        matches!(reply, Reply::Refused(Refusal::LevelFalls { .. })),
                        "LevelFalls",
                        reply,
                    );
                }
                if *level > LEVEL_MAX {
                    return expect(
                        matches!(reply, Reply::Refused(Refusal::OutOfRange { .. })),
                        "OutOfRange",
                        reply,
                    );
                }
                self.level = *level;
                expect(*reply == Reply::Done, "Done", reply)
            }
        }
    }

    fn done_or_closed(&self, session: SessionId, reply: &Reply) -> Check {
        let open = self.session(session).is_some_and(|session| session.open);
        let closed = *reply == Reply::Refused(Refusal::SessionClosed);
        expect(*reply == Reply::Done || (!open && closed), "Done", reply)
    }

    fn end_session(&mut self, id: SessionId, how: How, reply: &Reply) -> Check {
        self.done_or_closed(id, reply)?;
        if let Some(session) = self.sessions.iter_mut().find(|held| held.spec.session == id) {
            session.open = false;
        }
        for at in 0..self.jobs.len() {
            if self.jobs[at].lease.is_some_and(|lease| lease.session == id) {
                self.end_lease(at, how, None);
            }
        }
        Ok(())
    }

    fn set_tenant(&mut self, name: &Name, settings: &TenantSettings, create_only: bool, reply: &Reply) -> Check {
        let ages = settings.aging <= 31 * 86_400_000 || settings.aging == muster_core::AGING_STRICT;
        let guarantees = settings.guaranteed_slots <= 1_000_000;
        if !(1..=10_000).contains(&settings.weight) || !ages || !guarantees {
            return expect(
                matches!(reply, Reply::Refused(Refusal::OutOfRange { .. })),
                "OutOfRange",
                reply,
            );
        }
        if let Some(tenant) = self.tenants.iter_mut().find(|tenant| tenant.name == *name) {
            if create_only {
                return expect(
                    *reply == Reply::Refused(Refusal::TenantExists(name.clone())),
                    "TenantExists",
                    reply,
                );
            }
            tenant.set_enqueue_rate(settings.quota.enqueue_rate, self.now);
            tenant.settings = settings.clone();
            return expect(*reply == Reply::Tenant(tenant.id), "the tenant's id", reply);
        }
        let Reply::Tenant(id) = reply else {
            return Err(format!("a new tenant was answered {reply:?}"));
        };
        expect(
            self.tenants.iter().all(|tenant| tenant.id != *id),
            "an id of its own",
            reply,
        )?;
        self.tenants.push(Tenant {
            name: name.clone(),
            id: *id,
            settings: settings.clone(),
            enqueued: 0,
            started: 0,
            run_ms: 0,
            enqueue_rate: settings.quota.enqueue_rate.map(Bucket::new),
        });
        Ok(())
    }

    /// A job the core still knows: live, or ended not before the floor of its memory.
    fn known(&self, id: JobId, known: Answer) -> Option<&Job> {
        self.job(id)
            .filter(|job| job.ended.is_none_or(|index| index >= known.ended_floor))
    }

    /// Without a look at the quota.
    fn judge_but_quota(&self, spec: &JobSpec, known: Answer) -> Verdict {
        let Some(tenant) = self.tenant(&spec.tenant) else {
            return Verdict::Refused(|refusal| matches!(refusal, Refusal::UnknownTenant(_)), "UnknownTenant");
        };
        if let Some(first) = self.known(spec.id, known) {
            if first.tenant != tenant.id {
                return Verdict::Refused(|_| true, "a refusal");
            }
            if alike(&first.spec, spec) {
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
            Some(first) if alike(&first.spec, spec) => Verdict::Existed(first.spec.id),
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

    fn judge(&self, spec: &JobSpec, known: Answer) -> Verdict {
        match self.judge_but_quota(spec, known) {
            Verdict::New if self.over_quota(spec, &[]) => Verdict::Refused(
                |refusal| matches!(refusal, Refusal::QuotaExceeded { .. }),
                "QuotaExceeded",
            ),
            verdict => verdict,
        }
    }

    fn enqueue(
        &mut self,
        spec: &JobSpec,
        answer: &Result<Enqueued, Refusal>,
        known: Answer,
        from: Option<JobId>,
    ) -> Check {
        let verdict = if self.unblocks(spec, from) {
            self.judge_but_quota(spec, known)
        } else {
            self.judge(spec, known)
        };
        match (verdict, answer) {
            (
                Verdict::New,
                Ok(Enqueued {
                    job,
                    state,
                    existed: false,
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

    fn accept(&mut self, spec: &JobSpec, redriven_from: Option<JobId>) {
        let now = self.now;
        let mut spec = spec.clone();
        if redriven_from.is_none() {
            self.fill_in(&mut spec);
        }
        spec.available_at = self.start_of(&spec).max(now);
        let tenant = self.tenant(&spec.tenant).expect("judged").id;
        let order = self.place_of(&spec, redriven_from);
        let state = if spec.available_at > now {
            JobState::Scheduled
        } else if self.may_go(&spec, order) {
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
            leases: Vec::new(),
            returns: 0,
            cancel_asked: false,
            redriven_from,
            result: None,
            ended: None,
            leaves_at: 0,
            changed: self.index,
            said: Default::default(),
            spec,
        });
    }

    /// When a job that is accepted now may start.
    pub fn start_of(&self, spec: &JobSpec) -> Timestamp {
        match spec.start {
            Start::Available => spec.available_at,
            Start::After(delay) => self.now + delay,
            Start::At(at) => at,
        }
    }

    fn enqueue_many(&mut self, jobs: &[JobSpec], all_or_nothing: bool, reply: &Reply, known: Answer) -> Check {
        let Reply::EnqueuedMany(answers) = reply else {
            // A tenant that does not exist may be told once for all.
            let nobody = jobs.iter().all(|spec| self.tenant(&spec.tenant).is_none());
            return expect(nobody && matches!(reply, Reply::Refused(_)), "EnqueuedMany", reply);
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
        // None was accepted. Each refusal must be deserved, by what was there before or by an earlier item.
        let first = refused.unwrap_or_default();
        // Items that would be new, so that they count for the quota before those behind them.
        let mut new: Vec<&JobSpec> = Vec::new();
        // The same with those that the quota refuses: repeats of either bring nothing.
        let mut seen: Vec<&JobSpec> = Vec::new();
        for (at, (spec, answer)) in jobs.iter().zip(answers).enumerate() {
            let within = seen.iter().any(|earlier| {
                earlier.id == spec.id
                    || (earlier.idempotency_key.is_some() && earlier.idempotency_key == spec.idempotency_key)
            });
            let brings = !within && matches!(self.judge_but_quota(spec, known), Verdict::New);
            let over = brings && self.over_quota(spec, &new);
            if brings {
                seen.push(spec);
            }
            if brings && !over {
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
                if let Verdict::Refused(_, wanted) = self.judge_but_quota(spec, known) {
                    return Err(format!("item {at} should be refused by itself: {wanted}"));
                }
                continue;
            }
            match (self.judge_but_quota(spec, known), answer) {
                (Verdict::Refused(test, wanted), Err(refusal)) => expect(test(refusal), wanted, answer)?,
                (_, Err(Refusal::Conflict { .. })) if within => {}
                (Verdict::Existed(id), Ok(Enqueued { job, existed: true, .. })) if *job == id => {}
                _ => return Err(format!("item {at} of a refused call was answered {answer:?}")),
            }
        }
        Ok(())
    }

    fn redrive(&mut self, from: JobId, spec: &JobSpec, reply: &Reply, known: Answer) -> Check {
        let answer = match reply {
            Reply::Enqueued(enqueued) => Ok(*enqueued),
            Reply::Refused(refusal) => Err(refusal.clone()),
            other => return Err(format!("a redrive was answered {other:?}")),
        };
        let Some(tenant) = self.tenant(&spec.tenant) else {
            return expect(answer.is_err(), "UnknownTenant", reply);
        };
        // A repeat gets the first job whatever became of the dead one.
        if self.known(spec.id, known).is_some() {
            return self.enqueue(spec, &answer, known, Some(from));
        }
        if let Some(old) = self.known(from, known)
            && (old.tenant != tenant.id || !self.may_revive(old))
        {
            return expect(answer.is_err(), "a refusal", reply);
        }
        if self.job(from).is_some_and(|old| old.tenant != tenant.id) && answer.is_err() {
            return Ok(());
        }
        self.enqueue(spec, &answer, known, Some(from))
    }

    fn dead(&mut self, command: &DeadCommand, reply: &Reply) -> Check {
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

    pub fn may_revive(&self, job: &Job) -> bool {
        job.is(JobState::Dead) || (self.level >= 3 && (job.is(JobState::Cancelled) || job.is(JobState::Expired)))
    }

    fn cancel(&mut self, tenant: &Name, id: JobId, reply: &Reply, known: Answer) -> Check {
        if self.tenant(tenant).is_none() {
            return expect(
                matches!(reply, Reply::Refused(Refusal::UnknownTenant(_))),
                "UnknownTenant",
                reply,
            );
        }
        match self.cancel_one(tenant, id, None, known) {
            None => expect(*reply == Reply::Refused(Refusal::UnknownJob(id)), "UnknownJob", reply),
            Some(state) => expect(*reply == Reply::Cancelled(state), &format!("{state:?}"), reply),
        }
    }

    /// The state after it; `None`: the tenant has no such job.
    fn cancel_one(&mut self, tenant: &Name, id: JobId, grace: Option<Millis>, known: Answer) -> Option<JobState> {
        let owner = self.tenant(tenant).map(|tenant| tenant.id)?;
        let job = self.known(id, known).filter(|job| job.tenant == owner)?;
        if !job.is_live() {
            return Some(job.state());
        }
        if job.lease.is_none() {
            let at = self.jobs.iter().position(|job| job.spec.id == id).expect("known");
            self.finish(at, JobState::Cancelled);
            return Some(JobState::Cancelled);
        }
        let set = |level, name: &Name| self.graces.get(&(tenant.clone(), level, name.clone())).copied();
        let grace = grace
            .or_else(|| set(LimitLevel::Kind, &job.spec.kind))
            .or_else(|| set(LimitLevel::Queue, &job.spec.queue));
        let until = grace.filter(|_| self.level >= 3).map(|grace| self.now + grace);
        let job = self.job_mut(id);
        job.cancel_asked = true;
        if let Some(until) = until
            && (job.cancel_until == 0 || until < job.cancel_until)
        {
            job.cancel_until = until;
        }
        Some(JobState::Running)
    }

    fn cancelling(&mut self, command: &CancelCommand, reply: &Reply, known: Answer) -> Check {
        if self.level < SECOND_RELEASE {
            return expect(matches!(reply, Reply::Refused(_)), "a refusal", reply);
        }
        let (CancelCommand::Jobs { tenant, grace, .. } | CancelCommand::SetGrace { tenant, grace, .. }) = command;
        if self.tenant(tenant).is_none() || grace.is_some_and(|grace| grace > ranges::SPAN_MAX) {
            return expect(matches!(reply, Reply::Refused(_)), "a refusal", reply);
        }
        match command {
            CancelCommand::Jobs { jobs, .. } => {
                let states = jobs.iter().map(|job| self.cancel_one(tenant, *job, *grace, known));
                let states = Reply::CancelledEach(states.collect());
                expect(*reply == states, &format!("{states:?}"), reply)
            }
            CancelCommand::SetGrace { level, name, .. } => {
                let key = (tenant.clone(), *level, name.clone());
                match grace {
                    Some(grace) => self.graces.insert(key, *grace),
                    None => self.graces.remove(&key),
                };
                expect(*reply == Reply::Done, "Done", reply)
            }
        }
    }

    fn set_defaults(&mut self, command: &SetDefaults, reply: &Reply) -> Check {
        let key = (command.tenant.clone(), command.level, command.name.clone());
        if self.level < SECOND_RELEASE || self.tenant(&key.0).is_none() || command.set.expires_in == Some(0) {
            return expect(matches!(reply, Reply::Refused(_)), "a refusal", reply);
        }
        // These histories always set or clear all that they use.
        self.defaults.insert(key, command.set.clone());
        let wanted = Reply::DefaultsSet(Box::new(command.set.clone()));
        expect(*reply == wanted, &format!("{wanted:?}"), reply)
    }

    /// A job of these histories leaves open what it does not set.
    fn fill_in(&self, spec: &mut JobSpec) {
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

    /// At the end of an entry: what its cancels bring, by id.
    pub fn follow(&mut self) -> Vec<JobSpec> {
        let mut followers = std::mem::take(&mut self.followers);
        followers.sort_by_key(|spec| spec.id);
        for spec in &followers {
            self.accept(spec, None);
        }
        followers
    }

    pub fn job_mut(&mut self, id: JobId) -> &mut Job {
        self.jobs.iter_mut().find(|job| job.spec.id == id).expect("known")
    }

    fn report(&mut self, report: &muster_core::AttemptReport, answer: ReportReply, known: Answer) -> Check {
        // The token decides, whichever session brings it: a worker may report what it did before it reconnected.
        let found = self
            .jobs
            .iter()
            .position(|job| job.spec.id == report.job && job.lease.is_some_and(|lease| lease.id == report.lease));
        let Some(at) = found else {
            // The last report taken of a job is recognised when it comes again; of older ones that is left open.
            let job = self.job(report.job);
            let repeats = |(lease, _, taken): &(LeaseId, SessionId, Option<Taken>)| {
                let same = |taken: &Taken| taken.level < 3 || taken.outcome == report.outcome;
                *lease == report.lease && taken.as_ref().is_some_and(same)
            };
            let taken = job.is_some_and(|job| job.leases.iter().any(repeats));
            let last = job.is_some_and(|job| {
                let ended_by_it = job.is(JobState::Succeeded) || job.is(JobState::Dead);
                let remembered = job.ended.is_none_or(|index| ended_by_it && index >= known.ended_floor);
                remembered && job.leases.last().is_some_and(repeats)
            });
            let allowed = match answer {
                ReportReply::Accepted(_) => false,
                ReportReply::Repeated => taken,
                ReportReply::LeaseLost => !last,
            };
            return expect(allowed, "the lease to be lost or the report known", &answer);
        };
        let (how, wait) = match &report.outcome {
            AttemptOutcome::Succeeded { result } | AttemptOutcome::SucceededWith { result, .. } => {
                self.jobs[at].result = Some(result.clone());
                (How::Succeeded, None)
            }
            AttemptOutcome::Failed { retryable: false, .. } => (How::FailedForGood, None),
            AttemptOutcome::Failed { retry_after, .. } => {
                let given = *retry_after;
                (How::Failed, (given != 0).then_some((given, given)))
            }
            AttemptOutcome::Crashed { .. } => (How::Crashed, None),
            AttemptOutcome::Preempted => (How::Uncounted, None),
            AttemptOutcome::Snoozed { delay, .. } => (How::Uncounted, Some(self.put_off(at, *delay))),
            AttemptOutcome::Throttled { key, retry_after, .. } => {
                let wait = self.put_off(at, *retry_after);
                let job = &self.jobs[at];
                let carried = job.spec.options.limits.keys.iter().any(|own| own.key == *key);
                if carried {
                    let limiter = super::Limiter::key(&job.spec, key);
                    let until = self.now + wait.1;
                    self.throttle(limiter, until);
                }
                // It goes behind those that wait for the key; before level 3 it kept its place.
                let behind = (self.level >= 3).then_some((0, 0));
                (How::Uncounted, if carried { behind } else { Some(wait) })
            }
            AttemptOutcome::Cancelled if self.jobs[at].cancel_asked => (How::Cancelled, None),
            AttemptOutcome::Cancelled => (How::Failed, None),
        };
        let level = self.level;
        if let Some(last) = self.jobs[at].leases.last_mut() {
            last.2 = Some(Taken {
                outcome: report.outcome.clone(),
                level,
            });
        }
        self.end_lease(at, how, wait);
        let job = &mut self.jobs[at];
        match answer {
            ReportReply::Accepted(state) if job.is(state) => {
                job.states = vec![state];
                Ok(())
            }
            _ => Err(format!("expected Accepted({:?}), the core said {answer:?}", job.states)),
        }
    }
}
