//! `KindService`: lists, pauses and resumes kinds, and lists unroutable jobs.

use std::collections::BTreeMap;

use muster_core::{Command, Millis, TenantId, UnroutableKey, UnroutableView};
use muster_proto::v1;
use tokio::time::Instant;

use crate::api::Api;
use crate::bounds::{
    NOTE_BYTES_MAX, PAGE_SIZE_DEFAULT, PAGE_SIZE_MAX, UNROUTABLE_GROUPS_COUNTED, UNROUTABLE_GROUPS_MAX,
};
use crate::caller::Caller;
use crate::errors::Error;
use crate::{convert, validate};

/// The maximum number of lanes (groups of a tenant's jobs with the same routing and limits) examined per acquisition of
/// the state lock while searching for jobs that no worker accepts.
const LANES_PER_LOCK: usize = 2_000;

/// How long after its last report a worker that polls with `FetchJobs` is still expected to poll again, so that its
/// jobs are not listed as unroutable.
const BETWEEN_FETCHES: Millis = 10_000;

impl Api {
    pub(crate) async fn list_kinds(
        &self,
        caller: Caller,
        request: v1::ListKindsRequest,
    ) -> Result<v1::ListKindsResponse, Error> {
        let size = validate::number("page_size", request.page_size, 1, PAGE_SIZE_MAX, PAGE_SIZE_DEFAULT)? as usize;
        let read = self.begin_read(request.consistency, caller.deadline).await?;
        let tenant = self.tenant_of_read(&caller.tenant)?;
        let mut kinds = self.raft().read(|core| core.kinds(tenant, &request.after, size + 1));
        let more = kinds.len() > size;
        kinds.truncate(size);
        Ok(v1::ListKindsResponse {
            kinds: kinds.iter().map(convert::kind_of).collect(),
            more,
            freshness: read.freshness(),
        })
    }

    pub(crate) async fn pause_kind(
        &self,
        caller: Caller,
        request: v1::PauseKindRequest,
    ) -> Result<v1::PauseKindResponse, Error> {
        self.set_kind_paused(caller, &request.kind, true, &request.note).await?;
        Ok(v1::PauseKindResponse {})
    }

    pub(crate) async fn resume_kind(
        &self,
        caller: Caller,
        request: v1::ResumeKindRequest,
    ) -> Result<v1::ResumeKindResponse, Error> {
        self.set_kind_paused(caller, &request.kind, false, "").await?;
        Ok(v1::ResumeKindResponse {})
    }

    async fn set_kind_paused(&self, caller: Caller, kind: &str, paused: bool, note: &str) -> Result<(), Error> {
        let command = Command::PauseKind {
            tenant: caller.tenant.clone(),
            kind: validate::name("kind", kind)?,
            paused,
            note: validate::text("note", note, NOTE_BYTES_MAX)?,
        };
        self.propose_admin(command, caller).await
    }

    pub(crate) async fn list_unroutable(
        &self,
        caller: Caller,
        request: v1::ListUnroutableRequest,
    ) -> Result<v1::ListUnroutableResponse, Error> {
        let read = self.begin_read(request.consistency, caller.deadline).await?;
        let tenant = self.tenant_of_read(&caller.tenant)?;
        let now = self.raft().read(|core| core.meta().now);
        let (mut groups, all) = self.unroutable_groups(tenant, caller.deadline).await?;
        let (clock, time) = (self.raft().clock(), self.time_of_day());
        groups.retain(|group| clock.saturating_sub(group.fetcher_seen_at) >= BETWEEN_FETCHES);
        groups.sort_by(|a, b| (b.jobs, &a.what).cmp(&(a.jobs, &b.what)));
        let more = !all || groups.len() > UNROUTABLE_GROUPS_MAX;
        groups.truncate(UNROUTABLE_GROUPS_MAX);
        Ok(v1::ListUnroutableResponse {
            groups: groups
                .iter()
                .map(|group| convert::unroutable(group, now, time))
                .collect(),
            more,
            freshness: read.freshness(),
        })
    }

    /// Groups the tenant's jobs that no connected worker accepts, holding the state lock only briefly so that applying
    /// entries is not delayed. The flag is `false` if there were too many groups to count them all.
    async fn unroutable_groups(
        &self,
        tenant: TenantId,
        deadline: Instant,
    ) -> Result<(Vec<UnroutableView>, bool), Error> {
        let mut groups: BTreeMap<UnroutableKey, UnroutableView> = BTreeMap::new();
        let mut all = true;
        let mut from = Some(0);
        while let Some(number) = from {
            let (part, next) = self
                .raft()
                .read(|core| core.unroutable_of(tenant, number, LANES_PER_LOCK));
            for group in part {
                let oldest = group.oldest_available_at;
                if let Some(known) = groups.get_mut(&group.what) {
                    known.jobs += group.jobs;
                    known.fetcher_seen_at = known.fetcher_seen_at.max(group.fetcher_seen_at);
                    known.oldest_available_at = known.oldest_available_at.min(oldest);
                } else if groups.len() < UNROUTABLE_GROUPS_COUNTED {
                    groups.insert(group.what.clone(), group);
                } else {
                    all = false;
                }
            }
            from = next;
            if Instant::now() >= deadline {
                return Err(Error::DeadlinePassed("timed out counting unroutable jobs"));
            }
            // The number of iterations grows with the number of lanes in the cluster, so let other calls run in
            // between.
            tokio::task::yield_now().await;
        }
        Ok((groups.into_values().collect(), all))
    }
}
