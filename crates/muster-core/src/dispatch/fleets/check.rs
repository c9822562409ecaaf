//! Verifies the indexes of worker fleets by recomputing them.

use std::collections::BTreeSet;

use super::{FleetId, Fleets, timer};
use crate::check::{holds, same};
use crate::collections::refs::ClassRef;
use crate::collections::slab::Slab;
use crate::dispatch::class::Class;
use crate::jobs::timer::Timer;
use crate::storage::row::FleetKey;

impl Fleets {
    pub(in crate::dispatch) fn check(&self, next: FleetId, classes: &Slab<ClassRef, Class>) -> Result<(), String> {
        same("fleets by description", self.by_key.len(), self.by_id.len())?;
        let mut known = 0;
        let mut idle = BTreeSet::new();
        for (id, fleet) in &self.by_id {
            same("id of a fleet", fleet.row.id, *id)?;
            same("a fleet by description", self.by_key.get(&fleet.row.key), Some(id))?;
            holds(*id < next, || format!("fleet {id} has an id that was not allocated"))?;
            same(
                "a fleet with sessions",
                fleet.row.idle_since == 0,
                !fleet.classes.is_empty(),
            )?;
            for class in &fleet.classes {
                let alike = classes
                    .get(*class)
                    .is_some_and(|class| class.fleet == *id && FleetKey::of(&class.what) == fleet.row.key);
                holds(alike, || format!("class {class:?} does not belong to fleet {id}"))?;
            }
            known += fleet.classes.len();
            if fleet.row.idle_since != 0 {
                idle.insert((fleet.row.idle_since, *id));
            }
        }
        same("classes in fleets", known, classes.len())?;
        same("idle fleets", &self.idle, &idle)?;
        let dirty = self.by_id.values().filter(|fleet| fleet.dirty).count();
        same("changed fleets", self.marked_count, dirty)
    }

    /// Returns the expiry timers that should exist for the fleets that have no worker sessions.
    pub(crate) fn timers(&self) -> impl Iterator<Item = Timer> {
        self.idle.iter().map(|(since, id)| timer(*since, *id))
    }
}
