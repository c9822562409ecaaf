//! Tests for the unit-testing tools. `tests/tests/processes/test_server.rs` covers the test server.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use muster_client::testing::{Recorder, TestContext};
use muster_client::{
    Client, Context, Enqueue, Error, Event, Job, JobError, JobId, JobState, NewJob, RawJob, StopReason, Worker,
};
use serde::{Deserialize, Serialize};

const HOUR: Duration = Duration::from_hours(1);

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Order(u32);

impl Job for Order {
    const KIND: &'static str = "order";
    type Output = u32;
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Receipt(u32);

impl Job for Receipt {
    const KIND: &'static str = "receipt";
    const QUEUE: &'static str = "mail";
    type Output = ();
}

type Charges = Arc<AtomicU32>;

/// A sample handler that charges an order in a durable step, and enqueues its receipt. The first attempt of order 0
/// fails after the step.
async fn order(Order(cents): Order, context: Context) -> Result<u32, JobError> {
    let charges = context.state::<Charges>()?;
    context.progress(1, 2, "steps", "charging");
    let charge = async || Ok::<_, JobError>(cents + charges.fetch_add(1, Ordering::Relaxed));
    let paid = context.step("charge", charge).await?;
    context.checkpoint("charged")?;
    context.log(format!("paid {paid}"));
    if cents == 0 && context.attempt() == 1 {
        return Err(JobError::retry("the printer is offline"));
    }
    context.progress(2, 2, "steps", "done");
    context.enqueue_on_success(&Receipt(paid))?;
    Ok(paid)
}

fn worker(client: &Client) -> Worker {
    let worker = Worker::builder(client).state(Charges::default()).handler(order);
    worker.blocking_handler(|_: Receipt, _| Ok(())).build().unwrap()
}

#[tokio::test]
async fn test_context_records_handler_activity() {
    let test = TestContext::new::<Order>().with_state(Charges::default());
    assert_eq!(order(Order(950), test.context()).await, Ok(950));
    let progress: Vec<_> = test
        .progress()
        .into_iter()
        .map(|progress| (progress.done, progress.message))
        .collect();
    assert_eq!(progress, [(1, "charging".to_owned()), (2, "done".to_owned())]);
    assert_eq!(test.steps()["charge"], 950);
    assert_eq!(test.checkpoint().unwrap(), "charged");
    assert_eq!([test.log(), test.log()], [["paid 950"], ["paid 950"]]);
    let [child] = &test.children()[..] else {
        panic!("{:?}", test.children())
    };
    assert_eq!((child.decode(), &*child.queue), (Some(Receipt(950)), "mail"));
    assert_eq!(child.decode::<Order>(), None);
}

#[tokio::test]
async fn retry_resumes_from_stored_steps() {
    let charges = Charges::default();
    let first = TestContext::new::<Order>().with_state(Arc::clone(&charges));
    assert!(order(Order(0), first.context()).await.is_err());
    let second = first.retry();
    assert_eq!(second.context().last_checkpoint().unwrap(), "charged");
    assert!(second.context().fence() > first.context().fence());
    assert_eq!(order(Order(0), second.context()).await, Ok(0));
    assert_eq!(charges.load(Ordering::Relaxed), 1);
}

#[tokio::test]
async fn test_context_provides_configured_values() {
    let test = TestContext::new::<Order>()
        .with_attempt(3, 5)
        .with_step("charge", 7)
        .with_checkpoint("page 2")
        .with_metadata("region", "eu")
        .with_parent("quote", 12)
        .with_event("approved", true)
        .with_state(Charges::default());
    let context = test.context();
    assert_eq!(
        (
            context.attempt(),
            context.max_attempts(),
            &*context.metadata()["region"]
        ),
        (3, 5, "eu")
    );
    assert_eq!(context.last_checkpoint().unwrap(), "page 2");
    assert_eq!(context.parent("quote").unwrap().result, "12");
    assert_eq!(context.event().unwrap().payload, "true");
    assert_eq!(order(Order(950), test.context()).await, Ok(7));

    context
        .extend_batch([NewJob::typed(&Receipt(1), Enqueue::new()).unwrap()])
        .await
        .unwrap();
    assert_eq!(test.recorder().jobs_of::<Receipt>(), [Receipt(1)]);
    test.stop(StopReason::Shutdown);
    assert_eq!(context.cancelled().await, StopReason::Shutdown);
}

#[tokio::test]
async fn recorder_records_all_enqueue_methods_and_deduplicates() {
    let recorder = Recorder::new();
    let client = recorder.client();
    let options = || Enqueue::new().delay(HOUR).idempotency_key("order-1");
    let first = client.enqueue_with(Order(1), options()).await.unwrap();
    let duplicate = client.enqueue_with(Order(1), options()).await.unwrap();
    assert_eq!((duplicate.id(), duplicate.existed()), (first.id(), true));
    client
        .with_tenant("acme")
        .unwrap()
        .enqueue_with(Order(2), options())
        .await
        .unwrap();
    client.enqueue_many([Order(3), Order(4)]).await.unwrap();
    client
        .enqueue_all([(RawJob::new("order", "5"), Enqueue::new())])
        .await
        .unwrap();
    client.publish(Event::new("paid").key("1")).await.unwrap();

    assert_eq!(recorder.jobs_of::<Order>(), [1, 2, 3, 4, 5].map(Order));
    let job = recorder.assert_enqueued(|order: &Order| order.0 == 2);
    assert_eq!((&*job.tenant, job.delay), ("acme", Some(HOUR)));
    recorder.assert_not_enqueued(|_: &Receipt| true);
    assert_eq!((&*recorder.events()[0].name, &*recorder.events()[0].key), ("paid", "1"));
}

#[tokio::test]
#[should_panic = "expected 1 matching jobs of kind \"order\", found 0 among:\n  order 1"]
async fn failed_assertion_lists_recorded_jobs() {
    let recorder = Recorder::new();
    recorder.client().enqueue(Order(1)).await.unwrap();
    recorder.assert_enqueued(|order: &Order| order.0 == 2);
}

#[tokio::test]
async fn run_all_runs_jobs_and_children_and_reports_failure() {
    let recorder = Recorder::new();
    let client = recorder.client();
    let job = client.enqueue(Order(950)).await.unwrap();
    assert!(
        job.wait(HOUR)
            .await
            .unwrap_err()
            .to_string()
            .contains("call run_all first")
    );
    assert_eq!(recorder.run_all(&worker(&client)).await.unwrap(), 2);
    assert_eq!(job.wait(HOUR).await.unwrap(), 950);

    let failing = client.enqueue(Order(0)).await.unwrap();
    let error = recorder.run_all(&worker(&client)).await.unwrap_err();
    assert!(error.to_string().contains("the printer is offline"), "{error}");
    assert_eq!(failing.get().await.unwrap().state, JobState::Dead);
    assert_eq!(recorder.jobs_of::<Receipt>(), [Receipt(950)]);
}

#[tokio::test]
async fn inline_enqueue_returns_after_job_and_children_run() {
    let recorder = Recorder::new();
    let client = recorder.client();
    recorder.run_inline(&worker(&client));
    client.enqueue(Order(950)).await.unwrap();
    let child = recorder.assert_enqueued(|receipt: &Receipt| receipt.0 == 950);
    assert_eq!(client.get(child.id).await.unwrap().state, JobState::Succeeded);
    let error = client
        .enqueue_raw(RawJob::new("other", ""), Enqueue::new())
        .await
        .unwrap_err();
    assert!(matches!(error, Error::JobEnded { failure: Some(failure), .. } if failure.class == "NoHandler"));
}

#[tokio::test]
async fn recorder_rejects_calls_that_need_cluster() {
    let client = Recorder::new().client();
    let error = client.pause_schedule("nightly", "").await.unwrap_err();
    assert_eq!(
        error.to_string(),
        "recorder: PauseSchedule is not supported; use a TestServer"
    );
    let error = client.get(JobId::new()).await.unwrap_err();
    assert_eq!(error.reason().unwrap().reason, "JOB_NOT_FOUND");
}
