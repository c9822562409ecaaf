//! Rules that create jobs from events.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::NewEvent;
use crate::apply::out_of_range;
use crate::check::same;
use crate::core::Core;
use crate::jobs::job::{JobSpec, Origin};
use crate::level::Feature;
use crate::protocol::hash::{Effect, digest, text};
use crate::protocol::ids::{Name, TenantId, Timestamp};
use crate::protocol::reply::{Refusal, Reply};
use crate::ranges::{EVENT_RULES_MAX, RULES_PER_EVENT_MAX, UNIQUE_KEY_BYTES};
use crate::storage::rows::Rows;
use crate::storage::stored_text::worded;
use crate::unique::Unique;

/// The approximate memory usage of an event rule, in bytes. A rule has no payload.
const RULE_MEMORY: u64 = 2_048;

/// In the unique key or ordering key of an event rule's job template, this text is replaced with the key of each event.
const EVENT_KEY: &str = "{key}";

/// The metadata key under which an event rule's job has the name of its event.
pub(crate) const EVENT_NAME_KEY: &str = "muster-event";

/// A rule that creates a job for each matching event.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EventRule {
    /// The rule's name, which is unique within the tenant of `job`.
    pub name: Name,
    /// The name of the events that the rule matches.
    pub event: Name,
    /// Key-value pairs that must all be in the event's metadata. A trailing `*` in a value matches any suffix.
    pub filter: Vec<(Name, Name)>,
    /// The template for the job, without an id or payload.
    pub job: JobSpec,
}

impl EventRule {
    /// Returns whether the unique key or ordering key of the rule's job template contains the placeholder for the
    /// event's key.
    pub fn uses_event_key(&self) -> bool {
        let unique = self.job.unique().map(|unique| &unique.key);
        let ordering = self.job.ordering.as_ref().map(|ordering| &ordering.key);
        unique.into_iter().chain(ordering).any(|key| key.contains(EVENT_KEY))
    }

    fn fits(&self, metadata: &[(Name, Name)]) -> bool {
        self.filter.iter().all(|(wanted, pattern)| {
            let found = metadata.iter().find(|(key, _)| key == wanted);
            found.is_some_and(|(_, value)| {
                pattern
                    .strip_suffix('*')
                    .map_or(value == pattern, |stem| value.starts_with(stem))
            })
        })
    }
}

/// Substitutes an event's key in a job's unique key and ordering key. A result that is too long is truncated and ends with its hash.
fn insert_event_key(spec: &mut JobSpec, event_key: &str) {
    let unique = spec.extras.as_mut().and_then(|extras| extras.unique.as_mut());
    let ordering = spec.ordering.as_mut().map(|ordering| &mut ordering.key);
    let keys = unique.map(|unique| &mut unique.key).into_iter().chain(ordering);
    for key in keys.filter(|key| key.contains(EVENT_KEY)) {
        let mut full = key.replace(EVENT_KEY, event_key);
        if full.len() > *UNIQUE_KEY_BYTES.end() {
            let hash = format!("~{:016x}", text(&full));
            full.truncate(full.floor_char_boundary(UNIQUE_KEY_BYTES.end() - hash.len()));
            full.push_str(&hash);
        }
        // A key cannot be empty, so events without a key share the placeholder itself.
        if !full.is_empty() {
            *key = full.into();
        }
    }
}

/// The stored form of an event rule.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EventRuleRow {
    /// The tenant that owns the rule.
    pub tenant: TenantId,
    /// The rule's definition.
    pub rule: Arc<EventRule>,
    /// The number of events that the rule has matched.
    pub matched: u64,
    /// When the rule last matched an event, or 0 if it never has.
    pub matched_at: Timestamp,
}

/// An index for finding the rules that match an event: the (event name, rule name) pairs of each tenant.
type Index = BTreeMap<TenantId, BTreeSet<(Name, Name)>>;

/// All event rules.
#[derive(Debug)]
pub(crate) struct EventRules {
    pub(crate) rows: Rows<EventRuleRow>,
    index: Index,
    /// The metadata keys that give a job the name of its event, the event's id, and the name of its rule. All jobs
    /// share these allocations.
    keys: [Name; 3],
}

impl Default for EventRules {
    fn default() -> Self {
        Self {
            rows: Rows::default(),
            index: Index::new(),
            keys: [EVENT_NAME_KEY, "muster-event-id", "muster-rule"].map(Name::from),
        }
    }
}

fn add_to_index(index: &mut Index, row: &EventRuleRow) {
    index
        .entry(row.tenant)
        .or_default()
        .insert((row.rule.event.clone(), row.rule.name.clone()));
}

impl EventRules {
    pub(crate) fn restore(&mut self, row: EventRuleRow) -> Result<(), String> {
        add_to_index(&mut self.index, &row);
        self.rows.restore(row)
    }

    /// Returns the memory of one tenant's rules, or of all rules.
    #[inline]
    pub(crate) fn memory(&self, tenant: Option<TenantId>) -> u64 {
        tenant.map_or(self.rows.len(), |tenant| self.count_of(tenant)) as u64 * RULE_MEMORY
    }

    /// Removes all rules of a tenant.
    pub(crate) fn forget_of(&mut self, tenant: TenantId) {
        for (_, name) in self.index.remove(&tenant).unwrap_or_default() {
            self.rows.remove(&(tenant, name));
        }
    }

    pub(crate) fn check(&self) -> Result<(), String> {
        let mut index = Index::new();
        self.rows.iter().for_each(|row| add_to_index(&mut index, row));
        same("the index of event rules", &self.index, &index)
    }

    fn count_of(&self, tenant: TenantId) -> usize {
        self.index.get(&tenant).map_or(0, BTreeSet::len)
    }

    /// Returns a tenant's rules for an event name, ordered by rule name.
    fn of_event(&self, tenant: TenantId, event: &Name) -> impl Iterator<Item = &EventRule> {
        let own = self.index.get(&tenant).into_iter();
        let from = own.flat_map(|own| own.range((event.clone(), Name::default())..));
        from.take_while(move |(of, _)| of == event)
            .filter_map(move |(_, name)| Some(&*self.rows.get(&(tenant, name.clone()))?.rule))
    }

    fn remove(&mut self, tenant: TenantId, name: &Name) -> Option<EventRuleRow> {
        let row = self.rows.remove(&(tenant, name.clone()))?;
        let own = self.index.get_mut(&tenant)?;
        own.remove(&(row.rule.event.clone(), name.clone()));
        if own.is_empty() {
            self.index.remove(&tenant);
        }
        Some(row)
    }
}

impl Core {
    /// Returns a tenant's event rules in order of name, starting after `after`.
    pub fn event_rules(&self, tenant: TenantId, after: Name) -> impl Iterator<Item = &EventRuleRow> {
        let rows = self.event_rules.rows.after(Some((tenant, after)));
        rows.take_while(move |row| row.tenant == tenant)
    }

    pub(super) fn set_event_rule(&mut self, rule: EventRule) -> Result<Reply, Refusal> {
        let tenant = self.owner(&rule.job.tenant)?;
        rule.job.check_template().map_err(|fault| fault.within("rule.job"))?;
        rule.job.unique().map_or(Ok(()), Unique::check)?;
        let rules = &mut self.event_rules;
        if rules.count_of(tenant) >= EVENT_RULES_MAX && !rules.rows.contains(&(tenant, rule.name.clone())) {
            let allowed = worded!(
                self,
                "at most {EVENT_RULES_MAX} rules of a tenant",
                "at most {EVENT_RULES_MAX} rules per tenant"
            );
            return Err(out_of_range("rule.name", &rule.name, &allowed));
        }
        if rules
            .of_event(tenant, &rule.event)
            .filter(|other| other.name != rule.name)
            .count()
            >= RULES_PER_EVENT_MAX
        {
            let allowed = worded!(
                self,
                "at most {RULES_PER_EVENT_MAX} rules for one event",
                "at most {RULES_PER_EVENT_MAX} rules per event"
            );
            return Err(out_of_range("rule.event", &rule.event, &allowed));
        }
        self.effects.note(Effect::EventRuleSet, tenant.0, digest(&rule));
        let (matched, matched_at) = rules
            .remove(tenant, &rule.name)
            .map_or((0, 0), |row| (row.matched, row.matched_at));
        let row = EventRuleRow {
            tenant,
            rule: Arc::new(rule),
            matched,
            matched_at,
        };
        add_to_index(&mut rules.index, &row);
        rules.rows.insert(row);
        Ok(Reply::Done)
    }

    pub(super) fn delete_event_rule(&mut self, tenant: &Name, name: Name) -> Result<Reply, Refusal> {
        let tenant = self.owner(tenant)?;
        if self.event_rules.remove(tenant, &name).is_none() {
            return Err(Refusal::UnknownEventRule(name));
        }
        self.effects.note(Effect::EventRuleSet, tenant.0, text(&name));
        Ok(Reply::Done)
    }

    /// Returns the names of the rules that match an event, and the job that each rule would create.
    pub(super) fn jobs_of_event(&self, tenant: TenantId, event: &NewEvent) -> (Vec<Name>, Vec<JobSpec>) {
        let (call, rules) = (&event.call, &self.event_rules);
        let matching = rules
            .of_event(tenant, &call.kind)
            .filter(|rule| rule.fits(&call.metadata));
        let made = matching.zip(self.entry.accepted..).map(|(rule, nth)| {
            let mut spec = self.job_from(&rule.job, Origin::Event, call.seed << 24 | nth);
            spec.payload.clone_from(&call.payload);
            let event_metadata = rules
                .keys
                .iter()
                .cloned()
                .zip([&rule.event, &event.id, &rule.name].map(Name::clone));
            spec.metadata.extend_from_slice(&call.metadata);
            spec.add_metadata(event_metadata);
            if self.has(Feature::EventKeyInRules) {
                insert_event_key(&mut spec, &event.key);
            }
            self.apply_defaults(&mut spec);
            (rule.name.clone(), spec)
        });
        made.unzip()
    }

    pub(super) fn count_match(&mut self, tenant: TenantId, rule: &Name) {
        let now = self.meta.now;
        self.event_rules.rows.change(&(tenant, rule.clone()), |row| {
            (row.matched, row.matched_at) = (row.matched + 1, now);
        });
    }
}
