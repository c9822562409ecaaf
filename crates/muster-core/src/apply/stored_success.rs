//! Stores a success whose children do not fit in memory, and applies it when they do, so that the job never runs again.
//!
//! The success is part of the job's checkpoint, which nodes can evict. Until it is applied, the job is deferred.

use super::children::refused;
use super::report::Ending;
use crate::collections::refs::{JobRef, LaneRef, Position, TenantRef};
use crate::core::Core;
use crate::dispatch::Lane;
use crate::jobs::job::JobState;
use crate::memory::STORED_SUCCESS;
use crate::notes::Success;
use crate::protocol::hash::digest;
use crate::protocol::ids::{LeaseId, Millis};
use crate::protocol::reply::Refusal;

/// The minimum time between two checks of whether a success fits.
const RETRY_AFTER: Millis = 500;
/// A check may read the job from disk, so a larger job waits longer: one more millisecond for this many bytes.
const BYTES_PER_MILLISECOND: u64 = 512;

impl Core {
    /// Ends the current attempt as a success, but leaves the job unfinished.
    pub(super) fn store_success(&mut self, number: JobRef, success: Success, reported: (LeaseId, u64)) -> JobState {
        let (tenant, id) = (self.tenant_of_job(number), self.jobs[number].spec.id);
        self.jobs[number].rare();
        self.notes.put_success(id, success);
        self.take_deadline(number);
        // The jobs that can free the memory may need the job's turn in a full backlog.
        self.tenants[tenant].row.finishing.retain(|(other, _)| *other != id);
        self.mark_tenant(tenant);
        self.end_attempt(number, Ending::SuccessStored, Some(reported))
    }

    /// Defers a job with a stored success, behind the other such jobs of its queue and kind.
    pub(super) fn defer_success(&mut self, number: JobRef) -> JobState {
        let now = self.meta.now;
        self.forget_returns(number);
        self.move_job(number, JobState::Available, |job| job.available_at = now);
        if !self.jobs[number].has_stored_success() {
            self.move_to_marked_lane(number, STORED_SUCCESS);
        }
        JobState::Available
    }

    /// Applies the stored successes whose children fit now.
    pub(super) fn apply_stored_successes(&mut self) {
        if !self.examines_deferred_lanes() {
            return;
        }
        // The positions of lanes differ between replicas, so their first jobs determine the order.
        let in_turn = |(tenant, number): &(TenantRef, LaneRef)| {
            let lane = Some(&self.dispatch.lanes()[*number]).filter(|lane| lane.canary == STORED_SUCCESS)?;
            Some((digest(&(self.entry.index, lane.next(0)?.0)), (*tenant, *number)))
        };
        let mut lanes: Vec<_> = self.dispatch.deferred.iter().filter_map(in_turn).collect();
        lanes.sort_unstable();
        for (_, lane) in lanes {
            while let Some(number) = self.next_stored_success(lane) {
                if !self.apply_stored_success(number) {
                    break;
                }
            }
        }
    }

    /// Returns the number of a tenant's available jobs that only wait to apply their success, among the selected lanes.
    pub(super) fn stored_successes(&self, tenant: TenantRef, selects: impl Fn(&Lane) -> bool) -> u64 {
        let own = (tenant, LaneRef::FIRST)..=(tenant, LaneRef::LAST);
        let lanes = self
            .dispatch
            .deferred
            .range(own)
            .map(|(_, lane)| &self.dispatch.lanes()[*lane]);
        let stored = lanes.filter(|lane| lane.canary == STORED_SUCCESS && selects(lane));
        stored.map(|lane| lane.available() as u64).sum()
    }

    /// Returns the job whose stored success is due for a check. Finishing an earlier job may have removed the lane.
    fn next_stored_success(&mut self, (tenant, lane): (TenantRef, LaneRef)) -> Option<JobRef> {
        if !self.dispatch.deferred.contains(&(tenant, lane))
            || self.dispatch.lanes()[lane].canary != STORED_SUCCESS
            || !self.may_move_more()
        {
            return None;
        }
        let number = self.load_next_job(lane, 0)?;
        let job = &self.jobs[number];
        let due = job.available_at + RETRY_AFTER + self.load_size(job) / BYTES_PER_MILLISECOND;
        (due <= self.meta.now).then_some(number)
    }

    /// Returns false if the children still do not fit.
    fn apply_stored_success(&mut self, number: JobRef) -> bool {
        self.count_move(number);
        self.load_steps(number);
        let id = self.jobs[number].spec.id;
        let Some(mut success) = self.notes.success(id).cloned() else {
            return false;
        };
        success.children.retain_mut(|child| self.adopt(number, child));
        match self.first_rejected_child(number, &success) {
            Some((_, Refusal::MemoryFull(_))) => {
                self.defer_success(number);
                return false;
            }
            Some((at, refusal)) => {
                self.notes.forget_success(id);
                self.move_to_marked_lane(number, 0);
                self.add_deadline(number);
                self.after_attempt(number, refused(at, &refusal, &self.refusal_text(&refusal)), None);
            }
            None => {
                let state =
                    self.apply_success(number, success, |core, ending| core.after_attempt(number, ending, None));
                if !state.is_terminal() {
                    self.add_deadline(number);
                }
            }
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use crate::testing::*;
    use crate::*;

    const WAITERS: std::ops::Range<u128> = 100..115;

    /// Returns a cluster in which waiting jobs fill the memory, and `parent` has reported a success with two more.
    fn with_stored_success(parent: JobSpec) -> Harness {
        let mut bed = Harness::new();
        bed.memory_limit = bed.core.memory() + (224 << 10);
        bed.open(1, 9);
        bed.enqueue(parent);
        WAITERS.for_each(|id| bed.enqueue(waiter(id)));
        let success = AttemptOutcome::SucceededWith {
            result: "done".into(),
            children: (2..7)
                .map(|id| if id == 2 { contested(waiter(id)) } else { waiter(id) })
                .collect(),
        };
        assert_eq!(bed.end(1, success), ReportReply::SuccessStored);
        bed
    }

    fn contested(mut spec: JobSpec) -> JobSpec {
        let key = unique(0, "child", Until::Finished, OnConflict::Reject)
            .extras
            .unwrap()
            .unique;
        spec.extras.get_or_insert_default().unique = key;
        spec
    }

    fn make_room(bed: &mut Harness) {
        WAITERS.for_each(|id| bed.cancel(id));
        bed.now += 1_000;
        bed.one(Command::Tick);
    }

    #[test]
    fn job_succeeds_without_another_attempt_when_its_children_fit() {
        let mut parent = job(1);
        parent.options.expires_in = 1_000;
        parent.extras.get_or_insert_default().deadline = 2_000;
        let mut bed = with_stored_success(parent);
        for _ in 0..20 {
            bed.tick();
            assert_eq!(
                (bed.started(), bed.state(1), bed.state(2)),
                (vec![], Some(JobState::Available), None)
            );
        }
        let tenant = bed.row(1).tenant;
        let reasons = bed.core.explain(tenant, JobId(1)).unwrap().reasons;
        assert_eq!(
            (bed.core.paced_jobs(tenant), reasons),
            (1, vec![WaitReason::Shortage(Shortage::Memory)])
        );

        make_room(&mut bed);

        let row = bed.ended(1);
        assert_eq!(
            (row.state, &*row.result, row.attempts),
            (JobState::Succeeded, &b"done"[..], 1)
        );
        assert_eq!(row.past.last().map(|attempt| attempt.end), Some(AttemptEnd::Succeeded));
        assert_eq!(bed.made().len(), 5);
    }

    #[test]
    fn later_enqueue_with_the_same_unique_key_waits_for_the_success() {
        for policy in [OnConflict::Replace, OnConflict::Supersede] {
            let call = |id| unique(id, "report", Until::Finished, policy);
            let mut bed = with_stored_success(call(1));
            bed.cancel(WAITERS.start);
            bed.enqueue(call(9));
            assert_eq!(bed.state(9), Some(JobState::Blocked));
            make_room(&mut bed);
            assert_eq!((bed.ended(1).state, bed.started()), (JobState::Succeeded, vec![9]));
        }
    }

    #[test]
    fn restarted_replica_applies_successes_in_the_same_order() {
        let mut bed = Harness::new();
        bed.open(1, 9);
        for id in 1..=3 {
            let queue = format!("queue-{id}").into();
            bed.enqueue(JobSpec { queue, ..job(id) });
        }
        bed.memory_limit = 100;
        for id in [2, 3, 1] {
            bed.end(id, with_children(vec![waiter(10 + id)]));
        }
        (bed.memory_limit, bed.now) = (0, bed.now + 1_000);
        bed.one(Command::Tick);
        assert_eq!(bed.made().len(), 3);
    }

    #[test]
    fn stored_success_does_not_block_a_redrive_that_could_make_room() {
        let mut bed = Harness::new();
        bed.open(1, 2);
        (1..=2).for_each(|id| bed.enqueue(job(id)));
        bed.end(1, failed(false, 0));
        let dead = bed.ended(1);
        bed.memory_limit = 100;
        assert_eq!(bed.end(2, with_children(vec![waiter(3)])), ReportReply::SuccessStored);
        assert!(matches!(bed.redrive(&dead, 11), Reply::Enqueued(_)));
    }

    #[test]
    fn child_that_is_rejected_later_fails_the_attempt() {
        let mut bed = with_stored_success(job(1));
        bed.cancel(WAITERS.start);
        bed.enqueue(contested(job(9)));
        make_room(&mut bed);
        let row = bed.row(1);
        assert_eq!(
            (row.state, &*row.error.unwrap().class),
            (JobState::Retrying, CHILD_REFUSED)
        );
        assert_eq!(bed.state(3), None);
        assert!((0..20).any(|_| bed.tick() > 0 && bed.started() == [1]));
    }

    #[test]
    fn cancellation_discards_a_stored_success() {
        let mut bed = with_stored_success(job(1));
        bed.cancel(1);
        assert_eq!(bed.ended(1).state, JobState::Cancelled);
        make_room(&mut bed);
        assert_eq!((bed.core.live().total(), bed.core.backlog_bytes()), (0, 0));
    }
}
