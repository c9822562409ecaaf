//! The state and request handling shared by all services of the public API.

use std::sync::{Arc, Weak};
use std::time::Duration;

use muster_core::{Command, Name, Reply, RequestId, TenantId, TenantView};
use muster_node::Node;
use muster_object_storage::{Backups, Payloads};
use muster_raft::Raft;
use muster_store::{SpaceLevel, StateStore};
use tokio::sync::Mutex;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::caller::audit_context::AuditContext;
use crate::caller::audit_notes::Notes;
use crate::caller::deadline;
use crate::caller::request_id;
use crate::caller::sqs_credentials::SqsSecret;
use crate::caller::{CallContext, Caller};
use crate::errors::Error;
use crate::leader::PendingAlerts;
use crate::options::ApiOptions;
use crate::permits::Permits;
use crate::services::alerts::Webhook;
use crate::services::tenants::lifecycle::PurgeCounts;

/// The maximum number of open streams on a node that each watch many jobs. Each stream adds work for every state
/// change.
const FOLLOWS_MAX: usize = 100;

/// A node confirms its state once per second, so an older state indicates a fault.
const RECENT_STATE_AGE: Duration = Duration::from_secs(2);

/// The state shared by the handlers of all API calls: the node, its options and its limits on calls in flight. Cheap to
/// clone.
#[derive(Clone)]
pub(crate) struct Api(Arc<Shared>);

struct Shared {
    node: Node,
    backups: Option<Backups>,
    options: ApiOptions,
    calls: Permits,
    waits: Permits,
    streams: Permits,
    follows: Permits,
    job_bytes: Permits,
    notes: Notes,
    pending_alerts: Mutex<PendingAlerts>,
    purge_counts: PurgeCounts,
    stopping: CancellationToken,
}

/// A weak reference to the API, which does not keep the node alive.
#[derive(Debug)]
pub(crate) struct WeakApi(Weak<Shared>);

impl WeakApi {
    pub(crate) fn upgrade(&self) -> Option<Api> {
        self.0.upgrade().map(Api)
    }
}

impl Api {
    pub(crate) fn new(
        node: Node,
        backups: Option<Backups>,
        options: ApiOptions,
        notes: Notes,
        stopping: CancellationToken,
    ) -> Self {
        let soon = Duration::from_millis(100);
        Self(Arc::new(Shared {
            calls: Permits::new("calls", options.calls_max, soon),
            waits: Permits::new("waiting calls", options.waits_max, Duration::from_secs(1)),
            streams: Permits::new("streams", options.streams_max, Duration::from_secs(1)),
            follows: Permits::new("streams of many jobs", FOLLOWS_MAX, Duration::from_secs(1)),
            job_bytes: Permits::new("bytes of new jobs", options.job_bytes_max, soon),
            node,
            backups,
            options,
            notes,
            pending_alerts: Mutex::default(),
            purge_counts: PurgeCounts::default(),
            stopping,
        }))
    }

    pub(crate) fn downgrade(&self) -> WeakApi {
        WeakApi(Arc::downgrade(&self.0))
    }

    pub(crate) fn node(&self) -> &Node {
        &self.0.node
    }

    pub(crate) fn backups(&self) -> Option<&Backups> {
        self.0.backups.as_ref()
    }

    /// Returns the object store for payloads that are too large for the log, if one is configured.
    pub(crate) fn payloads(&self) -> Option<&Payloads> {
        self.0.options.payloads.as_ref()
    }

    /// Fails on a read-only copy. Raft also rejects its commands, but only after all other checks.
    pub(crate) fn require_writable(&self) -> Result<(), Error> {
        if self.raft().is_read_only() {
            Err(Error::ReadOnly)
        } else {
            Ok(())
        }
    }

    pub(crate) fn sqs_secret(&self) -> Option<&SqsSecret> {
        self.0.options.sqs_secret.as_ref()
    }

    pub(crate) fn webhooks(&self) -> &[Webhook] {
        &self.0.options.webhooks
    }

    /// Returns the alerts that are waiting for their rule's minimum duration. An evaluation of the rules holds the lock.
    pub(crate) fn pending_alerts(&self) -> &Mutex<PendingAlerts> {
        &self.0.pending_alerts
    }

    pub(crate) fn purge_counts(&self) -> &PurgeCounts {
        &self.0.purge_counts
    }

    pub(crate) fn watch_origins(&self) -> &[String] {
        &self.0.options.watch_origins
    }

    pub(crate) fn raft(&self) -> &Raft {
        self.0.node.raft()
    }

    pub(crate) fn history(&self) -> &StateStore {
        self.raft().store().state()
    }

    pub(crate) fn calls(&self) -> &Permits {
        &self.0.calls
    }

    pub(crate) fn waits(&self) -> &Permits {
        &self.0.waits
    }

    pub(crate) fn streams(&self) -> &Permits {
        &self.0.streams
    }

    pub(crate) fn follows(&self) -> &Permits {
        &self.0.follows
    }

    /// Returns the permits that limit the bytes of new jobs that are waiting to be committed.
    pub(crate) fn job_bytes(&self) -> &Permits {
        &self.0.job_bytes
    }

    /// Returns the buffer of audit records for calls that did not propose a command, such as reads.
    pub(crate) fn notes(&self) -> &Notes {
        &self.0.notes
    }

    /// Returns a token that is cancelled when the node stops.
    pub(crate) fn stopping(&self) -> &CancellationToken {
        &self.0.stopping
    }

    /// Returns the tenant, permissions, deadline and request id of a call.
    pub(crate) fn caller(&self, context: CallContext) -> Result<Caller, Error> {
        let CallContext { access, headers } = context;
        Ok(Caller {
            tenant: access.tenant.clone(),
            access,
            deadline: deadline::of_call(&headers, self.call_timeout()),
            request: request_id::of_call(&headers)?,
            is_divisible: headers.get("muster-divisible").is_some_and(|value| value == "true"),
        })
    }

    /// Returns the maximum duration of a call that neither streams nor waits for jobs.
    pub(crate) fn call_timeout(&self) -> Duration {
        self.0.options.call_timeout_max
    }

    pub(crate) fn is_dashboard_read_only(&self) -> bool {
        self.0.options.dashboard_read_only
    }

    /// Proposes a command and converts a rejection by the core into an error. If the current call is audited, the
    /// command records its caller.
    pub(crate) async fn propose(&self, command: Command, deadline: Instant) -> Result<Reply, Error> {
        self.check_level(command.required_level(), deadline).await?;
        let command = AuditContext::wrap(command, self.raft());
        match self.raft().propose(command, deadline).await? {
            Reply::Refused(refusal) => Err(refusal.into()),
            reply => Ok(reply),
        }
    }

    /// Proposes an administrative command under its request id, so that it is applied only once even if the request is
    /// retried.
    pub(crate) async fn propose_once(
        &self,
        request: RequestId,
        command: Command,
        deadline: Instant,
    ) -> Result<Reply, Error> {
        let once = Command::Once {
            request,
            fingerprint: command.fingerprint(),
            proposed_after: self.raft().read(|core| core.meta().applied),
            command: Box::new(command),
        };
        self.propose(once, deadline).await
    }

    /// Waits until this node's state includes every change that was acknowledged before the call.
    pub(crate) async fn linearize(&self, deadline: Instant) -> Result<(), Error> {
        Ok(self.raft().linearize(deadline).await?)
    }

    /// Returns whether this node has recently been up to date, and can therefore expect to apply the commands that it
    /// proposes.
    pub(crate) fn is_keeping_up(&self) -> bool {
        let is_recent = self.raft().freshness().age.is_some_and(|age| age < RECENT_STATE_AGE);
        is_recent && self.raft().store().room() != SpaceLevel::Out
    }

    /// Looks up a tenant in this node's state. An unknown tenant may have just been created through another node, so
    /// this node catches up with the leader before it reports the tenant as not found.
    pub(crate) async fn tenant(&self, name: &Name, deadline: Instant) -> Result<TenantView, Error> {
        if let Some(view) = self.known_tenant(name) {
            return Ok(view);
        }
        self.linearize(deadline).await?;
        self.known_tenant(name)
            .ok_or_else(|| Error::TenantNotFound(name.clone()))
    }

    /// Looks up a tenant's id by name. As in `tenant`, this node catches up with the leader before it reports the
    /// tenant as not found.
    pub(crate) async fn tenant_id(&self, name: &Name, deadline: Instant) -> Result<TenantId, Error> {
        if let Some(id) = self.raft().read(|core| core.tenant_id(name)) {
            return Ok(id);
        }
        Ok(self.tenant(name, deadline).await?.id)
    }

    fn known_tenant(&self, name: &Name) -> Option<TenantView> {
        self.raft()
            .read(|core| core.tenant_id(name).and_then(|id| core.tenant(id)))
    }
}

/// Returns the internal error for a reply that does not match its command, which indicates a bug.
pub(crate) fn unexpected(reply: &Reply) -> Error {
    Error::Internal(format!("unexpected reply {reply:?}"))
}
