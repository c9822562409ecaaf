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

/// Longest span of most settings: 31 days.
pub const SPAN_MAX: Millis = 31 * 24 * 3_600_000;
/// Weight of a tenant, or of a queue that has one.
pub const WEIGHT: RangeInclusive<u32> = 1..=10_000;
/// Largest payload that a tenant may allow, in bytes.
pub const PAYLOAD_BYTES: RangeInclusive<u32> = 1..=8 << 20;
/// Slots that a tenant is guaranteed.
pub const GUARANTEED_SLOTS: RangeInclusive<u32> = 0..=1_000_000;
/// Tokens of a rate: per period, and at once.
pub const RATE_COUNT: RangeInclusive<u32> = 1..=1_000_000_000;
/// Period of a rate.
pub const RATE_PERIOD: RangeInclusive<Millis> = 1..=SPAN_MAX;
/// Jobs that a limit lets run at once, if it limits them: more than any cluster has slots.
pub const CONCURRENCY: RangeInclusive<u32> = 1..=1_000_000;
/// Failures allowed to a job.
pub const ATTEMPTS: RangeInclusive<u32> = 1..=1_000;
/// Vanished workers allowed to a job.
pub const CRASHES: RangeInclusive<u32> = 1..=100;
/// By how much a wait between attempts may differ from its middle.
pub const JITTER_PERCENT: RangeInclusive<u8> = 0..=100;
/// Number of delays in a list backoff.
pub const BACKOFF_DELAYS: RangeInclusive<usize> = 1..=100;
/// How long a job may hold its unique key, if that is a length of time.
pub const UNIQUE_FOR: RangeInclusive<Millis> = 1..=SPAN_MAX;
/// Bytes of a unique key.
pub const UNIQUE_KEY_BYTES: RangeInclusive<usize> = 1..=256;
/// Slots that a job takes.
pub const SLOTS: RangeInclusive<u32> = 1..=256;
/// Tokens that a start takes of a rate.
pub const COST: RangeInclusive<u32> = 1..=1_000_000;
/// How long ended jobs are kept, if not for ever: up to 3,650 days.
pub const KEPT: RangeInclusive<Millis> = 1..=3_650 * 24 * 3_600_000;
/// Rules of retention in one place.
pub const KEEP_RULES_MAX: usize = 64;
/// Jobs of one command that cancels them.
pub const CANCELS_MAX: usize = 1_000;
/// How long a running job may have after a cancel.
pub const CANCEL_GRACE: RangeInclusive<Millis> = 0..=SPAN_MAX;
/// After how long without a sign of life a lease may end, if it may: a second to 31 days.
pub const LEASE_FOR: RangeInclusive<Millis> = 1_000..=SPAN_MAX;
/// Longest life of a whole job, if it has a deadline: a second to 3,650 days.
pub const DEADLINE: RangeInclusive<Millis> = 1_000..=3_650 * 24 * 3_600_000;
/// Leases that one session leaves behind.
pub const DETACHED_MAX: usize = 1_000;
/// Queues and kinds of a tenant that set one.
pub const GRACES_MAX: usize = 1_000;
/// Queues of a tenant that have defaults, and kinds.
pub const DEFAULTS_MAX: usize = 1_000;
/// How long records of the audit log are kept: a day to 3,650 days.
pub const AUDIT_KEPT: RangeInclusive<Millis> = 24 * 3_600_000..=3_650 * 24 * 3_600_000;
/// How many bytes of them: 1 MiB to 1 TiB.
pub const AUDIT_BYTES: RangeInclusive<u64> = 1 << 20..=1 << 40;
/// Part of a file system that the history may take.
pub const DISK_PERCENT: RangeInclusive<u32> = 1..=90;

/// Schedules that a tenant may have unless its quota says otherwise.
pub const SCHEDULES_DEFAULT: u32 = 10_000;
/// Schedules that a quota may allow.
pub const SCHEDULES: RangeInclusive<u32> = 1..=1_000_000;
/// Time between two ticks: a second to 366 days.
pub const EVERY: RangeInclusive<Millis> = 1_000..=366 * 24 * 3_600_000;
/// Jitter of a schedule: up to a day.
pub const JITTER: RangeInclusive<Millis> = 0..=24 * 3_600_000;
/// How late the last of the missed ticks may run.
pub const CATCH_UP_WITHIN: RangeInclusive<Millis> = 1..=SPAN_MAX;
/// Missed ticks that run late.
pub const CATCH_UP_MAX: RangeInclusive<u32> = 1..=1_000;
/// Calendars that one schedule leaves out.
pub const EXCEPT_MAX: usize = 8;
/// Runs of one schedule that wait, or that run and may not overlap.
pub const BACKFILL_MAX: usize = 1_000;
/// Calendars of one tenant.
pub const CALENDARS_MAX: usize = 100;
/// Days of one calendar.
pub const CALENDAR_DAYS_MAX: usize = 10_000;

/// Jobs of a workflow.
pub const WORKFLOW_JOBS_MAX: usize = 10_000;
/// Edges between them.
pub const WORKFLOW_EDGES_MAX: usize = 100_000;

/// Batches of a tenant, with the ended ones that are kept.
pub const BATCHES_MAX: usize = 10_000;
/// Batches that one job is counted in.
pub const BATCH_DEPTH_MAX: usize = 8;

/// Event rules of a tenant.
pub const EVENT_RULES_MAX: usize = 1_000;
/// Those for events of one name.
pub const RULES_OF_EVENT_MAX: usize = 100;
/// Jobs that wait for one name and key.
pub const WAITERS_MAX: usize = 10_000;
/// Bytes of an event's payload, times the jobs that get it.
pub const EVENT_BYTES_MAX: usize = 64 << 20;
/// How long an event is kept for jobs that come after it.
pub const EVENT_KEPT_MAX: Millis = 24 * 3_600_000;

/// The smallest quota on a tenant's history, in bytes.
pub const HISTORY_QUOTA_MIN: u64 = 64 << 10;

/// A percentage.
pub const PERCENT: RangeInclusive<u32> = 0..=100;
/// Rollouts of one tenant, and rollouts that span all tenants.
pub const ROLLOUTS_MAX: usize = 100;
/// Tenants that one rollout names.
pub const ROLLOUT_TENANTS_MAX: usize = 1_000;
/// How long jobs wait for the workers of a new build.
pub const ROLLOUT_FALLBACK: RangeInclusive<Millis> = 1..=SPAN_MAX;
/// Attempts before a rollout's failure rate is checked.
pub const ROLLOUT_ATTEMPTS: RangeInclusive<u32> = 1..=1_000_000;

/// Alert rules of a tenant.
pub const ALERT_RULES_MAX: usize = 100;
/// Destinations of one rule.
pub const ALERT_DESTINATIONS_MAX: usize = 5;
/// Alerts of one rule that fire at the same time.
pub const ALERTS_FIRING_MAX: usize = 50;
/// The period over which a rule counts: 1 minute to 6 hours.
pub const ALERT_WINDOW: RangeInclusive<Millis> = 60_000..=6 * 3_600_000;

/// The longest time for which a kind is in debug mode.
pub const DEBUG_FOR_MAX: Millis = 24 * 3_600_000;
/// Kinds of a tenant that are in debug mode.
pub const DEBUG_KINDS_MAX: usize = 100;

/// A value out of its range.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OutOfRange {
    /// The field, as the proto names it, from where it was checked.
    pub field: String,
    /// What was given.
    pub value: String,
    /// What is allowed.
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

    /// The same, with the field below `path`.
    #[must_use]
    pub(crate) fn within(mut self, path: &str) -> Self {
        self.field = format!("{path}.{}", self.field);
        self
    }
}

impl From<OutOfRange> for Refusal {
    fn from(fault: OutOfRange) -> Self {
        Self::OutOfRange {
            field: fault.field.into(),
            value: fault.value.into(),
            allowed: fault.allowed.into(),
        }
    }
}

pub(crate) fn check<T: PartialOrd + Display>(
    field: &str,
    value: T,
    range: &RangeInclusive<T>,
) -> Result<(), OutOfRange> {
    if range.contains(&value) {
        return Ok(());
    }
    let allowed = format!("{} to {}", range.start(), range.end());
    Err(OutOfRange::new(field, value, &allowed))
}

/// Checks a number of which 0 means that there is none.
fn check_if_any(field: &str, value: u32, range: &RangeInclusive<u32>) -> Result<(), OutOfRange> {
    if value == 0 {
        return Ok(());
    }
    check(field, value, range).map_err(|fault| OutOfRange {
        allowed: format!("{}, or 0 for none", fault.allowed),
        ..fault
    })
}

/// Checks the weight of a queue; 0: none.
pub fn check_queue_weight(weight: u32) -> Result<(), OutOfRange> {
    check_if_any("weight", weight, &WEIGHT)
}

/// Checks the grace of a cancel; `None`: none is set.
pub fn check_cancel_grace(grace: Option<Millis>) -> Result<(), OutOfRange> {
    let Some(grace) = grace.filter(|grace| !CANCEL_GRACE.contains(grace)) else {
        return Ok(());
    };
    Err(OutOfRange::new("grace", format!("{grace} ms"), "0 ms to 31 days"))
}

impl TenantSettings {
    /// Whether each setting is in its range.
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
            .map_err(|fault| fault.within("quota.enqueue_rate"))
    }
}

impl SetHistory {
    /// Whether the rules can be followed, and each number is in its range.
    pub fn check(&self) -> Result<(), OutOfRange> {
        check_retention(self.retention.as_deref().unwrap_or_default())?;
        check_if_any("disk_percent", self.disk_percent.unwrap_or_default(), &DISK_PERCENT)
    }
}

fn check_retention(rules: &[Keep]) -> Result<(), OutOfRange> {
    if rules.len() > KEEP_RULES_MAX {
        let (given, allowed) = (
            format!("a list of {}", rules.len()),
            format!("at most {KEEP_RULES_MAX}"),
        );
        return Err(OutOfRange::new("retention.rules", given, &allowed));
    }
    for (position, rule) in rules.iter().enumerate() {
        let path = format!("retention.rules[{position}]");
        if let Some(state) = rule.state.filter(|state| !state.is_terminal()) {
            let given = format!("{state:?}").to_lowercase();
            return Err(OutOfRange::new("state", given, "a final state").within(&path));
        }
        if rule.time != 0 && !KEPT.contains(&rule.time) {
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
    /// Whether each number is in its range.
    pub fn check(&self) -> Result<(), OutOfRange> {
        check("count", self.count, &RATE_COUNT)?;
        if !RATE_PERIOD.contains(&self.period) {
            return Err(OutOfRange::new("period", self.period, "1 ms to 31 days"));
        }
        check("burst", self.burst, &RATE_COUNT)
    }
}

impl LimitRule {
    /// Whether its patterns can match something at its level, and each number is in its range.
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
        check_if_any("concurrency", self.concurrency, &CONCURRENCY)?;
        let rate = self.rate.as_ref();
        rate.map_or(Ok(()), RateLimit::check)
            .map_err(|fault| fault.within("rate"))
    }
}

impl Unique {
    /// Whether the key and its time are in their ranges.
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
    /// Whether each number is in its range. Who knows patterns and zones has looked at them.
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
        // Each tick has an id and a time of its own, and is known by them.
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
        self.job.check_template().map_err(|fault| fault.within("job"))
    }
}

fn check_span(field: &str, value: Millis, range: &RangeInclusive<Millis>, allowed: &str) -> Result<(), OutOfRange> {
    if range.contains(&value) {
        return Ok(());
    }
    Err(OutOfRange::new(field, value, allowed))
}

impl JobDefaults {
    /// Whether a job may have each of them.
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
    /// Whether the times of a long job are in their ranges.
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
    /// Whether each option is in its range, and the limit keys are in order.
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
