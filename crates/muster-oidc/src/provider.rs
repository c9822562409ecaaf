//! An identity provider whose tokens a node accepts.

use std::collections::HashMap;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use arc_swap::{ArcSwap, ArcSwapOption};
use parking_lot::Mutex;
use ring::digest::{SHA256, digest};
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, timeout};

use crate::discovery::{Discovery, discover};
use crate::keys::{Key, KeySet};
use crate::token::{Refusal, Token};
use crate::web::Web;

/// The interval at which an identity provider's signing keys are fetched again.
const REFRESH_INTERVAL: Duration = Duration::from_mins(10);
/// The delay before another attempt to fetch an identity provider's signing keys after a failure.
const RETRY_DELAY: Duration = Duration::from_secs(30);
/// Maximum number of times per minute that tokens with an unknown key id can trigger a fetch of the identity provider's
/// keys, because anyone can forge such a token.
const REFRESHES_MAX: usize = 2;
const MINUTE: Duration = Duration::from_mins(1);
/// How long a call whose token has an unknown key id waits for the identity provider's keys to be fetched again.
const REFRESH_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum number of verified tokens in the cache. Other tokens are verified on every call.
const TOKENS_MAX: usize = 4_096;

/// The issuer and audiences that a token must have.
#[derive(Clone, Debug)]
pub struct Issuer {
    /// The provider's URL, exactly as it appears in its tokens and its metadata.
    pub address: String,
    /// A token must have one of these audiences.
    pub audiences: Vec<String>,
}

/// An OpenID Connect identity provider whose tokens are verified with its cached signing keys. Cheap to clone; clones
/// share their state.
#[derive(Clone)]
pub struct Provider(Arc<Inner>);

struct Inner {
    issuer: Issuer,
    web: Web,
    /// The identity provider's OpenID Connect metadata, from the last time that its keys were fetched.
    discovery: ArcSwapOption<Discovery>,
    cache: ArcSwap<KeyCache>,
    refreshes: Mutex<KeyRefreshes>,
    wanted: Notify,
    /// Notified after each attempt to fetch the identity provider's signing keys.
    refreshed: watch::Sender<()>,
}

/// An identity provider's signing keys, and the tokens that were verified with them.
#[derive(Default)]
struct KeyCache {
    sent: Option<KeySet>,
    keys: Vec<Key>,
    tokens: Mutex<HashMap<[u8; 32], Arc<Token>>>,
}

/// The state of fetching an identity provider's signing keys, including the rate limit on fetches that unknown key ids
/// trigger.
struct KeyRefreshes {
    last: Vec<Instant>,
    /// True while the identity provider's keys are being fetched. All waiting calls share that fetch.
    in_flight: bool,
    /// Whether the last attempt to fetch the keys succeeded.
    reachable: bool,
}

impl Provider {
    /// Creates a provider. Its keys are fetched once [`Self::refresh_periodically`] runs.
    ///
    /// # Errors
    /// Fails if the issuer's address or the `ca` file is unusable.
    pub fn new(issuer: Issuer, ca: Option<&Path>) -> Result<Self, String> {
        Ok(Self(Arc::new(Inner {
            web: Web::new(&issuer.address, ca)?,
            issuer,
            discovery: ArcSwapOption::empty(),
            cache: ArcSwap::default(),
            refreshes: Mutex::new(KeyRefreshes {
                last: Vec::new(),
                in_flight: true,
                reachable: false,
            }),
            wanted: Notify::new(),
            refreshed: watch::Sender::new(()),
        })))
    }

    /// Checks that `address` is a valid provider URL.
    pub fn check_address(address: &str) -> Result<(), String> {
        crate::web::address(address).map(drop)
    }

    /// Keeps the provider's keys up to date, and never returns. The cached keys remain valid while the provider is
    /// unreachable.
    pub async fn refresh_periodically(self) {
        let inner = &*self.0;
        loop {
            let fetched = self.fetch().await;
            {
                let mut refreshes = inner.refreshes.lock();
                (refreshes.in_flight, refreshes.reachable) = (false, fetched.is_ok());
            }
            inner.refreshed.send_replace(());
            let pause = match fetched {
                Ok(()) => REFRESH_INTERVAL,
                Err(error) => {
                    let keys = inner.cache.load().keys.len();
                    tracing::warn!(
                        issuer = inner.issuer.address,
                        error,
                        keys,
                        "could not fetch the identity provider's keys; continuing with the cached keys"
                    );
                    RETRY_DELAY
                }
            };
            let _either = timeout(pause, inner.wanted.notified()).await;
        }
    }

    async fn fetch(&self) -> Result<(), String> {
        let inner = &*self.0;
        let found = Arc::new(discover(&inner.web, &inner.issuer.address).await?);
        inner.discovery.store(Some(Arc::clone(&found)));
        let sent: KeySet = inner.web.get(inner.web.endpoint(&found.jwks_uri)?).await?;
        if inner.cache.load().sent.as_ref() == Some(&sent) {
            return Ok(());
        }
        let keys = sent.read();
        if keys.is_empty() {
            return Err(format!("{} contains no signing key", found.jwks_uri));
        }
        tracing::info!(
            issuer = inner.issuer.address,
            keys = keys.len(),
            "fetched the identity provider's keys"
        );
        // Start with an empty token cache, so that tokens signed with a removed key are verified again.
        inner.cache.store(Arc::new(KeyCache {
            sent: Some(sent),
            keys,
            tokens: Mutex::default(),
        }));
        Ok(())
    }

    /// Returns the HTTP client and the provider's metadata, fetching the metadata if it is not cached.
    pub(crate) async fn discovery(&self) -> Result<(&Web, Arc<Discovery>), String> {
        let inner = &*self.0;
        let found = match inner.discovery.load_full() {
            Some(found) => found,
            None => Arc::new(discover(&inner.web, &inner.issuer.address).await?),
        };
        Ok((&inner.web, found))
    }

    /// Verifies a token and returns its claims.
    pub fn check(&self, text: &str) -> Result<Arc<Token>, Refusal> {
        let cache = self.0.cache.load();
        let hash: [u8; 32] = digest(&SHA256, text.as_bytes()).as_ref().try_into().unwrap_or_default();
        let now = SystemTime::now();
        if let Some(token) = cache.tokens.lock().get(&hash) {
            return if token.until > now {
                Ok(Arc::clone(token))
            } else {
                Err(Refusal::Expired)
            };
        }
        let token = match Token::check(text, &self.0.issuer, &cache.keys) {
            Err(Refusal::KeyUnknown) if !self.0.refreshes.lock().reachable => return Err(Refusal::KeysUnavailable),
            checked => Arc::new(checked?),
        };
        let mut tokens = cache.tokens.lock();
        if tokens.len() >= TOKENS_MAX {
            tokens.retain(|_, token| token.until > now);
        }
        if tokens.len() < TOKENS_MAX {
            tokens.insert(hash, Arc::clone(&token));
        }
        Ok(token)
    }

    /// Requests a refresh of the provider's keys and waits for it. Returns false if the refresh limit is reached or the
    /// wait times out.
    pub async fn refresh_keys(&self) -> bool {
        let inner = &*self.0;
        let mut refreshed = inner.refreshed.subscribe();
        {
            let mut refreshes = inner.refreshes.lock();
            if !refreshes.in_flight {
                refreshes.last.retain(|at| at.elapsed() < MINUTE);
                if refreshes.last.len() >= REFRESHES_MAX {
                    return false;
                }
                refreshes.last.push(Instant::now());
                refreshes.in_flight = true;
                inner.wanted.notify_one();
            }
        }
        matches!(timeout(REFRESH_TIMEOUT, refreshed.changed()).await, Ok(Ok(())))
    }
}
