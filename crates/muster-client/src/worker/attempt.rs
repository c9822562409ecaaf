//! Runs one attempt in its own task.

use std::future::Future;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::FutureExt;
use muster_proto::v1;
use tokio::sync::mpsc;
use tokio::task::AbortHandle;
use tracing::Instrument;

use super::context::Context;
use super::failure::JobError;
use super::handler::{RawPayload, Registered};
use super::stats::{Counters, add};
use crate::compression;
use crate::encryption::codec::{Codec, Encrypted};
use crate::spans;

/// An attempt that ended. `None`: it was dropped.
pub(super) struct Ended {
    pub(super) fence: u64,
    pub(super) result: Option<Result<Bytes, JobError>>,
}

/// Tells the pool when the attempt's task ends, in whatever way.
struct Slot {
    ended: mpsc::UnboundedSender<Ended>,
    fence: u64,
    result: Option<Result<Bytes, JobError>>,
}

impl Slot {
    fn end(mut self, result: Result<Bytes, JobError>) {
        self.result = Some(result);
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        let _ = self.ended.send(Ended {
            fence: self.fence,
            result: self.result.take(),
        });
    }
}

/// Begins an attempt. `None`: it blocks a thread and cannot be dropped midway.
pub(super) fn begin(
    handler: Arc<Registered>,
    payload: v1::Payload,
    codec: Codec,
    context: Context,
    counters: Arc<Counters>,
    ended: mpsc::UnboundedSender<Ended>,
) -> Option<AbortHandle> {
    let id = context.job_id();
    let span = tracing::info_span!("job", %id, kind = context.kind(), attempt = context.attempt());
    #[cfg(feature = "log-layer")]
    super::layer::attach(&span, &context);
    let slot = Slot {
        ended,
        fence: context.fence(),
        result: None,
    };
    let blocking = handler.blocking;
    let task = async move {
        let own = context.clone();
        let run = async {
            if let Some(key) = own.event().and_then(|event| event.payload_key()) {
                return Err(Encrypted::NoKey { key: key.to_owned() }.into());
            }
            let encoding = payload.encoding();
            let (data, content_type) = codec.open_job_payload(
                own.tenant(),
                own.kind(),
                own.metadata(),
                payload.data,
                payload.content_type,
            )?;
            let data = compression::decode(data, encoding).map_err(|error| {
                JobError::retry(format!("cannot decompress the payload: {error}")).with_class("Decode")
            })?;
            handler.run(RawPayload { data, content_type }, own).await
        };
        slot.end(spans::process(&context, caught(&context, &counters, run)).await);
    };
    let task = tokio::spawn(task.instrument(span));
    (!blocking).then(|| task.abort_handle())
}

/// A panic is a failure of the attempt, not of the worker.
pub(super) async fn caught(
    context: &Context,
    counters: &Counters,
    run: impl Future<Output = Result<Bytes, JobError>>,
) -> Result<Bytes, JobError> {
    match AssertUnwindSafe(run).catch_unwind().await {
        Ok(result) => result,
        Err(panic) => {
            add(&counters.panicked);
            let error = JobError::panicked(&*panic);
            let job = context.job_id();
            let (kind, attempt) = (context.kind(), context.attempt());
            tracing::error!(%job, kind, attempt, panic = error.message(), "the handler panicked");
            Err(error)
        }
    }
}
