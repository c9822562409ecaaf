//! The metric families that only the leader exports.

use std::collections::BTreeMap;

use muster_core::{LaneLoad, Millis, Name, Timestamp};

use super::counters::{BOUNDS, Buckets, Labels, Totals};
use super::tenants::TenantSeries;
use super::text::Exposition;

/// The live job counts and the longest wait of one Prometheus series (tenant, queue and kind).
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Depth {
    available: u64,
    running: u64,
    delayed: u64,
    paused: u64,
    unroutable: u64,
    oldest_wait: Millis,
}

impl Depth {
    pub(super) fn add(&mut self, lane: &LaneLoad, now: Timestamp) {
        self.available += lane.available;
        self.running += lane.running;
        self.delayed += lane.delayed;
        if lane.paused {
            self.paused += lane.available;
        } else {
            self.unroutable += if lane.served { 0 } else { lane.available };
            self.oldest_wait = self.oldest_wait.max(now.saturating_sub(lane.oldest.unwrap_or(now)));
        }
    }
}

/// The numbers of streaming workers in the cluster and of their slots, for Prometheus.
#[derive(Debug, Default)]
pub(super) struct Workers {
    pub connected: u64,
    pub draining: u64,
    pub busy_slots: u64,
    pub free_slots: u64,
}

/// The cluster-wide metric values that the leader returns for one Prometheus scrape.
#[derive(Debug)]
pub(super) struct Snapshot {
    pub series: Vec<(Labels, Depth, Totals)>,
    /// The recommended numbers of workers and slots for autoscaling, by tenant and queue.
    pub advice: BTreeMap<[Name; 2], (u32, u32)>,
    /// The firing alerts, by tenant and rule.
    pub alerts: BTreeMap<[Name; 2], usize>,
    pub workers: Workers,
    pub tenants: TenantSeries,
    /// The time by which the earliest timer is overdue.
    pub timer_lag: Millis,
}

fn seconds(millis: Millis) -> f64 {
    millis as f64 / 1e3
}

fn pairs<'a>([tenant, queue, kind]: &'a Labels, extra: Option<(&'a str, &'a str)>) -> Vec<(&'a str, &'a str)> {
    let own = [("tenant", &**tenant), ("queue", &**queue), ("kind", &**kind)];
    own.into_iter().chain(extra).collect()
}

impl Snapshot {
    pub(super) fn render(&self) -> String {
        let mut text = Exposition::default();
        self.write_depths(&mut text);
        self.write_counters(&mut text);
        self.tenants.write(&mut text);
        let help = "Time by which the earliest timer is overdue.";
        text.family("muster_timer_lag_seconds", "gauge", help)
            .sample(&[], seconds(self.timer_lag));

        text.family("muster_alerts_firing", "gauge", "Firing alerts of a built-in rule.");
        for ([tenant, rule], count) in &self.alerts {
            text.sample(&[("tenant", tenant), ("rule", rule)], count);
        }
        let help = "Workers that a queue needs to keep its wait under 30 seconds.";
        text.family("muster_scaling_desired_workers", "gauge", help);
        for ([tenant, queue], (workers, _)) in &self.advice {
            text.sample(&[("tenant", tenant), ("queue", queue)], workers);
        }
        let help = "Slots that a queue needs to keep its wait under 30 seconds.";
        text.family("muster_scaling_desired_slots", "gauge", help);
        for ([tenant, queue], (_, slots)) in &self.advice {
            text.sample(&[("tenant", tenant), ("queue", queue)], slots);
        }
        text.family("muster_workers", "gauge", "Streaming workers in the cluster.")
            .sample(&[("state", "connected")], self.workers.connected)
            .sample(&[("state", "draining")], self.workers.draining);
        text.family("muster_worker_slots", "gauge", "Slots of connected workers.")
            .sample(&[("state", "busy")], self.workers.busy_slots)
            .sample(&[("state", "free")], self.workers.free_slots);
        text.finish()
    }

    /// Writes one sample for each combination of tenant, queue and kind to the current metric family of `text`.
    fn each(&self, text: &mut Exposition, extra: Option<(&str, &str)>, value: impl Fn(&Depth, &Totals) -> u64) {
        for (labels, depth, totals) in &self.series {
            text.sample(&pairs(labels, extra), value(depth, totals));
        }
    }

    fn write_depths(&self, text: &mut Exposition) {
        text.family("muster_kind_jobs", "gauge", "Live jobs.");
        self.each(text, Some(("state", "available")), |depth, _| depth.available);
        self.each(text, Some(("state", "running")), |depth, _| depth.running);
        self.each(text, Some(("state", "delayed")), |depth, _| depth.delayed);
        let help = "Available jobs that a pause or suspension holds back.";
        text.family("muster_kind_paused_jobs", "gauge", help);
        self.each(text, None, |depth, _| depth.paused);
        let help = "Available, unpaused jobs that no connected worker accepts.";
        text.family("muster_kind_unroutable_jobs", "gauge", help);
        self.each(text, None, |depth, _| depth.unroutable);
        let help = "Wait of the oldest available, unpaused job.";
        text.family("muster_kind_oldest_wait_seconds", "gauge", help);
        for (labels, depth, _) in &self.series {
            text.sample(&pairs(labels, None), seconds(depth.oldest_wait));
        }
    }

    fn write_counters(&self, text: &mut Exposition) {
        text.family("muster_kind_jobs_enqueued_total", "counter", "Accepted jobs.");
        self.each(text, None, |_, totals| totals.enqueued);
        text.family("muster_kind_jobs_finished_total", "counter", "Finished jobs.");
        for (at, outcome) in ["succeeded", "dead", "cancelled", "expired"].into_iter().enumerate() {
            self.each(text, Some(("outcome", outcome)), |_, totals| totals.finished[at]);
        }
        text.family("muster_kind_attempts_started_total", "counter", "Started attempts.");
        self.each(text, None, |_, totals| totals.started);
        let help = "Attempts that failed, timed out or lost their worker.";
        text.family("muster_kind_attempts_failed_total", "counter", help);
        self.each(text, None, |_, totals| totals.failed);
        text.family(
            "muster_kind_wait_seconds",
            "histogram",
            "Time from available to started.",
        );
        for (labels, _, totals) in &self.series {
            write_histogram(text, labels, &totals.wait);
        }
        text.family("muster_kind_run_seconds", "histogram", "Run time of attempts.");
        for (labels, _, totals) in &self.series {
            write_histogram(text, labels, &totals.run);
        }
    }
}

fn write_histogram(text: &mut Exposition, labels: &Labels, buckets: &Buckets) {
    let bounds = BOUNDS.iter().map(|bound| seconds(*bound).to_string());
    let mut count = 0;
    for (bound, within) in bounds.chain(["+Inf".to_owned()]).zip(buckets) {
        count += within;
        text.suffixed("_bucket", &pairs(labels, Some(("le", &bound))), count);
    }
    text.suffixed("_sum", &pairs(labels, None), seconds(buckets[BOUNDS.len() + 1]));
    text.suffixed("_count", &pairs(labels, None), count);
}
