//! Formats abandoned attempts, whose handlers still occupy slots on a worker, as text and JSON.

use muster_client::proto::AbandonedAttempt;
use serde_json::{Value, json};

/// The maximum number of abandoned attempts that the text output names. The JSON output contains all of them.
const NAMED_MAX: usize = 3;

/// Names the first attempts and counts the others.
pub(crate) fn list(attempts: &[AbandonedAttempt]) -> String {
    let mut names: Vec<String> = attempts.iter().take(NAMED_MAX).map(name).collect();
    if attempts.len() > NAMED_MAX {
        names.push(format!("and {} more", attempts.len() - NAMED_MAX));
    }
    names.join(", ")
}

fn name(attempt: &AbandonedAttempt) -> String {
    let job = if attempt.job_id.is_empty() {
        "a job of another tenant".to_owned()
    } else {
        format!("{} ({})", attempt.job_id, attempt.kind)
    };
    match &attempt.holder {
        Some(holder) => format!("{job} on worker {}", holder.worker),
        None => job,
    }
}

pub(crate) fn json(attempts: &[AbandonedAttempt]) -> Value {
    let describe = |attempt: &AbandonedAttempt| {
        let is_disclosed = !attempt.job_id.is_empty();
        let mut fields = json!({
            "job_id": is_disclosed.then_some(&attempt.job_id),
            "fence": is_disclosed.then_some(attempt.fence),
            "tenant": is_disclosed.then_some(&attempt.tenant),
            "kind": is_disclosed.then_some(&attempt.kind),
            "slots": attempt.slots,
        });
        if let Some(holder) = &attempt.holder {
            fields["holder"] =
                json!({ "session_id": holder.session_id, "worker": holder.worker, "node_id": holder.node_id });
        }
        fields
    };
    attempts.iter().map(describe).collect()
}
