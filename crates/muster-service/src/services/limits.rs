//! `LimitService`: sets, deletes, lists and explains limit rules, and reopens keys that workers reported as throttled.

use std::collections::BTreeMap;

use muster_core::{
    Command, Core, Feature, LimitLevel, LimitRule, LimitSelector, LimitUse, LimiterView, Name, Reply, Right, TenantId,
};
use muster_proto::v1;

use crate::api::{Api, unexpected};
use crate::bounds::EXPLAINED_JOBS_MAX;
use crate::caller::Caller;
use crate::caller::audit_context::AuditContext;
use crate::convert::{self, TimeOfDay};
use crate::errors::Error;
use crate::validate;

/// The maximum number of limiters or leases examined per acquisition of the state lock.
const ITEMS_PER_LOCK: usize = 2_000;
/// The maximum number of state lock acquisitions for finding the running jobs that count against a limit. If that is
/// not enough, the list is incomplete.
const HOLDER_SCANS_MAX: usize = 50;

/// Returns the tenant of a limit rule that applies to exactly one tenant.
fn owner(selector: &LimitSelector) -> Option<Name> {
    let tenants = &selector.tenants;
    (!tenants.is_empty() && !tenants.ends_with('*')).then(|| tenants.clone())
}

impl Api {
    pub(crate) async fn set_limit(
        &self,
        caller: Caller,
        request: v1::SetLimitRequest,
    ) -> Result<v1::SetLimitResponse, Error> {
        let rule = validate::limit(request.limit, &caller.tenant)?;
        check_may_change(&caller, &rule.selector)?;
        AuditContext::set_target(owner(&rule.selector), None);
        let answer = v1::SetLimitResponse {
            limit: Some(convert::limit(&rule, None)),
        };
        self.propose_admin(Command::SetLimit(Box::new(rule)), caller).await?;
        Ok(answer)
    }

    pub(crate) async fn delete_limit(
        &self,
        caller: Caller,
        request: v1::DeleteLimitRequest,
    ) -> Result<v1::DeleteLimitResponse, Error> {
        let selector = validate::selector(
            request.level,
            &request.tenants,
            &request.names,
            &caller.tenant,
            request.shared,
        )?;
        check_may_change(&caller, &selector)?;
        AuditContext::set_target(owner(&selector), None);
        self.linearize(caller.deadline).await?;
        // A retry finds no rule to delete, but must succeed like the original request.
        if self
            .raft()
            .read(|core| core.limit(&selector).is_none() && !core.has_applied_request(caller.request))
        {
            return Err(Error::LimitNotFound(selector));
        }
        self.propose_admin(Command::DeleteLimit(selector), caller).await?;
        Ok(v1::DeleteLimitResponse {})
    }

    pub(crate) async fn list_limits(
        &self,
        caller: Caller,
        request: v1::ListLimitsRequest,
    ) -> Result<v1::ListLimitsResponse, Error> {
        if request.all_tenants {
            caller.access.check_all(Right::Read)?;
        }
        self.linearize(caller.deadline).await?;
        let tenant = self.tenant_id(&caller.tenant, caller.deadline).await?;
        let sees_totals = caller.access.check_all(Right::Read).is_ok();
        let mut rules = self.raft().read(Core::limits);
        let spans_tenants = |rule: &LimitRule| request.all_tenants || (rule.selector.shared && sees_totals);
        rules.retain(|rule| spans_tenants(rule) || Core::limit_concerns(&rule.selector, &caller.tenant));
        let uses_if = |is_needed: bool, tenant| {
            if is_needed {
                self.limit_uses(tenant)
            } else {
                BTreeMap::new()
            }
        };
        let totals = uses_if(rules.iter().any(spans_tenants), None);
        let own = uses_if(!request.all_tenants, Some(tenant));
        let limits = rules.iter().map(|rule| {
            let is_visible = sees_totals || rule.selector.level != LimitLevel::Cluster;
            let sum = if spans_tenants(rule) { &totals } else { &own }.get(&rule.selector);
            convert::limit(rule, Some(sum.filter(|_| is_visible).copied().unwrap_or_default()))
        });
        let (shared_limits, limits) = limits.partition(|limit| limit.shared);
        Ok(v1::ListLimitsResponse { limits, shared_limits })
    }

    /// Sums the running and waiting jobs under each limit rule, holding the state lock only briefly so that applying
    /// entries is not delayed.
    fn limit_uses(&self, tenant: Option<TenantId>) -> BTreeMap<LimitSelector, LimitUse> {
        let mut sums: BTreeMap<LimitSelector, LimitUse> = BTreeMap::new();
        let mut from = 0;
        loop {
            let part = self.raft().read(|core| core.limit_uses(tenant, from, ITEMS_PER_LOCK));
            for (selector, part) in part.uses {
                let sum = sums.entry(selector).or_default();
                sum.names += part.names;
                sum.running += part.running;
                sum.waiting += part.waiting;
                sum.closed += part.closed;
            }
            match part.next {
                Some(next) => from = next,
                None => return sums,
            }
        }
    }

    pub(crate) async fn explain_limit(
        &self,
        caller: Caller,
        request: v1::ExplainLimitRequest,
    ) -> Result<v1::ExplainLimitResponse, Error> {
        let level = validate::level("level", request.level)?;
        let name = validate::limiter_name(level, "name", &request.name)?;
        self.linearize(caller.deadline).await?;
        let tenant = self.tenant_id(&caller.tenant, caller.deadline).await?;
        // The jobs of the cluster's limiter belong to all tenants.
        let shows_jobs = level != LimitLevel::Cluster || caller.access.check_all(Right::Read).is_ok();
        let most = if shows_jobs { EXPLAINED_JOBS_MAX } else { 0 };
        let mut view = self
            .raft()
            .read(|core| core.limiter(level, tenant, &name, most))
            .ok_or_else(|| Error::TenantNotFound(caller.tenant.clone()))?;
        if !shows_jobs {
            (view.running, view.waiting) = (0, 0);
        }
        let holders = if view.running == 0 {
            Vec::new()
        } else {
            self.holders(level, tenant, &name, EXPLAINED_JOBS_MAX)
        };
        Ok(v1::ExplainLimitResponse {
            shared: self.explain_shared_limits(&caller, level, tenant, &name, &holders),
            ..explanation(&view, holders, self.time_of_day())
        })
    }

    /// Describes the shared limiters of a name. `holders` are the tenant's running jobs with that name.
    fn explain_shared_limits(
        &self,
        caller: &Caller,
        level: LimitLevel,
        tenant: TenantId,
        name: &Name,
        holders: &[String],
    ) -> Vec<v1::ExplainLimitResponse> {
        let views_of =
            |tenant| (self.raft()).read(|core| core.shared_limiters(level, tenant, name, EXPLAINED_JOBS_MAX));
        let own = views_of(Some(tenant));
        let shown = match caller.access.check_all(Right::Read) {
            Ok(()) => views_of(None),
            Err(_) => own.clone(),
        };
        let explain = |mut view: LimiterView| {
            let own = own.iter().find(|own| own.rules == view.rules);
            view.waiters = own.map_or_default(|own| own.waiters.clone());
            explanation(&view, own.map_or_default(|_| holders.to_vec()), self.time_of_day())
        };
        shown.into_iter().map(explain).collect()
    }

    /// Returns the ids of up to `most` running jobs that count against the limit with this level and name.
    pub(crate) fn holders(&self, level: LimitLevel, tenant: TenantId, name: &Name, most: usize) -> Vec<String> {
        let mut holders = Vec::new();
        let mut after = None;
        for _ in 0..HOLDER_SCANS_MAX {
            let left = most - holders.len();
            let (found, next) = self
                .raft()
                .read(|core| core.holders(level, tenant, name, after, left, ITEMS_PER_LOCK));
            holders.extend(found.into_iter().map(|job| job.to_string()));
            after = next;
            if after.is_none() || holders.len() >= most {
                break;
            }
        }
        holders
    }

    pub(crate) async fn open_limit_key(
        &self,
        caller: Caller,
        request: v1::OpenLimitKeyRequest,
    ) -> Result<v1::OpenLimitKeyResponse, Error> {
        let key = validate::limit_key("key", &request.key)?;
        let tenant = caller.tenant.clone();
        let shared = caller.access.check_all(Right::Operate).is_ok() && self.has(Feature::SharedLimits);
        self.propose_admin(Command::OpenKey { tenant, key, shared }, caller)
            .await?;
        Ok(v1::OpenLimitKeyResponse {})
    }

    /// Proposes an administrative command whose reply carries no data.
    pub(crate) async fn propose_admin(&self, command: Command, caller: Caller) -> Result<(), Error> {
        match self.propose_once(caller.request, command, caller.deadline).await? {
            Reply::Done => Ok(()),
            other => Err(unexpected(&other)),
        }
    }
}

/// Checks that the caller may change a limit. A queue, kind or key limit in one tenant needs the `Limit` right in that
/// tenant. A limit on a whole tenant, on several tenants or on the cluster needs that right in all tenants. Only a
/// cluster administrator may change a shared limit.
fn check_may_change(caller: &Caller, selector: &LimitSelector) -> Result<(), Error> {
    if selector.shared {
        return caller.access.check_all(Right::ManageTenants);
    }
    let is_within = !matches!(selector.level, LimitLevel::Cluster | LimitLevel::Tenant);
    if is_within && !selector.tenants.contains('*') {
        return caller.access.check(Right::Limit, &selector.tenants);
    }
    caller.access.check_all(Right::Limit)
}

fn explanation(view: &LimiterView, holders: Vec<String>, time: TimeOfDay) -> v1::ExplainLimitResponse {
    use v1::explain_limit_response::State;
    let texts = |jobs: &[muster_core::JobId]| jobs.iter().map(ToString::to_string).collect();
    let state = if view.paused {
        State::Paused
    } else if view.throttled_until > view.shut_until {
        State::Throttled
    } else if view.shut_until > 0 {
        State::Shut
    } else if view.full {
        State::Full
    } else {
        State::Open
    };
    v1::ExplainLimitResponse {
        rules: view.rules.iter().map(|rule| convert::limit(rule, None)).collect(),
        tokens: view.tokens,
        running: view.running,
        waiting: view.waiting,
        state: state.into(),
        opens_at: time.of(match state {
            State::Full => view.ends_about,
            _ => view.throttled_until.max(view.shut_until),
        }),
        holders,
        waiters: texts(&view.waiters),
        too_costly: texts(&view.too_costly),
        shared: Vec::new(),
    }
}
