//! The calls and faults of a run, generated from the seed in advance. Each item has its own seed, so removing one
//! during shrinking does not change the others.

use crate::history::{FaultKind, Micros};
use crate::sim::schedules::PERIOD_MS;
use crate::workload::Rng;

/// The kind of simulator run, which determines when faults are injected and whether all jobs must finish at the end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// Faults continue until the end of the run, and only the invariants are checked. Jobs need not finish.
    Safety,
    /// Faults stop after half of the calls, and then all jobs must finish.
    Liveness,
    /// Instead of each client call, the leader is killed at the moment that a schedule is due to fire. All jobs must
    /// then finish.
    Ticks,
}

/// The parameters of one simulator run.
#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// The seed, which determines the whole run.
    pub seed: u64,
    /// The number of client calls.
    pub calls: u64,
    /// When the run injects faults, and whether all jobs must finish at the end.
    pub mode: Mode,
    /// Whether to record the run and check the invariants against it. Otherwise only the nodes' state hashes are
    /// compared.
    pub judged: bool,
    /// Whether a checked run also periodically recounts the core's state and compares it with the stored rows.
    pub recounts: bool,
}

impl Options {
    /// Returns whether the simulated nodes have a memory or backlog limit in this run, which is the case for about one
    /// seed in five.
    pub(crate) fn limits_memory(&self) -> bool {
        self.seed % 5 == 3 && self.mode != Mode::Ticks
    }
}

/// A call that a simulated client will make.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PlannedCall {
    /// The earliest simulated time at which the client makes the call.
    pub(crate) at: Micros,
    pub(crate) client: u32,
    pub(crate) seed: u64,
}

/// A fault that the simulator will inject, with its start time and length.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PlannedFault {
    pub(crate) at: Micros,
    pub(crate) length: Micros,
    pub(crate) kind: FaultKind,
    pub(crate) seed: u64,
}

/// All client calls and faults of a simulator run, generated from its seed in advance.
#[derive(Clone, Debug)]
pub(crate) struct Script {
    pub(crate) calls: Vec<PlannedCall>,
    pub(crate) faults: Vec<PlannedFault>,
}

/// The number of simulated clients, excluding the client that sets up the tenants.
pub(crate) const CLIENTS: u32 = 16;
/// The average simulated time between two client calls.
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

    /// Plans a script that kills the leader each time that a schedule is due to fire. Each kill occurs before the
    /// firing is proposed, during its replication, or before all nodes know that it is committed.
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
