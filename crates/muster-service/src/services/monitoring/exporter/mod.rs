//! Computes the Prometheus metrics that describe the whole cluster.
//!
//! They are derived from the replicated statistics when a node is scraped, so they add no work per job. Only the leader exports them, which
//! keeps sums over nodes correct.

mod counters;
mod families;
mod tenants;
mod text;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use muster_core::{Core, Counts, LaneLoad, Millis, Name, Resolution, StatsRow, StatsScope, TenantId, Timestamp};
use muster_raft::Role;
use muster_store::DatabaseProperties;
use tokio::sync::Mutex;
use tokio::time::Instant;

use self::counters::{Counters, Labels, Minutes, NAMED_MAX, Totals, other};
use self::families::{Depth, Snapshot, Workers};
pub use self::text::Exposition;
use super::Selection;
use super::scaling::{SeriesKey, TARGET_DEFAULT, default_advice};
use crate::WEBHOOK_LABEL;
use crate::api::{Api, WeakApi};
use crate::errors::Error;

/// Prometheus scrapes within this time share one computation of the cluster's metrics.
const CACHE_FOR: Duration = Duration::from_secs(1);
const TIMEOUT: Duration = Duration::from_secs(5);
/// The longest period of past statistics that one Prometheus scrape reads. If scrapes are further apart, the counters
/// omit older events.
const CATCH_UP_MAX: Millis = 3_600_000;
/// The maximum number of tenants or alert rules examined per acquisition of the state lock.
const ROWS_PER_LOCK: usize = 2_000;

/// Supplies the Prometheus metrics that a node computes when it is scraped. It holds a weak reference, so it does not
/// keep the node running.
#[derive(Clone)]
pub struct Exporter {
    api: Arc<WeakApi>,
    leadership: Arc<Mutex<Option<Leadership>>>,
}

struct Leadership {
    term: u64,
    /// The job counters exported during this term, or `None` until the first Prometheus scrape.
    counters: Option<Counters>,
    /// The time from which the next scrape reads statistics: the start of the oldest minute whose counts may still
    /// increase.
    read_from: Timestamp,
    cached: Option<(Instant, String)>,
}

impl Exporter {
    pub(crate) fn new(api: WeakApi) -> Self {
        Self {
            api: Arc::new(api),
            leadership: Arc::default(),
        }
    }

    /// Returns the RocksDB properties of the log and the state, or `None` if the node has stopped. May block briefly.
    pub fn databases(&self) -> Option<[(&'static str, DatabaseProperties); 2]> {
        let api = self.api.upgrade()?;
        let store = api.raft().store();
        Some([("log", store.log().properties()), ("state", store.state().properties())])
    }

    /// Returns the total time spent reading cold jobs, or `None` if the node has stopped.
    pub fn cold_read_time(&self) -> Option<Duration> {
        Some(self.api.upgrade()?.history().cold_read_time())
    }

    /// Returns the cluster's metrics in Prometheus's text format, or `None` unless this node is the leader.
    pub async fn cluster(&self) -> Option<String> {
        let api = self.api.upgrade()?;
        let mut guard = self.leadership.lock().await;
        let role = *api.raft().role().borrow();
        let Role::Leader { term } = role else {
            *guard = None;
            return None;
        };
        guard.take_if(|leadership| leadership.term != term);
        let leadership = guard.get_or_insert(Leadership {
            term,
            counters: None,
            read_from: 0,
            cached: None,
        });
        if leadership
            .cached
            .as_ref()
            .is_none_or(|(at, _)| at.elapsed() >= CACHE_FOR)
        {
            let snapshot = api.metrics_snapshot(leadership).await;
            let snapshot =
                snapshot.inspect_err(|error| tracing::warn!(%error, "could not compute the cluster's metrics"));
            // A failure is cached too, so that waiting scrapes do not each repeat the work.
            let text = snapshot.map_or_default(|snapshot| snapshot.render());
            leadership.cached = Some((Instant::now(), text));
        }
        leadership.cached.as_ref().map(|(_, text)| text.clone())
    }
}

impl Api {
    async fn metrics_snapshot(&self, leadership: &mut Leadership) -> Result<Snapshot, Error> {
        let (deadline, now) = (Instant::now() + TIMEOUT, self.now());
        let previous_minute = Resolution::Minute.floor(now).saturating_sub(Resolution::Minute.step());
        // Restart counting if the wall-clock time has been set back.
        let is_first = leadership.counters.is_none() || previous_minute < leadership.read_from;
        let from = if is_first {
            previous_minute
        } else {
            leadership.read_from.max(now.saturating_sub(CATCH_UP_MAX))
        };
        let add = |rows: &mut Vec<(Timestamp, SeriesKey, Counts)>, row: StatsRow| {
            let series = row
                .series
                .into_iter()
                .filter(|series| !series.counts.has_only_records());
            rows.extend(series.map(|series| (row.from, (series.tenant, series.queue, series.kind), series.counts)));
        };
        let source = (StatsScope::Summary, Resolution::Minute, from..now + 1);
        let rows = self.fold_stats(source, deadline, Vec::new(), add).await?;
        let mut lanes = Vec::new();
        self.visit_lanes(None, deadline, |lane| lanes.push(lane)).await?;
        lanes.retain(|lane| live_jobs(lane) > 0);
        let demands = self
            .demands(&Selection::default(), lanes.clone(), TARGET_DEFAULT, 0, deadline)
            .await?;
        let firing = self.firing_rules().await;
        let tenant_series = self.tenant_series(deadline).await?;

        let tenants = lanes.iter().map(|lane| lane.tenant);
        let tenants = tenants.chain(rows.iter().map(|(_, (tenant, ..), _)| *tenant));
        let tenants = tenants.chain(firing.iter().map(|(tenant, ..)| *tenant));
        let names = self.tenant_names(tenants.collect()).await;
        let other = other();
        let labels = |tenant: TenantId, queue: &Name, kind: &Name| match names.get(&tenant) {
            Some(tenant) if !kind.is_empty() => [tenant.clone(), queue.clone(), kind.clone()],
            _ => other.clone(),
        };

        let (mut minutes, mut sizes) = (Minutes::new(), BTreeMap::<Labels, u64>::new());
        for (from, (tenant, queue, kind), counts) in rows {
            let (labels, totals) = (labels(tenant, &queue, &kind), Totals::of(&counts));
            *sizes.entry(labels.clone()).or_default() += totals.activity();
            minutes.entry((from, labels)).or_default().add(&totals);
        }
        for lane in &lanes {
            *sizes.entry(labels(lane.tenant, &lane.queue, &lane.kind)).or_default() += live_jobs(lane);
        }
        leadership.counters.take_if(|_| is_first);
        let counters = leadership
            .counters
            .get_or_insert_with(|| Counters::after(minutes.clone()));
        counters.select(&sizes, now);
        counters.count(minutes, previous_minute);
        leadership.read_from = previous_minute;

        let totals = counters.publish();
        let queue_of = |[tenant, queue, _]: &Labels| [tenant.clone(), queue.clone()];
        let mut queues: BTreeMap<_, _> = totals
            .iter()
            .map(|(labels, _)| (queue_of(labels), Vec::new()))
            .collect();
        let (mut depths, clock) = (BTreeMap::<Labels, Depth>::new(), self.raft().clock());
        for lane in &lanes {
            let own = labels(lane.tenant, &lane.queue, &lane.kind);
            let series = if counters.is_named(&own) { own } else { other.clone() };
            depths.entry(series).or_default().add(lane, clock);
        }
        for demand in demands {
            let lane = &demand.lane;
            let own = queue_of(&labels(lane.tenant, &lane.queue, &lane.kind));
            let queue = if queues.contains_key(&own) {
                own
            } else {
                queue_of(&other)
            };
            queues.entry(queue).or_default().push(demand);
        }

        let unnamed_rule = queue_of(&other);
        let mut alerts = BTreeMap::from([(unnamed_rule.clone(), 0)]);
        for (tenant, rule, count) in firing {
            let named = names.get(&tenant).filter(|_| alerts.len() <= NAMED_MAX);
            let key = named.map_or_else(|| unnamed_rule.clone(), |tenant| [tenant.clone(), rule]);
            *alerts.entry(key).or_default() += count;
        }
        let series = totals.into_iter().map(|(labels, totals)| {
            let depth = depths.remove(&labels).unwrap_or_default();
            (labels, depth, totals)
        });
        let advice = queues.into_iter();
        Ok(Snapshot {
            series: series.collect(),
            advice: advice
                .map(|(queue, demands)| (queue, default_advice(&demands)))
                .collect(),
            alerts,
            workers: self.raft().read(workers),
            tenants: tenant_series,
            timer_lag: self.timer_lag(),
        })
    }

    fn timer_lag(&self) -> Millis {
        let first = self.raft().read(Core::first_timer);
        first.map_or(0, |due| self.raft().clock().saturating_sub(due))
    }

    async fn tenant_names(&self, tenants: BTreeSet<TenantId>) -> BTreeMap<TenantId, Name> {
        let (tenants, mut names) = (Vec::from_iter(tenants), BTreeMap::new());
        for page in tenants.chunks(ROWS_PER_LOCK) {
            self.raft().read(|core| {
                names.extend(page.iter().filter_map(|id| Some((*id, core.tenant_name(*id)?.clone()))));
            });
            tokio::task::yield_now().await;
        }
        names
    }

    /// Returns the tenant, name and number of alerts of each rule that is firing.
    async fn firing_rules(&self) -> Vec<(TenantId, Name, usize)> {
        let (mut firing, mut after) = (Vec::new(), None);
        loop {
            let page: Vec<_> = self.raft().read(|core| {
                let rows = core.alert_rules_after(after.clone()).take(ROWS_PER_LOCK);
                rows.map(|row| (row.tenant, row.rule.name.clone(), row.firing.len()))
                    .collect()
            });
            let Some((tenant, rule, _)) = page.last() else {
                return firing;
            };
            after = Some((*tenant, rule.clone()));
            firing.extend(page.into_iter().filter(|(.., count)| *count > 0));
            tokio::task::yield_now().await;
        }
    }
}

fn live_jobs(lane: &LaneLoad) -> u64 {
    lane.available + lane.running + lane.delayed
}

fn workers(core: &Core) -> Workers {
    let mut workers = Workers::default();
    for row in core.attached_sessions() {
        let class = &row.spec.class;
        if row.poller || class.labels.iter().any(|(key, _)| &**key == WEBHOOK_LABEL) {
            continue;
        }
        if row.quiet || row.drained {
            workers.draining += 1;
            continue;
        }
        let slots = u64::from(class.slots);
        let free = core.free_slots(row.spec.session).unwrap_or(0).min(slots);
        workers.connected += 1;
        workers.free_slots += free;
        workers.busy_slots += slots - free;
    }
    workers
}
