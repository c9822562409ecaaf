//! Serves `/live` and `/ready` for the probes of a process manager.

use std::convert::Infallible;
use std::future::ready;
use std::time::Duration;

use hyper::header::{CONTENT_TYPE, HeaderValue};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinSet;

use crate::error::{Error, Result};

const CONNECTIONS_MAX: usize = 64;
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(5);
/// The delay after a failed `accept`, which usually means that the process has no free file descriptors.
const ACCEPT_RETRY: Duration = Duration::from_millis(100);

/// The reasons why the worker's liveness and readiness checks fail. Each is `None` if the check passes.
#[derive(Debug)]
pub(super) struct Health {
    pub(super) not_live: Option<String>,
    pub(super) not_ready: Option<&'static str>,
}

pub(super) async fn bind(address: &str) -> Result<TcpListener> {
    TcpListener::bind(address).await.map_err(|error| Error::Invalid {
        field: "health_address",
        message: format!("cannot listen on {address:?}: {error}"),
    })
}

pub(super) async fn serve(listener: TcpListener, health: watch::Receiver<Health>) {
    let mut connections = JoinSet::new();
    loop {
        if connections.len() >= CONNECTIONS_MAX {
            connections.join_next().await;
        }
        match listener.accept().await {
            Ok((stream, _)) => drop(connections.spawn(serve_connection(stream, health.clone()))),
            Err(_) => tokio::time::sleep(ACCEPT_RETRY).await,
        }
    }
}

async fn serve_connection(stream: TcpStream, health: watch::Receiver<Health>) {
    let service =
        service_fn(|request: Request<_>| ready(Ok::<_, Infallible>(respond(request.uri().path(), &health.borrow()))));
    let connection = http1::Builder::new()
        .keep_alive(false)
        .serve_connection(TokioIo::new(stream), service);
    // Errors are ignored, because the client reports a failed probe.
    let _ = tokio::time::timeout(CONNECTION_TIMEOUT, connection).await;
}

fn respond(path: &str, health: &Health) -> Response<String> {
    let check =
        |problem: Option<_>| problem.map_or((StatusCode::OK, "ok"), |text| (StatusCode::SERVICE_UNAVAILABLE, text));
    let (status, text) = match path {
        "/live" => check(health.not_live.as_deref()),
        "/ready" => check(health.not_live.as_deref().or(health.not_ready)),
        _ => (StatusCode::NOT_FOUND, "not found; use /live or /ready"),
    };
    let mut response = Response::new(format!("{text}\n"));
    *response.status_mut() = status;
    response
        .headers_mut()
        .insert(CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8"));
    response
}
