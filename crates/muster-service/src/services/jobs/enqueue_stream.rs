//! The streaming enqueue call, which pipelines frames of jobs.

use futures::StreamExt;
use muster_proto::v1;
use tokio::time::Instant;
use tokio_stream::Stream;

use crate::admission::pending::check_size;
use crate::api::Api;
use crate::bounds::STREAM_FRAMES_MAX;
use crate::caller::access::Access;
use crate::caller::deadline;
use crate::caller::{Answers, CallContext, Frames};
use crate::errors::{Error, StreamError};
use crate::services::jobs::enqueue::result;

impl Api {
    /// Answers frames as their entries are applied, not in order. The stream is read no further while
    /// [`STREAM_FRAMES_MAX`] frames are under way. All of it runs in the task that sends the answers: a frame costs no
    /// task, a job no future.
    #[expect(clippy::unused_async, reason = "like every call")]
    pub(crate) async fn enqueue_stream(
        &self,
        context: CallContext,
        frames: Frames<v1::EnqueueStreamRequest>,
    ) -> Result<Answers<v1::EnqueueStreamResponse>, Error> {
        let access = context.access;
        let permit = self.streams().enter_with_jobs(&access.tenant, 1)?;
        let caller = access.clone();
        let api = self.clone();
        let stopping = self.stopping().clone();
        let answers = frames
            // What is under way when the node stops is still answered.
            .take_until(stopping.clone().cancelled_owned())
            .map(move |frame| {
                let (api, access) = (api.clone(), access.clone());
                async move { api.answer(&access, frame?).await }
            })
            .buffer_unordered(STREAM_FRAMES_MAX)
            .map(Some)
            .chain(futures::stream::once(async move {
                stopping.is_cancelled().then(|| Err(Error::Stopping.into()))
            }))
            .filter_map(move |answer| {
                // Held until the stream is dropped.
                let _ = &permit;
                futures::future::ready(answer)
            });
        Ok(caller.hold(end_after_error(answers)))
    }

    async fn answer(
        &self,
        access: &Access,
        frame: v1::EnqueueStreamRequest,
    ) -> Result<v1::EnqueueStreamResponse, StreamError> {
        check_size("jobs", &frame.jobs).map_err(Error::from)?;
        let started = Instant::now();
        let number = frame.jobs.len();
        let deadline = deadline::of_message(frame.timeout, self.call_timeout());
        let results = match self.accept(access, deadline, frame.jobs, false).await {
            Ok(outcomes) => outcomes.into_iter().map(result).collect(),
            // Whatever befell the frame befell each of its jobs.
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

    /// Public address of the leader when it is another node.
    fn other_leader(&self) -> String {
        let raft = self.raft();
        match raft.leader() {
            Some(leader) if leader.id != raft.node() => leader.api,
            _ => String::new(),
        }
    }
}

/// Passes on up to the first error and no further.
fn end_after_error<T: Send + 'static>(
    answers: impl Stream<Item = Result<T, StreamError>> + Send + 'static,
) -> Answers<T> {
    Box::pin(answers.scan(false, |failed, answer| {
        let ended = *failed;
        *failed = answer.is_err();
        futures::future::ready((!ended).then_some(answer))
    }))
}
