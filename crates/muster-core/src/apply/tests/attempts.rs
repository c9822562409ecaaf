//! Tests of the outcomes of attempts.

use crate::testing::*;
use crate::*;

#[test]
fn backoff_grows_with_each_failure() {
    let mut bed = Harness::new();
    bed.open(1, 9);
    let mut spec = job(1);
    spec.options.backoff = Backoff::Linear { base: 100, cap: 1_000 };
    bed.enqueue(spec);
    for wait in [100, 200, 300] {
        bed.end(1, failed(true, 0));
        assert_eq!(bed.row(1).available_at - bed.now, wait);
        bed.tick();
    }
}

#[test]
fn preempted_job_keeps_its_position() {
    let mut bed = Harness::new();
    bed.open(1, 1);
    for id in [1, 2] {
        bed.enqueue(job(id));
        bed.now += 1_000;
    }
    bed.end(1, AttemptOutcome::Preempted);
    bed.report(1, vec![], 2);
    assert_eq!(bed.started(), [1]);
    bed.end(1, succeeded());
    assert_eq!(bed.ended(1).changed_index, bed.index, "its version is that of its end");
}
