//! Extracts the reason why a server rejected a connection from the first bytes that it sends.
//!
//! A node at its connection limit closes the connection with an HTTP/2 GOAWAY frame that contains a message. Whether
//! that message appears in the call's error depends on a race, so this module reads it directly. For servers that do
//! not speak HTTP/2, the raw bytes are the only source of a reason.

use std::io;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::connection::tls;

/// The number of bytes at the start of a connection in which the client looks for the server's reason for rejecting the
/// connection.
const PREFIX_MAX: usize = 1 << 10;
/// HTTP/2 constants: the length of a frame header, the type of a GOAWAY frame, and the offset of the debug data in its
/// payload.
const FRAME_HEADER_LEN: usize = 9;
const GOAWAY: u8 = 7;
const DEBUG_DATA_OFFSET: usize = 8;
/// The first two bytes of a TLS alert record.
const TLS_ALERT: [u8; 2] = [21, 3];

/// A shared cell that receives a node's reason for rejecting a connection, if the node sends one.
#[derive(Clone, Debug, Default)]
pub(crate) struct Rejection(Arc<OnceLock<String>>);

impl Rejection {
    pub(crate) fn text(&self) -> Option<&str> {
        self.0.get().map(String::as_str)
    }

    fn set(&self, text: Option<String>) {
        if let Some(text) = text {
            // Only the first reason is retained.
            let _already_set = self.0.set(text);
        }
    }
}

/// Wraps a connection to a node, and looks in the first bytes received for the node's reason for rejecting the
/// connection.
pub(crate) struct InspectedStream<S> {
    stream: S,
    prefix: Vec<u8>,
    /// Receives the server's reason for rejecting the connection. `None` once a reason was found or `PREFIX_MAX` bytes
    /// were inspected.
    refusal: Option<Rejection>,
}

impl<S> InspectedStream<S> {
    pub(crate) fn new(stream: S, refusal: Rejection) -> Self {
        Self {
            stream,
            prefix: Vec::new(),
            refusal: Some(refusal),
        }
    }

    /// Replaces a write error with `Ok(fallback)` while the server's first bytes are still being searched for a
    /// rejection. A server that closes a connection immediately may have sent a reason, which is seen only if the
    /// client keeps reading until EOF.
    fn suppress_write_error<T>(&self, written: Poll<io::Result<T>>, fallback: T) -> Poll<io::Result<T>> {
        match written {
            Poll::Ready(Err(_)) if self.refusal.is_some() => Poll::Ready(Ok(fallback)),
            other => other,
        }
    }

    fn inspect_received(&mut self, bytes: &[u8]) {
        let Some(refusal) = &self.refusal else { return };
        let remaining = PREFIX_MAX - self.prefix.len();
        self.prefix.extend(bytes.iter().take(remaining));
        let text = rejection_text(&self.prefix);
        if text.is_some() || self.prefix.len() == PREFIX_MAX {
            refusal.set(text);
            self.refusal = None;
            self.prefix = Vec::new();
        }
    }
}

/// Returns the server's reason for rejecting a connection, if the first bytes that it sent are a TLS alert or an HTTP/1
/// response, or contain a GOAWAY frame.
fn rejection_text(prefix: &[u8]) -> Option<String> {
    let text = if prefix.starts_with(&TLS_ALERT) {
        return Some("this port requires TLS: use https://".to_owned());
    } else if prefix.starts_with(b"HTTP/1") {
        let (_, body) = std::str::from_utf8(prefix).ok()?.split_once("\r\n\r\n")?;
        body.to_owned()
    } else {
        goaway(prefix)?
    };
    let text: String = text.chars().filter(|letter| !letter.is_control()).collect();
    Some(text).filter(|text| !text.is_empty())
}

/// Returns the debug data of the first GOAWAY frame in `frames`, if any.
fn goaway(mut frames: &[u8]) -> Option<String> {
    while let Some((&[a, b, c, kind, ..], rest)) = frames.split_first_chunk::<FRAME_HEADER_LEN>() {
        let length = u32::from_be_bytes([0, a, b, c]) as usize;
        let (body, next) = rest.split_at_checked(length)?;
        if kind == GOAWAY {
            return Some(String::from_utf8_lossy(body.get(DEBUG_DATA_OFFSET..)?).into_owned());
        }
        frames = next;
    }
    None
}

impl<S: AsyncRead + Unpin> AsyncRead for InspectedStream<S> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let before = buf.filled().len();
        let read = ready!(Pin::new(&mut self.stream).poll_read(cx, buf));
        if let (Err(error), Some(refusal)) = (&read, &self.refusal) {
            refusal.set(tls::reason(error, ""));
        }
        self.inspect_received(&buf.filled()[before..]);
        Poll::Ready(read)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for InspectedStream<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write(cx, buf);
        self.suppress_write_error(written, buf.len())
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write_vectored(cx, bufs);
        self.suppress_write_error(written, bufs.iter().map(|buf| buf.len()).sum())
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let flushed = Pin::new(&mut self.stream).poll_flush(cx);
        self.suppress_write_error(flushed, ())
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
