//! `ReplayService`: runs finished jobs again. A bulk replay is a bulk redrive that builds its jobs differently.

use std::collections::BTreeMap;

use muster_core::{Command, Core, Feature, JobId, JobRow, JobState, LogIndex, Redrive, RedriveId, Reply};
use muster_proto::v1;

use super::redrives::name;
use crate::admission::pending::count_accepted;
use crate::admission::search::unless_stale;
use crate::api::{Api, unexpected};
use crate::caller::Caller;
use crate::errors::{Error, Reason, Violation};
use crate::validate;

const IDS_MAX: usize = 100;

/// Returns the id of the replay that a call starts. A retry of the call gets the same id, and so creates no further
/// jobs.
fn replay_id(caller: &Caller) -> RedriveId {
    (caller.request.0 as RedriveId).max(1)
}

impl Api {
    pub(crate) async fn start_replay(
        &self,
        caller: Caller,
        request: v1::StartReplayRequest,
    ) -> Result<v1::StartReplayResponse, Error> {
        let mut jobs = self.ended_jobs(request.jobs, caller.deadline).await?;
        if jobs.states.is_empty() {
            jobs.states.push(JobState::Succeeded);
        }
        let id = replay_id(&caller);
        let replay = Redrive {
            id,
            tenant: caller.tenant.clone(),
            jobs,
            rate: request
                .rate
                .as_ref()
                .map(|rate| validate::rate_limit("rate", rate))
                .transpose()?,
            limit: request.limit,
            payload: None,
            replay: true,
            include_older: request.include_older,
            keep_steps: false,
            tenants: None,
            skip_superseded: false,
        };
        self.propose_redrive(caller, replay, request.tenants).await?;
        Ok(v1::StartReplayResponse { id: name(id) })
    }

    pub(crate) async fn replay_jobs(
        &self,
        caller: Caller,
        request: v1::ReplayJobsRequest,
    ) -> Result<v1::ReplayJobsResponse, Error> {
        if request.ids.is_empty() {
            return Err(validate::required("ids", "the ids of 1 to 100 finished jobs").into());
        }
        validate::count("ids", request.ids.len(), IDS_MAX)?;
        let ids = request
            .ids
            .iter()
            .map(|id| validate::job_id("ids", id))
            .collect::<Result<Vec<_>, _>>()?;
        // Checked here, because large payloads are copied before the first command is proposed.
        self.require_feature(Feature::Replays, "replay", caller.deadline)
            .await?;
        self.linearize(caller.deadline).await?;
        let tenant = self.tenant_of_read(&caller.tenant)?;
        // Rows are read again one at a time, so that the call never holds many payloads.
        let mut order = Vec::with_capacity(ids.len());
        for id in &ids {
            let row = self.find(tenant, *id, caller.deadline).await?;
            if !row.state.is_terminal() {
                return Err(
                    Violation::new(Reason::OutOfRange, "ids", id.to_string(), "a job that has finished").into(),
                );
            }
            order.push((row.first_sequence(), *id));
        }
        order.sort_unstable();
        order.dedup();

        let mut results = BTreeMap::new();
        // A rejected job stops the later jobs of its ordering key, which would otherwise overtake it.
        let mut stopped: BTreeMap<_, Error> = BTreeMap::new();
        for (_, id) in order {
            let row = self.find(tenant, id, caller.deadline).await?;
            let key = row
                .spec
                .ordering
                .as_ref()
                .map(|ordering| (row.spec.queue.clone(), ordering.key.clone()));
            let (caller, row) = (&caller, &*row);
            let attempt = |(), applied| async move { unless_stale(self.replay_once(caller, row, applied).await) };
            let result = match key.as_ref().and_then(|key| stopped.get(key)) {
                Some(error) => Err(error.clone()),
                None => self.search_and_propose(caller.deadline, (), attempt).await,
            };
            let mut replayed = v1::Replayed {
                original_id: id.to_string(),
                ..v1::Replayed::default()
            };
            match result {
                Ok(new) => replayed.id = new.to_string(),
                Err(error @ (Error::Refused(_) | Error::PayloadLost(_))) => {
                    let item = error.item();
                    (replayed.reason, replayed.message) = (item.reason, item.message);
                    stopped.extend(key.map(|key| (key, error)));
                }
                Err(error) => return Err(error),
            }
            results.insert(id, replayed);
        }
        Ok(v1::ReplayJobsResponse {
            jobs: ids.iter().filter_map(|id| results.get(id).cloned()).collect(),
        })
    }

    async fn replay_once(&self, caller: &Caller, row: &JobRow, applied: LogIndex) -> Result<JobId, Error> {
        row.spec.check_runnable()?;
        let (from, deadline) = (row.spec.id, caller.deadline);
        let id = from.replayed(replay_id(caller));
        if self.find_known_job(row.tenant, id, deadline).await?.is_some() {
            return Ok(id);
        }
        let mut spec = Box::new(row.replayed(id, id.0 as u64, applied, self.raft().read(Core::level)));
        if !self.copy_payload(&mut spec, deadline).await? {
            return Err(Error::PayloadLost(from));
        }
        match self.propose(Command::Redrive { from, spec, by: 0 }, deadline).await? {
            Reply::Enqueued(job) => {
                count_accepted(u64::from(!job.existed));
                Ok(job.job)
            }
            other => Err(unexpected(&other)),
        }
    }
}
