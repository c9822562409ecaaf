//! Schedules that enqueue a job every second throughout a chaos run.

use std::sync::Arc;

use muster_client::{Client, Error, Overlap, RawJob, Schedule};

use super::TENANTS;
use super::convert::options;
use super::producer::Producer;
use crate::chaos::end::DRAIN_TIMEOUT;
use crate::chaos::world::World;
use crate::eventually;

/// The name, overlap policy and job duration in milliseconds of each schedule. Some jobs are still running when the
/// schedule is next due.
const SCHEDULES: [(&str, Overlap, &str); 3] = [
    ("overlaps", Overlap::Allow, "5"),
    ("skips", Overlap::Skip, "900"),
    ("cancels", Overlap::CancelRunning, "900"),
];

fn owner(world: &World) -> Client {
    world.client(0).with_tenant(TENANTS[0].name).expect("a good name")
}

pub(super) async fn create(world: &World) -> Result<(), Error> {
    let client = owner(world);
    for (name, overlap, time) in SCHEDULES {
        let schedule = Schedule::cron(
            name,
            "* * * * * *",
            RawJob::new("work", time),
            options(&Producer::plain(TENANTS[0].name, "made")),
        )?;
        client.put_schedule(schedule.overlap(overlap), false).await?;
    }
    Ok(())
}

/// Deletes the schedules when the run is over. Otherwise the cluster would never run out of jobs.
pub(super) async fn end(world: Arc<World>) {
    world.over().await;
    for (name, ..) in SCHEDULES {
        eventually("a schedule is deleted", DRAIN_TIMEOUT, || async {
            owner(&world).delete_schedule(name).await.ok()
        })
        .await;
    }
}
