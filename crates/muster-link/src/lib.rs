//! Closes connections on which no data moves.
//!
//! This crate is internal to Muster and has no stable API.
//!
//! An HTTP/2 keep-alive response queues behind all data in flight, so a keep-alive deadline would repeatedly break a
//! slow link during a large message. This crate treats any progress as a sign of life: incoming bytes, including
//! flow-control updates, or a full socket that accepts more data.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Instant, Sleep};
#[cfg(feature = "server")]
use tonic::transport::server::Connected;

/// An effectively infinite HTTP/2 keep-alive timeout, for connections on which [`Watched`] detects stalls instead.
pub const NEVER: Duration = Duration::from_hours(24 * 365);

/// If a connection stalls after at least this many bytes were written without a sign of progress, the link may be slow
/// rather than dead.
const SLOW_LINK_BYTES: usize = 64 << 10;
/// The longest time that a connection may go without progress, however slow its link has proved to be.
const STALL_TIMEOUT_MAX: Duration = Duration::from_secs(30);

/// A connection that fails when it makes no progress for too long. The user must keep an idle connection active, for
/// example by sending keep-alive pings.
#[derive(Debug)]
pub struct Watched<S> {
    stream: S,
    timeout: Duration,
    /// The last time at which bytes arrived, or at which a full send buffer accepted more data.
    last_progress: Instant,
    /// The number of bytes written since the peer last showed any sign of progress.
    unanswered: usize,
    /// True if the last write found the socket's send buffer full.
    full: bool,
    timer: Pin<Box<Sleep>>,
    /// The destination's adaptive timeout state, which is updated if this connection times out.
    link: Option<Arc<Link>>,
}

impl<S> Watched<S> {
    /// Wraps `stream` so that it fails after `timeout` without progress.
    pub fn new(stream: S, timeout: Duration) -> Self {
        Self {
            stream,
            timeout,
            last_progress: Instant::now(),
            unanswered: 0,
            full: false,
            timer: Box::pin(tokio::time::sleep(timeout)),
            link: None,
        }
    }

    /// Changes how long the connection may go without progress before it fails.
    pub fn set_stall_timeout(&mut self, timeout: Duration) {
        self.timeout = timeout;
    }

    fn note_progress(&mut self) {
        self.last_progress = Instant::now();
        self.unanswered = 0;
    }

    /// Checks for a stall after a read or write has returned `Pending`. Returns an error once the timeout has passed.
    fn poll_stalled(&mut self, cx: &mut Context<'_>) -> Poll<io::Error> {
        loop {
            ready!(self.timer.as_mut().poll(cx));
            let due = self.last_progress + self.timeout;
            if Instant::now() >= due {
                if let Some(link) = self.link.take() {
                    link.cut(self.full || self.unanswered >= SLOW_LINK_BYTES);
                }
                let text = format!("the connection made no progress for {:?}", self.timeout);
                return Poll::Ready(io::Error::new(io::ErrorKind::TimedOut, text));
            }
            self.timer.as_mut().reset(due);
        }
    }

    fn written(&mut self, cx: &mut Context<'_>, written: Poll<io::Result<usize>>) -> Poll<io::Result<usize>> {
        match written {
            Poll::Ready(Ok(bytes)) => {
                // A write only reaches the local buffer, so it counts as progress only if that buffer was full before.
                if std::mem::take(&mut self.full) {
                    self.note_progress();
                }
                self.unanswered = self.unanswered.saturating_add(bytes);
                Poll::Ready(Ok(bytes))
            }
            Poll::Ready(Err(error)) => Poll::Ready(Err(error)),
            Poll::Pending => {
                self.full = true;
                self.poll_stalled(cx).map(Err)
            }
        }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Watched<S> {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        let before = buf.filled().len();
        let Poll::Ready(read) = Pin::new(&mut this.stream).poll_read(cx, buf) else {
            return this.poll_stalled(cx).map(Err);
        };
        if buf.filled().len() > before {
            this.note_progress();
        }
        Poll::Ready(read)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Watched<S> {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        let written = Pin::new(&mut this.stream).poll_write(cx, buf);
        this.written(cx, written)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        let written = Pin::new(&mut this.stream).poll_write_vectored(cx, bufs);
        this.written(cx, written)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

#[cfg(feature = "server")]
impl<S: Connected> Connected for Watched<S> {
    type ConnectInfo = S::ConnectInfo;

    fn connect_info(&self) -> Self::ConnectInfo {
        self.stream.connect_info()
    }
}

/// The adaptive timeout after which connections to one destination fail if they make no progress.
///
/// If a connection times out with a lot of data in flight and the first attempt to reconnect succeeds, the link is slow
/// rather than dead, and the timeout doubles for the next connection. This lets large messages get through slow links.
#[derive(Debug)]
pub struct Link {
    least: Duration,
    state: Mutex<LinkState>,
}

#[derive(Debug)]
struct LinkState {
    timeout: Duration,
    /// True if the last connection timed out with a lot of data in flight.
    cut: bool,
    /// The number of connection attempts since the last successful one.
    tries: u32,
}

impl Link {
    /// Creates the timeout state for a new destination. `least` is how long a connection may go without progress until
    /// the link proves to be slow.
    pub fn new(least: Duration) -> Self {
        Self {
            least,
            state: Mutex::new(LinkState {
                timeout: least,
                cut: false,
                tries: 0,
            }),
        }
    }

    /// Opens a connection with `dial` and watches it for stalls.
    pub async fn connect<S>(self: Arc<Self>, dial: impl Future<Output = io::Result<S>>) -> io::Result<Watched<S>> {
        self.note_attempt();
        let stream = dial.await?;
        let timeout = self.note_connected();
        Ok(Watched {
            link: Some(self),
            ..Watched::new(stream, timeout)
        })
    }

    /// Counts a connection attempt.
    fn note_attempt(&self) {
        self.state.lock().tries += 1;
    }

    /// Records that a connection was established, and returns how long it may go without progress.
    fn note_connected(&self) -> Duration {
        let mut state = self.state.lock();
        let (cut, tries) = (std::mem::take(&mut state.cut), std::mem::take(&mut state.tries));
        if tries > 1 {
            state.timeout = self.least;
        } else if cut {
            state.timeout = (2 * state.timeout).min(STALL_TIMEOUT_MAX);
        }
        state.timeout
    }

    fn cut(&self, much_in_flight: bool) {
        self.state.lock().cut = much_in_flight;
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt, duplex};

    use super::*;

    const TIMEOUT: Duration = Duration::from_millis(200);

    #[tokio::test]
    async fn connection_times_out_only_without_incoming_bytes() {
        let (near, mut far) = duplex(64);
        let mut near = Watched::new(near, TIMEOUT);
        let started = Instant::now();
        let mut byte = [0];
        for _ in 0..4 {
            let (read, ()) = tokio::join!(near.read_exact(&mut byte), async {
                tokio::time::sleep(TIMEOUT / 2).await;
                far.write_all(b"x").await.unwrap();
            });
            read.unwrap();
        }
        assert!(started.elapsed() >= 2 * TIMEOUT);
        let silent = near.read(&mut byte).await.unwrap_err();
        assert_eq!(silent.kind(), io::ErrorKind::TimedOut, "{silent}");
    }

    #[tokio::test]
    async fn large_write_survives_slow_reader_but_not_dead_one() {
        let (near, mut far) = duplex(64);
        let mut near = Watched::new(near, TIMEOUT);
        let started = Instant::now();
        let (sent, ()) = tokio::join!(near.write_all(&[7; 64 * 5]), async {
            for _ in 0..4 {
                tokio::time::sleep(TIMEOUT / 2).await;
                far.read_exact(&mut [0; 64]).await.unwrap();
            }
        });
        sent.unwrap();
        assert!(
            started.elapsed() >= 2 * TIMEOUT,
            "the write must outlast the timeout without incoming bytes"
        );
        let dead = near.write_all(&[7; 64]).await.unwrap_err();
        assert_eq!(dead.kind(), io::ErrorKind::TimedOut, "{dead}");
    }

    #[test]
    fn timeout_grows_for_slow_link_and_resets_for_dead_link() {
        let seconds = Duration::from_secs;
        let link = Link::new(seconds(4));
        let made = |tries: u32| {
            (0..tries).for_each(|_| link.note_attempt());
            link.note_connected().as_secs()
        };
        assert_eq!(made(1), 4);
        link.cut(true);
        assert_eq!(made(1), 8, "slow");
        assert_eq!(made(1), 8, "it ended in another way");
        for expected in [16, 30, 30] {
            link.cut(true);
            assert_eq!(made(1), expected);
        }
        link.cut(true);
        assert_eq!(made(3), 4, "nobody was there");
        link.cut(false);
        assert_eq!(made(1), 4, "nothing was on its way");
    }
}
