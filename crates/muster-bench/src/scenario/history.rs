//! The retention and search scenarios: the cost of deleting finished jobs, and the latency of searching them.

use std::time::{Duration, SystemTime};

use anyhow::{Context, Result, ensure};
use muster_client::{Client, HistoryChange, JobSearch, JobState, Retention};
use tokio::time::Instant;

use super::{Bench, Runner, bar, payload, start, to};
use crate::report::{Figures, Operation};

/// The retention period of finished jobs in the `retention` scenario.
const RETENTION: Duration = Duration::from_mins(1);
/// The number of jobs that the `search` scenario enqueues at once to fill the history. The jobs of one such round share
/// a correlation id, and the first one is tagged.
const JOBS_PER_ROUND: u64 = 2_000;
/// The number of times that each search is repeated.
const REPETITIONS: u64 = 21;

/// Measures latency and history size while old finished jobs are being deleted. Runs `--jobs` jobs at the last
/// `--rate`, and reports one row per `--seconds` interval.
pub(crate) async fn retention(bench: &mut Bench) -> Result<Vec<Figures>> {
    ensure!(
        bench.args.spawn,
        "this scenario changes the retention of finished jobs, so it requires --spawn"
    );
    let rule = Retention {
        time: Some(RETENTION),
        ..Retention::default()
    };
    let change = HistoryChange {
        retention: Some(vec![rule]),
        ..HistoryChange::default()
    };
    bench
        .client
        .set_history(change)
        .await
        .context("setting the retention")?;
    let rate = *bench.args.rate.last().context("--rate is empty")?;
    let (begin, mut finished, mut rows) = (Instant::now(), 0, Vec::new());
    while finished < bench.args.jobs {
        let mut row = start::run(bench, rate).await?;
        finished += row.jobs;
        let history = bench
            .client
            .history()
            .await
            .context("getting the size of the history")?;
        let (seconds, mib) = (begin.elapsed().as_secs(), history.bytes >> 20);
        row.name = format!("retention, after {seconds} s, history {mib} MiB");
        rows.push(row);
    }
    Ok(rows)
}

/// Runs `--jobs` jobs to completion, then measures the latency of the first result page for each type of filter.
pub(crate) async fn search(bench: &mut Bench) -> Result<Vec<Operation>> {
    let queue = bench.queue();
    let times = fill(bench, &queue).await?;
    // Each repetition targets a different round, so that it does not benefit from blocks cached by the previous one.
    let rounds = (0..REPETITIONS).map(|number| (number * times.len() as u64 / REPETITIONS) as usize);
    type Filter<'a> = &'a dyn Fn(&mut JobSearch, usize);
    let filters: [(&str, Filter); 6] = [
        ("the newest", &|_, _| {}),
        ("by queue", &|search, _| search.queue = Some(queue.clone())),
        ("by a state that no job has", &|search, _| {
            search.states = vec![JobState::Dead];
        }),
        ("by time", &|search, round| search.ended_before = Some(times[round])),
        ("by a rare tag and time", &|search, round| {
            search.tag = Some("rare".to_owned());
            search.ended_before = Some(times[round]);
        }),
        ("by correlation id", &|search, round| {
            search.correlation_id = Some(format!("{queue}-{round}"));
        }),
    ];
    let mut operations = Vec::new();
    for (name, filter) in filters {
        let mut operation = Operation::new(&format!("search, {name}"), "ms");
        for round in rounds.clone() {
            let mut search = JobSearch::default();
            filter(&mut search, round);
            operation.values.push(first_page(&bench.client, search).await?);
        }
        operations.push(operation);
    }
    Ok(operations)
}

/// Fills the job history by running `--jobs` jobs in rounds, and returns the time at which each round was enqueued.
async fn fill(bench: &Bench, queue: &str) -> Result<Vec<SystemTime>> {
    let (all, now) = (bench.args.jobs, Instant::now());
    let bar = bar("filling the history", all);
    let runner = Runner::start(bench, queue, JOBS_PER_ROUND as u32, |_, _| {}).await?;
    let mut times = Vec::new();
    for round in 0..all.div_ceil(JOBS_PER_ROUND) {
        let before = round * JOBS_PER_ROUND;
        let jobs = (before..all.min(before + JOBS_PER_ROUND)).map(|number| {
            let options = to(queue).correlation_id(format!("{queue}-{round}"));
            let options = if number == before { options.tag("rare") } else { options };
            (payload(bench.args.payload_bytes, now, now), options)
        });
        for accepted in bench.client.enqueue_many_raw(jobs).await {
            accepted.context("filling the history")?;
        }
        runner.until_succeeded(before, &bar).await?;
        times.push(SystemTime::now());
    }
    runner.until_succeeded(all, &bar).await?;
    bar.finish_and_clear();
    runner.stop().await?;
    Ok(times)
}

/// Returns the time in milliseconds until a search yields a non-empty page or finishes without results.
async fn first_page(client: &Client, mut search: JobSearch) -> Result<f64> {
    let begin = Instant::now();
    loop {
        let page = client.search(&search).await.context("searching")?;
        if !page.jobs.is_empty() || page.next.is_none() {
            return Ok(begin.elapsed().as_secs_f64() * 1e3);
        }
        search.page = page.next;
    }
}
