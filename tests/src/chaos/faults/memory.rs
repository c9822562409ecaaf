//! Checks that nodes stay below `memory_limit`, and restarts them close to it.

use std::sync::atomic::Ordering;
use std::time::Duration;

use rand::rngs::StdRng;

use super::Fault;
use super::node::kill;
use super::schedule::{Effect, Injector};
use crate::chaos::load;

/// How long the `kill-full` fault may enqueue large jobs to bring the nodes to their memory limit.
const FILL_TIMEOUT: Duration = Duration::from_mins(1);

/// The `memory_limit` of a run with these faults, in bytes.
pub(crate) fn memory_limit(faults: &[Fault]) -> u64 {
    if faults.contains(&Fault::KillFull) {
        512 << 20
    } else {
        2 << 30
    }
}

/// Fills one tenant's share of the memory, kills and restarts all nodes, and frees the memory.
/// The fault took effect if the memory was full and all nodes returned.
pub(super) async fn kill_full(injector: &Injector, rng: &mut StdRng) -> Effect {
    let (jobs, full) = load::fill_memory(&injector.world, FILL_TIMEOUT).await;
    let killed = kill(injector, &injector.net.ids(), 0, rng).await;
    let target = format!("{} with {} large jobs", killed.target, jobs.len());
    load::free_memory(&injector.world, &jobs).await;
    Effect {
        target,
        took_effect: full && killed.took_effect,
    }
}

impl Injector {
    /// Fails the run if the peak resident memory of a node has exceeded `limit`.
    pub(crate) fn check_memory(&self, limit: u64) {
        for id in self.net.ids() {
            let pid = {
                let cluster = self.cluster();
                cluster.has(id).then(|| cluster.pid(id)).flatten()
            };
            let Some(peak) = pid.and_then(peak_memory) else {
                continue;
            };
            let before = self.peak_memory.fetch_max(peak, Ordering::Relaxed);
            if before <= limit && peak > limit {
                self.world
                    .complaints
                    .add(format!("node {id} used {peak} bytes, and memory_limit is {limit}"));
            }
        }
    }
}

fn peak_memory(pid: u32) -> Option<u64> {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:"))?;
    Some(line.trim().strip_suffix(" kB")?.parse::<u64>().ok()? << 10)
}
