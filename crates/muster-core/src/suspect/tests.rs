use crate::testing::*;
use crate::*;

fn connect(bed: &mut Harness, session: u128, confirms_starts: bool) {
    let spec = SessionSpec {
        confirms_starts,
        ..hello(session, bed.index)
    };
    bed.one(Command::OpenSession(Box::new(spec)));
    bed.report(session, vec![], 16);
}

fn lose(bed: &mut Harness, session: u128) {
    let session = SessionId(session);
    bed.one(Command::LoseSession { session });
}

fn confirmation(bed: &Harness, job: u128) -> LeaseCommand {
    LeaseCommand::ConfirmStart {
        tenant: "default".into(),
        job: JobId(job),
        lease: bed.row(job).lease.unwrap().id,
    }
}

fn confirm(bed: &mut Harness, job: u128) -> Reply {
    bed.one(confirmation(bed, job).into())
}

fn process_crashed() -> AttemptOutcome {
    let error = JobError {
        class: "ProcessDied".into(),
        message: "the handler's process was killed by SIGSEGV".into(),
        details: "".into(),
    };
    AttemptOutcome::Crashed { error }
}

fn precautions(bed: &Harness, session: u128) -> Vec<Option<Precaution>> {
    let leases = bed.core.assignments(SessionId(session));
    leases.iter().map(|lease| lease.precaution).collect()
}

/// Leases the jobs to session 1, loses that session, and leases them to session 2.
fn lost_once(level: u32, jobs: Vec<JobSpec>, confirms_starts: bool) -> Harness {
    let mut bed = Harness::at_level(level);
    for spec in jobs {
        bed.enqueue(spec);
    }
    connect(&mut bed, 1, confirms_starts);
    assert!(precautions(&bed, 1).iter().all(Option::is_none));
    lose(&mut bed, 1);
    connect(&mut bed, 2, confirms_starts);
    bed
}

#[test]
fn only_the_suspect_that_started_is_charged_again() {
    let mut bed = lost_once(LEVEL_MAX, vec![job(1), job(2)], true);
    assert_eq!(precautions(&bed, 2), [Some(Precaution::Confirm); 2]);
    confirm(&mut bed, 1);
    lose(&mut bed, 2);
    assert_eq!([1, 2].map(|id| bed.row(id).crashes), [2, 1]);

    bed.tick();
    connect(&mut bed, 3, true);
    let expected = [Precaution::Alone, Precaution::Confirm].map(Some);
    assert_eq!([1, 2].map(|id| bed.row(id).precaution()), expected);
    confirm(&mut bed, 1);
    lose(&mut bed, 3);
    let dead = bed.ended(1);
    assert_eq!(dead.state, JobState::Dead);
    assert_eq!(
        &*dead.error.unwrap().message,
        "the worker was lost during 3 attempts, and ran no other job during the last one"
    );
    let healthy = bed.row(2);
    assert_eq!(
        (healthy.state, healthy.attempts, healthy.crashes),
        (JobState::Available, 1, 1)
    );
}

#[test]
fn the_first_loss_is_charged_without_a_confirmation() {
    let mut bed = Harness::new();
    let mut spec = job(1);
    spec.options.max_crashes = 1;
    bed.enqueue(spec);
    connect(&mut bed, 1, true);
    lose(&mut bed, 1);
    assert_eq!(bed.ended(1).state, JobState::Dead);
}

#[test]
fn a_worker_that_cannot_confirm_is_charged_for_every_loss() {
    let mut bed = lost_once(LEVEL_MAX, vec![job(1)], false);
    lose(&mut bed, 2);
    assert_eq!(bed.row(1).crashes, 2);
}

#[test]
fn a_node_failure_makes_no_suspects_and_spares_unstarted_ones() {
    let mut bed = lost_once(LEVEL_MAX, vec![job(1)], true);
    bed.enqueue(job(2));
    let (session, received) = (SessionId(2), bed.index);
    bed.one(LeaseCommand::LoseWithNode { session, received }.into());
    assert_eq!([1, 2].map(|id| bed.row(id).crashes), [1, 1]);
    assert_eq!(bed.row(2).suspect, None);
}

#[test]
fn a_missed_heartbeat_is_named_in_the_error_after_the_upgrade() {
    for (level, is_named) in [(THIRD_RELEASE, false), (LEVEL_MAX, true)] {
        let mut bed = Harness::at_level(level);
        let mut spec = job(1);
        spec.extras.get_or_insert_default().heartbeat_timeout = 5_000;
        bed.enqueue(spec);
        connect(&mut bed, 1, false);
        bed.tick();
        let row = bed.row(1);
        for error in [row.error.as_ref().unwrap(), &row.past.last().unwrap().error] {
            assert_eq!(error.message.contains("no heartbeat"), is_named, "{error:?}");
        }
    }
}

#[test]
fn a_missed_heartbeat_on_a_connected_worker_makes_no_suspect() {
    let mut bed = Harness::new();
    let mut spec = job(1);
    spec.extras.get_or_insert_default().heartbeat_timeout = 5_000;
    bed.enqueue(spec);
    connect(&mut bed, 1, true);
    bed.tick();
    assert_eq!((bed.row(1).crashes, bed.row(1).suspect), (1, None));
}

#[test]
fn an_expired_fetched_lease_is_charged_only_after_a_confirmation() {
    let mut bed = Harness::new();
    bed.enqueue(job(1));
    bed.enqueue(job(2));
    for session in 1..=2 {
        let fetch = LeaseCommand::Fetch {
            session: SessionSpec {
                confirms_starts: true,
                ..hello(session, bed.index)
            },
            lease_for: 5_000,
        };
        bed.one(fetch.into());
        confirm(&mut bed, 1);
        assert_eq!(bed.tick(), 5_000);
    }
    assert_eq!([1, 2].map(|id| bed.row(id).crashes), [2, 1]);
}

#[test]
fn a_suspect_that_waits_past_its_timeout_uses_no_attempt() {
    let mut bed = lost_once(LEVEL_MAX, vec![job(1)], true);
    bed.one(Command::QuietSession { session: SessionId(2) });
    bed.now += JobOptions::default().attempt_timeout;
    bed.one(Command::Tick);
    let row = bed.row(1);
    assert_eq!((row.state, row.attempts, row.failures), (JobState::Available, 1, 0));
}

#[test]
fn an_unreported_attempt_records_whether_the_suspect_had_started() {
    for (confirmed, class) in [(false, "not_started"), (true, "")] {
        let mut bed = lost_once(LEVEL_MAX, vec![job(1)], true);
        let session = SessionId(2);
        if confirmed {
            confirm(&mut bed, 1);
            bed.one(Command::CloseSession { session });
        } else {
            bed.one(Command::QuietSession { session });
            bed.now += JobOptions::default().attempt_timeout;
            bed.one(Command::Tick);
        }
        let row = bed.row(1);
        let attempt = row.past.last().unwrap();
        assert_eq!((attempt.end, &*attempt.error.class), (AttemptEnd::WorkerLeft, class));
    }
}

#[test]
fn the_first_loss_is_described_in_the_singular_after_the_upgrade() {
    for (level, attempts) in [(THIRD_RELEASE, "1 attempts"), (LEVEL_MAX, "1 attempt")] {
        let error = lost_once(level, vec![job(1)], false).row(1).error.unwrap();
        assert_eq!(
            error.message.to_string(),
            format!("the worker was lost during {attempts}")
        );
    }
}

#[test]
fn a_confirmation_restarts_the_timeouts_once() {
    let mut spec = job(1);
    spec.options.attempt_timeout = 8_000;
    spec.extras.get_or_insert_default().heartbeat_timeout = 6_000;
    let mut bed = lost_once(LEVEL_MAX, vec![spec], true);
    bed.now += 5_000;
    let (expected, heartbeat_due) = (
        Reply::StartConfirmed {
            deadline: bed.now + 8_000,
        },
        bed.now + 6_000,
    );
    for _ in 0..2 {
        assert_eq!(confirm(&mut bed, 1), expected);
        assert_eq!(bed.core.lease_ends(JobId(1)), heartbeat_due);
        bed.now += 1_000;
    }
}

#[test]
fn a_confirmation_needs_the_current_lease_and_the_owner() {
    let mut bed = lost_once(LEVEL_MAX, vec![job(1)], true);
    bed.set_tenant("other", TenantSettings::default());
    let stale = confirmation(&bed, 1);
    lose(&mut bed, 2);
    connect(&mut bed, 3, true);
    let foreign = LeaseCommand::ConfirmStart {
        tenant: "other".into(),
        job: JobId(1),
        lease: bed.row(1).lease.unwrap().id,
    };
    for command in [stale, foreign] {
        let reply = bed.one(command.into());
        assert!(matches!(reply, Reply::Refused(Refusal::LeaseLost { .. })), "{reply:?}");
    }
}

#[test]
fn repeated_process_crashes_require_own_process_and_report_cause() {
    let mut bed = Harness::new();
    let mut spec = job(1);
    spec.options.max_attempts = 1;
    bed.enqueue(spec);
    connect(&mut bed, 1, true);
    bed.end(1, process_crashed());
    assert_eq!(precautions(&bed, 1), [Some(Precaution::Confirm)]);
    bed.end(1, process_crashed());
    bed.tick();
    assert_eq!(precautions(&bed, 1), [Some(Precaution::OwnProcess)]);
    bed.end(1, process_crashed());
    let dead = bed.ended(1);
    assert_eq!((dead.state, dead.crashes, dead.failures), (JobState::Dead, 3, 0));
    assert!(dead.error.unwrap().message.ends_with("SIGSEGV"));
}

#[test]
fn one_lost_worker_requires_running_alone_despite_later_process_crashes() {
    let mut bed = lost_once(LEVEL_MAX, vec![job(1)], true);
    bed.end(1, process_crashed());
    assert_eq!(bed.row(1).precaution(), Some(Precaution::Alone));
}

#[test]
fn a_replaced_payload_is_no_longer_suspected() {
    let mut bed = Harness::new();
    bed.enqueue(unique(1, "key", Until::Finished, OnConflict::Replace));
    connect(&mut bed, 1, true);
    lose(&mut bed, 1);
    assert!(bed.row(1).suspect.is_some());
    bed.one(Command::Enqueue(Box::new(unique(
        2,
        "key",
        Until::Finished,
        OnConflict::Replace,
    ))));
    assert_eq!((bed.row(1).crashes, bed.row(1).suspect), (0, None));
}

#[test]
fn the_previous_level_has_no_suspects() {
    let mut bed = lost_once(THIRD_RELEASE, vec![job(1)], false);
    assert_eq!(precautions(&bed, 2), [None]);
    assert!(matches!(confirm(&mut bed, 1), Reply::Refused(_)));
}

#[test]
fn time_before_the_start_does_not_count_for_fail_on_timeout() {
    let mut bed = Harness::new();
    let mut spec = job(1);
    (
        spec.options.attempt_timeout,
        spec.options.fail_on_timeout,
        spec.options.max_crashes,
    ) = (4_000, true, 1);
    connect(&mut bed, 1, true);
    bed.enqueue(spec);
    assert_eq!(bed.tick(), 4_000);
    assert_eq!(bed.row(1).attempts, 1, "the unconfirmed attempt does not count");
    bed.now += 1_900;
    confirm(&mut bed, 1);
    assert_eq!(precautions(&bed, 1), [Some(Precaution::Confirm)]);
    assert_eq!((bed.tick(), bed.ended(1).state), (4_000, JobState::Dead));
}

#[test]
fn confirmation_for_fail_on_timeout_makes_no_suspect_and_restarts_the_timeout() {
    let mut bed = Harness::new();
    let mut spec = job(1);
    (spec.options.attempt_timeout, spec.options.fail_on_timeout) = (10_000, true);
    connect(&mut bed, 1, true);
    bed.enqueue(spec);
    confirm(&mut bed, 1);
    bed.end(1, AttemptOutcome::Preempted);
    assert_eq!((bed.state(1), bed.row(1).suspect), (Some(JobState::Running), None));
    bed.now += 9_000;
    confirm(&mut bed, 1);
    bed.end(1, process_crashed());
    assert_eq!((bed.state(1), bed.row(1).crashes), (Some(JobState::Running), 1));
}

#[test]
fn suspect_with_fail_on_timeout_stays_isolated_after_an_attempt_without_a_crash() {
    let mut bed = Harness::new();
    let mut spec = job(1);
    (spec.options.fail_on_timeout, spec.options.max_crashes) = (true, 2);
    connect(&mut bed, 1, true);
    bed.enqueue(spec);
    for outcome in [process_crashed(), AttemptOutcome::Preempted] {
        confirm(&mut bed, 1);
        bed.end(1, outcome);
        assert_eq!(precautions(&bed, 1), [Some(Precaution::OwnProcess)]);
    }
}
