//! Commands that manage rollouts, which gradually route jobs to a new worker build.

use serde::{Deserialize, Serialize};

use crate::protocol::command::Command;
use crate::protocol::ids::{Millis, Name};
use crate::tenants::limit::LimitLevel;

/// An operator's change to the rollout of a new worker build for one queue or job kind.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RolloutCommand {
    /// The tenant whose jobs the rollout covers, or `None` for all tenants.
    pub tenant: Option<Name>,
    /// Whether `name` is a queue ([`LimitLevel::Queue`]) or a job kind ([`LimitLevel::Kind`]).
    pub level: LimitLevel,
    /// The name of the queue or job kind that the rollout covers.
    pub name: Name,
    /// The change to make to the rollout.
    pub action: RolloutAction,
}

/// A change to a rollout, which gradually routes jobs to a new worker build.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RolloutAction {
    /// Starts a rollout, or changes the active one. It is rejected if another build is being rolled out, or if it starts a rollout of a build
    /// that no connected worker reports. It changes nothing if the build is already promoted.
    Set(RolloutSettings),
    /// Sends all jobs to the new build. It is rejected after a rollback.
    Promote,
    /// Sends no more jobs to the new build.
    RollBack,
    /// Removes the rollout, so that workers of every build receive jobs.
    Delete,
}

/// The settings of a rollout, as in [`super::RolloutRow`]. `None` keeps the current value, or the default in a new rollout.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RolloutSettings {
    /// The id of the worker build to roll out, which is required to start a rollout.
    pub build: Option<Name>,
    /// The percentage of jobs that are routed to the new build as canary jobs. Defaults to 0.
    pub percent: Option<u32>,
    /// The tenants whose jobs are all routed to the new build as canary jobs.
    pub tenants: Option<Vec<Name>>,
    /// How long jobs wait after the last worker of the build they are routed to has left, before they may run on the
    /// other build. Defaults to one minute.
    pub fallback_after: Option<Millis>,
    /// The percentage of failed attempts above which the new build is rolled back automatically. Defaults to 0, which
    /// disables automatic rollback.
    pub max_failure_percent: Option<u32>,
    /// The number of attempts that the new build must complete before its failure rate can trigger an automatic
    /// rollback. Defaults to 20.
    pub min_attempts: Option<u32>,
    /// Whether jobs routed to the stable build may run on the new build when no stable worker has been available for
    /// `fallback_after`. Defaults to false.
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
