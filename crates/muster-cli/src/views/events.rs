//! Parses and formats the options of jobs that wait for an event.

use std::time::{Duration, SystemTime};

use clap::Args;
use muster_client::{Enqueue, ReceivedEvent, WaitFor};
use serde_json::{Value, json};

use crate::input::parse;
use crate::output::human;
use crate::output::json;
use crate::output::json::Json;

/// The event that a job waits for.
#[derive(Args, Debug)]
pub struct WaitArgs {
    /// Block the job until this event is published with this key, e.g. order.paid:order-7
    #[arg(long, value_name = "EVENT[:KEY]")]
    wait_for: Option<String>,
    /// Expire the job if the event does not arrive within this time [default: never]
    #[arg(long, requires = "wait_for", value_parser = parse::duration)]
    event_timeout: Option<Duration>,
    /// When --event-timeout passes, run the job without the event instead of expiring it
    #[arg(long, requires = "event_timeout")]
    run_on_timeout: bool,
    /// Ignore events that were published before the job was enqueued
    #[arg(long, requires = "wait_for")]
    only_new_event: bool,
}

impl WaitArgs {
    pub(crate) fn add_to(self, options: Enqueue) -> Enqueue {
        let Some(event) = &self.wait_for else { return options };
        let (name, key) = event.split_once(':').unwrap_or((event, ""));
        let mut wait = WaitFor::new(name, key);
        (wait.timeout, wait.run_on_timeout, wait.only_new) =
            (self.event_timeout, self.run_on_timeout, self.only_new_event);
        options.wait_for(wait)
    }
}

pub(crate) fn named(wait: &WaitFor) -> String {
    match wait.key.as_str() {
        "" => format!("event {} without a key", wait.name),
        key => format!("event {} with key {key:?}", wait.name),
    }
}

/// Describes the event that a blocked job is waiting for, and whether the job runs or expires if the event has not
/// arrived by `until`.
pub(crate) fn missing(wait: &WaitFor, until: Option<SystemTime>, now: SystemTime) -> String {
    let then = if wait.run_on_timeout { "runs" } else { "expires" };
    match until {
        Some(_) => format!(
            "{}; if it does not arrive, the job {then} {}",
            named(wait),
            human::relative(until, now)
        ),
        None => named(wait),
    }
}

pub(crate) fn wait_json(wait: &WaitFor) -> Value {
    json!({
        "name": wait.name,
        "key": wait.key,
        "timeout_ms": wait.timeout.map(json::millis),
        "run_on_timeout": wait.run_on_timeout,
        "only_new": wait.only_new,
    })
}

pub(crate) fn received_json(event: Option<&ReceivedEvent>) -> Json {
    let Some(event) = event else { return Value::Null.into() };

    Json::from(json!(event)).with("payload", json::secret(&event.payload, event.payload_key()))
}
