//! `muster log dump`: prints entries of a stopped node's log.

use std::collections::BTreeMap;
use std::io::{ErrorKind, Write};
use std::ops::ControlFlow;
use std::path::PathBuf;

use clap::Args;
use muster_core::Command;
use muster_store::codec::decode_batch;
use muster_store::{EntryKind, LogEntry, dump_log};
use serde::Serialize;
use serde_json::json;
use serde_json::ser::Formatter;

use crate::args::OutputFormat;

/// `muster log dump`.
#[derive(Args, Clone, Debug)]
pub struct DumpArgs {
    /// Data directory of a stopped node
    #[arg(long, value_name = "DIR")]
    pub data: PathBuf,
    /// First log index to print
    #[arg(long, default_value_t = 0, value_name = "INDEX")]
    pub from: u64,
    /// Last log index to print
    #[arg(long, default_value_t = u64::MAX, hide_default_value = true, value_name = "INDEX")]
    pub to: u64,
    /// Output format: a table with one line per entry, or one JSON object per entry with all its commands
    #[arg(long, short = 'o', value_enum, default_value = "table", value_name = "FORMAT")]
    pub output: OutputFormat,
}

/// Runs `muster log dump`: prints a stopped node's Raft log entries and returns the exit code: 0 on success, 1 if an
/// entry cannot be read, and 4 if the directory cannot be opened.
pub fn dump(args: &DumpArgs) -> u8 {
    let mut out = std::io::BufWriter::new(std::io::stdout().lock());
    let mut failed = None;
    let mut seen = 0_u64;
    if args.output == OutputFormat::Table {
        // If the reader has closed the pipe, writing the first entry detects it.
        let _ = writeln!(
            out,
            "{:>10} {:>6} {:>6} {:>10}  CONTENT",
            "INDEX", "TERM", "LEADER", "BYTES"
        );
    }
    let dumped = dump_log(&args.data, args.from, args.to, &mut |entry| {
        seen += 1;
        let text = match args.output {
            OutputFormat::Table => line(&entry),
            OutputFormat::Json => object(&entry),
        };
        let written = writeln!(out, "{}", muster_print::escape_line(&text));
        match written {
            Ok(()) => ControlFlow::Continue(()),
            Err(error) => {
                failed = Some(error);
                ControlFlow::Break(())
            }
        }
    });
    let flushed = out.flush();
    match failed.or(flushed.err()) {
        Some(error) if error.kind() != ErrorKind::BrokenPipe => {
            muster_print::remark(format_args!("muster log dump: writing the output: {error}"));
            return 1;
        }
        _ => {}
    }
    match dumped {
        Ok(()) => 0,
        Err(error) => {
            muster_print::remark(format_args!("muster log dump: {}: {error}", args.data.display()));
            if seen > 0 || error.is_damage() { 1 } else { 4 }
        }
    }
}

fn line(entry: &LogEntry) -> String {
    let at = entry.position;
    let content = match entry.kind {
        EntryKind::Blank => "blank: first entry of a new leader".to_owned(),
        EntryKind::Membership => "membership".to_owned(),
        EntryKind::Commands => match decode_batch(&entry.data) {
            Ok(batch) => {
                let counts = counts(&batch.commands);
                let counts = counts.iter().map(|(name, count)| format!("{name} {count}"));
                format!(
                    "stamped {}: {}",
                    stamp(batch.stamped_at),
                    counts.collect::<Vec<_>>().join(", ")
                )
            }
            Err(error) => format!("UNREADABLE: {error}"),
        },
    };
    format!(
        "{:>10} {:>6} {:>6} {:>10}  {content}",
        at.index,
        at.term,
        at.node,
        entry.data.len()
    )
}

/// Formats an entry as a JSON object on one line.
fn object(entry: &LogEntry) -> String {
    let at = entry.position;
    let mut object = json!({"index": at.index, "term": at.term, "leader": at.node, "bytes": entry.data.len()});
    let mut commands = None;
    match entry.kind {
        EntryKind::Blank => object["kind"] = "blank".into(),
        EntryKind::Membership => object["kind"] = "membership".into(),
        EntryKind::Commands => {
            object["kind"] = "commands".into();
            match decode_batch(&entry.data)
                .map_err(|error| error.to_string())
                .and_then(|batch| {
                    let text = in_json(&batch.commands)?;
                    Ok((batch.stamped_at, text))
                }) {
                Ok((stamped_at, text)) => {
                    object["stamped_at"] = stamp(stamped_at).into();
                    commands = Some(text);
                }
                Err(error) => object["error"] = error.into(),
            }
        }
    }
    let mut text = object.to_string();
    if let Some(commands) = commands {
        text.truncate(text.len() - 1);
        text.push_str(",\"commands\":");
        text.push_str(&commands);
        text.push('}');
    }
    text
}

/// A JSON formatter that writes ids and bytes as hexadecimal strings. Most parsers lose digits of 128-bit numbers, and
/// arrays of bytes are hard to read.
struct Hex;

impl Formatter for Hex {
    fn write_u128<W: ?Sized + Write>(&mut self, writer: &mut W, value: u128) -> std::io::Result<()> {
        write!(writer, "\"{value:032x}\"")
    }

    fn write_byte_array<W: ?Sized + Write>(&mut self, writer: &mut W, value: &[u8]) -> std::io::Result<()> {
        write!(writer, "\"{}\"", hex::encode(value))
    }
}

fn in_json(commands: &[Command]) -> Result<String, String> {
    let mut out = Vec::new();
    let mut serializer = serde_json::Serializer::with_formatter(&mut out, Hex);
    commands.serialize(&mut serializer).map_err(|error| error.to_string())?;
    String::from_utf8(out).map_err(|error| error.to_string())
}

fn counts(commands: &[Command]) -> BTreeMap<String, usize> {
    let mut counts = BTreeMap::new();
    for command in commands {
        let text = format!("{command:?}");
        let name = text.split([' ', '(', '{']).next().unwrap_or_default();
        *counts.entry(name.to_owned()).or_insert(0) += 1;
    }
    counts
}

/// Formats milliseconds since the Unix epoch as an RFC 3339 timestamp.
fn stamp(at: u64) -> String {
    let stamp = i64::try_from(at)
        .ok()
        .and_then(|at| jiff::Timestamp::from_millisecond(at).ok());
    stamp.map_or_else(|| at.to_string(), |stamp| stamp.to_string())
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use muster_core::{CommandBatch, JobId};
    use muster_store::LogPosition;
    use muster_store::codec::encode_batch;

    use super::*;

    #[test]
    fn formats_entry_as_line_and_as_json() {
        let batch = CommandBatch {
            stamped_at: 1_700_000_000_000,
            commands: vec![
                Command::Tick,
                Command::Cancel {
                    tenant: "default".into(),
                    job: JobId(0xabc),
                },
                Command::Tick,
            ],
            memory: None,
        };
        let entry = |kind, data| LogEntry {
            position: LogPosition {
                term: 3,
                node: 2,
                index: 17,
            },
            kind,
            data,
        };
        let commands = entry(EntryKind::Commands, encode_batch(&batch).unwrap());
        let text = line(&commands);
        assert!(
            text.contains("17") && text.ends_with("stamped 2023-11-14T22:13:20Z: Cancel 1, Tick 2"),
            "{text}"
        );
        let value: serde_json::Value = serde_json::from_str(&object(&commands)).unwrap();
        assert_eq!(value["index"], 17);
        assert_eq!(value["commands"][1]["Cancel"]["job"], format!("{:032x}", 0xabc));
        let broken = entry(EntryKind::Commands, Bytes::from_static(b"\x01\x00nonsense"));
        assert!(line(&broken).contains("UNREADABLE"), "{}", line(&broken));
        let value: serde_json::Value = serde_json::from_str(&object(&broken)).unwrap();
        assert!(value["error"].is_string());
        assert!(line(&entry(EntryKind::Blank, Bytes::new())).contains("blank"));
    }
}
