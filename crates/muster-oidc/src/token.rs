//! Parses and verifies JSON Web Tokens (RFC 7519).

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value};

use crate::keys::{Key, find, is_supported};
use crate::provider::Issuer;

/// The permitted clock skew between the identity provider and the node when a token's validity period is checked.
const SKEW: Duration = Duration::from_mins(1);
/// Maximum size of a JSON Web Token.
const BYTES_MAX: usize = 16 << 10;

/// The claims of a verified token.
#[derive(Debug)]
pub struct Token {
    claims: Map<String, Value>,
    /// The time until which the token is accepted: its expiry plus the permitted clock skew.
    pub until: SystemTime,
}

/// Why a token is rejected. Errors about its claims, other than the issuer, are reported only after its signature has been verified.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// The token has expired.
    #[error("the token has expired; get a new one with `muster login --oidc` or from your identity provider")]
    Expired,
    /// The token is not valid yet.
    #[error(
        "the token is not valid yet: the clocks of this node and the identity provider differ by more than a minute"
    )]
    Early,
    /// The token was issued for a different audience.
    #[error("the token is for the audience {0}, not for this cluster")]
    OtherAudience(String),
    /// The token was issued by a different provider.
    #[error("the token was issued by {0:?}, which this cluster does not trust")]
    OtherIssuer(String),
    /// The token's signing key is unknown, possibly because it has not been fetched from the identity provider yet.
    #[error("the token is signed with an unknown key")]
    KeyUnknown,
    /// The token's signing key is unknown, and the identity provider's current keys cannot be fetched.
    #[error("the token cannot be verified because the identity provider's keys cannot be fetched")]
    KeysUnavailable,
    /// The token may be valid, but uses a feature that Muster does not support.
    #[error("{0}")]
    Unsupported(String),
    /// The token is malformed or forged.
    #[error("the token is not a valid identity provider token")]
    Invalid,
}

#[derive(Deserialize)]
struct Header {
    alg: String,
    kid: Option<String>,
    /// Critical extensions, which a verifier must understand. Muster supports none.
    crit: Option<Value>,
}

impl Token {
    /// Parses a token and verifies its issuer, signature, validity period and audience.
    pub(crate) fn check(text: &str, issuer: &Issuer, keys: &[Key]) -> Result<Self, Refusal> {
        if text.len() > BYTES_MAX {
            return Err(Refusal::Unsupported(format!(
                "the token has {} bytes, and the limit is {BYTES_MAX}; have the identity provider include fewer claims",
                text.len()
            )));
        }
        let (signed, header, claims, signature) = parts(text).ok_or(Refusal::Invalid)?;
        let header: Header = read(header).ok_or(Refusal::Invalid)?;
        let claims: Map<String, Value> = read(claims).ok_or(Refusal::Invalid)?;
        // The claims are not trusted yet. Check the issuer first anyway, because one provider's keys cannot verify
        // another provider's tokens.
        match claims.get("iss").and_then(Value::as_str) {
            Some(from) if from == issuer.address => {}
            Some(from) => return Err(Refusal::OtherIssuer(shortened(from))),
            None => return Err(Refusal::Invalid),
        }
        if !is_supported(&header.alg) {
            return Err(Refusal::Unsupported(format!(
                "the token's signature algorithm {:?} is not supported; use RS256, RS384, RS512, PS256, PS384, PS512, ES256, \
                 ES384 or EdDSA",
                shortened(&header.alg)
            )));
        }
        if header.crit.is_some() {
            let why = "the token's header has critical extensions (`crit`), which are not supported";
            return Err(Refusal::Unsupported(why.to_owned()));
        }
        let key = find(keys, header.kid.as_deref()).ok_or(Refusal::KeyUnknown)?;
        let signature = URL_SAFE_NO_PAD.decode(signature).map_err(|_| Refusal::Invalid)?;
        if !key.verifies(&header.alg, signed.as_bytes(), &signature) {
            return Err(Refusal::Invalid);
        }

        // From here on, the claims are authentic.
        let now = SystemTime::now();
        let expires = instant(&claims, "exp");
        let expires = expires.ok_or_else(|| Refusal::Unsupported("the token has no valid `exp` claim".to_owned()))?;
        let until = expires.checked_add(SKEW).ok_or(Refusal::Expired)?;
        if until <= now {
            return Err(Refusal::Expired);
        }
        if instant(&claims, "nbf").is_some_and(|from| from > now + SKEW) {
            return Err(Refusal::Early);
        }
        let token = Self { claims, until };
        let is_ours = |audience: &&str| issuer.audiences.iter().any(|own| own == audience);
        // Cognito's access tokens have no audience, and name the client instead.
        let audiences = token.texts(if token.claims.contains_key("aud") {
            "aud"
        } else {
            "client_id"
        });
        if !audiences.iter().any(is_ours) {
            return Err(Refusal::OtherAudience(shortened(&audiences.join(", "))));
        }
        Ok(token)
    }

    /// Returns the string values of a claim. `path` is the claim's name, or a path with dots such as
    /// `realm_access.roles`; the names on the path may contain dots themselves, as in `kubernetes.io.namespace`.
    /// `scope` and `scp` are split at spaces.
    pub fn texts(&self, path: &str) -> Vec<&str> {
        match claim(&self.claims, path) {
            Some(Value::String(text)) if matches!(path, "scope" | "scp") => text.split_whitespace().collect(),
            Some(Value::String(text)) => vec![text],
            Some(Value::Array(several)) => several.iter().filter_map(Value::as_str).collect(),
            _ => Vec::new(),
        }
    }

    /// Returns a display name for the token's user: the e-mail address if the identity provider has verified it,
    /// otherwise the user name, the subject or the client id.
    pub fn holder(&self) -> Option<&str> {
        // Some providers send the flag as a string.
        let is_verified = self
            .claims
            .get("email_verified")
            .is_some_and(|flag| flag == true || flag == "true");
        let names = ["email", "preferred_username", "sub", "client_id"];
        let mut names = names.iter().skip(usize::from(!is_verified));
        names.find_map(|name| self.claims.get(*name)?.as_str().filter(|text| !text.is_empty()))
    }
}

/// Looks up a claim by its dotted path. The recursion is no deeper than the number of dots in the configured path.
fn claim<'a>(object: &'a Map<String, Value>, path: &str) -> Option<&'a Value> {
    object.get(path).or_else(|| {
        path.match_indices('.')
            .find_map(|(dot, _)| claim(object.get(&path[..dot])?.as_object()?, &path[dot + 1..]))
    })
}

/// Splits a token into its signed text, header, claims and signature.
fn parts(text: &str) -> Option<(&str, &str, &str, &str)> {
    let (signed, signature) = text.rsplit_once('.')?;
    let (header, claims) = signed.split_once('.')?;
    Some((signed, header, claims, signature))
}

fn read<T: DeserializeOwned>(part: &str) -> Option<T> {
    serde_json::from_slice(&URL_SAFE_NO_PAD.decode(part).ok()?).ok()
}

fn instant(claims: &Map<String, Value>, name: &str) -> Option<SystemTime> {
    let since = Duration::try_from_secs_f64(claims.get(name)?.as_f64()?).ok()?;
    UNIX_EPOCH.checked_add(since)
}

/// Returns a token's expiry without verifying it. Use this only for a token obtained directly from the provider, never
/// to authenticate a caller.
pub(crate) fn expiry(text: &str) -> Option<SystemTime> {
    let (_, _, claims, _) = parts(text)?;
    instant(&read(claims)?, "exp")
}

/// Truncates untrusted text for use in an error message.
fn shortened(text: &str) -> String {
    text[..text.floor_char_boundary(200)].to_owned()
}
