//! Starts a job's next *generation*, which has a new payload and no steps, so that a handler can loop indefinitely.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::row::Step;
use super::state::FunctionState;
use crate::collections::refs::JobRef;
use crate::core::Core;
use crate::jobs::job::{JobSpec, JobState, Payload};
use crate::protocol::hash::Effect;
use crate::protocol::ids::Name;

/// The input of a job's next generation.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Continuation {
    /// The new payload.
    pub payload: Payload,
    /// The schema version of the payload; 0 leaves the job's version unchanged.
    pub schema_version: u32,
    /// The metadata entries that describe the payload. An empty value removes the entry.
    pub metadata: Vec<(Name, Name)>,
    /// The names of the waits whose events the handler did not receive.
    pub unread_events: Vec<Name>,
}

impl Continuation {
    pub(crate) fn bytes(&self) -> usize {
        let metadata = self.metadata.iter().map(|(key, value)| key.len() + value.len());
        let events = self.unread_events.iter().map(|name| name.len());
        self.payload.data.len() + metadata.chain(events).sum::<usize>()
    }

    fn apply_to(&self, spec: &mut JobSpec) {
        let before = spec.schema_version;
        if self.schema_version != 0 {
            spec.schema_version = self.schema_version;
        }
        let after = spec.schema_version;
        if let Some(hook) = spec.hook_with_same_payload() {
            self.set_payload_of(hook);
            if hook.schema_version == before {
                hook.schema_version = after;
            }
        }
        self.set_payload_of(spec);
        spec.count_continuation();
    }

    fn set_payload_of(&self, spec: &mut JobSpec) {
        spec.payload = self.payload.clone();
        spec.set_blob(None);
        for (key, value) in &self.metadata {
            spec.metadata.retain(|(other, _)| other != key);
            spec.add_metadata((!value.is_empty()).then(|| (key.clone(), value.clone())));
        }
    }
}

impl Core {
    /// Starts the next generation of a job that has no running attempt, and whose steps are resident. Returns the job's
    /// resulting state.
    pub(crate) fn continue_job(&mut self, number: JobRef, next: Continuation) -> JobState {
        let (tenant, id) = (self.tenant_of_job(number), self.jobs[number].spec.id);
        self.move_inline_steps(number);
        let received_events = self.received_events(number, &next.unread_events);
        let unread_events = self.unread_events(number, &next.unread_events);
        self.abandon_children(number);
        let mut steps = self.take_steps(tenant, id);
        let failed_job = steps.extract_if(.., |step| step.is_failed_job()).collect();
        let signals = steps.into_iter().filter(Step::has_signal);
        let (unread, read): (Vec<Step>, Vec<Step>) = signals.partition(Step::is_unread);
        self.store_receipts(number, &read);
        self.notes.forget(id);
        self.change_rare_fields(number, |rare| {
            (rare.error, rare.returned, rare.suspect) = (None, None, None);
        });
        self.change_function(number, |function| {
            *function = FunctionState {
                generation: function.generation.saturating_add(1),
                restart: function.restart.take(),
                began_with_signals: !unread.is_empty(),
                received_events,
                unread_events,
                ..FunctionState::default()
            };
        });
        self.inherit_steps(number, failed_job);
        self.append_signals(number, unread);
        // A job that never finishes must not keep its turn in a full backlog.
        self.tenants[tenant].row.finishing.retain(|(other, _)| *other != id);
        self.mark_tenant(tenant);

        let (now, state) = (self.meta.now, self.due_state(number));
        self.move_job(number, state, |job| {
            (job.attempts, job.failures, job.crashes) = (0, 0, 0);
            job.available_at = now;
        });
        self.replace_input(number, &next);
        state
    }

    /// Gives a waiting job a new payload, and moves it to the lane for its schema version.
    fn replace_input(&mut self, number: JobRef, next: &Continuation) {
        let (tenant, job) = (self.tenant_of_job(number), &self.jobs[number]);
        let (id, from, waited) = (job.spec.id, job.lane, job.state == JobState::Available);
        let gates = self.before_change(from);
        self.unindex(number);
        self.forget_bytes(tenant, number);
        next.apply_to(Arc::make_mut(&mut self.jobs[number].spec));
        self.count_bytes(tenant, number);
        let spec = Arc::clone(&self.jobs[number].spec);
        let to = self.lane_number(tenant, &spec, 0);
        self.jobs[number].lane = to;
        self.jobs[number].rare().canary = 0;
        if to != from {
            self.hold_lane(to);
        }
        self.index(number);
        self.after_change(from, gates);
        self.lane_changed(id, from, to, waited);
        self.mark_job(number);
        self.effects.note(
            Effect::JobReplaced,
            (id.0 >> 64) as u64 ^ id.0 as u64,
            spec.fingerprint(),
        );
    }
}
