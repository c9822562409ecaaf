//! Verifies workflow dependencies and retained results by recomputing them.

use std::collections::{BTreeMap, BTreeSet};

use super::{EndedList, NO_JOB, Workflows, capacity};
use crate::check::{holds, same};
use crate::collections::refs::JobRef;
use crate::core::Core;
use crate::protocol::ids::{JobId, Timestamp};

impl Core {
    /// Checks that each workflow job waits for exactly its unfinished dependencies, and that a finished job's outcome
    /// is stored exactly as long as unfinished jobs depend on it.
    pub(crate) fn check_workflows(&self) -> Result<(), String> {
        let Workflows {
            rows,
            parents,
            graphs,
            ended,
            ..
        } = &self.workflows;
        let unfinished: BTreeSet<JobId> = rows.iter().filter(|row| row.ended_at == 0).map(|row| row.id).collect();
        same("unfinished workflows", &graphs.keys().copied().collect(), &unfinished)?;
        let mut counted: BTreeMap<EndedList, BTreeSet<(Timestamp, JobId)>> = BTreeMap::new();
        for row in rows.iter().filter(|row| row.ended_at != 0) {
            counted.entry(row.list()).or_default().insert((row.ended_at, row.id));
            same("finished jobs of a finished workflow", row.ended.total(), row.jobs)?;
        }
        same("finished workflows", ended, &counted)?;
        let few = ended.iter().all(|(list, ended)| ended.len() <= capacity(*list));
        holds(few, || "too many finished workflows are retained".to_owned())?;
        let mut live: BTreeMap<JobId, Vec<(u32, JobRef)>> = BTreeMap::new();
        let mut children: BTreeMap<(JobId, u32), u32> = BTreeMap::new();
        for (number, job) in self.jobs.iter() {
            let Some(member) = job.spec.member() else { continue };
            let id = job.spec.id;
            let Some(graph) = graphs.get(&member.workflow) else {
                return Err(format!("job {id} belongs to a finished workflow"));
            };
            let node = &graph.nodes[member.position as usize];
            same("number in a workflow", node.number, number)?;
            let pending = member.parents.iter().filter(|parent| graph.is_live(parent.position));
            same("parents that a job waits for", node.pending, pending.count() as u32)?;
            same("a job that waits for parents", job.awaits_parents(), node.pending > 0)?;
            live.entry(member.workflow).or_default().push((member.position, number));
            for parent in &member.parents {
                *children.entry((member.workflow, parent.position)).or_default() += 1;
                let known = graph.is_live(parent.position) || parents.contains(&(member.workflow, parent.position));
                holds(known, || format!("job {id} lost its parent {}", parent.position))?;
            }
        }
        for (id, graph) in graphs {
            let mut counted = live.remove(id).unwrap_or_default();
            counted.sort_unstable();
            let nodes = (0..).zip(&graph.nodes);
            let kept = nodes.clone().filter(|(_, node)| node.number != NO_JOB);
            let kept: Vec<_> = kept.map(|(position, node)| (position, node.number)).collect();
            same("live jobs of a workflow", &kept, &counted)?;
            let row = rows.get(&(graph.tenant, *id));
            let left = row.map(|row| row.jobs - row.ended.total());
            same("unfinished jobs of a workflow", left, Some(kept.len() as u32))?;
            for (position, node) in nodes {
                let counted = children.get(&(*id, position)).copied().unwrap_or_default();
                same("unfinished children", node.children, counted)?;
            }
            let of = parents.iter().filter(|row| row.workflow == *id);
            same(
                "bytes of retained results",
                graph.kept,
                of.map(|row| row.end.bytes()).sum(),
            )?;
        }
        for row in parents.iter() {
            let needed = children.contains_key(&(row.workflow, row.position));
            let ended = graphs
                .get(&row.workflow)
                .is_some_and(|graph| !graph.is_live(row.position));
            holds(needed && ended, || {
                format!("the outcome of {} is retained but not needed", row.end.job)
            })?;
        }
        Ok(())
    }
}
