//! Faults that kill, freeze or restart nodes.

use std::time::Duration;

use rand::RngExt;
use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use tokio::time::Instant;

use super::Fault;
use super::availability::{RECOVERY_TIMEOUT, REFILL_TIMEOUT};
use super::schedule::{Effect, Injector};
use crate::Clock;
use crate::damage;

/// How long a node may take to notice that its disk has free space again.
const DISK_RECOVERY_TIMEOUT: Duration = Duration::from_secs(5);
/// How long to wait for a node to perform the disk sync that was set to fail, while other faults are active.
const SYNC_TIMEOUT: Duration = Duration::from_secs(15);
/// The probability, in percent, that a process, disk or clock fault targets the leader.
const LEADER_PERCENT: u32 = 60;
/// The length of a year in seconds.
const YEAR: i64 = 365 * 24 * 60 * 60;

pub(super) async fn inject(injector: &Injector, fault: Fault, rng: &mut StdRng) -> Effect {
    match fault {
        Fault::KillTwo => {
            let mut ids = injector.net.ids();
            ids.shuffle(rng);
            ids.truncate(2);
            kill(injector, &ids, 0, rng).await
        }
        Fault::KillAll => kill(injector, &injector.net.ids(), 0, rng).await,
        Fault::KillStart => {
            let times = rng.random_range(1..4);
            kill(injector, &[injector.some_node(rng, LEADER_PERCENT)], times, rng).await
        }
        Fault::KillFull => super::memory::kill_full(injector, rng).await,
        Fault::Outage => outage(injector, rng).await,
        Fault::Damage => damage(injector, rng).await,
        Fault::PowerCut => power_cut(injector, rng).await,
        Fault::ClockJump => {
            let seconds = rng.random_range(1..=30) * if rng.random() { 1 } else { -1 };
            let time = Duration::from_millis(rng.random_range(500..5_000));
            move_clock(injector, injector.some_node(rng, LEADER_PERCENT), seconds, time).await
        }
        Fault::ClockYear => move_clock(injector, injector.some_node(rng, 100), YEAR, Duration::from_secs(2)).await,
        Fault::DiskFull => disk_full(injector, rng).await,
        Fault::SyncFail => sync_fail(injector, rng).await,
        Fault::Pause => pause(injector, injector.some_node(rng, LEADER_PERCENT), rng).await,
        _ => kill(injector, &[injector.some_node(rng, LEADER_PERCENT)], 0, rng).await,
    }
}

/// Kills nodes and restarts them after a delay, killing them another `in_start` times during startup. The fault took
/// effect if all of them were running before and respond afterwards.
pub(super) async fn kill(injector: &Injector, ids: &[u64], in_start: usize, rng: &mut StdRng) -> Effect {
    let together = rng.random_bool(0.5);
    let mut ran = true;
    for id in ids {
        ran &= injector.kill(*id);
        if !together && ids.len() < injector.net.ids().len() {
            pause_for(rng, 0..800).await;
        }
    }
    pause_for(rng, 0..2_500).await;
    for _ in 0..in_start {
        for id in ids {
            injector.start(*id);
        }
        pause_for(rng, 5..600).await;
        for id in ids {
            ran &= injector.kill(*id);
        }
    }
    for id in ids {
        injector.start(*id);
        if !together {
            pause_for(rng, 0..500).await;
        }
    }
    let mut recovered = true;
    for id in ids {
        recovered &= injector.wait_for(*id).await;
    }
    Effect {
        target: format!("{ids:?}, {in_start} times in its start"),
        took_effect: ran && recovered,
    }
}

/// Freezes all nodes or all followers. It does not wait for them afterwards, because the checker for outages (I45)
/// needs the exact length of the outage.
async fn outage(injector: &Injector, rng: &mut StdRng) -> Effect {
    let spared = injector.observer.leader().filter(|_| rng.random_bool(0.5));
    let frozen: Vec<(u64, u32)> = {
        let cluster = injector.cluster();
        let ids = injector
            .net
            .ids()
            .into_iter()
            .filter(|id| Some(*id) != spared && cluster.has(*id));
        ids.filter_map(|id| Some((id, cluster.pid(id)?)))
            .inspect(|(id, _)| cluster.pause(*id))
            .collect()
    };
    pause_for(rng, 6_000..9_000).await;
    let took_effect = frozen.iter().filter(|(_, pid)| is_stopped(*pid)).count() * 2 > injector.net.ids().len();
    let cluster = injector.cluster();
    for (id, _) in frozen
        .iter()
        .filter(|(id, _)| cluster.has(*id) && cluster.pid(*id).is_some())
    {
        cluster.resume(*id);
    }
    Effect {
        target: format!("all nodes except {spared:?}"),
        took_effect,
    }
}

/// Simulates a power failure on one node or on all nodes. The fault took effect if their unsynced writes were discarded
/// and they respond afterwards.
async fn power_cut(injector: &Injector, rng: &mut StdRng) -> Effect {
    let Ok(_held) = injector.data.try_lock() else {
        return skipped_for_lost_data();
    };
    let one = injector.some_node(rng, LEADER_PERCENT);
    let all = rng.random_bool(0.4);
    let ids = injector.net.ids().into_iter().filter(|id| all || *id == one);
    let disks = ids.filter_map(|id| Some((id, injector.machines.of(id).disk?)));
    let disks: Vec<_> = disks.collect();
    let mut succeeded = true;
    for (id, _) in &disks {
        injector.expect_down(*id);
    }
    {
        // ext4 can report success for a sync that its shutdown discards, so no node may be syncing during the cut.
        let cluster = injector.cluster();
        let running = (disks.iter().map(|(id, _)| *id)).filter(|id| cluster.pid(*id).is_some());
        running.clone().for_each(|id| cluster.pause(id));
        for (_, disk) in &disks {
            succeeded &= disk.cut().is_ok();
        }
        running.for_each(|id| cluster.resume(id));
    }
    // Leave the processes time to notice the failure. They must not acknowledge any further writes.
    pause_for(rng, 0..300).await;
    for (id, disk) in &disks {
        // The node may already have exited because its writes failed.
        injector.kill(*id);
        succeeded &= disk.unmount().is_ok() && disk.mount().is_ok();
    }
    pause_for(rng, 0..1_500).await;
    for (id, _) in &disks {
        injector.start(*id);
    }
    for (id, _) in &disks {
        succeeded &= injector.wait_for(*id).await || !injector.stays(*id);
    }
    Effect {
        target: if all { "all nodes".into() } else { format!("node {one}") },
        took_effect: succeeded && !disks.is_empty(),
    }
}

/// Fills a node's disk for a while, and restarts the node if it exits, as a supervisor would. The fault took effect if
/// the node reported the full disk or exited. Once the space is freed, the node must recover within [`DISK_RECOVERY_TIMEOUT`]
/// without intervention.
async fn disk_full(injector: &Injector, rng: &mut StdRng) -> Effect {
    let Ok(_held) = injector.data.try_lock() else {
        return skipped_for_lost_data();
    };
    let id = injector.some_node(rng, LEADER_PERCENT);
    let Some(disk) = injector.machines.of(id).disk else {
        return Effect {
            target: "no disk".into(),
            took_effect: false,
        };
    };
    // A write may still hit the full disk, which makes the node exit.
    injector.expect_down(id);
    let filled = disk.fill().is_ok();
    // This is usually longer than the state's flush interval.
    let full_until = Instant::now() + Duration::from_millis(rng.random_range(3_000..14_000));
    let (mut noticed, mut ended) = (false, 0);
    while Instant::now() < full_until {
        ended += u32::from(injector.supervise(id));
        noticed |= injector.room(id).await.is_some_and(|room| room == "out");
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
    let freed = disk.free().is_ok();
    let since = Instant::now();
    let mut recovered = None;
    while recovered.is_none() && since.elapsed() < RECOVERY_TIMEOUT && injector.stays(id) {
        ended += u32::from(injector.supervise(id));
        recovered = injector
            .room(id)
            .await
            .filter(|room| *room == "enough")
            .map(|_| since.elapsed());
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    if freed && injector.stays(id) && recovered.is_none_or(|took| took > DISK_RECOVERY_TIMEOUT) {
        let complaint = format!(
            "node {id} was of use again {recovered:?} after there was room, not within {DISK_RECOVERY_TIMEOUT:?}"
        );
        injector.world.complaints.add(complaint);
    }
    injector.start(id);
    let recovered = injector.wait_for(id).await;
    Effect {
        target: format!("node {id}, which ended {ended} times"),
        took_effect: filled && freed && recovered && (noticed || ended > 0),
    }
}

/// Returns the result of a fault that was skipped because another node's data is already lost or corrupt.
fn skipped_for_lost_data() -> Effect {
    Effect {
        target: "no node: the data of another is lost".into(),
        took_effect: false,
    }
}

/// Makes a node's next sync fail. The fault took effect if the node exited, which it must do because later writes
/// cannot be trusted. The node must recover within [`REFILL_TIMEOUT`].
async fn sync_fail(injector: &Injector, rng: &mut StdRng) -> Effect {
    let Ok(_held) = injector.data.try_lock() else {
        return skipped_for_lost_data();
    };
    let id = injector.some_node(rng, LEADER_PERCENT);
    let Some(syncs) = injector.machines.of(id).syncs else {
        return Effect {
            target: "no node that is prepared".into(),
            took_effect: false,
        };
    };
    injector.expect_down(id);
    let armed = syncs.arm().is_ok();
    let since = Instant::now();
    let mut ended = false;
    while !ended && since.elapsed() < SYNC_TIMEOUT && injector.stays(id) {
        tokio::time::sleep(Duration::from_millis(50)).await;
        ended = injector.supervise(id);
    }
    let failed = syncs.disarm();
    let refilled = wait_until_refilled(injector, id, "a sync that failed").await;
    Effect {
        target: format!("node {id}"),
        took_effect: armed && failed && ended && refilled,
    }
}

/// Kills a node, corrupts its log or state, and restarts it. The fault took effect if the node detected the corruption.
/// The node must repair itself from its peers within [`REFILL_TIMEOUT`], and no other node fault starts until then.
async fn damage(injector: &Injector, rng: &mut StdRng) -> Effect {
    let Ok(_held) = injector.data.try_lock() else {
        return skipped_for_lost_data();
    };
    let id = injector.some_node(rng, LEADER_PERCENT);
    let ran = injector.kill(id);
    let (data, before) = {
        let cluster = injector.cluster();
        if !cluster.has(id) {
            return Effect {
                target: format!("node {id}, which left"),
                took_effect: false,
            };
        }
        (cluster.data(id), corruption_reports(&cluster.log(id)))
    };
    let what = if rng.random_bool(0.5) { "log" } else { "state" };
    if what == "log" {
        damage::corrupt_log(&data);
    } else {
        damage::corrupt_state(&data);
    }
    pause_for(rng, 0..1_500).await;
    injector.start(id);
    let refilled = wait_until_refilled(injector, id, &format!("a damaged {what}")).await;
    let found = {
        let cluster = injector.cluster();
        cluster.has(id) && corruption_reports(&cluster.log(id)) > before
    };
    Effect {
        target: format!("{what} of node {id}"),
        took_effect: ran && refilled && found,
    }
}

/// Waits until a node has all its data, which it may have to fetch from its peers. Reports a problem if that takes
/// longer than [`REFILL_TIMEOUT`].
async fn wait_until_refilled(injector: &Injector, id: u64, after: &str) -> bool {
    let since = Instant::now();
    let mut refilled = false;
    while !refilled && since.elapsed() < REFILL_TIMEOUT && injector.stays(id) {
        // A node exits if it detects corruption after startup, so restart it as a supervisor would.
        injector.expect_down(id);
        injector.supervise(id);
        refilled = injector
            .observer
            .fetch_status(id)
            .await
            .is_some_and(|status| !status.storage.refilling);
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    injector.start(id);
    if !refilled && injector.stays(id) {
        let complaint = format!("node {id} is still refilling {REFILL_TIMEOUT:?} after {after}");
        injector.world.complaints.add(complaint);
    }
    refilled
}

/// Counts the log lines in which a node reported corrupt data.
fn corruption_reports(log: &str) -> usize {
    log.matches("data is corrupt").count()
}

/// Shifts a node's clock by `seconds` for the duration `time`. The fault took effect if the node read its clock in the
/// meantime.
async fn move_clock(injector: &Injector, id: u64, seconds: i64, time: Duration) -> Effect {
    let clock = injector.machines.of(id).clock;
    let set = clock.as_ref().is_some_and(|clock| clock.set(seconds).is_ok());
    tokio::time::sleep(time).await;
    let read = clock.as_ref().is_some_and(Clock::was_read);
    let reset = clock.as_ref().is_some_and(|clock| clock.set(0).is_ok());
    let recovered = injector.wait_for(id).await;
    Effect {
        target: format!("node {id} by {seconds} s"),
        took_effect: set && read && reset && recovered,
    }
}

/// Freezes a node for up to ten seconds. The fault took effect if the kernel reported the process as stopped and the
/// node responds afterwards.
async fn pause(injector: &Injector, id: u64, rng: &mut StdRng) -> Effect {
    let millis: u64 = if rng.random_bool(0.7) {
        rng.random_range(500..3_000)
    } else {
        rng.random_range(3_000..10_000)
    };
    let pid = {
        let cluster = injector.cluster();
        let pid = cluster.pid(id);
        if pid.is_some() {
            cluster.pause(id);
        }
        pid
    };
    tokio::time::sleep(Duration::from_millis(millis)).await;
    let was_stopped = pid.is_some_and(is_stopped);
    {
        let cluster = injector.cluster();
        if cluster.pid(id).is_some() {
            cluster.resume(id);
        }
    }
    let recovered = injector.wait_for(id).await;
    Effect {
        target: format!("node {id} for {millis} ms"),
        took_effect: was_stopped && recovered,
    }
}

/// Returns whether the kernel reports a process as stopped.
fn is_stopped(pid: u32) -> bool {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
    // The state follows the command name, which is in parentheses.
    stat.rsplit_once(") ").is_some_and(|(_, rest)| rest.starts_with('T'))
}

async fn pause_for(rng: &mut StdRng, millis: std::ops::Range<u64>) {
    tokio::time::sleep(Duration::from_millis(rng.random_range(millis))).await;
}
