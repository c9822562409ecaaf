//! `BatchService`: opens, seals, extends, reads, cancels and retries batches.

use muster_core::{
    BatchCommand, BatchRow, Core, Entrance, JobFilter, JobId, JobSpec, JobState, LeaseId, NewBatch, Occasion, Origin,
    Refusal, Reply, Timestamp,
};
use muster_proto::v1;
use muster_store::StateStore;
use tokio::time::Instant;

use crate::admission::pending::{Grouping, check_size};
use crate::api::{Api, unexpected};
use crate::bounds::{PAGE_SIZE_DEFAULT, PAGE_SIZE_MAX, TITLE_BYTES_MAX};
use crate::caller::Caller;
use crate::convert::{self, TimeOfDay};
use crate::errors::Reason;
use crate::errors::{Error, Violation};
use crate::ids::IdGenerator;
use crate::services::jobs::cancel::grace;
use crate::services::jobs::list::HISTORY_BUDGET;
use crate::validate;

/// The number of jobs per read while a batch's failed jobs are counted. Each can have a payload of several MiB.
const COUNT_PAGE: usize = 32;
/// The maximum number of such reads for one retry.
const COUNT_PAGES_MAX: usize = 8;

impl Api {
    pub(crate) async fn open_batch(
        &self,
        caller: Caller,
        request: v1::OpenBatchRequest,
    ) -> Result<v1::OpenBatchResponse, Error> {
        let id =
            validate::optional_id("id", &request.id)?.unwrap_or_else(|| IdGenerator::new().job_id(self.raft().clock()));
        let mut batch = NewBatch {
            tenant: caller.tenant.clone(),
            id,
            name: validate::text("name", &request.name, TITLE_BYTES_MAX)?,
            parent: validate::optional_id("parent", &request.parent)?,
            occasions: Vec::new(),
            callbacks: Vec::new(),
        };
        let owner = self.tenant(&caller.tenant, caller.deadline).await?;
        let mut context = self.validation_context(&owner, &caller.access);
        let given = [
            (Occasion::Failure, request.on_failure),
            (Occasion::Complete, request.on_complete),
            (Occasion::Success, request.on_success),
        ];
        for (on, job) in given {
            let Some(job) = job else { continue };
            let within = |violation: Violation| violation.within(on.as_str());
            validate::absent(
                &[("unique", job.unique.is_some())],
                "no value, because a callback must never be rejected",
            )
            .map_err(within)?;
            batch
                .callbacks
                .push(validate::template(*job, &mut context).map_err(within)?);
            batch.occasions.push(on);
        }
        self.check_memory_budget(&owner, &batch.callbacks)?;
        self.propose(BatchCommand::Open(batch).into(), caller.deadline).await?;
        Ok(v1::OpenBatchResponse { id: id.to_string() })
    }

    pub(crate) async fn seal_batch(
        &self,
        caller: Caller,
        request: v1::SealBatchRequest,
    ) -> Result<v1::SealBatchResponse, Error> {
        let (tenant, id) = (caller.tenant, validate::job_id("id", &request.id)?);
        self.propose(BatchCommand::Seal { tenant, id }.into(), caller.deadline)
            .await?;
        Ok(v1::SealBatchResponse {})
    }

    pub(crate) async fn extend_batch(
        &self,
        caller: Caller,
        request: v1::ExtendBatchRequest,
    ) -> Result<v1::ExtendBatchResponse, Error> {
        let (job, lease) = (
            validate::job_id("job_id", &request.job_id)?,
            LeaseId::from_fence(request.fence),
        );
        check_size("jobs", &request.jobs)?;
        self.linearize(caller.deadline).await?;
        let (parent, level) = self.raft().read(|core| (core.resident_job(job), core.level()));
        let parent = parent
            .filter(|row| row.spec.tenant == caller.tenant && row.lease.is_some_and(|own| own.id == lease))
            .ok_or(Error::LeaseLost { job, lease })?;
        let Some(batch) = parent.spec.batch().map(|place| place.batch) else {
            return Err(Violation::new(
                Reason::OutOfRange,
                "job_id",
                job.to_string(),
                "a job that belongs to a batch",
            )
            .into());
        };
        for (at, job) in request.jobs.iter().enumerate() {
            let others = [
                ("tenant", !job.tenant.is_empty() && *job.tenant != *caller.tenant),
                ("batch", !job.batch.is_empty() && job.batch.parse() != Ok(batch)),
            ];
            validate::absent(&others, "no value, because it is inherited from the running job")
                .map_err(|violation| violation.within(&format!("jobs[{at}]")))?;
        }
        let adopt = |_, spec: &mut JobSpec| {
            spec.origin = Origin::Parent;
            spec.extras.get_or_insert_default().parent = Some(job);
            spec.inherit_payload_age(&parent.spec, level);
            spec.put_in_batch(batch, Entrance::Attempt(lease));
        };
        let outcomes = self
            .accept_with(&caller.access, caller.deadline, request.jobs, Grouping::Atomic, adopt)
            .await?;
        let mut jobs = Vec::with_capacity(outcomes.len());
        for (at, outcome) in outcomes.into_iter().enumerate() {
            match outcome {
                Ok(job) => jobs.push(convert::enqueued(&job)),
                // Skip to the job whose error caused the rejection.
                Err(Error::Refused(Refusal::OtherItemRefused { .. })) => {}
                Err(error) => return Err(error.within(&format!("jobs[{at}]"))),
            }
        }
        Ok(v1::ExtendBatchResponse { jobs })
    }

    pub(crate) async fn get_batch(
        &self,
        caller: Caller,
        request: v1::GetBatchRequest,
    ) -> Result<v1::GetBatchResponse, Error> {
        let row = self.batch(&caller, validate::job_id("id", &request.id)?).await?;
        let obstacle = if request.check_retry {
            self.batch_retry_obstacle(&row, caller.deadline).await?
        } else {
            None
        };
        let now = self.raft().clock();
        // Read the batch again under the same lock as its retries, because a retry could start and finish between two
        // reads.
        let batch = self
            .raft()
            .read(|core| batch_to_proto(core, core.batch(row.tenant, row.id).unwrap_or(&row), now));
        Ok(v1::GetBatchResponse {
            batch: Some(batch),
            retry_obstacle: obstacle.unwrap_or_default().to_owned(),
        })
    }

    async fn batch(&self, caller: &Caller, id: JobId) -> Result<BatchRow, Error> {
        self.linearize(caller.deadline).await?;
        let tenant = self.tenant_of_read(&caller.tenant)?;
        Ok(self
            .raft()
            .read(|core| core.batch(tenant, id).cloned())
            .ok_or(Refusal::UnknownBatch(id))?)
    }

    pub(crate) async fn list_batches(
        &self,
        caller: Caller,
        request: v1::ListBatchesRequest,
    ) -> Result<v1::ListBatchesResponse, Error> {
        let size = validate::number("page_size", request.page_size, 1, PAGE_SIZE_MAX, PAGE_SIZE_DEFAULT)? as usize;
        let after = validate::optional_id("after", &request.after)?;
        let parent = validate::optional_id("parent", &request.parent)?;
        match parent {
            Some(parent) => drop(self.batch(&caller, parent).await?),
            None => self.linearize(caller.deadline).await?,
        }
        let (tenant, now) = (self.tenant_of_read(&caller.tenant)?, self.raft().clock());
        Ok(self.raft().read(|core| {
            let mut rows = core.batches(tenant, parent, after);
            v1::ListBatchesResponse {
                batches: rows
                    .by_ref()
                    .take(size)
                    .map(|row| batch_to_proto(core, row, now))
                    .collect(),
                more: rows.next().is_some(),
            }
        }))
    }

    pub(crate) async fn cancel_batch(
        &self,
        caller: Caller,
        request: v1::CancelBatchRequest,
    ) -> Result<v1::CancelBatchResponse, Error> {
        let command = BatchCommand::Cancel {
            id: validate::job_id("id", &request.id)?,
            grace: grace(request.grace.as_ref())?,
            tenant: caller.tenant,
        };
        match self
            .propose_once(caller.request, command.into(), caller.deadline)
            .await?
        {
            Reply::Left { count } => Ok(v1::CancelBatchResponse { jobs: count }),
            other => Err(unexpected(&other)),
        }
    }

    pub(crate) async fn retry_batch(
        &self,
        caller: Caller,
        request: v1::RetryBatchRequest,
    ) -> Result<v1::RetryBatchResponse, Error> {
        let row = self.batch(&caller, validate::job_id("id", &request.id)?).await?;
        let jobs = self.count_retryable(&row, u64::MAX, caller.deadline).await?;
        if jobs == 0 {
            return Ok(v1::RetryBatchResponse::default());
        }
        let failed = v1::EndedJobs {
            batch: request.id,
            states: vec![v1::JobState::Dead.into(), v1::JobState::Expired.into()],
            ..v1::EndedJobs::default()
        };
        let request = v1::StartRedriveRequest {
            jobs: Some(failed),
            ..v1::StartRedriveRequest::default()
        };
        let redrive = self.start_redrive(caller, request).await?.id;
        Ok(v1::RetryBatchResponse { jobs, redrive })
    }

    /// Returns why a retry of the batch would be rejected or would redrive no job.
    async fn batch_retry_obstacle(&self, row: &BatchRow, deadline: Instant) -> Result<Option<&'static str>, Error> {
        Ok(Some(match self.count_retryable(row, 1, deadline).await {
            Ok(0) if row.counts.failed() == 0 => "none of its jobs is dead or expired",
            Ok(0) => "its failed jobs are no longer retained, were already redriven, or belong to a cancelled batch",
            Ok(_) => return Ok(None),
            Err(Error::Refused(Refusal::BatchCancelled(id))) if id == row.id => "it was cancelled",
            Err(Error::Refused(Refusal::BatchCancelled(_))) => "an enclosing batch was cancelled",
            Err(error) => return Err(error),
        }))
    }

    /// Counts up to `limit` jobs that a retry of the batch would redrive: failed jobs that are still in the history and
    /// not in a cancelled nested batch. If a limited number of reads cannot examine them all, returns an upper bound.
    /// Fails if the batch or an enclosing batch is cancelled.
    async fn count_retryable(&self, row: &BatchRow, limit: u64, deadline: Instant) -> Result<u64, Error> {
        let (tenant, failed) = (row.tenant, row.counts.failed().min(limit));
        let is_cancelled = |id: JobId| {
            self.raft()
                .read(|core| core.batch(tenant, id).is_some_and(|batch| batch.cancelled))
        };
        if let Some(id) = std::iter::once(&row.id)
            .chain(&row.within)
            .find(|id| is_cancelled(**id))
        {
            return Err(Refusal::BatchCancelled(*id).into());
        }
        let is_skipped = |spec: &JobSpec| {
            spec.batch()
                .is_some_and(|membership| membership.batches().any(is_cancelled))
        };
        let (mut found, mut cursor) = (0, None);
        for _ in 0..COUNT_PAGES_MAX {
            if found >= failed {
                break;
            }
            let filter = JobFilter {
                batch: Some(row.id),
                states: vec![JobState::Dead, JobState::Expired],
                unrevived: true,
                ..JobFilter::default()
            };
            let read =
                move |store: &StateStore| store.history_list(tenant, &filter, cursor, COUNT_PAGE, HISTORY_BUDGET);
            let (jobs, next) = self.read_history(deadline, read).await?;
            found += jobs.iter().filter(|job| !is_skipped(&job.spec)).count() as u64;
            if next.is_none() {
                return Ok(found.min(failed));
            }
            cursor = next;
        }
        Ok(failed)
    }
}

/// Returns the state that the API and watch tokens report for a batch.
pub(crate) fn batch_state(core: &Core, row: &BatchRow) -> v1::BatchState {
    let is_retried = || core.retries(row.tenant, |batch| batch == row.id).next().is_some();
    // A batch that is being retried counts as running, so that a caller waiting for it does not see the previous
    // outcome.
    let is_running = row.ended_at == 0 || (row.counts.failed() > 0 && is_retried());
    match () {
        () if !row.sealed => v1::BatchState::Open,
        () if is_running && row.cancelled => v1::BatchState::Cancelling,
        () if is_running => v1::BatchState::Running,
        () if row.has_succeeded() => v1::BatchState::Succeeded,
        () if row.counts.failed() > 0 && !row.cancelled => v1::BatchState::Failed,
        () => v1::BatchState::Cancelled,
    }
}

fn batch_to_proto(core: &Core, row: &BatchRow, now: Timestamp) -> v1::Batch {
    let (time, counts) = (TimeOfDay(core.clock_offset()), row.counts);
    let state = batch_state(core, row);
    let is_running = matches!(state, v1::BatchState::Running | v1::BatchState::Cancelling);
    let callback = |on| {
        let callback = row.callbacks.iter().find(|callback| callback.on == on)?;
        Some(v1::BatchCallback {
            kind: callback.job.kind.to_string(),
            job_id: convert::id(callback.made),
        })
    };
    v1::Batch {
        id: row.id.to_string(),
        name: row.name.to_string(),
        state: state.into(),
        parent: convert::id(row.parent()),
        created_at: time.of(row.created_at),
        ended_at: time.of(row.ended_at).filter(|_| !is_running),
        expected_end: row.expected_end(now).and_then(|at| time.estimate(at)),
        jobs: counts.jobs(),
        pending: counts.pending,
        succeeded: counts.succeeded,
        dead: counts.dead,
        cancelled: counts.cancelled,
        expired: counts.expired,
        retried: counts.retried,
        pending_batches: row.pending_batches,
        on_success: callback(Occasion::Success),
        on_complete: callback(Occasion::Complete),
        on_failure: callback(Occasion::Failure),
    }
}
