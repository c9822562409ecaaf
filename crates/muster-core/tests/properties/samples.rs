//! The names, worker classes, settings, limits and outcomes from which a script's actions choose.

use bytes::Bytes;
use muster_core::{
    AttemptOutcome, JobError, JobLimits, KindVersions, LimitKey, LimitLevel, LimitRule, LimitSelector, Millis, Name,
    Quota, RateLimit, TenantSettings, WorkerClass,
};

use crate::script::{End, Job};

pub const TENANTS: [&str; 4] = ["default", "acme", "umbra", "late"];
/// The tenant patterns of shared limits.
pub const SHARED_PATTERNS: [&str; 2] = ["*", "a*"];
pub const QUEUES: [&str; 2] = ["mail", "media"];
pub const KINDS: [&str; 3] = ["resize", "send", "index"];
pub const LIMIT_KEYS: [&str; 4] = ["api", "api:1", "disk", "never"];
pub const ORDERING_KEYS: [&str; 2] = ["account", "file"];

pub fn name(text: &str) -> Name {
    text.into()
}

pub fn label() -> (Name, Name) {
    (name("disk"), name("fast"))
}

pub fn class(number: usize) -> WorkerClass {
    let kinds = |kinds: &[&str], min_version, max_version| {
        let mut kinds: Vec<_> = kinds
            .iter()
            .map(|kind| KindVersions {
                kind: name(kind),
                min_version,
                max_version,
            })
            .collect();
        kinds.sort();
        kinds
    };
    let all = WorkerClass {
        tenants: vec![],
        queues: vec![],
        kinds: kinds(&KINDS, 1, 2),
        labels: vec![],
        slots: 4,
        sqs_only: false,
    };
    match number {
        0 => all,
        1 => WorkerClass {
            queues: vec![name("mail")],
            ..all
        },
        2 => WorkerClass {
            queues: vec![name("me*")],
            kinds: kinds(&["resize", "send"], 1, 1),
            slots: 2,
            ..all
        },
        3 => WorkerClass {
            tenants: vec![name("acme")],
            ..all
        },
        4 => WorkerClass {
            labels: vec![label()],
            ..all
        },
        _ => WorkerClass {
            tenants: vec![name("default"), name("umbra")],
            kinds: kinds(&["index"], 2, 2),
            ..all
        },
    }
}

/// Returns tenant settings with this weight. `quota` selects one of several predefined quotas, where 0 and 1 mean none.
pub fn settings(weight: u32, quota: usize) -> TenantSettings {
    let rate = |count, period, burst| Some(RateLimit { count, period, burst });
    let (jobs_max, bytes_max, enqueue_rate) = match quota {
        0 | 1 => (0, 0, None),
        2 => (4, 0, None),
        3 => (0, 40, None),
        4 => (0, 0, rate(3, 1_000, 2)),
        5 => (0, 0, rate(1, 700, 3)),
        _ => (6, 60, rate(7, 3, 4)),
    };
    TenantSettings {
        weight,
        quota: Quota {
            jobs_max,
            bytes_max,
            enqueue_rate,
            ..Quota::default()
        },
        ..TenantSettings::default()
    }
}

/// Builds a limit rule. A `rate` of 0 means no rate limit.
pub fn rule(level: usize, tenants: &str, names: usize, rate: usize, concurrency: u32) -> LimitRule {
    let level = LimitLevel::ALL[level];
    let pattern = |patterns: [&'static str; 6]| patterns[names];
    let (tenants, names) = match level {
        LimitLevel::Cluster => ("*", "*"),
        LimitLevel::Tenant => (tenants, "*"),
        LimitLevel::Queue => (tenants, pattern(["*", "m*", "me*", "mail", "media", "other"])),
        LimitLevel::Kind => (tenants, pattern(["*", "s*", "send", "index", "resize", "re*"])),
        LimitLevel::Key => (tenants, pattern(["*", "api*", "api", "api:1", "disk", "d*"])),
    };
    let rates = [(3, 1_000, 2), (1, 700, 1), (7, 3, 5), (40, 10_000, 4)];
    let rate = rate.checked_sub(1).map(|at| {
        let (count, period, burst) = rates[at % rates.len()];
        RateLimit { count, period, burst }
    });
    LimitRule {
        selector: LimitSelector {
            level,
            tenants: name(tenants),
            names: name(names),
            shared: false,
        },
        rate,
        // Raise the cluster's limit, so that it does not block everything most of the time.
        concurrency: if level == LimitLevel::Cluster && concurrency > 0 {
            concurrency + 2
        } else {
            concurrency
        },
        note: name("by script"),
    }
}

pub fn outcome(end: &End) -> AttemptOutcome {
    match end {
        End::Succeed => AttemptOutcome::Succeeded {
            result: Bytes::from_static(b"fine"),
        },
        End::Fail { retryable, retry_after } => AttemptOutcome::Failed {
            error: JobError {
                class: name("Oops"),
                message: name("it broke"),
                details: "".into(),
            },
            retryable: *retryable,
            retry_after: *retry_after,
        },
        End::Preempt => AttemptOutcome::Preempted,
        End::Snooze(delay) => AttemptOutcome::Snoozed {
            delay: *delay,
            why: JobError::default(),
        },
        End::Cancel => AttemptOutcome::Cancelled,
        End::Throttle {
            key,
            retry_after,
            shared,
        } => AttemptOutcome::Throttled {
            key: name(LIMIT_KEYS[*key]),
            retry_after: *retry_after,
            shared: *shared,
            why: JobError::default(),
        },
    }
}

pub fn limits(job: &Job) -> JobLimits {
    let mut keys: Vec<LimitKey> = job
        .limit_keys
        .iter()
        .map(|(key, cost)| LimitKey {
            key: name(LIMIT_KEYS[*key]),
            cost: *cost,
        })
        .collect();
    keys.sort();
    keys.dedup_by(|a, b| a.key == b.key);
    JobLimits { cost: job.cost, keys }
}

/// Cancellation grace periods. The last one is out of range.
pub const GRACES: [Option<Millis>; 5] = [None, None, Some(0), Some(3_000), Some(1 << 50)];

/// Default values for `expires_in`. The last one is out of range.
pub const EXPIRIES: [Option<Millis>; 4] = [None, None, Some(3_000), Some(0)];

/// The values that a test script can set as a tenant's guaranteed worker slots. The last one is out of range.
pub const GUARANTEES: [u32; 6] = [0, 1, 2, 4, 1_000_000, 1_000_001];
