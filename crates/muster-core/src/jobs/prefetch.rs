//! Loads the data that the next commands and job starts will need into the CPU cache.
//!
//! A job of an inactive tenant needs dozens of cache lines, each reached through the previous one, and these misses
//! cost more than the work itself. This module follows the pointers of several jobs in lockstep so that the misses
//! overlap (Chen, Ailamaki, Gibbons and Mowry, *Improving Hash Join Performance through Prefetching*, 2004). It affects
//! only speed and changes no state.

use std::cmp::Reverse;
use std::hint::black_box;

use crate::collections::refs::{ClassRef, JobRef, LaneRef, Position, TenantRef};
use crate::core::Core;
use crate::dispatch::COMMON;
use crate::jobs::job::JobSpec;
use crate::protocol::command::{AttemptReport, Command};

/// The number of jobs that are prefetched together. Their data fits into the caches of one CPU core.
pub(crate) const PREFETCH_GROUP: usize = 24;
/// The minimum number of jobs for which prefetching their data into the CPU cache saves more than it costs.
pub(crate) const PREFETCH_MIN: usize = 8;

impl Core {
    /// Loads the data needed for the jobs that the first `PREFETCH_GROUP` commands enqueue into the CPU cache. Commands
    /// with many jobs do their own prefetching.
    pub(crate) fn prefetch_commands(&self, commands: &[Command]) {
        if commands.len() < PREFETCH_MIN {
            return;
        }
        let specs = commands.iter().take(PREFETCH_GROUP).flat_map(|command| match command {
            Command::Enqueue(spec) => std::slice::from_ref(&**spec),
            Command::EnqueueMany { jobs, .. } if jobs.len() < PREFETCH_MIN => jobs,
            _ => &[],
        });
        self.prefetch_specs(specs);
    }

    /// Loads the index entries and tenants of jobs that are about to be accepted into the CPU cache.
    pub(crate) fn prefetch_specs<'a>(&self, specs: impl Iterator<Item = &'a JobSpec>) {
        let tenants: Vec<TenantRef> = specs
            .take(PREFETCH_GROUP)
            .filter_map(|spec| {
                black_box(self.known.guess(spec.id));
                self.tenant_of.guess(&spec.tenant).copied()
            })
            .collect();
        if tenants.len() >= PREFETCH_MIN {
            self.read_tenants(&tenants);
        }
    }

    /// Loads the jobs, lanes and tenants that the first `PREFETCH_GROUP` attempt reports refer to into the CPU cache.
    pub(crate) fn prefetch_reports(&self, reports: &[AttemptReport]) {
        if reports.len() < PREFETCH_MIN {
            return;
        }
        let guessed = reports.iter().take(PREFETCH_GROUP);
        let jobs: Vec<JobRef> = guessed
            .filter_map(|report| self.known.guess(report.job)?.live())
            .collect();
        let lanes = self.read_jobs(&jobs);
        let tenants = self.read_lanes(&lanes);
        self.read_tenants(&tenants);
    }

    /// Loads the jobs that a class of workers is likely to start next into the CPU cache: the first job of each tenant
    /// that is next in line.
    pub(crate) fn prefetch_starts(&self, class: ClassRef) {
        let number = class;
        let class = &self.dispatch.classes()[class];
        let free = class.ready.iter().take(PREFETCH_GROUP).map(|(Reverse(free), ..)| *free);
        let starts = free.fold(0, u64::saturating_add).min(PREFETCH_GROUP as u64) as usize;
        let Some(shelf) = class
            .width_group(1)
            .filter(|shelf| shelf.runnable.len().min(starts) >= PREFETCH_MIN)
        else {
            return;
        };
        let tenants: Vec<TenantRef> = shelf.runnable.iter().take(starts).map(|(.., tenant)| *tenant).collect();
        self.read_tenants(&tenants);
        let first = |tenant: &TenantRef| self.tenants[*tenant].first_lane((number, 1, COMMON));
        let lanes: Vec<LaneRef> = tenants.iter().filter_map(first).map(|(_, lane)| lane).collect();
        self.read_lanes(&lanes);
        let jobs = lanes.iter().filter_map(|lane| self.dispatch.lanes()[*lane].first(0));
        self.read_jobs(&jobs.map(|(_, job)| job).collect::<Vec<_>>());
    }

    /// Reads jobs to load them into the CPU cache, and returns their lanes for the next prefetching step.
    fn read_jobs(&self, jobs: &[JobRef]) -> Vec<LaneRef> {
        let found: Vec<_> = jobs.iter().filter_map(|number| self.jobs.get(*number)).collect();
        let mut read = 0;
        for job in &found {
            read ^= job.sequence ^ job.started_at ^ job.fingerprint;
        }
        for job in &found {
            let spec = &job.spec;
            read ^= spec.id.0 as u64 ^ spec.seed ^ spec.available_at ^ spec.payload.data.len() as u64;
            read ^= job.run.as_ref().map_or(0, |run| run.deadline);
        }
        black_box(read);
        found.iter().map(|job| job.lane).collect()
    }

    /// Reads lanes and their queues to load them into the CPU cache, and returns their tenants for the next prefetching
    /// step.
    fn read_lanes(&self, lanes: &[LaneRef]) -> Vec<TenantRef> {
        let found: Vec<_> = lanes
            .iter()
            .filter_map(|number| self.dispatch.lanes().get(*number))
            .collect();
        let mut read = 0;
        for lane in &found {
            read ^= (lane.classes.len() ^ lane.available() ^ lane.key_gates.len()) as u64;
            read ^= u64::from(lane.queue.raw() ^ lane.held ^ lane.limits.cost);
        }
        for lane in &found {
            let queue = &self.queues[lane.queue];
            read ^= queue.live.available ^ (queue.lanes.len() ^ queue.held_orders.len()) as u64;
        }
        black_box(read);
        found.iter().map(|lane| lane.tenant).collect()
    }

    fn read_tenants(&self, tenants: &[TenantRef]) {
        let found = || tenants.iter().filter_map(|number| self.tenants.get(*number));
        let mut read = 0;
        for tenant in found() {
            let row = &tenant.row;
            read ^= row.totals.started ^ row.settings.aging ^ row.id.0 ^ row.enqueue_arrival as u64;
            read ^= tenant.live.running ^ tenant.bytes ^ tenant.running_slots;
            read ^= (tenant.places.len() ^ tenant.shares.len() ^ tenant.jobs.len() ^ tenant.queues.len()) as u64;
        }
        for tenant in found() {
            let share = tenant.shares.first();
            read ^= share.map_or(0, |share| share.row.tag ^ share.running.slots);
            read ^= tenant
                .kinds
                .iter()
                .next()
                .map_or(0, |(_, kind)| kind.mean ^ kind.available);
            read ^= u64::from(tenant.row.name.as_bytes().first().copied().unwrap_or(0));
        }
        black_box(read);
    }
}
