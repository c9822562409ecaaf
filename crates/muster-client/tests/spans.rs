//! The spans of the `opentelemetry` feature, as the OpenTelemetry SDK exports them.
#![allow(clippy::unwrap_used)]

use std::sync::mpsc;
use std::time::Duration;

use muster_client::testing::{Recorder, TestContext};
use muster_client::{Context, Enqueue, Job, JobError, Worker};
use opentelemetry::trace::{SpanId, SpanKind, Status, TraceContextExt};
use opentelemetry::{KeyValue, global};
use opentelemetry_sdk::error::OTelSdkResult;
use opentelemetry_sdk::trace::{SdkTracerProvider, SpanData, SpanExporter};
use serde::{Deserialize, Serialize};

#[derive(Debug)]
struct Exporter(mpsc::Sender<SpanData>);

impl SpanExporter for Exporter {
    async fn export(&self, batch: Vec<SpanData>) -> OTelSdkResult {
        for span in batch {
            self.0.send(span).unwrap();
        }
        Ok(())
    }
}

#[derive(Serialize, Deserialize)]
struct Charge;

impl Job for Charge {
    const KIND: &'static str = "charge";
    type Output = ();
}

#[tokio::test]
async fn attempt_continues_trace_of_its_enqueue() {
    let (sender, spans) = mpsc::channel();
    global::set_tracer_provider(
        SdkTracerProvider::builder()
            .with_simple_exporter(Exporter(sender))
            .build(),
    );
    let recorder = Recorder::new();
    let client = recorder.client();
    let handler = |_: Charge, _: Context| async {
        opentelemetry::Context::current()
            .span()
            .set_attribute(KeyValue::new("in_handler", true));
        Err::<(), _>(JobError::permanent("secret").with_class("Declined"))
    };
    let worker = Worker::builder(&client).handler(handler).build().unwrap();

    client.enqueue(Charge).await.unwrap();
    recorder.run_all(&worker).await.unwrap_err();
    let [send, process]: [SpanData; 2] = spans.try_iter().collect::<Vec<_>>().try_into().unwrap();
    assert_eq!((&*send.name, &send.span_kind), ("send default", &SpanKind::Producer));
    assert_eq!(
        (&*process.name, &process.span_kind),
        ("process default", &SpanKind::Consumer)
    );
    let (trace, span) = (send.span_context.trace_id(), send.span_context.span_id());
    assert_eq!(
        recorder.jobs()[0].metadata["traceparent"],
        format!("00-{trace}-{span}-01")
    );
    assert_eq!((process.span_context.trace_id(), process.parent_span_id), (trace, span));
    assert!(process.attributes.contains(&KeyValue::new("in_handler", true)));
    assert!(process.attributes.contains(&KeyValue::new("error.type", "Declined")));
    assert_eq!(process.status, Status::error(""));

    // The caller's own context is not replaced, and a malformed one starts a new trace.
    client
        .enqueue_with(Charge, Enqueue::new().metadata("traceparent", "00-1-2-01"))
        .await
        .unwrap();
    recorder.run_all(&worker).await.unwrap_err();
    assert_eq!(recorder.jobs()[1].metadata["traceparent"], "00-1-2-01");
    assert_eq!(spans.try_iter().last().unwrap().parent_span_id, SpanId::INVALID);

    // Each wait has one span, however often the handler is replayed. The tracer provider is global, so this cannot be a
    // separate test.
    let mut test = TestContext::new::<Charge>();
    let naps = |context: Context| async move {
        context.sleep_for("short", Duration::from_secs(5)).await?;
        context.sleep_for("long", Duration::from_secs(7)).await
    };
    test.run(naps).await.unwrap();
    let describe = |span: SpanData| {
        let length = span.end_time.duration_since(span.start_time).unwrap();
        format!("{}: {length:?}", span.name)
    };
    let waits: Vec<String> = spans.try_iter().map(describe).collect();
    assert_eq!(waits, ["timer short: 5s", "timer long: 7s"]);
}
