//! `muster alert …`: sets, lists, silences, tests and deletes alert rules.

use std::time::Duration;

use clap::{Args, Subcommand, ValueEnum};
use futures::future::join_all;
use muster_client::proto::alert_rule::Condition;
use muster_client::proto::{self, AlertDestination, AlertGrouping, AlertRule};
use muster_client::{Client, Error, JobId, JobState};
use serde_json::{Value, json};

use crate::commands::Run;
use crate::failure::Failure;
use crate::input::parse;
use crate::output::{human, message};
use crate::views::alerts;

/// The tenant of the jobs that deliver notifications to webhooks.
const SYSTEM_TENANT: &str = "_system";
/// How long `muster alert test` waits for webhooks without `--timeout`.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(10);
const DELIVERY_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Subcommands for alerts.
#[derive(Debug, Subcommand)]
pub enum Verb {
    /// Create or replace an alert rule
    Set(Box<RuleArgs>),
    /// List alert rules and their firing alerts
    List {
        /// Only rules that are firing
        #[arg(long)]
        firing: bool,
        /// List the rules of all tenants
        #[arg(long)]
        all_tenants: bool,
    },
    /// Prevent new alerts of a rule for a time; alerts that are already firing still resolve
    Silence {
        /// Rule name
        name: String,
        /// How long to silence the rule, up to 31d
        #[arg(long = "for", value_parser = parse::duration)]
        duration: Duration,
        /// The reason, shown to other operators
        #[arg(long, default_value = "")]
        note: String,
    },
    /// End the silence of a rule
    Unsilence {
        /// Rule name
        name: String,
    },
    /// Send a test notification to each destination of a rule, print the ids of the notification jobs, and fail unless every webhook accepts it
    Test {
        /// Rule name
        name: String,
    },
    /// Delete a rule and its alerts, without sending notifications
    Delete {
        /// Rule name
        name: String,
    },
}

/// The arguments of `muster alert set`.
#[derive(Args, Debug)]
pub struct RuleArgs {
    /// Rule name, matching [A-Za-z0-9._-]{1,128}
    name: String,
    #[command(flatten)]
    condition: ConditionArgs,
    /// Minimum number of finished attempts in the window for --failure-rate [default: 5]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    #[arg(conflicts_with_all = ["dead_jobs", "expired_jobs", "blocked_keys", "latency", "backlog", "no_workers", "schedule"])]
    min_attempts: Option<u32>,
    /// The period for --failure-rate, --dead-jobs, --expired-jobs and missed ticks, from 1m to 6h [default: 5m]
    #[arg(long, value_parser = parse::duration, value_name = "DURATION")]
    window: Option<Duration>,
    /// Fire only after the condition has held for this long, up to 24h [default: 0s]
    #[arg(long = "for", value_parser = parse::duration, value_name = "DURATION")]
    min_duration: Option<Duration>,
    /// Monitor the jobs of all current and future tenants that match this pattern together, e.g. 'customer-*'
    #[arg(long, value_name = "PATTERN", value_parser = crate::input::tenant_pattern::pattern)]
    tenants: Option<String>,
    /// Only jobs in this queue
    #[arg(long)]
    queue: Option<String>,
    /// Only jobs of this kind
    #[arg(long)]
    kind: Option<String>,
    /// Fire separately for each kind or queue, or once for all selected jobs [default: kind]
    #[arg(long, value_enum)]
    per: Option<Per>,
    /// Notify this webhook from the cluster's configuration; can be repeated
    #[arg(long, value_name = "NAME")]
    webhook: Vec<String>,
    /// Notify by enqueueing a job of this kind
    #[arg(long, value_name = "KIND")]
    notify_kind: Option<String>,
    /// Queue of the --notify-kind job [default: alerts]
    #[arg(long, value_name = "QUEUE", requires = "notify_kind")]
    notify_queue: Option<String>,
}

#[derive(Args, Debug)]
#[group(required = true, multiple = false)]
struct ConditionArgs {
    /// Fire while more than this percentage of the attempts in the window fail, from 0 to 99
    #[arg(long, value_name = "PERCENT", allow_negative_numbers = true, value_parser = parse::percent_threshold)]
    failure_rate: Option<u32>,
    /// Fire while at least this many jobs have become dead in the window
    #[arg(long, value_name = "N", allow_negative_numbers = true)]
    dead_jobs: Option<u64>,
    /// Fire while at least this many jobs have expired in the window
    #[arg(long, value_name = "N", allow_negative_numbers = true)]
    expired_jobs: Option<u64>,
    /// Fire while at least this many ordering keys have jobs that are waiting behind a dead job
    #[arg(long, value_name = "N", allow_negative_numbers = true)]
    blocked_keys: Option<u64>,
    /// Fire while the oldest available job has waited for longer than this
    #[arg(long, value_name = "DURATION", value_parser = parse::duration)]
    latency: Option<Duration>,
    /// Fire while more than this many jobs are available
    #[arg(long, value_name = "N", allow_negative_numbers = true)]
    backlog: Option<u64>,
    /// Fire while a job has been available for longer than this and no connected worker accepts it
    #[arg(long, value_name = "DURATION", value_parser = parse::duration)]
    no_workers: Option<Duration>,
    /// Fire while this schedule, or any schedule, has missed a tick or skipped two in a row in the window, or its latest run is dead or expired
    #[arg(long, value_name = "NAME")]
    #[allow(clippy::option_option, reason = "clap's type for an option with an optional value")]
    schedule: Option<Option<String>>,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Per {
    Kind,
    Queue,
    Total,
}

impl RuleArgs {
    fn into_rule(self) -> AlertRule {
        let (given, min_attempts) = (self.condition, self.min_attempts.unwrap_or_default());
        let conditions = [
            given
                .failure_rate
                .map(|percent| Condition::FailureRate(proto::FailureRateCondition { percent, min_attempts })),
            given.dead_jobs.map(Condition::DeadJobs),
            given.expired_jobs.map(Condition::ExpiredJobs),
            given.blocked_keys.map(Condition::BlockedKeys),
            given.latency.map(message::duration).map(Condition::Latency),
            given.backlog.map(Condition::Backlog),
            given.no_workers.map(message::duration).map(Condition::NoWorkers),
            given.schedule.map(|name| {
                Condition::Schedule(proto::ScheduleCondition {
                    name: name.unwrap_or_default(),
                })
            }),
        ];
        let grouping = match self.per {
            None => AlertGrouping::Unspecified,
            Some(Per::Kind) => AlertGrouping::Kind,
            Some(Per::Queue) => AlertGrouping::Queue,
            Some(Per::Total) => AlertGrouping::Total,
        };
        let webhooks = self.webhook.into_iter().map(|webhook| AlertDestination {
            webhook,
            ..AlertDestination::default()
        });
        let job = self.notify_kind.map(|kind| AlertDestination {
            kind,
            queue: self.notify_queue.unwrap_or_default(),
            ..AlertDestination::default()
        });
        AlertRule {
            name: self.name,
            condition: conditions.into_iter().flatten().next(),
            window: self.window.map(message::duration),
            queue: self.queue.unwrap_or_default(),
            kind: self.kind.unwrap_or_default(),
            tenants: self.tenants,
            grouping: grouping.into(),
            notify: webhooks.chain(job).collect(),
            min_duration: self
                .min_duration
                .filter(|duration| !duration.is_zero())
                .map(message::duration),
        }
    }
}

pub(super) async fn run(run: &Run, verb: Verb) -> Result<(), Failure> {
    match verb {
        Verb::Set(args) => {
            let rule = args.into_rule();
            let name = &rule.name;
            let set = run
                .client
                .set_alert_rule(proto::SetAlertRuleRequest {
                    rule: Some(rule.clone()),
                })
                .await;
            set.map_err(|error| Failure::idempotent(format!("set alert rule {name:?}"), error))?;
            if rule.min_duration.is_some() {
                check_min_duration(&run.client, name).await?;
            }
            run.output.text(
                alerts::rule_json(&rule),
                &format!("alert rule {name} set: {}", alerts::condition(&rule)),
            );
        }
        Verb::List { firing, all_tenants } => {
            let request = proto::ListAlertsRequest {
                all_tenants,
                firing_only: firing,
                ..Default::default()
            };
            let found = run.client.list_alerts(request).await;
            let found = found.map_err(|error| Failure::new("list the alert rules", error))?;
            let rows = found.rules.iter().flat_map(alerts::rows).collect();
            run.output.rows(
                found.rules.iter().map(alerts::json).collect::<Value>(),
                &alerts::HEADINGS,
                rows,
            );
            for note in found.rules.iter().filter_map(alerts::omission) {
                run.output.remark(&note);
            }
            if found.more {
                run.output
                    .remark("further rules are not shown; add --firing or select one tenant");
            }
        }
        Verb::Silence { name, duration, note } => silence(run, &name, duration, note).await?,
        Verb::Unsilence { name } => silence(run, &name, Duration::ZERO, String::new()).await?,
        Verb::Test { name } => {
            let sent = run
                .client
                .test_alert_rule(proto::TestAlertRuleRequest { name: name.clone() })
                .await;
            let ids = sent
                .map_err(|error| Failure::new(format!("test alert rule {name:?}"), error))?
                .job_ids;
            run.output
                .remark(&format!("{} test notification(s) enqueued", ids.len()));
            run.output
                .text(json!({ "name": name, "job_ids": ids }), &ids.join("\n"));
            check_deliveries(run, &name, &ids).await?;
        }
        Verb::Delete { name } => {
            let deleted = run
                .client
                .delete_alert_rule(proto::DeleteAlertRuleRequest { name: name.clone() })
                .await;
            deleted.map_err(|error| Failure::idempotent(format!("delete alert rule {name:?}"), error))?;
            run.output.text(
                json!({ "name": name, "deleted": true }),
                &format!("alert rule {name} deleted"),
            );
        }
    }
    Ok(())
}

/// Fails if the cluster stored the rule without its minimum duration, which release 0.3 ignores. The check is skipped if
/// the rules cannot be listed.
async fn check_min_duration(client: &Client, name: &str) -> Result<(), Failure> {
    let listed = client.list_alerts(proto::ListAlertsRequest::default()).await;
    let statuses = listed.map_or_default(|listed| listed.rules);
    let mut rules = statuses.into_iter().filter_map(|status| status.rule);
    if rules.any(|rule| rule.name == name && rule.min_duration.is_none()) {
        let message = "the cluster stored the rule but ignored this option; install release 0.4 on all nodes and run `muster cluster upgrade`";
        return Err(Failure::not_applied(
            format!("set --for of alert rule {name:?}"),
            message,
        ));
    }
    Ok(())
}

/// Fails if no test notification was enqueued, or if a webhook does not accept one in time. An unknown outcome is only
/// reported, because the caller may lack the right to read the system tenant's jobs.
async fn check_deliveries(run: &Run, name: &str, ids: &[String]) -> Result<(), Failure> {
    let action = format!("deliver the test of alert rule {name:?}");
    if ids.is_empty() {
        let message =
            "no notification was enqueued, because the node's cluster.toml does not define the rule's webhooks";
        return Err(Failure::not_applied(action, message));
    }
    let limit = run.global.timeout.unwrap_or(DELIVERY_TIMEOUT);
    let ids: Vec<JobId> = ids.iter().filter_map(|id| id.parse().ok()).collect();
    let mut checks = Vec::new();
    for id in &ids {
        checks.push(tokio::time::timeout(limit, webhook_error(&run.client, *id)));
    }
    let outcomes = join_all(checks).await;
    let mut errors = Vec::new();
    for (id, outcome) in ids.iter().zip(outcomes) {
        match outcome {
            Ok(Ok(None)) => {}
            Ok(Ok(Some(error))) => errors.push(format!("notification {id} failed: {error}")),
            Ok(Err(error)) => run
                .output
                .remark(&format!("the outcome of notification {id} is unknown: {error}")),
            Err(_) => errors.push(format!(
                "notification {id} did not reach its webhook within {}; see `muster job explain {id} --tenant {SYSTEM_TENANT}`",
                human::duration(limit)
            )),
        }
    }
    if errors.is_empty() {
        return Ok(());
    }
    Err(Failure::not_applied(action, errors.join("; ")))
}

/// Waits for the first attempt of a webhook's notification job, and returns its error if it failed. A job in the
/// caller's own tenant is not awaited, because its worker need not be running.
async fn webhook_error(client: &Client, id: JobId) -> Result<Option<String>, Error> {
    if client.get(id).await.is_ok_and(|job| job.tenant != SYSTEM_TENANT) {
        return Ok(None);
    }
    let system = client.with_tenant(SYSTEM_TENANT)?;
    loop {
        let job = system.get(id).await?;
        if job.state == JobState::Succeeded {
            return Ok(None);
        }
        if let Some(failure) = job.failure.or(job.attempt_failure) {
            let attempt = job.attempt_history.iter().rfind(|attempt| attempt.end.is_some());
            return Ok(Some(match attempt.and_then(|attempt| attempt.node_id) {
                Some(node) => format!("{failure} (sent by node {node})"),
                None => failure.to_string(),
            }));
        }
        if job.state.is_terminal() {
            return Ok(Some(format!("its job is {}", job.state)));
        }
        tokio::time::sleep(DELIVERY_POLL_INTERVAL).await;
    }
}

async fn silence(run: &Run, name: &str, duration: Duration, note: String) -> Result<(), Failure> {
    let request = proto::SilenceAlertRuleRequest {
        name: name.to_owned(),
        duration: Some(message::duration(duration)),
        note,
    };
    let changed = run.client.silence_alert_rule(request).await;
    changed.map_err(|error| Failure::idempotent(format!("change the silence of alert rule {name:?}"), error))?;
    let text = if duration.is_zero() {
        format!("alert rule {name} is not silenced")
    } else {
        format!("alert rule {name} silenced for {}", human::duration(duration))
    };
    run.output
        .text(json!({ "name": name, "silenced": !duration.is_zero() }), &text);
    Ok(())
}

#[cfg(test)]
mod tests {
    use clap::FromArgMatches;

    use super::*;

    fn rule(line: &str) -> AlertRule {
        let matches = RuleArgs::augment_args(clap::Command::new("set")).get_matches_from(line.split(' '));
        RuleArgs::from_arg_matches(&matches).unwrap().into_rule()
    }

    #[test]
    fn each_option_selects_its_condition() {
        for (options, expected) in [
            (
                "--failure-rate 20% --window 10m --kind send",
                "failure rate above 20% in 10m, kind send",
            ),
            ("--dead-jobs 3", "at least 3 dead job(s)"),
            ("--expired-jobs 2 --window 10m", "at least 2 expired job(s) in 10m"),
            (
                "--blocked-keys 1 --for 5m",
                "at least 1 blocked ordering key(s), lasting 5m",
            ),
            ("--latency 90s --queue mail", "oldest wait above 1m30s, queue mail"),
            ("--backlog 0", "more than 0 available job(s)"),
            ("--no-workers 1m", "no worker for 1m"),
            ("--schedule", "any schedule misses or fails a run"),
            ("--schedule nightly", "schedule nightly misses or fails a run"),
        ] {
            assert_eq!(alerts::condition(&rule(&format!("set name {options}"))), expected);
        }
    }

    #[test]
    fn webhooks_and_a_job_are_separate_destinations() {
        let rule = rule("set name --backlog 1 --webhook ops --notify-kind page --notify-queue urgent");
        let expected = json!([
            { "webhook": "ops", "kind": null, "queue": null },
            { "webhook": null, "kind": "page", "queue": "urgent" },
        ]);
        assert_eq!(alerts::rule_json(&rule)["notify"], expected);
    }
}
