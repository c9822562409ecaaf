//! Simulated workflow calls with small random graphs.

use muster_core::{JobId, JobSpec, Need, Parent, Start, WorkflowCommand, WorkflowJob};

use crate::history::{Operation, OperationKind};
use crate::sim::calls::{Call, args, name, new_id, other};
use crate::sim::rng::Rng;
use crate::sim::world::World;

const NEEDS: [Need; 5] = [Need::Succeeded, Need::Succeeded, Need::Ended, Need::Ended, Need::Failed];

impl World<'_> {
    /// Runs a workflow, or cancels the last one.
    pub(super) fn workflow(&mut self, owner: &str, rng: &mut Rng) -> Call {
        if rng.percent(15)
            && let Some((id, tenant)) = self.workflows.pop()
        {
            let grace = rng.percent(50).then(|| rng.below(300));
            return other(
                OperationKind::CancelWorkflow,
                id,
                WorkflowCommand::Cancel { tenant, id, grace }.into(),
            );
        }
        let (id, tenant) = (new_id(rng), name(owner));
        let jobs: Vec<JobSpec> = (0..rng.between(2, 7) as u32)
            .map(|position| self.member(owner, id, position, rng))
            .collect();
        self.workflows.push((id, tenant.clone()));
        let operation = Operation::RunWorkflow(jobs.iter().map(args).collect());
        let name = name("by script");
        (operation, Some(WorkflowCommand::Run { tenant, id, name, jobs }.into()))
    }

    fn member(&mut self, tenant: &str, workflow: JobId, position: u32, rng: &mut Rng) -> JobSpec {
        let mut spec = self.keyless(tenant, workflow.member(position), rng);
        let parent = |position| {
            rng.percent(50).then(|| Parent {
                position,
                need: rng.pick(&NEEDS),
            })
        };
        let parents: Vec<Parent> = (0..position).filter_map(parent).collect();
        if !parents.is_empty() {
            // A history does not tell what a blocked job waits for.
            spec.ordering = None;
            if std::mem::take(&mut spec.available_at) > 0 {
                spec.start = Start::After(rng.between(1, 200));
            }
        }
        let name = name(&position.to_string());
        spec.extras.get_or_insert_default().member = Some(Box::new(WorkflowJob {
            workflow,
            position,
            name,
            parents,
        }));
        spec
    }
}
