//! Reads the final state of all jobs, queues and tenants through the client API at the end of a chaos run.

use std::time::UNIX_EPOCH;

use muster_client::{Client, Error, JobInfo, JobState, ListJobs, QueueInfo, TenantInfo};
use muster_sim::history::{Counts, FinalJob, FinalQueue, FinalTenant, Record, Recorder, Totals};

use crate::chaos::load::state;

/// Records the final state of the given tenants, their queues and all their jobs.
pub(crate) async fn jobs_and_tenants(client: &Client, tenants: &[&str], recorder: &Recorder) -> Result<(), Error> {
    for tenant in tenants {
        let owner = client.with_tenant(tenant)?;
        let mut filter = ListJobs {
            page_size: 1_000,
            ..ListJobs::default()
        };
        for queue in owner.queues().await? {
            recorder.record(&Record::Queue(final_queue(tenant, &queue)));
        }
        loop {
            let page = owner.list(&filter).await?;
            for job in page.jobs.iter().filter_map(final_job) {
                recorder.record(&Record::Job(job));
            }
            match page.next {
                Some(next) => filter.page = Some(next),
                None => break,
            }
        }
    }
    for tenant in client.tenants().await? {
        if tenants.contains(&tenant.name.as_str()) {
            recorder.record(&Record::Tenant(final_tenant(&tenant)));
        }
    }
    Ok(())
}

/// Converts a job from the API to the record of its final state in the run's history. The API does not report the
/// number of failed attempts, so it is derived from the other counts.
fn final_job(job: &JobInfo) -> Option<FinalJob> {
    let last_attempt_ok = matches!(job.state, JobState::Succeeded | JobState::Running);
    let ended_at = job.ended_at.and_then(|at| at.duration_since(UNIX_EPOCH).ok());
    Some(FinalJob {
        job: job.id.parse().ok()?,
        tenant: job.tenant.as_str().into(),
        queue: job.queue.as_str().into(),
        key: job.idempotency_key.as_deref().map(Into::into),
        state: state(job.state),
        attempts: job.attempts,
        failures: job.attempts.saturating_sub(job.crashes + u32::from(last_attempt_ok)),
        crashes: job.crashes,
        max_attempts: job.max_attempts,
        max_crashes: job.max_crashes,
        ended_at: ended_at.map_or(0, |since| since.as_millis() as u64),
        redriven_from: job.redriven_from.as_ref().and_then(|from| from.parse().ok()),
    })
}

fn final_queue(tenant: &str, queue: &QueueInfo) -> FinalQueue {
    FinalQueue {
        tenant: tenant.into(),
        queue: queue.name.as_str().into(),
        live: Counts {
            scheduled: queue.scheduled,
            available: queue.available,
            running: queue.running,
            retrying: queue.retrying,
            blocked: queue.blocked,
        },
    }
}

fn final_tenant(tenant: &TenantInfo) -> FinalTenant {
    let totals = &tenant.totals;
    FinalTenant {
        tenant: tenant.name.as_str().into(),
        live: Counts {
            scheduled: tenant.scheduled,
            available: tenant.available,
            running: tenant.running,
            retrying: tenant.retrying,
            blocked: tenant.blocked,
        },
        totals: Some(Totals {
            enqueued: totals.enqueued,
            succeeded: totals.succeeded,
            dead: totals.dead,
            cancelled: totals.cancelled,
            expired: totals.expired,
        }),
    }
}
