//! External identities: tokens from an identity provider, and client certificates. The configuration maps them to
//! roles.

use std::sync::Arc;
use std::time::SystemTime;

use muster_core::{Core, Grant, Name, Role};
use muster_oidc::{Issuer, OAuthClient, Provider, Refusal, Token};
use muster_tls::Certificate;

use crate::caller::options::{IdentityOptions, ProviderOptions, RoleOf};
use crate::errors::Error;

/// The maximum length of a caller's name, in bytes.
const CALLER_MAX: usize = 128;
/// Longest `sub` claim that OpenID Connect allows.
const SUBJECT_MAX: usize = 255;

/// Authenticates callers by an identity provider's token or a client certificate.
pub(crate) struct ExternalIdentities {
    /// The identity providers. Users log in at the first.
    providers: Vec<(Provider, ProviderOptions)>,
    certificates: Vec<RoleOf>,
}

/// The roles of an externally authenticated caller. Tenants are stored by name, because they can be created and deleted
/// while a token is valid.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct GrantedRoles {
    /// Each role with its tenant. `None` means all tenants.
    roles: Vec<(Option<Name>, Role)>,
    /// When the roles expire, or `None` if they last as long as the connection.
    pub(crate) until: Option<SystemTime>,
    /// The caller's display name.
    pub(crate) caller: Name,
    /// The `iss` and `sub` claims of a token, which identify its holder uniquely, unlike a name or an e-mail address.
    pub(crate) account: Option<(Name, Name)>,
}

impl ExternalIdentities {
    /// Creates the providers. Their signing keys are fetched while [`Self::refresh_periodically`] runs.
    pub(crate) fn new(options: &IdentityOptions) -> Result<Self, String> {
        let providers = options.all_providers().map(|(_, options)| {
            let issuer = Issuer {
                address: options.issuer.clone(),
                audiences: vec![options.audience.clone(), options.client().id],
            };
            Ok((Provider::new(issuer, options.ca.as_deref())?, options.clone()))
        });
        Ok(Self {
            providers: providers.collect::<Result<_, String>>()?,
            certificates: options.certificates.clone(),
        })
    }

    pub(crate) async fn refresh_periodically(&self) {
        futures::future::join_all(
            self.providers
                .iter()
                .map(|(provider, _)| provider.clone().refresh_periodically()),
        )
        .await;
    }

    /// Returns the parameters for `muster login --oidc`, as error metadata. Empty if there is no provider.
    pub(crate) fn login(&self) -> Vec<(&'static str, String)> {
        let Some((_, options)) = self.providers.first() else {
            return Vec::new();
        };
        let client = options.client();
        let mut facts = vec![("issuer", options.issuer.clone()), ("client_id", client.id)];
        facts.extend(client.scope.map(|scope| ("scope", scope)));
        facts.extend(client.secret.map(|_| ("client_secret_required", "true".to_owned())));
        facts
    }

    /// Returns the provider at which users log in, and Muster's client registration there.
    pub(crate) fn provider(&self) -> Option<(&Provider, OAuthClient)> {
        let (provider, options) = self.providers.first()?;
        Some((provider, options.client()))
    }

    /// Returns whether a credential is a token although no provider is configured, as when a proxy forwards its own
    /// token.
    pub(crate) fn is_foreign(&self, text: &str) -> bool {
        self.providers.is_empty() && is_token(text)
    }

    /// Authenticates a token. `None` if the text is not a token.
    pub(crate) fn by_token(&self, text: &str) -> Option<Result<GrantedRoles, Error>> {
        let ((_, options), checked) = self.check(text)?;
        Some(checked.map_err(token_error).and_then(|token| of_token(&token, options)))
    }

    /// Verifies a token with the identity provider that issued it, or with the last provider if none did. Returns
    /// `None` if the text is not a token or no provider is configured.
    fn check(&self, text: &str) -> Option<(&Configured, Result<Arc<Token>, Refusal>)> {
        let mut outcome = None;
        for configured in self.providers.iter().filter(|_| is_token(text)) {
            let checked = outcome.insert((configured, configured.0.check(text)));
            if !matches!(checked.1, Err(Refusal::OtherIssuer(_))) {
                break;
            }
        }
        outcome
    }

    /// Fetches the provider's keys again if the token is signed with an unknown key. Fails if they cannot be fetched now.
    pub(crate) async fn refresh_if_key_unknown(&self, text: &str) -> Result<(), Error> {
        match self.check(text) {
            Some(((provider, _), Err(Refusal::KeyUnknown | Refusal::KeysUnavailable)))
                if !provider.refresh_keys().await =>
            {
                Err(token_error(Refusal::KeysUnavailable))
            }
            _ => Ok(()),
        }
    }

    /// Authenticates a client certificate. `None` if no role is configured for any of its names.
    pub(crate) fn by_certificate(&self, certificate: &Certificate) -> Option<GrantedRoles> {
        let mappings = || {
            self.certificates
                .iter()
                .filter(|mapping| certificate.identifies(&mapping.value))
        };
        Some(GrantedRoles {
            caller: mappings().next()?.value.as_str().into(),
            roles: mappings().flat_map(|mapping| roles(mapping, &[])).collect(),
            until: None,
            account: None,
        })
    }
}

type Configured = (Provider, ProviderOptions);

/// Returns whether the text looks like a JWT. API keys contain no dots.
fn is_token(text: &str) -> bool {
    text.matches('.').count() == 2
}

/// Converts a token rejection to an API error. A caller whose token may be forged receives no details.
fn token_error(refusal: Refusal) -> Error {
    match refusal {
        Refusal::Invalid | Refusal::KeyUnknown => Error::KeyInvalid,
        Refusal::KeysUnavailable => Error::NotDone(refusal.to_string()),
        Refusal::Expired => Error::TokenExpired,
        other => Error::TokenRefused(other.to_string()),
    }
}

fn of_token(token: &Token, options: &ProviderOptions) -> Result<GrantedRoles, Error> {
    let values = token.texts(&options.role_claim);
    let named = options.tenant_claim.as_ref().map_or_default(|claim| token.texts(claim));
    let fits = |mapping: &&RoleOf| values.contains(&&*mapping.value);
    let roles: Vec<_> = options
        .roles
        .iter()
        .filter(fits)
        .flat_map(|mapping| roles(mapping, &named))
        .collect();
    if roles.is_empty() {
        let claim = &options.role_claim;
        let text = match values[..] {
            [] => format!("the token has no {claim:?} claim, which determines your role"),
            _ => format!("no value of the token's {claim:?} claim grants you a role in any tenant"),
        };
        return Err(Error::TokenRefused(
            text + "; contact an administrator of this cluster or of the identity provider",
        ));
    }
    let subject = token.texts("sub").first().copied().unwrap_or_default();
    Ok(GrantedRoles {
        roles,
        until: Some(token.until),
        caller: shortened(token.holder().unwrap_or("token"), CALLER_MAX),
        account: Some((options.issuer.as_str().into(), shortened(subject, SUBJECT_MAX))),
    })
}

fn shortened(text: &str, bytes_max: usize) -> Name {
    text[..text.floor_char_boundary(bytes_max)].into()
}

/// Returns the role that a configured mapping grants, paired with each tenant in which it applies (`None` for all).
/// `named` lists the tenants in the caller's token.
fn roles(mapping: &RoleOf, named: &[&str]) -> Vec<(Option<Name>, Role)> {
    let role = |tenant| (tenant, mapping.role);
    match &mapping.tenants {
        _ if mapping.is_for_all() => vec![role(None)],
        Some(tenants) => tenants.iter().map(|name| role(Some(Name::clone(name)))).collect(),
        None => named.iter().map(|name| role(Some((*name).into()))).collect(),
    }
}

impl GrantedRoles {
    /// Converts the roles to grants in the form that API keys use. A role for all tenants cannot be combined with other
    /// roles, so it applies only if it comes first. Tenants that do not exist yet are omitted.
    pub(crate) fn grants(&self, core: &Core) -> Arc<[Grant]> {
        let is_for_all = matches!(self.roles[..], [(None, _), ..]);
        let count = if is_for_all { 1 } else { self.roles.len() };
        let counts = self.roles.iter().filter(|(name, _)| name.is_none() == is_for_all);
        let grant = |(name, role): &(Option<Name>, Role)| {
            let tenant = match name {
                None => None,
                Some(name) => Some(core.tenant_id(name)?),
            };
            Some(Grant { tenant, role: *role })
        };
        counts.take(count).filter_map(grant).collect()
    }
}
