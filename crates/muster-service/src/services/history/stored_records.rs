//! Stores data in the history as jobs that have already succeeded.

use muster_core::{
    Command, Feature, HELD, JobFilter, JobId, JobSpec, Millis, Name, Reply, StoreRecords, TenantId, Timestamp,
};
use muster_proto::v1;
use muster_store::StateStore;

use crate::api::{Api, unexpected};
use crate::caller::Caller;
use crate::errors::Error;
use crate::services::jobs::list::HISTORY_BUDGET;
use crate::validate::{self, Context};

const RECORDS_MAX: usize = 1_000;
const MIN_RETENTION_MAX: Millis = 24 * 3_600_000;
/// The number of finished jobs per correlation id that a record can outlive.
const OUTLIVED_MAX: usize = 100;

impl Api {
    pub(crate) async fn store_records(
        &self,
        caller: Caller,
        request: v1::StoreRecordsRequest,
    ) -> Result<v1::StoreRecordsResponse, Error> {
        if request.records.is_empty() {
            return Err(validate::required("records", "1 to 1,000 records").into());
        }
        let most = if request.outlive_correlated { 1 } else { RECORDS_MAX };
        validate::count("records", request.records.len(), most)?;
        let min_retention = validate::span("min_retention", request.min_retention.as_ref(), 0, MIN_RETENTION_MAX, 0)?;
        let deadline = caller.deadline;
        // Checked here, because large payloads are uploaded before the command is proposed.
        self.require_feature(Feature::Records, "records", deadline).await?;
        let owner = self.tenant(&caller.tenant, deadline).await?;
        let mut context = self.validation_context(&owner, &caller.access);
        context.large = self.large_payloads();
        let outlives_rules = min_retention > 0 || request.outlive_correlated;
        let records = request.records.into_iter().enumerate().map(|(at, record)| {
            validated(record, owner.id, outlives_rules, &mut context)
                .map_err(|error| error.within(&format!("records[{at}]")))
        });
        let records: Vec<JobSpec> = records.collect::<Result<_, _>>()?;
        let bytes: u64 = records.iter().map(JobSpec::memory).sum();
        let _permit = self.job_bytes().enter_with_jobs(&owner.name, bytes as usize)?;
        if request.outlive_correlated {
            self.linearize(deadline).await?;
        }
        let (tenant, outlives) = (owner.id, request.outlive_correlated);
        let read = move |store: &StateStore| {
            let until = if outlives {
                latest_expiry(store, tenant, &records)?
            } else {
                0
            };
            // The state machine recognises only the records that were stored recently.
            let mut new = Vec::with_capacity(records.len());
            for record in records {
                if store.known_job(record.id)?.is_none() {
                    new.push(record);
                }
            }
            Ok((new, until))
        };
        let (mut records, until) = self.read_history(deadline, read).await?;
        self.plan_uploads(&owner, &mut records);
        self.store_all(&mut records, deadline).await?;
        let command = StoreRecords {
            records,
            retain_until: until.max(self.raft().clock() + min_retention),
        };
        match self.propose(Command::StoreRecords(Box::new(command)), deadline).await? {
            Reply::Done => Ok(v1::StoreRecordsResponse {}),
            other => Err(unexpected(&other)),
        }
    }
}

fn validated(
    record: v1::JobSpec,
    tenant: TenantId,
    outlives_rules: bool,
    context: &mut Context,
) -> Result<JobSpec, Error> {
    let has_payload = record.payload.as_ref().is_some_and(|payload| !payload.data.is_empty());
    let allowed = "no value with min_retention or outlive_correlated";
    validate::absent(&[("payload", has_payload && outlives_rules)], allowed)?;
    let job = v1::JobSpec {
        id: record.id,
        queue: record.queue,
        kind: record.kind,
        schema_version: record.schema_version,
        payload: record.payload,
        metadata: record.metadata,
        tags: record.tags,
        ..v1::JobSpec::default()
    };
    let mut spec = validate::job_spec(job, context)?;
    spec.id = JobId::of_record(tenant, spec.id);
    Ok(spec)
}

/// Returns when the last finished job with the correlation id of one of these records leaves the history.
fn latest_expiry(store: &StateStore, tenant: TenantId, records: &[JobSpec]) -> muster_store::Result<Timestamp> {
    let mut latest = 0;
    for correlation in records.iter().filter_map(JobSpec::correlation) {
        let filter = JobFilter {
            correlation: Some(Name::from(correlation)),
            ..JobFilter::default()
        };
        for job in store
            .history_list(tenant, &filter, None, OUTLIVED_MAX, HISTORY_BUDGET)?
            .0
        {
            latest = latest.max(if job.leaves_at == 0 {
                Timestamp::MAX
            } else {
                job.leaves_at % HELD
            });
        }
    }
    Ok(latest)
}
