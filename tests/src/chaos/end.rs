//! Ends a chaos run: waits for all jobs to finish and records the final state.

use std::sync::Arc;
use std::time::Duration;

use muster_client::{Client, Error, JobInfo, JobState, ListJobs};
use muster_sim::history::{Answer, FinalNode, Operation, OperationKind, Process, Record, Scanned};
use tokio::time::Instant;

use crate::chaos::load::{self, PROFILE, TENANTS, id, state};
use crate::chaos::observer::Observer;
use crate::chaos::scan::jobs_and_tenants;
use crate::chaos::world::World;

/// How long the end of a chaos run waits for the number of unfinished jobs to decrease, allowing for slow machines.
/// Finishing all jobs may take longer, because longer runs leave more jobs waiting for rate limits.
pub(crate) const DRAIN_TIMEOUT: Duration = Duration::from_mins(4);

/// Waits until all jobs have finished, while undoing pauses and other holds that the workload left behind. Returns
/// `false` if the number of unfinished jobs stops decreasing.
pub(crate) async fn drain(world: &Arc<World>) -> bool {
    let client = world.client(0);
    let mut end = Instant::now() + DRAIN_TIMEOUT;
    let mut process = world.recorder.process();
    let mut live = None;
    while Instant::now() < end {
        // Cancel the remaining probe jobs, whose earlier cancellation got no response. They would otherwise wait for an
        // hour.
        for probe in probes(&client).await.unwrap_or_default() {
            let Ok(job) = probe.id.parse() else { continue };
            let call = process.invoke(Operation::Cancel {
                tenant: probe.tenant.as_str().into(),
                job: id(job),
            });
            let result = match client.with_tenant(&probe.tenant) {
                Ok(owner) => owner.cancel(job).await,
                Err(error) => Err(error),
            };
            let answer = result.map(|after| Answer::Cancelled(state(after)));
            world.settle(OperationKind::Cancel, call, None, answer);
        }
        release_orders(world, &mut process).await;
        // A pause or rollout with an unknown outcome may still arrive, so this is repeated.
        let resumes = TENANTS.iter().flat_map(|tenant| PROFILE.resume(tenant.name));
        load::perform(world, resumes.chain(PROFILE.delete_rollouts()).collect()).await;
        let redrives_finished = redrives_finished(&client).await.unwrap_or(false);
        if let Ok(tenants) = client.tenants().await {
            let count = tenants
                .iter()
                .map(|tenant| tenant.scheduled + tenant.blocked + tenant.available + tenant.running + tenant.retrying);
            let count: u64 = count.sum();
            if live.is_none_or(|fewest| count < fewest) {
                (live, end) = (Some(count), Instant::now() + DRAIN_TIMEOUT);
            }
            if count == 0 && redrives_finished {
                return true;
            }
        }
        tokio::time::sleep(Duration::from_millis(250)).await;
    }
    world.complaints.add(format!(
        "live jobs did not become fewer for {DRAIN_TIMEOUT:?} after the last fault: {live:?}"
    ));
    false
}

/// Releases all held ordering keys. With the strict policy, jobs behind a dead job would otherwise never run.
async fn release_orders(world: &World, process: &mut Process) {
    for tenant in &TENANTS {
        let Ok(owner) = world.client(0).with_tenant(tenant.name) else {
            continue;
        };
        for queue in owner.queues().await.unwrap_or_default() {
            for held in owner.held_orders(&queue.name).await.unwrap_or_default() {
                let call = process.invoke(Operation::ReleaseOrder {
                    tenant: tenant.name.into(),
                    queue: queue.name.as_str().into(),
                    key: held.ordering_key.as_str().into(),
                });
                let result = owner.release_order(&queue.name, &held.ordering_key).await;
                world.settle(OperationKind::ReleaseOrder, call, None, result.map(|()| Answer::Done));
            }
        }
    }
}

/// Returns whether all bulk redrives have finished, so that none of them can create more jobs.
async fn redrives_finished(client: &Client) -> Result<bool, Error> {
    for tenant in &TENANTS {
        let redrives = client.with_tenant(tenant.name)?.redrives().await?;
        if redrives.iter().any(|redrive| redrive.ended_at.is_none()) {
            return Ok(false);
        }
    }
    Ok(true)
}

async fn probes(client: &Client) -> Result<Vec<JobInfo>, Error> {
    let mut found = Vec::new();
    for tenant in &TENANTS {
        let filter = ListJobs {
            queue: Some("probes".into()),
            states: vec![JobState::Scheduled],
            ..ListJobs::default()
        };
        found.extend(client.with_tenant(tenant.name)?.list(&filter).await?.jobs);
    }
    Ok(found)
}

/// Records the final state of all jobs, tenants and nodes.
pub(crate) async fn scan(world: &World, observer: &Observer, ids: &[u64]) {
    let recorder = &world.recorder;
    let client = world.client(1);
    let tenants = TENANTS.map(|tenant| tenant.name);
    let complete = match jobs_and_tenants(&client, &tenants, recorder).await {
        Ok(()) => true,
        Err(error) => {
            world.complaints.add(format!("the last scan: {error}"));
            false
        }
    };
    let nodes = nodes(observer, ids).await;
    for id in ids {
        if !nodes.iter().any(|node| node.node == *id) {
            world.complaints.add(format!("node {id} does not answer at the end"));
        }
    }
    for node in nodes {
        if let Err(status) = load::record_usage(world, node.node).await {
            world
                .complaints
                .add(format!("could not read the usage of node {}: {status}", node.node));
        }
        recorder.record(&Record::Node(node));
    }
    recorder.record(&Record::Scanned(Scanned {
        at: recorder.now(),
        complete,
    }));
}

/// Returns each node's applied log index and state hash once all nodes have reached the same index, or the latest
/// values after a timeout.
async fn nodes(observer: &Observer, ids: &[u64]) -> Vec<FinalNode> {
    let end = Instant::now() + Duration::from_mins(1);
    loop {
        let mut nodes = Vec::new();
        for node in ids {
            if let Some(status) = observer.fetch_status(*node).await {
                nodes.push(FinalNode {
                    node: *node,
                    index: status.applied_index,
                    hash: status.state_hash,
                });
            }
        }
        let same = nodes.len() == ids.len() && nodes.windows(2).all(|pair| pair[0].index == pair[1].index);
        if same || Instant::now() >= end {
            return nodes;
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}
