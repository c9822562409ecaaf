//! Runs the calls of a command in each tenant that matches a pattern.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use futures::StreamExt;
use muster_client::Client;

use crate::commands::Run;
use crate::failure::Failure;
use crate::input::tenant_pattern;
use crate::output::human;

/// The number of tenants in which calls run concurrently.
const CONCURRENCY: usize = 16;
/// The number of consecutive failures after which the remaining tenants are not tried, because the cluster is probably
/// unavailable.
const FAILURES_MAX: usize = 16;
/// The maximum number of tenants that a message names.
const NAMED_MAX: usize = 100;

/// The results of a command's calls in several tenants.
pub(super) struct Across<T> {
    /// The result for each tenant in which the calls succeeded, sorted by tenant.
    pub(super) done: Vec<(String, T)>,
    /// The tenants in which the calls failed or were not tried.
    pub(super) remaining: Vec<String>,
    first_error: Option<muster_client::Error>,
}

impl<T> Across<T> {
    pub(super) fn sum(&self, count: impl Fn(&T) -> u64) -> u64 {
        self.done.iter().map(|(_, result)| count(result)).sum()
    }

    /// Returns the number of tenants for which `count` is not 0.
    pub(super) fn affected(&self, count: impl Fn(&T) -> u64) -> u64 {
        self.done.iter().filter(|(_, result)| count(result) > 0).count() as u64
    }

    /// Fails if any tenant remains. The error names those tenants.
    pub(super) fn check(&mut self, action: &str) -> Result<(), Failure> {
        let Some(error) = self.first_error.take() else {
            return Ok(());
        };
        let remaining = remaining_text(&self.remaining, self.remaining.len() as u64);
        Err(Failure::new(action, error).with_hint(remaining))
    }
}

/// Describes the `count` tenants that a command has not finished, of which `names` are the first.
pub(super) fn remaining_text(names: &[String], count: u64) -> String {
    let names = &names[..names.len().min(NAMED_MAX)];
    let more = match count.saturating_sub(names.len() as u64) {
        0 => String::new(),
        more => format!(" and {} more", human::count(more)),
    };
    format!("{} tenant(s) remain: {}{more}", human::count(count), names.join(", "))
}

/// Returns the suffix of a message about jobs in `count` tenants.
pub(super) fn in_tenants(count: u64) -> String {
    format!(" in {} tenant(s)", human::count(count))
}

/// Calls `work` with a client for each matching tenant that the caller can read. Fails if there is none.
pub(super) async fn each<T, F: Future<Output = muster_client::Result<T>>>(
    run: &Run,
    action: &str,
    pattern: &str,
    work: impl Fn(Client) -> F,
) -> Result<Across<T>, Failure> {
    let tenants = run
        .client
        .tenants()
        .await
        .map_err(|error| Failure::new(action, error))?;
    let mut names: Vec<String> = tenants.into_iter().map(|tenant| tenant.name).collect();
    names.retain(|name| tenant_pattern::matches(pattern, name));
    names.sort_unstable();
    if names.is_empty() {
        return Err(Failure::usage(
            action,
            format!("no tenant matches --tenants {pattern:?}"),
        ));
    }
    let (failures, work) = (&AtomicUsize::new(0), &work);
    let in_tenant = |name: String| async move {
        if failures.load(Relaxed) >= FAILURES_MAX {
            return (name, None);
        }
        let result = async { work(run.client.with_tenant(&name)?).await }.await;
        failures.store(if result.is_ok() { 0 } else { failures.load(Relaxed) + 1 }, Relaxed);
        (name, Some(result))
    };
    let calls: Vec<_> = names.into_iter().map(in_tenant).collect();
    let mut results = futures::stream::iter(calls).buffered(CONCURRENCY);
    let mut across = Across {
        done: Vec::new(),
        remaining: Vec::new(),
        first_error: None,
    };
    while let Some((name, result)) = results.next().await {
        match result {
            Some(Ok(value)) => across.done.push((name, value)),
            failed => {
                across.first_error = across.first_error.or(failed.and_then(Result::err));
                across.remaining.push(name);
            }
        }
    }
    Ok(across)
}

/// The number of jobs that a command would affect.
#[derive(Clone, Copy)]
pub(super) struct Count {
    pub(super) jobs: u64,
    /// The number of tenants that have such jobs, if the command has a tenant pattern.
    pub(super) tenants: Option<u64>,
}

impl Count {
    /// Formats the number of jobs and of tenants, such as `12 job(s) in 3 tenant(s)`.
    pub(super) fn text(self) -> String {
        let tenants = self.tenants.map_or_default(in_tenants);
        format!("{} job(s){tenants}", human::count(self.jobs))
    }

    pub(super) fn at_most(self, limit: Option<u64>) -> Self {
        let jobs = limit.map_or(self.jobs, |limit| self.jobs.min(limit));
        Self { jobs, ..self }
    }

    /// Returns the JSON output of a dry run, in which the field `action` is false.
    pub(super) fn dry_run_json(self, action: &str) -> serde_json::Value {
        let mut value = serde_json::json!({ "jobs": self.jobs, action: false });
        if let Some(tenants) = self.tenants {
            value["tenant_count"] = tenants.into();
        }
        value
    }
}

/// Adds up a count over the tenants that match `pattern`, or takes it in the command's tenant if there is no pattern.
pub(super) async fn count<F: Future<Output = muster_client::Result<u64>>>(
    run: &Run,
    action: &str,
    pattern: Option<&str>,
    count: impl Fn(Client) -> F,
) -> Result<Count, Failure> {
    let Some(pattern) = pattern else {
        let jobs = count(run.client.clone())
            .await
            .map_err(|error| Failure::new(action, error))?;
        return Ok(Count { jobs, tenants: None });
    };
    let mut counts = each(run, action, pattern, count).await?;
    counts.check(action)?;
    Ok(Count {
        jobs: counts.sum(|jobs| *jobs),
        tenants: Some(counts.affected(|jobs| *jobs)),
    })
}
