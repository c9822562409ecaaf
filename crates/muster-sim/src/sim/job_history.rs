//! The simulated history of finished jobs. Like the real store, it hides jobs that the core has expired.

use muster_core::{Core, HistoryCommand, JobFilter, JobRow, JobState, Keep, Removed};

use crate::history::OperationKind;
use crate::sim::calls::{Call, KINDS, QUEUES, name, other};
use crate::sim::rng::Rng;
use crate::sim::world::World;

/// Half of the tenants keep all; the others have rules of every degree of detail.
pub(super) fn retention(rng: &mut Rng) -> Vec<Keep> {
    if rng.percent(50) {
        return Vec::new();
    }
    let dead = Some(JobState::Dead);
    let rules = [("", None), ("", dead), (KINDS[0], None), (KINDS[1], dead)].map(|(kind, state)| Keep {
        queue: "".into(),
        kind: name(kind),
        state,
        time: rng.pick(&[0, 1, 100, 700]),
    });
    rules.to_vec()
}

impl World<'_> {
    /// A purge by a filter, or of some jobs, live ones and those of other tenants among them.
    pub(super) fn purge(&self, owner: &str, rng: &mut Rng) -> Call {
        let tenant = name(owner);
        let command = if rng.percent(50) {
            let filter = JobFilter {
                queue: Some(name(rng.pick(&QUEUES))),
                states: rng.percent(70).then_some(JobState::Dead).into_iter().collect(),
                ..JobFilter::default()
            };
            HistoryCommand::Purge { tenant, filter }
        } else {
            let jobs = (0..20).filter_map(|_| Some(self.some_job(rng)?.0)).collect();
            HistoryCommand::Delete { tenant, jobs }
        };
        other(OperationKind::Purge, owner, command.into())
    }

    /// Whether the node of this core shows an ended job.
    pub(super) fn is_kept(&self, core: &Core, row: &JobRow) -> bool {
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
