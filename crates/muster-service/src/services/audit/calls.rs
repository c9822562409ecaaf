//! Handlers for the audit log's RPCs.

use muster_core::ranges::AUDIT_RETENTION;
use muster_core::{AuditCommand, AuditRecord, AuditRow, Right, SetAudit};
use muster_proto::v1;
use muster_raft::blocking;
use muster_store::StateStore;
use tokio::time::Instant;

use crate::api::Api;
use crate::bounds::{PAGE_SIZE_DEFAULT, PAGE_SIZE_MAX};
use crate::caller::Caller;
use crate::convert::{self, TimeOfDay};
use crate::errors::Reason;
use crate::errors::{Error, Violation};
use crate::services::audit::search::{Search, TenantFilter};
use crate::validate;
use crate::validate::filter::optional_text;

/// The maximum number of records that one `VerifyAudit` call checks.
const VERIFY_PAGE_SIZE: usize = 20_000;

impl Api {
    pub(crate) async fn list_audit(
        &self,
        caller: Caller,
        request: v1::ListAuditRequest,
    ) -> Result<v1::ListAuditResponse, Error> {
        let text = |field, value: &str| Ok::<_, Error>(optional_text(field, value)?.unwrap_or_else(|| "".into()));
        let limit = validate::number("page_size", request.page_size, 1, PAGE_SIZE_MAX, PAGE_SIZE_DEFAULT)?;
        let tenant = text("tenant", &request.tenant)?;
        let mut search = Search {
            of: TenantFilter::All,
            caller: text("caller", &request.caller)?,
            action: text("action", &request.action)?,
            object: text("object", &request.object)?,
            from: self.instant("from", request.from.as_ref())?,
            before: self.instant("before", request.before.as_ref())?,
            oldest_first: request.oldest_first,
            after: request.after,
            limit: limit as usize,
        };
        self.linearize(caller.deadline).await?;
        let sees_all = caller.access.check_all(Right::Audit).is_ok();
        if !sees_all {
            let name = if tenant.is_empty() { &caller.tenant } else { &tenant };
            caller.access.check(Right::Audit, name)?;
            search.of = TenantFilter::Id(self.tenant_id(name, caller.deadline).await?);
        } else if !tenant.is_empty() {
            search.of = TenantFilter::Name(tenant);
        }
        let (first, last) = self.raft().read(|core| (core.audit().first(), core.audit().last));
        let (records, next) = self
            .read_audit_log(caller.deadline, move |store| search.run(store, first, last))
            .await?;
        let time = self.time_of_day();
        Ok(v1::ListAuditResponse {
            records: records.iter().map(|record| record_to_proto(record, time)).collect(),
            next,
        })
    }

    pub(crate) async fn verify_audit(
        &self,
        caller: Caller,
        request: v1::VerifyAuditRequest,
    ) -> Result<v1::VerifyAuditResponse, Error> {
        self.linearize(caller.deadline).await?;
        let row = self.raft().read(|core| core.audit().clone());
        let (number, hash) = match request.number {
            0 => (row.first() - 1, row.before()),
            // The last verified record has been removed since, so restart at the oldest record, whose predecessor's
            // hash is known.
            number if number < row.first() - 1 => (row.first() - 1, row.before()),
            number => (number, parse_hash("hash", &request.hash)?),
        };
        let verify = move |store: &StateStore| {
            let records = store.audit(number.saturating_add(1)..row.last + 1, false, VERIFY_PAGE_SIZE)?;
            Ok(verify_chain(&records, number, hash, &row))
        };
        self.read_audit_log(caller.deadline, verify).await
    }

    pub(crate) async fn get_audit(
        &self,
        caller: Caller,
        _: v1::GetAuditRequest,
    ) -> Result<v1::GetAuditResponse, Error> {
        self.linearize(caller.deadline).await?;
        Ok(v1::GetAuditResponse {
            audit: Some(self.audit_log()),
        })
    }

    pub(crate) async fn set_audit(
        &self,
        caller: Caller,
        request: v1::SetAuditRequest,
    ) -> Result<v1::SetAuditResponse, Error> {
        let deadline = caller.deadline;
        let keep = request.keep.as_ref();
        let keep =
            keep.map(|keep| validate::span("keep", Some(keep), *AUDIT_RETENTION.start(), *AUDIT_RETENTION.end(), 0));
        let set = SetAudit {
            keep: keep.transpose()?,
            bytes_max: request.bytes_max,
        };
        set.check().map_err(Violation::from)?;
        self.propose_admin(AuditCommand::Set(set).into(), caller).await?;
        // The change has been applied, so a failure to read it back must not be reported as "not done".
        let seen = self.linearize(deadline).await;
        seen.map_err(|error| Error::Unknown(format!("reading the stored value: {error}")))?;
        Ok(v1::SetAuditResponse {
            audit: Some(self.audit_log()),
        })
    }

    /// Returns the audit record with this sequence number, if it exists.
    pub(crate) async fn audit_record(&self, number: u64, deadline: Instant) -> Result<Option<v1::AuditRecord>, Error> {
        let read = move |store: &StateStore| store.audit(number..number + 1, false, 1);
        let record = self.read_audit_log(deadline, read).await?.pop();
        Ok(record.map(|record| record_to_proto(&record, self.time_of_day())))
    }

    fn audit_log(&self) -> v1::Audit {
        self.raft().read(|core| {
            let row = core.audit();
            v1::Audit {
                first: row.first(),
                last: row.last,
                hash: hex(&row.hash),
                keep: Some(convert::millis(row.keep())),
                bytes_max: row.bytes_max(),
                bytes: row.bytes(),
            }
        })
    }

    async fn read_audit_log<T: Send + 'static>(
        &self,
        deadline: Instant,
        read: impl FnOnce(&StateStore) -> muster_store::Result<T> + Send + 'static,
    ) -> Result<T, Error> {
        let store = self.history().clone();
        match tokio::time::timeout_at(deadline, blocking(move || read(&store))).await {
            Ok(Ok(found)) => Ok(found?),
            Ok(Err(error)) => Err(Error::Internal(format!("reading the audit log: {error}"))),
            Err(_) => Err(Error::DeadlinePassed("timed out reading the audit log")),
        }
    }
}

/// Verifies the hash chain of the records that follow record `number`, whose hash is `hash`.
fn verify_chain(
    records: &[std::sync::Arc<AuditRecord>],
    mut number: u64,
    mut hash: [u8; 32],
    row: &AuditRow,
) -> v1::VerifyAuditResponse {
    let mut fault = String::new();
    for record in records {
        let follows = record.hash_after(&hash);
        if record.number != number + 1 || record.hash != follows {
            fault = format!(
                "record {} does not continue the hash chain of the previous record",
                number + 1
            );
            break;
        }
        (number, hash) = (record.number, follows);
    }
    let more = fault.is_empty() && number < row.last;
    if more && records.len() < VERIFY_PAGE_SIZE {
        fault = format!("record {} is missing", number + 1);
    } else if fault.is_empty() && !more && hash != row.hash {
        fault = format!("record {number} does not match the last record known to the cluster");
    }
    v1::VerifyAuditResponse {
        number,
        hash: hex(&hash),
        more: more && fault.is_empty(),
        fault,
    }
}

fn record_to_proto(record: &AuditRecord, time: TimeOfDay) -> v1::AuditRecord {
    let call = &record.call;
    let (issuer, subject) = call
        .account
        .as_ref()
        .map(|(issuer, subject)| (issuer.to_string(), subject.to_string()))
        .unzip();
    v1::AuditRecord {
        number: record.number,
        at: if record.previous.is_some() {
            convert::timestamp(record.time_of_day)
        } else {
            time.of(record.at)
        },
        caller: call.caller.to_string(),
        key_id: record.key_id(),
        issuer: issuer.unwrap_or_default(),
        subject: subject.unwrap_or_default(),
        address: call.from.to_string(),
        action: call.action.to_string(),
        tenant: call.tenant.to_string(),
        object: call.object.to_string(),
        refused: record.refused().to_owned(),
        count: record.count,
        request: call.detail.to_string(),
        request_id: call.request.to_string(),
        log_index: record.index,
        hash: hex(&record.hash),
        previous_hash: record.previous.as_ref().map_or_default(hex),
    }
}

fn hex(hash: &[u8; 32]) -> String {
    blake3::Hash::from_bytes(*hash).to_hex().to_string()
}

fn parse_hash(field: &str, text: &str) -> Result<[u8; 32], Violation> {
    let hash = blake3::Hash::from_hex(text);
    let hash =
        hash.map_err(|_| Violation::new(Reason::IdInvalid, field, validate::shown(text), "64 hexadecimal digits"));
    Ok(hash?.into())
}
