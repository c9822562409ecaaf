//! Accepts connections for all listeners.
//!
//! Each listener has its own connection limit, so clients cannot exclude peers, and neither can use the file
//! descriptors that the databases need.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures::Stream;
use metrics::{Counter, Gauge};
use muster_link::Watched;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::JoinSet;
use tokio::time::Instant;
use tonic::transport::server::{Connected, TcpConnectInfo};

use crate::connection::Connection;
use crate::files;
use crate::rejection::reject;
use crate::tls_handshake::{ServerTls, handshake};

/// Maximum number of HTTP/2 calls on one connection that the client has cancelled before the server accepted them.
/// Exceeding it closes the connection with all its calls, so the limit is well above the number of calls that a
/// legitimate client can cancel at once. It protects against floods.
pub const CANCELLED_MAX: usize = 10_000;

/// The delay after `accept` fails because a resource is temporarily exhausted.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);
/// Minimum interval between two log messages about the same problem.
const LOG_INTERVAL: Duration = Duration::from_secs(10);
/// Maximum number of connections over the connection limit that are sent a rejection message at the same time. Any
/// others are closed without a response.
const REJECTIONS_MAX: usize = 32;

/// The settings of a listener.
#[derive(Clone)]
pub struct Port {
    /// The listener's name in the configuration, such as `api` or `peer`. It labels metrics and log messages.
    pub key: &'static str,
    /// Maximum number of concurrent connections. Further connections are rejected.
    pub connections_max: usize,
    /// A connection is closed after this long without progress, even if it has never sent anything.
    pub silence: Duration,
    /// The TLS configuration, or `None` for plaintext.
    pub tls: Option<ServerTls>,
    /// The age at which a connection is closed, so that no connection keeps using an old certificate. Suitable only for
    /// callers that retry their in-flight requests.
    pub age_max: Option<Duration>,
}

/// Returns a stream of accepted connections. The stream never yields an error and never ends: a failed `accept` is
/// retried.
pub fn incoming(listener: TcpListener, port: Port) -> impl Stream<Item = io::Result<Connection>> + Send + 'static {
    let acceptor = Acceptor::new(listener, port);
    futures::stream::unfold(acceptor, |mut acceptor| async move {
        let accepted = acceptor.next().await;
        Some((Ok(accepted), acceptor))
    })
}

struct Acceptor {
    listener: TcpListener,
    port: Port,
    permits: Arc<Semaphore>,
    open: Gauge,
    refused: Counter,
    rejections: Arc<Semaphore>,
    /// TLS handshakes in progress. Each holds a connection permit, which bounds their number.
    handshakes: JoinSet<io::Result<Option<Connection>>>,
    limit_logged_at: Option<Instant>,
    accept_error_logged_at: Option<Instant>,
    handshake_error_logged_at: Option<Instant>,
}

impl Acceptor {
    fn new(listener: TcpListener, port: Port) -> Self {
        let connections_max = port.connections_max.min(Semaphore::MAX_PERMITS);
        metrics::gauge!("muster_connections_max", "port" => port.key).set(connections_max as f64);
        let refused = metrics::counter!("muster_connections_refused_total", "port" => port.key);
        refused.increment(0);
        Self {
            permits: Arc::new(Semaphore::new(connections_max)),
            open: metrics::gauge!("muster_connections", "port" => port.key),
            refused,
            rejections: Arc::new(Semaphore::new(REJECTIONS_MAX)),
            handshakes: JoinSet::new(),
            limit_logged_at: None,
            accept_error_logged_at: None,
            handshake_error_logged_at: None,
            listener,
            port,
        }
    }

    async fn next(&mut self) -> Connection {
        loop {
            let accepted = tokio::select! {
                accepted = self.listener.accept() => accepted,
                Some(handshake) = self.handshakes.join_next() => match handshake {
                    Ok(Ok(Some(connection))) => return connection,
                    Ok(Err(error)) => {
                        self.log_handshake_error(&error);
                        continue;
                    }
                    // The caller did not attempt TLS and has been dealt with, or the task panicked and the panic is
                    // already logged.
                    Ok(Ok(None)) | Err(_) => continue,
                },
            };
            let (stream, caller) = match accepted {
                Ok(accepted) => accepted,
                Err(error) => {
                    self.failed(&error).await;
                    continue;
                }
            };
            let Ok(permit) = Arc::clone(&self.permits).try_acquire_owned() else {
                self.reject(stream);
                continue;
            };
            // Nagle's algorithm would delay small frames by 40 ms. This call fails only if the connection is already
            // closed.
            let _closed = stream.set_nodelay(true);
            self.open.increment(1.0);
            let accepted = Incoming {
                stream,
                caller,
                open: self.open.clone(),
                _permit: permit,
            };
            let (silence, age_max) = (self.port.silence, self.port.age_max);
            match &self.port.tls {
                None => return Connection::plain(Watched::new(accepted, silence), age_max),
                Some(tls) => drop(self.handshakes.spawn(handshake(accepted, silence, age_max, tls()))),
            }
        }
    }

    /// Logs a failed TLS handshake. The usual cause is a wrong certificate on either side.
    fn log_handshake_error(&mut self, error: &io::Error) {
        if should_log(&mut self.handshake_error_logged_at) {
            tracing::warn!(port = self.port.key, %error, "TLS handshake failed");
        }
    }

    fn reject(&mut self, stream: TcpStream) {
        self.refused.increment(1);
        let (key, max) = (self.port.key, self.port.connections_max);
        if should_log(&mut self.limit_logged_at) {
            tracing::warn!(
                port = key,
                connections_max = max,
                "connection limit reached; rejecting new connections"
            );
        }
        if let Ok(turn) = Arc::clone(&self.rejections).try_acquire_owned() {
            tokio::spawn(async move {
                let why =
                    format!("this node has reached its limit of {max} connections on the {key} port; try another node");
                reject(stream, &why).await;
                drop(turn);
            });
        }
    }

    async fn failed(&mut self, error: &io::Error) {
        use io::ErrorKind::{ConnectionAborted, ConnectionReset, Interrupted};
        // The peer has already gone away, and the next connection may be waiting, so retry immediately.
        if matches!(error.kind(), ConnectionAborted | ConnectionReset | Interrupted) {
            return;
        }
        if should_log(&mut self.accept_error_logged_at) {
            let advice = if files::is_used_up(error) { files::ADVICE } else { "" };
            tracing::warn!(port = self.port.key, %error, advice, "could not accept a connection; retrying");
        }
        tokio::time::sleep(ACCEPT_RETRY_DELAY).await;
    }
}

/// Returns whether a rate-limited message should be logged now, and if so records the time.
pub(crate) fn should_log(logged_at: &mut Option<Instant>) -> bool {
    let due = logged_at.is_none_or(|at| at.elapsed() >= LOG_INTERVAL);
    if due {
        *logged_at = Some(Instant::now());
    }
    due
}

/// An accepted socket, which counts towards its listener's connection limit until it is dropped.
#[derive(Debug)]
pub(crate) struct Incoming {
    pub(crate) stream: TcpStream,
    pub(crate) caller: SocketAddr,
    open: Gauge,
    _permit: OwnedSemaphorePermit,
}

impl Drop for Incoming {
    fn drop(&mut self) {
        self.open.decrement(1.0);
    }
}

impl Connected for Incoming {
    type ConnectInfo = TcpConnectInfo;

    fn connect_info(&self) -> Self::ConnectInfo {
        self.stream.connect_info()
    }
}

impl AsyncRead for Incoming {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(cx, buf)
    }
}

impl AsyncWrite for Incoming {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, buf)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
