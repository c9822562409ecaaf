//! What happened in the last day.

use std::time::{Duration, SystemTime};

use muster_proto::v1;
use muster_proto::v1::stats_service_client::StatsServiceClient;

use crate::client::Client;
use crate::connection::rpc::rpc;
use crate::duration;
use crate::error::Result;
use crate::jobs::stale_reads::{Answer, Consistency, Stale, StaleReads};
use crate::jobs::views::time;

/// What happened lately, step by step.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Stats {
    /// Length of a step: a minute if it is of the last hour, else ten.
    pub step: Duration,
    /// Oldest first, without gaps. The last one is under way.
    pub points: Vec<StatsPoint>,
}

/// What happened in a step of time.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct StatsPoint {
    /// Its beginning.
    pub from: Option<SystemTime>,
    /// Jobs accepted.
    pub enqueued: u64,
    /// Attempts begun.
    pub started: u64,
    /// Jobs that ended well.
    pub succeeded: u64,
    /// Attempts that failed, timed out, or whose worker vanished.
    pub failed: u64,
    /// Jobs that died.
    pub dead: u64,
    /// Jobs cancelled.
    pub cancelled: u64,
    /// Jobs that expired.
    pub expired: u64,
    /// From when a job could start to its attempt, in the mean of the attempts begun; `None`: none began.
    pub mean_wait: Option<Duration>,
    /// The longest of these waits.
    pub longest_wait: Option<Duration>,
    /// More than 1,000 tenants did something, and the counts of this one may lack some of what it did.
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
    /// What happened in the tenant in the last `since`, 1 min to 24 h. `all_tenants`: in all of them together, which needs the right to read
    /// in all.
    pub async fn stats(&self, since: Duration, all_tenants: bool) -> Result<Stats> {
        Ok(self.read_stats(since, all_tenants, Consistency::Linearizable).await?.0)
    }

    async fn read_stats(&self, since: Duration, all_tenants: bool, consistency: Consistency) -> Result<Answer<Stats>> {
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
    /// What happened lately, as [`Client::stats`].
    pub async fn stats(&self, since: Duration, all_tenants: bool) -> Result<Stale<Stats>> {
        let answer = self.client.read_stats(since, all_tenants, Consistency::Stale).await;
        answer.map(Stale::new)
    }
}
