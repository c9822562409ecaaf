//! Limit rules.
//!
//! A rule limits the start rate, the concurrency or both, for the names that match its patterns at one level: cluster,
//! tenant, queue, kind or key. Every name has its own limiter, so a key rule for `*` with a concurrency of 5 allows
//! five jobs *per key*. Only the most specific rule of a level applies. A job starts when all its limiters admit it at
//! the same time.
//!
//! A shared rule gives each name one limiter for all matching tenants. It applies in addition to the other rules.

use serde::{Deserialize, Serialize};

use crate::protocol::ids::{Millis, Name};

/// The maximum number of limit rules.
pub const LIMIT_RULES_MAX: usize = 10_000;
/// The maximum number of limit keys on one job.
pub const LIMIT_KEYS_MAX: usize = 8;

/// A rate of `count` tokens per `period`, with up to `burst` tokens available at once after an idle period. In any
/// window of length L, at most `burst + count × L / period` tokens are consumed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct RateLimit {
    /// Tokens per period.
    pub count: u32,
    /// Length of the period in milliseconds.
    pub period: Millis,
    /// The maximum number of tokens available at once. A job that costs more never starts under this limit.
    pub burst: u32,
}

/// The level of the hierarchy at which a limit applies.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[repr(u8)]
pub enum LimitLevel {
    /// All jobs of the cluster together.
    Cluster = 0,
    /// All jobs of a tenant.
    Tenant = 1,
    /// All jobs of a queue.
    Queue = 2,
    /// All jobs of a kind within a tenant.
    Kind = 3,
    /// All jobs of a tenant that carry a limit key.
    Key = 4,
}

impl LimitLevel {
    /// All levels, widest first.
    pub const ALL: [Self; 5] = [Self::Cluster, Self::Tenant, Self::Queue, Self::Kind, Self::Key];

    /// Returns the level's user-facing name.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Cluster => "cluster",
            Self::Tenant => "tenant",
            Self::Queue => "queue",
            Self::Kind => "kind",
            Self::Key => "key",
        }
    }
}

/// Selects the tenants and the queues, kinds or limit keys that a limit rule applies to. Two rules with the same
/// selector are the same rule.
///
/// A pattern is either an exact name or a prefix followed by `*`. An exact name is more specific than a prefix, and a
/// longer prefix is more specific than a shorter one. If two rules match, the rule with the more specific tenant
/// pattern applies, and ties are broken by the name pattern.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct LimitSelector {
    /// Whether the limit rule applies to the cluster, tenants, queues, kinds or limit keys.
    pub level: LimitLevel,
    /// The pattern for tenants; `*` at the cluster level.
    pub tenants: Name,
    /// The pattern for queues, kinds or keys; `*` at the cluster and tenant levels.
    pub names: Name,
    /// Whether all matching tenants share one limiter for each name. Shared rules override each other only if they have
    /// the same tenant pattern. Requires [`crate::Feature::SharedLimits`].
    pub shared: bool,
}

/// A rule that limits the start rate or the concurrency of the jobs that its selector matches.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LimitRule {
    /// The tenants and the queues, kinds or limit keys that the rule applies to.
    pub selector: LimitSelector,
    /// The rate limit, if any.
    pub rate: Option<RateLimit>,
    /// The maximum number of concurrently running jobs, regardless of their cost; 0 means unlimited. A rule with
    /// neither a rate nor a concurrency exempts its matches from less specific rules.
    pub concurrency: u32,
    /// The reason for the rule, for other operators.
    pub note: Name,
}

/// A job's cost in rate limit tokens, and the limit keys that it is subject to.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct JobLimits {
    /// The number of tokens that a start consumes from the cluster, tenant, queue and kind rate limits. The default
    /// is 1.
    pub cost: u32,
    /// Up to 8 distinct limit keys, in ascending order.
    pub keys: Vec<LimitKey>,
}

/// A name on a job for a resource that has its own rate or concurrency limit, with the job's cost for that resource.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct LimitKey {
    /// The key, such as `stripe:acct_7`. Each tenant has its own namespace of keys.
    pub key: Name,
    /// The number of tokens that a start consumes from the key's rate limit.
    pub cost: u32,
}

impl Default for JobLimits {
    fn default() -> Self {
        Self {
            cost: 1,
            keys: Vec::new(),
        }
    }
}
