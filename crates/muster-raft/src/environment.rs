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

/// Ends when nobody is served any more.
type Serving = BoxFuture<'static, Result<(), tonic::transport::Error>>;
/// Makes a connection to this node, opened with its first use.
pub(crate) type Connect = Arc<dyn Fn(NodeId, &Endpoint) -> Channel + Send + Sync>;
/// Milliseconds since the Unix epoch.
pub type WallClock = Arc<dyn Fn() -> Timestamp + Send + Sync>;

/// Age at which an encrypted connection of another node breaks, so that no old certificate lives on. What was on it is repeated.
const AGE_MAX: Duration = Duration::from_hours(1);

/// Connections over the network of this machine.
pub(crate) fn connect(tls: Option<Tls>) -> Connect {
    Arc::new(move |node, endpoint| match tls.clone() {
        None => muster_net::connect_lazy(endpoint),
        Some(tls) => muster_net::connect_tls_lazy(endpoint, Arc::new(move || tls.dial(node))),
    })
}

/// The clock of this machine.
pub(crate) fn wall_clock() -> WallClock {
    Arc::new(|| {
        let since = SystemTime::now().duration_since(UNIX_EPOCH);
        since.map_or(0, millis)
    })
}

pub(crate) fn millis(time: Duration) -> Timestamp {
    Timestamp::try_from(time.as_millis()).unwrap_or(Timestamp::MAX)
}

/// Serves other nodes until `end` completes.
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
