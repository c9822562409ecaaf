//! The permissions of the caller of a request.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::SystemTime;

use futures::{Stream, StreamExt};
use muster_core::{AttemptReport, AuditedCall, Core, Grant, KeyId, Name, Note, RequestId, Right, Role, TenantId};
use muster_proto::v1;

use crate::caller::Answers;
use crate::caller::audit_context::{Declared, described};
use crate::caller::guard::Guard;
use crate::errors::{Error, StreamError};

/// What a caller may do. Put into each request that is let in.
#[derive(Clone)]
pub struct Access {
    /// The tenant that the call is for.
    pub(crate) tenant: Name,
    /// `None`: nobody asked who it is, so it may do everything.
    holder: Option<Principal>,
    /// Who had the tenant's name when a holder was let in. After a purge that may be another one's.
    owner: Option<TenantId>,
    origin: Origin,
}

/// Somebody who is known.
#[derive(Clone)]
pub(crate) struct Principal {
    pub(crate) proof: Proof,
    /// For people.
    pub(crate) name: Name,
    /// The issuer and subject of a token.
    pub(crate) account: Option<(Name, Name)>,
    pub(crate) grants: Arc<[Grant]>,
    pub(crate) guard: Arc<Guard>,
}

/// What was called, and from where.
#[derive(Clone)]
pub(crate) struct Origin {
    /// `None`: it is no call of ours.
    pub(crate) call: Option<Arc<Declared>>,
    /// `None`: from this machine.
    pub(crate) from: Option<IpAddr>,
    /// Through the socket in the data directory.
    pub(crate) local: bool,
}

impl Origin {
    /// What the audit log says of the call, without its request.
    pub(crate) fn audited(&self, tenant: &Name, holder: Option<&Principal>) -> AuditedCall {
        let unknown = if self.local { "admin.sock" } else { "local" };
        let right = self.call.as_ref().and_then(|call| call.right);
        let key = match holder.map(|holder| holder.proof) {
            Some(Proof::Key(key)) => key,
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

/// What somebody has shown, which says how long it counts.
#[derive(Clone, Copy)]
pub(crate) enum Proof {
    /// Until it is revoked or expires.
    Key(KeyId),
    /// A token, until then.
    Token(SystemTime),
    /// As long as the connection.
    Certificate,
}

impl Access {
    /// Of a caller whom nobody asked who it is.
    pub(crate) fn open(tenant: Name, origin: Origin) -> Self {
        Self {
            tenant,
            holder: None,
            owner: None,
            origin,
        }
    }

    /// Of somebody who is known.
    pub(crate) fn of_holder(core: &Core, tenant: Name, holder: Principal, origin: Origin) -> Self {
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

    /// Who had this name when the call began, if that is known.
    pub(crate) fn owner(&self, tenant: &Name) -> Option<TenantId> {
        self.owner.filter(|_| *tenant == self.tenant)
    }

    /// What the audit log says of the call, without its request.
    pub(crate) fn audited(&self) -> AuditedCall {
        self.origin.audited(&self.tenant, self.holder.as_ref())
    }

    /// Whether the call leaves a record, whatever comes of it.
    pub(crate) fn is_audited(&self) -> bool {
        let right = self.origin.call.as_ref().and_then(|call| call.right);
        right.is_some_and(Right::is_audited)
    }

    /// What the audit log says of the call with this request, if it leaves a record.
    pub(crate) fn audited_with(&self, encode_request: &dyn Fn() -> Vec<u8>, id: RequestId) -> Option<AuditedCall> {
        let declared = self.origin.call.as_ref().filter(|_| self.is_audited())?;
        let mut call = self.audited();
        call.request = id.to_string().into();
        if let Some(kind) = &declared.request {
            let (object, detail) = described(kind, &encode_request());
            // Who changes a tenant calls for the cluster.
            if declared.right == Some(Right::ManageTenants) && !object.is_empty() {
                call.tenant = object.as_str().into();
            }
            (call.object, call.detail) = (object.into(), detail.into());
        }
        Some(call)
    }

    /// Fails unless the guard admitted the caller for this RPC. The guard checks only the right that the admitted RPC requires.
    pub(crate) fn check_admitted_for(&self, method: &str) -> Result<(), Error> {
        match &self.origin.call {
            Some(call) if &*call.name == method => Ok(()),
            _ => Err(Error::Internal(format!("the caller was not authorised for {method}"))),
        }
    }

    /// True if the caller has shown who it is.
    pub fn is_known(&self) -> bool {
        self.holder.is_some()
    }

    /// Who it is, for people.
    pub(crate) fn name(&self) -> Option<&Name> {
        self.holder.as_ref().map(|holder| &holder.name)
    }

    /// What the caller may do in the tenant of the call.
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

    /// Whether the caller may do this in a tenant that the message of the call names. A tenant in which it has no role is as if it did
    /// not exist.
    pub(crate) fn check(&self, right: Right, tenant: &Name) -> Result<(), Error> {
        let Some(holder) = &self.holder else { return Ok(()) };
        let id = holder.guard.raft().read(|core| core.tenant_id(tenant));
        let role = role_in(&holder.grants, id).ok_or_else(|| Error::TenantNotFound(tenant.clone()))?;
        permit(role, right, tenant)
    }

    /// Whether answers to it may have payloads and results.
    pub(crate) fn sees_payloads(&self) -> bool {
        self.check(Right::ReadPayloads, &self.tenant).is_ok()
    }

    /// Whether it may do this in all tenants.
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

    /// Whether it has any role in the tenant with this id.
    pub(crate) fn has_role(&self, tenant: TenantId) -> bool {
        let holder = self.holder.as_ref();
        holder.is_none_or(|holder| role_in(&holder.grants, Some(tenant)).is_some())
    }

    /// Whether it may do this in the tenant with this id.
    pub(crate) fn may(&self, right: Right, tenant: TenantId) -> bool {
        let Some(holder) = &self.holder else { return true };
        role_in(&holder.grants, Some(tenant)).is_some_and(|role| role.has(right))
    }

    /// Takes out reports about jobs of tenants for which the caller runs none: they are as if they did not exist.
    pub(crate) fn take_foreign(&self, reports: &mut Vec<AttemptReport>) -> Vec<AttemptReport> {
        let Some(holder) = &self.holder else { return Vec::new() };
        if reports.is_empty() || self.check_all(Right::Work).is_ok() {
            return Vec::new();
        }
        let is_foreign = |core: &Core, report: &AttemptReport| {
            let owner = core.owner_of(report.job);
            owner.is_some_and(|owner| !self.may(Right::Work, owner))
        };
        holder
            .guard
            .raft()
            .read(|core| reports.extract_if(.., |report| is_foreign(core, report)).collect())
    }

    /// The same for what such jobs are said to say. Nobody is told.
    pub(crate) fn drop_foreign_notes(&self, notes: &mut Vec<Note>) {
        let Some(holder) = &self.holder else { return };
        if notes.is_empty() || self.check_all(Right::Work).is_ok() {
            return;
        }
        let of_others = |core: &Core, note: &Note| {
            let owner = core.owner_of(note.job);
            owner.is_some_and(|owner| !self.may(Right::Work, owner))
        };
        holder
            .guard
            .raft()
            .read(|core| notes.retain(|note| !of_others(core, note)));
    }

    /// Whether it may hand on these grants: nobody gives a right that he does not have.
    pub(crate) fn may_give(&self, grants: &[Grant]) -> bool {
        let Some(holder) = &self.holder else { return true };
        grants.iter().all(|grant| {
            let own = role_in(&holder.grants, grant.tenant);
            own.is_some_and(|own| own.has(Right::ManageKeys) && grant.role.rights().iter().all(|right| own.has(*right)))
        })
    }

    /// Whether it may see, or change, keys with these grants.
    pub(crate) fn covers(&self, right: Right, grants: &[Grant]) -> bool {
        let Some(holder) = &self.holder else { return true };
        let has = |grant: &Grant| role_in(&holder.grants, grant.tenant).is_some_and(|role| role.has(right));
        grants.iter().all(has)
    }

    /// Done, with the reason, when what the caller has shown is revoked or has expired; never without it.
    pub(crate) async fn ended(self) -> Error {
        match self.holder.map(|holder| (holder.proof, holder.guard)) {
            Some((Proof::Key(key), guard)) => guard.until_gone(key).await,
            Some((Proof::Token(until), _)) => {
                let left = until.duration_since(SystemTime::now()).unwrap_or_default();
                tokio::time::sleep(left).await;
                Error::TokenExpired
            }
            Some((Proof::Certificate, _)) | None => std::future::pending().await,
        }
    }

    /// Passes on answers as long as what the caller has shown is good.
    pub(crate) fn hold<T: Send + 'static>(
        &self,
        answers: impl Stream<Item = Result<T, StreamError>> + Send + 'static,
    ) -> Answers<T> {
        if self.holder.is_none() {
            return answers.boxed();
        }
        let open = (answers.boxed(), Box::pin(self.clone().ended()));
        futures::stream::unfold(Some(open), |open| async move {
            let (mut answers, mut ended) = open?;
            tokio::select! {
                biased;
                error = &mut ended => Some((Err(error.into()), None)),
                answer = answers.next() => Some((answer?, Some((answers, ended)))),
            }
        })
        .boxed()
    }
}

/// What somebody with these grants is to a tenant; `None` for all of them.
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

/// A right by its declaration; `None`: nobody has it.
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
            Arc::new(Declared {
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
