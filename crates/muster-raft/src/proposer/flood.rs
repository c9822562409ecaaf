//! Limits the jobs that a flooding tenant has in flight while other tenants are active.
//!
//! Fair queueing puts a quiet tenant's call into the next entry, but the call still waits for the entries in flight. The
//! leader therefore keeps these entries small, and the flood waits in its own queue instead. Small entries cost more per
//! job, so a tenant that is alone is not limited. See `docs/internals/adr/062-floods.md`.

use std::time::Duration;

use muster_core::{Core, Name};
use tokio::time::Instant;

use super::call::{Call, new_jobs};

/// If a commit takes longer than this without load, the limit grows in proportion, because slow disks and networks need
/// more jobs in flight for the same throughput.
const FAST_COMMIT: Duration = Duration::from_millis(2);
/// How long a tenant counts as active after it has enqueued or run a job.
const ACTIVE_FOR: Duration = Duration::from_mins(1);
/// An entry with at most this many jobs, reports and other commands takes about as long as an empty one.
const PROBE_ITEMS_MAX: usize = 16;
/// The most by which one measurement raises the estimated commit time. A lower measurement replaces the estimate, because
/// load can only add to it.
const GROWTH: f64 = 1.01;

/// Decides how many jobs of flooding tenants one log entry, or one group of forwarded commands, may contain.
#[derive(Debug, Default)]
pub(super) struct FloodLimit {
    /// The limit while commits are fast.
    jobs_min: usize,
    /// The tenant that enqueued most recently, and when it did.
    last: Option<(Name, Instant)>,
    /// The most recent time at which a second tenant was active.
    shared_at: Option<Instant>,
    /// The estimated time of a commit without load.
    commit_time: Option<Duration>,
}

impl FloodLimit {
    pub(super) fn new(jobs_min: usize) -> Self {
        Self {
            jobs_min,
            ..Self::default()
        }
    }

    /// Returns the limit, or `None` if only one tenant is active. A tenant floods if it has more jobs waiting than this.
    pub(super) fn jobs(&self, now: Instant) -> Option<usize> {
        let slowness = self.commit_time.unwrap_or_default().div_duration_f64(FAST_COMMIT);
        let is_shared = self.shared_at.is_some_and(|at| now < at + ACTIVE_FOR);
        is_shared.then(|| (self.jobs_min as f64 * slowness.max(1.0)) as usize)
    }

    /// Records the tenants for which a call enqueues.
    pub(super) fn on_arrived(&mut self, call: &Call) {
        for (tenant, _) in new_jobs(&call.commands) {
            match &mut self.last {
                Some((last, at)) if last == tenant => *at = call.since,
                last => {
                    let previous = last.replace((tenant.clone(), call.since));
                    self.shared_at = self.shared_at.max(previous.map(|(_, at)| at));
                }
            }
        }
    }

    /// Records whether a tenant is running jobs alongside the last tenant to enqueue. Its workers wait for commits too.
    pub(super) fn check_running(&mut self, core: &Core, now: Instant) {
        let running = core.live().running;
        if running > 0
            && let Some((last, _)) = &self.last
            && let Some(tenant) = core.tenant_id(last).and_then(|id| core.tenant(id))
            && tenant.live.running < running
        {
            self.shared_at = Some(now);
        }
    }

    /// Returns whether a group of this size, sent while no other is in flight, shows the commit time without load.
    pub(super) fn is_probe(items: usize) -> bool {
        items <= PROBE_ITEMS_MAX
    }

    /// Records that a group has been applied. `probe` is the time at which it was sent, if it is a probe.
    pub(super) fn on_committed(&mut self, probe: Option<Instant>) {
        if let Some(took) = probe.map(|sent| sent.elapsed()) {
            self.commit_time = Some(self.commit_time.map_or(took, |old| took.min(old.mul_f64(GROWTH))));
        }
    }
}

#[cfg(test)]
mod tests {
    use muster_core::{Command, CommandBatch, KindVersions, SessionId, SessionSpec, TenantSettings, WorkerClass};

    use super::*;
    use crate::proposer::Line;
    use crate::proposer::call::testing;

    fn arrive(limit: &mut FloodLimit, tenant: &str) {
        let (mut call, _reply) = testing::call(Line::Others, 1);
        call.commands = vec![testing::enqueue(tenant, 0)];
        limit.on_arrived(&call);
    }

    async fn probe(limit: &mut FloodLimit, millis: u64) {
        let sent = Instant::now();
        tokio::time::advance(Duration::from_millis(millis)).await;
        limit.on_committed(Some(sent));
    }

    #[tokio::test(start_paused = true)]
    async fn limit_applies_only_while_second_tenant_is_active() {
        let mut limit = FloodLimit::new(100);
        arrive(&mut limit, "noisy");
        arrive(&mut limit, "noisy");
        assert_eq!(limit.jobs(Instant::now()), None);
        arrive(&mut limit, "quiet");
        tokio::time::advance(ACTIVE_FOR / 2).await;
        arrive(&mut limit, "noisy");
        assert_eq!(limit.jobs(Instant::now()), Some(100));
        tokio::time::advance(ACTIVE_FOR / 2).await;
        arrive(&mut limit, "noisy");
        assert_eq!(limit.jobs(Instant::now()), None);
    }

    /// Returns a state in which the tenant `running` has a running job, and the tenant `idle` has none.
    fn core_with_running_job() -> Core {
        let session = SessionId(1);
        let kind = KindVersions {
            kind: "k".into(),
            min_version: 1,
            max_version: 1,
        };
        let class = WorkerClass {
            tenants: vec!["running".into()],
            queues: Vec::new(),
            kinds: vec![kind],
            labels: Vec::new(),
            slots: 1,
            sqs_only: false,
        };
        let create = |name: &str| Command::SetTenant {
            name: name.into(),
            settings: TenantSettings::default(),
            create_only: true,
        };
        let open = Command::OpenSession(Box::new(SessionSpec {
            session,
            node: 1,
            worker: "worker".into(),
            class,
            ttl: 10_000,
            proposed_after: 0,
            confirms_starts: false,
        }));
        let credit = Command::Report {
            session,
            results: Vec::new(),
            credit_total: 1,
        };
        let mut core = Core::new();
        let batch = CommandBatch {
            stamped_at: 1,
            commands: vec![
                create("running"),
                create("idle"),
                open,
                credit,
                testing::enqueue("running", 0),
            ],
            memory: None,
        };
        core.apply(1, batch);
        assert_eq!(core.live().running, 1);
        core
    }

    #[tokio::test]
    async fn only_running_jobs_of_another_tenant_activate_limit() {
        let core = core_with_running_job();
        for (enqueuing, expected) in [("running", None), ("idle", Some(100))] {
            let mut limit = FloodLimit::new(100);
            arrive(&mut limit, enqueuing);
            limit.check_running(&core, Instant::now());
            assert_eq!(limit.jobs(Instant::now()), expected, "{enqueuing}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn limit_follows_commit_time_but_ignores_a_stall() {
        let mut limit = FloodLimit::new(100);
        arrive(&mut limit, "noisy");
        arrive(&mut limit, "quiet");
        probe(&mut limit, 20).await;
        assert_eq!(limit.jobs(Instant::now()), Some(1_000));
        probe(&mut limit, 1).await;
        probe(&mut limit, 500).await;
        assert_eq!(limit.jobs(Instant::now()), Some(100));
        for _ in 0..300 {
            probe(&mut limit, 8).await;
        }
        assert_eq!(limit.jobs(Instant::now()), Some(400));
    }
}
