//! Maps an HTTP response to the outcome of an attempt.

use std::time::{Duration, SystemTime};

use bytes::Bytes;
use muster_core::{AttemptOutcome, JobError, JobSpec, LimitKey, Name};
use reqwest::StatusCode;
use reqwest::header::{DATE, HeaderMap, RETRY_AFTER};

use super::handler::{HandlerError, millis};

/// The minimum delay before a job is sent again to an HTTP endpoint that responded that it is busy.
const WAIT_MIN: Duration = Duration::from_secs(1);
/// The maximum delay that an HTTP endpoint can request with `Retry-After`.
const WAIT_MAX: Duration = Duration::from_hours(24);

/// The header with which an endpoint's 429 response names the limit key to throttle, for jobs that have several limit
/// keys.
const LIMIT_KEY: &str = "muster-limit-key";

/// The response to an HTTP worker's request for a job, with its body read.
pub(super) struct EndpointResponse {
    pub status: StatusCode,
    pub headers: HeaderMap,
    /// The body, or `None` if it exceeded the size limit. The job can still succeed, but no result is stored.
    pub body: Option<Bytes>,
}

/// Maps an HTTP endpoint's response to the outcome of the job's attempt number `attempt`. A 429 with `Retry-After`
/// throttles one of the job's limit keys, if the response or the job determines which.
pub(super) fn outcome_of(response: EndpointResponse, job: &JobSpec, attempt: u32, now: SystemTime) -> AttemptOutcome {
    let EndpointResponse { status, headers, body } = response;
    if status.is_success() {
        return AttemptOutcome::Succeeded {
            result: body.unwrap_or_default(),
        };
    }
    let wait = retry_after(&headers, now);
    let error = JobError {
        class: format!("http_{}", status.as_u16()).into(),
        message: describe(status, body.as_deref()).into(),
        details: "".into(),
    };
    if let (StatusCode::TOO_MANY_REQUESTS, Some(wait)) = (status, wait) {
        return match throttled_key(&headers, &job.options.limits.keys) {
            Some(key) => AttemptOutcome::Throttled {
                key,
                retry_after: millis(wait),
                why: error,
                shared: false,
            },
            None => AttemptOutcome::Snoozed {
                delay: millis(wait),
                why: error,
            },
        };
    }
    let retry_after = match status {
        StatusCode::SERVICE_UNAVAILABLE => wait.unwrap_or_default(),
        StatusCode::TOO_MANY_REQUESTS => min_retry_delay(job, attempt),
        _ => Duration::ZERO,
    };
    HandlerError::Failed {
        error,
        retryable: is_retryable(status),
        retry_after,
    }
    .into()
}

/// Returns the retry delay after a 429 without a usable `Retry-After`: the minimum delay if the job's own backoff is
/// shorter, and otherwise zero, which selects the backoff.
fn min_retry_delay(job: &JobSpec, attempt: u32) -> Duration {
    let own = Duration::from_millis(job.options.backoff.wait(attempt, job.seed));
    if own < WAIT_MIN { WAIT_MIN } else { Duration::ZERO }
}

/// Returns the job's limit key that a 429 response throttles: the key that the response names, or the job's only key if
/// the response names none.
fn throttled_key(headers: &HeaderMap, keys: &[LimitKey]) -> Option<Name> {
    match (headers.get(LIMIT_KEY), keys) {
        (Some(named), _) => {
            let own = keys.iter().find(|own| own.key.as_bytes() == named.as_bytes());
            own.map(|own| own.key.clone())
        }
        (None, [only]) => Some(only.key.clone()),
        (None, _) => None,
    }
}

/// Returns whether a status may be transient. Server errors, 408 and 429 may be; other rejections and redirects are
/// permanent.
fn is_retryable(status: StatusCode) -> bool {
    status.is_server_error() || matches!(status, StatusCode::REQUEST_TIMEOUT | StatusCode::TOO_MANY_REQUESTS)
}

fn describe(status: StatusCode, body: Option<&[u8]>) -> String {
    let what = if status.is_redirection() {
        format!("endpoint returned {status}: redirects are not followed")
    } else {
        format!("endpoint returned {status}")
    };
    let start = body.unwrap_or_default();
    let start = String::from_utf8_lossy(&start[..start.len().min(512)]);
    let line = start.lines().next().unwrap_or_default().trim();
    if line.is_empty() {
        what
    } else {
        format!("{what}: {line}")
    }
}

/// Parses `Retry-After`, which holds either seconds or an HTTP date on the endpoint's clock. Returns `None` unless the
/// time is in the future, so that an endpoint that always requests an immediate retry is not called in a tight loop.
pub(crate) fn retry_after(headers: &HeaderMap, now: SystemTime) -> Option<Duration> {
    let date = |text: &str| httpdate::parse_http_date(text).ok();
    let text = |name| headers.get(name)?.to_str().ok().map(str::trim);
    let value = text(RETRY_AFTER)?;
    let wait = if let Ok(seconds) = value.parse::<u64>() {
        Duration::from_secs(seconds)
    } else {
        let answered = text(DATE).and_then(date).unwrap_or(now);
        date(value)?.duration_since(answered).ok()?
    };
    (!wait.is_zero()).then(|| wait.clamp(WAIT_MIN, WAIT_MAX))
}

#[cfg(test)]
mod tests {
    use muster_core::Backoff;
    use reqwest::header::HeaderName;

    use super::*;
    use crate::testing::spec;

    const NOW: &str = "Wed, 21 Oct 2026 07:28:00 GMT";

    fn outcome(status: u16, headers: &[(HeaderName, &str)], job: &JobSpec) -> AttemptOutcome {
        let response = EndpointResponse {
            status: StatusCode::from_u16(status).unwrap(),
            headers: headers
                .iter()
                .map(|(name, value)| (name.clone(), value.parse().unwrap()))
                .collect(),
            body: Some(Bytes::from_static(b"why\nmore")),
        };
        outcome_of(response, job, 1, httpdate::parse_http_date(NOW).unwrap())
    }

    fn check(status: u16, retry_after: Option<&str>, expected: &str) {
        let headers: Vec<_> = retry_after.map(|value| (RETRY_AFTER, value)).into_iter().collect();
        let mut job = spec(1, "call");
        job.options.backoff = Backoff::Fixed { delay: 2_000 };
        let outcome = match outcome(status, &headers, &job) {
            AttemptOutcome::Succeeded { result } => format!("succeeded {}", result.len()),
            AttemptOutcome::Failed {
                error,
                retryable,
                retry_after,
            } => {
                assert!(error.message.ends_with(": why"), "{}", error.message);
                format!("{} retryable {retryable} after {retry_after}", error.class)
            }
            AttemptOutcome::Snoozed { delay, why } => format!("snoozed {delay}: {}", why.message),
            other => format!("{other:?}"),
        };
        assert_eq!(outcome, expected, "{status} {retry_after:?}");
    }

    #[test]
    fn status_codes_map_to_outcomes() {
        check(200, None, "succeeded 8");
        check(204, None, "succeeded 8");
        check(302, None, "http_302 retryable false after 0");
        check(400, None, "http_400 retryable false after 0");
        check(404, Some("7"), "http_404 retryable false after 0");
        check(408, None, "http_408 retryable true after 0");
        check(429, None, "http_429 retryable true after 0");
        check(
            429,
            Some("7"),
            "snoozed 7000: endpoint returned 429 Too Many Requests: why",
        );
        check(
            429,
            Some("Wed, 21 Oct 2026 07:28:30 GMT"),
            "snoozed 30000: endpoint returned 429 Too Many Requests: why",
        );
        check(
            429,
            Some("99999999999"),
            "snoozed 86400000: endpoint returned 429 Too Many Requests: why",
        );
        check(500, None, "http_500 retryable true after 0");
        check(503, None, "http_503 retryable true after 0");
        check(503, Some("0"), "http_503 retryable true after 0");
        check(503, Some("120"), "http_503 retryable true after 120000");
    }

    #[test]
    fn status_429_without_future_retry_after_fails_with_backoff() {
        for useless in ["0", "Wed, 21 Oct 2020 07:28:30 GMT", NOW, "soon", "-1", ""] {
            check(429, Some(useless), "http_429 retryable true after 0");
        }
        let mut eager = spec(1, "call");
        eager.options.backoff = Backoff::Fixed { delay: 0 };
        let outcome = outcome(429, &[(RETRY_AFTER, "0")], &eager);
        assert!(
            matches!(outcome, AttemptOutcome::Failed { retry_after: 1_000, .. }),
            "{outcome:?}"
        );
    }

    #[test]
    fn retry_after_date_is_relative_to_endpoint_clock() {
        let headers = [
            (DATE, "Wed, 21 Oct 2026 07:00:00 GMT"),
            (RETRY_AFTER, "Wed, 21 Oct 2026 07:00:05 GMT"),
        ];
        let outcome = outcome(429, &headers, &spec(1, "call"));
        assert!(
            matches!(outcome, AttemptOutcome::Snoozed { delay: 5_000, .. }),
            "{outcome:?}"
        );
    }

    #[test]
    fn status_429_throttles_limit_key_of_job() {
        let check = |named: Option<&str>, keys: &[&str], expected: Option<&str>| {
            let named_key = named.map(|named| (HeaderName::from_static(LIMIT_KEY), named));
            let headers: Vec<_> = named_key.into_iter().chain([(RETRY_AFTER, "7")]).collect();
            let mut job = spec(1, "call");
            let keys = keys.iter().map(|key| LimitKey {
                key: (*key).into(),
                cost: 1,
            });
            job.options.limits.keys = keys.collect();
            let outcome = outcome(429, &headers, &job);
            let why = JobError {
                class: "http_429".into(),
                message: "endpoint returned 429 Too Many Requests: why".into(),
                details: "".into(),
            };
            let wanted = match expected {
                Some(key) => AttemptOutcome::Throttled {
                    key: key.into(),
                    retry_after: 7_000,
                    why,
                    shared: false,
                },
                None => AttemptOutcome::Snoozed { delay: 7_000, why },
            };
            assert_eq!(outcome, wanted, "{named:?} of {:?}", job.options.limits.keys);
        };
        check(None, &["api"], Some("api"));
        check(None, &[], None);
        check(None, &["api", "disk"], None);
        check(Some("disk"), &["api", "disk"], Some("disk"));
        check(Some("other"), &["api"], None);
    }
}
