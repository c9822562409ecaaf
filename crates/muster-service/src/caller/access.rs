//! The permissions of the caller of a request.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::SystemTime;

use futures::{Stream, StreamExt};
use muster_core::{
    AttemptOutcome, AttemptReport, AuditedCall, Core, Feature, Grant, KeyId, Name, Note, Provisioning, RequestId,
    Right, Role, TenantId,
};
use muster_proto::v1;

use crate::caller::ResponseStream;
use crate::caller::audit_context::{RpcDeclaration, describe_request};
use crate::caller::guard::Guard;
use crate::errors::{Error, StreamError};

/// The permissions of a caller. Attached to every admitted request.
#[derive(Clone)]
pub struct Access {
    /// The tenant that the call is for.
    pub(crate) tenant: Name,
    /// The authenticated caller. `None` if no authentication was required, in which case everything is permitted.
    holder: Option<Principal>,
    /// The id of `tenant` when the authenticated caller was admitted. After a purge, the name may belong to a different
    /// tenant.
    owner: Option<TenantId>,
    origin: Origin,
}

/// An authenticated caller.
#[derive(Clone)]
pub(crate) struct Principal {
    pub(crate) credential: Credential,
    /// The caller's display name, as shown in the audit log.
    pub(crate) name: Name,
    /// The issuer and subject of the caller's token, if it authenticated with an identity provider.
    pub(crate) account: Option<(Name, Name)>,
    pub(crate) grants: Arc<[Grant]>,
    pub(crate) guard: Arc<Guard>,
}

/// The RPC that was called, and the source of the call.
#[derive(Clone)]
pub(crate) struct Origin {
    /// The RPC, or `None` if it is not part of Muster's API.
    pub(crate) call: Option<Arc<RpcDeclaration>>,
    /// The caller's address, or `None` for a local connection without an IP address.
    pub(crate) from: Option<IpAddr>,
    /// Whether the call arrived through the Unix socket in the data directory.
    pub(crate) local: bool,
}

impl Origin {
    /// Returns the audit record of the call, without the details of its request.
    pub(crate) fn audited(&self, tenant: &Name, holder: Option<&Principal>) -> AuditedCall {
        let unknown = if self.local { "admin.sock" } else { "local" };
        let right = self.call.as_ref().and_then(|call| call.right);
        let key = match holder.map(|holder| holder.credential) {
            Some(Credential::Key(key)) => key,
            _ => 0,
        };
        AuditedCall {
            action: self.call.as_ref().map_or_else(|| "".into(), |call| call.name.clone()),
            key,
            caller: holder.map_or_else(|| unknown.into(), |holder| holder.name.clone()),
            from: self.from.map_or_else(|| "".into(), |from| from.to_string().into()),
            tenant: if right.is_some_and(Right::is_of_cluster) {
                "*".into()
            } else {
                tenant.clone()
            },
            object: "".into(),
            detail: "".into(),
            request: "".into(),
            account: holder.and_then(|holder| holder.account.clone()),
        }
    }
}

/// The credential that a caller presented, which determines how long its access lasts.
#[derive(Clone, Copy)]
pub(crate) enum Credential {
    /// An API key, valid until it is revoked or expires.
    Key(KeyId),
    /// A token, valid until the given time.
    Token(SystemTime),
    /// A client certificate, valid for the lifetime of the connection.
    Certificate,
}

impl Access {
    /// Creates unrestricted access for a caller that did not have to authenticate.
    pub(crate) fn open(tenant: Name, origin: Origin) -> Self {
        Self {
            tenant,
            holder: None,
            owner: None,
            origin,
        }
    }

    /// Creates the access of an authenticated caller.
    pub(crate) fn authenticated(core: &Core, tenant: Name, holder: Principal, origin: Origin) -> Self {
        Self {
            owner: core.tenant_id(&tenant),
            tenant,
            holder: Some(holder),
            origin,
        }
    }

    /// Returns the tenant of the call.
    pub fn tenant(&self) -> &Name {
        &self.tenant
    }

    /// Returns the id that `tenant` had when the call was admitted. Returns `None` if it is not the tenant of the call,
    /// or the caller is not authenticated.
    pub(crate) fn owner(&self, tenant: &Name) -> Option<TenantId> {
        self.owner.filter(|_| *tenant == self.tenant)
    }

    /// Returns the audit record of the call, without the details of its request.
    pub(crate) fn audited(&self) -> AuditedCall {
        self.origin.audited(&self.tenant, self.holder.as_ref())
    }

    /// Returns whether the call requires a right whose use is recorded in the audit log.
    pub(crate) fn is_audited(&self) -> bool {
        let right = self.origin.call.as_ref().and_then(|call| call.right);
        right.is_some_and(Right::is_audited)
    }

    /// Returns the audit record of the call with the details of its request, or `None` if the call is not audited.
    pub(crate) fn audited_with(&self, encode_request: &dyn Fn() -> Vec<u8>, id: RequestId) -> Option<AuditedCall> {
        let declared = self.origin.call.as_ref().filter(|_| self.is_audited())?;
        let mut call = self.audited();
        call.request = id.to_string().into();
        if let Some(kind) = &declared.request {
            let (object, detail) = describe_request(kind, &encode_request());
            // Managing a tenant is a cluster-level call, so file the record under the tenant that the request names.
            if matches!(declared.right, Some(Right::CreateTenants | Right::ManageTenants)) && !object.is_empty() {
                call.tenant = object.as_str().into();
            }
            (call.object, call.detail) = (object.into(), detail.into());
        }
        Some(call)
    }

    /// Fails unless the caller was authorised for the RPC `method`. Authorisation checks only the right of one RPC, so
    /// its result must not be used for another.
    pub(crate) fn check_admitted_for(&self, method: &str) -> Result<(), Error> {
        match &self.origin.call {
            Some(call) if &*call.name == method => Ok(()),
            _ => Err(Error::Internal(format!("the caller was not authorised for {method}"))),
        }
    }

    /// Returns whether the caller is authenticated.
    pub fn is_authenticated(&self) -> bool {
        self.holder.is_some()
    }

    /// Returns the display name of an authenticated caller.
    pub(crate) fn name(&self) -> Option<&Name> {
        self.holder.as_ref().map(|holder| &holder.name)
    }

    /// Returns the caller's rights in the tenant of the call.
    pub(crate) fn rights(&self) -> Vec<v1::Right> {
        let may = |right: Right| {
            if right.is_of_cluster() {
                self.check_all(right).is_ok()
            } else {
                self.check(right, &self.tenant).is_ok()
            }
        };
        (1..)
            .map_while(|number| v1::Right::try_from(number).ok())
            .filter(|declared| right(*declared).is_some_and(may))
            .collect()
    }

    /// Checks that the caller has a right in a tenant that the request names. A tenant in which the caller has no role
    /// is reported as not found.
    pub(crate) fn check(&self, right: Right, tenant: &Name) -> Result<(), Error> {
        let Some(holder) = &self.holder else { return Ok(()) };
        let id = holder.guard.raft().read(|core| core.tenant_id(tenant));
        let role = role_in(&holder.grants, id).ok_or_else(|| Error::TenantNotFound(tenant.clone()))?;
        permit(role, right, tenant)
    }

    /// Returns whether responses to the caller may include payloads and results.
    pub(crate) fn sees_payloads(&self) -> bool {
        self.check(Right::ReadPayloads, &self.tenant).is_ok()
    }

    /// Checks that the caller has a right in all tenants.
    pub(crate) fn check_all(&self, right: Right) -> Result<(), Error> {
        match self.holder.as_ref().map(|holder| &holder.grants[..]) {
            None => Ok(()),
            Some([Grant { tenant: None, role }]) => permit(*role, right, &"*".into()),
            Some(_) => Err(Error::NotPermitted {
                right,
                role: None,
                tenant: "*".into(),
            }),
        }
    }

    /// Counts the live jobs in the tenants whose jobs the caller may read.
    pub(crate) fn readable_jobs(&self, core: &Core) -> muster_core::LiveCounts {
        let Some(holder) = self.holder.as_ref().filter(|_| self.check_all(Right::Read).is_err()) else {
            return core.live();
        };
        let granted = holder.grants.iter().filter_map(|grant| grant.tenant);
        let tenants: std::collections::BTreeSet<_> = granted.filter(|tenant| self.may(Right::Read, *tenant)).collect();
        let mut sum = muster_core::LiveCounts::default();
        for live in tenants.into_iter().filter_map(|tenant| Some(core.tenant(tenant)?.live)) {
            sum.scheduled += live.scheduled;
            sum.blocked += live.blocked;
            sum.available += live.available;
            sum.running += live.running;
            sum.retrying += live.retrying;
        }
        sum
    }

    /// Returns the restrictions on new tenants if the caller has a provisioning key.
    pub(crate) fn provisioning(&self) -> Option<Box<Provisioning>> {
        let holder = self.holder.as_ref()?;
        let Credential::Key(key) = holder.credential else {
            return None;
        };
        holder.guard.raft().read(|core| core.key(key)?.provisioning.clone())
    }

    /// Lets a worker's throttle reports close shared limiters, if it may run the jobs of all tenants.
    pub(crate) fn extend_throttles(&self, raft: &muster_raft::Raft, reports: &mut [AttemptReport]) {
        for report in reports {
            if let AttemptOutcome::Throttled { shared, .. } = &mut report.outcome {
                *shared = self.check_all(Right::Work).is_ok() && raft.read(|core| core.has(Feature::SharedLimits));
            }
        }
    }

    /// Returns whether the caller has any role in the tenant.
    pub(crate) fn has_role(&self, tenant: TenantId) -> bool {
        let holder = self.holder.as_ref();
        holder.is_none_or(|holder| role_in(&holder.grants, Some(tenant)).is_some())
    }

    /// Returns whether the caller has a right in the tenant.
    pub(crate) fn may(&self, right: Right, tenant: TenantId) -> bool {
        let Some(holder) = &self.holder else { return true };
        role_in(&holder.grants, Some(tenant)).is_some_and(|role| role.has(right))
    }

    /// Removes and returns a worker's attempt reports for jobs of tenants in which the caller lacks the `Work` right.
    /// Such jobs are treated as nonexistent.
    pub(crate) fn take_foreign(&self, reports: &mut Vec<AttemptReport>) -> Vec<AttemptReport> {
        let Some(holder) = &self.holder else { return Vec::new() };
        if reports.is_empty() || self.check_all(Right::Work).is_ok() {
            return Vec::new();
        }
        let mut is_foreign = self
            .are_foreign(holder.guard.raft(), reports.iter().map(|report| report.job))
            .into_iter();
        reports.extract_if(.., |_| is_foreign.next() != Some(false)).collect()
    }

    /// Silently drops a worker's heartbeats and progress updates for jobs of tenants in which the caller lacks the
    /// `Work` right.
    pub(crate) fn drop_foreign_notes(&self, notes: &mut Vec<Note>) {
        let Some(holder) = &self.holder else { return };
        if notes.is_empty() || self.check_all(Right::Work).is_ok() {
            return;
        }
        let mut is_foreign = self
            .are_foreign(holder.guard.raft(), notes.iter().map(|note| note.job))
            .into_iter();
        notes.retain(|_| is_foreign.next() == Some(false));
    }

    /// Returns for each job whether it belongs to a tenant in which the caller lacks the `Work` right. Running jobs are
    /// resident, so only a stale report can cause a read from the disk. If that fails, the result is empty.
    fn are_foreign(&self, raft: &muster_raft::Raft, jobs: impl Iterator<Item = muster_core::JobId>) -> Vec<bool> {
        let states = raft.read(|core| core.job_states(jobs)).resolve().unwrap_or_default();
        states
            .into_iter()
            .map(|job| job.is_some_and(|(owner, _)| !self.may(Right::Work, owner)))
            .collect()
    }

    /// Returns whether the caller may give these roles to an API key. A caller cannot grant a right that it does not
    /// have.
    pub(crate) fn may_grant(&self, grants: &[Grant]) -> bool {
        let Some(holder) = &self.holder else { return true };
        grants.iter().all(|grant| {
            let own = role_in(&holder.grants, grant.tenant);
            own.is_some_and(|own| own.has(Right::ManageKeys) && grant.role.rights().iter().all(|right| own.has(*right)))
        })
    }

    /// Returns whether the caller has `right` in the tenant of every grant, which it needs to view or change a key with
    /// these grants.
    pub(crate) fn covers(&self, right: Right, grants: &[Grant]) -> bool {
        let Some(holder) = &self.holder else { return true };
        let has = |grant: &Grant| role_in(&holder.grants, grant.tenant).is_some_and(|role| role.has(right));
        grants.iter().all(has)
    }

    /// Waits until the caller's credential is revoked or expires, and returns the corresponding error. Never completes
    /// if the caller has neither a key nor a token.
    pub(crate) async fn credential_invalidated(self) -> Error {
        match self.holder.map(|holder| (holder.credential, holder.guard)) {
            Some((Credential::Key(key), guard)) => guard.key_invalidated(key).await,
            Some((Credential::Token(until), _)) => {
                let left = until.duration_since(SystemTime::now()).unwrap_or_default();
                tokio::time::sleep(left).await;
                Error::TokenExpired
            }
            Some((Credential::Certificate, _)) | None => std::future::pending().await,
        }
    }

    /// Forwards a response stream while the caller's credential is valid, and then ends it with an error.
    pub(crate) fn while_authorized<T: Send + 'static>(
        &self,
        responses: impl Stream<Item = Result<T, StreamError>> + Send + 'static,
    ) -> ResponseStream<T> {
        if self.holder.is_none() {
            return responses.boxed();
        }
        let open = (responses.boxed(), Box::pin(self.clone().credential_invalidated()));
        futures::stream::unfold(Some(open), |open| async move {
            let (mut responses, mut ended) = open?;
            tokio::select! {
                biased;
                error = &mut ended => Some((Err(error.into()), None)),
                response = responses.next() => Some((response?, Some((responses, ended)))),
            }
        })
        .boxed()
    }
}

/// Returns the role that the grants give in a tenant, or in all tenants if `tenant` is `None`.
pub(crate) fn role_in(grants: &[Grant], tenant: Option<TenantId>) -> Option<Role> {
    let grant = grants
        .iter()
        .find(|grant| grant.tenant.is_none() || tenant.is_some() && grant.tenant == tenant);
    grant.map(|grant| grant.role)
}

pub(crate) fn permit(role: Role, right: Right, tenant: &Name) -> Result<(), Error> {
    if role.has(right) {
        return Ok(());
    }
    Err(Error::NotPermitted {
        right,
        role: Some(role),
        tenant: tenant.clone(),
    })
}

/// Converts a right from its protobuf declaration. `None` means that no role has the right.
pub(crate) fn right(declared: v1::Right) -> Option<Right> {
    Some(match declared {
        v1::Right::Unspecified => return None,
        v1::Right::Find => Right::Find,
        v1::Right::Read => Right::Read,
        v1::Right::ReadPayloads => Right::ReadPayloads,
        v1::Right::Enqueue => Right::Enqueue,
        v1::Right::Automate => Right::Automate,
        v1::Right::Cancel => Right::Cancel,
        v1::Right::Work => Right::Work,
        v1::Right::Operate => Right::Operate,
        v1::Right::Limit => Right::Limit,
        v1::Right::ReadKeys => Right::ReadKeys,
        v1::Right::ManageKeys => Right::ManageKeys,
        v1::Right::ReadCluster => Right::ReadCluster,
        v1::Right::CreateTenants => Right::CreateTenants,
        v1::Right::ManageTenants => Right::ManageTenants,
        v1::Right::ManageCluster => Right::ManageCluster,
        v1::Right::Audit => Right::Audit,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn admitted_for(method: Option<&str>) -> Access {
        let call = method.map(|name| {
            Arc::new(RpcDeclaration {
                name: name.into(),
                right: Some(Right::Read),
                request: None,
            })
        });
        let origin = Origin {
            call,
            from: None,
            local: false,
        };
        Access::open("default".into(), origin)
    }

    #[test]
    fn access_is_valid_only_for_the_admitted_rpc() {
        assert!(admitted_for(Some("GetJob")).check_admitted_for("GetJob").is_ok());
        assert!(admitted_for(Some("GetJob")).check_admitted_for("PurgeTenant").is_err());
        assert!(admitted_for(None).check_admitted_for("GetJob").is_err());
    }
}
