//! Converts changes of build rollouts, and the notifications of alerts, to test history records.

use muster_core::{ALL_TENANTS, Core, Feature, JobSpec, Origin, RolloutAction, RolloutCommand, UnservedJob};

use crate::{Effect, RolloutChange};

/// Returns the test history record for a successful command that changes a build rollout.
pub(crate) fn rollout(command: &RolloutCommand) -> Effect {
    let change = match &command.action {
        RolloutAction::Set(settings) => (settings.build.clone()).map_or(RolloutChange::Changed, RolloutChange::Started),
        RolloutAction::Promote => RolloutChange::Promoted,
        RolloutAction::RollBack => RolloutChange::RolledBack,
        RolloutAction::Delete => RolloutChange::Deleted,
    };
    let target = (command.tenant.clone(), command.level, command.name.clone());
    Effect::Rollout(Box::new(target), change)
}

/// Returns records of the rollouts that were rolled back automatically by the entry that `core` has just applied. No
/// event announces them, so they are read from the state.
pub(crate) fn automatic_rollbacks(core: &Core) -> Vec<Effect> {
    let tenants = core.tenants().into_iter().map(|tenant| (tenant.id, Some(tenant.name)));
    let mut effects = Vec::new();
    for (id, name) in tenants.chain([(ALL_TENANTS, None)]) {
        for row in core.rollouts(id) {
            if row.automatic && row.ended_at == core.meta().now {
                let target = (name.clone(), row.level, row.name.clone());
                effects.push(Effect::Rollout(Box::new(target), RolloutChange::Failed));
            }
        }
    }
    effects
}

/// Returns records of the available jobs that no worker can run because a rollout routes them to another build. Release
/// 0.3 lets jobs wait for draining workers, so nothing is recorded at its feature level.
pub(crate) fn unserved_jobs(core: &Core) -> Vec<Effect> {
    if !core.has(Feature::SafeRollouts) {
        return Vec::new();
    }
    let effect = |unserved: UnservedJob| Effect::Unserved {
        job: unserved.job.into(),
        fallback_after: unserved.fallback_after,
        canary_only: unserved.canary_only,
    };
    core.unserved_jobs_in_rollouts().into_iter().map(effect).collect()
}

/// Returns the test history record for a job that notifies of an alert, or `None` for any other job. The record is
/// derived from the payload, because the recipient sees nothing else.
pub(crate) fn notification(spec: &JobSpec) -> Option<Effect> {
    if spec.origin != Origin::Alert {
        return None;
    }
    let body: serde_json::Value = serde_json::from_slice(&spec.payload.data).ok()?;
    let alert = ["tenant", "rule", "queue", "kind", "schedule"].map(|field| body[field].as_str().unwrap_or("*"));
    Some(Effect::Notified {
        job: spec.id.into(),
        alert: format!("{} to {}", alert.join(" "), spec.kind).into(),
        firing: body["status"] == "firing",
    })
}
