//! Tests the data that nodes send to monitoring systems: webhooks, Prometheus metrics and spans.

#![allow(clippy::unwrap_used, reason = "test helpers")]

mod metrics_tls;
mod prometheus;
mod receiver;
mod traces;
mod webhooks;

use std::time::Duration;

use bytes::Bytes;
use muster_client::{Client, Context, JobError, RawPayload, Worker};
use muster_tests::{BackgroundWorker, Cluster, call_json};
use serde_json::{Value, json};

const LONG: Duration = Duration::from_mins(1);

/// Starts a worker for the kind `mail`. A job's first attempt fails if its payload is `flaky`.
fn mail_worker(client: &Client) -> BackgroundWorker {
    let mail = |payload: RawPayload, context: Context| async move {
        if payload.data == "flaky" && context.attempt() == 1 {
            return Err(JobError::retry("private details").with_class("SmtpError"));
        }
        Ok(Bytes::new())
    };
    BackgroundWorker::run(Worker::builder(client).raw_handler("mail", mail).build().unwrap())
}

async fn set_rule(cluster: &Cluster, rule: Value) {
    let address = cluster.address(cluster.leader().await);
    let response = call_json(&address, "AlertService/SetAlertRule", json!({ "rule": rule })).await;
    assert_eq!(response, json!({}));
}

/// Returns the value of a time series in the Prometheus metrics text `scrape`.
fn value(scrape: &str, series: &str) -> Option<f64> {
    let mut lines = scrape.lines();
    lines.find_map(|line| line.strip_prefix(series)?.strip_prefix(' ')?.parse().ok())
}
