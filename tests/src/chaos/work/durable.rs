//! The handler of durable functions, which follows the workload's script with the client library.

use std::time::Duration;

use bytes::Bytes;
use muster_client::{AnyStep, Context, JobError, RawPayload, StepHandle, WaitFor};
use muster_sim::history::{How, WorkerLog};
use muster_sim::workload::{Join, Rng, Stage, Wait};

use super::library::result;
use crate::chaos::load::{PROFILE, child_job, id, now_ms};

/// Runs one attempt. If the client library suspends or snoozes the job, it drops this future, so only the nodes record
/// the end of such an attempt.
pub(super) async fn handle(log: WorkerLog, payload: RawPayload, context: Context) -> Result<Bytes, JobError> {
    let (job, fence) = (id(context.job_id()), context.fence());
    log.started(job, fence, context.attempt());
    let outcome = follow_script(&context, PROFILE.script(&payload.data)).await;
    let how = match &outcome {
        Ok(how) => *how,
        Err(error) if error.step_failure().is_some() => How::FailedForGood,
        Err(_) => How::Failed { retry_after_ms: 0 },
    };
    log.ended(job, fence, how);
    outcome.and_then(result)
}

async fn follow_script(context: &Context, script: Vec<Stage>) -> Result<How, JobError> {
    for stage in script {
        let (outcome, catches) = match stage {
            Stage::Fail => return Ok(How::FailedForGood),
            Stage::Function { name, fails, catches } => {
                let value = if fails {
                    Err(JobError::retry("as planned"))
                } else {
                    Ok(context.fence())
                };
                let stored = context.step_recording_errors(&name, || std::future::ready(value)).await;
                (stored.map(drop), catches)
            }
            Stage::Waits { waits, join, catches } => {
                let mut steps = Vec::new();
                for (name, wait) in waits {
                    steps.push(open(context, &name, wait).await?);
                }
                (wait_for(context, &steps, join).await, catches)
            }
        };
        if let Err(error) = outcome
            && !(catches && error.step_failure().is_some())
        {
            return Err(error);
        }
    }
    Ok(How::Succeeded)
}

fn any_step<T>(handle: StepHandle<T>) -> AnyStep {
    (*handle).clone()
}

async fn open(context: &Context, name: &str, wait: Wait) -> Result<AnyStep, JobError> {
    Ok(match wait {
        Wait::Sleep(delay) => any_step(context.timer(name, Duration::from_millis(delay)).await?),
        Wait::Event {
            name: event,
            key,
            timeout,
            only_new,
        } => {
            let mut event = WaitFor::new(event, key).or_run(Duration::from_millis(timeout));
            event.only_new = only_new;
            any_step(context.expect(name, event).await?)
        }
        // The client library numbers the waits for signals itself.
        Wait::Signal { timeout, .. } => any_step(context.listen(name, Some(Duration::from_millis(timeout))).await?),
        Wait::Child { depth, seed, detached } => {
            let spec = PROFILE.child(context.tenant(), depth, seed, now_ms(), &mut Rng::new(seed));
            let child = child_job(&spec);
            let child = if detached { child.detach() } else { child };
            any_step(context.start_with(name, child).await?)
        }
    })
}

async fn wait_for(context: &Context, steps: &[AnyStep], join: Join) -> Result<(), JobError> {
    let steps: Vec<&AnyStep> = steps.iter().collect();
    match join {
        Join::All => context.wait_all(&steps).await,
        Join::First => {
            let winner = context.race(&steps).await?;
            context.wait_all(&steps[winner..=winner]).await
        }
        Join::Skip => Ok(()),
    }
}
