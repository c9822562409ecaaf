//! The exported form of an audit record, which its version 2 hash covers. `docs/security/audit.md` specifies the hash.
//!
//! Everything here is part of the replicated state: changing a text that an existing record can have breaks its hash.

use sha2::{Digest, Sha256};

use super::row::{AuditOutcome, AuditRecord};
use crate::identity::KeyId;
use crate::{ClusterRefusal, Refusal};

impl AuditRecord {
    /// Returns the id of the caller's API key in base 62, as it appears in the key itself, or an empty string if the
    /// caller used no key.
    pub fn key_id(&self) -> String {
        if self.call.key == 0 {
            String::new()
        } else {
            base62(self.call.key)
        }
    }

    /// Returns the error reason of the call, or an empty string if it succeeded.
    pub fn refused(&self) -> &str {
        match &self.outcome {
            AuditOutcome::Done => "",
            AuditOutcome::Refused(refusal) => reason(refusal),
            AuditOutcome::Failed(reason) => reason,
        }
    }

    pub(super) fn export_hash(&self, previous: &[u8; 32]) -> [u8; 32] {
        let call = &self.call;
        let (issuer, subject) = call
            .account
            .as_ref()
            .map_or(("", ""), |(issuer, subject)| (issuer, subject));
        let fields: [&str; 16] = [
            &blake3::Hash::from_bytes(*previous).to_hex(),
            &self.number.to_string(),
            &self.time_of_day.to_string(),
            &call.caller,
            &self.key_id(),
            issuer,
            subject,
            &call.from,
            &call.action,
            &call.tenant,
            &call.object,
            self.refused(),
            &self.count.to_string(),
            &call.detail,
            &call.request,
            &self.index.to_string(),
        ];
        let mut hash = Sha256::new();
        for field in fields {
            hash.update(format!("{}:{field},", field.len()));
        }
        hash.finalize().into()
    }
}

fn base62(id: KeyId) -> String {
    const DIGITS: &[u8; 62] = b"0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz";
    (0..11)
        .rev()
        .map(|place| char::from(DIGITS[(id / 62_u64.pow(place) % 62) as usize]))
        .collect()
}

/// Returns the error reason that the API reports for a rejected command.
fn reason(refusal: &Refusal) -> &'static str {
    match refusal {
        Refusal::UnknownTenant(_) => "TENANT_NOT_FOUND",
        Refusal::TenantExists(_) => "TENANT_EXISTS",
        Refusal::UnknownJob(_) => "JOB_NOT_FOUND",
        Refusal::Conflict { .. } => "JOB_CONFLICT",
        Refusal::SearchHistoryAgain { .. } => "NOT_DONE",
        Refusal::OtherItemRefused { .. } => "OTHER_ITEM_REFUSED",
        Refusal::SessionClosed => "SESSION_CLOSED",
        Refusal::OtherCluster { .. } => "INTERNAL",
        Refusal::OutOfRange { .. } => "OUT_OF_RANGE",
        Refusal::RequestReused { .. } => "REQUEST_REUSED",
        Refusal::RequestForgotten { .. } => "OUTCOME_UNKNOWN",
        Refusal::LevelFalls { .. } => "LEVEL_FALLS",
        Refusal::QuotaExceeded { .. } => "QUOTA_EXCEEDED",
        Refusal::LeaseLost { .. } => "LEASE_LOST",
        Refusal::StepKept { .. } => "STEP_KEPT",
        Refusal::UniqueConflict { .. } => "UNIQUE_CONFLICT",
        Refusal::UnknownSchedule(_) => "SCHEDULE_NOT_FOUND",
        Refusal::ScheduleExists(_) => "SCHEDULE_EXISTS",
        Refusal::UnknownCalendar(_) => "CALENDAR_NOT_FOUND",
        Refusal::TenantSuspended { .. } => "TENANT_SUSPENDED",
        Refusal::TenantNotSuspended(_) => "TENANT_NOT_SUSPENDED",
        Refusal::UnknownWorkflow(_) => "WORKFLOW_NOT_FOUND",
        Refusal::WorkflowConflict(_) => "WORKFLOW_CONFLICT",
        Refusal::WorkflowGoesOn(_) => "WORKFLOW_GOES_ON",
        Refusal::UnknownBatch(_) => "BATCH_NOT_FOUND",
        Refusal::BatchConflict(_) => "BATCH_CONFLICT",
        Refusal::BatchSealed(_) => "BATCH_SEALED",
        Refusal::BatchCancelled(_) => "BATCH_CANCELLED",
        Refusal::EventConflict(_) => "EVENT_CONFLICT",
        Refusal::UnknownEventRule(_) => "EVENT_RULE_NOT_FOUND",
        Refusal::MemoryFull { .. } => "MEMORY_FULL",
        Refusal::BacklogFull { .. } => "BACKLOG_FULL",
        Refusal::NotFound { .. } => "NOT_FOUND",
        Refusal::StepMismatch { .. } => "STEP_MISMATCH",
        Refusal::Deadlock { .. } => "DEADLOCK",
        Refusal::JobFinished { .. } => "JOB_FINISHED",
        Refusal::SignalConflict(_) => "SIGNAL_CONFLICT",
        Refusal::HolderStopping(_) => "HOLDER_STOPPING",
        Refusal::MailboxFull { .. } => "MAILBOX_FULL",
        Refusal::Cluster(refusal) => cluster_reason(refusal),
    }
}

fn cluster_reason(refusal: &ClusterRefusal) -> &'static str {
    match refusal {
        ClusterRefusal::NodeIdUsed { .. } => "NODE_ID_USED",
        ClusterRefusal::UnknownNode { .. } => "NODE_NOT_FOUND",
        ClusterRefusal::NodeRemoved { .. } => "NODE_REMOVED",
        ClusterRefusal::TokenUnknown { .. }
        | ClusterRefusal::TokenExpired { .. }
        | ClusterRefusal::TokenUsed { .. }
        | ClusterRefusal::AddressUnexpected { .. } => "TOKEN_INVALID",
        ClusterRefusal::TooManyTokens { .. } => "TOO_MANY_TOKENS",
        ClusterRefusal::AddressTaken { .. } => "ADDRESS_TAKEN",
        ClusterRefusal::ChangeUnderWay { .. } => "CHANGE_UNDER_WAY",
        ClusterRefusal::NoSuchChange { .. } => "NO_SUCH_CHANGE",
        ClusterRefusal::LastVoter { .. } | ClusterRefusal::LastUndrained { .. } => "LAST_VOTER",
        ClusterRefusal::NotVoter { .. } | ClusterRefusal::AlreadyVoter { .. } => "WRONG_ROLE",
    }
}
