//! API keys and roles.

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

/// A new API key with its secrets, which cannot be retrieved later.
#[derive(Clone)]
#[non_exhaustive]
pub struct NewKey {
    /// The secret that callers present to authenticate.
    pub secret: String,
    /// The key's details.
    pub info: KeyInfo,
    /// The key's credentials for the SQS API, if the cluster has an `[sqs] secret_file`.
    pub sqs: Option<SqsCredentials>,
}

/// The credentials with which AWS clients use an API key on the SQS API.
#[derive(Clone, Serialize)]
#[non_exhaustive]
pub struct SqsCredentials {
    /// The value for `AWS_ACCESS_KEY_ID`.
    pub access_key_id: String,
    /// The value for `AWS_SECRET_ACCESS_KEY`.
    pub secret_access_key: String,
}

/// A set of permissions in a tenant.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Role {
    /// Can view jobs and settings.
    Viewer,
    /// Can enqueue, monitor and cancel jobs.
    Producer,
    /// Can lease and run jobs.
    Worker,
    /// Can manage running work, for example by pausing queues and redriving jobs.
    Operator,
    /// Has full control of the tenants for which the role is granted.
    TenantAdmin,
    /// Has full control of the cluster. This role can be granted only for all tenants.
    ClusterAdmin,
    /// Can list API keys and read the audit log.
    Auditor,
    /// Can enqueue, run, cancel and read jobs, so that a typical service needs only one key.
    Application,
    /// Creates tenants, and does nothing else. See [`Client::issue_provisioning_key`].
    Provisioner,
}

const ROLES: [(Role, v1::Role, &str); 9] = [
    (Role::Viewer, v1::Role::Viewer, "viewer"),
    (Role::Producer, v1::Role::Producer, "producer"),
    (Role::Worker, v1::Role::Worker, "worker"),
    (Role::Operator, v1::Role::Operator, "operator"),
    (Role::TenantAdmin, v1::Role::TenantAdmin, "tenant-admin"),
    (Role::ClusterAdmin, v1::Role::ClusterAdmin, "cluster-admin"),
    (Role::Auditor, v1::Role::Auditor, "auditor"),
    (Role::Application, v1::Role::Application, "application"),
    (Role::Provisioner, v1::Role::Provisioner, "provisioner"),
];

impl Role {
    /// Returns the name of the role, such as `tenant-admin`.
    pub fn as_str(self) -> &'static str {
        ROLES
            .iter()
            .find(|(role, ..)| *role == self)
            .map_or("", |(.., text)| text)
    }

    /// Returns the role with the given name, or `None` if there is no such role.
    pub fn parse(text: &str) -> Option<Self> {
        ROLES.iter().find(|(.., known)| *known == text).map(|(role, ..)| *role)
    }
}

/// A role and the tenant in which it applies.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Grant {
    /// Name of the tenant, or `*` for all tenants. If empty, the client's tenant is used.
    pub tenant: String,
    /// The role. `None` if this version of the client does not recognise it.
    pub role: Option<Role>,
}

/// An API key, without its secret.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct KeyInfo {
    /// ID of the key, which is also part of the secret: `mst_<id>_…`.
    pub id: String,
    /// Human-readable name of the key.
    pub name: String,
    /// The roles that the key grants.
    pub grants: Vec<Grant>,
    /// Time at which the key was created.
    #[serde(serialize_with = "rfc3339")]
    pub created_at: Option<SystemTime>,
    /// Time at which the key expires. `None` if it never expires.
    #[serde(serialize_with = "rfc3339")]
    pub expires_at: Option<SystemTime>,
    /// Start of the hour in which the key was last used.
    #[serde(serialize_with = "rfc3339")]
    pub used_at: Option<SystemTime>,
}

/// The tenants that a key with the role [`Role::Provisioner`] can create.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Provisioning {
    /// The text with which the name of each new tenant must start.
    pub prefix: String,
    /// The tenant whose current settings and quotas each new tenant receives.
    pub template: String,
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
    /// Returns true if the client has no configured tenant and relies on its API key or certificate to select one.
    pub fn leaves_tenant_open(&self) -> bool {
        self.caller().leaves_tenant_open()
    }

    /// Returns the tenant to which the cluster applies this client's calls. If no tenant is configured, the API key or
    /// certificate selects it.
    pub async fn chosen_tenant(&self) -> Result<String> {
        let caller = self.query(rpc!(KeyServiceClient::get_caller), v1::GetCallerRequest::default());
        Ok(caller.await?.tenant)
    }

    /// Creates an API key with the given roles. The key expires after `ttl`, or never if that is `None`.
    ///
    /// Returns the secret, which the cluster does not store, and the key's details. A retry creates another key, so an
    /// unknown outcome leaves at worst a key whose secret was never delivered.
    pub async fn create_key(&self, name: &str, grants: &[Grant], ttl: Option<Duration>) -> Result<(String, KeyInfo)> {
        let key = self.issue_key(name, grants, ttl).await?;
        Ok((key.secret, key.info))
    }

    /// Like [`Client::create_key`], but also returns the key's credentials for the SQS API.
    pub async fn issue_key(&self, name: &str, grants: &[Grant], ttl: Option<Duration>) -> Result<NewKey> {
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
            provisioning: None,
        };
        self.send_key(message).await
    }

    /// Creates a key that can only create tenants, as `provisioning` specifies. Requires a cluster of release 0.5 or later.
    pub async fn issue_provisioning_key(
        &self,
        name: &str,
        provisioning: Provisioning,
        ttl: Option<Duration>,
    ) -> Result<NewKey> {
        self.require_level_6("provisioning keys").await?;
        let Provisioning { prefix, template } = provisioning;
        let message = v1::CreateKeyRequest {
            name: name.to_owned(),
            grants: vec![v1::Grant {
                tenant: "*".to_owned(),
                role: v1::Role::Provisioner.into(),
            }],
            ttl: optional("ttl", ttl)?,
            provisioning: Some(v1::Provisioning { prefix, template }),
        };
        self.send_key(message).await
    }

    async fn send_key(&self, message: v1::CreateKeyRequest) -> Result<NewKey> {
        let response = self.call(rpc!(KeyServiceClient::create_key), message).await?;
        Ok(NewKey {
            secret: response.secret,
            info: response.key.unwrap_or_default().into(),
            sqs: response.sqs.map(|sqs| SqsCredentials {
                access_key_id: sqs.access_key_id,
                secret_access_key: sqs.secret_access_key,
            }),
        })
    }

    /// Lists the keys that have a role in the client's tenant or, with `all_tenants`, all keys that the caller can see.
    pub async fn keys(&self, all_tenants: bool) -> Result<Vec<KeyInfo>> {
        let keys = self.keys_with_provisioning(all_tenants).await?;
        Ok(keys.into_iter().map(|(key, _)| key).collect())
    }

    /// Like [`Self::keys`], but also returns the restrictions of each provisioning key.
    pub async fn keys_with_provisioning(&self, all_tenants: bool) -> Result<Vec<(KeyInfo, Option<Provisioning>)>> {
        let mut keys: Vec<(KeyInfo, _)> = Vec::new();
        loop {
            let message = v1::ListKeysRequest {
                all_tenants,
                page_size: 1_000,
                after: keys.last().map_or_default(|(key, _)| key.id.clone()),
            };
            let response = self.query(rpc!(KeyServiceClient::list_keys), message).await?;
            for mut key in response.keys {
                let provisioning = key.provisioning.take();
                let provisioning =
                    provisioning.map(|v1::Provisioning { prefix, template }| Provisioning { prefix, template });
                keys.push((key.into(), provisioning));
            }
            if !response.more {
                return Ok(keys);
            }
        }
    }

    /// Revokes the API key with the given ID.
    pub async fn revoke_key(&self, id: &str) -> Result<()> {
        let message = v1::RevokeKeyRequest { id: id.to_owned() };
        self.change(rpc!(KeyServiceClient::revoke_key), message).await.map(drop)
    }
}

impl ClientBuilder {
    /// Sends all calls through the Unix socket in a node's data directory. The user that runs the node has full access
    /// through this socket without an API key.
    pub fn socket(self, socket: impl Into<PathBuf>) -> Self {
        let address = format!("unix:{}", socket.into().display());
        self.addresses(["http://localhost"]).connector(move |_| {
            let endpoint = Endpoint::from_shared(address.clone());
            async move { endpoint?.connect().await }
        })
    }
}
