//! The `[identity]` table of `cluster.toml`, which configures authentication methods other than API keys.

use std::net::IpAddr;
use std::path::{Path, PathBuf};

use ipnet::IpNet;
use muster_core::{Name, Role, is_name};
use muster_oidc::{OAuthClient, Provider};
use serde::{Deserialize, Deserializer};

/// The wildcard for all tenants.
const ALL: &str = "*";

/// Authentication settings: the `[identity]` table of `cluster.toml`.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct IdentityOptions {
    /// Whether callers must authenticate. If a node's `api` is not a loopback address, this defaults to true and cannot
    /// be false.
    pub required: Option<bool>,
    /// The identity provider at which users log in, and whose tokens are accepted.
    pub provider: Option<ProviderOptions>,
    /// Additional issuers whose tokens are accepted, such as a Kubernetes cluster. Without `provider`, users log in at
    /// the first of these.
    pub providers: Vec<ProviderOptions>,
    /// Addresses and networks of reverse proxies whose `X-Forwarded-For` header names the caller. Default: none.
    #[serde(deserialize_with = "networks")]
    pub trusted_proxies: Vec<IpNet>,
    /// Maps client certificates to roles. Earlier entries take precedence. Default: certificates grant no role.
    pub certificates: Vec<RoleOf>,
}

/// An identity provider: the `[identity.provider]` table.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ProviderOptions {
    /// The provider's URL, as it appears in the `iss` claim of its tokens.
    pub issuer: String,
    /// The audience that a token must have.
    pub audience: String,
    /// The client id that `muster login --oidc` uses at the provider. Tokens with this audience are also accepted.
    /// Default: `audience`.
    pub client_id: Option<String>,
    /// The client's secret, if the provider requires one. Nodes use it for dashboard logins and never disclose it.
    pub client_secret: Option<ClientSecret>,
    /// The scopes that logins request. Default: `openid`, plus `profile`, `email`, `groups` and `offline_access` if the
    /// provider advertises them.
    pub scopes: Option<Vec<String>>,
    /// A file of CA certificates to trust for the provider, in addition to the system's. The path is relative to the
    /// configuration file.
    pub ca: Option<PathBuf>,
    /// The claim whose values are mapped to roles. Default `"groups"`.
    #[serde(default = "groups")]
    pub role_claim: String,
    /// The claim that names tenants. Default: none.
    pub tenant_claim: Option<String>,
    /// Maps values of `role_claim` to roles. Earlier entries take precedence.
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

/// Maps a claim value or a certificate name to a role.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RoleOf {
    /// A value of `role_claim`, or a certificate's common name, DNS name or URI.
    #[serde(alias = "subject")]
    pub value: String,
    /// The role to grant.
    #[serde(deserialize_with = "role")]
    pub role: Role,
    /// The tenants in which the role is granted, or `"*"` for all tenants. Default: the tenants in the token's
    /// `tenant_claim`.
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
    // A provisioner needs a prefix and a template, which only an API key can have.
    let roles = || Role::ALL.iter().filter(|role| **role != Role::Provisioner);
    let found = roles().find(|role| role.as_str() == text);
    found.copied().ok_or_else(|| {
        let known: Vec<_> = roles().map(|role| role.as_str()).collect();
        serde::de::Error::custom(format!("unknown role {text:?}; the roles are {}", known.join(", ")))
    })
}

impl IdentityOptions {
    /// Validates the options without contacting any provider.
    pub fn validate(&self) -> Result<(), String> {
        for (position, mapping) in self.certificates.iter().enumerate() {
            mapping
                .validate(false)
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

    /// Returns every provider with the name of its table. Users log in at the first.
    pub(crate) fn all_providers(&self) -> impl Iterator<Item = (String, &ProviderOptions)> {
        let others = self.providers.iter().enumerate();
        let others = others.map(|(position, provider)| (format!("providers[{position}]"), provider));
        self.provider
            .iter()
            .map(|provider| ("provider".to_owned(), provider))
            .chain(others)
    }

    /// Resolves relative paths against `dir`.
    #[must_use]
    pub fn relative_to(mut self, dir: &Path) -> Self {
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
        for (position, mapping) in self.roles.iter().enumerate() {
            let checked = mapping.validate(self.tenant_claim.is_some());
            checked.map_err(|error| format!("roles[{position}] {error}"))?;
        }
        Ok(())
    }

    /// Returns Muster's client registration at this provider.
    pub(crate) fn client(&self) -> OAuthClient {
        OAuthClient {
            id: self.client_id.as_ref().unwrap_or(&self.audience).clone(),
            secret: self.client_secret.as_ref().map(|secret| secret.0.clone()),
            scope: self.scopes.as_ref().map(|scopes| scopes.join(" ")),
        }
    }
}

impl RoleOf {
    /// Validates this mapping to a role. It may omit `tenants` only if `has_tenant_claim` is set, because the token
    /// then names the tenants.
    fn validate(&self, has_tenant_claim: bool) -> Result<(), String> {
        let value = &self.value;
        match self.tenants.as_deref() {
            None if has_tenant_claim => {}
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

    /// Returns whether the role is granted in all tenants.
    pub(crate) fn is_for_all(&self) -> bool {
        self.tenants.iter().flatten().any(|name| **name == *ALL)
    }
}
