//! Tests of full and paginated queries.

use super::{enqueue, keyed};
use crate::testing::*;
use crate::*;

const TENANT: TenantId = TenantId(1);

fn ids(jobs: &[std::sync::Arc<JobRow>]) -> Vec<u128> {
    jobs.iter().map(|row| row.spec.id.0).collect()
}

/// Enqueues five jobs, of which one is in another queue, one has another kind and one is scheduled.
fn some_jobs() -> Harness {
    let mut bed = Harness::new();
    let later = bed.now + 1_000;
    let mut specs: Vec<JobSpec> = (1..=5).map(job).collect();
    specs[1].queue = "other".into();
    specs[2].kind = "other".into();
    specs[3].available_at = later;
    bed.all(specs.into_iter().map(enqueue).collect());
    bed
}

#[test]
fn jobs_are_listed_in_pages_newest_first() {
    let mut bed = Harness::new();
    bed.all([7, 2, 9].map(job).map(enqueue).into());
    bed.now += 1;
    bed.all([4, 5].map(job).map(enqueue).into());
    let list = |before, limit, budget| {
        let (jobs, next) = bed
            .core
            .resident_jobs(TENANT, &JobFilter::default(), before, limit, budget);
        (ids(&jobs), next)
    };
    assert_eq!(list(None, 5, 5), (vec![5, 4, 9, 2, 7], None));
    let (jobs, next) = list(None, 2, 9);
    assert_eq!((jobs, next.is_some()), (vec![5, 4], true));
    let (jobs, next) = list(next, 9, 2);
    assert_eq!((jobs, next.is_some()), (vec![9, 2], true));
    assert_eq!(list(next, 9, 9), (vec![7], None));
}

#[test]
fn jobs_are_listed_by_queue_kind_and_state() {
    let bed = some_jobs();
    let list = |filter: JobFilter| ids(&bed.core.resident_jobs(TENANT, &filter, None, 9, 9).0);
    let (queue, kind) = (Some("other".into()), Some("other".into()));
    let states = vec![JobState::Scheduled, JobState::Running];
    assert_eq!(
        list(JobFilter {
            queue,
            ..JobFilter::default()
        }),
        [2]
    );
    assert_eq!(
        list(JobFilter {
            kind,
            ..JobFilter::default()
        }),
        [3]
    );
    assert_eq!(
        list(JobFilter {
            states,
            ..JobFilter::default()
        }),
        [4]
    );
}

/// Sets up a concurrency limit of 2 per limit key. Key `a` admits two of its three jobs, one in each worker session.
/// Key `b` has one job, and tenant `other` has its own key `a`.
fn limited() -> Harness {
    let mut bed = Harness::new();
    bed.set_tenant("other", TenantSettings::default());
    let all = rule(LimitLevel::Key, "*", "*", None, 2);
    bed.one(Command::SetLimit(Box::new(all)));
    bed.open(1, 1);
    bed.enqueue(with_keys(job(1), &["a"]));
    bed.open(2, 3);
    let others = JobSpec {
        tenant: "other".into(),
        ..job(5)
    };
    for spec in [
        with_keys(job(2), &["a"]),
        with_keys(job(3), &["a"]),
        with_keys(job(4), &["b"]),
        with_keys(others, &["a"]),
    ] {
        bed.enqueue(spec);
    }
    bed
}

#[test]
fn limit_usage_is_summed_over_names_and_paginated() {
    let bed = limited();
    let own = LimitUse {
        names: 2,
        running: 3,
        waiting: 1,
        closed: 1,
    };
    let all = LimitUse {
        names: 3,
        running: 4,
        ..own
    };
    for (tenant, expected) in [(Some(TENANT), own), (None, all)] {
        let uses = bed.core.limit_uses(tenant, 0, 100);
        assert_eq!((uses.uses[0].1, uses.uses.len(), uses.next), (expected, 1, None));
        let (mut names, mut parts, mut from) = (0, 0, Some(0));
        while let Some(next) = from {
            let part = bed.core.limit_uses(tenant, next, 1);
            names += part.uses.iter().map(|(_, sum)| sum.names).sum::<u64>();
            (parts, from) = (parts + 1, part.next);
        }
        assert_eq!((names, parts), (expected.names, bed.core.dispatch.gates().len()));
    }
}

#[test]
fn cluster_limit_usage_is_visible_to_every_tenant() {
    let mut bed = Harness::new();
    bed.limit(LimitLevel::Cluster, "*", None, 5);
    assert_eq!(bed.core.limit_uses(Some(TenantId(2)), 0, 100).uses.len(), 1);
}

/// A limiter without jobs is removed in three cases: its last job is removed while it is throttled, with or without a
/// rate; the job finishes when the token bucket is full; and the rule is deleted after the job has finished.
#[test]
fn limiter_without_jobs_is_removed_promptly() {
    let gates = |bed: &Harness| bed.core.rows().iter().filter(|row| matches!(row, Row::Gate(_))).count();
    let started = |rate| {
        let mut bed = Harness::new();
        bed.limit(LimitLevel::Key, "api", rate, 0);
        bed.open(1, 1);
        bed.enqueue(with_keys(job(1), &["api"]));
        bed
    };
    let rate = Some((1, 3_000, 1));
    for rate in [None, rate] {
        let mut bed = started(rate);
        bed.end(1, throttled("api", 3_000));
        bed.one(Command::Cancel {
            tenant: "default".into(),
            job: JobId(1),
        });
        assert_eq!((gates(&bed), bed.tick(), gates(&bed)), (1, 3_000, 0));
    }
    let mut bed = started(rate);
    bed.now += 3_000;
    bed.end(1, succeeded());
    assert_eq!(gates(&bed), 0);
    let mut bed = started(rate);
    bed.end(1, succeeded());
    assert_eq!(gates(&bed), 1);
    let selector = rule(LimitLevel::Key, "default", "api", None, 0).selector;
    bed.one(Command::DeleteLimit(selector));
    assert_eq!(gates(&bed), 0);
}

#[test]
fn limiter_lists_first_waiting_jobs() {
    let mut bed = Harness::new();
    bed.limit(LimitLevel::Key, "a", None, 1);
    bed.open(1, 9);
    for (id, keys) in [(1, &["a"][..]), (2, &["a"]), (3, &["a", "b"]), (4, &["a"])] {
        bed.enqueue(with_keys(job(id), keys));
    }
    let waiters = |limit| {
        let view = bed.core.limiter(LimitLevel::Key, TENANT, &"a".into(), limit);
        view.expect("the tenant is there").waiters
    };
    assert_eq!([1, 2].map(waiters), [vec![JobId(2)], vec![JobId(2), JobId(3)]]);
    assert_eq!(bed.core.limiter(LimitLevel::Key, TenantId(9), &"a".into(), 1), None);
}

#[test]
fn jobs_waiting_for_workers_are_not_limiter_waiters() {
    for level in [LimitLevel::Cluster, LimitLevel::Tenant] {
        let mut bed = Harness::new();
        bed.limit(level, "*", None, 2);
        bed.open(1, 1);
        bed.all((1..=2).map(|id| enqueue(job(id))).collect());
        bed.enqueue(JobSpec {
            kind: "unknown".into(),
            ..job(3)
        });
        let limiter = bed.limiter(level, "");
        let reported = (limiter.running, limiter.waiting, limiter.waiters);
        assert_eq!(
            reported,
            (1, 2, vec![]),
            "one waits for a slot, one for a worker that knows its kind"
        );
        bed.limit(level, "*", None, 1);
        assert_eq!(bed.limiter(level, "").waiters, [JobId(2)]);
    }
}

#[test]
fn limiter_does_not_stay_closed_for_cancelled_job() {
    let mut bed = Harness::new();
    bed.limit(LimitLevel::Key, "api", Some((10, 1_000, 10)), 0);
    bed.open(1, 9);
    let costing = |id, cost| {
        let mut spec = with_keys(job(id), &["api"]);
        spec.options.limits.keys[0].cost = cost;
        spec
    };
    bed.enqueue(costing(1, 7));
    bed.enqueue(costing(2, 7));
    assert_ne!(bed.limiter(LimitLevel::Key, "api").shut_until, 0);
    bed.end(1, succeeded());
    bed.one(Command::Cancel {
        tenant: "default".into(),
        job: JobId(2),
    });
    bed.enqueue(costing(3, 3));
    assert_eq!(bed.started(), [3]);
}

/// A rate limiter that is saving its tokens for one costly job admits other jobs again when that job is cancelled.
/// Those jobs use the same limiter, so it still exists afterwards.
#[test]
fn shared_limiter_reopens_when_its_job_is_cancelled() {
    let levels = [
        (LimitLevel::Cluster, "*", "*"),
        (LimitLevel::Tenant, "default", "*"),
        (LimitLevel::Queue, "default", "mail"),
        (LimitLevel::Kind, "default", "mail"),
        (LimitLevel::Key, "default", "mail"),
    ];
    for (level, tenants, names) in levels {
        let mut bed = Harness::new();
        let limit = rule(level, tenants, names, Some((1, 60_000, 60)), 0);
        assert_eq!(bed.one(Command::SetLimit(Box::new(limit))), Reply::Done);
        bed.open(1, 9);
        let costing = |id, cost| {
            let mut spec = with_keys(job(id), &["mail"]);
            spec.queue = "mail".into();
            spec.options.limits.cost = cost;
            spec.options.limits.keys[0].cost = cost;
            spec
        };
        bed.enqueue(costing(1, 59));
        bed.enqueue(costing(2, 60));
        bed.enqueue(costing(3, 1));
        assert_eq!(
            bed.state(3),
            Some(JobState::Available),
            "nothing overtakes at {level:?}"
        );
        bed.one(Command::Cancel {
            tenant: "default".into(),
            job: JobId(2),
        });
        assert_eq!(bed.started(), [3], "{level:?}");
    }
}

/// A rate limiter blocks all jobs for an hour to save tokens for a costly job. It must admit them again when that job
/// becomes unable to start or is no longer next in line.
#[test]
fn limiter_reopens_when_its_job_cannot_start() {
    let (tenant, name): (Name, Name) = ("default".into(), "other".into());
    let note: Name = "".into();
    let ways = [
        Command::PauseQueue {
            tenant: tenant.clone(),
            queue: name.clone(),
            paused: true,
            note: note.clone(),
        },
        Command::PauseKind {
            tenant: tenant.clone(),
            kind: name.clone(),
            paused: true,
            note,
        },
        Command::CloseSession { session: SessionId(2) },
        Command::SetLimit(Box::new(rule(LimitLevel::Kind, "*", "other", Some((1, 1, 59)), 0))),
        Command::SetPriority {
            tenant,
            jobs: vec![JobId(2)],
            priority: Priority::Bulk,
        },
    ];
    for stuck in ways {
        let mut bed = Harness::new();
        let limit = rule(LimitLevel::Cluster, "*", "*", Some((1, 60_000, 60)), 0);
        bed.one(Command::SetLimit(Box::new(limit)));
        bed.open(1, 9);
        let mut of_other = hello(2, bed.index);
        of_other.class.kinds[0].kind = name.clone();
        bed.one(Command::OpenSession(Box::new(of_other)));
        bed.report(2, vec![], 9);
        let costing = |id, cost| {
            let mut spec = job(id);
            spec.options.limits.cost = cost;
            spec
        };
        bed.enqueue(costing(1, 59));
        let mut costly = costing(2, 60);
        (costly.queue, costly.kind) = (name.clone(), name.clone());
        bed.enqueue(costly);
        bed.enqueue(costing(3, 1));
        assert_eq!(bed.state(3), Some(JobState::Available));
        bed.one(stuck);
        assert_eq!(bed.started(), [3]);
    }
}

/// A rate limiter keeps saving tokens for a costly job whose priority is raised while the workers are busy. If it
/// reopened, cheaper jobs could take its tokens in the meantime.
#[test]
fn limiter_stays_closed_when_its_job_gains_priority() {
    let mut bed = Harness::new();
    bed.limit(LimitLevel::Key, "api", Some((1, 60_000, 60)), 0);
    bed.open(1, 9);
    let costing = |id, cost| {
        let mut spec = with_keys(job(id), &["api"]);
        spec.options.limits.keys[0].cost = cost;
        spec
    };
    bed.enqueue(costing(1, 10));
    bed.enqueue(costing(2, 60));
    let shut_until = bed.limiter(LimitLevel::Key, "api").shut_until;
    assert_ne!(shut_until, 0);
    let slots = (10..18).map(|id| enqueue(job(id)));
    bed.all(slots.collect());
    bed.one(Command::SetPriority {
        tenant: "default".into(),
        jobs: vec![JobId(2)],
        priority: Priority::Critical,
    });
    assert_eq!(bed.limiter(LimitLevel::Key, "api").shut_until, shut_until);
}

#[test]
fn rule_concerns_matching_tenants_and_cluster_rule_concerns_all() {
    let concerns = |level, tenants: &str| {
        let selector = rule(level, tenants, "*", None, 1).selector;
        Core::limit_concerns(&selector, "default")
    };
    assert!(concerns(LimitLevel::Cluster, "*") && concerns(LimitLevel::Key, "def*"));
    assert!(!concerns(LimitLevel::Key, "other"));
}

#[test]
fn limit_holders_are_paginated_by_session() {
    let bed = limited();
    let holders = |key: &str, after: Option<u128>, limit, budget| {
        let after = after.map(SessionId);
        let (jobs, next) = bed
            .core
            .holders(LimitLevel::Key, TENANT, &key.into(), after, limit, budget);
        let jobs: Vec<u128> = jobs.iter().map(|id| id.0).collect();
        (jobs, next.map(|id| id.0))
    };
    assert_eq!(holders("a", None, 9, 9), (vec![1, 2], None));
    assert_eq!(holders("b", None, 9, 9), (vec![4], None));
    assert_eq!(holders("a", None, 1, 9), (vec![1], Some(1)));
    assert_eq!(holders("a", None, 9, 1), (vec![1], Some(1)));
    assert_eq!(holders("a", Some(1), 9, 9), (vec![2], None));
    let kind = "mail".into();
    let (of_kind, _) = bed
        .core
        .holders(LimitLevel::Kind, TENANT, &kind, Some(SessionId(1)), 1, 9);
    assert_eq!(of_kind.len(), 1, "of two that one session runs");
}

#[test]
fn job_is_known_by_id_and_idempotency_key() {
    let mut bed = Harness::new();
    bed.enqueue(keyed(1, "k"));
    bed.enqueue(job(2));
    let knows = |spec| bed.core.knows(TENANT, &spec);
    assert!(knows(job(1)) && knows(job(2)) && knows(keyed(3, "k")));
    assert!(!knows(job(3)) && !knows(keyed(3, "other")));
}

#[test]
fn sessions_are_counted_by_node_and_by_kind() {
    let mut bed = Harness::new();
    bed.open(1, 0);
    bed.open(2, 0);
    let mut of_another = hello(3, bed.index);
    of_another.class.tenants = vec![SYSTEM_TENANT.into()];
    bed.one(Command::OpenSession(Box::new(of_another)));
    bed.enqueue(job(1));
    bed.enqueue(JobSpec {
        kind: "other".into(),
        ..job(2)
    });
    assert_eq!([1, 2].map(|node| bed.core.sessions_on(node)), [3, 0]);
    let pause = |kind: &str| Command::PauseKind {
        tenant: "default".into(),
        kind: kind.into(),
        paused: true,
        note: "".into(),
    };
    bed.all(vec![pause("mail"), pause("other")]);
    let kinds = bed.core.kinds(TENANT, "", 9);
    let sessions: Vec<_> = kinds.iter().map(|kind| (&*kind.name, kind.sessions)).collect();
    assert_eq!(sessions, [("mail", 2), ("other", 0)]);
}

/// Checks the memory accounting for two jobs with 5-byte payloads. One has metadata, and the other gets a stored error.
#[test]
fn memory_accounting_matches_estimates() {
    // At later levels, a tenant's share omits the jobs that can be evicted.
    let mut bed = Harness::at_level(THIRD_RELEASE);
    let described = JobSpec {
        metadata: vec![("from".into(), "ada".into())],
        ..job(2)
    };
    assert_eq!(described.memory(), job(1).memory() + 80 + 7);
    let estimated = job(1).memory() + described.memory();
    bed.enqueue(job(1));
    bed.enqueue(described);
    // The jobs share a lane and a queue.
    let shared = [320 + 256, 320];
    let counted = |bed: &Harness| [bed.core.memory(), bed.core.legacy_memory_of(TENANT, 0)];
    // A tenant's share does not include the overhead of metadata pairs.
    let shared = [shared[0], shared[1] - 80];
    assert_eq!(counted(&bed), shared.map(|shared| estimated + shared));
    assert_eq!(bed.core.memory_of(TenantId(9)), 0);
    bed.open(1, 1);
    bed.end(1, failed(true, 0));
    let failure = "oops".len() + "it broke".len();
    let attempt = 96 + "worker".len() + failure;
    assert_eq!(
        counted(&bed),
        [
            estimated + shared[0] + (failure + attempt) as u64,
            estimated + shared[1]
        ]
    );
}

/// The memory accounting includes idempotency and ordering keys. An ordering key that a dead job blocks still counts,
/// even if it has no live jobs.
#[test]
fn memory_of_keys_is_counted() {
    let ordered = |id: u128| {
        let ordering = OrderingKey {
            key: format!("account:{id}").into(),
            policy: OrderingPolicy::Strict,
        };
        JobSpec {
            idempotency_key: Some(format!("order-{id}").into()),
            ordering: Some(Box::new(ordering)),
            ..job(id)
        }
    };
    let keys = "account:1".len() + "order-1".len();
    assert_eq!(ordered(1).memory(), job(1).memory() + 128 + 288 + keys as u64);
    let mut bed = Harness::new();
    bed.enqueue(ordered(1));
    bed.enqueue(ordered(2));
    assert_eq!(bed.core.memory(), 2 * ordered(1).memory() + 320 + 448 + 256);
    bed.open(1, 2);
    for id in [1, 2] {
        bed.end(id, failed(false, 0));
    }
    assert_eq!(bed.core.memory(), 2 * 288 + 256, "two held keys, and their queue");
}

/// A job with limit keys that no other job uses also needs memory for its own scheduling lane and for the keys'
/// limiters.
#[test]
fn memory_of_limit_keys_is_counted_while_in_use() {
    let mut bed = Harness::new();
    for id in 1..=100 {
        bed.enqueue(with_keys(job(id), &[&format!("a-{id}"), &format!("b-{id}")]));
    }
    let bytes = 100 * job(1).memory();
    assert!(
        bed.core.memory() > bytes + 100 * (320 + 2 * 384),
        "{}",
        bed.core.memory()
    );
    bed.open(1, 100);
    for id in 1..=100 {
        bed.end(id, succeeded());
    }
    assert_eq!([bed.core.memory(), bed.core.legacy_memory_of(TENANT, 0)], [0, 0]);
}

#[test]
fn marks_attribute_events_to_commands() {
    let mut core = Core::new();
    let commands = vec![enqueue(job(1)), Command::Tick, enqueue(job(2))];
    let applied = core.apply(
        1,
        CommandBatch {
            stamped_at: 1,
            commands,
            memory: None,
        },
    );
    let cancel = |job| Command::Cancel {
        tenant: "default".into(),
        job: JobId(job),
    };
    assert_eq!((applied.marks, applied.events.len()), (vec![0, 0, 0], 0));
    let applied = core.apply(
        2,
        CommandBatch {
            stamped_at: 1,
            commands: vec![cancel(1), Command::Tick, cancel(2)],
            memory: None,
        },
    );
    assert_eq!((applied.marks, applied.events.len()), (vec![1, 1, 2], 2));
}

#[test]
fn entry_without_commands_counts_as_applied() {
    let mut core = Core::new();
    core.take_changes();
    core.skip(7);
    assert_eq!((core.meta().applied, core.changes_len()), (7, 1));
}

#[test]
fn rule_is_found_by_selector() {
    let bed = limited();
    let rules = bed.core.limits();
    assert_eq!(bed.core.limit(&rules[0].selector), Some(&rules[0]));
}

#[test]
fn only_set_level_command_sets_level() {
    assert_eq!(Command::SetLevel { level: 2 }.sets_level(), Some(2));
    assert_eq!(Command::Tick.sets_level(), None);
}

#[test]
fn fingerprint_covers_kind_version_and_payload() {
    let changed = |change: fn(&mut JobSpec)| {
        let mut spec = job(1);
        change(&mut spec);
        spec.fingerprint()
    };
    let same = job(2).fingerprint();
    assert_eq!(changed(|spec| spec.queue = "other".into()), same);
    for other in [
        changed(|spec| spec.kind = "other".into()),
        changed(|spec| spec.schema_version = 2),
        changed(|spec| spec.payload.data = "other".into()),
        changed(|spec| spec.payload.encoding = Encoding::Zstd),
    ] {
        assert_ne!(other, same);
    }
}

/// The state machine emits the events that nodes act on when a worker connects, a rate limit starts to block jobs and
/// the worker is lost.
#[test]
fn session_limit_and_lease_events_are_emitted() {
    let mut bed = Harness::new();
    let session = SessionId(1);
    bed.one(Command::OpenSession(Box::new(hello(1, 0))));
    assert_eq!(bed.events, [Event::SessionOpened { session, node: 1 }]);
    bed.limit(LimitLevel::Queue, "q", Some((1, 60_000, 1)), 0);
    bed.report(1, vec![], 2);
    bed.all(vec![enqueue(job(1)), enqueue(job(2))]);
    let until = bed.now + 60_000;
    assert!(bed.events.contains(&Event::LimitClosed {
        level: LimitLevel::Queue,
        tenant: TENANT,
        name: "q".into(),
        until,
        throttled: false,
    }));
    let lease = bed.row(1).lease.expect("it runs").id;
    bed.one(Command::LoseSession { session });
    let job = JobId(1);
    for event in [
        Event::LeaseRevoked { session, job, lease },
        Event::SessionClosed { session, node: 1 },
    ] {
        assert!(bed.events.contains(&event), "{event:?}");
    }
}

#[test]
fn duplicate_administrative_requests_are_reported() {
    let pause = Command::PauseQueue {
        tenant: "default".into(),
        queue: "q".into(),
        paused: true,
        note: "".into(),
    };
    let once = Command::Once {
        request: RequestId(1),
        fingerprint: 1,
        proposed_after: 0,
        command: Box::new(pause),
    };
    let batch = CommandBatch {
        stamped_at: 1,
        commands: vec![once.clone(), Command::Tick, once, Command::Tick],
        memory: None,
    };
    let mut core = Core::new();
    assert!(!core.has_applied_request(RequestId(1)));
    assert_eq!(core.apply(1, batch).repeated, [2]);
    assert!(core.has_applied_request(RequestId(1)));
}

/// The scheduler retains a limited number of routes (a job's requirements for a worker) that no job uses. The test
/// creates more kinds than that.
#[test]
fn unused_routes_are_evicted() {
    let mut bed = Harness::new();
    let of_kind = |id: u128| JobSpec {
        kind: id.to_string().as_str().into(),
        ..job(id)
    };
    let cancel = |id| Command::Cancel {
        tenant: "default".into(),
        job: JobId(id),
    };
    bed.all((0..5_000).map(|id| enqueue(of_kind(id))).collect());
    assert_eq!(bed.core.dispatch.routes().iter().count(), 5_000);
    bed.all((0..5_000).map(cancel).collect());
    assert_eq!(bed.core.dispatch.routes().iter().count(), 4_095);
    bed.enqueue(of_kind(5_001));
}

#[test]
fn levels_and_quotas_use_api_names() {
    use LimitLevel::*;
    let levels = [Cluster, Tenant, Queue, Kind, Key].map(LimitLevel::as_str);
    assert_eq!(levels, ["cluster", "tenant", "queue", "kind", "key"]);
    let bounds = [QuotaBound::Jobs, QuotaBound::Bytes, QuotaBound::EnqueueRate].map(QuotaBound::as_str);
    assert_eq!(bounds, ["jobs_max", "bytes_max", "enqueue_rate"]);
}

#[test]
fn incremental_queue_listing_matches_single_queries() {
    let mut bed = Harness::new();
    for id in 1..=12 {
        let mut spec = with_keys(job(id), &[&id.to_string()]);
        spec.queue = ["a", "b", "b"][id as usize % 3].into();
        bed.now += 1;
        bed.enqueue(spec);
    }
    let (mut listing, mut steps) = (QueueListing::default(), 1);
    while !bed.core.list_queues(TenantId(1), &mut listing, 3) {
        steps += 1;
    }
    let whole = ["a", "b"].map(|name| bed.core.queue(TenantId(1), &name.into()).unwrap());
    assert_eq!((steps, &listing.queues[..]), (5, &whole[..]));
    assert_eq!((whole[1].unroutable, whole[1].oldest_available_at), (8, bed.now - 11));
}

#[test]
fn running_jobs_are_listed_without_scanning_backlog() {
    let mut bed = Harness::new();
    (1..=20).for_each(|id| bed.enqueue(job(id)));
    bed.open(1, 3);
    let filter = JobFilter {
        states: vec![JobState::Running],
        ..JobFilter::default()
    };
    let page = |before| {
        let (rows, next) = bed.core.resident_jobs(TenantId(1), &filter, before, 2, 5);
        (rows.iter().map(|row| row.spec.id.0).collect::<Vec<_>>(), next)
    };
    let (first, next) = page(None);
    assert_eq!((first, page(next)), (vec![3, 2], (vec![1], None)));
}
