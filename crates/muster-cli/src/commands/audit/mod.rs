//! `muster audit …`: lists, exports and verifies the audit log, and sets its retention.

mod file;

use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use clap::{Args, Subcommand, ValueEnum};
use muster_client::{AuditChecked, AuditInfo, AuditRecord, AuditSearch};
use serde_json::json;

use crate::commands::Run;
use crate::failure::Failure;
use crate::input::parse;
use crate::output::human;
use crate::output::lines::LineWriter;

/// The maximum number of audit records to request per call.
const PAGE_SIZE: u32 = 1_000;

/// Subcommands for the audit log.
#[derive(Debug, Subcommand)]
pub enum Verb {
    /// List audit records, newest first: setting changes, cancellations, redrives, purges, payload reads and denied calls
    List {
        #[command(flatten)]
        which: Which,
        /// Maximum number of records to list
        #[arg(long, default_value_t = 50, value_parser = clap::value_parser!(u32).range(1..))]
        limit: u32,
    },
    /// Export the audit log, oldest record first
    Export {
        /// File to create [default: standard output]
        file: Option<PathBuf>,
        #[command(flatten)]
        which: Which,
        /// Export format: JSON Lines, or CSV for spreadsheets
        #[arg(long, value_enum, default_value = "jsonl")]
        format: ExportFormat,
    },
    /// Verify that no record has been modified or removed, in the cluster or in an export
    Verify {
        /// A file that `muster audit export` wrote as JSON lines; no cluster is needed [default: the cluster's records]
        file: Option<PathBuf>,
        /// Accept missing record numbers, as in an export that was filtered; the removal of a record then goes undetected
        #[arg(long, requires = "file")]
        allow_gaps: bool,
        /// Skip leading records that were written before the upgrade to release 0.3, which only the cluster can verify
        #[arg(long, requires = "file")]
        skip_old: bool,
        /// Also check a record that you saved earlier: its number and hash, as printed by `verify`
        #[arg(long, value_parser = known, value_name = "NUMBER:HASH")]
        known: Option<(u64, String)>,
    },
    /// Show the size and retention of the audit log
    Show,
    /// Set the retention of the audit log, e.g. --keep 365d; omitted options are unchanged
    #[command(group(clap::ArgGroup::new("change").required(true).multiple(true).args(["keep", "bytes_max"])))]
    Set {
        /// How long to retain records, from 1d to 3650d
        #[arg(long, value_parser = parse::duration, value_name = "DURATION")]
        keep: Option<Duration>,
        /// Maximum size of the log, e.g. 2GiB; the oldest records are deleted first
        #[arg(long, allow_negative_numbers = true, value_parser = parse::bytes, value_name = "SIZE")]
        bytes_max: Option<u64>,
    },
}

/// A filter for audit records. `--tenant` restricts it to records about that tenant.
#[derive(Args, Debug)]
pub struct Which {
    /// Only calls by this caller: a key's name or id, or a token's name or subject
    #[arg(long, value_name = "KEY")]
    by: Option<String>,
    /// Only calls of this API method, e.g. PauseQueue
    #[arg(long, value_name = "CALL")]
    action: Option<String>,
    /// Only records about this object, such as a queue, kind, job or node
    #[arg(long)]
    object: Option<String>,
    /// Only records at or after this time: a timestamp such as 2026-01-31T08:00:00Z, or an age such as 2h
    #[arg(long, value_parser = parse::past)]
    after: Option<SystemTime>,
    /// Only records before this time: a timestamp or an age
    #[arg(long, value_parser = parse::past)]
    before: Option<SystemTime>,
}

impl Which {
    fn search(self, run: &Run) -> AuditSearch {
        AuditSearch {
            tenant: run.global.tenant.clone().unwrap_or_default(),
            caller: self.by.unwrap_or_default(),
            action: self.action.unwrap_or_default(),
            object: self.object.unwrap_or_default(),
            from: self.after,
            before: self.before,
            ..AuditSearch::default()
        }
    }
}

/// The file format of an export.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum ExportFormat {
    /// One JSON object per line.
    Jsonl,
    /// One comma-separated record per line.
    Csv,
}

fn known(text: &str) -> Result<(u64, String), String> {
    let parts = text.split_once(':').and_then(|(number, hash)| {
        let is_hash = hash.len() == 64 && hash.bytes().all(|byte| byte.is_ascii_hexdigit());
        Some((
            number.parse().ok().filter(|number| *number > 0 && is_hash)?,
            hash.to_ascii_lowercase(),
        ))
    });
    parts.ok_or_else(|| "expected a record number, a colon and a hash of 64 hexadecimal digits".to_owned())
}

pub(super) async fn run(run: &Run, verb: Verb) -> Result<(), Failure> {
    match verb {
        Verb::List { which, limit } => list(run, which.search(run), limit).await,
        Verb::Export { file, which, format } => {
            let mut lines = LineWriter::open("export the audit log", file.as_deref())?;
            export(run, which.search(run), format, &mut lines).await?;
            lines.finish()
        }
        Verb::Verify { file: None, known, .. } => verify(run, known).await,
        Verb::Verify {
            file: Some(path),
            known,
            allow_gaps,
            skip_old,
        } => file::verify(
            run.output,
            &path,
            &file::Rules {
                known,
                allow_gaps,
                skip_old,
            },
        ),
        Verb::Show => {
            let info = run.client.audit_log().await;
            show(run, &info.map_err(|error| Failure::new("show the audit log", error))?);
            Ok(())
        }
        Verb::Set { keep, bytes_max } => {
            let info = run.client.set_audit(keep, bytes_max).await.map_err(|error| {
                Failure::new("set the audit log retention", error).if_unknown("it is safe to retry the command")
            });
            show(run, &info?);
            Ok(())
        }
    }
}

async fn list(run: &Run, mut search: AuditSearch, limit: u32) -> Result<(), Failure> {
    let mut records: Vec<AuditRecord> = Vec::new();
    loop {
        search.page_size = (limit - records.len() as u32).min(PAGE_SIZE);
        let page = run.client.audit(&search).await;
        let page = page.map_err(|error| Failure::new("list the audit log", error))?;
        records.extend(page.records);
        search.after = page.next;
        if page.next == 0 || records.len() as u32 >= limit {
            break;
        }
    }
    let rows = records.iter().map(row).collect();
    run.output.rows(json!(records), &HEADINGS, rows);
    Ok(())
}

async fn export(
    run: &Run,
    mut search: AuditSearch,
    format: ExportFormat,
    lines: &mut LineWriter,
) -> Result<(), Failure> {
    (search.oldest_first, search.page_size) = (true, PAGE_SIZE);
    if format == ExportFormat::Csv {
        lines.write(&COLUMNS.join(","))?;
    }
    loop {
        let page = run.client.audit(&search).await;
        let page = page.map_err(|error| Failure::new("read the audit log", error))?;
        for record in &page.records {
            lines.write(&match format {
                ExportFormat::Jsonl => json!(record).to_string(),
                ExportFormat::Csv => csv(record),
            })?;
        }
        search.after = page.next;
        if page.next == 0 || lines.is_closed() {
            return Ok(());
        }
    }
}

async fn verify(run: &Run, known: Option<(u64, String)>) -> Result<(), Failure> {
    let failed = |error| Failure::new("verify the audit log", error);
    let wrong = |what: String| Failure::not_applied("verify the audit log", what);
    let info = run.client.audit_log().await.map_err(failed)?;
    let mut checked: Option<AuditChecked> = None;
    loop {
        let part = run.client.verify_audit(checked.as_ref()).await.map_err(failed)?;
        if !part.fault.is_empty() {
            return Err(wrong(part.fault));
        }
        let more = part.more;
        checked = Some(part);
        if !more {
            break;
        }
    }
    let AuditChecked { number, hash, .. } = checked.unwrap_or_default();
    if let Some((known, expected)) = known {
        let search = AuditSearch {
            oldest_first: true,
            page_size: 1,
            after: known - 1,
            ..AuditSearch::default()
        };
        let found = run.client.audit(&search).await.map_err(failed)?.records.pop();
        match found.filter(|record| record.number == known) {
            Some(record) if record.hash == expected => {}
            Some(_) => {
                return Err(wrong(format!(
                    "record {known} does not match the hash given with --known"
                )));
            }
            None => {
                return Err(wrong(format!(
                    "record {known} was not found; the oldest retained record is {}",
                    info.first
                )));
            }
        }
    }
    let count = (number + 1).saturating_sub(info.first);
    let value = json!({ "records": count, "last": number, "hash": hash });
    let text = format!(
        "Verified the hash chain of {} record(s). Store the last record's number and hash outside the cluster:\n{number}:{hash}",
        human::count(count)
    );
    run.output.text(value, &text);
    Ok(())
}

fn show(run: &Run, info: &AuditInfo) {
    let keep = info.keep.unwrap_or_default();
    let value = json!({
        "first": info.first,
        "last": info.last,
        "hash": info.hash,
        "keep_seconds": keep.as_secs(),
        "bytes_max": info.bytes_max,
        "bytes": info.bytes,
    });
    let text = format!(
        "records    {}, up to number {}\nretention  {}\nmax size   {}\nsize       {}",
        human::count((info.last + 1).saturating_sub(info.first)),
        info.last,
        human::duration(keep),
        human::size(info.bytes_max),
        human::size(info.bytes)
    );
    run.output.text(value, &text);
}

const HEADINGS: [&str; 7] = ["TIME", "BY", "FROM", "ACTION", "TENANT", "OBJECT", "OUTCOME"];

fn row(record: &AuditRecord) -> Vec<String> {
    let or_dash = |text: &str| human::shorten(if text.is_empty() { "-" } else { text }, 50);
    let outcome = if record.refused.is_empty() {
        "done"
    } else {
        &record.refused
    };
    vec![
        time(record),
        or_dash(&record.caller),
        or_dash(&record.address),
        or_dash(&record.action),
        or_dash(&record.tenant),
        or_dash(&record.object),
        match record.count {
            0 | 1 => outcome.to_owned(),
            count => format!("{outcome}, {} times", human::count(count.into())),
        },
    ]
}

fn time(record: &AuditRecord) -> String {
    record.at.and_then(crate::output::json::rfc3339).unwrap_or_default()
}

const COLUMNS: [&str; 17] = [
    "number",
    "at",
    "caller",
    "key_id",
    "address",
    "action",
    "tenant",
    "object",
    "refused",
    "count",
    "request",
    "request_id",
    "log_index",
    "hash",
    "issuer",
    "subject",
    "previous_hash",
];

fn csv(record: &AuditRecord) -> String {
    let cells: [&str; 17] = [
        &record.number.to_string(),
        &time(record),
        &record.caller,
        &record.key_id,
        &record.address,
        &record.action,
        &record.tenant,
        &record.object,
        &record.refused,
        &record.count.to_string(),
        &record.request,
        &record.request_id,
        &record.log_index.to_string(),
        &record.hash,
        &record.issuer,
        &record.subject,
        &record.previous_hash,
    ];
    cells.map(cell).join(",")
}

/// Quotes a CSV field as in RFC 4180. Text that a spreadsheet would interpret as a formula is prefixed with an
/// apostrophe.
fn cell(text: &str) -> String {
    let text = if text.starts_with(['=', '+', '-', '@', '\t', '\r']) {
        format!("'{text}")
    } else {
        text.to_owned()
    };
    if text.contains(['"', ',', '\n', '\r']) {
        format!("\"{}\"", text.replace('"', "\"\""))
    } else {
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn csv_cells_are_quoted_and_formulas_escaped() {
        for (text, expected) in [
            ("mail", "mail"),
            ("a,b", "\"a,b\""),
            ("say \"hi\"", "\"say \"\"hi\"\"\""),
            ("=1+1", "'=1+1"),
        ] {
            assert_eq!(cell(text), expected);
        }
    }

    #[test]
    fn known_record_requires_number_and_hash() {
        let hash = "0A".repeat(32);
        assert_eq!(known(&format!("17:{hash}")), Ok((17, "0a".repeat(32))));
        for wrong in ["", "17", "17:00", &format!("0:{hash}"), &format!("x:{hash}")] {
            assert!(known(wrong).is_err(), "{wrong}");
        }
    }
}
