//! Lets a test server evaluate the alert rules on demand, so that alerts follow its manual clock.

use std::sync::Arc;

use muster_core::{Millis, NodeId};
use parking_lot::Mutex;

use crate::api::{Api, WeakApi};
use crate::errors::Error;
use crate::service::CallFuture;

/// Evaluates the alert rules on one of the nodes whose [`ApiOptions`](crate::ApiOptions) contain a clone of this value.
#[derive(Clone, Debug, Default)]
pub struct AlertTrigger(Arc<Mutex<Vec<WeakApi>>>);

impl AlertTrigger {
    pub(crate) fn register(&self, api: &Api) {
        self.0.lock().push(api.downgrade());
    }

    fn api_of(&self, node: NodeId) -> Option<Api> {
        let nodes = self.0.lock();
        nodes
            .iter()
            .filter_map(WeakApi::upgrade)
            .find(|api| api.raft().node() == node)
    }

    /// Evaluates all rules on the leader, and waits until the changes of their alerts have been applied. Returns the
    /// delay after which the passage of time alone could change an alert, if there is one.
    pub fn evaluate(&self, leader: NodeId) -> CallFuture<'_, Option<Millis>> {
        Box::pin(async move {
            let api = self.api_of(leader).ok_or(Error::Stopping)?;
            let next_change = api.evaluate_alerts().await?;
            Ok(next_change.map(|at| at.saturating_sub(api.now())))
        })
    }
}
