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

/// What is read of a connection for it.
const BEGIN_MAX: usize = 1 << 10;
/// Of HTTP/2: the length of a frame's head, the kind of frame that ends a connection, and what stands before its text.
const HEAD: usize = 9;
const GOAWAY: u8 = 7;
const BEFORE_TEXT: usize = 8;
/// How the word begins with which TLS ends a connection.
const TLS_ALERT: [u8; 2] = [21, 3];

/// Why a node took no connection, once it has said so.
#[derive(Clone, Debug, Default)]
pub(crate) struct Refusal(Arc<OnceLock<String>>);

impl Refusal {
    pub(crate) fn text(&self) -> Option<&str> {
        self.0.get().map(String::as_str)
    }

    fn set(&self, text: Option<String>) {
        if let Some(text) = text {
            // The first one will do.
            let _told = self.0.set(text);
        }
    }
}

/// A connection whose beginning is listened to.
pub(crate) struct Listening<S> {
    stream: S,
    begin: Vec<u8>,
    /// `None`: enough was heard.
    refusal: Option<Refusal>,
}

impl<S> Listening<S> {
    pub(crate) fn new(stream: S, refusal: Refusal) -> Self {
        Self {
            stream,
            begin: Vec::new(),
            refusal: Some(refusal),
        }
    }

    /// Whoever closes a connection at once may have said why. That is heard if this end goes on until it reads the end.
    fn past_errors<T>(&self, written: Poll<io::Result<T>>, as_if: T) -> Poll<io::Result<T>> {
        match written {
            Poll::Ready(Err(_)) if self.refusal.is_some() => Poll::Ready(Ok(as_if)),
            other => other,
        }
    }

    fn hear(&mut self, bytes: &[u8]) {
        let Some(refusal) = &self.refusal else { return };
        let room = BEGIN_MAX - self.begin.len();
        self.begin.extend(bytes.iter().take(room));
        let text = farewell(&self.begin);
        if text.is_some() || self.begin.len() == BEGIN_MAX {
            refusal.set(text);
            self.refusal = None;
            self.begin = Vec::new();
        }
    }
}

/// Why a connection is not taken, if that is what these bytes say.
fn farewell(begin: &[u8]) -> Option<String> {
    let text = if begin.starts_with(&TLS_ALERT) {
        return Some("this port requires TLS: use https://".to_owned());
    } else if begin.starts_with(b"HTTP/1") {
        let (_, body) = std::str::from_utf8(begin).ok()?.split_once("\r\n\r\n")?;
        body.to_owned()
    } else {
        goaway(begin)?
    };
    let text: String = text.chars().filter(|letter| !letter.is_control()).collect();
    Some(text).filter(|text| !text.is_empty())
}

/// The text of the frame with which a connection ends, if there is one among these.
fn goaway(mut frames: &[u8]) -> Option<String> {
    while let Some((&[a, b, c, kind, ..], rest)) = frames.split_first_chunk::<HEAD>() {
        let length = u32::from_be_bytes([0, a, b, c]) as usize;
        let (body, next) = rest.split_at_checked(length)?;
        if kind == GOAWAY {
            return Some(String::from_utf8_lossy(body.get(BEFORE_TEXT..)?).into_owned());
        }
        frames = next;
    }
    None
}

impl<S: AsyncRead + Unpin> AsyncRead for Listening<S> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let before = buf.filled().len();
        let read = ready!(Pin::new(&mut self.stream).poll_read(cx, buf));
        if let (Err(error), Some(refusal)) = (&read, &self.refusal) {
            refusal.set(tls::reason(error, ""));
        }
        self.hear(&buf.filled()[before..]);
        Poll::Ready(read)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Listening<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write(cx, buf);
        self.past_errors(written, buf.len())
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write_vectored(cx, bufs);
        self.past_errors(written, bufs.iter().map(|buf| buf.len()).sum())
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let flushed = Pin::new(&mut self.stream).poll_flush(cx);
        self.past_errors(flushed, ())
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
