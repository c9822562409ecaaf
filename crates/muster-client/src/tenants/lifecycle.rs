//! Calls that stop and end tenants.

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

/// What a purge removed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct PurgeReceipt {
    /// Live jobs.
    pub live_jobs: u64,
    /// Ended jobs, as far as there was time to count them.
    pub ended_jobs: u64,
    /// Keys that were for this tenant alone.
    pub keys: u64,
    /// Limits that were for this tenant alone.
    pub limits: u64,
    /// When.
    #[serde(serialize_with = "rfc3339")]
    pub at: Option<SystemTime>,
    /// The record in the audit log, in which the same numbers stand.
    pub record: AuditRecord,
}

impl Client {
    /// Nothing is accepted or started for a tenant from now on. What runs goes on, or is asked to stop. `note`: what its callers are told.
    pub async fn suspend_tenant(&self, name: &str, note: &str, cancel_running: bool) -> Result<TenantInfo> {
        let message = v1::SuspendTenantRequest {
            name: name.to_owned(),
            note: note.to_owned(),
            cancel_running,
        };
        let response = self.change(rpc!(TenantServiceClient::suspend_tenant), message).await?;
        Ok(response.tenant.unwrap_or_default().into())
    }

    /// A suspended tenant goes on.
    pub async fn resume_tenant(&self, name: &str) -> Result<TenantInfo> {
        let message = v1::ResumeTenantRequest { name: name.to_owned() };
        let response = self.change(rpc!(TenantServiceClient::resume_tenant), message).await?;
        Ok(response.tenant.unwrap_or_default().into())
    }

    /// Removes a suspended tenant with all that it has; its name is free then. `progress` hears how many live jobs are left. Who stops in the
    /// middle can call it again.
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
