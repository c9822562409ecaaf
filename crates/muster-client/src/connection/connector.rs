//! Establishing connections to nodes over TCP, TLS or a custom transport.

use std::fmt;
use std::future::Future;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioIo;
use muster_link::{Link, NEVER};
use tokio::io::{AsyncRead, AsyncWrite};
use tonic::transport::{Channel, Endpoint, Uri};
use tower::Service;

use crate::connection::rejection::{InspectedStream, Rejection};
use crate::connection::tls::Tls;

/// How long a connection to a node can make no progress before the client closes it, unless the network link is known
/// to be slow.
pub(crate) const STALL_TIMEOUT: Duration = Duration::from_secs(10);
/// The keep-alive timeout for connections from a custom connector. Their traffic cannot be observed, so liveness
/// depends on the response to an HTTP/2 ping, which queues behind all data in flight.
const KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(20);

/// Establishes connections to nodes.
#[derive(Clone)]
pub(crate) enum Connector {
    /// Connects over TCP, with TLS for `https://` addresses.
    Network(Tls),
    /// Uses the application's connector, which may support transports that this library does not.
    Custom(Arc<Connect>),
}

type Connect = dyn Fn(Endpoint) -> Connecting + Send + Sync;
type Connecting = BoxFuture<'static, Result<Channel, tonic::transport::Error>>;

/// The byte stream that carries HTTP/2: plain TCP or TLS.
trait ByteStream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> ByteStream for S {}

/// The HTTP/2 flow-control window of a stream. A single message on a stream can be up to 16 MiB.
const WINDOW: u32 = 8 << 20;

/// The settings and shared state for connecting to one node.
pub(crate) struct NodeTransport {
    /// Interval between keep-alive pings on an idle connection.
    pub ask: Duration,
    /// Measurements of the network link to the node, which are used to detect stalls.
    pub link: Arc<Link>,
    /// Timeout for establishing a connection.
    pub time: Duration,
    /// Receives the node's explanation if it rejects the connection, for example because it is at its connection limit.
    pub refusal: Rejection,
}

impl Connector {
    pub(crate) fn custom<F, Fut>(connect: F) -> Self
    where
        F: Fn(Endpoint) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = Result<Channel, tonic::transport::Error>> + Send + 'static,
    {
        Self::Custom(Arc::new(move |endpoint| Box::pin(connect(endpoint))))
    }

    /// Opens a channel, which reconnects automatically if its connection breaks.
    pub(crate) async fn connect(
        &self,
        address: &str,
        transport: NodeTransport,
    ) -> Result<Channel, tonic::transport::Error> {
        match self {
            Self::Custom(connect) => {
                let endpoint = endpoint(address, transport.ask)?.connect_timeout(transport.time);
                connect(endpoint.keep_alive_timeout(KEEP_ALIVE_TIMEOUT)).await
            }
            Self::Network(tls) => network(address, transport, tls.clone()).await,
        }
    }
}

impl Default for Connector {
    fn default() -> Self {
        Self::Network(Tls::default())
    }
}

impl fmt::Debug for Connector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Connector")
    }
}

fn endpoint(address: &str, ping_interval: Duration) -> Result<Endpoint, tonic::transport::Error> {
    Ok(Endpoint::from_shared(address.to_owned())?
        .tcp_nodelay(true)
        .initial_stream_window_size(WINDOW)
        .initial_connection_window_size(2 * WINDOW)
        .http2_keep_alive_interval(ping_interval)
        .keep_alive_while_idle(true))
}

/// Opens a channel over TCP or TLS. Its connection is closed if it stalls.
async fn network(address: &str, transport: NodeTransport, tls: Tls) -> Result<Channel, tonic::transport::Error> {
    let to = Endpoint::from_shared(address.to_owned())?.uri().clone();
    // This connector handles TLS itself. Hide the `https` scheme from tonic, which would also try to use TLS if any
    // crate in the application enables its TLS feature.
    let endpoint = endpoint(&address.replacen("https://", "http://", 1), transport.ask)?.origin(to.clone());
    let mut http = HttpConnector::new();
    http.enforce_http(false);
    http.set_nodelay(true);
    // If the host name resolves to several addresses, the timeout is divided among them.
    http.set_connect_timeout(Some(transport.time));
    let connect = tower::service_fn(move |_: Uri| {
        let dialled = http.call(to.clone());
        let (link, rejection, tls, to) = (
            Arc::clone(&transport.link),
            transport.refusal.clone(),
            tls.clone(),
            to.clone(),
        );
        let connecting = async move {
            let tcp = async { Ok(dialled.await.map_err(io::Error::other)?.into_inner()) };
            let tcp = link.connect(tcp).await?;
            let stream: Box<dyn ByteStream> = if to.scheme_str() == Some("https") {
                Box::new(tls.connect(&to, tcp).await?)
            } else {
                Box::new(tcp)
            };
            io::Result::Ok(TokioIo::new(InspectedStream::new(stream, rejection)))
        };
        let time = transport.time;
        async move {
            let late = |_| io::Error::new(io::ErrorKind::TimedOut, format!("no response within {time:?}"));
            tokio::time::timeout(time, connecting).await.map_err(late)?
        }
    });
    endpoint.keep_alive_timeout(NEVER).connect_with_connector(connect).await
}

#[cfg(test)]
mod tests {
    use muster_proto::v1;
    use muster_proto::v1::job_service_client::JobServiceClient;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;
    use tonic::Code;

    use super::*;

    /// The maximum number of bytes in flight, and the link's throughput in bytes per second.
    const WINDOW: u32 = 256 << 10;
    const RATE: usize = 512 << 10;

    /// Starts a server behind a slow link. The server reads each request completely and then responds with `DATA_LOSS`.
    async fn slow_server() -> String {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        tokio::spawn(async move {
            loop {
                let (caller, _) = listener.accept().await.unwrap();
                let (near, far) = tokio::io::duplex(8 << 10);
                let (mut from_caller, mut to_caller) = caller.into_split();
                let (mut from_server, mut to_server) = tokio::io::split(near);
                tokio::spawn(async move {
                    let mut part = [0; 8 << 10];
                    while let Ok(read @ 1..) = from_caller.read(&mut part).await
                        && to_server.write_all(&part[..read]).await.is_ok()
                    {
                        tokio::time::sleep(Duration::from_secs_f64(read as f64 / RATE as f64)).await;
                    }
                });
                tokio::spawn(async move { tokio::io::copy(&mut from_server, &mut to_caller).await });
                tokio::spawn(serve(far));
            }
        });
        format!("http://{address}")
    }

    async fn serve(stream: tokio::io::DuplexStream) -> Result<(), h2::Error> {
        let mut connection = h2::server::Builder::new()
            .initial_window_size(WINDOW)
            .initial_connection_window_size(WINDOW)
            .handshake::<_, bytes::Bytes>(stream)
            .await?;
        while let Some(call) = connection.accept().await {
            let (request, mut responder) = call?;
            tokio::spawn(async move {
                let mut body = request.into_body();
                while let Some(part) = body.data().await {
                    body.flow_control().release_capacity(part?.len())?;
                }
                let done = tonic::Status::data_loss("all read").into_http();
                responder.send_response(done, true).map(drop)
            });
        }
        Ok(())
    }

    async fn upload(channel: Channel) -> tonic::Status {
        let payload = v1::Payload {
            data: vec![7; 2 << 20].into(),
            ..v1::Payload::default()
        };
        let job = v1::JobSpec {
            payload: Some(payload),
            ..v1::JobSpec::default()
        };
        let request = v1::EnqueueRequest { job: Some(job) };
        JobServiceClient::new(channel).enqueue(request).await.unwrap_err()
    }

    #[tokio::test]
    async fn slow_link_is_not_treated_as_dead() {
        let stall_timeout = Duration::from_secs(1);
        let address = slow_server().await;
        // A keep-alive timeout alone closes this connection, because the ping is delayed behind the upload.
        let ping_only = endpoint(&address, stall_timeout / 4)
            .unwrap()
            .keep_alive_timeout(stall_timeout / 4);
        let channel = ping_only.connect().await.unwrap();
        assert_ne!(upload(channel).await.code(), Code::DataLoss);
        let transport = NodeTransport {
            ask: stall_timeout / 4,
            link: Arc::new(Link::new(stall_timeout)),
            time: stall_timeout,
            refusal: Rejection::default(),
        };
        let channel = Connector::default().connect(&address, transport).await.unwrap();
        let status = upload(channel).await;
        assert_eq!(status.code(), Code::DataLoss, "{status:?}");
    }
}
