//! Reports the benchmark results as text and in machine-readable form.

use std::fmt::Write;

use muster_bench::process;
use serde::Serialize;

use crate::args::{Args, PAYLOAD_BYTES, SLOTS, WORKERS};
use crate::chart::{self, Panel};
use crate::load::{Load, Measured};
use crate::system::Kind;
use crate::table::{Row, Spread, markdown, median, number, spread};

/// The benchmark results of one job system in one round.
#[derive(Clone, Debug, Serialize)]
pub struct Turn {
    pub kind: Kind,
    pub round: u32,
    pub version: String,
    /// The disk's rate of 4 KiB appends with `fdatasync`, measured before the system was started.
    pub disk_syncs_per_second: f64,
    /// The proportional set size of all servers before the first job, in MiB.
    pub idle_memory_mib: Option<f64>,
    pub measured: Vec<Measured>,
}

impl Turn {
    pub fn new(kind: Kind, round: u32) -> Self {
        Self {
            kind,
            round,
            version: "?".into(),
            disk_syncs_per_second: 0.0,
            idle_memory_mib: None,
            measured: Vec::new(),
        }
    }
}

/// An error that prevented a job system from completing a round of the benchmark.
#[derive(Clone, Debug, Serialize)]
pub struct Failure {
    pub kind: Kind,
    pub round: u32,
    pub error: String,
}

impl Failure {
    pub fn new(kind: Kind, round: u32, error: &anyhow::Error) -> Self {
        Self {
            kind,
            round,
            error: format!("{error:#}"),
        }
    }
}

/// The benchmark results of all job systems in all rounds.
#[derive(Debug, Serialize)]
pub struct Report {
    pub payload_bytes: usize,
    pub rounds: u32,
    pub seconds: u64,
    /// The delay each way between the nodes of a system.
    pub peer_delay_ms: u64,
    pub processors: usize,
    /// The machine's load average at the start and at the end of the run. The second value includes the benchmark's own
    /// load.
    pub load_average: [f64; 2],
    pub turns: Vec<Turn>,
    pub failures: Vec<Failure>,
    #[serde(skip)]
    kinds: Vec<Kind>,
    #[serde(skip)]
    loads: Vec<Load>,
}

impl Report {
    pub fn new(args: &Args) -> Self {
        Self {
            payload_bytes: PAYLOAD_BYTES,
            rounds: args.rounds,
            seconds: args.seconds,
            peer_delay_ms: args.peer_delay,
            processors: std::thread::available_parallelism().map_or(1, usize::from),
            load_average: [process::load_average(), 0.0],
            turns: Vec::new(),
            failures: Vec::new(),
            kinds: args.systems(),
            loads: args.loads(),
        }
    }

    pub fn markdown(&self) -> String {
        let syncs = Spread::of(self.turns.iter().map(|turn| turn.disk_syncs_per_second));
        let mut text = format!(
            "Rounds: {}, with {} s per load. Processors, shared by servers and clients: {}. Payload: {} bytes.\n\
             Added delay between nodes: {} ms each way. The CPU time of its proxies counts as client time.\n\
             Disk: {} syncs of 4 KiB per second. Load average: {:.1} at the start, {:.1} at the end.\n\
             Figures are the median (minimum to maximum) of the rounds. `Muster :` is the throughput ratio within a round.\n\n",
            self.rounds,
            self.seconds,
            self.processors,
            self.payload_bytes,
            self.peer_delay_ms,
            spread(syncs, 0),
            self.load_average[0],
            self.load_average[1],
        );
        text.push_str(&self.systems());
        text.push_str(
            "\nWritten bytes are those that the kernel charges to the servers. \
             On file systems with large folios, they can far exceed the bytes that reach the disk.\n",
        );
        for load in &self.loads {
            // Writing to a string cannot fail.
            let _ = write!(text, "\n{}:\n\n{}", caption(*load), self.load_table(*load));
        }
        for failure in &self.failures {
            let _ = writeln!(
                text,
                "\nfailed: {}, round {}: {}",
                failure.kind.name(),
                failure.round,
                failure.error
            );
        }
        text
    }

    /// Draws an SVG chart of each system's median throughput in every benchmark scenario that does not have a fixed
    /// rate.
    pub fn chart(&self) -> String {
        let panel = |load: &Load| {
            let title = load.name();
            let median = |kind: Kind| {
                let rounds = (1..=self.rounds).filter_map(|round| self.find(kind, round, &title));
                Spread::of(rounds.map(|measured| measured.rate)).map(|rates| rates.median)
            };
            let rates = self.kinds.iter().map(|kind| (*kind, median(*kind))).collect();
            Panel { title, rates }
        };
        let unpaced = self.loads.iter().filter(|load| !matches!(load, Load::Paced(_)));
        let subtitle = format!(
            "Median of {} {}; {}-byte payloads; {} ms each way between nodes; servers and clients share {} processors. \
             Each panel has its own scale.",
            self.rounds,
            if self.rounds == 1 { "round" } else { "rounds" },
            self.payload_bytes,
            self.peer_delay_ms,
            self.processors
        );
        chart::svg(&subtitle, &unpaced.map(panel).collect::<Vec<_>>())
    }

    /// Formats a table of each system's version, replicas and resource use, followed by its durability guarantee.
    fn systems(&self) -> String {
        let rows: Vec<Row> = (self.kinds.iter())
            .map(|kind| {
                let turns = || self.turns.iter().filter(|turn| turn.kind == *kind);
                let filled = || {
                    turns()
                        .flat_map(|turn| &turn.measured)
                        .filter_map(|one| one.filled.as_ref())
                };
                let mib = filled().map(|filled| filled.disk_bytes as f64 / f64::from(1 << 20));
                let queued = filled().map(|filled| filled.jobs).max();
                vec![
                    kind.name().into(),
                    turns().map(|turn| turn.version.clone()).next().unwrap_or_default(),
                    kind.replicas().to_string(),
                    median(Spread::of(turns().filter_map(|turn| turn.idle_memory_mib)), 0),
                    queued.map_or_else(|| "–".into(), |jobs| number(jobs as f64, 0)),
                    median(Spread::of(filled().filter_map(|filled| filled.memory_mib)), 0),
                    median(Spread::of(mib), 0),
                ]
            })
            .collect();
        let head = [
            "system",
            "version",
            "replicas",
            "memory, idle, MiB",
            "jobs queued",
            "memory, MiB",
            "disk, MiB",
        ];
        let mut text = markdown(&head, &rows);
        text.push_str("\nMemory is the proportional set size (PSS). Memory and disk are totals for all servers, including preallocated files. Durability of an acknowledged job:\n\n");
        for kind in &self.kinds {
            // Writing to a string cannot fail.
            let _ = writeln!(text, "- {}: {}", kind.name(), kind.durability());
        }
        if self.kinds.contains(&Kind::Graphile) {
            text.push_str(
                "\nGraphile Worker has the same total concurrency in one Node.js process, \
                 but prefetches at least 500 jobs, as in its own benchmark. \
                 The load generator combines concurrent enqueue calls into one `add_jobs` statement.\n",
            );
        }
        text
    }

    fn load_table(&self, load: Load) -> String {
        let rows: Vec<Row> = self.kinds.iter().map(|kind| self.row(*kind, &load.name())).collect();
        let head = [
            "system",
            "jobs/s",
            "Muster :",
            "ack p50 ms",
            "p99",
            "start p50 ms",
            "p99",
            "CPU s/100k, servers",
            "clients",
            "written B/job",
        ];
        markdown(&head, &rows)
    }

    fn row(&self, kind: Kind, load: &str) -> Row {
        let all: Vec<&Measured> = (1..=self.rounds)
            .filter_map(|round| self.find(kind, round, load))
            .collect();
        let of = |pick: fn(&Measured) -> Option<f64>| Spread::of(all.iter().filter_map(|one| pick(one)));
        let ratios = (1..=self.rounds).filter_map(|round| {
            let (muster, other) = (self.find(Kind::Muster, round, load)?, self.find(kind, round, load)?);
            Some(muster.rate / other.rate)
        });
        vec![
            kind.name().into(),
            spread(of(|one| Some(one.rate)), 0),
            if kind == Kind::Muster {
                String::new()
            } else {
                spread(Spread::of(ratios), 1)
            },
            median(of(|one| Some(one.acknowledged_ms?.p50)), 2),
            median(of(|one| Some(one.acknowledged_ms?.p99)), 1),
            median(of(|one| Some(one.started_ms?.p50)), 2),
            median(of(|one| Some(one.started_ms?.p99)), 1),
            median(of(|one| one.server_cpu_seconds_per_100k), 1),
            median(of(|one| one.client_cpu_seconds_per_100k), 1),
            median(of(|one| one.written_bytes_per_job), 0),
        ]
    }

    fn find(&self, kind: Kind, round: u32, load: &str) -> Option<&Measured> {
        let mut turns = self.turns.iter();
        let turn = turns.find(|turn| turn.kind == kind && turn.round == round)?;
        turn.measured.iter().find(|one| one.load == load)
    }
}

fn caption(load: Load) -> String {
    let name = load.name();
    match load {
        Load::Drain => format!("{name}: {WORKERS} workers with a total concurrency of {SLOTS}"),
        Load::EndToEnd(slots) => {
            format!("{name}, {WORKERS} workers with a total concurrency of {slots}: enqueue, fetch, acknowledge")
        }
        Load::Paced(_) => format!("{name}: latency is measured from the scheduled enqueue time"),
        Load::Enqueue(_) | Load::Batch => name,
    }
}
