//! Quotas, which limit the jobs that a tenant enqueues. Limits (`limit.rs`) control when jobs start.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::event::EventWait;
use crate::jobs::blob::BLOB_BYTES;
use crate::jobs::job::{JobExtras, JobSpec};
use crate::protocol::ids::{Millis, Timestamp};
use crate::tenants::gcra;
use crate::tenants::limit::RateLimit;

/// The suggested retry delay for a quota that frees up when jobs finish, which cannot be predicted.
const RETRY_AFTER: Millis = 1_000;

/// The quotas of one tenant. By default there are none, which is represented by 0 or `None`.
///
/// Lowering a quota below the current usage removes no jobs. New jobs are rejected until enough jobs have finished.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Quota {
    /// The maximum number of live jobs. Running jobs count too, because they may have to wait again.
    pub jobs_max: u64,
    /// The maximum total size of live jobs, as measured by [`JobSpec::bytes`].
    pub bytes_max: u64,
    /// The maximum enqueue rate. Each accepted job consumes one token.
    pub enqueue_rate: Option<RateLimit>,
    /// The maximum number of schedules; 0 means [`crate::ranges::SCHEDULES_DEFAULT`].
    pub schedules_max: u32,
}

/// A tenant's usage of its quotas.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct QuotaUse {
    /// The number of live jobs.
    pub jobs: u64,
    /// The total size of live jobs in bytes.
    pub bytes: u64,
    /// The state of the enqueue rate quota: its theoretical arrival time (see `gcra`).
    pub arrival: u128,
}

/// Identifies one of a tenant's quotas.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[repr(u8)]
pub enum QuotaBound {
    /// The number of live jobs.
    Jobs = 0,
    /// The total size of live jobs.
    Bytes = 1,
    /// The enqueue rate.
    EnqueueRate = 2,
    /// The number of schedules.
    Schedules = 3,
}

impl QuotaBound {
    /// Returns the name of the setting in the Protobuf API.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Jobs => "jobs_max",
            Self::Bytes => "bytes_max",
            Self::EnqueueRate => "enqueue_rate",
            Self::Schedules => "schedules_max",
        }
    }
}

/// Describes how a request would exceed a quota.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Excess {
    /// The quota that would be exceeded.
    pub bound: QuotaBound,
    /// The usage that the request would result in. For the enqueue rate, this is the number of tokens consumed and not
    /// yet replenished.
    pub value: u64,
    /// The usage that the quota permits. For the enqueue rate, this is the burst.
    pub limit: u64,
    /// The delay after which a retry may succeed; 0 if it never can, because the call alone exceeds the quota.
    pub retry_after: Millis,
}

impl fmt::Display for Excess {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            bound, value, limit, ..
        } = self;
        let what = bound.as_str();
        match bound {
            QuotaBound::Jobs => write!(
                f,
                "its {what} quota is {limit} live jobs, and this job would make {value}"
            ),
            QuotaBound::Bytes => write!(
                f,
                "its {what} quota is {limit} bytes, and its live jobs would use {value} bytes"
            ),
            QuotaBound::EnqueueRate => write!(
                f,
                "its {what} quota is temporarily exhausted: this would use {value} of a burst of {limit}"
            ),
            QuotaBound::Schedules => write!(
                f,
                "its {what} quota is {limit} schedules, and this schedule would make {value}"
            ),
        }
    }
}

impl Quota {
    /// Returns whether no quota is set.
    pub fn is_unbounded(&self) -> bool {
        *self == Self::default()
    }

    /// Adds a job of `bytes` bytes to `used`, or returns the quota that it would exceed at `now`. `together` is the
    /// number of jobs and bytes that the same call has already added and that must be accepted atomically with this
    /// job.
    pub fn admit(&self, used: &mut QuotaUse, together: (u64, u64), bytes: u64, now: Timestamp) -> Result<(), Excess> {
        let (jobs, all_bytes) = (used.jobs + 1, used.bytes.saturating_add(bytes));
        let (own_jobs, own_bytes) = (together.0 + 1, together.1.saturating_add(bytes));
        let excess = |bound, value, limit, own: u64, after| {
            let retry_after = if own > limit { 0 } else { after };
            Err(Excess {
                bound,
                value,
                limit,
                retry_after,
            })
        };
        if self.jobs_max != 0 && jobs > self.jobs_max {
            return excess(QuotaBound::Jobs, jobs, self.jobs_max, own_jobs, RETRY_AFTER);
        }
        if self.bytes_max != 0 && all_bytes > self.bytes_max {
            return excess(QuotaBound::Bytes, all_bytes, self.bytes_max, own_bytes, RETRY_AFTER);
        }
        if let Some(rate) = &self.enqueue_rate {
            let at = gcra::admits_at(rate, used.arrival, 1);
            if at > now {
                let burst = u64::from(rate.burst);
                return excess(QuotaBound::EnqueueRate, burst + 1, burst, own_jobs, at - now);
            }
            used.arrival = gcra::take(rate, used.arrival, now, 1);
        }
        used.jobs = jobs;
        used.bytes = all_bytes;
        Ok(())
    }

    /// Returns the number of jobs that the enqueue rate admits at once at `now`, or `None` if there is no rate quota.
    pub fn tokens(&self, used: &QuotaUse, now: Timestamp) -> Option<u32> {
        self.enqueue_rate.map(|rate| gcra::level(&rate, used.arrival, now))
    }
}

impl JobSpec {
    /// Returns the bytes that count towards the tenant's quota: the payload, metadata and keys, plus the hooks
    /// and the awaited event.
    #[inline]
    pub fn bytes(&self) -> u64 {
        let metadata: usize = self.metadata.iter().map(|(key, value)| key.len() + value.len()).sum();
        let key = self.idempotency_key.as_ref().map_or(0, |key| key.len());
        let order = self.ordering.as_ref().map_or(0, |ordering| ordering.key.len());
        let extras = self.extras.as_ref();
        let rest = extras.map_or(self.payload.data.len() as u64, |extras| {
            self.payload_and_extras_bytes(extras)
        });
        (metadata + key + order) as u64 + rest
    }

    // Inlining would slow down `bytes` for the jobs without extras.
    #[inline(never)]
    fn payload_and_extras_bytes(&self, extras: &JobExtras) -> u64 {
        let hooks: u64 = extras.hooks().map(JobSpec::bytes).sum();
        let unique = self.unique_or_yielded().map_or(0, |unique| unique.key.len());
        // A payload in the object store counts only as the size of its reference.
        let payload = self.blob().map_or(self.payload.data.len(), |_| BLOB_BYTES);
        let wait = self.wait().map_or(0, EventWait::bytes);
        let message = extras.sqs.as_ref().map_or(0, |message| message.bytes());
        (payload + unique + wait + message) as u64 + hooks
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn used(jobs: u64, bytes: u64) -> QuotaUse {
        QuotaUse {
            jobs,
            bytes,
            arrival: 0,
        }
    }

    #[test]
    fn usage_changes_only_when_job_is_admitted() {
        let quota = Quota {
            jobs_max: 2,
            bytes_max: 100,
            ..Quota::default()
        };
        let mut now = used(0, 0);
        assert_eq!(quota.admit(&mut now, (0, 0), 60, 5), Ok(()));
        assert_eq!(now, used(1, 60));
        let excess = quota.admit(&mut now, (0, 0), 41, 5).expect_err("101 bytes");
        assert_eq!(
            (excess.bound, excess.value, excess.limit, excess.retry_after),
            (QuotaBound::Bytes, 101, 100, RETRY_AFTER)
        );
        assert_eq!(quota.admit(&mut now, (0, 0), 40, 5), Ok(()));
        let excess = quota.admit(&mut now, (0, 0), 0, 5).expect_err("a third job");
        assert_eq!((excess.bound, excess.value, excess.limit), (QuotaBound::Jobs, 3, 2));
        assert_eq!(now, used(2, 100));
    }

    #[test]
    fn call_larger_than_quota_is_not_retryable() {
        let quota = Quota {
            jobs_max: 2,
            bytes_max: 100,
            enqueue_rate: Some(RateLimit {
                count: 1,
                period: 1_000,
                burst: 1,
            }),
            ..Quota::default()
        };
        let never = |used: QuotaUse, together, bytes| {
            let excess = quota.admit(&mut used.clone(), together, bytes, 7_000);
            excess.expect_err("too much").retry_after == 0
        };
        assert!(never(used(0, 0), (0, 0), 101));
        assert!(never(used(0, 0), (1, 60), 101));
        assert!(never(used(2, 0), (2, 0), 1));
        assert!(!never(used(2, 0), (1, 0), 1));
        // The second of two jobs that must be accepted together finds the burst of 1 exhausted.
        let mut now = used(0, 0);
        assert_eq!(quota.admit(&mut now, (0, 0), 1, 7_000), Ok(()));
        assert!(never(now, (1, 1), 1));
        assert!(!never(now, (0, 0), 1));
    }

    #[test]
    fn rate_rejection_reports_retry_delay() {
        let quota = Quota {
            enqueue_rate: Some(RateLimit {
                count: 10,
                period: 1_000,
                burst: 3,
            }),
            ..Quota::default()
        };
        let mut now = QuotaUse::default();
        for left in [2, 1, 0] {
            assert_eq!(quota.admit(&mut now, (0, 0), 1, 50_000), Ok(()));
            assert_eq!(quota.tokens(&now, 50_000), Some(left));
        }
        let excess = quota.admit(&mut now, (0, 0), 1, 50_040).expect_err("too fast");
        assert_eq!((excess.value, excess.limit, excess.retry_after), (4, 3, 60));
        assert_eq!(quota.admit(&mut now, (0, 0), 1, 50_100), Ok(()));
        assert_eq!(now.jobs, 4);
    }

    #[test]
    fn default_quota_admits_everything() {
        let quota = Quota::default();
        assert!(quota.is_unbounded());
        let mut now = used(u64::MAX - 1, u64::MAX);
        assert_eq!(quota.admit(&mut now, (0, 0), u64::MAX, 0), Ok(()));
    }
}
