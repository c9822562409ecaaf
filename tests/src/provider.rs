//! A minimal identity provider on loopback, with discovery, keys and code-based logins.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ring::digest::{SHA256, digest};
use ring::rand::{SecureRandom, SystemRandom};
use ring::signature::{Ed25519KeyPair, KeyPair};
use serde_json::{Value, json};
use std::sync::{Mutex, PoisonError};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};

/// A fake identity provider, which runs until the test finishes.
pub struct IdentityProvider {
    /// The provider's URL.
    pub issuer: String,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    keys: Vec<Ed25519KeyPair>,
    is_down: bool,
    /// The number of requests for each path.
    calls: HashMap<String, usize>,
    /// The claims of the token that the next login or refresh returns.
    approved_claims: Option<Value>,
    /// The PKCE challenge of the login in progress.
    challenge: String,
}

impl State {
    fn sign(&self, issuer: &str, mut claims: Value) -> String {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let defaults = json!({ "iss": issuer, "aud": "muster", "exp": (now + Duration::from_hours(1)).as_secs() });
        for (name, value) in defaults.as_object().into_iter().flatten() {
            if claims.get(name).is_none() {
                claims[name] = value.clone();
            }
        }
        if let Some(claims) = claims.as_object_mut() {
            claims.retain(|_, value| !value.is_null());
        }
        let key = self.keys.last().expect("there is always one");
        let header = json!({ "alg": "EdDSA", "kid": self.keys.len().to_string() });
        let part = |value: &Value| URL_SAFE_NO_PAD.encode(value.to_string());
        let signed = format!("{}.{}", part(&header), part(&claims));
        let signature = URL_SAFE_NO_PAD.encode(key.sign(signed.as_bytes()));
        format!("{signed}.{signature}")
    }

    fn answer(&mut self, issuer: &str, path: &str, form: &str) -> (u16, Value) {
        *self.calls.entry(path.to_owned()).or_default() += 1;
        if self.is_down {
            return (503, json!({ "error": "temporarily_unavailable" }));
        }
        let field = |name: &str| {
            form.split('&')
                .find_map(|pair| pair.strip_prefix(name)?.strip_prefix('='))
        };
        let verifier = digest(&SHA256, field("code_verifier").unwrap_or_default().as_bytes());
        match path {
            "/.well-known/openid-configuration" => (
                200,
                json!({
                    "issuer": issuer,
                    "jwks_uri": format!("{issuer}/keys"),
                    "token_endpoint": format!("{issuer}/token"),
                    "device_authorization_endpoint": format!("{issuer}/device"),
                    "revocation_endpoint": format!("{issuer}/revoke"),
                    "scopes_supported": ["openid", "groups", "offline_access"],
                }),
            ),
            "/keys" => {
                let key = |(position, key): (usize, &Ed25519KeyPair)| {
                    let public = URL_SAFE_NO_PAD.encode(key.public_key());
                    json!({ "kty": "OKP", "crv": "Ed25519", "kid": (position + 1).to_string(), "x": public })
                };
                let keys: Vec<_> = self.keys.iter().enumerate().map(key).collect();
                (200, json!({ "keys": keys }))
            }
            // Like Keycloak it requires PKCE and advertises scopes that this client may not request, and like Google it sends
            // `verification_url`.
            "/device" if field("scope").is_some_and(|scope| scope.contains("groups")) => {
                (400, json!({ "error": "invalid_scope" }))
            }
            "/device" if field("client_id") == Some("muster") && field("code_challenge_method") == Some("S256") => {
                field("code_challenge")
                    .unwrap_or_default()
                    .clone_into(&mut self.challenge);
                let code = json!({
                    "device_code": "secret", "user_code": "ABCD-EFGH", "verification_url": format!("{issuer}/code"),
                    "expires_in": 60, "interval": 1,
                });
                (200, code)
            }
            "/token" if field("device_code").is_some() && URL_SAFE_NO_PAD.encode(verifier) != self.challenge => {
                (400, json!({ "error": "invalid_grant" }))
            }
            "/revoke" if form.starts_with("token=again&") => (200, json!({})),
            "/token" if form.contains("device_code=secret") || form.contains("refresh_token=again") => {
                match self.approved_claims.take() {
                    None if field("refresh_token").is_some() => (400, json!({ "error": "invalid_grant" })),
                    None => (400, json!({ "error": "authorization_pending" })),
                    Some(claims) => {
                        let token = self.sign(issuer, claims);
                        (
                            200,
                            json!({ "access_token": "opaque", "id_token": token, "refresh_token": "again" }),
                        )
                    }
                }
            }
            _ => (
                400,
                json!({ "error": "invalid_request", "error_description": format!("{path}: {form}") }),
            ),
        }
    }
}

impl IdentityProvider {
    /// Starts a provider with one signing key.
    pub async fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let issuer = format!("http://{}", listener.local_addr().expect("an address"));
        let provider = Self {
            issuer: issuer.clone(),
            state: Arc::default(),
        };
        provider.rotate();
        let state = Arc::clone(&provider.state);
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(serve(stream, issuer.clone(), Arc::clone(&state)));
            }
        });
        provider
    }

    fn with<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        change(&mut self.state.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// Generates a new key and signs all further tokens with it.
    pub fn rotate(&self) {
        let mut seed = [0; 32];
        SystemRandom::new().fill(&mut seed).expect("randomness");
        let key = Ed25519KeyPair::from_seed_unchecked(&seed).expect("a key");
        self.with(|state| state.keys.push(key));
    }

    /// Signs a token with the given claims. `iss`, `aud` and `exp` default to valid values, and null claims are
    /// omitted.
    pub fn sign(&self, claims: Value) -> String {
        self.with(|state| state.sign(&self.issuer, claims))
    }

    /// Sets whether the provider responds to every request with an error.
    pub fn set_down(&self, is_down: bool) {
        self.with(|state| state.is_down = is_down);
    }

    /// Returns the number of requests for `path`.
    pub fn calls(&self, path: &str) -> usize {
        self.with(|state| state.calls.get(path).copied().unwrap_or_default())
    }

    /// Approves the next login or token refresh, which returns a token with these claims.
    pub fn approve(&self, claims: Value) {
        self.with(|state| state.approved_claims = Some(claims));
    }
}

async fn serve(stream: TcpStream, issuer: String, state: Arc<Mutex<State>>) -> std::io::Result<()> {
    let mut stream = BufReader::new(stream);
    let (mut first, mut length) = (String::new(), 0);
    stream.read_line(&mut first).await?;
    loop {
        let mut line = String::new();
        stream.read_line(&mut line).await?;
        if let Some(value) = line.to_ascii_lowercase().strip_prefix("content-length:") {
            length = value.trim().parse().unwrap_or_default();
        }
        if line.trim().is_empty() {
            break;
        }
    }
    let mut form = vec![0; length];
    stream.read_exact(&mut form).await?;
    let path = first.split(' ').nth(1).unwrap_or_default();
    let (status, body) = {
        let mut state = state.lock().unwrap_or_else(PoisonError::into_inner);
        state.answer(&issuer, path, &String::from_utf8_lossy(&form))
    };
    let body = body.to_string();
    let head = format!(
        "HTTP/1.1 {status} x\r\ncontent-type: application/json\r\ncontent-length: {}\r\nconnection: close\r\n\r\n",
        body.len()
    );
    stream.write_all((head + &body).as_bytes()).await?;
    stream.shutdown().await
}
