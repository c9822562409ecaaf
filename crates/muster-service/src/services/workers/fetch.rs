//! Unary calls with which a polling worker fetches jobs and reports their outcomes.

use std::time::Duration;

use futures::future::join_all;
use muster_core::ranges::LEASE_FOR;
use muster_core::{Feature, ReportReply, RequestId, Right, SessionId, poller_id};
use muster_node::FetchIf;
use muster_proto::v1;
use tokio::time::Instant;

use crate::api::Api;
use crate::bounds::{FETCH_WAIT_DEFAULT, FETCH_WAIT_MAX};
use crate::caller::access::Access;
use crate::caller::{CallContext, Caller};
use crate::caller::{deadline, request_id};
use crate::errors::{Error, Reason, Violation};
use crate::ids::derive_id;
use crate::services::workers::children;
use crate::{convert, validate};

/// The maximum number of reports in one `FetchJobs` call.
const REPORTS_MAX: usize = 100;

impl Api {
    pub(crate) async fn fetch_jobs(
        &self,
        context: CallContext,
        request: v1::FetchJobsRequest,
    ) -> Result<v1::FetchJobsResponse, Error> {
        let CallContext { access, headers } = context;
        let _permit = self.waits().enter(&access.tenant)?;
        let until = deadline::of_call(&headers, Duration::from_millis(FETCH_WAIT_MAX) + self.call_timeout());
        // Release 0.4 ignored this header here, even if it was malformed.
        let id = request_id::supplied(&headers).ok().flatten();
        self.fetch(&access, request, id, until).await
    }

    async fn fetch(
        &self,
        access: &Access,
        mut request: v1::FetchJobsRequest,
        id: Option<RequestId>,
        until: Instant,
    ) -> Result<v1::FetchJobsResponse, Error> {
        let wait = validate::span("wait", request.wait.as_ref(), 0, FETCH_WAIT_MAX, FETCH_WAIT_DEFAULT)?;
        let (least, most) = (*LEASE_FOR.start(), *LEASE_FOR.end());
        let lease_for = validate::span("lease_for", request.lease_for.as_ref(), least, most, 0)?;
        let reports = std::mem::take(&mut request.reports);
        if reports.len() > REPORTS_MAX {
            let (given, allowed) = (format!("{} reports", reports.len()), format!("at most {REPORTS_MAX}"));
            return Err(Violation::new(Reason::OutOfRange, "reports", given, allowed).into());
        }
        let worker = validate::fetch(request, &access.tenant)?;
        let soon = until.min(Instant::now() + self.call_timeout());
        access.check(Right::Work, &access.tenant)?;
        self.tenant_id(&access.tenant, soon).await?;
        self.await_second_release(soon).await;
        // A retry with the same id finds the session of the first try, and receives its leases.
        let session = id.filter(|_| self.has(Feature::SqsQueues)).map(|id| {
            let poller = poller_id(&worker.name, &worker.class);
            SessionId(derive_id(&[&poller.0.to_le_bytes(), &id.0.to_le_bytes()]))
        });
        let try_fetch = async |condition| {
            if !self.is_keeping_up() {
                return Ok(Vec::new());
            }
            self.node()
                .try_fetch(&worker, lease_for, session, condition, soon)
                .await
        };
        let fetch = async {
            let (condition, wait) = if reports.is_empty() {
                (FetchIf::JobsAreKnown, wait)
            } else {
                (FetchIf::Always, 0)
            };
            // The reports are proposed first, so that the fetch receives the jobs that they unblock.
            let results = join_all(reports.into_iter().map(|report| self.report_item(access, report, soon)));
            let (results, jobs) = tokio::join!(biased; results, try_fetch(condition));
            let mut jobs = jobs?;
            if jobs.is_empty() && (results.is_empty() || session.is_some()) {
                // An empty response is decided from this node's state, which must contain every acknowledged job.
                self.linearize(soon).await?;
                let until = until.min(Instant::now() + Duration::from_millis(wait));
                jobs = self.node().fetch(worker.clone(), lease_for, session, until).await?;
            }
            Ok::<_, Error>((results, jobs))
        };
        let (reports, jobs) = tokio::select! {
            biased;
            // The caller's credential was revoked or expired during the call.
            error = access.clone().credential_invalidated() => return Err(error),
            fetched = fetch => fetched?,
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
            reports,
        })
    }

    async fn report_item(&self, access: &Access, report: v1::AttemptReport, deadline: Instant) -> v1::ReportResult {
        let result = self.report(access, Some(report), deadline).await;
        v1::ReportResult {
            error: result.as_ref().err().map(Error::item),
            state: result.unwrap_or_default(),
        }
    }

    pub(crate) async fn report_attempt(
        &self,
        caller: Caller,
        request: v1::ReportAttemptRequest,
    ) -> Result<v1::ReportAttemptResponse, Error> {
        let state = self.report(&caller.access, request.report, caller.deadline).await?;
        Ok(v1::ReportAttemptResponse { state })
    }

    /// Commits the outcome of an attempt, and returns the job's new `JobState`, which is unspecified for a duplicate.
    async fn report(
        &self,
        access: &Access,
        mut given: Option<v1::AttemptReport>,
        deadline: Instant,
    ) -> Result<i32, Error> {
        let children = given.as_mut().and_then(children::take);
        let mut report = validate::unary_report(given)?;
        self.adapt_reports_to_level(std::slice::from_mut(&mut report));
        if let Some(children) = children {
            let added = self.add_children(access, &mut report, children, deadline).await;
            added.map_err(|error| error.within("report"))?;
        }
        let (job, lease) = (report.job, report.lease);
        let mut reports = vec![report];
        // Treat a job that the caller may not run as if it were not running.
        access.take_foreign(&mut reports);
        access.extend_throttles(self.raft(), &mut reports);
        let Some(report) = reports.pop() else {
            return Err(Error::LeaseLost { job, lease });
        };
        match self.node().report(report, deadline).await? {
            ReportReply::Accepted(state) => Ok(convert::state(state)),
            ReportReply::SuccessStored => Ok(v1::JobState::Available.into()),
            ReportReply::Repeated => Ok(v1::JobState::Unspecified.into()),
            ReportReply::LeaseLost => Err(Error::LeaseLost { job, lease }),
        }
    }
}
