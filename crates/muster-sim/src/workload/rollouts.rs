//! Generates random changes to rollouts of worker builds, for the test workload.

use muster_core::{LimitLevel, Name, RolloutAction, RolloutCommand, RolloutSettings};

use crate::workload::{Action, Profile, Rng};

/// The build ids that the test's workers report and that its rollouts deploy. Some workers report none.
pub const BUILDS: [&str; 3] = ["v1", "v2", "v3"];

impl Profile {
    /// Returns the tenant, level and name of the rollouts that the workload changes. They are few and overlap, so that
    /// changes hit active rollouts and precedence matters.
    fn rollout_targets(&self) -> [(Option<&'static str>, LimitLevel, &'static str); 3] {
        [
            (None, LimitLevel::Kind, self.kinds[0].name),
            (None, LimitLevel::Queue, self.queues[0]),
            (Some(self.tenants[0]), LimitLevel::Queue, self.queues[0]),
        ]
    }

    pub(super) fn change_rollout(&self, rng: &mut Rng) -> Action {
        let (tenant, level, name) = rng.pick(&self.rollout_targets());
        let action = match rng.below(10) {
            0 => RolloutAction::Promote,
            1 => RolloutAction::RollBack,
            2 => RolloutAction::Delete,
            _ => RolloutAction::Set(RolloutSettings {
                build: rng.percent(75).then(|| rng.pick(&BUILDS).into()),
                percent: Some(rng.pick(&[0, 20, 50, 50, 100])),
                tenants: (tenant.is_none() && rng.percent(30)).then(|| vec![rng.pick(self.tenants).into()]),
                fallback_after: Some(self.time(1, 500, rng)),
                max_failure_percent: Some(rng.pick(&[0, 1, 30])),
                min_attempts: Some(rng.between(1, 10) as u32),
                stable_fallback: rng.percent(60).then(|| rng.percent(75)),
            }),
        };
        Action::Rollout(RolloutCommand {
            tenant: tenant.map(Name::from),
            level,
            name: name.into(),
            action,
        })
    }

    /// Deletes every rollout that the workload may have started, so that all jobs can finish.
    pub fn delete_rollouts(&self) -> Vec<Action> {
        let commands = self.rollout_targets().map(|(tenant, level, name)| RolloutCommand {
            tenant: tenant.map(Name::from),
            level,
            name: name.into(),
            action: RolloutAction::Delete,
        });
        commands.map(Action::Rollout).into()
    }
}
