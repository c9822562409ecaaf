//! The operations behind the SQS-compatible API. `muster-sqs` implements its protocol.

mod messages;
mod queues;

use std::net::IpAddr;
use std::sync::Arc;

use http::HeaderMap;
use muster_core::{Feature, KeyId, Name, RequestId, Right, TenantId};
use tokio::time::Instant;

pub use self::messages::{NewMessage, ReceiveOptions};
use crate::api::Api;
use crate::caller::audit_context::{AuditContext, RpcDeclaration, truncate_text};
use crate::caller::guard::{Denied, Guard};
use crate::caller::peer::Peer;
use crate::caller::{Caller, sqs_credentials};
use crate::errors::Error;
use crate::ids::derive_id;
use crate::permits::Permit;

/// The headers that have the same value in every attempt that an AWS SDK makes for one call. PHP uses the second.
const INVOCATION_HEADERS: [&str; 2] = ["amz-sdk-invocation-id", "aws-sdk-invocation-id"];

/// A group of SQS operations that require the same right and share a limit on calls in flight.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SqsCallKind {
    /// Reads queues and their attributes.
    Read,
    /// Sends messages.
    Send,
    /// Receives messages.
    Receive,
    /// Deletes received messages, or changes their visibility.
    Handle,
    /// Changes a queue.
    Configure,
    /// Creates or tags a queue. Frameworks repeat these calls at every start, so a consumer may make them if they change nothing.
    Declare,
    /// Purges or deletes a queue, or manages a move task.
    Operate,
}

impl SqsCallKind {
    /// Returns the rights, any of which permits the call. Consumers need to look up queues, but lack `Read`.
    fn rights(self) -> &'static [Right] {
        match self {
            Self::Read => &[Right::Read, Right::Work],
            Self::Send => &[Right::Enqueue],
            Self::Receive | Self::Handle => &[Right::Work],
            Self::Configure => &[Right::Automate],
            Self::Declare => &[Right::Automate, Right::Work],
            Self::Operate => &[Right::Operate],
        }
    }

    /// Returns the label in `muster_api_call_seconds`, which does not measure calls that wait.
    fn verb(self) -> Option<&'static str> {
        match self {
            Self::Send => Some("sqs_send"),
            Self::Receive => None,
            Self::Handle => Some("sqs_handle"),
            Self::Read | Self::Configure | Self::Declare | Self::Operate => Some("sqs_queue"),
        }
    }
}

/// The API key that a request claims to be signed with.
pub struct Signer {
    key: KeyId,
    /// The first tenant for which the key has a grant, unless it has only cluster-wide ones.
    pub tenant: Option<Name>,
    /// The secret with which the front end must verify the signature.
    pub secret_access_key: String,
}

/// An SQS request whose signature has been verified, and that asks to be admitted.
pub struct SqsRequest<'a> {
    /// The name of the operation, such as `PurgeQueue`.
    pub operation: &'static str,
    /// The group of the operation.
    pub kind: SqsCallKind,
    /// The API key that signed the request, or `None` if the caller is not authenticated.
    pub signer: Option<Signer>,
    /// The request's headers.
    pub headers: &'a HeaderMap,
    /// The remote end of the connection.
    pub peer: Option<&'a Peer>,
    /// The queue that the request names, for the audit log.
    pub queue: &'a str,
    /// The request's body. The audit log records it only for operations that carry no messages.
    pub body: &'a [u8],
}

/// An admitted SQS call. It counts as in flight until it is dropped.
pub struct SqsCall {
    api: Api,
    kind: SqsCallKind,
    caller: Caller,
    tenant: TenantId,
    /// Whether a retry of the call has the same `caller.request`.
    is_repeatable: bool,
    audit: AuditContext,
    /// If the caller lacks the first right of `kind`, the rejection of any change that the call makes.
    denied: Option<(Arc<Guard>, Denied)>,
    started: Instant,
    _permit: Permit,
}

impl Api {
    /// See [`crate::Service::sqs_signer`].
    pub(crate) async fn sqs_signer(
        &self,
        guard: &Guard,
        access_key_id: Option<&str>,
        from: Option<IpAddr>,
    ) -> Result<Option<Signer>, Error> {
        let found = match (access_key_id.and_then(sqs_credentials::key_of), self.sqs_secret()) {
            (Some(key), Some(secret)) => {
                let row = guard.valid_key(key).await;
                row.map(|row| Signer {
                    key,
                    tenant: (row.grants.iter().find_map(|grant| grant.tenant))
                        .and_then(|id| self.raft().read(|core| core.tenant_name(id).cloned())),
                    secret_access_key: secret.secret_access_key(&row),
                })
            }
            (None, _) if !guard.is_required() => return Ok(None),
            _ if access_key_id.is_some() => Err(Error::KeyInvalid),
            _ => Err(Error::KeyRequired { login: Vec::new() }),
        };
        if matches!(found, Err(Error::KeyInvalid | Error::KeyExpired)) {
            guard.slow_down(from).await;
        }
        found.map(Some)
    }

    /// See [`crate::Service::admit_sqs`].
    pub(crate) async fn admit_sqs(&self, guard: &Arc<Guard>, request: SqsRequest<'_>) -> Result<SqsCall, Error> {
        let (kind, started) = (request.kind, Instant::now());
        let (access, denied) = authorize(guard, &request).map_err(|denied| reject(guard, &denied))?;
        let permit = match kind {
            SqsCallKind::Send => self.calls().enter_with_jobs(&access.tenant, 1)?,
            SqsCallKind::Receive => self.waits().enter(&access.tenant)?,
            _ => self.calls().enter(&access.tenant)?,
        };
        let deadline = started + self.call_timeout();
        let tenant = self.tenant_id(&access.tenant, deadline).await?;
        self.require_sqs(deadline).await?;
        let invocation = INVOCATION_HEADERS.iter().find_map(|name| request.headers.get(*name));
        let invocation = invocation.filter(|id| !id.is_empty());
        let id = invocation.map_or_else(rand::random, |id| {
            let names = [request.operation.as_bytes(), request.queue.as_bytes()];
            derive_id(&[&tenant.0.to_le_bytes(), names[0], names[1], id.as_bytes()])
        });
        let caller = Caller {
            tenant: access.tenant.clone(),
            access,
            deadline,
            request: RequestId(id),
            is_divisible: false,
        };
        Ok(SqsCall {
            api: self.clone(),
            kind,
            tenant,
            is_repeatable: invocation.is_some(),
            audit: AuditContext::of(&caller, &Vec::new).described(|| describe(&request)),
            denied: denied.map(|denied| (Arc::clone(guard), denied)),
            caller,
            started,
            _permit: permit,
        })
    }

    async fn require_sqs(&self, deadline: Instant) -> Result<(), Error> {
        if !self.has(Feature::SqsQueues) {
            self.await_second_release(deadline).await;
            self.linearize(deadline).await?;
        }
        let cause = "the SQS API is available after `muster cluster upgrade` has been run";
        (self.has(Feature::SqsQueues).then_some(())).ok_or_else(|| Error::Unsupported(cause.to_owned()))
    }
}

/// Admits the caller with the first of the operation's rights that it has. Also returns the rejection of the first right,
/// if a later one admitted the caller.
fn authorize(guard: &Arc<Guard>, request: &SqsRequest<'_>) -> Result<(crate::Access, Option<Denied>), Denied> {
    let admit = |right: Right| {
        let call = RpcDeclaration {
            name: format!("sqs:{}", request.operation).into(),
            right: Some(right),
            request: None,
        };
        let key = request.signer.as_ref().map(|signer| signer.key);
        guard.admit_signed(call, right, key, request.headers, request.peer)
    };
    let rights = request.kind.rights();
    let mut denied = match admit(rights[0]) {
        Ok(access) => return Ok((access, None)),
        Err(denied) => denied,
    };
    if let Some((call, _)) = denied.record.as_deref_mut() {
        (call.object, call.detail) = describe(request);
    }
    match rights[1..].iter().find_map(|right| admit(*right).ok()) {
        Some(access) => Ok((access, Some(denied))),
        None => Err(denied),
    }
}

/// Records a rejected call in the audit log, and returns its error.
fn reject(guard: &Guard, denied: &Denied) -> Error {
    if let Some((call, tenant)) = denied.record.as_deref() {
        guard.record(call.clone(), *tenant);
    }
    Error::clone(&denied.error)
}

/// Returns the object and the details of a request for its audit record.
fn describe(request: &SqsRequest<'_>) -> (Name, Name) {
    let has_messages = matches!(request.kind, SqsCallKind::Send | SqsCallKind::Handle);
    let detail = String::from_utf8_lossy(if has_messages { &[] } else { request.body });
    let [object, detail] = [request.queue, &detail].map(|text| truncate_text(text.to_owned()).into());
    (object, detail)
}

impl SqsCall {
    /// Returns the id of the call, which its retries share.
    pub fn id(&self) -> u128 {
        self.caller.request.0
    }

    /// Returns the caller's tenant.
    pub fn tenant(&self) -> TenantId {
        self.tenant
    }

    /// Returns the name of the caller's tenant.
    pub fn tenant_name(&self) -> &Name {
        &self.caller.tenant
    }

    /// Records the outcome of the call in the audit log, and its duration in the metrics. The outcome is `Err(None)` if
    /// the front end has rejected the request, which leaves no audit record.
    pub fn finish(self, outcome: Result<(), Option<&Error>>) {
        if !matches!(outcome, Err(None)) {
            self.api.notes().call_completed(self.audit, outcome.err().flatten());
        }
        if let Some(verb) = self.kind.verb() {
            metrics::histogram!("muster_api_call_seconds", "call" => verb).record(self.started.elapsed().as_secs_f64());
        }
    }

    /// Fails unless the caller was authorised for calls of this kind.
    fn check_kind(&self, kind: SqsCallKind) -> Result<(), Error> {
        let unauthorised = || Error::Internal(format!("the caller was not authorised for {kind:?}"));
        (self.kind == kind).then_some(()).ok_or_else(unauthorised)
    }
}
