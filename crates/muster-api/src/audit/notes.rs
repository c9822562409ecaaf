//! Calls that are recorded after they were answered.
//!
//! The first of a caller is written within a second. Further ones alike are gathered, the longer the more there are, so that a flood of calls
//! becomes a few records.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use muster_core::{
    AuditCommand, AuditNote, AuditedCall, Core, JobRow, JobSpec, KeyId, Name, RequestId, SECOND_RELEASE,
};
use muster_raft::Raft;
use parking_lot::Mutex;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tonic::{Code, Status};

use super::asked::{Asked, TEXT_MAX};
use crate::errors::Error;
use crate::identity::Access;
use crate::reason::Reason;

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

/// What tells calls apart: the key, its name, the call, the tenant, and why it was not done.
type Sort = (KeyId, Name, Name, Name, Name);

/// Calls of one sort.
struct Gathered {
    note: AuditNote,
    /// When they are written, or forgotten if there are none.
    due: Instant,
    wait: Duration,
}

/// Calls that no record tells of yet. Cheap to clone.
#[derive(Clone, Default)]
pub(crate) struct Notes(Arc<Mutex<BTreeMap<Sort, Gathered>>>);

impl Notes {
    /// Writes notes until the node stops. Call within a tokio runtime.
    pub(crate) fn keep(raft: Raft, stopping: CancellationToken) -> Self {
        let notes = Self::default();
        let kept = notes.clone();
        tokio::spawn(async move { stopping.run_until_cancelled(kept.write(&raft)).await });
        notes
    }

    /// `failed`: why it was not done; empty: it was.
    pub(crate) fn add(&self, call: AuditedCall, failed: &str) {
        self.add_at(call, failed, Instant::now());
    }

    fn add_at(&self, call: AuditedCall, failed: &str, now: Instant) {
        let mut sorts = self.0.lock();
        let sort = |call: &AuditedCall| {
            let (caller, action) = (call.caller.clone(), call.action.clone());
            (call.key, caller, action, call.tenant.clone(), failed.into())
        };
        let call = if sorts.len() < SORTS_MAX || sorts.contains_key(&sort(&call)) {
            call
        } else {
            AuditedCall {
                key: 0,
                caller: "others".into(),
                from: "".into(),
                action: "".into(),
                tenant: "*".into(),
                object: "".into(),
                detail: "".into(),
                request: "".into(),
            }
        };
        let gathered = sorts.entry(sort(&call)).or_insert_with(|| Gathered {
            note: AuditNote {
                call: AuditedCall {
                    object: "".into(),
                    ..call.clone()
                },
                failed: failed.into(),
                count: 0,
            },
            due: now,
            wait: WAIT,
        });
        let note = &mut gathered.note;
        if note.count == 0 {
            note.call = call;
        } else if !call.object.is_empty()
            && !note.call.object.split(' ').any(|named| named == &*call.object)
            && note.call.object.len() + call.object.len() < TEXT_MAX
        {
            note.call.object = format!("{} {}", note.call.object, call.object).trim_start().into();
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
            let notes = self.take(Instant::now());
            if notes.is_empty() || raft.read(Core::level) < SECOND_RELEASE {
                continue;
            }
            let request = RequestId(rand::random());
            let command = AuditCommand::Note { request, notes };
            // The same again is known by its id.
            while raft
                .propose(command.clone().into(), Instant::now() + TIMEOUT)
                .await
                .is_err()
            {
                tokio::time::sleep(PERIOD).await;
            }
        }
    }

    /// An ordinary call was answered. What it proposed is recorded; a call that is malformed or finds nothing is not worth it.
    pub(crate) fn ended<A>(&self, asked: Asked, result: &Result<A, Error>) {
        let Some(call) = asked.unproposed() else { return };
        match result.as_ref().map_err(Error::reason) {
            Ok(_) => self.add(call, ""),
            Err(reason @ (Reason::NotPermitted | Reason::OutcomeUnknown)) => self.add(call, reason.as_str()),
            Err(_) => {}
        }
    }

    /// A call that lasts has begun, or was refused.
    pub(crate) fn begun<A>(&self, access: Option<Access>, answer: &Result<A, Status>) {
        let Some(access) = access.filter(Access::is_audited) else {
            return;
        };
        match answer {
            Ok(_) => self.add(access.audited(), ""),
            Err(status) if status.code() == Code::PermissionDenied => {
                self.add(access.audited(), Reason::NotPermitted.as_str());
            }
            Err(_) => {}
        }
    }

    /// A job is shown with its data.
    pub(crate) fn shown(&self, access: &Access, job: &JobRow) {
        let has_event = job.spec.wait().is_some_and(|wait| wait.event.is_some());
        if !has_event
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
        self.add(call, "");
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
        }
    }

    #[test]
    fn the_first_call_is_written_at_once_and_further_ones_together() {
        let (notes, begun) = (Notes::default(), Instant::now());
        let after = |seconds| begun + Duration::from_secs(seconds);
        notes.add_at(call(1, "a"), "", begun);
        notes.add_at(call(2, "a"), "", begun);
        assert_eq!(notes.take(begun).len(), 2);
        for object in ["b", "c", "d"] {
            notes.add_at(call(1, object), "", after(1));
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
    fn a_flood_becomes_a_few_records() {
        let (notes, begun) = (Notes::default(), Instant::now());
        let mut written = 0;
        for second in 0..24 * 3_600 {
            let now = begun + Duration::from_secs(second);
            for _ in 0..3 {
                notes.add_at(call(1, "a"), "NOT_PERMITTED", now);
            }
            written += notes.take(now).len();
        }
        assert!(written < 40, "{written}");
        let notes = Notes::default();
        for key in 0..5_000 {
            notes.add_at(call(key, "a"), "NOT_PERMITTED", begun);
        }
        let taken = notes.take(begun);
        assert_eq!(taken.len(), SORTS_MAX + 1);
        assert_eq!(taken.iter().map(|note| note.count).sum::<u32>(), 5_000, "none is lost");
    }
}
