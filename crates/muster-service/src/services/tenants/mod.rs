//! `TenantService`: creates, updates and reads tenants.

pub(crate) mod lifecycle;
pub(crate) mod list;
pub(crate) mod patterns;

use muster_core::{Command, Name, Reply, Right, TenancyCommand, TenantSettings, TenantView};
use muster_proto::v1;

use crate::api::{Api, unexpected};
use crate::caller::Caller;
use crate::errors::{Error, Reason, Violation};
use crate::{convert, validate};

impl Api {
    pub(crate) async fn create_tenant(
        &self,
        caller: Caller,
        request: v1::CreateTenantRequest,
    ) -> Result<v1::CreateTenantResponse, Error> {
        let (name, settings) = validate::create_tenant(request.tenant)?;
        let provisioning = caller.access.provisioning();
        let command = match provisioning.filter(|_| settings == TenantSettings::default()) {
            Some(provisioning) if name.starts_with(&*provisioning.prefix) => TenancyCommand::Provision {
                name: name.clone(),
                template: provisioning.template,
            }
            .into(),
            Some(provisioning) => {
                let allowed = format!(
                    "a name that starts with {:?}, the prefix of this key",
                    provisioning.prefix
                );
                return Err(Violation::new(Reason::OutOfRange, "tenant.name", validate::shown(&name), allowed).into());
            }
            None => {
                caller.access.check_all(Right::ManageTenants)?;
                Command::SetTenant {
                    name: name.clone(),
                    settings,
                    create_only: true,
                }
            }
        };
        let tenant = self.set_tenant(&caller, name, command).await?;
        Ok(v1::CreateTenantResponse { tenant: Some(tenant) })
    }

    pub(crate) async fn update_tenant(
        &self,
        caller: Caller,
        request: v1::UpdateTenantRequest,
    ) -> Result<v1::UpdateTenantResponse, Error> {
        let name = validate::name("name", &request.name)?;
        let command = Command::ChangeTenant {
            name: name.clone(),
            changes: validate::update_tenant(&request)?.into(),
        };
        let tenant = self.set_tenant(&caller, name, command).await?;
        Ok(v1::UpdateTenantResponse { tenant: Some(tenant) })
    }

    pub(crate) async fn get_tenant(
        &self,
        caller: Caller,
        request: v1::GetTenantRequest,
    ) -> Result<v1::GetTenantResponse, Error> {
        let name = validate::name("name", &request.name)?;
        caller.access.check(Right::Read, &name)?;
        let read = self.begin_read(request.consistency, caller.deadline).await?;
        let view = self
            .raft()
            .read(|core| core.tenant_id(&name).and_then(|id| core.tenant(id)));
        let tenant = view.ok_or(Error::TenantNotFound(name))?;
        Ok(v1::GetTenantResponse {
            tenant: Some(self.describe_tenant(&tenant)),
            freshness: read.freshness(),
        })
    }

    /// Proposes a tenant command, and reads the tenant back after this node has applied it.
    async fn set_tenant(&self, caller: &Caller, name: Name, command: Command) -> Result<v1::Tenant, Error> {
        let deadline = caller.deadline;
        match self.propose_once(caller.request, command, deadline).await? {
            Reply::Tenant(_) | Reply::TenantChanged(_) => {}
            other => return Err(unexpected(&other)),
        }
        // The change has been applied, so a failure to read it back is reported as an unknown outcome.
        let read_back = async {
            self.linearize(deadline).await?;
            self.tenant(&name, deadline).await
        };
        let view = read_back
            .await
            .map_err(|error| Error::Unknown(format!("reading the stored value: {error}")))?;
        Ok(self.describe_tenant(&view))
    }

    fn describe_tenant(&self, view: &TenantView) -> v1::Tenant {
        let load = self.raft().read(|core| convert::tenant_load(core, view));
        convert::tenant(view, load, self.raft().clock())
    }
}
