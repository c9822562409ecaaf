//! Reconciles this node's worker sessions with the replicated state after a snapshot has replaced it, because no events
//! describe that change.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;

use bytes::Bytes;
use muster_core::{Assignment, JobFilter, JobRow, JobState, SessionId};
use muster_failpoint::failpoint;

use super::outbox::Delivery;
use super::shared::SharedSession;
use super::types::{Stop, StopReason};
use crate::consensus::read;
use crate::context::Context;

/// Maximum number of jobs scanned per acquisition of the state lock when worker sessions are reconciled with a
/// snapshot.
const SCAN: usize = 2_000;

/// Brings this node's worker sessions up to date after a snapshot has replaced the state. Closes sessions that are
/// missing from the state, delivers leases that their workers have not received, and stops attempts that were cancelled
/// or have lost their lease.
///
/// Entries that are applied in the meantime are delivered as usual, and each lease is still delivered only once.
pub(crate) async fn reconcile(context: &Context) {
    failpoint!("session.reconcile.before");
    let links = context.hub.links();
    let links: BTreeMap<SessionId, Arc<SharedSession>> = links
        .into_iter()
        .filter(|link| link.is_open())
        .map(|link| (link.id, link))
        .collect();
    // Record the leases held before the scan, so that leases granted during the scan are not revoked.
    let mut held: HashMap<SessionId, Vec<_>> = links.iter().map(|(id, link)| (*id, link.held())).collect();
    let consensus = context.consensus.as_ref();
    let Some(open) = read(consensus, |core| {
        let sessions = core.sessions().into_iter().filter(|view| !view.row.detached);
        let sessions = sessions.map(|view| (view.row.spec.session, view.row.drained));
        sessions.collect::<HashMap<_, _>>()
    }) else {
        return;
    };
    for (id, link) in &links {
        if !open.contains_key(id) {
            link.closed_by_state();
        }
    }
    let mut leased: HashMap<SessionId, Vec<Assignment>> = HashMap::new();
    let mut cancelled = HashSet::new();
    let level = read(consensus, muster_core::Core::level).unwrap_or_default();
    let tenants = read(consensus, muster_core::Core::tenants).unwrap_or_default();
    for tenant in tenants.iter().filter(|tenant| tenant.live.running > 0) {
        let filter = JobFilter {
            states: vec![JobState::Running],
            ..JobFilter::default()
        };
        let mut before = None;
        loop {
            let page = read(consensus, |core| {
                core.resident_jobs(tenant.id, &filter, before, SCAN, SCAN)
            });
            let Some((rows, next)) = page else { return };
            for row in rows {
                let assignment = assignment(&row, context.options.node, level);
                if let Some(assignment) = assignment.filter(|job| links.contains_key(&job.session)) {
                    cancelled.extend(row.cancel_asked.then_some(assignment.lease));
                    leased.entry(assignment.session).or_default().push(assignment);
                }
            }
            if next.is_none() {
                break;
            }
            before = next;
            tokio::task::yield_now().await;
        }
    }
    for job in leased.values_mut().flatten() {
        job.checkpoint = read(consensus, |core| core.resident_checkpoint(job.spec.id)).unwrap_or_default();
        job.steps = read(consensus, |core| core.steps_of(job.spec.id)).unwrap_or_default();
        job.holds_shared_limit = read(consensus, |core| core.holds_shared_limit(job.spec.id)).unwrap_or_default();
        if job.spec.member().is_some() {
            job.parents = read(consensus, |core| core.parents_of(&job.spec)).unwrap_or_default();
        }
    }
    for (id, link) in links {
        let jobs = leased.remove(&id).unwrap_or_default();
        let active: HashSet<_> = jobs.iter().map(|job| job.lease).collect();
        let mut gone = held.remove(&id).unwrap_or_default();
        gone.retain(|(lease, _)| !active.contains(lease));
        let stops = jobs
            .iter()
            .filter(|job| cancelled.contains(&job.lease))
            .map(|job| Stop {
                job: job.spec.id,
                lease: job.lease,
                reason: StopReason::Cancel,
            });
        link.deliver(Delivery {
            stops: stops.collect(),
            jobs,
            drained: open.get(&id).is_some_and(|drained| *drained),
            ..Delivery::default()
        });
        link.revoke(gone);
    }
}

fn assignment(row: &JobRow, node: muster_core::NodeId, level: u32) -> Option<Assignment> {
    let lease = row.lease?;
    Some(Assignment {
        session: lease.session,
        node,
        lease: lease.id,
        deadline: lease.deadline,
        attempt: row.attempts,
        available_at: row.available_at,
        sequence: row.sequence,
        spec: Arc::clone(&row.spec),
        clock_offset: row.clock_offset,
        checkpoint: Bytes::new(),
        steps: Vec::new(),
        suspensions: row.suspensions,
        parents: Vec::new(),
        precaution: row.precaution(),
        function: row.function.clone(),
        level,
        holds_shared_limit: false,
    })
}
