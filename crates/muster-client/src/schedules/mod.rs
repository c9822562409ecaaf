//! Cron and interval schedules, and calendars.

pub(crate) mod views;

use std::time::{Duration, SystemTime};

use bytes::Bytes;
use muster_proto::v1;
use muster_proto::v1::schedule_service_client::ScheduleServiceClient;
use muster_proto::v1::tenant_service_client::TenantServiceClient;

use crate::client::Client;
use crate::connection::rpc::rpc;
use crate::duration::{duration_to_proto, optional};
use crate::error::Result;
use crate::jobs::Enqueued;
use crate::jobs::definition::{Job, RawJob};
use crate::jobs::hooks::level_6_option;
use crate::jobs::options::Enqueue;
use crate::schedules::views::{PreviewedInstant, ScheduleChange, ScheduleInfo};

/// Number of schedules that the client requests per page when it lists them.
const PAGE: u32 = 200;

/// Determines what happens when a schedule is due while its earlier run has not finished.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Overlap {
    /// The new run is skipped if an earlier run of the schedule has not finished.
    #[default]
    Skip,
    /// The new run starts after the schedule's earlier run finishes. Further runs are skipped while one is waiting.
    BufferOne,
    /// Every run of the schedule takes place, one at a time.
    BufferAll,
    /// The schedule's earlier run is cancelled, and the new run starts once the earlier one has finished.
    CancelRunning,
    /// The new run starts even if the schedule's earlier run has not finished.
    Allow,
}

impl Overlap {
    /// All overlap policies and their names.
    pub const ALL: [(Self, &'static str); 5] = [
        (Self::Skip, "skip"),
        (Self::BufferOne, "buffer-one"),
        (Self::BufferAll, "buffer-all"),
        (Self::CancelRunning, "cancel-running"),
        (Self::Allow, "allow"),
    ];

    fn to_proto(self) -> v1::OverlapPolicy {
        match self {
            Self::Skip => v1::OverlapPolicy::Skip,
            Self::BufferOne => v1::OverlapPolicy::BufferOne,
            Self::BufferAll => v1::OverlapPolicy::BufferAll,
            Self::CancelRunning => v1::OverlapPolicy::CancelRunning,
            Self::Allow => v1::OverlapPolicy::Allow,
        }
    }
}

/// Determines which of a schedule's missed runs take place late. A run is missed if it could not be enqueued within a
/// minute of its scheduled time, because the cluster had no leader or no capacity for new jobs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CatchUp {
    /// The schedule's missed runs are all skipped.
    None,
    /// The schedule's most recent missed run takes place, provided that it is no older than this duration and no later
    /// run is on time. This is the default, with a duration of 1 hour.
    Last(Duration),
    /// Up to this many of the schedule's most recent missed runs take place, oldest first. The number must be from 1 to
    /// 1,000.
    All(u32),
}

/// The definition of a schedule: the times at which it is due, called *ticks*, and the job that each tick enqueues.
///
/// ```no_run
/// # async fn example(client: muster_client::Client) -> muster_client::Result<()> {
/// use muster_client::{Enqueue, RawJob, Schedule};
///
/// let report = RawJob::new("report", "{}");
/// let nightly = Schedule::cron("nightly", "0 2 * * *", report, Enqueue::new())?.zone("Europe/Berlin");
/// client.create_schedule(nightly).await?;
/// # Ok(()) }
/// ```
#[derive(Clone, Debug)]
#[must_use]
pub struct Schedule {
    spec: v1::Schedule,
}

impl Schedule {
    fn new(name: &str, job: v1::JobSpec) -> Self {
        // The ID and nonce belong to a single enqueue. Each tick's job gets its own ID, and equal definitions must stay
        // equal when they are encrypted.
        let job = v1::JobSpec {
            id: String::new(),
            nonce: 0,
            ..job
        };
        let spec = v1::Schedule {
            name: name.to_owned(),
            job: Some(job),
            ..v1::Schedule::default()
        };
        Self { spec }
    }

    fn with_cron(mut self, pattern: &str) -> Self {
        pattern.clone_into(&mut self.spec.cron);
        self
    }

    fn with_period(mut self, period: Duration) -> Result<Self> {
        self.spec.every = Some(duration_to_proto("every", period)?);
        Ok(self)
    }

    /// Creates a schedule from a cron expression with five fields, or with six fields starting with seconds.
    pub fn cron(name: &str, pattern: &str, job: RawJob, options: Enqueue) -> Result<Self> {
        Ok(Self::new(name, options.raw(job)?.1).with_cron(pattern))
    }

    /// Creates a schedule that enqueues its job at a fixed interval, from 1 second to 366 days.
    pub fn every(name: &str, period: Duration, job: RawJob, options: Enqueue) -> Result<Self> {
        Self::new(name, options.raw(job)?.1).with_period(period)
    }

    /// Like [`Self::cron`], but for a job with a Rust type.
    pub fn typed_cron<J: Job>(name: &str, pattern: &str, job: &J, options: Enqueue) -> Result<Self> {
        Ok(Self::new(name, options.typed(job)?.1).with_cron(pattern))
    }

    /// Like [`Self::every`], but for a job with a Rust type.
    pub fn typed_every<J: Job>(name: &str, period: Duration, job: &J, options: Enqueue) -> Result<Self> {
        Self::new(name, options.typed(job)?.1).with_period(period)
    }

    /// Sets the IANA time zone in which the cron expression is evaluated, such as `Europe/Berlin`. Defaults to UTC.
    pub fn zone(mut self, zone: impl Into<String>) -> Self {
        self.spec.zone = zone.into();
        self
    }

    /// Sets the time before which the schedule does not run. Intervals are aligned to this time.
    pub fn starts_at(mut self, at: SystemTime) -> Self {
        self.spec.starts_at = Some(at.into());
        self
    }

    /// Sets the time at and after which the schedule does not run.
    pub fn ends_at(mut self, at: SystemTime) -> Self {
        self.spec.ends_at = Some(at.into());
        self
    }

    /// Delays each scheduled run by less than `jitter`, which can be up to 1 day. The delay for a given run is
    /// deterministic.
    pub fn jitter(mut self, jitter: Duration) -> Result<Self> {
        self.spec.jitter = Some(duration_to_proto("jitter", jitter)?);
        Ok(self)
    }

    /// Skips the runs that fall on the days in the named calendar, such as a list of holidays. A schedule can use at
    /// most 8 calendars.
    pub fn except(mut self, calendar: impl Into<String>) -> Self {
        self.spec.except.push(calendar.into());
        self
    }

    /// Sets what happens when the schedule is due while its earlier run has not finished.
    pub fn overlap(mut self, overlap: Overlap) -> Self {
        self.spec.overlap = overlap.to_proto().into();
        self
    }

    /// Sets which runs take place late after they were missed, for example during an outage.
    pub fn catch_up(mut self, catch_up: CatchUp) -> Result<Self> {
        use v1::catch_up::Policy;
        let (policy, within, max) = match catch_up {
            CatchUp::None => (Policy::None, None, 0),
            CatchUp::Last(within) => (Policy::Last, Some(within), 0),
            CatchUp::All(max) => (Policy::All, None, max),
        };
        self.spec.catch_up = Some(v1::CatchUp {
            policy: policy.into(),
            within: optional("catch_up", within)?,
            max,
        });
        Ok(self)
    }
}

impl Client {
    /// Converts a schedule to the wire format, encrypting the payload if the client has a keyring. The schedule's name
    /// stands in for the job ID, so that equal payloads of one schedule have equal digests.
    async fn sealed(&self, mut schedule: Schedule) -> Result<v1::Schedule> {
        self.check_option(level_6_option(&schedule.spec.job)).await?;
        if let Some(job) = &mut schedule.spec.job {
            job.id.clone_from(&schedule.spec.name);
            self.codec().seal_job(self.tenant(), job)?;
            job.id.clear();
        }
        Ok(schedule.spec)
    }

    fn schedule_info(&self, schedule: Option<v1::Schedule>) -> ScheduleInfo {
        let mut schedule = schedule.unwrap_or_default();
        if let Some(job) = &mut schedule.job
            && let Some(payload) = &mut job.payload
        {
            let (data, content_type) = (payload.data.clone(), payload.content_type.clone());
            if let Ok(plain) = self.codec().open_payload(self.tenant(), &job.kind, data, content_type) {
                (payload.data, payload.content_type) = plain;
            }
        }
        schedule.into()
    }

    /// Creates a schedule. Fails with `SCHEDULE_EXISTS` if the tenant already has a schedule with this name.
    pub async fn create_schedule(&self, schedule: Schedule) -> Result<ScheduleInfo> {
        let message = v1::CreateScheduleRequest {
            schedule: Some(self.sealed(schedule).await?),
        };
        let response = self
            .change(rpc!(ScheduleServiceClient::create_schedule), message)
            .await?;
        Ok(self.schedule_info(response.schedule))
    }

    /// Creates a schedule, or replaces the definition of the schedule with the same name, and reports what changed.
    /// With `dry_run`, the changes are reported but not applied.
    pub async fn put_schedule(&self, schedule: Schedule, dry_run: bool) -> Result<ScheduleChange> {
        let message = v1::UpdateScheduleRequest {
            schedule: Some(self.sealed(schedule).await?),
            create_missing: true,
            dry_run,
        };
        let response = self
            .change(rpc!(ScheduleServiceClient::update_schedule), message)
            .await?;
        Ok(ScheduleChange {
            schedule: self.schedule_info(response.schedule),
            created: response.created,
            changed: response.changed,
        })
    }

    /// Deletes a schedule. Jobs that it has already created are not affected. Succeeds even if the schedule does not
    /// exist.
    pub async fn delete_schedule(&self, name: &str) -> Result<()> {
        let message = v1::DeleteScheduleRequest { name: name.to_owned() };
        self.change(rpc!(ScheduleServiceClient::delete_schedule), message)
            .await
            .map(drop)
    }

    /// Returns one schedule and the outcomes of its recent scheduled runs.
    pub async fn schedule(&self, name: &str) -> Result<ScheduleInfo> {
        let message = v1::GetScheduleRequest { name: name.to_owned() };
        let response = self.query(rpc!(ScheduleServiceClient::get_schedule), message).await?;
        Ok(self.schedule_info(response.schedule))
    }

    /// Lists all of the tenant's schedules, sorted by name, without their payloads and recent runs.
    pub async fn schedules(&self) -> Result<Vec<ScheduleInfo>> {
        let mut schedules: Vec<ScheduleInfo> = Vec::new();
        loop {
            let message = v1::ListSchedulesRequest {
                page_size: PAGE,
                after: schedules.last().map_or_default(|last| last.name.clone()),
            };
            let response = self.query(rpc!(ScheduleServiceClient::list_schedules), message).await?;
            schedules.extend(response.schedules.into_iter().map(ScheduleInfo::from));
            if !response.more {
                return Ok(schedules);
            }
        }
    }

    /// Pauses a schedule. Jobs that it has already created are not affected.
    ///
    /// `note` records the reason for other operators and is limited to 1 KiB.
    pub async fn pause_schedule(&self, name: &str, note: &str) -> Result<()> {
        let message = v1::PauseScheduleRequest {
            name: name.to_owned(),
            note: note.to_owned(),
        };
        self.change(rpc!(ScheduleServiceClient::pause_schedule), message)
            .await
            .map(drop)
    }

    /// Resumes a paused schedule. Runs that were due during the pause are not made up.
    pub async fn resume_schedule(&self, name: &str) -> Result<()> {
        let message = v1::ResumeScheduleRequest { name: name.to_owned() };
        self.change(rpc!(ScheduleServiceClient::resume_schedule), message)
            .await
            .map(drop)
    }

    /// Enqueues a schedule's job immediately, even if another run is in progress.
    pub async fn trigger_schedule(&self, name: &str) -> Result<Enqueued> {
        let message = v1::TriggerScheduleRequest { name: name.to_owned() };
        let response = self
            .change(rpc!(ScheduleServiceClient::trigger_schedule), message)
            .await?;
        let job = response.job.unwrap_or_default();
        job.id.parse().map(|id| Enqueued {
            id,
            state: crate::JobState::from_proto(job.state),
            existed: job.existed,
        })
    }

    /// Runs a schedule's job once for each of its scheduled times in a past range, oldest first, and returns the number
    /// of runs.
    ///
    /// The range includes `from` and excludes `until`, which defaults to the current time. It can contain at most 1,000
    /// scheduled times. Times that have already run are run again.
    pub async fn backfill_schedule(&self, name: &str, from: SystemTime, until: Option<SystemTime>) -> Result<u32> {
        let message = v1::BackfillScheduleRequest {
            name: name.to_owned(),
            from: Some(from.into()),
            until: until.map(Into::into),
        };
        let response = self
            .change(rpc!(ScheduleServiceClient::backfill_schedule), message)
            .await?;
        Ok(response.runs)
    }

    /// Drops the backfill runs of a schedule that have not been enqueued yet, and returns their number. Enqueued jobs continue.
    pub async fn stop_backfill(&self, name: &str) -> Result<u32> {
        let message = v1::StopBackfillRequest { name: name.to_owned() };
        let response = self.change(rpc!(ScheduleServiceClient::stop_backfill), message).await?;
        Ok(response.runs)
    }

    /// Returns the next `count` times at which an existing schedule is due.
    ///
    /// `count` must be from 1 to 1,000. The times follow `after`, which defaults to the current time.
    pub async fn preview_schedule(
        &self,
        name: &str,
        after: Option<SystemTime>,
        count: u32,
    ) -> Result<Vec<PreviewedInstant>> {
        self.preview(v1::PreviewScheduleRequest {
            name: name.to_owned(),
            after: after.map(Into::into),
            count,
            schedule: None,
        })
        .await
    }

    /// Like [`Self::preview_schedule`], but for a schedule that does not have to exist.
    pub async fn preview_new_schedule(
        &self,
        schedule: Schedule,
        after: Option<SystemTime>,
        count: u32,
    ) -> Result<Vec<PreviewedInstant>> {
        self.preview(v1::PreviewScheduleRequest {
            name: String::new(),
            after: after.map(Into::into),
            count,
            schedule: Some(v1::Schedule {
                job: None,
                ..schedule.spec
            }),
        })
        .await
    }

    async fn preview(&self, message: v1::PreviewScheduleRequest) -> Result<Vec<PreviewedInstant>> {
        let response = self
            .query(rpc!(ScheduleServiceClient::preview_schedule), message)
            .await?;
        Ok(response.instants.into_iter().map(PreviewedInstant::from).collect())
    }

    /// Creates a calendar or replaces its days, which have the format `2026-12-25`. Schedules skip these days with
    /// [`Schedule::except`].
    pub async fn set_calendar(&self, name: &str, days: &[String]) -> Result<()> {
        let message = v1::SetCalendarRequest {
            calendar: Some(v1::Calendar {
                name: name.to_owned(),
                days: days.to_vec(),
            }),
        };
        self.change(rpc!(ScheduleServiceClient::set_calendar), message)
            .await
            .map(drop)
    }

    /// Deletes a calendar (a named list of days that schedules skip). Fails if a schedule uses it.
    pub async fn delete_calendar(&self, name: &str) -> Result<()> {
        let message = v1::DeleteCalendarRequest { name: name.to_owned() };
        self.change(rpc!(ScheduleServiceClient::delete_calendar), message)
            .await
            .map(drop)
    }

    /// Returns the name and days of each of the tenant's calendars, which list the days that schedules skip.
    pub async fn calendars(&self) -> Result<Vec<(String, Vec<String>)>> {
        let response = self
            .query(rpc!(ScheduleServiceClient::list_calendars), v1::ListCalendarsRequest {})
            .await?;
        let calendars = response.calendars.into_iter();
        Ok(calendars.map(|calendar| (calendar.name, calendar.days)).collect())
    }

    /// Sets the maximum number of schedules for a tenant, up to 1,000,000. 0 restores the default of 10,000.
    pub async fn set_tenant_schedules_max(&self, tenant: &str, schedules: u32) -> Result<()> {
        let message = v1::UpdateTenantRequest {
            name: tenant.to_owned(),
            schedules_max: Some(schedules),
            ..v1::UpdateTenantRequest::default()
        };
        self.change(rpc!(TenantServiceClient::update_tenant), message)
            .await
            .map(drop)
    }
}

/// Returns the payload and media type of a schedule's job.
pub(crate) fn payload(job: &v1::JobSpec) -> (Bytes, String) {
    let payload = job.payload.clone().unwrap_or_default();
    (payload.data, payload.content_type)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::Error;

    #[test]
    fn schedule_includes_job_options() {
        let job = RawJob::new("report", "{}");
        let options = Enqueue::new().queue("slow").max_attempts(2);
        let schedule = Schedule::every("s", Duration::from_secs(90), job, options).unwrap();
        let spec = schedule.overlap(Overlap::Allow).catch_up(CatchUp::All(3)).unwrap().spec;
        let job = spec.job.unwrap();
        assert_eq!((job.queue.as_str(), job.max_attempts, job.id.as_str()), ("slow", 2, ""));
        assert_eq!((spec.every.unwrap().seconds, spec.catch_up.unwrap().max), (90, 3));
        let endless = Schedule::every("s", Duration::MAX, RawJob::new("k", ""), Enqueue::new());
        assert!(matches!(endless, Err(Error::Invalid { field: "every", .. })));
    }
}
