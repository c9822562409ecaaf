//! Assembles the services of `muster.v1` and their middleware into a server.

pub(crate) mod auth;
mod decoded_size;
pub(crate) mod health;
pub(crate) mod inbound;
pub(crate) mod json;
mod reflection;
pub(crate) mod rpc_table;
pub(crate) mod transport_errors;
mod watch_endpoints;

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::future::OptionFuture;
use muster_net::{CANCELLED_MAX, NEVER, Port, ServerTls};
use muster_node::Node;
use muster_object_storage::Backups;
use muster_proto::v1::alert_service_server::AlertServiceServer;
use muster_proto::v1::audit_service_server::AuditServiceServer;
use muster_proto::v1::backup_service_server::BackupServiceServer;
use muster_proto::v1::batch_service_server::BatchServiceServer;
use muster_proto::v1::cluster_service_server::ClusterServiceServer;
use muster_proto::v1::dead_job_service_server::DeadJobServiceServer;
use muster_proto::v1::event_service_server::EventServiceServer;
use muster_proto::v1::history_service_server::HistoryServiceServer;
use muster_proto::v1::job_service_server::JobServiceServer;
use muster_proto::v1::key_service_server::KeyServiceServer;
use muster_proto::v1::kind_service_server::KindServiceServer;
use muster_proto::v1::limit_service_server::LimitServiceServer;
use muster_proto::v1::monitoring_service_server::MonitoringServiceServer;
use muster_proto::v1::queue_service_server::QueueServiceServer;
use muster_proto::v1::replay_service_server::ReplayServiceServer;
use muster_proto::v1::rollout_service_server::RolloutServiceServer;
use muster_proto::v1::schedule_service_server::ScheduleServiceServer;
use muster_proto::v1::stats_service_server::StatsServiceServer;
use muster_proto::v1::tenant_service_server::TenantServiceServer;
use muster_proto::v1::usage_service_server::UsageServiceServer;
use muster_proto::v1::watch_token_service_server::WatchTokenServiceServer;
use muster_proto::v1::worker_service_server::WorkerServiceServer;
use muster_proto::v1::workflow_service_server::WorkflowServiceServer;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tonic::service::Routes;
use tonic::transport::server::Router;
use tonic::transport::{self, Server};

use crate::admission::large_payloads;
use crate::api::Api;
use crate::bounds::MESSAGE_BYTES_MAX;
use crate::caller::audit_notes::{Notes, Writer};
use crate::caller::guard::Guard;
use crate::caller::peer::Peer;
use crate::options::ApiOptions;
use crate::permits::Permits;
use crate::server::auth::AuthMiddleware;
use crate::server::inbound::Metered;
use crate::server::json::JsonLayer;
use crate::server::transport_errors::Reasoned;
use crate::services::dead;
use crate::services::monitoring::exporter::Exporter;

/// Flow-control window of one stream: a frame of jobs fits in.
const STREAM_WINDOW: u32 = 4 << 20;
/// Flow-control window of one connection.
const CONNECTION_WINDOW: u32 = 16 << 20;
/// How often a silent connection is asked whether it lives.
const KEEPALIVE: Duration = Duration::from_secs(10);
/// Silence after which it is given up.
const SILENCE: Duration = Duration::from_secs(20);
/// Age from which an encrypted connection takes no further calls, so that callers make another one by today's certificates. Streams on it
/// go on.
const AGE_MAX: Duration = Duration::from_hours(1);

/// Serves `muster.v1`, health and reflection on a listener until `stopped` holds true, in a task of the current runtime. Open
/// streams end by themselves when the node shuts down. `backups`: unless the cluster makes none. `tls`: unless connections are plain.
/// Returns the task and the source of the node's scrape-time metrics.
///
/// # Errors
/// When the descriptors built into the program cannot be read, which a test rules out.
pub fn serve(
    node: Node,
    backups: Option<Backups>,
    options: ApiOptions,
    listener: TcpListener,
    tls: Option<ServerTls>,
    stopped: watch::Receiver<bool>,
) -> Result<(JoinHandle<Result<(), transport::Error>>, Exporter), tonic_reflection::server::Error> {
    let port = Port {
        key: "api",
        connections_max: options.connections_max,
        silence: SILENCE,
        // Workers would lose what they run.
        age_max: None,
        tls,
    };
    let age_max = port.tls.as_ref().map(|_| AGE_MAX);
    let incoming = muster_net::incoming(listener, port).map(|accepted| accepted.map(Peer::meet));
    let socket = options.socket.clone();
    let services = Services::new(node, backups, options)?;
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
    let serving = services
        .router(false, age_max)
        .serve_with_incoming_shutdown(incoming, until(stopped));
    let notes = services.writer;
    let task = tokio::spawn(async move {
        let (served, _) = tokio::join!(serving, OptionFuture::from(local));
        notes.finish().await;
        served
    });
    Ok((task, services.exporter))
}

/// What all doors of a node lead to.
struct Services {
    routes: axum::Router,
    /// The endpoints that authenticate their callers with watch tokens.
    watch: axum::Router,
    json: JsonLayer,
    guard: Arc<Guard>,
    writer: Writer,
    exporter: Exporter,
}

impl Services {
    fn new(node: Node, backups: Option<Backups>, options: ApiOptions) -> Result<Self, tonic_reflection::server::Error> {
        let stopping = node.stopping();
        let (reporter, health) = tonic_health::server::health_reporter();
        tokio::spawn(health::follow(node.clone(), reporter, stopping.clone()));
        let arriving = Permits::new(
            "bytes of calls that arrive",
            options.job_bytes_max,
            Duration::from_millis(100),
        );
        let patience = options.call_timeout_max;
        let json = JsonLayer::new(&options)
            .map_err(|error| tonic_reflection::server::Error::InvalidFileDescriptorSet(error.to_string()))?;
        let (notes, writer) = Notes::keep(node.raft().clone(), stopping.clone());
        let (raft, identity) = (node.raft().clone(), options.identity.clone());
        let guard = Guard::start(
            raft,
            options.key_required,
            identity,
            |path| json.request_of(path),
            notes.clone(),
            stopping.clone(),
        )
        .map_err(tonic_reflection::server::Error::InvalidFileDescriptorSet)?;
        let api = Api::new(node, backups, options, notes, stopping.clone());
        let redrives = dead::drive(api.downgrade());
        let sweeps = large_payloads::sweep(api.downgrade());
        let alerts = crate::services::alerts::evaluate(api.downgrade());
        let quotas = crate::services::history::quota::enforce(api.downgrade());
        let all = Box::pin(async { tokio::join!(redrives, sweeps, alerts, quotas) });
        tokio::spawn(async move { stopping.run_until_cancelled(all).await });
        // `limit!` since the generated servers share no trait.
        macro_rules! limit {
            ($server:ident) => {
                $server::new(api.clone())
                    .max_decoding_message_size(MESSAGE_BYTES_MAX)
                    .max_encoding_message_size(MESSAGE_BYTES_MAX)
            };
        }
        let routes = reflection::add_to(Routes::new(health))
            .add_service(Reasoned(Metered::new(limit!(JobServiceServer), arriving, patience)))
            .add_service(Reasoned(limit!(WorkerServiceServer)))
            .add_service(Reasoned(limit!(QueueServiceServer)))
            .add_service(Reasoned(limit!(KindServiceServer)))
            .add_service(Reasoned(limit!(TenantServiceServer)))
            .add_service(Reasoned(limit!(KeyServiceServer)))
            .add_service(Reasoned(limit!(ClusterServiceServer)))
            .add_service(Reasoned(limit!(BackupServiceServer)))
            .add_service(Reasoned(limit!(HistoryServiceServer)))
            .add_service(Reasoned(limit!(DeadJobServiceServer)))
            .add_service(Reasoned(limit!(ScheduleServiceServer)))
            .add_service(Reasoned(limit!(LimitServiceServer)))
            .add_service(Reasoned(limit!(AuditServiceServer)))
            .add_service(Reasoned(limit!(WorkflowServiceServer)))
            .add_service(Reasoned(limit!(BatchServiceServer)))
            .add_service(Reasoned(limit!(EventServiceServer)))
            .add_service(Reasoned(limit!(MonitoringServiceServer)))
            .add_service(Reasoned(limit!(AlertServiceServer)))
            .add_service(Reasoned(limit!(UsageServiceServer)))
            .add_service(Reasoned(limit!(RolloutServiceServer)))
            .add_service(Reasoned(limit!(ReplayServiceServer)))
            .add_service(Reasoned(limit!(WatchTokenServiceServer)))
            .add_service(Reasoned(limit!(StatsServiceServer)));
        let routes = routes.into_axum_router().layer(decoded_size::layer(json.descriptors()));
        Ok(Self {
            routes: routes.layer(json.clone()),
            watch: watch_endpoints::router(&api, &guard, &json),
            json,
            guard,
            writer,
            exporter: Exporter::new(api.downgrade()),
        })
    }

    /// `local`: for the socket in the data directory.
    fn router(&self, local: bool, age_max: Option<Duration>) -> Router {
        let door = AuthMiddleware::new(&self.guard, &self.json, local);
        let calls = self.routes.clone().layer(door);
        // The pages are no secret, and ask for a key themselves.
        let pages = muster_dashboard::router().merge(auth::logins(&self.guard, &self.json));
        server(age_max).add_routes(calls.merge(pages).merge(self.watch.clone()).into())
    }
}

/// How connections behave.
fn server(age_max: Option<Duration>) -> Server {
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

    /// The kind of the next frame that answers a ping, or ends the connection.
    async fn answer(connection: &mut DuplexStream) -> u8 {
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

    /// What becomes of a connection on which so many calls arrive and are cancelled before any is looked at.
    async fn after_cancelled(calls: usize) -> u8 {
        let (mut client, connection) = tokio::io::duplex(4 << 20);
        let (_reporter, health) = tonic_health::server::health_reporter();
        let incoming = futures::stream::iter([Ok::<_, std::io::Error>(connection)]);
        let serving = tokio::spawn(server(None).add_service(health).serve_with_incoming(incoming));
        let mut bytes = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".to_vec();
        bytes.extend(frame(SETTINGS, 0, 0, &[]));
        for call in 0..calls as u32 {
            let stream = 2 * call + 1;
            // `POST http /`, all of it and no more to come (END_HEADERS); then CANCEL.
            bytes.extend(frame(HEADERS, 4, stream, &[0x83, 0x86, 0x84]));
            bytes.extend(frame(RST_STREAM, 0, stream, &8_u32.to_be_bytes()));
        }
        bytes.extend(frame(PING, 0, 0, &[0; 8]));
        client.write_all(&bytes).await.expect("written");
        let answer = answer(&mut client).await;
        drop(client);
        serving.await.expect("it ends").expect("it served");
        answer
    }

    #[tokio::test]
    async fn cancelled_calls_do_not_end_the_connection_and_a_flood_does() {
        assert_eq!(after_cancelled(CANCELLED_MAX).await, PING);
        assert_eq!(after_cancelled(CANCELLED_MAX + 1).await, GOAWAY);
    }
}
