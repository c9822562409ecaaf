//! Who may call besides those with a key: the `[identity]` table of `cluster.toml`.

use std::path::{Path, PathBuf};

use muster_core::{Name, Role, is_name};
use muster_oidc::Provider;
use serde::{Deserialize, Deserializer};

/// Stands for all tenants.
const ALL: &str = "*";

/// Who may call: the `[identity]` table of `cluster.toml`.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct IdentityOptions {
    /// Callers need a key. Default: true if a node's `api` is not a loopback address, and then it cannot be false.
    pub required: Option<bool>,
    /// Whose tokens count as well.
    pub provider: Option<ProviderOptions>,
    /// What clients with certificates are, the first line that fits first. Default: certificates say nothing.
    pub certificates: Vec<RoleOf>,
}

/// An identity provider: the `[identity.provider]` table.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ProviderOptions {
    /// Its address, as its tokens have it in `iss`.
    pub issuer: String,
    /// For whom a token must be.
    pub audience: String,
    /// What `muster login --oidc` is called there. Tokens for it count as well. Default: `audience`.
    pub client_id: Option<String>,
    /// Certificates of authorities that may vouch for it besides those that the machine trusts. Relative to the configuration file.
    pub ca: Option<PathBuf>,
    /// The claim whose values have roles. Default `"groups"`.
    #[serde(default = "groups")]
    pub role_claim: String,
    /// The claim that names tenants. Default: none.
    pub tenant_claim: Option<String>,
    /// What the holders of its values are, the first line that fits first.
    pub roles: Vec<RoleOf>,
}

/// One line of a list of roles.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RoleOf {
    /// A value of `role_claim`, or the common name of a certificate.
    #[serde(alias = "subject")]
    pub value: String,
    /// What its holder is.
    #[serde(deserialize_with = "role")]
    pub role: Role,
    /// Where; `"*"`: in all tenants. Default: those that the token names in `tenant_claim`.
    pub tenants: Option<Vec<Name>>,
}

fn groups() -> String {
    "groups".to_owned()
}

fn role<'de, D: Deserializer<'de>>(from: D) -> Result<Role, D::Error> {
    let text = String::deserialize(from)?;
    let found = Role::ALL.iter().find(|role| role.as_str() == text);
    found.copied().ok_or_else(|| {
        let known: Vec<_> = Role::ALL.iter().map(|role| role.as_str()).collect();
        serde::de::Error::custom(format!("there is no role {text:?}, but {}", known.join(", ")))
    })
}

impl IdentityOptions {
    /// Checks what can be checked without the provider.
    pub fn validate(&self) -> Result<(), String> {
        for (position, line) in self.certificates.iter().enumerate() {
            line.validate(false)
                .map_err(|error| format!("certificates[{position}] {error}"))?;
        }
        let Some(provider) = &self.provider else { return Ok(()) };
        provider.validate().map_err(|error| format!("provider.{error}"))
    }

    /// Checks the file that it names.
    pub fn check_files(&self) -> Result<(), String> {
        let ca = self.provider.as_ref().and_then(|provider| provider.ca.as_ref());
        let Some(file) = ca else { return Ok(()) };
        let read = muster_tls::web_authorities(file).map(drop);
        read.map_err(|error| format!("provider.ca: {} {error}", file.display()))
    }

    /// The same with paths that begin at a directory.
    #[must_use]
    pub fn beside(mut self, dir: &Path) -> Self {
        if let Some(ca) = self.provider.as_mut().and_then(|provider| provider.ca.as_mut()) {
            *ca = dir.join(&*ca);
        }
        self
    }
}

impl ProviderOptions {
    fn validate(&self) -> Result<(), String> {
        let issuer = &self.issuer;
        Provider::check_address(issuer).map_err(|error| format!("issuer is {issuer:?}: {error}"))?;
        for (key, value) in [("audience", &self.audience), ("role_claim", &self.role_claim)] {
            if value.is_empty() {
                return Err(format!("{key} is empty, and nobody would be let in"));
            }
        }
        for (position, line) in self.roles.iter().enumerate() {
            let checked = line.validate(self.tenant_claim.is_some());
            checked.map_err(|error| format!("roles[{position}] {error}"))?;
        }
        Ok(())
    }

    /// What `muster login --oidc` is called.
    pub(crate) fn client_id(&self) -> &str {
        self.client_id.as_ref().unwrap_or(&self.audience)
    }
}

impl RoleOf {
    /// `is_told`: the caller shows which tenants it is for.
    fn validate(&self, is_told: bool) -> Result<(), String> {
        let value = &self.value;
        match self.tenants.as_deref() {
            None if is_told => {}
            None => return Err(format!("({value:?}) has no tenants: name them, or \"*\" for all")),
            Some([]) => return Err(format!("({value:?}) has an empty list of tenants")),
            Some(names) => {
                if let Some(name) = names.iter().find(|name| !is_name(name) && ***name != *ALL) {
                    let allowed = "allowed is a name of 1 to 128 of A-Z a-z 0-9 . _ -, or \"*\" for all";
                    return Err(format!("({value:?}) names the tenant {name:?}; {allowed}"));
                }
            }
        }
        if self.role == Role::ClusterAdmin && !self.is_for_all() {
            return Err(format!(
                "({value:?}) gives cluster-admin, which needs tenants = [\"*\"]"
            ));
        }
        Ok(())
    }

    /// Whether it is for every tenant there is.
    pub(crate) fn is_for_all(&self) -> bool {
        self.tenants.iter().flatten().any(|name| **name == *ALL)
    }
}
