//! Describes why jobs have no worker, and the remedy. The command line and the dashboard display these texts unchanged.

use muster_core::{ALL_TENANTS, Name, RolloutKey, RolloutRule, RoutingCause, RoutingProblem};
use muster_proto::v1;
use muster_proto::v1::routing_problem::Cause;

use super::TimeOfDay;

pub(crate) fn problem(problem: &RoutingProblem, time: TimeOfDay) -> v1::RoutingProblem {
    let kind = &problem.kind;
    match &problem.cause {
        RoutingCause::OtherQueues { queue, served } => v1::RoutingProblem {
            cause: Cause::OtherQueues.into(),
            kind: kind.to_string(),
            reason: format!("the workers for {kind} do not serve the queue {queue}"),
            remedy: format!(
                "start a worker for this queue, or enqueue to a queue that they serve: {}",
                served.join(", ")
            ),
            ..v1::RoutingProblem::default()
        },
        RoutingCause::Rollout { key, build, rule } => of_rollout(kind, key, build, *rule, time),
    }
}

fn of_rollout(
    kind: &Name,
    (tenant, level, name): &RolloutKey,
    build: &Name,
    rule: RolloutRule,
    time: TimeOfDay,
) -> v1::RoutingProblem {
    let scope = if *tenant == ALL_TENANTS { " --all-tenants" } else { "" };
    let target = format!("--{} {name}{scope}", level.as_str());
    let (cause, fallback_at, reason, remedy) = match rule {
        RolloutRule::NoStableWorker => (
            Cause::NoStableWorker,
            0,
            format!("only the new build {build} can run {kind}, and its rollout does not send it stable jobs"),
            format!(
                "start a worker of another build, or run `muster rollout promote {target}` or `muster rollout set {target} --stable-fallback`"
            ),
        ),
        RolloutRule::RolledBack => (
            Cause::RolledBack,
            0,
            format!("the workers that can run {kind} have the build {build}, which was rolled back"),
            format!("start a worker of another build, or allow all builds again with `muster rollout delete {target}`"),
        ),
        RolloutRule::AwaitsNewBuild(at) => (
            Cause::AwaitingFallback,
            at,
            format!(
                "a rollout sends these jobs to the build {build}, whose workers for {kind} have left or are draining"
            ),
            format!("start a worker of the build {build}, or wait until the jobs fall back to other builds"),
        ),
        RolloutRule::AwaitsStableBuild(at) => (
            Cause::AwaitingFallback,
            at,
            format!(
                "a rollout sends these jobs to builds other than {build}, which have no undrained worker for {kind}"
            ),
            format!("start a worker of another build, or wait until the jobs fall back to the build {build}"),
        ),
        RolloutRule::AwaitsDecision => (
            Cause::Unspecified,
            0,
            format!(
                "these jobs have stored steps on the new build {build}, have failed there, and have one attempt left"
            ),
            format!("run `muster rollout rollback {target}` or `muster rollout promote {target}`"),
        ),
    };
    v1::RoutingProblem {
        cause: cause.into(),
        kind: kind.to_string(),
        build: build.to_string(),
        fallback_at: time.of(fallback_at),
        reason,
        remedy,
    }
}
