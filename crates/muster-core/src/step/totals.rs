//! The counts and sizes of a job's steps, whether they are resident or cold.

use serde::{Deserialize, Serialize};

use super::{Step, StepSource};
use crate::notes::JobCheckpointRow;
use crate::protocol::ids::LogIndex;

/// Counts and sizes of one job's steps.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Totals {
    /// The number of steps and signals.
    pub(super) rows: usize,
    /// The greatest position.
    pub(super) last_position: u32,
    /// The log index of the latest change.
    pub(super) last_index: LogIndex,
    /// The number of steps that the handler has stored or opened.
    pub(super) steps: usize,
    /// The size of the steps other than signals.
    pub(super) step_bytes: usize,
    /// The number of signals that have arrived.
    pub(super) signals: usize,
    /// The size of the signals, including the waits for them.
    pub(super) signal_bytes: usize,
    /// The number of waits that the handler has opened.
    pub(super) waits: usize,
    /// The number of pending steps that wait for an event.
    pub(super) open_events: usize,
    /// The memory of the pending steps, in bytes.
    pub(super) pending_memory: usize,
    /// The memory of the other steps, in bytes.
    pub(super) completed_memory: usize,
}

impl Totals {
    /// Returns the totals of two sets of a job's steps together.
    pub(super) fn plus(self, other: Self) -> Self {
        Self {
            last_position: self.last_position.max(other.last_position),
            last_index: self.last_index.max(other.last_index),
            rows: self.rows + other.rows,
            steps: self.steps + other.steps,
            step_bytes: self.step_bytes + other.step_bytes,
            signals: self.signals + other.signals,
            signal_bytes: self.signal_bytes + other.signal_bytes,
            waits: self.waits + other.waits,
            open_events: self.open_events + other.open_events,
            pending_memory: self.pending_memory + other.pending_memory,
            completed_memory: self.completed_memory + other.completed_memory,
        }
    }

    pub(super) fn bytes(&self) -> u64 {
        (self.step_bytes + self.signal_bytes) as u64
    }

    pub(super) fn update(&mut self, step: &Step, sign: isize) {
        let is_signal = step.signal_number() != 0;
        let add = |total: &mut usize, applies: bool, amount: usize| {
            *total = total.wrapping_add_signed(sign * if applies { amount as isize } else { 0 });
        };
        self.last_position = self.last_position.max(step.opened).max(step.position);
        self.last_index = self.last_index.max(step.index);
        add(&mut self.rows, true, 1);
        add(&mut self.steps, step.opened != 0, 1);
        add(&mut self.step_bytes, !is_signal, step.bytes());
        add(&mut self.signals, is_signal && step.envelope.is_some(), 1);
        add(&mut self.signal_bytes, is_signal, step.bytes());
        add(&mut self.waits, step.opened_at != 0, 1);
        add(
            &mut self.open_events,
            step.is_pending() && matches!(step.source, StepSource::Event { .. }),
            1,
        );
        add(&mut self.pending_memory, step.is_pending(), step.memory() as usize);
        add(&mut self.completed_memory, !step.is_pending(), step.memory() as usize);
    }
}

/// The summary of the completed steps and the checkpoint that are stored separately from their job.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ColdSteps {
    /// The number of values in which the rows are stored.
    pub(crate) parts: u32,
    /// The totals of the steps. Their memory includes the checkpoint.
    pub(super) totals: Totals,
}

impl ColdSteps {
    /// Counts evicted rows, and returns their memory.
    pub(crate) fn add(&mut self, steps: &[Step], checkpoint: Option<&JobCheckpointRow>) -> u64 {
        let before = self.memory();
        for step in steps {
            self.totals.update(step, 1);
        }
        self.totals.completed_memory += checkpoint.map_or(0, JobCheckpointRow::memory) as usize;
        self.memory() - before
    }

    pub(crate) fn last_index(&self) -> LogIndex {
        self.totals.last_index
    }

    pub(crate) fn memory(&self) -> u64 {
        self.totals.completed_memory as u64
    }

    /// Returns the bytes that count towards the tenant's quota.
    pub(crate) fn bytes(&self) -> u64 {
        self.totals.bytes()
    }
}
