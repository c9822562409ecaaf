//! Tests of shared limits. The property tests cover their exactness and the tenants' shares.

use super::reserve::{RESERVATION_TERM, TAKEOVER_AGE};
use super::serve::{SLOT_WAIT, TURNS_MAX};
use crate::testing::*;
use crate::*;

fn shared(tenants: &str, rate: Option<(u32, Millis, u32)>, concurrency: u32) -> LimitRule {
    let mut rule = rule(LimitLevel::Key, tenants, "llm", rate, concurrency);
    rule.selector.shared = true;
    rule
}

fn set(bed: &mut Harness, rule: LimitRule) {
    assert_eq!(bed.one(Command::SetLimit(Box::new(rule))), Reply::Done);
}

/// Returns a harness with the tenants `c-1`, `c-2` and `other`, this rule and a worker.
fn with_rule(rule: LimitRule) -> Harness {
    let mut bed = Harness::new();
    for tenant in ["c-1", "c-2", "other"] {
        bed.set_tenant(tenant, TenantSettings::default());
    }
    set(&mut bed, rule);
    bed.open(1, 100);
    bed
}

/// Returns a job that does not time out.
fn job(id: u128) -> JobSpec {
    let mut spec = testing::job(id);
    spec.options.attempt_timeout = 0;
    spec
}

fn limited(id: u128, tenant: &str) -> JobSpec {
    JobSpec {
        tenant: tenant.into(),
        ..with_keys(job(id), &["llm"])
    }
}

/// Enqueues a job with the limited key, and returns whether it has started.
fn starts(bed: &mut Harness, id: u128, tenant: &str) -> bool {
    bed.enqueue(limited(id, tenant));
    bed.started() == [id]
}

fn throttle(shared: bool) -> AttemptOutcome {
    AttemptOutcome::Throttled {
        key: "llm".into(),
        retry_after: 60_000,
        why: JobError::default(),
        shared,
    }
}

#[test]
fn limit_spans_the_matching_tenants_in_addition_to_their_own_rules() {
    let mut bed = with_rule(shared("c-*", None, 2));
    set(&mut bed, rule(LimitLevel::Key, "c-1", "llm", None, 1));
    let jobs = [(1, "c-1"), (2, "c-1"), (3, "c-2"), (4, "c-2"), (5, "other")];
    let started = jobs.map(|(id, tenant)| starts(&mut bed, id, tenant));
    assert_eq!(started, [true, false, true, false, true]);
    bed.end(3, succeeded());
    assert_eq!(bed.started(), [4]);
}

#[test]
fn lease_tells_the_worker_whether_it_holds_a_shared_concurrency_limit() {
    let mut bed = with_rule(shared("c-1*", None, 2));
    set(&mut bed, shared("c-2*", Some((10, 1_000, 10)), 0));
    set(&mut bed, rule(LimitLevel::Key, "other", "llm", None, 2));
    for (id, tenant, expected) in [(1, "c-1", true), (2, "c-2", false), (3, "other", false)] {
        assert!(starts(&mut bed, id, tenant));
        let leases = bed.core.assignments(SessionId(1));
        let lease = leases.iter().find(|lease| lease.spec.id == JobId(id)).unwrap();
        assert_eq!(lease.holds_shared_limit, expected, "{tenant}");
        assert_eq!(bed.core.holds_shared_limit(JobId(id)), expected, "{tenant}");
    }
}

#[test]
fn new_rule_counts_the_running_jobs_and_its_deletion_releases_the_waiting_ones() {
    let mut bed = with_rule(shared("other*", None, 1));
    assert!(starts(&mut bed, 1, "c-1"));
    set(&mut bed, shared("c-*", None, 1));
    assert!(!starts(&mut bed, 2, "c-2"));
    bed.one(Command::DeleteLimit(shared("c-*", None, 1).selector));
    assert_eq!(bed.started(), [2]);
}

#[test]
fn tenant_that_cannot_start_is_skipped() {
    let mut bed = with_rule(shared("*", None, 1));
    assert!(starts(&mut bed, 1, "other"));
    assert!(!starts(&mut bed, 2, "c-1") && !starts(&mut bed, 3, "c-2"));
    bed.suspend("c-1");
    bed.end(1, succeeded());
    assert_eq!(bed.started(), [3]);
}

/// Returns a harness in which the limiter has reserved its only start for job 2, whose worker is busy with job 3. Job 4
/// is next.
fn with_reservation() -> Harness {
    let mut bed = with_rule(shared("*", None, 1));
    let mut busy = hello(2, bed.index);
    busy.class.kinds[0].kind = "render".into();
    bed.one(Command::OpenSession(Box::new(busy)));
    bed.report(2, vec![], 1);
    assert!(starts(&mut bed, 1, "c-2"));
    let render = |spec| JobSpec {
        kind: "render".into(),
        ..spec
    };
    bed.enqueue(render(limited(2, "c-1")));
    // The worker's only slot goes to a job without the key.
    bed.enqueue(render(job(3)));
    assert_eq!(bed.started(), [3]);
    assert!(!starts(&mut bed, 4, "c-2"));
    bed.end(1, succeeded());
    assert_eq!((bed.started(), bed.tick(), bed.started()), (vec![], SLOT_WAIT, vec![]));
    bed
}

#[test]
fn tenant_with_a_busy_worker_keeps_its_turn() {
    let mut bed = with_reservation();
    bed.now += 800;
    bed.report(2, vec![], 2);
    assert_eq!(bed.started(), [2]);
    bed.end(2, succeeded());
    assert_eq!(bed.started(), [4]);
}

#[test]
fn reservation_expires_and_leaves_the_rest_of_the_limit_to_others() {
    let mut bed = with_reservation();
    assert_eq!((bed.tick(), bed.started()), (RESERVATION_TERM, vec![4]));
    let mut bed = with_reservation();
    set(&mut bed, shared("*", None, 2));
    assert_eq!(bed.started(), [4]);
}

#[test]
fn reservation_lasts_while_the_worker_is_busy_and_others_can_continue() {
    for is_suspended in [false, true] {
        let mut bed = with_reservation();
        set(&mut bed, shared("*", None, 2));
        assert_eq!(bed.started(), [4]);
        assert!(!starts(&mut bed, 5, "c-2"));
        assert_eq!((bed.tick(), bed.started()), (RESERVATION_TERM, vec![]));
        if is_suspended {
            bed.suspend("c-1");
            assert_eq!((bed.tick(), bed.started()), (RESERVATION_TERM, vec![5]));
        } else {
            bed.report(2, vec![], 2);
            assert_eq!(bed.started(), [2]);
        }
    }
}

#[test]
fn old_reservation_is_taken_over_by_another_tenant() {
    let mut bed = with_reservation();
    set(&mut bed, shared("*", None, 2));
    assert_eq!(bed.started(), [4]);
    bed.now += TAKEOVER_AGE;
    bed.one(Command::Tick);
    let mut busy = hello(3, bed.index);
    busy.class.kinds[0].kind = "scan".into();
    bed.one(Command::OpenSession(Box::new(busy)));
    bed.report(3, vec![], 1);
    for spec in [limited(5, "other"), job(6)] {
        let kind = "scan".into();
        bed.enqueue(JobSpec { kind, ..spec });
    }
    assert!(bed.started() == [6] && !starts(&mut bed, 7, "c-2"));
    bed.end(4, succeeded());
    assert_eq!((bed.tick(), bed.started()), (SLOT_WAIT, vec![7]));
    bed.tick();
    bed.report(3, vec![], 2);
    assert_eq!(bed.started(), [5]);
}

#[test]
fn job_under_two_saturated_limits_gets_its_turn() {
    for rate in [None, Some((1, 100, 1))] {
        let mut rule = shared("*", rate, u32::from(rate.is_none()));
        rule.selector.names = "*".into();
        let mut bed = with_rule(rule);
        let of = |tenant: &str, spec| JobSpec {
            tenant: tenant.into(),
            ..spec
        };
        for (tenant, key, first) in [("c-1", "llm", 10), ("c-2", "mail", 20)] {
            bed.now += 50;
            bed.all(
                (first..first + 5)
                    .map(|id| Command::Enqueue(Box::new(of(tenant, with_keys(job(id), &[key])))))
                    .collect(),
            );
        }
        bed.enqueue(of("other", with_keys(job(1), &["llm", "mail"])));
        // The two limits never open at the same time.
        for running in [10, 20] {
            bed.now += 50;
            bed.one(Command::Tick);
            bed.end(running, succeeded());
        }
        assert_eq!(bed.state(1), Some(JobState::Running), "{rate:?}");
    }
}

#[test]
fn throttle_closes_the_shared_limiter_only_if_the_report_says_so() {
    for is_shared in [false, true] {
        let mut bed = with_rule(shared("c-*", None, 5));
        assert!(starts(&mut bed, 1, "c-1"));
        bed.end(1, throttle(is_shared));
        assert_eq!(starts(&mut bed, 2, "c-2"), !is_shared);
        assert!(starts(&mut bed, 3, "other"));
    }
}

#[test]
fn tenant_cannot_open_a_throttled_shared_limiter() {
    let mut bed = with_rule(shared("c-*", None, 5));
    assert!(starts(&mut bed, 1, "c-1"));
    bed.end(1, throttle(true));
    for (shared, started) in [(false, vec![]), (true, vec![1])] {
        let (tenant, key) = ("c-1".into(), "llm".into());
        bed.one(Command::OpenKey { tenant, key, shared });
        assert_eq!(bed.started(), started);
    }
}

#[test]
fn tenant_sees_the_limit_but_only_its_own_jobs() {
    let mut bed = with_rule(shared("c-*", None, 1));
    assert!(starts(&mut bed, 1, "c-1") && !starts(&mut bed, 2, "c-2"));
    let (tenant, name) = (bed.row(2).tenant, Name::from("llm"));
    let explanation = bed.core.explain(tenant, JobId(2)).unwrap();
    let [WaitReason::Limit(wait)] = &explanation.reasons[..] else {
        panic!("{explanation:?}")
    };
    assert_eq!((&wait.rule, wait.parked), (&Some(shared("c-*", None, 1)), true));
    let counts = |tenant| {
        let views = bed.core.shared_limiters(LimitLevel::Key, tenant, &name, 10);
        views
            .iter()
            .map(|view| (view.running, view.waiting))
            .collect::<Vec<_>>()
    };
    assert_eq!((counts(Some(tenant)), counts(None)), (vec![(0, 1)], vec![(1, 1)]));
    assert_eq!(counts(Some(TenantId(1))), []);
}

#[test]
fn purge_of_a_queued_tenant_passes_on_its_turn() {
    let mut bed = with_rule(shared("*", Some((1, 1_000, 1)), 0));
    assert!(starts(&mut bed, 1, "other"));
    assert!(!starts(&mut bed, 2, "c-1") && !starts(&mut bed, 3, "c-2"));
    bed.suspend("c-1");
    bed.purge("c-1");
    assert_eq!((bed.tick(), bed.started()), (1_000, vec![3]));
}

#[test]
fn shared_rule_needs_feature_level_6() {
    let mut bed = Harness::at_level(5);
    let reply = bed.one(Command::SetLimit(Box::new(shared("*", None, 1))));
    assert!(matches!(reply, Reply::Refused(_)), "{reply:?}");
}

#[test]
fn workers_gather_slots_for_the_first_tenant() {
    let mut bed = Harness::new();
    for tenant in ["c-1", "c-2"] {
        bed.set_tenant(tenant, TenantSettings::default());
    }
    set(&mut bed, shared("*", None, 2));
    bed.open(1, 4);
    for id in 1..=4 {
        bed.enqueue(limited(id, "c-1"));
    }
    let mut wide = limited(5, "c-2");
    wide.options.slots = 4;
    bed.enqueue(wide);
    for (id, started) in [(1, vec![]), (2, vec![5])] {
        let (job, lease, outcome) = (JobId(id), bed.row(id).lease.unwrap().id, succeeded());
        bed.report(1, vec![AttemptReport { job, lease, outcome }], 4 + id as u64);
        let mut all = bed.started();
        bed.now += 1_000;
        bed.one(Command::Tick);
        all.extend(bed.started());
        assert_eq!(all, started);
    }
}

#[test]
fn multi_slot_job_without_a_reservation_starts_before_a_costly_one() {
    let mut bed = Harness::new();
    for tenant in ["c-1", "c-2"] {
        bed.set_tenant(tenant, TenantSettings::default());
    }
    set(&mut bed, shared("*", Some((1, 60_000, 4)), 0));
    bed.open(1, 2);
    for (id, tenant, cost, slots) in [(1, "c-2", 2, 1), (2, "c-2", 4, 1), (3, "c-1", 1, 2)] {
        let mut spec = limited(id, tenant);
        (spec.options.limits.keys[0].cost, spec.options.slots) = (cost, slots);
        bed.enqueue(spec);
    }
    // The reservation of job 3 blocks job 2, and is therefore not renewed.
    assert_eq!((bed.tick(), bed.started()), (RESERVATION_TERM, vec![]));
    bed.enqueue(job(4));
    assert_eq!(bed.started(), [], "the worker keeps its free slot for job 3");
    // The limiter keeps saving tokens for job 2, and does not reopen to give job 3 its turn again.
    assert!(
        !bed.events
            .iter()
            .any(|event| matches!(event, Event::LimitClosed { .. }))
    );
    let (job, lease, outcome) = (JobId(1), bed.row(1).lease.unwrap().id, succeeded());
    bed.report(1, vec![AttemptReport { job, lease, outcome }], 3);
    assert_eq!(bed.started(), [3]);
}

#[test]
fn entry_that_has_used_its_turns_postpones_only_the_queued_tenants() {
    let mut bed = with_rule(shared("*", None, 1));
    bed.index += 1;
    bed.core.begin_entry(bed.index);
    bed.core.entry.turns = TURNS_MAX;
    for spec in [limited(1, "c-1"), job(2)] {
        bed.core.command(Command::Enqueue(Box::new(spec)));
    }
    bed.core.assign();
    bed.core.end_entry();
    let states = [1, 2].map(|id| bed.state(id));
    assert_eq!(states, [Some(JobState::Available), Some(JobState::Running)]);
    assert_eq!((bed.tick(), bed.started()), (0, vec![1]));
}
