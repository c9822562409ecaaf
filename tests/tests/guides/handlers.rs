//! Examples of handlers.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::Result;
use muster_client::proto::ReplayJobsRequest;
use muster_client::testing::TestServer;
use muster_client::{
    Backoff, Client, Context, Enqueue, GroupedJob, Job, JobError, JobState, RawJob, Worker,
};
use serde::{Deserialize, Serialize};

use crate::MINUTE;

#[derive(Debug)]
enum ServiceError {
    AddressInvalid,
    MailboxFull,
    TooManyRequests,
    Unavailable,
}

impl std::fmt::Display for ServiceError {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "{self:?}")
    }
}

impl std::error::Error for ServiceError {}

/// Stands in for the services that the handlers call. It records each call's argument, and returns the next of its
/// planned errors.
#[derive(Clone, Default)]
struct Service {
    calls: Arc<Mutex<Vec<String>>>,
    errors: Arc<Mutex<VecDeque<Option<ServiceError>>>>,
}

type Mailer = Service;
type Crm = Service;
type Payments = Service;
type Storage = Service;
type Database = Service;

macro_rules! recorded_methods {
    ($($name:ident),*) => {$(
        async fn $name(&self, argument: impl ToString) -> Result<(), ServiceError> {
            self.calls.lock().unwrap().push(argument.to_string());
            self.errors.lock().unwrap().pop_front().flatten().map_or(Ok(()), Err)
        }
    )*};
}

impl Service {
    recorded_methods!(send, update, archive, write_page, write_invoice);

    async fn charge(
        &self,
        order: u64,
        _key: impl ToString,
    ) -> Result<String, ServiceError> {
        self.send(order).await.map(|()| format!("payment-{order}"))
    }

    async fn execute(&self, _statement: &str, values: &[u64]) -> Result<(), ServiceError> {
        self.send(format!("{values:?}")).await
    }

    async fn write(&self, key: &str, data: &[u8]) -> Result<(), ServiceError> {
        self.send(format!("{key}={}", data.len())).await
    }

    async fn read(&self, key: &str) -> Result<Vec<u8>, ServiceError> {
        let size =
            self.calls().iter().find_map(|call| call.strip_prefix(key)?[1..].parse().ok());
        size.map(|size| vec![0; size]).ok_or(ServiceError::Unavailable)
    }

    fn calls(&self) -> Vec<String> {
        self.calls.lock().unwrap().clone()
    }
}

job!(Measure { text: String }, "text.measure", usize);
job!(SendMail { to: String }, "mail.send", ());
job!(SyncCustomer { customer: u64 }, "customer.sync", ());
job!(ArchiveFiles { paths: Vec<String> }, "files.archive", ());
job!(CompleteOrder { order: u64 }, "order.complete", ());
job!(Export { pages: u64 }, "report.export", ());
job!(ImportRows { rows: Vec<String> }, "rows.import", ());
job!(SetBalance { account: u64, cents: u64 }, "balance.set", ());
job!(CreateInvoice { order: u64 }, "invoice.create", ());
job!(Insert { name: String }, "row.insert", usize);
job!(Summarise { key: String }, "file.summarise", usize);
job!(Charge { order: u64, cents: u64 }, "order.charge", ());
job!(ReleaseStock { order: u64 }, "order.release", ());

async fn measure(job: Measure, _: Context) -> Result<usize, JobError> {
    Ok(job.text.len())
}

async fn send_mail(job: SendMail, ctx: Context) -> Result<(), JobError> {
    let sent = ctx.state::<Mailer>()?.send(&job.to).await;
    sent.map_err(|error| match error {
        ServiceError::AddressInvalid => JobError::permanent("the address is invalid"),
        ServiceError::MailboxFull => {
            JobError::retry_after(Duration::from_hours(1), "the mailbox is full")
        }
        other => other.into(),
    })
}

async fn sync_customer(job: SyncCustomer, ctx: Context) -> Result<(), JobError> {
    match ctx.state::<Crm>()?.update(job.customer).await {
        Err(ServiceError::TooManyRequests) => {
            Err(JobError::throttled("crm", Duration::from_secs(30)))
        }
        result => Ok(result?),
    }
}

async fn archive_files(job: ArchiveFiles, ctx: Context) -> Result<(), JobError> {
    let storage = ctx.state::<Storage>()?;
    let mut outcome = Ok(());
    for (index, path) in job.paths.iter().enumerate() {
        let name = format!("file-{index}");
        outcome = outcome.and(ctx.step(&name, || storage.archive(path)).await);
    }
    outcome
}

async fn complete_order(job: CompleteOrder, ctx: Context) -> Result<(), JobError> {
    let (payments, mailer) = (ctx.state::<Payments>()?, ctx.state::<Mailer>()?);
    let key = format!("order-{}", job.order);
    let payment = ctx.step("charge", || payments.charge(job.order, key)).await?;
    ctx.step("mail", || mailer.send(payment)).await
}

async fn export(job: Export, ctx: Context) -> Result<(), JobError> {
    let first = match ctx.last_checkpoint() {
        Some(state) => serde_json::from_slice(state)?,
        None => 0,
    };
    for page in first..job.pages {
        if ctx.stop_reason().is_some() {
            return Err(JobError::preempted());
        }
        ctx.state::<Storage>()?.write_page(page).await?;
        ctx.checkpoint(serde_json::to_vec(&(page + 1))?)?;
        ctx.progress(page + 1, job.pages, "pages", "");
    }
    Ok(())
}

async fn import_rows(job: ImportRows, ctx: Context) -> Result<(), JobError> {
    ctx.log(format!("{} rows read", job.rows.len()));
    Ok(())
}

async fn set_balance(job: SetBalance, ctx: Context) -> Result<(), JobError> {
    let sql = "UPDATE accounts SET cents = $2, fence = $3 WHERE id = $1 AND fence <= $3";
    let values = [job.account, job.cents, ctx.fence()];
    Ok(ctx.state::<Database>()?.execute(sql, &values).await?)
}

async fn create_invoice(job: CreateInvoice, ctx: Context) -> Result<(), JobError> {
    ctx.state::<Storage>()?.write_invoice(job.order).await?;
    if !ctx.is_replay() {
        let mailer = ctx.state::<Mailer>()?;
        mailer.send(format!("invoice-{}", job.order)).await?;
    }
    Ok(())
}

#[derive(Serialize, Deserialize)]
struct Resize {
    image: String,
    width: Option<u32>, // Version 1 has no width.
}

impl Job for Resize {
    const KIND: &'static str = "image.resize";
    const VERSION: u32 = 2; // A handler accepts all versions up to this one.
    type Output = u32;
}

async fn summarise(job: Summarise, ctx: Context) -> Result<usize, JobError> {
    Ok(ctx.state::<Storage>()?.read(&job.key).await?.len())
}

async fn insert_rows(
    names: impl Iterator<Item = &String>,
) -> Result<Vec<usize>, ServiceError> {
    Ok(names.map(String::len).collect())
}

async fn start(
    errors: impl IntoIterator<Item = Option<ServiceError>>,
) -> Result<(TestServer, Client, Service)> {
    let service = Service::default();
    service.errors.lock().unwrap().extend(errors);
    let (server, client) = crate::start(|worker| {
        worker
            .state(service.clone())
            .handler(send_mail)
            .handler(sync_customer)
            .handler(archive_files)
            .handler(complete_order)
            .handler(export)
            .handler(import_rows)
            .handler(set_balance)
            .handler(create_invoice)
            .handler(summarise)
            .handler(async |job: ReleaseStock, ctx: Context| {
                Ok(ctx.state::<Service>()?.send(job.order).await?)
            })
    })
    .await?;
    Ok((server, client, service))
}

#[tokio::test]
async fn worker() -> Result<()> {
    let (_server, client, _) = start([]).await?;
    let job = client.enqueue(Measure { text: "example".into() }).await?;
    let run = async {
        let worker = Worker::builder(&client).concurrency(16).handler(measure).build()?;
        worker.run_until(muster_client::shutdown_signal()).await?;
        anyhow::bail!("the worker stopped without a signal")
    };
    let length = tokio::select! {
        stopped = run => return stopped,
        length = job.wait(MINUTE) => length?,
    };
    assert_eq!(length, 7);
    Ok(())
}

#[tokio::test]
async fn errors() -> Result<()> {
    use ServiceError::{AddressInvalid, MailboxFull, Unavailable};
    let (server, client, service) =
        start([Unavailable, MailboxFull, AddressInvalid].map(Some)).await?;
    let mail = SendMail { to: "ada@example.org".into() };
    let backoff =
        Backoff::Linear { base: Duration::from_secs(10), cap: Duration::from_mins(5) };
    let options = Enqueue::new().max_attempts(5).backoff(backoff);
    let job = client.enqueue_with(mail, options).await?;
    server.advance(60 * MINUTE).await?;
    assert_eq!((job.get().await?.state, service.calls().len()), (JobState::Retrying, 2));
    server.advance(Duration::from_secs(10)).await?;
    assert_eq!((job.get().await?.state, service.calls().len()), (JobState::Dead, 3));
    let job_id = job.id();
    let redriven = client.redrive(job_id).await?;
    assert_eq!(client.wait(redriven.id, MINUTE).await?.state, JobState::Succeeded);
    Ok(())
}

#[tokio::test]
async fn throttling() -> Result<()> {
    let (server, client, service) = start([Some(ServiceError::TooManyRequests)]).await?;
    for customer in [1, 2] {
        client
            .enqueue_with(SyncCustomer { customer }, Enqueue::new().limit_key("crm"))
            .await?;
        server.drain().await?;
    }
    server.advance(Duration::from_secs(29)).await?;
    assert_eq!(service.calls().len(), 1);
    server.advance(Duration::from_secs(1)).await?;
    assert_eq!(service.calls().len(), 3);
    Ok(())
}

/// Runs a job whose second call to a service fails, and returns the arguments of all its calls.
async fn calls_with_one_failure(job: impl Job) -> Result<Vec<String>> {
    let (server, client, service) = start([None, Some(ServiceError::Unavailable)]).await?;
    client.enqueue(job).await?;
    server.advance(MINUTE).await?;
    Ok(service.calls())
}

#[tokio::test]
async fn retries_skip_completed_work() -> Result<()> {
    let paths = ["a", "b", "c"].map(String::from).into();
    assert_eq!(calls_with_one_failure(ArchiveFiles { paths }).await?, ["a", "b", "c", "b"]);
    assert_eq!(
        calls_with_one_failure(CompleteOrder { order: 17 }).await?,
        ["17", "payment-17", "payment-17"]
    );
    assert_eq!(calls_with_one_failure(Export { pages: 3 }).await?, ["0", "1", "1", "2"]);
    Ok(())
}

#[tokio::test]
async fn log() -> Result<()> {
    let (_server, client, _) = start([]).await?;
    let job = client.enqueue(ImportRows { rows: vec!["a".into()] }).await?;
    job.wait(MINUTE).await?;
    assert_eq!(job.get().await?.attempt_history[0].log[0].text, "1 rows read");
    Ok(())
}

#[tokio::test]
async fn fencing_token() -> Result<()> {
    let (_server, client, service) = start([]).await?;
    let job = client.enqueue(SetBalance { account: 17, cents: 950 }).await?;
    job.wait(MINUTE).await?;
    let fence = job.get().await?.attempt_history[0].fence;
    assert_eq!(service.calls(), [format!("[17, 950, {fence}]")]);
    Ok(())
}

#[tokio::test]
async fn cancel() -> Result<()> {
    let (server, client, service) = start([]).await?;
    let charge = Charge { order: 17, cents: 950 };
    let options = Enqueue::new()
        .delay(Duration::from_hours(1))
        .on_cancel(&ReleaseStock { order: 17 }, Enqueue::new())?;
    let job = client.enqueue_with(charge, options).await?;
    client.cancel_within(job.id(), Duration::from_secs(10)).await?;
    server.drain().await?;
    assert_eq!(job.get().await?.state, JobState::Cancelled);
    assert_eq!(service.calls(), ["17"]);
    Ok(())
}

#[tokio::test]
#[expect(clippy::needless_update, reason = "messages can gain fields")]
async fn replay() -> Result<()> {
    let (server, client, service) = start([]).await?;
    let job_id = client.enqueue(CreateInvoice { order: 17 }).await?.id();
    server.drain().await?;
    let ids = vec![job_id.to_string()];
    let request = ReplayJobsRequest { ids, ..Default::default() };
    let replayed = client.replay_jobs(request).await?;
    client.wait(replayed.jobs[0].id.parse()?, MINUTE).await?;
    assert_eq!(service.calls(), ["17", "invoice-17", "17"]);
    Ok(())
}

#[tokio::test]
async fn versions() -> Result<()> {
    let resize = async |job: Resize, _| Ok(job.width.unwrap_or(800));
    let (_server, client) = crate::start(|worker| worker.handler(resize)).await?;
    let old = client
        .enqueue_raw(RawJob::new("image.resize", r#"{"image": "a"}"#), Enqueue::new())
        .await?;
    let new = client.enqueue(Resize { image: "a".into(), width: Some(200) }).await?;
    assert_eq!(client.wait_output::<Resize>(old.id, MINUTE).await?, 800);
    assert_eq!(new.wait(MINUTE).await?, 200);
    Ok(())
}

#[tokio::test]
async fn group() -> Result<()> {
    let (_server, client, _) = start([]).await?;
    async fn insert_all(jobs: Vec<GroupedJob<Insert>>) -> Result<(), JobError> {
        let ids = insert_rows(jobs.iter().map(|each| &each.job.name)).await?;
        for (job, id) in jobs.into_iter().zip(ids) {
            job.end(Ok(id));
        }
        Ok(())
    }

    let worker = Worker::builder(&client)
        .concurrency(200)
        .group_handler(100, Duration::from_millis(50), insert_all)
        .build()?;
    tokio::spawn(worker.run_until(std::future::pending()));
    let job = client.enqueue(Insert { name: "bb".into() }).await?;
    assert_eq!(job.wait(MINUTE).await?, 2);
    Ok(())
}

#[tokio::test]
async fn reference_to_large_data() -> Result<()> {
    let (_server, client, storage) = start([]).await?;
    let data = vec![0; 20_000_000];
    let key = "uploads/17.csv".to_owned();
    storage.write(&key, &data).await?;
    let job = client.enqueue(Summarise { key }).await?;
    assert_eq!(job.wait(MINUTE).await?, data.len());
    Ok(())
}
