//! Job statistics for the last 24 hours.

use std::time::{Duration, SystemTime};

use muster_proto::v1;
use muster_proto::v1::stats_service_client::StatsServiceClient;

use crate::client::Client;
use crate::connection::rpc::rpc;
use crate::duration;
use crate::error::Result;
use crate::jobs::stale_reads::{Consistency, Stale, StaleReads, WithFreshness};
use crate::jobs::views::time;

/// A time series of recent job activity.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Stats {
    /// Length of each interval: 1 minute if the series covers at most an hour, and otherwise 10 minutes.
    pub step: Duration,
    /// One point per interval, oldest first and without gaps. The last interval is still in progress.
    pub points: Vec<StatsPoint>,
}

/// Job activity during one interval.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct StatsPoint {
    /// Start of the interval.
    pub from: Option<SystemTime>,
    /// Number of jobs that were enqueued.
    pub enqueued: u64,
    /// Number of attempts that started.
    pub started: u64,
    /// Number of jobs that succeeded.
    pub succeeded: u64,
    /// Number of attempts that failed, timed out or lost their worker.
    pub failed: u64,
    /// Number of jobs that became dead.
    pub dead: u64,
    /// Number of jobs that were cancelled.
    pub cancelled: u64,
    /// Number of jobs that expired.
    pub expired: u64,
    /// Mean time from available to started, for the attempts that started in this interval. `None` if none started.
    pub mean_wait: Option<Duration>,
    /// Longest time from available to started, among the attempts that started in this interval.
    pub longest_wait: Option<Duration>,
    /// True if the counts are lower bounds. This happens when more than 1,000 tenants were active, so that some of this
    /// tenant's activity may not have been recorded.
    pub at_least: bool,
}

impl From<v1::StatsPoint> for StatsPoint {
    fn from(point: v1::StatsPoint) -> Self {
        Self {
            from: time(point.from),
            enqueued: point.enqueued,
            started: point.started,
            succeeded: point.succeeded,
            failed: point.failed,
            dead: point.dead,
            cancelled: point.cancelled,
            expired: point.expired,
            mean_wait: point.mean_wait.and_then(|wait| wait.try_into().ok()),
            longest_wait: point.longest_wait.and_then(|wait| wait.try_into().ok()),
            at_least: point.at_least,
        }
    }
}

impl Client {
    /// Returns the tenant's job activity during the last `since`, which must be from 1 minute to 24 hours.
    ///
    /// With `all_tenants`, returns the totals for all tenants, which requires read permission in all of them.
    pub async fn stats(&self, since: Duration, all_tenants: bool) -> Result<Stats> {
        Ok(self.read_stats(since, all_tenants, Consistency::Linearizable).await?.0)
    }

    async fn read_stats(
        &self,
        since: Duration,
        all_tenants: bool,
        consistency: Consistency,
    ) -> Result<WithFreshness<Stats>> {
        let message = v1::GetStatsRequest {
            since: duration::optional("since", Some(since))?,
            all_tenants,
            consistency: consistency.to_proto(),
        };
        let response = self
            .read(consistency, rpc!(StatsServiceClient::get_stats), message)
            .await?;
        let stats = Stats {
            step: response.step.and_then(|step| step.try_into().ok()).unwrap_or_default(),
            points: response.points.into_iter().map(StatsPoint::from).collect(),
        };
        Ok((stats, response.freshness))
    }
}

impl StaleReads<'_> {
    /// Returns recent job activity. See [`Client::stats`].
    pub async fn stats(&self, since: Duration, all_tenants: bool) -> Result<Stale<Stats>> {
        let answer = self.client.read_stats(since, all_tenants, Consistency::Stale).await;
        answer.map(Stale::new)
    }
}
