//! The response sent on a rejected connection.

use std::time::Duration;

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;

/// Time to hear it.
const HEAR: Duration = Duration::from_secs(1);

/// HTTP/2's word for "too much": its error `ENHANCE_YOUR_CALM`.
const TOO_MUCH: u32 = 0xb;
/// HTTP/2's word for a connection that is not encrypted as it should be: its error `INADEQUATE_SECURITY`.
const NOT_SECURE: u32 = 0xc;

/// Says why, and closes the connection. A client of HTTP/2 knows then that none of its calls was begun; some show the text.
pub(crate) async fn refuse(stream: TcpStream, why: &str) {
    say(stream, &farewell(TOO_MUCH, why)).await;
}

/// For somebody who speaks plain text where TLS is spoken. `begun`: what he said first.
pub(crate) async fn refuse_plain(stream: &mut TcpStream, begun: &[u8]) {
    const WHY: &str = "This port requires TLS: use https://";
    if begun.starts_with(b"PRI") {
        // Who hears it before he has begun a call knows only that the connection is closed.
        let _silent = tokio::time::timeout(HEAR, first_call(stream, begun.len())).await;
        return say(stream, &farewell(NOT_SECURE, WHY)).await;
    }
    let answer = format!(
        "HTTP/1.1 400 Bad Request\r\ncontent-type: text/plain\r\ncontent-length: {}\r\nconnection: close\r\n\r\n{WHY}\n",
        WHY.len() + 1
    );
    say(stream, answer.as_bytes()).await;
}

/// Reads HTTP/2 up to the frame with which a call begins. `read`: bytes of it that were read before.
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

async fn say(mut stream: impl AsyncRead + AsyncWrite + Unpin, text: &[u8]) {
    let said = async {
        stream.write_all(text).await?;
        stream.shutdown().await?;
        // To close with something unread would take the word back.
        let mut ignored = [0; 1_024];
        while stream.read(&mut ignored).await? > 0 {}
        std::io::Result::Ok(())
    };
    // Whoever does not listen is refused all the same.
    let _unheard = tokio::time::timeout(HEAR, said).await;
}

/// The frames with which a server begins, and ends at once.
fn farewell(error: u32, why: &str) -> Vec<u8> {
    let mut bytes = frame(4, &[]);
    let mut body = 0_u32.to_be_bytes().to_vec();
    body.extend_from_slice(&error.to_be_bytes());
    body.extend_from_slice(why.as_bytes());
    bytes.extend(frame(7, &body));
    bytes
}

/// A frame of the connection itself: length, kind, no flags, stream 0.
fn frame(kind: u8, body: &[u8]) -> Vec<u8> {
    let length = (body.len() as u32).to_be_bytes();
    let mut frame = length[1..].to_vec();
    frame.extend_from_slice(&[kind, 0, 0, 0, 0, 0]);
    frame.extend_from_slice(body);
    frame
}
