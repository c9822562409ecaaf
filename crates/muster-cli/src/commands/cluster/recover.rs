//! `muster cluster recover`: creates a new cluster from a surviving node after a majority of the nodes is permanently
//! lost.

use std::time::{Duration, SystemTime};

use clap::{ArgGroup, Args};
use muster_server::{Inspected, RecoverError, RecoverRequest, Recovered};
use muster_store::LogPosition;
use serde_json::{Value, json};

use crate::commands::Run;
use crate::commands::offline::ConfigFile;
use crate::exit;
use crate::failure::Failure;
use crate::output::human;

/// Creates a single-node cluster from a surviving node, which must be stopped. Its old data directory is kept under another name.
#[derive(Args, Debug)]
#[command(group = ArgGroup::new("what").required(true).args(["lost", "inspect"]))]
pub struct RecoverArgs {
    #[command(flatten)]
    config: ConfigFile,
    /// Id of the surviving node on this machine
    #[arg(long, env = "MUSTER_NODE", value_name = "ID")]
    node: u64,
    /// Ids of all nodes whose data is permanently lost, e.g. 2,3
    #[arg(long, value_delimiter = ',', value_name = "ID,…")]
    lost: Vec<u64>,
    /// The last log position of another surviving node, as printed by --inspect on that node
    #[arg(long, value_name = "ID=TERM.NODE.INDEX", value_parser = survivor)]
    survivor: Vec<(u64, LogPosition)>,
    /// Show this node's log position and state without changing anything
    #[arg(long, conflicts_with_all = ["lost", "survivor", "dry_run"])]
    inspect: bool,
    /// Run all checks and show the result without changing anything
    #[arg(long)]
    dry_run: bool,
}

fn survivor(text: &str) -> Result<(u64, LogPosition), String> {
    let wrong = || {
        format!(
            "{text:?} is not a position like 4=12.2.345678: the node id, then the term, leader id and index of its last log entry"
        )
    };
    let (id, position) = text.split_once('=').ok_or_else(wrong)?;
    let parts: Vec<u64> = position
        .split('.')
        .map(|part| part.parse().map_err(|_| wrong()))
        .collect::<Result<_, _>>()?;
    let [term, node, index] = parts[..] else {
        return Err(wrong());
    };
    Ok((id.parse().map_err(|_| wrong())?, LogPosition { term, node, index }))
}

pub(super) async fn run(run: &Run, args: &RecoverArgs) -> Result<(), Failure> {
    let action = if args.inspect {
        format!("inspect node {}", args.node)
    } else {
        format!("recover the cluster from node {}", args.node)
    };
    let config = args.config.load(&action)?;
    let failed = |error: RecoverError| {
        let code = match error {
            RecoverError::Config(_) => exit::USAGE,
            RecoverError::Data { .. } | RecoverError::Rejected(_) => exit::FAILED,
        };
        Failure::local(&action, error.to_string(), code)
    };
    if args.inspect {
        let found = muster_server::inspect(&config, args.node).await.map_err(failed)?;
        run.output.text(inspected_json(&found), &inspected_text(&found));
        run.output.remark(
            "If several nodes survived, recover the one with the highest log end, comparing the three numbers from left to right.",
        );
        return Ok(());
    }
    let request = RecoverRequest {
        config: &config,
        node: args.node,
        lost: args.lost.clone(),
        others: args.survivor.clone(),
        dry_run: args.dry_run,
    };
    let recovered = muster_server::recover(&request).await.map_err(failed)?;
    let text = recovered_text(&recovered, args);
    run.output.text(recovered_json(&recovered), &text);
    Ok(())
}

fn timestamp(ms: u64) -> String {
    crate::output::json::rfc3339(SystemTime::UNIX_EPOCH + Duration::from_millis(ms)).unwrap_or_default()
}

fn position(LogPosition { term, node, index }: LogPosition) -> String {
    format!("{term}.{node}.{index}")
}

fn inspected_json(found: &Inspected) -> Value {
    json!({
        "node": found.node,
        "cluster": format!("{:032x}", found.cluster),
        "log_end": position(found.log_end),
        "log_index": found.log_end.index,
        "committed_index": found.committed.index,
        "state_as_of": timestamp(found.time_ms),
        "state_hash": format!("{:016x}", found.state_hash),
        "live_jobs": found.live.total(),
        "voters": found.voters,
    })
}

fn inspected_text(found: &Inspected) -> String {
    format!(
        "node {} of cluster {:032x}\n  voters    {:?}\n  log end   {} (term {}, index {})\n  committed at least up to log index {}\n  state     as of {}, {} live jobs, hash {:016x}",
        found.node,
        found.cluster,
        found.voters,
        position(found.log_end),
        found.log_end.term,
        human::count(found.log_end.index),
        human::count(found.committed.index),
        timestamp(found.time_ms),
        human::count(found.live.total()),
        found.state_hash,
    )
}

fn recovered_json(recovered: &Recovered) -> Value {
    json!({
        "found": inspected_json(&recovered.found),
        "cluster": recovered.cluster.map(|id| format!("{id:032x}")),
        "begin_index": recovered.begin_index,
        "kept": recovered.old_data_dir.as_ref().map(|dir| dir.display().to_string()),
        "survivors": recovered.survivors,
        "possibly_lost": possibly_lost(recovered),
    })
}

fn possibly_lost(recovered: &Recovered) -> String {
    let found = &recovered.found;
    format!(
        "entries after index {}, if the lost nodes committed any without this node; this affects only writes acknowledged after {}",
        found.log_end.index,
        timestamp(found.time_ms)
    )
}

fn recovered_text(recovered: &Recovered, args: &RecoverArgs) -> String {
    use std::fmt::Write;
    let found = &recovered.found;
    let mut text = inspected_text(found);
    let uncertain = found.log_end.index.saturating_sub(found.committed.index);
    // Writing to a string cannot fail.
    let _ = write!(
        text,
        "\n  kept      the entire log; this node cannot tell whether the last {} entries were committed\n  may be lost: {}",
        human::count(uncertain),
        possibly_lost(recovered)
    );
    let Some(cluster) = recovered.cluster else {
        text.push_str("\nnothing was changed (--dry-run)");
        return text;
    };
    let _ = write!(
        text,
        "\nnode {} is now the only voter of cluster {cluster:032x}, which starts at log index {}",
        found.node, recovered.begin_index
    );
    if let Some(kept) = &recovered.old_data_dir {
        let _ = write!(text, "\nthe old data directory was moved to {}", kept.display());
    }
    let file = args.config.config.display();
    let _ = write!(
        text,
        "\nnext:\n  1. remove the lost nodes from {file}\n  2. muster server --config {file} --node {}\n  3. check \
         muster cluster status, then add new nodes with previously unused ids",
        found.node
    );
    if !recovered.survivors.is_empty() {
        let _ = write!(
            text,
            "\n  4. stop nodes {:?}, move their data directories aside, and add their machines as new nodes",
            recovered.survivors
        );
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn survivor_option_parses_inspect_output() {
        let end = LogPosition {
            term: 12,
            node: 2,
            index: 345,
        };
        assert_eq!(survivor(&format!("4={}", position(end))), Ok((4, end)));
        for wrong in ["4", "4=1.2", "x=1.2.3", "4=1.2.3.4", "4=1.-2.3"] {
            assert!(survivor(wrong).is_err(), "{wrong:?}");
        }
    }
}
