//! Converts the event that a job waits for or has received.

use muster_core::{EventWait, JobSpec};
use muster_proto::v1;

use crate::convert;

/// Converts the description of the event that a job waits for, as it was specified at enqueue, to protobuf.
pub(crate) fn wait(wait: &EventWait) -> v1::EventWait {
    v1::EventWait {
        name: wait.name.to_string(),
        key: wait.key.to_string(),
        timeout: convert::some_millis(wait.timeout),
        run_on_timeout: wait.run_on_timeout,
        only_new: wait.only_new,
    }
}

/// Returns the event that a job waited for, if it has arrived.
pub(crate) fn received(spec: &JobSpec, with_payload: bool) -> Option<v1::ReceivedEvent> {
    let wait = spec.wait()?;
    let event = wait.event.as_ref()?;
    Some(v1::ReceivedEvent {
        name: wait.name.to_string(),
        id: event.id.to_string(),
        payload: with_payload.then(|| convert::payload(&event.payload)),
    })
}
