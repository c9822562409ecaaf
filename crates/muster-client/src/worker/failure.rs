//! The error type that handlers return.

use crate::truncate::truncate_middle;
use std::error::Error;
use std::fmt;
use std::io;
use std::time::Duration;

use muster_proto::v1;
use muster_proto::v1::attempt_report::Outcome;

use super::durable::{StepFailed, Suspension};

/// The protocol's limits on the class, message, details and retry delay of a handler's error. Longer strings are
/// truncated, and longer delays are capped.
const CLASS_MAX: usize = 128;
const MESSAGE_MAX: usize = 4 << 10;
const DETAILS_MAX: usize = 16 << 10;
pub(super) const WAIT_MAX: Duration = Duration::from_hours(31 * 24);

/// An error from a handler, which also determines what happens to the job next.
///
/// Any [`std::error::Error`], boxed error, `anyhow` error or string converts into a retryable `JobError`, so handlers
/// can use `?`. The error class is then the name of the error's type or, for a [`std::io::Error`], its kind.
#[derive(Clone, PartialEq, Eq)]
#[must_use]
pub struct JobError {
    disposition: Disposition,
    class: String,
    message: String,
    details: String,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Disposition {
    Retry(Option<Duration>),
    Permanent,
    Snooze(Duration),
    Throttled(String, Duration),
    Cancelled,
    Preempted,
    Crashed,
    Suspended(Box<Suspension>),
    /// The handler has asked for the next generation, which its context holds.
    Continued,
    StepFailed(Box<FailedSteps>),
}

/// The stored failures that one step call returned to the handler.
#[derive(Clone, Debug, PartialEq, Eq)]
struct FailedSteps {
    first: StepFailed,
    /// The steps that a redrive runs again if the handler returns this error.
    names: Vec<String>,
    /// The number of step calls that the handler had made when it first received one of these failures.
    calls: u64,
}

impl JobError {
    fn new(disposition: Disposition, class: &str, message: impl Into<String>) -> Self {
        Self {
            disposition,
            class: class.to_owned(),
            message: message.into(),
            details: String::new(),
        }
    }

    /// Fails the attempt. The job is retried after its backoff until it has no attempts left.
    pub fn retry(message: impl Into<String>) -> Self {
        Self::new(Disposition::Retry(None), "Retry", message)
    }

    /// Fails the attempt and retries the job after the given delay, which is capped at 31 days.
    pub fn retry_after(after: Duration, message: impl Into<String>) -> Self {
        Self::new(Disposition::Retry(Some(after)), "Retry", message)
    }

    /// Fails the job permanently. It becomes dead immediately and is not retried.
    pub fn permanent(message: impl Into<String>) -> Self {
        Self::new(Disposition::Permanent, "Permanent", message)
    }

    /// Postpones the job by `delay`, which is capped at 31 days. The attempt does not count towards the job's maximum.
    pub fn snooze(delay: Duration) -> Self {
        Self::new(Disposition::Snooze(delay), "Snooze", "")
    }

    /// Reports that a downstream service is throttling requests, for example with HTTP 429.
    ///
    /// No job with the limit key `key` starts until `retry_after` (1 millisecond to 31 days) has elapsed, and the
    /// attempt does not count towards the job's maximum. If the job does not have this key, only this job is delayed.
    pub fn throttled(key: impl Into<String>, retry_after: Duration) -> Self {
        Self::new(Disposition::Throttled(key.into(), retry_after), "Throttled", "")
    }

    /// Reports that the handler stopped in response to a cancellation request. See [`crate::Context::cancelled`].
    pub fn cancelled() -> Self {
        Self::new(Disposition::Cancelled, "Cancelled", "")
    }

    /// Hands the job back unfinished, because something other than the job interrupted it. The job becomes available
    /// immediately, and the attempt does not count.
    pub fn preempted() -> Self {
        Self::new(Disposition::Preempted, "Preempted", "")
    }

    pub(super) fn invalid_payload(message: String) -> Self {
        Self::new(Disposition::Permanent, "InvalidPayload", message)
    }

    /// Creates the error for an attempt that was running while the handlers' runtime was blocked. The cluster counts it
    /// as a crash instead of a failure.
    pub(super) fn blocked() -> Self {
        let message = "the worker's Tokio runtime was blocked while this attempt was running; use `blocking_handler` or \
            `spawn_blocking` for code that blocks its thread";
        Self::new(Disposition::Crashed, "WorkerBlocked", message)
    }

    pub(super) fn suspended(suspension: Suspension) -> Self {
        let message = "the job has been suspended until its steps complete";
        Self::new(Disposition::Suspended(Box::new(suspension)), "Suspended", message)
    }

    pub(super) fn continued() -> Self {
        Self::new(
            Disposition::Continued,
            "Continued",
            "the job continues with a new payload",
        )
    }

    pub(super) fn is_continuation(&self) -> bool {
        self.disposition == Disposition::Continued
    }

    /// If this is a suspension, returns the awaited steps and how many of them must complete.
    pub(super) fn suspension(&self) -> Option<(&[v1::StepId], u32)> {
        match &self.disposition {
            Disposition::Suspended(suspension) => Some((suspension.steps.as_slice(), suspension.count)),
            _ => None,
        }
    }

    /// Creates the error for a stored failure that the handler first read after it had made `calls` step calls.
    pub(super) fn step_failed(first: StepFailed, calls: u64) -> Self {
        let cause = format!("{}: {}", first.class, first.message);
        let (class, message) = match first.child {
            Some(child) => (
                "ChildFailed",
                format!(
                    "the child job of step {:?} finished as {}: {cause}",
                    first.name, child.state
                ),
            ),
            None => ("StepFailed", format!("step {:?} failed: {cause}", first.name)),
        };
        let names = vec![first.name.clone()];
        let failed = Box::new(FailedSteps { first, names, calls });
        Self::new(Disposition::StepFailed(failed), class, message)
    }

    /// Adds the failed steps of another error from the same step call.
    pub(super) fn with_failed_steps_of(mut self, other: Self) -> Self {
        if let (Disposition::StepFailed(own), Disposition::StepFailed(other)) =
            (&mut self.disposition, other.disposition)
        {
            own.names.extend(other.names);
            own.calls = own.calls.min(other.calls);
        }
        self
    }

    /// Finalises the error of a handler that made `calls` step calls in total. A handler that made a call after a step
    /// failed has compensated for that step, so a redrive must not run it again.
    pub(super) fn after_step_calls(mut self, calls: u64) -> Self {
        if let Disposition::StepFailed(failed) = &mut self.disposition
            && failed.calls != calls
        {
            failed.names.clear();
        }
        self
    }

    /// Returns the stored failure if this error came from a child job that did not succeed, from
    /// [`crate::Context::step_recording_errors`], from a step that has used its [attempts](crate::StepOptions::attempts),
    /// or from a step whose result exceeded the limits on steps.
    ///
    /// Every replay of the handler receives the same failure, so it is safe to handle. Propagate all other errors of step
    /// calls. If the handler returns this error, the job becomes dead immediately.
    pub fn step_failure(&self) -> Option<&StepFailed> {
        match &self.disposition {
            Disposition::StepFailed(failed) => Some(&failed.first),
            _ => None,
        }
    }

    /// Returns the class and message to store for a step that returned this error, or `None` if the error postpones or
    /// stops the job instead of describing a failure.
    pub(super) fn to_step_error(&self) -> Option<v1::JobError> {
        let is_failure = matches!(
            self.disposition,
            Disposition::Retry(_) | Disposition::Permanent | Disposition::StepFailed(_)
        );
        is_failure.then(|| v1::JobError {
            class: truncate_text(self.class.clone(), CLASS_MAX),
            message: truncate_text(self.message.clone(), MESSAGE_MAX),
            details: String::new(),
        })
    }

    /// If another try of a step could succeed, returns the delay that the error requests, if any.
    #[allow(clippy::option_option, reason = "a retry may have no delay of its own")]
    pub(super) fn retry_delay(&self) -> Option<Option<Duration>> {
        match self.disposition {
            Disposition::Retry(delay) => Some(delay),
            _ => None,
        }
    }

    /// Returns true for an ordinary error, as opposed to an outcome that the handler chose.
    pub(super) fn is_propagated(&self) -> bool {
        self.disposition == Disposition::Retry(None) && self.class != "Retry"
    }

    /// Sets the error class, which is used to group dead jobs. It is truncated to 128 bytes.
    pub fn with_class(mut self, class: impl Into<String>) -> Self {
        self.class = class.into();
        self
    }

    /// Sets the human-readable message that is shown with the job. It is truncated to 4 KiB.
    pub fn with_message(mut self, message: impl Into<String>) -> Self {
        self.message = message.into();
        self
    }

    /// Attaches a stack trace or other long diagnostic text, which the dashboard and `muster job get --details` show. Text longer
    /// than 16 KiB (12,000 bytes for an encrypted job) is truncated in the middle. It does not affect the grouping of dead jobs.
    pub fn with_details(mut self, details: impl Into<String>) -> Self {
        self.details = details.into();
        self
    }

    /// Returns the text that was set with [`Self::with_details`].
    pub fn details(&self) -> &str {
        &self.details
    }

    /// Returns the error class.
    pub fn class(&self) -> &str {
        &self.class
    }

    /// Returns the human-readable message.
    pub fn message(&self) -> &str {
        &self.message
    }

    /// Returns true if the job was snoozed, throttled, suspended, continued or handed back, which is not a failure.
    #[cfg(feature = "opentelemetry")]
    pub(crate) fn is_postponement(&self) -> bool {
        matches!(
            self.disposition,
            Disposition::Snooze(_)
                | Disposition::Throttled(..)
                | Disposition::Suspended(..)
                | Disposition::Continued
                | Disposition::Preempted
        )
    }

    pub(super) fn panicked(payload: &(dyn std::any::Any + Send)) -> Self {
        let text = payload
            .downcast_ref::<&str>()
            .map(|text| (*text).to_owned())
            .or_else(|| payload.downcast_ref::<String>().cloned())
            .unwrap_or_else(|| "the handler panicked".to_owned());
        Self::new(Disposition::Retry(None), "Panic", text)
    }

    /// Converts the error to the outcome that is reported to the cluster. `limit_keys` are the job's limit keys.
    pub(super) fn into_outcome(self, limit_keys: &[String]) -> Outcome {
        let mut message = self.message;
        if message.is_empty() {
            message = match &self.disposition {
                Disposition::Snooze(_) => "snoozed by the handler".to_owned(),
                Disposition::Throttled(key, _) => format!("throttled on limit key {key}"),
                _ => message,
            };
        }
        let error = Some(v1::JobError {
            class: truncate_text(self.class, CLASS_MAX),
            message: truncate_text(message, MESSAGE_MAX),
            details: truncate_middle(self.details, DETAILS_MAX),
        });
        let crashed = self.disposition == Disposition::Crashed;
        let failed = |not_retryable, retry_after| v1::Failed {
            error: error.clone(),
            not_retryable,
            retry_after,
            crashed,
            failed_steps: Vec::new(),
        };
        match self.disposition {
            // A continuation reaches this point only if it was created for another attempt.
            Disposition::Permanent | Disposition::Continued => Outcome::Failed(failed(true, None)),
            Disposition::Retry(after) => Outcome::Failed(failed(false, after.and_then(capped_delay))),
            Disposition::Crashed => Outcome::Failed(failed(false, None)),
            Disposition::StepFailed(steps) => Outcome::Failed(v1::Failed {
                failed_steps: steps.names,
                ..failed(true, None)
            }),
            Disposition::Suspended(suspension) => Outcome::Suspended(suspension.into_proto()),
            Disposition::Cancelled => Outcome::Cancelled(v1::AttemptCancelled {}),
            Disposition::Preempted => Outcome::Preempted(v1::Preempted {}),
            Disposition::Snooze(delay) => Outcome::Snoozed(v1::Snoozed {
                delay: capped_delay(delay),
                error,
            }),
            Disposition::Throttled(key, retry_after) => Outcome::Throttled(v1::Throttled {
                // The cluster ignores a key that the job does not have, and would reject a malformed key.
                key: if limit_keys.contains(&key) { key } else { String::new() },
                retry_after: capped_delay(retry_after.max(Duration::from_millis(1))),
                error,
            }),
        }
    }
}

impl fmt::Debug for JobError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("JobError")
            .field("fate", &self.disposition)
            .field("class", &self.class)
            .field("message", &self.message)
            .finish_non_exhaustive()
    }
}

impl fmt::Display for JobError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.class, self.message)
    }
}

// `JobError` does not implement `Error`, because this impl would then conflict with `From<T> for T`. The `Into` bound
// also accepts types that do not implement `Error`: boxed errors, `anyhow` errors and strings.
impl<E: Into<Box<dyn Error + Send + Sync>> + 'static> From<E> for JobError {
    fn from(error: E) -> Self {
        let error: Box<dyn Error + Send + Sync> = error.into();
        let mut message = error.to_string();
        let mut source = error.source();
        while let Some(cause) = source {
            message.push_str(": ");
            message.push_str(&cause.to_string());
            source = cause.source();
        }
        let class = match error.downcast_ref::<io::Error>() {
            Some(error) => format!("{:?}", error.kind()),
            None => class_of(std::any::type_name::<E>()),
        };
        Self::new(Disposition::Retry(None), &class, message)
    }
}

/// Returns the error class for a type, which is its name without the path. Many crates name their error type `Error`,
/// so that name is prefixed with the crate's name.
fn class_of(type_name: &str) -> String {
    let path = type_name.split('<').next().unwrap_or(type_name);
    let name = path.rsplit("::").next().unwrap_or(path);
    match name {
        // These names do not describe the underlying error.
        "Box" | "String" | "Cow" | "&str" => "Error".to_owned(),
        "Error" => format!("{}::Error", path.split("::").next().unwrap_or(path)),
        _ => name.to_owned(),
    }
}

fn capped_delay(time: Duration) -> Option<prost_types::Duration> {
    time.min(WAIT_MAX).try_into().ok()
}

fn truncate_text(mut text: String, bytes_max: usize) -> String {
    text.truncate(text.floor_char_boundary(bytes_max));
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    fn failing<E: Into<JobError>>(error: E) -> Result<(), JobError> {
        Err(error.into())
    }

    #[test]
    fn errors_convert_with_their_type_and_causes() {
        let check = |result: Result<(), JobError>, class: &str, message: &str| {
            let error = result.unwrap_err();
            assert_eq!((error.class(), error.message()), (class, message));
            assert!(matches!(error.into_outcome(&[]), Outcome::Failed(failed) if !failed.not_retryable));
        };
        check(failing(io::Error::other("disk full")), "Other", "disk full");
        check(
            failing(io::Error::new(io::ErrorKind::NotFound, "no file")),
            "NotFound",
            "no file",
        );
        check(
            failing("x".parse::<u32>().unwrap_err()),
            "ParseIntError",
            "invalid digit found in string",
        );
        let boxed: Box<dyn Error + Send + Sync> = Box::new(io::Error::from(io::ErrorKind::TimedOut));
        check(failing(boxed), "TimedOut", "timed out");
        let json = serde_json::from_str::<u32>("x").unwrap_err();
        check(failing(json), "serde_json::Error", "expected value at line 1 column 1");
        let context = anyhow::anyhow!("no such row").context("loading the order");
        check(failing(context), "anyhow::Error", "loading the order: no such row");
        check(failing("no such order"), "Error", "no such order");
    }

    #[test]
    fn outcomes_are_clamped_to_values_that_cluster_accepts() {
        let longest = Some(WAIT_MAX.try_into().unwrap());
        let Outcome::Snoozed(snoozed) = JobError::snooze(Duration::MAX).into_outcome(&[]) else {
            panic!("not snoozed")
        };
        assert_eq!(snoozed.delay, longest);
        let Outcome::Failed(failed) = JobError::retry_after(Duration::MAX, "later").into_outcome(&[]) else {
            panic!("not failed")
        };
        assert_eq!(failed.retry_after, longest);
        let keys = ["stripe:acct_7".to_owned()];
        for (key, reported) in [("stripe:acct_7", "stripe:acct_7"), ("not a key", "")] {
            let Outcome::Throttled(throttled) = JobError::throttled(key, Duration::ZERO).into_outcome(&keys) else {
                panic!("not throttled")
            };
            assert_eq!(throttled.key, reported);
            assert_eq!(throttled.retry_after.unwrap().nanos, 1_000_000);
        }
    }

    #[test]
    fn snoozed_and_throttled_outcomes_include_reason() {
        let check = |error: JobError, expected: [&str; 2]| {
            let (Outcome::Snoozed(v1::Snoozed { error, .. }) | Outcome::Throttled(v1::Throttled { error, .. })) =
                error.into_outcome(&[])
            else {
                panic!("failed")
            };
            let why = error.unwrap();
            assert_eq!([&*why.class, &*why.message], expected);
        };
        let wait = Duration::from_secs(1);
        check(JobError::snooze(wait), ["Snooze", "snoozed by the handler"]);
        check(
            JobError::throttled("stripe", wait),
            ["Throttled", "throttled on limit key stripe"],
        );
        check(
            JobError::snooze(wait).with_class("NoRoom").with_message("disk full"),
            ["NoRoom", "disk full"],
        );
    }

    #[test]
    fn long_text_is_truncated_at_char_boundary() {
        let error = JobError::permanent("ä".repeat(4_000)).with_class("x".repeat(200));
        let Outcome::Failed(failed) = error.into_outcome(&[]) else {
            panic!("not a failure")
        };
        let error = failed.error.unwrap();
        assert_eq!((error.class.len(), error.message.len()), (128, 4096));
        assert!(failed.not_retryable);
    }
}
