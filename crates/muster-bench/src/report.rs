//! The benchmark report and its text table.

use std::fmt::Write;

use serde::Serialize;

use crate::measure::Quantiles;
use crate::plot::Plot;

/// The throughput, latency and resource use of one benchmark measurement.
#[derive(Clone, Debug, Serialize)]
pub struct Figures {
    /// Scenario and its parameters, e.g. `enqueue, 64 callers`.
    pub name: String,
    /// The number of jobs processed.
    pub jobs: u64,
    /// Time taken in seconds.
    pub seconds: f64,
    /// Jobs per second.
    pub rate: f64,
    /// The number of failed calls. Their jobs are not counted in `jobs`.
    pub errors: u64,
    /// Enqueue latency: the time from the call to its acknowledgement.
    pub acknowledged_ms: Option<Quantiles>,
    /// Start latency: the time from the call to the start of the handler.
    pub started_ms: Option<Quantiles>,
    /// Jobs per Raft log entry, counting entries of every type. This shows how many jobs share each sync.
    pub jobs_per_log_entry: Option<f64>,
    /// CPU time of all servers per 100,000 jobs, in seconds.
    pub server_cpu_seconds_per_100k: Option<f64>,
    /// CPU time of each server per 100,000 jobs, in seconds. The leader uses the most.
    pub each_server_cpu_seconds_per_100k: Vec<f64>,
    /// CPU time of the benchmark process per 100,000 jobs, in seconds.
    pub client_cpu_seconds_per_100k: Option<f64>,
    /// Bytes written to disk per job, summed over all servers.
    pub server_written_bytes_per_job: Option<f64>,
    /// Resident memory of all servers at the end, in MiB.
    pub server_memory_mib: Option<f64>,
}

/// Repeated measurements of one quantity in a benchmark, such as the time to restart a node.
#[derive(Clone, Debug, Serialize)]
pub struct Operation {
    /// A description of the measured quantity, used as its label in the report.
    pub name: String,
    /// The unit of the measured values, such as `s` or `MiB`.
    pub unit: &'static str,
    /// The measured values, in the order in which they were taken.
    pub values: Vec<f64>,
}

impl Operation {
    pub(crate) fn new(name: &str, unit: &'static str) -> Self {
        Self {
            name: name.to_owned(),
            unit,
            values: Vec::new(),
        }
    }

    /// Records the 99th percentile of the call latencies, unless no call succeeded.
    pub(crate) fn add_p99(&mut self, (quantiles, _failed): (Option<Quantiles>, u64)) {
        self.values.extend(quantiles.map(|quantiles| quantiles.p99));
    }

    fn row(&self) -> String {
        let mut sorted = self.values.clone();
        sorted.sort_by(f64::total_cmp);
        let (Some(least), Some(most)) = (sorted.first(), sorted.last()) else {
            return format!("  {:<76}        –\n", self.name);
        };
        let median = sorted[sorted.len() / 2];
        format!(
            "  {:<76} {median:>8.2} {:<3} ({least:.2} to {most:.2}, {} times)\n",
            self.name,
            self.unit,
            sorted.len()
        )
    }
}

/// The results of a benchmark run: all measurements, and the environment in which they were taken.
#[derive(Clone, Debug, Serialize)]
pub struct Report {
    /// The Muster version of the benchmarked cluster, as reported by the node that responded to the status request.
    pub version: String,
    /// The number of nodes in the cluster.
    pub nodes: usize,
    /// The durability guarantee of an acknowledgement, as reported by the cluster.
    pub durability: String,
    /// The number of 4 KiB appends per second that the disk sustains, each followed by `fdatasync`.
    pub disk_syncs_per_second: f64,
    /// The directory in which the disk's sync rate was measured.
    pub disk_probe_dir: String,
    /// The size of each payload, in bytes.
    pub payload_bytes: u32,
    /// The number of processors available to the benchmark process.
    pub processors: usize,
    /// The machine's load average at the start and at the end, including the load of the benchmark and its servers.
    pub load_average: [f64; 2],
    /// The number of jobs that were queued during the restart, snapshot and backup scenarios. `None` if none of them
    /// ran.
    pub queued_jobs: Option<u64>,
    /// The throughput and latency measurements.
    pub figures: Vec<Figures>,
    /// The measurements that are not throughput figures, such as failover time, restart time and search latency.
    pub operations: Vec<Operation>,
    #[serde(skip)]
    pub(crate) plots: Vec<Plot>,
}

impl Report {
    /// Formats the report as a human-readable table.
    pub fn table(&self) -> String {
        let mut rows = vec![
            [
                "",
                "jobs/s",
                "jobs",
                "errors",
                "ack p50",
                "p99",
                "p99.9 ms",
                "start p50",
                "p99",
                "p99.9 ms",
                "jobs/entry",
                "servers CPU",
                "client",
                "written",
                "memory",
            ]
            .map(str::to_owned),
        ];
        for figures in &self.figures {
            let ms = |quantiles: Option<Quantiles>, pick: fn(Quantiles) -> f64| number(quantiles.map(pick), 2);
            rows.push([
                figures.name.clone(),
                with_separators(figures.rate),
                with_separators(figures.jobs as f64),
                with_separators(figures.errors as f64),
                ms(figures.acknowledged_ms, |q| q.p50),
                ms(figures.acknowledged_ms, |q| q.p99),
                ms(figures.acknowledged_ms, |q| q.p999),
                ms(figures.started_ms, |q| q.p50),
                ms(figures.started_ms, |q| q.p99),
                ms(figures.started_ms, |q| q.p999),
                number(figures.jobs_per_log_entry, 1),
                cpu(figures),
                number(figures.client_cpu_seconds_per_100k, 2),
                figures
                    .server_written_bytes_per_job
                    .map_or_else(|| number(None, 0), with_separators),
                number(figures.server_memory_mib, 0),
            ]);
        }
        let mut text = format!(
            "{} nodes, version {}, {} processors, payload {} bytes\ndurability: {}\ndisk: {} syncs of 4 KiB/s in {}\n\
             load average: {:.1} at the start, {:.1} at the end\n\n",
            self.nodes,
            self.version,
            self.processors,
            self.payload_bytes,
            self.durability,
            with_separators(self.disk_syncs_per_second),
            self.disk_probe_dir,
            self.load_average[0],
            self.load_average[1],
        );
        if !self.operations.is_empty() {
            // Writing to a string cannot fail.
            let _ = match self.queued_jobs {
                Some(jobs) => writeln!(text, "with {} jobs queued, medians:", with_separators(jobs as f64)),
                None => writeln!(text, "medians:"),
            };
            for operation in &self.operations {
                text.push_str(&operation.row());
            }
            text.push('\n');
        }
        if self.figures.is_empty() {
            return text;
        }
        let width = |column: usize| {
            rows.iter()
                .filter_map(|row| row.get(column))
                .map(|cell| cell.chars().count())
                .max()
                .unwrap_or(0)
        };
        for row in &rows {
            for (column, cell) in row.iter().enumerate() {
                // Writing to a string cannot fail.
                let _ = match column {
                    0 => write!(text, "{cell:<0$}", width(column)),
                    _ => write!(text, "  {cell:>0$}", width(column)),
                };
            }
            text.push('\n');
        }
        text.push_str("\nCPU: seconds per 100,000 jobs, in total and per server. Written: bytes per job across all servers. Memory: \
         MiB across all servers at the end.\n");
        text
    }
}

/// Formats the total CPU time of the servers, followed by that of each server in descending order.
fn cpu(figures: &Figures) -> String {
    let mut each = figures.each_server_cpu_seconds_per_100k.clone();
    each.sort_by(|a, b| b.total_cmp(a));
    let each: Vec<_> = each.into_iter().map(|seconds| format!("{seconds:.1}")).collect();
    let sum = number(figures.server_cpu_seconds_per_100k, 2);
    if each.len() < 2 {
        sum
    } else {
        format!("{sum} ({})", each.join(" "))
    }
}

fn number(value: Option<f64>, digits: usize) -> String {
    value.map_or_else(|| "–".to_owned(), |value| format!("{value:.digits$}"))
}

/// Formats a value as an integer with thousands separators.
fn with_separators(value: f64) -> String {
    let digits = format!("{value:.0}");
    let mut text = String::new();
    for (at, digit) in digits.chars().enumerate() {
        if at > 0 && (digits.len() - at).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn formats_thousands_separators() {
        assert_eq!(with_separators(0.4), "0");
        assert_eq!(with_separators(999.0), "999");
        assert_eq!(with_separators(1_234_567.0), "1,234,567");
    }

    #[test]
    fn table_shows_disk_durability_and_missing_values() {
        let report = Report {
            version: "0.1.0".into(),
            nodes: 3,
            durability: "synced on a majority".into(),
            disk_syncs_per_second: 4_000.0,
            disk_probe_dir: "/tmp".into(),
            payload_bytes: 256,
            processors: 2,
            load_average: [0.0, 1.5],
            queued_jobs: Some(1_000_000),
            operations: vec![Operation {
                name: "a restart".into(),
                unit: "s",
                values: vec![3.0, 1.0, 2.0],
            }],
            plots: Vec::new(),
            figures: vec![Figures {
                name: "enqueue, 64 callers".into(),
                jobs: 100_000,
                seconds: 2.0,
                rate: 50_000.0,
                errors: 0,
                acknowledged_ms: Some(Quantiles {
                    p50: 1.25,
                    p90: 2.0,
                    p99: 3.0,
                    p999: 4.0,
                    max: 5.0,
                }),
                started_ms: None,
                jobs_per_log_entry: Some(50.0),
                server_cpu_seconds_per_100k: Some(6.0),
                each_server_cpu_seconds_per_100k: vec![1.5, 3.0, 1.5],
                client_cpu_seconds_per_100k: Some(0.5),
                server_written_bytes_per_job: Some(2_345.6),
                server_memory_mib: None,
            }],
        };
        let table = report.table();
        let parts = [
            "synced on a majority",
            "4,000 syncs",
            "50,000",
            "1.25",
            "2,346",
            "6.00 (3.0 1.5 1.5)",
            "–",
            "2.00 s",
            "(1.00 to 3.00, 3 times)",
        ];
        for part in parts {
            assert!(table.contains(part), "{part} is missing in\n{table}");
        }
        assert!(serde_json::to_string(&report).unwrap().contains("\"p999\":4.0"));
    }
}
