//! The Prometheus recorder. It also records the main latency summaries as histograms, which can be summed across nodes.

use std::sync::Arc;

use metrics::{Counter, Gauge, Histogram, HistogramFn, Key, KeyName, Metadata, Recorder, SharedString, Unit};
use metrics_exporter_prometheus::{BuildError, Matcher, PrometheusBuilder, PrometheusHandle, PrometheusRecorder};

/// The latency metrics that are exported as both a summary and a histogram: the summary's name, and the histogram's
/// name.
pub(crate) const HISTOGRAMS: [(&str, &str); 5] = [
    ("muster_api_call_seconds", "muster_api_call_duration_seconds"),
    ("muster_apply_seconds", "muster_apply_duration_seconds"),
    ("muster_checkpoint_seconds", "muster_checkpoint_duration_seconds"),
    ("muster_proposal_seconds", "muster_proposal_duration_seconds"),
    ("muster_raft_fsync_seconds", "muster_raft_fsync_duration_seconds"),
];
const BUCKETS: [f64; 13] = [
    0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 10.0,
];

pub(crate) struct NodeRecorder(PrometheusRecorder);

impl NodeRecorder {
    pub(crate) fn new() -> Result<Self, BuildError> {
        let mut builder = PrometheusBuilder::new();
        for (_, histogram) in HISTOGRAMS {
            builder = builder.set_buckets_for_metric(Matcher::Full(histogram.to_owned()), &BUCKETS)?;
        }
        Ok(Self(builder.build_recorder()))
    }

    pub(crate) fn handle(&self) -> PrometheusHandle {
        self.0.handle()
    }
}

fn histogram_of(name: &str) -> Option<&'static str> {
    let found = HISTOGRAMS.iter().find(|(summary, _)| *summary == name);
    found.map(|(_, histogram)| *histogram)
}

struct Both(Histogram, Histogram);

impl HistogramFn for Both {
    fn record(&self, value: f64) {
        self.0.record(value);
        self.1.record(value);
    }
}

impl Recorder for NodeRecorder {
    fn describe_counter(&self, key: KeyName, unit: Option<Unit>, description: SharedString) {
        self.0.describe_counter(key, unit, description);
    }

    fn describe_gauge(&self, key: KeyName, unit: Option<Unit>, description: SharedString) {
        self.0.describe_gauge(key, unit, description);
    }

    fn describe_histogram(&self, key: KeyName, unit: Option<Unit>, description: SharedString) {
        if let Some(name) = histogram_of(key.as_str()) {
            self.0.describe_histogram(name.into(), unit, description.clone());
        }
        self.0.describe_histogram(key, unit, description);
    }

    fn register_counter(&self, key: &Key, metadata: &Metadata<'_>) -> Counter {
        self.0.register_counter(key, metadata)
    }

    fn register_gauge(&self, key: &Key, metadata: &Metadata<'_>) -> Gauge {
        self.0.register_gauge(key, metadata)
    }

    fn register_histogram(&self, key: &Key, metadata: &Metadata<'_>) -> Histogram {
        let summary = self.0.register_histogram(key, metadata);
        let Some(name) = histogram_of(key.name()) else {
            return summary;
        };
        let key = Key::from_parts(name, key.labels().cloned().collect::<Vec<_>>());
        Histogram::from_arc(Arc::new(Both(summary, self.0.register_histogram(&key, metadata))))
    }
}
