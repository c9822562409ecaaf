//! Reading, verifying and configuring the audit log.

use std::time::{Duration, SystemTime};

use muster_proto::v1;
use muster_proto::v1::audit_service_client::AuditServiceClient;
use serde::Serialize;

use crate::client::Client;
use crate::connection::rpc::rpc;
use crate::duration::optional;
use crate::error::Result;
use crate::jobs::views::{rfc3339, time};

/// An audit record of one call, or of several similar calls from the same caller.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct AuditRecord {
    /// Sequence number of the record. Numbers start at 1 and have no gaps.
    pub number: u64,
    /// Time at which the record was created.
    #[serde(serialize_with = "rfc3339")]
    pub at: Option<SystemTime>,
    /// Name of the caller's API key. `local` if the node does not require authentication, or `admin.sock` if the call
    /// came through the socket in the node's data directory.
    pub caller: String,
    /// ID of the caller's API key. Empty if the caller presented no key.
    pub key_id: String,
    /// Source address of the call. Empty if the call came from the machine on which the node runs.
    pub address: String,
    /// Name of the RPC, for example `PauseQueue`.
    pub action: String,
    /// The affected tenant, or `*` for a cluster-wide action.
    pub tenant: String,
    /// The object of the call, such as a queue, job or node. Multiple objects are separated by spaces.
    pub object: String,
    /// The reason why the call was rejected, as in [`crate::Reason`]. Empty if the call succeeded.
    pub refused: String,
    /// Number of calls that this record represents.
    pub count: u32,
    /// The request as JSON, without payloads.
    pub request: String,
    /// The request ID, which identifies retries of the call.
    pub request_id: String,
    /// Index of the Raft log entry that created the audit record.
    pub log_index: u64,
    /// Hexadecimal hash of this record and the previous record's hash.
    pub hash: String,
    /// The `iss` claim of the caller's token. Empty if the caller did not present a token.
    pub issuer: String,
    /// The `sub` claim of the caller's token. Empty if the caller did not present a token.
    pub subject: String,
    /// Hash of the previous record. Empty for records that were written before the upgrade to release 0.3.
    pub previous_hash: String,
}

impl From<v1::AuditRecord> for AuditRecord {
    fn from(record: v1::AuditRecord) -> Self {
        Self {
            number: record.number,
            at: time(record.at),
            caller: record.caller,
            key_id: record.key_id,
            address: record.address,
            action: record.action,
            tenant: record.tenant,
            object: record.object,
            refused: record.refused,
            count: record.count,
            request: record.request,
            request_id: record.request_id,
            log_index: record.log_index,
            hash: record.hash,
            issuer: record.issuer,
            subject: record.subject,
            previous_hash: record.previous_hash,
        }
    }
}

/// A query for audit records. An unset filter matches all records.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AuditSearch {
    /// Selects records for this tenant.
    pub tenant: String,
    /// Selects records by the name or ID of the caller's API key.
    pub caller: String,
    /// Selects records of this RPC, for example `PauseQueue`.
    pub action: String,
    /// Selects records about this queue, job or node.
    pub object: String,
    /// Selects records created at or after this time.
    pub from: Option<SystemTime>,
    /// Selects records created before this time.
    pub before: Option<SystemTime>,
    /// If true, returns the oldest records first. By default, the newest records come first.
    pub oldest_first: bool,
    /// Maximum number of records per page, from 1 to 1,000. 0 means 100.
    pub page_size: u32,
    /// The cursor from [`AuditPage::next`] of the previous page, or 0 for the first page.
    pub after: u64,
}

/// A page of audit records.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AuditPage {
    /// The matching records. A page may be empty even if more results follow.
    pub records: Vec<AuditRecord>,
    /// Cursor for the next page. 0 on the last page.
    pub next: u64,
}

/// The status and settings of the audit log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct AuditInfo {
    /// Sequence number of the oldest stored audit record. If the log is empty, this is `last + 1`.
    pub first: u64,
    /// Sequence number of the newest audit record.
    pub last: u64,
    /// Hash of the newest record.
    pub hash: String,
    /// How long records are retained.
    pub keep: Option<Duration>,
    /// Maximum total size of the records in bytes.
    pub bytes_max: u64,
    /// Approximate total size of the records in bytes.
    pub bytes: u64,
}

impl From<v1::Audit> for AuditInfo {
    fn from(audit: v1::Audit) -> Self {
        Self {
            first: audit.first,
            last: audit.last,
            hash: audit.hash,
            keep: audit.keep.and_then(|keep| keep.try_into().ok()),
            bytes_max: audit.bytes_max,
            bytes: audit.bytes,
        }
    }
}

/// The progress of an audit log verification.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AuditChecked {
    /// Sequence number of the last audit record that was verified.
    pub number: u64,
    /// Hash of the last record that was verified.
    pub hash: String,
    /// True if more records remain to be verified.
    pub more: bool,
    /// Describes why the record after `number` failed verification. Empty if no problem was found.
    pub fault: String,
}

impl Client {
    /// Returns a page of audit records. The records cover all tenants if the caller has permission to see them, and
    /// otherwise only the client's tenant.
    pub async fn audit(&self, search: &AuditSearch) -> Result<AuditPage> {
        let message = v1::ListAuditRequest {
            tenant: search.tenant.clone(),
            caller: search.caller.clone(),
            action: search.action.clone(),
            object: search.object.clone(),
            from: search.from.map(Into::into),
            before: search.before.map(Into::into),
            oldest_first: search.oldest_first,
            page_size: search.page_size,
            after: search.after,
        };
        let response = self.query(rpc!(AuditServiceClient::list_audit), message).await?;
        Ok(AuditPage {
            records: response.records.into_iter().map(Into::into).collect(),
            next: response.next,
        })
    }

    /// Verifies one segment of the audit log's hash chain. Pass the previous result to continue from it, or `None` to
    /// start from the oldest record.
    pub async fn verify_audit(&self, checked: Option<&AuditChecked>) -> Result<AuditChecked> {
        let message = v1::VerifyAuditRequest {
            number: checked.map_or(0, |checked| checked.number),
            hash: checked.map_or_default(|checked| checked.hash.clone()),
        };
        let response = self.query(rpc!(AuditServiceClient::verify_audit), message).await?;
        Ok(AuditChecked {
            number: response.number,
            hash: response.hash,
            more: response.more,
            fault: response.fault,
        })
    }

    /// Returns the range of stored audit records and the retention settings.
    pub async fn audit_log(&self) -> Result<AuditInfo> {
        let response = self
            .query(rpc!(AuditServiceClient::get_audit), v1::GetAuditRequest {})
            .await?;
        Ok(response.audit.unwrap_or_default().into())
    }

    /// Changes the retention period and the size limit of the audit log. `None` leaves a setting unchanged.
    pub async fn set_audit(&self, keep: Option<Duration>, bytes_max: Option<u64>) -> Result<AuditInfo> {
        let message = v1::SetAuditRequest {
            keep: optional("keep", keep)?,
            bytes_max,
        };
        let response = self.change(rpc!(AuditServiceClient::set_audit), message).await?;
        Ok(response.audit.unwrap_or_default().into())
    }
}
