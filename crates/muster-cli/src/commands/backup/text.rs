//! Formats the results of the backup commands as text and JSON.

use std::time::{Duration, SystemTime};

use muster_client::{BackupInfo, BackupStatus};
use muster_object_storage::{Catalog, Listed, Pruned, Restored, Verified, is_read_only};
use serde_json::{Value, json};

use crate::commands::offline::ConfigFile;
use crate::output::human;

pub(super) const LIST: [&str; 8] = [
    "BACKUP",
    "CREATED",
    "NODE",
    "LOG INDEX",
    "STATE AS OF",
    "LIVE JOBS",
    "SIZE",
    "SIGNED BY",
];

pub(super) fn created_json(backup: &BackupInfo) -> Value {
    json!({
        "id": backup.id,
        "log_index": backup.log_index,
        "state_hash": format!("{:016x}", backup.state_hash),
        "files": backup.files,
        "bytes": backup.bytes,
        "new_files": backup.new_files,
        "new_bytes": backup.new_bytes,
        "live_jobs": backup.live_jobs,
        "took_ms": backup.took.as_millis() as u64,
        "signed_by": backup.signed_by,
    })
}

pub(super) fn created_text(backup: &BackupInfo) -> String {
    format!(
        "backup {}\n  contains  {} live jobs, up to log index {}\n  size      {} in {} files, of which {} in {} files \
         were uploaded\n  took      {}\n  signed by {}",
        backup.id,
        human::count(backup.live_jobs),
        human::count(backup.log_index),
        human::size(backup.bytes),
        backup.files,
        human::size(backup.new_bytes),
        backup.new_files,
        human::duration(backup.took),
        backup.signed_by.as_deref().unwrap_or("no key"),
    )
}

pub(super) fn status_json(status: &BackupStatus) -> Value {
    let millis = |length: Option<Duration>| length.map(|length| length.as_millis() as u64);
    json!({
        "node_id": status.node_id,
        "location": status.location,
        "signed_by": status.signed_by,
        "encrypted_to": status.encrypted_to,
        "running": status.running,
        "last_id": status.last_id,
        "last_finished": status.last_finished.and_then(crate::output::json::rfc3339),
        "last_log_index": status.last_log_index,
        "last_bytes": status.last_bytes,
        "last_new_bytes": status.last_new_bytes,
        "last_took_ms": millis(status.last_took),
        "error": status.error,
        "interval_ms": millis(status.interval),
        "archive": status.archive.as_ref().map(|archive| json!({
            "active": archive.active,
            "archived_index": archive.archived_index,
            "lag_entries": archive.lag_entries,
            "lag_ms": millis(Some(archive.lag)),
            "last_sent": archive.last_sent.and_then(crate::output::json::rfc3339),
            "gaps": archive.gaps,
            "error": archive.error,
        })),
    })
}

pub(super) fn status_text(status: &BackupStatus) -> String {
    let Some(location) = &status.location else {
        return format!(
            "node {}: backups are not configured; cluster.toml has no [backup] url, or this is a read-only copy",
            status.node_id
        );
    };
    let now = SystemTime::now();
    let last = status.last_id.as_ref().map_or_else(
        || "none".to_owned(),
        |id| format!("{id}, {}", human::relative(status.last_finished, now)),
    );
    let next = match (status.running, status.interval) {
        (true, _) => "in progress".to_owned(),
        (false, Some(interval)) => format!("every {}", human::duration(interval)),
        (false, None) => "on demand".to_owned(),
    };
    let archive = match &status.archive {
        None => "off".to_owned(),
        Some(archive) if archive.active => format!(
            "up to log index {}, {} entries behind, last upload {}, {} gaps",
            human::count(archive.archived_index),
            human::count(archive.lag_entries),
            human::relative(archive.last_sent, now),
            archive.gaps
        ),
        Some(archive) => format!(
            "run by another node; last known log index {}",
            human::count(archive.archived_index)
        ),
    };
    let errors = [
        &status.error,
        &status.archive.as_ref().and_then(|archive| archive.error.clone()),
    ];
    let errors: Vec<_> = errors
        .into_iter()
        .flatten()
        .map(|error| format!("\nerror     {error}"))
        .collect();
    let errors = errors.concat();
    let encrypted = status
        .encrypted_to
        .as_ref()
        .map_or_else(|| "no".to_owned(), |key| format!("with public key {key}"));
    format!(
        "reported by node {}\nlocation  {location}\nsigned by {}\nencrypted {encrypted}\nbackups   {next}\n\
         last      {last}\narchive   {archive}{errors}",
        status.node_id,
        status.signed_by.as_deref().unwrap_or("no key"),
    )
}

pub(super) fn listed_row(listed: &Listed) -> Vec<String> {
    match &listed.manifest {
        Ok((manifest, signed_by)) => vec![
            listed.id.clone(),
            format!("{:.0}", manifest.created),
            manifest.node.to_string(),
            human::count(manifest.position.index),
            timestamp(manifest.time_of_day()),
            human::count(manifest.jobs.total()),
            human::size(manifest.bytes),
            signed_by.map_or_else(|| "unsigned".to_owned(), |key| key.to_string()[..12].to_owned()),
        ],
        Err(error) => {
            let mut row = vec![listed.id.clone()];
            row.extend(std::iter::repeat_n("-".to_owned(), LIST.len() - 2));
            row.push(error.to_string());
            row
        }
    }
}

fn timestamp(ms: u64) -> String {
    crate::output::json::rfc3339(SystemTime::UNIX_EPOCH + Duration::from_millis(ms)).unwrap_or_default()
}

pub(super) fn archive_text(catalog: &Catalog) -> String {
    let (Some(first), Some(last)) = (catalog.segments.first(), catalog.archive_end()) else {
        return "no archived log\n".to_owned();
    };
    let bytes = catalog.segments.iter().map(|segment| segment.bytes).sum();
    format!(
        "archived log: entries {} to {} in {} objects, {}\n",
        human::count(first.first),
        human::count(last),
        human::count(catalog.segments.len() as u64),
        human::size(bytes),
    )
}

pub(super) fn catalog_json(cluster: u128, catalog: &Catalog) -> Value {
    let backup = |listed: &Listed| match &listed.manifest {
        Ok((manifest, signed_by)) => json!({
            "id": listed.id,
            "created": manifest.created.to_string(),
            "node": manifest.node,
            "log_index": manifest.position.index,
            "term": manifest.position.term,
            "state_as_of": timestamp(manifest.time_of_day()),
            "state_hash": format!("{:016x}", manifest.state_hash),
            "jobs": manifest.jobs,
            "files": manifest.files.len(),
            "bytes": manifest.bytes,
            "version": manifest.version,
            "signed_by": signed_by,
            "encrypted_to": manifest.encrypted_to,
            "error": Value::Null,
        }),
        Err(error) => json!({ "id": listed.id, "error": error.to_string() }),
    };
    json!({
        "cluster": format!("{cluster:032x}"),
        "backups": catalog.backups.iter().map(backup).collect::<Vec<_>>(),
        "archive": {
            "first_index": catalog.segments.first().map(|segment| segment.first),
            "last_index": catalog.archive_end(),
            "objects": catalog.segments.len(),
            "bytes": catalog.segments.iter().map(|segment| segment.bytes).sum::<u64>(),
        },
    })
}

pub(super) fn verified_json(verified: &Verified) -> Value {
    json!({
        "cluster": format!("{:032x}", verified.manifest.cluster),
        "id": verified.manifest.id,
        "log_index": verified.manifest.position.index,
        "state_hash": format!("{:016x}", verified.manifest.state_hash),
        "files": verified.manifest.files.len(),
        "bytes": verified.manifest.bytes,
        "rows": verified.rows,
        "ended_jobs": verified.ended,
        "signed_by": verified.signed_by,
        "archive_objects": verified.segments,
        "archive_entries": verified.entries,
        "reaches_index": verified.reaches,
        "later_backups_met": verified.met,
        "large_payloads": verified.payloads,
        "large_payloads_checked": verified.payloads_checked,
    })
}

pub(super) fn verified_text(verified: &Verified) -> String {
    let manifest = &verified.manifest;
    let count = human::count(verified.payloads);
    let (verdict, payloads) = match verified.payloads {
        0 => ("is intact", String::new()),
        _ if verified.payloads_checked => (
            "is intact",
            format!("\n  payloads  {count} large payloads read back and checked"),
        ),
        _ => (
            "is readable, but its large payloads were not checked",
            format!("\n  payloads  its jobs refer to {count} large payloads; to check them, add --payloads-url"),
        ),
    };
    format!(
        "backup {} {verdict}\n  files     {} in {} files, all matching their hashes\n  state     read {} rows and {} finished jobs; state hash {:016x} at log index {}\n  archive   {} consecutive entries in {} objects, up to log index {}; covers {} later backups{payloads}\n  signed by {}",
        manifest.id,
        human::size(manifest.bytes),
        manifest.files.len(),
        human::count(verified.rows),
        human::count(verified.ended),
        manifest.state_hash,
        human::count(manifest.position.index),
        human::count(verified.entries),
        human::count(verified.segments),
        human::count(verified.reaches),
        verified.met,
        verified
            .signed_by
            .map_or_else(|| "no key".to_owned(), |key| key.to_string()),
    )
}

pub(super) fn restored_json(restored: &Restored) -> Value {
    json!({
        "from_cluster": format!("{:032x}", restored.from_cluster),
        "backup": restored.backup.id,
        "replayed_entries": restored.replayed,
        "log_index": restored.position.index,
        "term": restored.position.term,
        "state_as_of": timestamp(restored.time_of_day),
        "state_hash": format!("{:016x}", restored.state_hash),
        "jobs": restored.jobs,
        "archive_end": restored.archive_end,
        "missing": restored.missing(),
        "cluster": format!("{:032x}", restored.cluster),
        "begin_index": restored.begin_index,
        "nodes": restored.nodes.iter().map(|node| json!({
            "node": node.node,
            "data": node.data.display().to_string(),
        })).collect::<Vec<_>>(),
    })
}

pub(super) fn restored_text(restored: &Restored, config: &ConfigFile, rest: &[u64]) -> String {
    use std::fmt::Write;
    let jobs = &restored.jobs;
    let mut text = format!(
        "restored from backup {} of cluster {:032x} and {} entries of archived log\n  state     as of {}, log index {}, hash {:016x}\n  live jobs {} scheduled, {} blocked, {} available, {} running (now waiting again), {} retrying\n  missing   {}\n  cluster   {:032x} ({}), starting at log index {}\n",
        restored.backup.id,
        restored.from_cluster,
        human::count(restored.replayed),
        timestamp(restored.time_of_day),
        human::count(restored.position.index),
        restored.state_hash,
        human::count(jobs.scheduled),
        human::count(jobs.blocked.unwrap_or(0)),
        human::count(jobs.available),
        human::count(jobs.running),
        human::count(jobs.retrying),
        restored.missing(),
        restored.cluster,
        if is_read_only(restored.cluster) {
            "new, read-only"
        } else {
            "new"
        },
        restored.begin_index,
    );
    let file = config.config.display();
    for node in &restored.nodes {
        // Writing to a string cannot fail.
        let _ = writeln!(text, "  node {}    {}", node.node, node.data.display());
    }
    if !rest.is_empty() {
        text.push_str("next, run these commands on the other nodes' machines, with the same --url and keys:\n");
        for node in rest {
            let _ = writeln!(
                text,
                "  muster backup restore --config {file} --node {node} --from-cluster {:032x} --at {} --cluster-id {:032x} --begin-index {}",
                restored.from_cluster, restored.position.index, restored.cluster, restored.begin_index
            );
        }
    }
    text.push_str("then start the nodes:\n");
    let nodes = restored.nodes.iter().map(|node| node.node).chain(rest.iter().copied());
    for node in nodes {
        let _ = writeln!(text, "  muster server --config {file} --node {node}");
    }
    text.trim_end().to_owned()
}

pub(super) fn pruned_json(cluster: u128, pruned: &Pruned, dry_run: bool) -> Value {
    json!({
        "cluster": format!("{cluster:032x}"),
        "dry_run": dry_run,
        "removed": pruned.backups,
        "kept": pruned.kept,
        "files": pruned.files,
        "archive_objects": pruned.segments,
        "bytes": pruned.bytes,
    })
}

pub(super) fn pruned_text(pruned: &Pruned, dry_run: bool) -> String {
    format!(
        "{} {} backup(s), {} files and {} log archive objects, {} in total; {} backup(s) retained{}",
        if dry_run { "would remove" } else { "removed" },
        pruned.backups.len(),
        human::count(pruned.files),
        human::count(pruned.segments),
        human::size(pruned.bytes),
        pruned.kept.len(),
        pruned
            .backups
            .iter()
            .map(|id| format!("\n  {id}"))
            .collect::<Vec<_>>()
            .concat(),
    )
}
