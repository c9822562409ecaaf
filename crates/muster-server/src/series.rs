//! The metric series that are registered at startup.

use ::metrics::{counter, gauge, histogram};
use muster_api::{CALLS, Reason};
use muster_core::{LimitLevel, QuotaBound};

/// Metrics without labels.
const COUNTERS: [&str; 14] = [
    "muster_backup_archive_bytes_total",
    "muster_backup_archive_gaps_total",
    "muster_backup_archive_segments_total",
    "muster_backup_failures_total",
    "muster_callers_slowed_total",
    "muster_certificate_refused_total",
    "muster_jobs_enqueued_total",
    "muster_lease_lost_total",
    "muster_order_held_total",
    "muster_proposals_overloaded_total",
    "muster_raft_elections_won_total",
    "muster_raft_term_changes_total",
    "muster_raft_vote_requests_total",
    "muster_stale_reports_total",
];
const GAUGES: [&str; 34] = [
    "muster_backup_archive_lag_entries",
    "muster_backup_archive_lag_seconds",
    "muster_backup_archived_index",
    "muster_backup_last_bytes",
    "muster_backup_last_new_bytes",
    "muster_backup_last_success_seconds",
    "muster_backup_running",
    "muster_clock_ahead_seconds",
    "muster_cluster_time_ahead_seconds",
    "muster_disk_free_bytes",
    "muster_disk_refusing",
    "muster_disk_reserve_bytes",
    "muster_history_bytes",
    "muster_jobs_memory_bytes",
    "muster_jobs_memory_limit_bytes",
    "muster_log_bytes",
    "muster_memory_limit_bytes",
    "muster_node_drained",
    "muster_open_files",
    "muster_open_files_limit",
    "muster_raft_applied_index",
    "muster_raft_commit_index",
    "muster_raft_is_leader",
    "muster_raft_last_log_index",
    "muster_raft_learners",
    "muster_raft_membership_joint",
    "muster_raft_term",
    "muster_raft_voters",
    "muster_refilling",
    "muster_resident_bytes",
    "muster_state_age_seconds",
    "muster_state_differs",
    "muster_unroutable",
    "muster_worker_sessions",
];
const HISTOGRAMS: [&str; 9] = [
    "muster_apply_seconds",
    "muster_apply_wait_seconds",
    "muster_backup_seconds",
    "muster_checkpoint_seconds",
    "muster_proposal_seconds",
    "muster_raft_fsync_seconds",
    "muster_raft_proposal_batch_commands",
    "muster_run_seconds",
    "muster_wait_seconds",
];

const PORTS: [&str; 3] = ["api", "peer", "metrics"];

/// Makes all series that are known beforehand. Prometheus sees no growth in the first value of a series: an alert on the first backup that
/// fails, or the first actor that crashes, needs a 0 before it.
pub(crate) fn begin_at_zero() {
    for name in COUNTERS {
        counter!(name).increment(0);
    }
    for name in GAUGES {
        gauge!(name).set(0.0);
    }
    // Not known yet.
    gauge!("muster_state_age_seconds").set(-1.0);
    for name in HISTOGRAMS {
        drop(histogram!(name));
    }
    for (name, label, values) in labelled_counters() {
        for value in values {
            counter!(name, label => value).increment(0);
        }
    }
    for level in LimitLevel::ALL {
        counter!("muster_limit_closed_total", "level" => level.as_str(), "cause" => "rate").increment(0);
    }
    counter!("muster_limit_closed_total", "level" => "key", "cause" => "throttled").increment(0);
    for state in ["scheduled", "blocked", "available", "running", "retrying"] {
        gauge!("muster_queue_depth", "state" => state).set(0.0);
    }
    for port in PORTS {
        gauge!("muster_connections", "port" => port).set(0.0);
        gauge!("muster_connections_max", "port" => port).set(0.0);
    }
    for certificate in ["node", "authority", "api"] {
        gauge!("muster_certificate_expires_seconds", "certificate" => certificate).set(0.0);
    }
    for call in CALLS {
        drop(histogram!("muster_api_call_seconds", "call" => *call));
    }
    for by in ["checkpoint", "paging", "reader"] {
        drop(histogram!("muster_state_held_seconds", "by" => by));
    }
}

/// Counters with one label, and its values.
fn labelled_counters() -> [(&'static str, &'static str, Vec<&'static str>); 8] {
    let bounds = [QuotaBound::Jobs, QuotaBound::Bytes, QuotaBound::EnqueueRate];
    let actors = [
        "scheduler",
        "sessions",
        "session",
        "local_workers",
        "local_worker",
        "checkpointer",
    ];
    [
        (
            "muster_jobs_completed_total",
            "outcome",
            vec!["succeeded", "dead", "cancelled", "expired"],
        ),
        ("muster_connections_refused_total", "port", PORTS.to_vec()),
        ("muster_jobs_retried_total", "cause", vec!["failed", "lost"]),
        (
            "muster_quota_refused_total",
            "bound",
            bounds.map(QuotaBound::as_str).to_vec(),
        ),
        (
            "muster_overload_refused_total",
            "cause",
            vec!["share", "arriving", "memory", "late"],
        ),
        (
            "muster_api_errors_total",
            "reason",
            Reason::ALL.iter().map(|reason| reason.as_str()).collect(),
        ),
        (
            "muster_schedule_ticks_total",
            "outcome",
            vec!["fired", "missed", "overlapped", "replaced", "paused", "refused"],
        ),
        ("muster_actor_restarts_total", "actor", actors.to_vec()),
    ]
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};
    use std::path::Path;

    use metrics_exporter_prometheus::PrometheusBuilder;

    use super::*;

    /// Labels of a metric, with their values.
    type Labels = Vec<(&'static str, Vec<&'static str>)>;

    /// Name and type of each metric in the manual, with its labels.
    fn documented() -> BTreeMap<&'static str, (&'static str, Labels)> {
        let page = include_str!("../../../docs/reference/metrics.md");
        let mut metrics = BTreeMap::new();
        for row in page.lines().filter(|line| line.starts_with("| `muster_")) {
            let mut cells = row.split('|').skip(1).map(str::trim);
            let (names, kind) = (cells.next().unwrap_or_default(), cells.next().unwrap_or_default());
            let (kind, labels) = kind.split_once(", ").unwrap_or((kind, ""));
            let labels = labels.split("; ").filter(|label| !label.is_empty()).map(|label| {
                let (label, values) = label.split_once(" = ").unwrap_or((label, ""));
                let label = label.split('`').nth(1).unwrap_or_default();
                // What stands behind a value in parentheses explains it.
                let values = values.split(", ").filter(|value| !value.is_empty());
                (
                    label,
                    values
                        .map(|value| value.split(" (").next().unwrap_or_default())
                        .collect(),
                )
            });
            let labels: Vec<_> = labels.collect();
            for name in names.split('`').skip(1).step_by(2) {
                metrics.insert(name, (kind.trim_end_matches('s'), labels.clone()));
            }
        }
        metrics
    }

    #[test]
    fn a_fresh_node_shows_all_that_the_manual_names_at_0() {
        let recorder = PrometheusBuilder::new().build_recorder();
        ::metrics::with_local_recorder(&recorder, begin_at_zero);
        let text = recorder.handle().render();
        let types = text
            .lines()
            .filter_map(|line| line.strip_prefix("# TYPE ")?.split_once(' '));
        let shown: BTreeMap<&str, &str> = types.collect();
        let documented = documented();
        let named = documented.iter().map(|(name, (kind, _))| match *kind {
            "histogram" => (*name, "summary"),
            other => (*name, other),
        });
        assert_eq!(shown, named.collect::<BTreeMap<_, _>>());
        for (name, (_, labels)) in &documented {
            for (label, values) in labels {
                for value in values {
                    let pair = format!("{label}=\"{value}\"");
                    let mut series = text.lines().filter(|line| line.starts_with(name));
                    assert!(series.any(|line| line.contains(&pair)), "{name} lacks {pair}");
                }
            }
        }
        for series in text.lines().filter(|line| line.starts_with("muster_")) {
            let known = series.ends_with(" 0") || series == "muster_state_age_seconds -1";
            assert!(known, "{series}");
        }
    }

    /// Names of metrics in the source below a directory.
    fn counted(dir: &Path, names: &mut BTreeSet<String>) {
        for entry in std::fs::read_dir(dir).expect("a directory") {
            let path = entry.expect("an entry").path();
            if path.is_dir() {
                counted(&path, names);
            } else if path.extension().is_some_and(|extension| extension == "rs") {
                let text = std::fs::read_to_string(&path).expect("a text");
                let mut parts = text.split("\"muster_");
                let mut before = parts.next().unwrap_or_default();
                for part in parts {
                    let macros = ["counter!(", "gauge!(", "histogram!("];
                    if macros.iter().any(|name| before.trim_end().ends_with(name)) {
                        names.extend(part.split('"').next().map(|name| format!("muster_{name}")));
                    }
                    before = part;
                }
            }
        }
    }

    #[test]
    fn the_manual_names_all_that_is_counted() {
        let mut names = BTreeSet::new();
        let crates = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
        for entry in std::fs::read_dir(crates).expect("the crates") {
            counted(&entry.expect("an entry").path().join("src"), &mut names);
        }
        let documented: BTreeSet<String> = documented().keys().map(ToString::to_string).collect();
        assert_eq!(names, documented);
    }
}
