//! `muster queue …`: lists, pauses, resumes and configures queues, and releases blocked ordering keys.

use clap::Subcommand;
use muster_client::LimitLevel;
use muster_server::ranges;
use serde_json::{Value, json};

use crate::commands::pauses::Pauses;
use crate::commands::{Run, Stale, names};
use crate::failure::Failure;
use crate::input::defaults::{self, DefaultsArgs};
use crate::input::parse;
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
    },
    /// Resume a paused queue
    Resume {
        /// Queue name
        queue: String,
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
        key: String,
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
        Verb::Pause { queue, note } => {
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
        Verb::Resume { queue } => {
            let action = format!("resume queue {queue:?}");
            run.client
                .resume_queue(&queue)
                .await
                .map_err(|error| retryable_failure(action, error))?;
            run.output.text(
                json!({ "name": queue, "paused": false }),
                &format!("queue {queue} resumed"),
            );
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
            let retains_steps = run.client.queue_retains_steps(&queue).await.map_err(failed)?;
            let pauses = Pauses::fetch(run, "queue", found.paused).await;
            let more = [
                ("paused", pauses.text(&queue)),
                ("unroutable", found.unroutable.to_string()),
                ("note", found.note.clone()),
                ("defaults", defaults::full_text(&found.defaults, retains_steps)),
            ];
            let page = table::settings(&queues::HEADINGS, queues::row(&found), more);
            let mut value = queues::json(&found);
            value["defaults"] = defaults::full_json(&found.defaults, retains_steps);
            run.output.text(pauses.json(&queue, value), &page);
            names::warn_if_unused(run, LimitLevel::Queue, &queue).await;
        }
        Verb::Set { queue, defaults } => set_defaults(run, &queue, *defaults).await?,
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
        Verb::Release { queue, key } => {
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

async fn set_defaults(run: &Run, queue: &str, args: DefaultsArgs) -> Result<(), Failure> {
    let sets_retain_steps = args.sets_retain_steps();
    let (set, clear) = args.split();
    let failed = |error| retryable_failure(format!("set the defaults of queue {queue:?}"), error);
    let defaults = run
        .client
        .set_queue_defaults(queue, &set, &clear)
        .await
        .map_err(failed)?;
    let retains_steps = if sets_retain_steps {
        let failed = |error| retryable_failure(format!("set --retain-steps for queue {queue:?}"), error);
        run.client.retain_queue_steps(queue).await.map_err(failed)?;
        true
    } else {
        let failed = |error| Failure::new(format!("read the new defaults of queue {queue:?}"), error);
        run.client.queue_retains_steps(queue).await.map_err(failed)?
    };
    let value = json!({ "name": queue, "defaults": defaults::full_json(&defaults, retains_steps) });
    let text = defaults::summary(&format!("queue {queue}"), &defaults, retains_steps);
    run.output.text(value, &text);
    names::warn_if_unused(run, LimitLevel::Queue, queue).await;
    Ok(())
}

fn retryable_failure(action: String, error: muster_client::Error) -> Failure {
    Failure::new(action, error).if_unknown("it is safe to retry the command")
}
