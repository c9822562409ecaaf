//! `KeyService`: creates, lists and revokes API keys.

use std::sync::Arc;

use muster_core::{
    Command, Feature, Grant, IdentityCommand, KeyId, KeyRow, Millis, Name, Provisioning, Reply, Right, Role, TenantId,
};
use muster_proto::v1;
use tokio::time::Instant;

use crate::api::{Api, unexpected};
use crate::bounds::{PAGE_SIZE_DEFAULT, PAGE_SIZE_MAX, WORKER_NAME_BYTES_MAX};
use crate::caller::Caller;
use crate::caller::audit_context::AuditContext;
use crate::caller::key::{Key, id as key_id, id_text};
use crate::caller::sqs_credentials::access_key_id;
use crate::errors::Reason;
use crate::errors::{Error, Violation};
use crate::validate;

const TTL_MIN: Millis = 60_000;
const TTL_MAX: Millis = 3_650 * 24 * 3_600_000;
const GRANTS_MAX: usize = 64;
/// The maximum number of API keys that `ListKeys` examines per acquisition of the state lock.
const KEYS_PER_LOCK: usize = 2_000;

impl Api {
    pub(crate) async fn create_key(
        &self,
        caller: Caller,
        request: v1::CreateKeyRequest,
    ) -> Result<v1::CreateKeyResponse, Error> {
        let name = validate::text("name", &request.name, WORKER_NAME_BYTES_MAX)?;
        let ttl = validate::span("ttl", request.ttl.as_ref(), TTL_MIN, TTL_MAX, 0)?;
        let grants = self.grants(&caller, &request.grants).await?;
        let provisioning = self
            .provisioning(&grants, request.provisioning, caller.deadline)
            .await?;
        let now = self.raft().clock();
        let key = Key::mint();
        let row = KeyRow {
            id: key.id,
            hash: key.hash().into(),
            name,
            grants,
            created_at: now,
            expires_at: if ttl == 0 { 0 } else { now.saturating_add(ttl) },
            used_at: 0,
            provisioning,
        };
        let command = IdentityCommand::CreateKey {
            id: row.id,
            hash: row.hash,
            name: row.name.clone(),
            grants: Arc::clone(&row.grants),
            expires_at: row.expires_at,
            provisioning: row.provisioning.clone(),
        };
        AuditContext::set_target(self.owner_of(&row.grants), Some(id_text(row.id)));
        // Do not deduplicate by request id. A retry needs a new key, because the secret of the first key is not stored.
        match self
            .propose(Command::Identity(Box::new(command)), caller.deadline)
            .await?
        {
            Reply::Done => Ok(v1::CreateKeyResponse {
                secret: key.reveal(),
                key: Some(self.key_to_proto(&row)),
                sqs: self.sqs_secret().map(|secret| v1::SqsCredentials {
                    access_key_id: access_key_id(row.id),
                    secret_access_key: secret.secret_access_key(&row),
                }),
            }),
            other => Err(unexpected(&other)),
        }
    }

    pub(crate) async fn list_keys(
        &self,
        caller: Caller,
        request: v1::ListKeysRequest,
    ) -> Result<v1::ListKeysResponse, Error> {
        let size = validate::number("page_size", request.page_size, 1, PAGE_SIZE_MAX, PAGE_SIZE_DEFAULT)? as usize;
        let mut after = match request.after.as_str() {
            "" => None,
            text => Some(id_of("after", text)?),
        };
        self.linearize(caller.deadline).await?;
        let tenant = self.tenant_id(&caller.tenant, caller.deadline).await?;
        let of_call = |grant: &Grant| request.all_tenants || grant.tenant.is_none_or(|of| of == tenant);
        let is_shown =
            |row: &&KeyRow| row.grants.iter().any(of_call) && caller.access.covers(Right::ReadKeys, &row.grants);
        let mut rows: Vec<KeyRow> = Vec::new();
        while rows.len() <= size {
            let last = self.raft().read(|core| {
                let part = || core.keys_after(after).take(KEYS_PER_LOCK);
                rows.extend(part().filter(is_shown).cloned());
                part().last().map(|row| row.id)
            });
            if last.is_none() {
                break;
            }
            after = last;
        }
        let more = rows.len() > size;
        rows.truncate(size);
        Ok(v1::ListKeysResponse {
            keys: rows.iter().map(|row| self.key_to_proto(row)).collect(),
            more,
        })
    }

    pub(crate) async fn revoke_key(
        &self,
        caller: Caller,
        request: v1::RevokeKeyRequest,
    ) -> Result<v1::RevokeKeyResponse, Error> {
        let id = id_of("id", &request.id)?;
        self.linearize(caller.deadline).await?;
        let is_own = |row: &KeyRow| caller.access.covers(Right::ManageKeys, &row.grants);
        // A retry finds no key to revoke, but must succeed like the original request.
        let found = self.raft().read(|core| {
            core.key(id)
                .map_or_else(|| core.has_applied_request(caller.request), is_own)
        });
        if !found {
            return Err(Error::KeyNotFound(id_text(id)));
        }
        if let Some(grants) = self.raft().read(|core| Some(Arc::clone(&core.key(id)?.grants))) {
            AuditContext::set_target(self.owner_of(&grants), None);
        }
        let command = IdentityCommand::RevokeKey { id };
        self.propose_admin(Command::Identity(Box::new(command)), caller).await?;
        Ok(v1::RevokeKeyResponse {})
    }

    /// Returns the caller's name, tenant and rights. Every node has the API keys, so this call needs no leader.
    #[allow(clippy::unused_async, reason = "all calls are awaited")]
    pub(crate) async fn get_caller(
        &self,
        caller: Caller,
        _: v1::GetCallerRequest,
    ) -> Result<v1::GetCallerResponse, Error> {
        Ok(v1::GetCallerResponse {
            name: caller.access.name().map_or_default(ToString::to_string),
            tenant: caller.tenant.to_string(),
            rights: caller.access.rights().into_iter().map(Into::into).collect(),
            dashboard_read_only: self.is_dashboard_read_only(),
        })
    }

    /// Returns the tenant that an API key belongs to, if all of its roles are in that single tenant.
    fn owner_of(&self, grants: &[Grant]) -> Option<Name> {
        let first = grants.first()?.tenant;
        let only = first.filter(|_| grants.iter().all(|grant| grant.tenant == first))?;
        self.raft().read(|core| core.tenant_name(only).cloned())
    }

    /// Validates the roles requested for a new API key, and checks that the caller may grant them.
    async fn grants(&self, caller: &Caller, given: &[v1::Grant]) -> Result<Arc<[Grant]>, Error> {
        if given.is_empty() {
            return Err(validate::required("grants", "1 to 64 roles, each with its tenant").into());
        }
        validate::count("grants", given.len(), GRANTS_MAX)?;
        let mut grants = Vec::with_capacity(given.len());
        for (position, grant) in given.iter().enumerate() {
            let field = format!("grants[{position}].role");
            let role = role(&field, grant.role)?;
            if role == Role::Application {
                self.await_second_release(caller.deadline).await;
                // This node may not have applied an upgrade that has just been acknowledged.
                self.linearize(caller.deadline).await?;
                if !self.has(Feature::ApplicationRole) {
                    let allowed = "a different role; this role becomes available after `muster cluster upgrade`";
                    return Err(Violation::new(Reason::OutOfRange, field, role.as_str(), allowed).into());
                }
            }
            let tenant = self.granted_tenant(caller, position, grant, caller.deadline).await?;
            grants.push(Grant { tenant, role });
        }
        match grants.iter().find(|grant| !caller.access.may_grant(&[**grant])) {
            None => Ok(grants.into()),
            Some(grant) => Err(Error::RoleNotGiven(grant.role)),
        }
    }

    /// Validates the restrictions that a key with the role `provisioner` needs.
    async fn provisioning(
        &self,
        grants: &[Grant],
        given: Option<v1::Provisioning>,
        deadline: Instant,
    ) -> Result<Option<Box<Provisioning>>, Error> {
        let Some(position) = grants.iter().position(|grant| grant.role == Role::Provisioner) else {
            let allowed = "no value unless the role is provisioner";
            validate::absent(&[("provisioning", given.is_some())], allowed)?;
            return Ok(None);
        };
        if let Some(tenant) = grants[position].tenant {
            let (field, given) = (format!("grants[{position}].tenant"), self.tenant_name(tenant));
            return Err(Violation::new(Reason::OutOfRange, field, given, "* for the role provisioner").into());
        }
        let given = given.ok_or_else(|| validate::required("provisioning", "a prefix and a template tenant"))?;
        let template = validate::name("provisioning.template", &given.template)?;
        Ok(Some(Box::new(Provisioning {
            prefix: validate::tenant_name("provisioning.prefix", &given.prefix)?,
            template: self.tenant_id(&template, deadline).await?,
        })))
    }

    async fn granted_tenant(
        &self,
        caller: &Caller,
        position: usize,
        grant: &v1::Grant,
        deadline: Instant,
    ) -> Result<Option<TenantId>, Error> {
        let name = match grant.tenant.as_str() {
            "*" => {
                caller.access.check_all(Right::ManageKeys)?;
                return Ok(None);
            }
            "" => caller.tenant.clone(),
            name => validate::name(&format!("grants[{position}].tenant"), name)?,
        };
        caller.access.check(Right::ManageKeys, &name)?;
        Ok(Some(self.tenant_id(&name, deadline).await?))
    }

    fn key_to_proto(&self, row: &KeyRow) -> v1::Key {
        let time = self.time_of_day();
        let grants = self.raft().read(|core| {
            let name = |grant: &Grant| {
                grant
                    .tenant
                    .map_or_else(|| Some("*".into()), |id| core.tenant_name(id).cloned())
            };
            let shown = |grant: &Grant| v1::Grant {
                tenant: name(grant).map_or_default(|name| name.to_string()),
                role: wire_role(grant.role).into(),
            };
            row.grants.iter().map(shown).collect()
        });
        v1::Key {
            id: id_text(row.id),
            name: row.name.to_string(),
            grants,
            created_at: time.of(row.created_at),
            expires_at: time.of(row.expires_at),
            used_at: time.of(row.used_at),
            provisioning: row.provisioning.as_ref().map(|provisioning| v1::Provisioning {
                prefix: provisioning.prefix.to_string(),
                template: self.tenant_name(provisioning.template),
            }),
        }
    }
}

fn role(path: &str, number: i32) -> Result<Role, Violation> {
    let role = Role::ALL.iter().find(|role| i32::from(wire_role(**role)) == number);
    role.copied().ok_or_else(|| {
        Violation::new(
            Reason::EnumInvalid,
            path,
            number.to_string(),
            "1 (viewer) to 9 (provisioner)",
        )
    })
}

fn id_of(path: &str, text: &str) -> Result<KeyId, Violation> {
    key_id(text).ok_or_else(|| {
        // Do not echo the value. It may be a whole key that was passed by mistake, which must not appear in a log.
        let allowed = "the 11 letters and digits after `mst_`, as shown by `muster key list`";
        Violation::new(Reason::IdInvalid, path, "malformed", allowed)
    })
}

/// Converts a role to protobuf.
fn wire_role(role: Role) -> v1::Role {
    match role {
        Role::Viewer => v1::Role::Viewer,
        Role::Producer => v1::Role::Producer,
        Role::Worker => v1::Role::Worker,
        Role::Operator => v1::Role::Operator,
        Role::TenantAdmin => v1::Role::TenantAdmin,
        Role::ClusterAdmin => v1::Role::ClusterAdmin,
        Role::Auditor => v1::Role::Auditor,
        Role::Application => v1::Role::Application,
        Role::Provisioner => v1::Role::Provisioner,
    }
}
