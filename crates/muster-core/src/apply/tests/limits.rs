//! Tests of rate and concurrency limits.

use super::{enqueue, in_queue, of, refused};
use crate::testing::*;
use crate::*;

use LimitLevel::{Cluster, Key, Kind, Queue, Tenant};

fn costing(cost: u32, mut spec: JobSpec) -> JobSpec {
    spec.options.limits.cost = cost;
    spec
}

fn sorted(mut ids: Vec<u128>) -> Vec<u128> {
    ids.sort_unstable();
    ids
}

#[test]
fn tenant_limits_do_not_block_other_tenants() {
    let mut bed = Harness::new();
    for tenant in ["slow", "narrow"] {
        bed.set_tenant(tenant, TenantSettings::default());
    }
    let slow = |rate| Command::SetLimit(Box::new(rule(Tenant, "slow", "*", rate, 0)));
    bed.one(slow(Some((2, 1000, 2))));
    bed.one(Command::SetLimit(Box::new(rule(Tenant, "narrow", "*", None, 1))));
    bed.open(1, 100);
    let all = |tenant: &str, ids: std::ops::Range<u128>| -> Vec<Command> {
        ids.map(|id| enqueue(of(tenant, job(id)))).collect()
    };
    bed.all([all("slow", 10..15), all("narrow", 20..23), all("default", 30..33)].concat());
    assert_eq!(sorted(bed.started()), [10, 11, 20, 30, 31, 32]);
    assert_eq!(bed.tick(), 500);
    assert_eq!(bed.started(), [12]);
    bed.end(20, succeeded());
    assert_eq!(bed.started(), [21]);
    bed.one(slow(None));
    assert_eq!(bed.started(), [13, 14], "a changed limit wakes its tenant");
    let wide = rule(Tenant, "narrow", "*", None, 0).selector;
    bed.one(Command::DeleteLimit(wide));
    assert_eq!(bed.started(), [22]);
}

#[test]
fn limits_hold_when_every_level_is_limited() {
    let mut bed = Harness::new();
    for level in [Cluster, Tenant, Queue, Kind] {
        bed.limit(level, "*", None, 2);
    }
    bed.open(1, 10);
    bed.all((0..3).map(|id| enqueue(job(id))).collect());
    assert_eq!(bed.started(), [0, 1]);
}

#[test]
fn each_level_limits_only_matching_jobs() {
    // Two jobs share a queue and kind, and the third has a different queue and kind. A per-name limit of 1 admits the
    // first and the third.
    let jobs = |id: u128| match id {
        0 | 1 => job(id + 1),
        _ => JobSpec {
            kind: "other".into(),
            ..in_queue("other", job(id + 1))
        },
    };
    for (level, names, started) in [
        (Cluster, "*", &[1][..]),
        (Tenant, "*", &[1]),
        (Queue, "q", &[1, 3]),
        (Queue, "*", &[1, 3]),
        (Kind, "mail", &[1, 3]),
        (Kind, "m*", &[1, 3]),
        (Key, "k1", &[1, 2, 3]),
    ] {
        let mut bed = Harness::new();
        bed.limit(level, names, None, 1);
        let mut all = hello(1, 0);
        all.class.kinds.push(KindVersions {
            kind: "other".into(),
            ..all.class.kinds[0].clone()
        });
        bed.one(Command::OpenSession(Box::new(all)));
        bed.report(1, vec![], 10);
        bed.all((0..3).map(|id| enqueue(jobs(id))).collect());
        assert_eq!(sorted(bed.started()), started, "{level:?} {names}");
        let mut left: Vec<u128> = (1..=3).filter(|id| !started.contains(id)).collect();
        bed.end(1, succeeded());
        if !left.is_empty() {
            assert_eq!(bed.started(), [left.remove(0)], "{level:?}: an end frees a place");
        }
    }
}

/// When limit key `a` has capacity again, its first waiting job is considered but is blocked by key `b`. The next
/// waiting job must then be considered.
#[test]
fn waiter_blocked_by_second_key_yields_to_next_waiter() {
    let mut bed = Harness::new();
    for key in ["a", "b"] {
        bed.limit(Key, key, None, 1);
    }
    bed.open(1, 10);
    for (id, keys) in [(1, &["a"][..]), (2, &["b"]), (3, &["a", "b"]), (4, &["a"])] {
        bed.enqueue(with_keys(job(id), keys));
    }
    assert_eq!([3, 4].map(|id| bed.state(id)), [Some(JobState::Available); 2]);
    bed.end(1, succeeded());
    assert_eq!(bed.started(), [4]);
}

#[test]
fn multiple_keys_are_acquired_atomically() {
    let mut bed = Harness::new();
    bed.limit(Key, "a", None, 1);
    bed.limit(Key, "b", Some((1, 1_000, 1)), 0);
    bed.open(1, 10);
    bed.enqueue(with_keys(job(1), &["a"]));
    bed.enqueue(with_keys(job(2), &["a", "b"]));
    bed.enqueue(with_keys(job(3), &["b"]));
    assert_eq!(
        (bed.state(2), bed.state(3)),
        (Some(JobState::Available), Some(JobState::Running)),
        "a job that waits for a holds no token of b"
    );
    assert_eq!(bed.limiter(Key, "a").waiters, [JobId(2)]);
    bed.end(1, succeeded());
    assert_eq!(bed.state(2), Some(JobState::Available), "b is used up now");
    let a = bed.limiter(Key, "a");
    assert_eq!(
        (a.running, a.full),
        (0, false),
        "a job that waits for b has no place at a"
    );
    bed.enqueue(with_keys(job(4), &["a"]));
    assert_eq!(bed.started(), [4]);
    assert_eq!(bed.tick(), 1_000);
    assert_eq!(bed.started(), [] as [u128; 0]);
    bed.end(4, succeeded());
    assert_eq!(bed.started(), [2]);
}

#[test]
fn blocked_key_does_not_delay_other_keys() {
    let mut bed = Harness::new();
    bed.limit(Key, "*", None, 1);
    bed.open(1, 1_000);
    let mut commands = Vec::new();
    for id in 0..300 {
        commands.push(enqueue(with_keys(job(id), &["busy"])));
    }
    for id in 300..400 {
        commands.push(enqueue(with_keys(job(id), &[&format!("key-{id}")])));
    }
    bed.all(commands);
    assert_eq!(bed.started().len(), 101, "one of the busy key, all others");
    assert_eq!(bed.limiter(Key, "busy").waiting, 299);
}

#[test]
fn costly_job_consumes_tokens_and_is_not_overtaken() {
    let mut bed = Harness::new();
    bed.limit(Queue, "q", Some((10, 1_000, 10)), 0);
    bed.enqueue(costing(7, job(1)));
    bed.enqueue(costing(7, job(2)));
    bed.enqueue(job(3));
    bed.open(1, 10);
    assert_eq!(bed.started(), [1]);
    let view = bed.limiter(Queue, "q");
    assert_eq!(
        (view.tokens, view.shut_until),
        (Some(3), bed.now + 400),
        "the second one waits for four more tokens, the third one behind it"
    );
    assert_eq!(bed.tick(), 400);
    assert_eq!(bed.started(), [2]);
    assert_eq!(bed.tick(), 100);
    assert_eq!(bed.started(), [3]);
}

#[test]
fn cost_above_burst_is_rejected_or_awaits_rule_change() {
    let mut bed = Harness::new();
    bed.open(1, 10);
    for (level, names) in [(Cluster, "*"), (Tenant, "*"), (Queue, "q"), (Kind, "mail")] {
        bed.limit(level, names, Some((10, 1_000, 4)), 0);
        let refusal = refused(bed.one(enqueue(costing(5, job(9)))));
        let Refusal::OutOfRange { field, value, allowed } = refusal else {
            panic!("{refusal:?}")
        };
        assert_eq!((&*field, &*value), ("cost", "5"));
        assert!(allowed.contains("at most 4"), "{allowed}");
        let selector = rule(level, "default", names, None, 0).selector;
        bed.one(Command::DeleteLimit(selector));
    }
    bed.limit(Key, "k", Some((1, 1_000, 1)), 0);
    bed.enqueue(with_keys(job(8), &["k"]));
    bed.enqueue(with_keys(costing(5, job(1)), &["k"]));
    // The burst is lowered below the cost of a job that was already accepted.
    bed.limit(Tenant, "*", Some((10, 1_000, 4)), 0);
    bed.tick();
    assert_eq!(bed.started(), [] as [u128; 0]);
    assert_eq!(bed.limiter(Tenant, "").too_costly, [JobId(1)]);
    bed.enqueue(job(2));
    assert_eq!(bed.started(), [2], "it holds up nobody");
    bed.limit(Tenant, "*", Some((10, 1_000, 5)), 0);
    assert_eq!(bed.tick(), 100);
    assert_eq!(bed.started(), [1]);
    // A job that can never start can still be cancelled.
    bed.enqueue(costing(5, job(3)));
    bed.limit(Tenant, "*", Some((10, 1_000, 4)), 0);
    bed.now += 1_000;
    bed.one(Command::Tick);
    assert_eq!(bed.limiter(Tenant, "").too_costly, [JobId(3)]);
    bed.one(Command::Cancel {
        tenant: "default".into(),
        job: JobId(3),
    });
    assert_eq!(
        (bed.core.dispatch.parked(), bed.limiter(Tenant, "").too_costly),
        (0, vec![])
    );
}

#[test]
fn most_specific_rule_applies_and_changes_take_effect_immediately() {
    let mut bed = Harness::new();
    let any = |rate, concurrency| Command::SetLimit(Box::new(rule(Key, "*", "*", rate, concurrency)));
    bed.one(any(None, 1));
    bed.limit(Key, "vip*", None, 2);
    bed.limit(Key, "vip-1", None, 0);
    bed.open(1, 100);
    let mut commands = Vec::new();
    for (at, key) in ["other", "vip-2", "vip-1"].iter().enumerate() {
        for id in 0..4 {
            commands.push(enqueue(with_keys(job(at as u128 * 10 + id), &[key])));
        }
    }
    bed.all(commands);
    assert_eq!(sorted(bed.started()), [0, 10, 11, 20, 21, 22, 23]);
    let rules = bed.limiter(Key, "vip-1").rules;
    assert_eq!(
        rules.iter().map(|rule| &*rule.selector.names).collect::<Vec<_>>(),
        ["vip-1", "vip*", "*"]
    );
    bed.one(any(None, 3));
    assert_eq!(bed.started(), [1, 2], "raised");
    bed.one(Command::DeleteLimit(rule(Key, "default", "vip*", None, 0).selector));
    assert_eq!(bed.started(), [12], "the next one applies");
    bed.one(any(None, 2));
    bed.end(0, succeeded());
    assert_eq!(bed.started(), [] as [u128; 0], "lowered: two still run");
    bed.end(1, succeeded());
    assert_eq!(bed.started(), [3]);
}

/// Queues and kinds without a rule have no limiter. A limiter that is created later must count the jobs that are
/// already running.
#[test]
fn new_limit_counts_jobs_already_running() {
    for (level, name) in [(Queue, "q"), (Kind, "mail")] {
        let mut bed = Harness::new();
        let limiters = bed.core.dispatch.gates().len();
        bed.open(1, 2);
        bed.all((1..=5).map(|id| enqueue(job(id))).collect());
        assert_eq!((bed.started(), bed.core.dispatch.gates().len()), (vec![1, 2], limiters));
        let seen = bed.limiter(level, name);
        assert_eq!((seen.running, seen.waiting, seen.full), (2, 3, false));
        bed.limit(level, "*", None, 2);
        bed.report(1, vec![], 10);
        assert_eq!((bed.started(), bed.limiter(level, name).full), (vec![], true));
        bed.end(1, succeeded());
        assert_eq!(bed.started(), [3]);
        bed.one(Command::DeleteLimit(rule(level, "default", "*", None, 0).selector));
        assert_eq!(sorted(bed.started()), [4, 5]);
        for id in 2..=5 {
            bed.end(id, succeeded());
        }
        assert_eq!(bed.core.dispatch.gates().len(), limiters, "nobody needs it any more");
    }
}

/// The usage of a limit rule is reported even if the rule sets no limit and only exempts a name from broader rules.
#[test]
fn exempt_names_count_towards_rule_usage() {
    for (level, name) in [(Tenant, "*"), (Queue, "q"), (Kind, "mail")] {
        for early in [true, false] {
            let mut bed = Harness::new();
            if early {
                bed.limit(level, name, None, 0);
            }
            bed.enqueue(job(1));
            if !early {
                bed.limit(level, name, None, 0);
            }
            let uses = bed.core.limit_uses(None, 0, 100).uses;
            let counted: Vec<_> = uses.iter().map(|(_, rule)| (rule.names, rule.waiting)).collect();
            assert_eq!(counted, [(1, 1)], "{level:?}, rule first: {early}");
        }
    }
}

/// A tenant without a limit rule has no limiter. A limiter that is created later must block new starts if the running
/// jobs already reach its concurrency limit.
#[test]
fn new_tenant_limit_counts_jobs_already_running() {
    let mut bed = Harness::new();
    bed.open(1, 2);
    bed.all((1..=5).map(|id| enqueue(job(id))).collect());
    let limiters = bed.core.dispatch.gates().len();
    let limit = rule(Tenant, "def*", "*", None, 2);
    bed.one(Command::SetLimit(Box::new(limit.clone())));
    assert_eq!(bed.core.dispatch.gates().len(), limiters + 1, "no other tenant has one");
    bed.report(1, vec![], 10);
    assert_eq!(bed.started(), []);
    bed.end(2, succeeded());
    assert_eq!(bed.started(), [3]);
    bed.one(Command::DeleteLimit(limit.selector));
    assert_eq!(sorted(bed.started()), [4, 5]);
    for id in [1, 3, 4, 5] {
        bed.end(id, succeeded());
    }
    assert_eq!(bed.core.memory(), 0, "it is no memory of jobs");
}

#[test]
fn throttling_closes_key_without_counting_attempt() {
    let mut bed = Harness::new();
    bed.open(1, 100);
    bed.enqueue(with_keys(job(1), &["api"]));
    bed.enqueue(with_keys(job(2), &["api", "other"]));
    bed.enqueue(with_keys(job(3), &["other"]));
    assert_eq!(
        bed.end(1, throttled("api", 5_000)),
        ReportReply::Accepted(JobState::Available)
    );
    assert!(bed.events.contains(&Event::LimitClosed {
        level: Key,
        tenant: TenantId(1),
        name: "api".into(),
        until: bed.now + 5_000,
        throttled: true
    }));
    assert_eq!((bed.row(1).attempts, bed.row(1).failures), (0, 0));
    bed.enqueue(with_keys(job(4), &["api"]));
    bed.enqueue(with_keys(job(5), &["other"]));
    assert_eq!(
        (bed.state(4), bed.state(5)),
        (Some(JobState::Available), Some(JobState::Running))
    );
    // A shorter throttle from another job does not reopen the key earlier.
    bed.end(2, throttled("api", 1_000));
    assert_eq!(bed.tick(), 5_000);
    assert_eq!(bed.started(), [1, 2, 4]);
    bed.end(1, throttled("api", 1_000_000));
    bed.one(Command::OpenKey {
        tenant: "default".into(),
        key: "api".into(),
        shared: false,
    });
    assert_eq!(bed.started(), [1], "an operator opened it");
    assert_eq!(
        bed.end(3, throttled("api", 1_700)),
        ReportReply::Accepted(JobState::Scheduled),
        "it does not carry the key: it waits alone"
    );
    bed.enqueue(with_keys(job(6), &["api"]));
    assert_eq!(bed.started(), [6]);
    assert_eq!(bed.tick(), 1_700);
    assert_eq!(bed.started(), [3]);
}

/// A semaphore that can be released both by its holder and by a failure detector is released twice after a brief loss
/// of heartbeats. Limiters count the running jobs instead, so there is no release that could be duplicated.
#[test]
fn concurrency_limit_of_one_survives_lost_heartbeats() {
    let mut bed = Harness::new();
    bed.limit(Key, "*", None, 1);
    let mut commands: Vec<Command> = (0..12)
        .map(|id| enqueue(with_keys(poison_proof(id), &["account-7"])))
        .collect();
    bed.all(std::mem::take(&mut commands));
    let running = |bed: &Harness| {
        (0..12)
            .filter(|id| bed.state(*id) == Some(JobState::Running))
            .collect::<Vec<_>>()
    };
    let mut late = Vec::new();
    for round in 0..11_u128 {
        let session = 100 + round;
        bed.open(session, 5);
        let ran = running(&bed);
        assert_eq!(ran.len(), 1, "round {round}: {ran:?}");
        let lease = bed.row(ran[0]).lease.expect("it runs").id;
        late.push(AttemptReport {
            job: JobId(ran[0]),
            lease,
            outcome: succeeded(),
        });
        // The worker misses its heartbeats but keeps running the job.
        bed.one(Command::LoseSession {
            session: SessionId(session),
        });
        assert_eq!(running(&bed).len(), 0);
    }
    bed.open(1, 20);
    for report in late {
        let replies = bed.report(1, vec![report.clone(), report], 0);
        assert_eq!(replies, [ReportReply::LeaseLost, ReportReply::LeaseLost]);
        assert_eq!(running(&bed).len(), 1, "a late report frees nothing");
        assert_eq!(bed.limiter(Key, "account-7").running, 1);
    }
}

/// Builds a job that survives many lost workers.
fn poison_proof(id: u128) -> JobSpec {
    let mut spec = job(id);
    spec.options.max_crashes = 100;
    spec.options.backoff = Backoff::Fixed { delay: 0 };
    spec
}

#[test]
fn limiter_row_is_deleted_when_bucket_refills() {
    let mut bed = Harness::new();
    let quiet = bed.core.rows().len();
    bed.limit(Key, "*", Some((1, 1_000, 2)), 0);
    bed.open(1, 10);
    bed.enqueue(with_keys(job(1), &["k"]));
    bed.end(1, succeeded());
    let gates = |bed: &Harness| bed.core.rows().iter().filter(|row| matches!(row, Row::Gate(_))).count();
    assert_eq!(gates(&bed), 1, "a token is used");
    bed.core.take_changes();
    assert_eq!(bed.tick(), 1_000);
    assert_eq!(gates(&bed), 0, "the bucket is full again");
    let deleted = RowKey::Gate(Key, TenantId(1), "k".into());
    assert!(bed.core.take_changes().delete.contains(&deleted));
    assert_eq!(bed.limiter(Key, "k").tokens, Some(2));
    assert!(bed.core.rows().len() > quiet);
}

/// The limiter of a queue without jobs is retained while it has consumed tokens. Another queue can reuse the queue's
/// table position in the meantime.
#[test]
fn retained_limiter_ignores_queue_that_reuses_number() {
    let mut bed = Harness::new();
    bed.limit(Queue, "*", Some((1, 60_000, 5)), 0);
    bed.open(1, 1);
    bed.enqueue(in_queue("old", job(1)));
    bed.end(1, succeeded());
    bed.enqueue(in_queue("new", job(2)));
    let waiting = ["old", "new"].map(|queue| bed.limiter(Queue, queue).waiting);
    assert_eq!(waiting, [0, 1]);
    assert_eq!(bed.limiter(Queue, "old").tokens, Some(4));
}

#[test]
fn rules_are_validated() {
    let mut bed = Harness::new();
    let mut field = |rule: LimitRule| match bed.one(Command::SetLimit(Box::new(rule))) {
        Reply::Refused(Refusal::OutOfRange { field, .. }) => field.to_string(),
        other => format!("{other:?}"),
    };
    assert_eq!(field(rule(Key, "default", "a*b", None, 1)), "names");
    assert_eq!(field(rule(Key, "default", "", None, 1)), "names");
    assert_eq!(field(rule(Key, "*a", "b", None, 1)), "tenants");
    assert_eq!(field(rule(Tenant, "default", "a", None, 1)), "names");
    assert_eq!(field(rule(Key, "default", "a", Some((0, 1, 1)), 1)), "rate.count");
    assert_eq!(field(rule(Key, "default", "a", Some((1, 0, 1)), 1)), "rate.period");
    assert_eq!(
        field(rule(Key, "default", "a", Some((1, u64::MAX, 1)), 1)),
        "rate.period"
    );
    assert_eq!(field(rule(Key, "default", "a", Some((1, 1, 0)), 1)), "rate.burst");
    let mut wrong = rule(Cluster, "*", "*", None, 1);
    wrong.selector.tenants = "default".into();
    assert_eq!(field(wrong), "tenants");
    let stranger = Command::SetLimit(Box::new(rule(Key, "nobody", "a", None, 1)));
    assert_eq!(refused(bed.one(stranger)), Refusal::UnknownTenant("nobody".into()));
    assert_eq!(bed.core.limits(), []);
    for names in ["a", "a*", "a"] {
        bed.limit(Key, names, None, 1);
    }
    assert_eq!(bed.core.limits().len(), 2);
    let gone = rule(Key, "default", "a", None, 1).selector;
    for _ in 0..2 {
        assert_eq!(bed.one(Command::DeleteLimit(gone.clone())), Reply::Done);
    }
    assert_eq!(bed.core.limits().len(), 1);
}

#[test]
fn job_limit_keys_and_costs_are_validated() {
    let mut bed = Harness::new();
    bed.limit(Key, "once", Some((1, 1_000, 1)), 0);
    let mut field = |change: fn(&mut JobLimits)| {
        let mut spec = job(1);
        change(&mut spec.options.limits);
        match bed.one(enqueue(spec)) {
            Reply::Refused(Refusal::OutOfRange { field, .. }) => field.to_string(),
            other => format!("{other:?}"),
        }
    };
    assert_eq!(field(|limits| limits.cost = 0), "cost");
    assert_eq!(field(|limits| limits.cost = ranges::COST.end() + 1), "cost");
    assert_eq!(
        field(|limits| limits.keys = vec![LimitKey {
            key: "a".into(),
            cost: 0
        }]),
        "limit_keys.cost"
    );
    assert_eq!(
        field(|limits| limits.keys = vec![LimitKey {
            key: "once".into(),
            cost: 2
        }]),
        "limit_keys.cost",
        "more than the burst"
    );
    assert_eq!(
        field(|limits| limits.keys = vec![
            LimitKey {
                key: "a".into(),
                cost: 1
            };
            2
        ]),
        "limit_keys"
    );
    assert_eq!(
        field(|limits| {
            limits.keys = (0..9)
                .map(|i| LimitKey {
                    key: format!("{i}").into(),
                    cost: 1,
                })
                .collect();
        }),
        "limit_keys"
    );
    bed.enqueue(with_keys(job(1), &["0", "1", "2", "3", "4", "5", "6", "7"]));
}

#[test]
fn existing_rules_can_change_when_rule_limit_is_reached() {
    let mut bed = Harness::new();
    let set = |number: usize, concurrency| {
        let rule = rule(Key, "default", &number.to_string(), None, concurrency);
        Command::SetLimit(Box::new(rule))
    };
    bed.all((0..LIMIT_RULES_MAX).map(|number| set(number, 1)).collect());
    let Refusal::OutOfRange { field, value, .. } = refused(bed.one(set(LIMIT_RULES_MAX, 1))) else {
        panic!("another refusal")
    };
    assert_eq!((&*field, &*value), ("limits", "10001"));
    assert_eq!(bed.one(set(7, 2)), Reply::Done);
    assert_eq!(bed.core.limits().len(), LIMIT_RULES_MAX);
}

#[test]
fn opening_throttled_key_without_jobs_removes_its_gate() {
    let mut bed = Harness::new();
    bed.open(1, 1);
    let before = bed.core.dispatch.gates().len();
    bed.enqueue(with_keys(job(1), &["api"]));
    bed.end(1, throttled("api", 5_000));
    bed.one(Command::Cancel {
        tenant: "default".into(),
        job: JobId(1),
    });
    assert_eq!(bed.core.dispatch.gates().len(), before + 1);
    bed.one(Command::OpenKey {
        tenant: "default".into(),
        key: "api".into(),
        shared: false,
    });
    assert_eq!(bed.core.dispatch.gates().len(), before);
}

/// One `Tick` command fires a limited number of timers. A rate limiter's timer fires in time order with the others,
/// after job timers with the same due time.
#[test]
fn limiter_timer_fires_in_order_with_job_timers_in_release_0_4() {
    for (after, next) in [(1_000, 100), (1_001, 2)] {
        let mut bed = Harness::at_level(FOURTH_RELEASE);
        bed.limit(Queue, "q", Some((1, 1_000, 1)), 0);
        bed.open(1, 2);
        bed.all(vec![enqueue(job(1)), enqueue(job(2))]);
        let available_at = bed.now + after;
        let later = |id| JobSpec {
            available_at,
            ..in_queue("other", job(id))
        };
        bed.all((100..1_100).map(|id| enqueue(later(id))).collect());
        bed.now += 2_000;
        bed.one(Command::Tick);
        assert_eq!(bed.started(), [next], "{after}");
    }
}
