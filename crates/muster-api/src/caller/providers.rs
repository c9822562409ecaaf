//! Callers for whom others vouch: an identity provider with a token, the authority of the cluster with a certificate. The configuration
//! says what they are.

use std::sync::Arc;
use std::time::SystemTime;

use muster_core::{Core, Grant, Name, Role};
use muster_oidc::{Issuer, Provider, Refusal, Token};

use crate::caller::options::{IdentityOptions, ProviderOptions, RoleOf};
use crate::errors::Error;

/// Longest name of a caller, in bytes.
const CALLER_MAX: usize = 128;

/// Whoever others vouch for.
pub(crate) struct Vouched {
    provider: Option<(Provider, ProviderOptions)>,
    certificates: Vec<RoleOf>,
}

/// What a caller is. Tenants are names here, since they come and go while a token is good.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct Standing {
    /// `None`: in all tenants.
    roles: Vec<(Option<Name>, Role)>,
    /// When it ends; `None`: with the connection.
    pub(crate) until: Option<SystemTime>,
    /// For people.
    pub(crate) caller: Name,
}

impl Vouched {
    /// The keys of the provider are fetched for as long as [`Self::keep`] runs.
    pub(crate) fn new(options: IdentityOptions) -> Result<Self, String> {
        let provider = options.provider.map(|options| {
            let issuer = Issuer {
                address: options.issuer.clone(),
                audiences: vec![options.audience.clone(), options.client_id().to_owned()],
            };
            Ok::<_, String>((Provider::new(issuer, options.ca.as_deref())?, options))
        });
        Ok(Self {
            provider: provider.transpose()?,
            certificates: options.certificates,
        })
    }

    pub(crate) async fn keep(&self) {
        if let Some((provider, _)) = &self.provider {
            provider.clone().keep().await;
        }
    }

    /// Where a caller without a key gets a token: the issuer, and what `muster` is called there.
    pub(crate) fn login(&self) -> Option<(String, String)> {
        let (_, options) = self.provider.as_ref()?;
        Some((options.issuer.clone(), options.client_id().to_owned()))
    }

    /// The identity provider, and what `muster` is called there.
    pub(crate) fn provider(&self) -> Option<(&Provider, &str)> {
        let (provider, options) = self.provider.as_ref()?;
        Some((provider, options.client_id()))
    }

    /// By a token. `None`: nobody vouches with tokens, or this is something else.
    pub(crate) fn by_token(&self, text: &str) -> Option<Result<Standing, Error>> {
        let (provider, options) = self.provider.as_ref().filter(|_| is_token(text))?;
        Some(match provider.check(text) {
            Ok(token) => of_token(&token, options),
            Err(refusal) => Err(refused(refusal)),
        })
    }

    /// The provider may have a new key: asks it, if the caller shows a token with one that is not known. False: that brought nothing.
    pub(crate) async fn look_again(&self, text: &str) -> bool {
        let Some((provider, _)) = self.provider.as_ref().filter(|_| is_token(text)) else {
            return false;
        };
        matches!(provider.check(text), Err(Refusal::KeyUnknown)) && provider.look_again().await
    }

    /// By the common name of a certificate. `None`: it says nothing.
    pub(crate) fn by_certificate(&self, subject: &str) -> Option<Standing> {
        let fits = |line: &&RoleOf| line.value == subject;
        let roles: Vec<_> = self
            .certificates
            .iter()
            .filter(fits)
            .flat_map(|line| roles(line, &[]))
            .collect();
        (!roles.is_empty()).then(|| Standing {
            roles,
            until: None,
            caller: subject.into(),
        })
    }
}

/// Keys have no dots.
fn is_token(text: &str) -> bool {
    text.matches('.').count() == 2
}

/// Strangers learn nothing.
fn refused(refusal: Refusal) -> Error {
    match refusal {
        Refusal::Stranger | Refusal::KeyUnknown => Error::KeyInvalid,
        Refusal::Expired => Error::TokenExpired,
        told => Error::TokenRefused(told.to_string()),
    }
}

fn of_token(token: &Token, options: &ProviderOptions) -> Result<Standing, Error> {
    let values = token.texts(&options.role_claim);
    let named = options
        .tenant_claim
        .as_ref()
        .map(|claim| token.texts(claim))
        .unwrap_or_default();
    let fits = |line: &&RoleOf| values.contains(&&*line.value);
    let roles: Vec<_> = options
        .roles
        .iter()
        .filter(fits)
        .flat_map(|line| roles(line, &named))
        .collect();
    if roles.is_empty() {
        let claim = &options.role_claim;
        let text = match values[..] {
            [] => format!("the token has no {claim:?}, from which your role would follow"),
            _ => format!("no value of {claim:?} in the token gives you a role in a tenant"),
        };
        return Err(Error::TokenRefused(
            text + ": ask an administrator of this cluster, or of the identity provider",
        ));
    }
    Ok(Standing {
        roles,
        until: Some(token.until),
        caller: caller(token),
    })
}

/// What a token calls its holder, by the claims that people know best.
fn caller(token: &Token) -> Name {
    let claims = ["email", "preferred_username", "sub"];
    let name = claims.iter().find_map(|claim| token.texts(claim).first().copied());
    let name = name.unwrap_or("token");
    name[..name.floor_char_boundary(CALLER_MAX)].into()
}

/// What a line gives. `named`: the tenants that the caller shows.
fn roles(line: &RoleOf, named: &[&str]) -> Vec<(Option<Name>, Role)> {
    let role = |tenant| (tenant, line.role);
    match &line.tenants {
        _ if line.is_for_all() => vec![role(None)],
        Some(tenants) => tenants.iter().map(|name| role(Some(Name::clone(name)))).collect(),
        None => named.iter().map(|name| role(Some((*name).into()))).collect(),
    }
}

impl Standing {
    /// As keys have it: a role for all tenants stands alone, so it counts only if it is the first. A tenant that does not exist yet is left out.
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
