//! Decides which jobs the undo of a cancellation restores.
//!
//! A job and the descendants that its redrive starts again form a *family*. If no hook has acted on the cancellation of
//! any member, the family is restored and its hooks are skipped. Otherwise, the family is skipped and its hooks run.
//!
//! Hooks and children are visited after their original parents, so the history shows whether those were restored.

use std::collections::HashSet;
use std::sync::Arc;

use muster_core::{JobId, JobRow, JobState, LEVEL_MAX, Origin, Redrive};
use muster_store::{Result, StateStore};

use crate::errors::Error;
use crate::services::jobs::lineage::{DESCENDANTS_MAX, RUNS_MAX, never_started};

/// The number of lookups after which a part of the redrive takes no further jobs.
const LOOKUPS_MAX: usize = 4_000;

pub(super) enum Verdict {
    Redrive,
    Skip(Error),
    /// The result depends on a job that the current part has yet to redrive.
    NextPart,
}

/// The job whose redrive replaces another job.
struct Owner {
    row: Arc<JobRow>,
    /// Whether the other job is its hook instead of its child.
    has_hook: bool,
}

/// The decisions for one part of a redrive. All methods block on the disk.
pub(super) struct Undo<'a> {
    store: &'a StateStore,
    redrive: &'a Redrive,
    lookups: usize,
    /// The jobs that this part is going to redrive.
    selected: HashSet<JobId>,
}

impl<'a> Undo<'a> {
    pub(super) fn new(store: &'a StateStore, redrive: &'a Redrive) -> Self {
        Self {
            store,
            redrive,
            lookups: 0,
            selected: HashSet::new(),
        }
    }

    pub(super) const fn has_used_budget(&self) -> bool {
        self.lookups >= LOOKUPS_MAX
    }

    /// Decides about a matching job. `newer` is the reason to skip it if its unique key has a newer job, which does not
    /// keep a restored parent from starting it again.
    pub(super) fn decide(&mut self, job: &JobRow, newer: Option<Error>) -> Result<Verdict> {
        if !self.redrive.skip_superseded {
            return Ok(newer.map_or(Verdict::Redrive, Verdict::Skip));
        }
        let (id, mut owner) = (job.spec.id, self.owner_of(job)?);
        let is_hook = owner.as_ref().is_some_and(|owner| owner.has_hook);
        for _ in 0..DESCENDANTS_MAX {
            let Some(Owner { row, .. }) = owner else { break };
            let by = row.spec.id;
            let is_selected = self.selected.contains(&by);
            // A child that belongs to its parent is skipped in any case, so it need not wait for the result.
            if row.redriven_as.is_some() || (is_selected && job.spec.owning_parent().is_some()) {
                return Ok(Verdict::Skip(if is_hook {
                    Error::SupersededHook { job: id, by }
                } else {
                    Error::SupersededChild { job: id, by }
                }));
            }
            if is_selected {
                return Ok(Verdict::NextPart);
            }
            owner = self.owner_of(&row)?.filter(|owner| !owner.has_hook);
        }
        if let Some(reason) = newer {
            return Ok(Verdict::Skip(reason));
        }
        // The redrive skips the other children, which belong to their parent.
        if job.spec.owning_parent().is_none() {
            if let Some(obstacle) = self.obstacle(job)? {
                return Ok(Verdict::Skip(obstacle));
            }
            // A redriven parent follows the detached children that it has adopted, and must adopt their redrives.
            if restarted_children(job)
                .iter()
                .any(|child| self.selected.contains(child))
            {
                return Ok(Verdict::NextPart);
            }
            self.selected.insert(id);
        }
        Ok(Verdict::Redrive)
    }

    fn finished(&mut self, id: Option<JobId>) -> Result<Option<Arc<JobRow>>> {
        let Some(id) = id else { return Ok(None) };
        self.lookups += 1;
        self.store.history_job(id)
    }

    /// Returns the finished job whose redrive replaces `job`, which is its hook or a child that it starts again.
    fn owner_of(&mut self, job: &JobRow) -> Result<Option<Owner>> {
        let Some(mut row) = self.finished(job.spec.parent())? else {
            return Ok(None);
        };
        let (mut runs, mut origin, mut earlier) = (vec![job.spec.id], job.spec.origin, job.redriven_from);
        while runs.len() < RUNS_MAX
            && let Some(run) = self.finished(earlier)?
        {
            runs.push(run.spec.id);
            (origin, earlier) = (run.spec.origin, run.redriven_from);
        }
        if origin == Origin::Cancel {
            return Ok(Some(Owner { row, has_hook: true }));
        }
        // A redrive of the parent has adopted the children that were live at that time.
        for _ in 0..RUNS_MAX {
            match self.finished(row.redriven_as)? {
                Some(later) if later.enqueued_at < job.ended_at => row = later,
                _ => break,
            }
        }
        let is_restarted = restarted_children(&row).iter().any(|child| runs.contains(child));
        Ok(is_restarted.then_some(Owner { row, has_hook: false }))
    }

    /// Returns the reason not to restore the family of a cancelled job.
    fn obstacle(&mut self, job: &JobRow) -> Result<Option<Error>> {
        let id = job.spec.id;
        if self.redrive.keep_steps || job.state != JobState::Cancelled {
            return Ok(None);
        }
        let (mut hook, mut children, mut examined) = (self.acting_hook(job)?, restarted_children(job), 0);
        while hook.is_none() && examined < DESCENDANTS_MAX && !children.is_empty() {
            examined += 1;
            let Some(child) = self.finished(children.pop())? else {
                continue;
            };
            if let Some(later) = child.redriven_as {
                children.push(later);
            } else if child.state == JobState::Cancelled {
                hook = self.acting_hook(&child)?;
                children.extend(restarted_children(&child));
            }
        }
        Ok(match hook {
            Some(hook) => Some(Error::CancellationHandled { job: id, hook }),
            None => (!children.is_empty()).then_some(Error::HooksUnchecked {
                job: id,
                max: DESCENDANTS_MAX,
            }),
        })
    }

    /// Returns the run of a cancelled job's hook that has started or may still start. A run that is not in the history
    /// is live, or has been deleted.
    fn acting_hook(&mut self, job: &JobRow) -> Result<Option<JobId>> {
        let on_cancel = job.spec.extras.as_ref().and_then(|extras| extras.on_cancel.as_ref());
        // A replay that no worker received enqueues no hook.
        let on_cancel = on_cancel.filter(|_| !job.spec.is_replay() || !job.past.is_empty());
        let mut hook = on_cancel.map(|hook| hook.id).or_else(|| job.enqueued_hook());
        for _ in 0..RUNS_MAX {
            match self.finished(hook)? {
                Some(run) if never_started(&run) => hook = run.redriven_as,
                _ => break,
            }
        }
        Ok(hook)
    }
}

/// Returns whether a bulk redrive skips the job because its failure hook may have undone its steps. [`Undo`] makes
/// that decision for cancelled jobs.
pub(super) fn needs_keep_steps(job: &JobRow, redrive: &Redrive) -> bool {
    let is_undo = redrive.skip_superseded && job.state == JobState::Cancelled;
    job.may_have_undone_steps() && !(redrive.replay || redrive.keep_steps || is_undo)
}

fn restarted_children(job: &JobRow) -> Vec<JobId> {
    if job.steps.is_empty() {
        return Vec::new();
    }
    job.redriven(job.spec.id, 0, 0, LEVEL_MAX).unsettled_children()
}
