//! Authenticates callers by an API key in the replicated state or by an external identity.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use http::HeaderMap;
use ipnet::IpNet;
use muster_core::{AuditedCall, Core, DEFAULT_TENANT, Feature, Grant, KeyId, KeyRow, Name, Right, TenantId};
use muster_oidc::{OAuthClient, Provider};
use muster_raft::Raft;
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::caller::access::{Access, Credential, Origin, Principal, permit, right, role_in};
use crate::caller::audit_context::RpcDeclaration;
use crate::caller::audit_notes::Notes;
use crate::caller::failures::Failures;
use crate::caller::key::Key;
use crate::caller::key_uses::{Uses, hour};
use crate::caller::options::IdentityOptions;
use crate::caller::peer::Peer;
use crate::caller::providers::{ExternalIdentities, GrantedRoles};
use crate::caller::tenant;
use crate::errors::Reason;
use crate::errors::{Error, Violation};

/// The header that carries the caller's credential.
const AUTHORIZATION_HEADER: &str = "authorization";
/// The maximum time to catch up with the leader before a call is rejected.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(1);
/// The minimum interval between checks for revoked API keys, whose open streams are then closed.
const REVOCATION_CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// Authenticates and authorises the callers of this node.
pub struct Guard {
    raft: Raft,
    required: bool,
    trusted_proxies: Vec<IpNet>,
    /// The declared RPCs, by path.
    calls: HashMap<String, Arc<RpcDeclaration>>,
    notes: Notes,
    failures: Failures,
    uses: Uses,
    pub(crate) external: ExternalIdentities,
    /// Publishes changes of [`Core::keys_revision`], so that open streams notice when their API key is revoked.
    revision: watch::Sender<u64>,
}

/// The result of a failed authentication or authorisation: the error, and any audit record to write.
pub struct Denied {
    /// The error for the caller.
    pub error: Box<Error>,
    /// The audit record for a known caller that lacks a right, and the id of the tenant. See [`Guard::record`].
    pub record: Option<Box<(AuditedCall, Option<TenantId>)>>,
}

impl<E: Into<Error>> From<E> for Denied {
    fn from(error: E) -> Self {
        Self {
            error: Box::new(error.into()),
            record: None,
        }
    }
}

impl Guard {
    /// Starts the guard's background tasks. If `required` is set, unauthenticated callers are rejected. Must be called
    /// within a Tokio runtime.
    ///
    /// # Errors
    /// Fails if a client for an identity provider cannot be created from the options.
    pub(crate) fn start(
        raft: Raft,
        required: bool,
        options: IdentityOptions,
        request_of: impl Fn(&str) -> Option<prost_reflect::MessageDescriptor>,
        notes: Notes,
        stopping: CancellationToken,
    ) -> Result<Arc<Self>, String> {
        let declared = muster_proto::rights().into_iter().map(|(path, declared)| {
            let call = RpcDeclaration {
                name: path.rsplit('/').next().unwrap_or_default().into(),
                right: right(declared),
                request: request_of(&path),
            };
            (path, Arc::new(call))
        });
        let guard = Arc::new(Self {
            required,
            calls: declared.collect(),
            notes,
            failures: Failures::default(),
            uses: Uses::default(),
            external: ExternalIdentities::new(&options)?,
            trusted_proxies: options.trusted_proxies,
            revision: watch::Sender::new(0),
            raft,
        });
        let own = Arc::clone(&guard);
        let keep = async move {
            tokio::join!(
                own.publish_key_revisions(),
                own.uses.record_periodically(&own.raft),
                own.external.refresh_periodically()
            )
        };
        tokio::spawn(async move { stopping.run_until_cancelled(keep).await });
        Ok(guard)
    }

    pub(crate) fn raft(&self) -> &Raft {
        &self.raft
    }

    /// Returns whether callers must authenticate.
    pub(crate) fn is_required(&self) -> bool {
        self.required
    }

    /// Authenticates and authorises a call from its path, headers and connection. `local` is true if the call arrived
    /// through the Unix socket in the data directory.
    pub fn admit(
        self: &Arc<Self>,
        path: &str,
        headers: &HeaderMap,
        peer: Option<&Peer>,
        local: bool,
    ) -> Result<Access, Denied> {
        let call = self.calls.get(path).cloned();
        // RPCs outside Muster's own API, such as reflection, only describe that API, so they need just the `Find`
        // right.
        let right = call.as_ref().map_or(Some(Right::Find), |call| call.right);
        let from = self.address_of(peer, headers);
        let origin = Origin { call, from, local };
        let right = right.ok_or_else(|| Error::Unsupported("no role is permitted to call this method".to_owned()))?;
        // Handlers read the feature level, limits and roles from the local state. `Find` calls report the node's status,
        // which operators need while it catches up.
        if right != Right::Find && self.raft.lacks_state() {
            return Err(Error::StateMissing.into());
        }
        let requested_tenant = tenant::of_headers(headers)?;
        let Some(text) = self.credential(headers) else {
            let certified = peer.and_then(|peer| self.external.by_certificate(peer.certificate.as_deref()?));
            return match certified {
                Some(roles) => self.admit_external(&roles, requested_tenant, right, origin),
                None if self.required && !local => Err(Error::KeyRequired {
                    login: self.external.login(),
                }
                .into()),
                None => {
                    let tenant = requested_tenant.unwrap_or_else(|| DEFAULT_TENANT.into());
                    Ok(Access::open(tenant, origin))
                }
            };
        };
        if let Some(roles) = self.external.by_token(text) {
            return self.admit_external(&roles?, requested_tenant, right, origin);
        }
        let key = Key::parse(text).ok_or(Error::KeyInvalid)?;
        self.admit_key(key.id, Some(key.hash()), requested_tenant, right, origin)
    }

    /// Authorises an SQS call. `key` is the API key whose signature the front end has verified, if any.
    pub(crate) fn admit_signed(
        self: &Arc<Self>,
        call: RpcDeclaration,
        right: Right,
        key: Option<KeyId>,
        headers: &HeaderMap,
        peer: Option<&Peer>,
    ) -> Result<Access, Denied> {
        let origin = Origin {
            call: Some(Arc::new(call)),
            from: self.address_of(peer, headers),
            local: false,
        };
        let requested_tenant = tenant::of_headers(headers)?;
        match key {
            Some(key) => self.admit_key(key, None, requested_tenant, right, origin),
            None if self.required => Err(Error::KeyRequired { login: Vec::new() }.into()),
            None => Ok(Access::open(
                requested_tenant.unwrap_or_else(|| DEFAULT_TENANT.into()),
                origin,
            )),
        }
    }

    /// Admits the holder of an API key. `hash` is that of the presented key, or `None` if a signature has proved that the
    /// caller holds it.
    fn admit_key(
        self: &Arc<Self>,
        key: KeyId,
        hash: Option<blake3::Hash>,
        requested_tenant: Option<Name>,
        right: Right,
        origin: Origin,
    ) -> Result<Access, Denied> {
        let now = self.raft.clock();
        self.raft.read(|core| {
            // Compared in constant time.
            let row = core
                .key(key)
                .filter(|row| hash.is_none_or(|hash| hash == row.hash))
                .ok_or(Error::KeyInvalid)?;
            if has_expired(row, now) {
                return Err(Error::KeyExpired.into());
            }
            if row.used_at < hour(now) {
                self.uses.note(row.id);
            }
            let holder = Principal {
                credential: Credential::Key(row.id),
                name: row.name.clone(),
                account: None,
                grants: Arc::clone(&row.grants),
                guard: Arc::clone(self),
            };
            Self::authorize(core, holder, requested_tenant, right, origin)
        })
    }

    /// Admits a caller that was authenticated by an identity provider or a client certificate.
    fn admit_external(
        self: &Arc<Self>,
        roles: &GrantedRoles,
        requested_tenant: Option<Name>,
        right: Right,
        origin: Origin,
    ) -> Result<Access, Denied> {
        let proof = roles.until.map_or(Credential::Certificate, Credential::Token);
        self.raft.read(|core| {
            let holder = Principal {
                credential: proof,
                name: roles.caller.clone(),
                // Release 0.2 cannot read audit records that have this field.
                account: roles.account.clone().filter(|_| core.has(Feature::AuditAccounts)),
                grants: roles.grants(core),
                guard: Arc::clone(self),
            };
            Self::authorize(core, holder, requested_tenant, right, origin)
        })
    }

    /// Admits an authenticated caller if it has the right that the call needs.
    fn authorize(
        core: &Core,
        holder: Principal,
        requested_tenant: Option<Name>,
        right: Right,
        origin: Origin,
    ) -> Result<Access, Denied> {
        let tenant = authorized_tenant(core, &holder.grants, requested_tenant, right).map_err(|error| {
            let record = match &error {
                Error::NotPermitted { tenant, .. } => Some(Box::new((
                    origin.audited(tenant, Some(&holder)),
                    core.tenant_id(tenant),
                ))),
                _ => None,
            };
            Denied {
                error: Box::new(error),
                record,
            }
        })?;
        Ok(Access::authenticated(core, tenant, holder, origin))
    }

    /// Counts a failed authentication, and delays the response if the address has had too many.
    pub async fn slow_down(&self, from: Option<IpAddr>) {
        self.failures.slow_down(from).await;
    }

    /// Returns the identity provider and Muster's registration with it, if one is configured.
    pub fn provider(&self) -> Option<(&Provider, OAuthClient)> {
        self.external.provider()
    }

    /// Records a denied call in the audit log.
    pub fn record(&self, call: AuditedCall, tenant: Option<TenantId>) {
        self.notes.add(call, tenant, Reason::NotPermitted.as_str());
    }

    /// Returns the caller's address, taking trusted proxies into account.
    pub fn address_of(&self, peer: Option<&Peer>, headers: &HeaderMap) -> Option<IpAddr> {
        peer?.caller_address(headers, &self.trusted_proxies)
    }

    /// Returns the key or token of a call.
    ///
    /// Credentials that a proxy forwards and that cannot be meant for Muster are ignored: another scheme such as
    /// `Basic`, and a token if no provider is configured. A malformed key is not ignored, so that the caller receives
    /// an error.
    fn credential<'a>(&self, headers: &'a HeaderMap) -> Option<&'a str> {
        let value = headers.get(AUTHORIZATION_HEADER)?.to_str().unwrap_or_default().trim();
        match value.split_once(' ') {
            Some((scheme, text)) if scheme.eq_ignore_ascii_case("bearer") => {
                Some(text.trim()).filter(|text| !self.external.is_foreign(text))
            }
            Some((_, text)) if Key::parse(text.trim()).is_none() => None,
            _ => Some(""),
        }
    }

    /// Refreshes this node's state and keys before a call is rejected: the node may be new, an API key may have just
    /// been created on another node, and a provider may have a new signing key. Fails if the refresh is impossible, in
    /// which case the credential must not be reported as invalid.
    pub async fn catch_up(&self, headers: &HeaderMap) -> Result<(), Error> {
        if self.raft.lacks_state() {
            let received = self.raft.linearize(Instant::now() + CATCH_UP_TIMEOUT).await;
            received.map_err(|_| Error::StateMissing)?;
        }
        let text = self.credential(headers).unwrap_or_default();
        if Key::parse(text).is_none() {
            return self.external.refresh_if_key_unknown(text).await;
        }
        self.refresh_keys().await
    }

    /// Returns an API key unless it is unknown or has expired. An unknown key may have just been created, so this node
    /// catches up first.
    pub(crate) async fn valid_key(&self, id: KeyId) -> Result<KeyRow, Error> {
        let known = || self.raft.read(|core| core.key(id).cloned());
        let row = if let Some(row) = known() {
            row
        } else {
            self.refresh_keys().await?;
            known().ok_or(Error::KeyInvalid)?
        };
        if has_expired(&row, self.raft.clock()) {
            return Err(Error::KeyExpired);
        }
        Ok(row)
    }

    async fn refresh_keys(&self) -> Result<(), Error> {
        let current = self.raft.linearize(Instant::now() + CATCH_UP_TIMEOUT).await;
        current.map_err(|_| {
            Error::NotDone("this node does not know the key, and cannot reach a leader to verify it".to_owned())
        })
    }

    /// Waits until the key is revoked or expires, and returns the corresponding error.
    pub(crate) async fn key_invalidated(&self, key: KeyId) -> Error {
        let mut revision = self.revision.subscribe();
        loop {
            let expires_at = self.raft.read(|core| core.key(key).map(|row| row.expires_at));
            let now = self.raft.clock();
            let left = match expires_at {
                None => return Error::KeyInvalid,
                Some(0) => Duration::MAX,
                Some(at) if at <= now => return Error::KeyExpired,
                Some(at) => Duration::from_millis(at - now),
            };
            // After either a change or a timeout, the next iteration checks the key again.
            if let Ok(Err(_)) = tokio::time::timeout(left, revision.changed()).await {
                return Error::Stopping;
            }
        }
    }

    async fn publish_key_revisions(&self) {
        let mut applied = self.raft.applied();
        loop {
            let now = self.raft.read(Core::keys_revision);
            self.revision
                .send_if_modified(|known| std::mem::replace(known, now) != now);
            tokio::time::sleep(REVOCATION_CHECK_INTERVAL).await;
            if applied.changed().await.is_err() {
                return;
            }
        }
    }
}

fn has_expired(row: &KeyRow, now: u64) -> bool {
    row.expires_at != 0 && row.expires_at <= now
}

/// Returns the tenant of a call, after checking that the grants give the required right in it.
fn authorized_tenant(
    core: &Core,
    grants: &[Grant],
    requested_tenant: Option<Name>,
    right: Right,
) -> Result<Name, Error> {
    if right.is_of_cluster() {
        let role = role_in(grants, None);
        if role.is_none_or(|role| !role.has(right)) {
            let tenant = "*".into();
            return Err(Error::NotPermitted { right, role, tenant });
        }
    }
    if right.is_of_cluster() || right == Right::Find {
        let own = || implicit_tenant(core, grants).unwrap_or_else(|_| DEFAULT_TENANT.into());
        return Ok(requested_tenant.unwrap_or_else(own));
    }
    let tenant = match requested_tenant {
        Some(name) => name,
        None => implicit_tenant(core, grants)?,
    };
    let role = role_in(grants, core.tenant_id(&tenant)).ok_or_else(|| Error::TenantNotFound(tenant.clone()))?;
    permit(role, right, &tenant)?;
    Ok(tenant)
}

/// Returns the tenant for a call that does not specify one: the only tenant in which the caller has a role, or else the
/// default tenant if it has a role there.
fn implicit_tenant(core: &Core, grants: &[Grant]) -> Result<Name, Error> {
    let names: Vec<&Name> = grants
        .iter()
        .filter_map(|grant| core.tenant_name(grant.tenant?))
        .collect();
    match names[..] {
        [only] => Ok(only.clone()),
        _ if role_in(grants, core.tenant_id(DEFAULT_TENANT)).is_some() => Ok(DEFAULT_TENANT.into()),
        [] => Err(Error::TokenRefused(
            "none of the tenants in which you have a role exists yet".to_owned(),
        )),
        _ => {
            let names: Vec<&str> = names.into_iter().map(|name| &**name).collect();
            let allowed = format!("one of {}", names.join(", "));
            Err(Violation::new(Reason::FieldRequired, tenant::TENANT_KEY, "missing", allowed).into())
        }
    }
}
