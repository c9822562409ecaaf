//! The log of `muster worker run`. A dedicated thread writes it, so that a stalled reader of standard error cannot block
//! the worker's session or its commands.

use std::io::{self, Write};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use muster_server::LogFormat;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{EnvFilter, Layer, fmt};

/// The size of the queued lines at which further records are dropped.
const QUEUE_BYTES_MAX: usize = 4 << 20;

/// A handle to the bounded queue of lines that wait to be written to standard error.
#[derive(Clone, Default)]
pub(super) struct Log(Arc<Shared>);

#[derive(Default)]
struct Shared {
    queue: Mutex<Queue>,
    /// Notified when a line is queued, and when the writer thread has finished a batch.
    changed: Condvar,
}

#[derive(Default)]
struct Queue {
    lines: Vec<String>,
    bytes: usize,
    /// The number of records dropped since the writer thread last took a batch.
    dropped: u64,
    /// Whether the writer thread is still writing a batch that it took from `lines`.
    is_writing: bool,
}

impl Log {
    /// Starts logging to standard error with the filter in `RUST_LOG`, or else `info`.
    pub(super) fn start(format: LogFormat) -> io::Result<Self> {
        let log = Self::default();
        log.spawn_writer(io::stderr())?;
        let filter = EnvFilter::try_from_default_env().unwrap_or_else(|_| EnvFilter::new("info"));
        let writer = log.clone();
        let lines = fmt::layer()
            .with_writer(move || writer.clone())
            // The subscriber would write its own errors directly to standard error.
            .log_internal_errors(false)
            .with_ansi(false);
        let lines = match format {
            LogFormat::Text => lines.boxed(),
            LogFormat::Json => lines.json().boxed(),
        };
        // This fails only if a subscriber has already been installed.
        let _ = tracing_subscriber::registry().with(filter).with(lines).try_init();
        Ok(log)
    }

    /// Queues a line even if the queue is full. The caller must have escaped `text`.
    pub(super) fn push(&self, text: &str) {
        let mut queue = self.lock();
        queue.bytes += text.len() + 1;
        queue.lines.push(format!("{text}\n"));
        self.0.changed.notify_all();
    }

    /// Blocks until every queued line has been written, or until `timeout` has elapsed.
    pub(super) fn wait_until_written(&self, timeout: Duration) {
        let is_pending = |queue: &mut Queue| queue.is_writing || !queue.lines.is_empty();
        drop(self.0.changed.wait_timeout_while(self.lock(), timeout, is_pending));
    }

    fn spawn_writer(&self, mut output: impl Write + Send + 'static) -> io::Result<()> {
        let log = self.clone();
        let thread = std::thread::Builder::new().name("muster-log".to_owned());
        thread.spawn(move || {
            loop {
                let (lines, dropped) = log.take_batch();
                if dropped > 0 {
                    tracing::warn!(dropped, "log records were dropped because standard error was blocked");
                }
                // One write per line keeps lines intact in a pipe that several processes share.
                for line in lines {
                    // There is nowhere to report a failure.
                    let _ = output.write_all(line.as_bytes());
                }
                log.lock().is_writing = false;
                log.0.changed.notify_all();
            }
        })?;
        Ok(())
    }

    /// Waits for lines, and takes all of them together with the number of records that were dropped after them.
    fn take_batch(&self) -> (Vec<String>, u64) {
        let waited = self.0.changed.wait_while(self.lock(), |queue| queue.lines.is_empty());
        let mut queue = waited.unwrap_or_else(PoisonError::into_inner);
        let batch = std::mem::take(&mut *queue);
        queue.is_writing = true;
        (batch.lines, batch.dropped)
    }

    fn lock(&self) -> MutexGuard<'_, Queue> {
        self.0.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Escapes and queues log records, or drops them if the queue is full. The subscriber writes each record with a single
/// call.
impl Write for Log {
    fn write(&mut self, record: &[u8]) -> io::Result<usize> {
        let mut queue = self.lock();
        if queue.bytes >= QUEUE_BYTES_MAX {
            queue.dropped += 1;
        } else {
            drop(queue);
            let text = String::from_utf8_lossy(record);
            self.push(&muster_print::escape_line(text.strip_suffix('\n').unwrap_or(&text)));
        }
        Ok(record.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn full_queue_drops_and_counts_records_but_accepts_the_final_error() {
        let mut log = Log::default();
        let record = format!("{}\n", "x".repeat(QUEUE_BYTES_MAX / 4 - 1));
        for _ in 0..7 {
            log.write_all(record.as_bytes()).unwrap();
        }
        log.push("error");
        let (lines, dropped) = log.take_batch();
        assert_eq!((lines.len(), dropped), (5, 3));
        assert_eq!(lines[4], "error\n");

        log.write_all(b"later\n").unwrap();
        assert_eq!(log.take_batch(), (vec!["later\n".to_owned()], 0));
    }

    #[test]
    fn records_are_escaped_and_written_in_order_before_exit() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let mut log = Log::default();
        log.spawn_writer(file.reopen().unwrap()).unwrap();
        log.write_all(b"first\nforged\n").unwrap();
        log.write_all(b"second\n").unwrap();
        log.wait_until_written(Duration::from_mins(1));
        let written = std::fs::read_to_string(file.path()).unwrap();
        assert_eq!(written, "first\\nforged\nsecond\n");
    }
}
