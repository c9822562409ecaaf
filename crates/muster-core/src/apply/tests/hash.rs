//! Pins the state hash. Replicas that run different versions compare hashes, so a change to any hash below needs a new
//! feature level (`level.rs`). Otherwise replicas would be considered corrupt during a rolling upgrade.

use std::collections::BTreeSet;

use xxhash_rust::xxh3::xxh3_64;

use super::enqueue;
use crate::testing::*;
use crate::*;

/// Returns the state hash after `entries` have been applied.
fn hash(entries: fn(&mut Harness)) -> u64 {
    let mut bed = Harness::at_level(0);
    entries(&mut bed);
    bed.core.meta().hash
}

fn keyed(id: u128, policy: OrderingPolicy) -> JobSpec {
    let key = "k".into();
    JobSpec {
        ordering: Some(Box::new(OrderingKey { key, policy })),
        ..job(id)
    }
}

fn job_lifecycles(bed: &mut Harness) {
    bed.one(Command::Bootstrap {
        cluster: 5 << 64 | 7,
        history: None,
    });
    bed.all((1..=4).map(|id| enqueue(job(id << 64 | id))).collect());
    bed.enqueue(JobSpec {
        available_at: bed.now + 50,
        ..job(5)
    });
    bed.open(1, 2);
    bed.end(1 << 64 | 1, succeeded());
    bed.end(2 << 64 | 2, failed(true, 10));
    bed.now += 10;
    let session = SessionId(1);
    bed.all(vec![
        Command::Tick,
        Command::Vouch {
            sessions: vec![session],
        },
    ]);
    bed.report(1, vec![], 4);
    bed.one(Command::Cancel {
        tenant: "default".into(),
        job: JobId(3 << 64 | 3),
    });
    bed.one(Command::QuietSession { session });
    bed.one(Command::LoseSession { session });
    bed.one(Command::CloseSession { session: SessionId(9) });
    // Evict the finished jobs.
    bed.now += 120_000;
    bed.one(Command::Tick);
}

fn operator_commands(bed: &mut Harness) {
    let [tenant, queue, kind, note]: [Name; 4] = ["default", "q", "mail", "why"].map(Into::into);
    bed.set_tenant("other", TenantSettings::default());
    bed.set_tenant(
        "default",
        TenantSettings {
            weight: 7,
            ..TenantSettings::default()
        },
    );
    bed.enqueue(job(1));
    bed.all(vec![
        Command::PauseQueue {
            tenant: tenant.clone(),
            queue: queue.clone(),
            paused: true,
            note: note.clone(),
        },
        Command::PauseKind {
            tenant: tenant.clone(),
            kind,
            paused: true,
            note,
        },
        Command::SetQueueWeight {
            tenant: tenant.clone(),
            queue,
            weight: 5,
        },
        Command::SetPriority {
            tenant: tenant.clone(),
            jobs: vec![JobId(1)],
            priority: Priority::High,
        },
    ]);
    let command = Command::SetTenant {
        name: tenant,
        settings: TenantSettings::default(),
        create_only: false,
    };
    bed.one(Command::Once {
        request: RequestId(3 << 64 | 1),
        fingerprint: 8,
        proposed_after: 0,
        command: Box::new(command),
    });
}

fn limits_and_order(bed: &mut Harness) {
    let strict = |id| keyed(id, OrderingPolicy::Strict);
    bed.limit(LimitLevel::Queue, "q", Some((1, 1_000, 1)), 0);
    bed.all(vec![enqueue(strict(1)), enqueue(strict(2))]);
    bed.enqueue(with_keys(job(3), &["mailer"]));
    bed.open(1, 5);
    bed.end(1, failed(false, 0));
    let selector = rule(LimitLevel::Queue, "default", "q", None, 0).selector;
    bed.one(Command::DeleteLimit(selector));
    bed.end(3, throttled("mailer", 500));
    bed.one(Command::OpenKey {
        tenant: "default".into(),
        key: "mailer".into(),
        shared: false,
    });
    bed.one(Command::ReleaseOrder {
        tenant: "default".into(),
        queue: "q".into(),
        key: "k".into(),
    });
}

fn nodes(bed: &mut Harness) {
    let member = |node: NodeId| Member {
        node,
        peer: format!("peer-{node}").into(),
        api: format!("api-{node}").into(),
        voter: true,
    };
    bed.index += 1;
    bed.core.set_members(bed.index, &[1, 2, 3].map(member));
    let token = |node: NodeId| ClusterCommand::CreateJoinToken {
        node,
        hash: [node as u8; 32],
        ttl: 60_000,
        voter: true,
        replaces: 0,
        peer: "".into(),
        api: "".into(),
    };
    let join = ClusterCommand::Join {
        node: 4,
        hash: [4; 32],
        instance: 7,
        peer: "peer-4".into(),
        api: "api-4".into(),
    };
    let drain = ClusterCommand::Drain {
        node: 2,
        drained: true,
        note: "repair".into(),
    };
    for command in [
        token(4),
        token(5),
        join,
        drain,
        ClusterCommand::RevokeJoinToken { node: 5 },
    ] {
        let reply = bed.one(Command::Cluster(Box::new(command)));
        assert!(!matches!(reply, Reply::Refused(_)), "{reply:?}");
    }
}

fn replies(bed: &mut Harness) {
    bed.one(Command::SetLevel { level: SECOND_RELEASE });
    let unknown = Command::Cancel {
        tenant: "default".into(),
        job: JobId(1),
    };
    bed.all(vec![enqueue(job(1)), enqueue(job(1)), unknown, Command::Tick]);
    bed.open(1, 1);
    let lease = LeaseId { index: 1, position: 0 };
    let (job, outcome) = (JobId(1), succeeded());
    bed.report(1, vec![AttemptReport { job, lease, outcome }], 1);
}

#[test]
fn state_hash_is_stable_across_versions() {
    let hashes = [job_lifecycles, operator_commands, limits_and_order, nodes, replies].map(hash);
    assert_eq!(
        hashes.map(|hash| format!("{hash:016x}")),
        [
            "57c81722015dcc3a",
            "d1c718d47d660c3a",
            "64387eedb86d95ad",
            "eb4dbd6b980cb0e9",
            "a0f44c08615226b3",
        ]
    );
}

#[test]
fn new_clusters_with_same_state_have_different_hashes() {
    let initial_hash = |cluster: u128| {
        let mut bed = Harness::new();
        bed.core.refound(1, cluster, &[]);
        bed.core.meta().hash
    };
    let hashes = BTreeSet::from([1, 2, 1 << 64, 2 << 64].map(initial_hash));
    assert_eq!(hashes.len(), 4);
}

#[test]
fn no_op_commands_do_not_affect_hash() {
    let quiet = || Command::QuietSession { session: SessionId(1) };
    let hash = |last| {
        let mut bed = Harness::new();
        bed.enqueue(with_keys(job(1), &["api"]));
        bed.open(1, 0);
        bed.one(quiet());
        bed.one(last);
        bed.core.meta().hash
    };
    // The key is not throttled, so opening it has no effect.
    let open = Command::OpenKey {
        tenant: "default".into(),
        key: "api".into(),
        shared: false,
    };
    assert_eq!([open, quiet()].map(hash), [hash(Command::Tick); 2]);
}

/// Evicting finished jobs from memory changes the replicated state, so all replicas must stop at the same job.
#[test]
fn finished_jobs_are_evicted_in_bounded_batches() {
    let mut bed = Harness::new();
    let cancel = |id| Command::Cancel {
        tenant: "default".into(),
        job: JobId(id),
    };
    for ids in [0..2_000, 2_000..2_001] {
        let jobs = ids.clone().map(|id| enqueue(job(id)));
        bed.all(jobs.chain(ids.map(cancel)).collect());
    }
    bed.now += 60_001;
    for left in [1, 0] {
        bed.one(Command::Tick);
        assert_eq!(bed.core.ended.len(), left);
    }
}

/// The job index uses 40 bits of an id's hash, and these two ids agree in all of them.
#[test]
fn jobs_with_colliding_id_hashes_are_distinguished() {
    let colliding: [u128; 2] = [1_525_245, 2_801_519];
    let [first, second] = colliding.map(|id| xxh3_64(&id.to_le_bytes()) & 0xff00_0000_ffff_ffff);
    assert_eq!(first, second);
    let mut bed = Harness::new();
    let media_type = |id: u128| Name::from(format!("text/{id}"));
    for id in colliding {
        let mut spec = job(id);
        spec.payload.content_type = media_type(id);
        bed.enqueue(spec);
    }
    let kept = colliding.map(|id| bed.row(id).spec.payload.content_type.clone());
    assert_eq!(kept, colliding.map(media_type));
    // Each job is remembered after it finishes, and is then evicted.
    for id in [colliding[1], colliding[0]] {
        bed.one(Command::Cancel {
            tenant: "default".into(),
            job: JobId(id),
        });
        bed.now += 60_001;
        bed.one(Command::Tick);
        assert_eq!(bed.core.known.len(), bed.core.jobs.len());
    }
}
