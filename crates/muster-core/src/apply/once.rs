//! Applies an administrative command at most once per request id.

use super::{Core, Refusal, Reply};
use crate::level::Feature;
use crate::protocol::command::Command;
use crate::protocol::hash::Effect;
use crate::protocol::ids::{LogIndex, RequestId};
use crate::protocol::requests::RequestRow;

impl Core {
    /// Returns the original reply if the request id is recorded, or an error if it was used for a different command.
    pub fn reply_to_duplicate(&self, request: RequestId, fingerprint: u64) -> Option<Result<Reply, Refusal>> {
        let done = self.requests.find(request)?;
        Some(if done.fingerprint == fingerprint {
            Ok(done.reply.clone())
        } else {
            Err(Refusal::RequestReused { request })
        })
    }

    pub(super) fn once(
        &mut self,
        request: RequestId,
        fingerprint: u64,
        proposed_after: LogIndex,
        command: Command,
    ) -> Result<Reply, Refusal> {
        if let Some(reply) = self.reply_to_duplicate(request, fingerprint) {
            self.entry.repeat = true;
            return reply;
        }
        if proposed_after < self.requests.floor() {
            return Err(Refusal::RequestForgotten { request });
        }
        // Other commands detect their own duplicates, and a nested `Once` would be deduplicated under two ids.
        if !command.is_administrative() {
            return Err(Refusal::OutOfRange {
                field: "command".into(),
                value: "another command".into(),
                allowed: "an administrative command".into(),
            });
        }
        let is_retry = command.is_workflow_retry() && self.has(Feature::WorkflowRetryRequests);
        let reply = self.command(command);
        // Like an enqueue, a rejected workflow retry is submitted again under the same id, after a new history search
        // or once the quota has capacity.
        if is_retry && !matches!(reply, Reply::WorkflowRetried { .. }) {
            return Ok(reply);
        }
        // Other rejections are remembered too, because a delayed duplicate must not succeed after the caller was told that
        // the request failed.
        self.effects.note(
            Effect::Requested,
            (request.0 >> 64) as u64 ^ request.0 as u64,
            fingerprint,
        );
        let position = self.entry.requests;
        self.entry.requests += 1;
        self.requests.remember(RequestRow {
            index: self.entry.index,
            position,
            request,
            fingerprint,
            reply: reply.clone(),
        });
        Ok(reply)
    }
}
