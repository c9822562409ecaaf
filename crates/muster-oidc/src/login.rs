//! Logins of people at a terminal: the provider shows a page, on any device, where they type a code (RFC 8628).

use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use serde::{Deserialize, Serialize};
use tokio::time::Instant;
use url::Url;

use crate::discovery::{Discovery, discover};
use crate::token::expiry;
use crate::web::{Answer, Web};

/// Between two questions whether the code was typed, unless the provider says otherwise.
const PAUSE: u64 = 5;
/// How much longer it gets when the provider wants fewer.
const SLOWER: Duration = Duration::from_secs(5);
/// A token that is good for less is replaced before it is used.
const MARGIN: Duration = Duration::from_mins(1);

/// A login that waits for the code to be typed.
pub struct Login {
    web: Web,
    tokens: Url,
    session: Session,
    code: Code,
}

#[derive(Deserialize)]
#[expect(clippy::struct_field_names, reason = "as the answer has them")]
struct Code {
    device_code: String,
    user_code: String,
    verification_uri: String,
    verification_uri_complete: Option<String>,
    expires_in: u64,
    interval: Option<u64>,
}

/// What a login leaves: a token, and how the next one is had. Keep it as you would a password.
#[derive(Clone, Serialize, Deserialize)]
pub struct Session {
    issuer: String,
    client_id: String,
    ca: Option<PathBuf>,
    /// For the cluster.
    pub token: String,
    refresh_token: Option<String>,
    expires_at: SystemTime,
}

#[derive(Deserialize)]
#[expect(clippy::struct_field_names, reason = "as the answer has them")]
pub(crate) struct Given {
    id_token: Option<String>,
    access_token: String,
    refresh_token: Option<String>,
}

impl Given {
    /// The token for the cluster, and the one by which the next is had.
    pub(crate) fn tokens(self) -> (String, Option<String>) {
        // The access token of some providers is for themselves alone, and no text that others could read.
        (self.id_token.unwrap_or(self.access_token), self.refresh_token)
    }
}

impl Login {
    /// Asks the provider for a code. `client_id`: what `muster` is called there.
    pub async fn begin(issuer: &str, client_id: &str, ca: Option<&Path>) -> Result<Self, String> {
        let web = Web::new(issuer, ca).map_err(|error| format!("{issuer}: {error}"))?;
        let found = discover(&web, issuer).await?;
        let lacks = || {
            format!("{issuer} offers no login with a code; ask for an API key instead, and give it to `muster login`")
        };
        let codes = web.endpoint(found.device_authorization_endpoint.as_deref().ok_or_else(lacks)?)?;
        let tokens = token_endpoint(&web, &found)?;
        let scope = found.scope();
        let form = [("client_id", client_id), ("scope", &*scope)];
        let code = match web.post(&codes, &form).await? {
            Answer::Given(code) => code,
            Answer::Refused(why) => return Err(format!("{issuer} gives {client_id:?} no code: {why}")),
        };
        Ok(Self {
            web,
            tokens,
            code,
            session: Session {
                issuer: issuer.to_owned(),
                client_id: client_id.to_owned(),
                ca: ca.map(Path::to_owned),
                token: String::new(),
                refresh_token: None,
                expires_at: UNIX_EPOCH,
            },
        })
    }

    /// What its user is to do.
    pub fn instruction(&self) -> String {
        let code = &self.code;
        let whole = code.verification_uri_complete.as_ref();
        let short = whole.map_or_else(String::new, |whole| format!("\nOr open {whole}"));
        format!(
            "Open {} on any device, and type the code {}{short}",
            code.verification_uri, code.user_code
        )
    }

    /// Waits until it is done.
    pub async fn finish(mut self) -> Result<Session, String> {
        let end = Instant::now() + Duration::from_secs(self.code.expires_in.min(3_600));
        let mut pause = Duration::from_secs(self.code.interval.unwrap_or(PAUSE).clamp(1, 60));
        let form = [
            ("grant_type", "urn:ietf:params:oauth:grant-type:device_code"),
            ("device_code", &*self.code.device_code),
            ("client_id", &*self.session.client_id),
        ];
        while Instant::now() + pause < end {
            tokio::time::sleep(pause).await;
            match self.web.post(&self.tokens, &form).await {
                Ok(Answer::Given(given)) => {
                    self.session.take(given);
                    return Ok(self.session);
                }
                Ok(Answer::Refused(why)) => match &*why.error {
                    "authorization_pending" => {}
                    "slow_down" => pause += SLOWER,
                    "expired_token" => break,
                    _ => return Err(format!("{} refuses the login: {why}", self.session.issuer)),
                },
                // Connections break; the code stays good.
                Err(error) => {
                    tracing::debug!(error, "the identity provider did not answer");
                    pause += SLOWER;
                }
            }
        }
        Err("nobody typed the code in time; try again".to_owned())
    }
}

impl Session {
    /// Whether its token is good for a while.
    pub fn is_fresh(&self) -> bool {
        self.expires_at > SystemTime::now() + MARGIN
    }

    /// Gets the next token.
    pub async fn renew(&mut self) -> Result<(), String> {
        let ended = "the login has ended";
        let known = self.refresh_token.clone().ok_or(ended)?;
        let web = Web::new(&self.issuer, self.ca.as_deref())?;
        let tokens = token_endpoint(&web, &discover(&web, &self.issuer).await?)?;
        let form = [
            ("grant_type", "refresh_token"),
            ("refresh_token", &*known),
            ("client_id", &*self.client_id),
        ];
        match web.post(&tokens, &form).await? {
            Answer::Given(given) => {
                self.take(given);
                Ok(())
            }
            Answer::Refused(why) => Err(format!("{ended}: {why}")),
        }
    }

    /// Tells the provider that no further tokens are to come of this login.
    pub async fn end(&self) -> Result<(), String> {
        let Some(known) = &self.refresh_token else {
            return Ok(());
        };
        let web = Web::new(&self.issuer, self.ca.as_deref())?;
        let found = discover(&web, &self.issuer).await?;
        revoke(&web, &found, &self.client_id, known).await
    }

    fn take(&mut self, given: Given) {
        let (token, refresh_token) = given.tokens();
        self.token = token;
        self.expires_at = expiry(&self.token).unwrap_or(UNIX_EPOCH);
        // Without a new one the old one goes on to count.
        self.refresh_token = refresh_token.or(self.refresh_token.take());
    }
}

pub(crate) async fn revoke(web: &Web, found: &Discovery, client_id: &str, refresh_token: &str) -> Result<(), String> {
    let revocations = found
        .revocation_endpoint
        .as_deref()
        .ok_or("the identity provider ends no logins on demand")?;
    let form = [
        ("token", refresh_token),
        ("token_type_hint", "refresh_token"),
        ("client_id", client_id),
    ];
    web.tell(&web.endpoint(revocations)?, &form).await
}

pub(crate) fn token_endpoint(web: &Web, found: &Discovery) -> Result<Url, String> {
    web.endpoint(
        found
            .token_endpoint
            .as_deref()
            .ok_or("the identity provider names no place for tokens")?,
    )
}
