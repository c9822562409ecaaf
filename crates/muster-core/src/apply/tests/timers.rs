//! Tests that the timers of one tenant do not delay those of another.

use crate::apply::TIMERS_MAX;
use crate::testing::{Harness, job};
use crate::*;

fn delayed(id: u128, tenant: &str, delay: Millis) -> JobSpec {
    JobSpec {
        tenant: tenant.into(),
        start: Start::After(delay),
        ..job(id)
    }
}

/// Returns the state of a quiet tenant's job after the first tick, when more timers of another tenant are due before it
/// than one tick fires. The feature level rises from `before` to `after` between the two tenants' enqueues.
fn state_behind_burst(before: u32, after: u32) -> JobState {
    let mut bed = Harness::at_level(before);
    bed.comparisons_left = usize::MAX;
    bed.set_tenant("quiet", TenantSettings::default());
    let jobs = (10..)
        .take(TIMERS_MAX + 1)
        .map(|id| delayed(id, "default", 1_000))
        .collect();
    bed.all(vec![
        Command::EnqueueMany {
            jobs,
            all_or_nothing: true,
        },
        Command::SetLevel { level: after },
    ]);
    bed.enqueue(delayed(1, "quiet", 1_001));
    bed.now += 2_000;
    bed.one(Command::Tick);
    assert_eq!(bed.core.live().available, TIMERS_MAX as u64);
    bed.row(1).state
}

#[test]
fn timer_fires_in_the_first_tick_despite_a_burst_of_another_tenant() {
    assert_eq!(state_behind_burst(LEVEL_MAX, LEVEL_MAX), JobState::Available);
}

#[test]
fn burst_from_before_the_upgrade_does_not_delay_later_timers() {
    assert_eq!(state_behind_burst(FOURTH_RELEASE, LEVEL_MAX), JobState::Available);
}

#[test]
fn entries_of_release_0_4_fire_timers_in_order_of_time() {
    assert_eq!(state_behind_burst(FOURTH_RELEASE, FOURTH_RELEASE), JobState::Scheduled);
}

#[test]
fn job_can_fail_instead_of_retrying_when_it_times_out() {
    // The time after which the worker reports that the handler has blocked its process, if it does.
    for (fails, crash_after, is_dead) in [
        (false, None, false),
        (true, None, true),
        (true, Some(1_000), false),
        (true, Some(9_000), true),
        (false, Some(9_000), false),
    ] {
        let mut bed = Harness::new();
        let mut spec = job(1);
        (spec.options.attempt_timeout, spec.options.fail_on_timeout) = (10_000, fails);
        bed.open(1, 1);
        bed.enqueue(spec);
        if let Some(delay) = crash_after {
            bed.now += delay;
            bed.end(
                1,
                AttemptOutcome::Crashed {
                    error: JobError::default(),
                },
            );
        } else {
            bed.tick();
        }
        assert_eq!(bed.state(1).is_none() && bed.ended(1).state == JobState::Dead, is_dead);
    }
}
