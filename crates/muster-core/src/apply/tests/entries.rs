//! Tests of the rules for whole log entries: work limits, written rows, time and feature levels.

use crate::testing::*;
use crate::*;

#[test]
fn a_new_state_can_be_written_and_read() {
    let mut core = Core::new();
    let rows = core.take_changes().put;
    assert_eq!(Core::restore(rows).expect("all rows are there").meta(), core.meta());
}

#[test]
fn a_tick_fires_a_batch_and_an_entry_grants_a_batch() {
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
fn what_came_and_went_leaves_no_trace_in_the_rows() {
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
fn the_clock_never_goes_back() {
    let mut bed = Harness::new();
    bed.one(Command::Tick);
    let before = bed.core.meta().now;
    bed.now -= 500;
    bed.one(Command::Tick);
    assert_eq!(bed.core.meta().now, before);
}

#[test]
fn the_feature_level_rises_at_one_entry_and_never_falls() {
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

/// Compares two entries that have the same effects but different replies.
#[test]
fn from_its_level_on_the_hash_covers_the_answers() {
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
