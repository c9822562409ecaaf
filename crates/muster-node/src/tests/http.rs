//! Tests `http` workers against a local server.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use muster_core::{
    Command, JobId, JobRow, JobState, LEVEL_MAX, Parent, SqsAction, SqsAttribute, SqsCommand, SqsMessage,
    SqsQueueChanges, WorkflowCommand, WorkflowJob,
};
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use super::local::run;
use crate::testing::{FakeConsensus, eventually, options, spec, start_with};
use crate::{HandlerRegistry, HttpWorkerOptions, Node, Secret, signature};

const SECRET: &str = "topsecret";
/// If a response has this header, the server keeps the connection open and closes it when the next request arrives.
const HANG_UP: &str = "x-then: hang up";

/// A test server that records each request and responds to it, or closes the connection if the response is empty.
struct Server {
    address: std::net::SocketAddr,
    requests: Arc<Mutex<Vec<Request>>>,
    _task: crate::task::OwnedTask,
}

#[derive(Clone, Debug)]
pub(super) struct Request {
    head: String,
    body: Vec<u8>,
}

impl Request {
    fn header(&self, name: &str) -> Option<&str> {
        let line = |line: &'_ &str| line.to_ascii_lowercase().starts_with(&format!("{name}:"));
        let line = self.head.lines().find(line)?;
        Some(line.split_once(':')?.1.trim())
    }
}

impl Server {
    async fn start(respond: impl Fn(usize, std::net::SocketAddr) -> Option<String> + Send + Sync + 'static) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let requests = Arc::new(Mutex::new(Vec::new()));
        let (recorded, respond) = (Arc::clone(&requests), Arc::new(respond));
        let task = crate::task::OwnedTask::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(serve(stream, Arc::clone(&recorded), Arc::clone(&respond), address));
            }
        });
        Self {
            address,
            requests,
            _task: task,
        }
    }
}

async fn serve(
    mut stream: TcpStream,
    recorded: Arc<Mutex<Vec<Request>>>,
    respond: Arc<impl Fn(usize, std::net::SocketAddr) -> Option<String>>,
    address: std::net::SocketAddr,
) {
    let Some(request) = receive(&mut stream).await else {
        return;
    };
    let number = {
        let mut recorded = recorded.lock();
        recorded.push(request);
        recorded.len()
    };
    match respond(number, address) {
        Some(response) => {
            let _ = stream.write_all(response.as_bytes()).await;
            if response.contains(HANG_UP) {
                let next = receive(&mut stream).await;
                recorded.lock().extend(next);
            }
        }
        // Never respond.
        None => std::future::pending().await,
    }
}

pub(super) async fn receive(stream: &mut (impl AsyncRead + Unpin)) -> Option<Request> {
    let mut data = Vec::new();
    let split = loop {
        if let Some(at) = data.windows(4).position(|window| window == b"\r\n\r\n") {
            break at;
        }
        if stream.read_buf(&mut data).await.unwrap_or(0) == 0 {
            return None;
        }
    };
    let mut request = Request {
        head: String::from_utf8_lossy(&data[..split]).into_owned(),
        body: data[split + 4..].to_vec(),
    };
    let length: usize = request
        .header("content-length")
        .map_or(0, |length| length.parse().unwrap());
    while request.body.len() < length {
        if stream.read_buf(&mut request.body).await.unwrap_or(0) == 0 {
            return None;
        }
    }
    Some(request)
}

pub(super) fn response(status: &str, headers: &str, body: &str) -> String {
    let length = body.len();
    format!("HTTP/1.1 {status}\r\ncontent-length: {length}\r\nconnection: close\r\n{headers}\r\n{body}")
}

pub(super) fn worker(url: String) -> HttpWorkerOptions {
    HttpWorkerOptions {
        name: "http".into(),
        tenants: Vec::new(),
        queues: Vec::new(),
        kinds: vec!["call".into()],
        url,
        concurrency: 2,
        secret: Secret(SECRET.to_owned()),
        ca: None,
        timeout: Duration::from_secs(10),
        allow_private: true,
        allow_redirects: false,
        build: None,
        labels: Vec::new(),
        webhook: None,
    }
}

async fn start(worker: HttpWorkerOptions) -> (Node, Arc<FakeConsensus>) {
    let mut options = options();
    options.http_workers = vec![worker];
    start_with(options, HandlerRegistry::default()).await
}

/// Runs one job to completion on the given worker.
pub(super) async fn call(worker: HttpWorkerOptions, max_attempts: u32) -> Arc<JobRow> {
    let (node, fake) = start(worker).await;
    let mut job = spec(1, "call");
    job.options.max_attempts = max_attempts;
    let row = run(&node, &fake, job).await;
    node.shutdown().await;
    row
}

fn error_class(row: &JobRow) -> &str {
    row.error.as_ref().map_or("", |error| &error.class)
}

pub(super) fn error_message(row: &JobRow) -> &str {
    row.error.as_ref().map_or("", |error| &error.message)
}

#[tokio::test(flavor = "multi_thread")]
async fn omitted_message_attributes_are_reported() {
    let server = Server::start(|_, _| Some(response("200 OK", "", ""))).await;
    let (node, fake) = start(worker(format!("http://{}/jobs", server.address))).await;
    fake.apply(Command::SetLevel { level: LEVEL_MAX });
    let create = SqsCommand {
        tenant: "default".into(),
        queue: "q".into(),
        action: SqsAction::Create(SqsQueueChanges::default()),
    };
    fake.apply(create.into());
    let attribute = SqsAttribute {
        name: "note".into(),
        data_type: "String".into(),
        value: "x".repeat(5_000).into(),
    };
    let mut job = spec(1, "call");
    job.extras.get_or_insert_default().sqs = Some(Box::new(SqsMessage {
        attributes: vec![attribute],
        ..SqsMessage::default()
    }));
    run(&node, &fake, job).await;
    let request = server.requests.lock()[0].clone();
    assert_eq!(request.header("muster-left-out"), Some("muster-metadata"));
}

#[tokio::test(flavor = "multi_thread")]
async fn request_is_signed_and_response_is_the_result() {
    let server = Server::start(|_, _| Some(response("200 OK", "", "fine"))).await;
    let (node, fake) = start(worker(format!("http://{}/jobs", server.address))).await;
    let mut job = spec(1, "call");
    job.payload.data = Bytes::from_static(b"{\"a\":1}");
    job.payload.content_type = "application/json".into();
    job.metadata = vec![
        ("traceparent".into(), "00-1-2-01".into()),
        ("color".into(), "grün".into()),
        ("order id".into(), "17".into()),
    ];
    let id = job.id;
    let row = run(&node, &fake, job).await;
    assert_eq!((row.state, &*row.result), (JobState::Succeeded, &b"fine"[..]));
    let request = server.requests.lock()[0].clone();
    assert!(request.head.starts_with("POST /jobs HTTP/1.1\r\n"), "{}", request.head);
    assert_eq!(request.body, b"{\"a\":1}");
    let expected = [
        ("muster-job-id", id.to_string()),
        ("muster-attempt", "1".to_owned()),
        ("muster-kind", "call".to_owned()),
        ("muster-queue", "q".to_owned()),
        ("muster-tenant", "default".to_owned()),
        ("muster-metadata-color", "grün".to_owned()),
        (
            "muster-metadata",
            r#"{"color":"gr\u00fcn","order id":"17","traceparent":"00-1-2-01"}"#.to_owned(),
        ),
        ("traceparent", "00-1-2-01".to_owned()),
        ("content-type", "application/json".to_owned()),
    ];
    for (name, value) in expected {
        assert_eq!(request.header(name), Some(value.as_str()), "{name}");
    }
    let fence: u64 = request.header("muster-fence").unwrap().parse().unwrap();
    assert_eq!(
        request.header("webhook-id"),
        Some(&*format!("{id}:{fence}:default:call"))
    );
    let given = request.header("muster-signature").unwrap();
    let time = given
        .strip_prefix("t=")
        .unwrap()
        .split(',')
        .next()
        .unwrap()
        .parse()
        .unwrap();
    assert_eq!(given, signature(SECRET, time, &request.body));
    assert_eq!(request.header("webhook-timestamp"), Some(&*time.to_string()));
    assert!(
        request
            .header("webhook-signature")
            .is_some_and(|given| given.starts_with("v1,"))
    );
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn server_errors_are_retried() {
    let server = Server::start(|number, _| {
        Some(match number {
            1 => response("500 Internal Server Error", "", "oops"),
            2 => response("503 Service Unavailable", "retry-after: 0\r\n", ""),
            _ => response("200 OK", "", ""),
        })
    })
    .await;
    let row = call(worker(format!("http://{}/", server.address)), 5).await;
    assert_eq!((row.state, row.attempts, row.failures), (JobState::Succeeded, 3, 2));
}

#[tokio::test(flavor = "multi_thread")]
async fn rejected_request_is_not_retried() {
    let server = Server::start(|_, _| Some(response("422 Unprocessable Entity", "", "no such thing"))).await;
    let row = call(worker(format!("http://{}/", server.address)), 5).await;
    assert_eq!(
        (row.state, row.attempts, error_class(&row)),
        (JobState::Dead, 1, "http_422")
    );
    assert!(error_message(&row).ends_with(": no such thing"));
}

#[tokio::test(flavor = "multi_thread")]
async fn throttling_snoozes_without_counting_attempt() {
    let server = Server::start(|number, _| {
        Some(match number {
            1 => response("429 Too Many Requests", "retry-after: 1\r\n", ""),
            _ => response("200 OK", "", ""),
        })
    })
    .await;
    let started = std::time::Instant::now();
    let row = call(worker(format!("http://{}/", server.address)), 1).await;
    assert_eq!((row.state, row.attempts, row.failures), (JobState::Succeeded, 1, 0));
    assert!(started.elapsed() >= Duration::from_secs(1));
}

#[tokio::test(flavor = "multi_thread")]
async fn throttling_without_future_retry_after_counts_as_attempt() {
    let server = Server::start(|_, _| Some(response("429 Too Many Requests", "retry-after: 0\r\n", "busy"))).await;
    let row = call(worker(format!("http://{}/", server.address)), 1).await;
    assert_eq!((row.state, row.attempts), (JobState::Dead, 1));
    assert_eq!(error_message(&row), "endpoint returned 429 Too Many Requests: busy");
}

#[tokio::test(flavor = "multi_thread")]
async fn closed_idle_connection_costs_no_attempt() {
    let server = Server::start(|_, _| Some(format!("HTTP/1.1 204 No Content\r\n{HANG_UP}\r\n\r\n"))).await;
    let (node, fake) = start(worker(format!("http://{}/", server.address))).await;
    for id in 1..=5 {
        let row = run(&node, &fake, spec(id, "call")).await;
        assert_eq!((row.state, row.attempts), (JobState::Succeeded, 1), "{:?}", row.error);
    }
    node.shutdown().await;
    assert!(server.requests.lock().len() > 5, "no connection was used again");
}

#[tokio::test(flavor = "multi_thread")]
async fn hang_up_on_new_connection_fails_attempt() {
    let server = Server::start(|_, _| Some(String::new())).await;
    let row = call(worker(format!("http://{}/", server.address)), 2).await;
    assert_eq!(
        (row.state, row.attempts, error_class(&row)),
        (JobState::Dead, 2, "http")
    );
    assert_eq!(server.requests.lock().len(), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn redirects_are_rejected_unless_allowed() {
    let redirect = |number: usize, address| {
        Some(match number {
            1 => response(
                "307 Temporary Redirect",
                &format!("location: http://{address}/other\r\n"),
                "",
            ),
            _ => response("200 OK", "", "moved"),
        })
    };
    let server = Server::start(redirect).await;
    let row = call(worker(format!("http://{}/", server.address)), 5).await;
    assert_eq!(
        (row.state, row.attempts, error_class(&row)),
        (JobState::Dead, 1, "http_307")
    );
    assert_eq!(server.requests.lock().len(), 1);
    let server = Server::start(redirect).await;
    let allowing = HttpWorkerOptions {
        allow_redirects: true,
        ..worker(format!("http://{}/", server.address))
    };
    let row = call(allowing, 5).await;
    assert_eq!((row.state, &*row.result), (JobState::Succeeded, &b"moved"[..]));
    assert!(server.requests.lock()[1].head.starts_with("POST /other "));
}

#[tokio::test(flavor = "multi_thread")]
async fn private_addresses_are_rejected_as_literals_and_names() {
    let server = Server::start(|_, _| Some(response("200 OK", "", ""))).await;
    let literal = HttpWorkerOptions {
        allow_private: false,
        ..worker(format!("http://{}/", server.address))
    };
    let error = literal.validate().unwrap_err().to_string();
    assert!(error.contains("private address"), "{error}");
    let named = HttpWorkerOptions {
        allow_private: false,
        ..worker(format!("http://localhost:{}/", server.address.port()))
    };
    let row = call(named, 5).await;
    assert_eq!(
        (row.state, row.attempts, error_class(&row)),
        (JobState::Dead, 1, "private_address")
    );
    assert!(server.requests.lock().is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn unresponsive_or_unreachable_endpoint_fails_attempt() {
    let server = Server::start(|_, _| None).await;
    let short_timeout = HttpWorkerOptions {
        timeout: Duration::from_millis(200),
        ..worker(format!("http://{}/", server.address))
    };
    let row = call(short_timeout, 2).await;
    assert_eq!(
        (row.state, row.attempts, error_class(&row)),
        (JobState::Dead, 2, "timeout")
    );
    let message = error_message(&row);
    assert!(
        message.ends_with("within 200ms, the timeout of the HTTP worker; the attempt timeout was 10m"),
        "{message}"
    );
    let closed_port = TcpListener::bind("127.0.0.1:0").await.unwrap().local_addr().unwrap();
    let row = call(worker(format!("http://{closed_port}/")), 2).await;
    assert_eq!(
        (row.state, row.attempts, error_class(&row)),
        (JobState::Dead, 2, "connect")
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn oversized_response_succeeds_without_result() {
    let server = Server::start(|_, _| Some(response("200 OK", "", &"x".repeat(300_000)))).await;
    let row = call(worker(format!("http://{}/", server.address)), 1).await;
    assert_eq!((row.state, row.result.len()), (JobState::Succeeded, 0));
}

#[tokio::test(flavor = "multi_thread")]
async fn cancellation_aborts_request() {
    let server = Server::start(|_, _| None).await;
    let (node, fake) = start(worker(format!("http://{}/", server.address))).await;
    let watch = node.watch_job(JobId(1));
    let id = fake.enqueue(spec(1, "call"));
    eventually("the call", || !server.requests.lock().is_empty()).await;
    fake.apply(Command::Cancel {
        tenant: muster_core::DEFAULT_TENANT.into(),
        job: id,
    });
    assert_eq!(super::local::ended(watch).await.state, JobState::Cancelled);
    node.shutdown().await;
}

#[test]
fn options_are_parsed_and_validated() {
    let text = r#"
        sessions_max = 5
        local_drain = "2s"
        [restart]
        max = 9
        [[http_worker]]
        name = "hook"
        kinds = ["call", "*"]
        url = "https://example.com/jobs"
        secret = "s"
        timeout = "1m 30s"
    "#;
    let options: crate::NodeOptions = toml::from_str(text).unwrap();
    options.validate().unwrap();
    assert_eq!(options.local_drain, Duration::from_secs(2));
    assert_eq!(options.http_workers[0].timeout, Duration::from_secs(90));
    assert!(!format!("{options:?}").contains("\"s\""));
    let check = |field: &str, change: fn(&mut HttpWorkerOptions)| {
        let mut worker = worker("https://example.com/".to_owned());
        worker.allow_private = false;
        change(&mut worker);
        let error = worker.validate().unwrap_err().to_string();
        assert!(error.contains(field), "{error}");
    };
    check("url", |worker| worker.url = "ftp://example.com/".to_owned());
    check("url", |worker| worker.url = "nonsense".to_owned());
    check("url", |worker| worker.url = "http://[::1]/".to_owned());
    check("kinds", |worker| worker.kinds.clear());
    check("secret", |worker| worker.secret = Secret(String::new()));
    check("concurrency", |worker| worker.concurrency = 0);
    check("timeout is 0s: must be greater than 0s", |worker| {
        worker.timeout = Duration::ZERO;
    });
    assert!(toml::from_str::<crate::NodeOptions>("nonsense = 1").is_err());
}

#[tokio::test(flavor = "multi_thread")]
async fn request_includes_parent_results() {
    let server = Server::start(|_, _| Some(response("200 OK", "", "fine"))).await;
    let (node, fake) = start(worker(format!("http://{}/jobs", server.address))).await;
    let id = JobId(1 << 100);
    let member = |position: u32| {
        let mut job = spec(id.member(position).0, "call");
        let parents = vec![Parent::default(); position as usize];
        job.extras.get_or_insert_default().member = Some(
            WorkflowJob {
                workflow: id,
                position,
                name: "fetch".into(),
                parents,
            }
            .into(),
        );
        job
    };
    fake.apply(Command::SetLevel { level: LEVEL_MAX });
    fake.apply(
        WorkflowCommand::Run {
            tenant: "default".into(),
            id,
            name: "".into(),
            jobs: vec![member(0), member(1)],
        }
        .into(),
    );
    eventually("both are called", || server.requests.lock().len() == 2).await;
    let second = server.requests.lock()[1].clone();
    let parents: serde_json::Value = serde_json::from_str(second.header("muster-parents").unwrap()).unwrap();
    assert_eq!([&parents[0]["name"], &parents[0]["result"]], ["fetch", "ZmluZQ=="]);
    node.shutdown().await;
}
