//! `muster event rule …`: manages the rules that enqueue a job for each matching event.

use std::time::SystemTime;

use clap::Subcommand;
use muster_client::{EventRule, EventRuleInfo};
use serde_json::json;

use crate::commands::Run;
use crate::commands::jobs::enqueue::{EnqueueArgs, template};
use crate::failure::Failure;
use crate::input::parse;
use crate::output::human;
use crate::output::table;

const HEADINGS: [&str; 7] = ["RULE", "EVENT", "FILTER", "KIND", "QUEUE", "MATCHED", "LAST"];

/// Subcommands for rules.
#[derive(Debug, Subcommand)]
pub enum Verb {
    /// Create or replace a rule; each matching event enqueues a job with the event's payload
    Set {
        /// Rule name
        name: String,
        /// Name of the events to match, e.g. order.paid
        #[arg(long, value_name = "EVENT")]
        on: String,
        /// Match only events with this metadata, e.g. 'region=eu-*'; can be repeated
        #[arg(long, value_name = "KEY=VALUE", value_parser = parse::label)]
        filter: Vec<(String, String)>,
        #[command(flatten)]
        job: Box<EnqueueArgs>,
    },
    /// List the tenant's rules and the number of events that each has matched
    List,
    /// Delete a rule; jobs that it has already enqueued are not affected
    Delete {
        /// Rule name
        name: String,
    },
}

pub(crate) async fn run(run: &Run, verb: Verb) -> Result<(), Failure> {
    let failed = |action: &str, error| Failure::new(action, error).if_unknown("see `muster event rule list`");
    match verb {
        Verb::Set { name, on, filter, job } => {
            let failed = |error| failed(&format!("set rule {name:?}"), error);
            let (job, options) = template(*job)?;
            let rule = EventRule::raw(&name, &on, job, options).map_err(failed)?;
            let rule = filter
                .into_iter()
                .fold(rule, |rule, (key, value)| rule.filter(key, value));
            run.client.set_event_rule(rule).await.map_err(failed)?;
            run.output.text(json!({ "name": name }), &format!("rule {name} saved"));
        }
        Verb::List => {
            let rules = run
                .client
                .event_rules()
                .await
                .map_err(|error| Failure::new("list the event rules", error))?;
            run.output
                .rows(json!(rules), &HEADINGS, rules.iter().map(row).collect());
        }
        Verb::Delete { name } => {
            run.client
                .delete_event_rule(&name)
                .await
                .map_err(|error| failed(&format!("delete rule {name:?}"), error))?;
            run.output
                .text(json!({ "name": name }), &format!("rule {name} deleted"));
        }
    }
    Ok(())
}

fn row(rule: &EventRuleInfo) -> Vec<String> {
    vec![
        rule.name.clone(),
        rule.event.clone(),
        human::shorten(&table::pairs(&rule.filter), 60),
        rule.job.kind.clone(),
        rule.job.queue.clone(),
        human::count(rule.matched),
        human::relative(rule.matched_at, SystemTime::now()),
    ]
}
