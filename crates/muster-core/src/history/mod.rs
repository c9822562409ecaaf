//! Retention of finished jobs.
//!
//! A job's expiry is fixed when it finishes, by the rules that apply then. Readers hide expired jobs according to
//! [`Core::history_time`], so all nodes return the same results regardless of when they reclaim disk space.

mod command;
mod quota;
mod records;
mod removal;
mod row;

pub use command::{HistoryCommand, SetHistory};
pub use quota::HistoryQuotaRow;
pub use records::{RECORD_RETENTION, StoreRecords, record_channel};
pub use removal::{Purge, Release, Removal, Removed, Retained, Revived};
pub use row::{HELD, HistoryRow, KEPT_IDS, KEPT_KEYS, Keep};

use std::sync::Arc;

use crate::apply::out_of_range;
use crate::collections::refs::TenantRef;
use crate::core::Core;
use crate::jobs::debug::DEBUG_RETENTION;
use crate::jobs::job::{JobSpec, JobState};
use crate::level::Feature;
use crate::protocol::hash::{Effect, digest};
use crate::protocol::ids::{JobId, Millis, TenantId, Timestamp};
use crate::protocol::query::JobFilter;
use crate::protocol::reply::{Event, Refusal, Reply};
use crate::storage::row::{Changes, Row};

/// The maximum number of finished jobs that one `Delete` command can remove from the history.
const DELETED_MAX: usize = 1_000;

/// The retention rules and size limits for finished jobs, and whether they need to be stored.
#[derive(Debug, Default)]
pub(crate) struct History {
    row: HistoryRow,
    /// Whether the settings have ever been set, and so have a row.
    has_row: bool,
    /// Whether the settings have changed, so that the next checkpoint must write their row.
    changed: bool,
}

impl History {
    pub(crate) fn restored(row: HistoryRow) -> Self {
        Self {
            row,
            has_row: true,
            changed: false,
        }
    }

    pub(crate) fn changes_len(&self) -> usize {
        usize::from(self.changed)
    }

    pub(crate) fn take_changes(&mut self, changes: &mut Changes) {
        if std::mem::take(&mut self.changed) {
            changes.put.push(Row::History(self.row.clone()));
        }
    }

    pub(crate) fn row(&self) -> Option<Row> {
        self.has_row.then(|| Row::History(self.row.clone()))
    }

    fn change(&mut self, change: impl FnOnce(&mut HistoryRow)) {
        change(&mut self.row);
        (self.has_row, self.changed) = (true, true);
    }
}

impl Core {
    /// Returns the retention rules and size limits for the history of finished jobs.
    pub fn history(&self) -> &HistoryRow {
        &self.history.row
    }

    /// Returns the history's expiry cutoff: finished jobs whose retention ends at or before this time are considered
    /// removed. If it is 0, no job has expired.
    pub fn history_time(&self) -> Timestamp {
        self.history.row.time(self.meta.now)
    }

    /// Suspends the expiry of finished jobs until an operator sets the retention again. Otherwise a restore would
    /// expire jobs immediately, because time has advanced by the age of the backup.
    pub(crate) fn suspend_history_expiry(&mut self) {
        let now = self.meta.now;
        self.history.change(|row| row.stopped_at = now);
    }

    /// Returns when a job that finishes now in this state expires from the history, or 0 for never.
    pub(crate) fn leaves_at(&self, tenant: TenantRef, job: &JobSpec, state: JobState) -> Timestamp {
        self.expiry_of(tenant, job, state, job.is_debug() && self.has(Feature::DebugMode))
    }

    /// Like [`Self::leaves_at`], but applies the extended retention of debug mode only if `is_debug` is true.
    pub(crate) fn expiry_of(&self, tenant: TenantRef, job: &JobSpec, state: JobState, is_debug: bool) -> Timestamp {
        let own = &self.tenants[tenant].row.settings.retention;
        let expiry_in_state = |state| match leaves_at(own, &self.history.row.retention, job, state, self.meta.now) {
            time if time != 0 && is_debug => time.max(self.meta.now.saturating_add(DEBUG_RETENTION)),
            time => time,
        };
        match expiry_in_state(state) {
            time if time == 0 || job.extras.is_none() || !self.has(Feature::RetentionForRetries) => time,
            time if self.is_step_of_tracked_workflow(tenant, job) => HELD + time,
            // A batch retry needs the expired jobs for as long as the dead ones.
            time if state == JobState::Expired && job.batch().is_some() => match expiry_in_state(JobState::Dead) {
                0 => 0,
                dead => dead.max(time),
            },
            time => time,
        }
    }

    /// Returns how long the retention rules of the tenant, or else of the cluster, retain a job that finishes in this
    /// state. [`Millis::MAX`] means forever.
    pub(crate) fn retention_of(&self, tenant: TenantId, job: &JobSpec, state: JobState) -> Millis {
        let own = &self.tenants[TenantRef::of(tenant)].row.settings.retention;
        let time =
            matching_retention(own, job, state).or_else(|| matching_retention(&self.history.row.retention, job, state));
        time.filter(|time| *time != 0).unwrap_or(Millis::MAX)
    }

    /// Retains the finished jobs of a workflow in the history as long as their own retention rules specify, but at
    /// least for `time` from now.
    pub(crate) fn retain_steps(&mut self, jobs: Vec<JobId>, time: Millis) {
        let at = self.meta.now;
        let until = round_up_expiry(at.saturating_add(time), time).min(HELD);
        self.remove_ended(Removed::Retained(Box::new(Retained { jobs, at, until })));
    }

    /// Starts the normal retention period of a dead job that no longer holds its ordering key.
    pub(crate) fn start_retention(&mut self, tenant: TenantRef, job: JobId) {
        let own = &self.tenants[tenant].row.settings.retention;
        let rules = [own.clone(), self.history.row.retention.clone()];
        if rules.iter().any(|rules| !rules.is_empty()) {
            let at = self.meta.now;
            self.remove_ended(Removed::Released(Box::new(Release { job, at, rules })));
        }
    }

    pub(crate) fn history_command(&mut self, command: HistoryCommand) -> Result<Reply, Refusal> {
        self.needs(Feature::HistoryManagement)?;
        match command {
            HistoryCommand::Set(set) => self.set_history(set),
            HistoryCommand::Purge { tenant, filter } => {
                let number = self.tenant_number(&tenant)?;
                let purge = Purge {
                    tenant: self.tenants[number].row.id,
                    filter,
                    except: self.spared_holders(number, None),
                    only: Vec::new(),
                };
                self.remove_ended(Removed::Matching(Box::new(purge)));
                Ok(Reply::Done)
            }
            HistoryCommand::Delete { tenant, mut jobs } => {
                let number = self.tenant_number(&tenant)?;
                if jobs.len() > DELETED_MAX {
                    return Err(out_of_range("jobs", jobs.len(), "at most 1,000 jobs"));
                }
                jobs.sort_unstable();
                jobs.dedup();
                if !jobs.is_empty() {
                    let purge = Purge {
                        tenant: self.tenants[number].row.id,
                        filter: JobFilter::default(),
                        except: self.spared_holders(number, Some(&jobs)),
                        only: jobs,
                    };
                    self.remove_ended(Removed::Matching(Box::new(purge)));
                }
                Ok(Reply::Done)
            }
            HistoryCommand::Trim { until } => {
                self.remove_ended(Removed::Next { until });
                Ok(Reply::Done)
            }
        }
    }

    pub(crate) fn remove_ended(&mut self, jobs: Removed) {
        let index = self.entry.index;
        // The first release redrove jobs without recording this effect.
        if self.has(Feature::HistoryManagement) {
            self.effects.note(Effect::HistoryRemoved, digest(&jobs), 0);
        }
        self.entry
            .events
            .push(Event::HistoryRemoved(Arc::new(Removal { index, jobs })));
    }

    pub(crate) fn set_history(&mut self, set: SetHistory) -> Result<Reply, Refusal> {
        set.check()?;
        self.effects.note(Effect::HistorySet, digest(&set), 0);
        self.history.change(|row| {
            row.retention = set.retention.unwrap_or_else(|| std::mem::take(&mut row.retention));
            row.disk_percent = set.disk_percent.unwrap_or(row.disk_percent);
            row.bytes_max = set.bytes_max.unwrap_or(row.bytes_max);
            row.stopped_at = 0;
        });
        Ok(Reply::Done)
    }
}

/// Returns when a job that finishes at `now` expires from the history, or 0 for never.
fn leaves_at(own: &[Keep], others: &[Keep], job: &JobSpec, state: JobState, now: Timestamp) -> Timestamp {
    let time = matching_retention(own, job, state).or_else(|| matching_retention(others, job, state));
    let time = time.unwrap_or_default();
    match (time, state) {
        (0, _) => 0,
        (_, JobState::Dead) => round_up_expiry(now.saturating_add(time), time),
        _ => now.saturating_add(time),
    }
}

/// Rounds the end of a job's retention up by at most 1/64 of the retention period `time`. Dead jobs then expire in
/// batches, and dead jobs with the same error that expire together need only one counter.
fn round_up_expiry(leaves_at: Timestamp, time: Millis) -> Timestamp {
    let step = 1 << (time / 64).max(1).ilog2();
    leaves_at.checked_next_multiple_of(step).unwrap_or(leaves_at)
}

/// Returns the retention period from the most specific retention rule that matches the finished job.
fn matching_retention(rules: &[Keep], job: &JobSpec, state: JobState) -> Option<Millis> {
    let fits = |rule: &&Keep| {
        (rule.kind.is_empty() || rule.kind == job.kind)
            && (rule.queue.is_empty() || rule.queue == job.queue)
            && rule.state.is_none_or(|of_rule| of_rule == state)
    };
    let most_specific = rules.iter().filter(fits).max_by_key(|rule| rule.specificity());
    most_specific.map(|rule| rule.time)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::jobs::job::{OrderingKey, OrderingPolicy};
    use crate::protocol::command::{Command, TenantSettings};
    use crate::ranges;
    use crate::testing::*;

    fn rule(kind: &str, state: Option<JobState>, time: Millis) -> Keep {
        Keep {
            queue: "".into(),
            kind: kind.into(),
            state,
            time,
        }
    }

    fn set(rules: Vec<Keep>) -> Command {
        let set = SetHistory {
            retention: Some(rules),
            ..SetHistory::default()
        };
        HistoryCommand::Set(set).into()
    }

    #[test]
    fn most_specific_rule_applies() {
        let dead = Some(JobState::Dead);
        let rules = [
            rule("", None, 1),
            rule("", dead, 2),
            rule("mail", None, 3),
            rule("mail", dead, 4),
            Keep {
                queue: "bulk".into(),
                ..rule("", None, 5)
            },
        ];
        let of = |queue: &str, kind: &str| JobSpec {
            queue: queue.into(),
            kind: kind.into(),
            ..job(1)
        };
        let found = |kind, state| matching_retention(&rules, &of("default", kind), state);
        assert_eq!(matching_retention(&rules, &of("bulk", "sms"), JobState::Dead), Some(5));
        assert_eq!(
            matching_retention(&rules, &of("bulk", "mail"), JobState::Expired),
            Some(3)
        );
        assert_eq!(found("sms", JobState::Expired), Some(1));
        assert_eq!(found("sms", JobState::Dead), Some(2));
        assert_eq!(found("mail", JobState::Succeeded), Some(3));
        assert_eq!(found("mail", JobState::Dead), Some(4));
        assert_eq!(
            matching_retention(&rules[3..], &of("default", "sms"), JobState::Dead),
            None
        );
    }

    #[test]
    fn expiry_uses_rules_active_when_job_finishes() {
        let mut bed = Harness::new();
        bed.open(1, 9);
        let ended = |bed: &mut Harness, id| {
            bed.enqueue(job(id));
            bed.end(id, succeeded());
            bed.ended(id).leaves_at
        };
        assert_eq!(ended(&mut bed, 1), 0, "nothing is set: it stays");
        assert_eq!(bed.one(set(vec![rule("", None, 60_000)])), Reply::Done);
        assert_eq!(ended(&mut bed, 2), bed.now + 60_000);
        assert_eq!(bed.one(set(vec![rule("mail", None, 0)])), Reply::Done);
        assert_eq!(ended(&mut bed, 3), 0);
        // The tenant's own rules take precedence.
        let settings = TenantSettings {
            retention: vec![rule("", Some(JobState::Succeeded), 5_000)],
            ..TenantSettings::default()
        };
        bed.set_tenant("default", settings);
        assert_eq!(ended(&mut bed, 4), bed.now + 5_000);
    }

    #[test]
    fn purge_skips_dead_jobs_that_hold_ordering_keys() {
        let mut bed = Harness::new();
        bed.open(1, 9);
        let strict = |id| {
            let mut spec = job(id);
            spec.ordering = Some(Box::new(OrderingKey {
                key: "k".into(),
                policy: OrderingPolicy::Strict,
            }));
            spec
        };
        bed.enqueue(strict(1));
        bed.enqueue(strict(2));
        bed.end(1, failed(false, 0));
        let mut spared = || {
            let purge = HistoryCommand::Purge {
                tenant: "default".into(),
                filter: JobFilter::default(),
            };
            assert_eq!(bed.one(purge.into()), Reply::Done);
            match &bed.events[0] {
                Event::HistoryRemoved(removal) => match &removal.jobs {
                    Removed::Matching(purge) => purge.except.clone(),
                    other => panic!("{other:?}"),
                },
                other => panic!("{other:?}"),
            }
        };
        assert_eq!(spared(), [JobId(1)]);
    }

    #[test]
    fn jobs_are_deleted_by_id() {
        let mut bed = Harness::new();
        let delete = |jobs| {
            let tenant = "default".into();
            Command::from(HistoryCommand::Delete { tenant, jobs })
        };
        assert_eq!(bed.one(delete(vec![JobId(2), JobId(1), JobId(2)])), Reply::Done);
        let Event::HistoryRemoved(removal) = &bed.events[0] else {
            panic!("{:?}", bed.events)
        };
        let Removed::Matching(purge) = &removal.jobs else {
            panic!("{removal:?}")
        };
        assert_eq!(purge.only, [JobId(1), JobId(2)]);
        let mut row = finished_row();
        assert!(purge.takes(&row));
        Arc::make_mut(&mut row.spec).id = JobId(3);
        assert!(!purge.takes(&row));
        assert_eq!(bed.one(delete(vec![])), Reply::Done);
        assert_eq!(bed.events, [], "no ids are no filter");
        let many = bed.one(delete(vec![JobId(1); DELETED_MAX + 1]));
        assert!(matches!(many, Reply::Refused(Refusal::OutOfRange { .. })));
    }

    /// Returns the row of job 1 after it has succeeded.
    fn finished_row() -> crate::jobs::job::JobRow {
        let mut bed = Harness::new();
        bed.open(1, 9);
        bed.enqueue(job(1));
        bed.end(1, succeeded());
        bed.ended(1)
    }

    #[test]
    fn invalid_retention_rules_are_rejected() {
        let mut bed = Harness::new();
        for rules in [
            vec![rule("", Some(JobState::Running), 1)],
            vec![rule("", None, ranges::RETENTION.end() + 1)],
            vec![rule("a", None, 1), rule("a", None, 2)],
            vec![rule("", None, 1); ranges::RETENTION_RULES_MAX + 1],
        ] {
            assert!(matches!(
                bed.one(set(rules)),
                Reply::Refused(Refusal::OutOfRange { .. })
            ));
        }
        let mut old = Harness::at_level(1);
        assert!(matches!(old.one(set(vec![])), Reply::Refused(_)));
    }

    #[test]
    fn restore_suspends_expiry_until_retention_is_set() {
        let mut bed = Harness::new();
        bed.one(set(vec![rule("", None, 60_000)]));
        let restored_at = bed.now;
        bed.core.refound(1_000_000, 8, &[]);
        (bed.index, bed.now) = (1_000_000, bed.now + 999_999);
        let settings = TenantSettings {
            retention: vec![rule("", None, 1_000)],
            ..TenantSettings::default()
        };
        bed.set_tenant("default", settings);
        assert_eq!(
            bed.core.history_time(),
            restored_at,
            "one tenant does not speak for all"
        );
        bed.one(HistoryCommand::Set(SetHistory::default()).into());
        assert_eq!(bed.core.history_time(), bed.now);
    }
}
