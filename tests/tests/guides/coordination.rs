//! Examples of children, batches, workflows, events and schedules.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::Result;
use muster_client::testing::TestServer;
use muster_client::{
    Batch, Client, Context, Enqueue, Event, EventRule, JobError, Need, NewJob, RawPayload,
    Schedule, WaitFor, Workflow,
};
use serde_json::json;

use crate::MINUTE;

job!(Split { pages: u64 }, "document.split", ());
job!(RenderPage { page: u64 }, "page.render", ());
job!(SendSummary {}, "summary.send", ());
job!(Fetch { url: String }, "file.fetch", Vec<String>);
job!(Load {}, "rows.load", usize);
job!(PageOnCall {}, "on-call.page", ());
job!(SendReceipt { order: u64 }, "receipt.send", ());
job!(Ship { order: u64 }, "order.ship", String);
job!(Report {}, "report.create", ());

#[derive(serde::Deserialize)]
struct Approval {
    by: String,
}

async fn split(job: Split, ctx: Context) -> Result<(), JobError> {
    for page in 0..job.pages {
        ctx.enqueue_on_success(&RenderPage { page })?;
    }
    Ok(())
}

async fn fetch(job: Fetch, _: Context) -> Result<Vec<String>, JobError> {
    if job.url.is_empty() {
        return Err(JobError::permanent("no URL"));
    }
    Ok(vec!["first".into(), "second".into()])
}

async fn load(_: Load, ctx: Context) -> Result<usize, JobError> {
    let fetch = ctx.parent("fetch").ok_or("the job has no parent fetch")?;
    Ok(fetch.output::<Fetch>()?.len())
}

async fn ship(_: Ship, ctx: Context) -> Result<String, JobError> {
    let approval: Approval = ctx.event().ok_or("the job has no event")?.json()?;
    Ok(format!("approved by {}", approval.by))
}

/// Starts a worker with the handlers above. The returned function lists the kinds of the other jobs that have run.
async fn start() -> Result<(TestServer, Client, impl Fn() -> Vec<String>)> {
    let kinds = Arc::new(Mutex::new(Vec::<String>::new()));
    let record = async |_: RawPayload, ctx: Context| {
        ctx.state::<Arc<Mutex<Vec<String>>>>()?.lock().unwrap().push(ctx.kind().to_owned());
        Ok("null".into())
    };
    let (server, client) = crate::start(|worker| {
        let worker = worker.handler(split).handler(fetch).handler(load).handler(ship);
        worker.state(Arc::clone(&kinds)).fallback_handler(record)
    })
    .await?;
    Ok((server, client, move || kinds.lock().unwrap().clone()))
}

#[tokio::test]
async fn children() -> Result<()> {
    let (server, client, ran) = start().await?;
    client.enqueue(Split { pages: 3 }).await?;
    server.drain().await?;
    assert_eq!(ran(), ["page.render"; 3]);
    Ok(())
}

#[tokio::test]
async fn batch() -> Result<()> {
    let (server, client, ran) = start().await?;
    let pages = 0..2;
    let summary = NewJob::typed(&SendSummary {}, Enqueue::new())?;
    let batch = client.open_batch(Batch::new("import").on_success(summary)).await?;
    for page in pages {
        let options = Enqueue::new().batch(batch);
        client.enqueue_with(RenderPage { page }, options).await?;
    }
    client.seal_batch(batch).await?;
    server.drain().await?;
    assert_eq!(ran(), ["page.render", "page.render", "summary.send"]);
    Ok(())
}

#[tokio::test]
async fn workflow() -> Result<()> {
    let (server, client, ran) = start().await?;
    for (url, state, alarms) in
        [("https://example.org/data.csv", "succeeded", 0), ("", "failed", 1)]
    {
        let url = url.to_owned();
        let flow = Workflow::new("import")
            .job("fetch", &Fetch { url }, Enqueue::new())?
            .job("load", &Load {}, Enqueue::new())?
            .after("fetch", Need::Succeeded)
            .job("alarm", &PageOnCall {}, Enqueue::new())?
            .after("fetch", Need::Failed);
        let workflow = client.run_workflow(flow).await?;
        server.drain().await?;
        assert_eq!(
            (client.workflow(workflow.id).await?.state.as_str(), ran().len()),
            (state, alarms)
        );
    }
    Ok(())
}

#[tokio::test]
async fn event_rule() -> Result<()> {
    let (server, client, ran) = start().await?;
    let rule = EventRule::typed::<SendReceipt>("receipt", "order.paid", Enqueue::new())?;
    client.set_event_rule(rule).await?;
    let event = Event::new("order.paid").id("payment-17");
    client.publish(event.json(&SendReceipt { order: 7 })?).await?;
    server.drain().await?;
    assert_eq!(ran(), ["receipt.send"]);
    Ok(())
}

#[tokio::test]
async fn wait_for_event() -> Result<()> {
    let (_server, client, _) = start().await?;
    let approved = WaitFor::new("order.approved", "order-7");
    let options = Enqueue::new().wait_for(approved.or_expire(Duration::from_hours(72)));
    let job = client.enqueue_with(Ship { order: 7 }, options).await?;
    let event = Event::new("order.approved").key("order-7");
    client.publish(event.json(&json!({ "by": "Ada" }))?).await?;
    assert_eq!(job.wait(MINUTE).await?, "approved by Ada");
    Ok(())
}

#[tokio::test]
async fn schedule() -> Result<()> {
    let (server, client, ran) = start().await?;
    let nightly = Schedule::typed_cron("nightly", "0 2 * * *", &Report {}, Enqueue::new())?;
    let dry_run = false;
    client.put_schedule(nightly.zone("Europe/Berlin"), dry_run).await?;
    server.advance(Duration::from_hours(25)).await?;
    assert_eq!(ran(), ["report.create"; 2]);
    Ok(())
}
