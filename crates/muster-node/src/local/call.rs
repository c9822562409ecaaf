//! Sends one request for an `http` worker, reads the response and describes any failure.

use std::time::{Duration, SystemTime};

use bytes::{Bytes, BytesMut};
use muster_core::AttemptOutcome;
use muster_core::ranges::RESULT_BYTES_MAX;
use muster_text::duration;
use reqwest::{RequestBuilder, Response, Url};
use tokio::time::Instant;

use super::address::PrivateAddress;
use super::connections::Connections;
use super::handler::{HandlerError, JobContext, timed_out};
use super::http::CONNECT_TIMEOUT;
use super::outcome::{EndpointResponse, outcome_of};

/// An HTTP worker resends a request if a reused connection closes within this time, because the endpoint closed it for
/// being idle. A later close means that the endpoint had started on the job.
const IDLE_CLOSE_WINDOW: Duration = Duration::from_secs(1);

/// The time limit of an HTTP worker's request: the worker's timeout or the attempt's remaining time, whichever is
/// shorter.
pub(super) struct Limit {
    pub time: Duration,
    /// True if the limit comes from the attempt's timeout, which expires before the HTTP worker's own timeout.
    of_attempt: bool,
}

impl Limit {
    /// Creates a request's time limit as the shorter of the HTTP worker's timeout and `left`, the attempt's remaining
    /// time if it has a timeout.
    pub(super) fn new(worker: Duration, left: Option<Duration>) -> Self {
        match left {
            Some(left) if left < worker => Self {
                time: left,
                of_attempt: true,
            },
            _ => Self {
                time: worker,
                of_attempt: false,
            },
        }
    }

    /// Describes how long the request's time limit was and which timeout set it, for an error message.
    fn describe(&self, job: &JobContext) -> String {
        let attempt = Duration::from_millis(job.job.options.attempt_timeout);
        if self.of_attempt {
            return format!("the attempt timeout of {}", duration::show(attempt));
        }
        let worker = format!("{}, the timeout of the HTTP worker", duration::show(self.time));
        if attempt.is_zero() {
            return worker;
        }
        format!("{worker}; the attempt timeout was {}", duration::show(attempt))
    }
}

pub(super) async fn call(
    request: RequestBuilder,
    job: &JobContext,
    connections: &Connections,
    limit: &Limit,
    url_is_secret: bool,
) -> AttemptOutcome {
    let redact = |error: reqwest::Error| if url_is_secret { error.without_url() } else { error };
    let mut response = match send(request, connections).await {
        Ok(response) => response,
        Err(error) => return failed(&redact(error), job, limit),
    };
    let (status, headers) = (response.status(), response.headers().clone());
    let body = match read(&mut response).await {
        Ok(body) => body,
        // The status already indicates a failure, so an unreadable body does not matter.
        Err(_) if !status.is_success() => None,
        Err(error) => return failed(&redact(error), job, limit),
    };
    // Error pages often repeat the URL's path.
    let body = body.filter(|body| !url_is_secret || is_error_code(body, response.url()));
    if body.is_none() && status.is_success() && !url_is_secret {
        tracing::warn!(
            url = %response.url(),
            "the response exceeds {RESULT_BYTES_MAX} bytes and was not stored as the result"
        );
    }
    let completed = EndpointResponse { status, headers, body };
    outcome_of(completed, &job.job, job.attempt, SystemTime::now())
}

/// Returns whether a response body is only an error code such as Slack's `channel_not_found`, which can be stored
/// without revealing a secret URL.
fn is_error_code(body: &[u8], url: &Url) -> bool {
    let is_word = body.iter().all(|byte| matches!(byte, b'a'..=b'z' | b'_'));
    is_word && !url.as_str().contains(&*String::from_utf8_lossy(body))
}

/// Sends an HTTP request, and retries if the endpoint closed the reused idle connection at the same moment.
async fn send(request: RequestBuilder, connections: &Connections) -> Result<Response, reqwest::Error> {
    let started = Instant::now();
    loop {
        // Cloning the request shares its body without copying it.
        let Some(copy) = request.try_clone() else {
            return request.send().await;
        };
        match copy.send().await {
            Ok(response) => {
                connections.note_response(&response);
                return Ok(response);
            }
            Err(error) if connections.was_closed(&error) && started.elapsed() < IDLE_CLOSE_WINDOW => {}
            Err(error) => return Err(error),
        }
    }
}

/// Reads the response body. Returns `None` if it is too large.
async fn read(response: &mut Response) -> Result<Option<Bytes>, reqwest::Error> {
    let mut body = BytesMut::new();
    while let Some(chunk) = response.chunk().await? {
        if body.len() + chunk.len() > RESULT_BYTES_MAX {
            return Ok(None);
        }
        body.extend_from_slice(&chunk);
    }
    Ok(Some(body.freeze()))
}

fn failed(error: &reqwest::Error, job: &JobContext, limit: &Limit) -> AttemptOutcome {
    if error.is_timeout() {
        let url = error.url().map_or("the endpoint", Url::as_str);
        if error.is_connect() && limit.time > CONNECT_TIMEOUT {
            let text = format!("could not connect to {url} within {}", duration::show(CONNECT_TIMEOUT));
            return HandlerError::retry("timeout", text).into();
        }
        return timed_out(
            &job.job,
            format!("no complete response from {url} within {}", limit.describe(job)),
        );
    }
    let mut text = error.to_string();
    let mut source = std::error::Error::source(error);
    let mut private = false;
    while let Some(cause) = source {
        private |= cause.is::<PrivateAddress>();
        text = format!("{text}: {cause}");
        source = cause.source();
    }
    if private {
        return HandlerError::fatal("private_address", text).into();
    }
    let class = if error.is_connect() { "connect" } else { "http" };
    HandlerError::retry(class, text).into()
}
