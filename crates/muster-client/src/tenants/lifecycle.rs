//! Suspending, resuming and purging tenants.

use std::time::SystemTime;

use muster_proto::v1;
use muster_proto::v1::tenant_service_client::TenantServiceClient;
use serde::Serialize;

use crate::audit::AuditRecord;
use crate::client::Client;
use crate::connection::rpc::rpc;
use crate::error::Result;
use crate::jobs::views::{rfc3339, time};
use crate::tenants::TenantInfo;

/// A summary of the data that a tenant purge deleted.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct PurgeReceipt {
    /// Number of unfinished jobs that the purge deleted.
    pub live_jobs: u64,
    /// Number of finished jobs that the purge deleted.
    pub ended_jobs: u64,
    /// Number of deleted API keys, which applied only to the purged tenant.
    pub keys: u64,
    /// Number of deleted rate and concurrency limit rules, which applied only to the purged tenant.
    pub limits: u64,
    /// Time at which the purge was completed.
    #[serde(serialize_with = "rfc3339")]
    pub at: Option<SystemTime>,
    /// The audit log record of the purge, which contains the same counts as this receipt.
    pub record: AuditRecord,
}

impl Client {
    /// Suspends a tenant, so that its new jobs are rejected and its waiting jobs do not start.
    ///
    /// Running jobs continue unless `cancel_running` is true. `note` is included in the errors that the tenant's
    /// callers receive.
    pub async fn suspend_tenant(&self, name: &str, note: &str, cancel_running: bool) -> Result<TenantInfo> {
        let message = v1::SuspendTenantRequest {
            name: name.to_owned(),
            note: note.to_owned(),
            cancel_running,
        };
        let response = self.change(rpc!(TenantServiceClient::suspend_tenant), message).await?;
        Ok(response.tenant.unwrap_or_default().into())
    }

    /// Resumes a suspended tenant.
    pub async fn resume_tenant(&self, name: &str) -> Result<TenantInfo> {
        let message = v1::ResumeTenantRequest { name: name.to_owned() };
        let response = self.change(rpc!(TenantServiceClient::resume_tenant), message).await?;
        Ok(response.tenant.unwrap_or_default().into())
    }

    /// Deletes a suspended tenant and all of its data, after which its name can be reused.
    ///
    /// `progress` is called with the number of live jobs that remain. If the purge is interrupted, call this method
    /// again to continue.
    pub async fn purge_tenant(&self, name: &str, mut progress: impl FnMut(u64)) -> Result<PurgeReceipt> {
        let message = v1::PurgeTenantRequest { name: name.to_owned() };
        loop {
            let response = self
                .change(rpc!(TenantServiceClient::purge_tenant), message.clone())
                .await?;
            if let Some(receipt) = response.receipt {
                return Ok(PurgeReceipt {
                    live_jobs: receipt.live_jobs,
                    ended_jobs: receipt.ended_jobs,
                    keys: receipt.keys,
                    limits: receipt.limits,
                    at: time(receipt.at),
                    record: receipt.record.unwrap_or_default().into(),
                });
            }
            progress(response.left);
        }
    }
}
