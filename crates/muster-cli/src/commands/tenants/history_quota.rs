//! Reads and formats a tenant's history quota and its last deletion, for `muster tenant show`.

use std::time::SystemTime;

use muster_client::{AuditSearch, Client, Error, proto};
use serde_json::{Value, json};

use crate::output::json::instant;
use crate::output::{human, table};

/// The action under which the audit log records the deletions of a history quota.
const ACTION: &str = "EnforceHistoryQuota";

/// A tenant's limit on the total size of its finished jobs.
pub(super) struct HistoryQuota {
    bytes_max: u64,
    /// The time of the last deletion, if the caller may read the audit log and its recent records contain one.
    last_deletion: Option<SystemTime>,
}

/// Returns the tenant's history quota, or `None` if it has none.
pub(super) async fn read(client: &Client, tenant: &str) -> Result<Option<HistoryQuota>, Error> {
    let client = client.with_tenant(tenant)?;
    let quota = client.get_history_quota(proto::GetHistoryQuotaRequest {}).await?;
    if quota.bytes_max == 0 {
        return Ok(None);
    }
    // Check the permission first, because a denied call would itself be audited.
    let caller = client.get_caller(proto::GetCallerRequest::default()).await?;
    let last_deletion = if caller.rights.contains(&i32::from(proto::Right::Audit)) {
        let search = AuditSearch {
            tenant: tenant.to_owned(),
            action: ACTION.to_owned(),
            page_size: 1,
            ..AuditSearch::default()
        };
        client
            .audit(&search)
            .await?
            .records
            .first()
            .and_then(|record| record.at)
    } else {
        None
    };
    Ok(Some(HistoryQuota {
        bytes_max: quota.bytes_max,
        last_deletion,
    }))
}

impl HistoryQuota {
    pub(super) fn json(&self) -> Value {
        json!({ "bytes_max": self.bytes_max, "last_deletion_at": instant(self.last_deletion) })
    }

    /// Formats the quota as a field of the tenant's detail page.
    pub(super) fn line(&self, tenant: &str) -> String {
        let last = match self.last_deletion {
            None => String::new(),
            at => format!("; last recorded deletion: {}", human::relative(at, SystemTime::now())),
        };
        let size = human::size(self.bytes_max);
        let hint = format!("list its deletions with muster audit list --tenant {tenant} --action {ACTION}");
        table::fact("history quota", format!("{size}{last}\n{hint}"))
    }
}
