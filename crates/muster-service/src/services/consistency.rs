//! Read consistency: linearizable, or stale with a reported age.

use muster_core::{Name, TenantId, Timestamp};
use muster_proto::v1;
use muster_raft::Freshness;
use tokio::time::Instant;

use crate::api::Api;
use crate::convert::{self, TimeOfDay};
use crate::errors::Reason;
use crate::errors::{Error, Violation};

/// Proof that a read may now use this node's state. For a stale read, it also holds the age of that state.
pub(crate) struct Read(Option<Stale>);

/// The applied index and age of the state that serves a stale read. They are captured before the state is read, so that
/// its freshness is never overstated.
struct Stale {
    freshness: Freshness,
    applied_at: Timestamp,
    time: TimeOfDay,
    node: u64,
}

impl Read {
    /// Returns the age and applied index of the state for the response to a stale read, or `None` for a linearizable
    /// read.
    pub(crate) fn freshness(&self) -> Option<v1::Freshness> {
        let stale = self.0.as_ref()?;
        Some(v1::Freshness {
            applied_index: stale.freshness.applied,
            age: stale.freshness.age.map(convert::duration),
            applied_at: stale.time.of(stale.applied_at),
            node_id: stale.node,
        })
    }
}

impl Api {
    /// Waits until this node may serve a read. A linearizable read waits until the node has applied every change that
    /// was acknowledged before the call. A stale read does not wait.
    pub(crate) async fn begin_read(&self, consistency: i32, deadline: Instant) -> Result<Read, Error> {
        match v1::Consistency::try_from(consistency) {
            Ok(v1::Consistency::Unspecified) => {
                self.linearize(deadline).await?;
                Ok(Read(None))
            }
            Ok(v1::Consistency::Stale) => {
                let freshness = self.raft().freshness();
                let applied_at = self.raft().read(|core| core.meta().now);
                Ok(Read(Some(Stale {
                    freshness,
                    applied_at,
                    time: self.time_of_day(),
                    node: self.raft().node(),
                })))
            }
            Err(_) => Err(Violation::new(
                Reason::EnumInvalid,
                "consistency",
                consistency.to_string(),
                "CONSISTENCY_UNSPECIFIED (0) or CONSISTENCY_STALE (1)",
            )
            .into()),
        }
    }

    /// Looks up a tenant in this node's state. A linearizable read sees every tenant, but a stale read may miss a new
    /// one.
    pub(crate) fn tenant_of_read(&self, name: &Name) -> Result<TenantId, Error> {
        let id = self.raft().read(|core| core.tenant_id(name));
        id.ok_or_else(|| Error::TenantNotFound(name.clone()))
    }
}
