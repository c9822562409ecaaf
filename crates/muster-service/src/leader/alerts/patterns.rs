//! Combines the jobs of all tenants that match a pattern, so that a failure in many tenants fires one alert.

use std::collections::BTreeMap;

use muster_core::{ALL_TENANTS, AlertCondition, AlertRow, Counts, Name, Series, StatsRow, Timestamp};

use super::WaitingJobs;
use super::conditions::Observations;
use crate::api::Api;
use crate::errors::Error;

/// The maximum number of tenants that an alert names.
const NAMED_MAX: usize = 5;

/// The tenants that contribute to one alert.
#[derive(Default)]
pub(super) struct Affected {
    first: Vec<String>,
    count: usize,
}

impl Affected {
    pub(super) fn sentence(&self) -> String {
        match self.count - self.first.len() {
            0 => format!(" Affected tenants: {}.", self.first.join(", ")),
            more => format!(" Affected tenants: {} and {more} more.", self.first.join(", ")),
        }
    }
}

/// Returns a rule whose condition holds for every tenant that contributes to an alert of `row`.
fn with_lowest_threshold(row: &AlertRow) -> AlertRow {
    let mut row = row.clone();
    match &mut row.rule.condition {
        AlertCondition::FailureRate { percent, min_attempts } => (*percent, *min_attempts) = (0, 1),
        AlertCondition::DeadJobs(least) | AlertCondition::ExpiredJobs(least) | AlertCondition::BlockedKeys(least) => {
            *least = 1;
        }
        AlertCondition::Backlog(most) => *most = 0,
        AlertCondition::Latency(_) | AlertCondition::NoWorkers(_) | AlertCondition::Schedule => {}
    }
    row
}

impl Api {
    /// Collects the data that these rules need from all tenants that match `pattern`.
    pub(super) async fn observe_pattern(
        &self,
        pattern: &str,
        rows: &[AlertRow],
        waiting: &WaitingJobs,
    ) -> Result<Observations, Error> {
        let probes: Vec<AlertRow> = rows.iter().map(with_lowest_threshold).collect();
        let mut all = Observations {
            now: self.now(),
            ..Observations::default()
        };
        let mut minutes: BTreeMap<Timestamp, BTreeMap<(Name, Name), Counts>> = BTreeMap::new();
        for tenant in self.raft().read(|core| core.tenants_matching(pattern)) {
            let seen = self.observe(tenant, rows, waiting).await?;
            for probe in &probes {
                for subject in seen.problems(probe).into_keys() {
                    let affected = all.affected.entry((probe.rule.name.clone(), subject)).or_default();
                    affected.count += 1;
                    if affected.first.len() < NAMED_MAX {
                        affected.first.push(self.tenant_name(tenant));
                    }
                }
            }
            for minute in seen.minutes {
                let sums = minutes.entry(minute.from).or_default();
                for series in minute.series {
                    sums.entry((series.queue, series.kind)).or_default().add(&series.counts);
                }
            }
            for (route, own) in seen.waiting {
                all.waiting.entry(route).or_default().add(&own);
            }
            all.schedules.extend(seen.schedules);
        }
        let series = |((queue, kind), counts)| Series {
            tenant: ALL_TENANTS,
            queue,
            kind,
            counts,
        };
        let minutes = minutes.into_iter().map(|(from, sums)| StatsRow {
            from,
            series: sums.into_iter().map(series).collect(),
            tenant: ALL_TENANTS,
            minute: 0,
        });
        all.minutes = minutes.collect();
        Ok(all)
    }
}
