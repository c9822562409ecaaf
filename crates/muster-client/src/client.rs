//! The client: how it is made, and what all its calls share.

use std::path::Path;
#[cfg(feature = "tls")]
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;
use tonic::Code;
use tonic::transport::{Channel, Endpoint};

use crate::connection::address;
use crate::connection::connector::Connector;
use crate::connection::members::{Members, Timing};
use crate::connection::metadata::{Caller, Key};
use crate::connection::tls::Tls;
use crate::duration::{EVER, after};
use crate::encryption::codec::Codec;
use crate::encryption::keyring::Keyring;
use crate::error::{Error, Result, local};
use crate::producer::{Producer, Producers};

/// Time for a call with all its retries, unless the builder says otherwise.
pub const DEFAULT_DEADLINE: Duration = Duration::from_secs(30);
/// Time that one node gets for an attempt, unless the builder says otherwise.
pub const DEFAULT_ATTEMPT_TIMEOUT: Duration = Duration::from_secs(3);
const DEFAULT_CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// How long [`ClientBuilder::connect`] looks for a node, unless the builder says otherwise.
const FIRST_ANSWER: Duration = Duration::from_secs(5);

/// A connection to a cluster. Cheap to clone; clones share connections and frames.
///
/// It finds the leader by itself, retries on other nodes until the deadline, and gathers concurrent enqueues into
/// frames of one stream. It can be kept in a `static` and used from several tokio runtimes, also when the first one has ended:
/// each has connections of its own.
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
    /// Connects with the defaults: tenant `default`, deadline 30 s. Any nodes' addresses will do; the others are learned.
    pub async fn connect<A: Into<String>>(addresses: impl IntoIterator<Item = A>) -> Result<Self> {
        Self::builder().addresses(addresses).connect().await
    }

    /// For other tenants and times.
    pub fn builder() -> ClientBuilder {
        ClientBuilder::default()
    }

    /// The same connections for another tenant. Its enqueues have frames of their own.
    pub fn with_tenant(&self, tenant: impl AsRef<str>) -> Result<Self> {
        Ok(Self {
            shared: Arc::new(Shared {
                members: Arc::clone(&self.shared.members),
                caller: self.shared.caller.with_tenant(tenant.as_ref())?,
                codec: self.shared.codec.clone(),
                deadline: self.shared.deadline,
                producers: Mutex::default(),
            }),
        })
    }

    /// The tenant of this client's calls.
    pub fn tenant(&self) -> &str {
        self.shared.caller.tenant()
    }

    /// Addresses of the nodes known now.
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

    /// What gathers the enqueues of the runtime that the caller runs in.
    pub(crate) fn producer(&self) -> Producer {
        let start = || Producer::start(Arc::clone(&self.shared.members), self.shared.caller.clone());
        self.shared.producers.lock().of_this_runtime(start)
    }

    /// Waits until every enqueue that has begun is answered, or has come to its deadline. For programs that enqueue in
    /// tasks of their own, before `main` ends and these tasks with it. An enqueue begins when its future is first polled.
    pub async fn flush(&self) {
        let producers = self.shared.producers.lock().all();
        for producer in producers {
            producer.flush().await;
        }
    }

    pub(crate) fn deadline_of(&self, of_call: Option<Duration>) -> Instant {
        after(Instant::now(), of_call.unwrap_or(self.shared.deadline))
    }
}

/// Makes a [`Client`].
#[derive(Clone, Debug)]
#[must_use]
pub struct ClientBuilder {
    addresses: Vec<String>,
    tenant: Option<String>,
    deadline: Option<Duration>,
    attempt: Duration,
    connect: Duration,
    /// The program's own.
    connector: Option<Connector>,
    tls: Tls,
    key: Option<std::result::Result<Key, String>>,
    keyring: Option<Keyring>,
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
        }
    }
}

impl ClientBuilder {
    /// Nodes to begin with, as `https://host:port`, or `http://host:port` without TLS, for which `host:port` will do. At least one, at
    /// most 64. Members that the client learns are reached in the same way.
    pub fn addresses<A: Into<String>>(mut self, addresses: impl IntoIterator<Item = A>) -> Self {
        self.addresses.extend(addresses.into_iter().map(Into::into));
        self
    }

    /// Tenant of all calls. Default: `default`; with a key, the only one that the key is for.
    pub fn tenant(mut self, tenant: impl Into<String>) -> Self {
        self.tenant = Some(tenant.into());
        self
    }

    /// Time for a call with all its retries. Default: 30 s. Also how long [`Self::connect`] waits for a cluster that is only
    /// starting. Default: 5 s.
    pub fn deadline(mut self, deadline: Duration) -> Self {
        self.deadline = Some(deadline);
        self
    }

    /// Time that one node gets to answer an attempt before another is tried. Default: 3 s. Shorter than the
    /// cluster's election (under a second) only makes for needless repeats. A node that is silent for half a second and by
    /// another one's word does not lead any more is left at once.
    pub fn attempt_timeout(mut self, timeout: Duration) -> Self {
        self.attempt = timeout;
        self
    }

    /// Time to set up a connection to a node. Default: 2 s.
    pub fn connect_timeout(mut self, timeout: Duration) -> Self {
        self.connect = timeout;
        self
    }

    /// The key `mst_…` with which the program shows the cluster who it is. Default: that of the environment variable `MUSTER_KEY`.
    pub fn key(mut self, key: impl AsRef<str>) -> Self {
        self.key = Some(Key::new(key.as_ref()));
        self
    }

    /// Takes the key from a file, which is refused if everybody on the machine can read it. A key or token that takes its place counts within
    /// seconds.
    pub fn key_file(mut self, path: impl AsRef<Path>) -> Self {
        self.key = Some(Key::from_file(path.as_ref()));
        self
    }

    /// File with the certificates (PEM) of authorities to be trusted besides those of the machine. Default: that of the environment
    /// variable `MUSTER_CA`. It is read for each connection.
    #[cfg(feature = "tls")]
    pub fn ca(mut self, path: impl Into<PathBuf>) -> Self {
        self.tls.ca = Some(path.into());
        self
    }

    /// Files (PEM) with a certificate of the program's own and its key, for clusters that want one. They are read for each connection.
    #[cfg(feature = "tls")]
    pub fn client_certificate(mut self, certificate: impl Into<PathBuf>, key: impl Into<PathBuf>) -> Self {
        self.tls.certificate = Some((certificate.into(), key.into()));
        self
    }

    /// Encrypts payloads, results and texts of errors, and decrypts them again, so that the cluster and whoever operates it never see them:
    /// `docs/guides/encrypted-payloads.md`. Producers, workers and readers need the same keyring.
    #[cfg(feature = "secrets")]
    pub fn keyring(mut self, keyring: Keyring) -> Self {
        self.keyring = Some(keyring);
        self
    }

    /// Sets up connections to nodes in another way than by TCP: through a tunnel, or in a simulation.
    pub fn connector<F, Fut>(mut self, connect: F) -> Self
    where
        F: Fn(Endpoint) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = std::result::Result<Channel, tonic::transport::Error>> + Send + 'static,
    {
        self.connector = Some(Connector::own(connect));
        self
    }

    /// The way to nodes, checked as far as it can be without one.
    fn connector_to(&self, seeds: &[String]) -> std::result::Result<Connector, String> {
        if let Some(own) = &self.connector {
            return Ok(own.clone());
        }
        if !seeds.iter().any(|seed| address::is_encrypted(seed)) {
            return Ok(Connector::default());
        }
        let tls = self.tls.clone().or_environment();
        tls.check()?;
        Ok(Connector::Network(tls))
    }

    /// Checks the settings and makes the client without connecting: the first call does.
    pub fn connect_lazy(self) -> Result<Client> {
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
                message: format!("{} given, allowed are 1 to 64", seeds.len()),
            });
        }
        let connector = self
            .connector_to(&seeds)
            .map_err(|message| Error::Invalid { field: "tls", message })?;
        let key = self.key.or_else(Key::of_environment).transpose();
        let key = key.map_err(|message| Error::Invalid { field: "key", message })?;
        if let Some(address) = seeds.iter().find(|seed| key.is_some() && address::is_exposed(seed)) {
            tracing::warn!(address, "the key goes over the network in plain text; use https://");
        }
        let caller = Caller::new(self.tenant.as_deref(), key.clone())?.certified(self.tls.is_certified());
        let codec = Codec::new(self.keyring);
        if codec.encrypts() && caller.leaves_tenant_open() {
            return Err(Error::Invalid {
                field: "tenant",
                message: "none given, but what a keyring encrypts is bound to its tenant; name it".to_owned(),
            });
        }
        let timing = Timing {
            connect: self.connect.min(EVER),
            attempt: self.attempt.min(EVER),
        };
        let shared = Shared {
            members: Arc::new(Members::new(seeds, timing, connector, key)),
            caller,
            codec,
            deadline: self.deadline.unwrap_or(DEFAULT_DEADLINE),
            producers: Mutex::default(),
        };
        Ok(Client {
            shared: Arc::new(shared),
        })
    }

    /// Connects to the first address that answers, and learns the members and the leader from it. Tries all addresses in turn,
    /// for 5 s unless [`Self::deadline`] says otherwise. Fails at once when what answers is no node.
    pub async fn connect(self) -> Result<Client> {
        let deadline = after(Instant::now(), self.deadline.unwrap_or(FIRST_ANSWER));
        let client = self.connect_lazy()?;
        let members = Arc::clone(client.members());
        let mut last = local(Code::Unavailable, "NO_NODE_REACHABLE", "no time to try a node");
        let mut is_told = false;
        loop {
            let pick = members.pick();
            if Instant::now() + pick.wait >= deadline {
                return Err(Error::NotDone(Box::new(last)));
            }
            tokio::time::sleep(pick.wait).await;
            match tokio::time::timeout_at(deadline, members.refresh(&pick.address)).await {
                Ok(Ok(_)) => return Ok(client),
                Ok(Err(reason)) if reason.is_about_caller() => return Err(Error::NotDone(Box::new(reason))),
                Ok(Err(reason)) => (last, is_told) = (reason, true),
                Err(_) => {
                    // What was said before tells more than that the time is over.
                    if !is_told {
                        let message = format!("{} did not answer in time", pick.address);
                        last = local(Code::Unavailable, "NO_NODE_REACHABLE", message);
                    }
                }
            }
            members.failed(&pick.address, true, Duration::ZERO, &last);
            if members.knows_strangers_only() {
                return Err(Error::NotDone(Box::new(last)));
            }
        }
    }
}
