//! The simulated history of finished jobs. Like the real store, it hides jobs that the core has expired.

use muster_core::{Core, JobRow, JobSpec, Removed};

use crate::sim::world::World;

impl World<'_> {
    /// Returns whether an event was already published, among the events old enough that the state machine may have
    /// forgotten them. The state machine itself detects more recent duplicates.
    pub(super) fn was_published(&self, leader: usize, call: &mut JobSpec) -> bool {
        call.history_searched = self.nodes[leader].core.meta().ended_floor;
        let mut forgotten = self
            .merged
            .values()
            .filter(|row| row.changed_index <= call.history_searched);
        forgotten.any(|row| row.spec.idempotency_key == call.idempotency_key)
    }

    /// Returns whether a finished job is still in the job history of the node whose state machine is `core`, given
    /// retention and purges.
    pub(super) fn is_retained(&self, core: &Core, row: &JobRow) -> bool {
        let mut leaves_at = row.leaves_at;
        for removal in self
            .removals
            .iter()
            .take_while(|removal| removal.index <= core.meta().applied)
        {
            match &removal.jobs {
                Removed::Matching(purge) if row.changed_index < removal.index && purge.takes(row) => return false,
                Removed::Released(release) if release.job == row.spec.id => leaves_at = release.leaves_at(row),
                Removed::Retained(retained)
                    if row.changed_index <= removal.index && retained.jobs.contains(&row.spec.id) =>
                {
                    leaves_at = retained.leaves_at(&JobRow {
                        leaves_at,
                        ..row.clone()
                    });
                }
                _ => {}
            }
        }
        leaves_at == 0 || leaves_at > core.history_time()
    }
}
