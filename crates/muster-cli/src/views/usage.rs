//! Formats usage and cost reports, the sources of wasted usage, and prices.

use muster_client::proto::{GetUsageResponse, Prices, UsageDimension, UsageRow, Waste, WasteCause};
use serde_json::{Value, json};

use crate::output::human::{count, size};
use crate::output::message::{instant, optional};

pub(crate) const WASTE: [&str; 7] = ["CAUSE", "TENANT", "KIND", "COUNT", "SLOT HOURS", "BYTES", "COST"];
pub(crate) const PRICES: [&str; 3] = ["UNIT", "PRICE", "CURRENCY"];
const MEASURES: [&str; 8] = [
    "JOBS",
    "ATTEMPTS",
    "SLOT HOURS",
    "PAYLOADS",
    "STORED GIB-DAYS",
    "COST",
    "PER JOB",
    "MONTH (PROJECTED)",
];
const CSV_MEASURES: &str =
    "jobs,attempts,slot_seconds,payload_bytes,stored_byte_days,cost,cost_per_job,projected_cost,currency";
/// The decimal places of a cost in CSV.
const COST_PLACES: usize = 6;
/// The decimal places of a cost per job in CSV. Jobs are priced per million, so this cost needs six more.
const COST_PER_JOB_PLACES: usize = COST_PLACES + 6;

fn heading(dimension: UsageDimension) -> &'static str {
    dimension.as_str_name().trim_start_matches("USAGE_DIMENSION_")
}

fn name(row: &UsageRow, dimension: UsageDimension) -> &str {
    match dimension {
        UsageDimension::Tenant => &row.tenant,
        UsageDimension::Day => &row.day,
        _ => &row.kind,
    }
}

fn currency(report: &GetUsageResponse) -> &str {
    report.prices.as_ref().map_or("", Prices::currency)
}

/// Formats an amount of money with two decimal places, or with six if it is positive and below 0.1.
fn money(amount: f64) -> String {
    let places = if amount > 0.0 && amount < 0.1 { 6 } else { 2 };
    format!("{amount:.places$}")
}

fn hours(seconds: f64) -> String {
    format!("{:.3}", seconds / 3_600.0)
}

/// Describes the date range of a usage report, and the currency of its costs.
pub(crate) fn period(report: &GetUsageResponse) -> String {
    let costs = optional(currency(report)).map(|currency| format!("; costs in {currency}"));
    format!("{} to {} (UTC){}", report.from, report.to, costs.unwrap_or_default())
}

pub(crate) fn headings(by: &[UsageDimension]) -> Vec<&'static str> {
    by.iter().copied().map(heading).chain(MEASURES).collect()
}

/// Returns the table rows of a usage report grouped by `by`, followed by a total if there are several rows.
pub(crate) fn rows(report: &GetUsageResponse, by: &[UsageDimension]) -> Vec<Vec<String>> {
    let cells = |row: &UsageRow| -> Vec<String> {
        let measures = [
            count(row.jobs),
            count(row.attempts),
            hours(row.slot_seconds),
            size(row.payload_bytes),
            format!("{:.3}", row.stored_byte_days / f64::from(1_u32 << 30)),
            money(row.cost),
            money(row.cost_per_job),
            row.projected_cost.map_or_else(|| "-".to_owned(), money),
        ];
        by.iter()
            .map(|dimension| name(row, *dimension).to_owned())
            .chain(measures)
            .collect()
    };
    let mut rows: Vec<_> = report.rows.iter().map(cells).collect();
    if let Some(total) = report.total.as_ref().filter(|_| report.rows.len() > 1) {
        let mut total = cells(total);
        "(total)".clone_into(&mut total[0]);
        rows.push(total);
    }
    rows
}

pub(crate) fn csv(report: &GetUsageResponse, by: &[UsageDimension]) -> String {
    let header = by
        .iter()
        .map(|dimension| heading(*dimension).to_lowercase())
        .chain([CSV_MEASURES.to_owned()]);
    let mut lines = vec![header.collect::<Vec<_>>().join(",")];
    for row in &report.rows {
        let measures = [
            row.jobs.to_string(),
            row.attempts.to_string(),
            row.slot_seconds.to_string(),
            row.payload_bytes.to_string(),
            row.stored_byte_days.to_string(),
            rounded(row.cost, COST_PLACES),
            rounded(row.cost_per_job, COST_PER_JOB_PLACES),
            row.projected_cost.map_or_default(|cost| rounded(cost, COST_PLACES)),
            csv_text(currency(report)),
        ];
        let names = by.iter().map(|dimension| csv_text(name(row, *dimension)));
        lines.push(names.chain(measures).collect::<Vec<_>>().join(","));
    }
    lines.join("\n")
}

/// Formats an amount with at most `places` decimal places, which must be at least 1.
fn rounded(amount: f64, places: usize) -> String {
    let text = format!("{amount:.places$}");
    text.trim_end_matches('0').trim_end_matches('.').to_owned()
}

/// Quotes a cell if necessary, and prefixes an apostrophe if a spreadsheet would evaluate the cell as a formula.
fn csv_text(text: &str) -> String {
    let guard = if text.trim_start().starts_with(['=', '+', '-', '@']) {
        "'"
    } else {
        ""
    };
    if text.contains([',', ';', '"', '\t', '\r', '\n']) {
        format!("\"{guard}{}\"", text.replace('"', "\"\""))
    } else {
        format!("{guard}{text}")
    }
}

pub(crate) fn json(report: &GetUsageResponse) -> Value {
    let row = |row: &UsageRow| {
        json!({
            "tenant": optional(&row.tenant),
            "kind": optional(&row.kind),
            "day": optional(&row.day),
            "jobs": row.jobs,
            "attempts": row.attempts,
            "slot_seconds": row.slot_seconds,
            "payload_bytes": row.payload_bytes,
            "stored_byte_days": row.stored_byte_days,
            "cost": row.cost,
            "cost_per_job": row.cost_per_job,
            "projected_cost": row.projected_cost,
        })
    };
    json!({
        "from": report.from,
        "to": report.to,
        "as_of": instant(report.as_of),
        "prices": report.prices.as_ref().map(prices_json),
        "rows": report.rows.iter().map(row).collect::<Value>(),
        "total": report.total.as_ref().map(row),
    })
}

fn cause(cause: WasteCause) -> String {
    cause.as_str_name().trim_start_matches("WASTE_CAUSE_").to_lowercase()
}

pub(crate) fn waste_row(waste: &Waste) -> Vec<String> {
    vec![
        cause(waste.cause()).replace('_', " "),
        waste.tenant.clone(),
        optional(&waste.kind).unwrap_or("-").to_owned(),
        count(waste.count),
        hours(waste.slot_seconds),
        size(waste.bytes),
        money(waste.cost),
    ]
}

pub(crate) fn waste_json(report: &GetUsageResponse) -> Value {
    let source = |waste: &Waste| {
        json!({
            "cause": cause(waste.cause()),
            "tenant": waste.tenant,
            "kind": optional(&waste.kind),
            "count": waste.count,
            "slot_seconds": waste.slot_seconds,
            "bytes": waste.bytes,
            "cost": waste.cost,
        })
    };
    report.waste.iter().map(source).collect()
}

fn units(prices: &Prices) -> [(&'static str, f64); 5] {
    [
        ("million_jobs", prices.million_jobs()),
        ("million_attempts", prices.million_attempts()),
        ("slot_hour", prices.slot_hour()),
        ("payload_gib", prices.payload_gib()),
        ("stored_gib_day", prices.stored_gib_day()),
    ]
}

pub(crate) fn price_rows(prices: &Prices) -> Vec<Vec<String>> {
    let row =
        |(unit, price): (&str, f64)| vec![unit.replace('_', "-"), price.to_string(), prices.currency().to_owned()];
    units(prices).map(row).into()
}

pub(crate) fn prices_json(prices: &Prices) -> Value {
    let mut value = json!({ "currency": optional(prices.currency()) });
    for (unit, price) in units(prices) {
        value[unit] = json!(price);
    }
    value
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn csv_cells_are_never_formulas() {
        let row = UsageRow {
            tenant: "-A1".to_owned(),
            kind: "=SUM(1,\"2\")".to_owned(),
            jobs: 1_200,
            cost: 0.5,
            ..UsageRow::default()
        };
        let report = GetUsageResponse {
            rows: vec![row],
            ..GetUsageResponse::default()
        };
        let csv = csv(&report, &[UsageDimension::Tenant, UsageDimension::Kind]);
        let row = r#"'-A1,"'=SUM(1,""2"")",1200,0,0,0,0,0.5,0,,"#;
        assert_eq!(csv, format!("tenant,kind,{CSV_MEASURES}\n{row}"));
    }

    #[test]
    fn small_amounts_keep_their_digits() {
        assert_eq!([0.0, 0.000_25, 12.345_6].map(money), ["0.00", "0.000250", "12.35"]);
    }
}
