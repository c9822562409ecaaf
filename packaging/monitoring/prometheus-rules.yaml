# Prometheus alert rules for Muster. See docs/operations/monitoring.md.
#
# Scrape each cluster as one job, under any name. Rules on the leader's metrics aggregate over `instance`, so that a
# failover does not create a second alert.
groups:
  - name: muster-jobs
    rules:
      - alert: MusterJobsFailing
        expr: |
          sum by (job, tenant, queue, kind) (increase(muster_kind_attempts_failed_total[5m]))
            / (
              sum by (job, tenant, queue, kind) (increase(muster_kind_attempts_failed_total[5m]))
              + sum by (job, tenant, queue, kind) (increase(muster_kind_jobs_finished_total{outcome="succeeded"}[5m]))
            ) > 0.25
          and sum by (job, tenant, queue, kind) (increase(muster_kind_attempts_failed_total[5m])) >= 5
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the attempts of the kind {{ $labels.kind }} are failing (tenant {{ $labels.tenant }}, queue {{ $labels.queue }})"
          description: Run `muster stats --by kind` in that tenant to see since when, and the latest error.

      # Only the first scraper sees a new series at 0, and increase() ignores the value with which a series appears. The
      # second half of this rule and the next one finds that value. `muster_workers` shows that the leader was already
      # being scraped, which excludes old counts that appear because Prometheus has just started.
      - alert: MusterJobsDead
        expr: |
          sum by (job, tenant, queue, kind) (increase(muster_kind_jobs_finished_total{outcome="dead"}[15m])) > 0
          or sum by (job, tenant, queue, kind) (max_over_time((
            muster_kind_jobs_finished_total{outcome="dead"}
            unless muster_kind_jobs_finished_total{outcome="dead"} offset 15s
            and on (job) muster_workers offset 15s
          )[15m:15s])) > 0
        labels: {severity: warning}
        annotations:
          summary: Jobs of the kind {{ $labels.kind }} have failed permanently (tenant {{ $labels.tenant }}, queue {{ $labels.queue }})
          description: Run `muster dead groups` in that tenant. Fix the cause, then redrive the jobs.

      - alert: MusterJobsExpiring
        expr: |
          sum by (job, tenant, queue, kind) (increase(muster_kind_jobs_finished_total{outcome="expired"}[15m])) > 0
          or sum by (job, tenant, queue, kind) (max_over_time((
            muster_kind_jobs_finished_total{outcome="expired"}
            unless muster_kind_jobs_finished_total{outcome="expired"} offset 15s
            and on (job) muster_workers offset 15s
          )[15m:15s])) > 0
        labels: {severity: warning}
        annotations:
          summary: Jobs of the kind {{ $labels.kind }} have expired (tenant {{ $labels.tenant }}, queue {{ $labels.queue }})
          description: Check the queue for pauses, limits and missing workers.

      - alert: MusterQueueLatencyHigh
        expr: max by (job, tenant, queue) (muster_kind_oldest_wait_seconds) > 300
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The oldest job in the queue {{ $labels.queue }} has waited {{ $value | humanizeDuration }} (tenant {{ $labels.tenant }})
          description: Run `muster job explain` for a waiting job, and `muster scaling` for the number of workers that the queue needs.

      - alert: MusterNoWorkers
        expr: sum by (job, tenant, queue, kind) (muster_kind_unroutable_jobs) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: No connected worker accepts {{ $value }} jobs of the kind {{ $labels.kind }} (tenant {{ $labels.tenant }}, queue {{ $labels.queue }})
          description: Run `muster job unroutable` in that tenant to see what the jobs require.

      - alert: MusterScheduleMissed
        expr: sum by (job) (increase(muster_schedule_ticks_total{outcome=~"missed|refused"}[15m])) > 0
        labels: {severity: warning}
        annotations:
          summary: A schedule missed a tick, or its job was rejected
          description: Run `muster schedule list` and `muster schedule get` to see the recent ticks.

      - alert: MusterOrderingKeyBlocked
        expr: sum by (job) (increase(muster_order_held_total[15m])) > 0
        labels: {severity: warning}
        annotations:
          summary: A dead job has blocked an ordering key
          description: Later jobs with that key wait until you redrive the job or release the key. See docs/guides/ordered-jobs.md.

      - alert: MusterBuiltInAlertFiring
        expr: max by (job, tenant, rule) (muster_alerts_firing) > 0
        labels: {severity: warning}
        annotations:
          summary: The built-in alert rule {{ $labels.rule }} is firing (tenant {{ $labels.tenant }})
          description: See docs/operations/alerts.md.

  - name: muster-cluster
    rules:
      - alert: MusterMetricsAbsent
        expr: absent(muster_raft_term)
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: Prometheus cannot scrape any Muster node
          description: Either all nodes are down or the scrape configuration is wrong.

      - alert: MusterJobMetricsAbsent
        expr: muster_raft_is_leader == 1 unless on (job, instance) muster_workers
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: The leader {{ $labels.instance }} exports no job metrics
          description: Alerts about jobs cannot fire. The leader may be overloaded; check its log.

      - alert: MusterNodeDown
        expr: up == 0 and on (job) last_over_time(muster_raft_term[1d])
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: Prometheus cannot scrape the node {{ $labels.instance }}
          description: Run `muster cluster status`. A three-node cluster does not survive the loss of a second node.

      # A pod without an address is not a scrape target, so it has no `up` series for MusterNodeDown to match.
      - alert: MusterNodeMissing
        expr: max by (job) (muster_raft_voters + muster_raft_learners) - count by (job) (up) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: Prometheus has no scrape target for {{ $value }} of the cluster's nodes
          description: Run `muster cluster status`. Look for a pod that is pending or was deleted, or add the node to the scrape configuration.

      - alert: MusterNoLeader
        expr: sum by (job) (muster_raft_is_leader) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: The cluster has no leader, so it cannot accept or start jobs
          description: Run `muster cluster status`, and restore a quorum of nodes. See docs/operations/lost-majority.md.

      - alert: MusterLeaderUnstable
        expr: sum by (job) (increase(muster_raft_elections_won_total[15m])) > 4
        labels: {severity: warning}
        annotations:
          summary: The leader has changed more than four times in 15 minutes
          description: Check the nodes for restarts, slow disks, CPU starvation and packet loss.

      - alert: MusterNodeLagging
        expr: muster_state_age_seconds > 30 or muster_state_age_seconds < 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The node {{ $labels.instance }} is more than 30 seconds behind, or has no contact with the leader
          description: Run `muster cluster status`, and check the node's network and disk.

      - alert: MusterReplicasDiverged
        expr: muster_state_differs > 0
        labels: {severity: critical}
        annotations:
          summary: The state of the node {{ $labels.instance }} differs from that of another node
          description: See docs/operations/recovery.md.

      - alert: MusterMembershipChangeStuck
        expr: max by (job) (muster_raft_membership_joint) == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: A membership change has not finished after 10 minutes
          description: Run `muster cluster status` to see which node it is waiting for.

      - alert: MusterOverloaded
        expr: |
          sum by (job) (rate(muster_overload_refused_total[2m])) > 0
          or sum by (job) (rate(muster_proposals_overloaded_total[2m])) > 0
        for: 3m
        labels: {severity: critical}
        annotations:
          summary: The cluster is rejecting calls because it is overloaded
          description: See docs/operations/overload.md.

      - alert: MusterLogNearCapacity
        expr: |
          max by (job) (avg_over_time(muster_raft_thread_busy_ratio[10m]) and muster_raft_is_leader == 1) > 0.7
          or max by (job) (avg_over_time(muster_apply_busy_ratio[10m]) and muster_raft_is_leader == 1) > 0.7
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The leader spends {{ $value | humanizePercentage }} of its time replicating or applying log entries
          description: Check whether the leader lacks CPU time; more nodes would not help. See "When one cluster is not enough" in docs/operations/sizing.md.

      - alert: MusterJobMemoryHigh
        expr: max by (job) (muster_jobs_memory_bytes / (muster_jobs_memory_limit_bytes > 0)) > 0.7
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Live jobs use {{ $value | humanizePercentage }} of their memory limit
          description: The cluster rejects a single tenant's new jobs at 80%. See docs/operations/overload.md.

      - alert: MusterBacklogNearLimit
        expr: max by (job) (sum without (residency) (muster_backlog_bytes) / (muster_backlog_limit_bytes > 0)) > 0.7
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Live jobs use {{ $value | humanizePercentage }} of the backlog limit
          description: The cluster rejects a single tenant's new jobs at 80%. See docs/operations/backlogs.md.

      - alert: MusterJobsWaitingForCapacity
        # Pacing starts and stops as jobs finish, so a single sample of 0 must not reset the alert.
        expr: max by (job, tenant) (max_over_time(muster_tenant_paced_jobs[2m])) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Jobs of the tenant {{ $labels.tenant }} are waiting for memory or backlog capacity
          description: Run `muster tenant show {{ $labels.tenant }}` to see its usage. See docs/operations/overload.md.

      - alert: MusterTimersLagging
        expr: max by (job) (muster_timer_lag_seconds) > 30
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The earliest timer is {{ $value | humanizeDuration }} overdue
          description: Scheduled jobs, retries or expiries of at least one tenant are late. See docs/operations/overload.md.

      - alert: MusterDiskFull
        expr: max by (job) (muster_disk_refusing) > 0
        labels: {severity: critical}
        annotations:
          summary: The cluster is rejecting new jobs because disks are full
          description: See docs/operations/overload.md.

      - alert: MusterArchiveLagging
        expr: max by (job) (muster_backup_archive_lag_seconds) > 30
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The log archive is {{ $value | humanizeDuration }} behind
          description: Run `muster backup status`. A restore would lose the changes that are not archived yet.

      - alert: MusterBackupFailed
        expr: |
          sum by (job) (increase(muster_backup_failures_total[1h])) > 0
          or sum by (job) (increase(muster_backup_archive_gaps_total[1h])) > 0
        labels: {severity: warning}
        annotations:
          summary: A backup has failed, or the log archive has a gap
          description: Run `muster backup status` to see the reason.

  - name: muster-nodes
    rules:
      - alert: MusterNodeMemoryHigh
        expr: muster_resident_bytes > (muster_memory_limit_bytes > 0)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The node {{ $labels.instance }} exceeds its memory limit
          description: See docs/operations/resources.md.

      - alert: MusterDiskSpaceLow
        expr: muster_disk_free_bytes < 2 * muster_disk_reserve_bytes
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The node {{ $labels.instance }} has only {{ $value | humanize1024 }}B of free disk space
          description: Enlarge the disk or shorten the retention. See docs/operations/overload.md.

      - alert: MusterDiskSlow
        expr: histogram_quantile(0.99, sum by (job, instance, le) (rate(muster_raft_fsync_duration_seconds_bucket[5m]))) > 0.05
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The p99 latency of log syncs on the node {{ $labels.instance }} is {{ $value | humanizeDuration }}
          description: Every enqueue waits for a sync on a quorum of nodes. See docs/operations/sizing.md.

      - alert: MusterStorageErrors
        expr: muster_rocksdb_background_errors > 0
        labels: {severity: critical}
        annotations:
          summary: RocksDB reports errors in the {{ $labels.database }} database of the node {{ $labels.instance }}
          description: Check the node's log and disk. See docs/operations/recovery.md.

      - alert: MusterClockSkew
        expr: abs(muster_clock_ahead_seconds) > 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The clock of the node {{ $labels.instance }} is off by {{ $value | humanizeDuration }}
          description: Check the machine's time synchronisation.

      - alert: MusterConnectionsRejected
        expr: increase(muster_connections_refused_total[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: The node {{ $labels.instance }} has reached the connection limit of its {{ $labels.port }} port
          description: See docs/operations/resources.md.

      - alert: MusterCertificateExpiring
        expr: (muster_certificate_expires_seconds > 0) - time() < 14 * 86400
        labels: {severity: warning}
        annotations:
          summary: The {{ $labels.certificate }} certificate of {{ $labels.instance }} expires within 14 days
          description: See docs/security/tls.md.

      - alert: MusterCertificateReloadFailed
        expr: increase(muster_certificate_refused_total[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: The node {{ $labels.instance }} could not load a new certificate
          description: The node still uses its old certificate. Its log shows the reason.

      - alert: MusterComponentCrashed
        expr: increase(muster_actor_restarts_total[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: The component {{ $labels.actor }} of the node {{ $labels.instance }} crashed and was restarted
          description: This is a bug. Please report it with the node's log.
