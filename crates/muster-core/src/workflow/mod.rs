//! Workflows: jobs with dependencies.
//!
//! All jobs of a workflow are accepted in one log entry. A job is `Blocked` until each parent has finished with the
//! required outcome, and is cancelled if one finishes differently. The jobs store the graph ([`WorkflowJob`]), so a
//! workflow needs only one row for its name and counts, and one for each result that a child still needs.
//!
//! Dependants are resolved iteratively at the end of the entry, so a long chain of cancellations cannot overflow the
//! stack.

mod apply;
mod check;
mod command;
#[cfg(test)]
mod failure_tests;
mod retry;
mod row;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;

pub use command::{WorkflowCommand, WorkflowRetry};
pub use row::{EndCounts, Need, Parent, ParentEnd, ParentRow, WorkflowJob, WorkflowRow};

use crate::collections::refs::{JobRef, Position};
use crate::core::Core;
use crate::jobs::job::{JobError, JobRow, JobSpec, JobState};
use crate::jobs::live::Job;
use crate::memory::TenantTotals;
use crate::protocol::ids::{JobId, TenantId, Timestamp};
use crate::storage::restore::{RestoreError, wrong};
use crate::storage::rows::{Rows, Stored};

/// The maximum total size of its dependencies' results that a workflow job receives when it starts. For the remaining
/// dependencies, it receives the ids without the results.
pub const PARENT_RESULTS_MAX: usize = 1 << 20;
/// The maximum total size of the results that one workflow stores for jobs that depend on them.
const STORED_RESULTS_MAX: usize = 64 << 20;

/// The maximum number of finished workflows that are retained per tenant.
const ENDED_MAX: usize = 1_000;
/// The maximum number of retryable finished workflows that are retained per tenant. They are counted separately, so
/// that successful workflows do not displace them.
const RETRYABLE_MAX: usize = 10_000;

/// Identifies a list of finished workflows by tenant and by whether the workflows can be retried.
type EndedList = (TenantId, bool);

fn capacity((_, retryable): EndedList) -> usize {
    if retryable { RETRYABLE_MAX } else { ENDED_MAX }
}

/// The placeholder for the `available_at` of a workflow job that is still waiting for its dependencies.
pub(crate) const UNKNOWN: Timestamp = Timestamp::MAX;
/// The placeholder in a workflow's dependency graph for the table position of a job that has finished.
const NO_JOB: JobRef = JobRef::LAST;
/// Marks the end of a linked list of the jobs that wait for one job in a workflow's dependency graph.
const NONE: u32 = u32::MAX;

/// A job in a workflow's dependency graph.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Node {
    /// The job's position in the table of live jobs, or `NO_JOB` if it has finished.
    number: JobRef,
    /// The number of unfinished dependencies that this workflow job is waiting for.
    pending: u32,
    /// The number of unfinished jobs in the workflow that depend on this job.
    children: u32,
    /// The index of the first element of the linked list of jobs that wait for this workflow job.
    links: u32,
}

// Including its name, parents and links, a workflow step adds about half the memory of a plain job.
const _: () = assert!(size_of::<WorkflowJob>() <= 64 && size_of::<Node>() <= 16);

/// An edge in a workflow's dependency graph: an element of the linked list of jobs that wait for one job.
#[derive(Clone, Copy, Debug)]
struct Link {
    child: u32,
    next: u32,
}

/// The dependency graph of an unfinished workflow. Derived from the live jobs.
#[derive(Debug)]
struct Graph {
    tenant: TenantId,
    nodes: Vec<Node>,
    links: Vec<Link>,
    /// The total size in bytes of the results of finished jobs that are stored for the jobs that depend on them.
    kept: usize,
}

impl Graph {
    fn new(tenant: TenantId, jobs: u32) -> Self {
        let node = Node {
            number: NO_JOB,
            pending: 0,
            children: 0,
            links: NONE,
        };
        Self {
            tenant,
            nodes: vec![node; jobs as usize],
            links: Vec::new(),
            kept: 0,
        }
    }

    fn is_live(&self, position: u32) -> bool {
        self.nodes[position as usize].number != NO_JOB
    }

    /// Adds the edges from a workflow job's dependencies, so that the job waits for the dependencies that have not
    /// finished.
    fn link(&mut self, member: &WorkflowJob) {
        for parent in &member.parents {
            let node = &mut self.nodes[parent.position as usize];
            node.children += 1;
            if node.number != NO_JOB {
                let link = Link {
                    child: member.position,
                    next: node.links,
                };
                node.links = self.links.len() as u32;
                self.links.push(link);
                self.nodes[member.position as usize].pending += 1;
            }
        }
    }

    /// Returns the workflow positions of the unfinished jobs that wait for the job at `position`. They are sorted,
    /// because the order of links differs after a restart.
    fn waiting_for(&self, position: u32) -> Vec<u32> {
        let mut found = Vec::new();
        let mut at = self.nodes[position as usize].links;
        while let Some(link) = self.links.get(at as usize) {
            if self.is_live(link.child) {
                found.push(link.child);
            }
            at = link.next;
        }
        found.sort_unstable();
        found
    }
}

/// All workflows.
#[derive(Debug, Default)]
pub(crate) struct Workflows {
    pub(crate) rows: Rows<WorkflowRow>,
    pub(crate) parents: Rows<ParentRow>,
    /// The dependency graphs of the unfinished workflows, by workflow id.
    graphs: BTreeMap<JobId, Graph>,
    /// The retained finished workflows in order of their finish time, in separate lists by tenant and by whether they
    /// can be retried.
    ended: BTreeMap<EndedList, BTreeSet<(Timestamp, JobId)>>,
    /// The memory usage of the workflows' rows, dependency graphs and stored results, excluding their jobs.
    pub(crate) memory: TenantTotals,
}

/// The memory overhead in bytes of a workflow's row, or of the stored outcome of one of its jobs excluding the result.
const ROW_MEMORY: u64 = 320;

/// Returns the memory usage of a workflow. While it is unfinished, it has a graph with a node and about two links for
/// each job, including finished jobs.
fn memory(row: &WorkflowRow) -> u64 {
    ROW_MEMORY + row.reruns.len() as u64 + if row.ended_at == 0 { u64::from(row.jobs) * 32 } else { 0 }
}

fn parent_memory(row: &ParentRow) -> u64 {
    ROW_MEMORY + row.end.bytes() as u64
}

impl Workflows {
    /// Adds or replaces a workflow's row.
    fn put(&mut self, row: WorkflowRow) {
        self.remove(row.tenant, row.id);
        self.memory.add(row.tenant, memory(&row));
        self.rows.insert(row);
    }

    fn remove(&mut self, tenant: TenantId, id: JobId) {
        if let Some(row) = self.rows.remove(&(tenant, id)) {
            self.memory.remove(tenant, memory(&row));
        }
    }

    fn forget_ended(&mut self, row: &WorkflowRow) {
        if let Some(ended) = self.ended.get_mut(&row.list()) {
            ended.remove(&(row.ended_at, row.id));
            if ended.is_empty() {
                self.ended.remove(&row.list());
            }
        }
    }
}

/// A workflow job that has finished in the current log entry, and whose dependants must still be unblocked or
/// cancelled.
#[derive(Clone, Debug)]
pub(crate) struct MemberEnd {
    spec: Arc<JobSpec>,
    state: JobState,
    result: Bytes,
    error: Option<JobError>,
    /// Whether the workflow job was cancelled because a dependency did not finish with the required outcome.
    skipped: bool,
}

impl Job {
    /// Returns whether the job is waiting for its parents in a workflow.
    pub(crate) fn awaits_parents(&self) -> bool {
        self.available_at == UNKNOWN && self.state == JobState::Blocked && self.spec.member().is_some()
    }
}

impl JobRow {
    /// Returns whether the job is waiting for its parents in a workflow.
    pub fn awaits_parents(&self) -> bool {
        self.available_at == UNKNOWN && self.state == JobState::Blocked && self.spec.member().is_some()
    }
}

impl Core {
    /// Returns a workflow that is unfinished, or is among the most recently finished workflows of its tenant.
    pub fn workflow(&self, tenant: TenantId, id: JobId) -> Option<&WorkflowRow> {
        self.workflows.rows.get(&(tenant, id))
    }

    /// Returns a tenant's workflows in descending order of id, starting before `before`.
    pub fn workflows(&self, tenant: TenantId, before: Option<JobId>) -> impl Iterator<Item = &WorkflowRow> {
        let first = (tenant, JobId(0));
        let end = (tenant, before.unwrap_or(JobId(u128::MAX)));
        self.workflows.rows.between(first, end).rev()
    }

    /// Returns up to `max` live jobs of a workflow with their positions, starting at the position `from`.
    pub fn workflow_jobs(&self, id: JobId, from: u32, max: usize) -> Vec<(u32, Arc<JobRow>)> {
        let nodes = self.workflows.graphs.get(&id).map_or(&[][..], |graph| &graph.nodes);
        let live = (0..)
            .zip(nodes)
            .skip(from as usize)
            .filter(|(_, node)| node.number != NO_JOB);
        live.take(max)
            .map(|(position, node)| (position, self.shown(node.number)))
            .collect()
    }

    /// Returns the outcomes of the jobs that a workflow job depends on, with up to 1 MiB of their results.
    pub fn parents_of(&self, spec: &JobSpec) -> Vec<ParentEnd> {
        let Some(member) = spec.member() else {
            return Vec::new();
        };
        let mut remaining = PARENT_RESULTS_MAX;
        let parents = member.parents.iter().filter_map(|parent| {
            let mut end = self
                .workflows
                .parents
                .get(&(member.workflow, parent.position))?
                .end
                .clone();
            end.fit(&mut remaining);
            Some(end)
        });
        parents.collect()
    }

    /// Returns the outcome of the finished workflow job at `position`, including its full stored result, as long as
    /// unfinished jobs depend on it.
    pub fn parent_end(&self, tenant: TenantId, workflow: JobId, position: u32) -> Option<&ParentEnd> {
        self.workflow(tenant, workflow)?;
        Some(&self.workflows.parents.get(&(workflow, position))?.end)
    }

    /// Returns the number of unfinished dependencies that a workflow job is waiting for, and the ids and states of the
    /// first few.
    pub(crate) fn parents_waited_for(&self, number: JobRef) -> Option<(u32, Vec<(JobId, JobState)>)> {
        const SHOWN: usize = 20;
        let job = &self.jobs[number];
        let member = job.spec.member().filter(|_| job.awaits_parents())?;
        let graph = self.workflows.graphs.get(&member.workflow)?;
        let live = member.parents.iter().filter(|parent| graph.is_live(parent.position));
        let shown = live.take(SHOWN).map(|parent| {
            let parent = &self.jobs[graph.nodes[parent.position as usize].number];
            (parent.spec.id, parent.state)
        });
        Some((graph.nodes[member.position as usize].pending, shown.collect()))
    }

    /// Rebuilds the dependency graphs of the unfinished workflows, once all jobs have been restored.
    pub(crate) fn restore_workflows(&mut self) -> Result<(), RestoreError> {
        let flows = &mut self.workflows;
        for row in flows.rows.iter() {
            let (tenant, id) = Stored::key(row);
            flows.memory.add(tenant, memory(row));
            if row.ended_at != 0 {
                flows.ended.entry(row.list()).or_default().insert((row.ended_at, id));
            } else if flows.graphs.insert(id, Graph::new(tenant, row.jobs)).is_some() {
                return wrong(format!("two tenants have workflow {id}"));
            }
        }
        let members = || {
            let members = self.jobs.iter();
            members.filter_map(|(number, job)| Some((number, job.spec.member()?)))
        };
        for (number, member) in members() {
            let graph = flows.graphs.get_mut(&member.workflow);
            match graph.and_then(|graph| graph.nodes.get_mut(member.position as usize)) {
                Some(node) if node.number == NO_JOB => node.number = number,
                other => return wrong(format!("{member:?} has position {other:?}")),
            }
        }
        for (_, member) in members() {
            if let Some(graph) = flows.graphs.get_mut(&member.workflow) {
                if member.parents.iter().any(|parent| parent.position >= member.position) {
                    return wrong(format!("{member:?} precedes one of its parents"));
                }
                graph.link(member);
            }
        }
        for row in flows.parents.iter() {
            let Some(graph) = flows.graphs.get_mut(&row.workflow) else {
                return wrong(format!(
                    "a result belongs to workflow {}, which is not running",
                    row.workflow
                ));
            };
            graph.kept += row.end.bytes();
            flows.memory.add(graph.tenant, parent_memory(row));
        }
        Ok(())
    }
}
