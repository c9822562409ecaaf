//! Runs the stages of the demo and checks the outcome.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant, UNIX_EPOCH};

use anyhow::{Context, Result, bail};
use muster_client::{Client, ClusterStatus, JobState, ListJobs};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use crate::args::Args;
use crate::cluster::Cluster;
use crate::load::{Load, Results};
use crate::record::{Events, Record};
use crate::report::Report;
use crate::run_timeout::RunTimeout;
use crate::tenants::{self, DOCS, LIBRARY, PULSES};
use crate::verify::{self, Verdict};
use crate::work::Workers;
use crate::{corpus, measure};

/// The leader is killed when this percentage of the files has been indexed.
const KILL_AT_PERCENT: u64 = 30;
/// The time from killing the leader to restarting its node.
const DOWNTIME: Duration = Duration::from_secs(3);
/// How long the demo waits for the restarted node to reduce its replication lag before giving up.
const CATCH_UP: Duration = Duration::from_secs(20);
/// Maximum difference between a tenant's measured share of worker time and the share implied by the tenants' weights,
/// in percentage points.
const SHARE_TOLERANCE: f64 = 10.0;
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Runs the demo. Returns false if a check failed.
pub async fn run(args: Args) -> Result<bool> {
    let started = Instant::now();
    let stage = |text: String| {
        muster_print::line(format_args!("[{:5.1} s] {text}", started.elapsed().as_secs_f64()));
    };

    let root = args.directory.clone().unwrap_or_else(corpus::default_root);
    let groups = corpus::collect(&root, args.files as usize)?;
    let files: u64 = groups.iter().map(|group| group.files.len() as u64).sum();
    let merges = groups.len() as u64;
    stage(format!(
        "{files} text files in {merges} groups under {}",
        root.display()
    ));

    let parent = args.dir.clone().unwrap_or_else(std::env::temp_dir);
    let mut cluster = Cluster::start(&binary(&args)?, &args.config, &parent)?;
    let client = Client::builder().addresses(cluster.addresses()).connect_lazy()?;
    let leader = cluster.leader(&client).await?;
    let pids: Vec<_> = cluster
        .pids()
        .iter()
        .map(|(id, pid)| format!("node {id} = process {pid}"))
        .collect();
    stage(format!(
        "three nodes are running ({}); node {leader} is the leader",
        pids.join(", ")
    ));

    let result = drive(&args, &mut cluster, &client, groups, stage).await;
    let nodes_fine = cluster.check();
    let result = match (result, nodes_fine) {
        (Err(error), Err(node)) => Err(error.context(node)),
        (Ok(_), Err(node)) => Err(node),
        (result, Ok(())) => result,
    };
    let good = matches!(&result, Ok(report) if report.all_passed());
    if (args.keep || !good)
        && let Some(kept) = cluster.keep()
    {
        muster_print::line(format_args!("node data and logs: {}", kept.display()));
    }
    let report = result?;
    muster_print::line(format_args!("\n{report}"));
    muster_print::line(if good {
        "All checks passed."
    } else {
        "Some checks FAILED."
    });
    Ok(good)
}

async fn drive(
    args: &Args,
    cluster: &mut Cluster,
    client: &Client,
    groups: Vec<corpus::Group>,
    stage: impl Fn(String) + Copy,
) -> Result<Report> {
    tenants::create(client, args.limit).await?;
    let started = Instant::now();
    let files: u64 = groups.iter().map(|group| group.files.len() as u64).sum();
    let merges = groups.len() as u64;
    let record = Record::new(started);
    let results = Arc::new(AtomicU64::new(0));
    let end = args.max_time.map(|seconds| started + Duration::from_secs(seconds));
    let run_timeout = RunTimeout::new(record.clone(), end);
    let load = |tenant: &str| -> Result<Load> {
        let (record, results) = (record.clone(), Arc::clone(&results));
        Ok(Load {
            client: client.with_tenant(tenant)?,
            record,
            run_timeout: run_timeout.clone(),
            results,
        })
    };
    stage(format!(
        "tenants {LIBRARY} (weight {}) and {DOCS} (weight {}, at most {} starts/s, burst {}) run a workflow for each group",
        tenants::LIBRARY_WEIGHT,
        tenants::DOCS_WEIGHT,
        args.limit,
        tenants::BURST,
    ));

    let (library_groups, docs_groups) = tenants::split_groups(groups);
    let (library, docs, pulse) = (load(LIBRARY)?, load(DOCS)?, load(PULSES)?);
    let stop_pulses = CancellationToken::new();
    let pulses = {
        let stop = stop_pulses.clone();
        tokio::spawn(async move { pulse.pulses(stop).await })
    };
    let library = tokio::spawn(async move { library.index(library_groups).await });
    let docs = tokio::spawn(async move { docs.index(docs_groups).await });
    let workers = Workers::start(client, &record, args.slots, Duration::from_millis(args.think))?;

    let killing = kill_leader(
        cluster,
        client,
        &record,
        &results,
        files * KILL_AT_PERCENT / 100,
        &run_timeout,
        stage,
    );
    let indexing = async {
        let library = library.await.context("a tenant's load task panicked")??;
        stage(format!("{LIBRARY} has all of its results"));
        let docs = docs.await.context("a tenant's load task panicked")??;
        stage(format!("{DOCS} has all of its results"));
        anyhow::Ok([library, docs])
    };
    let ((), results) = tokio::try_join!(killing, indexing)?;
    stop_pulses.cancel();
    let wrong_pulses = pulses.await.context("the pulse task panicked")??;
    workers.stop().await?;
    let took = record.now();

    let events = record.events();
    let counted = count(client, &events).await?;
    let nodes = wait_for_convergence(cluster, client).await?;
    let limited = peak_start_rate(client).await?;
    stage("all results received; recomputing them in a single thread for comparison".to_owned());
    let again = Instant::now();
    let (verdict, indexed) = tokio::task::spawn_blocking(move || {
        let indexed = results
            .iter()
            .map(|results: &Results| results.files.len() as u64)
            .sum::<u64>();
        let merged = results.iter().map(|results| results.folders.len() as u64).sum::<u64>();
        verify::verify(&results).map(|verdict| (verdict, (indexed, merged)))
    })
    .await
    .context("the comparison panicked")??;
    stage(format!("recomputed in {:.1} s", again.elapsed().as_secs_f64()));

    let facts = Facts {
        files,
        merges,
        indexed,
        wrong_pulses,
        verdict,
        counted,
        nodes,
        limited,
        took,
    };
    Ok(table(args, &events, &facts))
}

/// Waits until `at_results` files are indexed, kills the leader with SIGKILL, waits until the cluster acknowledges
/// enqueues again, and restarts the node.
async fn kill_leader(
    cluster: &mut Cluster,
    client: &Client,
    record: &Record,
    results: &AtomicU64,
    at_results: u64,
    run_timeout: &RunTimeout,
    stage: impl Fn(String),
) -> Result<()> {
    until(
        run_timeout,
        "the first results",
        || results.load(Ordering::Relaxed) >= at_results,
        cluster,
    )
    .await?;
    let victim = client
        .cluster_status()
        .await?
        .leader_id
        .context("there is no leader to kill")?;
    cluster.kill(victim)?;
    let killed = record.now();
    let done = results.load(Ordering::Relaxed);
    stage(format!(
        "killed the leader, node {victim}, with SIGKILL; {done} results received so far"
    ));
    let resumed = || record.last_acknowledged().is_some_and(|at| at > killed);
    until(run_timeout, "the cluster to acknowledge jobs again", resumed, cluster).await?;
    stage(format!(
        "the cluster is acknowledging jobs again, {:.2} s after the kill",
        record.now().saturating_sub(killed).as_secs_f64()
    ));
    sleep((killed + DOWNTIME).saturating_sub(record.now())).await;
    cluster.start_node(victim)?;
    stage(format!("restarted node {victim}"));
    Ok(())
}

async fn until(
    run_timeout: &RunTimeout,
    what: &str,
    mut condition: impl FnMut() -> bool,
    cluster: &mut Cluster,
) -> Result<()> {
    while !condition() {
        if run_timeout.time_left(false).is_zero() {
            bail!("{} while waiting for {what}", run_timeout.expiry_reason());
        }
        cluster.check()?;
        sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

/// Job counts as reported by the cluster.
#[derive(Debug, Default)]
struct Counted {
    succeeded: u64,
    ended_otherwise: u64,
    live: u64,
    /// The number of acknowledged jobs that the cluster does not list as succeeded.
    lost: u64,
}

/// Fetches the cluster's job counts, and looks up every acknowledged job in the list of succeeded jobs.
async fn count(client: &Client, events: &Events) -> Result<Counted> {
    let mut counted = Counted::default();
    for tenant in client.tenants().await? {
        let totals = &tenant.totals;
        counted.succeeded += totals.succeeded;
        counted.ended_otherwise += totals.dead + totals.cancelled + totals.expired;
        counted.live += tenant.live();
    }
    let mut succeeded = std::collections::HashSet::new();
    for tenant in [LIBRARY, DOCS, PULSES] {
        for job in list(&client.with_tenant(tenant)?).await? {
            succeeded.insert(job.id);
        }
    }
    counted.lost = events
        .acknowledged
        .iter()
        .filter(|job| !succeeded.contains(&job.job.to_string()))
        .count() as u64;
    Ok(counted)
}

/// Lists all succeeded jobs of the client's tenant.
async fn list(client: &Client) -> Result<Vec<muster_client::JobInfo>> {
    let mut filter = ListJobs {
        states: vec![JobState::Succeeded],
        page_size: 1_000,
        ..ListJobs::default()
    };
    let mut jobs = Vec::new();
    loop {
        let page = client.list(&filter).await.context("listing the succeeded jobs")?;
        jobs.extend(page.jobs);
        match page.next {
            Some(next) => filter.page = Some(next),
            None => return Ok(jobs),
        }
    }
}

/// Returns the rate-limited tenant's peak number of starts in one second, by the cluster's clock. For a job that ran
/// more than once, only the last start counts.
async fn peak_start_rate(client: &Client) -> Result<usize> {
    let jobs = list(&client.with_tenant(DOCS)?).await?;
    let times: Vec<u64> = jobs
        .iter()
        .filter_map(|job| job.started_at?.duration_since(UNIX_EPOCH).ok())
        .map(|since| since.as_millis() as u64)
        .collect();
    Ok(measure::peak_per_second(&times))
}

/// Waits until all nodes report the same applied index and state hash, and returns both. Returns `None` if the nodes
/// stop converging.
async fn wait_for_convergence(cluster: &mut Cluster, client: &Client) -> Result<Option<(u64, u64)>> {
    let (mut deadline, mut least) = (Instant::now() + CATCH_UP, u64::MAX);
    let ids: Vec<u64> = cluster.pids().iter().map(|(id, _)| *id).collect();
    loop {
        cluster.check()?;
        let mut seen = BTreeMap::new();
        for id in &ids {
            let Some(address) = cluster.address(*id) else { continue };
            if let Ok(ClusterStatus {
                applied_index,
                state_hash,
                ..
            }) = client.node_status(address).await
            {
                seen.insert(*id, (applied_index, state_hash));
            }
        }
        let mut states: Vec<_> = seen.values().copied().collect();
        states.dedup();
        if seen.len() == ids.len() && states.len() == 1 {
            return Ok(states.pop());
        }
        // A node that does not respond counts as being at index 0.
        let indexes = || ids.iter().map(|id| seen.get(id).map_or(0, |(index, _)| *index));
        let behind = indexes().max().unwrap_or(0) - indexes().min().unwrap_or(0);
        if behind < least {
            (deadline, least) = (Instant::now() + CATCH_UP, behind);
        }
        if Instant::now() >= deadline {
            return Ok(None);
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// The measurements at the end of the demo, from which its results table is built.
struct Facts {
    files: u64,
    merges: u64,
    indexed: (u64, u64),
    wrong_pulses: u64,
    verdict: Verdict,
    counted: Counted,
    /// The applied log index and state hash on which all nodes agree, or `None` if they did not converge.
    nodes: Option<(u64, u64)>,
    /// The largest number of jobs of the rate-limited tenant that started within one second.
    limited: usize,
    took: Duration,
}

fn table(args: &Args, events: &Events, facts: &Facts) -> Report {
    let mut report = Report::default();
    let acknowledged = events.acknowledged.len() as u64;
    let pulses = acknowledged - events.acknowledged.iter().filter(|job| job.tenant != PULSES).count() as u64;
    let counted = &facts.counted;

    report.add_info(
        "jobs acknowledged",
        acknowledged.to_string(),
        format!("{} files, {} merges, {pulses} pulses", facts.files, facts.merges),
    );
    report.add_check(
        "jobs succeeded",
        counted.succeeded.to_string(),
        "as counted by the cluster",
        counted.succeeded == acknowledged,
    );
    report.add_check(
        "jobs lost",
        counted.lost.to_string(),
        "acknowledged but did not succeed",
        counted.lost == 0,
    );
    let others = counted.live + counted.ended_otherwise;
    report.add_check("jobs unfinished or unsuccessful", others.to_string(), "", others == 0);
    let again = measure::count_reruns(&events.executions);
    report.add_info(
        "jobs run more than once",
        again.to_string(),
        "allowed: delivery is at least once",
    );
    report.add_info(
        "enqueues retried by the demo",
        events.retries.to_string(),
        "with the same id",
    );

    let (indexed, merged) = facts.indexed;
    let complete = indexed == facts.files && merged == facts.merges;
    report.add_check(
        "results",
        (indexed + merged).to_string(),
        "one per file and per group",
        complete,
    );
    let verdict = &facts.verdict;
    let wrong = verdict.wrong_files + verdict.wrong_folders + facts.wrong_pulses;
    let example = verdict
        .example
        .as_ref()
        .map_or_default(|path| format!(", e.g. {}", path.display()));
    report.add_check(
        "wrong results",
        wrong.to_string(),
        format!("compared with a single-threaded run{example}"),
        wrong == 0,
    );

    let shares = measure::shares(events, [LIBRARY, DOCS], i64::from(args.slots));
    let (is, expected) = (shares.first_percent(), tenants::library_percent());
    let text = format!(
        "expected {expected:.0} : {:.0} by weight, over {:.1} s with both backlogged",
        100.0 - expected,
        shares.span.as_secs_f64()
    );
    let value = format!("{is:.1} : {:.1}", 100.0 - is);
    if shares.span < Duration::from_secs(1) {
        report.add_info(
            format!("worker time {LIBRARY} : {DOCS}"),
            value,
            format!("{text}; too short to evaluate"),
        );
    } else {
        report.add_check(
            format!("worker time {LIBRARY} : {DOCS}"),
            value,
            text,
            (is - expected).abs() <= SHARE_TOLERANCE,
        );
    }
    let most = args.limit + tenants::BURST;
    let within = facts.limited <= most as usize;
    let text = format!("limit {} + burst {}", args.limit, tenants::BURST);
    report.add_check(
        format!("peak starts per second of {DOCS}"),
        facts.limited.to_string(),
        text,
        within,
    );

    let (gap, at) = measure::longest_gap(&events.acknowledged);
    let text = format!(
        "longest time without an acknowledgement, starting at {:.1} s",
        at.as_secs_f64()
    );
    report.add_info(
        "gap when the leader was killed",
        format!("{:.2} s", gap.as_secs_f64()),
        text,
    );
    let (value, text) = match facts.nodes {
        Some((index, hash)) => ("equal".to_owned(), format!("hash {hash:016x} at log index {index}")),
        None => (
            "differ".to_owned(),
            format!("no convergence for {} s", CATCH_UP.as_secs()),
        ),
    };
    report.add_check("state of the three nodes", value, text, facts.nodes.is_some());
    let rate = acknowledged as f64 / facts.took.as_secs_f64();
    report.add_info(
        "time",
        format!("{:.1} s", facts.took.as_secs_f64()),
        format!(
            "{rate:.0} jobs/s with {} slots and a {} ms sleep in each job",
            args.slots, args.think
        ),
    );
    report
}

fn binary(args: &Args) -> Result<PathBuf> {
    let binary = match &args.muster {
        Some(binary) => binary.clone(),
        None => std::env::current_exe()
            .context("locating the current executable")?
            .with_file_name("muster"),
    };
    if !Path::new(&binary).is_file() {
        bail!(
            "{} does not exist; build it with cargo build --release -p muster, or pass its path with --muster",
            binary.display()
        );
    }
    Ok(binary)
}
