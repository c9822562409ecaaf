//! The `[identity]` table of `cluster.toml`, which configures authentication methods other than API keys.

use std::net::IpAddr;
use std::path::{Path, PathBuf};

use ipnet::IpNet;
use muster_core::{Name, Role, is_name};
use muster_oidc::{OAuthClient, Provider};
use serde::{Deserialize, Deserializer};

/// Stands for all tenants.
const ALL: &str = "*";

/// Who may call: the `[identity]` table of `cluster.toml`.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct IdentityOptions {
    /// Callers need a key. Default: true if a node's `api` is not a loopback address, and then it cannot be false.
    pub required: Option<bool>,
    /// The identity provider at which people log in, and whose tokens are accepted.
    pub provider: Option<ProviderOptions>,
    /// Further issuers whose tokens are accepted, such as a Kubernetes cluster. Without `provider`, people log in at the first.
    pub providers: Vec<ProviderOptions>,
    /// Addresses and networks of reverse proxies whose `X-Forwarded-For` header names the caller. Default: none.
    #[serde(deserialize_with = "networks")]
    pub trusted_proxies: Vec<IpNet>,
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
    /// The client's secret, if the provider requires one. Nodes use it for dashboard logins and never disclose it.
    pub client_secret: Option<ClientSecret>,
    /// The scopes that logins request. Default: `openid`, and those of `profile`, `email`, `groups` and `offline_access` that the
    /// provider advertises.
    pub scopes: Option<Vec<String>>,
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

/// An OAuth client secret, which debug output omits.
#[derive(Clone, Deserialize)]
#[serde(transparent)]
pub struct ClientSecret(String);

impl std::fmt::Debug for ClientSecret {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("ClientSecret")
    }
}

/// One line of a list of roles.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RoleOf {
    /// A value of `role_claim`, or a certificate's common name, DNS name or URI.
    #[serde(alias = "subject")]
    pub value: String,
    /// What its holder is.
    #[serde(deserialize_with = "role")]
    pub role: Role,
    /// Where; `"*"`: in all tenants. Default: those that the token names in `tenant_claim`.
    pub tenants: Option<Vec<Name>>,
}

fn networks<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<IpNet>, D::Error> {
    let parse = |text: &String| {
        let network = text.parse().or_else(|_| text.parse::<IpAddr>().map(IpNet::from));
        network.map_err(|_| {
            serde::de::Error::custom(format!("{text:?} is not an IP address or a network like 10.0.0.0/8"))
        })
    };
    Vec::<String>::deserialize(from)?.iter().map(parse).collect()
}

fn groups() -> String {
    "groups".to_owned()
}

fn role<'de, D: Deserializer<'de>>(from: D) -> Result<Role, D::Error> {
    let text = String::deserialize(from)?;
    let found = Role::ALL.iter().find(|role| role.as_str() == text);
    found.copied().ok_or_else(|| {
        let known: Vec<_> = Role::ALL.iter().map(|role| role.as_str()).collect();
        serde::de::Error::custom(format!("unknown role {text:?}; the roles are {}", known.join(", ")))
    })
}

impl IdentityOptions {
    /// Checks what can be checked without the provider.
    pub fn validate(&self) -> Result<(), String> {
        for (position, line) in self.certificates.iter().enumerate() {
            line.validate(false)
                .map_err(|error| format!("certificates[{position}] {error}"))?;
        }
        let mut issuers = std::collections::BTreeSet::new();
        for (table, provider) in self.all_providers() {
            provider.validate().map_err(|error| format!("{table}.{error}"))?;
            if !issuers.insert(&provider.issuer) {
                return Err(format!("{table}.issuer {:?} is configured twice", provider.issuer));
            }
        }
        Ok(())
    }

    /// Checks the files that the options name.
    pub fn check_files(&self) -> Result<(), String> {
        for (table, provider) in self.all_providers() {
            if let Some(file) = &provider.ca {
                muster_tls::web_authorities(file).map_err(|error| format!("{table}.ca: {} {error}", file.display()))?;
            }
        }
        Ok(())
    }

    /// Every provider with the name of its table. People log in at the first.
    pub(crate) fn all_providers(&self) -> impl Iterator<Item = (String, &ProviderOptions)> {
        let others = self.providers.iter().enumerate();
        let others = others.map(|(position, provider)| (format!("providers[{position}]"), provider));
        self.provider
            .iter()
            .map(|provider| ("provider".to_owned(), provider))
            .chain(others)
    }

    /// The same with paths that begin at a directory.
    #[must_use]
    pub fn beside(mut self, dir: &Path) -> Self {
        let providers = self.provider.iter_mut().chain(&mut self.providers);
        for ca in providers.filter_map(|provider| provider.ca.as_mut()) {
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
                return Err(format!("{key} must not be empty"));
            }
        }
        if self
            .scopes
            .as_ref()
            .is_some_and(|scopes| !scopes.iter().any(|scope| scope == "openid"))
        {
            return Err("scopes must include \"openid\"".to_owned());
        }
        for (position, line) in self.roles.iter().enumerate() {
            let checked = line.validate(self.tenant_claim.is_some());
            checked.map_err(|error| format!("roles[{position}] {error}"))?;
        }
        Ok(())
    }

    /// Muster's registration at this provider.
    pub(crate) fn client(&self) -> OAuthClient {
        OAuthClient {
            id: self.client_id.as_ref().unwrap_or(&self.audience).clone(),
            secret: self.client_secret.as_ref().map(|secret| secret.0.clone()),
            scope: self.scopes.as_ref().map(|scopes| scopes.join(" ")),
        }
    }
}

impl RoleOf {
    /// `is_told`: the caller shows which tenants it is for.
    fn validate(&self, is_told: bool) -> Result<(), String> {
        let value = &self.value;
        match self.tenants.as_deref() {
            None if is_told => {}
            None => {
                return Err(format!(
                    "({value:?}) does not specify tenants; list them, or use \"*\" for all tenants"
                ));
            }
            Some([]) => return Err(format!("({value:?}) has an empty list of tenants")),
            Some(names) => {
                if let Some(name) = names.iter().find(|name| !is_name(name) && ***name != *ALL) {
                    let allowed =
                        "expected a name of 1 to 128 characters from A-Z a-z 0-9 . _ -, or \"*\" for all tenants";
                    return Err(format!("({value:?}) names the tenant {name:?}; {allowed}"));
                }
            }
        }
        if self.role == Role::ClusterAdmin && !self.is_for_all() {
            return Err(format!(
                "({value:?}) grants cluster-admin, which requires tenants = [\"*\"]"
            ));
        }
        Ok(())
    }

    /// Whether it is for every tenant there is.
    pub(crate) fn is_for_all(&self) -> bool {
        self.tenants.iter().flatten().any(|name| **name == *ALL)
    }
}
