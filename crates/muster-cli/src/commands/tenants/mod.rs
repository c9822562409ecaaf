//! `muster tenant …`: creates, lists, configures, suspends, exports and purges tenants.

mod export;
mod history_quota;
pub(crate) mod lifecycle;

use std::cmp::Reverse;

use clap::{ArgGroup, Args, Subcommand, ValueEnum};
use muster_client::{NewTenant, PriorityOrder, Quota, RateLimit, Retention, TenantChange, TenantDetails, TenantInfo};
use muster_server::ranges;
use serde_json::Value;

use crate::commands::{Run, Stale};
use crate::failure::Failure;
use crate::input::parse;
use crate::input::retention;
use crate::views::tenants;

/// Subcommands for tenants.
#[derive(Debug, Subcommand)]
pub enum Verb {
    /// Create a tenant
    Create {
        /// Tenant name, matching [A-Za-z0-9._-]{1,128} and not starting with `_`
        name: String,
        #[command(flatten)]
        settings: Settings,
        /// Succeed without a change if the tenant already exists
        #[arg(long)]
        if_missing: bool,
    },
    /// List the pauses and default job options that apply to all tenants that match a pattern
    Patterns,
    /// List all tenants, largest first
    List {
        /// The column by which to sort the table
        #[arg(long, value_enum, default_value = "backlog")]
        sort: SortBy,
        #[command(flatten)]
        stale: Stale,
    },
    /// Show a tenant's settings, job counts, quota usage and memory by cause
    Show {
        /// Tenant name
        name: String,
        #[command(flatten)]
        stale: Stale,
    },
    /// Set the retention of a tenant's finished jobs, overriding `muster history set`. It applies to jobs that finish from now on
    Keep {
        /// Tenant name
        name: String,
        /// The complete list of rules, each [QUEUE/][KIND:]STATE=TIME, e.g. succeeded=1h mail:any=7d; omit them to use the cluster's rules
        #[arg(value_parser = retention::rule)]
        rules: Vec<Retention>,
    },
    /// Suspend a tenant: reject its new jobs and stop starting its waiting jobs; running jobs continue
    Suspend {
        /// Tenant name
        name: String,
        /// The reason, which is included in errors returned to the tenant's clients
        #[arg(long, default_value = "")]
        note: String,
        /// Ask running jobs to stop
        #[arg(long)]
        cancel_running: bool,
    },
    /// Resume a suspended tenant
    Resume {
        /// Tenant name
        name: String,
    },
    /// Export a tenant's settings, queues, limits, and live and finished jobs as JSON Lines
    Export {
        /// Tenant name
        name: String,
        /// File to create, readable only by its owner, or - for standard output
        file: std::path::PathBuf,
        /// Omit payloads and results
        #[arg(long)]
        without_payloads: bool,
    },
    /// Delete a suspended tenant with its jobs, history, keys, limits and settings; this cannot be undone
    Purge {
        /// Tenant name
        name: String,
        /// Do not ask for confirmation
        #[arg(long)]
        yes: bool,
    },
    /// Change a tenant's settings; omitted options are unchanged
    ///
    /// A quota restricts what the tenant can enqueue. A job that exceeds it is rejected with a suggested retry delay; existing jobs are not
    /// affected. To restrict running jobs, use a limit: `muster limit set tenant --concurrency 50 --tenant NAME`.
    #[command(group(ArgGroup::new("change").required(true).multiple(true)
        .args(["weight", "payload_max", "jobs_max", "bytes_max", "enqueue_rate", "priority_order", "guaranteed_slots", "schedules_max"])))]
    Set {
        /// Tenant name
        name: String,
        #[command(flatten)]
        settings: Settings,
    },
    /// Show or set the limit on the total size of a tenant's finished jobs; the oldest are removed first, even dead jobs
    HistoryQuota {
        /// Tenant name
        name: String,
        /// The new quota, at least 64KiB, or `none` to remove it
        #[arg(allow_negative_numbers = true, value_parser = parse::bytes_bound)]
        size: Option<u64>,
    },
}

/// The order of the table of tenants.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub enum SortBy {
    /// The size of the tenant's live jobs
    Backlog,
    /// The tenant's memory that cannot be moved to disk
    Memory,
}

impl SortBy {
    fn size(self, details: &TenantDetails) -> Option<u64> {
        match self {
            Self::Backlog => details.backlog_bytes,
            Self::Memory => details.load.as_ref().map(|load| load.memory_bytes),
        }
    }
}

/// Settings of a tenant.
#[derive(Args, Debug)]
pub struct Settings {
    /// Share of worker time relative to other tenants, from 1 to 10,000 [default: 100]
    #[arg(long, allow_negative_numbers = true, value_parser = parse::number(ranges::WEIGHT))]
    weight: Option<u32>,
    /// Maximum payload size, up to 8MiB [default: 1MiB]
    #[arg(long, allow_negative_numbers = true, value_parser = parse::size, value_name = "SIZE")]
    payload_max: Option<u32>,
    /// Quota: maximum number of live jobs, or none [default: none]
    #[arg(long, allow_negative_numbers = true, value_parser = parse::bound, value_name = "JOBS")]
    jobs_max: Option<u64>,
    /// Quota: maximum total size of live jobs, e.g. 512MiB, or none [default: none]
    #[arg(long, allow_negative_numbers = true, value_parser = parse::bytes_bound, value_name = "SIZE")]
    bytes_max: Option<u64>,
    /// Quota: maximum enqueue rate, e.g. 100/s, or none [default: none]
    #[arg(long, allow_hyphen_values = true, value_parser = parse::rate_bound, value_name = "COUNT/PERIOD")]
    enqueue_rate: Option<RateLimit>,
    /// Maximum number of jobs accepted in a burst after an idle period, or none [default: the count of --enqueue-rate]
    #[arg(long, requires = "enqueue_rate", allow_negative_numbers = true, value_parser = parse::burst_bound, value_name = "JOBS")]
    enqueue_burst: Option<u32>,
    /// How priority affects job order: strict, fifo, or the waiting time that equals one priority level [default: 30s]
    #[arg(long, value_parser = parse::priority_order, value_name = "strict|fifo|DURATION")]
    priority_order: Option<PriorityOrder>,
    /// Worker slots that the tenant receives ahead of other tenants while it has jobs waiting, up to 1,000,000 [default: 0]
    #[arg(long, allow_negative_numbers = true, value_name = "SLOTS")]
    #[arg(value_parser = parse::number(ranges::GUARANTEED_SLOTS))]
    guaranteed_slots: Option<u32>,
    /// Quota: maximum number of schedules, up to 1,000,000 [default: 10,000]
    #[arg(long, allow_negative_numbers = true, value_parser = parse::number(ranges::SCHEDULES), value_name = "SCHEDULES")]
    schedules_max: Option<u32>,
}

impl Settings {
    fn enqueue_rate(&self) -> Option<RateLimit> {
        let rate = self.enqueue_rate?;
        Some(RateLimit {
            burst: self.enqueue_burst.unwrap_or(0),
            ..rate
        })
    }
}

async fn set_schedule_quota(run: &Run, tenant: &str, quota: Option<u32>) -> Result<(), Failure> {
    let Some(quota) = quota else { return Ok(()) };
    let set = run.client.set_tenant_schedules_max(tenant, quota).await;
    set.map_err(|error| {
        Failure::new(format!("set the schedule quota of tenant {tenant:?}"), error)
            .if_unknown("it is safe to retry the command")
    })
}

pub(super) async fn run(run: &Run, verb: Verb) -> Result<(), Failure> {
    match verb {
        Verb::HistoryQuota { name, size } => return super::usage::history_quota(run, &name, size).await,
        Verb::Patterns => return super::patterns::list(run).await,
        Verb::Create {
            name,
            settings,
            if_missing,
        } => {
            let action = format!("create tenant {name:?}");
            let (created, schedules_max) = (name.clone(), settings.schedules_max);
            let tenant = NewTenant {
                name,
                weight: settings.weight.unwrap_or(0),
                payload_bytes_max: settings.payload_max.unwrap_or(0),
                quota: Quota {
                    jobs_max: settings.jobs_max.unwrap_or(0),
                    bytes_max: settings.bytes_max.unwrap_or(0),
                    enqueue_rate: settings.enqueue_rate().filter(|rate| rate.count > 0),
                },
                priority_order: settings.priority_order,
                guaranteed_slots: settings.guaranteed_slots.unwrap_or(0),
            };
            let result = run.client.create_tenant(tenant).await;
            let reason = result.as_ref().err().and_then(muster_client::Error::reason);
            if if_missing && reason.is_some_and(|reason| reason.reason == "TENANT_EXISTS") {
                let value = serde_json::json!({ "name": created, "existed": true });
                run.output.text(value, &format!("tenant {created} already exists"));
                return Ok(());
            }
            let tenant = result.map_err(|error| {
                Failure::new(action, error).if_unknown(
                    "retry the command; if it reports that the tenant already exists, the first call succeeded",
                )
            })?;
            set_schedule_quota(run, &created, schedules_max).await?;
            show(run, tenants::json(&tenant), &[tenant]);
        }
        Verb::Set { name, settings } => {
            set_schedule_quota(run, &name, settings.schedules_max).await?;
            let change = TenantChange {
                weight: settings.weight,
                payload_bytes_max: settings.payload_max,
                jobs_max: settings.jobs_max,
                bytes_max: settings.bytes_max,
                enqueue_rate: settings.enqueue_rate(),
                priority_order: settings.priority_order,
                guaranteed_slots: settings.guaranteed_slots,
            };
            let tenant = run.client.update_tenant(&name, change).await.map_err(|error| {
                Failure::new(format!("update tenant {name:?}"), error).if_unknown("it is safe to retry the command")
            })?;
            show(run, tenants::json(&tenant), &[tenant]);
        }
        Verb::Suspend {
            name,
            note,
            cancel_running,
        } => return lifecycle::suspend(run, &name, &note, cancel_running).await,
        Verb::Resume { name } => return lifecycle::resume(run, &name).await,
        Verb::Export {
            name,
            file,
            without_payloads,
        } => return export::export(run, &name, &file, !without_payloads).await,
        Verb::Purge { name, yes } => return lifecycle::purge(run, &name, yes).await,
        Verb::Keep { name, rules } => {
            let changed = run.client.set_tenant_retention(&name, &rules).await;
            let tenant = changed.map_err(|error| {
                Failure::new(format!("set the retention of tenant {name:?}"), error)
                    .if_unknown("it is safe to retry the command")
            })?;
            run.output.text(tenants::json(&tenant), &tenants::page(&tenant));
        }
        Verb::Show { name, stale } => {
            let failed = |error| Failure::new(format!("show tenant {name:?}"), error);
            if stale.stale {
                let found = run.client.stale().get_tenant_details(&name).await.map_err(failed)?;
                let page = tenants::details_page(&found.value);
                run.output
                    .stale_text(tenants::details_json(&found.value), &page, &found);
            } else {
                let tenant = run.client.get_tenant_details(&name).await.map_err(failed)?;
                let (mut value, mut page) = (tenants::details_json(&tenant), tenants::details_page(&tenant));
                match history_quota::read(&run.client, &name).await {
                    Ok(Some(quota)) => {
                        value["history_quota"] = quota.json();
                        page = format!("{page}\n{}", quota.line(&name));
                    }
                    Ok(None) => value["history_quota"] = Value::Null,
                    Err(error) => run.output.remark(&format!("could not read the history quota: {error}")),
                }
                run.output.text(value, &page);
            }
        }
        Verb::List { sort, stale } => {
            let failed = |error| Failure::new("list the tenants", error);
            let (mut found, stale) = if stale.stale {
                let (found, stale) = run.client.stale().tenant_details().await.map_err(failed)?.split();
                (found, Some(stale))
            } else {
                (run.client.tenant_details().await.map_err(failed)?, None)
            };
            let value = found.iter().map(tenants::details_json).collect::<Value>();
            // Sort the table so that the largest tenants come first. The JSON output stays in name order.
            found.sort_by_key(|details| Reverse((sort.size(details), details.tenant.bytes)));
            let rows = found.iter().map(tenants::details_row).collect();
            run.output
                .rows_with_freshness(value, &tenants::details_headings(), rows, stale.as_ref());
        }
    }
    Ok(())
}

fn show(run: &Run, value: Value, changed: &[TenantInfo]) {
    run.output
        .rows(value, &tenants::HEADINGS, changed.iter().map(tenants::row).collect());
}
