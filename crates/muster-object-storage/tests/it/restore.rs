//! Tests that a restore reproduces the original state exactly.

use jiff::Timestamp;
use muster_core::{ClusterCommand, Command, JobId, JobState, LeaseId};
use muster_object_storage::{At, Jobs, restore, silent, verify};
use muster_store::{Store, StoreOptions};

use crate::harness::{Harness, Node, Point, options};

fn instant(point: Point) -> At {
    At::Instant(Timestamp::from_millisecond(point.time_ms as i64).unwrap())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_point_after_backup_is_restored_exactly() {
    let harness = Harness::start(options(), |_| ()).await;
    let node = &harness.node;
    node.enqueue(0..500).await;
    node.work(1, 100).await;
    let first = harness.create().await;
    assert_eq!(first.manifest.state_hash, node.point().hash);
    let mut points = vec![node.point()];
    node.finish(1, 0..50).await;
    points.push(node.point());
    node.enqueue(500..900).await;
    points.push(node.point());
    let second = harness.create().await;
    node.work(2, 30).await;
    points.push(node.point());
    node.finish(2, 100..120).await;
    points.push(node.point());
    harness.archived().await;

    for (number, point) in points.iter().enumerate() {
        let by_index = harness
            .restore(&format!("index-{number}"), Some(At::Index(point.index)))
            .await
            .unwrap();
        assert_eq!(
            (by_index.position.index, by_index.state_hash),
            (point.index, point.hash)
        );
        let newest = if point.index >= second.manifest.position.index {
            &second
        } else {
            &first
        };
        assert_eq!(by_index.backup.id, newest.manifest.id, "from the newest that fits");
    }
    // Timestamps have millisecond precision, so later entries from the same millisecond are included.
    for point in &points {
        let name = format!("instant-{}", point.index);
        let by_instant = harness.restore(&name, Some(instant(*point))).await.unwrap();
        assert!(by_instant.position.index >= point.index && by_instant.time_of_day == point.time_ms);
    }
    let all = harness.restore("all", None).await.unwrap();
    let last = node.point();
    assert_eq!((all.position.index, all.state_hash), (last.index, last.hash));

    let mut alone = harness.request("alone", None);
    alone.backup = Some(first.manifest.id.clone());
    let alone = restore(&alone, &silent()).await.unwrap();
    assert_eq!((alone.replayed, alone.state_hash), (0, first.manifest.state_hash));

    let (repository, trust, scratch) = (harness.repository(), harness.trust(), harness.dir.path());
    let verified = verify(&repository, Some(&first.manifest.id), &trust, None, scratch, &silent()).await;
    let verified = verified.unwrap();
    assert_eq!(
        (verified.met, verified.reaches),
        (1, last.index),
        "verification passes the second backup"
    );
    assert!(verified.rows > 500 && verified.segments > 0 && verified.signed_by == Some(harness.key.verify_key()));
    let verified = verify(
        &harness.repository(),
        None,
        &harness.trust(),
        None,
        harness.dir.path(),
        &silent(),
    )
    .await
    .unwrap();
    assert_eq!((verified.manifest.id, verified.ended), (second.manifest.id, 50));
    let left: Vec<_> = std::fs::read_dir(harness.dir.path())
        .unwrap()
        .filter_map(|entry| entry.unwrap().file_name().into_string().ok())
        .filter(|name| name.contains("verify"))
        .collect();
    assert!(left.is_empty(), "{left:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restore_time_is_interpreted_as_time_of_day() {
    const HOUR: u64 = 3_600_000;
    let harness = Harness::start(options(), |_| ()).await;
    // The state machine's clock is first two hours ahead of wall-clock time, and then one hour.
    let set_clock = |hours: i64| {
        let offset = -hours * HOUR as i64;
        harness
            .node
            .propose(Command::Cluster(Box::new(ClusterCommand::SetClock { offset })))
    };
    set_clock(2).await;
    harness.node.enqueue(0..5).await;
    harness.create().await;
    let at = async |hours: u64, jobs| {
        harness.node.enqueue(jobs).await;
        let point = harness.node.point();
        // Wait until the point's millisecond has passed.
        while harness.node.raft.clock() <= point.time_ms {
            tokio::task::yield_now().await;
        }
        Point {
            time_ms: point.time_ms - hours * HOUR,
            ..point
        }
    };
    let before = at(2, 5..10).await;
    set_clock(1).await;
    let after = at(1, 10..20).await;
    harness.node.enqueue(20..30).await;
    harness.archived().await;
    for (name, point) in [("before", before), ("after", after)] {
        let restored = harness.restore(name, Some(instant(point))).await.unwrap();
        assert_eq!(
            (restored.position.index, restored.time_of_day),
            (point.index, point.time_ms),
            "{name}"
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restored_cluster_runs_and_never_reuses_fencing_tokens() {
    let harness = Harness::start(options(), |_| ()).await;
    harness.node.enqueue(0..20).await;
    harness.node.work(1, 5).await;
    let held = |node: &Node| -> Vec<(u128, LeaseId)> {
        let lease = |id| {
            node.raft
                .read(|core| Some((id, core.job(JobId(id)).resolve().unwrap()?.lease?.id)))
        };
        (0..20).filter_map(lease).collect()
    };
    let before = held(&harness.node);
    assert_eq!(before.len(), 5);
    harness.create().await;
    harness.node.finish(1, 0..1).await;
    let reached = harness.archived().await;

    let restored = harness.restore("new", Some(At::Index(reached))).await.unwrap();
    let expected = Jobs {
        available: 15,
        running: 4,
        blocked: Some(0),
        ..Jobs::default()
    };
    assert_eq!(restored.jobs, expected);
    assert_ne!(restored.cluster, restored.from_cluster);
    let node = Node::start(&harness.data("new"), |_| ()).await;
    let status = node.raft.status();
    assert_eq!((status.cluster, status.voters), (restored.cluster, vec![1]));
    assert!(status.applied_index > restored.begin_index && restored.begin_index > reached + (1 << 29));
    node.raft.read(|core| {
        assert!(core.sessions().is_empty());
        assert_eq!(core.live().available, 19);
        core.check_invariants().unwrap();
        let row = core.job(JobId(1)).resolve().unwrap().unwrap();
        assert_eq!((row.state, row.attempts, row.crashes), (JobState::Available, 0, 0));
    });
    let ended = node.raft.store().state().history_job(JobId(0)).unwrap().unwrap();
    assert_eq!((ended.state, &ended.result[..]), (JobState::Succeeded, &b"done"[..]));
    node.work(2, 19).await;
    let after = held(&node);
    assert_eq!(after.len(), 19);
    assert!(after.iter().all(|(_, new)| before.iter().all(|(_, old)| new > old)));
    node.enqueue(20..30).await;
    node.stop();
    // The restored node also restarts from its own log.
    let node = Node::start(&harness.data("new"), |_| ()).await;
    assert_eq!(node.raft.read(|core| core.live().total()), 29);
    node.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn separate_restores_with_same_parameters_form_one_cluster() {
    let harness = Harness::start(options(), |_| ()).await;
    harness.node.enqueue(0..50).await;
    harness.node.work(1, 10).await;
    harness.create().await;
    harness.node.enqueue(50..60).await;
    harness.archived().await;
    let members = |request: &mut muster_object_storage::RestoreRequest| {
        for id in 2..=3 {
            let mut member = request.members[0].clone();
            member.id = id;
            member.peer = format!("127.0.0.1:{id}");
            request.members.push(member);
        }
        request.members[0].peer = "127.0.0.1:1".to_owned();
    };
    let mut first = harness.request("one", None);
    members(&mut first);
    let mut two = first.nodes[0].clone();
    (two.node, two.data) = (2, harness.data("two"));
    first.nodes.push(two);
    let made = restore(&first, &silent()).await.unwrap();
    let mut other = harness.request("three", Some(At::Index(made.position.index)));
    members(&mut other);
    other.nodes[0].node = 3;
    (other.cluster, other.begin_index) = (Some(made.cluster), Some(made.begin_index));
    restore(&other, &silent()).await.unwrap();

    let mut states = Vec::new();
    for (id, name) in [(1, "one"), (2, "two"), (3, "three")] {
        let store = Store::open(StoreOptions::new(harness.data(name))).unwrap();
        let identity = store.identity().unwrap();
        assert_eq!((identity.cluster, identity.node), (made.cluster, id));
        states.push((
            store.state().load().unwrap(),
            store.log().bounds(),
            store.log().vote().unwrap(),
        ));
        store.close().unwrap();
    }
    assert_eq!(states[0], states[1]);
    assert_eq!(states[0], states[2]);

    let mut early = harness.request("early", Some(At::Index(made.position.index)));
    (early.cluster, early.begin_index) = (Some(made.cluster), Some(made.position.index));
    let error = restore(&early, &silent()).await.unwrap_err().to_string();
    assert!(error.contains("the old cluster reached"), "{error}");
}
