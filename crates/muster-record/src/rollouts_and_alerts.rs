//! Converts changes of rollouts, and the notifications of alerts, to history effects.

use muster_core::{ALL_TENANTS, Core, JobSpec, Origin, RolloutAction, RolloutCommand};

use crate::{Effect, RolloutChange};

/// The effect of a command that succeeded.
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

/// The automatic rollbacks of the entry that `core` has just applied. No event announces them, so they are read from the state.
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

/// Describes a notification by its payload, which is all that its recipient sees.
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
