//! Purges finished jobs.

use muster_core::{Feature, HistoryCommand, JobFilter, JobId};
use muster_proto::v1;
use muster_raft::blocking;
use tokio::time::Instant;

use crate::api::Api;
use crate::caller::Caller;
use crate::errors::Reason;
use crate::errors::{Error, Violation};
use crate::services::jobs::list::HISTORY_BUDGET;
use crate::services::jobs::list::token::{self, BEGIN, PageCursor};
use crate::validate;
use crate::validate::filter;
use crate::validate::filter::group_id;
use crate::validate::filter::{optional_name, optional_text};

impl Api {
    pub(crate) async fn purge_history(
        &self,
        caller: Caller,
        request: v1::PurgeHistoryRequest,
    ) -> Result<v1::PurgeHistoryResponse, Error> {
        let purge = HistoryCommand::Purge {
            tenant: caller.tenant.clone(),
            filter: self.ended_jobs(request.jobs, caller.deadline).await?,
        };
        self.propose_admin(purge.into(), caller).await?;
        Ok(v1::PurgeHistoryResponse {})
    }

    pub(crate) async fn count_history(
        &self,
        caller: Caller,
        request: v1::CountHistoryRequest,
    ) -> Result<v1::CountHistoryResponse, Error> {
        let mut filter = self.ended_jobs(request.jobs, caller.deadline).await?;
        self.linearize(caller.deadline).await?;
        let tenant = self.tenant_id(&caller.tenant, caller.deadline).await?;
        // The first request need not have `as_of`, so the page token does not depend on it.
        let as_of = match std::mem::take(&mut filter.as_of) {
            0 => self.raft().read(|core| {
                if core.has(Feature::HistoryAsOf) {
                    core.meta().applied
                } else {
                    0
                }
            }),
            given => given,
        };
        let query = token::query(tenant, &filter);
        filter.as_of = as_of;
        let cursor = match request.page_token.as_str() {
            "" => BEGIN,
            text => match token::parse(text, query)?.cursor {
                PageCursor::Ended(cursor) => cursor,
                PageCursor::Live(_) => {
                    let allowed = "the next_page_token of the previous response";
                    return Err(Violation::new(
                        Reason::PageTokenInvalid,
                        "page_token",
                        "a token from a list call",
                        allowed,
                    )
                    .into());
                }
            },
        };
        let (store, cursor) = (self.history().clone(), Some(cursor).filter(|cursor| *cursor != BEGIN));
        let count = blocking(move || store.history_list(tenant, &filter, cursor, HISTORY_BUDGET, HISTORY_BUDGET));
        let (jobs, next) = match tokio::time::timeout_at(caller.deadline, count).await {
            Ok(Ok(counted)) => counted?,
            Ok(Err(error)) => return Err(Error::Internal(format!("reading the history: {error}"))),
            Err(_) => return Err(Error::DeadlinePassed("timed out reading the history")),
        };
        let next = next.map(|cursor| token::text(query, &PageCursor::Ended(cursor).into()));
        let ids: Vec<JobId> = jobs.iter().map(|job| job.spec.id).collect();
        let holders = if request.purgeable {
            self.look_up(caller.deadline, |core| core.order_holders(tenant, Some(&ids)))
                .await?
        } else {
            Vec::new()
        };
        Ok(v1::CountHistoryResponse {
            jobs: (jobs.len() - holders.len()) as u64,
            next_page_token: next.unwrap_or_default(),
            as_of,
        })
    }

    pub(crate) async fn ended_jobs(&self, jobs: Option<v1::EndedJobs>, deadline: Instant) -> Result<JobFilter, Error> {
        let jobs = jobs.unwrap_or_default();
        if jobs.as_of != 0 {
            self.require_feature(Feature::HistoryAsOf, "jobs.as_of", deadline)
                .await?;
        }
        if jobs.origin >= v1::JobOrigin::Replay.into() && v1::JobOrigin::try_from(jobs.origin).is_ok() {
            self.require_feature(Feature::Replays, "jobs.origin", deadline).await?;
        }
        let states = validate::states(&jobs.states)?;
        if let Some(live) = states.iter().find(|state| !state.is_terminal()) {
            let allowed = "final states only: succeeded, dead, cancelled or expired";
            let live = crate::convert::state_name(*live);
            return Err(Violation::new(Reason::EnumInvalid, "jobs.states", live, allowed).into());
        }
        Ok(JobFilter {
            queue: optional_name("jobs.queue", &jobs.queue)?,
            kind: optional_name("jobs.kind", &jobs.kind)?,
            states,
            ended_from: self.instant("jobs.ended_from", jobs.ended_from.as_ref())?,
            ended_before: self.instant("jobs.ended_before", jobs.ended_before.as_ref())?,
            tag: optional_text("jobs.tag", &jobs.tag)?,
            correlation: optional_text("jobs.correlation_id", &jobs.correlation_id)?,
            group: group_id("jobs.group", &jobs.group)?,
            unrevived: jobs.not_redriven,
            as_of: jobs.as_of,
            ..filter::filter(&jobs.batch, &jobs.parent, jobs.origin).map_err(|violation| violation.within("jobs"))?
        })
    }
}
