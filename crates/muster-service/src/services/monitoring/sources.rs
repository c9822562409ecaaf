//! Reads the two sources of statistics: the stored counts per time interval, and the current numbers of live jobs.

use std::ops::Range;

use muster_core::{Core, LaneLoad, Resolution, StatsRow, StatsScope, TenantId, Timestamp};
use tokio::time::Instant;

use crate::api::Api;
use crate::errors::Error;

/// The maximum number of lanes (groups of jobs with the same routing and limits) whose job counts are read per
/// acquisition of the state lock.
const LANES_PER_LOCK: usize = 2_000;

impl Api {
    /// Returns the cluster's current wall-clock time, which is the time base of the statistics intervals.
    pub(crate) fn now(&self) -> Timestamp {
        let clock = self.raft().clock().saturating_add_signed(self.raft().clock_offset());
        clock.max(self.raft().read(Core::time_of_day))
    }

    /// Folds the statistics of `period` into `state`. An interval can arrive in several rows.
    pub(crate) async fn fold_stats<S: Send + 'static>(
        &self,
        (scope, resolution, period): (StatsScope, Resolution, Range<Timestamp>),
        deadline: Instant,
        mut state: S,
        add: impl Fn(&mut S, StatsRow) + Send + 'static,
    ) -> Result<S, Error> {
        let recent = self.raft().read(|core| core.recent_stats(scope));
        self.read_history(deadline, move |store| {
            store.statistics(resolution, period, recent, &mut |row| add(&mut state, row))?;
            Ok(state)
        })
        .await
    }

    /// Calls `visit` with the live job counts of each lane (jobs with the same routing and limits) of one tenant, or of
    /// all tenants. Holds the state lock only briefly, so that applying log entries is not delayed.
    pub(crate) async fn visit_lanes(
        &self,
        tenant: Option<TenantId>,
        deadline: Instant,
        visit: impl FnMut(LaneLoad) + Send,
    ) -> Result<(), Error> {
        self.visit_lane_pages(
            move |core, from, budget| core.lane_loads(tenant, from, budget),
            deadline,
            visit,
        )
        .await
    }

    /// Like [`Self::visit_lanes`], but reads each page of lanes with `page`, which receives a position and a limit.
    pub(crate) async fn visit_lane_pages(
        &self,
        page: impl Fn(&Core, u32, usize) -> (Vec<LaneLoad>, Option<u32>) + Send + Sync,
        deadline: Instant,
        mut visit: impl FnMut(LaneLoad) + Send,
    ) -> Result<(), Error> {
        let mut position = Some(0);
        while let Some(from) = position {
            if Instant::now() >= deadline {
                return Err(Error::DeadlinePassed("timed out counting live jobs"));
            }
            let (loads, next) = self.raft().read(|core| page(core, from, LANES_PER_LOCK));
            loads.into_iter().for_each(&mut visit);
            position = next;
            tokio::task::yield_now().await;
        }
        Ok(())
    }
}
