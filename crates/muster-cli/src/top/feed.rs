//! Polls the cluster for the data on the screen.

use std::time::Duration;

use muster_client::proto::RoutingProblem;
use muster_client::{
    Client, ClusterStatus, DeadGroup, Error, JobId, JobInfo, JobState, KindInfo, ListJobs, QueueInfo, Stats,
    TenantInfo, UnroutableJobs, WorkerInfo,
};
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;

/// The maximum number of jobs to fetch for the screen.
pub(super) const JOBS_MAX: u32 = 200;
/// The period that the bar charts cover.
const SINCE: Duration = Duration::from_hours(1);
/// The pause between two polls is at least this multiple of the last poll's duration, up to a maximum.
const REST: u32 = 20;
const REST_MAX: Duration = Duration::from_mins(1);

/// The data that the feeds fetch, and the client for the selected tenant.
#[derive(Clone)]
pub(super) struct FeedQuery {
    pub(super) client: Client,
    /// The queue whose live jobs to fetch. `None` fetches the running jobs of all queues.
    pub(super) queue: Option<String>,
    /// The job whose details to fetch.
    pub(super) job: Option<JobId>,
}

impl FeedQuery {
    pub(super) fn new(client: Client) -> Self {
        Self {
            client,
            queue: None,
            job: None,
        }
    }
}

/// A response, or the error that prevented one.
pub(super) type Got<T> = Result<T, Error>;

pub(super) enum Update {
    Live(Box<Live>),
    Troubles(Box<Troubles>),
    /// A message for the status line that reports the outcome of an action.
    Said(String),
}

/// Data that any node can serve, even without a leader.
pub(super) struct Live {
    pub(super) tenant: String,
    /// The queue that `jobs` was fetched for.
    pub(super) queue: Option<String>,
    pub(super) at: Instant,
    pub(super) status: Got<ClusterStatus>,
    pub(super) queues: Got<Vec<QueueInfo>>,
    pub(super) jobs: Got<Vec<JobInfo>>,
    pub(super) workers: Got<Vec<WorkerInfo>>,
    pub(super) tenants: Got<Vec<TenantInfo>>,
    pub(super) stats: Got<Stats>,
    pub(super) job: Option<(JobId, Got<JobInfo>)>,
}

/// Data that requires a leader.
pub(super) struct Troubles {
    pub(super) tenant: String,
    pub(super) dead: Got<Vec<DeadGroup>>,
    pub(super) unroutable: Got<Vec<(UnroutableJobs, Option<RoutingProblem>)>>,
    pub(super) kinds: Got<Vec<KindInfo>>,
}

/// Polls until the screen closes its channels. The next poll starts immediately if the query changes, and otherwise
/// after a pause.
pub(super) async fn follow(
    mut wanted: watch::Receiver<FeedQuery>,
    told: mpsc::Sender<Update>,
    every: Duration,
    look: impl AsyncFn(FeedQuery) -> (Update, bool),
) {
    loop {
        let asked = wanted.borrow_and_update().clone();
        let began = Instant::now();
        let (update, answered) = look(asked).await;
        let took = if answered { began.elapsed() } else { Duration::ZERO };
        if told.send(update).await.is_err() {
            return;
        }
        tokio::select! {
            () = tokio::time::sleep(every.max((took * REST).min(REST_MAX))) => {}
            changed = wanted.changed() => if changed.is_err() {
                return;
            }
        }
    }
}

/// Returns the busiest tenants and the selected tenant, sorted by name. The list is limited because a cluster can have
/// 100,000 tenants.
async fn tenants(client: &Client) -> Got<Vec<TenantInfo>> {
    const BUSIEST: u32 = 200;
    let mut tenants = client.stale().busiest_tenants(BUSIEST).await?.value;
    if tenants.iter().all(|tenant| tenant.name != client.tenant()) {
        tenants.extend(client.get_tenant(client.tenant()).await);
    }
    tenants.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(tenants)
}

pub(super) async fn live(wanted: FeedQuery) -> (Update, bool) {
    let FeedQuery { client, queue, job } = wanted;
    let running = vec![JobState::Running];
    let live = [
        running.clone(),
        vec![
            JobState::Available,
            JobState::Retrying,
            JobState::Scheduled,
            JobState::Blocked,
        ],
    ];
    let filter = ListJobs {
        states: if queue.is_some() { live.concat() } else { running },
        queue: queue.clone(),
        page_size: JOBS_MAX,
        ..ListJobs::default()
    };
    let stale = client.stale();
    let page = async {
        match job {
            Some(id) => Some((id, client.get(id).await)),
            None => None,
        }
    };
    let (status, queues, jobs, workers, tenants, stats, job) = tokio::join!(
        client.cluster_status(),
        stale.queues(),
        stale.list(&filter),
        stale.workers(),
        tenants(&client),
        stale.stats(SINCE, false),
        page,
    );
    let answered = status.is_ok();
    let live = Live {
        tenant: client.tenant().to_owned(),
        queue,
        at: Instant::now(),
        status,
        queues: queues.map(|stale| stale.value),
        jobs: jobs.map(|stale| stale.value.jobs),
        workers: workers.map(|stale| stale.value),
        tenants,
        stats: stats.map(|stale| stale.value),
        job,
    };
    (Update::Live(Box::new(live)), answered)
}

pub(super) async fn troubles(wanted: FeedQuery) -> (Update, bool) {
    let client = wanted.client;
    let (dead, unroutable, kinds) =
        tokio::join!(client.dead_groups(), client.unroutable_with_routing(), client.kinds());
    let answered = dead.is_ok();
    let troubles = Troubles {
        tenant: client.tenant().to_owned(),
        dead: dead.map(|found| found.groups),
        unroutable,
        kinds,
    };
    (Update::Troubles(Box::new(troubles)), answered)
}

/// Pauses or resumes a queue and reports the outcome.
pub(super) async fn pause(client: &Client, queue: &str, paused: bool) -> String {
    let (done, outcome) = if paused {
        ("paused", client.pause_queue(queue, "paused from muster top").await)
    } else {
        ("resumed", client.resume_queue(queue).await)
    };
    match outcome {
        Ok(()) => format!("queue {queue} {done}"),
        Err(error) => format!("queue {queue}: {error}"),
    }
}
