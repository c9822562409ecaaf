//! Formats routing problems, which explain why connected workers do not receive jobs of a kind that they handle.

use muster_client::proto::RoutingProblem;
use serde_json::{Value, json};

use crate::output::message::{instant, optional, relative};

/// Returns the suggested fix for jobs that connected workers do not receive, with the time at which the jobs fall back
/// to another build, if there is one.
pub(crate) fn remedy(problem: &RoutingProblem) -> String {
    match problem.fallback_at {
        None => problem.remedy.clone(),
        at => format!("{} ({})", problem.remedy, relative(at)),
    }
}

/// Formats on one line why connected workers do not receive some jobs, and the suggested fix.
pub(crate) fn line(problem: &RoutingProblem) -> String {
    format!("{}; {}", problem.reason, remedy(problem))
}

pub(crate) fn json(problem: &RoutingProblem) -> Value {
    json!({
        "cause": problem.cause().as_str_name().trim_start_matches("CAUSE_").to_lowercase(),
        "kind": problem.kind,
        "build": optional(&problem.build),
        "fallback_at": instant(problem.fallback_at),
        "reason": problem.reason,
        "remedy": problem.remedy,
    })
}
