//! `muster rollout …`: sends a share of jobs to a new worker build, then promotes the build or rolls it back.

use std::time::Duration;

use clap::{ArgGroup, Args, Subcommand};
use muster_client::proto::{self, Rollout, RolloutState, RolloutTarget, SetRolloutRequest};
use serde_json::{Value, json};

use crate::commands::Run;
use crate::exit;
use crate::failure::Failure;
use crate::input::parse;
use crate::output::message;
use crate::views::{rollout_warnings, rollouts, routing};

/// Subcommands for rollouts.
#[derive(Debug, Subcommand)]
pub enum Verb {
    /// Start sending a share of a kind's or queue's jobs to a new worker build
    Start {
        /// The new build id, which a connected worker must report
        #[arg(long)]
        build: String,
        #[command(flatten)]
        settings: Settings,
    },
    /// Change an active rollout; options that are omitted keep their values
    Set {
        /// The rollout's build id. After a promotion or rollback, this starts a new rollout, which keeps all settings except --percent
        #[arg(long)]
        build: Option<String>,
        #[command(flatten)]
        settings: Settings,
    },
    /// List rollouts with the results of each build
    List,
    /// Send all jobs to the new build
    Promote(Decision),
    /// Send no more jobs to the new build; running attempts continue
    Rollback(Decision),
    /// Delete a rollout, so that workers receive its jobs regardless of their build
    Delete(Target),
}

/// Identifies a rollout.
#[derive(Args, Debug)]
#[command(group(ArgGroup::new("jobs").required(true)))]
pub struct Target {
    /// The kind that the rollout covers
    #[arg(long, group = "jobs")]
    kind: Option<String>,
    /// The queue that the rollout covers
    #[arg(long, group = "jobs")]
    queue: Option<String>,
    /// The rollout covers the kind or queue in every tenant
    #[arg(long)]
    all_tenants: bool,
}

/// Identifies the rollout to promote or roll back.
#[derive(Args, Debug)]
pub struct Decision {
    #[command(flatten)]
    target: Target,
    /// Fail unless the rollout has this build id
    #[arg(long)]
    build: Option<String>,
}

/// The settings of a rollout.
#[derive(Args, Debug)]
pub struct Settings {
    #[command(flatten)]
    target: Target,
    /// Percentage of jobs that go to the new build; a new rollout starts at 0
    #[arg(long, allow_negative_numbers = true, value_parser = parse::percent)]
    percent: Option<u32>,
    /// Send all jobs of this tenant to the new build; can be repeated, and replaces the previous list
    #[arg(long, value_name = "TENANT", requires = "all_tenants")]
    for_tenant: Vec<String>,
    /// How long jobs wait after the workers of their build disconnect or start to drain, before they fall back; initially 1m
    #[arg(long, value_name = "DURATION", value_parser = parse::duration)]
    fallback_after: Option<Duration>,
    /// Let stable jobs fall back to the new build when no other build can run them; initially false
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true")]
    stable_fallback: Option<bool>,
    /// Roll back when more than this percentage of the new build's attempts have failed; initially 0, which disables this
    #[arg(long, value_name = "PERCENT", allow_negative_numbers = true, value_parser = parse::percent)]
    max_failure_percent: Option<u32>,
    /// Number of attempts that the new build must complete before --max-failure-percent applies; initially 20
    #[arg(long, value_name = "N", allow_negative_numbers = true, value_parser = parse::number(1..=1_000_000))]
    min_attempts: Option<u32>,
}

impl From<Target> for RolloutTarget {
    fn from(target: Target) -> Self {
        Self {
            kind: target.kind.unwrap_or_default(),
            queue: target.queue.unwrap_or_default(),
            all_tenants: target.all_tenants,
        }
    }
}

impl Settings {
    fn into_request(self, build: String) -> SetRolloutRequest {
        SetRolloutRequest {
            target: Some(self.target.into()),
            build,
            percent: self.percent,
            tenants: (!self.for_tenant.is_empty()).then_some(proto::TenantList { names: self.for_tenant }),
            fallback_after: self.fallback_after.map(message::duration),
            max_failure_percent: self.max_failure_percent,
            min_attempts: self.min_attempts,
            stable_fallback: self.stable_fallback,
        }
    }
}

impl Decision {
    /// Returns the target, after checking that its rollout has the build that `--build` names.
    async fn checked_target(self, run: &Run, verb: &str) -> Result<RolloutTarget, Failure> {
        let target = RolloutTarget::from(self.target);
        let Some(build) = self.build else { return Ok(target) };
        let found = list(run).await?;
        let current = found.iter().find(|rollout| rollout.target.as_ref() == Some(&target));
        match current {
            Some(rollout) if rollout.build != build => {
                let message = format!(
                    "--build is {build}, but the rollout for {} has the build {}",
                    rollouts::target(&target),
                    rollout.build
                );
                Err(Failure::local(format!("{verb} the rollout"), message, exit::FAILED))
            }
            _ => Ok(target),
        }
    }
}

pub(super) async fn run(run: &Run, verb: Verb) -> Result<(), Failure> {
    let client = &run.client;
    let failed = |verb: &'static str| move |error| Failure::idempotent(format!("{verb} the rollout"), error);
    let before = match &verb {
        // This may replace a finished rollout, whose settings must be known.
        Verb::Set { build: Some(_), .. } => list(run).await?,
        // The list only provides warnings, so a failure to read it must not prevent the change.
        Verb::Start { .. } | Verb::Set { .. } | Verb::Promote(_) => list(run).await.unwrap_or_default(),
        Verb::List | Verb::Rollback(_) | Verb::Delete(_) => Vec::new(),
    };
    let rollout = match verb {
        Verb::Start { build, settings } => set(run, "start", settings.into_request(build)).await?,
        Verb::Set { build, settings } => {
            let mut request = settings.into_request(build.unwrap_or_default());
            inherit_settings(&mut request, &before);
            set(run, "change", request).await?
        }
        Verb::Promote(decision) => {
            let request = proto::PromoteRolloutRequest {
                target: Some(decision.checked_target(run, "promote").await?),
            };
            client
                .promote_rollout(request)
                .await
                .map_err(failed("promote"))?
                .rollout
        }
        Verb::Rollback(decision) => {
            let request = proto::RollBackRolloutRequest {
                target: Some(decision.checked_target(run, "roll back").await?),
            };
            client
                .roll_back_rollout(request)
                .await
                .map_err(failed("roll back"))?
                .rollout
        }
        Verb::Delete(target) => {
            let target = RolloutTarget::from(target);
            let request = proto::DeleteRolloutRequest {
                target: Some(target.clone()),
            };
            client.delete_rollout(request).await.map_err(failed("delete"))?;
            let value = json!({ "target": rollouts::target_json(&target), "deleted": true });
            run.output
                .text(value, &format!("rollout for {} deleted", rollouts::target(&target)));
            return Ok(());
        }
        Verb::List => {
            let found = list(run).await?;
            let rows = found.iter().flat_map(rollouts::rows).collect();
            run.output.rows(
                found.iter().map(rollouts::json).collect::<Value>(),
                &rollouts::HEADINGS,
                rows,
            );
            for rollout in &found {
                if let Some(note) = rollouts::results_note(rollout) {
                    run.output.remark(&note);
                }
                warn(run, rollout);
            }
            return Ok(());
        }
    };
    let rollout = rollout.unwrap_or_default();
    let warnings = rollout_warnings::after_change(&rollout, &before);
    let mut value = rollouts::json(&rollout);
    value["warnings"] = json!(warnings);
    run.output.rows(value, &rollouts::HEADINGS, rollouts::rows(&rollout));
    for warning in &warnings {
        run.output.remark(&format!("warning: {warning}"));
    }
    warn(run, &rollout);
    Ok(())
}

/// Copies the omitted settings from the finished rollout that `request` replaces, if any, because the cluster would use
/// the defaults. The percentage is not copied, so that a new build does not start with its predecessor's final share.
fn inherit_settings(request: &mut SetRolloutRequest, before: &[Rollout]) {
    let Some(previous) = before.iter().find(|rollout| rollout.target == request.target) else {
        return;
    };
    let is_replaced = match previous.state() {
        RolloutState::RolledBack => true,
        RolloutState::Promoted => previous.build != request.build,
        _ => false,
    };
    if request.build.is_empty() || !is_replaced {
        return;
    }
    request.fallback_after = request.fallback_after.or(previous.fallback_after);
    request.max_failure_percent.get_or_insert(previous.max_failure_percent);
    request.min_attempts.get_or_insert(previous.min_attempts);
    request.stable_fallback.get_or_insert(previous.stable_fallback);
    request.tenants.get_or_insert_with(|| proto::TenantList {
        names: previous.tenants.clone(),
    });
}

async fn list(run: &Run) -> Result<Vec<Rollout>, Failure> {
    let response = run.client.list_rollouts(proto::ListRolloutsRequest::default()).await;
    let response = response.map_err(|error| Failure::new("list the rollouts", error))?;
    Ok(response.rollouts)
}

async fn set(run: &Run, verb: &str, request: SetRolloutRequest) -> Result<Option<Rollout>, Failure> {
    let (action, wants_fallback) = (format!("{verb} the rollout"), request.stable_fallback());
    let response = run.client.set_rollout(request).await;
    let rollout = response.map_err(|error| Failure::idempotent(&action, error))?.rollout;
    match &rollout {
        Some(rollout) if rollout.state() == RolloutState::Promoted => {
            let note = format!(
                "the build {} is already promoted and continues to receive all jobs",
                rollout.build
            );
            run.output.remark(&note);
        }
        Some(rollout) if wants_fallback && !rollout.stable_fallback && rollout.state() == RolloutState::Active => {
            let message = "the cluster applied the other settings but ignored it; install release 0.4 on all nodes and run `muster cluster upgrade`";
            return Err(Failure::not_applied("turn on --stable-fallback", message));
        }
        _ => {}
    }
    Ok(rollout)
}

fn warn(run: &Run, rollout: &Rollout) {
    for problem in &rollout.problems {
        run.output.remark(&format!(
            "warning: jobs will wait indefinitely: {}",
            routing::line(problem)
        ));
    }
}
