//! Tests of paused kinds, unroutable jobs and preferred labels.

use super::{enqueue, refused};
use crate::testing::*;
use crate::*;

fn pause(kind: &str, paused: bool) -> Command {
    Command::PauseKind {
        tenant: "default".into(),
        kind: kind.into(),
        paused,
        note: "it breaks".into(),
    }
}

fn of_kind(id: u128, kind: &str) -> JobSpec {
    JobSpec {
        kind: kind.into(),
        ..job(id)
    }
}

fn elsewhere(id: u128, priority: Priority) -> JobSpec {
    JobSpec {
        queue: "elsewhere".into(),
        priority,
        ..job(id)
    }
}

fn aging(aging: Millis) -> Command {
    Command::SetTenant {
        name: "default".into(),
        settings: TenantSettings {
            aging,
            ..TenantSettings::default()
        },
        create_only: false,
    }
}

/// Opens a session that handles two kinds and optionally has a `gpu` label.
fn open_labelled(bed: &mut Harness, session: u128, label: Option<&str>, credit_total: u64) {
    let mut hello = hello(session, bed.index);
    hello.class.kinds.push(KindVersions {
        kind: "other".into(),
        ..hello.class.kinds[0].clone()
    });
    hello.class.labels = label.map(|label| ("gpu".into(), label.into())).into_iter().collect();
    bed.one(Command::OpenSession(Box::new(hello)));
    bed.report(session, vec![], credit_total);
}

fn holder(bed: &Harness, job: u128) -> u128 {
    bed.row(job).lease.expect("it runs").session.0
}

#[test]
fn paused_kind_starts_nothing_but_running_jobs_continue() {
    let mut bed = Harness::new();
    open_labelled(&mut bed, 1, None, 10);
    bed.enqueue(job(1));
    bed.one(pause("mail", true));
    assert_eq!(bed.state(1), Some(JobState::Running));
    bed.enqueue(job(2));
    bed.enqueue(JobSpec {
        queue: "elsewhere".into(),
        ..job(3)
    });
    bed.enqueue(of_kind(4, "other"));
    assert_eq!(bed.started(), [4], "another kind of the same queue");
    bed.end(1, succeeded());
    assert_eq!(bed.started(), [] as [u128; 0]);
    let kinds = bed.core.kinds(TenantId(1), "", 10);
    let shown: Vec<_> = kinds
        .iter()
        .map(|kind| (&*kind.name, kind.available, kind.running, kind.sessions))
        .collect();
    assert_eq!(shown, [("mail", 2, 0, 1), ("other", 0, 1, 1)]);
    assert_eq!(kinds[0].paused.as_deref(), Some("it breaks"));
    assert_eq!(bed.core.kinds(TenantId(1), "mail", 10).len(), 1);
    assert!(bed.limiter(LimitLevel::Kind, "mail").paused);
    let paused = WaitReason::Paused {
        level: LimitLevel::Kind,
        name: "mail".into(),
        note: "it breaks".into(),
    };
    assert_eq!(
        bed.core.explain(TenantId(1), JobId(2)).expect("it lives").reasons,
        [paused]
    );
    bed.one(pause("mail", false));
    assert_eq!(bed.started(), [2, 3]);
    assert_eq!(bed.core.kinds(TenantId(1), "", 10)[0].paused, None);
}

/// After a kind is resumed, the scheduler considers only its first waiting job on behalf of all queues, and must switch
/// when another job overtakes it.
#[test]
fn jobs_start_in_order_after_resume() {
    let started_after = |change: Command| {
        let mut bed = Harness::new();
        bed.one(aging(1));
        bed.open(1, 0);
        bed.one(pause("mail", true));
        bed.enqueue(JobSpec {
            priority: Priority::Bulk,
            ..job(1)
        });
        bed.now += 3;
        bed.enqueue(elsewhere(2, Priority::Normal));
        bed.one(pause("mail", false));
        bed.one(change);
        bed.report(1, vec![], 3);
        bed.started()
    };
    let urgent = enqueue(elsewhere(3, Priority::Critical));
    assert_eq!(started_after(Command::Tick), [1, 2]);
    assert_eq!(started_after(urgent), [3, 1, 2]);
    assert_eq!(started_after(aging(1_000)), [2, 1]);
}

#[test]
fn kind_can_be_paused_without_jobs_and_with_limit() {
    let mut bed = Harness::new();
    bed.open(1, 10);
    bed.one(pause("mail", true));
    bed.limit(LimitLevel::Kind, "mail", Some((1, 1_000, 1)), 0);
    bed.enqueue(job(1));
    bed.enqueue(job(2));
    assert_eq!(
        (bed.core.live().running, bed.core.next_due()),
        (0, None),
        "nothing is polled"
    );
    bed.one(pause("mail", false));
    assert_eq!(bed.started(), [1]);
    bed.one(pause("mail", true));
    bed.now += 1_000;
    bed.one(Command::Tick);
    assert_eq!(bed.started(), [] as [u128; 0], "it has tokens, and is paused");
    bed.one(pause("mail", false));
    assert_eq!(bed.started(), [2]);
}

#[test]
fn kind_pauses_are_limited_and_require_existing_tenant() {
    let mut bed = Harness::new();
    bed.all(
        (0..1_024)
            .map(|number| pause(&format!("kind-{number}"), true))
            .collect(),
    );
    let Refusal::OutOfRange { field, value, .. } = refused(bed.one(pause("one-more", true))) else {
        panic!("another refusal");
    };
    assert_eq!((&*field, &*value), ("kind", "one-more"));
    assert_eq!(bed.one(pause("kind-7", true)), Reply::Done, "it is paused already");
    assert_eq!(bed.one(pause("kind-7", false)), Reply::Done);
    assert_eq!(bed.one(pause("one-more", true)), Reply::Done);
    let for_unknown_tenant = Command::PauseKind {
        tenant: "nobody".into(),
        kind: "mail".into(),
        paused: true,
        note: "".into(),
    };
    assert_eq!(
        refused(bed.one(for_unknown_tenant)),
        Refusal::UnknownTenant("nobody".into())
    );
}

#[test]
fn resume_succeeds_when_pause_limit_is_reached() {
    let mut bed = Harness::new();
    bed.all((0..1_024).map(|kind| pause(&kind.to_string(), true)).collect());
    assert_eq!(bed.one(pause("mail", false)), Reply::Done);
}

#[test]
fn unroutable_jobs_are_reported_in_groups() {
    let mut bed = Harness::new();
    bed.open(1, 0);
    let since = bed.now;
    let video = |id: u128| JobSpec {
        available_at: if id == 0 { since + 500 } else { since },
        ..with_keys(of_kind(id, "video"), &[&format!("key-{id}")])
    };
    bed.all((0..3).map(|id| enqueue(video(id))).collect());
    assert_eq!(bed.tick(), 500);
    let mut labelled = job(10);
    labelled.options.required_labels = vec![("gpu".into(), "a100".into())];
    bed.enqueue(labelled);
    bed.enqueue(job(11));
    let (groups, next) = bed.core.unroutable_of(TenantId(1), 0, 100);
    assert_eq!((groups.len(), next), (2, None));
    let (mail, video) = (&groups[0], &groups[1]);
    assert_eq!(
        (&*mail.what.kind, mail.jobs, mail.workers.version, mail.workers.accept),
        ("mail", 1, 1, 0)
    );
    assert_eq!(
        (&*video.what.kind, video.jobs, video.oldest_available_at),
        ("video", 3, since)
    );
    assert_eq!((video.workers.queue, video.workers.kind), (1, 0));
    assert_eq!(bed.core.unroutable(0, 9), (4, None));
    let mut in_parts = (0, Some(0));
    while let Some(from) = in_parts.1 {
        let (jobs, next) = bed.core.unroutable(from, 1);
        in_parts = (in_parts.0 + jobs, next);
    }
    assert_eq!(in_parts, (4, None));
    assert_eq!(bed.core.unroutable_of(TenantId(2), 0, 100).0, []);
    assert_eq!(bed.core.unroutable_of(TenantId(2), 0, 1), (vec![], Some(1)));
    assert_eq!(
        bed.core.unroutable_of(TenantId(1), 0, 2).1,
        Some(1),
        "a group is compared with a class"
    );
    let (mut jobs, mut from) = (0, Some(0));
    while let Some(number) = from {
        let (groups, next) = bed.core.unroutable_of(TenantId(1), number, 1);
        jobs += groups.iter().map(|group| group.jobs).sum::<u64>();
        from = next;
    }
    assert_eq!(jobs, 4, "by looks at one lane each");
}

#[test]
fn worker_with_preferred_labels_gets_job_if_free() {
    let mut bed = Harness::new();
    open_labelled(&mut bed, 1, None, 9);
    open_labelled(&mut bed, 2, Some("a100"), 2);
    let preferring = |id| {
        let mut spec = job(id);
        spec.options.preferred_labels = vec![("gpu".into(), "a100".into())];
        enqueue(spec)
    };
    bed.all(vec![preferring(1), preferring(2), preferring(3)]);
    assert_eq!(
        [1, 2, 3].map(|id| holder(&bed, id)),
        [2, 2, 1],
        "it does not wait for one"
    );
    bed.enqueue(job(4));
    assert_eq!(holder(&bed, 4), 1);
}

/// A node that was just restored has not yet put any jobs on the wait lists of their limits. That must not affect which
/// worker gets another job.
#[test]
fn preferred_worker_is_same_after_restore() {
    let mut bed = Harness::new();
    bed.limit(LimitLevel::Key, "one", None, 1);
    open_labelled(&mut bed, 1, None, 9);
    open_labelled(&mut bed, 2, Some("a100"), 9);
    let waits_at_its_limit = |id| {
        let mut spec = with_keys(job(id), &["one"]);
        spec.options.required_labels = vec![("gpu".into(), "a100".into())];
        enqueue(spec)
    };
    bed.all(vec![waits_at_its_limit(1), waits_at_its_limit(2)]);
    assert_eq!(bed.state(2), Some(JobState::Available));
    bed.now += 1;
    let mut preferring = job(3);
    preferring.options.preferred_labels = vec![("gpu".into(), "a100".into())];
    bed.enqueue(preferring);
    assert_eq!(holder(&bed, 3), 2);
}

/// A job prefers a labelled worker whose next job is a different one. The preference must not override that order.
#[test]
fn preferred_labels_do_not_change_job_order() {
    let mut bed = Harness::new();
    let mut wanted = job(1);
    wanted.options.required_labels = vec![("gpu".into(), "a100".into())];
    wanted.priority = Priority::Critical;
    let mut preferring = job(2);
    preferring.options.preferred_labels = vec![("gpu".into(), "a100".into())];
    bed.all(vec![enqueue(wanted), enqueue(preferring)]);
    open_labelled(&mut bed, 1, None, 0);
    open_labelled(&mut bed, 2, Some("a100"), 0);
    let credits = |session, credit_total| Command::Report {
        session: SessionId(session),
        results: vec![],
        credit_total,
    };
    bed.all(vec![credits(1, 1), credits(2, 1)]);
    assert_eq!([1, 2].map(|id| holder(&bed, id)), [2, 1]);
}

#[test]
fn worker_with_most_preferred_labels_gets_job() {
    let labels: [(Name, Name); 2] = [("disk", "fast"), ("gpu", "a")].map(|(key, value)| (key.into(), value.into()));
    let preferring = |id| {
        let mut spec = job(id);
        spec.options.preferred_labels = labels.to_vec();
        enqueue(spec)
    };
    let with_workers = |carried: &[&[(Name, Name)]]| {
        let mut bed = Harness::new();
        for (session, labels) in (1..).zip(carried) {
            let mut hello = hello(session, bed.index);
            hello.class.labels = labels.to_vec();
            bed.one(Command::OpenSession(Box::new(hello)));
            bed.report(session, vec![], 2);
        }
        bed.all(vec![preferring(1), preferring(2)]);
        [1, 2].map(|id| holder(&bed, id))
    };
    assert_eq!(with_workers(&[&[], &labels[..1], &labels]), [3, 3]);
    assert_eq!(
        with_workers(&[&labels[..1], &labels[1..]]),
        [1, 2],
        "in turn among equals"
    );
}

#[test]
fn number_of_paused_queues_is_limited() {
    let mut bed = Harness::new();
    let pause = |queue: u32, paused| Command::PauseQueue {
        tenant: "default".into(),
        queue: queue.to_string().into(),
        paused,
        note: "".into(),
    };
    bed.all((0..10_000).map(|queue| pause(queue, true)).collect());
    let refused = bed.one(pause(10_000, true));
    assert!(
        matches!(&refused, Reply::Refused(Refusal::OutOfRange { field, .. }) if &**field == "queue"),
        "{refused:?}"
    );
    assert_eq!(bed.one(pause(1, true)), Reply::Done, "it is paused already");
    assert_eq!(bed.one(pause(20_000, false)), Reply::Done, "nothing is paused");
    assert_eq!(bed.one(pause(1, false)), Reply::Done);
    assert_eq!(bed.one(pause(10_000, true)), Reply::Done);
}
