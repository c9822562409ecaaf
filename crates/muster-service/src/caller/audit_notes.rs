//! Audit records for calls that are logged after the response has been sent.
//!
//! A caller's first such call is recorded within a second. Similar calls are aggregated over increasing intervals, so a
//! flood of calls produces only a few records.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use muster_core::{AuditCommand, AuditNote, AuditedCall, Feature, JobRow, JobSpec, KeyId, Name, RequestId, TenantId};
use muster_raft::Raft;
use parking_lot::Mutex;
use tokio::task::JoinHandle;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::caller::access::Access;
use crate::caller::audit_context::{AuditContext, TEXT_MAX};
use crate::errors::{Code, Error, Reason};

/// The interval at which buffered audit records that are due are written to the audit log.
const PERIOD: Duration = Duration::from_secs(1);
/// The timeout for one write of buffered audit records. A failed write is retried.
const TIMEOUT: Duration = Duration::from_secs(5);
/// The minimum and maximum interval between two audit records that aggregate similar calls. The interval doubles after
/// each record.
const WAIT: Duration = Duration::from_secs(10);
const WAIT_MAX: Duration = Duration::from_mins(1);
/// The maximum interval between two audit records that aggregate similar denied calls.
const WAIT_DENIED: Duration = Duration::from_hours(1);
/// The maximum number of groups of similar calls that are buffered for the audit log. Further calls are aggregated in a
/// catch-all group.
const GROUPS_MAX: usize = 1_000;

/// The maximum number of audit records that list the objects read by one group of similar calls in one interval.
/// Further calls are only counted, so that a reader cannot flood the log.
const RECORDS_MAX: usize = 40;
/// The maximum number of buffered audit records in one Raft command.
const NOTES_MAX: usize = 200;
/// The timeout for writing the buffered audit records at shutdown.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(1);

/// Identifies a group of similar calls that share an audit record: the key id, the caller's name and address, the
/// method, the tenant's name and id, the failure reason, and the account of a token's holder.
type GroupKey = (
    KeyId,
    Name,
    Name,
    Name,
    Name,
    Option<TenantId>,
    Name,
    Option<(Name, Name)>,
);

/// Similar calls by one caller that are aggregated before they are written to the audit log.
struct CallGroup {
    note: AuditNote,
    /// Earlier audit records of this group that are not written yet, and whose lists of objects are full.
    full: Vec<AuditNote>,
    /// The time at which the group's calls are next written to the audit log. The group is removed if it has no calls
    /// by then.
    due: Instant,
    wait: Duration,
}

/// The calls that have not been written to the audit log yet. Cheap to clone.
#[derive(Clone, Default)]
pub(crate) struct Notes(Arc<Mutex<BTreeMap<GroupKey, CallGroup>>>);

/// A handle to the task that writes a node's buffered audit records, such as those of reads and denied calls.
pub struct Writer {
    notes: Notes,
    raft: Raft,
    task: JoinHandle<()>,
}

impl Writer {
    /// Waits for the write in progress, and then writes the audit records buffered since. Call this after the node has
    /// stopped accepting calls.
    pub async fn finish(self) {
        let _late = tokio::time::timeout(SHUTDOWN_TIMEOUT, self.task).await;
        self.notes.flush(&self.raft).await;
    }
}

impl Notes {
    /// Spawns a task that periodically writes the buffered calls to the audit log. Must be called within a Tokio
    /// runtime.
    ///
    /// The task writes all pending records as soon as shutdown starts, because a cluster that stops as a whole has no
    /// leader a moment later.
    pub(crate) fn spawn_writer(raft: Raft, stopping: CancellationToken) -> (Self, Writer) {
        let notes = Self::default();
        let (task_notes, task_raft) = (notes.clone(), raft.clone());
        let task = tokio::spawn(async move {
            stopping.run_until_cancelled(task_notes.write(&task_raft)).await;
            task_notes.flush(&task_raft).await;
        });
        let writer = Writer {
            notes: notes.clone(),
            raft,
            task,
        };
        (notes, writer)
    }

    /// Buffers a call for the audit log. For `tenant`, see [`AuditNote::tenant`]. `failed` is the reason for the
    /// failure, or empty if the call succeeded.
    pub(crate) fn add(&self, call: AuditedCall, tenant: Option<TenantId>, failed: &str) {
        self.add_at(call, tenant, failed, Instant::now());
    }

    fn add_of(&self, access: &Access, call: AuditedCall, failed: &str) {
        let tenant = access.owner(&call.tenant);
        self.add(call, tenant, failed);
    }

    fn add_at(&self, call: AuditedCall, tenant: Option<TenantId>, failed: &str, now: Instant) {
        let mut groups = self.0.lock();
        let group_key = |call: &AuditedCall, tenant| {
            let (caller, action) = (call.caller.clone(), call.action.clone());
            // Groups of denied calls are retained for a long time, so ignore the address. Otherwise calls from many
            // addresses could fill the table.
            let from = if failed.is_empty() {
                call.from.clone()
            } else {
                "".into()
            };
            (
                call.key,
                caller,
                from,
                action,
                call.tenant.clone(),
                tenant,
                failed.into(),
                call.account.clone(),
            )
        };
        let (call, tenant) = if groups.len() < GROUPS_MAX || groups.contains_key(&group_key(&call, tenant)) {
            (call, tenant)
        } else {
            let others = AuditedCall {
                key: 0,
                caller: "others".into(),
                from: "".into(),
                action: "".into(),
                tenant: "*".into(),
                object: "".into(),
                detail: "".into(),
                request: "".into(),
                account: None,
            };
            (others, None)
        };
        let group = groups.entry(group_key(&call, tenant)).or_insert_with(|| CallGroup {
            note: AuditNote {
                call: AuditedCall {
                    object: "".into(),
                    ..call.clone()
                },
                failed: failed.into(),
                count: 0,
                tenant,
            },
            full: Vec::new(),
            due: now,
            wait: WAIT,
        });
        let note = &mut group.note;
        let is_new = !call.object.is_empty() && !note.call.object.split(' ').any(|named| named == &*call.object);
        if note.count == 0 {
            note.call = call;
        } else if is_new && note.call.object.len() + call.object.len() < TEXT_MAX {
            note.call.object = format!("{} {}", note.call.object, call.object).trim_start().into();
        } else if is_new && failed.is_empty() && group.full.len() + 1 < RECORDS_MAX {
            group.full.push(note.clone());
            (note.call, note.count) = (call, 0);
        }
        note.count = note.count.saturating_add(1);
    }

    /// Removes and returns the buffered audit records that are due to be written.
    fn take(&self, now: Instant) -> Vec<AuditNote> {
        let mut taken = Vec::new();
        self.0.lock().retain(|_, group| {
            if now < group.due {
                return true;
            }
            if group.note.count == 0 {
                return false;
            }
            taken.append(&mut group.full);
            taken.push(group.note.clone());
            group.note.count = 0;
            group.due = now + group.wait;
            let longest = if group.note.failed.is_empty() {
                WAIT_MAX
            } else {
                WAIT_DENIED
            };
            group.wait = (2 * group.wait).min(longest);
            true
        });
        taken
    }

    async fn write(&self, raft: &Raft) {
        loop {
            tokio::time::sleep(PERIOD).await;
            record(raft, self.take(Instant::now())).await;
        }
    }

    /// Writes all buffered audit records, whether or not they are due.
    async fn flush(&self, raft: &Raft) {
        let all = record(raft, self.take(Instant::now() + WAIT_DENIED));
        if tokio::time::timeout(SHUTDOWN_TIMEOUT, all).await.is_err() {
            tracing::warn!(
                "recent reads and denied calls may be missing from the audit log: no leader accepted them in time"
            );
        }
    }

    /// Buffers the audit record of a completed call. Skips a call that proposed a command, which is recorded with that
    /// command, and a call that was malformed or found nothing.
    pub(crate) fn call_completed(&self, audit: AuditContext, error: Option<&Error>) {
        let Some((call, access)) = audit.unproposed() else {
            return;
        };
        match error.map(Error::reason) {
            None => self.add_of(access, call, ""),
            Some(reason @ (Reason::NotPermitted | Reason::OutcomeUnknown)) => {
                self.add_of(access, call, reason.as_str());
            }
            Some(_) => {}
        }
    }

    /// Buffers the audit record of a streaming or waiting call that has started or was denied.
    pub(crate) fn call_started(&self, access: &Access, error: Option<&Error>) {
        match error.map(|error| error.reason().code()) {
            None => self.add_of(access, access.audited(), ""),
            Some(Code::PermissionDenied) => self.add_of(access, access.audited(), Reason::NotPermitted.as_str()),
            Some(_) => {}
        }
    }

    /// Buffers an audit record that the caller read a job's payload, result or other data, if the job has any.
    pub(crate) fn record_job_read(&self, access: &Access, job: &JobRow) {
        let mut hooks = job.spec.extras.iter().flat_map(|extras| extras.hooks());
        if hooks.all(|hook| hook.payload.data.is_empty())
            && job.spec.payload.data.is_empty()
            && job.spec.blob().is_none()
            && job.spec.wait().is_none()
            && job.steps.is_empty()
            && job.result.is_empty()
        {
            return;
        }
        self.record_payload_read(access, &job.spec.id.to_string());
    }

    /// Returns whether the caller may see the job payload of a schedule or a similar object, and records the read in
    /// the audit log if so.
    pub(crate) fn may_show(&self, access: &Access, object: &str, job: &JobSpec) -> bool {
        let may = access.sees_payloads();
        if may && !job.payload.data.is_empty() {
            self.record_payload_read(access, object);
        }
        may
    }

    fn record_payload_read(&self, access: &Access, object: &str) {
        let call = AuditedCall {
            object: object.into(),
            ..access.audited()
        };
        self.add_of(access, call, "");
    }
}

async fn record(raft: &Raft, notes: Vec<AuditNote>) {
    if notes.is_empty() || raft.is_read_only() || !raft.read(|core| core.has(Feature::AuditLog)) {
        return;
    }
    for notes in notes.chunks(NOTES_MAX) {
        let (request, notes) = (RequestId(rand::random()), notes.to_vec());
        let command = AuditCommand::Note { request, notes };
        // Retry until a leader accepts the command or the node stops. The records that accumulate meanwhile are
        // bounded, and the request id deduplicates retries.
        while raft
            .propose(command.clone().into(), Instant::now() + TIMEOUT)
            .await
            .is_err()
        {
            tokio::time::sleep(PERIOD).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn call(key: KeyId, object: &str) -> AuditedCall {
        AuditedCall {
            action: "GetJob".into(),
            key,
            caller: "ada".into(),
            from: "".into(),
            tenant: "shop".into(),
            object: object.into(),
            detail: "".into(),
            request: "".into(),
            account: None,
        }
    }

    #[test]
    fn first_call_is_written_immediately_and_later_calls_aggregated() {
        let (notes, start) = (Notes::default(), Instant::now());
        let after = |seconds| start + Duration::from_secs(seconds);
        notes.add_at(call(1, "a"), None, "", start);
        notes.add_at(call(2, "a"), None, "", start);
        assert_eq!(notes.take(start).len(), 2);
        for object in ["b", "c", "d"] {
            notes.add_at(call(1, object), None, "", after(1));
        }
        assert_eq!(notes.take(after(9)), []);
        let [note] = &notes.take(after(10))[..] else {
            panic!("one")
        };
        assert_eq!((note.count, &*note.call.object), (3, "b c d"));
        // The idle group is removed, so the next call counts as a first call again.
        assert_eq!(notes.take(after(30)), []);
        assert!(notes.0.lock().is_empty());
    }

    #[test]
    fn records_list_every_job_read_and_reader_address() {
        let (notes, start) = (Notes::default(), Instant::now());
        let ids: Vec<String> = (0..500).map(|number| format!("{number:036}")).collect();
        for id in &ids {
            notes.add_at(call(1, id), None, "", start);
        }
        let taken = notes.take(start);
        let named: Vec<&str> = taken.iter().flat_map(|note| note.call.object.split(' ')).collect();
        assert_eq!(named, ids);
        let elsewhere = AuditedCall {
            from: "192.0.2.7".into(),
            ..call(1, "a")
        };
        notes.add_at(elsewhere.clone(), None, "", start);
        assert_eq!(notes.take(start)[0].call, elsewhere);
    }

    #[test]
    fn flood_of_calls_produces_few_records() {
        let (notes, start) = (Notes::default(), Instant::now());
        let mut written = 0;
        for second in 0..24 * 3_600 {
            let now = start + Duration::from_secs(second);
            for _ in 0..3 {
                notes.add_at(call(1, "a"), None, "NOT_PERMITTED", now);
            }
            written += notes.take(now).len();
        }
        assert!(written < 40, "{written}");
        let notes = Notes::default();
        for key in 0..5_000 {
            notes.add_at(call(key, "a"), None, "NOT_PERMITTED", start);
        }
        let taken = notes.take(start);
        assert_eq!(taken.len(), GROUPS_MAX + 1);
        assert_eq!(taken.iter().map(|note| note.count).sum::<u32>(), 5_000, "none is lost");
    }
}
