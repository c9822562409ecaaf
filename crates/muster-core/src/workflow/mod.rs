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

/// Bytes of results that a job gets with its lease; it learns the ids of the other parents.
pub const PARENT_RESULTS_MAX: usize = 1 << 20;
/// Bytes of results that are kept for the jobs of one workflow.
const KEPT_RESULTS_MAX: usize = 64 << 20;
/// Finished workflows that are retained per tenant.
const ENDED_MAX: usize = 1_000;
/// The same for workflows that can be retried. They are counted separately, so that successful workflows do not displace them.
const RETRYABLE_MAX: usize = 10_000;

/// A tenant, and whether the workflows can be retried.
type EndedList = (TenantId, bool);

fn capacity((_, retryable): EndedList) -> usize {
    if retryable { RETRYABLE_MAX } else { ENDED_MAX }
}

/// `available_at` of a job that waits for its parents.
pub(crate) const UNKNOWN: Timestamp = Timestamp::MAX;
/// Replaces the position of a job that has finished.
const NO_JOB: JobRef = JobRef::LAST;
/// Marks the end of a list of links.
const NONE: u32 = u32::MAX;

/// A job in the graph.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Node {
    /// Number of the live job.
    number: JobRef,
    /// Parents that it waits for.
    pending: u32,
    /// Children that have not ended.
    children: u32,
    /// Its first link.
    links: u32,
}

// With its name, its parents and its links, a place in a workflow takes half as much memory as a plain job.
const _: () = assert!(size_of::<WorkflowJob>() <= 64 && size_of::<Node>() <= 16);

/// From a parent to a child that waits for it, and to the parent's next link.
#[derive(Clone, Copy, Debug)]
struct Link {
    child: u32,
    next: u32,
}

/// Who waits for whom. It follows from the live jobs.
#[derive(Debug)]
struct Graph {
    tenant: TenantId,
    nodes: Vec<Node>,
    links: Vec<Link>,
    /// Bytes of results that are kept.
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

    fn lives(&self, position: u32) -> bool {
        self.nodes[position as usize].number != NO_JOB
    }

    /// Lets a job wait for those of its parents that live.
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

    /// Live jobs that wait for this one, by position: links are in no order after a restart.
    fn waiting_for(&self, position: u32) -> Vec<u32> {
        let mut found = Vec::new();
        let mut at = self.nodes[position as usize].links;
        while let Some(link) = self.links.get(at as usize) {
            if self.lives(link.child) {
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
    /// Of those that go on.
    graphs: BTreeMap<JobId, Graph>,
    /// The others, oldest end first.
    ended: BTreeMap<EndedList, BTreeSet<(Timestamp, JobId)>>,
    /// Memory of the rows, graphs and stored parent results, without the jobs.
    pub(crate) memory: TenantTotals,
}

/// Memory of a workflow's row, or of a parent's row without its result.
const ROW_MEMORY: u64 = 320;

/// Memory of a workflow. While it is open, it has a graph with a node and about two links for each job, even finished ones.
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

/// A job of a workflow that has ended in this entry.
#[derive(Clone, Debug)]
pub(crate) struct MemberEnd {
    spec: Arc<JobSpec>,
    state: JobState,
    result: Bytes,
    error: Option<JobError>,
    /// A parent ended otherwise than it demands.
    skipped: bool,
}

impl Job {
    /// It waits for jobs of its workflow.
    pub(crate) fn awaits_parents(&self) -> bool {
        self.available_at == UNKNOWN && self.state == JobState::Blocked && self.spec.member().is_some()
    }
}

impl JobRow {
    /// It waits for jobs of its workflow.
    pub fn awaits_parents(&self) -> bool {
        self.available_at == UNKNOWN && self.state == JobState::Blocked && self.spec.member().is_some()
    }
}

impl Core {
    /// A workflow that goes on, or is among those of its tenant that ended last.
    pub fn workflow(&self, tenant: TenantId, id: JobId) -> Option<&WorkflowRow> {
        self.workflows.rows.get(&(tenant, id))
    }

    /// Workflows of a tenant, the last ones first, from the one before `before`.
    pub fn workflows(&self, tenant: TenantId, before: Option<JobId>) -> impl Iterator<Item = &WorkflowRow> {
        let first = (tenant, JobId(0));
        let end = (tenant, before.unwrap_or(JobId(u128::MAX)));
        self.workflows.rows.between(first, end).rev()
    }

    /// Live jobs of a workflow by position, from one on, at most so many.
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

    /// How the parents of a job ended, with up to 1 MiB of their results.
    pub fn parents_of(&self, spec: &JobSpec) -> Vec<ParentEnd> {
        let Some(member) = spec.member() else {
            return Vec::new();
        };
        let mut room = PARENT_RESULTS_MAX;
        let parents = member.parents.iter().filter_map(|parent| {
            let mut end = self
                .workflows
                .parents
                .get(&(member.workflow, parent.position))?
                .end
                .clone();
            end.fit(&mut room);
            Some(end)
        });
        parents.collect()
    }

    /// How a parent ended whose children have not all ended, with its whole result.
    pub fn parent_end(&self, tenant: TenantId, workflow: JobId, position: u32) -> Option<&ParentEnd> {
        self.workflow(tenant, workflow)?;
        Some(&self.workflows.parents.get(&(workflow, position))?.end)
    }

    /// The parents that a job waits for: how many, and the first ones.
    pub(crate) fn parents_waited_for(&self, number: JobRef) -> Option<(u32, Vec<(JobId, JobState)>)> {
        const SHOWN: usize = 20;
        let job = &self.jobs[number];
        let member = job.spec.member().filter(|_| job.awaits_parents())?;
        let graph = self.workflows.graphs.get(&member.workflow)?;
        let live = member.parents.iter().filter(|parent| graph.lives(parent.position));
        let shown = live.take(SHOWN).map(|parent| {
            let parent = &self.jobs[graph.nodes[parent.position as usize].number];
            (parent.spec.id, parent.state)
        });
        Some((graph.nodes[member.position as usize].pending, shown.collect()))
    }

    /// Finds out who waits for whom, once all jobs are there.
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
