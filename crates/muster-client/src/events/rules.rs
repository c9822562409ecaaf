//! Rules that enqueue jobs in response to events.

use std::collections::BTreeMap;
use std::time::SystemTime;

use muster_proto::v1;
use muster_proto::v1::event_service_client::EventServiceClient;
use serde::Serialize;

use crate::client::Client;
use crate::connection::rpc::rpc;
use crate::error::{Error, Result};
use crate::jobs::definition::{Job, RawJob};
use crate::jobs::hooks::level_6_option;
use crate::jobs::options::Enqueue;
use crate::jobs::views::{NextJob, rfc3339, time};

/// A rule that enqueues a job for each matching event. The job receives the event's payload.
#[derive(Clone, Debug)]
#[must_use]
pub struct EventRule(v1::EventRule);

impl EventRule {
    /// Creates a rule called `name` that enqueues a job of type `J` for each event called `event`. The event's payload
    /// is deserialised as `J`.
    pub fn typed<J: Job>(name: &str, event: &str, options: Enqueue) -> Result<Self> {
        let job = RawJob {
            schema_version: J::VERSION,
            ..RawJob::new(J::KIND, "")
        };
        Self::raw(name, event, job, options.with_defaults_of::<J>())
    }

    /// Like [`Self::typed`], but for a job without a Rust type. The job's payload must be empty.
    pub fn raw(name: &str, event: &str, job: RawJob, options: Enqueue) -> Result<Self> {
        if options.hook_shares_payload() {
            return Err(Error::Invalid {
                field: "on_failure",
                message: "must have its own payload in an event rule; use `on_failure` instead of `on_failure_kind`"
                    .to_owned(),
            });
        }
        let (_, mut job) = options.raw(job)?;
        job.id.clear();
        Ok(Self(v1::EventRule {
            name: name.to_owned(),
            event: event.to_owned(),
            job: Some(job),
            ..v1::EventRule::default()
        }))
    }

    /// Restricts the rule to events that have this metadata entry. A value that ends in `*` matches by prefix. A rule
    /// can have at most 16 filters.
    pub fn filter(mut self, key: impl Into<String>, value: impl Into<String>) -> Self {
        self.0.filter.insert(key.into(), value.into());
        self
    }
}

/// An event rule and its statistics.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct EventRuleInfo {
    /// Name of the rule.
    pub name: String,
    /// Name of the events that the rule matches.
    pub event: String,
    /// Entries that must be present in an event's metadata for the rule to match.
    pub filter: BTreeMap<String, String>,
    /// The job that the rule enqueues.
    pub job: NextJob,
    /// Number of events that the rule has matched.
    pub matched: u64,
    /// Time of the most recent matching event.
    #[serde(serialize_with = "rfc3339")]
    pub matched_at: Option<SystemTime>,
}

impl From<v1::EventRule> for EventRuleInfo {
    fn from(rule: v1::EventRule) -> Self {
        Self {
            name: rule.name,
            event: rule.event,
            filter: rule.filter.into_iter().collect(),
            job: rule.job.unwrap_or_default().into(),
            matched: rule.matched,
            matched_at: time(rule.matched_at),
        }
    }
}

impl Client {
    /// Creates an event rule, or replaces the rule with the same name.
    pub async fn set_event_rule(&self, rule: EventRule) -> Result<()> {
        self.check_option(level_6_option(&rule.0.job)).await?;
        let message = v1::SetEventRuleRequest { rule: Some(rule.0) };
        self.change(rpc!(EventServiceClient::set_event_rule), message)
            .await
            .map(drop)
    }

    /// Deletes an event rule. Jobs that the rule has already created are not affected.
    pub async fn delete_event_rule(&self, name: &str) -> Result<()> {
        let message = v1::DeleteEventRuleRequest { name: name.to_owned() };
        self.change(rpc!(EventServiceClient::delete_event_rule), message)
            .await
            .map(drop)
    }

    /// Lists all of the tenant's event rules, sorted by name.
    pub async fn event_rules(&self) -> Result<Vec<EventRuleInfo>> {
        let mut rules: Vec<EventRuleInfo> = Vec::new();
        loop {
            let after = rules.last().map_or_default(|last| last.name.clone());
            let message = v1::ListEventRulesRequest { page_size: 0, after };
            let response = self.query(rpc!(EventServiceClient::list_event_rules), message).await?;
            rules.extend(response.rules.into_iter().map(EventRuleInfo::from));
            if !response.more {
                return Ok(rules);
            }
        }
    }
}
