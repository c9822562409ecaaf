//! Groups dead jobs by cause.
//!
//! When a job dies, its group is the hash of its kind, its last error class and the normalised error message. The job's
//! row holds the group until the job is redriven. The history store counts the jobs in each group.

mod command;
mod message;
mod redrive;
mod replay;
#[cfg(test)]
mod replay_tests;
mod row;

pub use command::{DeadCommand, Redrive, RedriveId, RedriveStep};
pub use message::common_message;
pub use row::{DeadGroupsRow, NewPayload, ReasonCount, RedriveRow, Seen};

use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::check::holds;
use crate::collections::refs::TenantRef;
use crate::core::Core;
use crate::history::{Removed, Revived};
use crate::jobs::job::{JobError, JobRow, JobSpec};
use crate::level::Feature;
use crate::protocol::ids::{JobId, Timestamp};
use crate::storage::rows::Rows;

/// Id of a group of dead jobs that have the same kind and cause.
pub type GroupId = u64;

/// The catch-all group for dead jobs with a new cause of failure, once their tenant has reached its daily limit of
/// groups.
pub const OTHER_GROUP: GroupId = 1;
/// The maximum number of groups of dead jobs, one for each kind and error, per tenant and day. More groups would be of
/// no use to an operator, and each one takes space.
const GROUPS_MAX: usize = 1_000;
const DAY: Timestamp = 24 * 3_600_000;
/// Version of the rules that group dead jobs by error, used as the hash seed. Different rules produce different groups,
/// so a change requires a new feature level.
const GROUPING_VERSION: u64 = 1;

/// The replicated state for dead jobs: their groups by error, and the bulk redrives.
#[derive(Debug, Default)]
pub(crate) struct Dead {
    /// For each tenant, the ids of the groups (by kind and error) that its dead jobs were put into on the most recent
    /// day, for enforcing the daily limit.
    pub(crate) groups: Rows<DeadGroupsRow>,
    pub(crate) redrives: Rows<RedriveRow>,
}

/// Returns the id of the group of dead jobs that have this `kind`, and the same class and normalised message as
/// `error`. Children whose failures were passed to their parents form separate groups.
fn group_of(kind: &str, error: &JobError, is_child: bool) -> GroupId {
    let message = common_message(&error.message);
    let parts = [kind, &error.class, &message]
        .into_iter()
        .chain(is_child.then_some("child"));
    let hash = parts.fold(GROUPING_VERSION, |seed, part| xxh3_64_with_seed(part.as_bytes(), seed));
    hash.max(OTHER_GROUP + 1)
}

impl JobRow {
    /// Returns whether the job is in a group of dead children whose failures were passed to their parents.
    pub fn is_in_group_of_children(&self) -> bool {
        let of_children = || {
            group_of(
                &self.spec.kind,
                self.error.as_ref().unwrap_or(&JobError::default()),
                true,
            )
        };
        self.spec.owning_parent().is_some() && self.group == of_children()
    }
}

impl Core {
    /// Returns the group, by kind and error, of a job that has just become dead, and counts the group towards its
    /// tenant's daily limit.
    pub(crate) fn group_dead(&mut self, tenant: TenantRef, spec: &JobSpec, error: Option<&JobError>) -> GroupId {
        let is_child = spec.owning_parent().is_some() && self.has(Feature::ChildGroups);
        let group = group_of(&spec.kind, error.unwrap_or(&JobError::default()), is_child);
        let (tenant, day) = (self.tenants[tenant].row.id, self.meta.now / DAY);
        let today = self.dead.groups.get(&tenant).filter(|row| row.day == day);
        let known = today.map_or(&[][..], |row| &row.groups);
        match known.binary_search(&group) {
            Ok(_) => group,
            Err(_) if known.len() >= GROUPS_MAX => OTHER_GROUP,
            Err(position) => {
                let mut groups = known.to_vec();
                groups.insert(position, group);
                self.dead.groups.insert(DeadGroupsRow { tenant, day, groups });
                group
            }
        }
    }

    /// Notifies the on-disk history of finished jobs of the jobs that were redriven in this log entry.
    pub(crate) fn flush_redriven(&mut self) {
        let mut revived = std::mem::take(&mut self.entry.revived);
        if !revived.is_empty() {
            revived.sort_unstable_by_key(|revived| revived.job);
            self.remove_ended(Removed::Revived(revived));
        }
    }

    /// Records that the finished job `job` was redriven as the new job `by`.
    pub(crate) fn record_redriven(&mut self, job: JobId, by: JobId) {
        self.entry.revived.push(Revived { job, by });
    }

    pub(crate) fn check_dead(&self) -> Result<(), String> {
        for row in self.dead.groups.iter() {
            let of = row.tenant.0;
            holds(self.tenant_name(row.tenant).is_some(), || {
                format!("dead-job groups belong to tenant {of}, which does not exist")
            })?;
            holds(row.groups.is_sorted_by(|a, b| a < b), || {
                format!("the dead-job groups of tenant {of} are out of order")
            })?;
            holds(
                (1..=GROUPS_MAX).contains(&row.groups.len()) && !row.groups.contains(&OTHER_GROUP),
                || format!("tenant {of} has {} groups", row.groups.len()),
            )?;
        }
        for row in self.redrives() {
            let id = row.what.id;
            let owner = match row.what.tenants {
                Some(_) => Some(crate::stats::ALL_TENANTS),
                None => self.tenant_id(&row.what.tenant),
            };
            holds(owner == Some(row.tenant), || {
                format!("redrive {id:016x} belongs to another tenant")
            })?;
            holds(row.ended_at != 0 || !row.stopped, || {
                format!("redrive {id:016x} is still active after finishing")
            })?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::jobs::job::{JobState, Origin};
    use crate::protocol::command::{AttemptOutcome, Command};
    use crate::protocol::reply::{Event, Reply};
    use crate::testing::*;

    fn fail_permanently(bed: &mut Harness, id: u128, message: &str) -> GroupId {
        bed.enqueue(job(id));
        let error = JobError {
            class: "Refused".into(),
            message: message.into(),
            details: "".into(),
        };
        let outcome = AttemptOutcome::Failed {
            error,
            retryable: false,
            retry_after: 0,
        };
        bed.end(id, outcome);
        let row = bed.ended(id);
        assert_eq!(row.state, JobState::Dead);
        row.group
    }

    #[test]
    fn jobs_with_same_error_share_group() {
        let mut bed = Harness::new();
        bed.open(1, 9);
        let first = fail_permanently(&mut bed, 1, "order 17 is unknown");
        assert_eq!(fail_permanently(&mut bed, 2, "order 4711 is unknown"), first);
        assert_ne!(fail_permanently(&mut bed, 3, "order 4711 is closed"), first);
        assert!(first > OTHER_GROUP);
        bed.enqueue(job(4));
        bed.end(4, succeeded());
        assert_eq!(bed.ended(4).group, 0);
    }

    #[test]
    fn groups_are_limited_per_tenant_and_day() {
        let mut bed = Harness::new();
        bed.open(1, 9);
        let tenant = crate::protocol::ids::TenantId(1);
        let first = fail_permanently(&mut bed, 1, "a");
        let day = bed.now / DAY;
        let mut groups: Vec<GroupId> = (2..=GROUPS_MAX as u64).chain([first]).collect();
        groups.sort_unstable();
        bed.core.dead.groups.insert(DeadGroupsRow { tenant, day, groups });
        assert_eq!(fail_permanently(&mut bed, 2, "a"), first);
        assert_eq!(fail_permanently(&mut bed, 3, "b"), OTHER_GROUP);
        bed.now += DAY;
        assert!(fail_permanently(&mut bed, 4, "b") > OTHER_GROUP);
        assert_eq!(bed.core.dead.groups.get(&tenant).unwrap().groups.len(), 1);
    }

    #[test]
    fn history_is_notified_of_redrive_once() {
        let mut bed = Harness::new();
        bed.open(1, 9);
        fail_permanently(&mut bed, 1, "a");
        let spec = JobSpec {
            origin: Origin::Redrive,
            ..job(2)
        };
        let redrive = Command::Redrive {
            from: JobId(1),
            spec: Box::new(spec),
            by: 0,
        };
        assert!(matches!(bed.one(redrive.clone()), Reply::Enqueued(_)));
        let history_removals = |bed: &Harness| {
            let removals = bed.events.iter().filter_map(|event| match event {
                Event::HistoryRemoved(removal) => Some(removal.jobs.clone()),
                _ => None,
            });
            removals.collect::<Vec<_>>()
        };
        let (job, by) = (JobId(1), JobId(2));
        assert_eq!(history_removals(&bed), [Removed::Revived(vec![Revived { job, by }])]);
        bed.one(redrive);
        assert_eq!(history_removals(&bed), [], "a repeat revives nothing");
    }
}
