//! An accepted connection, either plaintext or TLS, with an optional maximum age.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use muster_link::Watched;
use rustls::pki_types::CertificateDer;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::Sleep;
use tokio_rustls::server::TlsStream;
use tonic::transport::server::{Connected, TcpConnectInfo};

use crate::accept::Incoming;

/// The first bytes of the HTTP/2 connection preface.
const HTTP_2: &[u8] = b"PRI";
/// How long an HTTP/1.1 connection may be silent before it is closed. A request can wait ten minutes for a job to
/// finish, and unlike HTTP/2, HTTP/1.1 has no keep-alive pings.
const HTTP_1_STALL_TIMEOUT: Duration = Duration::from_mins(11);

/// An accepted plaintext or TLS connection. Every request on it carries `info`, such as the caller's address, in its
/// extensions.
#[derive(Debug)]
pub struct Connection<I = TcpConnectInfo> {
    stream: Stream,
    /// Fires when the connection reaches its maximum age.
    end: Option<Pin<Box<Sleep>>>,
    /// True once the first bytes have been read.
    has_read: bool,
    info: I,
}

#[derive(Debug)]
enum Stream {
    Plain(Watched<Incoming>),
    Encrypted(Box<TlsStream<Watched<Incoming>>>),
}

impl Connection {
    pub(crate) fn plain(stream: Watched<Incoming>, age_max: Option<Duration>) -> Self {
        Self {
            info: stream.connect_info(),
            end: end(age_max),
            has_read: false,
            stream: Stream::Plain(stream),
        }
    }

    pub(crate) fn encrypted(stream: TlsStream<Watched<Incoming>>, age_max: Option<Duration>) -> Self {
        Self {
            info: stream.get_ref().0.connect_info(),
            end: end(age_max),
            has_read: false,
            stream: Stream::Encrypted(Box::new(stream)),
        }
    }

    /// Returns the certificate that the caller presented, if any.
    pub fn certificate(&self) -> Option<CertificateDer<'static>> {
        match &self.stream {
            Stream::Plain(_) => None,
            Stream::Encrypted(stream) => {
                let chain = stream.get_ref().1.peer_certificates()?;
                chain.first().map(|certificate| certificate.clone().into_owned())
            }
        }
    }

    /// Replaces the connection metadata, such as the caller's address, that each request on this connection carries in
    /// its extensions.
    pub fn with_info<I>(self, info: I) -> Connection<I> {
        Connection {
            stream: self.stream,
            end: self.end,
            has_read: self.has_read,
            info,
        }
    }
}

fn end(age_max: Option<Duration>) -> Option<Pin<Box<Sleep>>> {
    age_max.map(|age| Box::pin(tokio::time::sleep(age)))
}

impl<I: Clone + Send + Sync + 'static> Connected for Connection<I> {
    type ConnectInfo = I;

    fn connect_info(&self) -> I {
        self.info.clone()
    }
}

impl Stream {
    fn set_stall_timeout(&mut self, timeout: Duration) {
        match self {
            Self::Plain(stream) => stream.set_stall_timeout(timeout),
            Self::Encrypted(stream) => stream.get_mut().0.set_stall_timeout(timeout),
        }
    }

    /// Returns the plaintext or TLS stream as a trait object.
    fn any(&mut self) -> Pin<&mut dyn ReadWrite> {
        match self {
            Self::Plain(stream) => Pin::new(stream),
            Self::Encrypted(stream) => Pin::new(stream),
        }
    }
}

trait ReadWrite: AsyncRead + AsyncWrite + Unpin {}

impl<S: AsyncRead + AsyncWrite + Unpin> ReadWrite for S {}

impl<I: Unpin> AsyncRead for Connection<I> {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        let before = buf.filled().len();
        let read = this.stream.any().poll_read(cx, buf);
        let first = &buf.filled()[before..];
        if !this.has_read && !first.is_empty() {
            this.has_read = true;
            if !first.iter().zip(HTTP_2).all(|(read, expected)| read == expected) {
                this.stream.set_stall_timeout(HTTP_1_STALL_TIMEOUT);
            }
        }
        if let (Poll::Pending, Some(end)) = (&read, &mut this.end)
            && end.as_mut().poll(cx).is_ready()
        {
            let text = "the connection reached its maximum age; the next connection uses the current certificates";
            return Poll::Ready(Err(io::Error::new(io::ErrorKind::ConnectionAborted, text)));
        }
        read
    }
}

impl<I: Unpin> AsyncWrite for Connection<I> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        self.stream.any().poll_write(cx, buf)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.stream.any().poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        match &self.stream {
            Stream::Plain(stream) => stream.is_write_vectored(),
            Stream::Encrypted(stream) => stream.is_write_vectored(),
        }
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.stream.any().poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.stream.any().poll_shutdown(cx)
    }
}
