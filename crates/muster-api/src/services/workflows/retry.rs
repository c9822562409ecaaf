//! Running a workflow again from where it failed.

use std::sync::Arc;

use muster_core::{EndCounts, JobRow, JobState, ParentEnd, ParentRow, Refusal, Reply, WorkflowCommand, WorkflowRetry};
use muster_proto::v1;

use super::refused;
use crate::admission::pending::count_accepted;
use crate::api::{Api, unexpected};
use crate::caller::Caller;
use crate::errors::reason::Reason;
use crate::errors::{Error, Violation};
use crate::ids::Mint;
use crate::validate;

/// How often one workflow may be retried.
const RETRIES_MAX: u32 = 100;
/// Bytes of results that go into the log again. The others stay in the history.
const RESULTS_MAX: usize = 8 << 20;

impl Api {
    pub(crate) async fn retry_workflow(
        &self,
        caller: Caller,
        request: v1::RetryWorkflowRequest,
    ) -> Result<v1::RetryWorkflowResponse, Error> {
        let id = validate::job_id("id", &request.id)?;
        self.linearize(caller.deadline).await?;
        let tenant = self.tenant_of_read(&caller.tenant)?;
        let row = self.workflow(tenant, id)?;
        if row.ended_at == 0 {
            return Err(Refusal::WorkflowGoesOn(id).into());
        }
        if row.retries >= RETRIES_MAX {
            let (given, allowed) = (
                format!("a workflow that was retried {RETRIES_MAX} times"),
                "one that was retried less often",
            );
            return Err(Violation::new(Reason::OutOfRange, "id", given, allowed).into());
        }
        let nothing_failed = || {
            let (given, allowed) = ("a workflow of which nothing failed", "one with jobs that can run again");
            Error::from(Violation::new(Reason::OutOfRange, "id", given, allowed))
        };
        if row.ended.dead + row.ended.expired + row.ended.cancelled == 0 {
            return Err(nothing_failed());
        }
        let applied = self.raft().read(|core| core.meta().applied);
        let members = self.members(&row, caller.deadline).await?;
        let missing = members.iter().zip(0..).find(|(job, _)| job.is_none());
        if let Some((_, position)) = missing {
            let left = id.member(position);
            return Err(Error::JobNotFound(left));
        }
        let members: Vec<Arc<JobRow>> = members.into_iter().flatten().collect();
        let again = runs_again(&members);
        if !again.contains(&true) {
            return Err(nothing_failed());
        }
        let mut retry = WorkflowRetry {
            tenant: caller.tenant.clone(),
            id,
            retries: row.retries,
            ..described(&members, &again, applied)
        };
        for spec in &mut retry.jobs {
            if let Some(before) = spec.blob().map(|blob| blob.job)
                && !self.copy_payload(spec, caller.deadline).await?
            {
                return Err(Error::PayloadLost(before));
            }
        }
        let command = WorkflowCommand::Retry(Box::new(retry));
        match self.propose(command.into(), caller.deadline).await? {
            Reply::WorkflowRetried { jobs } => {
                count_accepted(jobs.into());
                Ok(v1::RetryWorkflowResponse { jobs })
            }
            Reply::EnqueuedMany(items) => match refused(items) {
                Some((_, refusal)) => Err(refusal.into()),
                None => Err(Error::Internal("a retry refused for nothing".to_owned())),
            },
            other => Err(unexpected(&other)),
        }
    }
}

/// Whether each job is to run again: it did not succeed, or a parent runs again. One that a parent rules out stays skipped.
fn runs_again(members: &[Arc<JobRow>]) -> Vec<bool> {
    let mut again: Vec<bool> = Vec::with_capacity(members.len());
    for job in members {
        let parents = job.spec.member().map_or(&[][..], |member| &member.parents);
        let (mut follows, mut ruled_out) = (false, false);
        for parent in parents {
            let position = parent.position as usize;
            follows |= again[position];
            ruled_out |= !again[position] && !parent.need.is_met_by(members[position].state);
        }
        again.push(!ruled_out && (follows || job.state != JobState::Succeeded));
    }
    again
}

/// The jobs that run again, and what they need of the others. Tenant, id and retries are left open.
fn described(members: &[Arc<JobRow>], again: &[bool], applied: u64) -> WorkflowRetry {
    let mut mint = Mint::new();
    let mut retry = WorkflowRetry {
        tenant: "".into(),
        id: members[0].spec.id,
        retries: 0,
        jobs: Vec::new(),
        revives: Vec::new(),
        ended: EndCounts::default(),
        parents: Vec::new(),
    };
    let mut needed = vec![false; members.len()];
    for (job, _) in members.iter().zip(again).filter(|(_, again)| **again) {
        let Some(member) = job.spec.member() else { continue };
        let mut spec = job.revived(job.spec.id.retried(), mint.seed(), applied);
        spec.extras.get_or_insert_default().member = Some(Box::new(member.clone()));
        for parent in &member.parents {
            needed[parent.position as usize] = true;
        }
        if member.parents.iter().any(|parent| again[parent.position as usize]) {
            // It did not wait for its time yet.
            spec.start = job.spec.start;
        }
        retry.jobs.push(spec);
        let id = job.spec.id;
        retry.revives.push(job.state.is_revivable().then_some(id));
    }
    let mut room = RESULTS_MAX;
    for (position, job) in members.iter().enumerate().filter(|(position, _)| !again[*position]) {
        retry.ended.add(job.state, job.state == JobState::Cancelled);
        let Some(member) = job.spec.member().filter(|_| needed[position]) else {
            continue;
        };
        let mut end = ParentEnd {
            name: member.name.clone(),
            job: job.spec.id,
            kind: job.spec.kind.clone(),
            state: job.state,
            result: job.result.clone(),
            left_out: false,
            error: job.error.clone().filter(|_| job.state != JobState::Succeeded),
        };
        end.fit(&mut room);
        retry.parents.push(ParentRow {
            workflow: member.workflow,
            position: member.position,
            end,
        });
    }
    retry
}
