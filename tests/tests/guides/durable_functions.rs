//! Examples of durable functions.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::Result;
use muster_client::testing::TestContext;
use muster_client::{Context, Enqueue, Job, JobError, JobState, Signal, StepOptions};
use serde_json::json;
use tokio::sync::mpsc;

use crate::{MINUTE, start};

job!(Review { expense: u64 }, "expense.review", String);
job!(Hold {}, "order.hold", bool);
job!(Plan { city: String }, "trip.plan", Vec<String>);
job!(Book { item: String, city: String }, "trip.book", String);
job!(Cancel { booking: String }, "trip.cancel", ());
job!(TotalWords { files: Vec<String> }, "text.total", usize);
job!(CountWords { file: String }, "text.count", usize);
job!(Refund { order: u64 }, "order.refund", ());
job!(Likes { post: u64, count: u64 }, "post.likes", ());

#[derive(serde::Serialize, serde::Deserialize)]
struct Fulfil {
    order: u64,
}

struct Payments {
    refunds: mpsc::UnboundedSender<String>,
}

impl Payments {
    async fn refund_if_charged(&self, key: String) -> Result<(), JobError> {
        self.refunds.send(key).unwrap();
        Ok(())
    }
}

struct Mailer {
    sent: mpsc::UnboundedSender<String>,
}

impl Mailer {
    async fn send(&self, text: String) -> Result<(), JobError> {
        self.sent.send(text).unwrap();
        Ok(())
    }
}

async fn charge(_order: u64, _key: String) -> Result<(), JobError> {
    Ok(())
}

async fn ship(order: u64) -> Result<String, JobError> {
    static IS_BUSY: AtomicBool = AtomicBool::new(true);
    if order == 18 {
        return Err(JobError::permanent("unknown address"));
    }
    if IS_BUSY.swap(false, Ordering::Relaxed) {
        return Err(JobError::retry_after(Duration::from_secs(1), "busy"));
    }
    Ok("parcel-1".into())
}

#[derive(serde::Deserialize)]
struct Approval {
    by: String,
}

async fn send_mail(_text: String) -> Result<(), JobError> {
    Ok(())
}

async fn review(job: Review, ctx: Context) -> Result<String, JobError> {
    let text = format!("Please review {} (job {})", job.expense, ctx.job_id());
    ctx.step("ask", || send_mail(text)).await?;
    let timeout = Some(Duration::from_hours(72));
    let Some(signal) = ctx.receive("approval", timeout).await? else {
        return Ok("not reviewed in time".into());
    };
    ctx.sleep_for("cooling-off", Duration::from_hours(24)).await?;
    Ok(format!("approved by {}", signal.json::<Approval>()?.by))
}

async fn hold(_: Hold, ctx: Context) -> Result<bool, JobError> {
    let paid = ctx.listen("paid", None).await?;
    let limit = ctx.timer("limit", Duration::from_hours(1)).await?;
    let first = ctx.race(&[&paid, &limit]).await?; // An index into this list.
    Ok(first == 0)
}

async fn book(job: Book, _: Context) -> Result<String, JobError> {
    if job.item == "car" && job.city == "Atlantis" {
        return Err(JobError::permanent("sold out"));
    }
    Ok(job.item)
}

async fn plan(job: Plan, ctx: Context) -> Result<Vec<String>, JobError> {
    let mut bookings = Vec::new();
    for item in ["flight", "hotel", "car"] {
        let book = Book { item: item.into(), city: job.city.clone() };
        match ctx.call(&format!("book-{item}"), book).await {
            Ok(booking) => bookings.push(booking),
            Err(error) if error.step_failure().is_some_and(|step| step.child.is_some()) => {
                for booking in bookings.into_iter().rev() {
                    ctx.call(&format!("cancel-{booking}"), Cancel { booking }).await?;
                }
                return Err(error);
            }
            Err(error) => return Err(error),
        }
    }
    Ok(bookings)
}

async fn total_words(job: TotalWords, ctx: Context) -> Result<usize, JobError> {
    let mut children = Vec::new();
    for file in job.files {
        let name = format!("count-{file}");
        children.push(ctx.start(&name, CountWords { file }).await?);
    }
    Ok(ctx.gather(&children).await?.iter().sum())
}

async fn fulfil(job: Fulfil, ctx: Context) -> Result<String, JobError> {
    let key = format!("order-{}", job.order);
    ctx.step("charge", || charge(job.order, key)).await?;
    ctx.step_with("ship", StepOptions::new().attempts(5), || ship(job.order)).await
}

impl Job for Fulfil {
    const KIND: &'static str = "order.fulfil";
    type Output = String;

    fn options() -> Enqueue {
        Enqueue::new().on_failure_kind::<Refund>()
    }
}

async fn refund(job: Refund, ctx: Context) -> Result<(), JobError> {
    ctx.state::<Payments>()?.refund_if_charged(format!("order-{}", job.order)).await
}

async fn likes(mut job: Likes, ctx: Context) -> Result<(), JobError> {
    for _ in 0..50 {
        if ctx.receive("like", Some(Duration::from_hours(1))).await?.is_none() {
            let mailer = ctx.state::<Mailer>()?;
            let text = format!("Post {} has {} new likes", job.post, job.count);
            return ctx.step("notify", || mailer.send(text)).await;
        }
        job.count += 1;
    }
    Err(ctx.continue_with(&job))
}

#[tokio::test]
async fn approval() -> Result<()> {
    let (server, client) = start(|worker| worker.handler(review)).await?;
    let decided = client.enqueue(Review { expense: 17 }).await?;
    let ignored = client.enqueue(Review { expense: 18 }).await?;
    let job_id = decided.id();
    server.advance(Duration::from_hours(48)).await?;
    let signal = Signal::new("approval").json(&json!({ "by": "Ada" }))?;
    client.signal(job_id, signal).await?;
    server.advance(Duration::from_hours(24)).await?;
    assert_eq!(decided.wait(MINUTE).await?, "approved by Ada");
    assert_eq!(ignored.wait(MINUTE).await?, "not reviewed in time");
    Ok(())
}

#[tokio::test]
async fn race() {
    let handler = |ctx| hold(Hold {}, ctx);
    assert!(TestContext::new::<Hold>().with_signal("paid", ()).run(handler).await.unwrap());
    assert!(!TestContext::new::<Hold>().run(handler).await.unwrap());
}

#[tokio::test]
async fn saga() -> Result<()> {
    let cancelled = Arc::new(Mutex::new(Vec::<String>::new()));
    let cancel = async |job: Cancel, ctx: Context| {
        ctx.state::<Arc<Mutex<Vec<String>>>>()?.lock().unwrap().push(job.booking);
        Ok(())
    };
    let (_server, client) = start(|worker| {
        worker.state(Arc::clone(&cancelled)).handler(plan).handler(book).handler(cancel)
    })
    .await?;
    let trip = client.enqueue(Plan { city: "Lisbon".into() }).await?;
    assert_eq!(trip.wait(MINUTE).await?, ["flight", "hotel", "car"]);
    let trip = client.enqueue(Plan { city: "Atlantis".into() }).await?;
    assert_eq!(client.wait(trip.id(), MINUTE).await?.state, JobState::Dead);
    assert_eq!(*cancelled.lock().unwrap(), ["hotel".to_owned(), "flight".to_owned()]);
    Ok(())
}

#[tokio::test]
async fn fan_out() -> Result<()> {
    let count = async |job: CountWords, _| Ok(if job.file == "a.txt" { 3 } else { 2 });
    let (_server, client) =
        start(|worker| worker.handler(total_words).handler(count)).await?;
    let files = vec!["a.txt".into(), "b.txt".into()];
    assert_eq!(client.enqueue(TotalWords { files }).await?.wait(MINUTE).await?, 5);
    Ok(())
}

#[tokio::test]
async fn step_retries_and_failure_hook() -> Result<()> {
    let (refunds, mut refunded) = mpsc::unbounded_channel();
    let (server, client) =
        start(|worker| worker.state(Payments { refunds }).handler(fulfil).handler(refund))
            .await?;
    let shipped = client.enqueue(Fulfil { order: 17 }).await?;
    server.advance(MINUTE).await?;
    assert_eq!(shipped.wait(MINUTE).await?, "parcel-1");
    client.enqueue(Fulfil { order: 18 }).await?;
    let key = tokio::time::timeout(MINUTE, refunded.recv()).await?;
    assert_eq!(key.as_deref(), Some("order-18"));
    Ok(())
}

#[tokio::test]
async fn entity() -> Result<()> {
    let (sent, mut inbox) = mpsc::unbounded_channel();
    let (server, client) =
        start(|worker| worker.state(Mailer { sent }).handler(likes)).await?;
    let post = 17;
    for user in (0..51).chain([0]) {
        let options = Enqueue::new().unique(format!("post:{post}"));
        let like = Signal::new("like").id(format!("user-{user}"));
        client.signal_with_start(Likes { post, count: 0 }, options, like).await?;
    }
    server.advance(Duration::from_hours(2)).await?;
    let text = tokio::time::timeout(MINUTE, inbox.recv()).await?;
    assert_eq!(text.as_deref(), Some("Post 17 has 51 new likes"));
    Ok(())
}

#[tokio::test]
async fn without_a_server() {
    let handler = |ctx| review(Review { expense: 17 }, ctx);
    let approval = json!({ "by": "Ada" });
    let mut approved = TestContext::new::<Review>().with_signal("approval", approval);
    assert_eq!(approved.run(handler).await.unwrap(), "approved by Ada");
    let mut ignored = TestContext::new::<Review>();
    assert_eq!(ignored.run(handler).await.unwrap(), "not reviewed in time");
}
