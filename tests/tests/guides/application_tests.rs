//! The examples of the testing guide.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::Result;
use muster_client::testing::Recorder;
use muster_client::testing::TestContext;
use muster_client::testing::TestServer;
use muster_client::testing::{Fault, Wait};
use muster_client::{
    AttemptEnd, Client, Context, Enqueue, Job, JobError, JobState, Worker,
};

use crate::{MINUTE, start};

job!(Charge { order: u64, cents: u64 }, "order.charge", String);
job!(SendReceipt { order: u64 }, "receipt.send", ());

/// A payment provider that stores one payment per idempotency key.
#[derive(Clone, Default)]
struct Payments(Arc<Mutex<BTreeSet<String>>>);

impl Payments {
    async fn pay(&self, cents: u64, idempotency_key: String) -> Result<String, JobError> {
        if cents == 0 {
            return Err(JobError::retry("the card is declined"));
        }
        self.0.lock().unwrap().insert(idempotency_key);
        Ok("payment-17".into())
    }

    fn count(&self) -> usize {
        self.0.lock().unwrap().len()
    }
}

async fn charge(job: Charge, ctx: Context) -> Result<String, JobError> {
    let (payments, key) = (ctx.state::<Payments>()?, format!("order-{}", job.order));
    let payment = ctx.step("pay", || payments.pay(job.cents, key)).await?;
    ctx.enqueue_on_success(&SendReceipt { order: job.order })?;
    Ok(payment)
}

async fn checkout(client: &Client, order: u64) -> Result<()> {
    client.enqueue(Charge { order, cents: 950 }).await?;
    Ok(())
}

#[tokio::test]
async fn charge_stores_its_payment() {
    let test = TestContext::new::<Charge>().with_state(Payments::default());
    charge(Charge { order: 17, cents: 950 }, test.context()).await.unwrap();
    assert_eq!(test.steps()["pay"], "payment-17");
    assert_eq!(test.children()[0].kind, "receipt.send");
}

#[tokio::test]
async fn recorder() -> Result<()> {
    let payments = Payments::default();
    let worker = Worker::builder(&Recorder::new().client()).state(payments.clone());
    let worker =
        worker.handler(charge).handler(async |_: SendReceipt, _| Ok(())).build()?;
    let recorder = Recorder::new();
    checkout(&recorder.client(), 17).await?;
    recorder.assert_enqueued(|job: &Charge| job.order == 17);
    recorder.run_all(&worker).await?;
    assert_eq!(payments.count(), 1);
    Ok(())
}

#[tokio::test]
async fn checkout_succeeds() -> Result<(), Box<dyn std::error::Error>> {
    let server = TestServer::start().await?;
    let client = server.client();
    let worker =
        Worker::builder(client).state(Payments::default()).handler(charge).build()?;
    tokio::spawn(worker.run_until(std::future::pending()));
    let job = client.enqueue(Charge { order: 17, cents: 950 }).await?;
    server.drain().await?;
    assert_eq!(job.get().await?.state, JobState::Succeeded);
    Ok(())
}

#[tokio::test]
async fn time_travel() -> Result<()> {
    let (server, client) =
        start(|worker| worker.state(Payments::default()).handler(charge)).await?;
    // Every attempt fails.
    let job = client.enqueue(Charge { order: 17, cents: 0 }).await?;
    server.advance(Duration::from_hours(24)).await?;
    let job = job.get().await?;
    assert_eq!((job.state, job.attempts), (JobState::Dead, 20));
    Ok(())
}

#[tokio::test]
async fn timeout() -> Result<()> {
    let (server, client) =
        start(|worker| worker.handler(|_: SendReceipt, _| std::future::pending())).await?;
    let options = Enqueue::new().attempt_timeout(MINUTE).max_attempts(1);
    let job = client.enqueue_with(SendReceipt { order: 17 }, options).await?;
    let wait = Wait::new().patience(Duration::from_millis(200));
    server.advance_with(Duration::from_mins(2), wait).await?;
    assert_eq!(job.get().await?.attempt_history[0].end, Some(AttemptEnd::TimedOut));
    Ok(())
}

#[tokio::test]
async fn fault() -> Result<()> {
    let payments = Payments::default();
    let (server, client) =
        start(|worker| worker.state(payments.clone()).handler(charge)).await?;
    server.inject(Fault::crash_before_storing_step("pay").kind(Charge::KIND)).await?;
    let job = client.enqueue(Charge { order: 17, cents: 950 }).await?;
    server.drain().await?;
    assert_eq!(job.get().await?.crashes, 1);
    // The step ran twice, with the same idempotency key.
    assert_eq!(payments.count(), 1);
    Ok(())
}
