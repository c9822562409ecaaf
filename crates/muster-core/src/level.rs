//! Feature levels. The log, not the binary's version, determines which behaviour is active.
//!
//! A binary supports all levels up to [`LEVEL_MAX`]. New behaviour checks `core.has(feature)`, and
//! [`crate::Command::SetLevel`] activates it at the same log index on all replicas. The caller must never apply an
//! entry of an unsupported level.

/// The level of a log that never set one.
pub const LEVEL_MIN: u32 = 1;
/// The highest level that this binary supports.
pub const LEVEL_MAX: u32 = FOURTH_RELEASE;

/// The level from which the state hash also covers replies, so that replicas that reply differently have different
/// hashes.
const ANSWERS_IN_HASH: u32 = 2;

/// The rules of release 0.2. A cluster created with release 0.1 gets this level once it runs the newer binary.
///
/// Earlier entries are still applied under the old rules. Leases are identified by their position in the log, so a
/// replay under different rules would match reports to the wrong attempts. State hashes are compared only from this
/// level on, because earlier binaries computed them differently.
pub const SECOND_RELEASE: u32 = 3;

/// The rules of release 0.3. Entries that were logged at a lower level replay under the rules of that level, and nothing that
/// release 0.2 cannot read is written before this level is active.
pub const THIRD_RELEASE: u32 = 4;

/// The rules of release 0.4.
const FOURTH_RELEASE: u32 = 5;

/// Declares [`Feature`] from a table that lists the features of each level.
macro_rules! features {
    ($($level:ident => { $($(#[$about:meta])* $feature:ident,)+ })+) => {
        /// A replicated behaviour that becomes active at a feature level.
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
        /// The audit log.
        AuditLog,
        /// Batches of jobs.
        Batches,
        /// Grace periods for cancelled jobs, and the cancellation of several jobs in one command.
        CancelGrace,
        /// A worker can report that it stopped a job because the job was cancelled.
        CancelledOutcome,
        /// The counters behind `GetStats`.
        Charts,
        /// All binaries compute the same state hash, so replicas can compare theirs.
        ComparableStateHash,
        /// The wait after a crash depends on the job's crashes instead of its failures.
        CrashBackoff,
        /// Dead jobs are grouped by error, and the cluster redrives jobs in bulk.
        DeadGroups,
        /// A lease can outlive its session.
        DetachedLeases,
        /// Events and event rules.
        Events,
        /// The cap on a tenant's tag leaves a margin for attempts that run longer than their estimate.
        GuaranteeMargin,
        /// A job that is repeatedly preempted, snoozed or throttled records this and backs off.
        HandBackBackoff,
        /// Retention rules, size limits and purges of the history.
        HistoryManagement,
        /// Jitter never takes a backoff beyond its maximum.
        JitterWithinCap,
        /// Default job options of queues and kinds.
        JobDefaults,
        /// Payloads in object storage.
        LargePayloads,
        /// Running waiting jobs now, and draining workers.
        ManualOperations,
        /// Cancelled and expired jobs can be redriven.
        RedriveOfCancelledJobs,
        /// A repeated report is accepted only if it has the same outcome.
        ReportDigests,
        /// Schedules and calendars.
        Schedules,
        /// Durable steps within a job.
        Steps,
        /// Suspending, resuming and purging tenants.
        TenantLifecycle,
        /// Workflows.
        Workflows,
    }
    THIRD_RELEASE => {
        /// Alert rules.
        Alerts,
        /// API keys with the `application` role.
        ApplicationRole,
        /// An attempt records the build of its worker.
        AttemptBuilds,
        /// An audit record names the account of the caller's token.
        AuditAccounts,
        /// A backfill pauses while its tenant is suspended, and continues when the tenant is resumed.
        BackfillSurvivesSuspension,
        /// A backoff that lists its delays.
        BackoffList,
        /// A running job that is being cancelled does not absorb duplicates.
        CancelledJobsYieldUniqueKey,
        /// Extended cron syntax, and a daylight-saving rule that depends on the times that a pattern matches.
        CronRuleByTimes,
        /// Debug mode for jobs and kinds.
        DebugMode,
        /// A job records the caller that enqueued it.
        EnqueuedBy,
        /// An error can carry a stack trace.
        ErrorDetails,
        /// An event that is published again with another key is a conflict.
        EventKeyInFingerprint,
        /// `{key}` in the job of an event rule.
        EventKeyInRules,
        /// Audit hashes can be verified from an export, and restores are recorded.
        ExportableAudit,
        /// A history filter can be limited to jobs that had finished by a log index.
        HistoryAsOf,
        /// Per-tenant limits on the size of the history.
        HistoryQuotas,
        /// Fetches in one log entry, and leases that survive outages and node failures.
        LeaseCommands,
        /// A pause records who started it and when.
        PauseOrigins,
        /// Prices for usage reports.
        Prices,
        /// A redriven job keeps its position in its ordering key, even if a successor holds its unique key.
        RedriveKeepsOrder,
        /// A bulk redrive records why it skipped jobs.
        RedriveSkipReasons,
        /// Replacing a waiting job's payload restarts its time limits.
        ReplaceRestartsTimeLimits,
        /// Replays of finished jobs.
        Replays,
        /// `apply` rejects commands that exceed the memory budget of their entry.
        ReplicatedMemoryBudget,
        /// Finished jobs are retained for as long as their workflow or batch can be retried.
        RetentionForRetries,
        /// The current wording of stored error messages.
        RewordedErrors,
        /// Rollouts.
        Rollouts,
        /// The catch-up and overlap policies apply whenever several ticks are due at once.
        ScheduleBacklog,
        /// Changing a schedule creates no ticks in the past.
        ScheduleChangesSkipPastTicks,
        /// A schedule records its most recently finished run.
        ScheduleLastRun,
        /// An overlap policy also counts redriven runs, and runs that started under `allow`.
        ScheduleTracksAllRuns,
        /// A job that absorbed a duplicate from outside its batch or schedule is not cancelled with them.
        SharedJobs,
        /// A workflow retry can span several log entries.
        StagedWorkflowRetries,
        /// Per-minute statistics.
        Statistics,
        /// Stopping a backfill.
        StopBackfill,
        /// An upper limit on how long a unique job is postponed.
        UniqueMaxWait,
        /// Tokens for watching a job from a browser.
        WatchTokens,
        /// Conditions on workflow steps.
        WorkflowConditions,
        /// A workflow retry counts the reruns of each step, and also applies to a stalled workflow.
        WorkflowReruns,
        /// A workflow step can run although one of its dependencies died and blocks its ordering key.
        WorkflowStepsBypassHeldOrder,
    }
    FOURTH_RELEASE => {
        /// A job that was lost with its worker becomes a suspect, and is charged for later losses only if it had started.
        Suspects,
        /// Rollouts ignore draining workers, retry failed canary jobs on the stable build, and can let stable jobs fall back.
        SafeRollouts,
        /// A replay yields its unique key, is compensated only if it started, marks its descendants and repeats an unmet event wait.
        ReplayIsolation,
        /// The redrive of a dead job that blocks other jobs of its ordering key is exempt from the quota.
        UnblockingRedrives,
        /// A purge also removes the state of the tenant's limiters, which otherwise remains until it expires.
        PurgeResetsLimiters,
    }
}

impl Feature {
    /// Whether the feature is active at `level`.
    pub const fn is_active_at(self, level: u32) -> bool {
        level >= self.level()
    }
}

/// Describes what a level introduced.
pub fn level_means(level: u32) -> &'static str {
    match level {
        0 | LEVEL_MIN => "the behaviour of release 0.1",
        ANSWERS_IN_HASH => "the state hash includes responses to clients",
        SECOND_RELEASE => "the behaviour of release 0.2",
        THIRD_RELEASE => "the behaviour of release 0.3",
        FOURTH_RELEASE => "the behaviour of release 0.4",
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
