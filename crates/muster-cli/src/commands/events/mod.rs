//! `muster event …`: publishes events, which trigger rules and unblock waiting jobs.

pub(crate) mod rules;

use std::time::Duration;

use clap::{Args, Subcommand};
use muster_client::{Event, JobId, Published};
use serde_json::json;

use crate::commands::Run;
use crate::failure::Failure;
use crate::input::parse;
use crate::input::payload;
use crate::output::human;

/// Subcommands for events.
#[derive(Debug, Subcommand)]
pub enum Verb {
    /// Publish an event, which triggers matching rules and unblocks the jobs that are waiting for it
    Publish(PublishArgs),
    /// Manage the rules that enqueue jobs in response to events
    #[command(subcommand)]
    Rule(rules::Verb),
}

/// An event as described on the command line.
#[derive(Args, Debug)]
pub struct PublishArgs {
    /// Event name, e.g. order.paid
    name: String,
    /// The subject of the event, e.g. order-7; waiting jobs match on both the name and the key
    #[arg(long)]
    key: Option<String>,
    /// Event id; another event with the same id is ignored for 24 hours [default: generated]
    #[arg(long)]
    id: Option<String>,
    /// JSON text, @FILE for a file, or - for standard input
    #[arg(long, short = 'p', value_name = "JSON|@FILE|-")]
    payload: Option<String>,
    /// Media type of the payload [default: detected]
    #[arg(long)]
    content_type: Option<String>,
    /// Metadata for rule filters to match, e.g. region=eu; can be repeated
    #[arg(long, value_name = "KEY=VALUE", value_parser = parse::label)]
    metadata: Vec<(String, String)>,
    /// How long to retain the event for jobs that start waiting later, up to 24h [default: 10m with a key, otherwise 0s]
    #[arg(long, value_parser = parse::duration)]
    keep_for: Option<Duration>,
}

pub(super) async fn run(run: &Run, verb: Verb) -> Result<(), Failure> {
    match verb {
        Verb::Publish(args) => publish(run, args).await,
        Verb::Rule(verb) => rules::run(run, verb).await,
    }
}

async fn publish(run: &Run, args: PublishArgs) -> Result<(), Failure> {
    let given = payload::read(&args.name, args.payload.as_deref(), args.content_type)?;
    let id = args.id.unwrap_or_else(|| JobId::new().to_string());
    let mut event = Event::new(&args.name)
        .id(&id)
        .key(args.key.unwrap_or_default())
        .payload(given.payload, given.content_type);
    for (key, value) in args.metadata {
        event = event.metadata(key, value);
    }
    if let Some(time) = args.keep_for {
        event = event.keep_for(time);
    }
    let done = run.client.publish(event).await.map_err(|error| {
        Failure::new(format!("publish event {:?}", args.name), error)
            .if_unknown(format!("to retry safely, add --id {id:?}"))
    })?;
    run.output.text(json!(done), &summary(&done));
    Ok(())
}

fn summary(done: &Published) -> String {
    if done.existed {
        return format!("event {:?} was already published; the duplicate was ignored", done.id);
    }
    let mut lines = vec![format!("event {:?} published", done.id)];
    lines.extend(done.jobs.iter().map(|(rule, job)| format!("rule {rule}: job {job}")));
    if done.woken > 0 {
        lines.push(format!(
            "waiting jobs that received it: {}",
            human::count(done.woken.into())
        ));
    } else if done.jobs.is_empty() {
        lines.push("no rule matched the event, and no job was waiting for it".to_owned());
    }
    lines.join("\n")
}
