//! Lists the connected workers and their attempts.

use std::collections::{BTreeMap, BTreeSet};

use muster_core::{Core, JobId, Name, NodeId, Right, SessionId, WorkerClass};
use muster_proto::v1;
use muster_raft::AbandonedAttempt;

use crate::api::Api;
use crate::bounds::WORKER_ATTEMPTS_MAX;
use crate::caller::Caller;
use crate::errors::Error;
use crate::{convert, validate};

impl Api {
    pub(crate) async fn list_workers(
        &self,
        caller: Caller,
        request: v1::ListWorkersRequest,
    ) -> Result<v1::ListWorkersResponse, Error> {
        let read = self.begin_read(request.consistency, caller.deadline).await?;
        let (mut sessions, time) = (self.raft().read(Core::workers), self.time_of_day());
        if let Some(tenant) = only_readable_tenant(&caller) {
            sessions.retain_mut(|view| restrict_to_tenant(&mut view.row.spec.class, tenant));
        }
        let nodes: BTreeSet<NodeId> = sessions
            .iter()
            .filter(|view| !view.row.detached)
            .map(|view| view.row.spec.node)
            .collect();
        let mut abandoned = self.abandoned_on(nodes, &caller).await;
        let workers = sessions.iter().map(|view| v1::WorkerInfo {
            abandoned: abandoned.remove(&view.row.spec.session).unwrap_or_default(),
            ..convert::worker(view, time)
        });
        Ok(v1::ListWorkersResponse {
            workers: workers.collect(),
            freshness: read.freshness(),
        })
    }

    pub(crate) async fn get_worker(
        &self,
        caller: Caller,
        request: v1::GetWorkerRequest,
    ) -> Result<v1::GetWorkerResponse, Error> {
        let session = SessionId(validate::job_id("session_id", &request.session_id)?.0);
        let read = self.begin_read(request.consistency, caller.deadline).await?;
        let tenant = self.tenant_of_read(&caller.tenant)?;
        let unknown = || Error::WorkerNotFound(request.session_id.clone());
        let workers = self.raft().read(Core::workers);
        let found = workers.into_iter().find(|view| view.row.spec.session == session);
        let mut view = found.ok_or_else(unknown)?;
        let only_tenant = only_readable_tenant(&caller);
        if only_tenant.is_some_and(|name| !restrict_to_tenant(&mut view.row.spec.class, name)) {
            return Err(unknown());
        }
        let running = self
            .raft()
            .read(|core| core.jobs_running_on(session, tenant, WORKER_ATTEMPTS_MAX));
        let attempts = if view.row.detached {
            Some(muster_raft::SessionAttempts::default())
        } else {
            self.raft().session_attempts(view.row.spec.node, Some(session)).await
        };
        let incomplete = attempts.is_none();
        let attempts = attempts.unwrap_or_default();
        let mut recent = Vec::new();
        for (job, lease) in attempts.recent {
            match self.find(tenant, job, caller.deadline).await {
                Ok(row) => recent.extend(convert::finished_attempt(&row, lease)),
                // The job belongs to another tenant or is no longer retained.
                Err(Error::JobNotFound(_)) => {}
                Err(error) => return Err(error),
            }
        }
        let abandoned = attempts.abandoned.iter();
        Ok(v1::GetWorkerResponse {
            worker: Some(v1::WorkerInfo {
                abandoned: abandoned.map(|(_, attempt)| redact(attempt, only_tenant)).collect(),
                ..convert::worker(&view, self.time_of_day())
            }),
            running: running.iter().filter_map(|row| convert::running_attempt(row)).collect(),
            recent,
            incomplete,
            freshness: read.freshness(),
        })
    }

    /// Returns the abandoned attempts on the workers that accept a job.
    pub(crate) async fn abandoned_on_workers_of(&self, job: JobId, caller: &Caller) -> Vec<v1::AbandonedAttempt> {
        let workers = self.raft().read(|core| core.workers_accepting(job));
        let nodes: BTreeSet<NodeId> = workers.iter().map(|worker| worker.node).collect();
        let mut by_session = self.abandoned_on(nodes, caller).await;
        let mut found = Vec::new();
        for worker in workers {
            for mut attempt in by_session.remove(&worker.session).unwrap_or_default() {
                attempt.holder = Some(v1::AttemptHolder {
                    session_id: convert::session_id(worker.session.0),
                    worker: worker.worker.to_string(),
                    node_id: worker.node,
                });
                found.push(attempt);
            }
        }
        found.truncate(WORKER_ATTEMPTS_MAX);
        found
    }

    /// Queries the nodes concurrently for the abandoned attempts of their sessions. Skips nodes that do not respond.
    async fn abandoned_on(
        &self,
        nodes: BTreeSet<NodeId>,
        caller: &Caller,
    ) -> BTreeMap<SessionId, Vec<v1::AbandonedAttempt>> {
        let queries = nodes.into_iter().map(|node| self.raft().session_attempts(node, None));
        let replies = futures::future::join_all(queries).await;
        let only_tenant = only_readable_tenant(caller);
        let mut by_session: BTreeMap<SessionId, Vec<v1::AbandonedAttempt>> = BTreeMap::new();
        for (session, attempt) in replies.into_iter().flatten().flat_map(|reply| reply.abandoned) {
            let attempts = by_session.entry(session).or_default();
            attempts.push(redact(&attempt, only_tenant));
        }
        by_session
    }
}

/// Returns the tenant of the call, or `None` if the caller may read all tenants.
fn only_readable_tenant(caller: &Caller) -> Option<&Name> {
    caller.access.check_all(Right::Read).is_err().then_some(&caller.tenant)
}

/// Returns whether a worker serves `tenant`, and hides the worker's other tenants.
fn restrict_to_tenant(class: &mut WorkerClass, tenant: &Name) -> bool {
    let serves = class.tenants.is_empty() || class.tenants.contains(tenant);
    class.tenants = vec![tenant.clone()];
    serves
}

/// Converts an abandoned attempt. If it belongs to a tenant other than `only_tenant`, only its slots are disclosed.
fn redact(attempt: &AbandonedAttempt, only_tenant: Option<&Name>) -> v1::AbandonedAttempt {
    let anonymous = v1::AbandonedAttempt {
        slots: attempt.slots,
        ..v1::AbandonedAttempt::default()
    };
    if only_tenant.is_some_and(|tenant| *tenant != attempt.tenant) {
        return anonymous;
    }
    v1::AbandonedAttempt {
        job_id: attempt.job.to_string(),
        fence: attempt.lease.fence(),
        tenant: attempt.tenant.to_string(),
        kind: attempt.kind.to_string(),
        ..anonymous
    }
}

#[cfg(test)]
mod tests {
    use muster_core::LeaseId;

    use super::*;

    #[test]
    fn abandoned_attempt_of_another_tenant_discloses_only_its_slots() {
        let attempt = AbandonedAttempt {
            job: JobId(7),
            lease: LeaseId::from_fence(9),
            tenant: "acme".into(),
            kind: "export".into(),
            slots: 2,
        };
        let anonymous = v1::AbandonedAttempt {
            slots: 2,
            ..v1::AbandonedAttempt::default()
        };
        assert_eq!(redact(&attempt, Some(&"globex".into())), anonymous);
        assert_eq!(redact(&attempt, Some(&"acme".into())).kind, "export");
        assert_eq!(redact(&attempt, None).job_id, JobId(7).to_string());
    }
}
