"""Synthetic series for `promtool test rules`: a healthy cluster, and the changes that must fire each alert.

Values use promtool's notation with one sample per minute: `5x30` is constant, and `0+2x30` grows by 2 per minute.
"""

KIND = 'tenant="shop",queue="mail",kind="send"'
FAILED = f"muster_kind_attempts_failed_total{{{KIND}}}"
SUCCEEDED = f'muster_kind_jobs_finished_total{{{KIND},outcome="succeeded"}}'
DEAD = f'muster_kind_jobs_finished_total{{{KIND},outcome="dead"}}'
EXPIRED = f'muster_kind_jobs_finished_total{{{KIND},outcome="expired"}}'
OLDEST_WAIT = f"muster_kind_oldest_wait_seconds{{{KIND}}}"
UNROUTABLE = f"muster_kind_unroutable_jobs{{{KIND}}}"
PACED = 'muster_tenant_paced_jobs{tenant="shop"}'
FAST_SYNCS = 'muster_raft_fsync_duration_seconds_bucket{le="0.01"}'
CERTIFICATE = 'muster_certificate_expires_seconds{certificate="node"}'

#: Counters of problems are constant but not 0, because a problem in the past must not fire an alert.
HEALTHY = {
    "up{}": "1x30",
    FAILED: "0+10x30",
    SUCCEEDED: "0+100x30",
    DEAD: "3x30",
    EXPIRED: "3x30",
    OLDEST_WAIT: "200x30",
    UNROUTABLE: "0x30",
    'muster_schedule_ticks_total{outcome="fired"}': "0+1x30",
    'muster_schedule_ticks_total{outcome="missed"}': "3x30",
    'muster_schedule_ticks_total{outcome="refused"}': "3x30",
    "muster_order_held_total{}": "3x30",
    'muster_alerts_firing{tenant="other",rule="other"}': "0x30",
    "muster_raft_term{}": "3x30",
    'muster_workers{state="connected"}': "3x30",
    "muster_raft_is_leader{}": "1x30",
    "muster_raft_elections_won_total{}": "3x30",
    "muster_state_age_seconds{}": "0.5x30",
    "muster_state_differs{}": "0x30",
    "muster_raft_voters{}": "1x30",
    "muster_raft_learners{}": "0x30",
    "muster_raft_membership_joint{}": "0x30",
    'muster_overload_refused_total{cause="memory"}': "3x30",
    "muster_proposals_overloaded_total{}": "3x30",
    "muster_apply_busy_ratio{}": "0.69x30",
    "muster_raft_thread_busy_ratio{}": "0.69x30",
    "muster_jobs_memory_bytes{}": "690x30",
    "muster_jobs_memory_limit_bytes{}": "1000x30",
    'muster_backlog_bytes{residency="resident"}': "100x30",
    'muster_backlog_bytes{residency="cold"}': "590x30",
    "muster_backlog_limit_bytes{}": "1000x30",
    PACED: "0x30",
    "muster_timer_lag_seconds{}": "1x30",
    "muster_disk_refusing{}": "0x30",
    "muster_backup_archive_lag_seconds{}": "5x30",
    "muster_backup_failures_total{}": "3x30",
    "muster_backup_archive_gaps_total{}": "3x30",
    "muster_resident_bytes{}": "1900x30",
    "muster_memory_limit_bytes{}": "2000x30",
    "muster_disk_free_bytes{}": "3000x30",
    "muster_disk_reserve_bytes{}": "1000x30",
    FAST_SYNCS: "0+1000x30",
    'muster_raft_fsync_duration_seconds_bucket{le="0.25"}': "0+1000x30",
    'muster_raft_fsync_duration_seconds_bucket{le="+Inf"}': "0+1000x30",
    'muster_rocksdb_background_errors{database="state"}': "0x30",
    "muster_clock_ahead_seconds{}": "0.2x30",
    'muster_connections_refused_total{port="api"}': "3x30",
    CERTIFICATE: f"{15 * 86400}x30",
    "muster_certificate_refused_total{}": "3x30",
    'muster_actor_restarts_total{actor="scheduler"}': "3x30",
}

#: Changes to `HEALTHY` that must not fire any alert.
HARMLESS = {
    "healthy": {},
    "a brief burst of work": {PACED: "0x10 500x4 0x14", "muster_timer_lag_seconds{}": "0x10 60x2 0x16"},
    "idle": {FAILED: "0x30", SUCCEEDED: "0x30"},
    "one failed attempt in an idle kind": {FAILED: "0x25 1x4", SUCCEEDED: "0x30"},
    "no limits and no TLS": {
        "muster_jobs_memory_limit_bytes{}": "0x30",
        "muster_backlog_limit_bytes{}": "0x30",
        "muster_memory_limit_bytes{}": "0x30",
        CERTIFICATE: "0x30",
    },
    "brief restart": {"up{}": "1x19 0 1x9", DEAD: "3x19 stale 0x9", "muster_raft_is_leader{}": "1x19 stale 0 1x8"},
    "a new kind without dead or expired jobs": {DEAD: "_x25 0x4", EXPIRED: "_x25 0x4"},
    "the first scrape finds old counts": {
        DEAD: "_x20 3x9",
        EXPIRED: "_x20 3x9",
        'muster_workers{state="connected"}': "_x20 3x9",
        "muster_raft_is_leader{}": "_x20 1x9",
    },
    "workers start from zero": {UNROUTABLE: "0x19 40 40 0x8"},
}

ONCE = "3x25 4x4"
#: A new series whose initial 0 was returned to another Prometheus server.
APPEARS_AT_ONE = "_x25 1x4"

#: Each entry is an alert, and changes to `HEALTHY` that must fire that alert and no other.
PROBLEMS = [
    ("MusterJobsFailing", {FAILED: "0+50x30"}),
    ("MusterJobsFailing", {SUCCEEDED: "0x30"}),
    ("MusterJobsDead", {DEAD: ONCE}),
    ("MusterJobsDead", {DEAD: APPEARS_AT_ONE}),
    ("MusterJobsExpiring", {EXPIRED: ONCE}),
    ("MusterJobsExpiring", {EXPIRED: APPEARS_AT_ONE}),
    ("MusterQueueLatencyHigh", {OLDEST_WAIT: "0+60x30"}),
    ("MusterNoWorkers", {UNROUTABLE: "7x30"}),
    ("MusterScheduleMissed", {'muster_schedule_ticks_total{outcome="missed"}': ONCE}),
    ("MusterScheduleMissed", {'muster_schedule_ticks_total{outcome="refused"}': ONCE}),
    ("MusterOrderingKeyBlocked", {"muster_order_held_total{}": ONCE}),
    ("MusterBuiltInAlertFiring", {'muster_alerts_firing{tenant="shop",rule="backlog"}': "_x25 1x5"}),
    ("MusterMetricsAbsent", {"muster_raft_term{}": "3x20 stale"}),
    ("MusterJobMetricsAbsent", {'muster_workers{state="connected"}': "3x20 stale"}),
    ("MusterNodeDown", {"up{}": "1x20 0x9"}),
    ("MusterNodeMissing", {"muster_raft_voters{}": "2x30"}),
    ("MusterNodeMissing", {"muster_raft_learners{}": "1x30"}),
    ("MusterNoLeader", {"muster_raft_is_leader{}": "1x27 0x2"}),
    ("MusterLeaderUnstable", {"muster_raft_elections_won_total{}": "0+1x30"}),
    ("MusterNodeLagging", {"muster_state_age_seconds{}": "0+60x30"}),
    ("MusterNodeLagging", {"muster_state_age_seconds{}": "-1x30"}),
    ("MusterReplicasDiverged", {"muster_state_differs{}": "0x29 1"}),
    ("MusterMembershipChangeStuck", {"muster_raft_membership_joint{}": "1x30"}),
    ("MusterOverloaded", {'muster_overload_refused_total{cause="memory"}': "0+5x30"}),
    ("MusterOverloaded", {"muster_proposals_overloaded_total{}": "0+5x30"}),
    ("MusterLogNearCapacity", {"muster_apply_busy_ratio{}": "0.71x30"}),
    ("MusterLogNearCapacity", {"muster_raft_thread_busy_ratio{}": "0.71x30"}),
    ("MusterJobMemoryHigh", {"muster_jobs_memory_bytes{}": "790x30"}),
    ("MusterBacklogNearLimit", {'muster_backlog_bytes{residency="cold"}': "610x30"}),
    ("MusterJobsWaitingForCapacity", {PACED: "0x15 500x6 0 500x6"}),
    ("MusterTimersLagging", {"muster_timer_lag_seconds{}": "0+5x30"}),
    ("MusterDiskFull", {"muster_disk_refusing{}": "0x29 1"}),
    ("MusterArchiveLagging", {"muster_backup_archive_lag_seconds{}": "0+60x30"}),
    ("MusterBackupFailed", {"muster_backup_failures_total{}": ONCE}),
    ("MusterBackupFailed", {"muster_backup_archive_gaps_total{}": ONCE}),
    ("MusterNodeMemoryHigh", {"muster_resident_bytes{}": "2100x30"}),
    ("MusterDiskSpaceLow", {"muster_disk_free_bytes{}": "1900x30"}),
    ("MusterDiskSlow", {FAST_SYNCS: "0+900x30"}),
    ("MusterStorageErrors", {'muster_rocksdb_background_errors{database="state"}': "0x29 1"}),
    ("MusterClockSkew", {"muster_clock_ahead_seconds{}": "-2x30"}),
    ("MusterConnectionsRejected", {'muster_connections_refused_total{port="api"}': ONCE}),
    ("MusterCertificateExpiring", {CERTIFICATE: f"{13 * 86400}x30"}),
    ("MusterCertificateReloadFailed", {"muster_certificate_refused_total{}": ONCE}),
    ("MusterComponentCrashed", {'muster_actor_restarts_total{actor="scheduler"}': ONCE}),
]
