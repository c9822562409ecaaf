//! Formats rollouts of new worker builds, and the job results of each build.

use muster_client::proto::{BuildResults, Rollout, RolloutState, RolloutTarget};
use serde_json::{Value, json};

use crate::output::human::{count, shorten};
use crate::output::message::{instant, millis, optional, percent, percentiles, percentiles_json};
use crate::views::routing;

pub(crate) const HEADINGS: [&str; 9] = [
    "ROLLOUT",
    "STATE",
    "BUILD",
    "SHARE",
    "WORKERS",
    "SUCCEEDED",
    "FAILED",
    "FAILURE RATE",
    "RUN P50/95/99",
];

pub(crate) fn target(target: &RolloutTarget) -> String {
    let scope = if target.all_tenants { " in all tenants" } else { "" };
    match optional(&target.kind) {
        Some(kind) => format!("kind {kind}{scope}"),
        None => format!("queue {}{scope}", target.queue),
    }
}

fn state(rollout: &Rollout) -> String {
    rollout
        .state()
        .as_str_name()
        .trim_start_matches("ROLLOUT_STATE_")
        .to_lowercase()
}

/// Returns the table rows of a rollout: one for the new worker build, followed by one for each other build.
pub(crate) fn rows(rollout: &Rollout) -> Vec<Vec<String>> {
    let share = match rollout.state() {
        RolloutState::Promoted => "100%".to_owned(),
        RolloutState::RolledBack => "0%".to_owned(),
        _ if rollout.tenants.is_empty() => format!("{}%", rollout.percent),
        _ => format!("{}% and {}", rollout.percent, shorten(&rollout.tenants.join(", "), 40)),
    };
    let how = if rollout.automatic { " automatically" } else { "" };
    let row = |build: &str, share: &str, results: Option<&BuildResults>| {
        let mut row = vec![
            rollout.target.as_ref().map_or_default(target),
            format!("{}{how}", state(rollout).replace('_', " ")),
            optional(build).unwrap_or("(none)").to_owned(),
            share.to_owned(),
        ];
        if let Some(results) = results {
            row.extend([results.workers, results.succeeded, results.failed].map(count));
            let rate = if results.succeeded + results.failed == 0 {
                "-".to_owned()
            } else {
                percent(results.failure_rate)
            };
            row.extend([rate, percentiles(results.run)]);
        }
        row.resize(HEADINGS.len(), "-".to_owned());
        row
    };
    let new = rollout.builds.iter().find(|results| results.build == rollout.build);
    let others = rollout.builds.iter().filter(|results| results.build != rollout.build);
    let mut rows = vec![row(&rollout.build, &share, new)];
    rows.extend(others.map(|results| row(&results.build, "-", Some(results))));
    rows
}

/// Returns a note that the results of a finished rollout are not current, or `None` for an active rollout.
pub(crate) fn results_note(rollout: &Rollout) -> Option<String> {
    let end = match rollout.state() {
        RolloutState::Promoted => "promotion; later attempts are not counted and cause no automatic rollback",
        RolloutState::RolledBack => "rollback; later attempts are not counted",
        _ => return None,
    };
    Some(format!(
        "the results for {} end at the {end}",
        target(rollout.target.as_ref()?)
    ))
}

pub(crate) fn target_json(target: &RolloutTarget) -> Value {
    json!({ "kind": optional(&target.kind), "queue": optional(&target.queue), "all_tenants": target.all_tenants })
}

pub(crate) fn json(rollout: &Rollout) -> Value {
    let build = |results: &BuildResults| {
        json!({
            "build": results.build,
            "workers": results.workers,
            "succeeded": results.succeeded,
            "failed": results.failed,
            "failure_rate": results.failure_rate,
            "run": results.run.map(percentiles_json),
        })
    };
    json!({
        "target": rollout.target.as_ref().map(target_json),
        "build": rollout.build,
        "state": state(rollout),
        "percent": rollout.percent,
        "tenants": rollout.tenants,
        "fallback_after_ms": millis(rollout.fallback_after),
        "max_failure_percent": rollout.max_failure_percent,
        "min_attempts": rollout.min_attempts,
        "started_at": instant(rollout.started_at),
        "ended_at": instant(rollout.ended_at),
        "automatic": rollout.automatic,
        "builds": rollout.builds.iter().map(build).collect::<Value>(),
        "rejected_builds": rollout.rejected_builds,
        "stable_fallback": rollout.stable_fallback,
        "problems": rollout.problems.iter().map(routing::json).collect::<Value>(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_build_has_row_even_without_results() {
        let rollout = Rollout {
            target: Some(RolloutTarget {
                kind: "send".to_owned(),
                ..RolloutTarget::default()
            }),
            build: "v2".to_owned(),
            state: RolloutState::RolledBack.into(),
            automatic: true,
            percent: 10,
            builds: vec![BuildResults {
                succeeded: 9,
                ..BuildResults::default()
            }],
            ..Rollout::default()
        };
        let lines: Vec<_> = rows(&rollout).iter().map(|row| row.join("|")).collect();
        let expected = [
            "kind send|rolled back automatically|v2|0%|-|-|-|-|-",
            "kind send|rolled back automatically|(none)|-|0|9|0|0.0%|-",
        ];
        assert_eq!(lines, expected);
    }
}
