//! Reads an identity provider's metadata with OpenID Connect Discovery.

use serde::Deserialize;

use crate::web::Web;

/// The OAuth scopes to request if the identity provider offers them: identity claims, and `offline_access` for a
/// refresh token.
const SCOPES: [&str; 4] = ["profile", "email", "groups", "offline_access"];

/// An identity provider's OpenID Connect Discovery metadata, which lists its endpoints.
#[derive(Debug, Deserialize)]
pub(crate) struct Discovery {
    issuer: String,
    pub(crate) jwks_uri: String,
    pub(crate) token_endpoint: Option<String>,
    /// The endpoint for browser logins.
    pub(crate) authorization_endpoint: Option<String>,
    /// The endpoint that starts a login with the device authorization flow. Present only if the identity provider
    /// supports that flow.
    pub(crate) device_authorization_endpoint: Option<String>,
    /// The endpoint for revoking tokens (RFC 7009).
    pub(crate) revocation_endpoint: Option<String>,
    #[serde(default)]
    scopes_supported: Vec<String>,
}

impl Discovery {
    /// Returns the OAuth scopes that a login requests by default, separated by spaces: `openid`, and each useful scope
    /// that the identity provider offers.
    pub(crate) fn scope(&self) -> String {
        let offered = SCOPES
            .iter()
            .filter(|scope| self.scopes_supported.iter().any(|offered| offered == *scope));
        offered.fold("openid".to_owned(), |scopes, scope| scopes + " " + scope)
    }
}

pub(crate) async fn discover(web: &Web, issuer: &str) -> Result<Discovery, String> {
    let address = format!("{}/.well-known/openid-configuration", issuer.trim_end_matches('/'));
    let found: Discovery = web.get(web.endpoint(&address)?).await?;
    if found.issuer != issuer {
        return Err(format!(
            "{address} reports the issuer {:?}, not {issuer:?}; configure the issuer exactly as the provider reports \
             it",
            found.issuer
        ));
    }
    Ok(found)
}
