//! The outbox scenario: latency from commit to start, and the relay's throughput compared with bulk enqueues.

use std::process::Stdio;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use muster_outbox::{Connection, Table};
use tokio::process::Child;
use tokio::time::{Instant, sleep};

use super::{Bench, KIND, Runner, STALL_TIMEOUT, bar, batch, random_bytes};
use crate::cluster::Cluster;
use crate::free_ports;
use crate::measure::Times;
use crate::postgres::Postgres;
use crate::report::{Figures, Operation};

/// The pause between the start of one job and the commit of the next outbox row, which lets the system become idle.
const IDLE: Duration = Duration::from_millis(20);
const PENDING: &str = "SELECT EXISTS (SELECT FROM muster_outbox)";

pub(crate) async fn run(bench: &mut Bench, cluster: Option<&Cluster>) -> Result<(Vec<Figures>, Operation)> {
    let cluster = cluster.context("the outbox scenario requires --spawn")?;
    ensure!(
        bench.args.tenants == 0,
        "the outbox scenario does not support --tenants"
    );
    let parent = bench.args.dir.clone().unwrap_or_else(std::env::temp_dir);
    let mut postgres = Postgres::create(&parent, free_ports(1)?[0])?;
    postgres.start().await?;
    let database = postgres.connect().await?;
    let table: Table = "muster_outbox".parse().map_err(|error| anyhow!("{error}"))?;
    let schema = table.schema(&bench.args.tenant)?;
    database.client.batch_execute(&schema).await?;

    let bulk = batch::run(bench).await?;
    let (backlog, _relay) = backlog(bench, cluster, &postgres, &database, bulk.jobs).await?;
    let latency = latency(bench, &database).await?;
    let mut ratio = Operation::new("outbox backlog rate divided by the batch rate", "");
    ratio.values.push(backlog.rate / bulk.rate);
    Ok((vec![bulk, backlog, latency], ratio))
}

/// Measures the outbox relay's throughput: inserts `jobs` rows with distinct payloads, starts the relay, and waits
/// until the table is empty.
async fn backlog(
    bench: &mut Bench,
    cluster: &Cluster,
    postgres: &Postgres,
    database: &Connection,
    jobs: u64,
) -> Result<(Figures, Child)> {
    let (name, queue) = ("outbox backlog", bench.queue());
    bar(name, jobs).finish_and_clear();
    let insert = "INSERT INTO muster_outbox (kind, queue, payload) SELECT $1, $2, to_json(unnest($3::text[]))";
    for first in (0..jobs).step_by(1_000) {
        let rows = first..jobs.min(first + 1_000);
        let payloads: Vec<String> = rows.map(|_| text(bench.args.payload_bytes - 2)).collect();
        database.client.execute(insert, &[&KIND, &queue, &payloads]).await?;
    }
    let meter = bench.meter(name.to_owned()).await?;
    let mut command = tokio::process::Command::from(cluster.client_command());
    command.args(["outbox", "relay", "--database", &postgres.url("postgres")]);
    command.env("RUST_LOG", "warn").stdin(Stdio::null()).kill_on_drop(true);
    let mut relay = command.spawn().context("starting the relay")?;
    // Rows are relayed in order, and the last one is cheap to look up.
    let last = "SELECT EXISTS (SELECT FROM muster_outbox WHERE seq = $1)";
    let deadline = Instant::now() + STALL_TIMEOUT + Duration::from_millis(jobs);
    while database.client.query_one(last, &[&(jobs as i64)]).await?.get(0) {
        ensure!(relay.try_wait()?.is_none(), "the relay exited early");
        ensure!(Instant::now() < deadline, "the relay did not empty the outbox in time");
        sleep(Duration::from_millis(10)).await;
    }
    let figures = meter.end(jobs, 0, None, None).await?;
    let is_pending: bool = database.client.query_one(PENDING, &[]).await?.get(0);
    ensure!(!is_pending, "the relay left rows in the outbox");
    bench.empty(&queue, jobs).await?;
    Ok((figures, relay))
}

/// Measures the latency from an outbox commit to the job's start, one row at a time. The latency starts before the
/// `INSERT`, so it includes the commit itself.
async fn latency(bench: &mut Bench, database: &Connection) -> Result<Figures> {
    let (name, queue) = ("outbox, commit to start", bench.queue());
    let bar = bar(name, bench.args.jobs);
    let started = Arc::new(Mutex::new(Instant::now()));
    let handler = Arc::clone(&started);
    let note_start = move |_, _| *handler.lock().unwrap_or_else(PoisonError::into_inner) = Instant::now();
    let runner = Runner::start(bench, &queue, bench.args.workers, note_start).await?;
    let insert = "INSERT INTO muster_outbox (kind, queue, payload) VALUES ($1, $2, to_json($3::text))";
    let insert = database.client.prepare(insert).await?;
    let (mut commits, mut starts, mut jobs) = (Times::new()?, Times::new()?, 0);
    let budget = bench.budget();
    let meter = bench.meter(name.to_owned()).await?;
    while budget.take(1) {
        sleep(IDLE).await;
        let payload = text(bench.args.payload_bytes - 2);
        let begin = Instant::now();
        database.client.execute(&insert, &[&KIND, &queue, &payload]).await?;
        commits.add(begin.elapsed());
        jobs += 1;
        runner.until_succeeded(jobs, &bar).await?;
        starts.add(*started.lock().unwrap_or_else(PoisonError::into_inner) - begin);
    }
    let figures = meter.end(jobs, 0, commits.quantiles(), starts.quantiles()).await?;
    bar.finish_and_clear();
    runner.stop().await?;
    Ok(figures)
}

/// Returns random letters.
fn text(bytes: u32) -> String {
    random_bytes(bytes)
        .iter()
        .map(|byte| char::from(b'a' + byte % 26))
        .collect()
}
