//! Generates events, event rules and jobs that wait for events.

use std::time::Duration;

use muster_client::{Error, Event, EventRule, JobId, RawJob, WaitFor};
use muster_sim::history::OperationKind;
use rand::Rng;

use super::TENANTS;
use super::plan::{Plan, made};
use super::producer::Producer;
use crate::chaos::world::World;

const EVENT: &str = "paid";

pub(super) async fn create_rules(world: &World) -> Result<(), Error> {
    for tenant in &TENANTS {
        let client = world.client(0).with_tenant(tenant.name)?;
        for (name, zones) in [("all", "*"), ("europe", "eu-*")] {
            let rule = EventRule::raw(name, EVENT, RawJob::new("work", ""), made())?;
            client.set_event_rule(rule.filter("zone", zones)).await?;
        }
    }
    Ok(())
}

impl Producer {
    /// Lets a job wait for an event, and publishes that twice, whatever came of the first call.
    pub(super) async fn event(&mut self) {
        let (tenant, id) = (self.some_tenant(), JobId::new().to_string());
        let plan = Plan {
            wait: Some(WaitFor::new(EVENT, &id).or_run(Duration::from_secs(3))),
            ..Plan::plain(&mut self.rng, tenant, "waits", "work")
        };
        self.enqueue(&plan).await;
        let zone = if self.rng.random_bool(0.5) { "eu-1" } else { "us" };
        let event = Event::new(EVENT)
            .id(&id)
            .key(&id)
            .metadata("zone", zone)
            .payload("5", "text/plain");
        let client = self.client(tenant);
        for _ in 0..2 {
            self.other(OperationKind::Publish, id.clone(), client.publish(event.clone()))
                .await;
        }
    }
}
