//! The metric series that are registered at startup.

use ::metrics::{counter, describe_counter, describe_gauge, describe_histogram, gauge, histogram};
use muster_core::{LimitLevel, QuotaBound};
use muster_service::{CALLS, Reason};

/// The name and help text of each counter without labels.
const COUNTERS: &[(&str, &str)] = &[
    (
        "muster_backup_archive_bytes_total",
        "Size of the uploaded log segments.",
    ),
    (
        "muster_backup_archive_gaps_total",
        "Times that log entries were purged before they were archived.",
    ),
    ("muster_backup_archive_segments_total", "Uploaded log segments."),
    ("muster_backup_failures_total", "Failed backups."),
    (
        "muster_callers_slowed_total",
        "Addresses throttled after repeated authentication failures.",
    ),
    ("muster_certificate_refused_total", "Failed certificate reloads."),
    ("muster_cold_evictions_total", "Jobs evicted from memory to disk."),
    ("muster_cold_loads_total", "Cold jobs loaded into memory."),
    (
        "muster_flood_jobs_total",
        "Jobs that tenants sent in a flood while other tenants were active.",
    ),
    ("muster_jobs_enqueued_total", "Accepted jobs, excluding duplicates."),
    ("muster_lease_lost_total", "Revoked leases."),
    (
        "muster_older_payload_total",
        "Payloads that descendants of redrives supplied for a unique key.",
    ),
    (
        "muster_order_held_total",
        "Times that a dead job blocked an ordering key.",
    ),
    (
        "muster_proposals_overloaded_total",
        "Commands rejected because too many were waiting.",
    ),
    ("muster_raft_elections_won_total", "Elections that this node won."),
    ("muster_raft_term_changes_total", "Changes of the Raft term."),
    ("muster_raft_vote_requests_total", "Raft vote requests."),
    (
        "muster_stale_reports_total",
        "Reports rejected because the lease had ended.",
    ),
];
const GAUGES: &[(&str, &str)] = &[
    (
        "muster_apply_busy_ratio",
        "Share of the last second spent applying log entries.",
    ),
    (
        "muster_raft_thread_busy_ratio",
        "Share of the last second in which the Raft thread was working or waiting for a CPU.",
    ),
    (
        "muster_backlog_limit_bytes",
        "Limit on the size of all live jobs; 0 means unlimited.",
    ),
    (
        "muster_backup_archive_lag_entries",
        "Applied log entries that are not archived yet.",
    ),
    (
        "muster_backup_archive_lag_seconds",
        "Upper bound on the age of the oldest log entry that is not archived yet.",
    ),
    (
        "muster_backup_archived_index",
        "The last log entry known to be archived.",
    ),
    ("muster_backup_last_bytes", "Size of the last backup."),
    ("muster_backup_last_new_bytes", "Bytes uploaded for the last backup."),
    (
        "muster_backup_last_success_seconds",
        "Completion time of the latest backup as a Unix timestamp.",
    ),
    ("muster_backup_running", "1 while a backup is in progress."),
    (
        "muster_clock_ahead_seconds",
        "Offset of this node's clock from the majority of voters.",
    ),
    (
        "muster_cluster_time_ahead_seconds",
        "Offset of cluster time from the majority of voters.",
    ),
    (
        "muster_disk_free_bytes",
        "Free space on the data directory's file system.",
    ),
    (
        "muster_disk_refusing",
        "1 if full disks block new jobs, or 2 if they block all commands.",
    ),
    ("muster_disk_reserve_bytes", "Disk space that is kept free."),
    ("muster_history_bytes", "Approximate disk space used by finished jobs."),
    ("muster_jobs_memory_bytes", "Accounted memory of live jobs."),
    (
        "muster_jobs_memory_limit_bytes",
        "Limit on the memory of live jobs; 0 means unlimited.",
    ),
    ("muster_log_bytes", "Size of the Raft log."),
    (
        "muster_memory_limit_bytes",
        "Limit on resident memory; 0 means unlimited.",
    ),
    ("muster_node_drained", "1 while this node is drained."),
    ("muster_open_files", "Open files and connections."),
    ("muster_open_files_limit", "Limit on open files and connections."),
    ("muster_raft_applied_index", "Index of the last applied log entry."),
    ("muster_raft_commit_index", "Index of the last committed log entry."),
    ("muster_raft_is_leader", "1 if this node is the leader."),
    ("muster_raft_last_log_index", "Index of the last log entry."),
    ("muster_raft_learners", "Non-voting members."),
    (
        "muster_raft_membership_joint",
        "1 while a change of voters is in the joint consensus phase.",
    ),
    ("muster_raft_term", "The current Raft term."),
    ("muster_raft_voters", "Voting members."),
    (
        "muster_refilling",
        "1 while this node is restoring its data from other nodes.",
    ),
    ("muster_resident_bytes", "Resident memory of the process."),
    (
        "muster_state_age_seconds",
        "Maximum age of this node's state, or -1 if unknown.",
    ),
    (
        "muster_state_differs",
        "1 while this node's state differs from another node's.",
    ),
    ("muster_unroutable", "Available jobs that no connected worker accepts."),
    ("muster_worker_sessions", "Open worker sessions on this node."),
];
const SUMMARIES: &[(&str, &str)] = &[
    (
        "muster_apply_seconds",
        "Time to apply a log entry, including the wait for the state.",
    ),
    (
        "muster_apply_wait_seconds",
        "Time that a log entry waited for access to the state.",
    ),
    ("muster_backup_seconds", "Duration of backups."),
    ("muster_checkpoint_seconds", "Duration of checkpoints."),
    (
        "muster_proposal_seconds",
        "Time from proposing a log entry to applying it.",
    ),
    ("muster_raft_fsync_seconds", "Duration of log syncs."),
    ("muster_raft_proposal_batch_commands", "Commands per log entry."),
    ("muster_run_seconds", "Time from started to reported."),
    ("muster_wait_seconds", "Time from available to started."),
];

const PORTS: [&str; 4] = ["api", "sqs", "peer", "metrics"];

/// Registers all series that are known in advance, with a value of 0. Prometheus does not count the first sample of a
/// series as an increase, so an alert on the first failed backup or the first actor crash needs an earlier sample of 0.
pub(crate) fn register_at_zero() {
    describe_gauge!("muster_backlog_jobs", "Live jobs in memory and on disk.");
    describe_gauge!(
        "muster_backlog_bytes",
        "Accounted size of the live jobs in memory and on disk."
    );
    for residency in ["resident", "cold"] {
        gauge!("muster_backlog_jobs", "residency" => residency).increment(0.0);
        gauge!("muster_backlog_bytes", "residency" => residency).increment(0.0);
    }
    for &(name, help) in COUNTERS {
        describe_counter!(name, help);
        counter!(name).increment(0);
    }
    for &(name, help) in GAUGES {
        describe_gauge!(name, help);
        gauge!(name).set(0.0);
    }
    // The staleness of the node's state is not known yet.
    gauge!("muster_state_age_seconds").set(-1.0);
    for &(name, help) in SUMMARIES {
        describe_histogram!(name, help);
        drop(histogram!(name));
    }
    for (name, help, label, values) in labelled_counters() {
        describe_counter!(name, help);
        for value in values {
            counter!(name, label => value).increment(0);
        }
    }
    describe_counter!("muster_limit_closed_total", "Times that a limiter closed temporarily.");
    for level in LimitLevel::ALL {
        counter!("muster_limit_closed_total", "level" => level.as_str(), "cause" => "rate").increment(0);
    }
    counter!("muster_limit_closed_total", "level" => "key", "cause" => "throttled").increment(0);
    describe_gauge!("muster_queue_depth", "Live jobs.");
    for state in ["scheduled", "blocked", "available", "running", "retrying"] {
        gauge!("muster_queue_depth", "state" => state).set(0.0);
    }
    describe_gauge!("muster_connections", "Open incoming connections.");
    describe_gauge!("muster_connections_max", "Limit on incoming connections.");
    for port in PORTS {
        gauge!("muster_connections", "port" => port).set(0.0);
        gauge!("muster_connections_max", "port" => port).set(0.0);
    }
    describe_gauge!(
        "muster_certificate_expires_seconds",
        "Expiry time of the certificate as a Unix timestamp, or 0 if there is none."
    );
    for certificate in ["node", "authority", "api"] {
        gauge!("muster_certificate_expires_seconds", "certificate" => certificate).set(0.0);
    }
    describe_histogram!("muster_api_call_seconds", "Call latency.");
    for call in CALLS {
        drop(histogram!("muster_api_call_seconds", "call" => *call));
    }
    describe_histogram!(
        "muster_state_held_seconds",
        "Time for which an activity blocked log entries from being applied."
    );
    for by in ["checkpoint", "paging", "reader"] {
        drop(histogram!("muster_state_held_seconds", "by" => by));
    }
}

/// Returns the name, help text, label and label values of each counter with one label.
fn labelled_counters() -> [(&'static str, &'static str, &'static str, Vec<&'static str>); 9] {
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
            "Finished jobs.",
            "outcome",
            vec!["succeeded", "dead", "cancelled", "expired"],
        ),
        (
            "muster_connections_refused_total",
            "Connections rejected because of the connection limit.",
            "port",
            PORTS.to_vec(),
        ),
        (
            "muster_jobs_retried_total",
            "Attempts that were followed by a retry.",
            "cause",
            vec!["failed", "lost"],
        ),
        (
            "muster_quota_refused_total",
            "Jobs rejected by a tenant's quota.",
            "bound",
            bounds.map(QuotaBound::as_str).to_vec(),
        ),
        (
            "muster_overload_refused_total",
            "Rejections caused by overload.",
            "cause",
            vec!["share", "arriving", "memory", "backlog", "late"],
        ),
        (
            "muster_api_errors_total",
            "Failed calls.",
            "reason",
            Reason::ALL.iter().map(|reason| reason.as_str()).collect(),
        ),
        (
            "muster_schedule_ticks_total",
            "Schedule ticks.",
            "outcome",
            vec!["fired", "missed", "overlapped", "replaced", "paused", "refused"],
        ),
        (
            "muster_actor_restarts_total",
            "Internal components restarted after a crash.",
            "actor",
            actors.to_vec(),
        ),
        (
            "muster_traced_jobs_total",
            "Sampled or debug jobs, by the outcome of exporting their spans.",
            "outcome",
            vec!["exported", "failed", "dropped"],
        ),
    ]
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};
    use std::path::Path;

    use super::*;
    use crate::metrics::recorder::{HISTOGRAMS, NodeRecorder};

    /// Labels of a metric, with their values.
    type Labels = Vec<(&'static str, Vec<&'static str>)>;

    /// Returns the name, type and labels of each recorded metric in the manual. A process test checks the metrics that
    /// are computed at scrape time.
    fn documented() -> BTreeMap<&'static str, (&'static str, Labels)> {
        let page = include_str!("../../../../docs/reference/metrics.md");
        let (page, _) = page.split_once("## By tenant, queue and kind").unwrap();
        let mut metrics = BTreeMap::new();
        for row in page.lines().filter(|line| line.starts_with("| `muster_")) {
            let mut cells = row.split('|').skip(1).map(str::trim);
            let (names, kind) = (cells.next().unwrap_or_default(), cells.next().unwrap_or_default());
            let (kind, labels) = kind.split_once(", ").unwrap_or((kind, ""));
            let labels = labels.split("; ").filter(|label| !label.is_empty()).map(|label| {
                let (label, values) = label.split_once(" = ").unwrap_or((label, ""));
                let label = label.split('`').nth(1).unwrap_or_default();
                // Text in parentheses after a value is an explanation, not part of the value.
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
    fn fresh_node_exports_every_documented_metric_as_zero() {
        let recorder = NodeRecorder::new().unwrap();
        ::metrics::with_local_recorder(&recorder, register_at_zero);
        let text = recorder.handle().render();
        let types = text
            .lines()
            .filter_map(|line| line.strip_prefix("# TYPE ")?.split_once(' '));
        let shown: BTreeMap<&str, &str> = types.collect();
        let documented = documented();
        let named = documented.iter().map(|(name, (kind, _))| (*name, *kind));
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

    /// Collects the names of the metrics that are recorded in the source files under `dir`.
    fn collect_metric_names(dir: &Path, names: &mut BTreeSet<String>) {
        for entry in std::fs::read_dir(dir).expect("a directory") {
            let path = entry.expect("an entry").path();
            if path.is_dir() {
                collect_metric_names(&path, names);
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
    fn manual_lists_every_recorded_metric() {
        let mut names = BTreeSet::from(HISTOGRAMS.map(|(_, name)| name.to_owned()));
        let crates = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
        for entry in std::fs::read_dir(crates).expect("the crates") {
            collect_metric_names(&entry.expect("an entry").path().join("src"), &mut names);
        }
        let documented: BTreeSet<String> = documented().keys().map(ToString::to_string).collect();
        assert_eq!(names, documented);
    }
}
