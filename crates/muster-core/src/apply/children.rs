//! Finishes or continues a job, and enqueues its children atomically.

use super::report::Ending;
use crate::batch::Entrance;
use crate::collections::refs::JobRef;
use crate::core::Core;
use crate::jobs::job::{JobError, JobSpec, JobState, Origin};
use crate::level::Feature;
use crate::memory::Claim;
use crate::notes::Success;
use crate::protocol::ids::LeaseId;
use crate::protocol::reply::Refusal;

/// The error class of an attempt that failed because one of its child jobs was rejected.
pub const CHILD_REFUSED: &str = "ChildRefused";

impl Core {
    /// Ends the current attempt, whose worker reported a success or a continuation. Returns the job's resulting state.
    pub(super) fn succeed_with(&mut self, number: JobRef, mut success: Success, reported: (LeaseId, u64)) -> JobState {
        if success.continuation.is_some() && self.jobs[number].cancel_asked {
            success.children.clear();
        }
        success.children.retain_mut(|child| self.adopt(number, child));
        self.update_reservation(number, &success.children);
        match self.first_rejected_child(number, &success) {
            None => self.apply_success(number, success, |core, ending| {
                core.end_attempt(number, ending, Some(reported))
            }),
            Some((_, Refusal::MemoryFull(_))) if self.has(Feature::Pacing) && !self.jobs[number].cancel_asked => {
                self.store_success(number, success, reported)
            }
            Some((at, refusal)) => {
                let ending = refused(at, &refusal, &self.refusal_text(&refusal));
                self.end_attempt(number, ending, Some(reported))
            }
        }
    }

    pub(super) fn first_rejected_child(&mut self, parent: JobRef, success: &Success) -> Option<(usize, Refusal)> {
        let leaving = success.continuation.is_none().then_some(parent);
        self.as_children_of(parent, Claim::Progress, |core| {
            core.first_refusal(&success.children, leaving)
        })
    }

    /// Finishes or continues a job with `end`, and enqueues its children, which have been admitted.
    pub(super) fn apply_success(
        &mut self,
        number: JobRef,
        success: Success,
        end: impl FnOnce(&mut Self, Ending) -> JobState,
    ) -> JobState {
        let (tenant, parent) = (self.tenant_of_job(number), self.jobs[number].spec.clone());
        if let Some(read) = &success.read_signals {
            self.mark_read_signals(number, read);
        }
        if self.stops_with_unread_signals(number) {
            return end(self, Ending::Cancelled);
        }
        let passes_signals = success.continuation.is_none() && self.has_restart(number);
        let error = match success.continuation {
            None => self.unread_signals_error(number),
            Some(_) if self.jobs[number].generation() > 0 => None,
            Some(_) => parent.outdated_hook_error(),
        };
        if let Some(error) = error {
            let (retryable, retry_after) = (false, 0);
            return end(
                self,
                Ending::Failed {
                    error,
                    retryable,
                    retry_after,
                },
            );
        }
        let multiplies = success.children.len() > usize::from(success.continuation.is_none());
        // Finish the parent first, because the children may need its quota or its unique key.
        let state = end(
            self,
            success
                .continuation
                .map_or(Ending::Succeeded(success.result), Ending::Continued),
        );
        for child in success.children {
            self.with_claim(Claim::Progress, |core| core.enqueue_admitted(child));
        }
        if passes_signals {
            self.pass_on_signals(parent.id);
        }
        if multiplies {
            self.stop_if_overgrown(tenant, &parent);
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
        child.inherit_payload_age(parent, self.level());
        self.apply_defaults(child);
    }

    /// Prepares `child` as a job that the success of the job at position `number` enqueues. Returns false if the child
    /// must be dropped because it would join the parent's batch, which is cancelled.
    pub(super) fn adopt(&self, number: JobRef, child: &mut JobSpec) -> bool {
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

pub(super) fn refused(at: usize, refusal: &Refusal, text: &str) -> Ending {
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
    fn no_combination_of_limits_repeats_a_parent_since_release_0_4() {
        let limits: [fn(&mut Harness); 4] = [
            |bed| bed.jobs_max(1),
            |bed| bed.suspend("default"),
            |bed| bed.memory_limit = 100,
            |bed| bed.backlog_limit = 100,
        ];
        for chosen in 1..1 << limits.len() {
            for level in [FOURTH_RELEASE, LEVEL_MAX] {
                let mut bed = Harness::at_level(level);
                bed.open(1, 1);
                bed.enqueue(job(1));
                (0..limits.len())
                    .filter(|at| chosen >> at & 1 == 1)
                    .for_each(|at| limits[at](&mut bed));
                let mut large = job(4);
                large.payload.data = vec![0; 20_000].into();
                let reply = bed.end(1, with_children(vec![job(2), with_keys(job(3), &["key"]), large]));
                assert_eq!(
                    reply == ReportReply::Accepted(JobState::Succeeded),
                    level == LEVEL_MAX,
                    "limits {chosen:04b}"
                );
            }
        }
    }

    #[test]
    fn report_that_can_never_fit_does_not_stop_its_kind_permanently() {
        let mut bed = running(job(1));
        (bed.memory_limit, bed.comparisons_left) = (bed.core.memory() + (256 << 10), 0);
        bed.end(1, with_children((100..130).map(waiter).collect()));
        bed.cancel(1);
        bed.enqueue(job(2));
        assert!(bed.started().is_empty());
        assert!((0..1_000).any(|_| bed.tick() > 0 && bed.started() == [2]));
    }

    #[test]
    fn parents_wait_until_there_is_memory_for_their_children() {
        let mut bed = Harness::new();
        (bed.memory_limit, bed.comparisons_left) = (bed.core.memory() + (256 << 10), 0);
        (1..=40).for_each(|id| bed.enqueue(job(id)));
        bed.open(1, 1);
        let mut finished = 0;
        while let [id] = bed.started()[..] {
            assert_eq!(
                bed.end(id, with_children(vec![waiter(100 + id)])),
                ReportReply::Accepted(JobState::Succeeded)
            );
            finished += 1;
            bed.report(1, Vec::new(), finished + 1);
        }
        assert!((10..40).contains(&finished), "{finished}");
        assert_eq!(bed.core.paced_jobs(bed.row(40).tenant), 40 - finished);
        bed.cancel(101);
        bed.cancel(102);
        bed.tick();
        assert_eq!(bed.core.live().running, 1);
    }

    #[test]
    fn kind_that_outgrows_the_backlog_waits_for_room_while_other_tenants_continue() {
        let mut bed = running(job(1));
        (bed.backlog_limit, bed.comparisons_left) = (100, 0);
        let mut child = job(0);
        child.payload.data = vec![0; 250_000].into();
        let children = (2..420).map(|id| JobSpec {
            id: JobId(id),
            ..child.clone()
        });
        assert_eq!(
            bed.end(1, with_children(children.collect())),
            ReportReply::Accepted(JobState::Succeeded)
        );
        assert!(bed.started().is_empty());
        bed.set_tenant("quiet", TenantSettings::default());
        bed.backlog_limit = 1 << 20;
        for id in [1_000, 1_001] {
            bed.enqueue(JobSpec {
                tenant: "quiet".into(),
                id: JobId(id),
                ..child.clone()
            });
        }
        child.payload.data = vec![0; 15_000].into();
        bed.end(
            1_000,
            with_children(
                (1_002..1_006)
                    .map(|id| JobSpec {
                        id: JobId(id),
                        ..child.clone()
                    })
                    .collect(),
            ),
        );
        assert_eq!(bed.started(), [1_002, 1_003, 1_004, 1_005]);
        bed.backlog_limit = 1 << 30;
        bed.tick();
        assert!(!bed.started().is_empty());
    }

    #[test]
    fn rejected_child_prevents_siblings_and_parent_success() {
        let mut bed = running(job(1));
        let mut lost = job(3);
        lost.put_in_batch(JobId(9), Entrance::Outside);
        assert_eq!(
            bed.end(1, with_children(vec![job(2), lost])),
            ReportReply::Accepted(JobState::Dead)
        );
        let error = bed.ended(1).error.unwrap();
        assert!(
            &*error.class == CHILD_REFUSED && error.message.starts_with("children[1]"),
            "{error:?}"
        );
        assert_eq!(bed.core.live().total(), 0);
    }
}
