use crate::testing::*;
use crate::*;

const HOUR: Millis = 3_600_000;
const ORIGINAL: u128 = 1;
const REPLAY: u128 = 2;
const LIVE: u128 = 3;

/// Runs a scenario under the rules of release 0.3 and under the current ones, and returns both results in that order.
fn both_levels<T>(scenario: impl Fn(&mut Harness) -> T) -> (T, T) {
    let run = |level| scenario(&mut Harness::at_level(level));
    (run(THIRD_RELEASE), run(LEVEL_MAX))
}

fn replay(bed: &mut Harness, original: &JobRow, id: u128) -> Reply {
    bed.one(Command::Redrive {
        from: original.spec.id,
        spec: Box::new(original.replayed(JobId(id), 1, u64::MAX, bed.core.level())),
        by: 0,
    })
}

/// Lets `original` succeed, and replays it after any hold on its unique key has expired. The replay waits for a free
/// slot. Returns the finished original.
fn waiting_replay(bed: &mut Harness, original: JobSpec) -> JobRow {
    bed.open(1, 1);
    bed.enqueue(original);
    bed.end(ORIGINAL, succeeded());
    let original = bed.ended(ORIGINAL);
    bed.now += 2 * HOUR;
    assert!(matches!(replay(bed, &original, REPLAY), Reply::Enqueued(_)));
    original
}

fn running_replay(bed: &mut Harness, original: JobSpec) {
    waiting_replay(bed, original);
    bed.report(1, vec![], 99);
    assert_eq!(bed.started(), [REPLAY]);
}

fn keyed(id: u128, policy: OnConflict) -> JobSpec {
    unique(id, "doc", Until::Finished, policy)
}

fn with_refund(mut spec: JobSpec) -> JobSpec {
    let mut refund = JobSpec {
        origin: Origin::Cancel,
        ..job(0)
    };
    refund.follow_cancel_of(spec.id);
    spec.extras.get_or_insert_default().on_cancel = Some(Box::new(refund));
    spec
}

/// Enqueues a job. Returns the id in the reply, or, on a conflict, the id of the job that holds the unique key.
fn enqueue(bed: &mut Harness, spec: JobSpec) -> Result<u128, u128> {
    match bed.one(Command::Enqueue(Box::new(spec))) {
        Reply::Enqueued(enqueued) => Ok(enqueued.job.0),
        Reply::Refused(Refusal::UniqueConflict { holder, .. }) => Err(holder.0),
        other => panic!("{other:?}"),
    }
}

fn marks(bed: &Harness) -> Vec<bool> {
    let original = JobId(ORIGINAL).to_string();
    (bed.made().iter())
        .map(|spec| spec.metadata_value(REPLAY_KEY) == Some(&original))
        .collect()
}

#[test]
fn replay_records_original_and_is_rejected_while_key_is_held() {
    let mut bed = Harness::new();
    let original = waiting_replay(&mut bed, keyed(ORIGINAL, OnConflict::Replace));
    let spec = bed.row(REPLAY).spec;
    assert_eq!(
        (spec.origin, spec.metadata_value(REPLAY_KEY)),
        (Origin::Replay, Some(&*JobId(ORIGINAL).to_string()))
    );
    let is_rejected = |bed: &mut Harness| {
        matches!(
            replay(bed, &original, 4),
            Reply::Refused(Refusal::UniqueConflict { .. })
        )
    };
    assert!(is_rejected(&mut bed));
    bed.enqueue(keyed(LIVE, OnConflict::Replace));
    assert!(is_rejected(&mut bed));
    assert_eq!(bed.row(LIVE).spec.payload.data, "3");
}

#[test]
fn waiting_replay_yields_key_under_every_policy() {
    let before = [Err(REPLAY), Ok(REPLAY), Ok(REPLAY), Ok(REPLAY), Ok(LIVE)];
    for (policy, before) in OnConflict::ALL.into_iter().zip(before) {
        for until in [Until::Finished, Until::Started, Until::For(HOUR)] {
            let answers = both_levels(|bed| {
                waiting_replay(bed, unique(ORIGINAL, "doc", until, policy));
                enqueue(bed, unique(LIVE, "doc", until, policy))
            });
            assert_eq!(answers, (before, Ok(LIVE)), "{policy:?} {until:?}");
        }
    }
}

#[test]
fn yielding_replay_frees_quota_and_names_live_job() {
    let mut bed = Harness::new();
    waiting_replay(&mut bed, with_refund(keyed(ORIGINAL, OnConflict::Reject)));
    bed.jobs_max(1);
    let reply = bed.one(Command::EnqueueMany {
        jobs: vec![keyed(LIVE, OnConflict::Reject)],
        all_or_nothing: true,
    });
    assert_eq!(bed.state(LIVE), Some(JobState::Available), "{reply:?}");
    let row = bed.ended(REPLAY);
    assert!(row.is_cancelled_unstarted_replay() && bed.made().is_empty());
    assert!(row.error.unwrap().message.ends_with(&JobId(LIVE).to_string()));
}

#[test]
fn live_job_queues_behind_running_replay_and_takes_later_conflicts() {
    let later = [Err(LIVE), Ok(LIVE), Ok(LIVE), Ok(LIVE), Ok(4)];
    for (policy, later) in OnConflict::ALL.into_iter().zip(later) {
        let mut bed = Harness::new();
        running_replay(&mut bed, keyed(ORIGINAL, policy));
        bed.enqueue(keyed(LIVE, policy));
        assert_eq!(bed.state(LIVE), Some(JobState::Blocked));
        assert_eq!(enqueue(&mut bed, keyed(4, policy)), later);
        bed.end(REPLAY, failed(true, 0));
        assert_eq!(
            bed.ended(REPLAY).state,
            JobState::Cancelled,
            "a retry would keep the key"
        );
        assert_eq!(bed.started(), [later.unwrap_or(LIVE)]);
    }
}

#[test]
fn succeeded_replay_does_not_keep_timed_key() {
    let timed = |id| unique(id, "doc", Until::For(HOUR), OnConflict::ReturnExisting);
    let answers = both_levels(|bed| {
        running_replay(bed, timed(ORIGINAL));
        bed.end(REPLAY, succeeded());
        enqueue(bed, timed(LIVE))
    });
    assert_eq!(answers, (Ok(REPLAY), Ok(LIVE)));
}

#[test]
fn redrive_takes_key_from_replay() {
    let mut bed = Harness::new();
    bed.enqueue(keyed(ORIGINAL, OnConflict::Reject));
    bed.cancel(ORIGINAL);
    let original = bed.ended(ORIGINAL);
    replay(&mut bed, &original, REPLAY);
    bed.redrive(&original, LIVE);
    assert_eq!((bed.state(REPLAY), bed.state(LIVE)), (None, Some(JobState::Available)));
}

#[test]
fn redrive_takes_key_from_replay_that_is_blocked_behind_it() {
    let results = both_levels(|bed| {
        bed.open(1, 1);
        bed.enqueue(strict(keyed(ORIGINAL, OnConflict::Reject)));
        bed.end(ORIGINAL, failed(false, 0));
        let original = bed.ended(ORIGINAL);
        replay(bed, &original, REPLAY);
        bed.redrive(&original, LIVE);
        (bed.state(REPLAY), bed.row(LIVE).spec.unique().is_some())
    });
    assert_eq!(results, ((Some(JobState::Blocked), false), (None, true)));
}

#[test]
fn only_started_replay_enqueues_marked_on_cancel_job() {
    let waiting = both_levels(|bed| {
        waiting_replay(bed, with_refund(job(ORIGINAL)));
        bed.cancel(REPLAY);
        marks(bed)
    });
    assert_eq!(waiting, (vec![false], vec![]));
    let retrying = both_levels(|bed| {
        running_replay(bed, with_refund(job(ORIGINAL)));
        bed.end(REPLAY, failed(true, 0));
        bed.cancel(REPLAY);
        marks(bed)
    });
    assert_eq!(retrying, (vec![false], vec![true]));
    let running = both_levels(|bed| {
        running_replay(bed, with_refund(job(ORIGINAL)));
        bed.cancel(REPLAY);
        bed.end(REPLAY, AttemptOutcome::Cancelled);
        marks(bed)
    });
    assert_eq!(running, (vec![false], vec![true]));
}

#[test]
fn job_marked_by_client_is_not_replay() {
    let mut bed = Harness::new();
    let mut spec = with_refund(keyed(LIVE, OnConflict::Reject));
    spec.add_metadata([(REPLAY_KEY.into(), "copied".into())]);
    bed.enqueue(spec);
    assert_eq!(enqueue(&mut bed, keyed(4, OnConflict::Reject)), Err(LIVE));
    bed.cancel(LIVE);
    assert_eq!(bed.made().len(), 1);
}

#[test]
fn descendants_of_replay_are_marked() {
    let marked = both_levels(|bed| {
        running_replay(bed, job(ORIGINAL));
        bed.end(REPLAY, with_children(vec![job(10)]));
        let children = marks(bed);
        bed.end(10, with_children(vec![job(11)]));
        [children, marks(bed)].concat()
    });
    assert_eq!(marked, (vec![false, false], vec![true, true]));
}

#[test]
fn replay_child_never_changes_waiting_live_job() {
    for policy in [OnConflict::Replace, OnConflict::Debounce, OnConflict::Supersede] {
        let mut bed = Harness::new();
        running_replay(&mut bed, job(ORIGINAL));
        bed.enqueue(JobSpec {
            start: Start::After(HOUR),
            ..keyed(LIVE, policy)
        });
        let before = bed.row(LIVE);
        bed.end(REPLAY, with_children(vec![keyed(10, policy)]));
        assert_eq!((bed.row(LIVE), bed.state(10)), (before, None), "{policy:?}");
    }
}

#[test]
fn replay_child_queues_behind_live_job_until_displaced() {
    for policy in [OnConflict::Replace, OnConflict::Debounce, OnConflict::Supersede] {
        let mut bed = Harness::new();
        running_replay(&mut bed, job(ORIGINAL));
        bed.enqueue(keyed(LIVE, policy));
        bed.end(REPLAY, with_children(vec![keyed(10, policy)]));
        assert!(!bed.row(LIVE).cancel_asked, "{policy:?}");
        assert_eq!(bed.state(10), Some(JobState::Blocked));
        bed.enqueue(keyed(4, policy));
        assert_eq!((bed.state(10), bed.state(4)), (None, Some(JobState::Blocked)));
    }
}

#[test]
fn replay_waits_for_event_that_original_never_received() {
    let replayed_state = |run_on_timeout| {
        both_levels(|bed| {
            let mut spec = job(ORIGINAL);
            spec.extras.get_or_insert_default().wait = Some(Box::new(EventWait {
                name: "approved".into(),
                timeout: 1_000,
                run_on_timeout,
                ..EventWait::default()
            }));
            bed.open(1, 9);
            bed.enqueue(spec);
            bed.tick();
            if run_on_timeout {
                bed.end(ORIGINAL, succeeded());
            }
            replay(bed, &bed.ended(ORIGINAL), REPLAY);
            bed.row(REPLAY).state
        })
    };
    assert_eq!(replayed_state(false), (JobState::Running, JobState::Blocked));
    assert_eq!(replayed_state(true), (JobState::Running, JobState::Running));
}
