//! The restore drill at the end of a chaos run.
//!
//! The log is archived throughout the run. A backup is created after the last fault, while jobs are still live. Once the
//! nodes have stopped, that backup and the final state are each restored as a read-only copy.

use std::collections::BTreeSet;
use std::fmt::{Debug, Display};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant, SystemTime};

use muster_client::{Client, Enqueue, Error, FetchJobs, ListJobs, RawJob, TenantTotals};
use serde_json::Value;

use crate::chaos::faults::{Injector, RECOVERY_TIMEOUT};
use crate::chaos::load::TENANTS;
use crate::chaos::world::World;
use crate::{Cluster, NodePorts};

/// The directories of a run that serve as its object storage.
const LOCATIONS: [&str; 2] = ["backups", "payloads"];

/// Returns the tables of `cluster.toml` that configure the object storage of a run in `path`.
pub(super) fn tables(path: &Path) -> String {
    let [backups, payloads] = LOCATIONS.map(|name| path.join(name).display().to_string());
    format!("\n[backup]\nurl = \"{backups}\"\nunsigned = true\ninterval = \"0s\"\n\n[payloads]\nurl = \"{payloads}\"\n")
}

/// A point in the cluster's history, and the state that a copy restored to it must have.
pub(super) struct RestorePoint {
    /// The option of `muster backup restore` that selects the point, and its value.
    selector: [String; 2],
    state_hash: u64,
    /// Descriptions of finished jobs that the copy must list.
    jobs: BTreeSet<String>,
}

/// Creates a backup. The leader may be busy with another one, if a fault has left a gap in the archive.
pub(super) async fn back_up(world: &World) -> Result<RestorePoint, String> {
    let client = world.client_within(0, RECOVERY_TIMEOUT, RECOVERY_TIMEOUT);
    let backup = retry("creating a backup", async || client.create_backup(drop).await).await?;
    Ok(RestorePoint {
        selector: ["--backup".to_owned(), backup.id],
        state_hash: backup.state_hash,
        jobs: BTreeSet::new(),
    })
}

/// Reads the cluster's final state, and then stops its nodes gracefully, so that they archive the rest of the log.
pub(super) async fn stop_cluster(injector: &Injector) -> Result<RestorePoint, String> {
    let client = injector.world.client(0);
    let list = async || retry("listing the jobs", async || finished_jobs(&client).await).await;
    let before = list().await?;
    let status = retry("reading the status", async || client.cluster_status().await).await?;
    // Retention is still deleting jobs, so only a job in both listings is known to have existed in between.
    let jobs = &before & &list().await?;
    let ids = injector.staying();
    for id in &ids {
        injector.cluster().request_stop(*id);
    }
    for id in ids {
        let exited = async || injector.cluster().ended(id).ok_or("it is still running");
        let exit = retry(&format!("stopping node {id}"), exited).await?;
        if !exit.success() {
            return Err(format!("node {id} stopped with {exit}; see node-{id}.log"));
        }
    }
    Ok(RestorePoint {
        selector: ["--at".to_owned(), status.applied_index.to_string()],
        state_hash: status.state_hash,
        jobs,
    })
}

impl RestorePoint {
    /// Restores and starts a read-only copy in a subdirectory of the run's directory `path`. Checks that the copy has the
    /// expected state, runs no jobs and writes nothing to object storage. The cluster must have stopped.
    pub(super) async fn check(&self, path: &Path) -> Result<(), String> {
        let [option, value] = &self.selector;
        let dir = path.join(format!("copy-{value}"));
        std::fs::create_dir(&dir).expect("the directory is writable");
        let mut copy = Cluster::prepare_in(&dir, &NodePorts::choose(1), &tables(path), |_| Vec::new());
        let objects = || LOCATIONS.map(|name| tree(&path.join(name)));
        let before = objects();
        let checked = async {
            self.restore(&copy).await?;
            self.run(&mut copy).await?;
            let after = objects();
            let mut changed = before
                .iter()
                .zip(&after)
                .flat_map(|(old, new)| old.symmetric_difference(new));
            changed
                .next()
                .map_or(Ok(()), |(object, _)| Err(format!("it modified {}", object.display())))
        };
        let in_context = |error| format!("the copy restored with {option} {value}: {error}");
        checked.await.map_err(in_context)
    }

    async fn restore(&self, copy: &Cluster) -> Result<(), String> {
        let ([option, value], config) = (&self.selector, copy.config_file(1).display().to_string());
        let command = ["backup", "restore", "--all-nodes", "--read-only", "-o", "json"];
        let arguments = [
            &command[..],
            &["--config", config.as_str(), option.as_str(), value.as_str()],
        ]
        .concat();
        let output = copy.muster_in_dir(&arguments).await;
        let restored: Value = serde_json::from_str(&output.stdout).unwrap_or_default();
        let expected = format!("{:016x}", self.state_hash);
        if restored["state_hash"] != expected.as_str() {
            return Err(format!("expected the state hash {expected}: {output:?}"));
        }
        Ok(())
    }

    async fn run(&self, copy: &mut Cluster) -> Result<(), String> {
        copy.start_all();
        let client = Client::builder().addresses(copy.addresses()).connect_lazy();
        let client = client.expect("a good address");
        let totals = async || retry("reading the totals", async || tenant_totals(&client).await).await;
        let before = totals().await?;
        let jobs = retry("listing the jobs", async || finished_jobs(&client).await).await?;
        if let Some(job) = self.jobs.difference(&jobs).next() {
            return Err(format!("it lacks the job {job}"));
        }
        let worker = FetchJobs {
            kinds: vec!["work".to_owned()],
            ..FetchJobs::default()
        };
        require_rejection("a worker", client.fetch_jobs(&worker).await)?;
        // A writable cluster would put this payload into object storage.
        let large = RawJob::new("drill", vec![7; 2 << 20]);
        require_rejection("a job", client.enqueue_raw(large, Enqueue::new()).await)?;
        let after = totals().await?;
        if after != before {
            return Err(format!("its totals changed from {before:?} to {after:?}"));
        }
        match copy.terminate(1).await {
            Some(0) => Ok(()),
            code => Err(format!("it stopped with the exit code {code:?}")),
        }
    }
}

fn require_rejection(what: &str, result: Result<impl Debug, Error>) -> Result<(), String> {
    match result {
        Err(error) if error.to_string().contains("read-only copy") => Ok(()),
        other => Err(format!("it did not reject {what}: {other:?}")),
    }
}

async fn tenant_totals(client: &Client) -> Result<Vec<TenantTotals>, Error> {
    Ok(client
        .tenants()
        .await?
        .into_iter()
        .map(|tenant| tenant.totals)
        .collect())
}

/// Describes each finished job of the workload's tenants.
async fn finished_jobs(client: &Client) -> Result<BTreeSet<String>, Error> {
    let mut jobs = BTreeSet::new();
    for tenant in &TENANTS {
        let owner = client.with_tenant(tenant.name)?;
        let mut filter = ListJobs {
            page_size: 1_000,
            ..ListJobs::default()
        };
        loop {
            let page = owner.list(&filter).await?;
            for job in page.jobs.iter().filter(|job| job.ended_at.is_some()) {
                jobs.insert(format!("{} ({:?} after {} attempts)", job.id, job.state, job.attempts));
            }
            filter.page = page.next;
            if filter.page.is_none() {
                break;
            }
        }
    }
    Ok(jobs)
}

/// Lists a directory recursively with modification times, so that even a temporary object changes the result.
fn tree(path: &Path) -> BTreeSet<(PathBuf, Option<SystemTime>)> {
    let modified = path.metadata().and_then(|meta| meta.modified()).ok();
    let entries = std::fs::read_dir(path).into_iter().flatten().flatten();
    let below = entries.flat_map(|entry| tree(&entry.path()));
    below.chain([(path.to_owned(), modified)]).collect()
}

/// Repeats a call until it succeeds. Returns its last error after [`RECOVERY_TIMEOUT`].
async fn retry<T, E: Display>(doing: &str, call: impl AsyncFn() -> Result<T, E>) -> Result<T, String> {
    let started = Instant::now();
    loop {
        match call().await {
            Ok(value) => return Ok(value),
            Err(error) if started.elapsed() >= RECOVERY_TIMEOUT => return Err(format!("{doing}: {error}")),
            Err(_) => {}
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}
