//! Tests of grace periods, cancellation outcomes and follow-up jobs.

use bytes::Bytes;

use crate::testing::*;
use crate::*;

fn cancel(jobs: &[u128], grace: Option<Millis>) -> Command {
    CancelCommand::Jobs {
        tenant: "default".into(),
        jobs: jobs.iter().copied().map(JobId).collect(),
        grace,
    }
    .into()
}

fn set_grace(level: LimitLevel, name: &str, grace: Option<Millis>) -> Command {
    CancelCommand::SetGrace {
        tenant: "default".into(),
        level,
        name: name.into(),
        grace,
    }
    .into()
}

/// Builds a job whose cleanup (`on_cancel`) job has the id `by`.
fn with_on_cancel(id: u128, by: u128) -> JobSpec {
    let mut next = job(by);
    next.kind = "refund".into();
    next.origin = Origin::Cancel;
    next.extras = Some(Box::new(JobExtras {
        parent: Some(JobId(id)),
        ..JobExtras::default()
    }));
    let mut spec = job(id);
    spec.extras = Some(Box::new(JobExtras {
        on_cancel: Some(Box::new(next)),
        ..JobExtras::default()
    }));
    spec
}

#[test]
fn handler_that_ignores_cancel_loses_lease_after_grace_period() {
    let mut bed = Harness::new();
    bed.open(1, 3);
    (1..=4).for_each(|id| bed.enqueue(job(id)));
    let lease = bed.row(1).lease.expect("it runs").id;
    let running = Some(JobState::Running);
    let states = vec![running, running, Some(JobState::Cancelled), None];
    assert_eq!(bed.one(cancel(&[1, 2, 4, 99], Some(500))), Reply::CancelledEach(states));
    let is_cancel_event = |event: &&Event| matches!(event, Event::CancelAsked { .. });
    assert_eq!(bed.events.iter().filter(is_cancel_event).count(), 2);
    // A repeated cancel can shorten the grace period but cannot extend it.
    bed.now += 100;
    bed.one(cancel(&[1], Some(900)));
    bed.one(cancel(&[2], Some(100)));
    assert_eq!(
        (bed.row(1).cancel_until, bed.row(2).cancel_until),
        (1_000_500, 1_000_200)
    );
    assert_eq!(bed.tick(), 100);
    assert_eq!(bed.ended(2).cancel_outcome(), Some(CancelOutcome::Unknown));
    assert_eq!(bed.tick(), 300);
    let row = bed.ended(1);
    assert_eq!((row.state, row.failures, row.cancel_until), (JobState::Cancelled, 0, 0));
    assert_eq!(row.past.last().map(|last| last.end), Some(AttemptEnd::GraceOver));
    let revoked = |event: &Event| matches!(event, Event::LeaseRevoked { lease: of, .. } if *of == lease);
    assert!(bed.events.iter().any(revoked));
    let late = AttemptReport {
        job: JobId(1),
        lease,
        outcome: succeeded(),
    };
    assert_eq!(bed.report(1, vec![late], 0), [ReportReply::LeaseLost]);
}

#[test]
fn cancel_outcome_reflects_how_attempt_ended() {
    let mut bed = Harness::new();
    bed.open(1, 9);
    let mut outcome_of = |id, end: &dyn Fn(&mut Harness) -> ReportReply| {
        bed.enqueue(job(id));
        bed.one(cancel(&[id], None));
        assert_eq!(bed.row(id).cancel_until, 0, "nobody sets a grace");
        end(&mut bed);
        bed.ended(id).cancel_outcome()
    };
    use CancelOutcome::*;
    assert_eq!(
        outcome_of(1, &|bed| bed.end(1, AttemptOutcome::Cancelled)),
        Some(Cancelled)
    );
    assert_eq!(outcome_of(2, &|bed| bed.end(2, succeeded())), Some(Succeeded));
    assert_eq!(outcome_of(3, &|bed| bed.end(3, failed(true, 0))), Some(Cancelled));
    let lose = |bed: &mut Harness| {
        bed.one(Command::LoseSession { session: SessionId(1) });
        ReportReply::LeaseLost
    };
    assert_eq!(outcome_of(4, &lose), Some(Unknown));
    bed.enqueue(job(5));
    bed.one(cancel(&[5], None));
    assert_eq!(bed.ended(5).cancel_outcome(), Some(Cancelled), "it did not run");
    assert_eq!(bed.ended(5).error, None);
}

#[test]
fn grace_period_precedence_is_call_then_kind_then_queue() {
    let mut bed = Harness::new();
    bed.open(1, 99);
    let set = |bed: &mut Harness, level, name, grace| assert_eq!(bed.one(set_grace(level, name, grace)), Reply::Done);
    let mut ids = 1..;
    let mut grace_of = |bed: &mut Harness, of_call: Option<Millis>| {
        let id = ids.next().unwrap_or_default();
        bed.enqueue(job(id));
        let plain = Command::Cancel {
            tenant: "default".into(),
            job: JobId(id),
        };
        bed.one(if of_call.is_none() {
            plain
        } else {
            cancel(&[id], of_call)
        });
        let until = bed.row(id).cancel_until;
        bed.end(id, succeeded());
        until.saturating_sub(bed.now)
    };
    assert_eq!(grace_of(&mut bed, None), 0);
    set(&mut bed, LimitLevel::Queue, "q", Some(5));
    set(&mut bed, LimitLevel::Queue, "other", Some(1));
    assert_eq!(grace_of(&mut bed, None), 5);
    set(&mut bed, LimitLevel::Kind, "mail", Some(7));
    assert_eq!((grace_of(&mut bed, None), grace_of(&mut bed, Some(9))), (7, 9));
    set(&mut bed, LimitLevel::Kind, "mail", None);
    assert_eq!(grace_of(&mut bed, None), 5);
}

#[test]
fn out_of_range_cancel_commands_are_rejected() {
    let mut bed = Harness::new();
    let far = Some(ranges::SPAN_MAX + 1);
    for command in [
        cancel(&[1], far),
        cancel(&vec![1; ranges::CANCELS_MAX + 1], None),
        set_grace(LimitLevel::Kind, "mail", far),
        set_grace(LimitLevel::Tenant, "mail", Some(1)),
    ] {
        let reply = bed.one(command);
        assert!(matches!(reply, Reply::Refused(Refusal::OutOfRange { .. })), "{reply:?}");
    }
    let many = |number: usize| set_grace(LimitLevel::Kind, &number.to_string(), Some(1));
    bed.all((0..ranges::GRACES_MAX).map(many).collect());
    assert!(matches!(bed.one(many(ranges::GRACES_MAX)), Reply::Refused(_)));
    assert_eq!(bed.one(many(0)), Reply::Done);
}

#[test]
fn on_cancel_job_is_enqueued_once_on_every_cancel_path() {
    let mut bed = Harness::new();
    bed.open(1, 3);
    let made = |bed: &Harness| {
        let made = bed.events.iter().filter_map(|event| match event {
            Event::JobMade { spec, .. } => Some(spec.id.0),
            _ => None,
        });
        made.collect::<Vec<_>>()
    };
    // Covers a running job whose grace period expires, a job that succeeds instead, and a running job whose session
    // closes.
    bed.enqueue(with_on_cancel(1, 11));
    bed.enqueue(with_on_cancel(2, 12));
    bed.enqueue(with_on_cancel(3, 13));
    bed.one(cancel(&[1], Some(10)));
    assert!(made(&bed).is_empty());
    bed.tick();
    assert_eq!(made(&bed), [11]);
    let row = bed.row(11);
    assert_eq!((&*row.spec.kind, row.state), ("refund", JobState::Available));
    assert_eq!(row.spec.origin, Origin::Cancel);
    bed.end(2, succeeded());
    assert!(made(&bed).is_empty());
    bed.one(cancel(&[3], None));
    bed.one(Command::CloseSession { session: SessionId(1) });
    assert_eq!(made(&bed), [13]);
    // Covers a job that is enqueued and cancelled in the same entry. A repeated cancel enqueues nothing.
    let enqueue = Command::Enqueue(Box::new(with_on_cancel(4, 14)));
    bed.all(vec![enqueue, cancel(&[4], None), cancel(&[4], None)]);
    assert_eq!(made(&bed), [14]);
    bed.one(cancel(&[4], None));
    assert!(made(&bed).is_empty());
}

#[test]
fn on_cancel_job_is_charged_up_front_and_bypasses_quota() {
    let mut bed = Harness::new();
    let mut spec = with_on_cancel(1, 2);
    if let Some(next) = spec.extras.as_mut().and_then(|extras| extras.on_cancel.as_mut()) {
        next.payload.data = Bytes::from_static(b"twenty bytes of this");
    }
    assert_eq!(spec.bytes(), 25);
    let quota = Quota {
        jobs_max: 2,
        ..Quota::default()
    };
    let settings = TenantSettings {
        quota,
        ..TenantSettings::default()
    };
    bed.set_tenant("default", settings);
    bed.enqueue(spec);
    bed.enqueue(job(3));
    let another = Command::Enqueue(Box::new(job(4)));
    bed.all(vec![cancel(&[1], None), another]);
    assert_eq!(
        (bed.state(2), bed.state(4)),
        (Some(JobState::Available), Some(JobState::Available))
    );
}
