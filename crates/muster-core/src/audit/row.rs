//! Audit records and the stored state of the hash chain.

use serde::{Deserialize, Serialize};

use crate::identity::KeyId;
use crate::protocol::ids::{LogIndex, Millis, Name, TenantId, Timestamp};
use crate::protocol::reply::Refusal;

/// The default retention period of audit records: 90 days.
const RETENTION_DEFAULT: Millis = 90 * 24 * 3_600_000;
/// The default size limit of the audit log: 1 GiB.
const BYTES_DEFAULT: u64 = 1 << 30;
/// Audit records expire in segments called parts. Each part covers about `1 / PARTS` of the audit log's retention
/// period or size limit.
const PARTS: u64 = 64;
/// The number of recently audited commands that are remembered, so that a duplicate does not create a second audit
/// record.
const RECENT_COMMANDS: usize = 1_024;

/// The caller and the request of an audited call.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuditedCall {
    /// The name of the RPC, such as `PauseQueue`.
    pub action: Name,
    /// The id of the caller's API key; 0 if it presented none.
    pub key: KeyId,
    /// The name of the caller's API key at the time of the call; `local` if there was no key.
    pub caller: Name,
    /// The source of the call: a network address, or the node's local socket.
    pub from: Name,
    /// The tenant that the call applies to; `*` for the cluster.
    pub tenant: Name,
    /// The object of the call, such as a queue, job or node.
    pub object: Name,
    /// The request as text, without payloads.
    pub detail: Name,
    /// The request id as text, by which a retry of the call is recognised.
    pub request: Name,
    /// The issuer and subject of the caller's token. Recorded from [`crate::THIRD_RELEASE`] on.
    pub account: Option<(Name, Name)>,
}

impl AuditedCall {
    /// The action with which the state machine records that it rolled back a worker build because of its failure rate.
    pub const AUTOMATIC_ROLLBACK: &str = "AutomaticRollback";
}

/// The outcome of an audited API call.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AuditOutcome {
    /// The call succeeded.
    Done,
    /// The state machine rejected the call's command.
    Refused(Refusal),
    /// The node that served the call rejected it or does not know the outcome. Contains the API's error reason.
    Failed(Name),
}

/// A record of the audit log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuditRecord {
    /// The record's number. Numbers start at 1 and have no gaps.
    pub number: u64,
    /// The log index of the entry that created the record.
    pub index: LogIndex,
    /// The timestamp of the log entry that created the record.
    pub at: Timestamp,
    /// The id of the tenant named in the call, because the name may be reused later; 0 if there was no such tenant.
    pub tenant: TenantId,
    /// The caller and the request of the API call that this record describes.
    pub call: AuditedCall,
    /// The outcome of the call.
    pub outcome: AuditOutcome,
    /// The number of API calls, with the same caller and outcome, that the record represents.
    pub count: u32,
    /// The record's hash; see [`Self::hash_after`].
    pub hash: [u8; 32],
    /// The hash of the previous record, so that a filtered export can be verified. `None` if this record has the older
    /// (version 1) hash, which covers its stored encoding.
    pub previous: Option<[u8; 32]>,
    /// The record's wall-clock time, which the exportable (version 2) hash covers. It is stored because a clock reset
    /// changes the wall-clock time that corresponds to `at`.
    pub time_of_day: Timestamp,
}

impl AuditRecord {
    /// Computes the record's hash, given the hash of the previous record. Version 1 is BLAKE3 over the stored encoding. Version 2,
    /// from [`crate::THIRD_RELEASE`] on, is SHA-256 over the exported fields.
    pub fn hash_after(&self, before: &[u8; 32]) -> [u8; 32] {
        if self.previous.is_some() {
            return self.export_hash(before);
        }
        let mut bytes = before.to_vec();
        let fields = (
            self.number,
            self.index,
            self.at,
            self.tenant,
            &self.call,
            &self.outcome,
            self.count,
        );
        // A value that cannot be encoded could not have been in the log.
        let encoded = muster_encoding::encode_into(&fields, &mut bytes);
        debug_assert_eq!(encoded, Ok(()));
        blake3::hash(&bytes).into()
    }

    /// Returns the record's approximate size in bytes.
    pub(super) fn bytes(&self) -> u64 {
        let call = &self.call;
        let texts = [
            &call.action,
            &call.caller,
            &call.from,
            &call.tenant,
            &call.object,
            &call.detail,
            &call.request,
        ];
        let account = call
            .account
            .as_ref()
            .map_or(0, |(issuer, subject)| issuer.len() + subject.len());
        let link = if self.previous.is_some() { 40 } else { 0 };
        100 + link + account as u64 + texts.iter().map(|text| text.len() as u64).sum::<u64>()
    }
}

/// A segment of consecutive audit records that expire together.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuditPart {
    /// The sequence number of the first audit record in this segment.
    pub first: u64,
    /// The hash of the audit record that precedes this segment.
    pub before: [u8; 32],
    /// The time of the first audit record in this segment.
    pub since: Timestamp,
    /// The time of the last audit record in this segment.
    pub until: Timestamp,
    /// The approximate size of this segment's audit records, in bytes.
    pub bytes: u64,
}

/// The single row of the audit log, which stores the end of the hash chain and the range of retained records.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuditRow {
    /// The sequence number of the last audit record; 0 if there has been none.
    pub last: u64,
    /// The hash of the last record.
    pub hash: [u8; 32],
    /// The segments of audit records that are still retained, oldest first. Each segment expires as a whole.
    pub parts: Vec<AuditPart>,
    /// How long audit records are retained; 0 means 90 days.
    pub keep: Millis,
    /// The size limit of the audit log in bytes; 0 means 1 GiB.
    pub bytes_max: u64,
    /// The hashes of the most recently audited commands, for detecting duplicates. It is a ring buffer, indexed by
    /// record number modulo its capacity.
    pub recent: Vec<u64>,
}

impl AuditRow {
    /// Returns how long audit records are retained, with the default applied.
    pub fn keep(&self) -> Millis {
        if self.keep == 0 { RETENTION_DEFAULT } else { self.keep }
    }

    /// Returns the audit log's approximate size limit in bytes, with the default applied.
    pub fn bytes_max(&self) -> u64 {
        if self.bytes_max == 0 {
            BYTES_DEFAULT
        } else {
            self.bytes_max
        }
    }

    /// Returns the number of the oldest retained record, or `last + 1` if there is none.
    pub fn first(&self) -> u64 {
        self.parts.first().map_or(self.last + 1, |part| part.first)
    }

    /// Returns the hash that precedes the oldest retained record, from which the chain is verified.
    pub fn before(&self) -> [u8; 32] {
        self.parts.first().map_or(self.hash, |part| part.before)
    }

    /// Returns the approximate size of the retained records in bytes.
    pub fn bytes(&self) -> u64 {
        self.parts.iter().map(|part| part.bytes).sum()
    }

    pub(super) fn knows(&self, command: u64) -> bool {
        self.recent.contains(&command)
    }

    pub(super) fn add(&mut self, record: &AuditRecord, command: Option<u64>) {
        let (now, part_bytes_max, span) = (record.at, self.bytes_max() / PARTS, self.keep() / PARTS);
        let is_full = |part: &AuditPart| part.bytes >= part_bytes_max || part.since.saturating_add(span) <= now;
        if self.parts.last().is_none_or(is_full) {
            self.parts.push(AuditPart {
                first: record.number,
                before: self.hash,
                since: now,
                until: now,
                bytes: 0,
            });
        }
        if let Some(part) = self.parts.last_mut() {
            part.until = now;
            part.bytes += record.bytes();
        }
        (self.last, self.hash) = (record.number, record.hash);
        let Some(command) = command else { return };
        let slot = (record.number % RECENT_COMMANDS as u64) as usize;
        if slot >= self.recent.len() {
            self.recent.resize(slot + 1, 0);
        }
        self.recent[slot] = command;
    }

    /// Returns whether the oldest segment of audit records must expire, because it is too old or the audit log is too
    /// large.
    pub(super) fn is_overdue(&self, now: Timestamp) -> bool {
        let is_old = |part: &AuditPart| part.until.saturating_add(self.keep()) <= now;
        self.parts.first().is_some_and(is_old) || (self.parts.len() > 1 && self.bytes() > self.bytes_max())
    }

    pub(super) fn check(&self) -> Result<(), String> {
        let firsts: Vec<u64> = self.parts.iter().map(|part| part.first).collect();
        let in_order = firsts.is_sorted_by(|a, b| a < b) && firsts.last().is_none_or(|first| *first <= self.last);
        let in_time = self.parts.iter().all(|part| part.since <= part.until)
            && self.parts.is_sorted_by(|a, b| a.until <= b.since);
        if in_order && in_time && self.recent.len() <= RECENT_COMMANDS {
            return Ok(());
        }
        Err(format!("parts of the audit log up to {}: {:?}", self.last, self.parts))
    }
}
