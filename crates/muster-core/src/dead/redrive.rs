//! Bulk redrives. The leader reads the history and proposes new jobs in parts, and a replicated cursor lets the next
//! leader resume. Each job is redriven once, because the new id is derived from the old one.

use super::{DeadCommand, Redrive, RedriveId, RedriveRow, RedriveStep, Seen};
use crate::apply::out_of_range;
use crate::batch::BatchJob;
use crate::core::Core;
use crate::jobs::job::JobSpec;
use crate::level::Feature;
use crate::protocol::hash::{Effect, digest};
use crate::protocol::ids::{JobId, Name, TenantId};
use crate::protocol::reply::{Refusal, Reply};
use crate::stats::ALL_TENANTS;
use crate::storage::stored_text::worded;
use crate::tenants::gcra;

/// The maximum number of redrives in progress per tenant.
const TENANT_REDRIVES_MAX: usize = 16;
/// The maximum number of redrives in progress in the cluster, and also the number of finished redrives that are
/// retained.
const CLUSTER_REDRIVES_MAX: usize = 1_000;

impl Core {
    /// Returns the bulk redrives that are in progress or finished recently.
    pub fn redrives(&self) -> impl Iterator<Item = &RedriveRow> {
        self.dead.redrives.iter()
    }

    /// Returns the ids of the tenant's bulk redrives in progress that retry the jobs of a batch for which `batches`
    /// returns true. Replays are excluded.
    pub fn retries(&self, tenant: TenantId, batches: impl Fn(JobId) -> bool) -> impl Iterator<Item = RedriveId> {
        let own = self
            .redrives()
            .filter(move |row| row.tenant == tenant && row.what.jobs.batch.is_some_and(&batches));
        own.filter(|row| row.ended_at == 0 && !row.what.replay)
            .map(|row| row.what.id)
    }

    pub(crate) fn dead_command(&mut self, command: DeadCommand) -> Result<Reply, Refusal> {
        self.needs(Feature::DeadGroups)?;
        match command {
            DeadCommand::Redrive(redrive) => self.begin_redrive(redrive)?,
            DeadCommand::StopRedrive { tenant, id } => self.stop_redrive(&tenant, id)?,
            DeadCommand::Advance(advance) => self.advance(&advance)?,
        }
        Ok(Reply::Done)
    }

    fn begin_redrive(&mut self, what: Box<Redrive>) -> Result<(), Refusal> {
        let tenant = if what.tenants.is_some() {
            self.needs(Feature::TenantPatterns)?;
            ALL_TENANTS
        } else {
            self.owner(&what.tenant)?
        };
        if let Some(known) = self.dead.redrives.get(&what.id) {
            // The id is already in use: either the command is a retry, or its id was not chosen at random.
            return if known.what == what {
                Ok(())
            } else {
                Err(out_of_range(
                    "id",
                    what.id,
                    &worded!(
                        self,
                        "one that no other redrive has",
                        "an id that no other redrive uses"
                    ),
                ))
            };
        }
        if what.replay {
            self.needs(Feature::Replays)?;
        }
        if what.include_older {
            self.needs(Feature::ReplayOlderJobs)?;
        }
        if what.id == 0 {
            return Err(out_of_range("id", 0, "at least 1"));
        }
        if let Some(rate) = &what.rate {
            rate.check()?;
        }
        let (ended, in_progress): (Vec<_>, Vec<_>) = self.redrives().partition(|row| row.ended_at != 0);
        let own = in_progress.iter().filter(|row| row.tenant == tenant).count();
        if own >= TENANT_REDRIVES_MAX || in_progress.len() >= CLUSTER_REDRIVES_MAX {
            let allowed = worded!(
                self,
                "{TENANT_REDRIVES_MAX} of a tenant and {CLUSTER_REDRIVES_MAX} in all; stop one, or wait for its end",
                "at most {TENANT_REDRIVES_MAX} per tenant and {CLUSTER_REDRIVES_MAX} per cluster; stop a redrive or wait for one to finish"
            );
            return Err(out_of_range("redrives", own + 1, &allowed));
        }
        if ended.len() >= CLUSTER_REDRIVES_MAX
            && let Some(oldest) = ended.iter().min_by_key(|row| (row.ended_at, row.what.id))
        {
            let oldest = oldest.what.id;
            self.dead.redrives.remove(&oldest);
        }
        self.effects.note(Effect::Redriven, what.id, digest(&what));
        // The cursor moves through the history from newest to oldest, so this position covers every job that has
        // finished so far.
        let seen = Seen {
            ended_index: self.entry.index,
            sequence: u64::MAX,
        };
        let exists = |id: &TenantId| self.tenant_by_id(*id).is_some_and(|tenant| tenant.row.purged_at == 0);
        let tenants = what.tenants.iter().flatten().copied();
        let remaining: Vec<_> = tenants.filter(exists).map(|id| (id, seen)).collect();
        self.entry.affected = remaining.iter().map(|(tenant, _)| *tenant).collect();
        let is_empty = tenant == ALL_TENANTS && remaining.is_empty();
        self.dead.redrives.insert(RedriveRow {
            what,
            tenant,
            begun_at: self.meta.now,
            seen,
            revived: 0,
            left: 0,
            arrival: 0,
            waits: "".into(),
            ended_at: if is_empty { self.meta.now.max(1) } else { 0 },
            stopped: false,
            skipped: Vec::new(),
            remaining,
            warnings: Vec::new(),
        });
        Ok(())
    }

    /// Modifies a redrive. Fails unless the redrive is in progress.
    fn change_redrive(&mut self, id: RedriveId, change: impl FnOnce(&mut RedriveRow)) -> Result<(), Refusal> {
        if self.dead.redrives.get(&id).is_none_or(|row| row.ended_at != 0) {
            return Err(out_of_range(
                "redrive",
                format!("{id:016x}"),
                &worded!(self, "one that is under way", "a redrive that is in progress"),
            ));
        }
        self.dead.redrives.change(&id, change);
        Ok(())
    }

    pub(crate) fn stop_redrive(&mut self, tenant: &Name, id: RedriveId) -> Result<(), Refusal> {
        let number = self.tenant_number(tenant)?;
        let owner = self.tenants[number].row.id;
        // The API checks that the caller may stop a redrive by tenant pattern.
        let known = (self.dead.redrives.get(&id)).filter(|row| row.tenant == owner || row.tenant == ALL_TENANTS);
        let Some(row) = known else {
            return Err(out_of_range(
                "redrive",
                format!("{id:016x}"),
                &worded!(self, "one of this tenant", "a redrive of this tenant"),
            ));
        };
        if row.ended_at != 0 {
            return Ok(());
        }
        self.entry.affected = row.remaining.iter().map(|(tenant, _)| *tenant).collect();
        self.effects.note(Effect::Redriven, id, 0);
        let now = self.meta.now;
        self.change_redrive(id, |row| (row.ended_at, row.stopped) = (now.max(1), true))
    }

    fn advance(&mut self, advance: &RedriveStep) -> Result<(), Refusal> {
        let current = |row: &RedriveRow| {
            row.ended_at == 0 && row.position() == (advance.tenant.unwrap_or(row.tenant), advance.from)
        };
        if !self.dead.redrives.get(&advance.id).is_some_and(current) {
            return Err(out_of_range(
                "from",
                advance.from.ended_index,
                &worded!(self, "where the redrive stands", "the current position of the redrive"),
            ));
        }
        self.effects.note(Effect::Redriven, advance.id, digest(advance));
        let now = self.meta.now;
        self.change_redrive(advance.id, |row| {
            if let Some(rate) = &row.what.rate {
                row.arrival = gcra::take(rate, row.arrival, now, advance.tried);
            }
            row.left += u64::from(advance.left);
            for skipped in &advance.skipped {
                skipped.clone().add_to(&mut row.skipped);
            }
            for warning in &advance.warnings {
                warning.clone().add_to(&mut row.warnings);
            }
            row.waits.clone_from(&advance.waits);
            row.move_cursor(advance.to, now);
            if row.what.limit != 0 && row.revived >= row.what.limit && row.what.tenants.is_some() {
                row.ended_at = now.max(1);
            }
        })
    }

    /// Removes the redrives of a purged tenant, and removes the tenant from those by tenant pattern.
    pub(crate) fn forget_redrives_of(&mut self, tenant: TenantId) {
        self.dead.redrives.remove_owned_by(tenant);
        let includes = |row: &&RedriveRow| row.remaining.iter().any(|(other, _)| *other == tenant);
        let now = self.meta.now;
        for id in self
            .redrives()
            .filter(includes)
            .map(|row| row.what.id)
            .collect::<Vec<_>>()
        {
            self.dead.redrives.change(&id, |row| row.finish_tenant(tenant, now));
        }
    }

    /// Checks that the bulk redrive `by` may redrive this job. The redrive must be in progress, and a batch retry skips
    /// the jobs of cancelled batches. A `by` of 0 means that the job is redriven individually.
    pub(crate) fn check_redrive(&self, by: RedriveId, tenant: TenantId, spec: &JobSpec) -> Result<(), Refusal> {
        if by == 0 {
            return Ok(());
        }
        let in_progress = |row: &&RedriveRow| row.position().0 == tenant && row.ended_at == 0;
        let Some(row) = self.dead.redrives.get(&by).filter(in_progress) else {
            return Err(out_of_range(
                "redrive",
                format!("{by:016x}"),
                &worded!(self, "one that is under way", "a redrive that is in progress"),
            ));
        };
        let membership = spec.batch().filter(|_| row.what.jobs.batch.is_some());
        let mut batches = membership.into_iter().flat_map(BatchJob::batches);
        match batches.find(|id| self.batch(tenant, *id).is_some_and(|batch| batch.cancelled)) {
            Some(cancelled) => Err(Refusal::BatchCancelled(cancelled)),
            None => Ok(()),
        }
    }

    pub(crate) fn count_redriven(&mut self, by: RedriveId) {
        if by != 0 {
            self.dead.redrives.change(&by, |row| row.revived += 1);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::command::Command;
    use crate::protocol::ids::JobId;
    use crate::protocol::query::JobFilter;
    use crate::tenants::limit::RateLimit;
    use crate::testing::*;

    fn start_redrive(bed: &mut Harness, rate: Option<RateLimit>, limit: u64) -> Reply {
        let redrive = Redrive {
            id: 7,
            tenant: "default".into(),
            jobs: JobFilter::default(),
            rate,
            limit,
            payload: None,
            replay: false,
            include_older: false,
            keep_steps: false,
            tenants: None,
            skip_superseded: false,
        };
        bed.one(DeadCommand::Redrive(Box::new(redrive)).into())
    }

    fn row(bed: &Harness) -> RedriveRow {
        bed.core.redrives().next().unwrap().clone()
    }

    fn redrive_job(bed: &mut Harness, from: u128, id: u128) -> Reply {
        bed.one(Command::Redrive {
            from: JobId(from),
            spec: Box::new(job(id)),
            by: 7,
        })
    }

    #[test]
    fn redrive_advances_from_cursor_until_finished() {
        let mut bed = Harness::new();
        let rate = RateLimit {
            count: 10,
            period: 1_000,
            burst: 4,
        };
        assert_eq!(start_redrive(&mut bed, Some(rate), 6), Reply::Done);
        assert_eq!(start_redrive(&mut bed, Some(rate), 6), Reply::Done, "a repeat");
        assert!(
            matches!(start_redrive(&mut bed, None, 0), Reply::Refused(_)),
            "another one"
        );
        assert_eq!(row(&bed).allowance(bed.now, 100), 4);
        bed.open(1, 9);
        for (from, id) in [(1, 2), (3, 4), (3, 4)] {
            assert!(matches!(redrive_job(&mut bed, from, id), Reply::Enqueued(_)));
        }
        let from = row(&bed).seen;
        let seen = |ended_index| {
            Some(Seen {
                ended_index,
                sequence: 1,
            })
        };
        let mut advance = RedriveStep {
            id: 7,
            from,
            to: seen(3),
            tried: 3,
            left: 1,
            skipped: Vec::new(),
            waits: "".into(),
            tenant: None,
            warnings: Vec::new(),
        };
        let next = |advance: &RedriveStep| DeadCommand::Advance(Box::new(advance.clone())).into();
        assert_eq!(bed.one(next(&advance)), Reply::Done);
        assert!(
            matches!(bed.one(next(&advance)), Reply::Refused(_)),
            "another leader did it"
        );
        let current = row(&bed);
        assert_eq!(
            (current.revived, current.left, current.allowance(bed.now, 100)),
            (2, 1, 1)
        );
        assert_eq!(current.allowance(bed.now + 10_000, 100), 4);
        assert_eq!(current.allowance(bed.now + 10_000, 3), 3);
        (advance.from, advance.to) = (current.seen, None);
        assert_eq!(bed.one(next(&advance)), Reply::Done);
        assert_ne!(row(&bed).ended_at, 0);
        assert!(matches!(redrive_job(&mut bed, 5, 6), Reply::Refused(_)), "it has ended");
    }

    #[test]
    fn stopped_redrive_rejects_further_jobs() {
        let mut bed = Harness::new();
        start_redrive(&mut bed, None, 0);
        let stop = |tenant: &str| DeadCommand::StopRedrive {
            tenant: tenant.into(),
            id: 7,
        };
        assert!(matches!(bed.one(stop("_system").into()), Reply::Refused(_)));
        for _ in 0..2 {
            assert_eq!(bed.one(stop("default").into()), Reply::Done);
        }
        assert!(row(&bed).stopped && matches!(redrive_job(&mut bed, 1, 2), Reply::Refused(_)));
    }
}
