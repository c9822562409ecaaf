//! `muster usage …` and `muster tenant history-quota`: report usage and cost, set prices, and limit the size of a
//! tenant's finished jobs.

use clap::{Args, Subcommand, ValueEnum};
use muster_client::proto::{self, GetUsageRequest, GetUsageResponse, Prices, UsageDimension};
use serde_json::json;

use crate::commands::Run;
use crate::failure::Failure;
use crate::input::global::Global;
use crate::output::human;
use crate::views::usage;

/// The number of usage rows to request per call, which is the most that the cluster returns.
const PAGE_SIZE: u32 = 10_000;

/// `muster usage`
#[derive(Args, Debug)]
pub struct UsageArgs {
    #[command(flatten)]
    pub(super) global: Global,
    #[command(subcommand)]
    verb: Option<Verb>,
    #[command(flatten)]
    selection: Selection,
    /// Show one row for each combination of these properties [default: tenant,kind]
    #[arg(long, value_enum, value_delimiter = ',')]
    by: Vec<Dimension>,
    /// Print the rows as CSV
    #[arg(long)]
    csv: bool,
}

#[derive(Debug, Subcommand)]
enum Verb {
    /// List the sources of wasted usage, most expensive first
    Waste(Selection),
    /// Show the prices that reports apply
    Prices,
    /// Change prices; reports apply the current prices to all days
    SetPrices(PriceArgs),
}

#[derive(Args, Debug, Default, PartialEq)]
struct Selection {
    /// First day, in UTC [default: the first day of the month of --to]
    #[arg(long, value_name = "YYYY-MM-DD")]
    from: Option<String>,
    /// Last day, in UTC [default: today]
    #[arg(long, value_name = "YYYY-MM-DD")]
    to: Option<String>,
    /// Report on all tenants
    #[arg(long)]
    all_tenants: bool,
    /// Only jobs of this kind
    #[arg(long)]
    kind: Option<String>,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Dimension {
    Tenant,
    Kind,
    Day,
}

#[derive(Args, Debug)]
#[group(required = true, multiple = true)]
struct PriceArgs {
    /// A code to display with costs, such as USD
    #[arg(long)]
    currency: Option<String>,
    /// Price of enqueueing one million jobs
    #[arg(long, value_name = "PRICE", allow_negative_numbers = true, value_parser = price)]
    million_jobs: Option<f64>,
    /// Price of one million attempts
    #[arg(long, value_name = "PRICE", allow_negative_numbers = true, value_parser = price)]
    million_attempts: Option<f64>,
    /// Price of one worker slot for one hour
    #[arg(long, value_name = "PRICE", allow_negative_numbers = true, value_parser = price)]
    slot_hour: Option<f64>,
    /// Price of enqueueing 1 GiB of payloads
    #[arg(long, value_name = "PRICE", allow_negative_numbers = true, value_parser = price)]
    payload_gib: Option<f64>,
    /// Price of storing 1 GiB for one day
    #[arg(long, value_name = "PRICE", allow_negative_numbers = true, value_parser = price)]
    stored_gib_day: Option<f64>,
}

fn price(text: &str) -> Result<f64, String> {
    let price = text.parse::<f64>().ok().filter(|price| (0.0..=1e9).contains(price));
    price.ok_or_else(|| format!("{text:?} is not a price from 0 to 1,000,000,000"))
}

pub(super) async fn run(run: &Run, args: UsageArgs) -> Result<(), Failure> {
    if args.verb.is_some() && (args.csv || !args.by.is_empty() || args.selection != Selection::default()) {
        let message =
            "the options of `muster usage` do not apply to its subcommands; put a subcommand's options after its name";
        return Err(Failure::usage("read the options", message));
    }
    let prices = match args.verb {
        None => return report(run, args.selection, &args.by, args.csv).await,
        Some(Verb::Waste(selection)) => {
            let found = fetch(
                run,
                GetUsageRequest {
                    page_size: 1,
                    ..selection.into_request()
                },
            )
            .await?;
            run.output.rows(
                usage::waste_json(&found),
                &usage::WASTE,
                found.waste.iter().map(usage::waste_row).collect(),
            );
            run.output.remark(&usage::period(&found));
            return Ok(());
        }
        Some(Verb::Prices) => {
            let found = run.client.get_prices(proto::GetPricesRequest {}).await;
            found.map_err(|error| Failure::new("get the prices", error))?.prices
        }
        Some(Verb::SetPrices(given)) => {
            let prices = Some(Prices {
                currency: given.currency,
                million_jobs: given.million_jobs,
                million_attempts: given.million_attempts,
                slot_hour: given.slot_hour,
                payload_gib: given.payload_gib,
                stored_gib_day: given.stored_gib_day,
            });
            let set = run.client.set_prices(proto::SetPricesRequest { prices }).await;
            set.map_err(|error| Failure::idempotent("set the prices", error))?
                .prices
        }
    };
    let prices = prices.unwrap_or_default();
    run.output
        .rows(usage::prices_json(&prices), &usage::PRICES, usage::price_rows(&prices));
    Ok(())
}

impl Selection {
    fn into_request(self) -> GetUsageRequest {
        GetUsageRequest {
            from: self.from.unwrap_or_default(),
            to: self.to.unwrap_or_default(),
            all_tenants: self.all_tenants,
            kind: self.kind.unwrap_or_default(),
            ..GetUsageRequest::default()
        }
    }
}

async fn fetch(run: &Run, request: GetUsageRequest) -> Result<GetUsageResponse, Failure> {
    let found = run.client.get_usage(request).await;
    found.map_err(|error| Failure::new("get the usage", error))
}

async fn report(run: &Run, selection: Selection, by: &[Dimension], csv: bool) -> Result<(), Failure> {
    let by = if by.is_empty() {
        &[Dimension::Tenant, Dimension::Kind][..]
    } else {
        by
    };
    let dimensions = by.iter().map(|dimension| match dimension {
        Dimension::Tenant => UsageDimension::Tenant,
        Dimension::Kind => UsageDimension::Kind,
        Dimension::Day => UsageDimension::Day,
    });
    let by: Vec<_> = dimensions.collect();
    let mut request = GetUsageRequest {
        group_by: by.iter().copied().map(i32::from).collect(),
        page_size: PAGE_SIZE,
        ..selection.into_request()
    };
    let mut found = fetch(run, request.clone()).await?;
    // Later pages cover the same days, even if midnight passes.
    (request.from, request.to) = (found.from.clone(), found.to.clone());
    while found.more_rows > 0 {
        request.offset = found.rows.len() as u32;
        let page = fetch(run, request.clone()).await?;
        found.more_rows = if page.rows.is_empty() { 0 } else { page.more_rows };
        found.rows.extend(page.rows);
    }
    if csv {
        muster_print::line(usage::csv(&found, &by));
    } else {
        run.output
            .rows(usage::json(&found), &usage::headings(&by), usage::rows(&found, &by));
        run.output.remark(&usage::period(&found));
    }
    Ok(())
}

/// Shows a tenant's history quota (the maximum size of its stored finished jobs), or sets it if `size` is given.
pub(super) async fn history_quota(run: &Run, name: &str, size: Option<u64>) -> Result<(), Failure> {
    let bytes_max = if let Some(bytes_max) = size {
        let request = proto::SetHistoryQuotaRequest {
            name: name.to_owned(),
            bytes_max,
        };
        let set = run.client.set_history_quota(request).await;
        set.map_err(|error| Failure::idempotent(format!("set the history quota of tenant {name:?}"), error))?;
        bytes_max
    } else {
        let failed = |error| Failure::new(format!("get the history quota of tenant {name:?}"), error);
        let client = run.client.with_tenant(name).map_err(failed)?;
        client
            .get_history_quota(proto::GetHistoryQuotaRequest {})
            .await
            .map_err(failed)?
            .bytes_max
    };
    let text = match bytes_max {
        0 => format!("tenant {name} has no history quota"),
        bytes => format!("tenant {name} has a history quota of {}", human::size(bytes)),
    };
    run.output.text(
        json!({ "name": name, "bytes_max": (bytes_max > 0).then_some(bytes_max) }),
        &text,
    );
    Ok(())
}
