//! Starts and controls a `muster test-server` process.

use std::error::Error;
use std::io::{BufRead, BufReader, Read};
use std::path::PathBuf;
use std::pin::Pin;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, SystemTime};

use serde::Deserialize;
use serde_json::{Value, json};
use tonic::codegen::Body as _;
use tonic::codegen::http::{Method, Request, header};
use tonic::transport::Endpoint;
use tower::ServiceExt;

use super::control::{Fault, Status, Wait, format_duration, format_time};
use crate::client::Client;

const START_TIMEOUT: Duration = Duration::from_mins(1);
const READY_LINE_BYTES_MAX: u64 = 64 << 10;
/// Extra time that the test server has to respond to a control request after the request's own timeout.
const RESPONSE_MARGIN: Duration = Duration::from_secs(10);

/// An error from a [`TestServer`].
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum TestServerError {
    /// The server did not start.
    #[error("cannot start the test server: {0}")]
    Start(String),
    /// The server did not respond to a control request.
    #[error("cannot reach the test server: {0}")]
    Unreachable(String),
    /// The server rejected a control request, or the request timed out.
    #[error("{message}")]
    Control {
        /// The type of error, such as `invalid_argument` or `timeout`.
        code: String,
        /// A description of the error.
        message: String,
    },
}

type Result<T> = std::result::Result<T, TestServerError>;

/// A builder for [`TestServer`].
#[derive(Clone, Debug, Default)]
#[must_use]
pub struct TestServerBuilder {
    binary: Option<PathBuf>,
    start_time: Option<SystemTime>,
    seed: u64,
}

/// The JSON line that the test server prints when it is ready, with its addresses and data directory.
#[derive(Debug, Deserialize)]
struct Ready {
    addresses: Vec<String>,
    control: String,
    data: PathBuf,
}

impl TestServerBuilder {
    /// Sets the path of the `muster` binary. Defaults to the `MUSTER_BIN` environment variable, and then to `muster` on
    /// the `PATH`.
    pub fn binary(mut self, path: impl Into<PathBuf>) -> Self {
        self.binary = Some(path.into());
        self
    }

    /// Sets the initial time of the cluster's clock. Defaults to the current time.
    pub fn start_time(mut self, time: SystemTime) -> Self {
        self.start_time = Some(time);
        self
    }

    /// Sets the seed of the jitter in retry backoff. Defaults to 0.
    pub fn seed(mut self, seed: u64) -> Self {
        self.seed = seed;
        self
    }

    /// Starts the server, and waits until it accepts jobs.
    pub async fn start(self) -> Result<TestServer> {
        let variable = || std::env::var_os("MUSTER_BIN").filter(|path| !path.is_empty());
        let binary = self.binary.or_else(|| variable().map(PathBuf::from));
        let binary = binary.unwrap_or_else(|| "muster".into());
        let failed = |reason: &str| TestServerError::Start(format!("{}: {reason}", binary.display()));
        let mut command = Command::new(&binary);
        command.args(["test-server", "--seed", &self.seed.to_string()]);
        if let Some(time) = self.start_time {
            command.args(["--start-time", &format_time(time)]);
        }
        let child = command.stdin(Stdio::null()).stdout(Stdio::piped()).spawn();
        let mut child =
            child.map_err(|error| failed(&format!("{error}; install muster, or set MUSTER_BIN to its path")))?;
        let stdout = child.stdout.take();
        let mut process = Process { child, data: None };
        let reading = tokio::task::spawn_blocking(move || {
            BufReader::new(stdout?.take(READY_LINE_BYTES_MAX)).lines().next()?.ok()
        });
        let line = tokio::time::timeout(START_TIMEOUT, reading).await;
        let line = line.map_err(|_| failed(&format!("not ready after {START_TIMEOUT:?}")))?;
        let line = line.ok().flatten();
        let line = line.ok_or_else(|| {
            failed("exited before it was ready; see its standard error. It must be version 0.3 or later")
        })?;
        let ready: Ready =
            serde_json::from_str(&line).map_err(|error| failed(&format!("printed {line:?}: {error}")))?;
        process.data = Some(ready.data.clone());
        let mut client = Client::builder().addresses(&ready.addresses);
        client.reads_key_variable = false;
        Ok(TestServer {
            client: client.connect().await.map_err(|error| failed(&error.to_string()))?,
            ready,
            _process: process,
        })
    }
}

/// The test server's child process. Dropping it kills the server and removes its data.
#[derive(Debug)]
struct Process {
    child: Child,
    data: Option<PathBuf>,
}

impl Drop for Process {
    fn drop(&mut self) {
        // Errors mean that the server has already exited and removed its data.
        let _ = self.child.kill();
        let _ = self.child.wait();
        let _ = self.data.as_ref().map(std::fs::remove_dir_all);
    }
}

/// A temporary cluster in a child process, with a clock that moves only when the test advances it.
///
/// Start one for each test; servers share nothing. The server exits and its data is removed when this value is dropped,
/// or when the test process exits. It needs real time to pass, so do not pause Tokio's clock.
///
/// ```no_run
/// use std::time::Duration;
/// use muster_client::testing::TestServer;
/// use muster_client::{Context, Enqueue, JobError, JobState, Worker};
/// # #[derive(serde::Serialize, serde::Deserialize)] struct Remind;
/// # impl muster_client::Job for Remind { const KIND: &'static str = "remind"; type Output = (); }
///
/// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
/// let server = TestServer::start().await?;
/// let worker = Worker::builder(server.client())
///     .handler(|_: Remind, _: Context| async { Ok::<_, JobError>(()) })
///     .build()?;
/// tokio::spawn(worker.run_until(std::future::pending()));
///
/// let week = Duration::from_hours(7 * 24);
/// let job = server.client().enqueue_with(Remind, Enqueue::new().delay(week)).await?;
/// server.advance(week).await?;
/// assert_eq!(job.get().await?.state, JobState::Succeeded);
/// # Ok(()) }
/// ```
#[derive(Debug)]
pub struct TestServer {
    client: Client,
    ready: Ready,
    _process: Process,
}

impl TestServer {
    /// Starts a server with the default settings.
    pub async fn start() -> Result<Self> {
        Self::builder().start().await
    }

    /// Returns a builder for choosing the binary, the start time and the seed.
    pub fn builder() -> TestServerBuilder {
        TestServerBuilder::default()
    }

    /// Returns a client for the tenant `default`.
    pub fn client(&self) -> &Client {
        &self.client
    }

    /// Returns the addresses of the nodes, for your own clients.
    pub fn addresses(&self) -> &[String] {
        &self.ready.addresses
    }

    /// Returns the URL of the HTTP endpoint that controls the test server's clock and faults.
    pub fn control_url(&self) -> &str {
        &self.ready.control
    }

    /// Returns the test cluster's time, job counts and injected faults.
    pub async fn status(&self) -> Result<Status> {
        self.request(Method::GET, "/status", json!({}), Wait::new()).await
    }

    /// Returns the cluster's time. Use it instead of [`SystemTime::now`] to compute absolute times.
    pub async fn now(&self) -> Result<SystemTime> {
        Ok(self.status().await?.now)
    }

    /// Waits until no attempt is running and no job can start. The clock does not move.
    pub async fn drain(&self) -> Result<Status> {
        self.drain_with(Wait::new()).await
    }

    /// Like [`Self::drain`], but with custom wait settings.
    pub async fn drain_with(&self, wait: Wait) -> Result<Status> {
        self.wait("/drain", json!({}), wait).await
    }

    /// Advances the clock from timer to timer, and lets workers finish their jobs at each timer.
    pub async fn advance(&self, by: Duration) -> Result<Status> {
        self.advance_with(by, Wait::new()).await
    }

    /// Like [`Self::advance`], but with custom wait settings.
    pub async fn advance_with(&self, by: Duration, wait: Wait) -> Result<Status> {
        self.wait("/advance", json!({"by": format_duration(by)}), wait).await
    }

    /// Like [`Self::advance`], but advances up to and including the given time.
    pub async fn advance_to(&self, time: SystemTime) -> Result<Status> {
        self.wait("/advance", json!({"to": format_time(time)}), Wait::new())
            .await
    }

    /// Injects a fault, such as a duplicate delivery or a worker crash. Call this before enqueueing the jobs that it
    /// should affect.
    pub async fn inject(&self, fault: Fault) -> Result<Status> {
        self.request(Method::POST, "/faults", json!(fault), Wait::new()).await
    }

    /// Removes all injected faults.
    pub async fn clear_faults(&self) -> Result<Status> {
        self.request(Method::DELETE, "/faults", json!({}), Wait::new()).await
    }

    /// Makes another node the leader, as a failover would. All workers lose their sessions and reconnect, and their
    /// running attempts count as crashes.
    pub async fn change_leader(&self) -> Result<Status> {
        self.request(Method::POST, "/leader-change", json!({}), Wait::new())
            .await
    }

    /// Makes another node the leader without disturbing workers.
    pub async fn change_leader_gracefully(&self) -> Result<Status> {
        self.request(Method::POST, "/leader-change", json!({"graceful": true}), Wait::new())
            .await
    }

    async fn wait(&self, path: &str, mut body: Value, wait: Wait) -> Result<Status> {
        body["workers"] = json!(wait.workers);
        body["patience"] = json!(wait.patience.map(format_duration));
        body["timeout"] = json!(format_duration(wait.timeout));
        self.request(Method::POST, path, body, wait).await
    }

    async fn request(&self, method: Method, path: &str, body: Value, wait: Wait) -> Result<Status> {
        let unreachable =
            |error: &dyn Error| TestServerError::Unreachable(format!("{}{path}: {error}", self.ready.control));
        let exchange = tokio::time::timeout(
            wait.timeout.saturating_add(RESPONSE_MARGIN),
            self.exchange(method, path, body),
        );
        let response = exchange.await.map_err(|error| unreachable(&error))?;
        let response = response.map_err(|error| unreachable(&*error))?;
        if let Some(error) = response.get("error") {
            let [code, message] = ["code", "message"].map(|field| error[field].as_str().unwrap_or_default().to_owned());
            return Err(TestServerError::Control { code, message });
        }
        serde_json::from_value(response).map_err(|error| unreachable(&error))
    }

    /// Sends one control request. The endpoint also supports HTTP/2, so the gRPC client's transport can be reused.
    async fn exchange(
        &self,
        method: Method,
        path: &str,
        body: Value,
    ) -> std::result::Result<Value, Box<dyn Error + Send + Sync>> {
        let channel = Endpoint::from_shared(self.ready.control.clone())?.connect().await?;
        let request = Request::builder()
            .method(method)
            .uri(path)
            .header(header::CONTENT_TYPE, "application/json");
        let request = request.body(tonic::body::Body::new(body.to_string()))?;
        let mut body = channel.oneshot(request).await?.into_body();
        let mut bytes = Vec::new();
        while let Some(frame) = std::future::poll_fn(|context| Pin::new(&mut body).poll_frame(context)).await {
            bytes.extend(frame?.into_data().unwrap_or_default());
        }
        Ok(serde_json::from_slice(&bytes)?)
    }
}
