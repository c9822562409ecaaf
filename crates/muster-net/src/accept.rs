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
use crate::greeting::{ServerTls, greet};
use crate::refusal::refuse;

/// Maximum number of calls on one connection that the client has cancelled before the server accepted them. Exceeding
/// it closes the connection with all its calls, so the limit is well above the number of calls that a legitimate client
/// can cancel at once. It protects against floods.
pub const CANCELLED_MAX: usize = 10_000;

/// The delay after `accept` fails because a resource is temporarily exhausted.
const PAUSE: Duration = Duration::from_millis(100);
/// Minimum interval between two log messages about the same problem.
const REMIND: Duration = Duration::from_secs(10);
/// Maximum number of rejected connections that are being sent the reason concurrently. Any others are closed without a
/// response.
const REFUSALS_MAX: usize = 32;

/// The settings of a listener.
#[derive(Clone)]
pub struct Port {
    /// The listener's key in the configuration.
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
    let door = Acceptor::new(listener, port);
    futures::stream::unfold(door, |mut door| async move {
        let accepted = door.next().await;
        Some((Ok(accepted), door))
    })
}

struct Acceptor {
    listener: TcpListener,
    port: Port,
    places: Arc<Semaphore>,
    open: Gauge,
    refused: Counter,
    refusals: Arc<Semaphore>,
    /// TLS handshakes in progress. Each holds a connection permit, which bounds their number.
    greeted: JoinSet<io::Result<Option<Connection>>>,
    told_full: Option<Instant>,
    told_failed: Option<Instant>,
    told_strange: Option<Instant>,
}

impl Acceptor {
    fn new(listener: TcpListener, port: Port) -> Self {
        let connections_max = port.connections_max.min(Semaphore::MAX_PERMITS);
        metrics::gauge!("muster_connections_max", "port" => port.key).set(connections_max as f64);
        let refused = metrics::counter!("muster_connections_refused_total", "port" => port.key);
        refused.increment(0);
        Self {
            places: Arc::new(Semaphore::new(connections_max)),
            open: metrics::gauge!("muster_connections", "port" => port.key),
            refused,
            refusals: Arc::new(Semaphore::new(REFUSALS_MAX)),
            greeted: JoinSet::new(),
            told_full: None,
            told_failed: None,
            told_strange: None,
            listener,
            port,
        }
    }

    async fn next(&mut self) -> Connection {
        loop {
            let accepted = tokio::select! {
                accepted = self.listener.accept() => accepted,
                Some(greeted) = self.greeted.join_next() => match greeted {
                    Ok(Ok(Some(connection))) => return connection,
                    Ok(Err(error)) => {
                        self.strange(&error);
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
            let Ok(permit) = Arc::clone(&self.places).try_acquire_owned() else {
                self.refuse(stream);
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
                Some(tls) => drop(self.greeted.spawn(greet(accepted, silence, age_max, tls()))),
            }
        }
    }

    /// Logs a failed TLS handshake. The usual cause is a wrong certificate on either side.
    fn strange(&mut self, error: &io::Error) {
        if is_due(&mut self.told_strange) {
            tracing::warn!(port = self.port.key, %error, "TLS handshake failed");
        }
    }

    fn refuse(&mut self, stream: TcpStream) {
        self.refused.increment(1);
        let (key, max) = (self.port.key, self.port.connections_max);
        if is_due(&mut self.told_full) {
            tracing::warn!(
                port = key,
                connections_max = max,
                "connection limit reached; rejecting new connections"
            );
        }
        if let Ok(turn) = Arc::clone(&self.refusals).try_acquire_owned() {
            tokio::spawn(async move {
                let why =
                    format!("this node has reached its limit of {max} connections on the {key} port; try another node");
                refuse(stream, &why).await;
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
        if is_due(&mut self.told_failed) {
            let advice = if files::is_used_up(error) { files::ADVICE } else { "" };
            tracing::warn!(port = self.port.key, %error, advice, "could not accept a connection; retrying");
        }
        tokio::time::sleep(PAUSE).await;
    }
}

/// Returns whether a rate-limited message should be logged now, and if so records the time.
pub(crate) fn is_due(told: &mut Option<Instant>) -> bool {
    let due = told.is_none_or(|at| at.elapsed() >= REMIND);
    if due {
        *told = Some(Instant::now());
    }
    due
}

/// An accepted socket that holds a connection permit.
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
