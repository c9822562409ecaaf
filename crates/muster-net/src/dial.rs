//! Opens connections to other nodes.

use std::future::Future;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use hyper_util::rt::TokioIo;
use muster_link::{Link, NEVER};
use parking_lot::Mutex;
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tonic::transport::{Channel, Endpoint, Uri};

use crate::accept::should_log;

/// The interval between keep-alive pings on an idle connection.
const PING_INTERVAL: Duration = Duration::from_secs(1);
/// How long a connection to another node may go without progress before it fails. The timeout grows if the link proves
/// to be slow.
const STALL_TIMEOUT: Duration = Duration::from_secs(4);

/// Returns the current TLS client configuration, and the name that the server's certificate must contain.
pub type ClientTls = Arc<dyn Fn() -> io::Result<(Arc<ClientConfig>, ServerName<'static>)> + Send + Sync>;

/// Returns a gRPC channel that connects on first use, and reconnects when its connection fails or stalls.
pub fn connect_lazy(endpoint: &Endpoint) -> Channel {
    connect_lazy_with(endpoint, dial)
}

/// Returns a gRPC channel that connects on first use, like `connect_lazy`, but opens streams with the caller's `dial`
/// function.
pub fn connect_lazy_with<D, F, S>(endpoint: &Endpoint, dial: D) -> Channel
where
    D: Fn(Uri) -> F + Send + 'static,
    F: Future<Output = io::Result<S>> + Send + 'static,
    S: AsyncRead + AsyncWrite + Send + Unpin + 'static,
{
    lazy(endpoint, move |to, link| link.connect(dial(to)))
}

/// Returns a gRPC channel that connects on first use, like `connect_lazy`, but with TLS. The endpoint must still use
/// `http://`, because encryption happens below tonic.
pub fn connect_tls_lazy(endpoint: &Endpoint, tls: ClientTls) -> Channel {
    let logged_at = Arc::new(Mutex::new(None));
    lazy(endpoint, move |to, link| {
        let (tls, logged_at) = (Arc::clone(&tls), Arc::clone(&logged_at));
        async move {
            let place = to.to_string();
            let (config, name) = tls()?;
            let stream = link.connect(dial(to)).await?;
            let encrypted = TlsConnector::from(config).connect(name, stream).await;
            // Log the cause here, because callers retry and report only that the node is unreachable.
            encrypted.inspect_err(|error| {
                if should_log(&mut logged_at.lock()) {
                    tracing::warn!(%place, %error, "could not establish a TLS connection to another node");
                }
            })
        }
    })
}

fn lazy<D, F, S>(endpoint: &Endpoint, dial: D) -> Channel
where
    D: Fn(Uri, Arc<Link>) -> F + Send + 'static,
    F: Future<Output = io::Result<S>> + Send + 'static,
    S: AsyncRead + AsyncWrite + Send + Unpin + 'static,
{
    let link = Arc::new(Link::new(STALL_TIMEOUT));
    let connector = tower::service_fn(move |to: Uri| {
        let dialled = dial(to, Arc::clone(&link));
        async move { Ok::<_, io::Error>(TokioIo::new(dialled.await?)) }
    });
    endpoint
        .clone()
        .http2_keep_alive_interval(PING_INTERVAL)
        .keep_alive_timeout(NEVER)
        .keep_alive_while_idle(true)
        .connect_with_connector_lazy(connector)
}

async fn dial(to: Uri) -> io::Result<TcpStream> {
    let place = to.authority().ok_or_else(|| {
        io::Error::new(
            io::ErrorKind::InvalidInput,
            format!("{to} does not resolve to any address"),
        )
    })?;
    let stream = TcpStream::connect(place.as_str()).await?;
    stream.set_nodelay(true)?;
    Ok(stream)
}
