//! Reads a provider's metadata with OpenID Connect Discovery.

use serde::Deserialize;

use crate::web::Web;

/// What a token is to say, and that it can be replaced: as much of it as the provider offers.
const SCOPES: [&str; 4] = ["profile", "email", "groups", "offline_access"];

/// Where it has what.
#[derive(Debug, Deserialize)]
pub(crate) struct Discovery {
    issuer: String,
    pub(crate) jwks_uri: String,
    pub(crate) token_endpoint: Option<String>,
    /// Where people log in with a browser.
    pub(crate) authorization_endpoint: Option<String>,
    /// Only if people can log in with a code that they type elsewhere.
    pub(crate) device_authorization_endpoint: Option<String>,
    /// Where tokens are given back (RFC 7009).
    pub(crate) revocation_endpoint: Option<String>,
    #[serde(default)]
    scopes_supported: Vec<String>,
}

impl Discovery {
    /// What a login asks for.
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
