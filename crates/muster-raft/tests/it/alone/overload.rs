//! Tests that a tenant that floods the cluster delays neither reports nor other tenants.

use std::pin::pin;
use std::task::Poll;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use muster_core::{Command, JobId, JobSpec, Payload, Reply};
use muster_raft::ProposeError;

use crate::common::{Cluster, job, soon};

const LIMIT: u64 = 16 << 20;
/// The payload size in bytes of the large test jobs. Several such jobs fit into one log entry.
const PAYLOAD: usize = 64 << 10;
const ROUNDS: u32 = 20;
const BURST: u32 = 16;

fn large(id: u128) -> Command {
    let payload = Payload {
        data: vec![b'x'; PAYLOAD].into(),
        ..Payload::default()
    };
    Command::Enqueue(JobSpec { payload, ..job(id) }.into())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reports_succeed_while_new_jobs_are_rejected() {
    let mut cluster = Cluster::new(3);
    // From feature level 4 on, `apply` limits each tenant's share of memory, so a single tenant cannot reach the
    // proposer's limit.
    cluster.change = |options| (options.jobs_memory, options.level_max) = (LIMIT, muster_core::SECOND_RELEASE);
    cluster.start_all().await;
    let leader = cluster.leader().await;
    let mut taken = 0;
    for id in 1..1_000 {
        match cluster.raft(leader).propose(large(id), soon()).await {
            Ok(reply) => {
                assert!(matches!(reply, Reply::Enqueued(_)), "{reply:?}");
                taken += 1;
            }
            Err(ProposeError::MemoryFull { used, limit, .. }) => {
                assert!(
                    limit == LIMIT && used <= limit && used + 2 * PAYLOAD as u64 > limit,
                    "{used}"
                );
                break;
            }
            Err(other) => panic!("{other}"),
        }
    }
    assert!((200..=256).contains(&taken), "{taken} jobs");

    let followers: Vec<_> = cluster.nodes.keys().copied().filter(|id| *id != leader).collect();
    for (follower, round) in followers
        .iter()
        .flat_map(|id| (0..ROUNDS).map(move |round| (*id, round)))
    {
        // Interleave the commands of a worker and of producers on the same node.
        let raft = cluster.raft(follower);
        let both = (0..BURST).map(async |at| {
            let id = (u128::from(follower) << 64) + u128::from(round * BURST + at);
            let report = raft.propose(Command::Tick, soon());
            let job = raft.propose(large(id), soon());
            tokio::join!(report, job)
        });
        for (answered, refused) in futures::future::join_all(both).await {
            assert!(answered.is_ok(), "node {follower}, round {round}: {answered:?}");
            assert!(matches!(refused, Err(ProposeError::MemoryFull { .. })), "{refused:?}");
        }
    }

    // A cancellation is also accepted through the follower, and frees memory for a new job.
    let cancel = Command::Cancel {
        tenant: "default".into(),
        job: JobId(1),
    };
    let raft = cluster.raft(followers[0]);
    raft.propose(cancel, soon()).await.unwrap();
    let accepted = raft.propose(large(10_000), soon()).await;
    assert!(matches!(accepted, Ok(Reply::Enqueued(_))), "{accepted:?}");
    cluster.stop_all().await;
}

/// Checks that a second tenant's job is not delayed while one tenant has 400 calls, about 25 MiB, waiting to be
/// proposed.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn job_does_not_wait_behind_flood_from_another_tenant() {
    const FLOOD: usize = 400;
    let mut cluster = Cluster::new(3);
    cluster.start_all().await;
    let leader = cluster.leader().await;
    let follower = cluster.nodes.keys().copied().find(|id| *id != leader);
    for node in [leader, follower.expect("three nodes")] {
        let raft = cluster.raft(node);
        let ids = (1..=FLOOD as u128).map(|id| (u128::from(node) << 64) + id);
        let mut flood: FuturesUnordered<_> = ids.map(|id| raft.propose(large(id), soon())).collect();
        // Polling sends the calls. The first ones can complete before the last ones are sent.
        while let Poll::Ready(Some(answer)) = futures::poll!(flood.next()) {
            assert!(matches!(answer, Ok(Reply::Enqueued(_))), "{answer:?}");
        }
        let quiet = JobSpec {
            tenant: "quiet".into(),
            ..job(0)
        };
        let mut quiet = pin!(raft.propose(Command::Enqueue(quiet.into()), soon()));
        let mut before = 0;
        loop {
            tokio::select! {
                biased;
                answer = &mut quiet => {
                    // The tenant does not exist, but the rejection goes through the log like any other reply.
                    assert!(matches!(answer, Ok(Reply::Refused(_))), "{answer:?}");
                    break;
                }
                Some(answer) = flood.next() => {
                    assert!(matches!(answer, Ok(Reply::Enqueued(_))), "{answer:?}");
                    before += 1;
                }
            }
        }
        assert!(before < FLOOD / 2, "node {node}: {before} calls completed first");
        while let Some(answer) = flood.next().await {
            assert!(answer.is_ok(), "{answer:?}");
        }
    }
    cluster.stop_all().await;
}
