//! `RolloutService`: gradual deployment of worker builds.

use muster_core::ranges::{ROLLOUT_FALLBACK, ROLLOUT_TENANTS_MAX};
use muster_core::{
    ALL_TENANTS, Core, Feature, LimitLevel, Name, Right, RolloutAction, RolloutCommand, RolloutRow, RolloutSettings,
    RolloutState,
};
use muster_proto::v1;

use crate::api::Api;
use crate::caller::Caller;
use crate::caller::audit_context::AuditContext;
use crate::convert::stats::{failure_rate, percentiles};
use crate::convert::{self, TimeOfDay};
use crate::errors::{Error, Reason, Violation};
use crate::validate;

/// The maximum length of a build name, which is the value of a label.
const BUILD_BYTES_MAX: usize = 256;

impl Api {
    pub(crate) async fn set_rollout(
        &self,
        caller: Caller,
        request: v1::SetRolloutRequest,
    ) -> Result<v1::SetRolloutResponse, Error> {
        let fallback = |after| {
            validate::span(
                "fallback_after",
                Some(after),
                *ROLLOUT_FALLBACK.start(),
                *ROLLOUT_FALLBACK.end(),
                0,
            )
        };
        if request.stable_fallback == Some(false) {
            // A node that has not applied the upgrade yet would otherwise drop the field below.
            self.linearize(caller.deadline).await?;
        }
        let is_upgraded = self.has(Feature::SafeRollouts);
        let settings = RolloutSettings {
            build: Some(validate::text("build", &request.build, BUILD_BYTES_MAX)?).filter(|build| !build.is_empty()),
            percent: request.percent,
            tenants: request.tenants.as_ref().map(tenant_names).transpose()?,
            fallback_after: request.fallback_after.as_ref().map(fallback).transpose()?,
            max_failure_percent: request.max_failure_percent,
            min_attempts: request.min_attempts,
            stable_fallback: request.stable_fallback.filter(|enabled| *enabled || is_upgraded),
        };
        let rollout = self
            .change_rollout(caller, request.target, RolloutAction::Set(settings))
            .await?;
        Ok(v1::SetRolloutResponse { rollout })
    }

    pub(crate) async fn promote_rollout(
        &self,
        caller: Caller,
        request: v1::PromoteRolloutRequest,
    ) -> Result<v1::PromoteRolloutResponse, Error> {
        let rollout = self
            .change_rollout(caller, request.target, RolloutAction::Promote)
            .await?;
        Ok(v1::PromoteRolloutResponse { rollout })
    }

    pub(crate) async fn roll_back_rollout(
        &self,
        caller: Caller,
        request: v1::RollBackRolloutRequest,
    ) -> Result<v1::RollBackRolloutResponse, Error> {
        let rollout = self
            .change_rollout(caller, request.target, RolloutAction::RollBack)
            .await?;
        Ok(v1::RollBackRolloutResponse { rollout })
    }

    pub(crate) async fn delete_rollout(
        &self,
        caller: Caller,
        request: v1::DeleteRolloutRequest,
    ) -> Result<v1::DeleteRolloutResponse, Error> {
        self.change_rollout(caller, request.target, RolloutAction::Delete)
            .await?;
        Ok(v1::DeleteRolloutResponse {})
    }

    /// Applies an action, such as a promotion or rollback, to the build rollout of a queue or kind. Returns the updated
    /// rollout, or `None` if it was deleted or could not be read back.
    async fn change_rollout(
        &self,
        caller: Caller,
        target: Option<v1::RolloutTarget>,
        action: RolloutAction,
    ) -> Result<Option<v1::Rollout>, Error> {
        let target = target.unwrap_or_default();
        let (level, name) = level_and_name(&target)?;
        let (mut owner, deadline) = (ALL_TENANTS, caller.deadline);
        if target.all_tenants {
            caller.access.check_all(Right::Operate)?;
            AuditContext::set_target(None, None);
        } else {
            owner = self.tenant_id(&caller.tenant, deadline).await?;
        }
        let tenant = (!target.all_tenants).then(|| caller.tenant.clone());
        self.propose_admin(
            RolloutCommand {
                tenant,
                level,
                name: name.clone(),
                action,
            }
            .into(),
            caller,
        )
        .await?;
        // The change has taken effect, so a failure to read it back is not an error.
        if self.linearize(deadline).await.is_err() {
            return Ok(None);
        }
        Ok(self.raft().read(|core| {
            let row = core.rollouts(owner).find(|row| row.level == level && row.name == name);
            row.map(|row| rollout_to_proto(core, row, true))
        }))
    }

    pub(crate) async fn list_rollouts(
        &self,
        caller: Caller,
        request: v1::ListRolloutsRequest,
    ) -> Result<v1::ListRolloutsResponse, Error> {
        let read = self.begin_read(request.consistency, caller.deadline).await?;
        let tenant = self.tenant_of_read(&caller.tenant)?;
        let sees_all = caller.access.check_all(Right::Read).is_ok();
        let rollouts = self.raft().read(|core| {
            let rows = core.rollouts(tenant).chain(core.rollouts(ALL_TENANTS));
            let shown = rows.map(|row| {
                let mut rollout = rollout_to_proto(core, row, false);
                if row.tenant == ALL_TENANTS && !sees_all {
                    rollout.builds.clear();
                    rollout.problems.clear();
                    rollout.tenants.retain(|name| **name == *caller.tenant);
                }
                rollout
            });
            shown.collect()
        });
        Ok(v1::ListRolloutsResponse {
            rollouts,
            freshness: read.freshness(),
        })
    }
}

fn level_and_name(target: &v1::RolloutTarget) -> Result<(LimitLevel, Name), Violation> {
    match (target.kind.as_str(), target.queue.as_str()) {
        ("", "") => Err(validate::required("target.kind", "a kind, unless target.queue is set")),
        (kind, "") => Ok((LimitLevel::Kind, validate::name("target.kind", kind)?)),
        ("", queue) => Ok((LimitLevel::Queue, validate::name("target.queue", queue)?)),
        _ => Err(Violation::new(
            Reason::FieldsExclusive,
            "target.queue",
            "set together with target.kind",
            "only one of the two",
        )),
    }
}

fn tenant_names(list: &v1::TenantList) -> Result<Vec<Name>, Violation> {
    validate::count("tenants", list.names.len(), ROLLOUT_TENANTS_MAX)?;
    list.names.iter().map(|name| validate::name("tenants", name)).collect()
}

/// Converts a rollout to protobuf. With `with_backlog`, also searches all available jobs for any that the rollout
/// leaves without a worker, which is more expensive.
fn rollout_to_proto(core: &Core, row: &RolloutRow, with_backlog: bool) -> v1::Rollout {
    let (key, time) = (
        (row.tenant, row.level, row.name.clone()),
        TimeOfDay(core.clock_offset()),
    );
    let name_at = |level| {
        if row.level == level {
            row.name.to_string()
        } else {
            String::new()
        }
    };
    let texts = |names: &[Name]| names.iter().map(ToString::to_string).collect();
    let builds = row.results.iter().map(|results| v1::BuildResults {
        build: results.build.to_string(),
        workers: core.workers_of_build(&key, &results.build),
        succeeded: results.succeeded,
        failed: results.failed,
        failure_rate: failure_rate(results.failed, results.succeeded),
        run: percentiles(&results.run),
    });
    let problems = core.rollout_problems(row, with_backlog);
    let state = match row.state {
        RolloutState::Active => v1::RolloutState::Active,
        RolloutState::Promoted => v1::RolloutState::Promoted,
        RolloutState::RolledBack => v1::RolloutState::RolledBack,
    };
    v1::Rollout {
        target: Some(v1::RolloutTarget {
            kind: name_at(LimitLevel::Kind),
            queue: name_at(LimitLevel::Queue),
            all_tenants: row.tenant == ALL_TENANTS,
        }),
        build: row.build.to_string(),
        state: state.into(),
        percent: row.percent,
        tenants: texts(&row.tenants),
        fallback_after: Some(convert::millis(row.fallback_after)),
        max_failure_percent: row.max_failure_percent,
        min_attempts: row.min_attempts,
        started_at: time.of(row.started_at),
        ended_at: time.of(row.ended_at),
        automatic: row.automatic,
        builds: builds.collect(),
        rejected_builds: texts(&row.rejected),
        stable_fallback: row.stable_fallback,
        problems: problems
            .iter()
            .map(|problem| convert::routing::problem(problem, time))
            .collect(),
    }
}
