//! `muster limit …`: sets, lists, explains and deletes rate and concurrency limits.

use std::time::SystemTime;

use clap::{Args, Subcommand};
use muster_client::{Limit, LimitLevel, LimitSelector, LimiterInfo, LimiterState, RateLimit};
use muster_server::ranges;
use serde_json::{Value, json};

use crate::commands::{Run, names};
use crate::failure::Failure;
use crate::input::parse;
use crate::views::limits;

/// Subcommands for limits.
#[derive(Debug, Subcommand)]
pub enum Verb {
    /// Create a limit, or replace the one with the same level and patterns; it takes effect immediately
    ///
    /// The limit applies separately to each name that it matches: `limit set key '*' --concurrency 5` allows five running jobs per key. If
    /// several limits match a name, only the most specific one applies. Limits with --shared apply in addition.
    Set {
        #[command(flatten)]
        what: What,
        #[command(flatten)]
        limits: Limits,
    },
    /// List the limits that apply to the tenant, with their current usage
    List {
        /// List the limits of all tenants
        #[arg(long)]
        all_tenants: bool,
    },
    /// Show the limit that applies to a name, its remaining capacity, its running and waiting jobs, and when the next job can start
    Explain {
        /// cluster, tenant, queue, kind or key
        level: LimitLevel,
        /// Name of the queue, kind or key; omit it for the cluster and tenant levels
        #[arg(required_if_eq_any([("level", "queue"), ("level", "kind"), ("level", "key")]))]
        name: Option<String>,
    },
    /// Delete a limit; the next most specific one then applies
    Delete {
        #[command(flatten)]
        what: What,
    },
    /// Stop throttling a limit key before the delay that a worker reported has passed
    Open {
        /// The limit key
        key: String,
    },
}

/// The scope of a limit.
#[derive(Args, Debug)]
pub struct What {
    /// cluster, tenant, queue, kind or key
    level: LimitLevel,
    /// Name of a queue, kind or key, or a prefix followed by `*`; omit it for the cluster and tenant levels
    #[arg(required_if_eq_any([("level", "queue"), ("level", "kind"), ("level", "key")]))]
    names: Option<String>,
    /// The tenants that the limit applies to: a name, or a prefix followed by `*` [default: --tenant, or * with --shared]
    #[arg(long, value_name = "PATTERN")]
    tenants: Option<String>,
    /// All matching tenants share one limiter for each queue, kind or key, in proportion to their weights
    #[arg(long)]
    shared: bool,
}

impl What {
    fn selector(self) -> Result<LimitSelector, Failure> {
        if self.shared && self.tenants.as_deref() == Some("") {
            return Err(Failure::usage(
                "change the shared limit",
                "--tenants is empty; use '*' for all tenants",
            ));
        }
        Ok(LimitSelector {
            level: self.level,
            tenants: self.tenants.unwrap_or_default(),
            names: self.names.unwrap_or_default(),
        })
    }
}

/// Rate and concurrency.
#[derive(Args, Debug)]
#[group(required = true, multiple = true)]
pub struct Limits {
    /// Maximum tokens per period, e.g. 100/s, 30/m or 5/10s; each job start uses one token unless the job sets a cost
    #[arg(long, allow_hyphen_values = true, value_parser = parse::rate, value_name = "COUNT/PERIOD")]
    rate: Option<RateLimit>,
    /// Maximum tokens that can accumulate while idle [default: the count of --rate]
    #[arg(long, requires = "rate", allow_negative_numbers = true)]
    #[arg(value_parser = parse::number(ranges::RATE_COUNT))]
    burst: Option<u32>,
    /// Maximum number of running jobs, up to 1,000,000
    #[arg(long, allow_negative_numbers = true, value_parser = parse::number(ranges::CONCURRENCY))]
    concurrency: Option<u32>,
    /// Exempt the matching names from less specific limits
    #[arg(long, conflicts_with_all = ["rate", "concurrency"])]
    unlimited: bool,
    /// The reason, shown to other operators; at most 1 KiB
    #[arg(long, default_value = "")]
    note: String,
}

pub(super) async fn run(run: &Run, verb: Verb) -> Result<(), Failure> {
    match verb {
        Verb::Set { what, limits } => set(run, what, limits).await,
        Verb::List { all_tenants } => {
            let rules = run
                .client
                .limits(all_tenants)
                .await
                .map_err(|error| Failure::new("list the limits", error))?;
            let shared = run.client.shared_limits().await;
            let shared = shared.map_err(|error| Failure::new("list the shared limits", error))?;
            let shared_json = shared.iter().map(limits::info_json).map(limits::mark_shared);
            let value = rules
                .iter()
                .map(limits::info_json)
                .chain(shared_json)
                .collect::<Value>();
            let rows = rules
                .iter()
                .map(limits::info_row)
                .chain(shared.iter().map(limits::shared_row));
            run.output.rows(value, &limits::RULES, rows.collect());
            Ok(())
        }
        Verb::Explain { level, name } => {
            let name = name.unwrap_or_default();
            let action = format!("explain the limit of {}", named(level, &name));
            let client = &run.client;
            let both = futures::try_join!(
                client.explain_limit(level, &name),
                client.explain_shared_limits(level, &name)
            );
            let (explained, shared) = both.map_err(|error| Failure::new(action, error))?;
            show(run, level, &name, &explained, &shared);
            if let LimitLevel::Queue | LimitLevel::Kind = level
                && shared.is_empty()
                && explained.running + explained.waiting == 0
            {
                names::warn_if_unused(run, level, &name).await;
            }
            Ok(())
        }
        Verb::Delete { what } => {
            let (is_shared, selector) = (what.shared, what.selector()?);
            let (noun, deleted) = if is_shared {
                ("shared limit", run.client.delete_shared_limit(&selector).await)
            } else {
                ("limit", run.client.delete_limit(&selector).await)
            };
            let what = limits::selector(&selector);
            let action = format!("delete the {noun} of {what}");
            deleted.map_err(|error| {
                Failure::new(action, error).if_unknown(
                    "retry the command; the error \"there is no limit\" means that the first call succeeded",
                )
            })?;
            run.output.text(
                json!({ "deleted": limits::selector_json(&selector) }),
                &format!("deleted the {noun} of {what}"),
            );
            Ok(())
        }
        Verb::Open { key } => {
            run.client
                .open_limit_key(&key)
                .await
                .map_err(|error| retryable_failure(format!("open limit key {key:?}"), error))?;
            let shared = run.client.explain_shared_limits(LimitLevel::Key, &key).await;
            let is_throttled = |limiter: &LimiterInfo| limiter.state == LimiterState::Throttled;
            let is_closed = shared.is_ok_and(|shared| shared.iter().any(is_throttled));
            let text = if is_closed {
                format!("the shared limit of key {key} is still throttled; opening it needs a role for all tenants")
            } else {
                format!("limit key {key} is no longer throttled")
            };
            run.output.text(json!({ "key": key, "open": !is_closed }), &text);
            let limiter = run.client.explain_limit(LimitLevel::Key, &key).await;
            if limiter.is_ok_and(|limiter| limiter.running + limiter.waiting == 0) {
                run.output
                    .remark(&format!("no job with limit key {key} is running or ready to start"));
            }
            Ok(())
        }
    }
}

async fn set(run: &Run, what: What, given: Limits) -> Result<(), Failure> {
    let is_shared = what.shared;
    let mut limit = Limit::new(what.selector()?);
    limit.rate = given.rate.map(|rate| RateLimit {
        burst: given.burst.unwrap_or(0),
        ..rate
    });
    limit.concurrency = given.concurrency.unwrap_or(0);
    limit.note = given.note;
    if limit.rate.is_none() && limit.concurrency == 0 && !given.unlimited {
        run.output
            .remark("warning: without --rate or --concurrency, the matching names are unlimited");
    }
    let action = format!("set the limit of {}", limits::selector(&limit.selector));
    if is_shared {
        return set_shared(run, &limit)
            .await
            .map_err(|error| retryable_failure(action, error));
    }
    let limit = run
        .client
        .set_limit(&limit)
        .await
        .map_err(|error| retryable_failure(action, error))?;
    // The limit is already set, so a failure of this call does not matter.
    let rules = run.client.limits(true).await.unwrap_or_default();
    let mut text = limits::line(&limit);
    for line in limits::overlaps(&limit, rules.iter().map(|rule| &rule.limit)) {
        text.push_str("\n  ");
        text.push_str(&line);
    }
    run.output.text(limits::json(&limit), &text);
    let unused = rules
        .iter()
        .any(|rule| rule.limit.selector == limit.selector && rule.names == 0);
    match limit.selector.level {
        LimitLevel::Cluster | LimitLevel::Tenant => {}
        level @ (LimitLevel::Queue | LimitLevel::Kind)
            if limit.selector.tenants == run.client.tenant() && !limit.selector.names.ends_with('*') =>
        {
            names::warn_if_unused(run, level, &limit.selector.names).await;
        }
        _ if unused => run.output.remark("the limit currently matches no jobs"),
        _ => {}
    }
    Ok(())
}

async fn set_shared(run: &Run, limit: &Limit) -> muster_client::Result<()> {
    let limit = run.client.set_shared_limit(limit).await?;
    // The limit is already set, so a failure of this call does not matter.
    let rules = run.client.shared_limits().await.unwrap_or_default();
    let rivals = rules.iter().map(|rule| &rule.limit);
    let overlaps = limits::overlaps(
        &limit,
        rivals.filter(|rule| rule.selector.tenants == limit.selector.tenants),
    );
    let lines = std::iter::once(format!("shared {}", limits::line(&limit))).chain(overlaps);
    run.output.text(
        limits::mark_shared(limits::json(&limit)),
        &lines.collect::<Vec<_>>().join("\n  "),
    );
    if rules.iter().any(|rule| rule.limit == limit && rule.names == 0)
        && (limit.rate.is_some() || limit.concurrency > 0)
    {
        run.output.remark("the limit currently matches no jobs");
    }
    Ok(())
}

fn show(run: &Run, level: LimitLevel, name: &str, explained: &LimiterInfo, shared: &[LimiterInfo]) {
    let (what, now) = (named(level, name), SystemTime::now());
    // An unused limiter of the tenant would claim that the next job can start.
    let is_relevant = shared.is_empty() || !explained.rules.is_empty() || explained.state != LimiterState::Open;
    let mut pages = Vec::from_iter(is_relevant.then(|| limits::page(&what, explained, now)));
    pages.extend(
        shared
            .iter()
            .map(|limiter| limits::page(&format!("{what}, shared between tenants"), limiter, now)),
    );
    let mut value = limits::limiter_json(level, name, explained);
    if !shared.is_empty() {
        value["shared"] = shared
            .iter()
            .map(|limiter| limits::limiter_json(level, name, limiter))
            .collect();
    }
    run.output.text(value, &pages.join("\n\n"));
}

fn named(level: LimitLevel, name: &str) -> String {
    match level {
        LimitLevel::Cluster => "the cluster".to_owned(),
        LimitLevel::Tenant => "the tenant".to_owned(),
        level => format!("{level} {name}"),
    }
}

fn retryable_failure(action: String, error: muster_client::Error) -> Failure {
    Failure::new(action, error).if_unknown("it is safe to retry the command")
}
