//! Tests of wall-clock time and its offset from replicated time.

use crate::testing::*;
use crate::*;

const HOUR: u64 = 3_600_000;

fn starting(id: u128, start: Start) -> JobSpec {
    JobSpec { start, ..job(id) }
}

fn set_clock(bed: &mut Harness, offset: i64) {
    let command = ClusterCommand::SetClock { offset };
    assert_eq!(bed.one(Command::Cluster(Box::new(command))), Reply::Done);
}

#[test]
fn delay_is_relative_and_start_time_is_absolute() {
    let mut bed = Harness::new();
    bed.open(1, 9);
    let started_at = bed.now;
    bed.enqueue(starting(1, Start::After(5_000)));
    bed.enqueue(starting(2, Start::At(started_at + 7_000)));
    bed.enqueue(starting(3, Start::At(started_at - 1)));
    assert_eq!(bed.started(), [3]);
    let due = [1, 2].map(|id| bed.row(id).available_at - started_at);
    assert_eq!(due, [5_000, 7_000]);
    assert_eq!((bed.tick(), bed.started()), (5_000, vec![1]));
    assert_eq!((bed.tick(), bed.started()), (2_000, vec![2]));
}

/// The log's clock has jumped one hour ahead of the wall clock, and the test then corrects that by setting the clock
/// offset.
#[test]
fn setting_clock_moves_only_jobs_with_absolute_start() {
    let mut bed = Harness::new();
    bed.open(1, 9);
    let started_at = bed.now;
    bed.enqueue(starting(1, Start::After(2 * HOUR)));
    let mut spec = starting(2, Start::At(started_at + HOUR));
    spec.options.expires_in = 1_000;
    bed.enqueue(spec);
    set_clock(&mut bed, -(HOUR as i64));
    assert_eq!([1, 2].map(|id| bed.row(id).available_at - started_at), [2 * HOUR; 2]);
    assert_eq!(bed.row(2).clock_offset, -(HOUR as i64));
    // Both jobs are now due at the same time.
    assert_eq!((bed.tick(), bed.started()), (2 * HOUR, vec![1, 2]));
    // A job that is accepted later also uses the new offset.
    bed.enqueue(starting(3, Start::At(started_at + 2 * HOUR)));
    assert_eq!(bed.row(3).available_at - bed.now, HOUR);
    set_clock(&mut bed, 0);
    assert_eq!((bed.tick(), bed.started()), (0, vec![3]));
}

#[test]
fn expiry_counts_from_adjusted_start_time() {
    let mut bed = Harness::new();
    let mut spec = starting(1, Start::At(bed.now + HOUR));
    spec.options.expires_in = 1_000;
    bed.enqueue(spec);
    set_clock(&mut bed, HOUR as i64 - 5_000);
    assert_eq!((bed.tick(), bed.state(1)), (5_000, Some(JobState::Available)));
    assert_eq!((bed.tick(), bed.ended(1).state), (1_000, JobState::Expired));
}
