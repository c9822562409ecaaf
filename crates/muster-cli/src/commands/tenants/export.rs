//! `muster tenant export`: writes a tenant's settings and jobs as JSON Lines.

use std::path::Path;

use muster_client::{Client, Code, Error, JobSearch, proto};
use muster_server::ExportRecord;
use serde_json::{Value, json};

use crate::commands::Run;
use crate::commands::jobs::cancel;
use crate::failure::Failure;
use crate::input::context::Context;
use crate::input::global::Access;
use crate::output::human;
use crate::output::json;
use crate::output::json::Json;
use crate::output::lines::LineWriter;
use crate::views::{alerts, jobs, kinds, limits, queues, rollouts, tenants};

/// The number of jobs per page of an export.
const PAGE_SIZE: u32 = 1_000;

/// Exports all of a tenant's data, one record per line.
pub(crate) async fn export(run: &Run, name: &str, file: &Path, payloads: bool) -> Result<(), Failure> {
    let access = Access(Context {
        tenant: Some(name.to_owned()),
        ..run.access.0.clone()
    });
    let client = access.client(run.global.deadline())?;
    let failed = |error| Failure::new(format!("export tenant {name:?}"), error);
    let tenant = client.get_tenant(name).await.map_err(failed)?;
    let mut lines = LineWriter::open("export a tenant", Some(file))?;
    let mut jobs = 0;
    for record in ExportRecord::exported() {
        let values: Result<Vec<Value>, Error> = match record {
            ExportRecord::Tenant => Ok(vec![tenants::json(&tenant)]),
            ExportRecord::Queue => each(client.queues().await, |queue| queues::json(&queue)),
            ExportRecord::Kind => each(client.kinds().await, |kind| kinds::json(&kind)),
            ExportRecord::CancelGrace => each(client.cancel_graces().await, |set| {
                cancel::row(set.level, &set.name, Some(set.grace))
            }),
            ExportRecord::Limit => each(client.limits(false).await, |limit| limits::info_json(&limit)),
            ExportRecord::Calendar => each(
                client.calendars().await,
                |(name, days)| json!({ "name": name, "days": days }),
            ),
            ExportRecord::EventRule => each(client.event_rules().await, |rule| json!(rule)),
            ExportRecord::AlertRule => alert_rules(&client).await.or_else(none_if_unsupported),
            ExportRecord::Rollout => own_rollouts(&client).await.or_else(none_if_unsupported),
            ExportRecord::HistoryQuota => history_quota(&client).await.or_else(none_if_unsupported),
            ExportRecord::Workflow => each(client.workflows(usize::MAX).await, |workflow| json!(workflow)),
            ExportRecord::Batch => batches(&client).await,
            // Schedules and jobs contain payloads, so they are written as they are fetched.
            ExportRecord::Schedule => {
                write_schedules(&client, &mut lines, name, payloads).await?;
                continue;
            }
            ExportRecord::Job => {
                jobs = write_jobs(&client, &mut lines, name, payloads).await?;
                continue;
            }
        };
        for value in values.map_err(failed)? {
            lines.write(&line(record.name(), value.into()))?;
        }
    }
    lines.write(&line("omitted", json!(ExportRecord::omitted()).into()))?;
    lines.finish()?;
    let text = format!("exported {} job(s) of tenant {name}", human::count(jobs));
    run.output.remark(&text);
    Ok(())
}

fn each<T>(
    items: Result<impl IntoIterator<Item = T>, Error>,
    to_json: impl Fn(T) -> Value,
) -> Result<Vec<Value>, Error> {
    Ok(items?.into_iter().map(to_json).collect())
}

/// Converts an `Unimplemented` error to an empty list of records, because a cluster of release 0.2 has neither the
/// newer calls nor their data.
fn none_if_unsupported(error: Error) -> Result<Vec<Value>, Error> {
    match error.reason() {
        Some(reason) if reason.code == Code::Unimplemented => Ok(Vec::new()),
        _ => Err(error),
    }
}

/// Returns the tenant's alert rules as JSON. A rule refers to a webhook only by name; the URL and secret are in the
/// nodes' configuration and are not exported.
async fn alert_rules(client: &Client) -> Result<Vec<Value>, Error> {
    let listed = client.list_alerts(proto::ListAlertsRequest::default()).await?;
    Ok(listed.rules.iter().map(alerts::json).collect())
}

/// Returns the tenant's rollouts of worker builds as JSON. Rollouts that cover all tenants belong to the cluster and
/// are omitted.
async fn own_rollouts(client: &Client) -> Result<Vec<Value>, Error> {
    let listed = client.list_rollouts(proto::ListRolloutsRequest::default()).await?;
    let own = listed
        .rollouts
        .iter()
        .filter(|rollout| rollout.target.as_ref().is_some_and(|target| !target.all_tenants));
    Ok(own.map(rollouts::json).collect())
}

async fn history_quota(client: &Client) -> Result<Vec<Value>, Error> {
    let quota = client.get_history_quota(proto::GetHistoryQuotaRequest {}).await?;
    let value = (quota.bytes_max > 0).then(|| json!({ "bytes_max": quota.bytes_max }));
    Ok(value.into_iter().collect())
}

async fn batches(client: &Client) -> Result<Vec<Value>, Error> {
    let (mut values, mut parents) = (Vec::new(), vec![None]);
    while let Some(within) = parents.pop() {
        for batch in ignore_not_found(client.batches(within, usize::MAX).await)?.unwrap_or_default() {
            parents.extend(batch.id.parse().ok().map(Some));
            values.push(json!(batch));
        }
    }
    Ok(values)
}

async fn write_schedules(client: &Client, lines: &mut LineWriter, name: &str, payloads: bool) -> Result<(), Failure> {
    let failed = |error| Failure::new(format!("export tenant {name:?}"), error);
    for listed in client.schedules().await.map_err(failed)? {
        let Some(schedule) = ignore_not_found(client.schedule(&listed.name).await).map_err(failed)? else {
            continue;
        };
        let report = Json::from(json!(schedule));
        let report = if payloads {
            report.with("payload", json::bytes(&schedule.payload))
        } else {
            report
        };
        lines.write(&line(ExportRecord::Schedule.name(), report))?;
    }
    Ok(())
}

/// Writes each of the tenant's live and finished jobs as a line of the export, and returns the number of jobs written.
async fn write_jobs(client: &Client, lines: &mut LineWriter, name: &str, payloads: bool) -> Result<u64, Failure> {
    let failed = |error| Failure::new(format!("export tenant {name:?}"), error);
    let mut search = JobSearch::default();
    search.page_size = PAGE_SIZE;
    let mut jobs = 0;
    loop {
        let page = if payloads {
            client.search_with_data(&search).await
        } else {
            client.search(&search).await
        };
        let page = page.map_err(failed)?;
        for job in page.jobs {
            if payloads && (job.data_withheld || (job.payload_stored > 0 && job.payload.is_empty())) {
                let why = format!(
                    "the payload of job {} is withheld, or its object store is not responding; use --without-payloads \
                     to export without payloads",
                    job.id
                );
                return Err(Failure::not_applied(format!("export tenant {name:?}"), why));
            }
            lines.write(&line(ExportRecord::Job.name(), jobs::json(&job, payloads)))?;
            jobs += 1;
        }
        search.page = page.next;
        if search.page.is_none() || lines.is_closed() {
            break;
        }
    }
    Ok(jobs)
}

fn line(record_type: &str, value: Json) -> String {
    serde_json::to_string(&Json::from(json!({})).with(record_type, value)).unwrap_or_default()
}

/// Converts a not-found error to `None`, because a listed item may be deleted before it is fetched.
fn ignore_not_found<T>(found: Result<T, Error>) -> Result<Option<T>, Error> {
    match found {
        Ok(found) => Ok(Some(found)),
        Err(error) if error.reason().is_some_and(|reason| reason.code == Code::NotFound) => Ok(None),
        Err(error) => Err(error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_manual_names_every_exported_and_omitted_kind() {
        let page = include_str!("../../../../../docs/guides/tenants.md");
        let (exported, omitted) = page.split_once("The last line, `omitted`").unwrap();
        for record in ExportRecord::exported() {
            assert!(exported.contains(&format!("`{}`", record.name())), "{record:?}");
        }
        for name in ExportRecord::omitted() {
            assert!(omitted.contains(&format!("`{name}`")), "{name}");
        }
    }
}
