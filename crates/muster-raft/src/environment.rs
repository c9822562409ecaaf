//! The node's access to the network and the wall clock.

use std::io;
use std::net::TcpListener;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use futures::StreamExt;
use futures::future::BoxFuture;
use muster_core::{NodeId, Timestamp};
use muster_net::{Port, ServerTls};
use muster_tls::Tls;
use tonic::transport::server::Router;
use tonic::transport::{Channel, Endpoint};

use crate::peer::{Caller, SILENCE};

/// A future that completes when the gRPC server for the other nodes has stopped.
type Serving = BoxFuture<'static, Result<(), tonic::transport::Error>>;
/// A function that creates a gRPC channel to the given node. The connection is opened on first use.
pub(crate) type Connect = Arc<dyn Fn(NodeId, &Endpoint) -> Channel + Send + Sync>;
/// A function that returns the current time in milliseconds since the Unix epoch.
pub type WallClock = Arc<dyn Fn() -> Timestamp + Send + Sync>;

/// The age at which an incoming TLS connection from a peer is closed, so that an old certificate cannot stay in use.
/// The peer retries the interrupted requests.
const AGE_MAX: Duration = Duration::from_hours(1);

/// Returns a function that creates gRPC channels to other nodes over the real network, with TLS if it is configured.
pub(crate) fn connect(tls: Option<Tls>) -> Connect {
    Arc::new(move |node, endpoint| match tls.clone() {
        None => muster_net::connect_lazy(endpoint),
        Some(tls) => muster_net::connect_tls_lazy(endpoint, Arc::new(move || tls.dial(node))),
    })
}

/// Returns the system's wall clock.
pub(crate) fn wall_clock() -> WallClock {
    Arc::new(|| {
        let since = SystemTime::now().duration_since(UNIX_EPOCH);
        since.map_or(0, millis)
    })
}

pub(crate) fn millis(time: Duration) -> Timestamp {
    Timestamp::try_from(time.as_millis()).unwrap_or(Timestamp::MAX)
}

/// Runs the gRPC server for the other nodes on `listener` until `end` completes.
pub(crate) fn serve(
    listener: TcpListener,
    connections_max: usize,
    tls: Option<Tls>,
    router: Router,
    end: BoxFuture<'static, ()>,
) -> io::Result<Serving> {
    listener.set_nonblocking(true)?;
    let port = Port {
        key: "peer",
        connections_max,
        silence: SILENCE,
        age_max: tls.as_ref().map(|_| AGE_MAX),
        tls: tls.map(|tls| Arc::new(move || tls.peer()) as ServerTls),
    };
    let incoming = muster_net::incoming(tokio::net::TcpListener::from_std(listener)?, port);
    let incoming = incoming.map(|accepted| {
        accepted.map(|connection| {
            let caller = Caller(connection.certificate());
            connection.with_info(caller)
        })
    });
    Ok(Box::pin(router.serve_with_incoming_shutdown(incoming, end)))
}
