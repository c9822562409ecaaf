//! Suspends, purges and removes tenants.

use bytes::Bytes;

use super::command::{PurgeReceipt, TenancyCommand};
use crate::apply::out_of_range;
use crate::attempt::AttemptEnd;
use crate::collections::refs::{Position, TenantRef};
use crate::core::{Core, DEFAULT_TENANT, SYSTEM_TENANT};
use crate::history::{Purge, Removed};
use crate::jobs::job::JobState;
use crate::level::Feature;
use crate::memory::MemoryCause;
use crate::protocol::command::TenantSettings;
use crate::protocol::hash::{Effect, text};
use crate::protocol::ids::{JobId, Name, TenantId};
use crate::protocol::query::JobFilter;
use crate::protocol::reply::{Event, Refusal, Reply};
use crate::storage::stored_text::worded;
use crate::tenants::limit::{LimitLevel, LimitSelector};
use crate::tenants::pauses::PauseTarget;

/// The maximum number of jobs and ordering keys that one command processes when it stops or purges a tenant's jobs,
/// which limits how long it blocks the state machine.
const CHUNK_MAX: usize = 1_000;
/// The character between the old name and the id in the name that a purged tenant is given. User-supplied names cannot
/// contain it.
const PURGED_SEPARATOR: char = '~';

impl Core {
    pub(crate) fn tenancy_command(&mut self, command: TenancyCommand) -> Result<Reply, Refusal> {
        self.needs(Feature::TenantLifecycle)?;
        match command {
            TenancyCommand::Suspend { name, note } => self.set_suspended(&name, Some(note)),
            TenancyCommand::Resume { name } => self.set_suspended(&name, None),
            TenancyCommand::StopJobs { name } => self.stop_jobs(&name),
            TenancyCommand::Empty { name } => self.empty_tenant(&name),
            TenancyCommand::Remove { name, ended_jobs } => self.remove_tenant(name, ended_jobs),
            TenancyCommand::Provision { name, template } => self.provision_tenant(name, template),
        }
    }

    /// Returns the reason why a tenant is suspended, if it is.
    pub(crate) fn suspension(&self, tenant: TenantRef) -> Option<&Name> {
        let gate = self.tenants[tenant].gate?;
        self.dispatch.gates()[gate].paused.as_ref()
    }

    /// Rejects new work for a suspended tenant.
    pub(crate) fn check_not_suspended(&self, tenant: TenantRef) -> Result<(), Refusal> {
        let Some(note) = self.suspension(tenant) else {
            return Ok(());
        };
        Err(Refusal::TenantSuspended {
            tenant: self.tenants[tenant].row.name.clone(),
            note: note.clone(),
        })
    }

    fn set_suspended(&mut self, name: &Name, note: Option<Name>) -> Result<Reply, Refusal> {
        let tenant = self.tenant_number(name)?;
        if &**name == SYSTEM_TENANT {
            return Err(out_of_range(
                "name",
                name,
                &worded!(
                    self,
                    "a tenant of yours: the cluster works through this one",
                    "a tenant other than the system tenant"
                ),
            ));
        }
        let digest = note.as_ref().map_or(0, |note| text(note) | 1);
        self.effects
            .note(Effect::TenantSuspended, u64::from(tenant.raw()), digest);
        if note.is_none() && self.has(Feature::BackfillSurvivesSuspension) {
            self.wake_schedules_of(self.tenants[tenant].row.id);
        }
        self.note_pause(
            self.tenants[tenant].row.id,
            PauseTarget::Tenant,
            &"".into(),
            note.is_some(),
        );
        self.pause_tenant(tenant, note);
        Ok(Reply::Done)
    }

    /// Returns a tenant's table position after checking that it may be purged: it must be suspended and not built in.
    fn tenant_to_purge(&self, name: &Name) -> Result<TenantRef, Refusal> {
        if [DEFAULT_TENANT, SYSTEM_TENANT].contains(&&**name) {
            return Err(out_of_range(
                "name",
                name,
                &worded!(
                    self,
                    "a tenant that the cluster does not need itself",
                    "a tenant other than the built-in tenants"
                ),
            ));
        }
        let tenant = self.tenant_number(name)?;
        match self.suspension(tenant) {
            Some(_) => Ok(tenant),
            None => Err(Refusal::TenantNotSuspended(name.clone())),
        }
    }

    fn stop_jobs(&mut self, name: &Name) -> Result<Reply, Refusal> {
        let tenant = self.tenant_number(name)?;
        let mut running: Vec<JobId> = Vec::new();
        for session in self.session_of.values() {
            let jobs = self.sessions[*session].leases.iter().map(|job| &self.jobs[*job]);
            let of_tenant = jobs.filter(|job| self.dispatch.lanes()[job.lane].tenant == tenant && !job.cancel_asked);
            running.extend(of_tenant.map(|job| job.spec.id));
        }
        // Sort by id, because the order of leases differs between replicas.
        running.sort_unstable();
        for job in running.iter().take(CHUNK_MAX) {
            self.cancel(name, *job, None)?;
        }
        let left = running.len().saturating_sub(CHUNK_MAX) as u64;
        Ok(Reply::Left { count: left })
    }

    fn empty_tenant(&mut self, name: &Name) -> Result<Reply, Refusal> {
        let tenant = self.tenant_to_purge(name)?;
        let jobs = self.load_oldest_jobs(tenant, CHUNK_MAX);
        let ended = jobs.len();
        for job in jobs {
            if let Some(run) = &self.jobs[job].run {
                let (session, lease, id) = (run.holder, run.lease, self.jobs[job].spec.id);
                self.entry.events.push(Event::LeaseRevoked {
                    session,
                    job: id,
                    lease,
                });
                self.count_attempt(job, AttemptEnd::Cancelled, &Name::default());
                self.stop_attempt(job, false);
            }
            self.end_job(job, JobState::Cancelled, Bytes::new(), None);
        }
        self.tenants[tenant].row.purged_jobs += ended as u64;
        self.mark_tenant(tenant);
        self.release_orders_of(tenant, CHUNK_MAX - ended)?;
        // Finishing these jobs can create batch callbacks, which must be included in the remaining count.
        self.settle_batches();
        let owner = &self.tenants[tenant];
        let events = u64::from(self.waits.forget_of(owner.row.id, CHUNK_MAX));
        let left = owner.live.total() + owner.overhead.held_orders + events;
        Ok(Reply::Left { count: left })
    }

    fn remove_tenant(&mut self, name: Name, ended_jobs: u64) -> Result<Reply, Refusal> {
        let tenant = self.tenant_to_purge(&name)?;
        let left = self.tenants[tenant].live.total() + self.tenants[tenant].overhead.held_orders;
        if left > 0 {
            return Ok(Reply::Left { count: left });
        }
        let row = &self.tenants[tenant].row;
        let mut receipt = PurgeReceipt {
            tenant: row.id.0,
            live_jobs: row.purged_jobs,
            ended_jobs: ended_jobs.saturating_sub(row.purged_jobs),
            at: self.meta.now,
            record: self.audit().last + 1,
            ..PurgeReceipt::default()
        };
        self.remove_ended(Removed::Matching(Box::new(Purge {
            tenant: receipt.id(),
            filter: JobFilter::default(),
            except: Vec::new(),
            only: Vec::new(),
        })));
        receipt.limits = self.forget_rules_of(&name);
        self.drain_workers_of(&name);
        receipt.keys = self.forget_keys_of(receipt.id());
        self.forget_settings_of(tenant, &name)?;
        self.forget_workflows_of(receipt.id());
        self.batches.forget_of(receipt.id());
        self.waits.forget_of(receipt.id(), usize::MAX);
        self.event_rules.forget_of(receipt.id());
        self.sqs.forget_of(receipt.id());
        if self.has(Feature::PurgeResetsLimiters) {
            self.reset_gates_of(receipt.id());
        }
        self.effects.note(Effect::TenantGone, receipt.tenant, text(&name));
        self.free_name(tenant, &name);
        Ok(Reply::Purged(Box::new(receipt)))
    }

    /// Removes the limit rules that name exactly this tenant, and returns how many were removed.
    fn forget_rules_of(&mut self, name: &Name) -> u64 {
        let rules = self.dispatch.rule_set().rules();
        let own = rules.filter(|rule| rule.selector.tenants == *name && rule.selector.level != LimitLevel::Cluster);
        let own: Vec<LimitSelector> = own.map(|rule| rule.selector.clone()).collect();
        for selector in &own {
            self.delete_limit(selector.clone());
        }
        own.len() as u64
    }

    fn forget_settings_of(&mut self, tenant: TenantRef, name: &Name) -> Result<(), Refusal> {
        let queues: Vec<Name> = self.tenants[tenant].queues.keys().cloned().collect();
        for queue in queues {
            self.set_queue_weight(name.clone(), queue.clone(), 0)?;
            self.pause_queue(name.clone(), queue, false, "".into())?;
        }
        for kind in self.tenants[tenant].paused_kinds.clone() {
            self.pause_kind(name.clone(), kind, false, "".into())?;
        }
        for kind in self.tenants[tenant].kinds.forget_run_times() {
            if !std::mem::replace(&mut self.tenants[tenant].kinds[kind].dirty, true) {
                self.dirty.costs.push((tenant, kind));
            }
        }
        let owner = self.tenants[tenant].row.id;
        self.remove_unindexed_rows_of(owner);
        self.forget_unique_keys_of(owner);
        self.forget_schedules_of(owner, name)?;
        self.set_tenant_settings(tenant, TenantSettings::default());
        self.pause_tenant(tenant, None);
        self.note_pause(owner, PauseTarget::Tenant, &"".into(), false);
        self.forget_rollouts_of(owner, name);
        Ok(())
    }

    /// Removes a purged tenant's stored rows of the kinds that need no further cleanup of indexes, timers or the state
    /// hash.
    fn remove_unindexed_rows_of(&mut self, tenant: TenantId) {
        self.alerts.remove_owned_by(tenant);
        self.dead.groups.remove_owned_by(tenant);
        self.forget_redrives_of(tenant);
        self.debug.remove_owned_by(tenant);
        self.defaults.remove_owned_by(tenant);
        self.graces.remove_owned_by(tenant);
        self.history_quotas.remove_owned_by(tenant);
    }

    fn free_name(&mut self, tenant: TenantRef, name: &Name) {
        let row = &mut self.tenants[tenant].row;
        row.name = format!("{name}{PURGED_SEPARATOR}{}", row.id.0).into();
        row.purged_at = self.meta.now.max(1);
        let tombstone = row.name.clone();
        self.tenant_of.remove(name);
        self.tenant_of.insert(tombstone, tenant);
        self.mark_tenant(tenant);
    }

    /// Checks that purged tenants have no data left.
    pub(crate) fn check_purged(&self) -> Result<(), String> {
        for (number, tenant) in self.tenants.iter() {
            let row = &tenant.row;
            if self.tenant_of.get(&row.name) != Some(&number) {
                return Err(format!("tenant {:?} is missing from the name index", row.name));
            }
            let is_purged = row.purged_at != 0;
            if is_purged != row.name.contains(PURGED_SEPARATOR) {
                return Err(format!("tenant {:?} was purged at {}", row.name, row.purged_at));
            }
            let has_data = || {
                tenant.live.total() as usize + tenant.queues.len() + tenant.paused_kinds.len() > 0
                    || row.settings != TenantSettings::default()
                    || tenant.kinds.cost_rows(row.id).next().is_some()
                    || self.workflows(row.id, None).next().is_some()
                    || self.cancel_graces(row.id).next().is_some()
                    // Earlier releases left the state of limit keys until it expired.
||
self.memory_by_cause(row.id).iter().any(|(cause, _)| *cause != MemoryCause::Routing)
                    || !self.calendars(row.id).is_empty()
                    || self
                        .keys()
                        .any(|key| key.grants.iter().any(|grant| grant.tenant == Some(row.id)))
            };
            if is_purged && has_data() {
                return Err(format!("tenant {:?} was purged but still has data", row.name));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use crate::testing::*;
    use crate::*;

    fn suspend(bed: &mut Harness, name: &str) {
        let (name, note) = (name.into(), "unpaid".into());
        assert_eq!(bed.one(TenancyCommand::Suspend { name, note }.into()), Reply::Done);
    }

    fn resume(bed: &mut Harness, name: &str) {
        assert_eq!(
            bed.one(TenancyCommand::Resume { name: name.into() }.into()),
            Reply::Done
        );
    }

    fn of(tenant: &str, id: u128) -> JobSpec {
        JobSpec {
            tenant: tenant.into(),
            ..job(id)
        }
    }

    fn enqueue(tenant: &str, id: u128) -> Command {
        Command::Enqueue(Box::new(of(tenant, id)))
    }

    #[test]
    fn suspended_tenant_cannot_enqueue_or_start_jobs() {
        let mut bed = Harness::new();
        bed.set_tenant("shop", TenantSettings::default());
        bed.open(1, 1);
        bed.enqueue(of("shop", 1));
        bed.enqueue(of("shop", 2));
        assert_eq!(
            (bed.state(1), bed.state(2)),
            (Some(JobState::Running), Some(JobState::Available))
        );
        suspend(&mut bed, "shop");
        let Reply::Refused(refusal) = bed.one(enqueue("shop", 3)) else {
            panic!("accepted")
        };
        assert_eq!(
            refusal,
            Refusal::TenantSuspended {
                tenant: "shop".into(),
                note: "unpaid".into()
            }
        );
        // A retry of an accepted enqueue still succeeds.
        assert!(matches!(
            bed.one(enqueue("shop", 2)),
            Reply::Enqueued(Enqueued { existed: true, .. })
        ));
        // Running jobs continue and waiting jobs do not start. Other tenants are unaffected.
        assert_eq!(bed.end(1, succeeded()), ReportReply::Accepted(JobState::Succeeded));
        bed.report(1, vec![], 2);
        assert_eq!(bed.state(2), Some(JobState::Available));
        bed.enqueue(job(4));
        assert_eq!(bed.state(4), Some(JobState::Running));
        bed.report(1, vec![], 3);
        resume(&mut bed, "shop");
        assert_eq!(bed.state(2), Some(JobState::Running));
        bed.enqueue(of("shop", 5));
    }

    #[test]
    fn stop_jobs_requests_cancellation_of_running_jobs() {
        let mut bed = Harness::new();
        bed.set_tenant("shop", TenantSettings::default());
        bed.open(1, 5);
        for id in [1, 2] {
            bed.enqueue(of("shop", id));
        }
        bed.enqueue(job(3));
        let stop = || TenancyCommand::StopJobs { name: "shop".into() }.into();
        assert_eq!(bed.one(stop()), Reply::Left { count: 0 });
        let asked = |event: &Event| matches!(event, Event::CancelAsked { .. });
        assert_eq!(bed.events.iter().filter(|event| asked(event)).count(), 2);
        assert_eq!([1, 2, 3].map(|id| bed.row(id).cancel_asked), [true, true, false]);
        bed.one(stop());
        assert!(bed.events.is_empty(), "they were asked before");
    }

    fn remove(bed: &mut Harness, name: &str, ended_jobs: u64) -> Reply {
        let name = name.into();
        bed.one(TenancyCommand::Remove { name, ended_jobs }.into())
    }

    /// Creates the tenant `shop` with every type of data.
    fn populate_tenant(bed: &mut Harness) {
        let settings = TenantSettings {
            weight: 7,
            ..TenantSettings::default()
        };
        bed.set_tenant("shop", settings);
        bed.open(1, 2);
        for id in 1..=5 {
            let mut spec = of("shop", id);
            spec.idempotency_key = Some(id.to_string().as_str().into());
            bed.enqueue(spec);
        }
        bed.end(1, succeeded());
        let mut strict = of("shop", 6);
        strict.ordering = Some(Box::new(OrderingKey {
            key: "k".into(),
            policy: OrderingPolicy::Strict,
        }));
        strict.options.max_attempts = 1;
        strict.priority = Priority::Critical;
        bed.enqueue(strict);
        bed.report(1, vec![], 3);
        bed.end(6, failed(false, 0));
        let tenant = || Name::from("shop");
        for command in [
            Command::PauseQueue {
                tenant: tenant(),
                queue: "idle".into(),
                paused: true,
                note: "".into(),
            },
            Command::SetQueueWeight {
                tenant: tenant(),
                queue: "q".into(),
                weight: 5,
            },
            Command::PauseKind {
                tenant: tenant(),
                kind: "sms".into(),
                paused: true,
                note: "".into(),
            },
            Command::SetLimit(Box::new(rule(LimitLevel::Key, "shop", "api*", Some((1, 1_000, 1)), 0))),
            ScheduleCommand::SetCalendar {
                tenant: tenant(),
                name: "holidays".into(),
                days: vec![].into(),
            }
            .into(),
            Command::SetLimit(Box::new(rule(LimitLevel::Tenant, "sh*", "*", None, 50))),
        ] {
            assert_eq!(bed.one(command), Reply::Done);
        }
        let grace = CancelCommand::SetGrace {
            tenant: tenant(),
            level: LimitLevel::Queue,
            name: "q".into(),
            grace: Some(5_000),
        };
        assert_eq!(bed.one(grace.into()), Reply::Done);
        let nightly = ScheduleSpec {
            timing: Timing::Every { period: 10_000 },
            zone: "UTC".into(),
            starts_at: 0,
            ends_at: 0,
            jitter: 0,
            except: vec!["holidays".into()],
            overlap: Overlap::Skip,
            catch_up: CatchUp::default(),
            job: of("shop", 0),
        };
        let schedule = ScheduleCommand::Set {
            name: "nightly".into(),
            spec: nightly.into(),
            create: true,
        };
        assert!(!matches!(bed.one(schedule.into()), Reply::Refused(_)));
        let id = bed.core.tenant_id("shop");
        for (key, tenants) in [(1, vec![id]), (2, vec![id, Some(TenantId(1))]), (3, vec![None])] {
            let grant = |tenant: &Option<TenantId>| Grant {
                tenant: *tenant,
                role: Role::Viewer,
            };
            let create = IdentityCommand::CreateKey {
                id: key,
                hash: [key as u8; 32],
                name: "ci".into(),
                grants: tenants.iter().map(grant).collect(),
                expires_at: 0,
                provisioning: None,
            };
            assert_eq!(bed.one(Command::Identity(Box::new(create))), Reply::Done);
        }
    }

    #[test]
    fn purge_removes_all_data_and_frees_name() {
        let mut bed = Harness::new();
        populate_tenant(&mut bed);
        bed.enqueue(job(100));
        let id = bed.core.tenant_id("shop").unwrap();
        let empty = || Command::from(TenancyCommand::Empty { name: "shop".into() });
        let not_suspended = Reply::Refused(Refusal::TenantNotSuspended("shop".into()));
        assert_eq!(bed.one(empty()), not_suspended);
        assert_eq!(remove(&mut bed, "shop", 0), not_suspended);
        suspend(&mut bed, "shop");
        assert!(matches!(remove(&mut bed, "shop", 2), Reply::Left { count: 5 }));
        assert_eq!(bed.one(empty()), Reply::Left { count: 0 });
        let Reply::Purged(receipt) = remove(&mut bed, "shop", 6) else {
            panic!("it has nothing any more")
        };
        assert_eq!((receipt.id(), receipt.live_jobs, receipt.ended_jobs), (id, 4, 2));
        assert_eq!((receipt.keys, receipt.limits), (1, 1));
        let whole = |event: &Event| match event {
            Event::HistoryRemoved(removal) => match &removal.jobs {
                Removed::Matching(purge) => purge.tenant == id && purge.except.is_empty(),
                _ => false,
            },
            _ => false,
        };
        assert!(bed.events.iter().any(whole));
        assert_eq!(bed.core.tenant_id("shop"), None);
        assert!(bed.core.tenants().iter().all(|tenant| tenant.id != id));
        let granted: Vec<usize> = bed.core.keys().map(|key| key.grants.len()).collect();
        assert_eq!(granted, [1, 1]);
        let unknown = Reply::Refused(Refusal::UnknownTenant("shop".into()));
        assert_eq!(remove(&mut bed, "shop", 6), unknown);
        assert!(bed.state(100).is_some(), "others keep what they have");

        // A new tenant with the same name starts empty. Job ids stay reserved, but idempotency keys belong to the old
        // tenant.
        bed.set_tenant("shop", TenantSettings::default());
        let view = bed.core.tenant(bed.core.tenant_id("shop").unwrap()).unwrap();
        assert!(view.id > id && view.totals == Totals::default() && view.suspended.is_none());
        assert!(matches!(
            bed.one(enqueue("shop", 2)),
            Reply::Refused(Refusal::Conflict { .. })
        ));
        let mut spec = of("shop", 200);
        spec.idempotency_key = Some("2".into());
        bed.enqueue(spec);
        assert!(
            bed.core
                .queues(view.id)
                .iter()
                .all(|queue| !queue.paused && queue.weight == 0)
        );
    }

    #[test]
    fn tenant_is_emptied_in_chunks() {
        let mut bed = Harness::new();
        bed.set_tenant("shop", TenantSettings::default());
        bed.all((1..=2_500).map(|id| enqueue("shop", id)).collect());
        suspend(&mut bed, "shop");
        let left: Vec<Reply> = (0..3)
            .map(|_| bed.one(TenancyCommand::Empty { name: "shop".into() }.into()))
            .collect();
        assert_eq!(left, [1_500, 500, 0].map(|count| Reply::Left { count }));
    }

    #[test]
    fn built_in_tenants_cannot_be_purged() {
        let mut bed = Harness::new();
        bed.enqueue(job(1));
        suspend(&mut bed, "default");
        bed.one(TenancyCommand::Empty { name: "default".into() }.into());
        assert!(
            bed.core.resident_job(JobId(1)).is_some(),
            "a purge that is refused takes nothing"
        );
        assert!(matches!(
            remove(&mut bed, "default", 0),
            Reply::Refused(Refusal::OutOfRange { .. })
        ));
        let mut old = Harness::at_level(1);
        let resume = TenancyCommand::Resume { name: "default".into() };
        assert!(matches!(old.one(resume.into()), Reply::Refused(_)));
    }

    #[test]
    fn worker_of_purged_tenant_does_not_serve_its_successor() {
        let mut bed = Harness::new();
        bed.set_tenant("shop", TenantSettings::default());
        let mut worker = hello(1, 0);
        worker.class.tenants = vec!["shop".into()];
        bed.one(Command::OpenSession(Box::new(worker)));
        bed.report(1, vec![], 9);
        suspend(&mut bed, "shop");
        bed.purge("shop");
        bed.set_tenant("shop", TenantSettings::default());
        bed.one(enqueue("shop", 1));
        assert_eq!(bed.state(1), Some(JobState::Available));
    }
}
