//! Warns when a change to a rollout causes or undoes a rollback, or conflicts with another rollout that covers the same jobs.

use muster_client::proto::{Rollout, RolloutState};
use prost_types::Timestamp;

use crate::views::rollouts;

/// Returns the warnings for a rollout that has just been changed. `before` lists all rollouts before the change.
pub(crate) fn after_change(rollout: &Rollout, before: &[Rollout]) -> Vec<String> {
    let was_active = before
        .iter()
        .any(|old| old.target == rollout.target && old.state() == RolloutState::Active);
    let overlapping = before.iter().filter(|other| may_overlap(rollout, other));
    overlapping
        .filter_map(|other| match rollout.state() {
            RolloutState::Active if !was_active => after_start(rollout, other),
            RolloutState::Promoted if other.target != rollout.target => after_promotion(rollout, other),
            RolloutState::RolledBack if rollout.automatic && other.target == rollout.target => {
                let rollback = rollback_of(&rollout.build, rollout)?;
                Some(format!(
                    "{rollback}, because its failure rate is above {}%",
                    rollout.max_failure_percent
                ))
            }
            _ => None,
        })
        .collect()
}

fn after_start(rollout: &Rollout, other: &Rollout) -> Option<String> {
    let build = &rollout.build;
    if let Some(rollback) = rollback_of(build, other) {
        return Some(if other.target == rollout.target {
            format!("{rollback}, and this rollout sends it jobs again")
        } else {
            format!("{rollback}; if both rollouts cover a job, this one can send it to that build again")
        });
    }
    if other.state() == RolloutState::Active && other.build == *build {
        return bypassed_threshold(rollout, other);
    }
    (other.state() == RolloutState::Promoted && other.build == *build).then(|| {
        format!(
            "the build {build} is promoted for {}, but this rollout sends the stable jobs that both cover to other builds",
            target(other)
        )
    })
}

/// Returns a warning if, of two active rollouts, only the one with the lower precedence has a failure threshold.
fn bypassed_threshold(one: &Rollout, other: &Rollout) -> Option<String> {
    let mut pair = [one, other];
    pair.sort_by_key(|rollout| {
        rollout
            .target
            .as_ref()
            .map(|target| (target.all_tenants, target.kind.is_empty()))
    });
    let [first, second] = pair;
    (first.max_failure_percent == 0 && second.max_failure_percent != 0).then(|| {
        format!(
            "the --max-failure-percent of {} does not protect any jobs that the rollout for {} also covers; set it for that rollout too",
            target(second),
            target(first)
        )
    })
}

fn after_promotion(rollout: &Rollout, other: &Rollout) -> Option<String> {
    let (build, other_target) = (&rollout.build, target(other));
    // Starting a rollout overrides the earlier rollbacks of its build.
    if is_before(other.ended_at, rollout.started_at) {
        return None;
    }
    if let Some(rollback) = rollback_of(build, other) {
        return Some(format!(
            "{rollback}, so it receives none of the jobs that both rollouts cover; delete that rollout to change this"
        ));
    }
    match other.state() {
        RolloutState::Active if other.build == *build => Some(format!(
            "the active rollout for {other_target} keeps the stable jobs that both cover from the build {build}; promote it too"
        )),
        RolloutState::Promoted if other.build != *build && is_before(rollout.started_at, other.started_at) => {
            Some(format!(
                "the later rollout for {other_target} sends the jobs that both cover to the build {}",
                other.build
            ))
        }
        _ => None,
    }
}

/// Describes the rollback by which `rollout` excludes `build`, if it does.
fn rollback_of(build: &str, rollout: &Rollout) -> Option<String> {
    let is_latest = rollout.state() == RolloutState::RolledBack && rollout.build == build;
    let how = if is_latest && rollout.automatic {
        " automatically"
    } else {
        ""
    };
    (is_latest || rollout.rejected_builds.iter().any(|rejected| rejected == build))
        .then(|| format!("the build {build} was rolled back{how} for {}", target(rollout)))
}

/// Returns whether a job can belong to both rollouts. Any kind may be enqueued to any queue.
fn may_overlap(rollout: &Rollout, other: &Rollout) -> bool {
    let (Some(one), Some(other)) = (&rollout.target, &other.target) else {
        return false;
    };
    one.kind.is_empty() != other.kind.is_empty() || (one.kind == other.kind && one.queue == other.queue)
}

fn is_before(time: Option<Timestamp>, other: Option<Timestamp>) -> bool {
    time.zip(other)
        .is_some_and(|(time, other)| (time.seconds, time.nanos) < (other.seconds, other.nanos))
}

fn target(rollout: &Rollout) -> String {
    rollout.target.as_ref().map_or_default(rollouts::target)
}
