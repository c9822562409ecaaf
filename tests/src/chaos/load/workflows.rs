//! Generates workflows with small random graphs.

use std::time::Duration;

use muster_client::{JobId, Need, Workflow};
use muster_sim::history::{Answer, Operation, OperationKind};
use rand::Rng;

use super::plan::{Plan, id};
use super::producer::{Producer, TRIES};

const NEEDS: [Need; 5] = [Need::Succeeded, Need::Succeeded, Need::Ended, Need::Ended, Need::Failed];

impl Producer {
    /// Runs a workflow; some are cancelled at once.
    pub(super) async fn workflow(&mut self) {
        let (own, tenant) = (JobId::new(), self.some_tenant());
        let mut workflow = Workflow::new("chaos").id(own);
        let mut jobs = Vec::new();
        for position in 0..self.rng.random_range(2..6) {
            let mut plan = Plan {
                tenant,
                due: 0,
                ..Plan::random(&mut self.rng)
            };
            // A history does not tell what a blocked job waits for.
            (plan.claims.ordering_key, plan.claims.strict) = (None, false);
            plan.id = id(own).member(position).to_string().parse().expect("an id");
            let (job, options) = plan.job();
            workflow = workflow
                .raw(&format!("job-{position}"), job, options)
                .expect("a good job");
            for parent in 0..position {
                if self.rng.random_bool(0.5) {
                    workflow = workflow.after(format!("job-{parent}"), NEEDS[self.rng.random_range(0..NEEDS.len())]);
                }
            }
            self.remember(plan.id, tenant);
            jobs.push(plan.args());
        }
        let client = self.client(tenant);
        for _ in 0..TRIES {
            let call = self.process.invoke(Operation::RunWorkflow(jobs.clone()));
            let result = client.run_workflow(workflow.clone()).await.map(|_| Answer::Done);
            if self.world.settle(OperationKind::RunWorkflow, call, None, result) {
                break;
            }
        }
        if self.rng.random_bool(0.15) {
            let cancel = client.cancel_workflow(own, Some(Duration::from_millis(200)));
            self.other(OperationKind::CancelWorkflow, own.to_string(), cancel).await;
        }
    }
}
