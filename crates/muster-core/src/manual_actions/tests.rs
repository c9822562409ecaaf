//! Tests of running jobs early and draining workers.

use super::JOBS_MAX;
use crate::testing::*;
use crate::*;

fn run_now(jobs: &[u128]) -> Command {
    OperateCommand::RunNow {
        tenant: "default".into(),
        jobs: jobs.iter().copied().map(JobId).collect(),
    }
    .into()
}

fn later(id: u128, start: Start) -> JobSpec {
    JobSpec { start, ..job(id) }
}

#[test]
fn run_now_ends_delay_scheduled_time_and_backoff() {
    let mut bed = Harness::new();
    bed.open(1, 1);
    bed.enqueue(job(1));
    bed.end(1, failed(true, 60_000));
    bed.enqueue(later(2, Start::After(60_000)));
    bed.enqueue(later(3, Start::At(bed.now + 60_000)));
    assert_eq!(bed.state(1), Some(JobState::Retrying));
    let reply_with = |states: &[JobState]| Reply::RunNow(states.iter().copied().map(Some).collect());
    for (id, waited) in [
        (1, JobState::Retrying),
        (2, JobState::Scheduled),
        (3, JobState::Scheduled),
    ] {
        bed.now += 10;
        assert_eq!(bed.one(run_now(&[id])), reply_with(&[waited]));
        assert_eq!(bed.state(id), Some(JobState::Available), "the worker has no room");
        assert_eq!(bed.row(id).available_at, bed.now);
        bed.report(1, vec![], id as u64 + 1);
        assert_eq!(bed.started(), [id]);
        assert_eq!(bed.one(run_now(&[id])), reply_with(&[JobState::Running]), "it runs on");
        bed.end(id, succeeded());
        assert_eq!(bed.one(run_now(&[id])), reply_with(&[JobState::Succeeded]));
    }
    assert_eq!(bed.one(run_now(&[99])), Reply::RunNow(vec![None]));
}

#[test]
fn run_now_respects_pauses_ordering_limits_and_expiry() {
    let mut bed = Harness::new();
    bed.limit(LimitLevel::Queue, "q", None, 1);
    bed.open(1, 9);
    let ordered = |id| JobSpec {
        ordering: Some(Box::new(OrderingKey {
            key: "k".into(),
            policy: OrderingPolicy::SkipDead,
        })),
        ..later(id, Start::After(60_000))
    };
    bed.enqueue(ordered(1));
    bed.enqueue(ordered(2));
    bed.one(run_now(&[2]));
    assert_eq!(
        bed.state(2),
        Some(JobState::Blocked),
        "the first one waits for its time"
    );
    bed.enqueue(later(3, Start::After(60_000)));
    bed.one(run_now(&[1, 3]));
    assert_eq!(bed.started().len(), 1, "the queue runs one at a time");
    let pause = |paused| Command::PauseQueue {
        tenant: "default".into(),
        queue: "other".into(),
        paused,
        note: "".into(),
    };
    bed.one(pause(true));
    let mut paused = later(4, Start::After(60_000));
    paused.queue = "other".into();
    paused.options.expires_in = 500;
    bed.enqueue(paused);
    bed.now += 1_000;
    bed.one(run_now(&[4]));
    assert_eq!((bed.state(4), bed.started()), (Some(JobState::Available), vec![]));
    assert_eq!(bed.tick(), 500, "it has as long to start as if its time had come");
    assert_eq!(bed.ended(4).state, JobState::Expired);
}

#[test]
fn run_now_ignores_other_tenants_and_rejects_invalid_requests() {
    let mut bed = Harness::new();
    bed.enqueue(later(1, Start::After(60_000)));
    bed.set_tenant("other", TenantSettings::default());
    let by = |tenant: &str, jobs| {
        let tenant = tenant.into();
        Command::from(OperateCommand::RunNow { tenant, jobs })
    };
    assert_eq!(bed.one(by("other", vec![JobId(1)])), Reply::RunNow(vec![None]));
    assert_eq!(bed.state(1), Some(JobState::Scheduled));
    let unknown = Refusal::UnknownTenant("nobody".into());
    assert_eq!(bed.one(by("nobody", vec![])), Reply::Refused(unknown));
    let many = bed.one(by("default", vec![JobId(1); JOBS_MAX + 1]));
    assert!(matches!(many, Reply::Refused(Refusal::OutOfRange { .. })));
    let old = Harness::at_level(1).one(run_now(&[1]));
    assert!(matches!(old, Reply::Refused(_)));
}

#[test]
fn drained_worker_finishes_its_jobs_and_receives_no_more() {
    let mut bed = Harness::new();
    bed.open(1, 5);
    bed.enqueue(job(1));
    let drain = |session| {
        let session = SessionId(session);
        Command::from(OperateCommand::DrainWorker { session })
    };
    let drained = Event::WorkerDrained { session: SessionId(1) };
    assert_eq!(bed.one(drain(1)), Reply::Done);
    assert_eq!(bed.events, [drained]);
    assert_eq!(bed.one(drain(1)), Reply::Done);
    assert_eq!(bed.events, [], "it is told once");
    bed.enqueue(job(2));
    assert_eq!(bed.end(1, succeeded()), ReportReply::Accepted(JobState::Succeeded));
    bed.report(1, vec![], 9);
    assert_eq!(bed.state(2), Some(JobState::Available));
    let row = &bed.core.sessions()[0].row;
    assert!(row.quiet && row.drained);
    assert_eq!(bed.one(drain(7)), Reply::Refused(Refusal::SessionClosed));
}
