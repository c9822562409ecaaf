//! Reviving a job that ended without success.

use muster_core::{Command, Enqueued, Refusal, Reply};
use muster_proto::v1;

use crate::admission::pending::count_accepted;
use crate::api::{Api, unexpected};
use crate::bounds::SEARCHES_MAX;
use crate::caller::Caller;
use crate::errors::Error;
use crate::{convert, validate};

impl Api {
    pub(crate) async fn redrive_job(
        &self,
        caller: Caller,
        request: v1::RedriveJobRequest,
    ) -> Result<v1::RedriveJobResponse, Error> {
        let from = validate::job_id("id", &request.id)?;
        let id = match request.new_id.as_str() {
            "" => from.revived(),
            text => validate::job_id("new_id", text)?,
        };
        // A repeat of the call has the same, by which it knows the job that its first try made.
        let seed = caller.request.0 as u64;
        let mut again = None;
        for _ in 0..SEARCHES_MAX {
            self.linearize(caller.deadline).await?;
            let tenant = self.tenant_id(&caller.tenant, caller.deadline).await?;
            // Read before the history is searched: what ends later, the core knows itself.
            let applied = self.raft().read(|core| core.meta().applied);
            let dead = self.find(tenant, from, caller.deadline).await?;
            if !dead.state.is_revivable() {
                return Err(Error::JobNotDead {
                    job: from,
                    state: dead.state,
                });
            }
            if let Some(workflow) = dead.retried_with(id) {
                return Err(Error::JobOfWorkflow { job: from, workflow });
            }
            if let Some(first) = self.known(tenant, id, caller.deadline).await? {
                return match first.redriven_from {
                    Some(origin) if origin == from => Ok(answer(&Enqueued {
                        job: id,
                        state: first.state,
                        existed: first.seed != seed,
                    })),
                    _ => Err(Refusal::Conflict {
                        first: id,
                        what: "new_id".into(),
                    }
                    .into()),
                };
            }
            let mut spec = dead.revived(id, seed, applied);
            if !self.copy_payload(&mut spec, caller.deadline).await? {
                return Err(Error::PayloadLost(from));
            }
            match self
                .propose(
                    Command::Redrive {
                        from,
                        spec: Box::new(spec),
                        by: 0,
                    },
                    caller.deadline,
                )
                .await
            {
                Ok(Reply::Enqueued(mut job)) => {
                    // A proposal that was repeated met its own first try.
                    job.existed = job.existed
                        && (self.linearize(caller.deadline).await.is_err()
                            || !self.is_own(tenant, id, seed, caller.deadline).await);
                    count_accepted(u64::from(!job.existed));
                    return Ok(answer(&job));
                }
                Ok(other) => return Err(unexpected(&other)),
                Err(error @ Error::Refused(Refusal::SearchHistoryAgain { .. })) => again = Some(error),
                Err(error) => return Err(error),
            }
        }
        Err(again.unwrap_or_else(|| Error::NotDone("the history moved while it was searched".to_owned())))
    }
}

fn answer(job: &Enqueued) -> v1::RedriveJobResponse {
    v1::RedriveJobResponse {
        job: Some(convert::enqueued(job)),
    }
}
