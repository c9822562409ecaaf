//! Unary calls with which a polling worker fetches jobs and reports their outcomes.

use std::time::Duration;

use muster_core::ranges::LEASE_FOR;
use muster_core::{ReportReply, Right};
use muster_proto::v1;
use tokio::time::Instant;

use crate::api::Api;
use crate::bounds::{FETCH_WAIT_DEFAULT, FETCH_WAIT_MAX};
use crate::caller::access::Access;
use crate::caller::deadline;
use crate::caller::{CallContext, Caller};
use crate::errors::Error;
use crate::services::workers::children;
use crate::{convert, validate};

impl Api {
    pub(crate) async fn fetch_jobs(
        &self,
        context: CallContext,
        request: v1::FetchJobsRequest,
    ) -> Result<v1::FetchJobsResponse, Error> {
        let CallContext { access, headers } = context;
        let _permit = self.waits().enter(&access.tenant)?;
        let until = deadline::of_call(&headers, Duration::from_millis(FETCH_WAIT_MAX) + self.call_timeout());
        self.fetch(&access, request, until).await
    }

    async fn fetch(
        &self,
        access: &Access,
        request: v1::FetchJobsRequest,
        until: Instant,
    ) -> Result<v1::FetchJobsResponse, Error> {
        let wait = validate::span("wait", request.wait.as_ref(), 0, FETCH_WAIT_MAX, FETCH_WAIT_DEFAULT)?;
        let (least, most) = (*LEASE_FOR.start(), *LEASE_FOR.end());
        let lease_for = validate::span("lease_for", request.lease_for.as_ref(), least, most, 0)?;
        let worker = validate::fetch(request, &access.tenant)?;
        let soon = until.min(Instant::now() + self.call_timeout());
        access.check(Right::Work, &access.tenant)?;
        self.tenant_id(&access.tenant, soon).await?;
        self.await_second_release(soon).await;
        // An empty response is decided from this node's state, which must contain every acknowledged job.
        self.linearize(soon).await?;
        let until = until.min(Instant::now() + Duration::from_millis(wait));
        let mut invalidated = std::pin::pin!(access.clone().credential_invalidated());
        let jobs = tokio::select! {
            jobs = self.node().fetch(worker, lease_for, None, until) => jobs?,
            // The caller's credential was revoked or expired during the wait.
            error = &mut invalidated => return Err(error),
        };
        let now = self.raft().clock();
        let leased = |job| {
            let mut leased = convert::leased(job, now);
            let own = job.spec.heartbeat_timeout();
            let silence = [own, lease_for].into_iter().filter(|time| *time != 0).min();
            leased.heartbeat_timeout = silence.map(convert::millis);
            leased
        };
        Ok(v1::FetchJobsResponse {
            jobs: jobs.iter().map(leased).collect(),
        })
    }

    pub(crate) async fn report_attempt(
        &self,
        caller: Caller,
        mut request: v1::ReportAttemptRequest,
    ) -> Result<v1::ReportAttemptResponse, Error> {
        let children = request.report.as_mut().and_then(children::take);
        let mut report = validate::unary_report(request.report)?;
        self.adapt_reports_to_level(std::slice::from_mut(&mut report));
        if let Some(children) = children {
            let added = self
                .add_children(&caller.access, &mut report, children, caller.deadline)
                .await;
            added.map_err(|error| error.within("report"))?;
        }
        let (job, lease) = (report.job, report.lease);
        let mut reports = vec![report];
        // Treat a job that the caller may not run as if it were not running.
        caller.access.take_foreign(&mut reports);
        caller.access.extend_throttles(self.raft(), &mut reports);
        let Some(report) = reports.pop() else {
            return Err(Error::LeaseLost { job, lease });
        };
        match self.node().report(report, caller.deadline).await? {
            ReportReply::Accepted(state) => Ok(v1::ReportAttemptResponse {
                state: convert::state(state),
            }),
            ReportReply::SuccessStored => Ok(v1::ReportAttemptResponse {
                state: v1::JobState::Available.into(),
            }),
            ReportReply::Repeated => Ok(v1::ReportAttemptResponse::default()),
            ReportReply::LeaseLost => Err(Error::LeaseLost { job, lease }),
        }
    }
}
