//! Lists groups of dead jobs.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use muster_core::{GroupId, Right, TenantId, common_message};
use muster_proto::v1;
use muster_store::{DeadGroup, StateStore};

use crate::api::Api;
use crate::caller::Caller;
use crate::convert;
use crate::convert::groups::group_name;
use crate::errors::Error;

/// The maximum number of groups of dead jobs with the same error in one response.
const GROUPS_MAX: usize = 1_000;
/// The maximum number of tenants that are listed for one group.
const TENANTS_MAX: usize = 20;
/// The maximum number of distinct groups that are combined across tenants.
const COMBINED_MAX: usize = 50_000;

/// A group of dead jobs across one or more tenants.
struct Combined {
    group: DeadGroup,
    /// The tenant of the job that died last.
    last_tenant: TenantId,
    tenant_count: u64,
    /// The tenants with the most jobs in the group, largest first.
    largest: Vec<(Reverse<u64>, TenantId)>,
}

impl Combined {
    fn add(&mut self, tenant: TenantId, group: DeadGroup) {
        self.tenant_count += 1;
        self.largest.push((Reverse(group.jobs), tenant));
        self.largest.sort_unstable();
        self.largest.truncate(TENANTS_MAX);
        let (jobs, first_at) = (self.group.jobs + group.jobs, self.group.first_at.min(group.first_at));
        if group.last_at > self.group.last_at {
            (self.group, self.last_tenant) = (group, tenant);
        }
        (self.group.jobs, self.group.first_at) = (jobs, first_at);
    }
}

/// Returns the groups of these tenants, and whether they are complete. Blocks on the disk.
fn combine(store: &StateStore, tenants: &[TenantId]) -> muster_store::Result<(BTreeMap<GroupId, Combined>, bool)> {
    let (mut all, mut is_complete) = (BTreeMap::<GroupId, Combined>::new(), true);
    for &tenant in tenants {
        let (groups, has_all) = store.dead_groups(tenant)?;
        is_complete &= has_all;
        let is_full = all.len() >= COMBINED_MAX;
        for (id, group) in groups {
            if let Some(known) = all.get_mut(&id) {
                known.add(tenant, group);
            } else if is_full {
                is_complete = false;
            } else {
                let first = Combined {
                    largest: vec![(Reverse(group.jobs), tenant)],
                    last_tenant: tenant,
                    tenant_count: 1,
                    group,
                };
                all.insert(id, first);
            }
        }
    }
    Ok((all, is_complete))
}

impl Api {
    pub(crate) async fn list_dead_groups(
        &self,
        caller: Caller,
        request: v1::ListDeadGroupsRequest,
    ) -> Result<v1::ListDeadGroupsResponse, Error> {
        let read = self.begin_read(request.consistency, caller.deadline).await?;
        let tenants = match &request.tenants {
            Some(pattern) => self.select_tenants(&caller, "tenants", pattern, Right::Read).await?,
            None => vec![self.tenant_of_read(&caller.tenant)?],
        };
        let count = move |store: &StateStore| combine(store, &tenants);
        let (groups, complete) = self.read_history(caller.deadline, count).await?;
        let mut groups: Vec<_> = groups.into_iter().collect();
        groups.sort_by_key(|(id, combined)| (Reverse(combined.group.jobs), *id));
        let more = groups.split_off(groups.len().min(GROUPS_MAX));
        let convert = |(id, combined): (GroupId, Combined)| {
            let mut group = group_to_proto(id, &combined.group);
            if request.tenants.is_some() {
                let named = |(Reverse(jobs), tenant)| v1::TenantJobs {
                    tenant: self.tenant_name(tenant),
                    jobs,
                };
                group.tenants = combined.largest.into_iter().map(named).collect();
                group.tenant_count = combined.tenant_count;
                group.last_job_tenant = self.tenant_name(combined.last_tenant);
            }
            group
        };
        Ok(v1::ListDeadGroupsResponse {
            groups: groups.into_iter().map(convert).collect(),
            more_groups: more.len() as u64,
            more_jobs: more.iter().map(|(_, combined)| combined.group.jobs).sum(),
            incomplete: !complete,
            freshness: read.freshness(),
        })
    }
}

fn group_to_proto(id: GroupId, group: &DeadGroup) -> v1::DeadGroup {
    v1::DeadGroup {
        id: group_name(id),
        jobs: group.jobs,
        first_at: convert::timestamp(group.first_at),
        last_at: convert::timestamp(group.last_at),
        kind: group.kind.to_string(),
        common_message: common_message(&group.message),
        error: Some(v1::JobError {
            class: group.class.to_string(),
            message: group.message.to_string(),
            details: String::new(),
        }),
        last_job_id: group.last.to_string(),
        children: group.children,
        ..v1::DeadGroup::default()
    }
}

#[cfg(test)]
mod tests {
    use muster_core::OTHER_GROUP;

    use super::*;
    use crate::errors::Reason;
    use crate::validate::filter::group_id;

    #[test]
    fn group_names_round_trip() {
        for id in [0, OTHER_GROUP, 2, u64::MAX] {
            assert_eq!(group_id("group", &group_name(id)), Ok(id));
        }
        for wrong in ["1", "+000000000000002", "000000000000000g", "0000000000000001", "größe"] {
            assert_eq!(
                group_id("group", wrong).unwrap_err().reason,
                Reason::IdInvalid,
                "{wrong}"
            );
        }
    }
}
