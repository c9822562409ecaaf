//! `UsageService`: reports the tenants' metered usage, its cost, and the part of it that was wasted, such as failed
//! attempts.

mod prices;
mod report;

use std::ops::Range;

use jiff::civil::Date;
use jiff::tz::Offset;
use muster_core::{Millis, Resolution, StatsScope, Timestamp};
use muster_proto::v1::{self, UsageDimension};

use self::report::{ROWS_MAX, Report, Usage};
use crate::api::Api;
use crate::caller::Caller;
use crate::errors::{Error, Reason, Violation};
use crate::validate::filter::optional_name;
use crate::{convert, validate};

const PAGE_DEFAULT: u32 = 1_000;
const PAGE_MAX: u32 = 10_000;
const WASTE_MAX: usize = 100;
/// The shortest period of observed usage from which a month's cost is extrapolated.
const OBSERVED_MIN: Millis = 3_600_000;

fn date_of(time: Timestamp) -> Date {
    Offset::UTC
        .to_datetime(jiff::Timestamp::from_millisecond(time as i64).unwrap_or_default())
        .date()
}

fn start_of(date: Date) -> Timestamp {
    let start = Offset::UTC.to_timestamp(date.into());
    start.map_or(0, |start| start.as_millisecond().max(0) as Timestamp)
}

/// Returns the first and last day that a usage report covers. The default is the current month so far.
fn days(request: &v1::GetUsageRequest, now: Timestamp) -> Result<(Date, Date), Violation> {
    let parse = |field, text: &str| {
        let date = Date::strptime("%Y-%m-%d", text);
        date.map_err(|_| {
            Violation::new(
                Reason::OutOfRange,
                field,
                validate::shown(text),
                "a date such as 2026-01-31",
            )
        })
    };
    let (today, oldest) = (date_of(now), date_of(now.saturating_sub(Resolution::Day.retention())));
    let to = if request.to.is_empty() {
        today
    } else {
        parse("to", &request.to)?.min(today)
    };
    let from = if request.from.is_empty() {
        to.first_of_month()
    } else {
        parse("from", &request.from)?
    };
    if !(oldest..=to).contains(&from) {
        let allowed = format!("a date from {oldest} to {to}; usage is retained for 13 months");
        return Err(Violation::new(Reason::OutOfRange, "from", from.to_string(), allowed));
    }
    Ok((from, to))
}

/// Returns the factor that extrapolates the cost of `period` to the whole month, if the period is the current month so
/// far.
fn projection(period: &Range<Timestamp>, first_day: Timestamp, now: Timestamp) -> Option<f64> {
    let today = date_of(now);
    let month_end = start_of(today.last_of_month()) + Resolution::Day.step();
    let observed = now.saturating_sub(first_day).max(OBSERVED_MIN);
    let is_current = period.start == start_of(today.first_of_month()) && period.end > now;
    is_current.then(|| 1.0 + (month_end - now) as f64 / observed as f64)
}

fn dimensions(numbers: &[i32]) -> Result<Vec<UsageDimension>, Violation> {
    validate::count("group_by", numbers.len(), 3)?;
    if numbers.is_empty() {
        return Ok(vec![UsageDimension::Tenant, UsageDimension::Kind]);
    }
    let dimension = |number: &i32| {
        let known = UsageDimension::try_from(*number)
            .ok()
            .filter(|dimension| *dimension != UsageDimension::Unspecified);
        known.ok_or_else(|| {
            Violation::new(
                Reason::EnumInvalid,
                "group_by",
                number.to_string(),
                "1 (tenant) to 3 (day)",
            )
        })
    };
    numbers.iter().map(dimension).collect()
}

impl Api {
    pub(crate) async fn get_usage(
        &self,
        caller: Caller,
        request: v1::GetUsageRequest,
    ) -> Result<v1::GetUsageResponse, Error> {
        let page_size = validate::number("page_size", request.page_size, 1, PAGE_MAX, PAGE_DEFAULT)? as usize;
        let report = Report {
            kind: optional_name("kind", &request.kind)?,
            group_by: dimensions(&request.group_by)?,
            ..Report::default()
        };
        let read = self.begin_read(request.consistency, caller.deadline).await?;
        let tenant = self.tenant_or_all(&caller, request.all_tenants)?;
        let now = self.now();
        let (from, to) = days(&request, now)?;
        let period = start_of(from)..start_of(to) + Resolution::Day.step();
        let source = (
            tenant.map_or(StatsScope::EveryTenant, StatsScope::Tenant),
            Resolution::Day,
            period.clone(),
        );
        let report = self.fold_stats(source, caller.deadline, report, Report::add).await?;
        if report.too_large {
            let allowed = format!("a report of at most {ROWS_MAX} rows; select one tenant, one kind or fewer days");
            let given: Vec<_> = report.group_by.iter().map(UsageDimension::as_str_name).collect();
            return Err(Violation::new(Reason::OutOfRange, "group_by", given.join(", "), allowed).into());
        }

        let prices = prices::prices_to_proto(&self.prices());
        let by_day = report.group_by.contains(&UsageDimension::Day);
        let factor = projection(&period, report.first_day.unwrap_or(period.start), now);
        let priced = |usage: &Usage, projected: bool| {
            let row = usage.priced(&prices);
            v1::UsageRow {
                projected_cost: factor.filter(|_| projected).map(|factor| row.cost * factor),
                ..row
            }
        };
        let page = report.rows.iter().skip(request.offset as usize).take(page_size);
        let rows = page.map(|((day, tenant, kind), usage)| v1::UsageRow {
            tenant: self.tenant_name(*tenant),
            kind: kind.to_string(),
            day: if by_day {
                date_of(*day).to_string()
            } else {
                String::new()
            },
            ..priced(usage, !by_day)
        });
        let waste = report.ranked_waste(&prices, WASTE_MAX).into_iter();
        Ok(v1::GetUsageResponse {
            from: from.to_string(),
            to: to.to_string(),
            rows: rows.collect(),
            more_rows: report.rows.len().saturating_sub(request.offset as usize + page_size) as u64,
            total: Some(priced(&report.total, true)),
            waste: waste
                .map(|(tenant, waste)| v1::Waste {
                    tenant: self.tenant_name(tenant),
                    ..waste
                })
                .collect(),
            as_of: convert::timestamp(now),
            freshness: read.freshness(),
            prices: Some(prices),
        })
    }
}

#[cfg(test)]
mod tests {
    use jiff::civil::date;

    use super::*;

    #[test]
    fn report_defaults_to_current_month_and_reaches_back_13_months() {
        let now = start_of(date(2027, 3, 31)) + 1;
        let days = |from: &str, to: &str| {
            let request = v1::GetUsageRequest {
                from: from.to_owned(),
                to: to.to_owned(),
                ..Default::default()
            };
            days(&request, now).map_err(|violation| violation.field)
        };
        assert_eq!(days("", ""), Ok((date(2027, 3, 1), date(2027, 3, 31))));
        assert_eq!(
            days("2026-02-01", "2099-01-01"),
            Ok((date(2026, 2, 1), date(2027, 3, 31)))
        );
        for (from, to, field) in [
            ("2025-12-01", "", "from"),
            ("2027-03-02", "2027-03-01", "from"),
            ("", "2027-02-30", "to"),
        ] {
            assert_eq!(days(from, to), Err(field.to_owned()));
        }
    }

    #[test]
    fn projection_extrapolates_from_first_day_with_usage() {
        let day = |day| start_of(date(2027, 4, day));
        assert_eq!(projection(&(day(1)..day(12)), day(1), day(11)), Some(3.0));
        assert_eq!(projection(&(day(1)..day(12)), day(6), day(11)), Some(5.0));
        assert_eq!(projection(&(day(2)..day(12)), day(2), day(11)), None);
        assert_eq!(projection(&(day(1)..day(9)), day(1), day(11)), None);
    }
}
