//! Tests the job lifecycle through each node of a cluster.

#![allow(clippy::unwrap_used, reason = "test helpers")]

use std::time::Duration;

use muster_client::{Backoff, Client, Context, Enqueue, Error, Job, JobError, JobState, ListJobs, Worker};
use muster_tests::Cluster;

const LONG: Duration = Duration::from_secs(20);

/// A job that returns its text in upper case. It fails if the text starts with `!`.
#[derive(serde::Serialize, serde::Deserialize)]
struct Shout {
    text: String,
}

impl Job for Shout {
    const KIND: &'static str = "shout";
    type Output = String;
}

fn shout(text: &str) -> Shout {
    Shout { text: text.into() }
}

fn start_worker(client: &Client) -> tokio::task::JoinHandle<()> {
    let handler = |job: Shout, context: Context| async move {
        match job.text.strip_prefix('!') {
            None => Ok(job.text.to_uppercase()),
            Some("once") if context.attempt() > 1 => Ok("at last".to_owned()),
            Some("never") => Err(JobError::permanent("not in this life").with_class("Never")),
            Some(_) => Err(JobError::retry("not yet")),
        }
    };
    let worker = Worker::builder(client).handler(handler).build().unwrap();
    tokio::spawn(async move {
        let _ = worker.run_until(std::future::pending()).await;
    })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn any_node_accepts_jobs_and_returns_results() {
    let cluster = Cluster::start().await;
    let client = cluster.client().await;
    let worker = start_worker(&client);
    for id in cluster.ids() {
        let at = cluster.client_at(id).await;
        let job = at.enqueue(shout("hello")).await.unwrap();
        assert_eq!(job.wait(LONG).await.unwrap(), "HELLO");
        for other in cluster.ids() {
            let info = cluster.client_at(other).await.get(job.id()).await.unwrap();
            assert_eq!((info.state, info.attempts), (JobState::Succeeded, 1));
        }
    }
    worker.abort();
    cluster.agree().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn failed_jobs_are_retried_and_dead_jobs_can_be_redriven() {
    let cluster = Cluster::start().await;
    let client = cluster.client().await;
    let worker = start_worker(&client);
    let quick = || {
        Enqueue::new()
            .max_attempts(2)
            .backoff(Backoff::Fixed(Duration::from_millis(50)))
    };

    let once = client.enqueue_with(shout("!once"), quick()).await.unwrap();
    assert_eq!(once.wait(LONG).await.unwrap(), "at last");
    let often = client.enqueue_with(shout("!often"), quick()).await.unwrap();
    let error = often.wait(LONG).await.unwrap_err();
    assert!(
        matches!(
            error,
            Error::JobEnded {
                state: JobState::Dead,
                ..
            }
        ),
        "{error}"
    );
    assert_eq!(often.get().await.unwrap().attempts, 2);
    let never = client.enqueue_with(shout("!never"), quick()).await.unwrap();
    let error = never.wait(LONG).await.unwrap_err();
    assert!(error.to_string().contains("not in this life"), "{error}");
    assert_eq!(
        never.get().await.unwrap().attempts,
        1,
        "a permanent failure is not retried"
    );

    let again = client.redrive(never.id()).await.unwrap();
    let info = client.wait(again.id, LONG).await.unwrap();
    assert_eq!(
        (info.state, info.redriven_from),
        (JobState::Dead, Some(never.id().to_string()))
    );
    assert!(
        client.redrive(never.id()).await.unwrap().existed,
        "the job is redriven only once"
    );
    let error = client.redrive(once.id()).await.unwrap_err();
    assert!(error.to_string().contains("JOB_NOT_DEAD"), "{error}");
    let dead = ListJobs {
        states: vec![JobState::Dead],
        ..ListJobs::default()
    };
    assert_eq!(client.list(&dead).await.unwrap().jobs.len(), 3);

    // One of the three dead jobs has already been redriven. Each of the other two is redriven exactly once.
    let redrive = async |line: &str| {
        let done = cluster.muster(line).await.json();
        (
            done["redriven"].as_u64().unwrap(),
            done["redriven_before"].as_u64().unwrap(),
        )
    };
    client.pause_queue("default", "by test").await.unwrap();
    assert_eq!(redrive("job redrive --queue other -o json").await, (0, 0));
    assert_eq!(redrive("job redrive --queue default --limit 1 -o json").await.0, 1);
    assert_eq!(redrive("job redrive --kind shout -o json").await, (1, 2));
    assert_eq!(redrive("job redrive --kind shout -o json").await, (0, 3));
    worker.abort();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_paused_queue_starts_nothing_and_a_cancelled_job_never_starts() {
    let cluster = Cluster::start().await;
    let client = cluster.client().await;
    client.pause_queue("default", "by test").await.unwrap();
    let held = client.enqueue(shout("held")).await.unwrap();
    let cancelled = client.enqueue(shout("cancelled")).await.unwrap();
    let elsewhere = client
        .enqueue_with(shout("free"), Enqueue::new().queue("other"))
        .await
        .unwrap();
    let worker = start_worker(&client);
    assert_eq!(elsewhere.wait(LONG).await.unwrap(), "FREE");
    assert_eq!(
        held.get().await.unwrap().state,
        JobState::Available,
        "its queue is paused"
    );
    assert_eq!(cancelled.cancel().await.unwrap(), JobState::Cancelled);
    client.resume_queue("default").await.unwrap();
    assert_eq!(held.wait(LONG).await.unwrap(), "HELD");
    let info = cancelled.get().await.unwrap();
    assert_eq!((info.state, info.attempts), (JobState::Cancelled, 0));
    worker.abort();
}
