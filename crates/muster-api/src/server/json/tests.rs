//! Tests of the JSON gateway against a service that echoes its requests.

use futures::FutureExt;
use http_body_util::BodyExt;
use muster_proto::v1;
use muster_proto::v1::job_service_server::JobServiceServer;
use muster_service::Error;
use serde_json::{Value, json};
use tonic::Status;
use tonic::codegen::http::{Method, StatusCode};
use tonic::service::Routes;

use super::*;

/// A `JobService` stub that echoes parts of each request in its response.
#[derive(Clone)]
struct Echo;

/// Implements `JobService` from the given methods and a list of unimplemented RPCs.
macro_rules! service {
    ({$($done:tt)*} $($call:ident $request:ident $response:ident;)+) => {
        #[tonic::async_trait]
        impl v1::job_service_server::JobService for Echo {
            $($done)*
            $(async fn $call(&self, _: tonic::Request<v1::$request>) -> Result<tonic::Response<v1::$response>, Status> {
                Err(Status::unimplemented(""))
            })+
        }
    };
}

type Many<T> = futures::stream::BoxStream<'static, Result<T, Status>>;

service! {{
    type EnqueueStreamStream = Many<v1::EnqueueStreamResponse>;
    type WatchJobStream = Many<v1::WatchJobResponse>;
    type WatchJobsStream = Many<v1::WatchJobsResponse>;

    async fn enqueue_stream(
        &self,
        _: tonic::Request<tonic::Streaming<v1::EnqueueStreamRequest>>,
    ) -> Result<tonic::Response<Self::EnqueueStreamStream>, Status> {
        Err(Status::unimplemented(""))
    }

    async fn watch_jobs(&self, _: tonic::Request<v1::WatchJobsRequest>) -> Result<tonic::Response<Self::WatchJobsStream>, Status> {
        Err(Status::unimplemented(""))
    }

    async fn watch_job(&self, request: tonic::Request<v1::WatchJobRequest>) -> Result<tonic::Response<Self::WatchJobStream>, Status> {
        let id = request.into_inner().id;
        let answer = |result: &'static [u8]| {
            let job = v1::Job {
                id: id.clone(),
                result: result.into(),
                ..Default::default()
            };
            Ok(v1::WatchJobResponse { job: Some(job) })
        };
        let answers = [answer(b""), answer(b"[1,\n2]"), Err(to_status(Error::Stopping))];
        Ok(tonic::Response::new(Box::pin(futures::stream::iter(answers))))
    }

    async fn enqueue_many(&self, request: tonic::Request<v1::EnqueueManyRequest>) -> Result<tonic::Response<v1::EnqueueManyResponse>, Status> {
        let results = request.into_inner().jobs.into_iter().map(|job| {
            let payload = job.payload.unwrap_or_default();
            let id = format!("{} {}", payload.content_type, String::from_utf8_lossy(&payload.data));
            let job = v1::Enqueued {
                id,
                ..Default::default()
            };
            v1::EnqueueResult {
                result: Some(v1::enqueue_result::Result::Job(job)),
            }
        });
        let results = results.collect();
        Ok(tonic::Response::new(v1::EnqueueManyResponse { results }))
    }

    async fn list_jobs(&self, request: tonic::Request<v1::ListJobsRequest>) -> Result<tonic::Response<v1::ListJobsResponse>, Status> {
        let request = request.into_inner();
        Ok(tonic::Response::new(v1::ListJobsResponse {
            next_page_token: format!("{} {}", request.not_redriven, request.page_size),
            ..Default::default()
        }))
    }

    async fn get_job(&self, request: tonic::Request<v1::GetJobRequest>) -> Result<tonic::Response<v1::GetJobResponse>, Status> {
        let id = request.into_inner().id;
        let payload = |data: &str, kind: &str| v1::Payload {
            data: data.to_owned().into(),
            content_type: kind.to_owned(),
            ..Default::default()
        };
        let payload = match id.as_str() {
            "json" => payload(r#"{"b": 12.10, "a": 9007199254740993}"#, "application/json"),
            "text" => payload("12", "text/plain"),
            _ => return Err(to_status(Error::JobNotFound(muster_core::JobId(1)))),
        };
        let job = v1::Job {
            payload: Some(payload),
            changed_index: 7,
            ..Default::default()
        };
        Ok(tonic::Response::new(v1::GetJobResponse {
            job: Some(job),
            freshness: None,
        }))
    }
}
    enqueue EnqueueRequest EnqueueResponse;
    explain_job ExplainJobRequest ExplainJobResponse;
    list_unroutable ListUnroutableRequest ListUnroutableResponse;
    set_priority SetPriorityRequest SetPriorityResponse;
    cancel_jobs CancelJobsRequest CancelJobsResponse;
    set_cancel_grace SetCancelGraceRequest SetCancelGraceResponse;
    list_cancel_graces ListCancelGracesRequest ListCancelGracesResponse;
    cancel_job CancelJobRequest CancelJobResponse;
    redrive_job RedriveJobRequest RedriveJobResponse;
    signal_job SignalJobRequest SignalJobResponse;
    signal_with_start SignalWithStartRequest SignalWithStartResponse;
    run_jobs_now RunJobsNowRequest RunJobsNowResponse;
    delete_jobs DeleteJobsRequest DeleteJobsResponse;
    wait_job WaitJobRequest WaitJobResponse;
}

async fn send(request: Request<Body>) -> (StatusCode, String) {
    send_with(&ApiOptions::default(), request).await
}

async fn send_with(options: &ApiOptions, request: Request<Body>) -> (StatusCode, String) {
    let layer = JsonLayer::new(options).expect("descriptors");
    let services = Routes::new(JobServiceServer::new(Echo)).into_axum_router().layer(layer);
    let answer = services.oneshot(request).await.expect("an answer");
    let status = answer.status();
    let text = answer.into_body().collect().await.expect("a body").to_bytes();
    (status, String::from_utf8(text.to_vec()).expect("text"))
}

fn post(call: &str, body: &str) -> Request<Body> {
    let request = Request::post(format!("/muster.v1.JobService/{call}"));
    let request = request
        .header("host", "localhost:7001")
        .header("content-type", "application/json");
    request.body(Body::from(body.to_owned())).expect("a request")
}

fn get(path: &str) -> Request<Body> {
    Request::get(path)
        .header("host", "127.0.0.1")
        .body(Body::empty())
        .expect("a request")
}

async fn expect_ok(request: Request<Body>) -> String {
    let (status, text) = send(request).await;
    assert_eq!(status, StatusCode::OK, "{text}");
    text
}

/// Sends a request, and returns the HTTP status, code, reason and message of the error response.
async fn expect_error(request: Request<Body>) -> (u16, String, String, String) {
    let (status, text) = send(request).await;
    let error: Value = serde_json::from_str(&text).expect("an error as JSON");
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let reason = text(&error["details"][0]["debug"]["reason"]);
    (status.as_u16(), text(&error["code"]), reason, text(&error["message"]))
}

#[tokio::test]
async fn request_payloads_are_preserved_verbatim() {
    let body = r#"{"jobs": [
        {"kind": "a", "payload": {"json": {"b": 12.10,  "a": 9007199254740993, "a": "ü"}}},
        {"kind": "a", "payload": {"contentType": "text/plain", "data": "aGk="}},
        {"kind": "a", "payload": {"json": 1, "content_type": "application/vnd.a+json"}}
    ]}"#;
    let answer: Value = serde_json::from_str(&expect_ok(post("EnqueueMany", body)).await).expect("JSON");
    let ids: Vec<_> = answer["results"]
        .as_array()
        .expect("results")
        .iter()
        .map(|result| &result["job"]["id"])
        .collect();
    let sent = r#"application/json {"b": 12.10,  "a": 9007199254740993, "a": "ü"}"#;
    assert_eq!(ids, [sent, "text/plain hi", "application/vnd.a+json 1"]);
}

#[tokio::test]
async fn response_payloads_are_preserved_verbatim() {
    let request = get("/muster.v1.JobService/GetJob?id=json&connect=v1&encoding=json");
    let expected = r#""json":{"b": 12.10, "a": 9007199254740993}"#;
    let text = expect_ok(request).await;
    assert!(
        text.contains(expected) && text.contains(r#""changedIndex":"7""#),
        "{text}"
    );
    let text = expect_ok(post("GetJob", r#"{"id": "text"}"#)).await;
    assert!(
        text.contains(r#""data":"MTI=""#) && !text.contains(r#""json""#),
        "{text}"
    );
}

#[tokio::test]
async fn streams_use_requested_format() {
    let lines = expect_ok(post("WatchJob", r#"{"id":"1"}"#)).await;
    let lines: Vec<_> = lines.lines().collect();
    assert_eq!(
        lines[..2],
        [r#"{"job":{"id":"1"}}"#, r#"{"job":{"id":"1","resultJson":[1, 2]}}"#]
    );
    assert!(lines[2].starts_with(r#"{"error":{"code":"unavailable""#), "{lines:?}");
    let mut request = get("/muster.v1.JobService/WatchJob?id=1");
    request
        .headers_mut()
        .insert("accept", "text/event-stream".parse().expect("a header"));
    let events = expect_ok(request).await;
    assert!(
        events.starts_with("data: {\"job\":{\"id\":\"1\"}}\n\n") && events.contains("event: failed\n"),
        "{events}"
    );
    let body = [&[0, 0, 0, 0, 10][..], br#"{"id":"1"}"#].concat();
    let mut request = post("WatchJob", "").map(|_| Body::from(body));
    request
        .headers_mut()
        .insert("content-type", "application/connect+json".parse().expect("a header"));
    let framed = expect_ok(request).await;
    assert!(
        framed.starts_with("\0\0\0\0\x12{\"job\":{\"id\":\"1\"}}\0") && framed.contains("\x02\0\0"),
        "{framed:?}"
    );
}

#[tokio::test]
async fn rejected_stream_has_http_status_of_its_error() {
    let (status, code, ..) = expect_error(post("WatchJobs", "{}")).await;
    assert_eq!((status, code.as_str()), (501, "unimplemented"));
}

#[tokio::test]
async fn error_responses_explain_the_cause() {
    let (status, code, reason, _) = expect_error(post("GetJob", r#"{"id":"other"}"#)).await;
    assert_eq!(
        (status, code.as_str(), reason.as_str()),
        (404, "not_found", "JOB_NOT_FOUND")
    );
    for (body, expected_text) in [
        ("{\"jobs\": [\n{\"payload\": {\"json\": [1]}, \"knid\": 1}]}", "line 2"),
        ("{", "EOF"),
        (
            r#"{"jobs": [{}, {"delay": "5m"}]}"#,
            r#"jobs[1].delay is "5m"; expected a number of seconds"#,
        ),
        (
            r#"{"jobs": [{"priority": "high"}]}"#,
            r#"jobs[0].priority is "high"; expected one of PRIORITY_CRITICAL, "#,
        ),
        (r#"{"jobs": [{"slots": true}]}"#, "jobs[0].slots"),
        (
            r#"{"jobs": [{"payload": {"json": 1, "data": "aGk="}}]}"#,
            "json is set together with data",
        ),
    ] {
        let (status, code, _, message) = expect_error(post("EnqueueMany", body)).await;
        assert_eq!((status, code.as_str()), (400, "invalid_argument"), "{message}");
        assert!(message.contains(expected_text), "{message}");
    }
    let long = format!("{{\"jobs\": [{}]}}", vec![r#"{"kind":"a"}"#; 100_000].join(","));
    let (_, _, reason, message) = expect_error(post("EnqueueMany", &long)).await;
    assert_eq!(reason, "REQUEST_TOO_LARGE", "{message}");
    let large = format!(
        r#"{{"jobs": [{{"payload": {{"data": "{}"}}}}]}}"#,
        "aGkh".repeat(400_000)
    );
    let mut request = post("EnqueueMany", &large);
    request.headers_mut().insert("content-length", large.len().into());
    assert_eq!(send(request).await.0, 200, "base64 is a payload too");
}

#[tokio::test]
async fn cross_site_requests_are_rejected() {
    let mut request = post("GetJob", "{}");
    request
        .headers_mut()
        .insert("host", "evil.example".parse().expect("a header"));
    assert_eq!(expect_error(request).await.2, "HOST_REFUSED");
    let form = |origin: bool| {
        let mut request = post("GetJob", r#"{"id":"text"}"#);
        let kind = "application/x-www-form-urlencoded".parse().expect("a header");
        request.headers_mut().insert("content-type", kind);
        if origin {
            request
                .headers_mut()
                .insert("origin", "http://evil.example".parse().expect("a header"));
        }
        request
    };
    assert!(
        expect_error(form(true)).await.3.contains("content-type is"),
        "a form of another site"
    );
    expect_ok(form(false)).await;
    let mut request = get("/muster.v1.JobService/CancelJob?id=1");
    assert!(
        expect_error(request).await.3.contains("method is \"GET\""),
        "it changes something"
    );
    request = post("CancelJob", "{}");
    *request.method_mut() = Method::PUT;
    assert!(expect_error(request).await.3.contains("method is \"PUT\""));
}

#[tokio::test]
async fn openapi_description_is_complete() {
    let document: Value = serde_json::from_str(&expect_ok(get("/openapi.json")).await).expect("JSON");
    let calls = Calls::new().expect("descriptors");
    let public = calls
        .pool
        .services()
        .filter(|service| service.package_name() == "muster.v1");
    for call in public.flat_map(|service| service.methods().collect::<Vec<_>>()) {
        let described = document["paths"].get(calls::path(&call));
        assert_eq!(described.is_some(), !call.is_client_streaming(), "{}", call.full_name());
    }
    let schemas = document["components"]["schemas"].as_object().expect("schemas");
    let mut open = vec![&document];
    let mut references = 0;
    while let Some(value) = open.pop() {
        match value {
            Value::Object(fields) => {
                if let Some(Value::String(reference)) = fields.get("$ref") {
                    let name = reference.strip_prefix("#/components/schemas/").expect("a schema");
                    assert!(schemas.get(name).is_some_and(Value::is_object), "{name}");
                    references += 1;
                }
                open.extend(fields.values());
            }
            Value::Array(items) => open.extend(items),
            _ => {}
        }
    }
    assert!(references > schemas.len());
    let enqueue = &document["paths"]["/muster.v1.JobService/Enqueue"]["post"];
    assert_eq!(enqueue["x-muster-right"], "RIGHT_ENQUEUE");
    assert_eq!(enqueue["parameters"][0]["name"], "muster-tenant");
    let text = &schemas["JobSpec"]["properties"]["maxAttempts"]["description"];
    let expected = "Maximum number of attempts that may fail or time out, from 1 to 1,000. 0 means 20.";
    assert_eq!(*text, json!(expected));
}

#[tokio::test]
async fn query_string_accepts_scalar_fields() {
    let text = expect_ok(get("/muster.v1.JobService/ListJobs?notRedriven=true&page_size=7")).await;
    assert_eq!(text, r#"{"nextPageToken":"true 7"}"#);
    let message = expect_error(get("/muster.v1.JobService/ListJobs?notRedriven=yes"))
        .await
        .3;
    assert!(message.contains("true or false"), "{message}");
}

#[tokio::test]
async fn negative_number_in_query_string_is_rejected_with_its_field_and_value() {
    let (_, _, reason, message) = expect_error(get("/muster.v1.JobService/ListJobs?pageSize=-1")).await;
    assert_eq!(reason, "REQUEST_UNREADABLE");
    assert!(
        message.contains(r#"pageSize is "-1"; expected a whole number"#),
        "{message}"
    );
}

#[tokio::test]
async fn request_may_have_bom_and_crlf() {
    expect_ok(post("GetJob", "\u{feff}{\r\n\"id\": \"text\"}\r\n")).await;
}

#[tokio::test]
async fn unknown_path_returns_404() {
    for request in [post("Enque", "{}"), post("EnqueueStream", "{}"), get("/nowhere")] {
        let (status, _, reason, _) = expect_error(request).await;
        assert_eq!((status, &*reason), (404, "CALL_UNSUPPORTED"));
    }
}

#[tokio::test]
async fn read_only_mode_rejects_only_browser_writes() {
    let of_browser = |call| {
        let mut request = post(call, "{}");
        let origin = "http://localhost:7001".parse().expect("a header");
        request.headers_mut().insert("origin", origin);
        request
    };
    expect_ok(of_browser("EnqueueMany")).await;
    let options = ApiOptions {
        dashboard_read_only: true,
        ..ApiOptions::default()
    };
    let (status, text) = send_with(&options, of_browser("EnqueueMany")).await;
    assert!(
        status == StatusCode::FORBIDDEN && text.contains("dashboard_read_only"),
        "{text}"
    );
    for request in [of_browser("ListJobs"), post("EnqueueMany", "{}")] {
        assert_eq!(send_with(&options, request).await.0, StatusCode::OK);
    }
}

#[tokio::test]
async fn deeply_nested_messages_are_rejected() {
    let job = [&r#"{"onCancel":"#.repeat(5_000), "{}", &"}".repeat(5_000)].concat();
    let (status, _, reason, message) = expect_error(post("Enqueue", &format!(r#"{{"job":{job}}}"#))).await;
    assert_eq!((status, &*reason), (400, "REQUEST_UNREADABLE"));
    assert!(message.contains("at most 12 levels"), "{message}");
}

#[tokio::test]
async fn oversized_requests_are_rejected_early() {
    let keys = format!(r#"{{"job":{{{}"kind":"a"}}}}"#, r#""a":1,"#.repeat(1_000));
    let jobs = format!(r#"{{"jobs":[{}1]}}"#, "1,".repeat(700_000));
    for (call, body, found) in [
        ("Enqueue", keys, "more than 256 keys"),
        ("EnqueueMany", jobs, "bytes long excluding payloads"),
    ] {
        let mut request = post(call, &body);
        request.headers_mut().insert("content-length", body.len().into());
        let (status, _, reason, message) = expect_error(request).await;
        assert_eq!((status, &*reason), (400, "REQUEST_TOO_LARGE"));
        assert!(message.contains(found), "{message}");
    }
}

#[tokio::test]
async fn arriving_jobs_do_not_block_cancellations() {
    let options = ApiOptions {
        job_bytes_max: 1_024,
        ..ApiOptions::default()
    };
    let layer = JsonLayer::new(&options).expect("descriptors");
    let services = Routes::new(JobServiceServer::new(Echo)).into_axum_router().layer(layer);
    // A request of unknown length holds the whole limit until its body has arrived.
    let endless = Body::from_stream(futures::stream::pending::<Result<Vec<u8>, Infallible>>());
    let mut stalled = Box::pin(services.clone().oneshot(post("Enqueue", "").map(|_| endless)));
    assert!(stalled.as_mut().now_or_never().is_none());

    // The stub does not implement `CancelJob`, so its status shows that the request was admitted.
    for (call, status) in [
        ("Enqueue", StatusCode::TOO_MANY_REQUESTS),
        ("CancelJob", StatusCode::NOT_IMPLEMENTED),
    ] {
        let response = services.clone().oneshot(post(call, "{}")).await.expect("a response");
        assert_eq!(response.status(), status, "{call}");
    }
}

#[test]
fn payloads_that_break_json_parsers_are_returned_as_data() {
    let calls = Calls::new().expect("descriptors");
    let kind = calls.pool.get_message_by_name("muster.v1.Payload").expect("a message");
    let is_inlined = |text: String| {
        let payload = v1::Payload {
            data: text.into(),
            ..Default::default()
        };
        let json = calls.write(&kind, &prost::Message::encode_to_vec(&payload));
        json.expect("JSON").starts_with(r#"{"json":"#)
    };
    let nested = |depth| "[".repeat(depth) + &"]".repeat(depth);
    for text in [
        nested(48),
        "9".repeat(40),
        r#"{"\ud83d\ude00":[-1,1.5,null,true]}"#.to_owned(),
    ] {
        assert!(is_inlined(text.clone()), "{text}");
    }
    for text in [
        nested(49),
        nested(1_280),
        "9".repeat(5_000),
        r#""\ud800""#.to_owned(),
        "1 2".to_owned(),
    ] {
        assert!(!is_inlined(text.clone()), "{text}");
    }
}
