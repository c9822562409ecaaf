//! `ScheduleService`: creates, updates, pauses, triggers, previews and backfills schedules.

mod calendars;
mod describe;
mod show;

use std::sync::Arc;

use muster_core::{
    Core, Feature, JobId, NEVER, Name, Refusal, Reply, ScheduleCommand, ScheduleRow, ScheduleSpec, ScheduleView,
    TenantId, Timestamp, Timing,
};
use muster_cron::Times;
use muster_proto::v1;
use tokio::time::Instant;

use self::describe::{changed, schedule_spec};
use crate::admission::pending::count_accepted;
use crate::api::{Api, unexpected};
use crate::bounds::{NOTE_BYTES_MAX, PAGE_SIZE_DEFAULT, PAGE_SIZE_MAX};
use crate::caller::Caller;
use crate::convert;
use crate::errors::Reason;
use crate::errors::{Error, Violation};
use crate::validate::{self, Context, required};

/// The maximum number of scheduled times in one preview or backfill of a schedule.
const INSTANTS_MAX: u32 = 1_000;

impl Api {
    pub(crate) async fn create_schedule(
        &self,
        caller: Caller,
        request: v1::CreateScheduleRequest,
    ) -> Result<v1::CreateScheduleResponse, Error> {
        let (name, spec) = self.validate_schedule(&caller, request.schedule).await?;
        let (tenant, deadline) = (caller.tenant.clone(), caller.deadline);
        self.set_schedule(caller, name.clone(), spec, true).await?;
        Ok(v1::CreateScheduleResponse {
            schedule: Some(self.read_back(&tenant, name, deadline).await?),
        })
    }

    pub(crate) async fn update_schedule(
        &self,
        caller: Caller,
        request: v1::UpdateScheduleRequest,
    ) -> Result<v1::UpdateScheduleResponse, Error> {
        let (name, mut spec) = self.validate_schedule(&caller, request.schedule).await?;
        self.linearize(caller.deadline).await?;
        let tenant = self.tenant_of_read(&caller.tenant)?;
        let before = self.raft().read(|core| core.schedule(tenant, &name));
        let created = before.is_none();
        if created && !request.create_missing {
            return Err(Refusal::UnknownSchedule(name).into());
        }
        let changed = before
            .as_ref()
            .map_or_else(Vec::new, |before| changed(&before.row.spec, &spec));
        // A schedule keeps its daylight-saving rule until its pattern is edited.
        if let Some(before) = before.filter(|_| !changed.contains(&"cron") && !changed.contains(&"every")) {
            Arc::make_mut(&mut spec).timing = before.row.spec.timing.clone();
        }
        let schedule = if request.dry_run {
            self.dry_run_to_proto(&name, spec)
        } else {
            let (of, deadline) = (caller.tenant.clone(), caller.deadline);
            if created || !changed.is_empty() {
                self.set_schedule(caller, name.clone(), spec, created).await?;
            }
            self.read_back(&of, name, deadline).await?
        };
        Ok(v1::UpdateScheduleResponse {
            schedule: Some(schedule),
            created,
            changed: changed.into_iter().map(str::to_owned).collect(),
        })
    }

    /// Validates a schedule from a request, including its cron pattern and time zone.
    async fn validate_schedule(
        &self,
        caller: &Caller,
        given: Option<v1::Schedule>,
    ) -> Result<(Name, Arc<ScheduleSpec>), Error> {
        let Some(given) = given else {
            return Err(required("schedule", "a schedule").into());
        };
        let owner = self.tenant(&caller.tenant, caller.deadline).await?;
        let mut context = Context::new(0, 0);
        context.use_tenant(&caller.tenant, owner.settings.payload_bytes_max);
        context.enqueued_by = self.enqueuer(&caller.access);
        let (name, mut spec) = schedule_spec(given, &mut context).map_err(|violation| violation.within("schedule"))?;
        if let Timing::Cron { pattern, rule_by_times } = &mut spec.timing {
            self.await_second_release(caller.deadline).await;
            *rule_by_times = self.has(Feature::CronRuleByTimes);
            if !*rule_by_times && muster_cron::needs_third_release(pattern) {
                let allowed = "the cron syntax of release 0.2; this pattern is accepted after `muster cluster upgrade`";
                let value = validate::shown(pattern);
                return Err(Violation::new(Reason::OutOfRange, "schedule.cron", value, allowed).into());
            }
        }
        self.times(owner.id, &spec)
            .and_then(|_| Ok(muster_cron::check_jitter(&spec)?))
            .map_err(|violation| violation.within("schedule"))?;
        // Check the feature level here, because a preview proposes no command that would check it.
        self.check_level(spec.job.required_level(), caller.deadline).await?;
        Ok((name, Arc::new(spec)))
    }

    /// Returns the times at which a schedule runs. Rejects a pattern that never matches a future time.
    fn times(&self, tenant: TenantId, spec: &ScheduleSpec) -> Result<Times, Violation> {
        let (days, now) = self
            .raft()
            .read(|core| (core.days_of(tenant, &spec.except), core.time_of_day()));
        let endless = ScheduleSpec {
            ends_at: 0,
            ..spec.clone()
        };
        if Times::of(&endless, Vec::new())?.after(now).is_none() {
            let allowed = "an expression that matches a future time";
            return Err(Violation::new(
                Reason::OutOfRange,
                "cron",
                "an expression that never matches",
                allowed,
            ));
        }
        Ok(Times::of(spec, days)?)
    }

    async fn set_schedule(
        &self,
        caller: Caller,
        name: Name,
        spec: Arc<ScheduleSpec>,
        create: bool,
    ) -> Result<(), Error> {
        self.propose_admin(ScheduleCommand::Set { name, spec, create }.into(), caller)
            .await
    }

    /// Reads a schedule after a change. The change has been applied, so a failure is reported as an unknown outcome.
    async fn read_back(&self, tenant: &Name, name: Name, deadline: Instant) -> Result<v1::Schedule, Error> {
        let read = async {
            self.linearize(deadline).await?;
            let tenant = self.tenant_of_read(tenant)?;
            Ok(self.schedule_to_proto(&self.schedule(tenant, name)?, true))
        };
        read.await
            .map_err(|error: Error| Error::Unknown(format!("reading the stored value: {error}")))
    }

    fn schedule(&self, tenant: TenantId, name: Name) -> Result<ScheduleView, Error> {
        let found = self.raft().read(|core| core.schedule(tenant, &name));
        found.ok_or_else(|| Refusal::UnknownSchedule(name).into())
    }

    pub(crate) async fn delete_schedule(
        &self,
        caller: Caller,
        request: v1::DeleteScheduleRequest,
    ) -> Result<v1::DeleteScheduleResponse, Error> {
        let (tenant, name) = (caller.tenant.clone(), validate::name("name", &request.name)?);
        self.propose_admin(ScheduleCommand::Delete { tenant, name }.into(), caller)
            .await?;
        Ok(v1::DeleteScheduleResponse {})
    }

    pub(crate) async fn get_schedule(
        &self,
        caller: Caller,
        request: v1::GetScheduleRequest,
    ) -> Result<v1::GetScheduleResponse, Error> {
        let name = validate::name("name", &request.name)?;
        self.linearize(caller.deadline).await?;
        let tenant = self.tenant_of_read(&caller.tenant)?;
        let view = self.schedule(tenant, name)?;
        let mut schedule = self.schedule_to_proto(&view, true);
        if !self
            .notes()
            .may_show(&caller.access, &view.row.name, &view.row.spec.job)
        {
            schedule.job = Some(convert::options::spec(&view.row.spec.job, false));
        }
        for tick in &mut schedule.ticks {
            if let Ok(job) = tick.job_id.parse::<JobId>() {
                let known = self.find_known_job(tenant, job, caller.deadline).await?;
                tick.job_state = known.map_or(0, |known| convert::state(known.state));
            }
        }
        Ok(v1::GetScheduleResponse {
            schedule: Some(schedule),
        })
    }

    pub(crate) async fn list_schedules(
        &self,
        caller: Caller,
        request: v1::ListSchedulesRequest,
    ) -> Result<v1::ListSchedulesResponse, Error> {
        let size = validate::number("page_size", request.page_size, 1, PAGE_SIZE_MAX, PAGE_SIZE_DEFAULT)? as usize;
        let after = match request.after.as_str() {
            "" => "".into(),
            name => validate::name("after", name)?,
        };
        self.linearize(caller.deadline).await?;
        let tenant = self.tenant_of_read(&caller.tenant)?;
        let mut views = self.raft().read(|core| core.schedules_after(tenant, &after, size + 1));
        let more = views.len() > size;
        views.truncate(size);
        Ok(v1::ListSchedulesResponse {
            schedules: views.iter().map(|view| self.schedule_to_proto(view, false)).collect(),
            more,
        })
    }

    pub(crate) async fn pause_schedule(
        &self,
        caller: Caller,
        request: v1::PauseScheduleRequest,
    ) -> Result<v1::PauseScheduleResponse, Error> {
        let note = validate::text("note", &request.note, NOTE_BYTES_MAX)?;
        self.set_schedule_paused(caller, &request.name, true, note).await?;
        Ok(v1::PauseScheduleResponse {})
    }

    pub(crate) async fn resume_schedule(
        &self,
        caller: Caller,
        request: v1::ResumeScheduleRequest,
    ) -> Result<v1::ResumeScheduleResponse, Error> {
        self.set_schedule_paused(caller, &request.name, false, "".into())
            .await?;
        Ok(v1::ResumeScheduleResponse {})
    }

    async fn set_schedule_paused(&self, caller: Caller, name: &str, paused: bool, note: Name) -> Result<(), Error> {
        let command = ScheduleCommand::Pause {
            tenant: caller.tenant.clone(),
            name: validate::name("name", name)?,
            paused,
            note,
        };
        self.propose_admin(command.into(), caller).await
    }

    pub(crate) async fn trigger_schedule(
        &self,
        caller: Caller,
        request: v1::TriggerScheduleRequest,
    ) -> Result<v1::TriggerScheduleResponse, Error> {
        let command = ScheduleCommand::Trigger {
            tenant: caller.tenant,
            name: validate::name("name", &request.name)?,
        };
        match self
            .propose_once(caller.request, command.into(), caller.deadline)
            .await?
        {
            Reply::Enqueued(job) => {
                count_accepted(1);
                Ok(v1::TriggerScheduleResponse {
                    job: Some(convert::enqueued(&job)),
                })
            }
            other => Err(unexpected(&other)),
        }
    }

    pub(crate) async fn backfill_schedule(
        &self,
        caller: Caller,
        request: v1::BackfillScheduleRequest,
    ) -> Result<v1::BackfillScheduleResponse, Error> {
        let name = validate::name("name", &request.name)?;
        let Some(from) = &request.from else {
            return Err(required("from", "a time in the past").into());
        };
        let from = validate::instant("from", from)?;
        let until = request
            .until
            .as_ref()
            .map(|until| validate::instant("until", until))
            .transpose()?;
        self.linearize(caller.deadline).await?;
        self.check_zones()?;
        let tenant = self.tenant_of_read(&caller.tenant)?;
        let spec = self.schedule(tenant, name.clone())?.row.spec;
        let now = self.raft().read(Core::time_of_day);
        let until = until.map_or(now, |until| until.saturating_sub(1));
        if until > now || from > until {
            let allowed = "a time in the past that is later than `from`";
            return Err(Violation::new(Reason::OutOfRange, "until", show::instant(until), allowed).into());
        }
        let times = self.times(tenant, &spec)?;
        let instants = instants(&times, from.saturating_sub(1), INSTANTS_MAX as usize + 1);
        let instants: Vec<_> = instants.take_while(|instant| *instant <= until).collect();
        if instants.len() > INSTANTS_MAX as usize {
            let given = format!("so early that the range contains more than {INSTANTS_MAX} ticks");
            return Err(Violation::new(Reason::TooMany, "from", given, "a shorter range").into());
        }
        let runs = instants.len() as u32;
        if runs > 0 {
            let command = ScheduleCommand::Backfill {
                tenant: caller.tenant.clone(),
                name,
                instants,
            };
            self.propose_admin(command.into(), caller).await?;
        }
        Ok(v1::BackfillScheduleResponse { runs })
    }

    pub(crate) async fn stop_backfill(
        &self,
        caller: Caller,
        request: v1::StopBackfillRequest,
    ) -> Result<v1::StopBackfillResponse, Error> {
        let command = ScheduleCommand::StopBackfill {
            tenant: caller.tenant,
            name: validate::name("name", &request.name)?,
        };
        match self
            .propose_once(caller.request, command.into(), caller.deadline)
            .await?
        {
            Reply::Left { count } => Ok(v1::StopBackfillResponse { runs: count as u32 }),
            other => Err(unexpected(&other)),
        }
    }

    pub(crate) async fn preview_schedule(
        &self,
        caller: Caller,
        request: v1::PreviewScheduleRequest,
    ) -> Result<v1::PreviewScheduleResponse, Error> {
        let count = validate::number("count", request.count, 1, INSTANTS_MAX, 10)? as usize;
        self.linearize(caller.deadline).await?;
        self.check_zones()?;
        let tenant = self.tenant_of_read(&caller.tenant)?;
        let spec = match (request.name.as_str(), request.schedule) {
            ("", Some(mut given)) => {
                given.job = Some(v1::JobSpec {
                    kind: "preview".to_owned(),
                    ..v1::JobSpec::default()
                });
                if given.name.is_empty() {
                    "preview".clone_into(&mut given.name);
                }
                self.validate_schedule(&caller, Some(given)).await?.1
            }
            (name, None) => self.schedule(tenant, validate::name("name", name)?)?.row.spec,
            _ => {
                let allowed = "no value when `schedule` is set";
                return Err(Violation::new(Reason::FieldsExclusive, "name", "given", allowed).into());
            }
        };
        let after = match &request.after {
            Some(after) => validate::instant("after", after)?,
            None => self.raft().read(Core::time_of_day),
        };
        let times = self.times(tenant, &spec)?;
        let shown = |at: Timestamp| v1::ScheduledInstant {
            at: convert::timestamp(at),
            local: muster_cron::local_text(&spec.zone, at),
        };
        Ok(v1::PreviewScheduleResponse {
            instants: instants(&times, after, count).map(shown).collect(),
            zone_rules: muster_cron::rules().to_owned(),
        })
    }

    /// Checks that this node has the cluster's active time zone rules, which are the only rules that may be used to
    /// compute ticks. Nodes can have different rules during an upgrade.
    fn check_zones(&self) -> Result<(), Error> {
        let (own, active) = (muster_cron::rules(), self.raft().read(|core| core.zone_rules().clone()));
        if active.is_empty() || &*active == own {
            return Ok(());
        }
        let why = format!("this node has time zone database {own}, but the cluster uses {active}; try another node");
        Err(Error::NotDone(why))
    }

    /// Returns when a schedule next runs, or 0 for never. If `next` is 0 because no leader has computed it yet, uses
    /// the first scheduled time after `done`.
    fn next_run(&self, row: &ScheduleRow, done: Timestamp, next: Timestamp) -> Timestamp {
        let next = match next {
            _ if row.paused.is_some() => NEVER,
            0 => self
                .times(row.tenant, &row.spec)
                .ok()
                .and_then(|times| times.after(done))
                .unwrap_or(NEVER),
            known => known,
        };
        if next == NEVER { 0 } else { row.due(next) }
    }
}

fn instants(times: &Times, after: Timestamp, count: usize) -> impl Iterator<Item = Timestamp> + '_ {
    std::iter::successors(times.after(after), |last| times.after(*last)).take(count)
}
