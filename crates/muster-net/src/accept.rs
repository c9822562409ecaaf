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

/// Calls of one connection that may have been cancelled before the server looked at them. One more ends the connection, with all that
/// is on it, so the bound is out of reach for a client that gives up all its calls at once. It is there for floods.
pub const CANCELLED_MAX: usize = 10_000;

/// Wait after a connection could not be accepted for want of something that comes back.
const PAUSE: Duration = Duration::from_millis(100);
/// Between two log lines about the same trouble.
const REMIND: Duration = Duration::from_secs(10);
/// Connections that are told at the same time that there is no place; more are only closed.
const REFUSALS_MAX: usize = 32;

/// How a listener accepts.
#[derive(Clone)]
pub struct Port {
    /// Its key in the configuration.
    pub key: &'static str,
    /// Connections at the same time; more are refused.
    pub connections_max: usize,
    /// Silence after which one is given up, also when it never said a word.
    pub silence: Duration,
    /// How it speaks TLS; `None`: not at all.
    pub tls: Option<ServerTls>,
    /// Age at which a connection breaks, for callers that repeat by themselves what was on it: so nobody goes on with an old certificate.
    pub age_max: Option<Duration>,
}

/// Connections that come in, for as long as the stream is polled. It yields no errors and does not end: what cannot be accepted now
/// is accepted later.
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
    /// Connections on which TLS is being agreed on. Each has its place, which bounds them.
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
                    // Told that this port speaks TLS; or a crash, which has told itself.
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
            // Without it small frames wait 40 ms. It fails for a connection that is closed already.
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

    /// Somebody with whom TLS could not be agreed on: often a wrong certificate, on this side or the other.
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
        // The one that came is gone again; the next may be there already.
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

/// Whether something was not said lately, in which case it is about to be.
pub(crate) fn is_due(told: &mut Option<Instant>) -> bool {
    let due = told.is_none_or(|at| at.elapsed() >= REMIND);
    if due {
        *told = Some(Instant::now());
    }
    due
}

/// A connection that has its place.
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
