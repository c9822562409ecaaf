//! Turns one cluster's state into the initial state of a new cluster, after a restore or the permanent loss of a
//! quorum.

use crate::cluster::Member;
use crate::core::Core;
use crate::level::Feature;
use crate::protocol::hash::Effect;
use crate::protocol::ids::{LogIndex, SessionId};
use crate::protocol::reply::Applied;

use super::session::End;

impl Core {
    /// Turns this state into that of the new cluster `cluster`, with the given members, as of `index`.
    ///
    /// The old worker sessions no longer exist, so all of them are closed. Their jobs are requeued, and the interrupted
    /// attempts do not count, except for SQS receives. Replicated time does not advance.
    ///
    /// This is not a command, because it is not in any log. It runs once on a stopped node, and produces the same state
    /// on every machine that passes the same arguments. `index` must exceed every index that the old cluster may have
    /// reached, including those unknown to this state, so that no fencing token is issued twice.
    ///
    /// # Panics
    /// Panics if `index` is not greater than the applied index.
    pub fn refound(&mut self, index: LogIndex, cluster: u128, members: &[Member]) -> Applied {
        assert!(
            index > self.meta.applied,
            "a new cluster begins above the applied index {}, not at {index}",
            self.meta.applied
        );
        let (old_cluster, old_index) = (self.meta.cluster, self.meta.applied);
        self.begin_entry(index);
        self.meta.cluster = cluster;
        self.audit_restore(old_cluster, old_index);
        self.effects
            .note(Effect::Bootstrap, (cluster >> 64) as u64, cluster as u64);
        let open: Vec<SessionId> = self.session_of.keys().copied().collect();
        for session in open {
            self.end_session(session, End::Restored);
        }
        if self.has(Feature::RestoreCountsReceives) {
            self.flush_redriven();
        }
        self.set_founding_members(members);
        self.run_freed_schedules();
        self.resolve_dependants();
        self.enqueue_on_cancel_jobs();
        self.settle_batches();
        self.suspend_history_expiry();
        self.reopen_gates_of_stuck_jobs();
        self.compact_marks();
        self.end_entry();
        self.applied(Vec::new(), Vec::new())
    }
}

#[cfg(test)]
mod tests {
    use crate::testing::*;
    use crate::*;

    #[test]
    fn running_jobs_are_requeued_and_fencing_tokens_increase() {
        let mut bed = Harness::new();
        bed.one(Command::Bootstrap {
            cluster: 7,
            history: None,
        });
        for id in 1..=3 {
            bed.enqueue(job(id));
        }
        bed.open(1, 2);
        let old = bed.row(1).lease.expect("it runs").id;
        bed.one(Command::Cancel {
            tenant: "default".into(),
            job: JobId(2),
        });
        let (now, applied) = (bed.core.meta().now, bed.core.meta().applied);

        let before = bed.core.rows();
        let mut twin = Core::restore(before.clone()).unwrap();
        let events = bed.core.refound(1_000_000, 8, &[]).events;
        assert_eq!(twin.refound(1_000_000, 8, &[]).events, events);
        bed.core.check_invariants().unwrap();
        assert_eq!(twin.meta(), bed.core.meta(), "every machine comes to the same state");
        assert_written(before, &mut twin);
        let meta = bed.core.meta();
        assert_eq!((meta.cluster, meta.applied, meta.now), (8, 1_000_000, now));
        assert!(applied < 1_000_000 && bed.core.sessions().is_empty());
        let row = bed.row(1);
        assert_eq!((row.state, row.attempts, row.crashes), (JobState::Available, 0, 0));
        assert_eq!(bed.state(3), Some(JobState::Available));
        let cancelled = |event: &Event| matches!(event, Event::JobEnded(row) if row.spec.id == JobId(2) && row.state == JobState::Cancelled);
        assert!(
            events.iter().any(cancelled),
            "a cancel that was asked for holds: {events:?}"
        );

        bed.index = 1_000_000;
        bed.open(2, 1);
        assert!(bed.row(1).lease.expect("it runs again").id > old);
        // A report from the old cluster's worker is rejected.
        let late = AttemptReport {
            job: JobId(1),
            lease: old,
            outcome: succeeded(),
        };
        assert_eq!(bed.report(2, vec![late], 0), [ReportReply::LeaseLost]);
    }

    #[test]
    fn limiter_reopens_when_its_job_has_no_workers() {
        let mut bed = Harness::new();
        bed.limit(LimitLevel::Key, "api", Some((1, 3_600_000, 60)), 0);
        bed.open(1, 9);
        let costing = |id, cost| {
            let mut spec = with_keys(job(id), &["api"]);
            spec.options.limits.keys[0].cost = cost;
            spec
        };
        bed.enqueue(costing(1, 59));
        bed.enqueue(costing(2, 60));
        assert_ne!(bed.limiter(LimitLevel::Key, "api").shut_until, 0);
        bed.core.refound(1_000_000, 8, &[]);
        bed.core.check_invariants().unwrap();
        assert_eq!(bed.limiter(LimitLevel::Key, "api").shut_until, 0);
    }

    #[test]
    #[should_panic(expected = "begins above the applied index")]
    fn index_must_exceed_applied_index() {
        let mut bed = Harness::new();
        bed.enqueue(job(1));
        bed.core.refound(1, 8, &[]);
    }
}
