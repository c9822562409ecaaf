//! Audit records and the stored state of the hash chain.

use serde::{Deserialize, Serialize};

use crate::identity::KeyId;
use crate::protocol::ids::{LogIndex, Millis, Name, TenantId, Timestamp};
use crate::protocol::reply::Refusal;

/// How long records are kept unless an operator says otherwise: 90 days.
const KEEP_DEFAULT: Millis = 90 * 24 * 3_600_000;
/// How many bytes of them, likewise: 1 GiB.
const BYTES_DEFAULT: u64 = 1 << 30;
/// Records leave in parts, each about so much of what is kept.
const PARTS: u64 = 64;
/// Commands that are recognised when they are repeated.
const RECENT: usize = 1_024;

/// Who asked for what.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuditedCall {
    /// The call, as in the proto: `PauseQueue`.
    pub action: Name,
    /// The caller's key; 0: it showed none.
    pub key: KeyId,
    /// The key's name at that time; `local` without a key.
    pub caller: Name,
    /// Where the call came from: an address, or the node's own socket.
    pub from: Name,
    /// The tenant that it concerns; `*`: the cluster.
    pub tenant: Name,
    /// What it is about: a queue, a job, a node.
    pub object: Name,
    /// The request as text, without payloads.
    pub detail: Name,
    /// By which a repeat of the call is known, as text.
    pub request: Name,
    /// The issuer and subject of the caller's token. Recorded from [`crate::THIRD_RELEASE`] on.
    pub account: Option<(Name, Name)>,
}

/// What came of a call.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AuditOutcome {
    /// It was done.
    Done,
    /// A rule of the core said no.
    Refused(Refusal),
    /// The node that served it said no, or does not know; the reason as programs are told.
    Failed(Name),
}

/// A record of the audit log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuditRecord {
    /// From 1, without gaps.
    pub number: u64,
    /// Log index of the entry that made it.
    pub index: LogIndex,
    /// Replicated time of that entry.
    pub at: Timestamp,
    /// The tenant named in the call, which may have got another owner since; 0: there was none.
    pub tenant: TenantId,
    /// Who asked for what.
    pub call: AuditedCall,
    /// What came of it.
    pub outcome: AuditOutcome,
    /// Calls that it stands for.
    pub count: u32,
    /// See [`Self::hash_after`].
    pub hash: [u8; 32],
    /// The hash of the previous record, so that a filtered export can be verified. `None` if this record has a version 1 hash.
    pub previous: Option<[u8; 32]>,
    /// The time of day that a version 2 hash covers. It is stored because a clock reset changes the time of day of `at`.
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
        let said = (
            self.number,
            self.index,
            self.at,
            self.tenant,
            &self.call,
            &self.outcome,
            self.count,
        );
        // What cannot be encoded cannot be in the log either.
        let encoded = muster_encoding::encode_into(&said, &mut bytes);
        debug_assert_eq!(encoded, Ok(()));
        blake3::hash(&bytes).into()
    }

    /// About how much room it takes.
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

/// Records that leave together.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuditPart {
    /// Number of the first one.
    pub first: u64,
    /// Hash of the record before it.
    pub before: [u8; 32],
    /// Time of the first one.
    pub since: Timestamp,
    /// Time of the last one.
    pub until: Timestamp,
    /// About how much room they take.
    pub bytes: u64,
}

/// The single row of the audit log: where its chain ends, and where what is kept of it begins.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuditRow {
    /// Number of the last record; 0: there was none yet.
    pub last: u64,
    /// Its hash.
    pub hash: [u8; 32],
    /// What is kept, oldest first.
    pub parts: Vec<AuditPart>,
    /// How long records are kept; 0: 90 days.
    pub keep: Millis,
    /// How many bytes of them; 0: 1 GiB.
    pub bytes_max: u64,
    /// Hashes of the commands recorded last, each at its number modulo the length.
    pub recent: Vec<u64>,
}

impl AuditRow {
    /// How long records are kept.
    pub fn keep(&self) -> Millis {
        if self.keep == 0 { KEEP_DEFAULT } else { self.keep }
    }

    /// About how many bytes of them are kept.
    pub fn bytes_max(&self) -> u64 {
        if self.bytes_max == 0 {
            BYTES_DEFAULT
        } else {
            self.bytes_max
        }
    }

    /// Number of the oldest record; one more than the last if there is none.
    pub fn first(&self) -> u64 {
        self.parts.first().map_or(self.last + 1, |part| part.first)
    }

    /// Hash of the record before the oldest one, on which the chain stands.
    pub fn before(&self) -> [u8; 32] {
        self.parts.first().map_or(self.hash, |part| part.before)
    }

    /// About how much room the records take.
    pub fn bytes(&self) -> u64 {
        self.parts.iter().map(|part| part.bytes).sum()
    }

    pub(super) fn knows(&self, command: u64) -> bool {
        self.recent.contains(&command)
    }

    pub(super) fn add(&mut self, record: &AuditRecord, command: u64) {
        let (now, room, span) = (record.at, self.bytes_max() / PARTS, self.keep() / PARTS);
        let is_full = |part: &AuditPart| part.bytes >= room || part.since.saturating_add(span) <= now;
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
        let place = (record.number % RECENT as u64) as usize;
        if place >= self.recent.len() {
            self.recent.resize(place + 1, 0);
        }
        self.recent[place] = command;
    }

    /// Whether the oldest part is to leave: it is too old, or there is too much.
    pub(super) fn is_overdue(&self, now: Timestamp) -> bool {
        let is_old = |part: &AuditPart| part.until.saturating_add(self.keep()) <= now;
        self.parts.first().is_some_and(is_old) || (self.parts.len() > 1 && self.bytes() > self.bytes_max())
    }

    pub(super) fn check(&self) -> Result<(), String> {
        let firsts: Vec<u64> = self.parts.iter().map(|part| part.first).collect();
        let in_order = firsts.is_sorted_by(|a, b| a < b) && firsts.last().is_none_or(|first| *first <= self.last);
        let in_time = self.parts.iter().all(|part| part.since <= part.until)
            && self.parts.is_sorted_by(|a, b| a.until <= b.since);
        if in_order && in_time && self.recent.len() <= RECENT {
            return Ok(());
        }
        Err(format!("parts of the audit log up to {}: {:?}", self.last, self.parts))
    }
}
