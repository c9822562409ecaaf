//! Rules that make jobs of events.

use std::collections::BTreeMap;
use std::time::SystemTime;

use muster_proto::v1;
use muster_proto::v1::event_service_client::EventServiceClient;
use serde::Serialize;

use crate::client::Client;
use crate::connection::rpc::rpc;
use crate::error::Result;
use crate::jobs::definition::{Enqueue, Job, RawJob};
use crate::jobs::views::{NextJob, rfc3339, time};

/// Which events bring which job. The job gets the payload of the event.
#[derive(Clone, Debug)]
#[must_use]
pub struct EventRule(v1::EventRule);

impl EventRule {
    /// The rule `name`: each `event` brings a job of this type, as which its payload is read.
    pub fn typed<J: Job>(name: &str, event: &str, options: Enqueue) -> Result<Self> {
        let job = RawJob {
            schema_version: J::VERSION,
            ..RawJob::new(J::KIND, "")
        };
        Self::raw(name, event, job, options.of_type::<J>())
    }

    /// The same for a job without a Rust type, whose payload must be empty.
    pub fn raw(name: &str, event: &str, job: RawJob, options: Enqueue) -> Result<Self> {
        let (_, mut job) = options.raw(job)?;
        job.id.clear();
        Ok(Self(v1::EventRule {
            name: name.to_owned(),
            event: event.to_owned(),
            job: Some(job),
            ..v1::EventRule::default()
        }))
    }

    /// Only events with this pair in their metadata; at most 16. A trailing `*` of the value matches any ending.
    pub fn filter(mut self, key: impl Into<String>, value: impl Into<String>) -> Self {
        self.0.filter.insert(key.into(), value.into());
        self
    }
}

/// A rule as it stands.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct EventRuleInfo {
    /// Its name.
    pub name: String,
    /// Name of its events.
    pub event: String,
    /// Pairs that their metadata must have.
    pub filter: BTreeMap<String, String>,
    /// What it makes of them.
    pub job: NextJob,
    /// Events that it fitted.
    pub matched: u64,
    /// When the last of them came.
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
    /// Makes a rule, or replaces the one of its name.
    pub async fn set_event_rule(&self, rule: EventRule) -> Result<()> {
        let message = v1::SetEventRuleRequest { rule: Some(rule.0) };
        self.change(rpc!(EventServiceClient::set_event_rule), message)
            .await
            .map(drop)
    }

    /// Takes a rule away. Jobs that it has made stay.
    pub async fn delete_event_rule(&self, name: &str) -> Result<()> {
        let message = v1::DeleteEventRuleRequest { name: name.to_owned() };
        self.change(rpc!(EventServiceClient::delete_event_rule), message)
            .await
            .map(drop)
    }

    /// All rules of the tenant, by name.
    pub async fn event_rules(&self) -> Result<Vec<EventRuleInfo>> {
        let mut rules: Vec<EventRuleInfo> = Vec::new();
        loop {
            let after = rules.last().map(|last| last.name.clone()).unwrap_or_default();
            let message = v1::ListEventRulesRequest { page_size: 0, after };
            let response = self.ask(rpc!(EventServiceClient::list_event_rules), message).await?;
            rules.extend(response.rules.into_iter().map(EventRuleInfo::from));
            if !response.more {
                return Ok(rules);
            }
        }
    }
}
