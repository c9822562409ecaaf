//! The unary heartbeat call, which carries a running job's progress, checkpoint and log lines.

use muster_core::NoteReply;
use muster_proto::v1;

use crate::api::Api;
use crate::caller::Caller;
use crate::errors::Error;
use crate::{convert, validate};

impl Api {
    pub(crate) async fn heartbeat(
        &self,
        caller: Caller,
        request: v1::HeartbeatRequest,
    ) -> Result<v1::HeartbeatResponse, Error> {
        let note = validate::note(request.note.unwrap_or_default())?;
        let (job, lease) = (note.job, note.lease);
        let mut notes = vec![note];
        caller.access.drop_foreign_notes(&mut notes);
        // Treat a job that the caller may not run as if it were not running.
        let Some(note) = notes.pop() else {
            return Err(Error::LeaseLost { job, lease });
        };
        // A heartbeat without data may be handled from this node's state alone, so that state must be current.
        self.linearize(caller.deadline).await?;
        let answer = tokio::time::timeout_at(caller.deadline, self.node().submit_note(note)).await;
        match answer.map_err(|_| Error::Unknown("timed out waiting for the replicated log".to_owned()))? {
            Some(NoteReply::Taken { cancel_asked, until }) => Ok(v1::HeartbeatResponse {
                cancel_asked,
                time_left: (until != 0).then(|| convert::millis(until.saturating_sub(self.raft().clock()))),
            }),
            Some(NoteReply::LeaseLost) => Err(Error::LeaseLost { job, lease }),
            None => Err(Error::Stopping),
        }
    }
}
