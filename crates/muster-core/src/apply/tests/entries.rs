//! Tests of the rules for whole log entries: work limits, written rows, time and feature levels.

use crate::testing::*;
use crate::*;

#[test]
fn initial_state_round_trips_through_rows() {
    let mut core = Core::new();
    let rows = core.take_changes().put;
    assert_eq!(Core::restore(rows).expect("all rows are there").meta(), core.meta());
}

#[test]
fn timers_per_tick_and_leases_per_entry_are_limited() {
    let mut bed = Harness::new();
    let due = bed.now + 10;
    let later = |id| JobSpec {
        available_at: due,
        ..job(id)
    };
    bed.all(vec![Command::EnqueueMany {
        jobs: (0..1500).map(later).collect(),
        all_or_nothing: false,
    }]);
    bed.now = due;
    bed.one(Command::Tick);
    assert_eq!((bed.core.live().available, bed.core.next_due()), (1000, Some(due)));
    bed.one(Command::Tick);
    assert_eq!((bed.core.live().available, bed.core.next_due()), (1500, None));

    let mut bed = Harness::new();
    bed.all(vec![Command::EnqueueMany {
        jobs: (0..10_500).map(job).collect(),
        all_or_nothing: false,
    }]);
    bed.open(1, 20_000);
    assert_eq!((bed.started().len(), bed.core.next_due()), (10_000, Some(bed.now)));
    bed.one(Command::Tick);
    assert_eq!(bed.started().len(), 500);
    assert!(bed.core.next_due() > Some(bed.now));
}

#[test]
fn job_finished_between_checkpoints_writes_no_row() {
    let mut bed = Harness::new();
    bed.open(1, 10);
    bed.core.take_changes();
    bed.enqueue(job(1));
    bed.end(1, succeeded());
    let changes = bed.core.take_changes();
    assert_eq!(changes.deleted().count(), 0);
    assert!(!changes.put.iter().any(|row| matches!(row, Row::Job(_))));
    bed.enqueue(job(2));
    assert_eq!(bed.core.changes_len(), bed.core.take_changes().put.len());
    bed.end(2, succeeded());
    assert_eq!(bed.core.take_changes().delete_jobs, [JobId(2)].into());
    assert_eq!(bed.core.changes_len(), 0);
}

#[test]
fn replicated_time_never_decreases() {
    let mut bed = Harness::new();
    bed.one(Command::Tick);
    let before = bed.core.meta().now;
    bed.now -= 500;
    bed.one(Command::Tick);
    assert_eq!(bed.core.meta().now, before);
}

#[test]
fn feature_level_can_only_increase() {
    let mut bed = Harness::at_level(0);
    assert_eq!(bed.core.level(), LEVEL_MIN);
    assert_eq!(bed.one(Command::SetLevel { level: LEVEL_MAX }), Reply::Done);
    assert_eq!(bed.one(Command::SetLevel { level: LEVEL_MAX }), Reply::Done, "a repeat");
    assert_eq!(bed.core.level(), LEVEL_MAX);
    let falls = bed.one(Command::SetLevel { level: LEVEL_MIN });
    assert!(matches!(falls, Reply::Refused(Refusal::LevelFalls { .. })), "{falls:?}");
    let unknown = bed.one(Command::SetLevel { level: LEVEL_MAX + 1 });
    assert!(
        matches!(unknown, Reply::Refused(Refusal::OutOfRange { .. })),
        "{unknown:?}"
    );
    assert_eq!(bed.core.level(), LEVEL_MAX);
}

/// Compares the state hashes after two log entries that have the same effects but different replies.
#[test]
fn hash_covers_replies_from_level_2() {
    let hash = |level, commands: Vec<Command>| {
        let mut bed = Harness::at_level(level);
        bed.all(commands);
        bed.core.meta().hash
    };
    let unknown = |job| Command::Cancel {
        tenant: "default".into(),
        job: JobId(job),
    };
    let quiet = Command::Vouch { sessions: Vec::new() };
    let (refused, done) = (vec![unknown(7)], vec![quiet]);
    assert_eq!(hash(1, refused.clone()), hash(1, done.clone()));
    assert_ne!(hash(2, refused), hash(2, done));
}
