//! Starts a node's background tasks, which monitor disk space, memory, clocks, the Raft log, the job history and peers.

use tokio_util::sync::CancellationToken;

use super::Started;
use crate::cluster::refill::Refill;
use crate::cluster::succession::{LocalIdentity, watch_succession};
use crate::membership::Parts;
use crate::resources::backlog::BacklogWatch;
use crate::resources::disk_space::{DiskAlarm, DiskWatcher};
use crate::resources::history::HistoryWatch;
use crate::resources::memory::MemoryWatch;
use crate::resources::purge::Purger;
use crate::status::agreement::{Agreement, StateHashes};
use crate::status::silence::report_silence;
use crate::time::clock_watch::ClockWatch;

pub(super) fn spawn_watchers(
    handle: &Started,
    disk_alarm: DiskAlarm,
    state_hashes: StateHashes,
    stop: &CancellationToken,
) {
    let Started { facts, memory, .. } = handle;
    let Parts {
        options,
        raft,
        store,
        state,
        channels,
        submitter,
        lead,
        fatal,
        ..
    } = &handle.membership;
    tokio::spawn(handle.availability.clone().watch(stop.clone()));
    let disk_watcher = DiskWatcher {
        node: options.node,
        raft: raft.clone(),
        store: store.clone(),
        facts: facts.clone(),
        disk_alarm,
        lead: lead.clone(),
    };
    tokio::spawn(disk_watcher.run(stop.clone()));
    let watch = MemoryWatch {
        node: options.node,
        raft: raft.clone(),
        facts: facts.clone(),
        memory: memory.clone(),
    };
    tokio::spawn(watch.run(stop.clone()));
    let backlog = BacklogWatch {
        node: options.node,
        raft: raft.clone(),
        store: store.clone(),
        state: state.clone(),
        facts: facts.clone(),
        memory: memory.clone(),
        configured: options.backlog_limit,
    };
    tokio::spawn(backlog.run(stop.clone()));
    let agreement = Agreement {
        node: options.node,
        raft: raft.clone(),
        store: store.clone(),
        state: state.clone(),
        state_hashes,
        facts: facts.clone(),
    };
    tokio::spawn(agreement.run(fatal.clone(), stop.clone()));
    tokio::spawn(facts.clone().exchange(
        options.node,
        handle.membership.server.clone(),
        channels.clone(),
        stop.clone(),
    ));
    let clocks = ClockWatch {
        parts: handle.membership.clone(),
        clock: handle.clock.clone(),
    };
    tokio::spawn(clocks.run(stop.clone()));
    let purger = Purger {
        raft: raft.clone(),
        store: store.clone(),
        channels: channels.clone(),
        options: options.clone(),
        archived: handle.archived.clone(),
    };
    tokio::spawn(purger.run(stop.clone()));
    let history = HistoryWatch {
        node: options.node,
        raft: raft.clone(),
        store: store.clone(),
        state: state.clone(),
        facts: facts.clone(),
        clock: handle.clock.clone(),
        lead: lead.clone(),
        submitter: submitter.clone(),
    };
    tokio::spawn(history.run(stop.clone()));
    tokio::spawn(watch_succession(
        raft.clone(),
        channels.clone(),
        LocalIdentity {
            node: options.node,
            cluster: handle.cluster,
            predecessor: store.identity().and_then(|identity| identity.predecessor),
        },
        fatal.clone(),
        stop.clone(),
    ));
    if store.refilling() {
        let refill = Refill {
            node: options.node,
            raft: raft.clone(),
            store: store.clone(),
            channels: channels.clone(),
        };
        tokio::spawn(refill.run(fatal.clone(), stop.clone()));
    }
    tokio::spawn(report_silence(
        raft.clone(),
        channels.clone(),
        handle.membership.contact.clone(),
        options.node,
        options.election_max,
        stop.clone(),
    ));
}
