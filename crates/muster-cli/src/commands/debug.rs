//! `muster job debug` and `muster kind debug`: turn on debug mode for one job or for all jobs of a kind.

use std::time::Duration;

use muster_client::JobId;
use muster_client::proto::SetDebugRequest;
use serde_json::json;

use crate::commands::Run;
use crate::failure::Failure;
use crate::output::{human, json, message};

pub(super) async fn job(run: &Run, id: JobId) -> Result<(), Failure> {
    let request = SetDebugRequest {
        job_id: id.to_string(),
        ..SetDebugRequest::default()
    };
    let set = run.client.set_debug(request).await;
    set.map_err(|error| Failure::idempotent(format!("turn on debug mode for job {id}"), error))?;
    run.output.text(
        json!({ "id": id.to_string(), "debug": true }),
        &format!("job {id} is in debug mode from its next attempt"),
    );
    Ok(())
}

/// Turns on debug mode for a kind. A duration of zero turns it off.
pub(super) async fn kind(run: &Run, kind: &str, duration: Duration) -> Result<(), Failure> {
    let request = SetDebugRequest {
        kind: kind.to_owned(),
        duration: Some(message::duration(duration)),
        ..SetDebugRequest::default()
    };
    let set = run.client.set_debug(request).await;
    set.map_err(|error| Failure::idempotent(format!("change the debug mode of kind {kind:?}"), error))?;
    let text = if duration.is_zero() {
        format!("kind {kind} is not in debug mode")
    } else {
        format!("kind {kind} is in debug mode for {}", human::duration(duration))
    };
    let value = json!({ "name": kind, "debug": !duration.is_zero(), "duration_ms": json::millis(duration) });
    run.output.text(value, &text);
    Ok(())
}
