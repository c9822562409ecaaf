//! One enqueue stream to one node, and its frames (batches of jobs) that are awaiting a response.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::BoxStream;
use futures_util::{StreamExt, TryFutureExt};
use muster_proto::v1;
use muster_proto::v1::job_service_client::JobServiceClient;
use tokio::sync::mpsc;
use tokio::time::Instant;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Response, Status};

use super::ticket::Ticket;
use super::{FRAME_BYTES_MAX, FRAME_JOBS_MAX};
use crate::connection::members::{Members, Timing};
use crate::connection::metadata::Caller;
use crate::error::{Attempt, local};

/// Maximum number of frames (batches of jobs) that may await a response on one enqueue stream. This is the server's
/// limit.
const IN_FLIGHT_MAX: usize = 64;
/// The number of jobs from which a frame (a batch of jobs on the enqueue stream) counts as medium-sized, and the
/// in-flight limit for sending such a frame.
///
/// Each frame costs the cluster a log entry, and thus a sync on every node, however few jobs it contains. A small frame
/// is therefore sent only if no frame is in flight, and a medium frame only if at most one is. Jobs that arrive in the
/// meantime join the next frame.
const MEDIUM_JOBS: usize = 128;
const IN_FLIGHT_MEDIUM_MAX: usize = 2;

/// If a small frame has had no response for this long, commits are slow or the cluster is busy with other clients'
/// entries, and batching only adds latency. Another frame is then sent, up to the following limit.
const BATCHING_TIME_MAX: Duration = Duration::from_millis(8);
/// Under a light load there is little to batch, so the wait is only this long for each job in flight.
const BATCHING_TIME_PER_JOB: Duration = Duration::from_micros(250);
const IN_FLIGHT_DELAYED_MAX: usize = 32;
/// The size from which a frame is not small, however few jobs it has.
const SMALL_BYTES_MAX: usize = 64 << 10;

/// Minimum timeout for a batch of jobs on the enqueue stream, so that one job with an imminent deadline does not make
/// all the others time out.
const TIMEOUT_MIN: Duration = Duration::from_millis(250);

/// How long a new stream waits for a rejection before it sends jobs. It cannot wait for the response headers, because
/// nginx withholds them until a message follows.
const HEADERS_WAIT: Duration = Duration::from_millis(250);

/// A batch of jobs that has been sent as one message on the enqueue stream and is awaiting its response.
struct Frame {
    sent_at: Instant,
    /// The time from which later jobs no longer wait for this frame. `None` for a frame with many jobs or bytes, which
    /// is slow because of its own size.
    batches_until: Option<Instant>,
    // The enqueue calls (tickets) in this frame, each with its number of jobs. A ticket is `None` if its deadline has
    // passed since the frame was sent.
    tickets: Vec<(usize, Option<Ticket>)>,
}

pub(super) struct Connection {
    pub(super) address: String,
    frames: mpsc::Sender<v1::EnqueueStreamRequest>,
    responses: BoxStream<'static, Result<v1::EnqueueStreamResponse, Status>>,
    in_flight: BTreeMap<u64, Frame>,
    /// When the last response arrived on the stream. Batches of jobs are transmitted in order, so the wait for the next
    /// response is measured from this time.
    last_response_at: Option<Instant>,
    sequence: u64,
    /// The client's timeouts, which determine how long to wait for the response to a batch of jobs.
    timing: Timing,
    /// If true, no more jobs are sent on this stream, and the client switches to another node once all responses have
    /// arrived.
    pub(super) draining: bool,
}

/// The reason why an enqueue stream to a node could not be opened. No job was sent.
pub(super) struct OpenFailure {
    pub(super) address: String,
    pub(super) attempt: Attempt,
}

/// Sleeps for `wait`, asks the node at `first` for the leader, and opens an enqueue stream to the leader or else to
/// another usable node. Every step has a timeout.
#[expect(clippy::result_large_err, reason = "it is called once per connection")]
pub(super) async fn open(
    members: Arc<Members>,
    caller: Caller,
    first: String,
    wait: Duration,
) -> Result<Box<Connection>, OpenFailure> {
    tokio::time::sleep(wait).await;
    if let Err(reason) = members.refresh(&first).await {
        return Err(OpenFailure {
            address: first,
            attempt: Attempt::not_sent(reason),
        });
    }
    let address = members.pick().address;
    let failure = |attempt| OpenFailure {
        address: address.clone(),
        attempt,
    };
    let channel = members
        .channel(&address)
        .await
        .map_err(|reason| failure(Attempt::not_sent(reason)))?;
    let (frames, outgoing) = mpsc::channel(IN_FLIGHT_MAX);
    let request = caller.request(ReceiverStream::new(outgoing));
    let mut client = JobServiceClient::new(channel).max_decoding_message_size(64 << 20);
    let mut call = Box::pin(async move { client.enqueue_stream(request).await.map(Response::into_inner) });
    let responses = match tokio::time::timeout(HEADERS_WAIT, &mut call).await {
        Ok(Ok(responses)) => responses.boxed(),
        Ok(Err(status)) => return Err(failure(Attempt::from_status(&status))),
        Err(_) => call.try_flatten_stream().boxed(),
    };
    Ok(Box::new(Connection {
        address,
        frames,
        responses,
        in_flight: BTreeMap::new(),
        last_response_at: None,
        sequence: 0,
        timing: members.timing(),
        draining: false,
    }))
}

impl Connection {
    /// Returns true if the stream's in-flight limit allows sending a batch of `jobs` jobs and `bytes` bytes now. The
    /// limit is higher for larger batches.
    pub(super) fn can_send(&self, jobs: usize, bytes: usize) -> bool {
        let is_delayed = |frame: &Frame| frame.batches_until.is_some_and(|at| at <= Instant::now());
        let in_flight_max = if jobs >= FRAME_JOBS_MAX || bytes >= FRAME_BYTES_MAX {
            IN_FLIGHT_MAX
        } else if self.in_flight.values().all(is_delayed) {
            IN_FLIGHT_DELAYED_MAX
        } else if jobs >= MEDIUM_JOBS {
            IN_FLIGHT_MEDIUM_MAX
        } else {
            1
        };
        !self.draining && self.in_flight.len() < in_flight_max
    }

    /// Returns the time at which [`Self::can_send`] stops waiting for the small frames, if it is later than `after`.
    pub(super) fn batches_until(&self, after: Instant) -> Option<Instant> {
        let times = self.in_flight.values().filter_map(|frame| frame.batches_until);
        times.max().filter(|at| *at > after)
    }

    /// Sends the jobs of the given enqueue calls (tickets) as one message. Gives the tickets back if the stream has
    /// closed.
    pub(super) fn send(&mut self, tickets: Vec<Ticket>, now: Instant) -> Result<(), Vec<Ticket>> {
        let jobs: Vec<_> = tickets.iter().flat_map(Ticket::specs).collect();
        let bytes = tickets.iter().map(Ticket::bytes).sum();
        let is_small = jobs.len() < MEDIUM_JOBS && bytes < SMALL_BYTES_MAX;
        let batches_until = is_small.then(|| now + batching_time(&jobs, self.in_flight.len() + 1));
        // Make the node respond by the earliest deadline, so that callers receive a definite outcome.
        let left = tickets.iter().map(|ticket| ticket.time_left(now)).min();
        let limit = self.timing.attempt_with(bytes);
        let timeout = left.map_or(limit, |left| left.max(TIMEOUT_MIN).min(limit));
        self.sequence += 1;
        if self
            .frames
            .try_send(v1::EnqueueStreamRequest {
                sequence: self.sequence,
                jobs,
                timeout: timeout.try_into().ok(),
            })
            .is_err()
        {
            return Err(tickets);
        }
        let tickets = tickets
            .into_iter()
            .map(|ticket| (ticket.jobs(), Some(ticket)))
            .collect();
        self.in_flight.insert(
            self.sequence,
            Frame {
                sent_at: now,
                batches_until,
                tickets,
            },
        );
        Ok(())
    }

    /// Receives the next response on the enqueue stream. Cancel-safe.
    pub(super) async fn next(&mut self) -> Result<Option<v1::EnqueueStreamResponse>, Status> {
        self.responses.next().await.transpose()
    }

    /// Removes the in-flight batch with this sequence number after its response has arrived, and returns its enqueue
    /// calls (tickets), each with its number of jobs.
    pub(super) fn take(&mut self, sequence: u64, now: Instant) -> Vec<(usize, Option<Ticket>)> {
        self.last_response_at = Some(now);
        self.in_flight.remove(&sequence).map_or_default(|frame| frame.tickets)
    }

    pub(super) fn is_idle(&self) -> bool {
        self.in_flight.is_empty()
    }

    pub(super) fn frames_in_flight(&self) -> usize {
        self.in_flight.len()
    }

    /// Returns true if the oldest batch of jobs in flight was sent before `since`, and no response has arrived since
    /// then.
    pub(super) fn is_stalled_since(&self, since: Instant) -> bool {
        let waits = |frame: &Frame| Some(frame.sent_at).max(self.last_response_at) < Some(since);
        self.in_flight.values().next().is_some_and(waits)
    }

    /// Returns the size in bytes of the oldest batch of jobs that is awaiting a response.
    pub(super) fn awaited_bytes(&self) -> usize {
        let awaited = self.in_flight.values().next();
        let tickets = awaited.into_iter().flat_map(|frame| &frame.tickets);
        tickets
            .filter_map(|(_, ticket)| ticket.as_ref())
            .map(Ticket::bytes)
            .sum()
    }

    /// Fails the in-flight enqueue calls whose deadline has passed, with an unknown outcome.
    pub(super) fn expire(&mut self, now: Instant) {
        for frame in self.in_flight.values_mut() {
            for (_, slot) in &mut frame.tickets {
                if let Some(ticket) = slot.take_if(|ticket| ticket.is_expired(now)) {
                    ticket.give_up(None, true);
                }
            }
        }
    }

    /// Consumes the connection, and returns the enqueue calls (tickets) that are still awaiting a response, oldest
    /// first.
    pub(super) fn into_in_flight(self) -> impl DoubleEndedIterator<Item = Ticket> {
        self.in_flight
            .into_values()
            .flat_map(|frame| frame.tickets)
            .filter_map(|(_, ticket)| ticket)
    }
}

/// Returns how long later jobs wait for the response to a small frame. `frames` are in flight, including this one.
fn batching_time(jobs: &[v1::JobSpec], frames: usize) -> Duration {
    // A node can accept concurrent frames in any order, which matters to jobs that share a key.
    if (jobs.iter()).any(|job| !job.ordering_key.is_empty() || job.unique.is_some()) {
        return BATCHING_TIME_MAX;
    }
    BATCHING_TIME_MAX.min(BATCHING_TIME_PER_JOB * (frames * jobs.len()) as u32)
}

/// Returns the error for a stream that the node closed without an error status.
pub(super) fn stream_ended(address: &str) -> Attempt {
    Attempt::Unanswered(local(
        tonic::Code::Unavailable,
        "CONNECTION_BROKEN",
        format!("{address} closed the stream"),
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn batching_time_grows_with_the_load_up_to_its_limit() {
        let time = |jobs, frames| batching_time(&vec![v1::JobSpec::default(); jobs], frames);
        assert_eq!(time(1, 1), Duration::from_micros(250));
        assert_eq!(time(4, 2), Duration::from_millis(2));
        assert_eq!(time(64, 1), BATCHING_TIME_MAX);
    }

    #[test]
    fn batching_time_is_not_shortened_after_an_ordered_or_unique_job() {
        let [mut ordered, mut unique] = <[v1::JobSpec; 2]>::default();
        ordered.ordering_key = "account".into();
        unique.unique.get_or_insert_default();
        for job in [ordered, unique] {
            assert_eq!(batching_time(&[job], 1), BATCHING_TIME_MAX);
        }
    }
}
