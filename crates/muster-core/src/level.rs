//! Feature levels. The log, not the binary's version, determines which behaviour is active.
//!
//! A binary supports all levels up to [`LEVEL_MAX`]. New behaviour checks `core.has(feature)`, and
//! [`crate::Command::SetLevel`] activates it at the same log index on all replicas. The caller must never apply an
//! entry of an unsupported level.

/// The lowest feature level, which applies to a cluster whose log has never set a level.
pub const LEVEL_MIN: u32 = 1;
/// The highest feature level (version of the replicated behaviour) that this binary supports.
pub const LEVEL_MAX: u32 = FIFTH_RELEASE;

/// The feature level from which the state hash also covers the replies to commands, so that replicas that reply
/// differently have different hashes.
const ANSWERS_IN_HASH: u32 = 2;

/// The feature level that activates the behaviour of release 0.2. A cluster created with release 0.1 gets this level
/// once it runs the newer binary.
///
/// Earlier entries are still applied under the old rules. Leases are identified by their position in the log, so a
/// replay under different rules would match reports to the wrong attempts. State hashes are compared only from this
/// level on, because earlier binaries computed them differently.
pub const SECOND_RELEASE: u32 = 3;

/// The feature level that activates the behaviour of release 0.3. Entries that were logged at a lower level replay
/// under the rules of that level, and nothing that release 0.2 cannot read is written before this level is active.
pub const THIRD_RELEASE: u32 = 4;

/// The feature level that activates the behaviour of release 0.4.
pub const FOURTH_RELEASE: u32 = 5;

/// The feature level that activates the behaviour of release 0.5.
const FIFTH_RELEASE: u32 = 6;

/// Declares [`Feature`] from a table that lists the features of each level.
macro_rules! features {
    ($($level:ident => { $($(#[$about:meta])* $feature:ident,)+ })+) => {
        /// A behaviour of the state machine that becomes active on all replicas together, when the cluster is upgraded
        /// to the corresponding feature level.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Feature {
            $($($(#[$about])* $feature,)+)+
        }

        impl Feature {
            /// Returns the lowest level at which the feature is active.
            pub const fn level(self) -> u32 {
                match self {
                    $($(Self::$feature)|+ => $level,)+
                }
            }
        }
    };
}

features! {
    ANSWERS_IN_HASH => {
        /// The state hash covers the replies to commands, so replicas that reply differently have different hashes.
        RepliesInStateHash,
    }
    SECOND_RELEASE => {
        /// A job records its earlier attempts.
        AttemptHistory,
        /// The cluster records administrative calls in an audit log.
        AuditLog,
        /// Jobs can be grouped into batches, which are tracked as a whole and enqueue callbacks when they finish.
        Batches,
        /// Grace periods for cancelled jobs, and the cancellation of several jobs in one command.
        CancelGrace,
        /// A worker can report that it stopped a job because the job was cancelled.
        CancelledOutcome,
        /// The state machine counts job activity over time, for the charts that `GetStats` returns.
        Charts,
        /// All binaries compute the same state hash, so replicas can compare theirs.
        ComparableStateHash,
        /// The retry delay after a worker crash depends on the job's number of crashes instead of its number of
        /// failures.
        CrashBackoff,
        /// Dead jobs are grouped by error, and the cluster redrives jobs in bulk.
        DeadGroups,
        /// A job's lease can outlive the worker's connection, as it must for workers that poll for jobs.
        DetachedLeases,
        /// Clients can publish events, which create jobs through event rules and unblock waiting jobs.
        Events,
        /// The cap on the fair-share usage that is charged to a tenant with guaranteed slots leaves a margin for
        /// attempts that run longer than their estimate.
        GuaranteeMargin,
        /// A job that is repeatedly handed back by its worker, snoozed or throttled records the reason and is delayed
        /// before it restarts.
        HandBackBackoff,
        /// The history of finished jobs supports retention rules, size limits and purges.
        HistoryManagement,
        /// Jitter never takes a backoff beyond its maximum.
        JitterWithinCap,
        /// Default job options of queues and kinds.
        JobDefaults,
        /// Large payloads can be stored in object storage instead of in the log.
        LargePayloads,
        /// An operator can make waiting jobs due immediately, and drain workers.
        ManualOperations,
        /// Cancelled and expired jobs can be redriven.
        RedriveOfCancelledJobs,
        /// A worker's repeated report of an attempt is accepted as a duplicate only if it has the same outcome.
        ReportDigests,
        /// Cron and interval schedules, and the calendars of days that they skip.
        Schedules,
        /// A handler can store the results of named steps, which later attempts of the job skip.
        Steps,
        /// Suspending, resuming and purging tenants.
        TenantLifecycle,
        /// Jobs can be submitted as a workflow, with dependencies between them.
        Workflows,
    }
    THIRD_RELEASE => {
        /// Tenants can define alert rules, which send notifications about failures, backlogs and similar problems.
        Alerts,
        /// API keys with the `application` role.
        ApplicationRole,
        /// An attempt records the build (application version) of its worker.
        AttemptBuilds,
        /// An audit record names the account of the caller's token.
        AuditAccounts,
        /// A schedule's backfill of past runs pauses while its tenant is suspended, and continues when the tenant is
        /// resumed.
        BackfillSurvivesSuspension,
        /// A job's retry backoff can be an explicit list of delays.
        BackoffList,
        /// A new job is not merged into a running job with the same unique key if that job is being cancelled.
        CancelledJobsYieldUniqueKey,
        /// Extended cron syntax, and a daylight-saving rule that depends on the times that a pattern matches.
        CronRuleByTimes,
        /// Jobs and kinds can be put into debug mode, in which workers also capture debug-level log lines.
        DebugMode,
        /// A job records the caller that enqueued it.
        EnqueuedBy,
        /// An error can carry a stack trace.
        ErrorDetails,
        /// Publishing an event again with the same id but another key is rejected as a conflict.
        EventKeyInFingerprint,
        /// The job template of an event rule can contain `{key}`, which is replaced by the event's key.
        EventKeyInRules,
        /// The audit log's hashes can be verified from an export, and restores are recorded in the audit log.
        ExportableAudit,
        /// A filter on finished jobs can be limited to the jobs that had finished by a given log index.
        HistoryAsOf,
        /// Per-tenant limits on the disk space of finished jobs.
        HistoryQuotas,
        /// A polling worker's fetch takes only one log entry, and its leases survive outages and node failures.
        LeaseCommands,
        /// A pause records who started it and when.
        PauseOrigins,
        /// An operator can set prices, from which usage reports compute costs.
        Prices,
        /// A redriven job keeps its original position among the jobs with its ordering key, even if a later job holds
        /// its unique key.
        RedriveKeepsOrder,
        /// A bulk redrive records why it skipped jobs.
        RedriveSkipReasons,
        /// Replacing a waiting job's payload restarts its time limits.
        ReplaceRestartsTimeLimits,
        /// A finished job can be replayed as a new, independent job.
        Replays,
        /// `apply` rejects commands that exceed the memory budget of their entry.
        ReplicatedMemoryBudget,
        /// Finished jobs are retained for as long as their workflow or batch can be retried.
        RetentionForRetries,
        /// The error messages that the state machine stores use their current wording instead of that of earlier
        /// releases.
        RewordedErrors,
        /// Rollouts, which route a share of the jobs to workers that run a new build of the application.
        Rollouts,
        /// A schedule's catch-up and overlap policies apply whenever several of its runs are due at once.
        ScheduleBacklog,
        /// Changing a schedule does not make it due for times in the past.
        ScheduleChangesSkipPastTicks,
        /// A schedule records its most recently finished run.
        ScheduleLastRun,
        /// A schedule's overlap policy also counts redriven runs, and runs that started while the policy was `allow`.
        ScheduleTracksAllRuns,
        /// A job is not cancelled with its batch or schedule if an enqueue from elsewhere was merged into it through
        /// its unique key.
        SharedJobs,
        /// A workflow retry can span several log entries.
        StagedWorkflowRetries,
        /// The state machine collects job statistics for each minute.
        Statistics,
        /// A schedule's backfill of past runs can be stopped.
        StopBackfill,
        /// A job with a unique key can limit how long debouncing postpones it.
        UniqueMaxWait,
        /// Tokens for watching a job from a browser.
        WatchTokens,
        /// A job in a workflow can have a `when` condition, so that it runs only after a failure in the workflow, or
        /// regardless of the outcome.
        WorkflowConditions,
        /// A workflow retry counts the reruns of each step, and also applies to a stalled workflow.
        WorkflowReruns,
        /// A workflow step can run although one of its dependencies died and blocks its ordering key.
        WorkflowStepsBypassHeldOrder,
    }
    FOURTH_RELEASE => {
        /// The loss of a worker's stream does not end a session that has already been detached.
        DetachedLeasesSurviveWorkerLoss,
        /// A job that was lost with its worker is suspected of causing the crash, and later losses count as its crashes
        /// only if it had confirmed its start.
        Suspects,
        /// Rollouts ignore draining workers, retry jobs that failed on the new build on the stable build, and can let
        /// jobs for the stable build fall back to the new one. They do not blame a build for a node failure, and
        /// they check the failure threshold when their settings change.
        SafeRollouts,
        /// A replayed job does not interfere with real work: it yields its unique key, enqueues its cleanup job only if
        /// it had started, marks its descendants as replays, and waits again for an event that the original never
        /// received.
        ReplayIsolation,
        /// The redrive of a dead job that blocks other jobs of its ordering key is exempt from the quota, and so is a
        /// retry of its workflow.
        UnblockingRedrives,
        /// A job stays in debug mode when an enqueue with the same unique key replaces its payload and metadata.
        MergeKeepsDebugMode,
        /// Statistics reserve capacity for the queues and kinds that alert rules need, so that their jobs are not counted
        /// in a tenant's unnamed overflow series.
        ReservedStatisticsSeries,
        /// When a rule changes, its firing alerts record the previous rule, so that each resolution has the same subject
        /// and destinations as its firing.
        AlertsRememberRule,
        /// The system tenant's jobs, which deliver alert webhooks, are subject only to limit rules that name that tenant.
        SystemTenantExemptFromLimits,
        /// The node that delivers an alert notification formats it and checks that its tenant may use the webhook, so the
        /// leader enqueues notifications even for webhooks that it does not define.
        WebhooksCheckedOnDelivery,
        /// Alert rules for expired jobs and blocked ordering keys, and a minimum duration for any rule.
        ExtendedAlertRules,
        /// Statistics also count the outcomes of alert notifications separately, so that alert rules can monitor the
        /// application's jobs of the same queue and kind.
        NotificationStatistics,
        /// A dead workflow step whose ordering key is released is still retained while its workflow is running or can be
        /// retried.
        ReleasedStepsRetained,
        /// An `any-failed` workflow step runs only if one of its dependencies failed, not if another step with a
        /// condition expired.
        AnyFailedCountsOnlyDependencies,
        /// An `any-failed` step that expires or is cancelled while it waits for its dependencies does not make its
        /// workflow retryable.
        BlockedHandlersNeedNoRetry,
        /// Purging a tenant also removes the state of its rate limiters, which otherwise remains until it expires.
        PurgeResetsLimiters,
        /// The extended retention of a job in debug mode is not metered as storage.
        UnmeteredDebugRetention,
        /// The error for a job's first lost worker uses the singular "1 attempt".
        SingularCrashMessage,
        /// The error for a missed heartbeat timeout names the heartbeat instead of a lost worker.
        HeartbeatErrors,
        /// A workflow retry is deduplicated by its request id, which is recorded only if the retry is accepted.
        WorkflowRetryRequests,
        /// A handler can wait for timers, events, child jobs and signals while its job is suspended. Each step is stored
        /// in a row of its own, with higher limits.
        DurableFunctions,
        /// Nodes evict waiting jobs to disk. A tenant's share of the memory counts only the jobs that cannot be evicted,
        /// and the backlog has a limit of its own.
        ColdJobs,
        /// The queues and messages of the SQS-compatible API.
        SqsQueues,
        /// The holder of a lease can set the time at which the lease ends.
        SetLeaseEnd,
    }
    FIFTH_RELEASE => {
        /// A limiter books a start for a job that its tenant's later jobs keep overtaking, or for a polling worker.
        Bookings,
        /// Dead children whose failures were passed to their parents form groups of their own.
        ChildGroups,
        /// A job can become dead when an attempt times out, instead of being retried.
        FailOnTimeout,
        /// A job can have an `on_failure` job.
        FailureHooks,
        /// Tenants take turns at firing their timers.
        FairTimers,
        /// Nodes also evict the first jobs of lanes, ordering keys that dead jobs hold, and the completed steps of pinned
        /// jobs.
        FullEviction,
        /// A round of assignment includes only the classes of workers that have an unblocked job when it starts.
        ExactRounds,
        /// Workers number the notes of an attempt, so that a resent or delayed note does not count as a new one.
        NumberedNotes,
        /// A finished job retains its unread signals or passes them on, and a job can continue with a new payload.
        Mailboxes,
        /// A limit on memory, the backlog or a quota rejects new work, and only delays accepted work.
        Pacing,
        /// An API key can be limited to creating tenants from a template.
        Provisioning,
        /// A suspension can be provisional, workers learn the complete order of a job's steps, a redrive preserves that
        /// order, and a resumed job keeps its progress.
        Rechecks,
        /// Callers can broadcast messages and store data as records in the history.
        Records,
        /// A child that a redriven parent starts again inherits the steps of the earlier child. A cancelled job starts a
        /// child again even if the child was cancelled first.
        RedriveKeepsChildSteps,
        /// A redrive or replay records the age of its payload, and remembers a unique key that it runs without. The
        /// descendants of a redrive record their distance from it.
        RedriveKeepsUniqueKey,
        /// A bulk redrive records warnings about the state that it could not restore.
        RedriveWarnings,
        /// A restore ends the visibility timeout of each received SQS message, so that the receive counts.
        RestoreCountsReceives,
        /// A bulk replay can include the older jobs of each unique key.
        ReplayOlderJobs,
        /// A job that a newer job with its unique key has cancelled records that as its error.
        SupersededErrors,
        /// A worker that reconnects can move its leases to its new session.
        ResumableSessions,
        /// A queue or kind can retain the results of the steps of its succeeded jobs.
        RetainedSteps,
        /// The classes of workers take turns at a saturated limit of a tenant or the cluster.
        RotatingClasses,
        /// A limit rule can span tenants.
        SharedLimits,
        /// A job that has stored steps keeps its side of an active rollout.
        StepsKeepRolloutSide,
        /// Pauses, defaults, bulk redrives and alert rules can apply to all tenants that match a pattern.
        TenantPatterns,
    }
}

impl Feature {
    /// Whether the feature is active at `level`.
    pub const fn is_active_at(self, level: u32) -> bool {
        level >= self.level()
    }
}

/// Returns a short description of the behaviour that a feature level introduced.
pub fn level_means(level: u32) -> &'static str {
    match level {
        0 | LEVEL_MIN => "the behaviour of release 0.1",
        ANSWERS_IN_HASH => "the state hash includes responses to clients",
        SECOND_RELEASE => "the behaviour of release 0.2",
        THIRD_RELEASE => "the behaviour of release 0.3",
        FOURTH_RELEASE => "the behaviour of release 0.4",
        FIFTH_RELEASE => "the behaviour of release 0.5",
        _ => "not supported by this version",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_supported_level_has_description() {
        let unknown = level_means(LEVEL_MAX + 1);
        assert_eq!(unknown, "not supported by this version");
        assert!((LEVEL_MIN..=LEVEL_MAX).all(|level| level_means(level) != unknown));
    }
}
