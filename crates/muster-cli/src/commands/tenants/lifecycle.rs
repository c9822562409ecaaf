//! `muster tenant suspend|resume|export|purge`

use std::io::{BufRead, IsTerminal};
use std::path::Path;

use futures::{StreamExt, TryStreamExt};
use muster_client::{Client, Error, JobInfo, JobSearch, TenantInfo};
use serde_json::{Value, json};

use crate::commands::Run;
use crate::commands::jobs::cancel;
use crate::failure::Failure;
use crate::input::context::Context;
use crate::input::global::Access;
use crate::output::human;
use crate::output::json;
use crate::output::json::Json;
use crate::output::lines::Lines;
use crate::views::jobs;
use crate::views::kinds;
use crate::views::limits;
use crate::views::queues;
use crate::views::tenants;

/// Jobs of one page, and payloads that are asked for at once.
const PAGE: u32 = 1_000;
const AT_ONCE: usize = 32;

pub(crate) async fn suspend(run: &Run, name: &str, note: &str, cancel: bool) -> Result<(), Failure> {
    let done = run.client.suspend_tenant(name, note, cancel).await;
    shown(run, &format!("suspend tenant {name:?}"), done)
}

pub(crate) async fn resume(run: &Run, name: &str) -> Result<(), Failure> {
    let done = run.client.resume_tenant(name).await;
    shown(run, &format!("resume tenant {name:?}"), done)
}

fn shown(run: &Run, action: &str, done: Result<TenantInfo, Error>) -> Result<(), Failure> {
    let tenant = done.map_err(|error| Failure::new(action, error).if_unknown("it is safe to retry the command"))?;
    run.output.text(tenants::json(&tenant), &tenants::page(&tenant));
    Ok(())
}

pub(crate) async fn purge(run: &Run, name: &str, yes: bool) -> Result<(), Failure> {
    let action = format!("purge tenant {name:?}");
    if !yes {
        confirm(&action, name)?;
    }
    let told = |left| {
        run.output
            .remark(&format!("{} live job(s) remaining", human::count(left)));
    };
    let receipt = run.client.purge_tenant(name, told).await.map_err(|error| {
        Failure::new(&action, error)
            .if_unknown("retry the command; if it reports that the tenant does not exist, the first call succeeded")
    })?;
    let text = format!(
        "tenant {name} purged: {} live jobs, {} finished jobs, {} keys, {} limits\nrecord {}:{}",
        human::count(receipt.live_jobs),
        human::count(receipt.ended_jobs),
        human::count(receipt.keys),
        human::count(receipt.limits),
        receipt.record.number,
        receipt.record.hash
    );
    run.output.text(json!(receipt), &text);
    Ok(())
}

/// Has its name typed once more.
fn confirm(action: &str, name: &str) -> Result<(), Failure> {
    let input = std::io::stdin();
    if !input.is_terminal() {
        return Err(Failure::usage(
            action,
            "confirmation is required, but standard input is not a terminal; add --yes",
        ));
    }
    muster_print::remark(format!(
        "This permanently deletes all jobs, history, keys, limits and settings of tenant {name}. Type the tenant's name to confirm:"
    ));
    let mut typed = String::new();
    let read = input.lock().read_line(&mut typed);
    match read {
        Ok(_) if typed.trim() == name => Ok(()),
        _ => Err(Failure::usage(action, "the name does not match; nothing was deleted")),
    }
}

/// Exports all of a tenant's data, one record per line.
pub(crate) async fn export(run: &Run, name: &str, file: &Path, payloads: bool) -> Result<(), Failure> {
    let access = Access(Context {
        tenant: Some(name.to_owned()),
        ..run.access.0.clone()
    });
    let client = access.client(run.global.deadline())?;
    let failed = |error| Failure::new(format!("export tenant {name:?}"), error);
    let tenant = client.get_tenant(name).await.map_err(failed)?;
    let mut lines = Lines::open("export a tenant", Some(file))?;
    let mut write = |sort: &str, value: Value| lines.write(&line(sort, value.into()));
    write("tenant", tenants::json(&tenant))?;
    for queue in client.queues().await.map_err(failed)? {
        write("queue", queues::json(&queue))?;
    }
    for kind in client.kinds().await.map_err(failed)? {
        write("kind", kinds::json(&kind))?;
    }
    for set in client.cancel_graces().await.map_err(failed)? {
        write("cancel_grace", cancel::row(set.level, &set.name, Some(set.grace)))?;
    }
    for limit in client.limits(false).await.map_err(failed)? {
        write("limit", limits::info_json(&limit))?;
    }
    for (name, days) in client.calendars().await.map_err(failed)? {
        write("calendar", json!({ "name": name, "days": days }))?;
    }
    for rule in client.event_rules().await.map_err(failed)? {
        write("event_rule", json!(rule))?;
    }
    for workflow in client.workflows(usize::MAX).await.map_err(failed)? {
        write("workflow", json!(workflow))?;
    }
    let mut around = vec![None];
    while let Some(within) = around.pop() {
        for batch in unless_gone(client.batches(within, usize::MAX).await)
            .map_err(failed)?
            .unwrap_or_default()
        {
            around.extend(batch.id.parse().ok().map(Some));
            write("batch", json!(batch))?;
        }
    }
    for listed in client.schedules().await.map_err(failed)? {
        let Some(schedule) = unless_gone(client.schedule(&listed.name).await).map_err(failed)? else {
            continue;
        };
        let told = Json::from(json!(schedule));
        let told = if payloads {
            told.with("payload", json::bytes(&schedule.payload))
        } else {
            told
        };
        lines.write(&line("schedule", told))?;
    }
    let mut search = JobSearch::default();
    search.page_size = PAGE;
    let mut jobs = 0;
    loop {
        let page = client.search(&search).await.map_err(failed)?;
        let found = futures::stream::iter(page.jobs).map(|job| whole(&client, job, payloads));
        let found: Vec<Option<JobInfo>> = found.buffered(AT_ONCE).try_collect().await.map_err(failed)?;
        for job in found.into_iter().flatten() {
            if payloads && (job.data_withheld || (job.payload_stored > 0 && job.payload.is_empty())) {
                let why = format!(
                    "the payload of job {} is withheld, or its object store is not responding; use --without-payloads \
                     to export without payloads",
                    job.id
                );
                return Err(Failure::undone(format!("export tenant {name:?}"), why));
            }
            lines.write(&line("job", jobs::json(&job, payloads)))?;
            jobs += 1;
        }
        search.page = page.next;
        if search.page.is_none() || lines.is_closed() {
            break;
        }
    }
    lines.finish()?;
    let text = format!("exported {} job(s) of tenant {name}", human::count(jobs));
    run.output.remark(&text);
    Ok(())
}

/// The job with its payload. `None`: it has left the history since it was listed.
async fn whole(client: &Client, job: JobInfo, payload: bool) -> Result<Option<JobInfo>, Error> {
    if !payload {
        return Ok(Some(job));
    }
    let Ok(id) = job.id.parse() else { return Ok(Some(job)) };
    unless_gone(client.get(id).await)
}

fn line(sort: &str, value: Json) -> String {
    serde_json::to_string(&Json::from(json!({})).with(sort, value)).unwrap_or_default()
}

/// A listed item may have been deleted before it is fetched.
fn unless_gone<T>(found: Result<T, Error>) -> Result<Option<T>, Error> {
    match found {
        Ok(found) => Ok(Some(found)),
        Err(error)
            if error
                .reason()
                .is_some_and(|reason| reason.code == muster_client::Code::NotFound) =>
        {
            Ok(None)
        }
        Err(error) => Err(error),
    }
}
