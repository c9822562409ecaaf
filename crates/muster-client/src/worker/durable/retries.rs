//! Steps with their own retries and timeout. Each failed try is stored, and followed by a durable timer.

use std::time::Duration;

use muster_proto::v1;
use serde::Serialize;
use serde::de::DeserializeOwned;
use sha2::{Digest, Sha256};

use super::calls::timer_wait;
use super::timeline::step_id;
use crate::jobs::backoff::{Backoff, RetryDelays};
use crate::jobs::id::JobId;
use crate::worker::context::Context;
use crate::worker::failure::{JobError, WAIT_MAX};
use crate::worker::step::{OnError, Tried};

const ATTEMPTS_MAX: u32 = 100;
const DELAYS_MAX: usize = 100;
const DEFAULT_BACKOFF: RetryDelays = RetryDelays::Policy(Backoff::Exponential {
    base: Duration::from_secs(1),
    cap: Duration::from_mins(1),
    jitter_percent: 0,
});
/// The longest step name that is used unchanged in the names of its tries, and the prefix that remains of a longer one.
const NAME_BYTES_MAX: usize = 96;
const PREFIX_BYTES: usize = 88;
/// The end of the name of a timer between two tries.
pub(super) const BACKOFF_SUFFIX: &str = "~wait";

/// Options for [`Context::step_with`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[must_use]
pub struct StepOptions {
    attempts: Option<u32>,
    backoff: Option<RetryDelays>,
    timeout: Option<Duration>,
    record_errors: bool,
}

impl StepOptions {
    /// Creates options with which the step behaves like [`Context::step`].
    pub fn new() -> Self {
        Self::default()
    }

    /// Runs the function up to this many times, from 1 to 100, and stores its last error.
    ///
    /// The job is suspended between tries, and each retry uses two of its 1,000 steps. [`JobError::permanent`] ends the
    /// tries, and [`JobError::retry_after`] sets the next delay.
    pub fn attempts(mut self, attempts: u32) -> Self {
        self.attempts = Some(attempts);
        self
    }

    /// Sets the policy for the delay between tries. By default, the delay doubles from 1 second up to 1 minute.
    pub fn backoff(mut self, backoff: Backoff) -> Self {
        self.backoff = Some(RetryDelays::Policy(backoff));
        self
    }

    /// Sets the delay after each failed try, as 1 to 100 delays. The last delay repeats. Replaces [`Self::backoff`].
    pub fn backoff_list(mut self, delays: impl IntoIterator<Item = Duration>) -> Self {
        self.backoff = Some(RetryDelays::List(delays.into_iter().collect()));
        self
    }

    /// Drops the function's future after this time, from 1 millisecond to 31 days. The try then fails with the class
    /// `StepTimedOut`.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = Some(timeout);
        self
    }

    /// Stores the function's error, as [`Context::step_recording_errors`] does. [`Self::attempts`] implies this.
    pub fn record_errors(mut self) -> Self {
        self.record_errors = true;
        self
    }

    fn check(&self) -> Result<(), String> {
        if let Some(attempts) = self.attempts.filter(|attempts| !(1..=ATTEMPTS_MAX).contains(attempts)) {
            return Err(format!("attempts must be from 1 to {ATTEMPTS_MAX}, got {attempts}"));
        }
        let timeouts = Duration::from_millis(1)..=WAIT_MAX;
        if let Some(timeout) = self.timeout.filter(|timeout| !timeouts.contains(timeout)) {
            return Err(format!(
                "timeout must be from 1 millisecond to 31 days, got {timeout:?}"
            ));
        }
        let delays = match &self.backoff {
            None => return Ok(()),
            Some(RetryDelays::List(delays)) if delays.is_empty() || delays.len() > DELAYS_MAX => {
                return Err(format!(
                    "backoff_list must have 1 to {DELAYS_MAX} delays, got {}",
                    delays.len()
                ));
            }
            Some(RetryDelays::Policy(Backoff::Exponential { jitter_percent, .. })) if *jitter_percent > 100 => {
                return Err(format!(
                    "backoff.jitter_percent must be at most 100, got {jitter_percent}"
                ));
            }
            Some(RetryDelays::List(delays)) => delays.as_slice(),
            Some(RetryDelays::Policy(Backoff::Fixed(delay))) => &[*delay],
            Some(RetryDelays::Policy(Backoff::Linear { base, cap } | Backoff::Exponential { base, cap, .. })) => {
                &[*base, *cap]
            }
        };
        let too_long = delays.iter().find(|delay| **delay > WAIT_MAX);
        too_long.map_or(Ok(()), |delay| {
            Err(format!("a backoff delay must be at most 31 days, got {delay:?}"))
        })
    }
}

impl Context {
    /// Like [`Self::step`], but with retries or a timeout for the function.
    ///
    /// With [`StepOptions::attempts`], the error after the last try has a [`JobError::step_failure`].
    ///
    /// ```
    /// # use std::time::Duration;
    /// # use muster_client::{Context, JobError, StepOptions};
    /// # async fn charge() -> Result<String, std::io::Error> { Ok(String::new()) }
    /// # async fn handler(ctx: Context) -> Result<(), JobError> {
    /// let options = StepOptions::new().attempts(5).timeout(Duration::from_secs(10));
    /// let receipt = ctx.step_with("charge", options, charge).await?;
    /// # Ok(()) }
    /// ```
    pub async fn step_with<T, E, Fut>(
        &self,
        name: &str,
        options: StepOptions,
        mut run: impl FnMut() -> Fut,
    ) -> Result<T, JobError>
    where
        T: Serialize + DeserializeOwned,
        Fut: Future<Output = Result<T, E>>,
        JobError: From<E>,
    {
        let invalid = |why| JobError::permanent(format!("step {name:?} has an invalid option: {why}"));
        options.check().map_err(|why| invalid(why).with_class("StepNotKept"))?;
        let attempts = options.attempts.unwrap_or(1);
        if attempts > 1 {
            self.steps().waits().check_may_wait()?;
        }
        let reservation = self.steps().reserve(name)?;
        let _unfinished = self.steps().waits().prevent_continuation(name);
        let mut number = 1;
        loop {
            let try_name = try_name(name, number, self.job_id());
            let on_error = if number < attempts {
                OnError::Retry(&try_name)
            } else if options.record_errors || options.attempts.is_some() {
                OnError::Store
            } else {
                OnError::Return
            };
            let function = || with_timeout::<T, E>(name, options.timeout, run());
            let requested = match self.try_step::<T, JobError, _>(name, on_error, function).await? {
                Tried::Finished(value) => return self.deliver_step(reservation, value).await,
                Tried::Retry(requested) => requested,
            };
            let backoff = options.backoff.as_ref().unwrap_or(&DEFAULT_BACKOFF);
            let delay = requested.unwrap_or_else(|| backoff.delay_after(number));
            self.wait_for_retry(&try_name, delay.min(WAIT_MAX)).await?;
            self.steps().free_names_within(name);
            number += 1;
        }
    }

    async fn wait_for_retry(&self, try_name: &str, delay: Duration) -> Result<(), JobError> {
        let id = step_id(&format!("{try_name}{BACKOFF_SUFFIX}"));
        self.open_wait(&id, v1::StepType::Timer, false, || timer_wait(delay))
            .await?;
        self.steps().waits().wait(vec![id.clone()], 1).await?;
        self.mark_read(&id);
        Ok(())
    }
}

async fn with_timeout<T, E>(
    name: &str,
    timeout: Option<Duration>,
    function: impl Future<Output = Result<T, E>>,
) -> Result<T, JobError>
where
    JobError: From<E>,
{
    let Some(timeout) = timeout else {
        return Ok(function.await?);
    };
    match tokio::time::timeout(timeout, function).await {
        Ok(result) => Ok(result?),
        Err(_) => Err(JobError::retry(format!("step {name:?} timed out after {timeout:?}")).with_class("StepTimedOut")),
    }
}

/// Returns the name under which a failed try is stored. It depends on the job's ID, so that a redrive gets new tries.
fn try_name(name: &str, number: u32, job: JobId) -> String {
    let job = job.to_string();
    let suffix = &job[job.len() - 8..];
    format!("{}~{number}~{suffix}", shortened(name))
}

/// Returns a form of the name that leaves space for the suffix of a derived name.
pub(super) fn shortened(name: &str) -> String {
    if name.len() <= NAME_BYTES_MAX {
        return name.to_owned();
    }
    let (prefix, hash) = (&name[..name.floor_char_boundary(PREFIX_BYTES)], Sha256::digest(name));
    format!(
        "{prefix}{:08x}",
        u32::from_be_bytes([hash[0], hash[1], hash[2], hash[3]])
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_name_is_shortened_at_a_character_boundary() {
        let job = "0190a1b2-c3d4-7e5f-8a6b-7c8d9e0f1a2b".parse().unwrap();
        assert_eq!(try_name("charge", 2, job), "charge~2~9e0f1a2b");
        let shortened = format!("a{}a88a99ff~100~9e0f1a2b", "ä".repeat(43));
        assert_eq!(try_name(&format!("a{}", "ä".repeat(60)), 100, job), shortened);
    }
}
