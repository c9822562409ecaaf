//! `muster kind …`: lists, pauses and resumes job kinds, and sets their default options.

use std::time::Duration;

use clap::Subcommand;
use muster_client::LimitLevel;
use serde_json::{Value, json};

use crate::commands::pauses::Pauses;
use crate::commands::{Run, debug, names, patterns};
use crate::failure::Failure;
use crate::input::defaults::{self, DefaultsArgs};
use crate::input::parse;
use crate::input::tenant_pattern::TenantPattern;
use crate::output::table;
use crate::views::kinds;

/// Subcommands for kinds of jobs.
#[derive(Debug, Subcommand)]
pub enum Verb {
    /// List the tenant's job kinds that have settings or have had jobs
    List,
    /// Stop starting jobs of a kind in all queues; running jobs continue
    Pause {
        /// Kind name; it does not need to have jobs yet
        kind: String,
        /// The reason, shown to other operators; at most 1 KiB
        #[arg(long, default_value = "")]
        note: String,
        #[command(flatten)]
        tenants: TenantPattern,
    },
    /// Resume a paused kind
    Resume {
        /// Kind name
        kind: String,
        #[command(flatten)]
        tenants: TenantPattern,
    },
    /// Show a kind and its default job options
    Get {
        /// Kind name; it does not need to have jobs yet
        kind: String,
    },
    /// Set default options for jobs of a kind in all queues
    Set {
        /// Kind name; it does not need to have jobs yet
        kind: String,
        #[command(flatten)]
        defaults: Box<DefaultsArgs>,
        #[command(flatten)]
        tenants: TenantPattern,
    },
    /// Put every job of a kind that starts an attempt into debug mode, for a limited time
    Debug {
        /// Kind name
        kind: String,
        /// How long debug mode stays on, up to 24h
        #[arg(long = "for", default_value = "15m", value_parser = parse::duration)]
        duration: Duration,
        /// Turn debug mode off
        #[arg(long, conflicts_with = "duration")]
        off: bool,
    },
}

pub(super) async fn run(run: &Run, verb: Verb) -> Result<(), Failure> {
    match verb {
        Verb::Debug { kind, duration, off } => {
            debug::kind(run, &kind, if off { Duration::ZERO } else { duration }).await?;
        }
        Verb::List => {
            let failed = |error| Failure::new(format!("list the kinds of tenant {:?}", run.client.tenant()), error);
            let kinds = run.client.kinds().await.map_err(failed)?;
            let pauses = Pauses::fetch(run, "kind", kinds.iter().any(|kind| kind.paused)).await;
            let value = kinds
                .iter()
                .map(|kind| pauses.json(&kind.name, kinds::json(kind)))
                .collect::<Value>();
            run.output.rows(
                value,
                &kinds::KINDS,
                kinds
                    .iter()
                    .map(|kind| pauses.row(&kind.name, kinds::row(kind)))
                    .collect(),
            );
        }
        Verb::Pause { kind, note, tenants } => {
            if let Some(tenants) = tenants.get() {
                return patterns::pause(run, LimitLevel::Kind, &kind, tenants, &note).await;
            }
            let action = format!("pause kind {kind:?}");
            run.client
                .pause_kind(&kind, &note)
                .await
                .map_err(|error| retryable_failure(action, error))?;
            run.output.text(
                json!({ "name": kind, "paused": true, "note": note }),
                &format!("kind {kind} paused"),
            );
            names::warn_if_unused(run, LimitLevel::Kind, &kind).await;
        }
        Verb::Resume { kind, tenants } => {
            if let Some(tenants) = tenants.get() {
                return patterns::resume(run, LimitLevel::Kind, &kind, tenants).await;
            }
            let action = format!("resume kind {kind:?}");
            run.client
                .resume_kind(&kind)
                .await
                .map_err(|error| retryable_failure(action, error))?;
            patterns::report_resumed(run, LimitLevel::Kind, &kind).await;
            names::warn_if_unused(run, LimitLevel::Kind, &kind).await;
        }
        Verb::Get { kind } => {
            let failed = |error| Failure::new(format!("get kind {kind:?}"), error);
            let found = run.client.get_kind(&kind).await.map_err(failed)?;
            let all = run.client.defaults(LimitLevel::Kind, &kind).await.map_err(failed)?;
            let pauses = Pauses::fetch(run, "kind", found.paused).await;
            let more = [
                ("paused", pauses.text(&kind)),
                ("note", found.note.clone()),
                ("defaults", defaults::full_text(&all)),
            ];
            let page = table::settings(&kinds::KINDS, kinds::row(&found), more);
            let mut value = kinds::json(&found);
            value["defaults"] = defaults::full_json(&all);
            run.output.text(pauses.json(&kind, value), &page);
            patterns::remark_defaults(run, LimitLevel::Kind, &kind).await;
            names::warn_if_unused(run, LimitLevel::Kind, &kind).await;
        }
        Verb::Set {
            kind,
            defaults,
            tenants,
        } => super::defaults::set(run, LimitLevel::Kind, &kind, *defaults, tenants.get()).await?,
    }
    Ok(())
}

fn retryable_failure(action: String, error: muster_client::Error) -> Failure {
    Failure::new(action, error).if_unknown("it is safe to retry the command")
}
