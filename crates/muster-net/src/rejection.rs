//! Sends the reason to a client whose connection is rejected, because the port is full or requires TLS.

use std::time::Duration;

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;

/// How long a client whose connection is being rejected is given to send its request, and again to read the response.
const REJECTION_TIMEOUT: Duration = Duration::from_secs(1);

/// The HTTP/2 error code for excessive load.
const ENHANCE_YOUR_CALM: u32 = 0xb;
/// The HTTP/2 error code for a connection that does not meet the security requirements.
const INADEQUATE_SECURITY: u32 = 0xc;

/// Rejects a connection with an HTTP/2 GOAWAY frame that contains the reason, and closes it. An HTTP/2 client then
/// knows that none of its calls was started, and some clients display the reason.
pub(crate) async fn reject(stream: TcpStream, why: &str) {
    send_and_close(stream, &goaway(ENHANCE_YOUR_CALM, why)).await;
}

/// Rejects a caller that sent plaintext to a TLS port. `prefix` holds the bytes that were already read.
pub(crate) async fn reject_plaintext(stream: &mut TcpStream, prefix: &[u8]) {
    const WHY: &str = "This port requires TLS: use https://";
    if prefix.starts_with(b"PRI") {
        // Wait for the first call: a client that receives GOAWAY before it starts a call reports only a closed
        // connection.
        let _silent = tokio::time::timeout(REJECTION_TIMEOUT, first_call(stream, prefix.len())).await;
        return send_and_close(stream, &goaway(INADEQUATE_SECURITY, WHY)).await;
    }
    let response = format!(
        "HTTP/1.1 400 Bad Request\r\ncontent-type: text/plain\r\ncontent-length: {}\r\nconnection: close\r\n\r\n{WHY}\n",
        WHY.len() + 1
    );
    send_and_close(stream, response.as_bytes()).await;
}

/// Consumes HTTP/2 frames until the first HEADERS frame, which starts a call. `read` is the number of bytes already
/// consumed.
async fn first_call(stream: &mut TcpStream, read: usize) -> std::io::Result<()> {
    const PREFACE: usize = 24;
    const HEADERS: u8 = 1;
    let mut skip = PREFACE.saturating_sub(read) as u64;
    loop {
        tokio::io::copy(&mut (&mut *stream).take(skip), &mut tokio::io::sink()).await?;
        let mut head = [0; 9];
        stream.read_exact(&mut head).await?;
        if head[3] == HEADERS {
            return Ok(());
        }
        skip = u32::from_be_bytes([0, head[0], head[1], head[2]]).into();
    }
}

async fn send_and_close(mut stream: impl AsyncRead + AsyncWrite + Unpin, text: &[u8]) {
    let send = async {
        stream.write_all(text).await?;
        stream.shutdown().await?;
        // Drain the input: closing with unread data would reset the connection and discard the response.
        let mut ignored = [0; 1_024];
        while stream.read(&mut ignored).await? > 0 {}
        std::io::Result::Ok(())
    };
    // The connection is closed even if the caller does not read the response.
    let _timed_out = tokio::time::timeout(REJECTION_TIMEOUT, send).await;
}

/// Builds the server's initial HTTP/2 SETTINGS frame, followed by a GOAWAY frame with the error code and reason.
fn goaway(error: u32, why: &str) -> Vec<u8> {
    let mut bytes = frame(4, &[]);
    let mut body = 0_u32.to_be_bytes().to_vec();
    body.extend_from_slice(&error.to_be_bytes());
    body.extend_from_slice(why.as_bytes());
    bytes.extend(frame(7, &body));
    bytes
}

/// Builds a connection-level HTTP/2 frame: length, type, no flags, stream 0 and the body.
fn frame(kind: u8, body: &[u8]) -> Vec<u8> {
    let length = (body.len() as u32).to_be_bytes();
    let mut frame = length[1..].to_vec();
    frame.extend_from_slice(&[kind, 0, 0, 0, 0, 0]);
    frame.extend_from_slice(body);
    frame
}
