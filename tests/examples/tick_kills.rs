//! Checks that each tick (scheduled time) of a schedule creates exactly one job when the leader fails at that moment:
//! `cargo run --release -p muster-tests --example tick_kills -- --kills 1000`.
//!
//! Schedules tick every second on three nodes, and the leader is repeatedly killed within milliseconds of a tick. The
//! exit status is 1 unless every schedule has exactly one job per second.

#![allow(clippy::expect_used, reason = "a measurement stops at its first error")]

use std::collections::BTreeMap;
use std::process::ExitCode;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use clap::Parser;
use muster_client::{CatchUp, Client, Enqueue, JobInfo, JobSearch, JobState, Overlap, RawJob, Schedule};
use muster_tests::{BackgroundWorker, Cluster, Ledger, eventually};

const SECOND: Duration = Duration::from_secs(1);
const TIMEOUT: Duration = Duration::from_mins(2);
const SCHEDULES: [&str; 2] = ["interval", "cron"];
/// The maximum delay between a schedule's due time (its tick) and the kill of the leader. It covers the time before the
/// leader proposes the tick, during replication, and after the tick is applied.
const MAX_KILL_DELAY_US: u64 = 8_000;

#[derive(Parser)]
struct Args {
    /// How many leaders to kill.
    #[arg(long, default_value_t = 1_000, value_parser = clap::value_parser!(u32).range(1..))]
    kills: u32,
}

/// The time at which each leader was killed, keyed by the schedule due time that the kill targeted, in seconds since
/// the Unix epoch.
type Kills = BTreeMap<u64, SystemTime>;

fn second(at: SystemTime) -> u64 {
    at.duration_since(UNIX_EPOCH).expect("after 1970").as_secs()
}

fn time_at_second(second: u64) -> SystemTime {
    UNIX_EPOCH + Duration::from_secs(second)
}

async fn set_up(client: &Client) -> muster_client::Result<()> {
    let (job, options) = (|| RawJob::new("tick", ""), || Enqueue::new().max_crashes(100));
    let interval = Schedule::every(SCHEDULES[0], SECOND, job(), options())?;
    let cron = Schedule::cron(SCHEDULES[1], "* * * * * *", job(), options())?.zone("Europe/Berlin");
    for schedule in [interval, cron] {
        // Choose policies that never skip a tick.
        let schedule = schedule.overlap(Overlap::Allow).catch_up(CatchUp::All(1_000))?;
        client.create_schedule(schedule).await?;
    }
    Ok(())
}

/// Waits until every schedule's next due time is after `tick`, given in seconds since the Unix epoch.
async fn wait_for_tick(client: &Client, tick: u64) {
    for name in SCHEDULES {
        eventually("the schedule ticks", TIMEOUT, || async {
            (client.schedule(name).await.ok()?.next? > time_at_second(tick)).then_some(())
        })
        .await;
    }
}

async fn kill(cluster: &mut Cluster, client: &Client, count: usize) -> Kills {
    let mut kills = Kills::new();
    while kills.len() < count {
        let leader = cluster.leader().await;
        let tick = second(SystemTime::now()) + 1;
        let at = time_at_second(tick) + Duration::from_micros(rand::random_range(0..MAX_KILL_DELAY_US));
        // Sleep on the thread, because Tokio's timers only have millisecond resolution.
        std::thread::sleep(at.duration_since(SystemTime::now()).unwrap_or_default());
        kills.insert(tick, SystemTime::now());
        cluster.kill(leader);
        cluster.start_node(leader);
        wait_for_tick(client, tick).await;
        if kills.len().is_multiple_of(20) {
            eprintln!("{} of {count} leaders killed", kills.len());
        }
    }
    kills
}

async fn all_jobs(client: &Client) -> Vec<JobInfo> {
    eventually("all jobs end", TIMEOUT, || async {
        let queues = client.queues().await.ok()?;
        let live = queues
            .iter()
            .map(|it| it.scheduled + it.available + it.running + it.retrying);
        (live.sum::<u64>() == 0).then_some(())
    })
    .await;
    let mut search = JobSearch::default();
    search.page_size = 1_000;
    let mut jobs = Vec::new();
    loop {
        let page = client.search(&search).await.expect("a page");
        jobs.extend(page.jobs);
        search.page = page.next;
        if search.page.is_none() {
            return jobs;
        }
    }
}

/// Prints the results of one schedule, and returns the number of due times whose job is missing, duplicated or did not
/// succeed.
fn check_schedule(name: &str, jobs: &[JobInfo], kills: &Kills) -> usize {
    let (first, last) = kills.keys().min().zip(kills.keys().max()).expect("one kill at least");
    let mut ticks: BTreeMap<u64, Vec<&JobInfo>> = (*first..=*last).map(|tick| (tick, Vec::new())).collect();
    for job in jobs.iter().filter(|job| job.schedule.as_deref() == Some(name)) {
        let tick = second(job.scheduled_for.expect("a job of a tick"));
        ticks.entry(tick).or_default().push(job);
    }
    let missing = ticks.values().filter(|jobs| jobs.is_empty()).count();
    let twice = ticks.values().filter(|jobs| jobs.len() > 1).count();
    let failed = ticks
        .values()
        .flatten()
        .filter(|job| job.state != JobState::Succeeded)
        .count();
    // Many ticks should fire before the kill and many after it. Otherwise the kills did not coincide with the ticks.
    let before = |(tick, at): &(&u64, &SystemTime)| ticks[tick].iter().any(|job| job.enqueued_at <= Some(**at));
    let fired_before_kill = kills.iter().filter(before).count();
    println!(
        "{name:<9} {:>6} {missing:>8} {twice:>6} {failed:>14} {fired_before_kill:>22} {:>9}",
        ticks.len(),
        kills.len() - fired_before_kill
    );
    missing + twice + failed
}

#[tokio::main(worker_threads = 2)]
async fn main() -> ExitCode {
    let args = Args::parse();
    let mut cluster = Cluster::start().await;
    let client = cluster.client().await;
    let worker = BackgroundWorker::start(&client, "tick", 32, Duration::ZERO, &Ledger::default());
    Box::pin(set_up(&client)).await.expect("the schedules");
    let kills = kill(&mut cluster, &client, args.kills as usize).await;
    for name in SCHEDULES {
        client.pause_schedule(name, "enough").await.expect("a pause");
    }
    let jobs = all_jobs(&client).await;

    let after = |(tick, at): (&u64, &SystemTime)| at.duration_since(time_at_second(*tick)).unwrap_or_default();
    let mut after: Vec<Duration> = kills.iter().map(after).collect();
    after.sort_unstable();
    println!(
        "{} leaders killed, {:.1?} after a tick (median), {:.1?} at most\n",
        kills.len(),
        after[after.len() / 2],
        after[after.len() - 1]
    );
    println!("schedule   ticks  missing  twice  not succeeded  fired before the kill  after it");
    let wrong: usize = SCHEDULES.iter().map(|name| check_schedule(name, &jobs, &kills)).sum();
    worker.stop().await;
    cluster.agree().await;
    cluster.kill_all();
    ExitCode::from(u8::from(wrong > 0))
}
