//! The streaming enqueue call, which pipelines frames of jobs.

use futures::StreamExt;
use muster_proto::v1;
use tokio::time::Instant;
use tokio_stream::Stream;

use crate::admission::pending::{Grouping, check_size};
use crate::api::Api;
use crate::bounds::STREAM_FRAMES_MAX;
use crate::caller::access::Access;
use crate::caller::deadline;
use crate::caller::{CallContext, Frames, ResponseStream};
use crate::errors::{Error, StreamError};
use crate::services::jobs::enqueue::result;

impl Api {
    /// Serves an enqueue stream. Each frame is acknowledged when its entry is applied, which may be out of order.
    /// Reading pauses while [`STREAM_FRAMES_MAX`] frames are in flight.
    ///
    /// All work runs in the task that sends the responses, so there is no task per frame and no future per job.
    #[expect(clippy::unused_async, reason = "all handlers have the same signature")]
    pub(crate) async fn enqueue_stream(
        &self,
        context: CallContext,
        frames: Frames<v1::EnqueueStreamRequest>,
    ) -> Result<ResponseStream<v1::EnqueueStreamResponse>, Error> {
        let access = context.access;
        let permit = self.streams().enter_with_jobs(&access.tenant, 1)?;
        let caller = access.clone();
        let api = self.clone();
        let stopping = self.stopping().clone();
        let responses = frames
            // Frames that are in flight when the node stops still receive a response.
            .take_until(stopping.clone().cancelled_owned())
            .map(move |frame| {
                let (api, access) = (api.clone(), access.clone());
                async move { api.enqueue_frame(&access, frame?).await }
            })
            .buffer_unordered(STREAM_FRAMES_MAX)
            .map(Some)
            .chain(futures::stream::once(async move {
                stopping.is_cancelled().then(|| Err(Error::Stopping.into()))
            }))
            .filter_map(move |response| {
                // Hold the permit until the stream is dropped.
                let _ = &permit;
                futures::future::ready(response)
            });
        Ok(caller.while_authorized(end_after_error(responses)))
    }

    async fn enqueue_frame(
        &self,
        access: &Access,
        frame: v1::EnqueueStreamRequest,
    ) -> Result<v1::EnqueueStreamResponse, StreamError> {
        check_size("jobs", &frame.jobs).map_err(Error::from)?;
        let started = Instant::now();
        let number = frame.jobs.len();
        let deadline = deadline::of_message(frame.timeout, self.call_timeout());
        let results = match self.accept(access, deadline, frame.jobs, Grouping::Divisible).await {
            Ok(outcomes) => outcomes.into_iter().map(result).collect(),
            // A frame error applies to every job in the frame.
            Err(error) => vec![result(Err(error)); number],
        };
        metrics::histogram!("muster_api_call_seconds", "call" => "enqueue_frame")
            .record(started.elapsed().as_secs_f64());
        Ok(v1::EnqueueStreamResponse {
            sequence: frame.sequence,
            results,
            leader: self.other_leader(),
        })
    }

    /// Returns the leader's API address if another node is the leader, and otherwise an empty string.
    fn other_leader(&self) -> String {
        let raft = self.raft();
        // Looking up the address copies the membership.
        if raft.role().borrow().is_leader() {
            return String::new();
        }
        match raft.leader() {
            Some(leader) if leader.id != raft.node() => leader.api,
            _ => String::new(),
        }
    }
}

/// Forwards a stream up to and including its first error.
fn end_after_error<T: Send + 'static>(
    responses: impl Stream<Item = Result<T, StreamError>> + Send + 'static,
) -> ResponseStream<T> {
    Box::pin(responses.scan(false, |failed, response| {
        let ended = *failed;
        *failed = response.is_err();
        futures::future::ready((!ended).then_some(response))
    }))
}
