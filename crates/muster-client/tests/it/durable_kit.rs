//! Tests for running durable handlers with `TestContext::run`.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use muster_client::testing::{Recorder, TestContext};
use muster_client::{Context, Enqueue, Job, JobError, StepOptions, WaitFor};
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
async fn call_that_a_retry_may_skip_causes_one_warning() {
    async fn handler(context: Context, calls: &str) -> Result<(), JobError> {
        let signal = context.listen("go", None).await?;
        for call in calls.split(' ') {
            match call {
                "resume" => assert_eq!(context.last_checkpoint(), None),
                "checkpoint" => context.checkpoint("1")?,
                "read" => assert!(signal.result().await?.is_some()),
                "follow-up" => context.enqueue_on_success(&Pack(1))?,
                step => {
                    let add = || std::future::ready(context.enqueue_on_success(&Pack(1)));
                    context.step(step, add).await?;
                }
            }
        }
        Ok(())
    }
    let checkpoint = Some("CallMayBeSkipped: a checkpoint follows");
    for (calls, warning) in [
        ("plan pack", Some(r#"CallMayBeSkipped: step "plan" called"#)),
        ("resume follow-up checkpoint follow-up checkpoint", checkpoint),
        ("resume follow-up resume checkpoint", checkpoint),
        ("follow-up checkpoint", None),
        ("resume read checkpoint", checkpoint),
        ("read follow-up resume checkpoint follow-up", None),
    ] {
        let mut test = TestContext::new::<Pack>().with_signal("go", 1);
        test.run(|context| handler(context, calls)).await.unwrap();
        let log = test.log();
        assert_eq!(log.len(), usize::from(warning.is_some()), "{calls}");
        assert!(warning.is_none_or(|start| log[0].starts_with(start)), "{calls}");
    }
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

/// Runs a step that fails with these errors and then succeeds. Returns its result and the number of tries.
async fn try_step(options: StepOptions, errors: &[JobError]) -> (Result<(), JobError>, usize) {
    let tries = AtomicUsize::new(0);
    let handler = async |context: Context| {
        let function = async || {
            context.step("nested", async || Ok::<_, JobError>(())).await?;
            errors
                .get(tries.fetch_add(1, Ordering::Relaxed))
                .cloned()
                .map_or(Ok(()), Err)
        };
        context.step_with("charge", options.clone(), &function).await
    };
    let result = TestContext::new::<Pack>().run(&handler).await;
    (result, tries.load(Ordering::Relaxed))
}

#[tokio::test]
async fn step_is_tried_until_it_succeeds_fails_permanently_or_has_no_attempts_left() {
    let (options, busy) = (StepOptions::new().attempts(3), JobError::retry_after(DAY, "busy"));
    assert_eq!(try_step(options.clone(), &vec![busy.clone(); 2]).await, (Ok(()), 3));
    let declined = vec![busy.clone(), JobError::permanent("declined")];
    for (errors, expected) in [(vec![busy.clone(); 3], ("busy", 3)), (declined, ("declined", 2))] {
        let (result, tries) = try_step(options.clone(), &errors).await;
        assert_eq!((&*result.unwrap_err().step_failure().unwrap().message, tries), expected);
    }
    let unchanged = try_step(StepOptions::new(), std::slice::from_ref(&busy)).await;
    assert_eq!(unchanged, (Err(busy), 1));
    let (invalid, tries) = try_step(StepOptions::new().attempts(101), &[]).await;
    assert!(
        invalid
            .unwrap_err()
            .message()
            .ends_with("attempts must be from 1 to 100, got 101")
    );
    assert_eq!(tries, 0);
}

#[tokio::test(start_paused = true)]
async fn step_that_exceeds_its_timeout_fails() {
    async fn hang(context: Context, options: StepOptions) -> Result<(), JobError> {
        let function = std::future::pending::<Result<(), JobError>>;
        context
            .step_with("hang", options.timeout(Duration::from_secs(1)), function)
            .await
    }
    let mut test = TestContext::new::<Pack>();
    let error = test.run(|context| hang(context, StepOptions::new())).await.unwrap_err();
    assert_eq!((error.class(), error.step_failure()), ("StepTimedOut", None));
    let result = test
        .retry()
        .run(|context| hang(context, StepOptions::new().attempts(2)))
        .await;
    assert_eq!(result.unwrap_err().step_failure().unwrap().class, "StepTimedOut");
}

#[tokio::test]
async fn next_generation_receives_the_unread_signals() {
    async fn add_two(Pack(mut sum): Pack, context: Context) -> Result<u32, JobError> {
        for _ in 0..2 {
            sum += context.receive("add", None).await?.unwrap().json::<u32>()?;
        }
        if context.generation() == 0 {
            return Err(context.continue_with(&Pack(sum)));
        }
        Ok(sum)
    }
    let mut first = (1..=5).fold(TestContext::new::<Pack>(), |test, number| {
        test.with_signal("add", number)
    });
    let error = first.run(|context| add_two(Pack(0), context)).await.unwrap_err();
    assert_eq!(error.class(), "Continued");
    let (Pack(sum), mut second) = first.next_generation().unwrap();
    assert_eq!(second.run(|context| add_two(Pack(sum), context)).await, Ok(10));
    assert_eq!(second.unread_signals(), [("add".to_owned(), 5.into())]);
}

#[tokio::test]
async fn failure_hook_reads_the_steps_of_the_failed_job() {
    let mut order = approved().with_child_failure("large", JobError::permanent("too heavy"));
    let error = order.run(fulfil).await.unwrap_err();
    assert_eq!(order.context().failed_job(), None);
    let context = TestContext::new::<Pack>().with_failed_job(&order, &error).context();
    let failed = context.failed_job().unwrap();
    assert_eq!(failed.error.as_ref().unwrap().class, "ChildFailed");
    assert_eq!(failed.result("ask"), Ok(Some("mail-1".to_owned())));
    assert_eq!(
        (failed.result("small"), failed.result::<u32>("large")),
        (Ok(Some(10)), Ok(None))
    );
}

#[tokio::test]
async fn hook_kind_receives_the_same_payload() {
    let recorder = Recorder::new();
    let options = Enqueue::new().compress().on_failure_kind::<Pack>();
    recorder.client().enqueue_with(Pack(7), options).await.unwrap();
    assert_eq!(recorder.jobs()[0].on_failure.as_ref().unwrap().decode(), Some(Pack(7)));
}

#[tokio::test]
async fn replay_reports_only_its_latest_progress() {
    async fn count(context: Context) -> Result<(), JobError> {
        for done in 0..3 {
            context.progress(done, 3, "days", "");
            context.sleep_for(&format!("day-{done}"), DAY).await?;
        }
        Ok(())
    }
    let mut test = TestContext::new::<Pack>();
    test.run(count).await.unwrap();
    let reports: Vec<u64> = test.progress().iter().map(|progress| progress.done).collect();
    assert_eq!(reports, [0, 0, 1, 1, 2, 2]);
}

#[tokio::test]
async fn branch_that_a_replay_drops_does_not_start_its_function_again() {
    let bookings = AtomicUsize::new(0);
    let handler = async |context: Context| {
        let hotel = context.step("hotel", || {
            bookings.fetch_add(1, Ordering::Relaxed);
            std::future::pending::<Result<(), JobError>>()
        });
        let car = context.step_recording_errors("car", async || Err::<(), _>(JobError::retry("no car")));
        assert!(futures::future::try_join(hotel, car).await.is_err());
        context.sleep_for("pause", DAY).await?;
        context.step("undo", async || Ok::<_, JobError>(1)).await
    };
    assert_eq!(TestContext::new::<Pack>().run(&handler).await, Ok(1));
    assert_eq!(bookings.load(Ordering::Relaxed), 1);
}

#[tokio::test]
async fn continuation_fails_while_another_branch_is_unfinished() {
    async fn handler(context: Context, other: &str) -> Result<(), JobError> {
        let branch = async {
            match other {
                "timer" => context.sleep_for("timer", DAY).await,
                "child" => context.call("child", Pack(1)).await.map(drop),
                "function" => {
                    context
                        .step("function", std::future::pending::<Result<(), JobError>>)
                        .await
                }
                _ => {
                    context.start("unawaited", Pack(1)).await?;
                    context.receive("other", Some(DAY)).await.map(drop)
                }
            }
        };
        let finish = async {
            context.step("first", async || Ok::<_, JobError>(())).await?;
            let _discarded = context.continue_with(&Pack(1));
            Ok(())
        };
        futures::future::try_join(branch, finish).await.map(drop)
    }
    for other in ["timer", "child", "function", "signal"] {
        let mut test = TestContext::new::<Pack>();
        let error = test.run(|context| handler(context, other)).await.unwrap_err();
        if other == "signal" {
            assert_eq!(error.class(), "Continued");
        } else {
            assert_eq!(
                error,
                JobError::permanent(error.message()).with_class("UnfinishedBranch")
            );
            assert!(error.message().contains(&format!("{other:?}; join")), "{error}");
        }
    }
}

#[tokio::test]
async fn wait_that_continues_a_loser_has_its_own_timeout() {
    /// Returns the first day at which each of two later waits has timed out. The race ends on day 1.
    async fn handler(context: Context, loser: Option<u32>, next: Option<u32>) -> Result<Vec<u32>, JobError> {
        let first = context.listen("ok", loser.map(|days| days * DAY)).await?;
        let nudge = context.timer("nudge", DAY).await?;
        assert_eq!(context.race(&[&first, &nudge]).await?, 1);
        let mut days = Vec::new();
        for day in 2..12_u32 {
            days.push(context.timer(&format!("day-{day}"), (day - 1) * DAY + DAY / 2).await?);
        }
        let (mut ends, mut wait) = (Vec::new(), context.listen("ok", next.map(|days| days * DAY)).await?);
        for (day, timer) in (2..).zip(&days) {
            if ends.len() < 2 && context.race(&[&wait, timer]).await? == 0 {
                assert!(wait.result().await?.is_none());
                ends.push(day);
                wait = context.listen("ok", next.map(|days| days * DAY)).await?;
            }
        }
        Ok(ends)
    }
    for (loser, next, expected) in [
        (None, Some(2), vec![3, 5]),
        (Some(2), Some(4), vec![5, 9]),
        (Some(9), Some(2), vec![3, 5]),
        (Some(3), Some(3), vec![3, 6]),
        (Some(2), None, vec![]),
    ] {
        let mut test = TestContext::new::<Pack>();
        let ends = test.run(|context| handler(context, loser, next)).await;
        assert_eq!(ends, Ok(expected), "{loser:?} {next:?}");
    }
}

#[tokio::test]
async fn next_generation_receives_only_the_unread_events() {
    async fn handler(context: Context) -> Result<(bool, bool), JobError> {
        let paid = context.expect("paid", WaitFor::new("paid", "7").or_run(DAY)).await?;
        let sent = context.expect("sent", WaitFor::new("sent", "7").or_run(DAY)).await?;
        let is_paid = paid.result().await?.is_some();
        if context.generation() == 0 {
            return Err(context.continue_with(&Pack(0)));
        }
        Ok((is_paid, sent.result().await?.is_some()))
    }
    let mut first = TestContext::new::<Pack>()
        .with_step_event("paid", 1)
        .with_step_event("sent", 2);
    assert_eq!(first.run(handler).await.unwrap_err().class(), "Continued");
    let (Pack(_), mut second) = first.next_generation().unwrap();
    assert_eq!(second.run(handler).await, Ok((false, true)));
}
