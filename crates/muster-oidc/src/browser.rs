//! Browser login with the authorization code flow and PKCE (RFC 7636).
//!
//! The dashboard page holds all login state, so any node can handle any step. The page may contact only its node, so
//! the node sends the code to the identity provider.

use std::time::{Duration, SystemTime};

use serde::Deserialize;
use url::Url;

use crate::client::OAuthClient;
use crate::login::{redeem, revoke};
use crate::provider::Provider;
use crate::token::expiry;

/// The parameters that the dashboard sends to start an OpenID Connect login.
#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub struct Departure {
    /// The URL to which the identity provider redirects the browser after the login. The provider enforces which URLs
    /// are allowed.
    redirect_uri: String,
    /// The OAuth `state` parameter, by which the dashboard recognises the response to its own login.
    state: String,
    /// The PKCE challenge: the SHA-256 hash of the verifier that the page later sends with the code.
    challenge: String,
}

/// The OAuth grant that the dashboard presents to get a token: an authorization code or a refresh token.
#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase", rename_all_fields = "camelCase")]
pub enum LoginGrant {
    /// The authorization code from a completed login.
    Code {
        /// The authorization code that the identity provider issued.
        code: String,
        /// The PKCE verifier from which the challenge was derived.
        verifier: String,
        /// The same redirect URI as at the start of the login.
        redirect_uri: String,
    },
    /// A refresh token, presented before the current token expires.
    RefreshToken(String),
}

/// The tokens that the dashboard receives from the identity provider for an authorization code or refresh token.
pub struct Tokens {
    /// The bearer token that authenticates calls to the cluster.
    pub token: String,
    /// The refresh token with which to get a new `token`, if the identity provider issued one.
    pub refresh_token: Option<String>,
    /// The token's remaining lifetime. It is a duration because the browser's clock may be wrong.
    pub valid_for: Duration,
}

/// Why a step of an OpenID Connect login failed.
#[derive(Debug, thiserror::Error)]
pub enum LoginError {
    /// The code or refresh token is no longer valid, so the user must log in again.
    #[error("the login has ended: {0}")]
    Refused(String),
    /// The provider is unavailable or misconfigured. The login may still be valid.
    #[error("cannot use the identity provider: {0}")]
    Unusable(String),
}

impl From<String> for LoginError {
    fn from(why: String) -> Self {
        Self::Unusable(why)
    }
}

impl Provider {
    /// Returns the URL of the provider's login page.
    pub async fn login_page(&self, client: &OAuthClient, departure: &Departure) -> Result<Url, LoginError> {
        let (web, found) = self.discovery().await?;
        let page = found.authorization_endpoint.as_deref();
        let mut page =
            web.endpoint(page.ok_or_else(|| "it does not advertise an authorization endpoint".to_owned())?)?;
        page.query_pairs_mut().extend_pairs([
            ("response_type", "code"),
            ("client_id", &client.id),
            ("scope", &client.scope(&found)),
            ("redirect_uri", &departure.redirect_uri),
            ("state", &departure.state),
            ("code_challenge", &departure.challenge),
            ("code_challenge_method", "S256"),
        ]);
        Ok(page)
    }

    /// Exchanges an authorization code or refresh token for tokens at the identity provider. The token is not validated
    /// here, but on each call that presents it.
    pub async fn redeem(&self, client: &OAuthClient, grant: &LoginGrant) -> Result<Tokens, LoginError> {
        let (web, found) = self.discovery().await?;
        let mut form = client.form(&[]);
        match grant {
            LoginGrant::Code {
                code,
                verifier,
                redirect_uri,
            } => form.extend([
                ("grant_type", "authorization_code"),
                ("code", code),
                ("code_verifier", verifier),
                ("redirect_uri", redirect_uri),
            ]),
            LoginGrant::RefreshToken(token) => form.extend([("grant_type", "refresh_token"), ("refresh_token", token)]),
        }
        let (token, refresh_token) = redeem(web, &found, &form).await?.tokens();
        let valid_for = expiry(&token).and_then(|end| end.duration_since(SystemTime::now()).ok());
        Ok(Tokens {
            token,
            refresh_token,
            valid_for: valid_for.unwrap_or_default(),
        })
    }

    /// Revokes a login's refresh token at the provider.
    pub async fn end_login(&self, client: &OAuthClient, refresh_token: &str) -> Result<(), LoginError> {
        let (web, found) = self.discovery().await?;
        Ok(revoke(web, &found, client, refresh_token).await?)
    }
}
