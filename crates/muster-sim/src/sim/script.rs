//! The calls and faults of a run, generated from the seed in advance. Each item has its own seed, so removing one
//! during shrinking does not change the others.

use crate::history::{FaultKind, Micros};
use crate::sim::schedules::PERIOD_MS;
use crate::workload::Rng;

/// The kind of run, which determines when faults are injected and whether the cluster must drain.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// Faults continue until the end, and then the state is scanned.
    Safety,
    /// Faults stop after half of the calls, and then the cluster must drain.
    Liveness,
    /// Instead of each call, the leader is killed at a schedule tick. The cluster must then drain.
    Ticks,
}

/// The parameters of a run.
#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// The seed, which determines the whole run.
    pub seed: u64,
    /// The number of client calls.
    pub calls: u64,
    /// The kind of run.
    pub mode: Mode,
    /// Whether to record and check the history. Otherwise only the state hashes are compared.
    pub judged: bool,
    /// Whether a checked run also periodically recounts the core's state and compares it with the stored rows.
    pub recounts: bool,
}

impl Options {
    /// Returns whether the nodes have a memory limit.
    pub(crate) fn limits_memory(&self) -> bool {
        self.seed % 5 == 3 && self.mode != Mode::Ticks
    }
}

/// A call that a client will make.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PlannedCall {
    /// The earliest time of the call.
    pub(crate) at: Micros,
    pub(crate) client: u32,
    pub(crate) seed: u64,
}

/// A fault to be injected.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PlannedFault {
    pub(crate) at: Micros,
    pub(crate) length: Micros,
    pub(crate) kind: FaultKind,
    pub(crate) seed: u64,
}

/// All calls and faults of a run.
#[derive(Clone, Debug)]
pub(crate) struct Script {
    pub(crate) calls: Vec<PlannedCall>,
    pub(crate) faults: Vec<PlannedFault>,
}

/// The number of clients, excluding the client that sets up the tenants.
pub(crate) const CLIENTS: u32 = 16;
/// The average time between two calls.
const CALL_EVERY: Micros = 1_500;

/// The faults to choose from. A fault that is listed twice is twice as likely.
const FAULTS: &[FaultKind] = &[
    FaultKind::Kill,
    FaultKind::Kill,
    FaultKind::Pause,
    FaultKind::Partition,
    FaultKind::Partition,
    FaultKind::Delay,
    FaultKind::Duplicate,
    FaultKind::Drop,
    FaultKind::LeaderChange,
    FaultKind::LeaderChange,
    FaultKind::ClockJump,
    FaultKind::Snapshot,
    FaultKind::WorkerKill,
    FaultKind::WorkerHang,
    FaultKind::SessionLoss,
    FaultKind::DoubleReport,
    FaultKind::LateReport,
];

impl Script {
    pub(crate) fn draw(options: &Options) -> Self {
        let mut rng = Rng::new(options.seed);
        if options.mode == Mode::Ticks {
            return Self::on_ticks(options.calls, &mut rng);
        }
        let span = options.calls * CALL_EVERY;
        let mut calls: Vec<PlannedCall> = (0..options.calls)
            .map(|_| PlannedCall {
                at: rng.below(span),
                client: 1 + rng.below(u64::from(CLIENTS)) as u32,
                seed: rng.word(),
            })
            .collect();
        calls.sort_unstable_by_key(|call| (call.at, call.seed));
        let stop = if options.mode == Mode::Safety { span } else { span / 2 };
        let mut faults = Vec::new();
        let mut at = rng.below(300_000);
        while at < stop {
            faults.push(PlannedFault {
                at,
                length: rng.between(20_000, 600_000),
                kind: match rng.below(30) {
                    0 => FaultKind::Outage,
                    1 => FaultKind::Days,
                    _ => rng.pick(FAULTS),
                },
                seed: rng.word(),
            });
            at += rng.between(10_000, 300_000);
        }
        if options.limits_memory() {
            // Restore nodes when the backlog is largest.
            faults.extend([FaultKind::Snapshot, FaultKind::Kill].map(|kind| PlannedFault {
                at: stop,
                length: 20_000,
                kind,
                seed: rng.word(),
            }));
        }
        Self { calls, faults }
    }

    /// Plans one kill per tick. Each occurs before the tick is proposed, during its replication, or before all nodes
    /// know that it is committed.
    fn on_ticks(kills: u64, rng: &mut Rng) -> Self {
        let faults = (1..=kills).map(|tick| PlannedFault {
            at: tick * PERIOD_MS * 1_000 - 300 + rng.below(1_500),
            length: rng.between(20_000, 600_000),
            kind: FaultKind::Kill,
            seed: rng.word(),
        });
        Self {
            calls: Vec::new(),
            faults: faults.collect(),
        }
    }

    /// Returns the time at which the last fault ends.
    pub(crate) fn healed_at(&self) -> Micros {
        self.faults
            .iter()
            .map(|fault| fault.at + fault.length)
            .max()
            .unwrap_or(0)
    }
}
