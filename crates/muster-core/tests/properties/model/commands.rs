//! Checks the state machine's reply to each command against the reference model, and applies the command to the model.

use muster_core::{
    Command, Feature, HistoryCommand, JobId, LEVEL_MAX, LogIndex, Name, Refusal, Reply, SECOND_RELEASE, SessionId,
    TenantSettings,
};

use super::limits::Bucket;
use super::{Check, How, Job, Model, Redrive, Session, Tenant};

/// The oldest log indexes for which the state machine still remembers finished jobs and closed sessions. The reference
/// model cannot predict them, so the test harness supplies them.
#[derive(Clone, Copy)]
pub struct MemoryFloors {
    pub ended_floor: LogIndex,
    pub closed_floor: LogIndex,
}

pub fn expect(condition: bool, wanted: &str, reply: &impl std::fmt::Debug) -> Check {
    if condition {
        Ok(())
    } else {
        Err(format!("expected {wanted}, the core said {reply:?}"))
    }
}

impl Model {
    /// Checks the state machine's reply to one command, and applies the command to the model.
    pub fn command(&mut self, command: &Command, reply: &Reply, known: MemoryFloors) -> Check {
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
                // Convert the reply, so that the change can be checked and applied like a `SetTenant`.
                let reply = match reply {
                    Reply::TenantChanged(reported) if **reported == settings => &Reply::Tenant(id),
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
                if rule.selector.shared && self.level < 6 {
                    return expect(matches!(reply, Reply::Refused(_)), "a refusal", reply);
                }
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
            Command::OpenKey { tenant, key, shared } => {
                let is_shared =
                    |limiter: &super::Limiter| *shared && limiter.shared && self.rule_for(limiter).is_some();
                let open =
                    |limiter: &super::Limiter| limiter.is_key(key) && (limiter.tenant == *tenant || is_shared(limiter));
                let closed = self.throttled.iter().filter(|(limiter, _)| !open(limiter));
                self.throttled = closed.cloned().collect();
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
                if Feature::DurableFunctions.is_active_at(level) {
                    // All generated steps have the same result.
                    let sizes = job.steps.iter().map(|name| name.len() + report.step.result.len());
                    job.step_bytes = sizes.sum::<usize>() as u64;
                }
                expect(*reply == Reply::Done, "Done", reply)
            }
            Command::Notes { said_at, notes } => self.notes(*said_at, notes, reply),
            // These commands are not generated or not modelled. `audit.rs` tests audited calls, and schedules have
            // their own property tests.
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
            | Command::Step(_)
            | Command::Sqs(_)
            | Command::SqsHandles(_)
            | Command::WriteRecord(_)
            | Command::StoreRecords(_)
            | Command::Pattern(_)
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

    /// Returns the job if the state machine still has it in memory: it is live, or finished at or after the log index
    /// `ended_floor`.
    pub fn known(&self, id: JobId, known: MemoryFloors) -> Option<&Job> {
        self.job(id)
            .filter(|job| job.ended.is_none_or(|index| index >= known.ended_floor))
    }

    pub fn job_mut(&mut self, id: JobId) -> &mut Job {
        self.jobs.iter_mut().find(|job| job.spec.id == id).expect("known")
    }
}
