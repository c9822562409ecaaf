//! Cancels the jobs that an interrupted benchmark left in the cluster.

use anyhow::{Context, Result};
use muster_client::{Client, JobState, ListJobs};
use tokio::task::JoinSet;

use super::Bench;

/// The number of jobs that are cancelled concurrently.
const CANCEL_CONCURRENCY: u32 = 256;

impl Bench {
    /// Cancels all live jobs in this run's queues, and returns the number of jobs cancelled.
    pub(crate) async fn cancel_leftover(&self) -> Result<u64> {
        let mut owners = vec![self.client.clone()];
        // The additional tenants that scenarios create all have the prefix `bench-`.
        let tenants = self.client.tenants().await.context("listing the tenants")?;
        for tenant in tenants {
            if tenant.name.starts_with("bench-") && tenant.live() > 0 {
                owners.push(self.client.with_tenant(&tenant.name)?);
            }
        }
        let mut cancelled = 0;
        for owner in &owners {
            for number in 1..=self.queues {
                cancelled += cancel_all(owner, self.queue_name(number)).await?;
            }
        }
        Ok(cancelled)
    }
}

async fn cancel_all(client: &Client, queue: String) -> Result<u64> {
    let mut filter = ListJobs {
        queue: Some(queue),
        states: JobState::ALL.into_iter().filter(|state| !state.is_terminal()).collect(),
        page_size: CANCEL_CONCURRENCY,
        ..ListJobs::default()
    };
    let mut cancelled = 0;
    loop {
        let page = client.list(&filter).await.context("listing the remaining jobs")?;
        let mut calls = JoinSet::new();
        for job in page.jobs {
            let (client, id) = (client.clone(), job.id.parse()?);
            calls.spawn(async move { client.cancel(id).await });
        }
        while let Some(call) = calls.join_next().await {
            match call.context("joining a caller")? {
                Ok(_) => cancelled += 1,
                // The job has finished since it was listed.
                Err(error) if error.is_not_found() => {}
                Err(error) => return Err(error).context("cancelling a remaining job"),
            }
        }
        match page.next {
            Some(next) => filter.page = Some(next),
            None => return Ok(cancelled),
        }
    }
}
