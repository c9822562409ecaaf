//! Starts, lists and stops bulk redrives.

use bytes::Bytes;
use muster_core::{DeadCommand, JobFilter, JobState, NewPayload, ReasonCount, Redrive, RedriveId, RedriveRow, Right};
use muster_proto::v1;
use muster_store::StateStore;

use super::merge::merged;
use crate::api::Api;
use crate::caller::Caller;
use crate::caller::audit_context::AuditContext;
use crate::convert::groups::group_name;
use crate::convert::{self, TimeOfDay};
use crate::errors::Reason;
use crate::errors::{Error, Violation};
use crate::services::jobs::redrive_warnings::warnings_to_proto;
use crate::validate::{self, Context};

/// The maximum number of tenants whose jobs one redrive processes.
const TENANTS_MAX: usize = 10_000;
/// The maximum number of unfinished tenants that are named in the description of a redrive.
const LISTED_TENANTS_MAX: usize = 100;
/// The number of finished jobs per tenant that are examined to find out whether a redrive can omit the tenant.
const PROBED_MAX: usize = 200;

impl Api {
    pub(crate) async fn start_redrive(
        &self,
        caller: Caller,
        request: v1::StartRedriveRequest,
    ) -> Result<v1::StartRedriveResponse, Error> {
        let mut jobs = self.ended_jobs(request.jobs, caller.deadline).await?;
        if jobs.states.is_empty() {
            jobs.states.push(JobState::Dead);
        }
        if jobs.states.contains(&JobState::Succeeded) {
            let allowed = "dead, cancelled, expired";
            return Err(Violation::new(Reason::EnumInvalid, "jobs.states", "succeeded", allowed).into());
        }
        jobs.unrevived = true;
        let rate = request.rate.as_ref().map(|rate| validate::rate_limit("rate", rate));
        let settings = self.tenant(&caller.tenant, caller.deadline).await?.settings;
        let has_both = request.tenants.is_some() && request.payload.is_some();
        validate::absent(&[("payload", has_both)], "no value together with tenants")?;
        let payload = match (request.payload, request.merge_json.as_str()) {
            (None, "") => None,
            (Some(payload), "") => {
                // Validate the payload like that of a new job.
                let mut context = Context::new(self.raft().clock(), 0);
                context.use_tenant(&caller.tenant, settings.payload_bytes_max);
                let job = v1::JobSpec {
                    kind: "any".to_owned(),
                    payload: Some(payload),
                    ..v1::JobSpec::default()
                };
                Some(NewPayload::Whole(validate::job_spec(job, &mut context)?.payload))
            }
            (None, changes) => {
                validate::within_bytes("merge_json", changes.len(), settings.payload_bytes_max as usize)?;
                if merged(b"{}", changes.as_bytes()).is_none() {
                    let allowed = "JSON with objects nested at most 32 levels deep";
                    let given = validate::shown(changes);
                    return Err(Violation::new(Reason::OutOfRange, "merge_json", given, allowed).into());
                }
                Some(NewPayload::Merged(Bytes::copy_from_slice(changes.as_bytes())))
            }
            (Some(_), _) => {
                let given = "set together with payload";
                return Err(Violation::new(Reason::FieldsExclusive, "merge_json", given, "only one of the two").into());
            }
        };
        // Derive the id from the request id, so that a retry has the same id.
        let id = (caller.request.0 as RedriveId).max(1);
        let redrive = Redrive {
            id,
            tenant: caller.tenant.clone(),
            jobs,
            rate: rate.transpose()?,
            limit: request.limit,
            payload,
            replay: false,
            include_older: false,
            keep_steps: request.keep_steps,
            tenants: None,
            skip_superseded: request.skip_superseded,
        };
        self.propose_redrive(caller, redrive, request.tenants).await?;
        Ok(v1::StartRedriveResponse { id: name(id) })
    }

    /// Starts a bulk redrive or replay in the tenant of the call, or in the tenants that match `pattern`.
    pub(super) async fn propose_redrive(
        &self,
        caller: Caller,
        mut redrive: Redrive,
        pattern: Option<String>,
    ) -> Result<(), Error> {
        if let Some(pattern) = pattern {
            // All redrives by pattern share one limit, which a single tenant must not be able to reach.
            caller.access.check_all(Right::Operate)?;
            self.linearize(caller.deadline).await?;
            let tenants = self
                .select_tenants(&caller, "tenants", &pattern, Right::Operate)
                .await?;
            AuditContext::set_target(None, None);
            // The first try of a request determines its tenants, and some of them may have no matching jobs left.
            let earlier = |row: &&RedriveRow| row.what.id == redrive.id;
            let earlier = self
                .raft()
                .read(|core| core.redrives().find(earlier)?.what.tenants.clone());
            let jobs = redrive.jobs.clone();
            let probe = move |store: &StateStore| {
                let mut affected = Vec::new();
                for tenant in tenants {
                    let (found, more) = store.history_list(tenant, &jobs, None, 1, PROBED_MAX)?;
                    affected.extend((!found.is_empty() || more.is_some()).then_some(tenant));
                }
                Ok(affected)
            };
            let affected = match earlier {
                Some(affected) => affected,
                None => self.read_history(caller.deadline, probe).await?,
            };
            if affected.len() > TENANTS_MAX {
                let given = format!("a pattern for {} tenants with matching jobs", affected.len());
                let allowed = format!("at most {TENANTS_MAX} such tenants; use a longer prefix");
                return Err(Violation::new(Reason::OutOfRange, "tenants", given, allowed).into());
            }
            (redrive.tenant, redrive.tenants) = (pattern.into(), Some(affected));
        }
        self.propose_admin(DeadCommand::Redrive(Box::new(redrive)).into(), caller)
            .await
    }

    pub(crate) async fn list_redrives(
        &self,
        caller: Caller,
        _: v1::ListRedrivesRequest,
    ) -> Result<v1::ListRedrivesResponse, Error> {
        self.linearize(caller.deadline).await?;
        let tenant = self.tenant_id(&caller.tenant, caller.deadline).await?;
        let reads_all = caller.access.check_all(Right::Read).is_ok();
        let (mut rows, time) = self.raft().read(|core| {
            let own = core
                .redrives()
                .filter(|row| row.tenant == tenant || (reads_all && row.what.tenants.is_some()));
            (own.cloned().collect::<Vec<_>>(), TimeOfDay(core.clock_offset()))
        });
        rows.sort_by_key(|row| (row.begun_at, row.what.id));
        let describe = |row: &RedriveRow| {
            let remaining = row.remaining.iter().take(LISTED_TENANTS_MAX);
            v1::Redrive {
                remaining_tenants: remaining.map(|(tenant, _)| self.tenant_name(*tenant)).collect(),
                ..redrive_to_proto(row, time)
            }
        };
        Ok(v1::ListRedrivesResponse {
            redrives: rows.iter().map(describe).collect(),
        })
    }

    pub(crate) async fn stop_redrive(
        &self,
        caller: Caller,
        request: v1::StopRedriveRequest,
    ) -> Result<v1::StopRedriveResponse, Error> {
        let id = RedriveId::from_str_radix(&request.id, 16).ok();
        let id = id
            .filter(|id| name(*id) == request.id.to_ascii_lowercase())
            .ok_or_else(|| {
                let allowed = "a redrive id from `muster dead redrives`";
                Violation::new(Reason::IdInvalid, "id", validate::shown(&request.id), allowed)
            })?;
        self.linearize(caller.deadline).await?;
        let by_pattern = |row: &RedriveRow| row.what.id == id && row.what.tenants.is_some();
        if self.raft().read(|core| core.redrives().any(by_pattern)) {
            caller.access.check_all(Right::Operate)?;
            AuditContext::set_target(None, None);
        }
        let tenant = caller.tenant.clone();
        self.propose_admin(DeadCommand::StopRedrive { tenant, id }.into(), caller)
            .await?;
        Ok(v1::StopRedriveResponse {})
    }
}

pub(super) fn name(id: RedriveId) -> String {
    format!("{id:016x}")
}

fn redrive_to_proto(row: &RedriveRow, time: TimeOfDay) -> v1::Redrive {
    v1::Redrive {
        id: name(row.what.id),
        jobs: Some(ended_jobs(&row.what.jobs, time)),
        rate: row.what.rate.map(convert::rate),
        limit: row.what.limit,
        revived: row.revived,
        not_revived: row.left,
        waits: row.waits.to_string(),
        begun_at: time.of(row.begun_at),
        ended_at: time.of(row.ended_at),
        stopped: row.stopped,
        replay: row.what.replay,
        skipped: row.skipped.iter().map(skipped).collect(),
        tenants: row
            .what
            .tenants
            .as_ref()
            .map_or_default(|_| row.what.tenant.to_string()),
        remaining_tenants: Vec::new(),
        remaining_tenant_count: row.remaining.len() as u64,
        warnings: warnings_to_proto(&row.warnings),
    }
}

fn skipped(skipped: &ReasonCount) -> v1::SkippedJobs {
    v1::SkippedJobs {
        reason: skipped.reason.to_string(),
        jobs: skipped.jobs,
        job_id: skipped.job.to_string(),
        message: skipped.message.to_string(),
    }
}

fn ended_jobs(filter: &JobFilter, time: TimeOfDay) -> v1::EndedJobs {
    let text = |name: &Option<muster_core::Name>| name.as_deref().unwrap_or_default().to_owned();
    v1::EndedJobs {
        queue: text(&filter.queue),
        kind: text(&filter.kind),
        states: filter.states.iter().map(|state| convert::state(*state)).collect(),
        ended_from: time.of(filter.ended_from),
        ended_before: time.of(filter.ended_before),
        tag: text(&filter.tag),
        correlation_id: text(&filter.correlation),
        group: group_name(filter.group),
        not_redriven: filter.unrevived,
        as_of: filter.as_of,
        batch: convert::id(filter.batch),
        parent: convert::id(filter.parent),
        origin: filter.origin.map_or(0, convert::origin),
    }
}
