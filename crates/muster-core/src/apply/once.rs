//! Applies an administrative command at most once per request id.

use super::{Core, Refusal, Reply};
use crate::protocol::command::Command;
use crate::protocol::hash::Effect;
use crate::protocol::ids::{LogIndex, RequestId};
use crate::protocol::requests::RequestRow;

impl Core {
    pub(super) fn once(
        &mut self,
        request: RequestId,
        fingerprint: u64,
        proposed_after: LogIndex,
        command: Command,
    ) -> Result<Reply, Refusal> {
        if let Some(done) = self.requests.find(request) {
            self.entry.repeat = true;
            return if done.fingerprint == fingerprint {
                Ok(done.reply.clone())
            } else {
                Err(Refusal::RequestReused { request })
            };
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
        let reply = self.command(command);
        // Rejections are remembered too, because a delayed duplicate must not succeed after the caller was told that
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
