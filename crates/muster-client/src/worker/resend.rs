//! Resends the notes of running attempts after a stream has broken.
//!
//! Notes are not acknowledged, and a proxy may end every stream after 1 MiB. If each new stream carried all notes again,
//! each would end in the same way, so the excess is sent in `Heartbeat` calls.

use std::sync::Arc;

use muster_proto::v1;
use muster_proto::v1::worker_service_client::WorkerServiceClient;
use tokio::runtime::Handle;
use tokio::sync::Semaphore;

use super::context::Context;
use super::notes::Notes;
use crate::connection::rpc::rpc;
use crate::error::Result;

/// Maximum size of the checkpoints and log lines that are resent on a stream.
const STREAM_BYTES_MAX: usize = 256 << 10;
/// Maximum number of `Heartbeat` calls in flight.
const CALLS_MAX: usize = 64;

pub(super) struct Resender {
    runtime: Handle,
    permits: Arc<Semaphore>,
}

impl Resender {
    pub(super) fn new(runtime: Handle) -> Self {
        Self {
            runtime,
            permits: Arc::new(Semaphore::new(CALLS_MAX)),
        }
    }

    /// Diverts the queued notes of the `running` attempts that do not fit on the stream to `Heartbeat` calls.
    pub(super) fn divert_excess<'a>(&self, notes: &Arc<Notes>, running: impl Iterator<Item = &'a Context>) {
        let mut allowance = STREAM_BYTES_MAX;
        for context in running {
            if let Some(rest) = allowance.checked_sub(context.retained_note_bytes()) {
                allowance = rest;
            } else if notes.divert(context.fence()) {
                let task = deliver(Arc::clone(notes), context.clone(), Arc::clone(&self.permits));
                self.runtime.spawn(task);
            }
        }
    }
}

/// Sends a diverted note. If the call fails, the stream carries the note instead.
async fn deliver(notes: Arc<Notes>, context: Context, permits: Arc<Semaphore>) {
    let _permit = permits.acquire().await;
    let Some(note) = notes.take_diverted(&context) else {
        return;
    };
    if Box::pin(call_heartbeat(&context, note)).await.is_err() {
        context.resend_notes();
    }
    notes.end_diversion(context.fence());
}

async fn call_heartbeat(context: &Context, note: v1::JobNote) -> Result<v1::HeartbeatResponse> {
    let client = context.steps().client().with_tenant(context.tenant())?;
    let request = v1::HeartbeatRequest { note: Some(note) };
    client.call(rpc!(WorkerServiceClient::heartbeat), request).await
}
