//! Redrives jobs that finished unsuccessfully, and replays finished jobs.

use super::out_of_range;
use crate::collections::refs::{JobRef, TenantRef};
use crate::core::Core;
use crate::dead::RedriveId;
use crate::jobs::job::{JobSpec, JobState, Origin};
use crate::level::Feature;
use crate::memory::Claim;
use crate::protocol::ids::JobId;
use crate::protocol::reply::{Enqueued, Refusal};

impl Core {
    /// Enqueues a new job that redrives or replays the finished job `from`. The state machine can validate the old job
    /// only while it is still in memory; the API has read it from the on-disk history.
    pub(super) fn redrive(&mut self, from: JobId, mut spec: JobSpec, by: RedriveId) -> Result<Enqueued, Refusal> {
        let tenant = self.tenant_number(&spec.tenant)?;
        self.check_redrive(by, self.tenants[tenant].row.id, &spec)?;
        if spec.origin == Origin::Replay {
            return self.replay(spec, by);
        }
        if let Some((owner, state, _)) = self.known(from) {
            if owner != tenant {
                return Err(Refusal::UnknownJob(from));
            }
            if !self.may_redrive(state) {
                let allowed = "dead, cancelled or expired";
                return Err(out_of_range("state", format!("{state:?}").to_lowercase(), allowed));
            }
        }
        spec.origin = Origin::Redrive;
        self.load_key_holders(tenant, &spec);
        self.keep_successor_newer(tenant, &mut spec, from);
        self.yield_unique_key(tenant, &mut spec, from);
        let claim = self.claim_of_redrive(tenant, &spec, self.is_exempt_from_quota(tenant, &spec, Some(from)));
        let enqueued = self.with_claim(claim, |core| core.enqueue_from(spec, Some(from)))?;
        if !enqueued.existed {
            self.count_redriven(by);
        }
        Ok(enqueued)
    }

    /// Returns the claim of a redriven job, or of a workflow retry that starts with this job. `unblocks` is true if other
    /// jobs are blocked behind the original.
    pub(crate) fn claim_of_redrive(&self, tenant: TenantRef, spec: &JobSpec, unblocks: bool) -> Claim {
        if unblocks {
            Claim::Progress
        } else if self.is_queue_or_kind_idle(tenant, spec) {
            // The jobs that fill the limits may be waiting for this job, or for a later job of its bulk redrive.
            Claim::Derived
        } else {
            Claim::New
        }
    }

    /// Returns whether a job's queue or kind has no job that is running or ready to run, and so about to make room.
    fn is_queue_or_kind_idle(&self, tenant: TenantRef, spec: &JobSpec) -> bool {
        let owner = &self.tenants[tenant];
        let is_queue_idle = owner.queues.get(&spec.queue).is_none_or(|queue| {
            let live = &self.queues[*queue].live;
            live.available + live.running == self.stored_successes(tenant, |lane| lane.queue == *queue)
        });
        is_queue_idle
            || owner.kinds.numbers().get(&spec.kind).is_none_or(|number| {
                let kind = &owner.kinds[*number];
                kind.available + kind.running == self.stored_successes(tenant, |lane| lane.kind == *number)
            })
    }

    /// Enqueues a copy of a finished job as a replay. It is an independent job, so the original is not modified.
    fn replay(&mut self, spec: JobSpec, by: RedriveId) -> Result<Enqueued, Refusal> {
        self.needs(Feature::Replays)?;
        let enqueued = self.enqueue(spec)?;
        if !enqueued.existed {
            self.count_redriven(by);
        }
        Ok(enqueued)
    }

    /// Checks the memory and the quota for a new job. The redrive of `from` is exempt from the quota if other jobs are blocked behind
    /// `from`, because those jobs cannot free the quota until it has run.
    pub(super) fn admit(
        &self,
        tenant: TenantRef,
        spec: &JobSpec,
        instead_of: Option<JobRef>,
        from: Option<JobId>,
    ) -> Result<(), Refusal> {
        match self.check_quota(tenant, spec, instead_of) {
            Err(refusal @ Refusal::BacklogFull(_)) if self.has(Feature::Pacing) => Err(refusal),
            Err(Refusal::QuotaExceeded { .. } | Refusal::BacklogFull(_))
                if self.is_exempt_from_quota(tenant, spec, from) =>
            {
                Ok(())
            }
            result => result,
        }
    }

    /// Returns whether `spec` replaces a dead job (`from`) behind which other jobs of its ordering key are blocked, and
    /// so may exceed the quota.
    pub(crate) fn is_exempt_from_quota(&self, tenant: TenantRef, spec: &JobSpec, from: Option<JobId>) -> bool {
        let held = self.held_order_of(tenant, spec);
        self.has(Feature::UnblockingRedrives)
            && held.is_some_and(|(order, dead)| Some(dead) == from && self.orders[order].line.first().is_some())
    }

    /// Returns whether a job in this state can be redriven at the current level. Release 0.1 allowed only dead jobs.
    fn may_redrive(&self, state: JobState) -> bool {
        state == JobState::Dead || (state.is_redrivable() && self.has(Feature::RedriveOfCancelledJobs))
    }
}

#[cfg(test)]
mod tests {
    use crate::testing::*;
    use crate::*;

    const WEEK: Millis = 7 * 24 * 3_600_000;

    #[test]
    fn redrives_return_to_their_positions_in_held_key() {
        let orders = before_and_after(|bed| {
            bed.open(1, 99);
            (1..=4).for_each(|id| bed.enqueue(strict(job(id))));
            let mut dead = Vec::new();
            for id in 1..=3 {
                let (tenant, queue, key) = ("default".into(), "q".into(), "account".into());
                bed.one(Command::ReleaseOrder { tenant, queue, key });
                bed.end(id, failed(false, 0));
                dead.push(bed.ended(id));
            }
            for row in &dead {
                bed.redrive(row, 10 + row.spec.id.0);
            }
            bed.run_one_by_one()
        });
        assert_eq!(orders, (vec![13, 4, 11, 12], vec![11, 12, 13, 4]));
    }

    #[test]
    fn unique_key_successor_does_not_block_redrive() {
        let orders = before_and_after(|bed| {
            let debounced = |id| strict(unique(id, "k", Until::Finished, OnConflict::Debounce));
            bed.open(1, 99);
            bed.enqueue(debounced(1));
            bed.end(1, failed(false, 0));
            let dead = bed.ended(1);
            bed.enqueue(debounced(2));
            bed.redrive(&dead, 11);
            bed.run_one_by_one()
        });
        assert_eq!(orders, (vec![], vec![11, 2]));
    }

    #[test]
    fn redrives_remember_a_yielded_key_and_the_age_of_their_payload() {
        for level in [FOURTH_RELEASE, LEVEL_MAX] {
            let (mut bed, is_recorded) = (Harness::at_level(level), level == LEVEL_MAX);
            let debounced = |id| strict(unique(id, "k", Until::Finished, OnConflict::Debounce));
            bed.open(1, 99);
            bed.enqueue(debounced(1));
            bed.end(1, failed(false, 0));
            let first = bed.ended(1);
            bed.enqueue(debounced(2));
            bed.redrive(&first, 11);
            bed.end(11, failed(false, 0));
            let second = bed.ended(11);
            assert_eq!(second.spec.unique(), None);
            assert_eq!(second.spec.unique_or_yielded().is_some(), is_recorded);
            assert_eq!(second.payload_sequence(), is_recorded.then_some(first.sequence));
        }
    }

    fn redrive_with_new_payload(bed: &mut Harness, dead: &JobRow, id: u128) {
        let mut spec = Box::new(dead.redriven(JobId(id), 0, bed.core.meta().applied, LEVEL_MAX));
        spec.mark_payload_as_new(LEVEL_MAX);
        let from = dead.spec.id;
        bed.one(Command::Redrive { from, spec, by: 0 });
    }

    #[test]
    fn new_payload_is_older_than_a_redrive_that_waits_behind_it() {
        // A second redrive of a job goes to the back of the key, so its position differs from the age of its payload.
        for redriven_as in [None, Some(JobId(99))] {
            let mut bed = Harness::at_level(LEVEL_MAX);
            let debounced = |id| strict(unique(id, "k", Until::Finished, OnConflict::Debounce));
            bed.open(1, 99);
            bed.enqueue(debounced(1));
            bed.end(1, failed(false, 0));
            let first = bed.ended(1);
            bed.enqueue(debounced(2));
            bed.cancel(2);
            let mut second = bed.ended(2);
            second.redriven_as = redriven_as;
            bed.redrive(&second, 12);
            redrive_with_new_payload(&mut bed, &first, 11);
            assert_eq!(bed.row(11).payload_sequence(), Some(second.sequence - 1));
        }
    }

    #[test]
    fn job_without_the_unique_key_does_not_make_a_new_payload_older() {
        let mut bed = Harness::at_level(LEVEL_MAX);
        bed.open(1, 99);
        bed.enqueue(strict(unique(1, "k", Until::Finished, OnConflict::Reject)));
        bed.end(1, failed(false, 0));
        let dead = bed.ended(1);
        bed.enqueue(strict(job(2)));
        redrive_with_new_payload(&mut bed, &dead, 11);
        assert!(bed.row(11).payload_sequence() > bed.row(2).payload_sequence());
    }

    #[test]
    fn follow_up_of_a_redrive_passes_its_unknown_age_to_the_job_that_it_replaces() {
        let mut bed = Harness::at_level(LEVEL_MAX);
        let replacing = |id| unique(id, "k", Until::Finished, OnConflict::Replace);
        bed.open(1, 99);
        bed.enqueue(job(1));
        bed.end(1, failed(false, 0));
        bed.redrive(&bed.ended(1), 11);
        let start = Start::After(WEEK);
        bed.enqueue(JobSpec { start, ..replacing(2) });
        assert!(bed.row(2).payload_sequence().is_some());
        bed.end(11, with_children(vec![replacing(3)]));
        assert_eq!(bed.row(2).payload_sequence(), None);
    }

    #[test]
    fn enqueue_that_is_merged_into_a_redrive_renews_its_payload() {
        for level in [FOURTH_RELEASE, LEVEL_MAX] {
            let mut bed = Harness::at_level(level);
            let debounced = |id| unique(id, "k", Until::Finished, OnConflict::Debounce);
            let [older, newer] = [1, 2].map(|id| {
                bed.enqueue(debounced(id));
                bed.cancel(id);
                bed.ended(id)
            });
            bed.redrive(&older, 11);
            assert!(bed.row(11).payload_sequence() < newer.payload_sequence());
            bed.one(Command::Enqueue(Box::new(debounced(3))));
            let is_newer = bed.row(11).payload_sequence().map(|sequence| sequence > newer.sequence);
            assert_eq!(is_newer, (level == LEVEL_MAX).then_some(true));
        }
    }

    #[test]
    fn only_unblocking_redrive_may_exceed_quota() {
        let is_accepted = |level, other: JobSpec| {
            let mut bed = Harness::at_level(level);
            bed.open(1, 1);
            bed.jobs_max(1);
            bed.enqueue(strict(job(1)));
            bed.end(1, failed(false, 0));
            let dead = bed.ended(1);
            bed.enqueue(other);
            let is_accepted = matches!(bed.redrive(&dead, 11), Reply::Enqueued(_));
            assert!(matches!(
                bed.redrive(&dead, 12),
                Reply::Refused(Refusal::QuotaExceeded { .. })
            ));
            is_accepted
        };
        assert!(!is_accepted(THIRD_RELEASE, strict(job(2))));
        assert!(is_accepted(LEVEL_MAX, strict(job(2))));
        assert!(!is_accepted(LEVEL_MAX, job(2)));
    }

    /// Returns a cluster with a dead job, in which `fill` has enqueued jobs that do not start.
    fn with_dead_job(level: u32, fill: impl FnOnce(&mut Harness)) -> (Harness, JobRow) {
        let mut bed = Harness::at_level(level);
        bed.open(1, 1);
        bed.enqueue(job(1));
        bed.end(1, failed(false, 0));
        let dead = bed.ended(1);
        fill(&mut bed);
        (bed, dead)
    }

    #[test]
    fn full_quota_of_waiting_jobs_admits_one_redrive_at_a_time() {
        for level in [FOURTH_RELEASE, LEVEL_MAX] {
            let (mut bed, dead) = with_dead_job(level, |bed| {
                bed.jobs_max(1);
                bed.enqueue(waiter(2));
            });
            let accepted = [11, 12].map(|id| matches!(bed.redrive(&dead, id), Reply::Enqueued(_)));
            assert_eq!(accepted, [level == LEVEL_MAX, false]);
        }
    }

    #[test]
    fn later_backlog_of_another_tenant_does_not_block_a_redrive() {
        let (mut bed, dead) = with_dead_job(LEVEL_MAX, |bed| {
            (bed.backlog_limit, bed.comparisons_left) = (1 << 20, 0);
            bed.set_tenant("other", TenantSettings::default());
            for (tenant, ids) in [("default", 100..200), ("other", 200..210)] {
                let tenant = Name::from(tenant);
                let enqueue = |id| {
                    Command::Enqueue(Box::new(JobSpec {
                        tenant: tenant.clone(),
                        ..waiter(id)
                    }))
                };
                bed.all(ids.map(enqueue).collect());
            }
        });
        assert_eq!((bed.state(199), bed.state(209)), (None, Some(JobState::Blocked)));
        assert!(matches!(bed.redrive(&dead, 11), Reply::Enqueued(_)));
    }

    #[test]
    fn redrive_keeps_remaining_delay() {
        for start in [Start::After(WEEK), Start::At(1_000_000 + WEEK)] {
            let mut bed = Harness::new();
            bed.enqueue(JobSpec { start, ..job(1) });
            bed.cancel(1);
            let cancelled = bed.ended(1);
            bed.now += 5_000;
            bed.redrive(&cancelled, 2);
            let row = bed.row(2);
            assert_eq!((row.state, row.available_at), (JobState::Scheduled, 1_000_000 + WEEK));

            let (tenant, jobs) = ("default".into(), vec![JobId(2)]);
            bed.one(OperateCommand::RunNow { tenant, jobs }.into());
            bed.cancel(2);
            bed.redrive(&bed.ended(2), 3);
            assert_eq!(bed.state(3), Some(JobState::Available), "run-now ended the wait");
        }
    }

    #[test]
    fn redrive_keeps_snooze_but_not_backoff() {
        for (outcome, state) in [
            (snoozed(WEEK), JobState::Scheduled),
            (failed(true, WEEK), JobState::Running),
        ] {
            let mut bed = Harness::new();
            bed.open(1, 9);
            bed.enqueue(job(1));
            bed.end(1, outcome);
            bed.cancel(1);
            bed.redrive(&bed.ended(1), 2);
            assert_eq!(bed.state(2), Some(state));
        }
    }
}
