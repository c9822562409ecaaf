//! Executes a chaos run from setup to report.

use std::io::{IsTerminal, Write};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use muster_sim::check_file;
use muster_sim::history::{Demands, Header, OperationKind, Record, Recorder, machine_clock};
use tempfile::TempDir;
use tokio::sync::watch;
use tokio::task::JoinHandle;

use crate::chaos::applied::AppliedLogs;
use crate::chaos::drill;
use crate::chaos::end::{self, DRAIN_TIMEOUT};
use crate::chaos::entities;
use crate::chaos::failpoints;
use crate::chaos::faults::{Fault, Injector, Log, Machines, memory_limit};
use crate::chaos::load;
use crate::chaos::net::Net;
use crate::chaos::observer::Observer;
use crate::chaos::options::Options;
use crate::chaos::panics;
use crate::chaos::report::{FaultCount, Report};
use crate::chaos::residency::{self, ColdActivity};
use crate::chaos::sqs;
use crate::chaos::work::Workers;
use crate::chaos::world::{Addresses, Calls, Complaints, Resource, World};
use crate::{Cluster, NodePorts, eventually, free_ports};

/// How far the nodes' clocks and the times of job deliveries may deviate from the clock that timestamps the run's
/// history. A frozen node delivers its pending jobs only when it resumes.
const CLOCK_TOLERANCE: Duration = Duration::from_secs(25);
/// The interval between two progress lines.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);
/// How long a chaos run waits for its cluster to start. It allows for five nodes on a busy machine.
const START_TIMEOUT: Duration = Duration::from_mins(1);
/// How long the clients may take to finish after the last fault.
const CLIENTS_TIMEOUT: Duration = DRAIN_TIMEOUT.saturating_mul(2);
/// Additional settings for `cluster.toml`, which disconnect the workers that remain on a drained node after 4 seconds.
const EXTRA_CONFIG: &str = "\n[server]\nsession_drain = \"4s\"\n";
/// A chaos run of at least this length fails unless its workload exercised every product feature that the checkers
/// track.
const ALL_FEATURES: Duration = Duration::from_mins(5);
/// A chaos run of at least this length fails unless its nodes evicted and loaded jobs.
const COLD_JOBS_EXPECTED: Duration = Duration::from_secs(30);
/// The assumed maximum interval between two injected faults, used to decide whether a run is long enough to include
/// every kind of fault.
const MAX_FAULT_INTERVAL: Duration = Duration::from_secs(4);

fn requires_all_features(options: &Options) -> bool {
    options.time >= ALL_FEATURES && !options.failpoints
}

/// Runs a cluster under load and faults, and checks the recorded history.
pub async fn run(options: &Options) -> Report {
    let running = Running::begin(options).await;
    running.injector.run(&options.faults, options.time).await;
    tokio::time::sleep(Duration::from_secs(1)).await;
    running.end().await
}

/// A chaos run in progress: a cluster under load.
pub(super) struct Running {
    options: Options,
    dir: RunDirectory,
    history: PathBuf,
    world: Arc<World>,
    pub(super) injector: Arc<Injector>,
    applied: AppliedLogs,
    clients: Vec<JoinHandle<()>>,
    sqs: sqs::Clients,
    entities: entities::Clients,
    progress: JoinHandle<()>,
    cold: watch::Receiver<ColdActivity>,
    began: Instant,
}

impl Running {
    pub(super) async fn begin(options: &Options) -> Self {
        panics::start_recording();
        let dir = RunDirectory::new(options);
        let history = dir.path.join("history.jsonl");
        let (world, injector, applied) = start(options, &dir.path, &history).await;
        let mut clients = Vec::new();
        let sqs = sqs::Clients::start(&world, &mut clients).await;
        let entities = entities::Clients::start(&world, &mut clients).await;
        if !options.faults.iter().any(|fault| fault.moves_clocks()) {
            clients.push(tokio::spawn(load::broadcast_records(Arc::clone(&world))));
        }
        if requires_all_features(options) {
            clients.push(tokio::spawn(load::exercise_rare_features(Arc::clone(&world))));
        }
        clients.extend(load::start(&world, options.rate));
        world.calls.begin();
        let began = Instant::now();
        let (activity, mut cold) = watch::channel(ColdActivity::default());
        tokio::spawn(residency::observe(Arc::clone(&injector), activity));
        if options.failpoints {
            // Even the first trial needs cold jobs. After a timeout, `end` reports their absence.
            let _ =
                tokio::time::timeout(COLD_JOBS_EXPECTED, cold.wait_for(ColdActivity::has_evictions_and_loads)).await;
        }
        Self {
            options: options.clone(),
            dir,
            history,
            clients,
            sqs,
            entities,
            progress: tokio::spawn(progress(Arc::clone(&injector), options.clone())),
            world,
            injector,
            applied,
            cold,
            began,
        }
    }

    /// Heals all faults, waits for all jobs to finish, performs the restore drill, and checks the history.
    pub(super) async fn end(self) -> Report {
        let Self {
            options,
            dir,
            history,
            world,
            injector,
            applied,
            clients,
            sqs,
            entities,
            progress,
            cold,
            began,
        } = self;
        let time = began.elapsed();
        // Heal first: calls may be in flight until their deadline, and the operator still has to resume any paused
        // queue.
        injector.heal().await;
        let healed = Instant::now();
        let stabilizing = tokio::spawn({
            let injector = Arc::clone(&injector);
            async move { injector.wait_for_stable_membership().await }
        });
        world.recorder.record(&Record::Healed {
            at: world.recorder.now(),
        });
        world.over.send_replace(true);
        // Some clients retry until they succeed, which never happens if the cluster does not recover.
        for mut client in clients {
            let deadline = healed + CLIENTS_TIMEOUT;
            if tokio::time::timeout_at(deadline.into(), &mut client).await.is_err() {
                client.abort();
                let message = format!("a client is still running {CLIENTS_TIMEOUT:?} after the last fault");
                world.complaints.add(message);
            }
        }
        let _ = stabilizing.await;
        let gap = world.calls.gap();
        // A failpoint campaign ends many clusters, and would spend too long on their drills.
        let has_drill = !options.failpoints;
        let mut restore_points = Vec::new();
        if has_drill {
            restore_points.push(drill::back_up(&world).await);
        }
        end::drain(&world).await;
        let drained_after = healed.elapsed();
        let sqs_coverage = sqs.end(&options.faults);
        let entity_coverage = entities.end(&options.faults).await;
        injector.workers.stop().await;
        let ids = injector.net.ids();
        end::scan(&world, &injector.observer, &injector.staying()).await;
        progress.abort();
        let _ = progress.await;
        injector.check_exits();
        // The history ends here, because the checkers compare it with the final scan.
        injector.observer.end();
        let (history_end, drill_started) = (machine_clock(), Instant::now());
        if has_drill {
            restore_points.push(drill::stop_cluster(&injector).await);
        }
        injector.check_logs_for_panics();
        injector.end();
        for point in restore_points {
            if let Err(error) = async { point?.check(&dir.path).await }.await {
                world.complaints.add(format!("the restore drill failed: {error}"));
            }
        }
        let drill_time = has_drill.then(|| drill_started.elapsed());
        if options.progress {
            eprintln!("reading what the nodes recorded");
        }
        let last = injector.next_id.load(Ordering::Relaxed) - 1;
        let recorded = applied.merge(&world, last, &ids, history_end);
        if let Err(fault) = world.recorder.finish() {
            world.complaints.add(format!("writing the history: {fault}"));
        }
        if options.progress {
            eprintln!("judging");
        }
        let mut tally = check_file(&history, |_| {}).expect("a history that this process wrote");
        tally.coverage.extend(sqs_coverage.into_iter().chain(entity_coverage));
        if requires_all_features(&options) {
            for (feature, _) in tally.coverage.iter().filter(|(_, count)| **count == 0) {
                world
                    .complaints
                    .add(format!("the feature \"{feature}\" never took effect"));
            }
        }
        let cold = *cold.borrow();
        if time >= COLD_JOBS_EXPECTED && !cold.has_evictions_and_loads() {
            world.complaints.add("no job was evicted and loaded again".into());
        }
        for panic in panics::take() {
            world.complaints.add(panic);
        }
        let counts = injector
            .log
            .counts()
            .into_iter()
            .map(|(fault, [injected, took_effect])| {
                let count = FaultCount { injected, took_effect };
                (fault, count)
            });
        let mut report = Report {
            seed: options.seed,
            time,
            faults: counts.collect(),
            calls: world.calls.by_kind(),
            gap,
            drained_after,
            drill_time,
            leaders: injector.observer.leaders(),
            compared: injector.observer.compared(),
            peak_memory: injector.peak_memory.load(Ordering::Relaxed),
            cold,
            recorded,
            tally,
            complaints: world.complaints.all(),
            kept: None,
        };
        applied.remove();
        report.kept = dir.end(report.passed());
        report
    }
}

/// The directory that contains a chaos run's configuration, data, logs and history.
struct RunDirectory {
    path: PathBuf,
    temporary: Option<TempDir>,
}

impl RunDirectory {
    fn new(options: &Options) -> Self {
        if let Some(keep) = &options.keep {
            let path = keep.join(format!("run-{}", options.seed));
            assert!(!path.exists(), "{} is there already", path.display());
            std::fs::create_dir_all(&path).expect("a directory that can be made");
            let path = path.canonicalize().expect("just made");
            return Self { path, temporary: None };
        }
        let temporary = tempfile::Builder::new()
            .prefix("muster-chaos-")
            .tempdir()
            .expect("a temporary directory");
        Self {
            path: temporary.path().to_owned(),
            temporary: Some(temporary),
        }
    }

    /// Removes a temporary directory if the run passed. Returns the path if the directory is kept.
    fn end(self, passed_checks: bool) -> Option<PathBuf> {
        match self.temporary {
            Some(dir) if passed_checks => {
                drop(dir);
                None
            }
            Some(dir) => Some(dir.keep()),
            None => Some(self.path),
        }
    }
}

async fn start(options: &Options, path: &Path, history: &Path) -> (Arc<World>, Arc<Injector>, AppliedLogs) {
    let nodes = NodePorts::choose(options.nodes);
    let peers: Vec<_> = nodes.iter().map(|node| (node.id, node.peer)).collect();
    let [port] = free_ports(1)[..] else {
        unreachable!("one port was asked for")
    };
    let net = Net::start(port, &peers).await.expect("ports for proxies");
    let payloads = path.join("payloads");
    std::fs::create_dir(&payloads).expect("the directory is writable");
    let storage = if options.failpoints {
        format!("\n[payloads]\nurl = \"{}\"\n", payloads.display())
    } else {
        drill::tables(path)
    };
    let limit = memory_limit(&options.faults) >> 20;
    let fills_memory = options.faults.contains(&Fault::KillFull);
    // With this `flood_jobs`, the workload's small batches count as floods, and are spread over several log entries.
    // It also slows the flooding tenant so much that `kill-full` could not fill the memory in time.
    let floods = if fills_memory { "" } else { "flood_jobs = 1\n" };
    // The settings below continue the last table, and add the `[store]` table that `residency::configure` needs.
    let raft = format!("[raft]\nmemory_limit = \"{limit}MiB\"\n{floods}");
    let mut tables = format!("{EXTRA_CONFIG}{storage}\n{raft}");
    if options.failpoints {
        tables.push_str(&failpoints::tables(path));
    } else if fills_memory {
        // The fault's jobs are too large to be evicted. They fill the memory if their payloads are not paged either.
        tables.push_str("backlog_limit = \"0B\"\n\n[store]\npayloads = \"0B\"\n");
    } else {
        tables.push_str("\n[store]\n");
    }
    let mut cluster = Cluster::prepare_in(path, &nodes, &tables, |own| net.addresses(own));
    if options.failpoints {
        cluster.use_failpoints().expect("a build with failpoints");
    }
    let applied = AppliedLogs::of(&cluster);
    let machines = Machines::new(&options.faults);
    for node in &nodes {
        machines.prepare(&mut cluster, node.id).expect("a machine to trouble");
        AppliedLogs::ask(&mut cluster, node.id);
        residency::configure(&cluster, node.id);
    }
    let sqs_addresses = Addresses::new(nodes.iter().map(|node| (node.id, sqs::configure(&cluster, node.id))));
    cluster.start_all();
    let recorder = Recorder::create(history, &header(options)).expect("a history file");
    let world = Arc::new(World {
        recorder,
        seed: options.seed,
        addresses: Addresses::new(nodes.iter().map(|node| (node.id, cluster.address(node.id)))),
        sqs_addresses,
        resource: Resource::default(),
        calls: Calls::default(),
        complaints: Complaints::default(),
        over: watch::Sender::new(false),
    });
    let observer = Observer::new(&world.recorder, &world.complaints);
    for node in &nodes {
        observer.watch(node.id, cluster.address(node.id));
    }
    eventually("a leader", START_TIMEOUT, || async { observer.leader() }).await;
    eventually("the tenants", START_TIMEOUT, || async {
        load::create(&world).await.ok()
    })
    .await;
    let injector = Arc::new(Injector {
        workers: Workers::start(&world),
        world: Arc::clone(&world),
        cluster: Arc::new(Mutex::new(cluster)),
        machines,
        net,
        observer,
        log: Log::default(),
        exceptions: Mutex::default(),
        data: tokio::sync::Mutex::default(),
        peak_memory: AtomicU64::default(),
        paused: false.into(),
        next_id: AtomicU64::new(nodes.len() as u64 + 1),
    });
    (world, injector, applied)
}

fn header(options: &Options) -> Header {
    let faults: Vec<&str> = options.faults.iter().map(|fault| fault.name()).collect();
    let program = if options.failpoints {
        "muster-failpoint-campaign"
    } else {
        "muster-chaos"
    };
    let source = format!(
        "{program} --minutes {:.2} --nodes {} --seed {} --faults {}",
        options.time.as_secs_f64() / 60.0,
        options.nodes,
        options.seed,
        faults.join(",")
    );
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    // In a run that is too short for all faults, only the injected faults must take effect. A longer run must include
    // all of them.
    let cards: usize = options.faults.iter().map(|fault| fault.weight()).sum();
    let long = options.time >= MAX_FAULT_INTERVAL * 2 * cards as u32;
    let kinds = options.faults.iter().map(|fault| fault.kind());
    let mut kinds: Vec<_> = if long { kinds.collect() } else { Vec::new() };
    kinds.sort_unstable();
    kinds.dedup();
    let seconds = options.time.as_secs();
    Header {
        epoch_ms: since.as_millis() as u64,
        slack_us: CLOCK_TOLERANCE.as_micros() as u64,
        demands: Demands {
            operations: [
                (OperationKind::Enqueue, 10 * seconds),
                (OperationKind::Get, seconds),
                (OperationKind::Watch, seconds / 10),
                (OperationKind::Wait, seconds / 20),
                (OperationKind::SetKindPaused, seconds / 60),
                (OperationKind::SetPriority, seconds / 30),
                (OperationKind::RunWorkflow, seconds / 20),
                (OperationKind::SealBatch, seconds / 30),
                (OperationKind::Publish, seconds / 20),
                (OperationKind::Purge, seconds / 120),
            ]
            .into(),
            faults: kinds,
            // The backlog behind rate limits grows with the length of the run.
            drained_within_us: Some((DRAIN_TIMEOUT + Duration::from_secs(120 + seconds)).as_micros() as u64),
        },
        limits_memory: options.faults.contains(&Fault::KillFull),
        ..Header::new(source)
    }
}

/// Periodically checks for exited nodes and excessive memory use, and prints the progress.
async fn progress(injector: Arc<Injector>, options: Options) {
    let began = Instant::now();
    let mut last_printed = began;
    loop {
        tokio::time::sleep(Duration::from_millis(300)).await;
        injector.check_exits();
        injector.check_memory(memory_limit(&options.faults));
        if options.progress && last_printed.elapsed() >= PROGRESS_INTERVAL {
            last_printed = Instant::now();
            print_progress(&injector, &options, began.elapsed());
        }
    }
}

fn print_progress(injector: &Injector, options: &Options, elapsed: Duration) {
    let faults = injector.log.counts();
    let took_effect: u64 = faults.values().map(|[_, took_effect]| took_effect).sum();
    let calls = injector.world.calls.by_kind();
    let sum = |outcome: usize| calls.values().map(|counts| counts[outcome]).sum::<u64>();
    let line = format!(
        "{:>4.0} of {:.0} s: {took_effect} faults, {} calls done, {} not done, {} unknown, {} leaders, leader {:?}",
        elapsed.as_secs_f64(),
        options.time.as_secs_f64(),
        sum(0),
        sum(1),
        sum(2),
        injector.observer.leaders(),
        injector.observer.leader()
    );
    let mut out = std::io::stderr();
    let _ = if out.is_terminal() {
        write!(out, "\r\x1b[K{line}")
    } else {
        writeln!(out, "{line}")
    };
    let _ = out.flush();
}
