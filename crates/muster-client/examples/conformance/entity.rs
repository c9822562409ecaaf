//! The kind `entity`, which applies signals until it is idle, and the call that sends them.

use std::future::ready;
use std::time::Duration;

use muster_client::{Client, Context, Enqueue, Job, JobError, JobId, Signal};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::emit;

const GENERATION_SIGNALS: usize = 50;
const IDLE: Duration = Duration::from_millis(300);

#[derive(Serialize, Deserialize)]
pub struct Entity {
    key: String,
}

impl Job for Entity {
    const KIND: &'static str = "entity";
    type Output = ();
}

pub async fn handle(job: Entity, context: Context) -> Result<(), JobError> {
    let fence = context.fence().to_string();
    let trace = |event: &str, value: &Value| {
        let (id, generation) = (context.job_id(), context.generation());
        emit(json!({"event": event, "job": id, "generation": generation, "fence": fence, "value": value}));
    };
    let mut outcomes = Vec::new();
    while outcomes.len() < GENERATION_SIGNALS {
        let Some(signal) = context.receive("add", Some(IDLE)).await? else {
            break;
        };
        let value: Value = signal.json()?;
        let apply = || {
            trace("applied", &value);
            ready(Ok::<Value, JobError>(json!([value, fence])))
        };
        let name = format!("apply-{}", outcomes.len());
        outcomes.push(context.step::<Value, JobError, _>(&name, apply).await?);
    }
    trace("stored", &json!(outcomes));
    if outcomes.len() == GENERATION_SIGNALS {
        return Err(context.continue_with(&job));
    }
    Ok(())
}

pub async fn send(client: &Client, key: String, payload: &Value) -> muster_client::Result<JobId> {
    let (options, signal) = (Enqueue::new().unique(&key), Signal::new("add").json(payload)?);
    let sent = client.signal_with_start(Entity { key }, options, signal).await?;
    Ok(sent.job.id())
}
