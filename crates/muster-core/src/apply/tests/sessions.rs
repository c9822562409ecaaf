//! Tests of sessions, credits and queue settings.

use super::{enqueue, in_queue, refused};
use crate::testing::*;
use crate::*;

#[test]
fn sessions_open_once_and_stay_closed() {
    let mut bed = Harness::new();
    bed.open(1, 0);
    let before = bed.index;
    assert_eq!(bed.one(Command::OpenSession(Box::new(hello(1, 0)))), Reply::Done);
    assert!(bed.events.is_empty());
    for _ in 0..2 {
        assert_eq!(bed.one(Command::CloseSession { session: SessionId(1) }), Reply::Done);
    }
    assert_eq!(
        refused(bed.one(Command::OpenSession(Box::new(hello(1, before))))),
        Refusal::SessionClosed
    );
    let lost = (100..1124)
        .map(|id| Command::LoseSession { session: SessionId(id) })
        .collect();
    bed.all(lost);
    assert!(bed.core.meta().closed_floor > before);
    assert_eq!(
        refused(bed.one(Command::OpenSession(Box::new(hello(1, before))))),
        Refusal::SessionClosed
    );
    bed.open(2, 0);
    bed.now += 5;
    bed.one(Command::Vouch {
        sessions: vec![SessionId(2), SessionId(77)],
    });
    assert_eq!(bed.core.sessions()[0].row.vouched_at, bed.now);
    bed.one(Command::QuietSession { session: SessionId(2) });
    bed.report(2, vec![], 5);
    bed.enqueue(job(1));
    assert_eq!(bed.started(), [] as [u128; 0], "a quiet session gets nothing");
}

#[test]
fn credits_are_cumulative_and_jobs_spread_over_sessions() {
    let mut bed = Harness::new();
    bed.open(1, 2);
    bed.open(2, 2);
    bed.report(1, vec![], 2);
    let jobs = (1..=5).map(|id| enqueue(job(id))).collect();
    bed.all(jobs);
    assert_eq!(bed.started(), [1, 2, 3, 4]);
    assert_eq!(
        bed.core
            .sessions()
            .iter()
            .map(|session| session.running)
            .collect::<Vec<_>>(),
        [2, 2]
    );
    bed.report(1, vec![], 3);
    assert_eq!(bed.started(), [5]);
}

/// Workers in two zones receive jobs alternately, even if one of them announces its free slots more often.
#[test]
fn workers_in_two_zones_get_jobs_alternately() {
    let mut bed = Harness::new();
    for zone in ["a", "b"] {
        let labels = vec![("zone".into(), zone.into())];
        let session = if zone == "a" { 1 } else { 2 };
        let mut hello = hello(session, bed.index);
        hello.class.labels.clone_from(&labels);
        bed.one(Command::OpenSession(Box::new(hello)));
        for id in 0..3 {
            let mut spec = job(10 * session + id);
            spec.options.required_labels.clone_from(&labels);
            bed.enqueue(spec);
        }
    }
    let credits = |session, credit_total| Command::Report {
        session: SessionId(session),
        results: vec![],
        credit_total,
    };
    bed.all(vec![credits(1, 1), credits(1, 3), credits(2, 3)]);
    assert_eq!(bed.started(), [10, 20, 11, 21, 12, 22]);
}

#[test]
fn paused_queue_starts_nothing() {
    let mut bed = Harness::new();
    let pause = |paused| Command::PauseQueue {
        tenant: "default".into(),
        queue: "q".into(),
        paused,
        note: "maintenance".into(),
    };
    bed.one(pause(true));
    bed.open(1, 5);
    bed.enqueue(job(1));
    bed.enqueue(JobSpec {
        queue: "other".into(),
        ..job(2)
    });
    assert_eq!(bed.started(), [2]);
    let view = bed
        .core
        .queues(TenantId(1))
        .into_iter()
        .find(|view| &*view.name == "q")
        .unwrap();
    assert_eq!(
        (view.paused, &*view.note, view.live.available),
        (true, "maintenance", 1)
    );
    bed.one(pause(false));
    assert_eq!(bed.started(), [1]);
}

/// Jobs of two queues wait at a limit key. When the key has capacity, the scheduler considers only the first queue's
/// job, until a worker connects that serves only the second queue.
#[test]
fn new_worker_gets_job_waiting_behind_other_queue() {
    let mut bed = Harness::new();
    bed.limit(LimitLevel::Key, "k", None, 1);
    bed.open(1, 1);
    for (id, queue) in [(1, "a"), (2, "a"), (3, "b")] {
        bed.enqueue(with_keys(in_queue(queue, job(id)), &["k"]));
    }
    bed.end(1, succeeded());
    let mut other = hello(2, bed.index);
    other.class.queues = vec!["b".into()];
    bed.one(Command::OpenSession(Box::new(other)));
    bed.report(2, vec![], 1);
    assert_eq!(bed.started(), [3]);
}

/// The limit on job starts per log entry is exact for three different classes of workers, although it is not a multiple
/// of three.
#[test]
fn starts_per_entry_are_limited_across_three_classes() {
    let mut bed = Harness::new();
    bed.all(vec![Command::EnqueueMany {
        jobs: (0..10_003).map(job).collect(),
        all_or_nothing: false,
    }]);
    let open = |session| {
        let mut hello = hello(session, 0);
        hello.class.slots = session as u32;
        let credits = Command::Report {
            session: hello.session,
            results: vec![],
            credit_total: 10_000,
        };
        [Command::OpenSession(Box::new(hello)), credits]
    };
    bed.all((1..=3).flat_map(open).collect());
    assert_eq!(bed.started().len(), 10_000);
}
