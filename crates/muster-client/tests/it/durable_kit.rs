//! Tests for running durable handlers with `TestContext::run`.

use std::time::Duration;

use muster_client::testing::TestContext;
use muster_client::{Context, Job, JobError, WaitFor};
use serde::{Deserialize, Serialize};

const DAY: Duration = Duration::from_hours(24);

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Pack(u32);

impl Job for Pack {
    const KIND: &'static str = "pack";
    type Output = u32;
}

async fn fulfil(context: Context) -> Result<String, JobError> {
    context.log("asking");
    context
        .step("ask", async || Ok::<_, JobError>("mail-1".to_owned()))
        .await?;
    let Some(approval) = context.receive("approval", Some(3 * DAY)).await? else {
        return Ok("not approved".to_owned());
    };
    let shipped = context.expect("shipped", WaitFor::new("order.shipped", "7")).await?;
    let small = context.start("small", Pack(1)).await?;
    let large = context.start("large", Pack(2)).await?;
    let weights = context.gather(&[small, large]).await?;
    context.log("packed");
    let carrier: String = shipped.result().await?.unwrap().json()?;
    context.sleep_for("cooling-off", 14 * DAY).await?;
    let approver: String = approval.json()?;
    Ok(format!("{approver} {weights:?} {carrier}"))
}

fn approved() -> TestContext {
    let test = TestContext::new::<Pack>().with_signal("approval", "ada");
    test.with_child_result("small", 10)
}

#[tokio::test]
async fn supplied_outcomes_run_a_handler_to_its_end() {
    let mut test = approved()
        .with_child_result("large", 20)
        .with_step_event("shipped", "post");
    assert_eq!(test.run(fulfil).await.unwrap(), "ada [10, 20] post");
    assert_eq!(test.log(), ["asking", "packed"]);
    assert_eq!(test.steps()["ask"], "mail-1");
    let started = test.started();
    let started: Vec<_> = started
        .iter()
        .map(|(name, job)| (name.as_str(), job.decode::<Pack>()))
        .collect();
    assert_eq!(started, [("small", Some(Pack(1))), ("large", Some(Pack(2)))]);
}

#[tokio::test]
async fn wait_without_a_supplied_outcome_times_out() {
    let mut test = TestContext::new::<Pack>();
    assert_eq!(test.run(fulfil).await.unwrap(), "not approved");
}

#[tokio::test]
async fn supplied_child_failure_reaches_the_handler() {
    let mut test = approved().with_child_failure("large", JobError::permanent("too heavy").with_class("Weight"));
    let error = test.run(fulfil).await.unwrap_err();
    let failure = error.step_failure().unwrap();
    assert_eq!(
        [&*failure.name, &*failure.class, &*failure.message],
        ["large", "Weight", "too heavy"]
    );
    assert_eq!(failure.child.unwrap().id, test.started()[1].1.id);
}

#[tokio::test]
#[should_panic(
    expected = "waits for \"large\" without a timeout; supply its outcome with TestContext::with_child_result"
)]
async fn endless_wait_fails_the_test() {
    let _never = approved().run(fulfil).await;
}

#[tokio::test]
async fn timers_complete_in_order_of_due_time_and_signals_in_order_of_supply() {
    async fn handler(context: Context) -> Result<(usize, Vec<u32>), JobError> {
        let limit = context.timer("limit", 3 * DAY).await?;
        context.sleep_for("pause", 2 * DAY).await?;
        let reminder = context.timer("reminder", 2 * DAY).await?;
        let winner = context.race(&[&reminder, &limit]).await?;
        let mut votes = Vec::new();
        while let Some(vote) = context.receive("vote", Some(DAY)).await? {
            votes.push(vote.json()?);
        }
        Ok((winner, votes))
    }
    let mut test = TestContext::new::<Pack>().with_signal("vote", 5).with_signal("vote", 3);
    assert_eq!(test.run(handler).await.unwrap(), (1, vec![5, 3]));
}

#[tokio::test]
async fn direct_call_of_a_durable_handler_points_to_run() {
    let error = fulfil(TestContext::new::<Pack>().context()).await.unwrap_err();
    assert!(error.message().contains("TestContext::run"), "{error}");
}

#[tokio::test]
async fn undecodable_stored_result_is_retryable() {
    let error = approved().with_step("ask", 7).run(fulfil).await.unwrap_err();
    assert_eq!(error, JobError::retry(error.message()).with_class("StepUnreadable"));
}
