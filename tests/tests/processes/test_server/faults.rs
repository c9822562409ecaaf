//! Tests fault injection in the test server.

use std::sync::{Arc, Mutex};

use muster_client::testing::Fault;
use muster_client::{Enqueue, JobState};

use super::*;

/// Runs a handler with two steps, a checkpoint and a child job under `fault`. Returns the handler's side effects and
/// the outcome of each attempt.
async fn run_with(fault: Fault) -> (Vec<&'static str>, Vec<AttemptEnd>) {
    let server = start().await;
    let effects = Arc::new(Mutex::new(Vec::new()));
    let recorded = Arc::clone(&effects);
    work(&server, 1, move |Task(depth), context| {
        let effects = Arc::clone(&recorded);
        async move {
            let record = |effect| effects.lock().unwrap().push(effect);
            if depth > 0 {
                record("child");
                return Ok(());
            }
            record(if context.last_checkpoint().is_some() {
                "resume"
            } else {
                "begin"
            });
            for step in ["charge", "mail"] {
                context
                    .step(step, async || {
                        record(step);
                        Ok::<_, JobError>(())
                    })
                    .await?;
            }
            context.checkpoint("done")?;
            context.enqueue_on_success(&Task(1))
        }
    });
    server.inject(fault.kind(Task::KIND)).await.unwrap();
    let job = server
        .client()
        .enqueue_with(Task(0), Enqueue::new().max_attempts(1))
        .await
        .unwrap();
    let status = server.drain().await.unwrap();
    assert_eq!(
        (status.faults[0].remaining, &*status.faults[0].jobs),
        (0, &[job.id()][..])
    );
    let job = job.get().await.unwrap();
    assert_eq!(job.state, JobState::Succeeded);
    let effects = effects.lock().unwrap().clone();
    (effects, attempt_ends(&job))
}

#[tokio::test]
async fn a_duplicate_delivery_repeats_the_whole_handler() {
    let (effects, ends) = run_with(Fault::duplicate_delivery()).await;
    assert_eq!(effects, ["begin", "charge", "mail", "begin", "charge", "mail", "child"]);
    assert_eq!(ends, [AttemptEnd::HandedBack, AttemptEnd::Succeeded]);
}

#[tokio::test]
async fn a_lost_completion_repeats_the_handler_without_its_steps() {
    let (effects, ends) = run_with(Fault::lost_completion()).await;
    assert_eq!(effects, ["begin", "charge", "mail", "resume", "child"]);
    assert_eq!(ends, [AttemptEnd::HandedBack, AttemptEnd::Succeeded]);
}

#[tokio::test]
async fn a_crash_after_a_step_continues_with_the_next_step() {
    let (effects, ends) = run_with(Fault::crash_after_step("charge")).await;
    assert_eq!(effects, ["begin", "charge", "begin", "mail", "child"]);
    assert_eq!(ends, [AttemptEnd::Crashed, AttemptEnd::Succeeded]);
}

#[tokio::test]
async fn a_crash_before_a_step_is_stored_repeats_that_step() {
    let (effects, ends) = run_with(Fault::crash_before_storing_step("mail")).await;
    assert_eq!(effects, ["begin", "charge", "mail", "begin", "mail", "child"]);
    assert_eq!(ends, [AttemptEnd::Crashed, AttemptEnd::Succeeded]);
}

#[tokio::test]
async fn fault_affects_given_number_of_jobs_until_cleared() {
    let server = start().await;
    work(&server, 4, succeed);
    let repeated = async || {
        server.client().enqueue_many((0..5).map(Task)).await.unwrap();
        server.drain().await.unwrap();
        let mut attempts = Vec::new();
        for job in all_jobs(&server).await {
            attempts.push(
                server
                    .client()
                    .get(job.job_id().unwrap())
                    .await
                    .unwrap()
                    .attempt_history
                    .len(),
            );
        }
        assert!(attempts.iter().all(|count| *count <= 2), "{attempts:?}");
        attempts.iter().filter(|count| **count == 2).count()
    };
    server.inject(Fault::duplicate_delivery().kind("other")).await.unwrap();
    server.inject(Fault::lost_completion().times(7)).await.unwrap();
    assert_eq!(repeated().await, 5);
    assert_eq!(repeated().await, 7);
    server.inject(Fault::lost_completion()).await.unwrap();
    assert!(server.clear_faults().await.unwrap().faults.is_empty());
    assert_eq!(repeated().await, 7);
}

#[tokio::test]
async fn a_leader_change_repeats_a_running_attempt_unless_it_is_graceful() {
    let server = start().await;
    let started = Arc::new(tokio::sync::Notify::new());
    let notify = Arc::clone(&started);
    work(&server, 1, move |Task(hangs), context| {
        notify.notify_one();
        async move {
            if context.attempt() <= hangs {
                std::future::pending().await
            } else {
                Ok(())
            }
        }
    });
    let client = server.client();
    let delayed = client.enqueue_with(Task(0), Enqueue::new().delay(HOUR)).await.unwrap();
    let running = client.enqueue(Task(1)).await.unwrap();
    started.notified().await;

    let first = server.status().await.unwrap().leader;
    let second = server.change_leader_gracefully().await.unwrap().leader;
    let job = running.get().await.unwrap();
    assert_eq!((job.state, job.attempts), (JobState::Running, 1));
    let third = server.change_leader().await.unwrap().leader;
    assert!(first != second && second != third, "{first}, {second}, {third}");
    server.advance(HOUR).await.unwrap();
    assert_eq!(
        attempt_ends(&running.get().await.unwrap()),
        [AttemptEnd::Crashed, AttemptEnd::Succeeded]
    );
    assert_eq!(elapsed(delayed.get().await.unwrap().ended_at), HOUR);
}
