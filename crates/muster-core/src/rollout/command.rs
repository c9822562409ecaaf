//! Commands for rollouts.

use serde::{Deserialize, Serialize};

use crate::protocol::command::Command;
use crate::protocol::ids::{Millis, Name};
use crate::tenants::limit::LimitLevel;

/// An operator's change to the rollout of one queue or kind.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RolloutCommand {
    /// The tenant, or `None` for all tenants.
    pub tenant: Option<Name>,
    /// [`LimitLevel::Queue`] or [`LimitLevel::Kind`].
    pub level: LimitLevel,
    /// The queue or kind.
    pub name: Name,
    /// The change.
    pub action: RolloutAction,
}

/// A change to a rollout.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RolloutAction {
    /// Starts a rollout, or changes the active one. It is rejected if another build is being rolled out, or if it starts a rollout of a build
    /// that no connected worker reports. It changes nothing if the build is already promoted.
    Set(RolloutSettings),
    /// Sends all jobs to the new build. It is rejected after a rollback.
    Promote,
    /// Sends no more jobs to the new build.
    RollBack,
    /// Removes the rollout, so that every build receives jobs.
    Delete,
}

/// The settings of a rollout, as in [`super::RolloutRow`]. `None` keeps the current value, or the default in a new rollout.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RolloutSettings {
    /// The new build, which is required to start a rollout.
    pub build: Option<Name>,
    /// The percentage of canary jobs. Defaults to 0.
    pub percent: Option<u32>,
    /// The tenants whose jobs are all canary jobs.
    pub tenants: Option<Vec<Name>>,
    /// How long jobs wait before they fall back. Defaults to one minute.
    pub fallback_after: Option<Millis>,
    /// The threshold for an automatic rollback. Defaults to 0, which disables it.
    pub max_failure_percent: Option<u32>,
    /// The number of attempts required before that threshold applies. Defaults to 20.
    pub min_attempts: Option<u32>,
    /// Whether stable jobs may fall back to the new build. Defaults to false.
    pub stable_fallback: Option<bool>,
}

impl RolloutCommand {
    pub(crate) fn bytes(&self) -> usize {
        match &self.action {
            RolloutAction::Set(settings) => settings.tenants.iter().flatten().map(|name| name.len() + 1).sum(),
            _ => 0,
        }
    }
}

impl From<RolloutCommand> for Command {
    fn from(command: RolloutCommand) -> Self {
        Self::Rollout(Box::new(command))
    }
}
