//! Injects and heals faults in the simulator, and records whether they took effect.

use crate::history::{Fault, FaultKind, Micros, Record};
use crate::sim::script::Mode;
use crate::sim::world::{RunningFault, SimEvent, World};
use crate::workload::Rng;

/// The minimum length of a simulated outage of the whole cluster, which exceeds every lease, session and attempt
/// timeout.
const OUTAGE: Micros = 2_500_000;
const DAY_MS: u64 = 86_400_000;

impl World<'_> {
    /// Records that the active faults of this kind have taken effect.
    pub(crate) fn effect(&mut self, kind: FaultKind) {
        for (number, fault) in &mut self.running_faults {
            fault.done |= self.script.faults[*number].kind == kind;
        }
    }

    /// Chooses the node or worker that a fault targets. A node fault targets the leader at least half of the time.
    fn target(&self, number: usize, count: usize) -> usize {
        let mut rng = Rng::new(self.script.faults[number].seed);
        match self.leader {
            Some(leader) if self.options.mode == Mode::Ticks => leader,
            Some(leader) if rng.percent(50) && count == self.nodes.len() => leader,
            _ => rng.below(count as u64) as usize,
        }
    }

    pub(crate) fn begin_fault(&mut self, number: usize) {
        let fault = self.script.faults[number];
        let mut node = self.target(number, self.nodes.len());
        if fault.kind == FaultKind::Snapshot && self.leader == Some(node) {
            // A leader never receives a snapshot.
            node = (node + 1) % self.nodes.len();
        }
        let worker = Rng::new(fault.seed ^ 1).below(self.workers.len() as u64) as usize;
        let target = if fault.kind == FaultKind::WorkerKill {
            worker
        } else {
            node
        };
        let since = self.now;
        let running_fault = |done| RunningFault { target, since, done };
        self.running_faults.insert(number, running_fault(false));
        let mut length = fault.length;
        let done = match fault.kind {
            FaultKind::Kill => self.kill(node),
            FaultKind::Pause => {
                let worked = self.nodes[node].is_running();
                self.nodes[node].frozen = true;
                worked && self.leader == Some(node)
            }
            FaultKind::Partition => {
                self.nodes[node].side = 1;
                false
            }
            FaultKind::LeaderChange => {
                let old = self.leader_with_quorum();
                self.vote(old)
            }
            FaultKind::ClockJump => {
                self.nodes[node].skew += self.jump(number);
                false
            }
            FaultKind::Snapshot => self.install(node),
            FaultKind::Outage => {
                self.outages += 1;
                length += OUTAGE;
                true
            }
            FaultKind::Days => {
                self.skipped += Rng::new(fault.seed).between(1, 40) * DAY_MS;
                true
            }
            FaultKind::WorkerKill => self.kill_worker(worker),
            FaultKind::WorkerHang => {
                length *= 4;
                self.freeze_worker(worker, self.now + length);
                false
            }
            FaultKind::SessionLoss => self.lose_stream(worker, fault.seed),
            FaultKind::Delay => count(&mut self.message_faults.delay),
            FaultKind::Drop => count(&mut self.message_faults.drop),
            FaultKind::Duplicate => count(&mut self.message_faults.duplicate),
            FaultKind::DoubleReport => count(&mut self.message_faults.double_report),
            FaultKind::LateReport => count(&mut self.message_faults.late_report),
            _ => false,
        };
        self.running_faults.insert(number, running_fault(done));
        self.after(length, SimEvent::FaultEnd(number));
    }

    /// Returns how far the scripted fault at index `number` moves a node's clock, in milliseconds, forwards or
    /// backwards.
    fn jump(&self, number: usize) -> i64 {
        let mut rng = Rng::new(self.script.faults[number].seed ^ 2);
        let far = match (self.options.mode, rng.below(10)) {
            (Mode::Safety, 0) => 3_600_000,
            (Mode::Safety, 1) => 90_000,
            _ => 5_000,
        };
        let by = rng.below(far) as i64;
        if rng.percent(50) { by } else { -by }
    }

    fn kill(&mut self, node: usize) -> bool {
        if !std::mem::replace(&mut self.nodes[node].up, false) {
            return false;
        }
        self.nodes[node].crash();
        if self.leader == Some(node) {
            self.leader = None;
        }
        self.drop_streams(node);
        true
    }

    fn install(&mut self, node: usize) -> bool {
        let Some(leader) = self
            .leader_with_quorum()
            .filter(|leader| *leader != node && self.linked(*leader, node))
        else {
            return false;
        };
        if self.nodes[leader].applied() < self.nodes[node].applied() {
            return false;
        }
        let (rows, statistics) = (self.nodes[leader].core.rows(), self.nodes[leader].statistics());
        self.drop_streams(node);
        self.check("restore", node, |world| world.nodes[node].install(rows, statistics));
        self.check_restored_memory(node);
        true
    }

    /// Runs an operation on a node's data, and records its error as a failure of the run.
    fn check(&mut self, what: &str, node: usize, act: impl FnOnce(&mut Self) -> Result<(), String>) {
        if let Err(fault) = act(self) {
            self.failures.push(format!("{what}: node {node}: {fault}"));
        }
    }

    pub(crate) fn end_fault(&mut self, number: usize) {
        let kind = self.script.faults[number].kind;
        let Some(RunningFault { target, since, done }) = self.running_faults.remove(&number) else {
            return;
        };
        match kind {
            FaultKind::Kill if !self.nodes[target].up => {
                self.check("restore", target, |world| world.nodes[target].restart());
                self.check_restored_memory(target);
            }
            FaultKind::Pause => self.nodes[target].frozen = false,
            FaultKind::Outage => self.outages -= 1,
            FaultKind::Partition => self.nodes[target].side = 0,
            FaultKind::ClockJump => self.nodes[target].skew = 0,
            FaultKind::WorkerKill => self.restart_worker(target),
            FaultKind::Delay => self.message_faults.delay -= 1,
            FaultKind::Drop => self.message_faults.drop -= 1,
            FaultKind::Duplicate => self.message_faults.duplicate -= 1,
            FaultKind::DoubleReport => self.message_faults.double_report -= 1,
            FaultKind::LateReport => self.message_faults.late_report -= 1,
            _ => {}
        }
        let (all, effective) = self.stats.faults.entry(kind).or_default();
        *all += 1;
        *effective += u64::from(done);
        // A fault that had no effect is counted, but omitted from the history.
        if done {
            self.note(|end| {
                Record::Fault(Fault {
                    kind,
                    target: target.to_string(),
                    start: since,
                    end,
                    took_effect: true,
                })
            });
        }
    }
}

fn count(active: &mut u32) -> bool {
    *active += 1;
    false
}
