//! Tests for stop requests that reach a step, and for steps that the handler does not await.

use std::future::{pending, ready};

use muster_client::testing::TestContext;
use muster_client::{Context, Job, JobError, StopReason};
use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;

#[derive(Serialize, Deserialize)]
struct Order;

impl Job for Order {
    const KIND: &'static str = "order";
    type Output = ();
}

fn stopped(reason: StopReason) -> TestContext {
    let test = TestContext::new::<Order>().with_step("charge", ());
    test.stop(reason);
    test
}

async fn step(context: &Context, name: &str) -> Result<(), JobError> {
    context.step(name, || ready(Ok::<(), JobError>(()))).await
}

async fn ignore_errors(context: Context, names: &[&str]) -> Result<(), JobError> {
    for name in names {
        let _ignored = step(&context, name).await;
    }
    Ok(())
}

fn stored(test: &TestContext) -> Vec<String> {
    test.steps().into_keys().collect()
}

#[tokio::test]
async fn no_step_starts_after_a_shutdown_or_lost_lease() {
    for reason in [StopReason::Shutdown, StopReason::LeaseLost] {
        let mut test = stopped(reason);
        let result = test.run(|context| ignore_errors(context, &["ship", "refund"])).await;
        assert_eq!(result.unwrap_err().class(), "Preempted");
        assert_eq!(stored(&test), ["charge"]);
    }
}

#[tokio::test]
async fn cancellation_rejects_one_step_and_allows_cleanup() {
    let mut test = stopped(StopReason::Cancel);
    let result = test.run(|context| ignore_errors(context, &["ship", "refund"])).await;
    assert_eq!(result.unwrap_err().class(), "Cancelled");
    assert_eq!(stored(&test), ["charge", "refund"]);
}

#[tokio::test]
async fn handler_succeeds_if_all_its_steps_complete() {
    let mut test = stopped(StopReason::Shutdown);
    test.run(|context| ignore_errors(context, &["charge"])).await.unwrap();
    let mut test = stopped(StopReason::Cancel);
    test.run(|context| ignore_errors(context, &["ship", "ship"]))
        .await
        .unwrap();
}

#[tokio::test]
async fn observed_cancellation_is_not_raised() {
    async fn handler(context: Context) -> Result<(), JobError> {
        context.cancelled().await;
        step(&context, "refund").await
    }
    stopped(StopReason::Cancel).run(handler).await.unwrap();
}

#[tokio::test]
async fn step_that_is_dropped_after_a_stop_replaces_the_result() {
    async fn handler(context: Context) -> Result<(), JobError> {
        context.cancelled().await;
        tokio::select! {
            biased;
            result = context.step("ship", pending::<Result<(), JobError>>) => result,
            () = ready(()) => Ok(()),
        }
    }
    let result = stopped(StopReason::Cancel).run(handler).await;
    assert_eq!(result.unwrap_err().class(), "Cancelled");
}

#[tokio::test]
async fn success_waits_for_the_step_of_a_spawned_task() {
    async fn handler(context: Context, outcome: Result<(), JobError>) -> Result<(), JobError> {
        let (started, has_started) = oneshot::channel::<()>();
        let (_running, has_returned) = oneshot::channel::<()>();
        let function = move || async move {
            drop(started);
            let _closed = has_returned.await;
            outcome
        };
        tokio::spawn(async move { context.step("mail", function).await });
        let _closed = has_started.await;
        Ok(())
    }
    let mut test = TestContext::new::<Order>();
    let result = test
        .run(|context| handler(context, Err(JobError::retry("bounced"))))
        .await;
    result.expect("the spawned task may have handled the error");
    let mut test = TestContext::new::<Order>();
    test.run(|context| handler(context, Ok(()))).await.unwrap();
    assert_eq!(stored(&test), ["mail"]);
}
