//! Runs the selected benchmark scenarios and produces the report.

use std::pin::Pin;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use muster_client::Client;

use crate::args::{BenchArgs, Scenario};
use crate::cluster::{Cluster, Setup};
use crate::probe;
use crate::process;
use crate::report::Report;
use crate::scenario::background_tenants::make_tenants;
use crate::scenario::{
    Bench, batch, deep, drain, end_to_end, enqueue, history, idle, leader_kill, neighbour, noisy_tenant, outbox, read,
    start, upkeep, worker_kill,
};
use crate::slow_network::SlowNetwork;

/// Runs the benchmark and prints the report to standard output.
pub fn run(args: BenchArgs) -> Pin<Box<dyn Future<Output = Result<()>> + Send>> {
    // Boxed here, so that the scenarios are compiled with this crate: an `async fn` is compiled with its callers.
    Box::pin(print(args))
}

async fn print(args: BenchArgs) -> Result<()> {
    if let Some(load) = args.noisy_load.clone() {
        return on_own_thread(move || async move { noisy_tenant::generate(&args.address, &load).await }).await;
    }
    if let Some((delay, ports)) = args.delay_proxy.split_first() {
        let mut network = SlowNetwork::new(Duration::from_millis((*delay).into()));
        for port in ports {
            muster_print::line(network.route_to(*port)?);
        }
        muster_client::shutdown_signal().await;
        return Ok(());
    }
    let (json, folder) = (args.json, args.report.clone());
    let report = measure(args).await?;
    if let Some(folder) = folder {
        report.save(&folder)?;
        muster_print::remark(format_args!("report: {}", folder.display()));
    }
    if json {
        muster_print::line(serde_json::to_string_pretty(&report)?);
    } else {
        muster_print::bytes(report.table().as_bytes());
    }
    Ok(())
}

/// Runs the benchmark and returns the report.
pub async fn measure(args: BenchArgs) -> Result<Report> {
    args.validate()?;
    on_own_thread(move || async move { measure_on_current_thread(&args).await }).await
}

/// Generates load on a single dedicated thread, which leaves the other processors to the servers.
async fn on_own_thread<T: Send + 'static, F: Future<Output = Result<T>>>(
    work: impl FnOnce() -> F + Send + 'static,
) -> Result<T> {
    let (done, report) = tokio::sync::oneshot::channel();
    std::thread::Builder::new()
        .name("bench".into())
        .spawn(move || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
            let result = match runtime {
                Ok(runtime) => runtime.block_on(work()),
                Err(error) => Err(error).context("starting a runtime"),
            };
            // The send fails only if the caller's future was dropped.
            let _ = done.send(result);
        })
        .context("starting a thread")?;
    report.await.context("the benchmark thread exited early")?
}

/// Runs `work`, but returns an error if a shutdown signal arrives first.
async fn unless_interrupted<T>(work: impl Future<Output = Result<T>>) -> Result<T> {
    tokio::select! {
        result = work => result,
        () = muster_client::shutdown_signal() => bail!("interrupted"),
    }
}

async fn measure_on_current_thread(args: &BenchArgs) -> Result<Report> {
    let (mut bench, mut cluster, mut report) = unless_interrupted(set_up(args)).await?;
    let measured = unless_interrupted(scenarios(args, &mut bench, cluster.as_mut(), &mut report)).await;
    // A spawned cluster is deleted together with its jobs, so only an external cluster needs cleaning up.
    if measured.is_err() && cluster.is_none() {
        muster_print::remark("cancelling the remaining jobs; interrupt to leave them in the cluster");
        match unless_interrupted(bench.cancel_leftover()).await {
            Ok(jobs) => muster_print::remark(format_args!("{jobs} job(s) cancelled")),
            Err(error) => muster_print::remark(format_args!("some jobs could not be cancelled: {error:#}")),
        }
    }
    measured.map(|()| report)
}

/// Connects to the cluster to be benchmarked, starting it first with `--spawn`, and creates a report without
/// measurements.
async fn set_up(args: &BenchArgs) -> Result<(Bench, Option<Cluster>, Report)> {
    let dir = args.dir.clone().unwrap_or_else(std::env::temp_dir);
    let disk_syncs_per_second = probe::syncs_per_second(&dir)?;
    let upkeep = args.scenarios().into_iter().any(Scenario::is_upkeep);
    let cluster = if args.spawn {
        muster_print::remark(format_args!("starting {} nodes in {}", args.nodes, dir.display()));
        let setup = match (args.secure, upkeep) {
            (true, _) => Setup::Secure,
            (false, true) => Setup::Upkeep,
            (false, false) => Setup::Plain,
        };
        let delay = Duration::from_millis(args.peer_delay.unwrap_or(0));
        Some(Cluster::start_with_delay(args.server.as_deref(), args.nodes, &dir, setup, delay).await?)
    } else {
        None
    };
    let clients = cluster
        .as_ref()
        .map_or_else(|| Client::builder().addresses(&args.address), Cluster::client)
        .tenant(&args.tenant);
    let pids = cluster.as_ref().map_or_else(|| args.server_pids.clone(), Cluster::pids);
    let environment = cluster.as_ref().map_or_else(
        || vec![("MUSTER_ADDRESS", args.address.join(",").into())],
        Cluster::environment,
    );
    let client = clients.clone().deadline(Duration::from_secs(10));
    let client = client.connect().await.context("connecting to the cluster")?;
    let status = client.cluster_status().await.context("getting the cluster status")?;
    let report = Report {
        version: status.version,
        nodes: status.members.len(),
        durability: status.durability,
        disk_syncs_per_second,
        disk_probe_dir: dir.display().to_string(),
        payload_bytes: args.payload_bytes,
        processors: std::thread::available_parallelism().map_or(1, usize::from),
        load_average: [process::load_average(); 2],
        queued_jobs: upkeep.then_some(args.jobs),
        figures: Vec::new(),
        operations: Vec::new(),
        plots: Vec::new(),
    };
    Ok((Bench::new(client, clients, environment, pids, args), cluster, report))
}

/// Runs the selected scenarios in sequence.
async fn scenarios(
    args: &BenchArgs,
    bench: &mut Bench,
    mut cluster: Option<&mut Cluster>,
    report: &mut Report,
) -> Result<()> {
    make_tenants(bench).await?;
    let Report {
        figures,
        operations,
        plots,
        load_average,
        ..
    } = report;
    load_average[0] = process::load_average();
    for scenario in args.scenarios() {
        match scenario {
            Scenario::Enqueue => {
                for callers in &args.callers {
                    figures.push(enqueue::run(bench, *callers).await?);
                }
            }
            Scenario::Batch => figures.push(batch::run(bench).await?),
            Scenario::Drain => figures.push(drain::run(bench).await?),
            Scenario::Deep => figures.extend(deep::run(bench).await?),
            Scenario::Life => figures.push(end_to_end::run(bench).await?),
            Scenario::Read => {
                for callers in &args.callers {
                    for stale in [false, true] {
                        figures.push(read::run(bench, *callers, stale).await?);
                    }
                }
            }
            Scenario::Start => {
                for rate in &args.rate {
                    figures.push(start::run(bench, *rate).await?);
                }
            }
            Scenario::Neighbour => figures.extend(neighbour::run(bench).await?),
            Scenario::LeaderKill => {
                let (measured, plot) = leader_kill::run(bench, cluster.as_deref_mut()).await?;
                operations.extend(measured);
                plots.push(plot);
            }
            Scenario::WorkerKill => operations.extend(worker_kill::run(bench).await?),
            Scenario::Idle => operations.extend(idle::run(bench).await?),
            Scenario::Retention => figures.extend(history::retention(bench).await?),
            Scenario::Search => operations.extend(history::search(bench).await?),
            Scenario::Outbox => {
                let (measured, ratio) = Box::pin(outbox::run(bench, cluster.as_deref())).await?;
                figures.extend(measured);
                operations.push(ratio);
            }
            Scenario::Restart => operations.extend(upkeep::restart::run(bench, cluster.as_deref_mut()).await?),
            Scenario::Snapshot => operations.extend(upkeep::snapshot::run(bench, cluster.as_deref_mut()).await?),
            Scenario::Backup => operations.extend(upkeep::backup::run(bench, cluster.as_deref_mut()).await?),
        }
    }
    load_average[1] = process::load_average();
    Ok(())
}
