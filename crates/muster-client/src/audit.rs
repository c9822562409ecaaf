//! The audit log: who did what.

use std::time::{Duration, SystemTime};

use muster_proto::v1;
use muster_proto::v1::audit_service_client::AuditServiceClient;
use serde::Serialize;

use crate::client::Client;
use crate::connection::rpc::rpc;
use crate::duration::optional;
use crate::error::Result;
use crate::jobs::views::{rfc3339, time};

/// A call, or several alike of one caller.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct AuditRecord {
    /// From 1, without gaps.
    pub number: u64,
    /// When it was recorded.
    #[serde(serialize_with = "rfc3339")]
    pub at: Option<SystemTime>,
    /// Name of the key; `local`: the node asks for none; `admin.sock`: through the socket in the node's data directory.
    pub caller: String,
    /// Id of the key; empty: it showed none.
    pub key_id: String,
    /// Where the call came from; empty: from the node's own machine.
    pub address: String,
    /// The call: `PauseQueue`.
    pub action: String,
    /// `*`: the cluster.
    pub tenant: String,
    /// What it is about: a queue, a job, a node. Several are separated by spaces.
    pub object: String,
    /// Empty: it was done. Else why not, as [`crate::Reason`] has it.
    pub refused: String,
    /// How many calls it stands for.
    pub count: u32,
    /// The request as JSON, without payloads.
    pub request: String,
    /// By which a repeat of the call is known.
    pub request_id: String,
    /// Log entry that made the record.
    pub log_index: u64,
    /// Over this record and the hash of the one before, in hexadecimal digits.
    pub hash: String,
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
        }
    }
}

/// Which records to look for. What is not set matches all.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AuditSearch {
    /// About this tenant.
    pub tenant: String,
    /// Name or id of a key.
    pub caller: String,
    /// The call: `PauseQueue`.
    pub action: String,
    /// A queue, a job, a node.
    pub object: String,
    /// From then on.
    pub from: Option<SystemTime>,
    /// Before then.
    pub before: Option<SystemTime>,
    /// Else the newest ones come first.
    pub oldest_first: bool,
    /// Records per page, 1–1,000; 0 means 100.
    pub page_size: u32,
    /// [`AuditPage::next`] of the page before.
    pub after: u64,
}

/// Some records.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AuditPage {
    /// May be none although there are more.
    pub records: Vec<AuditRecord>,
    /// 0 at the end.
    pub next: u64,
}

/// The audit log as a whole.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct AuditInfo {
    /// Number of the oldest record; one more than the last if there is none.
    pub first: u64,
    /// Number of the last record.
    pub last: u64,
    /// Hash of the last record.
    pub hash: String,
    /// How long records are kept.
    pub keep: Option<Duration>,
    /// How many bytes of them, about.
    pub bytes_max: u64,
    /// How many there are.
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

/// How far the records were checked.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AuditChecked {
    /// Number of the last record that follows on the one before.
    pub number: u64,
    /// Its hash.
    pub hash: String,
    /// There are more to check.
    pub more: bool,
    /// What is wrong with the next one; empty: nothing.
    pub fault: String,
}

impl Client {
    /// Records of calls: of all tenants if the caller may see those, else of the client's tenant.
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
        let response = self.ask(rpc!(AuditServiceClient::list_audit), message).await?;
        Ok(AuditPage {
            records: response.records.into_iter().map(Into::into).collect(),
            next: response.next,
        })
    }

    /// Checks a part of the records, from the last one checked on; `None`: from the oldest one on.
    pub async fn verify_audit(&self, checked: Option<&AuditChecked>) -> Result<AuditChecked> {
        let message = v1::VerifyAuditRequest {
            number: checked.map_or(0, |checked| checked.number),
            hash: checked.map(|checked| checked.hash.clone()).unwrap_or_default(),
        };
        let response = self.ask(rpc!(AuditServiceClient::verify_audit), message).await?;
        Ok(AuditChecked {
            number: response.number,
            hash: response.hash,
            more: response.more,
            fault: response.fault,
        })
    }

    /// Which records there are, and how long they are kept.
    pub async fn audit_log(&self) -> Result<AuditInfo> {
        let response = self
            .ask(rpc!(AuditServiceClient::get_audit), v1::GetAuditRequest {})
            .await?;
        Ok(response.audit.unwrap_or_default().into())
    }

    /// Changes how long records are kept, and how many bytes of them; `None`: it stays.
    pub async fn set_audit(&self, keep: Option<Duration>, bytes_max: Option<u64>) -> Result<AuditInfo> {
        let message = v1::SetAuditRequest {
            keep: optional("keep", keep)?,
            bytes_max,
        };
        let response = self.change(rpc!(AuditServiceClient::set_audit), message).await?;
        Ok(response.audit.unwrap_or_default().into())
    }
}
