//! Tests advancing the test server's clock.

use std::sync::{Arc, Mutex};

use muster_client::testing::{TestServerError, Wait};
use muster_client::{
    Backoff, Enqueue, FetchJobs, HistoryChange, JobId, JobState, Limit, LimitLevel, LimitSelector, NewRedrive,
    RateLimit, Retention, Schedule,
};

use super::*;

async fn retain_for(server: &TestServer, time: Duration) {
    let retention = Some(vec![Retention {
        time: Some(time),
        ..Retention::default()
    }]);
    let change = HistoryChange {
        retention,
        ..HistoryChange::default()
    };
    server.client().set_history(change).await.unwrap();
}

/// Returns the start time of each attempt of a job that fails 20 times and then succeeds.
async fn retry_times(seed: u64) -> Vec<Duration> {
    let server = builder().seed(seed).start().await.unwrap();
    retain_for(&server, 60 * DAY).await;
    let starts = Arc::new(Mutex::new(Vec::new()));
    let recorded = Arc::clone(&starts);
    work(&server, 1, move |_, context| {
        recorded.lock().unwrap().push(elapsed(context.available_at()));
        async move {
            if context.attempt() <= 20 {
                Err(JobError::retry("not yet"))
            } else {
                Ok(())
            }
        }
    });
    let backoff = Backoff::Exponential {
        base: SECOND,
        cap: 30 * DAY,
        jitter_percent: 20,
    };
    let options = Enqueue::new().max_attempts(21).backoff(backoff);
    let job = server.client().enqueue_with(Task(1), options).await.unwrap();
    let status = server.advance(30 * DAY).await.unwrap();
    assert_eq!(status.now, start_time() + 30 * DAY);
    let (job, starts) = (job.get().await.unwrap(), starts.lock().unwrap().clone());
    assert_eq!((job.state, job.attempts), (JobState::Succeeded, 21));
    assert_eq!(elapsed(job.ended_at), starts[20]);
    starts
}

#[tokio::test]
async fn twenty_exponential_retries_depend_only_on_the_seed() {
    let (first, again, other) = tokio::join!(retry_times(7), retry_times(7), retry_times(8));
    for (retry, pair) in first.windows(2).enumerate() {
        let ratio = pair[1].checked_sub(pair[0]).unwrap().as_secs_f64() / f64::from(1 << retry);
        assert!((0.8..=1.2).contains(&ratio), "retry {retry}: {first:?}");
    }
    assert_eq!(first, again);
    assert_ne!(first, other);
}

#[tokio::test]
async fn a_daily_schedule_runs_on_time_for_a_month() {
    let server = start().await;
    work(&server, 1, succeed);
    let nightly = Schedule::typed_cron("nightly", "0 2 * * *", &Task(0), Enqueue::new()).unwrap();
    server.client().create_schedule(nightly).await.unwrap();
    retain_for(&server, 60 * DAY).await;

    let status = server.advance_to(start_time() + 31 * DAY).await.unwrap();
    assert_eq!(elapsed(status.next_timer), 31 * DAY + 2 * HOUR);
    let jobs = all_jobs(&server).await;
    let mut runs: Vec<_> = jobs.iter().map(|job| (elapsed(job.ended_at), job.state)).collect();
    runs.sort_by_key(|(time, _)| *time);
    let expected: Vec<_> = (0..31).map(|day| (day * DAY + 2 * HOUR, JobState::Succeeded)).collect();
    assert_eq!(runs, expected);
}

#[tokio::test]
async fn a_delayed_job_starts_exactly_when_it_is_due() {
    let server = start().await;
    work(&server, 1, succeed);
    let job = server
        .client()
        .enqueue_with(Task(0), Enqueue::new().delay(HOUR))
        .await
        .unwrap();
    let millisecond = Duration::from_millis(1);
    server.advance(HOUR.checked_sub(millisecond).unwrap()).await.unwrap();
    server.drain().await.unwrap();
    assert_eq!(job.get().await.unwrap().state, JobState::Scheduled);
    server.advance(millisecond).await.unwrap();
    assert_eq!(job.get().await.unwrap().state, JobState::Succeeded);
}

#[tokio::test]
async fn a_rate_limit_spaces_the_starts() {
    let server = start().await;
    let rate = RateLimit {
        count: 1,
        period: MINUTE,
        burst: 2,
    };
    let limit = Limit::new(LimitSelector::new(LimitLevel::Kind, Task::KIND)).rate(rate);
    server.client().set_limit(&limit).await.unwrap();
    server.client().enqueue_many((0..10).map(Task)).await.unwrap();
    work(&server, 1, succeed);
    assert_eq!(server.drain().await.unwrap().available, 8);
    assert_eq!(server.advance(3 * MINUTE).await.unwrap().available, 5);
    server.advance(HOUR).await.unwrap();
    let mut starts: Vec<_> = all_jobs(&server)
        .await
        .iter()
        .map(|job| elapsed(job.started_at))
        .collect();
    starts.sort();
    assert_eq!(starts, [0, 0, 1, 2, 3, 4, 5, 6, 7, 8].map(|minutes| minutes * MINUTE));
}

#[tokio::test]
async fn a_hanging_attempt_blocks_a_drain_and_times_out_when_the_clock_advances() {
    let server = start().await;
    let started = Arc::new(tokio::sync::Notify::new());
    let notify = Arc::clone(&started);
    work(&server, 1, move |_, context| {
        notify.notify_one();
        async move {
            if context.attempt() == 1 {
                std::future::pending().await
            } else {
                Ok(())
            }
        }
    });
    let options = Enqueue::new().attempt_timeout(HOUR).backoff(Backoff::Fixed(MINUTE));
    let job = server.client().enqueue_with(Task(0), options).await.unwrap();
    started.notified().await;

    let blocked = server.drain_with(Wait::new().timeout(Duration::from_millis(200))).await;
    let Err(TestServerError::Control { code, message }) = blocked else {
        panic!("{blocked:?}")
    };
    assert!(
        code == "timeout" && message.contains(&job.id().to_string()),
        "{message}"
    );

    let status = server
        .advance_with(HOUR, Wait::new().patience(Duration::ZERO))
        .await
        .unwrap();
    assert_eq!((status.running, status.workers), (0, 1), "sessions expire in real time");
    server.advance(HOUR).await.unwrap();
    let job = job.get().await.unwrap();
    assert_eq!(attempt_ends(&job), [AttemptEnd::TimedOut, AttemptEnd::Succeeded]);
    assert_eq!(elapsed(job.ended_at), HOUR + MINUTE);
}

#[tokio::test]
async fn retention_removes_a_job_and_client_generated_ids_still_deduplicate() {
    let server = start().await;
    let client = server.client();
    work(&server, 1, succeed);
    retain_for(&server, 7 * DAY).await;
    let id = JobId::new();
    let enqueue = || client.enqueue_with(Task(0), Enqueue::new().id(id));
    assert!(!enqueue().await.unwrap().existed());
    server.advance(23 * HOUR).await.unwrap();
    assert!(enqueue().await.unwrap().existed());

    server.advance(6 * DAY).await.unwrap();
    assert_eq!(client.get(id).await.unwrap().state, JobState::Succeeded);
    server.advance(DAY).await.unwrap();
    assert_eq!(
        client.get(id).await.unwrap_err().reason().unwrap().reason,
        "JOB_NOT_FOUND"
    );
    assert!(all_jobs(&server).await.is_empty());
    assert!(!client.enqueue(Task(1)).await.unwrap().existed());
}

#[tokio::test]
async fn a_rate_limited_bulk_redrive_follows_the_clock() {
    let server = start().await;
    work(&server, 1, |_, context| async move {
        if elapsed(context.available_at()).is_zero() {
            Err(JobError::permanent("down"))
        } else {
            Ok(())
        }
    });
    server.client().enqueue_many((0..3).map(Task)).await.unwrap();
    server.advance(HOUR).await.unwrap();
    let rate = Some(RateLimit {
        count: 1,
        period: MINUTE,
        burst: 1,
    });
    let redrive = NewRedrive {
        rate,
        ..NewRedrive::default()
    };
    server.client().start_redrive(&redrive).await.unwrap();
    server.advance(HOUR).await.unwrap();
    let jobs = all_jobs(&server).await;
    let succeeded = jobs.iter().filter(|job| job.state == JobState::Succeeded);
    let mut ends: Vec<_> = succeeded.map(|job| elapsed(job.ended_at)).collect();
    ends.sort();
    assert_eq!(ends, [HOUR, HOUR + MINUTE, HOUR + 2 * MINUTE]);
}

#[tokio::test]
async fn the_clock_waits_for_a_polling_worker() {
    let server = start().await;
    let client = server.client().clone();
    tokio::spawn(async move {
        let wanted = FetchJobs {
            kinds: vec![Task::KIND.to_owned()],
            ..FetchJobs::default()
        };
        loop {
            for job in client.fetch_jobs(&wanted).await.unwrap() {
                client.report(&job, Ok("null")).await.unwrap();
            }
        }
    });
    let delays = [SECOND, SECOND, MINUTE, HOUR];
    for delay in delays {
        server
            .client()
            .enqueue_with(Task(0), Enqueue::new().delay(delay))
            .await
            .unwrap();
    }
    server.advance(HOUR).await.unwrap();
    let mut ends: Vec<_> = all_jobs(&server)
        .await
        .iter()
        .map(|job| elapsed(job.ended_at))
        .collect();
    ends.sort();
    assert_eq!(ends, delays);
}
