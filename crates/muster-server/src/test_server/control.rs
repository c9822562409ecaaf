//! The JSON-over-HTTP endpoint through which a test controls the server. `docs/guides/testing.md` is its reference.

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::{Request, State};
use axum::http::header::CONTENT_TYPE;
use axum::http::{Method, StatusCode};
use axum::response::IntoResponse;
use muster_core::Timestamp;
use muster_text::duration;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tokio::time::Instant;
use tonic::service::Routes;
use tonic::transport::Server;
use tonic::transport::server::TcpIncoming;

use super::cluster::Cluster;
use super::error::ControlError;
use super::settle::Settler;

const BODY_BYTES_MAX: usize = 16 << 10;
const TIMEOUT: Duration = Duration::from_mins(1);
const TIMEOUT_MAX: Duration = Duration::from_hours(1);
const DEFAULT_PATIENCE: Duration = Duration::from_secs(5);
const ADVANCE_MAX: Duration = Duration::from_hours(3_650 * 24);
/// The times that the test server's clock can show, in Unix milliseconds: from the start of the year 2000 to the start
/// of 2200.
const TIME_RANGE: std::ops::RangeInclusive<i64> = 946_684_800_000..=7_258_118_400_000;

/// The body of the test server's `POST /drain`, which waits for pending work, and `POST /advance`, which also moves the
/// clock.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Wait {
    by: Option<String>,
    to: Option<String>,
    workers: Option<usize>,
    patience: Option<String>,
    timeout: Option<String>,
}

/// The body of `POST /leader-change`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct LeaderChange {
    graceful: Option<bool>,
}

/// Serves the test server's control endpoint until the listener fails.
pub(super) async fn serve(listener: std::net::TcpListener, cluster: Cluster) -> std::io::Result<()> {
    let incoming = TcpIncoming::from(tokio::net::TcpListener::from_std(listener)?).with_nodelay(Some(true));
    let router = Router::new().fallback(respond).with_state(Arc::new(cluster));
    let server = Server::builder().accept_http1(true).add_routes(Routes::from(router));
    server
        .serve_with_incoming(incoming)
        .await
        .map_err(std::io::Error::other)
}

async fn respond(State(cluster): State<Arc<Cluster>>, request: Request) -> impl IntoResponse {
    let (status, body) = match route(&cluster, request).await {
        Ok(body) => (StatusCode::OK, body),
        Err(error) => {
            let (status, code) = error.code();
            (status, json!({"error": {"code": code, "message": error.to_string()}}))
        }
    };
    (status, [(CONTENT_TYPE, "application/json")], format!("{body}\n"))
}

async fn route(cluster: &Cluster, request: Request) -> Result<Value, ControlError> {
    let deadline = Instant::now() + TIMEOUT;
    match (request.method(), request.uri().path()) {
        (&Method::GET, "/status") => {}
        (&Method::POST, "/drain") => drain(cluster, body(request).await?).await?,
        (&Method::POST, "/advance") => advance(cluster, body(request).await?).await?,
        (&Method::POST, "/faults") => cluster.faults.arm(body(request).await?)?,
        (&Method::DELETE, "/faults") => cluster.faults.clear(),
        (&Method::POST, "/leader-change") => {
            let LeaderChange { graceful } = body(request).await?;
            let _operation = cluster.lock(deadline).await?;
            cluster.change_leader(graceful.unwrap_or(false), deadline).await?;
        }
        (_, "/status" | "/drain" | "/advance" | "/faults" | "/leader-change") => return Err(ControlError::Method),
        _ => return Err(ControlError::NotFound),
    }
    cluster.status(Instant::now() + TIMEOUT).await
}

async fn drain(cluster: &Cluster, wait: Wait) -> Result<(), ControlError> {
    if wait.by.is_some() || wait.to.is_some() {
        return Err(invalid(
            "by and to are valid only for /advance; /drain does not move the clock",
        ));
    }
    let (mut settler, deadline) = wait.begin(false)?;
    let _operation = cluster.lock(deadline).await?;
    cluster.drain(&mut settler, deadline).await.map(drop)
}

async fn advance(cluster: &Cluster, wait: Wait) -> Result<(), ControlError> {
    let (mut settler, deadline) = wait.begin(true)?;
    let _operation = cluster.lock(deadline).await?;
    let target = wait.target(cluster.now())?;
    cluster.advance(target, &mut settler, deadline).await
}

impl Wait {
    fn begin(&self, leaves_attempts_running: bool) -> Result<(Settler, Instant), ControlError> {
        let limited = |field, text: &Option<String>, default| {
            text.as_ref()
                .map_or(Ok(default), |text| parse_duration(field, text, TIMEOUT_MAX))
        };
        let patience = limited("patience", &self.patience, DEFAULT_PATIENCE)?;
        let timeout = limited("timeout", &self.timeout, TIMEOUT)?;
        if timeout.is_zero() {
            return Err(invalid("timeout is 0s; expected more than 0s"));
        }
        let settler = Settler::new(self.workers.unwrap_or(1), patience, leaves_attempts_running);
        Ok((settler, Instant::now() + timeout))
    }

    fn target(&self, now: Timestamp) -> Result<Timestamp, ControlError> {
        let target = match (&self.by, &self.to) {
            (Some(by), None) => now + parse_duration("by", by, ADVANCE_MAX)?.as_millis() as u64,
            (None, Some(to)) => parse_time(to).map_err(|reason| invalid(format!("to: {reason}")))?,
            _ => return Err(invalid("specify exactly one of by and to")),
        };
        let latest = (now + ADVANCE_MAX.as_millis() as u64).min(TIME_RANGE.end().cast_unsigned());
        if !(now..=latest).contains(&target) {
            let field = if self.to.is_some() {
                "to"
            } else {
                "the current time plus by"
            };
            let [target, now, latest] = [target, now, latest].map(format_time);
            return Err(invalid(format!(
                "{field} is {target}; expected {now} (the cluster's time) to {latest}"
            )));
        }
        Ok(target)
    }
}

async fn body<T: DeserializeOwned>(request: Request) -> Result<T, ControlError> {
    // A web page cannot send this media type to another origin without the server's consent.
    let media_type = request.headers().get(CONTENT_TYPE);
    if !media_type.is_some_and(|value| value.as_bytes().starts_with(b"application/json")) {
        return Err(invalid("Content-Type must be application/json"));
    }
    let reading = tokio::time::timeout(TIMEOUT, axum::body::to_bytes(request.into_body(), BODY_BYTES_MAX));
    let bytes = reading
        .await
        .map_err(|_| ControlError::Timeout("the request body".to_owned()))?;
    let bytes = bytes.map_err(|_| invalid(format!("the body is incomplete or exceeds {BODY_BYTES_MAX} bytes")))?;
    let object =
        serde_json::from_slice(&bytes).map_err(|error| invalid(format!("the body is not a JSON object: {error}")))?;
    serde_path_to_error::deserialize(Value::Object(object)).map_err(|error| invalid(error.to_string()))
}

fn parse_duration(field: &str, text: &str, max: Duration) -> Result<Duration, ControlError> {
    let length = duration::parse(text).map_err(|reason| invalid(format!("{field}: {reason}")))?;
    if length > max {
        return Err(invalid(format!(
            "{field} is {text:?}; the limit is {}",
            duration::show(max)
        )));
    }
    Ok(length)
}

pub(super) fn parse_time(text: &str) -> Result<Timestamp, String> {
    let millis = text.parse().ok().map(jiff::Timestamp::as_millisecond);
    let millis = millis
        .filter(|millis| TIME_RANGE.contains(millis))
        .map(i64::cast_unsigned);
    millis
        .ok_or_else(|| format!("{text:?} is not a time between the years 2000 and 2200, such as 2030-01-01T00:00:00Z"))
}

pub(super) fn format_time(time: Timestamp) -> String {
    let time = i64::try_from(time)
        .ok()
        .and_then(|millis| jiff::Timestamp::from_millisecond(millis).ok());
    time.unwrap_or(jiff::Timestamp::MAX).to_string()
}

fn invalid(message: impl Into<String>) -> ControlError {
    ControlError::Invalid(message.into())
}
