//! Application events, which create jobs through rules and release waiting jobs.
//!
//! One command performs all effects of an event, so the rules and waiting jobs per event are limited.

mod command;
mod row;
mod rules;
#[cfg(test)]
mod tests;
mod waits;

use std::sync::Arc;

pub use command::{EventCommand, NewEvent, Published};
pub use row::{EventWait, KeptEventRow, ReceivedEvent};
pub(crate) use rules::{EVENT_NAME_KEY, EventRules};
pub use rules::{EventRule, EventRuleRow};
pub(crate) use waits::Waits;

use crate::apply::{Decision, out_of_range};
use crate::collections::refs::TenantRef;
use crate::core::Core;
use crate::jobs::job::JobSpec;
use crate::level::Feature;
use crate::memory::{Claim, Demand};
use crate::protocol::hash::{Effect, text};
use crate::protocol::ids::TenantId;
use crate::protocol::reply::{Event, Refusal, Reply};
use crate::ranges::{EVENT_BYTES_MAX, EVENT_RETENTION_MAX, STEP_BYTES_MAX};

impl Core {
    pub(crate) fn event_command(&mut self, command: EventCommand) -> Result<Reply, Refusal> {
        self.needs(Feature::Events)?;
        match command {
            EventCommand::Publish(event) => {
                // The waiting jobs may be what fills the tenant's share.
                let is_awaited = self
                    .tenant_id(&event.call.tenant)
                    .is_some_and(|tenant| self.is_awaited(tenant, &event));
                let claim = if is_awaited { Claim::Progress } else { Claim::New };
                self.with_claim(claim, |core| core.publish(event)).map(Reply::Published)
            }
            EventCommand::SetRule(rule) => self.set_event_rule(rule),
            EventCommand::DeleteRule { tenant, name } => self.delete_event_rule(&tenant, name),
        }
    }

    /// Publishes an event. Returns `None` if it is a duplicate.
    fn publish(&mut self, event: NewEvent) -> Result<Option<Arc<Published>>, Refusal> {
        let (owner, fingerprint) = match self.decide(&event.call, None) {
            Ok(Decision::Accept(owner, _)) if self.has(Feature::EventKeyInFingerprint) => (owner, event.fingerprint()),
            Ok(Decision::Accept(owner, fingerprint)) => (owner, fingerprint),
            Ok(Decision::Existed(_)) => return Ok(None),
            Err(Refusal::Conflict { first, .. })
                if self
                    .known(first)
                    .is_some_and(|(_, _, stored)| stored == event.fingerprint()) =>
            {
                return Ok(None);
            }
            Err(Refusal::Conflict { .. }) => return Err(Refusal::EventConflict(event.id)),
            Err(other) => return Err(other),
        };
        let tenant = self.tenants[owner].row.id;
        let (rules, jobs) = self.jobs_of_event(tenant, &event);
        let mut waiters = self.waits.count(tenant, &event.call.kind, &event.key);
        // A larger event fails the steps that wait for it, so they do not store it.
        if event.call.payload.data.len() <= STEP_BYTES_MAX {
            waiters += self
                .steps
                .waiter_count(&(tenant, event.call.kind.clone(), event.key.clone()));
        }
        check_size(&event, jobs.len() + waiters)?;
        self.admit_event(owner, &event, &jobs, waiters as u64)?;
        if let Some((_, refusal)) = self.first_refusal(&jobs, None) {
            return Err(refusal);
        }
        let mut made = Vec::with_capacity(jobs.len());
        for (rule, job) in rules.into_iter().zip(jobs) {
            self.count_match(tenant, &rule);
            made.extend(self.enqueue_admitted(job).map(|job| (rule, job)));
        }
        let woken = self.end_waits(tenant, &event);
        let what = fingerprint ^ text(&event.key) ^ event.keep_for;
        self.effects.note(Effect::EventPublished, text(&event.id), what);
        let itself = event.call.id;
        self.remember_merged(owner, event.call, fingerprint, itself);
        let published = Arc::new(Published {
            tenant,
            id: event.id,
            jobs: made,
            woken,
        });
        self.entry.events.push(Event::Published(Arc::clone(&published)));
        Ok(Some(published))
    }

    /// Checks the memory and the backlog for an event, its copies in the `waiters`, and the `jobs` of its rules.
    fn admit_event(
        &mut self,
        owner: TenantRef,
        event: &NewEvent,
        jobs: &[JobSpec],
        waiters: u64,
    ) -> Result<(), Refusal> {
        let (tenant, bytes) = (owner.id(), event.call.payload.data.len() as u64);
        let retained = if event.keep_for == 0 { 0 } else { event.call.memory() };
        let mut demand = Demand::default();
        for job in jobs {
            self.load_key_holders(owner, job);
            demand = demand + self.demand_of(tenant, job);
        }
        if self.entry.claim == Claim::New {
            let demand = demand + Demand::carried(retained) + Demand::copied(bytes * waiters);
            let is_exempt = self.is_awaited(tenant, event) && self.has_room_for_progress(demand);
            return if is_exempt {
                Ok(())
            } else {
                self.check_memory(tenant, demand)
            };
        }
        let (added, freed) = self.pinned_change(tenant, event);
        demand.memory = (demand.memory + retained + added).saturating_sub(freed);
        demand.growth += bytes * waiters;
        self.check_memory(tenant, demand)?;
        self.admit_bulk(owner, bytes * (waiters + jobs.len() as u64).saturating_sub(1))
    }

    /// Returns whether a job or a step is waiting for this event.
    pub fn is_awaited(&self, tenant: TenantId, event: &NewEvent) -> bool {
        let topic = (tenant, event.call.kind.clone(), event.key.clone());
        self.waits.count(tenant, &topic.1, &topic.2) + self.steps.waiter_count(&topic) > 0
    }
}

/// Checks the event's retention and the total size of its payload for `jobs` recipients. The jobs share the payload in
/// memory, but each stores a copy in its row.
fn check_size(event: &NewEvent, jobs: usize) -> Result<(), Refusal> {
    if event.keep_for > EVENT_RETENTION_MAX {
        return Err(out_of_range("keep_for", format!("{} ms", event.keep_for), "0 to 24 h"));
    }
    let bytes = event.call.payload.data.len();
    if bytes.saturating_mul(jobs) > EVENT_BYTES_MAX {
        let allowed = format!("at most {} bytes, since {jobs} jobs get it", EVENT_BYTES_MAX / jobs);
        return Err(out_of_range("payload.data", format!("{bytes} bytes long"), &allowed));
    }
    Ok(())
}
