//! The columns and rows of the tables in `muster top`.

use std::cmp::Ordering;
use std::time::{Duration, SystemTime};

use muster_client::{JobInfo, QueueInfo, TenantInfo, WorkerInfo};

use crate::output::human;

/// The tabs of `muster top`, each of which shows one table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Tab {
    Queues,
    Jobs,
    Workers,
    Tenants,
}

impl Tab {
    pub(super) const ALL: [Self; 4] = [Self::Queues, Self::Jobs, Self::Workers, Self::Tenants];

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Queues => "Queues",
            Self::Jobs => "Jobs",
            Self::Workers => "Workers",
            Self::Tenants => "Tenants",
        }
    }

    /// Returns each column's heading and width. The first column also takes any remaining width.
    pub(super) fn columns(self) -> &'static [(&'static str, u16)] {
        match self {
            Self::Queues => &[
                ("QUEUE", 16),
                ("RUNNING", 9),
                ("WAITING", 9),
                ("OLDEST", 8),
                ("LATER", 9),
                ("NO WORKER", 10),
            ],
            Self::Jobs => &[
                ("KIND", 16),
                ("STATE", 10),
                ("SINCE", 8),
                ("TRY", 7),
                ("DONE", 6),
                ("QUEUE", 16),
                ("ID", 36),
            ],
            Self::Workers => &[
                ("WORKER", 16),
                ("BUSY", 6),
                ("SLOTS", 6),
                ("NODE", 5),
                ("SINCE", 8),
                ("KINDS", 30),
            ],
            Self::Tenants => &[
                ("TENANT", 16),
                ("BUSY", 7),
                ("WAITING", 9),
                ("ENDED/S", 9),
                ("DEAD", 9),
                ("WEIGHT", 7),
            ],
        }
    }

    /// Returns the index of the default sort column.
    pub(super) fn default_sort(self) -> usize {
        match self {
            Self::Queues | Self::Jobs | Self::Tenants => 2,
            Self::Workers => 1,
        }
    }
}

/// A table cell, with its text and sort key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Cell {
    pub(super) text: String,
    /// The number by which the cell sorts, largest first. If it is `None`, cells are sorted by their text.
    by: Option<u64>,
}

fn text(text: impl Into<String>) -> Cell {
    Cell {
        text: text.into(),
        by: None,
    }
}

fn number(by: u64) -> Cell {
    Cell {
        text: human::count(by),
        by: Some(by),
    }
}

fn length(length: Option<Duration>) -> Cell {
    Cell {
        text: length.map_or_default(human::duration),
        by: Some(length.map_or(0, |length| u64::try_from(length.as_millis()).unwrap_or(u64::MAX))),
    }
}

fn since(at: Option<SystemTime>, now: SystemTime) -> Cell {
    length(at.map(|at| now.duration_since(at).unwrap_or_default()))
}

/// A table row in `muster top`, which represents one queue, job, worker or tenant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Item {
    /// The queue name, job id, worker session id or tenant name, which identifies the row regardless of the sort order.
    pub(super) id: String,
    pub(super) cells: Vec<Cell>,
    /// Whether the queue is paused, the tenant is suspended, or the worker is not accepting new jobs.
    pub(super) halted: bool,
}

impl Item {
    pub(super) fn compare(&self, other: &Self, column: usize) -> Ordering {
        let by = |item: &Self| {
            item.cells
                .get(column)
                .map(|cell| (std::cmp::Reverse(cell.by), cell.text.clone()))
        };
        by(self).cmp(&by(other)).then_with(|| self.id.cmp(&other.id))
    }
}

pub(super) fn queue(queue: &QueueInfo) -> Item {
    let name = if queue.paused {
        format!("{} (paused)", queue.name)
    } else {
        queue.name.clone()
    };
    Item {
        id: queue.name.clone(),
        cells: vec![
            text(name),
            number(queue.running),
            number(queue.available),
            length(queue.oldest_wait),
            number(queue.scheduled + queue.retrying + queue.blocked),
            number(queue.unroutable),
        ],
        halted: queue.paused,
    }
}

pub(super) fn job(job: &JobInfo, now: SystemTime) -> Item {
    let progress = job.progress.as_ref().filter(|progress| progress.total > 0);
    let percent = progress.map(|progress| progress.done.saturating_mul(100) / progress.total);
    let started = job.started_at.filter(|_| job.state == muster_client::JobState::Running);
    Item {
        id: job.id.clone(),
        cells: vec![
            text(&job.kind),
            text(if job.is_suspended() {
                "suspended"
            } else {
                job.state.as_str()
            }),
            since(started.or(job.available_at), now),
            Cell {
                text: format!("{}/{}", job.attempts, job.max_attempts),
                by: Some(job.attempts.into()),
            },
            Cell {
                text: percent.map_or_default(|percent| format!("{percent}%")),
                by: Some(percent.unwrap_or_default()),
            },
            text(&job.queue),
            text(&job.id),
        ],
        halted: false,
    }
}

pub(super) fn worker(worker: &WorkerInfo, now: SystemTime) -> Item {
    Item {
        id: worker.session_id.clone(),
        cells: vec![
            text(&worker.name),
            number(worker.running.into()),
            number(worker.slots.into()),
            Cell {
                text: worker.node_id.to_string(),
                by: Some(worker.node_id),
            },
            since(worker.opened_at, now),
            text(worker.kinds.join(", ")),
        ],
        halted: worker.quiet,
    }
}

/// Returns the number of a tenant's finished jobs, in all terminal states.
pub(super) fn finished_jobs(tenant: &TenantInfo) -> u64 {
    let totals = &tenant.totals;
    totals.succeeded + totals.dead + totals.cancelled + totals.expired
}

/// Builds a tenant's table row for `muster top`. `per_second` is the recent rate of finished jobs, in tenths of a job
/// per second.
pub(super) fn tenant(tenant: &TenantInfo, per_second: Option<u64>) -> Item {
    let name = if tenant.suspended.is_some() {
        format!("{} (suspended)", tenant.name)
    } else {
        tenant.name.clone()
    };
    Item {
        id: tenant.name.clone(),
        cells: vec![
            text(name),
            number(tenant.running_slots),
            number(tenant.available),
            Cell {
                text: per_second.map_or_default(|tenths| format!("{}.{}", tenths / 10, tenths % 10)),
                by: Some(per_second.unwrap_or_default()),
            },
            number(tenant.totals.dead),
            number(tenant.weight.into()),
        ],
        halted: tenant.suspended.is_some(),
    }
}
