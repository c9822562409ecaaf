//! The invariant of a full cluster, tested on generated scenarios.
//!
//! A noisy tenant fills a small cluster with a random mix of state, and then an incident affects all of it. Throughout,
//! a quiet tenant's jobs finish and the memory stays within its limit. Afterwards, the noisy tenant recovers with ordinary
//! commands, and no limit fails any of its jobs.

mod cluster;
mod handlers;
mod scenario;

use scenario::{Container, Incident, Scenario, Source, Trait};

use muster_core::{FOURTH_RELEASE, LEVEL_MAX};

fn scenario(container: Container, traits: &[Trait], kind: &'static str, incident: Incident) -> Scenario {
    Scenario {
        sources: vec![Source {
            container,
            traits: traits.to_vec(),
            kind,
        }],
        incident,
        limits_backlog: false,
    }
}

/// Asserts that a scenario violates the invariant under the rules of release 0.4, that such a cluster recovers after its
/// upgrade, and that the scenario passes under the current rules.
fn assert_fixed(scenario: &Scenario) {
    let (mut stuck, mut current) = (scenario.cluster(FOURTH_RELEASE), scenario.cluster(LEVEL_MAX));
    scenario.fill_and_upset(&mut stuck);
    if stuck.violation.is_none() {
        stuck.recover();
    }
    assert!(stuck.violation.is_some());
    stuck.upgrade();
    stuck.recover();
    assert_eq!(stuck.violation, None, "after the upgrade");

    scenario.fill_and_upset(&mut current);
    current.recover();
    assert_eq!(current.violation, None);
}

#[test]
fn dead_jobs_hold_more_ordering_keys_than_fit_in_memory() {
    assert_fixed(&scenario(
        Container::Jobs,
        &[Trait::StrictOrder],
        "plain",
        Incident::Kill,
    ));
}

#[test]
fn jobs_with_their_own_limit_keys_fail_with_stack_traces() {
    assert_fixed(&scenario(Container::Jobs, &[Trait::LimitKey], "sleep", Incident::Fail));
}

#[test]
fn cancelled_backlog_creates_jobs_with_their_own_limit_keys() {
    assert_fixed(&scenario(
        Container::Jobs,
        &[Trait::OnCancel],
        "plain",
        Incident::Cancel,
    ));
}

#[test]
fn schedules_fill_the_share() {
    assert_fixed(&scenario(Container::Schedules, &[], "plain", Incident::None));
}

#[test]
fn waiters_for_one_event_fill_the_share() {
    assert_fixed(&scenario(Container::Waiters, &[], "plain", Incident::None));
}

#[test]
fn functions_with_several_stages_outgrow_the_backlog() {
    for kind in ["stages", "recursive"] {
        assert_fixed(&Scenario {
            limits_backlog: true,
            ..scenario(Container::Jobs, &[], kind, Incident::None)
        });
    }
}

#[test]
fn no_tenant_can_stop_another_or_itself() {
    let violation = |seed| {
        let scenario = Scenario::generate(seed);
        let mut cluster = scenario.cluster(LEVEL_MAX);
        scenario.fill_and_upset(&mut cluster);
        cluster.recover();
        Some(format!("seed {seed}: {} in {scenario:?}", cluster.violation?))
    };
    let violations: Vec<String> = (0..u64::from(crate::cases(40))).filter_map(violation).collect();
    assert!(violations.is_empty(), "{}", violations.join("\n"));
}
