//! Background tasks that run only on the leader. `runner` checks leadership, paces the tasks and restarts them.

mod alerts;
mod history_quotas;
mod payload_sweep;
mod redrives;
mod runner;

use futures::future::OptionFuture;
use muster_raft::Role;

use self::alerts::AlertEvaluation;
pub use self::alerts::AlertTrigger;
pub(crate) use self::alerts::PendingAlerts;
use self::history_quotas::HistoryQuotas;
use self::payload_sweep::PayloadSweep;
use self::redrives::Redrives;
use self::runner::LeaderTask;
use crate::api::{Api, WeakApi};

/// Starts the background tasks that work only while this node is the leader: bulk redrives, alerts, history quotas and
/// the payload sweep. They end when the node stops.
pub(crate) fn start(api: &Api) {
    if api.raft().is_read_only() {
        return;
    }
    let sweep = api.payloads().map(|_| run::<PayloadSweep>(api.downgrade()));
    let redrives = run::<Redrives>(api.downgrade());
    let alerts = run::<AlertEvaluation>(api.downgrade());
    let quotas = run::<HistoryQuotas>(api.downgrade());
    let all = Box::pin(async { tokio::join!(redrives, OptionFuture::from(sweep), alerts, quotas) });
    tokio::spawn(api.stopping().clone().run_until_cancelled_owned(all));
}

async fn run<T: LeaderTask>(api: WeakApi) {
    let is_leader = |api: &Api| matches!(*api.raft().role().borrow(), Role::Leader { .. });
    runner::run::<T, Api>(move || api.upgrade(), is_leader).await;
}
