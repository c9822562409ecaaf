//! The outbox relay's Prometheus metrics.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::pin::pin;
use std::time::Duration;

use futures::StreamExt;
use hyper::Response;
use hyper::header::{CONTENT_TYPE, HeaderValue};
use hyper::server::conn::http1;
use hyper_util::rt::TokioIo;
use metrics::{counter, describe_counter, describe_gauge, gauge};
use metrics_exporter_prometheus::PrometheusBuilder;
use muster_net::{Port, incoming};
use tokio::net::TcpListener;

use crate::Error;

const ACTIVE: &str = "muster_outbox_active";
const LAG: &str = "muster_outbox_lag_seconds";
const SET_ASIDE: &str = "muster_outbox_set_aside_rows";
const ROW_SECURITY: &str = "muster_outbox_row_security";
const RELAYED: &str = "muster_outbox_relayed_total";
const RETRIES: &str = "muster_outbox_retries_total";

/// Serves the metrics over HTTP in the background. Call it once per process.
pub async fn serve_metrics(address: SocketAddr) -> Result<(), Error> {
    let failed = |error: &dyn std::error::Error| Error::Invalid(format!("cannot serve metrics on {address}: {error}"));
    let listener = TcpListener::bind(address).await.map_err(|error| failed(&error))?;
    let recorder = PrometheusBuilder::new().install_recorder();
    let recorder = recorder.map_err(|error| failed(&error))?;
    describe_gauge!(ACTIVE, "1 if this relay is the active one, otherwise 0");
    describe_gauge!(LAG, "Age of the oldest pending row");
    describe_gauge!(SET_ASIDE, "Rows that have been set aside");
    describe_gauge!(
        ROW_SECURITY,
        "1 if row-level security applies to the relay, otherwise 0"
    );
    describe_counter!(RELAYED, "Rows whose jobs the cluster has confirmed");
    describe_counter!(RETRIES, "Times that a temporary error delayed a tenant's rows");
    count_relayed(0);
    let port = Port {
        key: "metrics",
        connections_max: 64,
        silence: Duration::from_secs(10),
        tls: None,
        age_max: None,
    };
    tokio::spawn(async move {
        let mut connections = pin!(incoming(listener, port));
        while let Some(Ok(connection)) = connections.next().await {
            let recorder = recorder.clone();
            let service = hyper::service::service_fn(move |_| {
                let mut response = Response::new(recorder.render());
                let format = HeaderValue::from_static("text/plain; version=0.0.4; charset=utf-8");
                response.headers_mut().insert(CONTENT_TYPE, format);
                std::future::ready(Ok::<_, Infallible>(response))
            });
            let mut server = http1::Builder::new();
            tokio::spawn(
                server
                    .keep_alive(false)
                    .serve_connection(TokioIo::new(connection), service),
            );
        }
    });
    Ok(())
}

pub(crate) fn set_active(is_active: bool) {
    gauge!(ACTIVE).set(u8::from(is_active));
}

/// Sets the metrics for an outbox relay that has no database connection: it is inactive, and the other gauges are
/// unknown.
pub(crate) fn set_disconnected() {
    gauge!(ACTIVE).set(0);
    gauge!(ROW_SECURITY).set(f64::NAN);
    set_table(f64::NAN, f64::NAN);
}

pub(crate) fn set_row_security(applies: bool) {
    gauge!(ROW_SECURITY).set(u8::from(applies));
}

pub(crate) fn set_table(lag_seconds: f64, set_aside_rows: f64) {
    gauge!(LAG).set(lag_seconds);
    gauge!(SET_ASIDE).set(set_aside_rows);
}

pub(crate) fn count_relayed(rows: usize) {
    counter!(RELAYED).increment(rows as u64);
}

pub(crate) fn count_retry(reason: &str) {
    counter!(RETRIES, "reason" => reason.to_owned()).increment(1);
}
