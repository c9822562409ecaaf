//! Rate and concurrency limits, and ordering keys that are blocked by a dead job.

use std::fmt;
use std::str::FromStr;
use std::time::{Duration, SystemTime};

use muster_proto::v1;
use muster_proto::v1::limit_service_client::LimitServiceClient;
use muster_proto::v1::queue_service_client::QueueServiceClient;
use serde::{Deserialize, Serialize};

use crate::client::Client;
use crate::connection::rpc::rpc;
use crate::duration::duration_to_proto;
use crate::error::{Error, Result};
use crate::jobs::views::time;

/// A token bucket rate limit: `count` tokens per `period`, with bursts of up to `burst` tokens after an idle period.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RateLimit {
    /// Number of tokens per period, from 1 to 1,000,000,000.
    pub count: u32,
    /// Length of the period, from 1 millisecond to 31 days.
    pub period: Duration,
    /// Maximum number of tokens that can be consumed at once. 0 means `count`. A job that costs more than this never
    /// starts.
    pub burst: u32,
}

impl RateLimit {
    /// Creates a rate of `count` tokens per second, with a burst of `count`.
    pub fn per_second(count: u32) -> Self {
        Self {
            count,
            period: Duration::from_secs(1),
            burst: 0,
        }
    }

    pub(crate) fn to_proto(self) -> Result<v1::RateLimit> {
        Ok(v1::RateLimit {
            count: self.count,
            period: Some(duration_to_proto("rate.period", self.period)?),
            burst: self.burst,
        })
    }

    pub(crate) fn from_proto(rate: &v1::RateLimit) -> Self {
        let period = rate.period.and_then(|period| period.try_into().ok());
        Self {
            count: rate.count,
            period: period.unwrap_or(Duration::from_secs(1)),
            burst: rate.burst,
        }
    }
}

/// The scope of a limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum LimitLevel {
    /// All jobs in the cluster.
    Cluster,
    /// All jobs of one tenant.
    Tenant,
    /// All jobs in one queue.
    Queue,
    /// All jobs of one kind within a tenant.
    Kind,
    /// All jobs within a tenant that have the same limit key, which names a resource such as an external account.
    Key,
}

impl LimitLevel {
    /// All levels, broadest first.
    pub const ALL: [Self; 5] = [Self::Cluster, Self::Tenant, Self::Queue, Self::Kind, Self::Key];

    /// Returns the name of the level in lowercase.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Cluster => "cluster",
            Self::Tenant => "tenant",
            Self::Queue => "queue",
            Self::Kind => "kind",
            Self::Key => "key",
        }
    }

    pub(crate) fn to_proto(self) -> i32 {
        match self {
            Self::Cluster => v1::LimitLevel::Cluster,
            Self::Tenant => v1::LimitLevel::Tenant,
            Self::Queue => v1::LimitLevel::Queue,
            Self::Kind => v1::LimitLevel::Kind,
            Self::Key => v1::LimitLevel::Key,
        }
        .into()
    }

    pub(crate) fn from_proto(level: v1::LimitLevel) -> Self {
        match level {
            v1::LimitLevel::Cluster | v1::LimitLevel::Unspecified => Self::Cluster,
            v1::LimitLevel::Tenant => Self::Tenant,
            v1::LimitLevel::Queue => Self::Queue,
            v1::LimitLevel::Kind => Self::Kind,
            v1::LimitLevel::Key => Self::Key,
        }
    }
}

impl fmt::Display for LimitLevel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

impl FromStr for LimitLevel {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        Self::ALL
            .into_iter()
            .find(|level| level.as_str() == text)
            .ok_or_else(|| Error::Invalid {
                field: "level",
                message: format!("{text:?} is not one of {}", Self::ALL.map(Self::as_str).join(", ")),
            })
    }
}

/// Selects the tenants, queues, kinds or limit keys to which a rate or concurrency limit applies. Each pattern is
/// either an exact name or a prefix followed by `*`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LimitSelector {
    /// Whether the limit applies to the cluster, or to each matching tenant, queue, kind or limit key.
    pub level: LimitLevel,
    /// Pattern that selects tenants. If empty, the client's tenant is used.
    pub tenants: String,
    /// Pattern that selects queues, kinds or keys. Use `*` at the cluster and tenant levels.
    pub names: String,
}

impl LimitSelector {
    /// Creates a selector for the queues, kinds or limit keys (depending on `level`) in the client's tenant that match
    /// the pattern `names`.
    pub fn new(level: LimitLevel, names: impl Into<String>) -> Self {
        Self {
            level,
            tenants: String::new(),
            names: names.into(),
        }
    }

    /// Applies the selector to all tenants that match `pattern`.
    #[must_use]
    pub fn of_tenants(mut self, pattern: impl Into<String>) -> Self {
        self.tenants = pattern.into();
        self
    }
}

/// A rule that limits the start rate or concurrency of jobs. Each tenant, queue, kind or limit key that the rule
/// matches is limited separately.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Limit {
    /// The tenants, queues, kinds or limit keys to which the rule applies.
    pub selector: LimitSelector,
    /// Maximum rate at which jobs start, in tokens. `None` means unlimited.
    pub rate: Option<RateLimit>,
    /// Maximum number of concurrently running jobs, up to 1,000,000. 0 means unlimited. A rule with neither a rate nor
    /// a concurrency exempts the tenants, queues, kinds or keys that it matches from less specific rules.
    pub concurrency: u32,
    /// Reason for the rule, which is shown to other operators. At most 1 KiB.
    pub note: String,
}

impl Limit {
    /// Creates a rule with no rate or concurrency limit.
    pub fn new(selector: LimitSelector) -> Self {
        Self {
            selector,
            rate: None,
            concurrency: 0,
            note: String::new(),
        }
    }

    /// Sets the rate limit.
    #[must_use]
    pub fn rate(mut self, rate: RateLimit) -> Self {
        self.rate = Some(rate);
        self
    }

    /// Sets the maximum number of concurrently running jobs.
    #[must_use]
    pub fn concurrency(mut self, jobs: u32) -> Self {
        self.concurrency = jobs;
        self
    }

    pub(crate) fn to_proto(&self) -> Result<v1::Limit> {
        Ok(v1::Limit {
            level: self.selector.level.to_proto(),
            tenants: self.selector.tenants.clone(),
            names: self.selector.names.clone(),
            rate: self.rate.map(RateLimit::to_proto).transpose()?,
            concurrency: self.concurrency,
            unlimited: self.rate.is_none() && self.concurrency == 0,
            note: self.note.clone(),
            r#use: None,
            shared: false,
        })
    }

    pub(crate) fn from_proto(limit: v1::Limit) -> Self {
        Self {
            selector: LimitSelector {
                level: LimitLevel::from_proto(limit.level()),
                tenants: limit.tenants,
                names: limit.names,
            },
            rate: limit.rate.as_ref().map(RateLimit::from_proto),
            concurrency: limit.concurrency,
            note: limit.note,
        }
    }
}

/// A rate or concurrency limit and its current usage, summed over all tenants, queues, kinds or limit keys to which it
/// applies.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct LimitInfo {
    /// The definition of the limit: its scope, rate and concurrency.
    pub limit: Limit,
    /// Number of tenants, queues, kinds or limit keys under this limit that have live jobs or have recently consumed
    /// tokens.
    pub names: u64,
    /// Number of running jobs to which this limit applies.
    pub running: u64,
    /// Number of jobs under this limit that are available to start, including jobs that are waiting for another reason.
    pub waiting: u64,
    /// Number of tenants, queues, kinds or limit keys under this limit for which no job can currently start.
    pub closed: u64,
}

impl LimitInfo {
    pub(crate) fn from_proto(mut limit: v1::Limit) -> Self {
        let sums = limit.r#use.take().unwrap_or_default();
        Self {
            limit: Limit::from_proto(limit),
            names: sums.names,
            running: sums.running,
            waiting: sums.waiting,
            closed: sums.closed,
        }
    }
}

/// Indicates whether a rate or concurrency limit would let the next job start and, if not, why.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum LimiterState {
    /// The next job can start, provided that it costs no more than the rate limit's remaining tokens.
    Open,
    /// The concurrency limit has been reached. The next job starts when a running job finishes.
    Full,
    /// The rate limit has been reached. The next job starts when enough tokens are available.
    Shut,
    /// A worker reported that a downstream service is throttling requests.
    Throttled,
    /// The queue or kind is paused.
    Paused,
}

impl LimiterState {
    /// Returns the name of the state in lowercase.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Open => "open",
            Self::Full => "full",
            Self::Shut => "shut",
            Self::Throttled => "throttled",
            Self::Paused => "paused",
        }
    }
}

/// The current state of the rate and concurrency limit on the cluster or on one tenant, queue, kind or limit key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LimiterInfo {
    /// The limit rules that match this tenant, queue, kind or key, most specific first. Only the first rule applies.
    pub rules: Vec<Limit>,
    /// Number of tokens that are currently available. `None` if no rate limit applies.
    pub tokens: Option<u32>,
    /// Number of running jobs that count towards this limit.
    pub running: u64,
    /// Number of jobs under this limit that are available to start, including jobs that are waiting for another reason.
    pub waiting: u64,
    /// Whether the limit would let the next job start and, if not, why.
    pub state: LimiterState,
    /// Time at which the next job can start, if known. For a concurrency limit, this is an estimate based on mean run
    /// times.
    pub opens_at: Option<SystemTime>,
    /// IDs of up to 100 running jobs that count towards this limit.
    pub holders: Vec<String>,
    /// IDs of up to 100 jobs that are waiting on this limiter, in the order in which they will start.
    pub waiters: Vec<String>,
    /// IDs of up to 100 jobs that need more tokens than the rate limit's burst, and therefore can never start under
    /// this rule.
    pub too_costly: Vec<String>,
}

impl From<v1::ExplainLimitResponse> for LimiterInfo {
    fn from(explained: v1::ExplainLimitResponse) -> Self {
        use v1::explain_limit_response::State;
        Self {
            state: match explained.state() {
                State::Open | State::Unspecified => LimiterState::Open,
                State::Full => LimiterState::Full,
                State::Shut => LimiterState::Shut,
                State::Throttled => LimiterState::Throttled,
                State::Paused => LimiterState::Paused,
            },
            rules: explained.rules.into_iter().map(Limit::from_proto).collect(),
            tokens: explained.tokens,
            running: explained.running,
            waiting: explained.waiting,
            opens_at: time(explained.opens_at),
            holders: explained.holders,
            waiters: explained.waiters,
            too_costly: explained.too_costly,
        }
    }
}

/// An ordering key whose jobs, which run one at a time in order, are blocked because an earlier job is dead.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct HeldOrder {
    /// The ordering key that the blocked jobs share.
    pub ordering_key: String,
    /// ID of the dead job. Redrive it or release the key to continue.
    pub held_by: String,
    /// ID of the live job that would run next, if any.
    pub next: Option<String>,
    /// Number of live jobs with this key.
    pub waiting: u64,
}

impl Client {
    /// Creates a limit rule, or replaces the rule with the same selector. Returns the rule as it was stored.
    pub async fn set_limit(&self, limit: &Limit) -> Result<Limit> {
        let message = v1::SetLimitRequest {
            limit: Some(limit.to_proto()?),
        };
        let response = self.change(rpc!(LimitServiceClient::set_limit), message).await?;
        Ok(Limit::from_proto(response.limit.unwrap_or_default()))
    }

    /// Deletes a limit rule. Fails with `LIMIT_NOT_FOUND` if no rule has this selector.
    pub async fn delete_limit(&self, selector: &LimitSelector) -> Result<()> {
        let message = v1::DeleteLimitRequest {
            level: selector.level.to_proto(),
            tenants: selector.tenants.clone(),
            names: selector.names.clone(),
            shared: false,
        };
        self.change(rpc!(LimitServiceClient::delete_limit), message)
            .await
            .map(drop)
    }

    /// Lists the limit rules that apply to the client's tenant or, with `all_tenants`, all rules.
    pub async fn limits(&self, all_tenants: bool) -> Result<Vec<LimitInfo>> {
        let response = self
            .query(
                rpc!(LimitServiceClient::list_limits),
                v1::ListLimitsRequest { all_tenants },
            )
            .await?;
        Ok(response.limits.into_iter().map(LimitInfo::from_proto).collect())
    }

    /// Returns the current state of the rate and concurrency limit on a queue, kind or limit key in the client's
    /// tenant. For the tenant and cluster levels, pass an empty name.
    pub async fn explain_limit(&self, level: LimitLevel, name: &str) -> Result<LimiterInfo> {
        let message = v1::ExplainLimitRequest {
            level: level.to_proto(),
            name: name.to_owned(),
        };
        let response = self.query(rpc!(LimitServiceClient::explain_limit), message).await?;
        Ok(response.into())
    }

    /// Unblocks a limit key that a worker reported as throttled, without waiting for the throttling period to elapse.
    pub async fn open_limit_key(&self, key: &str) -> Result<()> {
        let message = v1::OpenLimitKeyRequest { key: key.to_owned() };
        self.change(rpc!(LimitServiceClient::open_limit_key), message)
            .await
            .map(drop)
    }

    /// Lists all ordering keys in a queue that are blocked by a dead job, sorted by key, using as many calls as needed.
    pub async fn held_orders(&self, queue: &str) -> Result<Vec<HeldOrder>> {
        let mut all: Vec<HeldOrder> = Vec::new();
        loop {
            let message = v1::ListHeldOrdersRequest {
                queue: queue.to_owned(),
                page_size: 1_000,
                after: all.last().map_or_default(|last| last.ordering_key.clone()),
            };
            let page = self.query(rpc!(QueueServiceClient::list_held_orders), message).await?;
            all.extend(page.orders.into_iter().map(|order| HeldOrder {
                ordering_key: order.ordering_key,
                held_by: order.held_by,
                next: (!order.next.is_empty()).then_some(order.next),
                waiting: order.waiting,
            }));
            if !page.more {
                return Ok(all);
            }
        }
    }

    /// Lets the jobs with an ordering key continue without the dead job that was blocking them.
    pub async fn release_order(&self, queue: &str, ordering_key: &str) -> Result<()> {
        let message = v1::ReleaseOrderRequest {
            queue: queue.to_owned(),
            ordering_key: ordering_key.to_owned(),
        };
        self.change(rpc!(QueueServiceClient::release_order), message)
            .await
            .map(drop)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limit_rules_round_trip_through_proto() {
        for level in LimitLevel::ALL {
            assert_eq!(level.as_str().parse::<LimitLevel>().unwrap(), level);
            let limit = Limit::new(LimitSelector::new(level, "a*").of_tenants("acme"))
                .rate(RateLimit::per_second(5))
                .concurrency(2);
            assert_eq!(Limit::from_proto(limit.to_proto().unwrap()), limit);
        }
        assert!("galaxy".parse::<LimitLevel>().is_err());
        assert!(
            Limit::new(LimitSelector::new(LimitLevel::Key, "vip"))
                .to_proto()
                .unwrap()
                .unlimited
        );
    }
}
