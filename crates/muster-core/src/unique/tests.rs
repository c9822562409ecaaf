//! Tests of conflicts on unique keys and of their release.

use bytes::Bytes;

use super::{OnConflict, Until};
use crate::testing::*;
use crate::*;

fn enqueue(spec: JobSpec) -> Command {
    Command::Enqueue(Box::new(spec))
}

fn cancel(job: u128) -> Command {
    Command::Cancel {
        tenant: "default".into(),
        job: JobId(job),
    }
}

/// Enqueues a job with the unique key `k`. Returns the resulting job and whether it already existed, or, on a conflict,
/// the job that holds the key.
fn call(bed: &mut Harness, id: u128, until: Until, on_conflict: OnConflict) -> Result<(u128, bool), u128> {
    enqueue_spec(bed, unique(id, "k", until, on_conflict))
}

fn enqueue_spec(bed: &mut Harness, spec: JobSpec) -> Result<(u128, bool), u128> {
    match bed.one(enqueue(spec)) {
        Reply::Enqueued(job) => Ok((job.job.0, job.existed)),
        Reply::Refused(Refusal::UniqueConflict { holder, key }) if &*key == "k" => Err(holder.0),
        other => panic!("{other:?}"),
    }
}

fn payload(bed: &Harness, job: u128) -> Bytes {
    bed.row(job).spec.payload.data.clone()
}

/// Every unsuccessful outcome releases the job's unique key in the same log entry. The harness checks for keys without
/// a holder.
#[test]
fn key_is_released_in_every_final_state() {
    let ends: [fn(&mut Harness); 7] = [
        |bed| assert_eq!(bed.one(cancel(1)), Reply::Cancelled(JobState::Cancelled)),
        |bed| {
            bed.open(1, 1);
            bed.end(1, failed(false, 0));
        },
        |bed| {
            bed.open(1, 1);
            bed.one(cancel(1));
            bed.end(1, AttemptOutcome::Cancelled);
        },
        |bed| {
            bed.open(1, 1);
            bed.one(cancel(1));
            let session = SessionId(1);
            bed.one(Command::CloseSession { session });
        },
        |bed| {
            for session in 1..=3 {
                bed.open(session, 1);
                while bed.state(1) != Some(JobState::Running) {
                    bed.tick();
                }
                let session = SessionId(session);
                bed.one(Command::LoseSession { session });
            }
        },
        |bed| {
            bed.tick();
        },
        |bed| {
            bed.open(1, 1);
            bed.end(1, succeeded());
        },
    ];
    for (way, end) in ends.into_iter().enumerate() {
        for until in [Until::Finished, Until::Started, Until::For(1 << 31)] {
            let mut bed = Harness::new();
            let mut spec = unique(1, "k", until, OnConflict::Reject);
            spec.options.expires_in = if way == 5 { 1_000 } else { 0 };
            bed.enqueue(spec);
            assert_eq!(call(&mut bed, 2, until, OnConflict::Reject), Err(1));
            end(&mut bed);
            assert_eq!(bed.state(1), None, "way {way}");
            let outlasts = way == 6 && matches!(until, Until::For(_));
            let expected = if outlasts { Err(1) } else { Ok((3, false)) };
            assert_eq!(
                call(&mut bed, 3, until, OnConflict::Reject),
                expected,
                "way {way}, {until:?}"
            );
        }
    }
}

#[test]
fn key_is_scoped_to_tenant_and_kind() {
    let mut bed = Harness::new();
    bed.set_tenant("acme", TenantSettings::default());
    let first = unique(1, "k", Until::Finished, OnConflict::Reject);
    bed.enqueue(first.clone());
    let other = |id, change: fn(&mut JobSpec)| {
        let mut spec = JobSpec {
            id: JobId(id),
            ..first.clone()
        };
        change(&mut spec);
        spec
    };
    bed.enqueue(other(2, |spec| spec.tenant = "acme".into()));
    bed.enqueue(other(3, |spec| spec.kind = "sms".into()));
    assert_eq!(
        enqueue_spec(&mut bed, other(4, |spec| spec.queue = "another".into())),
        Err(1)
    );
}

#[test]
fn start_releases_key_held_until_started() {
    let mut bed = Harness::new();
    let (until, policy) = (Until::Started, OnConflict::Reject);
    assert_eq!(call(&mut bed, 1, until, policy), Ok((1, false)));
    bed.open(1, 1);
    assert_eq!(call(&mut bed, 2, until, policy), Ok((2, false)));
    // The job does not reacquire the key while it waits for a retry.
    bed.end(1, failed(true, 0));
    assert_eq!(call(&mut bed, 3, until, policy), Err(2));
}

#[test]
fn merge_replaces_waiting_payload_and_is_idempotent() {
    let mut bed = Harness::new();
    let later = |id, policy, delay| JobSpec {
        start: Start::After(delay),
        ..unique(id, "k", Until::Finished, policy)
    };
    bed.enqueue(later(1, OnConflict::Reject, 5_000));
    let due = bed.row(1).available_at;
    bed.now += 1_000;
    let replace = later(2, OnConflict::Replace, 9_000);
    assert_eq!(enqueue_spec(&mut bed, replace.clone()), Ok((1, true)));
    assert_eq!((payload(&bed, 1), bed.row(1).available_at), (Bytes::from("2"), due));
    let mut debounce = later(3, OnConflict::Debounce, 9_000);
    debounce.schema_version = 2;
    debounce.idempotency_key = Some("call-3".into());
    assert_eq!(enqueue_spec(&mut bed, debounce.clone()), Ok((1, true)));
    let row = bed.row(1);
    assert_eq!((&*row.spec.payload.data, row.spec.schema_version), (&b"3"[..], 2));
    assert_eq!(row.available_at, bed.now + 9_000);
    // Retry all three calls, the last one with only its idempotency key in common.
    debounce.id = JobId(4);
    for spec in [later(1, OnConflict::Reject, 5_000), replace.clone(), debounce] {
        assert_eq!(enqueue_spec(&mut bed, spec), Ok((1, true)));
    }
    assert_eq!(bed.row(1), row);
    let altered = JobSpec {
        payload: Payload::default(),
        ..replace
    };
    assert!(matches!(
        bed.one(enqueue(altered)),
        Reply::Refused(Refusal::Conflict { .. })
    ));
}

/// The job is the only available one in its lane, and debouncing postpones it.
#[test]
fn debouncing_makes_available_job_scheduled_again() {
    let mut bed = Harness::new();
    bed.enqueue(unique(1, "k", Until::Started, OnConflict::Debounce));
    assert_eq!(bed.state(1), Some(JobState::Available));
    let mut spec = unique(2, "k", Until::Started, OnConflict::Debounce);
    spec.start = Start::After(700);
    assert_eq!(enqueue_spec(&mut bed, spec), Ok((1, true)));
    assert_eq!(bed.state(1), Some(JobState::Scheduled));
    bed.open(1, 1);
    assert_eq!((bed.tick(), bed.started()), (700, vec![1]));
}

#[test]
fn later_enqueues_merge_into_job_behind_running_holder() {
    for policy in [OnConflict::Replace, OnConflict::Debounce] {
        let mut bed = Harness::new();
        bed.open(1, 9);
        assert_eq!(call(&mut bed, 1, Until::Finished, policy), Ok((1, false)));
        assert_eq!(bed.started(), [1]);
        assert_eq!(call(&mut bed, 2, Until::Finished, policy), Ok((2, false)));
        assert_eq!(call(&mut bed, 3, Until::Finished, policy), Ok((2, true)));
        assert_eq!(
            (payload(&bed, 1), payload(&bed, 2)),
            (Bytes::from("1"), Bytes::from("3"))
        );
        assert_eq!(bed.state(2), Some(JobState::Blocked));
        let explained = bed.core.explain(TenantId(1), JobId(2)).unwrap();
        let wait = KeyWait {
            key: "k".into(),
            holder: JobId(1),
            state: Some(JobState::Running),
            until: 0,
        };
        assert_eq!(explained.reasons, [WaitReason::UniqueKey(wait)]);
        // The second job stays blocked while the holder waits for a retry, and starts in the entry that finishes the
        // holder.
        bed.end(1, failed(true, 0));
        assert_eq!(bed.state(2), Some(JobState::Blocked));
        bed.tick();
        bed.end(1, succeeded());
        assert_eq!(bed.started(), [2]);
        assert_eq!(
            call(&mut bed, 4, Until::Finished, OnConflict::ReturnExisting),
            Ok((2, true))
        );
    }
}

#[test]
fn supersede_cancels_holder_before_new_job_starts() {
    let mut bed = Harness::new();
    let supersede = |bed: &mut Harness, id| call(bed, id, Until::Finished, OnConflict::Supersede);
    assert_eq!(supersede(&mut bed, 1), Ok((1, false)));
    assert_eq!(supersede(&mut bed, 2), Ok((2, false)));
    assert_eq!(bed.ended(1).state, JobState::Cancelled);
    assert_eq!(&*bed.ended(1).error.as_ref().unwrap().class, SUPERSEDED);
    bed.open(1, 9);
    assert_eq!(bed.started(), [2]);
    assert_eq!(supersede(&mut bed, 3), Ok((3, false)));
    assert!(
        bed.events
            .iter()
            .any(|event| matches!(event, Event::CancelAsked { job, .. } if *job == JobId(2)))
    );
    assert_eq!(supersede(&mut bed, 4), Ok((4, false)));
    assert_eq!(
        (bed.ended(3).state, bed.state(4)),
        (JobState::Cancelled, Some(JobState::Blocked))
    );
    // The worker does not respond, so its lease ends when the session is lost.
    let session = SessionId(1);
    bed.one(Command::LoseSession { session });
    assert_eq!(
        (bed.ended(2).state, bed.state(4)),
        (JobState::Cancelled, Some(JobState::Available))
    );
    assert_eq!(&*bed.ended(2).error.as_ref().unwrap().class, SUPERSEDED);
}

#[test]
fn superseding_job_waits_for_holder_not_key_expiry() {
    for time in [1_000, 3_600_000] {
        let mut bed = Harness::new();
        bed.open(1, 9);
        for id in [1, 2] {
            assert_eq!(
                call(&mut bed, id, Until::For(time), OnConflict::Supersede),
                Ok((id, false))
            );
        }
        bed.now += 2_000;
        bed.one(Command::Tick);
        assert_eq!(bed.state(2), Some(JobState::Blocked), "{time}");
        bed.end(1, succeeded());
        assert_eq!(bed.started(), [2], "{time}");
    }
}

#[test]
fn timed_key_expires_at_exact_millisecond() {
    let mut bed = Harness::new();
    let (until, reject) = (Until::For(60_000), OnConflict::Reject);
    bed.open(1, 9);
    assert_eq!(call(&mut bed, 1, until, reject), Ok((1, false)));
    bed.end(1, succeeded());
    bed.now += 59_999;
    assert_eq!(call(&mut bed, 2, until, reject), Err(1));
    assert_eq!(call(&mut bed, 3, until, OnConflict::ReturnExisting), Ok((1, true)));
    bed.now += 1;
    assert_eq!(call(&mut bed, 4, until, reject), Ok((4, false)));
    // With `Replace`, the new job waits until the key expires.
    bed.end(4, succeeded());
    bed.now += 10_000;
    assert_eq!(call(&mut bed, 5, until, OnConflict::Replace), Ok((5, false)));
    assert_eq!((bed.tick(), bed.started()), (50_000, vec![5]));
    // With `Supersede`, it does not wait.
    bed.end(5, succeeded());
    assert_eq!(call(&mut bed, 6, until, OnConflict::Supersede), Ok((6, false)));
    assert_eq!(bed.started(), [6]);
}

#[test]
fn redrive_does_not_supersede_later_job() {
    let mut bed = Harness::new();
    let spec = |id| unique(id, "k", Until::Finished, OnConflict::Supersede);
    bed.open(1, 1);
    bed.enqueue(spec(1));
    bed.end(1, failed(false, 0));
    bed.enqueue(spec(2));
    let revive = Command::Redrive {
        from: JobId(1),
        spec: Box::new(spec(3)),
        by: 0,
    };
    let refused = Refusal::UniqueConflict {
        holder: JobId(2),
        key: "k".into(),
    };
    assert_eq!(bed.one(revive.clone()), Reply::Refused(refused));
    bed.one(cancel(2));
    assert!(matches!(
        bed.one(revive),
        Reply::Enqueued(Enqueued { existed: false, .. })
    ));
}

#[test]
fn all_or_nothing_detects_conflicts_between_items() {
    let mut bed = Harness::new();
    let spec = |id, policy| unique(id, "k", Until::Finished, policy);
    let many = |jobs| Command::EnqueueMany {
        jobs,
        all_or_nothing: true,
    };
    let refused = bed.one(many(vec![spec(1, OnConflict::Reject), spec(2, OnConflict::Reject)]));
    let conflict = Refusal::UniqueConflict {
        holder: JobId(1),
        key: "k".into(),
    };
    let other = Refusal::OtherItemRefused { item: 1 };
    assert_eq!(refused, Reply::EnqueuedMany(vec![Err(other), Err(conflict)]));
    assert_eq!(bed.core.live().total(), 0);
    let jobs = vec![spec(1, OnConflict::Reject), spec(2, OnConflict::Replace)];
    let Reply::EnqueuedMany(accepted) = bed.one(many(jobs)) else {
        panic!("many")
    };
    assert!(
        accepted
            .iter()
            .all(|job| job.as_ref().is_ok_and(|job| job.job == JobId(1)))
    );
}

/// The tenant's quota is one job, which a replacing or superseding job can reuse.
#[test]
fn replacing_or_superseding_needs_no_extra_quota() {
    let mut bed = Harness::new();
    let quota = Quota {
        jobs_max: 1,
        ..Quota::default()
    };
    bed.set_tenant(
        "default",
        TenantSettings {
            quota,
            ..TenantSettings::default()
        },
    );
    for (id, policy, job) in [
        (1, OnConflict::Reject, 1),
        (2, OnConflict::Replace, 1),
        (3, OnConflict::Supersede, 3),
    ] {
        assert_eq!(call(&mut bed, id, Until::Finished, policy).map(|(job, _)| job), Ok(job));
    }
    assert!(matches!(
        bed.one(enqueue(job(4))),
        Reply::Refused(Refusal::QuotaExceeded { .. })
    ));
}

fn debounced(id: u128, delay: Millis, change: impl FnOnce(&mut JobExtras)) -> Command {
    let mut spec = unique(id, "k", Until::Finished, OnConflict::Debounce);
    spec.start = Start::After(delay);
    change(spec.extras.as_mut().unwrap());
    Command::Enqueue(Box::new(spec))
}

#[test]
fn debouncing_restarts_the_deadline() {
    let states = before_and_after(|bed| {
        bed.open(1, 9);
        bed.one(debounced(1, 3_000, |extras| extras.deadline = 5_000));
        bed.now += 2_500;
        bed.one(debounced(2, 3_000, |extras| extras.deadline = 5_000));
        bed.tick();
        bed.state(1)
    });
    assert_eq!(states, (None, Some(JobState::Running)));
}

#[test]
fn replacing_restarts_the_expiry() {
    let waits = before_and_after(|bed| {
        for id in [1, 2] {
            let mut spec = unique(id, "k", Until::Finished, OnConflict::Replace);
            spec.options.expires_in = 5_000;
            bed.now += 4_000;
            bed.one(Command::Enqueue(Box::new(spec)));
        }
        bed.tick()
    });
    assert_eq!(waits, (1_000, 5_000));
}

#[test]
fn debouncing_stops_at_the_maximum_wait() {
    let mut bed = Harness::new();
    bed.open(1, 9);
    let accepted_at = bed.now;
    for id in 1..=4 {
        bed.one(debounced(id, 3_000, |extras| {
            extras.unique.as_mut().unwrap().max_wait = 8_000;
        }));
        bed.now += 2_000;
    }
    bed.tick();
    assert_eq!((bed.started(), bed.now), (vec![1], accepted_at + 8_000));
    assert_eq!(bed.row(1).spec.payload.data, "4");
}

#[test]
fn a_replaced_payload_gets_all_attempts_and_no_backoff() {
    let rows = before_and_after(|bed| {
        let replacing = |id| unique(id, "k", Until::Finished, OnConflict::Replace);
        bed.open(1, 9);
        bed.enqueue(replacing(1));
        bed.end(1, failed(true, 3_600_000));
        bed.one(Command::Enqueue(Box::new(replacing(2))));
        (bed.row(1).state, bed.row(1).failures)
    });
    assert_eq!(rows, ((JobState::Retrying, 1), (JobState::Running, 0)));
}

#[test]
fn return_existing_does_not_return_a_job_that_is_being_cancelled() {
    let started = before_and_after(|bed| {
        let returning = |id| unique(id, "k", Until::Finished, OnConflict::ReturnExisting);
        bed.open(1, 9);
        bed.enqueue(returning(1));
        bed.cancel(1);
        bed.all([2, 3].map(|id| Command::Enqueue(Box::new(returning(id)))).to_vec());
        bed.end(1, AttemptOutcome::Cancelled);
        bed.run_one_by_one()
    });
    assert_eq!(started, (vec![], vec![2]));
}

#[test]
fn merged_enqueue_keeps_debug_mode() {
    for (level, is_debug) in [(THIRD_RELEASE, false), (Feature::MergeKeepsDebugMode.level(), true)] {
        let mut bed = Harness::at_level(level);
        assert_eq!(call(&mut bed, 1, Until::Finished, OnConflict::Replace), Ok((1, false)));
        let debug = DebugCommand::Job {
            tenant: "default".into(),
            job: JobId(1),
        };
        assert_eq!(bed.one(debug.into()), Reply::Done);
        assert_eq!(call(&mut bed, 2, Until::Finished, OnConflict::Replace), Ok((1, true)));
        assert_eq!(bed.row(1).spec.is_debug(), is_debug, "level {level}");
    }
}

#[test]
fn replicas_agree_when_a_start_passes_its_key_to_a_job_of_other_workers() {
    let mut bed = Harness::new();
    bed.limit(LimitLevel::Key, "*", None, 1);
    for (session, queue) in [(1, "a"), (2, "b")] {
        let mut spec = hello(session, bed.index);
        spec.class.queues = vec![queue.into()];
        bed.one(Command::OpenSession(Box::new(spec)));
    }
    let in_queue = |queue: &str, spec: JobSpec| JobSpec {
        queue: queue.into(),
        ..spec
    };
    // Job 2 blocks job 1, but only a restored replica has parked it.
    bed.report(1, vec![], 1);
    bed.enqueue(in_queue("b", with_keys(job(1), &["x"])));
    bed.enqueue(in_queue("a", with_keys(job(2), &["x"])));
    // The child of a step keeps its payload, so job 4 waits for its key.
    let mut holder = unique(3, "k", Until::Started, OnConflict::Replace);
    holder.extras.as_mut().unwrap().parent_step = Some("step".into());
    bed.enqueue(in_queue("a", holder));
    bed.enqueue(in_queue("b", unique(4, "k", Until::Started, OnConflict::Replace)));
    (5..=7).for_each(|id| bed.enqueue(in_queue("a", job(id))));
    let credits = [1, 2].map(|session| Command::Report {
        session: SessionId(session),
        results: vec![],
        credit_total: 5,
    });
    bed.all(credits.into());
    assert_eq!(bed.started(), [3, 5, 6, 7, 4]);
}
