//! The valid ranges of settings, each declared once.
//!
//! The API checks them before it proposes a command, and [`Core::apply`](crate::Core::apply) checks them again.

use std::fmt::Display;
use std::ops::RangeInclusive;

use crate::defaults::JobDefaults;
use crate::history::{Keep, SetHistory};
use crate::jobs::job::{Backoff, JobExtras, JobOptions, Start};
use crate::protocol::command::{AGING_STRICT, TenantSettings};
use crate::protocol::ids::Millis;
use crate::protocol::reply::Refusal;
use crate::schedule::{CatchUp, ScheduleSpec, Timing};
use crate::tenants::limit::{LIMIT_KEYS_MAX, LimitLevel, LimitRule, RateLimit};
use crate::unique::{Unique, Until};

/// The maximum duration for most settings: 31 days.
pub const SPAN_MAX: Millis = 31 * 24 * 3_600_000;
/// The valid range of the fair-share weight of a tenant or of a weighted queue.
pub const WEIGHT: RangeInclusive<u32> = 1..=10_000;
/// The valid range of a tenant's maximum payload size, in bytes.
pub const PAYLOAD_BYTES: RangeInclusive<u32> = 1..=8 << 20;
/// The valid range of the number of worker slots that a tenant is guaranteed.
pub const GUARANTEED_SLOTS: RangeInclusive<u32> = 0..=1_000_000;
/// The valid range of a rate limit's count per period and of its burst size, in tokens.
pub const RATE_COUNT: RangeInclusive<u32> = 1..=1_000_000_000;
/// The valid range of a rate limit's period.
pub const RATE_PERIOD: RangeInclusive<Millis> = 1..=SPAN_MAX;
/// The valid range of a concurrency limit. The maximum exceeds the number of slots in any cluster.
pub const CONCURRENCY: RangeInclusive<u32> = 1..=1_000_000;
/// The valid range of a job's `max_attempts`.
pub const ATTEMPTS: RangeInclusive<u32> = 1..=1_000;
/// The valid range of a job's `max_crashes`, the number of attempts that may lose their worker.
pub const CRASHES: RangeInclusive<u32> = 1..=100;
/// The percentage by which jitter can change the delay between attempts.
pub const JITTER_PERCENT: RangeInclusive<u8> = 0..=100;
/// The valid number of delays in a backoff policy that lists each retry delay.
pub const BACKOFF_DELAYS: RangeInclusive<usize> = 1..=100;
/// The duration for which a job holds its unique key, if it holds the key for a fixed time.
pub const UNIQUE_FOR: RangeInclusive<Millis> = 1..=SPAN_MAX;
/// The length of a unique key in bytes.
pub const UNIQUE_KEY_BYTES: RangeInclusive<usize> = 1..=256;
/// The valid range of the number of worker slots that one attempt of a job occupies.
pub const SLOTS: RangeInclusive<u32> = 1..=256;
/// The valid range of the number of rate limit tokens that starting a job consumes.
pub const COST: RangeInclusive<u32> = 1..=1_000_000;
/// A finite retention period for finished jobs: up to 3,650 days.
pub const RETENTION: RangeInclusive<Millis> = 1..=3_650 * 24 * 3_600_000;
/// The maximum number of retention rules of a tenant or of the cluster.
pub const RETENTION_RULES_MAX: usize = 64;
/// The maximum number of jobs in one cancel command.
pub const CANCELS_MAX: usize = 1_000;
/// The grace period of a running job after cancellation is requested.
pub const CANCEL_GRACE: RangeInclusive<Millis> = 0..=SPAN_MAX;
/// The time after which a lease expires without a heartbeat: 1 second to 31 days.
pub const LEASE_FOR: RangeInclusive<Millis> = 1_000..=SPAN_MAX;
/// The maximum number of SQS queues per tenant.
pub const SQS_QUEUES_MAX: usize = 10_000;
/// The maximum number of tags of an SQS queue.
pub const SQS_TAGS_MAX: usize = 50;
/// The maximum number of messages in one SQS request.
pub const SQS_BATCH_MAX: usize = 10;
/// The maximum time for which an SQS message is invisible after a receive.
pub const SQS_VISIBILITY_MAX: Millis = 12 * 3_600_000;
/// The retention period of an SQS queue that specifies none.
pub const SQS_RETENTION_DEFAULT: Millis = 4 * 24 * 3_600_000;
/// The deadline for a whole job: 1 second to 3,650 days.
pub const DEADLINE: RangeInclusive<Millis> = 1_000..=3_650 * 24 * 3_600_000;
/// The maximum number of leases that a worker session can retain when it is detached from its connection, as for a
/// polling worker.
pub const DETACHED_MAX: usize = 1_000;
/// The maximum number of queues and kinds per tenant that have a cancellation grace period.
pub const GRACES_MAX: usize = 1_000;
/// The maximum number of queues per tenant that have default job options. The same limit applies separately to kinds.
pub const DEFAULTS_MAX: usize = 1_000;
/// The retention period of audit records: 1 to 3,650 days.
pub const AUDIT_RETENTION: RangeInclusive<Millis> = 24 * 3_600_000..=3_650 * 24 * 3_600_000;
/// The size limit of the audit log: 1 MiB to 1 TiB.
pub const AUDIT_BYTES: RangeInclusive<u64> = 1 << 20..=1 << 40;
/// The valid range of the percentage of the file system that the history of finished jobs may use.
pub const DISK_PERCENT: RangeInclusive<u32> = 1..=90;

/// The maximum number of schedules of a tenant that has no schedule quota.
pub const SCHEDULES_DEFAULT: u32 = 10_000;
/// The valid range of the maximum number of schedules that a tenant may have.
pub const SCHEDULES: RangeInclusive<u32> = 1..=1_000_000;
/// The interval between the runs of a schedule: 1 second to 366 days.
pub const EVERY: RangeInclusive<Millis> = 1_000..=366 * 24 * 3_600_000;
/// The maximum random delay of a schedule's runs: up to 1 day.
pub const JITTER: RangeInclusive<Millis> = 0..=24 * 3_600_000;
/// The valid range of how late a schedule's most recent missed run may still take place.
pub const CATCH_UP_WITHIN: RangeInclusive<Millis> = 1..=SPAN_MAX;
/// The valid range of the number of missed runs that a schedule makes up for.
pub const CATCH_UP_MAX: RangeInclusive<u32> = 1..=1_000;
/// The maximum number of calendars whose days one schedule skips.
pub const EXCEPT_MAX: usize = 8;
/// The maximum number of a schedule's runs that are pending, or that are live and tracked to prevent overlaps.
pub const BACKFILL_MAX: usize = 1_000;
/// The maximum number of calendars per tenant.
pub const CALENDARS_MAX: usize = 100;
/// The maximum number of days in a calendar of days that schedules skip.
pub const CALENDAR_DAYS_MAX: usize = 10_000;

/// The maximum number of jobs in a workflow.
pub const WORKFLOW_JOBS_MAX: usize = 10_000;
/// The maximum number of dependencies in a workflow.
pub const WORKFLOW_EDGES_MAX: usize = 100_000;

/// The maximum number of batches per tenant, including finished batches that are still retained.
pub const BATCHES_MAX: usize = 10_000;
/// The maximum nesting depth of batches, which is the number of batches that one job is counted in.
pub const BATCH_DEPTH_MAX: usize = 8;

/// The maximum number of event rules per tenant.
pub const EVENT_RULES_MAX: usize = 1_000;
/// The maximum number of event rules for one event name.
pub const RULES_PER_EVENT_MAX: usize = 100;
/// The maximum number of jobs that wait for one event name and key.
pub const WAITERS_MAX: usize = 10_000;
/// The maximum size of an event's payload multiplied by the number of jobs that receive it.
pub const EVENT_BYTES_MAX: usize = 64 << 20;
/// The maximum time for which an event is retained for jobs that are enqueued later.
pub const EVENT_RETENTION_MAX: Millis = 24 * 3_600_000;

/// The maximum number of steps that a job's handler can store or open.
pub const STEPS_MAX: usize = 1_000;
/// The maximum size of a job's result, in bytes.
pub const RESULT_BYTES_MAX: usize = 256 << 10;
/// The maximum size of a step's result or a signal's payload, in bytes.
pub const STEP_BYTES_MAX: usize = 256 << 10;
/// The maximum total size of the names, results and errors of a job's steps, in bytes.
pub const STEPS_BYTES_MAX: usize = 2 << 20;
/// The maximum length of the name of a step or signal, in bytes.
pub const STEP_NAME_MAX: usize = 128;
/// The maximum duration of a step's timer or timeout.
pub const STEP_WAIT_MAX: Millis = 3_650 * 24 * 3_600_000;
/// The maximum number of signals that a job stores.
pub const SIGNALS_MAX: usize = 1_000;
/// The maximum total size of the names and payloads of a job's signals, in bytes.
pub const SIGNALS_BYTES_MAX: usize = 1 << 20;
/// The maximum number of ancestors that wait for a child job.
pub const CHILD_DEPTH_MAX: usize = 16;

/// The smallest allowed quota on the disk space of a tenant's finished jobs, in bytes.
pub const HISTORY_QUOTA_MIN: u64 = 64 << 10;

/// The valid range of a percentage.
pub const PERCENT: RangeInclusive<u32> = 0..=100;
/// The maximum number of rollouts of new worker builds per tenant, and of rollouts that span all tenants.
pub const ROLLOUTS_MAX: usize = 100;
/// The maximum number of tenants that one rollout of a new worker build can list.
pub const ROLLOUT_TENANTS_MAX: usize = 1_000;
/// The valid range of how long a rollout's jobs wait, after the last worker of their build has left, before they fall
/// back to the other build.
pub const ROLLOUT_FALLBACK: RangeInclusive<Millis> = 1..=SPAN_MAX;
/// The valid range of the minimum number of attempts on a rollout's new build before its failure rate is checked.
pub const ROLLOUT_ATTEMPTS: RangeInclusive<u32> = 1..=1_000_000;

/// The maximum number of alert rules per tenant.
pub const ALERT_RULES_MAX: usize = 100;
/// The maximum number of destinations of an alert rule.
pub const ALERT_DESTINATIONS_MAX: usize = 5;
/// The maximum number of alerts of one rule that fire at the same time.
pub const ALERTS_FIRING_MAX: usize = 50;
/// The window over which an alert rule is evaluated: 1 minute to 6 hours.
pub const ALERT_WINDOW: RangeInclusive<Millis> = 60_000..=6 * 3_600_000;
/// The longest time for which an alert rule can require its condition to hold before it fires: 24 hours.
pub const ALERT_MIN_DURATION_MAX: Millis = 24 * 3_600_000;

/// The longest time for which a job kind can be put into debug mode.
pub const DEBUG_FOR_MAX: Millis = 24 * 3_600_000;
/// The maximum number of kinds per tenant that are in debug mode.
pub const DEBUG_KINDS_MAX: usize = 100;

/// The error for a value that is out of range.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OutOfRange {
    /// The field's Protobuf path, relative to the value that was checked.
    pub field: String,
    /// The rejected value, as text.
    pub value: String,
    /// A description of the values that the field allows, for the error message.
    pub allowed: String,
}

impl OutOfRange {
    pub(crate) fn new(field: &str, value: impl ToString, allowed: &str) -> Self {
        Self {
            field: field.into(),
            value: value.to_string(),
            allowed: allowed.into(),
        }
    }

    /// Prefixes the name of the invalid field with `path`, the path of the message that contains it.
    #[must_use]
    pub(crate) fn within(mut self, path: &str) -> Self {
        self.field = format!("{path}.{}", self.field);
        self
    }
}

impl From<OutOfRange> for Refusal {
    fn from(error: OutOfRange) -> Self {
        Self::OutOfRange {
            field: error.field.into(),
            value: error.value.into(),
            allowed: error.allowed.into(),
        }
    }
}

#[inline]
pub(crate) fn check<T: PartialOrd + Display>(
    field: &str,
    value: T,
    range: &RangeInclusive<T>,
) -> Result<(), OutOfRange> {
    if range.contains(&value) {
        return Ok(());
    }
    Err(outside(field, value, range))
}

#[cold]
fn outside<T: Display>(field: &str, value: T, range: &RangeInclusive<T>) -> OutOfRange {
    OutOfRange::new(field, value, &format!("{} to {}", range.start(), range.end()))
}

/// Checks an optional number, for which 0 means unset.
fn check_if_any(field: &str, value: u32, range: &RangeInclusive<u32>) -> Result<(), OutOfRange> {
    if value == 0 {
        return Ok(());
    }
    check(field, value, range).map_err(|error| OutOfRange {
        allowed: format!("{}, or 0 for none", error.allowed),
        ..error
    })
}

/// Checks the weight of a queue; 0 means unweighted.
pub fn check_queue_weight(weight: u32) -> Result<(), OutOfRange> {
    check_if_any("weight", weight, &WEIGHT)
}

/// Checks a cancellation grace period; `None` means unset.
pub fn check_cancel_grace(grace: Option<Millis>) -> Result<(), OutOfRange> {
    let Some(grace) = grace.filter(|grace| !CANCEL_GRACE.contains(grace)) else {
        return Ok(());
    };
    Err(OutOfRange::new("grace", format!("{grace} ms"), "0 ms to 31 days"))
}

impl TenantSettings {
    /// Checks that each setting is in range.
    pub fn check(&self) -> Result<(), OutOfRange> {
        check("weight", self.weight, &WEIGHT)?;
        if self.aging > SPAN_MAX && self.aging != AGING_STRICT {
            return Err(OutOfRange::new("aging", self.aging, "0 ms to 31 days, or strict"));
        }
        check("payload_bytes_max", self.payload_bytes_max, &PAYLOAD_BYTES)?;
        check("guaranteed_slots", self.guaranteed_slots, &GUARANTEED_SLOTS)?;
        check_retention(&self.retention)?;
        check_if_any("quota.schedules_max", self.quota.schedules_max, &SCHEDULES)?;
        let rate = self.quota.enqueue_rate.as_ref();
        rate.map_or(Ok(()), RateLimit::check)
            .map_err(|error| error.within("quota.enqueue_rate"))
    }
}

impl SetHistory {
    /// Checks that the retention rules are valid and that each number is in range.
    pub fn check(&self) -> Result<(), OutOfRange> {
        check_retention(self.retention.as_deref().unwrap_or_default())?;
        check_if_any("disk_percent", self.disk_percent.unwrap_or_default(), &DISK_PERCENT)
    }
}

fn check_retention(rules: &[Keep]) -> Result<(), OutOfRange> {
    if rules.len() > RETENTION_RULES_MAX {
        let (given, allowed) = (
            format!("a list of {}", rules.len()),
            format!("at most {RETENTION_RULES_MAX}"),
        );
        return Err(OutOfRange::new("retention.rules", given, &allowed));
    }
    for (position, rule) in rules.iter().enumerate() {
        let path = format!("retention.rules[{position}]");
        if let Some(state) = rule.state.filter(|state| !state.is_terminal()) {
            let given = format!("{state:?}").to_lowercase();
            return Err(OutOfRange::new("state", given, "a final state").within(&path));
        }
        if rule.time != 0 && !RETENTION.contains(&rule.time) {
            return Err(
                OutOfRange::new("time", rule.time, "1 ms to 3650 days, or no value to keep jobs forever").within(&path),
            );
        }
        let same = |other: &Keep| (&other.queue, &other.kind, other.state) == (&rule.queue, &rule.kind, rule.state);
        if rules[..position].iter().any(same) {
            let allowed = "one rule for each queue, kind and state";
            return Err(OutOfRange::new(&path, "a second rule for the same jobs", allowed));
        }
    }
    Ok(())
}

impl RateLimit {
    /// Checks that each number is in range.
    pub fn check(&self) -> Result<(), OutOfRange> {
        check("count", self.count, &RATE_COUNT)?;
        if !RATE_PERIOD.contains(&self.period) {
            return Err(OutOfRange::new("period", self.period, "1 ms to 31 days"));
        }
        check("burst", self.burst, &RATE_COUNT)
    }
}

impl LimitRule {
    /// Checks that the patterns are valid for the rule's level and that each number is in range.
    pub fn check(&self) -> Result<(), OutOfRange> {
        let selector = &self.selector;
        for (field, given) in [("tenants", &selector.tenants), ("names", &selector.names)] {
            let stem = given.strip_suffix('*').unwrap_or(given);
            if stem.contains('*') || given.is_empty() {
                let allowed = "a name, or a prefix followed by *";
                return Err(OutOfRange::new(field, given, allowed));
            }
        }
        if selector.level <= LimitLevel::Tenant && &*selector.names != "*" {
            return Err(OutOfRange::new("names", &selector.names, "* at this level"));
        }
        if selector.level == LimitLevel::Cluster && &*selector.tenants != "*" {
            return Err(OutOfRange::new("tenants", &selector.tenants, "* at this level"));
        }
        if selector.shared && selector.level <= LimitLevel::Tenant {
            let allowed = "queue, kind or key for a shared limit";
            return Err(OutOfRange::new("level", selector.level.as_str(), allowed));
        }
        if selector.shared && !selector.tenants.ends_with('*') {
            let allowed = "a prefix followed by * for a shared limit";
            return Err(OutOfRange::new("tenants", &selector.tenants, allowed));
        }
        check_if_any("concurrency", self.concurrency, &CONCURRENCY)?;
        let rate = self.rate.as_ref();
        rate.map_or(Ok(()), RateLimit::check)
            .map_err(|error| error.within("rate"))
    }
}

impl Unique {
    /// Checks that the key's length and the durations are in range.
    pub fn check(&self) -> Result<(), OutOfRange> {
        check("unique.key", self.key.len(), &UNIQUE_KEY_BYTES)?;
        if self.max_wait != 0 {
            check_span("unique.max_wait", self.max_wait, &UNIQUE_FOR, "1 ms to 31 days")?;
        }
        match self.until {
            Until::For(time) if !UNIQUE_FOR.contains(&time) => {
                let given = format!("{time} ms");
                Err(OutOfRange::new("unique.hold_for", given, "1 ms to 31 days"))
            }
            _ => Ok(()),
        }
    }
}

impl ScheduleSpec {
    /// Checks that each number is in range. The caller must already have validated the cron pattern and time zone,
    /// which the core cannot parse.
    pub fn check(&self) -> Result<(), OutOfRange> {
        if let Timing::Every { period } = self.timing {
            check_span("every", period, &EVERY, "1 s to 366 days")?;
        }
        check_span("jitter", self.jitter, &JITTER, "0 to 1 day")?;
        match self.catch_up {
            CatchUp::None => {}
            CatchUp::Last { within } => check_span("catch_up.within", within, &CATCH_UP_WITHIN, "1 ms to 31 days")?,
            CatchUp::All { max } => check("catch_up.max", max, &CATCH_UP_MAX)?,
        }
        if self.except.len() > EXCEPT_MAX {
            let given = format!("a list of {}", self.except.len());
            return Err(OutOfRange::new(
                "except",
                given,
                &format!("at most {EXCEPT_MAX} calendars"),
            ));
        }
        if self.ends_at != 0 && self.ends_at <= self.starts_at {
            return Err(OutOfRange::new("ends_at", self.ends_at, "a time after starts_at"));
        }
        // Each tick's job is identified by its own id and time, so the template must not fix a key or a start time.
        if self.job.idempotency_key.is_some() {
            return Err(OutOfRange::new(
                "job.idempotency_key",
                "given",
                "no value, because each tick already creates exactly one job",
            ));
        }
        if matches!(self.job.start, Start::At(_)) {
            return Err(OutOfRange::new(
                "job.run_at",
                "given",
                "no value; use a delay to start the job after its tick",
            ));
        }
        self.job.check_template().map_err(|error| error.within("job"))
    }
}

fn check_span(field: &str, value: Millis, range: &RangeInclusive<Millis>, allowed: &str) -> Result<(), OutOfRange> {
    if range.contains(&value) {
        return Ok(());
    }
    Err(OutOfRange::new(field, value, allowed))
}

impl JobDefaults {
    /// Checks that each default is a valid job option.
    pub fn check(&self) -> Result<(), OutOfRange> {
        let built_in = JobOptions::default();
        let options = JobOptions {
            max_attempts: self.max_attempts.unwrap_or(built_in.max_attempts),
            max_crashes: self.max_crashes.unwrap_or(built_in.max_crashes),
            backoff: self.backoff.clone().unwrap_or_default(),
            slots: self.slots.unwrap_or(built_in.slots),
            ..built_in
        };
        options.check()?;
        check_span(
            "attempt_timeout",
            self.attempt_timeout.unwrap_or(1),
            &(1..=SPAN_MAX),
            "1 ms to 31 days",
        )?;
        check("expires_in", self.expires_in.unwrap_or(1), &(1..=Millis::MAX))?;
        let long = JobExtras {
            heartbeat_timeout: self.heartbeat_timeout.unwrap_or_default(),
            deadline: self.deadline.unwrap_or_default(),
            ..JobExtras::default()
        };
        long.check()?;
        match self.unique_until {
            Some(Until::For(time)) => check_span("unique_hold_for", time, &UNIQUE_FOR, "1 ms to 31 days"),
            _ => Ok(()),
        }
    }
}

impl JobExtras {
    /// Checks that the heartbeat timeout and the deadline are in range.
    pub fn check(&self) -> Result<(), OutOfRange> {
        if self.heartbeat_timeout != 0 {
            check_span(
                "heartbeat_timeout",
                self.heartbeat_timeout,
                &LEASE_FOR,
                "1 s to 31 days",
            )?;
        }
        if self.deadline != 0 {
            check_span("deadline", self.deadline, &DEADLINE, "1 s to 3650 days")?;
        }
        Ok(())
    }
}

impl JobOptions {
    /// Checks that each option is in range and that the limit keys are sorted.
    pub fn check(&self) -> Result<(), OutOfRange> {
        check("max_attempts", self.max_attempts, &ATTEMPTS)?;
        check("max_crashes", self.max_crashes, &CRASHES)?;
        check("slots", self.slots, &SLOTS)?;
        check("cost", self.limits.cost, &COST)?;
        let keys = &self.limits.keys;
        if keys.len() > LIMIT_KEYS_MAX {
            let (given, allowed) = (format!("a list of {}", keys.len()), format!("at most {LIMIT_KEYS_MAX}"));
            return Err(OutOfRange::new("limit_keys", given, &allowed));
        }
        for key in keys {
            check("limit_keys.cost", key.cost, &COST)?;
        }
        if !keys.is_sorted_by(|a, b| a.key < b.key) {
            let allowed = "each key once, in ascending order";
            return Err(OutOfRange::new("limit_keys", "out of order", allowed));
        }
        match self.backoff {
            Backoff::Exponential { jitter_percent, .. } => {
                check("backoff.exponential.jitter_percent", jitter_percent, &JITTER_PERCENT)
            }
            Backoff::List { ref delays } => check("backoff.list.delays", delays.len(), &BACKOFF_DELAYS),
            _ => Ok(()),
        }
    }
}
