//! Batches concurrent enqueues into frames on one stream.
//!
//! Callers pass [`Ticket`]s to a single task, the [`driver`]. While earlier frames are in flight, new tickets
//! accumulate and are then sent as one frame. Frames therefore grow with the number of callers, without a linger delay.
//! Each caller receives its own results. If a frame receives no response, its jobs are resent on another stream with
//! the same IDs.

mod connection;
mod driver;
mod ticket;

use std::sync::Arc;

use tokio::runtime::Id as RuntimeId;
use tokio::sync::{Semaphore, mpsc, oneshot};
use tokio::time::Instant;
use tonic::Code;

use crate::connection::members::{Members, runtime};
use crate::connection::metadata::Caller;
use crate::error::{Error, Result, local};
use crate::jobs::Enqueued;

pub(crate) use ticket::Entry;
use ticket::Ticket;

/// Maximum number of jobs and of bytes in one message (frame) on the enqueue stream.
const FRAME_JOBS_MAX: usize = 1_000;
const FRAME_BYTES_MAX: usize = 1 << 20;
/// Maximum total size in bytes of the jobs whose enqueue calls are awaiting results. Further callers wait for capacity.
const PENDING_BYTES_MAX: usize = 64 << 20;

/// A client's handles to the background tasks that send its jobs. Each Tokio runtime that enqueues has its own task,
/// because a task stops when its runtime shuts down.
#[derive(Default)]
pub(crate) struct Producers(Vec<(Option<RuntimeId>, Producer)>);

impl Producers {
    /// Returns the handle to the current Tokio runtime's job-sending task, calling `start` to create it if necessary.
    pub(crate) fn for_current_runtime(&mut self, start: impl FnOnce() -> Producer) -> Producer {
        let current_runtime = runtime();
        let existing = self.0.iter().find(|(runtime, _)| *runtime == current_runtime);
        if let Some((_, producer)) = existing.filter(|(_, producer)| !producer.tickets.is_closed()) {
            return producer.clone();
        }
        self.0.retain(|(_, producer)| !producer.tickets.is_closed());
        let producer = start();
        self.0.push((current_runtime, producer.clone()));
        producer
    }

    pub(crate) fn all(&self) -> Vec<Producer> {
        self.0.iter().map(|(_, producer)| producer.clone()).collect()
    }
}

/// The handle through which callers submit jobs to the background task that batches and sends them.
#[derive(Clone)]
pub(crate) struct Producer {
    tickets: mpsc::UnboundedSender<Ticket>,
    // Limits the total size of the pending tickets, because the channel is unbounded.
    capacity: Arc<Semaphore>,
}

impl Producer {
    /// Spawns the task that batches and sends jobs on the current runtime. The task exits after the last clone of the
    /// client is dropped.
    pub(crate) fn start(members: Arc<Members>, caller: Caller) -> Self {
        let (tickets, incoming) = mpsc::unbounded_channel();
        tokio::spawn(driver::Driver::new(members, caller, incoming).run());
        Self {
            tickets,
            capacity: Arc::new(Semaphore::new(PENDING_BYTES_MAX)),
        }
    }

    /// Waits until all submitted jobs have their results. Jobs that arrive in the meantime are submitted afterwards.
    pub(crate) async fn flush(&self) {
        // Each ticket holds permits until its caller has received the results.
        let _all = self.capacity.acquire_many(PENDING_BYTES_MAX as u32).await;
    }

    pub(crate) async fn enqueue(&self, entry: Entry, deadline: Instant) -> Result<Enqueued> {
        let results = self.submit(vec![entry], deadline).await?;
        let mut results = results.await.map_err(|_| stopped())?;
        results.pop().unwrap_or_else(|| Err(stopped()))
    }

    pub(crate) async fn enqueue_many(&self, entries: Vec<Entry>, deadline: Instant) -> Vec<Result<Enqueued>> {
        let mut chunks = Vec::new();
        for chunk in split(entries) {
            let count = chunk.len();
            chunks.push((count, self.submit(chunk, deadline).await));
        }
        let mut results = Vec::new();
        for (count, chunk) in chunks {
            match chunk {
                Ok(chunk) => match chunk.await {
                    Ok(chunk) => results.extend(chunk),
                    Err(_) => results.extend((0..count).map(|_| Err(stopped()))),
                },
                Err(error) => {
                    let reason = error.reason().cloned();
                    results.extend((0..count).map(|_| match &reason {
                        Some(reason) => Err(Error::NotDone(Box::new(reason.clone()))),
                        None => Err(stopped()),
                    }));
                }
            }
        }
        results
    }

    async fn submit(&self, entries: Vec<Entry>, deadline: Instant) -> Result<oneshot::Receiver<Vec<Result<Enqueued>>>> {
        let bytes = entries
            .iter()
            .map(Entry::bytes)
            .sum::<usize>()
            .clamp(1, PENDING_BYTES_MAX);
        let capacity = Arc::clone(&self.capacity);
        let permit = tokio::time::timeout_at(deadline, capacity.acquire_many_owned(bytes as u32)).await;
        let Ok(Ok(permit)) = permit else {
            let message = format!("the send buffer is full ({PENDING_BYTES_MAX} bytes of jobs are awaiting responses)");
            return Err(Error::NotDone(Box::new(local(
                Code::ResourceExhausted,
                "CLIENT_BUSY",
                message,
            ))));
        };
        let (ticket, results) = Ticket::new(entries, deadline, permit);
        self.tickets.send(ticket).map_err(|_| {
            Error::NotDone(Box::new(local(
                Code::Cancelled,
                "CLIENT_STOPPED",
                "the runtime that sends jobs has shut down",
            )))
        })?;
        Ok(results)
    }
}

fn stopped() -> Error {
    Error::Unknown(Box::new(local(
        Code::Cancelled,
        "CLIENT_STOPPED",
        "the runtime that sends jobs has shut down",
    )))
}

/// Splits jobs into chunks that each fit into one message on the enqueue stream.
fn split(entries: Vec<Entry>) -> Vec<Vec<Entry>> {
    let mut chunks = Vec::new();
    let mut chunk = Vec::new();
    let mut bytes = 0;
    for entry in entries {
        if !chunk.is_empty() && (chunk.len() >= FRAME_JOBS_MAX || bytes + entry.bytes() > FRAME_BYTES_MAX) {
            chunks.push(std::mem::take(&mut chunk));
            bytes = 0;
        }
        bytes += entry.bytes();
        chunk.push(entry);
    }
    if !chunk.is_empty() {
        chunks.push(chunk);
    }
    chunks
}
