//! `muster event …`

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

/// What to do with events.
#[derive(Debug, Subcommand)]
pub enum Verb {
    /// Say that something has happened: rules make jobs of it, and jobs that wait for it go on
    Publish(PublishArgs),
    /// Set, list and delete the rules that make jobs of events
    #[command(subcommand)]
    Rule(rules::Verb),
}

/// An event as described on the command line.
#[derive(Args, Debug)]
pub struct PublishArgs {
    /// What happened, e.g. order.paid
    name: String,
    /// To what it happened, e.g. order-7; jobs wait for a name and a key
    #[arg(long)]
    key: Option<String>,
    /// Within 24 h a second event with this id does nothing [default: a new one]
    #[arg(long)]
    id: Option<String>,
    /// JSON text, @FILE for a file, or - for standard input
    #[arg(long, short = 'p', value_name = "JSON|@FILE|-")]
    payload: Option<String>,
    /// Media type of the payload [default: detected]
    #[arg(long)]
    content_type: Option<String>,
    /// A pair that the filters of rules look at, e.g. region=eu; repeat it for several
    #[arg(long, value_name = "KEY=VALUE", value_parser = parse::label)]
    metadata: Vec<(String, String)>,
    /// Jobs that come so much later still get it, up to 24h [default: 10m with a key, else 0s]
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
            .if_unknown(format!("repeat it safely with --id {id:?}"))
    })?;
    run.output.text(json!(done), &told(&done));
    Ok(())
}

fn told(done: &Published) -> String {
    if done.existed {
        return format!("event {:?} was published before; nothing more is done", done.id);
    }
    let mut lines = vec![format!("event {:?} is published", done.id)];
    lines.extend(done.jobs.iter().map(|(rule, job)| format!("rule {rule}: job {job}")));
    if done.woken > 0 {
        lines.push(format!("jobs that waited for it: {}", human::count(done.woken.into())));
    } else if done.jobs.is_empty() {
        lines.push("no rule fits it, and no job waits for it".to_owned());
    }
    lines.join("\n")
}
