//! Parses `cluster.toml`, which all nodes of a cluster share. `docs/reference/configuration.md` documents it.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use muster_node::{NodeOptions, TracingOptions, WebhookBody};
use muster_object_storage::{BackupOptions, PayloadOptions};
use muster_raft::{MemberConfig, RaftOptions, TestHooks};
use muster_service::{ALERTS_QUEUE, ApiOptions, IdentityOptions, SqsSecret, WEBHOOK_LABEL, Webhook, WebhookFormat};
use muster_sqs::SqsOptions;
use muster_store::StoreOptions;
use muster_text::address::Address;
use muster_text::{duration, size};
use muster_tls::{Tls, TlsOptions};
use serde::Deserialize;

use crate::Error;
use crate::files::{self, FilePlan};
use crate::memory::MemoryPlan;

/// The minimum length of the secret in `[sqs] secret_file`.
const SQS_SECRET_BYTES_MIN: usize = 32;

/// The contents of `cluster.toml`.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ServerConfig {
    /// The cluster's display name. Required.
    pub cluster: String,
    /// The nodes, each from one `[[node]]` table.
    #[serde(rename = "node")]
    pub nodes: Vec<NodeConfig>,
    /// Addresses, by node id, that this node dials instead of another node's `peer` address, for example to use a local
    /// tunnel or proxy. Default: none.
    #[serde(default)]
    pub dial: BTreeMap<u64, Address>,
    /// The TLS certificates. Default: none, in which case all addresses must be loopback addresses.
    pub tls: Option<TlsOptions>,
    /// The settings of the Raft log.
    #[serde(default)]
    pub raft: RaftTable,
    /// The settings of the data directory.
    #[serde(default)]
    pub store: StoreTable,
    /// The settings of the node's runtime: worker sessions, background actors, checkpoints and local workers.
    #[serde(default)]
    pub server: NodeOptions,
    /// The settings of the public API.
    #[serde(default)]
    pub api: ApiOptions,
    /// The settings for authenticating callers.
    #[serde(default)]
    pub identity: IdentityOptions,
    /// The settings of the SQS-compatible API.
    #[serde(default)]
    pub sqs: SqsOptions,
    /// The settings for authenticating metrics scrapers.
    #[serde(default)]
    pub metrics: MetricsTable,
    /// The destination to which tracing spans are exported. Default: spans are not exported.
    pub tracing: Option<TracingOptions>,
    /// The settings of backups and the log archive.
    #[serde(default)]
    pub backup: BackupOptions,
    /// The object storage for job payloads that are too large for the Raft log.
    #[serde(default)]
    pub payloads: PayloadOptions,
    /// The highest feature level that the node supports. It is set from the command line, not from the file.
    #[serde(skip)]
    pub level_max: Option<u32>,
    /// The limit on open files and connections. It comes from the operating system, not from the file. Default: 1,024,
    /// the usual soft limit.
    #[serde(skip)]
    pub open_files: Option<u64>,
    /// The certificates from the files in `tls`, which are loaded at startup and reloaded when they change.
    #[serde(skip)]
    pub certificates: Option<Tls>,
    /// Serves any caller without a key, under any host name. Only `muster dev --insecure-public` sets it.
    #[serde(skip)]
    pub insecure: bool,
    /// The manual clock and the fault injector. Only `muster test-server` sets them.
    #[serde(skip)]
    pub test_hooks: Option<TestHooks>,
}

/// The addresses and data directory of one node, from a `[[node]]` table in `cluster.toml`.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NodeConfig {
    /// The node's id, starting at 1. An id is never reused, even after the node's disk has been lost.
    pub id: u64,
    /// The address that is advertised to clients and workers.
    pub api: Address,
    /// The address that is advertised to the other nodes.
    pub peer: Address,
    /// The address to bind for clients. Default: `api`, or all IPv4 interfaces if `api` is a name.
    pub api_listen: Option<SocketAddr>,
    /// The address to bind for the other nodes. Default: `peer`, or all IPv4 interfaces if `peer` is a name.
    pub peer_listen: Option<SocketAddr>,
    /// The address to bind for the SQS-compatible API. If it is unset, this node does not serve that API.
    pub sqs: Option<SocketAddr>,
    /// The address that Prometheus scrapes. If it is unset, metrics are not served.
    pub metrics: Option<SocketAddr>,
    /// The data directory. A relative path is resolved against the directory of the configuration file.
    pub data: PathBuf,
}

/// The `[raft]` table of `cluster.toml`: election timing, log retention and overload limits.
#[derive(Clone, Debug, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct RaftTable {
    /// Interval of the leader's heartbeats. Default `"100ms"`.
    #[serde(with = "duration")]
    pub heartbeat: Duration,
    /// The minimum election timeout. Default `"500ms"`, at least three heartbeats.
    #[serde(with = "duration")]
    pub election_min: Duration,
    /// The maximum election timeout. Default `"900ms"`.
    #[serde(with = "duration")]
    pub election_max: Duration,
    /// How much log is retained so that a node can catch up after downtime. A node that is further behind receives a
    /// snapshot. Default `"256MiB"`, at least `"1MiB"`.
    #[serde(deserialize_with = "size::deserialize")]
    pub log_keep_bytes: usize,
    /// The age after which Raft log entries are purged, even if the log is small. Default `"1h"`, at least `"1m"`.
    #[serde(with = "duration")]
    pub log_keep: Duration,
    /// The number of log entries between the state hashes that the nodes compare to detect divergence. Default 4096, at
    /// least 1.
    pub state_hash_every: u64,
    /// The leader rejects a tenant's new jobs while its earlier jobs have waited longer than this to be stored. Default
    /// `"1s"`, at least `"100ms"`.
    #[serde(with = "duration")]
    pub lag_max: Duration,
    /// The number of jobs that flooding tenants may have in one log entry while other tenants are active. Default 256, at
    /// least 1.
    pub flood_jobs: usize,
    /// The memory limit that the process stays below under overload. Live jobs use the memory that remains after the
    /// log, the cache and the buffers, and the smallest node sets the limit for the cluster. Default: half of the
    /// memory of the machine or its control group, or 2 GiB if that is unknown. `"0B"` disables the limit.
    #[serde(deserialize_with = "size::deserialize_some")]
    pub memory_limit: Option<usize>,
    /// The limit on the size of all live jobs, whether in memory or on disk. The smallest node sets the limit for the
    /// cluster. Default: a quarter of the file system. `"0B"` disables the limit.
    #[serde(deserialize_with = "size::deserialize_some")]
    pub backlog_limit: Option<usize>,
}

impl Default for RaftTable {
    fn default() -> Self {
        let options = RaftOptions::new(0, Vec::new());
        Self {
            heartbeat: options.heartbeat,
            election_min: options.election_min,
            election_max: options.election_max,
            log_keep_bytes: options.log_keep_bytes as usize,
            log_keep: options.log_keep,
            state_hash_every: options.state_hash_every,
            lag_max: options.lag_max,
            flood_jobs: options.flood_jobs,
            memory_limit: None,
            backlog_limit: None,
        }
    }
}

/// The `[metrics]` table of `cluster.toml`: authentication for the metrics endpoint.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct MetricsTable {
    /// The file that contains the key that scrapers must present. Default: no key is required.
    pub key_file: Option<PathBuf>,
}

/// The `[store]` table of `cluster.toml`: the memory, disk space and flush settings of the data directory.
#[derive(Clone, Debug, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct StoreTable {
    /// The amount of memory for the newest log entries. Default `"16MiB"`.
    #[serde(deserialize_with = "size::deserialize")]
    pub log_tail: usize,
    /// The memory for the database's block cache of the state and the job history. Default `"64MiB"`.
    #[serde(deserialize_with = "size::deserialize")]
    pub cache: usize,
    /// The memory use of live jobs above which the payloads of waiting jobs move to files. Default: `"512MiB"`, but
    /// at most a quarter of the memory for jobs. `"0B"` keeps the payloads of resident jobs in memory.
    #[serde(deserialize_with = "size::deserialize_some")]
    pub payloads: Option<usize>,
    /// The memory use of waiting jobs above which they are evicted to disk. The default and maximum is a quarter of the
    /// memory for jobs.
    #[serde(deserialize_with = "size::deserialize_some")]
    pub resident: Option<usize>,
    /// The space to keep free on the file system of the data directory. Default: `"512MiB"`, but at most 5% of the file
    /// system. `"0B"` disables the check.
    #[serde(deserialize_with = "size::deserialize_some")]
    pub disk_reserve: Option<usize>,
    /// The maximum time between flushes of the state, which bounds the log replay after a restart. Default `"10s"`;
    /// must not be 0.
    #[serde(with = "duration")]
    pub flush_interval: Duration,
}

impl Default for StoreTable {
    fn default() -> Self {
        let options = StoreOptions::new("");
        Self {
            log_tail: options.tail_bytes_max,
            cache: options.cache_bytes,
            payloads: None,
            resident: None,
            disk_reserve: None,
            flush_interval: options.flush_interval,
        }
    }
}

impl ServerConfig {
    /// Reads and validates a configuration file. Relative paths in it are resolved against the file's directory.
    pub fn load(file: &Path) -> Result<Self, Error> {
        let invalid = |reason: String| Error::Config {
            file: file.to_owned(),
            reason,
        };
        let text = muster_text::file::read(file).map_err(|error| invalid(format!("cannot be read: {error}")))?;
        let mut config = Self::parse(&text).map_err(invalid)?;
        let base = file.parent().unwrap_or(Path::new(""));
        for node in &mut config.nodes {
            node.data = base.join(&node.data);
        }
        config.tls = config.tls.map(|tls| tls.relative_to(base));
        config.identity = config.identity.relative_to(base);
        config.metrics.key_file = config.metrics.key_file.map(|file| base.join(file));
        config.sqs.secret_file = config.sqs.secret_file.map(|file| base.join(file));
        config.backup.ca = config.backup.ca.map(|file| base.join(file));
        config.payloads.ca = config.payloads.ca.map(|file| base.join(file));
        config.backup.sign_key = config.backup.sign_key.map(|key| base.join(key));
        for worker in &mut config.server.http_workers {
            worker.ca = worker.ca.take().map(|file| base.join(file));
        }
        for webhook in &mut config.server.webhooks {
            webhook.ca = webhook.ca.take().map(|file| base.join(file));
        }
        if let Some(tracing) = &mut config.tracing {
            tracing.ca = tracing.ca.take().map(|file| base.join(file));
        }
        Ok(config)
    }

    /// Checks the certificate and key files that a node reads at startup.
    pub(crate) fn check_files(&self) -> Result<(), String> {
        if let Some(file) = &self.metrics.key_file {
            crate::metrics::key(file)?;
        }
        self.sqs_secret()?;
        self.identity
            .check_files()
            .map_err(|error| format!("[identity] {error}"))?;
        for worker in &self.server.http_workers {
            worker.check_files().map_err(|error| format!("[server] {error}"))?;
        }
        for webhook in &self.server.webhooks {
            webhook.check_files().map_err(|error| format!("[server] {error}"))?;
        }
        if let Some(tracing) = &self.tracing {
            tracing.check_files().map_err(|error| format!("[tracing] {error}"))?;
        }
        Ok(())
    }

    /// Reads the secret from which SQS credentials are derived, if one is configured.
    pub(crate) fn sqs_secret(&self) -> Result<Option<SqsSecret>, String> {
        let read = |file: &PathBuf| {
            let text = secret_line(file, SQS_SECRET_BYTES_MIN);
            let text = text.map_err(|reason| format!("[sqs] secret_file {}: {reason}", file.display()))?;
            Ok(SqsSecret::new(&text))
        };
        self.sqs.secret_file.as_ref().map(read).transpose()
    }

    /// Returns whether any node serves the SQS-compatible API.
    fn serves_sqs(&self) -> bool {
        self.nodes.iter().any(|node| node.sqs.is_some())
    }

    /// Parses and validates a configuration. Relative paths are not resolved.
    pub fn parse(text: &str) -> Result<Self, String> {
        let config: Self = toml::from_str(text).map_err(|error| syntax_error(text, &error))?;
        config.validate()?;
        Ok(config)
    }

    /// Checks the values and the constraints between them.
    fn validate(&self) -> Result<(), String> {
        if self.cluster.is_empty() || self.cluster.len() > 128 {
            return Err(format!(
                "cluster is {:?}; expected a name of 1 to 128 bytes",
                self.cluster
            ));
        }
        if self.nodes.is_empty() {
            return Err(
                "no [[node]] is defined; a cluster needs at least one node, or three to tolerate a node failure"
                    .to_owned(),
            );
        }
        self.validate_nodes()?;
        if let Some(tls) = &self.tls {
            tls.validate().map_err(|error| format!("[tls] {error}"))?;
        }
        if self.raft.memory_limit.is_some() {
            self.memory().validate()?;
        }
        let resident_max = self.memory().resident_max();
        if let Some(resident) = self.store.resident.filter(|bytes| *bytes as u64 > resident_max) {
            return Err(format!(
                "[store] resident is {resident} bytes; expected at most {resident_max}, a quarter of the memory that \
                 memory_limit leaves for jobs"
            ));
        }
        if self.store.flush_interval.is_zero() {
            return Err("[store] flush_interval is 0s; expected more than 0s".to_owned());
        }
        self.raft_options(self.nodes[0].id)
            .validate()
            .map_err(|error| error.to_string())?;
        self.server.validate().map_err(|error| format!("[server] {error}"))?;
        if let Some(tracing) = &self.tracing {
            tracing.validate().map_err(|error| format!("[tracing] {error}"))?;
        }
        self.backup.validate().map_err(|error| format!("[backup] {error}"))?;
        self.payloads
            .validate()
            .map_err(|error| format!("[payloads] {error}"))?;
        self.identity
            .validate()
            .map_err(|error| format!("[identity] {error}"))?;
        if !self.identity.certificates.is_empty() && !self.tls.as_ref().is_some_and(|tls| tls.client_certificates) {
            return Err(
                "[identity] certificates assigns roles to client certificates, but the node does not request them; \
                 set client_certificates = true in [tls]"
                    .to_owned(),
            );
        }
        self.sqs.validate().map_err(|error| format!("[sqs] {error}"))?;
        if self.serves_sqs() && self.sqs.secret_file.is_none() && self.api_options().key_required {
            return Err(
                "a [[node]] has an sqs address and callers must authenticate, but [sqs] secret_file is not set; create \
                 the file with `(umask 077; openssl rand -hex 32 > sqs-secret)` and copy it to every node"
                    .to_owned(),
            );
        }
        self.api.validate().map_err(|error| format!("[api] {error}"))
    }

    /// Returns the `[[node]]` table with the given id.
    pub fn node(&self, id: u64) -> Result<&NodeConfig, String> {
        self.nodes.iter().find(|node| node.id == id).ok_or_else(|| {
            let ids: Vec<_> = self.nodes.iter().map(|node| node.id.to_string()).collect();
            format!(
                "there is no [[node]] with id = {id}; the file defines {}",
                ids.join(", ")
            )
        })
    }

    /// Returns the Raft options for one node.
    pub(crate) fn raft_options(&self, id: u64) -> RaftOptions {
        let memory = self.memory();
        let members = self.nodes.iter().map(|node| MemberConfig {
            id: node.id,
            peer: node.peer.to_string(),
            api: node.api.to_string(),
        });
        RaftOptions {
            heartbeat: self.raft.heartbeat,
            election_min: self.raft.election_min,
            election_max: self.raft.election_max,
            lag_max: self.raft.lag_max,
            flood_jobs: self.raft.flood_jobs,
            connections_max: self.files().peers,
            jobs_memory: memory.jobs,
            backlog_limit: self.raft.backlog_limit.map(|bytes| bytes as u64),
            waiting_bytes_max: memory.waiting as usize,
            log_keep_bytes: self.raft.log_keep_bytes as u64,
            log_keep: self.raft.log_keep,
            log_hold_bytes: if self.backup.archives() {
                self.backup.archive_hold_bytes
            } else {
                0
            },
            dial: self
                .dial
                .iter()
                .map(|(node, address)| (*node, address.to_string()))
                .collect(),
            tls: self.certificates.clone(),
            state_hash_every: self.raft.state_hash_every,
            level_max: self.level_max.unwrap_or(muster_core::LEVEL_MAX),
            test_hooks: self.test_hooks.clone(),
            ..RaftOptions::new(id, members.collect())
        }
    }

    /// Returns how the process's memory limit is divided between live jobs and the node's buffers.
    pub(crate) fn memory(&self) -> MemoryPlan {
        let limit = self.raft.memory_limit.map(|bytes| bytes as u64);
        MemoryPlan::new(limit, (self.store.log_tail + self.store.cache) as u64)
    }

    /// Returns how the node's open-file limit is divided among databases, peers and clients.
    pub(crate) fn files(&self) -> FilePlan {
        let limit = self.open_files.unwrap_or(files::DEFAULT_LIMIT);
        let calls = self
            .node_options(0)
            .http_workers
            .into_iter()
            .map(|worker| u64::from(worker.concurrency));
        let listeners = 1 + usize::from(self.serves_sqs());
        let plan = FilePlan::new(limit, calls.sum(), listeners * self.api.connections_max);
        FilePlan {
            clients: plan.clients / listeners,
            ..plan
        }
    }

    /// Returns the options of one node's runtime, adding an HTTP worker that delivers alerts for each configured
    /// webhook.
    pub(crate) fn node_options(&self, node: u64) -> NodeOptions {
        let mut options = NodeOptions {
            node,
            tracing: self.tracing.clone(),
            ..self.server.clone()
        };
        let webhooks = self.server.webhooks.iter();
        let workers = webhooks.map(|webhook| webhook.worker(ALERTS_QUEUE, WEBHOOK_LABEL));
        options.http_workers.extend(workers);
        options
    }

    /// Returns the options of the public API.
    pub(crate) fn api_options(&self) -> ApiOptions {
        let webhooks = self.server.webhooks.iter().map(|webhook| Webhook {
            name: webhook.name.clone(),
            format: match webhook.format {
                WebhookBody::Json => WebhookFormat::Json,
                WebhookBody::Slack => WebhookFormat::Slack,
            },
            tenants: webhook.tenants.clone(),
        });
        ApiOptions {
            webhooks: webhooks.collect(),
            job_bytes_max: self.memory().arriving as usize,
            connections_max: self.files().clients,
            key_required: self
                .identity
                .required
                .unwrap_or(!self.insecure && self.exposed_api().is_some()),
            any_host: self.insecure,
            identity: self.identity.clone(),
            ..self.api.clone()
        }
    }

    /// Returns the store options for one node's data directory.
    pub(crate) fn store_options(&self, node: &NodeConfig) -> StoreOptions {
        let (memory, defaults) = (self.memory(), StoreOptions::new(&node.data));
        let or = |configured: Option<usize>, default: u64| configured.map_or(default, |bytes| bytes as u64);
        StoreOptions {
            tail_bytes_max: self.store.log_tail,
            cache_bytes: self.store.cache,
            payloads_max: or(self.store.payloads, defaults.payloads_max.min(memory.resident_max())),
            resident_max: or(self.store.resident, memory.resident_max()),
            cold_cache_bytes: memory.cold_cache() as usize,
            files_max: self.files().databases,
            disk_reserve: self.store.disk_reserve.map(|bytes| bytes as u64),
            flush_interval: self.store.flush_interval,
            level_max: self.level_max.unwrap_or(muster_core::LEVEL_MAX),
            ..defaults
        }
    }
}

/// Reads a file that contains a secret of at least `bytes_min` bytes on one line.
pub(crate) fn secret_line(file: &Path, bytes_min: usize) -> Result<String, String> {
    let text = muster_text::file::read_secret(file).map_err(|error| error.to_string())?;
    let secret = text.trim();
    if secret.len() < bytes_min || secret.contains('\n') {
        let (bytes, lines) = (secret.len(), secret.lines().count());
        return Err(format!(
            "has {bytes} bytes in {lines} lines; expected one line of at least {bytes_min} bytes"
        ));
    }
    Ok(secret.to_owned())
}

/// Describes a TOML error. It quotes the line only if the file has no table that can contain a secret URL or header.
fn syntax_error(text: &str, error: &toml::de::Error) -> String {
    match error.span() {
        Some(span) if text.contains("webhook") || text.contains("tracing") => {
            let line = text.bytes().take(span.start).filter(|byte| *byte == b'\n').count() + 1;
            format!("TOML parse error at line {line}: {}", error.message())
        }
        _ => error.to_string().trim_end().to_owned(),
    }
}

#[cfg(test)]
mod tests;
