//! The delays between the attempts of a job.

use std::time::Duration;

use muster_proto::v1;
use serde::Serialize;

use crate::duration::duration_to_proto;
use crate::error::Result;

/// The policy that determines the delay between a failed attempt and the next attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Backoff {
    /// Waits for the same delay after every failure.
    Fixed(Duration),
    /// Waits for `base` multiplied by the number of failures so far, up to `cap`.
    Linear {
        /// Delay after the first failure.
        base: Duration,
        /// Maximum delay.
        cap: Duration,
    },
    /// Waits for `base × 2^(failures − 1)`, up to `cap`, plus or minus a random jitter. The cluster's default policy
    /// has a base of 2 seconds, a cap of 1 hour and 20% jitter.
    Exponential {
        /// Delay after the first failure.
        base: Duration,
        /// Maximum delay.
        cap: Duration,
        /// Maximum random variation as a percentage of the delay, from 0 to 100.
        jitter_percent: u32,
    },
}

impl Backoff {
    pub(crate) fn from_proto(backoff: &v1::Backoff) -> Option<Self> {
        use v1::backoff::Policy;
        let length = |length: Option<prost_types::Duration>| Duration::try_from(length?).ok();
        Some(match backoff.policy.as_ref()? {
            Policy::Fixed(fixed) => Self::Fixed(length(fixed.delay)?),
            Policy::Linear(linear) => Self::Linear {
                base: length(linear.base)?,
                cap: length(linear.cap)?,
            },
            Policy::Exponential(exponential) => Self::Exponential {
                base: length(exponential.base)?,
                cap: length(exponential.cap)?,
                jitter_percent: exponential.jitter_percent(),
            },
            Policy::List(_) => return None,
        })
    }

    pub(crate) fn to_proto(self) -> Result<v1::Backoff> {
        use v1::backoff::Policy;
        let policy = match self {
            Self::Fixed(delay) => Policy::Fixed(v1::FixedBackoff {
                delay: Some(duration_to_proto("backoff.delay", delay)?),
            }),
            Self::Linear { base, cap } => Policy::Linear(v1::LinearBackoff {
                base: Some(duration_to_proto("backoff.base", base)?),
                cap: Some(duration_to_proto("backoff.cap", cap)?),
            }),
            Self::Exponential {
                base,
                cap,
                jitter_percent,
            } => Policy::Exponential(v1::ExponentialBackoff {
                base: Some(duration_to_proto("backoff.base", base)?),
                cap: Some(duration_to_proto("backoff.cap", cap)?),
                jitter_percent: Some(jitter_percent),
            }),
        };
        Ok(v1::Backoff { policy: Some(policy) })
    }
}

/// A [`Backoff`] or a list of delays. `Backoff` is an exhaustive public enum, so a list variant cannot be added to it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum RetryDelays {
    Policy(Backoff),
    List(Vec<Duration>),
}

impl RetryDelays {
    /// Returns the delay after this number of failures, which is at least 1. The delays must be at most 31 days.
    #[cfg(feature = "worker")]
    pub(crate) fn delay_after(&self, failures: u32) -> Duration {
        match *self {
            Self::List(ref delays) => delays
                .get(failures as usize - 1)
                .or(delays.last())
                .copied()
                .unwrap_or_default(),
            Self::Policy(Backoff::Fixed(delay)) => delay,
            Self::Policy(Backoff::Linear { base, cap }) => base.saturating_mul(failures).min(cap),
            Self::Policy(Backoff::Exponential {
                base,
                cap,
                jitter_percent,
            }) => {
                let jitter = f64::from(jitter_percent) / 100.0 * (2.0 * rand::random::<f64>() - 1.0);
                let delay = base.saturating_mul(2_u32.saturating_pow(failures - 1)).min(cap);
                delay.mul_f64(1.0 + jitter)
            }
        }
    }

    pub(super) fn into_proto(self) -> Result<v1::Backoff> {
        match self {
            Self::Policy(backoff) => backoff.to_proto(),
            Self::List(delays) => {
                let delays = delays
                    .into_iter()
                    .map(|delay| duration_to_proto("backoff_list", delay))
                    .collect::<Result<_>>()?;
                Ok(v1::Backoff {
                    policy: Some(v1::backoff::Policy::List(v1::ListBackoff { delays })),
                })
            }
        }
    }
}
