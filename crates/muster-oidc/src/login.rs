//! Terminal login with the device authorization flow (RFC 8628).

use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ring::digest::{SHA256, digest};
use ring::rand::{self, SystemRandom};
use serde::{Deserialize, Serialize};
use tokio::time::Instant;
use url::Url;

use crate::browser::LoginError;
use crate::client::OAuthClient;
use crate::discovery::{Discovery, discover};
use crate::token::expiry;
use crate::web::{Answer, Web};

/// The interval in seconds at which a terminal login polls the identity provider, unless the provider specifies one.
const POLL_INTERVAL_SECS: u64 = 5;
/// The amount by which a terminal login's polling interval grows when the identity provider responds with `slow_down`
/// or cannot be reached.
const SLOW_DOWN_STEP: Duration = Duration::from_secs(5);
/// A token that expires within this time is renewed before it is used.
const RENEWAL_MARGIN: Duration = Duration::from_mins(1);

/// A terminal login (device authorization flow) that is waiting for the user to enter a code on the identity provider's
/// page.
pub struct Login {
    web: Web,
    tokens: Url,
    session: Session,
    code: Code,
    /// The PKCE code verifier (RFC 7636). Some providers require it for this flow too; the others ignore it.
    verifier: String,
}

#[derive(Deserialize)]
#[expect(clippy::struct_field_names, reason = "the types of the response")]
struct Code {
    device_code: String,
    user_code: String,
    verification_uri: Option<String>,
    /// Google's name for `verification_uri`, the page on which the user enters the login code.
    verification_url: Option<String>,
    verification_uri_complete: Option<String>,
    expires_in: u64,
    interval: Option<u64>,
}

/// The result of a login: a token, and the credentials for renewing it. Protect it like a password.
#[derive(Clone, Serialize, Deserialize)]
pub struct Session {
    issuer: String,
    client_id: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    client_secret: Option<String>,
    ca: Option<PathBuf>,
    /// The bearer token that authenticates calls to the cluster.
    pub token: String,
    refresh_token: Option<String>,
    expires_at: SystemTime,
}

#[derive(Deserialize)]
#[expect(clippy::struct_field_names, reason = "the types of the response")]
pub(crate) struct Given {
    id_token: Option<String>,
    access_token: String,
    refresh_token: Option<String>,
}

impl Given {
    /// Returns the token to present to the cluster and the refresh token, from the identity provider's response.
    pub(crate) fn tokens(self) -> (String, Option<String>) {
        // Prefer the ID token, because some providers' access tokens are opaque to everyone but the provider.
        (self.id_token.unwrap_or(self.access_token), self.refresh_token)
    }
}

impl Login {
    /// Starts a terminal login by requesting a code from the identity provider, which the user then enters in a
    /// browser.
    pub async fn begin(issuer: &str, client: &OAuthClient, ca: Option<&Path>) -> Result<Self, String> {
        let web = Web::new(issuer, ca).map_err(|error| format!("{issuer}: {error}"))?;
        let found = discover(&web, issuer).await?;
        let lacks = || {
            format!(
                "{issuer} does not support device code login; request an API key instead, and pass it to `muster \
                 login`"
            )
        };
        let codes = web.endpoint(found.device_authorization_endpoint.as_deref().ok_or_else(lacks)?)?;
        let tokens = token_endpoint(&web, &found)?;
        let random = rand::generate::<[u8; 32]>(&SystemRandom::new());
        let verifier = URL_SAFE_NO_PAD.encode(
            random
                .map_err(|_| "the system random number generator failed")?
                .expose(),
        );
        let challenge = URL_SAFE_NO_PAD.encode(digest(&SHA256, verifier.as_bytes()));
        // A provider advertises the scopes of all its clients, and this client may be allowed fewer.
        let mut fewer = ["openid profile email", "openid"]
            .into_iter()
            .filter(|_| client.scope.is_none());
        let mut scope = client.scope(&found);
        let code: Code = loop {
            let form = [
                ("scope", &*scope),
                ("code_challenge", &challenge),
                ("code_challenge_method", "S256"),
            ];
            let why = match web.post(&codes, &client.form(&form)).await? {
                Answer::Given(code) => break code,
                Answer::Refused(why) => why,
            };
            let next = fewer.next().filter(|_| why.error == "invalid_scope");
            let rejected = || {
                format!(
                    "{issuer} rejected the login of client {:?} with the scopes {scope:?}: {why}",
                    client.id
                )
            };
            scope = next.ok_or_else(rejected)?.to_owned();
        };
        if code.verification_uri.is_none() && code.verification_url.is_none() {
            return Err(format!("the response of {codes} has no verification_uri"));
        }
        Ok(Self {
            web,
            tokens,
            code,
            verifier,
            session: Session {
                issuer: issuer.to_owned(),
                client_id: client.id.clone(),
                client_secret: client.secret.clone(),
                ca: ca.map(Path::to_owned),
                token: String::new(),
                refresh_token: None,
                expires_at: UNIX_EPOCH,
            },
        })
    }

    /// Returns the text that asks the user to open the identity provider's page and enter the login code.
    pub fn instruction(&self) -> String {
        let code = &self.code;
        let whole = code.verification_uri_complete.as_ref();
        let short = whole.map_or_else(String::new, |whole| format!("\nOr open {whole}"));
        let page = code.verification_uri.as_deref().or(code.verification_url.as_deref());
        format!(
            "Open {} on any device and enter the code {}{short}",
            page.unwrap_or_default(),
            code.user_code
        )
    }

    /// Polls the provider until the user has completed the login.
    pub async fn finish(mut self) -> Result<Session, String> {
        let end = Instant::now() + Duration::from_secs(self.code.expires_in.min(3_600));
        let mut pause = Duration::from_secs(self.code.interval.unwrap_or(POLL_INTERVAL_SECS).clamp(1, 60));
        let client = self.session.client();
        let form = client.form(&[
            ("grant_type", "urn:ietf:params:oauth:grant-type:device_code"),
            ("device_code", &*self.code.device_code),
            ("code_verifier", &self.verifier),
        ]);
        while Instant::now() + pause < end {
            tokio::time::sleep(pause).await;
            match self.web.post(&self.tokens, &form).await {
                Ok(Answer::Given(given)) => {
                    self.session.take(given);
                    return Ok(self.session);
                }
                Ok(Answer::Refused(why)) => match &*why.error {
                    "authorization_pending" => {}
                    "slow_down" => pause += SLOW_DOWN_STEP,
                    "expired_token" => break,
                    _ => return Err(format!("{} rejected the login: {why}", self.session.issuer)),
                },
                // The code remains valid after a connection error, so keep polling.
                Err(error) => {
                    tracing::debug!(error, "the identity provider did not respond");
                    pause += SLOW_DOWN_STEP;
                }
            }
        }
        Err("the code expired before it was entered; try again".to_owned())
    }
}

impl Session {
    /// Returns whether the token remains valid for more than a minute, and so does not need to be renewed yet.
    pub fn is_fresh(&self) -> bool {
        self.expires_at > SystemTime::now() + RENEWAL_MARGIN
    }

    /// Returns whether the token has expired.
    pub fn is_expired(&self) -> bool {
        self.expires_at <= SystemTime::now()
    }

    /// Gets a new token from the identity provider with the refresh token. Many providers accept each refresh token
    /// only once, so callers must not renew copies of one session concurrently.
    pub async fn renew(&mut self) -> Result<(), LoginError> {
        let none = || LoginError::Refused("the identity provider issued no refresh token".to_owned());
        let known = self.refresh_token.clone().ok_or_else(none)?;
        let web = Web::new(&self.issuer, self.ca.as_deref())?;
        let found = discover(&web, &self.issuer).await?;
        let client = self.client();
        let form = client.form(&[("grant_type", "refresh_token"), ("refresh_token", &known)]);
        self.take(redeem(&web, &found, &form).await?);
        Ok(())
    }

    fn client(&self) -> OAuthClient {
        OAuthClient {
            id: self.client_id.clone(),
            secret: self.client_secret.clone(),
            scope: None,
        }
    }

    /// Revokes this login's refresh token at the provider.
    pub async fn end(&self) -> Result<(), String> {
        let Some(known) = &self.refresh_token else {
            return Ok(());
        };
        let web = Web::new(&self.issuer, self.ca.as_deref())?;
        let found = discover(&web, &self.issuer).await?;
        revoke(&web, &found, &self.client(), known).await
    }

    fn take(&mut self, given: Given) {
        let (token, refresh_token) = given.tokens();
        self.token = token;
        self.expires_at = expiry(&self.token).unwrap_or(UNIX_EPOCH);
        // If the provider sends no new refresh token, the old one remains valid.
        self.refresh_token = refresh_token.or(self.refresh_token.take());
    }
}

/// Exchanges an authorization code or a refresh token for tokens at the identity provider. Only the error
/// `invalid_grant` means that the login is no longer valid (RFC 6749, section 5.2).
pub(crate) async fn redeem(web: &Web, found: &Discovery, form: &[(&str, &str)]) -> Result<Given, LoginError> {
    match web.post(&token_endpoint(web, found)?, form).await? {
        Answer::Given(given) => Ok(given),
        Answer::Refused(why) if why.error == "invalid_grant" => Err(LoginError::Refused(why.to_string())),
        Answer::Refused(why) => Err(LoginError::Unusable(why.to_string())),
    }
}

pub(crate) async fn revoke(
    web: &Web,
    found: &Discovery,
    client: &OAuthClient,
    refresh_token: &str,
) -> Result<(), String> {
    let revocations = found
        .revocation_endpoint
        .as_deref()
        .ok_or("the identity provider does not support token revocation")?;
    let form = client.form(&[("token", refresh_token), ("token_type_hint", "refresh_token")]);
    web.post_expecting_success(&web.endpoint(revocations)?, &form).await
}

fn token_endpoint(web: &Web, found: &Discovery) -> Result<Url, String> {
    web.endpoint(
        found
            .token_endpoint
            .as_deref()
            .ok_or("the identity provider does not advertise a token endpoint")?,
    )
}
