//! Assembles the services of `muster.v1` and their middleware into a server.

pub(crate) mod auth;
mod decoded_size;
mod grpc;
pub(crate) mod health;
pub(crate) mod inbound;
pub(crate) mod json;
mod reflection;
mod status;
pub(crate) mod transport_errors;
mod unread_body;
mod watch_endpoints;

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::future::OptionFuture;
use muster_net::{CANCELLED_MAX, Connection, NEVER, Port, ServerTls};
use muster_node::Node;
use muster_object_storage::Backups;
use muster_service::{ApiOptions, Exporter, Peer, Permits, Service, Writer};
use muster_sqs::SqsOptions;
use muster_tls::Certificate;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tonic::service::Routes;
use tonic::transport::server::{Connected, Router};
use tonic::transport::{self, Server};
use tower::layer::util::{Identity, Stack};

use crate::server::auth::AuthMiddleware;
use crate::server::json::JsonLayer;
use crate::server::unread_body::DiscardLayer;

/// The HTTP/2 flow-control window of one stream, which is large enough for one message of an enqueue stream.
const STREAM_WINDOW: u32 = 4 << 20;
/// The HTTP/2 flow-control window of one connection.
const CONNECTION_WINDOW: u32 = 16 << 20;
/// The interval between keepalive pings on an idle connection.
const KEEPALIVE: Duration = Duration::from_secs(10);
/// The period of silence after which a connection is closed.
const SILENCE: Duration = Duration::from_secs(20);
/// The age at which a TLS connection stops accepting new calls, so that clients reconnect with the current
/// certificates. Open streams continue.
const AGE_MAX: Duration = Duration::from_hours(1);

/// The middleware that all listeners share.
type Layers = Stack<DiscardLayer, Identity>;

/// The listeners on which a node serves clients.
pub struct Listeners {
    /// The listener for `muster.v1`, health, reflection and the dashboard.
    pub api: TcpListener,
    /// The listener for the SQS-compatible API and its options, if that API is enabled.
    pub sqs: Option<(TcpListener, SqsOptions)>,
}

/// Spawns a task that serves clients until `stopped` becomes true. Returns the task and the source of the node's
/// scrape-time metrics.
///
/// Open streams end by themselves when the node shuts down. `backups` is `None` if backups are not configured, and
/// `tls` is `None` for plaintext connections.
///
/// # Errors
/// Fails if the descriptors built into the binary cannot be decoded, which a test rules out.
pub fn serve(
    node: Node,
    backups: Option<Backups>,
    options: ApiOptions,
    listeners: Listeners,
    tls: Option<ServerTls>,
    stopped: watch::Receiver<bool>,
) -> Result<(JoinHandle<Result<(), transport::Error>>, Exporter), tonic_reflection::server::Error> {
    let age_max = tls.as_ref().map(|_| AGE_MAX);
    let incoming = |key, listener| {
        let port = Port {
            key,
            connections_max: options.connections_max,
            silence: SILENCE,
            // Do not close old connections here, because workers would lose their running jobs.
            age_max: None,
            tls: tls.clone(),
        };
        muster_net::incoming(listener, port).map(|accepted| accepted.map(identify))
    };
    let socket = options.socket.clone();
    let services = Services::new(node, backups, options.clone())?;
    let until = |mut stopped: watch::Receiver<bool>| async move {
        let _ = stopped.wait_for(|stop| *stop).await;
    };
    let local = match socket.as_deref().map(auth::listen) {
        None => None,
        Some(Ok(incoming)) => {
            let until = until(stopped.clone());
            Some(
                services
                    .router(true, None)
                    .serve_with_incoming_shutdown(incoming, until),
            )
        }
        Some(Err(error)) => {
            tracing::warn!(
                socket = %socket.unwrap_or_default().display(), %error,
                "could not open the socket for `muster admin`"
            );
            None
        }
    };
    let sqs = listeners.sqs.map(|(listener, sqs)| {
        let routes = muster_sqs::router(Arc::clone(&services.service), sqs, &options, tls.is_some());
        let router = server(age_max).add_routes(routes.into());
        router.serve_with_incoming_shutdown(incoming("sqs", listener), until(stopped.clone()))
    });
    let serving = services
        .router(false, age_max)
        .serve_with_incoming_shutdown(incoming("api", listeners.api), until(stopped));
    let notes = services.writer;
    let task = tokio::spawn(async move {
        let (served, ..) = tokio::join!(serving, OptionFuture::from(local), OptionFuture::from(sqs));
        notes.finish().await;
        served
    });
    Ok((task, services.service.exporter()))
}

fn identify(connection: Connection) -> Connection<Peer> {
    let certificate = connection.certificate();
    let read = certificate.and_then(|certificate| Certificate::parse(&certificate).ok());
    let peer = Peer {
        address: connection.connect_info().remote_addr().map(|address| address.ip()),
        certificate: read.map(Arc::new),
    };
    connection.with_info(peer)
}

/// The API routes and their state, shared by a node's TCP listener and its Unix socket.
struct Services {
    routes: axum::Router,
    /// The HTTP endpoints that let the holder of a watch token read progress or cancel, without an API key.
    watch: axum::Router,
    json: JsonLayer,
    service: Arc<Service>,
    writer: Writer,
}

impl Services {
    fn new(node: Node, backups: Option<Backups>, options: ApiOptions) -> Result<Self, tonic_reflection::server::Error> {
        let (reporter, health) = tonic_health::server::health_reporter();
        tokio::spawn(health::follow(node.clone(), reporter, node.stopping()));
        let inbound_permits = Permits::new(
            "bytes of calls that arrive",
            options.job_bytes_max,
            Duration::from_millis(100),
        );
        let receive_timeout = options.call_timeout_max;
        let json = JsonLayer::new(&options)
            .map_err(|error| tonic_reflection::server::Error::InvalidFileDescriptorSet(error.to_string()))?;
        let (service, writer) = Service::start(node, backups, options, &|path| json.request_of(path))
            .map_err(tonic_reflection::server::Error::InvalidFileDescriptorSet)?;
        let routes = reflection::add_to(Routes::new(health)).into_axum_router();
        let routes = grpc::add_to(routes, &service, &inbound_permits, receive_timeout)
            .layer(decoded_size::layer(json.descriptors()));
        Ok(Self {
            routes: routes.layer(json.clone()),
            watch: watch_endpoints::router(&service, &json),
            json,
            service,
            writer,
        })
    }

    /// Builds the router for one listener. `local` is true for the Unix socket in the data directory.
    fn router(&self, local: bool, age_max: Option<Duration>) -> Router<Layers> {
        let auth = AuthMiddleware::new(self.service.guard(), &self.json, local);
        let calls = self.routes.clone().layer(auth);
        // The dashboard's pages are public, and prompt for a key themselves.
        let pages = muster_dashboard::router().merge(auth::logins(self.service.guard(), &self.json));
        server(age_max).add_routes(calls.merge(pages).merge(self.watch.clone()).into())
    }
}

/// Returns a gRPC server builder with the API's flow-control, keepalive and connection age settings.
fn server(age_max: Option<Duration>) -> Server<Layers> {
    let server = Server::builder();
    let server = match age_max {
        Some(age) => server.max_connection_age(age),
        None => server,
    };
    server
        .accept_http1(true)
        .tcp_nodelay(true)
        .initial_stream_window_size(STREAM_WINDOW)
        .initial_connection_window_size(CONNECTION_WINDOW)
        .http2_keepalive_interval(Some(KEEPALIVE))
        .http2_keepalive_timeout(Some(NEVER))
        .http2_max_pending_accept_reset_streams(Some(CANCELLED_MAX))
        .layer(unread_body::layer())
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};

    use super::*;

    const HEADERS: u8 = 1;
    const RST_STREAM: u8 = 3;
    const SETTINGS: u8 = 4;
    const PING: u8 = 6;
    const GOAWAY: u8 = 7;

    fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
        let mut frame = (payload.len() as u32).to_be_bytes()[1..].to_vec();
        frame.extend([kind, flags]);
        frame.extend(stream.to_be_bytes());
        frame.extend(payload);
        frame
    }

    /// Returns the type of the next `PING` or `GOAWAY` frame.
    async fn next_ping_or_goaway(connection: &mut DuplexStream) -> u8 {
        loop {
            let mut head = [0; 9];
            connection.read_exact(&mut head).await.expect("a frame");
            let length = u32::from_be_bytes([0, head[0], head[1], head[2]]);
            let mut payload = vec![0; length as usize];
            connection.read_exact(&mut payload).await.expect("a whole frame");
            if matches!(head[3], PING | GOAWAY) {
                return head[3];
            }
        }
    }

    /// Sends `calls` requests that are cancelled before the server accepts any, followed by a ping. Returns `PING` if
    /// the connection survives, and `GOAWAY` otherwise.
    async fn after_cancelled(calls: usize) -> u8 {
        let (mut client, connection) = tokio::io::duplex(4 << 20);
        let (_reporter, health) = tonic_health::server::health_reporter();
        let incoming = futures::stream::iter([Ok::<_, std::io::Error>(connection)]);
        let serving = tokio::spawn(server(None).add_service(health).serve_with_incoming(incoming));
        let mut bytes = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".to_vec();
        bytes.extend(frame(SETTINGS, 0, 0, &[]));
        for call in 0..calls as u32 {
            let stream = 2 * call + 1;
            // Send complete headers for `POST http /` (END_HEADERS), and then reset the stream with CANCEL.
            bytes.extend(frame(HEADERS, 4, stream, &[0x83, 0x86, 0x84]));
            bytes.extend(frame(RST_STREAM, 0, stream, &8_u32.to_be_bytes()));
        }
        bytes.extend(frame(PING, 0, 0, &[0; 8]));
        client.write_all(&bytes).await.expect("written");
        let frame_type = next_ping_or_goaway(&mut client).await;
        drop(client);
        serving.await.expect("it ends").expect("it served");
        frame_type
    }

    #[tokio::test]
    async fn cancelled_calls_close_connection_only_above_limit() {
        assert_eq!(after_cancelled(CANCELLED_MAX).await, PING);
        assert_eq!(after_cancelled(CANCELLED_MAX + 1).await, GOAWAY);
    }
}
