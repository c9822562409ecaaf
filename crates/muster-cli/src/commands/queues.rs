//! `muster queue …`

use clap::Subcommand;
use muster_client::LimitLevel;
use muster_server::ranges;
use serde_json::{Value, json};

use crate::commands::{Run, Stale, names};
use crate::failure::Failure;
use crate::input::defaults::{self, DefaultsArgs};
use crate::input::parse;
use crate::output::table;
use crate::views::limits;
use crate::views::queues;

/// What to do with queues.
#[derive(Debug, Subcommand)]
pub enum Verb {
    /// List the tenant's queues that have jobs or settings
    List {
        #[command(flatten)]
        stale: Stale,
    },
    /// Start no more jobs of a queue; running ones finish
    Pause {
        /// The queue; need not have jobs
        queue: String,
        /// Why, for the next operator; at most 1 KiB
        #[arg(long, default_value = "")]
        note: String,
    },
    /// Start jobs of a paused queue again
    Resume {
        /// The queue
        queue: String,
    },
    /// Give a queue a part of the tenant's worker time, or take it away
    Weight {
        /// The queue; need not have jobs
        queue: String,
        /// Share of the tenant's worker time relative to other queues with weights, and to 100 for all those without, 1-10,000
        #[arg(required_unless_present = "none", allow_negative_numbers = true)]
        #[arg(value_parser = parse::number(ranges::WEIGHT))]
        weight: Option<u32>,
        /// Remove the weight: the queue shares one part with all others that have none
        #[arg(long, conflicts_with = "weight")]
        none: bool,
    },
    /// Show a queue with the options that it gives to its jobs
    Get {
        /// The queue; need not have jobs
        queue: String,
    },
    /// Set options for jobs that do not say them themselves; those of their kind come first
    Set {
        /// The queue; need not have jobs
        queue: String,
        #[command(flatten)]
        defaults: Box<DefaultsArgs>,
    },
    /// List ordering keys whose jobs wait for a dead one
    Held {
        /// The queue
        queue: String,
    },
    /// Let the jobs of an ordering key continue without the dead job that holds them
    Release {
        /// The queue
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
            let value = queues.iter().map(queues::json).collect::<Value>();
            let rows = queues.iter().map(queues::row).collect();
            run.output.rows_of(value, &queues::HEADINGS, rows, stale.as_ref());
        }
        Verb::Pause { queue, note } => {
            let action = format!("pause queue {queue:?}");
            run.client
                .pause_queue(&queue, &note)
                .await
                .map_err(|error| again(action, error))?;
            run.output.text(
                json!({ "name": queue, "paused": true, "note": note }),
                &format!("queue {queue} is paused"),
            );
            names::tell_if_unused(run, LimitLevel::Queue, &queue).await;
        }
        Verb::Resume { queue } => {
            let action = format!("resume queue {queue:?}");
            run.client
                .resume_queue(&queue)
                .await
                .map_err(|error| again(action, error))?;
            run.output.text(
                json!({ "name": queue, "paused": false }),
                &format!("queue {queue} is open"),
            );
            names::tell_if_unused(run, LimitLevel::Queue, &queue).await;
        }
        Verb::Weight { queue, weight, none: _ } => {
            let action = format!("set the weight of queue {queue:?}");
            run.client
                .set_queue_weight(&queue, weight)
                .await
                .map_err(|error| again(action, error))?;
            let text = match weight {
                Some(weight) => format!("queue {queue} has weight {weight}"),
                None => format!("queue {queue} has no weight"),
            };
            run.output.text(json!({ "name": queue, "weight": weight }), &text);
            names::tell_if_unused(run, LimitLevel::Queue, &queue).await;
        }
        Verb::Get { queue } => {
            let failed = |error| Failure::new(format!("get queue {queue:?}"), error);
            let found = run.client.get_queue(&queue).await.map_err(failed)?;
            let more = [
                ("unroutable", found.unroutable.to_string()),
                ("note", found.note.clone()),
                ("defaults", defaults::text(&found.defaults)),
            ];
            let page = table::settings(&queues::HEADINGS, queues::row(&found), more);
            run.output.text(queues::json(&found), &page);
            names::tell_if_unused(run, LimitLevel::Queue, &queue).await;
        }
        Verb::Set { queue, defaults } => {
            let (set, clear) = defaults.split();
            let action = format!("set what queue {queue:?} gives its jobs");
            let defaults = run.client.set_queue_defaults(&queue, &set, &clear).await;
            let defaults = defaults.map_err(|error| again(action, error))?;
            let text = defaults::told(&format!("queue {queue}"), &defaults);
            run.output
                .text(json!({ "name": queue, "defaults": defaults::json(&defaults) }), &text);
            names::tell_if_unused(run, LimitLevel::Queue, &queue).await;
        }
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
                names::tell_if_unused(run, LimitLevel::Queue, &queue).await;
            }
        }
        Verb::Release { queue, key } => {
            let action = format!("release ordering key {key:?} of queue {queue:?}");
            run.client.release_order(&queue, &key).await.map_err(|error| {
                Failure::new(action, error)
                    .if_unknown("repeat the command: \"no dead job holds up\" then means that it was done")
            })?;
            run.output.text(
                json!({ "queue": queue, "ordering_key": key, "released": true }),
                &format!("the jobs of ordering key {key} go on"),
            );
        }
    }
    Ok(())
}

fn again(action: String, error: muster_client::Error) -> Failure {
    Failure::new(action, error).if_unknown("repeating the command is safe")
}
