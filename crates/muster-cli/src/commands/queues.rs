//! `muster queue …`: lists, pauses, resumes and configures queues, and releases blocked ordering keys.

use clap::Subcommand;
use muster_client::LimitLevel;
use muster_server::ranges;
use serde_json::{Value, json};

use crate::commands::pauses::Pauses;
use crate::commands::{Run, Stale, names, ordering_keys, patterns};
use crate::failure::Failure;
use crate::input::defaults::{self, DefaultsArgs};
use crate::input::parse;
use crate::input::tenant_pattern::TenantPattern;
use crate::output::table;
use crate::views::limits;
use crate::views::queues;

/// Subcommands for queues.
#[derive(Debug, Subcommand)]
pub enum Verb {
    /// List the tenant's queues that have jobs or settings
    List {
        #[command(flatten)]
        stale: Stale,
    },
    /// Stop starting jobs from a queue; running jobs continue
    Pause {
        /// Queue name; it does not need to have jobs yet
        queue: String,
        /// The reason, shown to other operators; at most 1 KiB
        #[arg(long, default_value = "")]
        note: String,
        #[command(flatten)]
        tenants: TenantPattern,
    },
    /// Resume a paused queue
    Resume {
        /// Queue name
        queue: String,
        #[command(flatten)]
        tenants: TenantPattern,
    },
    /// Set or remove a queue's weight, which determines its share of the tenant's worker time
    Weight {
        /// Queue name; it does not need to have jobs yet
        queue: String,
        /// Weight relative to the tenant's other queues, from 1 to 10,000; all queues without a weight share a weight of 100
        #[arg(required_unless_present = "none", allow_negative_numbers = true)]
        #[arg(value_parser = parse::number(ranges::WEIGHT))]
        weight: Option<u32>,
        /// Remove the weight, so that the queue shares worker time with the other queues that have none
        #[arg(long, conflicts_with = "weight")]
        none: bool,
    },
    /// Show a queue and its default job options
    Get {
        /// Queue name; it does not need to have jobs yet
        queue: String,
    },
    /// Set default options for jobs in a queue; the defaults of a job's kind take precedence
    Set {
        /// Queue name; it does not need to have jobs yet
        queue: String,
        #[command(flatten)]
        defaults: Box<DefaultsArgs>,
        #[command(flatten)]
        tenants: TenantPattern,
    },
    /// List the ordering keys that are blocked by a dead job
    Held {
        /// Queue name
        queue: String,
    },
    /// Unblock an ordering key, so that its jobs continue without the dead job
    Release {
        /// Queue name
        queue: String,
        /// The ordering key
        #[arg(required_unless_present = "all", conflicts_with_all = ["all", "dry_run", "tenants"])]
        key: Option<String>,
        /// Release every ordering key of the queue that a dead job blocks
        #[arg(long)]
        all: bool,
        /// Only count the blocked keys
        #[arg(long)]
        dry_run: bool,
        #[command(flatten)]
        tenants: TenantPattern,
    },
}

pub(super) async fn run(run: &Run, verb: Verb) -> Result<(), Failure> {
    match verb {
        Verb::List { stale } => {
            let failed = |error| Failure::new(format!("list the queues of tenant {:?}", run.client.tenant()), error);
            let (queues, stale) = if stale.stale {
                let (queues, stale) = run.client.stale().queues().await.map_err(failed)?.split();
                (queues, Some(stale))
            } else {
                (run.client.queues().await.map_err(failed)?, None)
            };
            let pauses = Pauses::fetch(run, "queue", stale.is_none() && queues.iter().any(|queue| queue.paused)).await;
            let value = queues
                .iter()
                .map(|queue| pauses.json(&queue.name, queues::json(queue)))
                .collect::<Value>();
            let rows = queues
                .iter()
                .map(|queue| pauses.row(&queue.name, queues::row(queue)))
                .collect();
            run.output
                .rows_with_freshness(value, &queues::HEADINGS, rows, stale.as_ref());
        }
        Verb::Pause { queue, note, tenants } => {
            if let Some(tenants) = tenants.get() {
                return patterns::pause(run, LimitLevel::Queue, &queue, tenants, &note).await;
            }
            let action = format!("pause queue {queue:?}");
            run.client
                .pause_queue(&queue, &note)
                .await
                .map_err(|error| retryable_failure(action, error))?;
            run.output.text(
                json!({ "name": queue, "paused": true, "note": note }),
                &format!("queue {queue} paused"),
            );
            names::warn_if_unused(run, LimitLevel::Queue, &queue).await;
        }
        Verb::Resume { queue, tenants } => {
            if let Some(tenants) = tenants.get() {
                return patterns::resume(run, LimitLevel::Queue, &queue, tenants).await;
            }
            let action = format!("resume queue {queue:?}");
            run.client
                .resume_queue(&queue)
                .await
                .map_err(|error| retryable_failure(action, error))?;
            patterns::report_resumed(run, LimitLevel::Queue, &queue).await;
            names::warn_if_unused(run, LimitLevel::Queue, &queue).await;
        }
        Verb::Weight { queue, weight, none: _ } => {
            let action = format!("set the weight of queue {queue:?}");
            run.client
                .set_queue_weight(&queue, weight)
                .await
                .map_err(|error| retryable_failure(action, error))?;
            let text = match weight {
                Some(weight) => format!("queue {queue} now has weight {weight}"),
                None => format!("queue {queue} no longer has a weight"),
            };
            run.output.text(json!({ "name": queue, "weight": weight }), &text);
            names::warn_if_unused(run, LimitLevel::Queue, &queue).await;
        }
        Verb::Get { queue } => {
            let failed = |error| Failure::new(format!("get queue {queue:?}"), error);
            let found = run.client.get_queue(&queue).await.map_err(failed)?;
            let all = run.client.defaults(LimitLevel::Queue, &queue).await.map_err(failed)?;
            let pauses = Pauses::fetch(run, "queue", found.paused).await;
            let more = [
                ("paused", pauses.text(&queue)),
                ("unroutable", found.unroutable.to_string()),
                ("note", found.note.clone()),
                ("defaults", defaults::full_text(&all)),
            ];
            let page = table::settings(&queues::HEADINGS, queues::row(&found), more);
            let mut value = queues::json(&found);
            value["defaults"] = defaults::full_json(&all);
            run.output.text(pauses.json(&queue, value), &page);
            patterns::remark_defaults(run, LimitLevel::Queue, &queue).await;
            names::warn_if_unused(run, LimitLevel::Queue, &queue).await;
        }
        Verb::Set {
            queue,
            defaults,
            tenants,
        } => super::defaults::set(run, LimitLevel::Queue, &queue, *defaults, tenants.get()).await?,
        Verb::Held { queue } => {
            let action = format!("list the held ordering keys of queue {queue:?}");
            let orders = run
                .client
                .held_orders(&queue)
                .await
                .map_err(|error| Failure::new(action, error))?;
            let value = orders.iter().map(limits::held_json).collect::<Value>();
            run.output
                .rows(value, &limits::HELD, orders.iter().map(limits::held_row).collect());
            if orders.is_empty() {
                names::warn_if_unused(run, LimitLevel::Queue, &queue).await;
            }
        }
        Verb::Release {
            queue,
            key: None,
            dry_run,
            tenants,
            ..
        } => ordering_keys::release_all(run, &queue, tenants.get(), dry_run).await?,
        Verb::Release {
            queue, key: Some(key), ..
        } => {
            let action = format!("release ordering key {key:?} of queue {queue:?}");
            run.client.release_order(&queue, &key).await.map_err(|error| {
                Failure::new(action, error).if_unknown(
                    "retry the command; if it reports that no dead job blocks the key, the first call succeeded",
                )
            })?;
            run.output.text(
                json!({ "queue": queue, "ordering_key": key, "released": true }),
                &format!("ordering key {key} released"),
            );
        }
    }
    Ok(())
}

fn retryable_failure(action: String, error: muster_client::Error) -> Failure {
    Failure::new(action, error).if_unknown("it is safe to retry the command")
}
