//! Computes the demo's statistics from the recorded enqueue acknowledgements and job executions.

use std::collections::HashMap;
use std::time::Duration;

use crate::record::{Acknowledged, Events, Execution};

/// Returns the longest gap between two consecutive enqueue acknowledgements, and the time at which the gap started.
pub fn longest_gap(acknowledged: &[Acknowledged]) -> (Duration, Duration) {
    let mut times: Vec<_> = acknowledged.iter().map(|acknowledged| acknowledged.at).collect();
    times.sort_unstable();
    let pairs = times.windows(2).map(|pair| (pair[1].saturating_sub(pair[0]), pair[0]));
    pairs.max_by_key(|(gap, _)| *gap).unwrap_or_default()
}

/// Returns the largest number of timestamps that fall within any one-second window.
pub fn peak_per_second(times_ms: &[u64]) -> usize {
    let mut times = times_ms.to_vec();
    times.sort_unstable();
    let mut first = 0;
    let mut most = 0;
    for (last, time) in times.iter().enumerate() {
        while time - times[first] >= 1_000 {
            first += 1;
        }
        most = most.max(last - first + 1);
    }
    most
}

/// Counts the jobs that ran more than once.
pub fn count_reruns(executions: &[Execution]) -> usize {
    let mut runs: HashMap<_, u32> = HashMap::new();
    for execution in executions {
        *runs.entry(execution.job).or_default() += 1;
    }
    runs.values().filter(|runs| **runs > 1).count()
}

/// Worker time used by two tenants while both had a backlog.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Shares {
    pub span: Duration,
    pub first: Duration,
    pub second: Duration,
}

impl Shares {
    /// Returns the first tenant's share of the worker time that both tenants used, in percent.
    pub fn first_percent(&self) -> f64 {
        let both = (self.first + self.second).as_secs_f64();
        if both == 0.0 {
            0.0
        } else {
            100.0 * self.first.as_secs_f64() / both
        }
    }
}

/// Measures the worker time that two tenants used, over the longest interval in which each had at least `slots` waiting
/// jobs throughout.
pub fn shares(events: &Events, tenants: [&str; 2], slots: i64) -> Shares {
    let [first, second] = tenants;
    // Changes to each tenant's backlog: +1 at an acknowledgement, −1 at a job's first start.
    let mut changes: Vec<(Duration, usize, i64)> = Vec::new();
    let index = |tenant: &str| tenants.iter().position(|name| *name == tenant);
    for acknowledged in &events.acknowledged {
        if let Some(tenant) = index(&acknowledged.tenant) {
            changes.push((acknowledged.at, tenant, 1));
        }
    }
    let mut seen = std::collections::HashSet::new();
    for execution in &events.executions {
        if let Some(tenant) = index(&execution.tenant)
            && seen.insert(execution.job)
        {
            changes.push((execution.from, tenant, -1));
        }
    }
    changes.sort_unstable();
    let mut backlog = [0_i64; 2];
    let mut since = None;
    let mut span = (Duration::ZERO, Duration::ZERO);
    for (at, tenant, change) in changes {
        backlog[tenant] += change;
        let contended = backlog.iter().all(|waiting| *waiting >= slots);
        since = if contended { since.or(Some(at)) } else { None };
        if let Some(from) = since
            && at.saturating_sub(from) > span.1.saturating_sub(span.0)
        {
            span = (from, at);
        }
    }
    let used = |tenant: &str| {
        let of_tenant = events.executions.iter().filter(|execution| execution.tenant == tenant);
        of_tenant
            .map(|execution| overlap((execution.from, execution.to.unwrap_or(execution.from)), span))
            .sum()
    };
    Shares {
        span: span.1.saturating_sub(span.0),
        first: used(first),
        second: used(second),
    }
}

fn overlap(a: (Duration, Duration), b: (Duration, Duration)) -> Duration {
    a.1.min(b.1).saturating_sub(a.0.max(b.0))
}

#[cfg(test)]
mod tests {
    use muster_client::JobId;

    use super::*;

    fn ms(ms: u64) -> Duration {
        Duration::from_millis(ms)
    }

    fn acknowledged(tenant: &str, at: u64) -> Acknowledged {
        Acknowledged {
            job: JobId::new(),
            tenant: tenant.into(),
            at: ms(at),
        }
    }

    fn execution(job: JobId, tenant: &str, from: u64, to: u64) -> Execution {
        Execution {
            job,
            tenant: tenant.into(),
            from: ms(from),
            to: Some(ms(to)),
        }
    }

    #[test]
    fn longest_gap_is_between_consecutive_acknowledgements() {
        let list = [50, 0, 10, 20, 60].map(|at| acknowledged("a", at));
        assert_eq!(longest_gap(&list), (ms(30), ms(20)));
        assert_eq!(longest_gap(&[]), (ms(0), ms(0)));
    }

    #[test]
    fn one_second_window_excludes_its_end() {
        assert_eq!(peak_per_second(&[0, 999, 1_000]), 2);
        assert_eq!(peak_per_second(&[5, 5, 5, 2_000]), 3);
        assert_eq!(peak_per_second(&[]), 0);
    }

    #[test]
    fn job_with_several_runs_counts_as_one_rerun() {
        let (a, b) = (JobId::new(), JobId::new());
        let list = [
            execution(a, "t", 0, 1),
            execution(b, "t", 0, 1),
            execution(a, "t", 2, 3),
            execution(a, "t", 4, 5),
        ];
        assert_eq!(count_reruns(&list), 1);
    }

    #[test]
    fn shares_count_only_while_both_tenants_have_backlog() {
        let mut events = Events::default();
        // The last job of `b` starts at 400. From then on, only `a` has a backlog.
        for tenant in ["a", "b", "a", "b", "a", "a", "a"] {
            events.acknowledged.push(acknowledged(tenant, 0));
        }
        for (tenant, from, to) in [
            ("a", 100, 400),
            ("b", 100, 200),
            ("a", 200, 300),
            ("b", 400, 900),
            ("a", 400, 900),
            ("a", 400, 900),
        ] {
            events.executions.push(execution(JobId::new(), tenant, from, to));
        }
        let shares = shares(&events, ["a", "b"], 1);
        assert_eq!((shares.span, shares.first, shares.second), (ms(400), ms(400), ms(100)));
        assert!((shares.first_percent() - 80.0).abs() < 1e-9);
    }
}
