//! Lists groups of dead jobs.

use std::cmp::Reverse;

use muster_core::{GroupId, common_message};
use muster_proto::v1;
use muster_raft::blocking;
use muster_store::DeadGroup;

use crate::api::Api;
use crate::caller::Caller;
use crate::convert;
use crate::convert::groups::group_name;
use crate::errors::Error;

/// The maximum number of groups of dead jobs with the same error in one response.
const GROUPS_MAX: usize = 1_000;

impl Api {
    pub(crate) async fn list_dead_groups(
        &self,
        caller: Caller,
        request: v1::ListDeadGroupsRequest,
    ) -> Result<v1::ListDeadGroupsResponse, Error> {
        let read = self.begin_read(request.consistency, caller.deadline).await?;
        let tenant = self.tenant_of_read(&caller.tenant)?;
        let store = self.history().clone();
        let count = blocking(move || store.dead_groups(tenant));
        let (groups, complete) = match tokio::time::timeout_at(caller.deadline, count).await {
            Ok(Ok(counted)) => counted?,
            Ok(Err(error)) => return Err(Error::Internal(format!("reading the history: {error}"))),
            Err(_) => return Err(Error::DeadlinePassed("timed out reading the history")),
        };
        let mut groups: Vec<_> = groups.into_iter().collect();
        groups.sort_by_key(|(id, group)| (Reverse(group.jobs), *id));
        let more = groups.split_off(groups.len().min(GROUPS_MAX));
        Ok(v1::ListDeadGroupsResponse {
            groups: groups.into_iter().map(group_to_proto).collect(),
            more_groups: more.len() as u64,
            more_jobs: more.iter().map(|(_, group)| group.jobs).sum(),
            incomplete: !complete,
            freshness: read.freshness(),
        })
    }
}

fn group_to_proto((id, group): (GroupId, DeadGroup)) -> v1::DeadGroup {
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
