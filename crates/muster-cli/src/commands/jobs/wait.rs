//! Waits for a job to finish, and explains the delay if it takes long.

use std::convert::Infallible;
use std::time::{Duration, SystemTime};

use muster_client::{Error, JobFailure, JobId, JobInfo, JobState};

use crate::commands::Run;
use crate::failure::Failure;
use crate::input::global::Format;
use crate::views::jobs::explain;

/// The effectively unlimited wait that applies without `--timeout`.
const FOR_EVER: Duration = Duration::from_hours(365 * 24);
/// The delay before the first explanation. Most jobs have started by then.
const PATIENCE: Duration = Duration::from_secs(3);
/// The interval between later checks of why the job is not running.
const LOOK: Duration = Duration::from_secs(10);

/// Waits for a job to finish, and returns the finished job.
pub(crate) async fn until_ended(run: &Run, id: JobId) -> Result<JobInfo, Error> {
    let ended = run.client.wait(id, run.global.timeout.unwrap_or(FOR_EVER));
    if run.output.format == Format::Json {
        return ended.await;
    }
    tokio::select! {
        ended = ended => ended,
        never = tell_why(run, id) => match never {},
    }
}

/// Reports why the job is waiting or which worker is running it, and reports again when that changes.
async fn tell_why(run: &Run, id: JobId) -> Infallible {
    let mut told = None;
    let mut pause = PATIENCE;
    loop {
        tokio::time::sleep(pause).await;
        pause = LOOK;
        // If no node responds, the wait itself reports the failure.
        let Ok((explained, problem)) = run.client.explain_with_routing(id).await else {
            continue;
        };
        let cause = explained.reasons.first().map(std::mem::discriminant);
        let standing = Some((explained.job.state, cause));
        if standing != told
            && let Some(text) = explain::standing(&explained, problem.as_ref(), SystemTime::now())
        {
            told = standing;
            run.output.remark(&format!("job {id} {text}"));
        }
    }
}

/// Returns a failure unless the job has succeeded.
pub(crate) fn succeeded(
    action: String,
    id: JobId,
    state: JobState,
    failure: Option<JobFailure>,
) -> Result<(), Failure> {
    match state {
        JobState::Succeeded => Ok(()),
        state => {
            let ended = Error::JobEnded {
                id: id.to_string(),
                state,
                failure,
            };
            Err(Failure::new(action, ended).of_job(id))
        }
    }
}
