//! Performs the TLS handshake on an accepted connection.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use muster_link::Watched;
use rustls::ServerConfig;
use tokio::io::AsyncReadExt;
use tokio_rustls::TlsAcceptor;

use crate::accept::Incoming;
use crate::connection::Connection;
use crate::rejection::reject_plaintext;

/// Returns the current TLS server configuration, which can change between connections.
pub type ServerTls = Arc<dyn Fn() -> Arc<ServerConfig> + Send + Sync>;

/// The time limit for the TLS handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// The first byte of every TLS connection: the content type of a handshake record.
const HANDSHAKE: u8 = 0x16;

/// Performs the TLS handshake. Returns `None` if the caller sent nothing, or sent plaintext and was rejected.
pub(crate) async fn handshake(
    accepted: Incoming,
    silence: Duration,
    age_max: Option<Duration>,
    tls: Arc<ServerConfig>,
) -> io::Result<Option<Connection>> {
    let caller = accepted.caller;
    let negotiation = async {
        let mut first = [0];
        // The caller only checked whether the port is open.
        if accepted.stream.peek(&mut first).await? == 0 {
            return Ok(None);
        }
        if first != [HANDSHAKE] {
            respond_to_plaintext(accepted).await?;
            return Ok(None);
        }
        let stream = TlsAcceptor::from(tls).accept(Watched::new(accepted, silence)).await?;
        Ok(Some(Connection::encrypted(stream, age_max)))
    };
    let result = tokio::time::timeout(HANDSHAKE_TIMEOUT, negotiation).await;
    let result = result.unwrap_or_else(|_| {
        let text = format!("the TLS handshake did not complete within {HANDSHAKE_TIMEOUT:?}");
        Err(io::Error::new(io::ErrorKind::TimedOut, text))
    });
    result.map_err(|error| io::Error::new(error.kind(), format!("from {caller}: {error}")))
}

async fn respond_to_plaintext(mut accepted: Incoming) -> io::Result<()> {
    // Three bytes are enough to distinguish HTTP/2 from other protocols.
    let mut prefix = [0; 3];
    accepted.stream.read_exact(&mut prefix).await?;
    reject_plaintext(&mut accepted.stream, &prefix).await;
    Ok(())
}
