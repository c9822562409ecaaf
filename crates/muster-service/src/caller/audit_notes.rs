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

/// How often notes are written.
const PERIOD: Duration = Duration::from_secs(1);
/// Longest time for that; what was not written is tried again.
const TIMEOUT: Duration = Duration::from_secs(5);
/// Shortest and longest time between two records of calls that are alike. Each is twice as long as the one before.
const WAIT: Duration = Duration::from_secs(10);
const WAIT_MAX: Duration = Duration::from_mins(1);
/// Longest time between two records of calls that were denied.
const WAIT_DENIED: Duration = Duration::from_hours(1);
/// Sorts of calls that are told apart. Further ones are recorded together.
const SORTS_MAX: usize = 1_000;

/// Records of one sort and time that name what was shown. Further calls are counted only, so that no reader floods the log.
const RECORDS_MAX: usize = 40;
/// Notes in one command.
const NOTES_MAX: usize = 200;
/// For what is gathered when the node stops.
const LAST_TIMEOUT: Duration = Duration::from_secs(1);

/// What tells calls apart: the key, its name and address, the call, the tenant by name and id, why it was not done, and the
/// account of a token's holder.
type Sort = (
    KeyId,
    Name,
    Name,
    Name,
    Name,
    Option<TenantId>,
    Name,
    Option<(Name, Name)>,
);

/// Calls of one sort.
struct Gathered {
    note: AuditNote,
    /// Earlier notes, whose lists of objects are full.
    full: Vec<AuditNote>,
    /// When they are written, or forgotten if there are none.
    due: Instant,
    wait: Duration,
}

/// Calls that no record tells of yet. Cheap to clone.
#[derive(Clone, Default)]
pub(crate) struct Notes(Arc<Mutex<BTreeMap<Sort, Gathered>>>);

/// What writes the notes of a node.
pub struct Writer {
    notes: Notes,
    raft: Raft,
    task: JoinHandle<()>,
}

impl Writer {
    /// The node takes no more calls: waits for what is being written, and writes what has come since.
    pub async fn finish(self) {
        let _late = tokio::time::timeout(LAST_TIMEOUT, self.task).await;
        self.notes.flush(&self.raft).await;
    }
}

impl Notes {
    /// Writes notes until the node begins to stop, and then all that is gathered: a cluster that stops as a whole has no leader a moment
    /// later. Call within a tokio runtime.
    pub(crate) fn keep(raft: Raft, stopping: CancellationToken) -> (Self, Writer) {
        let notes = Self::default();
        let (kept, leader) = (notes.clone(), raft.clone());
        let task = tokio::spawn(async move {
            stopping.run_until_cancelled(kept.write(&leader)).await;
            kept.flush(&leader).await;
        });
        let writer = Writer {
            notes: notes.clone(),
            raft,
            task,
        };
        (notes, writer)
    }

    /// `tenant`: see [`AuditNote::tenant`]. `failed`: why it was not done; empty: it was.
    pub(crate) fn add(&self, call: AuditedCall, tenant: Option<TenantId>, failed: &str) {
        self.add_at(call, tenant, failed, Instant::now());
    }

    fn add_of(&self, access: &Access, call: AuditedCall, failed: &str) {
        let tenant = access.owner(&call.tenant);
        self.add(call, tenant, failed);
    }

    fn add_at(&self, call: AuditedCall, tenant: Option<TenantId>, failed: &str, now: Instant) {
        let mut sorts = self.0.lock();
        let sort = |call: &AuditedCall, tenant| {
            let (caller, action) = (call.caller.clone(), call.action.clone());
            // Denied calls are kept for long: those of many addresses must not fill the table.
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
        let (call, tenant) = if sorts.len() < SORTS_MAX || sorts.contains_key(&sort(&call, tenant)) {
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
        let gathered = sorts.entry(sort(&call, tenant)).or_insert_with(|| Gathered {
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
        let note = &mut gathered.note;
        let is_new = !call.object.is_empty() && !note.call.object.split(' ').any(|named| named == &*call.object);
        if note.count == 0 {
            note.call = call;
        } else if is_new && note.call.object.len() + call.object.len() < TEXT_MAX {
            note.call.object = format!("{} {}", note.call.object, call.object).trim_start().into();
        } else if is_new && failed.is_empty() && gathered.full.len() + 1 < RECORDS_MAX {
            gathered.full.push(note.clone());
            (note.call, note.count) = (call, 0);
        }
        note.count = note.count.saturating_add(1);
    }

    /// Takes what is to be written now.
    fn take(&self, now: Instant) -> Vec<AuditNote> {
        let mut taken = Vec::new();
        self.0.lock().retain(|_, gathered| {
            if now < gathered.due {
                return true;
            }
            if gathered.note.count == 0 {
                return false;
            }
            taken.append(&mut gathered.full);
            taken.push(gathered.note.clone());
            gathered.note.count = 0;
            gathered.due = now + gathered.wait;
            let longest = if gathered.note.failed.is_empty() {
                WAIT_MAX
            } else {
                WAIT_DENIED
            };
            gathered.wait = (2 * gathered.wait).min(longest);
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

    /// Writes all that is gathered, whether it is due or not.
    async fn flush(&self, raft: &Raft) {
        let all = record(raft, self.take(Instant::now() + WAIT_DENIED));
        if tokio::time::timeout(LAST_TIMEOUT, all).await.is_err() {
            tracing::warn!(
                "recent reads and denied calls may be missing from the audit log: no leader accepted them in time"
            );
        }
    }

    /// An ordinary call was answered. What it proposed is recorded; a call that is malformed or finds nothing is not worth it.
    pub(crate) fn ended(&self, asked: AuditContext, error: Option<&Error>) {
        let Some((call, access)) = asked.unproposed() else {
            return;
        };
        match error.map(Error::reason) {
            None => self.add_of(access, call, ""),
            Some(reason @ (Reason::NotPermitted | Reason::OutcomeUnknown)) => {
                self.add_of(access, call, reason.as_str())
            }
            Some(_) => {}
        }
    }

    /// A call that lasts has begun, or was refused.
    pub(crate) fn begun(&self, access: &Access, error: Option<&Error>) {
        match error.map(|error| error.reason().code()) {
            None => self.add_of(access, access.audited(), ""),
            Some(Code::PermissionDenied) => self.add_of(access, access.audited(), Reason::NotPermitted.as_str()),
            Some(_) => {}
        }
    }

    /// A job is shown with its data.
    pub(crate) fn shown(&self, access: &Access, job: &JobRow) {
        let on_cancel = job.spec.extras.as_ref().and_then(|extras| extras.on_cancel.as_ref());
        if on_cancel.is_none_or(|next| next.payload.data.is_empty())
            && job.spec.payload.data.is_empty()
            && job.spec.blob().is_none()
            && job.spec.wait().is_none()
            && job.steps.is_empty()
            && job.result.is_empty()
        {
            return;
        }
        self.payload_shown(access, &job.spec.id.to_string());
    }

    /// Whether the payload of a schedule or the like may be shown. If so, that is noted.
    pub(crate) fn may_show(&self, access: &Access, object: &str, job: &JobSpec) -> bool {
        let may = access.sees_payloads();
        if may && !job.payload.data.is_empty() {
            self.payload_shown(access, object);
        }
        may
    }

    fn payload_shown(&self, access: &Access, object: &str) {
        let call = AuditedCall {
            object: object.into(),
            ..access.audited()
        };
        self.add_of(access, call, "");
    }
}

async fn record(raft: &Raft, notes: Vec<AuditNote>) {
    if notes.is_empty() || !raft.read(|core| core.has(Feature::AuditLog)) {
        return;
    }
    for notes in notes.chunks(NOTES_MAX) {
        let (request, notes) = (RequestId(rand::random()), notes.to_vec());
        let command = AuditCommand::Note { request, notes };
        // Until a leader takes it or the node stops: what is gathered meanwhile is bounded. The same again is known by its id.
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
    fn the_first_call_is_written_at_once_and_further_ones_together() {
        let (notes, begun) = (Notes::default(), Instant::now());
        let after = |seconds| begun + Duration::from_secs(seconds);
        notes.add_at(call(1, "a"), None, "", begun);
        notes.add_at(call(2, "a"), None, "", begun);
        assert_eq!(notes.take(begun).len(), 2);
        for object in ["b", "c", "d"] {
            notes.add_at(call(1, object), None, "", after(1));
        }
        assert_eq!(notes.take(after(9)), []);
        let [note] = &notes.take(after(10))[..] else {
            panic!("one")
        };
        assert_eq!((note.count, &*note.call.object), (3, "b c d"));
        // Nothing came any more, so the next one is a first one.
        assert_eq!(notes.take(after(30)), []);
        assert!(notes.0.lock().is_empty());
    }

    #[test]
    fn each_job_that_is_shown_is_named_with_the_address_of_its_reader() {
        let (notes, begun) = (Notes::default(), Instant::now());
        let ids: Vec<String> = (0..500).map(|number| format!("{number:036}")).collect();
        for id in &ids {
            notes.add_at(call(1, id), None, "", begun);
        }
        let taken = notes.take(begun);
        let named: Vec<&str> = taken.iter().flat_map(|note| note.call.object.split(' ')).collect();
        assert_eq!(named, ids);
        let elsewhere = AuditedCall {
            from: "192.0.2.7".into(),
            ..call(1, "a")
        };
        notes.add_at(elsewhere.clone(), None, "", begun);
        assert_eq!(notes.take(begun)[0].call, elsewhere);
    }

    #[test]
    fn a_flood_becomes_a_few_records() {
        let (notes, begun) = (Notes::default(), Instant::now());
        let mut written = 0;
        for second in 0..24 * 3_600 {
            let now = begun + Duration::from_secs(second);
            for _ in 0..3 {
                notes.add_at(call(1, "a"), None, "NOT_PERMITTED", now);
            }
            written += notes.take(now).len();
        }
        assert!(written < 40, "{written}");
        let notes = Notes::default();
        for key in 0..5_000 {
            notes.add_at(call(key, "a"), None, "NOT_PERMITTED", begun);
        }
        let taken = notes.take(begun);
        assert_eq!(taken.len(), SORTS_MAX + 1);
        assert_eq!(taken.iter().map(|note| note.count).sum::<u32>(), 5_000, "none is lost");
    }
}
