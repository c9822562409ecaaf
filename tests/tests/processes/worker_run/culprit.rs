//! Tests that a job that kills its worker does not cause other jobs to die.

use std::time::Duration;

use muster_client::{Enqueue, JobState};
use muster_tests::Cluster;

use super::enqueue;

/// A job script that kills its worker if the payload is `culprit`. The jobs that start alongside the culprit take
/// longer than it in every attempt, so they are running whenever it kills the worker. The other jobs are quick.
const SCRIPT: &str = r#"
cd "$(dirname "$0")"
if [ "$(cat)" = culprit ]; then
  sleep 1; touch crashed; kill -KILL $PPID
elif [ ! -e crashed ] || [ -e "$MUSTER_JOB_ID" ]; then
  touch "$MUSTER_JOB_ID"; sleep 2
fi
"#;
const LIMIT: Duration = Duration::from_mins(2);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_the_job_that_kills_the_worker_dies() {
    let cluster = Cluster::start().await;
    let client = cluster.client().await;
    let script = cluster.path().join("job.sh");
    std::fs::write(&script, SCRIPT).unwrap();
    let culprit = enqueue(&client, "culprit", Enqueue::new()).await;
    let healthy = futures::future::join_all((0..100).map(|_| enqueue(&client, "healthy", Enqueue::new()))).await;

    let line = format!(
        "worker run script --concurrency 4 --reconnect-grace 0s -- sh {}",
        script.display()
    );
    let restart = async {
        loop {
            let killed = cluster.muster(&line).await;
            assert_eq!(killed.code, None, "{killed:?}");
        }
    };
    let check = async {
        let dead = client.wait(culprit, LIMIT).await.unwrap();
        assert_eq!((dead.state, dead.crashes), (JobState::Dead, 3));
        for job in healthy {
            let job = client.wait(job, LIMIT).await.unwrap();
            assert_eq!(job.state, JobState::Succeeded, "{job:?}");
        }
    };
    tokio::select! {
        () = check => {}
        () = restart => {}
    }
}
