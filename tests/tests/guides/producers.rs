//! Examples of enqueueing jobs and of their options.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::Result;
use muster_client::proto::CreateWatchTokenRequest;
use muster_client::testing::TestServer;
use muster_client::{
    Client, Context, Enqueue, Job, JobError, JobSearch, JobState, Keyring, Limit,
    LimitLevel, LimitSelector, NewTenant, OnConflict, OrderingPolicy, Priority, RateLimit,
    RawJob, Worker,
};
use serde::{Deserialize, Serialize};

use crate::MINUTE;

#[derive(Serialize, Deserialize)]
struct SendReceipt {
    order: u64,
}

impl Job for SendReceipt {
    const KIND: &'static str = "receipt.send";
    const QUEUE: &'static str = "mail";
    type Output = String;
}

#[derive(Serialize, Deserialize)]
struct SendNewsletter {
    subscriber: u64,
}

impl Job for SendNewsletter {
    const KIND: &'static str = "newsletter.send";
    const QUEUE: &'static str = "newsletters";
    type Output = ();

    fn options() -> Enqueue {
        Enqueue::new().max_attempts(5).attempt_timeout(Duration::from_mins(2))
    }
}

#[derive(Serialize, Deserialize)]
struct SendInvoice {
    customer_id: String,
    amount: String,
    due: String,
    note: Option<String>,
}

impl Job for SendInvoice {
    const KIND: &'static str = "invoice.send";
    const QUEUE: &'static str = "mail";
    type Output = String;

    fn options() -> Enqueue {
        Enqueue::new().attempt_timeout(Duration::from_mins(2))
    }
}

job!(Index { document: u64, revision: u64 }, "document.index", u64);
job!(Render { rows: Vec<String> }, "report.render", usize);
job!(Transcode { video: u64 }, "video.transcode", ());
job!(Charge { order: u64, cents: u64 }, "order.charge", ());
job!(ExportOrders { customer: u64 }, "orders.export", ());
job!(UpdateAccount { account: u64, change: String }, "account.update", ());

#[derive(Clone, Default)]
struct Ledger(Arc<Mutex<Vec<(String, u64)>>>);

impl Ledger {
    async fn apply(
        &self,
        _account: u64,
        change: &str,
        version: u64,
    ) -> Result<(), JobError> {
        self.0.lock().unwrap().push((change.to_owned(), version));
        Ok(())
    }
}

async fn update_account(job: UpdateAccount, ctx: Context) -> Result<(), JobError> {
    let ledger = ctx.state::<Ledger>()?;
    ledger.apply(job.account, &job.change, ctx.sequence()).await
}

async fn start() -> Result<(TestServer, Client)> {
    crate::start(|worker| {
        worker
            .handler(async |job: SendReceipt, _| Ok(format!("receipt-{}", job.order)))
            .handler(async |job: SendInvoice, _| {
                Ok(format!("{} owes {}", job.customer_id, job.amount))
            })
            .handler(async |job: Index, _| Ok(job.revision))
            .handler(async |job: Render, _| Ok(job.rows.len()))
            .handler(async |_: Transcode, _| Ok(()))
            .handler(async |_: Charge, _| Ok(()))
    })
    .await
}

#[tokio::test]
async fn enqueue_and_wait() -> Result<()> {
    let (server, _) = start().await?;
    let addresses = server.addresses();
    let client = Client::connect(addresses).await?; // ["http://127.0.0.1:7001"]
    let job = client.enqueue(SendReceipt { order: 17 }).await?;
    let receipt = job.wait(Duration::from_secs(30)).await?;
    assert_eq!(receipt, "receipt-17");
    Ok(())
}

#[tokio::test]
async fn idempotency_key() -> Result<()> {
    let (_server, client) = start().await?;
    for existed in [false, true] {
        let options = Enqueue::new().idempotency_key("receipt-for-order-17");
        let job = client.enqueue_with(SendReceipt { order: 17 }, options).await?;
        assert_eq!(job.existed(), existed);
    }
    Ok(())
}

#[tokio::test]
async fn delay() -> Result<()> {
    let (server, client) = start().await?;
    let options =
        Enqueue::new().delay(Duration::from_mins(10)).expires_in(Duration::from_hours(1));
    let job = client.enqueue_with(SendReceipt { order: 17 }, options).await?;
    server.advance(9 * MINUTE).await?;
    assert_eq!(job.get().await?.state, JobState::Scheduled);
    server.advance(MINUTE).await?;
    assert_eq!(job.get().await?.state, JobState::Succeeded);
    Ok(())
}

#[tokio::test]
async fn many_jobs() -> Result<()> {
    let (_server, client) = start().await?;
    let orders = [1, 2];
    let jobs = orders.iter().map(|&order| SendReceipt { order });
    let results = client.enqueue_many(jobs).await?;
    assert_eq!(results.len(), 2);
    for (job, order) in results.into_iter().zip(orders) {
        assert_eq!(job?.wait(MINUTE).await?, format!("receipt-{order}"));
    }
    Ok(())
}

#[tokio::test]
async fn defaults() -> Result<()> {
    let (_server, client) = start().await?;
    let options = Enqueue::new().max_attempts(2);
    let job = client.enqueue_with(SendNewsletter { subscriber: 7 }, options).await?;
    let job = job.get().await?;
    assert_eq!((job.queue.as_str(), job.max_attempts), ("newsletters", 2));
    Ok(())
}

#[tokio::test]
async fn compression() -> Result<()> {
    let (_server, client) = start().await?;
    // Exceeds the payload limit unless it is compressed.
    let rows = vec!["the same row".to_owned(); 100_000];
    let options = Enqueue::new().compress();
    let job = client.enqueue_with(Render { rows }, options).await?;
    assert_eq!(job.wait(MINUTE).await?, 100_000);
    Ok(())
}

#[tokio::test]
async fn encryption() -> Result<()> {
    let (server, plain) = start().await?;
    plain.create_tenant(NewTenant::new("shop")).await?;
    let directory = tempfile::tempdir()?;
    let (addresses, keys_file) = (server.addresses(), directory.path().join("keys.json"));
    Keyring::create(&keys_file)?;
    let client = Client::builder()
        .addresses(addresses)
        .tenant("shop")
        .keyring(Keyring::read(keys_file)?)
        .connect()
        .await?;
    let job = client.enqueue(SendReceipt { order: 17 }).await?;
    assert_eq!(job.get().await?.payload, r#"{"order":17}"#);
    assert!(plain.with_tenant("shop")?.get(job.id()).await?.payload_key().is_some());
    Ok(())
}

#[tokio::test]
async fn tenant() -> Result<()> {
    let (_server, client) = start().await?;
    client.create_tenant(NewTenant::new("acme")).await?;
    let options = Enqueue::new().tenant("acme");
    let job = client.enqueue_with(SendReceipt { order: 17 }, options).await?;
    assert_eq!(job.get().await?.tenant, "acme");
    Ok(())
}

#[tokio::test]
async fn priority() -> Result<()> {
    let (_server, client) = start().await?;
    let options = Enqueue::new().priority(Priority::High);
    let job = client.enqueue_with(SendReceipt { order: 17 }, options).await?;
    assert_eq!(job.get().await?.priority, Priority::High);
    Ok(())
}

#[tokio::test]
async fn labels_and_slots() -> Result<()> {
    let (server, client) = start().await?;
    let options = Enqueue::new().required_label("gpu", "a100").slots(4);
    let job = client.enqueue_with(Transcode { video: 7 }, options).await?;
    server.drain().await?;
    assert_eq!(job.get().await?.state, JobState::Available);
    let worker = Worker::builder(&client).label("gpu", "a100").concurrency(4);
    let worker = worker.handler(async |_: Transcode, _| Ok(())).build()?;
    tokio::spawn(worker.run_until(std::future::pending()));
    Ok(job.wait(MINUTE).await?)
}

#[tokio::test]
async fn limit_keys() -> Result<()> {
    let (server, client) = start().await?;
    let limit = Limit::new(LimitSelector::new(LimitLevel::Key, "eu-west"));
    client.set_limit(&limit.rate(RateLimit::per_second(5))).await?;
    for state in [JobState::Succeeded, JobState::Available] {
        let charge = Charge { order: 17, cents: 950 };
        let options = Enqueue::new()
            .limit_key("stripe:acct_7")
            .limit_key_costing("eu-west", 3)
            .cost(2);
        let job = client.enqueue_with(charge, options).await?;
        server.drain().await?;
        assert_eq!(job.get().await?.state, state);
    }
    Ok(())
}

#[tokio::test]
async fn debounce() -> Result<()> {
    let (server, client) = start().await?;
    let mut jobs = Vec::new();
    for revision in [1, 2] {
        let options = Enqueue::new()
            .unique("document:17")
            .on_conflict(OnConflict::Debounce)
            .delay(Duration::from_secs(10));
        let job = client.enqueue_with(Index { document: 17, revision }, options).await?;
        jobs.push(job);
    }
    server.advance(Duration::from_secs(10)).await?;
    assert_eq!((jobs[0].id(), jobs[0].wait(MINUTE).await?), (jobs[1].id(), 2));
    Ok(())
}

#[tokio::test]
async fn ordering() -> Result<()> {
    let ledger = Ledger::default();
    let (server, client) =
        crate::start(|worker| worker.state(ledger.clone()).handler(update_account)).await?;
    for change in ["open", "deposit"] {
        let job = UpdateAccount { account: 17, change: change.into() };
        let in_order = Enqueue::new().ordered("account:17", OrderingPolicy::Strict);
        client.enqueue_with(job, in_order).await?;
    }
    server.drain().await?;
    let applied = ledger.0.lock().unwrap();
    assert_eq!([&applied[0].0, &applied[1].0], ["open", "deposit"]);
    assert!(applied[0].1 < applied[1].1);
    Ok(())
}

#[tokio::test]
async fn tags() -> Result<()> {
    let (_server, client) = crate::start(|worker| worker.handler(update_account)).await?;
    client.enqueue(SendReceipt { order: 16 }).await?;
    let options = Enqueue::new().tag("vip").correlation_id("order-17");
    let job = client.enqueue_with(SendReceipt { order: 17 }, options).await?;
    let mut filter = JobSearch::default();
    filter.tag = Some("vip".into());
    let found = client.search(&filter).await?;
    assert_eq!((found.jobs.len(), found.jobs[0].job_id()?), (1, job.id()));
    Ok(())
}

#[tokio::test]
async fn contract() -> Result<()> {
    let (_server, client) = start().await?;
    let payload =
        r#"{"customer_id": "c-17", "amount": "19.90", "due": "2030-01-02T03:04:05+00:00"}"#;
    let job =
        client.enqueue_raw(RawJob::new("invoice.send", payload), Enqueue::new()).await?;
    assert_eq!(client.wait_output::<SendInvoice>(job.id, MINUTE).await?, "c-17 owes 19.90");
    Ok(())
}

#[tokio::test]
async fn watch_token() -> Result<()> {
    let (server, client) = start().await?;
    let job = client.enqueue(ExportOrders { customer: 17 }).await?;
    let request = CreateWatchTokenRequest {
        job_id: job.id().to_string(),
        ttl: Some(Duration::from_mins(5).try_into()?),
        allow_cancel: true,
        ..Default::default()
    };
    let token = client.create_watch_token(request).await?.token;
    let url = format!("{}/watch/cancel", server.addresses()[0]);
    let arguments = ["--fail", "--request", "POST", "--oauth2-bearer", &token, &url];
    let output = tokio::process::Command::new("curl").args(arguments).output().await?;
    assert_eq!(job.get().await?.state, JobState::Cancelled, "{output:?}");
    Ok(())
}
