//! Calls about API keys and roles.

use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use muster_proto::v1;
use muster_proto::v1::key_service_client::KeyServiceClient;
use serde::Serialize;
use tonic::transport::Endpoint;

use crate::client::{Client, ClientBuilder};
use crate::connection::rpc::rpc;
use crate::duration::optional;
use crate::error::Result;
use crate::jobs::views::{rfc3339, time};

/// What somebody is to a tenant.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Role {
    /// Looks.
    Viewer,
    /// Brings jobs, follows and cancels them.
    Producer,
    /// Runs jobs.
    Worker,
    /// Keeps jobs going.
    Operator,
    /// Everything within its tenants.
    TenantAdmin,
    /// Everything. Only for all tenants.
    ClusterAdmin,
    /// Sees who may do what.
    Auditor,
}

const ROLES: [(Role, v1::Role, &str); 7] = [
    (Role::Viewer, v1::Role::Viewer, "viewer"),
    (Role::Producer, v1::Role::Producer, "producer"),
    (Role::Worker, v1::Role::Worker, "worker"),
    (Role::Operator, v1::Role::Operator, "operator"),
    (Role::TenantAdmin, v1::Role::TenantAdmin, "tenant-admin"),
    (Role::ClusterAdmin, v1::Role::ClusterAdmin, "cluster-admin"),
    (Role::Auditor, v1::Role::Auditor, "auditor"),
];

impl Role {
    /// As it is written.
    pub fn as_str(self) -> &'static str {
        ROLES
            .iter()
            .find(|(role, ..)| *role == self)
            .map_or("", |(.., text)| text)
    }

    /// The role that is written so.
    pub fn parse(text: &str) -> Option<Self> {
        ROLES.iter().find(|(.., known)| *known == text).map(|(role, ..)| *role)
    }
}

/// A role, and where.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Grant {
    /// `*`: in all tenants; empty: in the tenant of the client.
    pub tenant: String,
    /// `None`: one that this version does not know.
    pub role: Option<Role>,
}

/// A key without its secret.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct KeyInfo {
    /// Stands in the key: `mst_<id>_…`.
    pub id: String,
    /// For people.
    pub name: String,
    /// What its holder may do.
    pub grants: Vec<Grant>,
    /// When it was made.
    #[serde(serialize_with = "rfc3339")]
    pub created_at: Option<SystemTime>,
    /// `None`: it does not expire.
    #[serde(serialize_with = "rfc3339")]
    pub expires_at: Option<SystemTime>,
    /// The beginning of the hour in which it was last used.
    #[serde(serialize_with = "rfc3339")]
    pub used_at: Option<SystemTime>,
}

impl From<v1::Key> for KeyInfo {
    fn from(key: v1::Key) -> Self {
        let grant = |grant: v1::Grant| Grant {
            role: ROLES
                .iter()
                .find(|(_, wire, _)| *wire == grant.role())
                .map(|(role, ..)| *role),
            tenant: grant.tenant,
        };
        Self {
            id: key.id,
            name: key.name,
            grants: key.grants.into_iter().map(grant).collect(),
            created_at: time(key.created_at),
            expires_at: time(key.expires_at),
            used_at: time(key.used_at),
        }
    }
}

impl Client {
    /// Whether it names no tenant, and has a key or certificate that chooses one.
    pub fn leaves_tenant_open(&self) -> bool {
        self.caller().leaves_tenant_open()
    }

    /// The tenant that this client's calls are for. If it names none, its key or certificate chooses one.
    pub async fn chosen_tenant(&self) -> Result<String> {
        let caller = self.ask(rpc!(KeyServiceClient::get_caller), v1::GetCallerRequest::default());
        Ok(caller.await?.tenant)
    }

    /// A new key with these roles, for `ttl` or for ever. Returns the key itself, which the cluster does not keep. A repeat makes another
    /// one, so an unknown outcome leaves at most a key that nobody has.
    pub async fn create_key(&self, name: &str, grants: &[Grant], ttl: Option<Duration>) -> Result<(String, KeyInfo)> {
        let grant = |grant: &Grant| v1::Grant {
            tenant: grant.tenant.clone(),
            role: ROLES
                .iter()
                .find(|(role, ..)| Some(*role) == grant.role)
                .map_or(0, |(_, wire, _)| (*wire).into()),
        };
        let message = v1::CreateKeyRequest {
            name: name.to_owned(),
            grants: grants.iter().map(grant).collect(),
            ttl: optional("ttl", ttl)?,
        };
        let response = self.call(rpc!(KeyServiceClient::create_key), message).await?;
        Ok((response.secret, response.key.unwrap_or_default().into()))
    }

    /// Keys with a role in the tenant, or all that the caller may see.
    pub async fn keys(&self, all_tenants: bool) -> Result<Vec<KeyInfo>> {
        let mut keys: Vec<KeyInfo> = Vec::new();
        loop {
            let message = v1::ListKeysRequest {
                all_tenants,
                page_size: 1_000,
                after: keys.last().map(|key| key.id.clone()).unwrap_or_default(),
            };
            let response = self.ask(rpc!(KeyServiceClient::list_keys), message).await?;
            keys.extend(response.keys.into_iter().map(KeyInfo::from));
            if !response.more {
                return Ok(keys);
            }
        }
    }

    /// Makes a key useless, by its id.
    pub async fn revoke_key(&self, id: &str) -> Result<()> {
        let message = v1::RevokeKeyRequest { id: id.to_owned() };
        self.change(rpc!(KeyServiceClient::revoke_key), message).await.map(drop)
    }
}

impl ClientBuilder {
    /// Makes all calls through the socket in a node's data directory, where its user may do everything without a key.
    pub fn socket(self, socket: impl Into<PathBuf>) -> Self {
        let address = format!("unix:{}", socket.into().display());
        self.addresses(["http://localhost"]).connector(move |_| {
            let endpoint = Endpoint::from_shared(address.clone());
            async move { endpoint?.connect().await }
        })
    }
}
