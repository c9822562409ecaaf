//! Decides which jobs the undo of a cancellation restores.
//!
//! A job and the descendants that its redrive starts again form a *family*. If no hook has acted on the cancellation of
//! any member, the family is restored and its hooks are skipped. Otherwise, the family is skipped and its hooks run.
//!
//! The result depends only on the history and the redrive's stored row, so a new leader reaches the same result.

use std::collections::HashMap;
use std::sync::Arc;

use muster_core::{JobFilter, JobId, JobRow, JobState, LEVEL_MAX, Origin, Redrive, SUPERSEDED};
use muster_store::{Result, StateStore};

use crate::errors::Error;
use crate::services::jobs::lineage::{DESCENDANTS_MAX, RUNS_MAX, never_started};

/// The number of lookups after which a part of the redrive takes no further jobs.
const LOOKUPS_MAX: usize = 4_000;

/// The job whose redrive replaces another job.
struct Owner {
    row: Arc<JobRow>,
    /// Whether the other job is its hook instead of its child.
    has_hook: bool,
}

/// The decisions for one part of a redrive. All methods block on the disk.
pub(super) struct Undo<'a> {
    store: &'a StateStore,
    filter: &'a JobFilter,
    redrive: &'a Redrive,
    lookups: usize,
    /// The result of [`Self::obstacle`] for each job that it has examined.
    obstacles: HashMap<JobId, Option<Error>>,
}

impl<'a> Undo<'a> {
    pub(super) fn new(store: &'a StateStore, filter: &'a JobFilter, redrive: &'a Redrive) -> Self {
        Self {
            store,
            filter,
            redrive,
            lookups: 0,
            obstacles: HashMap::new(),
        }
    }

    pub(super) const fn has_used_budget(&self) -> bool {
        self.lookups >= LOOKUPS_MAX
    }

    /// Returns the reason to skip a matching job. There is none unless the redrive has `skip_superseded`.
    pub(super) fn reason_to_skip(&mut self, job: &JobRow) -> Result<Option<Error>> {
        if !self.redrive.skip_superseded {
            return Ok(None);
        }
        if let Some(owner) = self.owner_of(job)?
            && self.runs_again(Arc::clone(&owner.row))?
        {
            let (job, by) = (job.spec.id, owner.row.spec.id);
            return Ok(Some(if owner.has_hook {
                Error::SupersededHook { job, by }
            } else {
                Error::SupersededChild { job, by }
            }));
        }
        self.obstacle(job)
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

    /// Returns whether the job or one of its ancestors has been redriven, or will be by this redrive.
    fn runs_again(&mut self, mut job: Arc<JobRow>) -> Result<bool> {
        for _ in 0..DESCENDANTS_MAX {
            if job.redriven_as.is_some() || self.restores(&job)? {
                return Ok(true);
            }
            match self.owner_of(&job)? {
                Some(owner) if !owner.has_hook => job = owner.row,
                _ => break,
            }
        }
        Ok(false)
    }

    fn restores(&mut self, job: &JobRow) -> Result<bool> {
        let is_independent = job.spec.owning_parent().is_none() && job.spec.member().is_none();
        let is_skipped = needs_keep_steps(job, self.redrive) || was_superseded(job);
        Ok(is_independent && !is_skipped && self.filter.fits_ended(job) && self.obstacle(job)?.is_none())
    }

    /// Returns the reason not to restore the family of a cancelled job.
    fn obstacle(&mut self, job: &JobRow) -> Result<Option<Error>> {
        let id = job.spec.id;
        if self.redrive.keep_steps || job.state != JobState::Cancelled {
            return Ok(None);
        }
        if let Some(known) = self.obstacles.get(&id) {
            return Ok(known.clone());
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
        let obstacle = match hook {
            Some(hook) => Some(Error::CancellationHandled { job: id, hook }),
            None => (!children.is_empty()).then_some(Error::HooksUnchecked {
                job: id,
                max: DESCENDANTS_MAX,
            }),
        };
        self.obstacles.insert(id, obstacle.clone());
        Ok(obstacle)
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

/// Returns whether a newer job with the same unique key has cancelled the job.
pub(super) fn was_superseded(job: &JobRow) -> bool {
    job.state == JobState::Cancelled && job.error.as_ref().is_some_and(|error| &*error.class == SUPERSEDED)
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
