//! Injects faults until told to stop.

use std::collections::{BTreeMap, HashSet};
use std::future::Future;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use muster_sim::history::{Fault as Written, Record};
use rand::RngExt;
use rand::rngs::StdRng;
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::availability::Exceptions;
use super::deck::Deck;
use super::{Category, Fault, Machines, members, network, node, workers};
use crate::Cluster;
use crate::chaos::net::Net;
use crate::chaos::observer::Observer;
use crate::chaos::work::Workers;
use crate::chaos::world::World;

/// The result of injecting a fault: its target, and whether it had an observable effect.
pub(in crate::chaos) struct Effect {
    pub(in crate::chaos) target: String,
    pub(in crate::chaos) took_effect: bool,
}

/// Injects faults, and holds the nodes, links and workers that they affect.
pub(crate) struct Injector {
    pub(crate) world: Arc<World>,
    pub(crate) cluster: Arc<Mutex<Cluster>>,
    pub(crate) machines: Machines,
    pub(crate) net: Net,
    pub(crate) observer: Observer,
    pub(crate) workers: Workers,
    pub(crate) log: Log,
    pub(crate) exceptions: Mutex<Exceptions>,
    /// A lock that is held from the loss or corruption of a node's data until the node is repaired or replaced. If
    /// several nodes lost their data at once, the cluster could not regain a quorum.
    pub(crate) data: tokio::sync::Mutex<()>,
    /// The id of the next node that joins.
    pub(crate) next_id: AtomicU64,
    /// The highest resident memory of any node so far, in bytes.
    pub(crate) peak_memory: AtomicU64,
    /// While this is set, no further fault starts.
    pub(crate) paused: AtomicBool,
}

/// Counts how often each fault was injected and how often it took effect.
#[derive(Default)]
pub(crate) struct Log(Mutex<BTreeMap<Fault, [u64; 2]>>);

impl Log {
    fn add(&self, fault: Fault, took_effect: bool) {
        let mut counts = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let count = counts.entry(fault).or_default();
        count[0] += 1;
        count[1] += u64::from(took_effect);
    }

    /// Returns how often each fault was injected and how often it took effect.
    pub(crate) fn counts(&self) -> BTreeMap<Fault, [u64; 2]> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

impl Injector {
    /// Injects a fault about once per second for the duration `time`. Faults of different categories may overlap.
    /// Returns when the last fault has finished.
    pub(crate) async fn run(self: &Arc<Self>, faults: &[Fault], time: Duration) {
        let end = Instant::now() + time;
        let mut rng = self.world.rng("faults", 0);
        let mut deck = Deck::new(faults);
        let busy: Arc<Mutex<HashSet<Category>>> = Arc::default();
        let mut running = JoinSet::new();
        let mut number = 0;
        loop {
            let pause = Duration::from_millis(rng.random_range(200..1_500));
            tokio::time::sleep_until((Instant::now() + pause).min(end)).await;
            if Instant::now() >= end {
                break;
            }
            while running.try_join_next().is_some() {}
            if self.paused.load(Ordering::Relaxed) {
                continue;
            }
            let drawn = {
                let mut busy = busy.lock().unwrap_or_else(PoisonError::into_inner);
                let drawn = deck.draw(&mut rng, |sort| busy.contains(&sort));
                busy.extend(drawn.map(Fault::sort));
                drawn
            };
            let Some(fault) = drawn else { continue };
            number += 1;
            let (injector, busy) = (Arc::clone(self), Arc::clone(&busy));
            let rng = self.world.rng("fault", number);
            running.spawn(async move {
                // Inject in a separate task, so that the category is released even after a panic.
                let _ = tokio::spawn(async move { injector.inject(fault, rng).await }).await;
                busy.lock()
                    .unwrap_or_else(PoisonError::into_inner)
                    .remove(&fault.sort());
            });
        }
        while running.join_next().await.is_some() {}
    }

    async fn inject(&self, fault: Fault, mut rng: StdRng) {
        let start = self.world.recorder.now();
        let effect: Pin<Box<dyn Future<Output = Effect> + Send + '_>> = match fault.sort() {
            Category::Members => Box::pin(members::inject(self, fault, &mut rng)),
            Category::Node => Box::pin(node::inject(self, fault, &mut rng)),
            Category::Network => Box::pin(network::inject(self, fault, &mut rng)),
            Category::Worker => Box::pin(workers::inject(self, fault, &mut rng)),
        };
        let Effect { target, took_effect } = effect.await;
        self.log.add(fault, took_effect);
        self.world.recorder.record(&Record::Fault(Written {
            kind: fault.kind(),
            target: format!("{fault}: {target}"),
            start,
            end: self.world.recorder.now(),
            took_effect,
        }));
    }

    /// Kills all nodes and unmounts their disks.
    pub(crate) fn end(&self) {
        self.cluster().kill_all();
        if let Err(fault) = self.machines.end() {
            self.world.complaints.add(fault.to_string());
        }
    }

    /// Returns the leader with a probability of `leader_percent`, and otherwise a random node.
    pub(super) fn some_node(&self, rng: &mut StdRng, leader_percent: u32) -> u64 {
        let ids = self.net.ids();
        let leads = rng.random_range(0..100) < leader_percent;
        let other = ids[rng.random_range(0..ids.len())];
        let leader = self.observer.leader().filter(|leader| leads && ids.contains(leader));
        leader.unwrap_or(other)
    }
}
