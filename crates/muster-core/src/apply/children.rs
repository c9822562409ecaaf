//! Completes a job and enqueues its children atomically.

use bytes::Bytes;

use super::report::Ending;
use crate::batch::Entrance;
use crate::collections::refs::JobRef;
use crate::core::Core;
use crate::jobs::job::{JobError, JobSpec, JobState, Origin};
use crate::memory::Claim;
use crate::protocol::ids::LeaseId;
use crate::protocol::reply::Refusal;

/// The error class of an attempt that failed because one of its child jobs was rejected.
pub const CHILD_REFUSED: &str = "ChildRefused";

impl Core {
    /// Ends the current attempt, whose worker reported success with child jobs. Returns the job's resulting state.
    pub(super) fn succeed_with(
        &mut self,
        number: JobRef,
        result: Bytes,
        mut children: Vec<JobSpec>,
        reported: (LeaseId, u64),
    ) -> JobState {
        children.retain_mut(|child| self.adopt(number, child));
        if let Some((at, refusal)) =
            self.as_children_of(number, Claim::Wait, |core| core.first_refusal(&children, Some(number)))
        {
            return self.end_attempt(
                number,
                refused(at, &refusal, &self.refusal_text(&refusal)),
                Some(reported),
            );
        }
        // Finish the parent first, because the children may need its quota or its unique key.
        let state = self.end_attempt(number, Ending::Succeeded(result), Some(reported));
        for child in children {
            self.with_claim(Claim::Wait, |core| core.enqueue_admitted(child));
        }
        state
    }

    /// Prepares `child` as the child of the running job at position `number`.
    pub(crate) fn link_to_parent(&self, number: JobRef, child: &mut JobSpec) {
        let parent = &self.jobs[number].spec;
        child.tenant.clone_from(&parent.tenant);
        child.origin = Origin::Parent;
        // The child's id was generated for this command, and the lease or the step's name ensures that it is used only once.
        child.history_searched = self.entry.index;
        child.extras.get_or_insert_default().parent = Some(parent.id);
        self.inherit_replay_mark(parent, child);
        self.apply_defaults(child);
    }

    /// Prepares `child` as a job that the success of the job at position `number` enqueues. Returns false if the child
    /// must be dropped because it would join the parent's batch, which is cancelled.
    fn adopt(&self, number: JobRef, child: &mut JobSpec) -> bool {
        self.link_to_parent(number, child);
        let parent = &self.jobs[number].spec;
        let batch = child.batch().or(parent.batch()).map(|place| place.batch);
        let Some(batch) = batch.filter(|batch| parent.is_in_batch(*batch)) else {
            return true;
        };
        child.put_in_batch(batch, Entrance::Inside);
        let row = self
            .tenant_id(&parent.tenant)
            .and_then(|tenant| self.batch(tenant, batch));
        row.is_some_and(|row| !row.cancelled)
    }
}

fn refused(at: usize, refusal: &Refusal, text: &str) -> Ending {
    let error = JobError {
        class: CHILD_REFUSED.into(),
        message: format!("children[{at}]: {text}").into(),
        details: "".into(),
    };
    let retryable = match refusal {
        // These are not the job's fault, so the attempt does not count.
        Refusal::TenantSuspended { .. } | Refusal::MemoryFull(_) | Refusal::BacklogFull(_) => {
            return Ending::Snoozed(0, error);
        }
        Refusal::QuotaExceeded { excess, .. } => excess.retry_after != 0,
        Refusal::UniqueConflict { .. } | Refusal::SearchHistoryAgain { .. } => true,
        _ => false,
    };
    Ending::Failed {
        error,
        retryable,
        retry_after: 0,
    }
}

#[cfg(test)]
mod tests {
    use crate::testing::*;
    use crate::*;

    fn running(parent: JobSpec) -> Harness {
        let mut bed = Harness::new();
        bed.open(1, 9);
        bed.enqueue(parent);
        bed
    }

    #[test]
    fn children_are_enqueued_once_and_never_by_stale_attempt() {
        let mut bed = running(job(1));
        let stale = bed.row(1).lease.unwrap().id;
        bed.end(1, AttemptOutcome::Preempted);
        let lease = bed.row(1).lease.unwrap().id;
        let report = |lease, child| AttemptReport {
            job: JobId(1),
            lease,
            outcome: with_children(vec![job(child)]),
        };
        let replies = bed.report(1, vec![report(stale, 2), report(lease, 3), report(lease, 4)], 0);
        assert_eq!(
            replies,
            [
                ReportReply::LeaseLost,
                ReportReply::Accepted(JobState::Succeeded),
                ReportReply::Repeated
            ]
        );
        assert_eq!((bed.started(), bed.core.live().total()), (vec![3], 1));
        let child = bed.row(3).spec;
        assert_eq!((child.origin, child.parent()), (Origin::Parent, Some(JobId(1))));
    }

    #[test]
    fn child_can_reuse_parent_quota_and_unique_key() {
        let poll = |id| unique(id, "feed", Until::Finished, OnConflict::Reject);
        let mut bed = running(poll(1));
        bed.jobs_max(1);
        bed.end(1, with_children(vec![poll(2)]));
        assert_eq!(bed.started(), [2]);
    }

    #[test]
    fn follow_ups_exceed_a_full_quota_instead_of_repeating_their_parent() {
        for (level, state) in [(FOURTH_RELEASE, JobState::Retrying), (LEVEL_MAX, JobState::Succeeded)] {
            let mut bed = Harness::at_level(level);
            bed.open(1, 1);
            bed.enqueue(job(1));
            bed.enqueue(job(2));
            bed.jobs_max(2);
            assert_eq!(
                bed.end(1, with_children(vec![job(3), job(4)])),
                ReportReply::Accepted(state)
            );
        }
    }

    #[test]
    fn rejected_child_prevents_siblings_and_parent_success() {
        let mut bed = running(job(1));
        bed.enqueue(job(2));
        bed.jobs_max(2);
        assert_eq!(
            bed.end(1, with_children((10..13).map(job).collect())),
            ReportReply::Accepted(JobState::Dead)
        );
        let error = bed.ended(1).error.unwrap();
        assert!(
            &*error.class == CHILD_REFUSED && error.message.starts_with("children[2]"),
            "{error:?}"
        );
        bed.enqueue(job(3));
        let mut lost = job(5);
        lost.put_in_batch(JobId(9), Entrance::Outside);
        assert_eq!(
            bed.end(3, with_children(vec![lost])),
            ReportReply::Accepted(JobState::Dead)
        );
        bed.suspend("default");
        bed.end(2, with_children(vec![job(6)]));
        assert_eq!((bed.row(2).failures, bed.core.live().total()), (0, 1));
    }
}
