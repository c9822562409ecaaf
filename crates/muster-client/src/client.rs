//! The [`Client`], its builder, and the state that all calls share.

use std::path::Path;
#[cfg(feature = "tls")]
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;
use tonic::Code;
use tonic::transport::{Channel, Endpoint};

use crate::connection::address;
use crate::connection::connector::Connector;
use crate::connection::interceptor::Interceptor;
use crate::connection::members::{Members, Timing};
use crate::connection::metadata::{Caller, Key};
use crate::connection::tls::Tls;
use crate::duration::{FOREVER, after};
use crate::encryption::codec::Codec;
use crate::encryption::keyring::Keyring;
use crate::error::{Error, Result, local};
use crate::producer::{Producer, Producers};

/// The default time limit for a call, including all retries.
pub const DEFAULT_DEADLINE: Duration = Duration::from_secs(30);
/// The default time limit for one attempt of a call on one node.
pub const DEFAULT_ATTEMPT_TIMEOUT: Duration = Duration::from_secs(3);
const DEFAULT_CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// The default time for which [`ClientBuilder::connect`] tries to reach a node.
const FIRST_RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);

/// A client for a Muster cluster.
///
/// The client discovers the leader automatically, retries calls on other nodes until their deadline, and batches
/// concurrent enqueues into frames on one stream. It is cheap to clone, and clones share connections and frames.
///
/// A client can be stored in a `static` and used from several Tokio runtimes, even after the first runtime has shut
/// down. Each runtime gets its own connections.
///
/// ```no_run
/// # use serde::{Deserialize, Serialize};
/// # #[derive(Serialize, Deserialize)] struct SendEmail { to: String }
/// # impl muster_client::Job for SendEmail { const KIND: &'static str = "send-email"; type Output = (); }
/// # async fn example() -> Result<(), muster_client::Error> {
/// let client = muster_client::Client::connect(["http://127.0.0.1:7001"]).await?;
/// let job = client.enqueue(SendEmail { to: "ada@example.org".into() }).await?;
/// println!("accepted as {}", job.id());
/// # Ok(()) }
/// ```
#[derive(Clone)]
pub struct Client {
    shared: Arc<Shared>,
}

struct Shared {
    members: Arc<Members>,
    caller: Caller,
    codec: Codec,
    deadline: Duration,
    producers: Mutex<Producers>,
    interceptor: Option<Arc<dyn Interceptor>>,
    /// Whether the cluster is known to support the job options of feature level 6.
    is_at_level_6: Arc<AtomicBool>,
}

impl std::fmt::Debug for Client {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Client")
            .field("addresses", &self.shared.members.addresses())
            .field("tenant", &self.tenant())
            .field("deadline", &self.shared.deadline)
            .finish_non_exhaustive()
    }
}

impl Client {
    /// Connects with the default settings: the tenant `default` and a 30-second deadline.
    ///
    /// `addresses` can name any of the cluster's nodes. The client discovers the others.
    pub async fn connect<A: Into<String>>(addresses: impl IntoIterator<Item = A>) -> Result<Self> {
        Self::builder().addresses(addresses).connect().await
    }

    /// Returns a builder for configuring the tenant, credentials and timeouts.
    pub fn builder() -> ClientBuilder {
        ClientBuilder::default()
    }

    /// Returns a client for another tenant that shares this client's connections. Its enqueues are batched separately
    /// from this client's.
    pub fn with_tenant(&self, tenant: impl AsRef<str>) -> Result<Self> {
        Ok(Self {
            shared: Arc::new(Shared {
                members: Arc::clone(&self.shared.members),
                caller: self.shared.caller.with_tenant(tenant.as_ref())?,
                codec: self.shared.codec.clone(),
                deadline: self.shared.deadline,
                producers: Mutex::default(),
                interceptor: self.shared.interceptor.clone(),
                is_at_level_6: Arc::clone(&self.shared.is_at_level_6),
            }),
        })
    }

    /// Returns the tenant to which this client's calls apply.
    pub fn tenant(&self) -> &str {
        self.shared.caller.tenant()
    }

    /// Returns the addresses of the nodes that the client currently knows.
    pub fn addresses(&self) -> Vec<String> {
        self.shared.members.addresses()
    }

    pub(crate) fn members(&self) -> &Arc<Members> {
        &self.shared.members
    }

    pub(crate) fn codec(&self) -> &Codec {
        &self.shared.codec
    }

    pub(crate) fn caller(&self) -> &Caller {
        &self.shared.caller
    }

    pub(crate) fn interceptor(&self) -> Option<&dyn Interceptor> {
        self.shared.interceptor.as_deref()
    }

    pub(crate) fn is_at_level_6(&self) -> &AtomicBool {
        &self.shared.is_at_level_6
    }

    /// Returns the producer that batches enqueues for the current runtime.
    pub(crate) fn producer(&self) -> Producer {
        let start = || Producer::start(Arc::clone(&self.shared.members), self.shared.caller.clone());
        self.shared.producers.lock().for_current_runtime(start)
    }

    /// Waits until every enqueue in progress has received a response or reached its deadline.
    ///
    /// If your application enqueues from spawned tasks, call this before `main` returns and those tasks are dropped. An
    /// enqueue is in progress once its future has been polled.
    pub async fn flush(&self) {
        let producers = self.shared.producers.lock().all();
        for producer in producers {
            producer.flush().await;
        }
    }

    pub(crate) fn deadline_for_call(&self, call_timeout: Option<Duration>) -> Instant {
        after(Instant::now(), call_timeout.unwrap_or(self.shared.deadline))
    }
}

/// A builder for [`Client`].
#[derive(Clone, Debug)]
#[must_use]
pub struct ClientBuilder {
    addresses: Vec<String>,
    tenant: Option<String>,
    deadline: Option<Duration>,
    attempt: Duration,
    connect: Duration,
    /// A function supplied by the application that opens connections to nodes, replacing the TCP transport.
    connector: Option<Connector>,
    pub(crate) tls: Tls,
    key: Option<std::result::Result<Key, String>>,
    keyring: Option<Keyring>,
    discovery: bool,
    /// Whether the API key is read from the `MUSTER_KEY` environment variable if none is set.
    pub(crate) reads_key_variable: bool,
}

impl Default for ClientBuilder {
    fn default() -> Self {
        Self {
            addresses: Vec::new(),
            tenant: None,
            deadline: None,
            attempt: DEFAULT_ATTEMPT_TIMEOUT,
            connect: DEFAULT_CONNECT_TIMEOUT,
            connector: None,
            tls: Tls::default(),
            key: None,
            keyring: None,
            discovery: true,
            reads_key_variable: true,
        }
    }
}

impl ClientBuilder {
    /// Adds seed addresses. From 1 to 64 addresses are required.
    ///
    /// Use `https://host:port` for TLS, and `http://host:port` or `host:port` for plain text. The client uses the same
    /// scheme for the nodes that it discovers.
    pub fn addresses<A: Into<String>>(mut self, addresses: impl IntoIterator<Item = A>) -> Self {
        self.addresses.extend(addresses.into_iter().map(Into::into));
        self
    }

    /// Sets whether the client also connects to the node addresses that the cluster reports. The default is `true`, and the
    /// client falls back to the given addresses if it cannot reach the reported ones. Pass `false` to use only the given
    /// addresses, for example behind a load balancer.
    pub fn discovery(mut self, enabled: bool) -> Self {
        self.discovery = enabled;
        self
    }

    /// Sets the tenant for all calls. Defaults to `default`, or to the API key's tenant if the key is valid for only
    /// one.
    pub fn tenant(mut self, tenant: impl Into<String>) -> Self {
        self.tenant = Some(tenant.into());
        self
    }

    /// Sets the time limit for a call, including all retries. Defaults to 30 seconds.
    ///
    /// This also sets how long [`Self::connect`] waits for a cluster that is still starting, which defaults to 5
    /// seconds.
    pub fn deadline(mut self, deadline: Duration) -> Self {
        self.deadline = Some(deadline);
        self
    }

    /// Sets how long to wait for one node to respond before trying another. Defaults to 3 seconds.
    ///
    /// A timeout shorter than a leader election, which takes under a second, only causes unnecessary retries. The
    /// client switches earlier if a node has not responded for half a second and another node reports a different
    /// leader.
    pub fn attempt_timeout(mut self, timeout: Duration) -> Self {
        self.attempt = timeout;
        self
    }

    /// Sets the timeout for establishing a connection to a node. Defaults to 2 seconds.
    pub fn connect_timeout(mut self, timeout: Duration) -> Self {
        self.connect = timeout;
        self
    }

    /// Sets the API key (`mst_…`) with which the client authenticates. Defaults to the `MUSTER_KEY` environment
    /// variable.
    pub fn key(mut self, key: impl AsRef<str>) -> Self {
        self.key = Some(Key::new(key.as_ref()));
        self
    }

    /// Reads the API key or token from a file.
    ///
    /// The file must not be world-readable. If its contents are replaced, the client starts using the new key or token
    /// within seconds.
    pub fn key_file(mut self, path: impl AsRef<Path>) -> Self {
        self.key = Some(Key::from_file(path.as_ref()));
        self
    }

    /// Sets a PEM file of CA certificates to trust in addition to the system's root certificates.
    ///
    /// Defaults to the file named by the `MUSTER_CA` environment variable. The file is read for each new connection.
    #[cfg(feature = "tls")]
    pub fn ca(mut self, path: impl Into<PathBuf>) -> Self {
        self.tls.ca = Some(path.into());
        self
    }

    /// Sets the PEM files that contain the client's certificate and private key, for clusters that require mutual TLS.
    /// The files are read for each new connection.
    #[cfg(feature = "tls")]
    pub fn client_certificate(mut self, certificate: impl Into<PathBuf>, key: impl Into<PathBuf>) -> Self {
        self.tls.certificate = Some((certificate.into(), key.into()));
        self
    }

    /// Enables client-side encryption of payloads, results and error messages, so that neither the cluster nor its
    /// operators can read them.
    ///
    /// Producers, workers and readers need the same keyring. See `docs/guides/encrypted-payloads.md`. The client
    /// does not read the file that `MUSTER_KEYRING` names, and logs a warning if only that variable is set.
    #[cfg(feature = "secrets")]
    pub fn keyring(mut self, keyring: Keyring) -> Self {
        self.keyring = Some(keyring);
        self
    }

    /// Replaces the TCP transport with a custom connector, for example to use a tunnel or a simulated network.
    pub fn connector<F, Fut>(mut self, connect: F) -> Self
    where
        F: Fn(Endpoint) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = std::result::Result<Channel, tonic::transport::Error>> + Send + 'static,
    {
        self.connector = Some(Connector::custom(connect));
        self
    }

    /// Builds the connector that opens connections to nodes, and validates its TLS settings as far as possible without
    /// connecting.
    fn connector_to(&self, seeds: &[String]) -> std::result::Result<Connector, String> {
        if let Some(custom) = &self.connector {
            return Ok(custom.clone());
        }
        if !seeds.iter().any(|seed| address::is_encrypted(seed)) {
            return Ok(Connector::default());
        }
        let tls = self.tls.clone().or_environment();
        tls.check()?;
        Ok(Connector::Network(tls))
    }

    /// Validates the settings and creates the client without connecting. The first call establishes a connection.
    pub fn connect_lazy(self) -> Result<Client> {
        self.build(None)
    }

    pub(crate) fn build(self, interceptor: Option<Arc<dyn Interceptor>>) -> Result<Client> {
        let mut seeds: Vec<String> = Vec::new();
        for given in &self.addresses {
            let invalid = |why: &str| Error::Invalid {
                field: "addresses",
                message: format!("{given:?}: {why}"),
            };
            let seed = address::parse(given).map_err(invalid)?;
            if !seeds.contains(&seed) {
                seeds.push(seed);
            }
        }
        if seeds.is_empty() || seeds.len() > 64 {
            return Err(Error::Invalid {
                field: "addresses",
                message: format!("must contain 1 to 64 addresses, got {}", seeds.len()),
            });
        }
        let connector = self
            .connector_to(&seeds)
            .map_err(|message| Error::Invalid { field: "tls", message })?;
        let key = self
            .key
            .or_else(|| Key::from_environment().filter(|_| self.reads_key_variable))
            .transpose();
        let key = key.map_err(|message| Error::Invalid { field: "key", message })?;
        if let Some(address) = seeds
            .iter()
            .find(|seed| key.is_some() && address::is_remote_plaintext(seed))
        {
            tracing::warn!(address, "the key goes over the network in plain text; use https://");
        }
        let caller = Caller::new(self.tenant.as_deref(), key.clone())?.with_certificate(self.tls.has_certificate());
        let codec = Codec::new(self.keyring);
        let expects_encryption = std::env::var_os("MUSTER_KEYRING").is_some_and(|path| !path.is_empty());
        if expects_encryption && self.reads_key_variable && !codec.encrypts() {
            tracing::warn!("MUSTER_KEYRING is set, but this client sends plain text; call ClientBuilder::keyring");
        }
        if codec.encrypts() && caller.leaves_tenant_open() {
            return Err(Error::Invalid {
                field: "tenant",
                message: "must be set when using a keyring, because encrypted data is bound to its tenant".to_owned(),
            });
        }
        let timing = Timing {
            connect: self.connect.min(FOREVER),
            attempt: self.attempt.min(FOREVER),
        };
        let shared = Shared {
            members: Arc::new(Members::new(seeds, timing, connector, key).with_discovery(self.discovery)),
            caller,
            codec,
            deadline: self.deadline.unwrap_or(DEFAULT_DEADLINE),
            producers: Mutex::default(),
            interceptor,
            is_at_level_6: Arc::default(),
        };
        Ok(Client {
            shared: Arc::new(shared),
        })
    }

    /// Connects to the first address that responds, and discovers the cluster's members and leader from it.
    ///
    /// The addresses are tried in turn for 5 seconds, or for the time set with [`Self::deadline`]. The call fails
    /// immediately if every address responds but none is a Muster node.
    pub async fn connect(self) -> Result<Client> {
        let deadline = after(Instant::now(), self.deadline.unwrap_or(FIRST_RESPONSE_TIMEOUT));
        let client = self.connect_lazy()?;
        let members = Arc::clone(client.members());
        let mut last = local(Code::Unavailable, "NO_NODE_REACHABLE", "timed out before trying a node");
        let mut has_node_error = false;
        loop {
            let pick = members.pick();
            if Instant::now() + pick.wait >= deadline {
                return Err(Error::NotDone(Box::new(last)));
            }
            tokio::time::sleep(pick.wait).await;
            match tokio::time::timeout_at(deadline, members.refresh(&pick.address)).await {
                Ok(Ok(_)) => return Ok(client),
                Ok(Err(reason)) if reason.is_auth_error() => return Err(Error::NotDone(Box::new(reason))),
                Ok(Err(reason)) => (last, has_node_error) = (reason, true),
                Err(_) => {
                    // An earlier error is more informative than the timeout, so it is not replaced.
                    if !has_node_error {
                        let message = format!("{} did not respond in time", pick.address);
                        last = local(Code::Unavailable, "NO_NODE_REACHABLE", message);
                    }
                }
            }
            members.failed(&pick.address, true, Duration::ZERO, &last);
            if members.are_all_foreign() {
                return Err(Error::NotDone(Box::new(last)));
            }
        }
    }
}
