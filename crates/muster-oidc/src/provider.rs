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

/// Between two looks at the provider's keys.
const PERIOD: Duration = Duration::from_mins(10);
/// The same after one that failed.
const RETRY: Duration = Duration::from_secs(30);
/// Looks because of an unknown key within a minute: anybody can make a token that names one.
const LOOKS_MAX: usize = 2;
const MINUTE: Duration = Duration::from_mins(1);
/// Longest wait of a call for such a look.
const PATIENCE: Duration = Duration::from_secs(5);
/// Tokens that are remembered as good. Others are checked at each call.
const TOKENS_MAX: usize = 4_096;

/// Whose tokens count, and which of them.
#[derive(Clone, Debug)]
pub struct Issuer {
    /// The provider's address, as its tokens and its own description have it.
    pub address: String,
    /// A token must be for one of these.
    pub audiences: Vec<String>,
}

/// A provider. Cheap to clone; clones share it.
#[derive(Clone)]
pub struct Provider(Arc<Inner>);

struct Inner {
    issuer: Issuer,
    web: Web,
    /// What it said of itself at the last look.
    described: ArcSwapOption<Discovery>,
    known: ArcSwap<KeyCache>,
    looks: Mutex<KeyRefreshes>,
    wanted: Notify,
    /// Changes after each look.
    looked: watch::Sender<()>,
}

/// Keys, and what was found good with them.
#[derive(Default)]
struct KeyCache {
    sent: Option<KeySet>,
    keys: Vec<Key>,
    tokens: Mutex<HashMap<[u8; 32], Arc<Token>>>,
}

/// Looks because of unknown keys.
struct KeyRefreshes {
    last: Vec<Instant>,
    /// One is under way, which does for all who wait.
    under_way: bool,
    /// Whether the last attempt to fetch the keys succeeded.
    reachable: bool,
}

impl Provider {
    /// One that is asked for its keys as soon as [`Self::keep`] runs.
    ///
    /// # Errors
    /// If its address or the file `ca` cannot be used.
    pub fn new(issuer: Issuer, ca: Option<&Path>) -> Result<Self, String> {
        Ok(Self(Arc::new(Inner {
            web: Web::new(&issuer.address, ca)?,
            issuer,
            described: ArcSwapOption::empty(),
            known: ArcSwap::default(),
            looks: Mutex::new(KeyRefreshes {
                last: Vec::new(),
                under_way: true,
                reachable: false,
            }),
            wanted: Notify::new(),
            looked: watch::Sender::new(()),
        })))
    }

    /// Whether this can be the address of a provider.
    pub fn check_address(address: &str) -> Result<(), String> {
        crate::web::address(address).map(drop)
    }

    /// Keeps its keys up to date. Old ones count as long as it does not answer. Never ends.
    pub async fn keep(self) {
        let inner = &*self.0;
        loop {
            let fetched = self.fetch().await;
            {
                let mut looks = inner.looks.lock();
                (looks.under_way, looks.reachable) = (false, fetched.is_ok());
            }
            inner.looked.send_replace(());
            let pause = match fetched {
                Ok(()) => PERIOD,
                Err(error) => {
                    let keys = inner.known.load().keys.len();
                    tracing::warn!(
                        issuer = inner.issuer.address,
                        error,
                        keys,
                        "could not fetch the identity provider's keys; continuing with the cached keys"
                    );
                    RETRY
                }
            };
            let _either = timeout(pause, inner.wanted.notified()).await;
        }
    }

    async fn fetch(&self) -> Result<(), String> {
        let inner = &*self.0;
        let found = Arc::new(discover(&inner.web, &inner.issuer.address).await?);
        inner.described.store(Some(Arc::clone(&found)));
        let sent: KeySet = inner.web.get(inner.web.endpoint(&found.jwks_uri)?).await?;
        if inner.known.load().sent.as_ref() == Some(&sent) {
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
        // What an old key signed is checked anew.
        inner.known.store(Arc::new(KeyCache {
            sent: Some(sent),
            keys,
            tokens: Mutex::default(),
        }));
        Ok(())
    }

    /// The way to it, and where it has what.
    pub(crate) async fn described(&self) -> Result<(&Web, Arc<Discovery>), String> {
        let inner = &*self.0;
        let found = match inner.described.load_full() {
            Some(found) => found,
            None => Arc::new(discover(&inner.web, &inner.issuer.address).await?),
        };
        Ok((&inner.web, found))
    }

    /// What a token says, if it is good.
    pub fn check(&self, text: &str) -> Result<Arc<Token>, Refusal> {
        let known = self.0.known.load();
        let hash: [u8; 32] = digest(&SHA256, text.as_bytes()).as_ref().try_into().unwrap_or_default();
        let now = SystemTime::now();
        if let Some(token) = known.tokens.lock().get(&hash) {
            return if token.until > now {
                Ok(Arc::clone(token))
            } else {
                Err(Refusal::Expired)
            };
        }
        let token = match Token::check(text, &self.0.issuer, &known.keys) {
            Err(Refusal::KeyUnknown) if !self.0.looks.lock().reachable => return Err(Refusal::KeysUnavailable),
            checked => Arc::new(checked?),
        };
        let mut tokens = known.tokens.lock();
        if tokens.len() >= TOKENS_MAX {
            tokens.retain(|_, token| token.until > now);
        }
        if tokens.len() < TOKENS_MAX {
            tokens.insert(hash, Arc::clone(&token));
        }
        Ok(token)
    }

    /// Has the provider asked whether it has a new key, and waits until that is over. False: it was asked too often already, or takes too long.
    pub async fn look_again(&self) -> bool {
        let inner = &*self.0;
        let mut looked = inner.looked.subscribe();
        {
            let mut looks = inner.looks.lock();
            if !looks.under_way {
                looks.last.retain(|at| at.elapsed() < MINUTE);
                if looks.last.len() >= LOOKS_MAX {
                    return false;
                }
                looks.last.push(Instant::now());
                looks.under_way = true;
                inner.wanted.notify_one();
            }
        }
        matches!(timeout(PATIENCE, looked.changed()).await, Ok(Ok(())))
    }
}
