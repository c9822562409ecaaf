//! Manages calendars, which list the days on which a schedule does not run.

use muster_core::ranges::CALENDAR_DAYS_MAX;
use muster_core::{Day, ScheduleCommand};
use muster_proto::v1;

use crate::api::Api;
use crate::caller::Caller;
use crate::errors::Reason;
use crate::errors::{Error, Violation};
use crate::validate::{self, required};

impl Api {
    pub(crate) async fn set_calendar(
        &self,
        caller: Caller,
        request: v1::SetCalendarRequest,
    ) -> Result<v1::SetCalendarResponse, Error> {
        let Some(calendar) = request.calendar else {
            return Err(required("calendar", "a calendar").into());
        };
        let name = validate::name("calendar.name", &calendar.name)?;
        validate::count("calendar.days", calendar.days.len(), CALENDAR_DAYS_MAX)?;
        let days = calendar.days.iter().enumerate().map(|(position, day)| {
            muster_cron::day(day).ok_or_else(|| {
                let field = format!("calendar.days[{position}]");
                Violation::new(
                    Reason::OutOfRange,
                    field,
                    validate::shown(day),
                    "a date such as 2026-12-25",
                )
            })
        });
        let mut days = days.collect::<Result<Vec<Day>, _>>()?;
        days.sort_unstable();
        days.dedup();
        let command = ScheduleCommand::SetCalendar {
            tenant: caller.tenant.clone(),
            name,
            days: days.into(),
        };
        self.propose_admin(command.into(), caller).await?;
        Ok(v1::SetCalendarResponse {})
    }

    pub(crate) async fn delete_calendar(
        &self,
        caller: Caller,
        request: v1::DeleteCalendarRequest,
    ) -> Result<v1::DeleteCalendarResponse, Error> {
        let (tenant, name) = (caller.tenant.clone(), validate::name("name", &request.name)?);
        self.propose_admin(ScheduleCommand::DeleteCalendar { tenant, name }.into(), caller)
            .await?;
        Ok(v1::DeleteCalendarResponse {})
    }

    pub(crate) async fn list_calendars(
        &self,
        caller: Caller,
        _: v1::ListCalendarsRequest,
    ) -> Result<v1::ListCalendarsResponse, Error> {
        self.linearize(caller.deadline).await?;
        let tenant = self.tenant_of_read(&caller.tenant)?;
        let calendars = self.raft().read(|core| core.calendars(tenant));
        let calendar = |row: muster_core::CalendarRow| v1::Calendar {
            name: row.name.to_string(),
            days: row.days.iter().map(|day| muster_cron::day_text(*day)).collect(),
        };
        Ok(v1::ListCalendarsResponse {
            calendars: calendars.into_iter().map(calendar).collect(),
        })
    }
}
