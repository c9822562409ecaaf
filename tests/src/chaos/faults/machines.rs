//! Prepares a node's disk, clock and syncs for fault injection before its first start, including nodes that join later.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use super::{Disk, Fault};
use crate::{Clock, Cluster, clock, sync_shim};

/// The limit on open files for nodes in a run that floods them with idle connections. It is the usual system default.
const FILES_MAX: u32 = 1_024;

/// The controls for injecting faults into one node's disk, wall clock and disk syncs. Each is present only if a fault
/// of the run needs it.
#[derive(Clone, Debug, Default)]
pub(super) struct Machine {
    pub(super) disk: Option<Arc<Disk>>,
    pub(super) clock: Option<Clock>,
    pub(super) syncs: Option<Syncs>,
}

/// The controls for injecting disk, clock and sync faults into all current and former nodes.
pub(crate) struct Machines {
    faults: Vec<Fault>,
    machines: Mutex<BTreeMap<u64, Machine>>,
}

impl Machines {
    /// Creates an empty set of per-node fault controls. `faults` determines which controls each node gets later.
    pub(crate) fn new(faults: &[Fault]) -> Self {
        Self {
            faults: faults.to_vec(),
            machines: Mutex::default(),
        }
    }

    /// Sets up the simulated disk, clock offset, sync failures and open file limit that the run's faults need, for a
    /// node that has not been started yet.
    pub(crate) fn prepare(&self, cluster: &mut Cluster, id: u64) -> io::Result<()> {
        let dir = cluster.path().to_owned();
        let mut machine = Machine::default();
        let mut preloaded = Vec::new();
        if self.faults.iter().any(|fault| fault.needs_disks()) {
            machine.disk = Some(Arc::new(Disk::make(&dir, id)?));
        }
        if self.faults.iter().any(|fault| fault.moves_clocks()) {
            preloaded.push(clock::library(&dir)?);
            machine.clock = Some(Clock::make(cluster, id)?);
        }
        if self.faults.contains(&Fault::IdleConnections) {
            cluster.limit_files(id, FILES_MAX);
        }
        if self.faults.contains(&Fault::SyncFail) {
            let shim = sync_shim(&dir).ok_or_else(|| io::Error::other("cc does not compile sync.c"))?;
            preloaded.push(shim);
            machine.syncs = Some(Syncs::make(cluster, id));
        }
        if !preloaded.is_empty() {
            let libraries: Vec<_> = preloaded.iter().map(|library| library.display().to_string()).collect();
            cluster.set_environment(id, "LD_PRELOAD", &libraries.join(":"));
        }
        self.all().insert(id, machine);
        Ok(())
    }

    fn all(&self) -> MutexGuard<'_, BTreeMap<u64, Machine>> {
        self.machines.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn of(&self, id: u64) -> Machine {
        self.all().get(&id).cloned().unwrap_or_default()
    }

    /// Unmounts all disks. The nodes must have exited.
    pub(super) fn end(&self) -> io::Result<()> {
        let machines = self.all();
        let disks = machines.values().filter_map(|machine| machine.disk.as_ref());
        disks.map(|disk| disk.unmount()).fold(Ok(()), io::Result::and)
    }
}

/// Makes a node's disk syncs fail on request.
#[derive(Clone, Debug)]
pub(super) struct Syncs {
    /// While this file exists, the next sync fails. The failure removes the file.
    armed: PathBuf,
}

impl Syncs {
    fn make(cluster: &mut Cluster, id: u64) -> Self {
        let armed = cluster.path().join(format!("sync-fails-{id}"));
        cluster.set_environment(id, "SYNC_ARMED", &armed.display().to_string());
        cluster.set_environment(id, "SYNC_FAIL", "*");
        Self { armed }
    }

    /// Makes the node's next disk sync fail.
    pub(super) fn arm(&self) -> io::Result<()> {
        fs::write(&self.armed, "")
    }

    /// Stops injecting failures. Returns whether a sync has failed.
    pub(super) fn disarm(&self) -> bool {
        fs::remove_file(&self.armed).is_err()
    }
}
