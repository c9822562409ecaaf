//! Tests the export of spans over OTLP.

use std::time::Duration;

use bytes::Bytes;
use muster_client::{Backoff, Client, Context, Enqueue, JobError, JobId, RawJob, RawPayload, Worker};
use muster_tests::{BackgroundWorker, Cluster, eventually};
use serde_json::Value;

use super::receiver::{Behavior, Receiver};
use super::{LONG, mail_worker, value};

const TRACE: &str = "4bf92f3577b34da6a3ce929d0e0e4736";
const PARENT: &str = "00f067aa0ba902b7";

fn traced(flags: &str) -> Enqueue {
    Enqueue::new().metadata("traceparent", format!("00-{TRACE}-{PARENT}-{flags}"))
}

async fn enqueue(client: &Client, payload: &'static str, options: Enqueue) -> JobId {
    client
        .enqueue_raw(RawJob::new("mail", payload), options)
        .await
        .unwrap()
        .id
}

async fn run(client: &Client, payload: &'static str, options: Enqueue) -> JobId {
    let job = enqueue(client, payload, options).await;
    client.wait(job, LONG).await.unwrap();
    job
}

fn attribute<'a>(owner: &'a Value, key: &str) -> &'a str {
    let mut attributes = owner["attributes"].as_array().unwrap().iter();
    let found = attributes.find(|attribute| attribute["key"] == key);
    found
        .and_then(|found| found["value"]["stringValue"].as_str())
        .unwrap_or_default()
}

fn received(receiver: &Receiver, job: JobId) -> Vec<Value> {
    let requests = receiver.requests().into_iter().map(|request| request.json());
    let spans = requests.flat_map(|body| {
        body["resourceSpans"][0]["scopeSpans"][0]["spans"]
            .as_array()
            .unwrap()
            .clone()
    });
    spans
        .filter(|span| attribute(span, "messaging.message.id") == job.to_string())
        .collect()
}

async fn spans(receiver: &Receiver, job: JobId) -> Vec<Value> {
    let arrived = || async { Some(received(receiver, job)).filter(|spans| !spans.is_empty()) };
    eventually("the job's spans arrive", LONG, arrived).await
}

/// Returns the names of a job's trace spans. The span of the wait for a worker is omitted, because that wait can be too
/// short to have one.
fn names(spans: &[Value]) -> Vec<&str> {
    let names = spans.iter().map(|span| span["name"].as_str().unwrap());
    names.filter(|name| *name != "wait queued").collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_leader_exports_the_waits_and_attempts_of_sampled_and_debug_jobs() {
    let receiver = Receiver::start(Behavior::Respond(200)).await;
    let options = "service_name = \"jobs\"\nheaders = { x-api-key = \"key\" }";
    let cluster = Cluster::start_with(&format!("[tracing]\nendpoint = \"{}\"\n{options}", receiver.url)).await;
    let client = cluster.client().await;
    let delay = Duration::from_millis(200);
    let early = enqueue(&client, "", traced("01")).await;
    let worker = mail_worker(&client);
    let sampled = run(
        &client,
        "flaky",
        traced("01").delay(delay).backoff(Backoff::Fixed(delay)),
    )
    .await;
    let unsampled = run(&client, "", traced("00")).await;
    let plain = run(&client, "", Enqueue::new()).await;
    let debug = run(&client, "", Enqueue::new().metadata("muster-debug", "true")).await;
    let never_started = enqueue(&client, "", traced("01").delay(LONG)).await;
    run(&client, "", Enqueue::new().delay(delay)).await;
    client.cancel(never_started).await.unwrap();

    assert_eq!(
        names(&spans(&receiver, never_started).await),
        ["job mail", "wait scheduled"]
    );
    assert_eq!(spans(&receiver, early).await[1]["name"], "wait queued");
    let own = spans(&receiver, debug).await;
    let id = debug.to_string().replace('-', "");
    assert_eq!(names(&own), ["job mail", "attempt"]);
    assert_eq!(
        ["traceId", "spanId", "parentSpanId"].map(|key| &own[0][key]),
        [&id, &id[16..], ""]
    );
    assert!(received(&receiver, unsampled).is_empty() && received(&receiver, plain).is_empty());

    let all = spans(&receiver, sampled).await;
    assert_eq!(
        names(&all),
        ["job mail", "wait scheduled", "attempt", "backoff", "attempt"]
    );
    let (job, children) = all.split_first().unwrap();
    assert_eq!([&job["traceId"], &job["parentSpanId"]], [TRACE, PARENT]);
    let mut time = &job["startTimeUnixNano"];
    for span in children {
        assert_eq!(
            [&span["traceId"], &span["parentSpanId"]],
            [&job["traceId"], &job["spanId"]]
        );
        assert_eq!(
            &span["startTimeUnixNano"], time,
            "the children cover the job without gaps"
        );
        time = &span["endTimeUnixNano"];
    }
    assert_eq!(time, &job["endTimeUnixNano"]);
    let failed: Vec<_> = all.iter().filter(|span| span["status"]["code"] == 2).collect();
    assert_eq!((failed.len(), attribute(failed[0], "error.type")), (1, "SmtpError"));
    for request in receiver.requests() {
        assert_eq!([&request.path, &request.headers["x-api-key"]], ["/v1/traces", "key"]);
        assert_eq!(
            attribute(&request.json()["resourceSpans"][0]["resource"], "service.name"),
            "jobs"
        );
        assert!(!request.body.contains("private details"));
    }
    worker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn suspensions_are_waits_and_dropped_ones_do_not_hide_a_failure() {
    async fn durable(_: RawPayload, context: Context) -> Result<Bytes, JobError> {
        context.receive("go", None).await?;
        let flaky = if context.attempt() == 1 { Err("broken") } else { Ok(()) };
        context.step("flaky", || std::future::ready(flaky)).await?;
        for number in 0..30 {
            context
                .sleep_for(&format!("nap-{number}"), Duration::from_millis(2))
                .await?;
        }
        Ok(Bytes::new())
    }
    let receiver = Receiver::start(Behavior::Respond(200)).await;
    let cluster = Cluster::start_with(&format!("[tracing]\nendpoint = \"{}\"", receiver.url)).await;
    let client = cluster.client().await;
    let worker = BackgroundWorker::run(Worker::builder(&client).raw_handler("mail", durable).build().unwrap());
    let job = enqueue(
        &client,
        "",
        traced("01").backoff(Backoff::Fixed(Duration::from_millis(2))),
    )
    .await;
    let is_suspended = || async { client.get(job).await.unwrap().is_suspended().then_some(()) };
    eventually("the job waits for its signal", LONG, is_suspended).await;
    cluster.muster(&format!("job signal {job} go")).await.assert_success();
    client.wait(job, LONG).await.unwrap();

    assert_eq!(
        names(&spans(&receiver, job).await)[..5],
        ["job mail", "attempt", "wait steps", "attempt", "omitted attempts"]
    );
    let page = cluster.muster(&format!("job get {job}")).await.assert_success().stdout;
    assert!(
        page.contains("12 attempts between the following ones are not shown"),
        "{page}"
    );
    worker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn spans_inherit_a_valid_tracestate() {
    let receiver = Receiver::start(Behavior::Respond(200)).await;
    let cluster = Cluster::start_with(&format!("[tracing]\nendpoint = \"{}\"", receiver.url)).await;
    let client = cluster.client().await;
    let worker = mail_worker(&client);
    let state = "ot=th:8,shop=1";
    for (options, stored, expected) in [
        (traced("01"), state, state),
        (traced("01"), "shop=é", ""),
        (Enqueue::new().metadata("muster-debug", "true"), state, ""),
    ] {
        let job = run(&client, "", options.metadata("tracestate", stored)).await;
        for span in spans(&receiver, job).await {
            assert_eq!(span["traceState"], expected, "{stored}");
        }
    }
    worker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn jobs_run_while_the_receiver_hangs_or_is_down() {
    let receiver = Receiver::start(Behavior::Hang).await;
    let cluster = Cluster::start_with(&format!("[tracing]\nendpoint = \"{}\"\ntimeout = \"1s\"", receiver.url)).await;
    let client = cluster.client().await;
    let worker = mail_worker(&client);
    let until_failed = async |count: f64| {
        eventually("the export fails", LONG, || async {
            let scrape = cluster.metrics(cluster.leader().await).await?;
            (value(&scrape, r#"muster_traced_jobs_total{outcome="failed"}"#)? >= count).then_some(())
        })
        .await;
    };
    run(&client, "", traced("01")).await;
    receiver.wait_for(1).await;
    let queued = run(&client, "", traced("01")).await;
    until_failed(1.0).await;
    let requests = receiver.requests();
    assert_eq!(requests[0].body, requests[1].body, "a retry has the same span ids");

    receiver.reset(Behavior::Respond(200));
    spans(&receiver, queued).await;
    drop(receiver);
    run(&client, "", traced("01")).await;
    until_failed(2.0).await;
    worker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn partial_success_is_reported_and_not_retried() {
    let response = concat!(
        "HTTP/1.1 200 OK\r\nconnection: close\r\n\r\n",
        r#"{"partialSuccess":{"rejectedSpans":"2","errorMessage":"spans are too old"}}"#
    );
    let receiver = Receiver::start(Behavior::Raw(response)).await;
    let cluster = Cluster::start_with(&format!("[tracing]\nendpoint = \"{}\"", receiver.url)).await;
    let client = cluster.client().await;
    let worker = mail_worker(&client);
    run(&client, "", traced("01")).await;
    let leader = cluster.leader().await;
    eventually("the rejection is counted and logged", LONG, || async {
        let scrape = cluster.metrics(leader).await?;
        let failed = value(&scrape, r#"muster_traced_jobs_total{outcome="failed"}"#)?;
        (failed > 0.0 && cluster.log(leader).contains("spans are too old")).then_some(())
    })
    .await;
    assert_eq!(receiver.requests().len(), 1);
    worker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn retry_after_delays_retries_and_the_next_batch() {
    let response = "HTTP/1.1 429 Too Many Requests\r\nretry-after: 1\r\nconnection: close\r\n\r\n";
    let receiver = Receiver::start(Behavior::Raw(response)).await;
    let cluster = Cluster::start_with(&format!("[tracing]\nendpoint = \"{}\"", receiver.url)).await;
    let client = cluster.client().await;
    let worker = mail_worker(&client);
    run(&client, "", traced("01")).await;
    receiver.wait_for(1).await;
    run(&client, "", traced("01")).await;
    let requests = receiver.wait_for(4).await;
    for (earlier, later) in requests.iter().zip(&requests[1..]) {
        let gap = later.received_at.duration_since(earlier.received_at);
        assert!(gap >= Duration::from_secs(1), "two requests were only {gap:?} apart");
    }
    assert_ne!(
        requests[2].body, requests[3].body,
        "the fourth request is the next batch"
    );
    worker.stop().await;
}

/// Starts a cluster whose nodes have `OTEL_*` variables that name `receiver`.
async fn start_with_variables(tables: &str, receiver: &Receiver) -> Cluster {
    let mut cluster = Cluster::prepare(tables);
    for id in cluster.ids() {
        cluster.set_environment(id, "OTEL_EXPORTER_OTLP_ENDPOINT", &format!("{}/otlp", receiver.url));
        cluster.set_environment(id, "OTEL_EXPORTER_OTLP_HEADERS", "x-api-key=two%20words");
        cluster.set_environment(id, "OTEL_SERVICE_NAME", "shop");
        cluster.set_environment(id, "OTEL_RESOURCE_ATTRIBUTES", "region=north");
    }
    cluster.start_all();
    cluster.leader().await;
    cluster
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn otel_variables_configure_a_tracing_table_without_an_endpoint() {
    let receiver = Receiver::start(Behavior::Respond(200)).await;
    let cluster = start_with_variables("[tracing]", &receiver).await;
    let client = cluster.client().await;
    let worker = mail_worker(&client);
    run(&client, "", traced("01")).await;
    let request = receiver.wait_for(1).await.remove(0);
    assert_eq!(request.path, "/otlp/v1/traces");
    assert_eq!(request.headers["x-api-key"], "two words");
    let body = request.json();
    let resource = &body["resourceSpans"][0]["resource"];
    assert_eq!(attribute(resource, "service.name"), "shop");
    assert_eq!(attribute(resource, "region"), "north");
    worker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn otel_variables_do_not_affect_a_configured_endpoint() {
    let configured = Receiver::start(Behavior::Respond(200)).await;
    let other = Receiver::start(Behavior::Respond(200)).await;
    let cluster = start_with_variables(&format!("[tracing]\nendpoint = \"{}\"", configured.url), &other).await;
    let client = cluster.client().await;
    let worker = mail_worker(&client);
    run(&client, "", traced("01")).await;
    let request = configured.wait_for(1).await.remove(0);
    assert!(!request.headers.contains_key("x-api-key"));
    let body = request.json();
    assert_eq!(
        attribute(&body["resourceSpans"][0]["resource"], "service.name"),
        "muster"
    );
    assert!(other.requests().is_empty());
    worker.stop().await;
}
