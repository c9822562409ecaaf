//! `muster backup …`: creates, lists, verifies, restores and prunes backups, and generates their keys.

mod text;

use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::{ArgGroup, Args, Subcommand};
use muster_client::{Client, MemberInfo};
use muster_object_storage::{At, Catalog, DecryptKey, Location, Payloads, RestoreRequest, Retention, SigningKey};
use serde_json::{Value, json};

use self::text::{
    LIST, archive_text, catalog_json, created_json, created_text, listed_row, pruned_json, pruned_text, restored_json,
    restored_text, status_json, status_text, verified_json, verified_text,
};
use crate::commands::Run;
use crate::commands::offline::{Bar, Purpose, Source, cluster_id, failed};
use crate::exit;
use crate::failure::Failure;
use crate::input::global::Format;
use crate::input::parse;

/// The timeout for requesting the backup status from the leader, after another node has already reported its own.
const LEADER_TIMEOUT: Duration = Duration::from_secs(3);
/// The progress bar's label while the backups in a location are listed, which is the first step of every operation on
/// it.
const LISTING: &str = "listing backups";

/// Subcommands for backups.
#[derive(Debug, Subcommand)]
pub enum Verb {
    /// Create a backup of the running cluster now
    Create,
    /// Show the latest backup, the lag of the log archive, and the last error
    Status,
    /// List the backups and the archived log in a backup location; does not require a running cluster
    List(Source),
    /// Verify that a backup and the log archived after it can be restored; does not require a running cluster
    Verify(VerifyArgs),
    /// Restore a backup into the data directories of a new cluster; run this on each node's machine
    Restore(RestoreArgs),
    /// Delete old backups
    Prune(PruneArgs),
    /// Create a key that signs backups, and print the public key that verifies them
    Keygen {
        /// The file to write; the public key goes to FILE.pub
        file: PathBuf,
        /// Create a decryption key instead; backups are encrypted with its public key
        #[arg(long)]
        encryption: bool,
    },
}

/// Keys for reading encrypted backups.
#[derive(Args, Debug)]
struct Decryption {
    /// Private key file for encrypted backups; can be repeated
    #[arg(long, value_name = "FILE")]
    decrypt_key: Vec<PathBuf>,
}

impl Decryption {
    fn apply_to(&self, location: Location) -> muster_object_storage::Result<Location> {
        let mut keys = Vec::new();
        for file in &self.decrypt_key {
            keys.extend(DecryptKey::load(file)?);
        }
        Ok(location.decrypting_with(keys))
    }
}

/// `muster backup verify`
#[derive(Args, Debug)]
pub struct VerifyArgs {
    /// Name of the backup [default: the newest]
    backup: Option<String>,
    #[command(flatten)]
    source: Source,
    #[command(flatten)]
    decryption: Decryption,
    /// Directory with enough free space to unpack the backup [default: the system's temporary directory]
    #[arg(long, value_name = "DIR")]
    scratch: Option<PathBuf>,
    /// Location of the large payloads that the backup's jobs refer to [default: `url` of [payloads] in the configuration]
    #[arg(long, value_name = "URL")]
    payloads_url: Option<String>,
}

/// `muster backup restore`
#[derive(Args, Debug)]
#[command(group = ArgGroup::new("where").required(true).args(["node", "all_nodes"]))]
pub struct RestoreArgs {
    #[command(flatten)]
    source: Source,
    #[command(flatten)]
    decryption: Decryption,
    /// Id of a node whose data directory is on this machine; can be repeated
    #[arg(long, value_name = "ID")]
    node: Vec<u64>,
    /// Restore the data directories of all nodes on this machine
    #[arg(long)]
    all_nodes: bool,
    /// Name of the backup to start from; without --at, no archived log is replayed [default: the latest suitable backup]
    #[arg(long, value_name = "NAME")]
    backup: Option<String>,
    /// Restore up to this timestamp (RFC 3339) or log index [default: the end of the archive]
    #[arg(long, value_name = "INSTANT|INDEX", value_parser = at)]
    at: Option<At>,
    /// Create a copy for a drill, which serves reads but runs no jobs and writes nothing to object storage
    #[arg(long)]
    read_only: bool,
    /// The cluster id that the restore on the first machine printed; required on the other machines
    #[arg(long, value_name = "ID", value_parser = cluster_id, requires_all = ["begin_index", "at"])]
    cluster_id: Option<u128>,
    /// The log index that the restore on the first machine printed; required on the other machines
    #[arg(long, value_name = "INDEX", requires = "cluster_id")]
    begin_index: Option<u64>,
}

/// `muster backup prune`
#[derive(Args, Debug)]
pub struct PruneArgs {
    #[command(flatten)]
    source: Source,
    /// Number of most recent backups to keep [default: `keep` in [backup], or 24]
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(1..))]
    keep: Option<u32>,
    /// Also keep all backups newer than this [default: `keep_for` in [backup], or 7d]
    #[arg(long, value_name = "DURATION", value_parser = parse::duration)]
    keep_for: Option<Duration>,
    /// Show what would be deleted without deleting it
    #[arg(long)]
    dry_run: bool,
}

fn at(text: &str) -> Result<At, String> {
    if let Ok(index) = text.parse() {
        return Ok(At::Index(index));
    }
    let instant = text.parse().map(At::Instant);
    instant
        .map_err(|error| format!("{text:?} is neither a log index nor a timestamp like 2026-01-31T08:00:00Z: {error}"))
}

pub(super) async fn run(run: &Run, verb: Verb) -> Result<(), Failure> {
    match verb {
        Verb::Create => create(run).await,
        Verb::Status => status(run).await,
        Verb::List(source) => list(run, &source).await,
        Verb::Verify(args) => Box::pin(verify(run, &args)).await,
        Verb::Restore(args) => Box::pin(restore(run, &args)).await,
        Verb::Prune(args) => prune(run, &args).await,
        Verb::Keygen { file, encryption } => keygen(run, &file, encryption),
    }
}

async fn create(run: &Run) -> Result<(), Failure> {
    let bar = Bar::new(run.output.format);
    let created = run
        .client
        .create_backup(|progress| bar.show(&progress.step, progress.done, progress.total));
    let created = created.await.map_err(|error| Failure::new("create a backup", error));
    drop(bar);
    let backup = created.map_err(|failure| failure.if_unknown("check `muster backup list` before you retry"))?;
    run.output.text(created_json(&backup), &created_text(&backup));
    Ok(())
}

async fn status(run: &Run) -> Result<(), Failure> {
    let status = run.client.backup_status().await;
    let mut status = status.map_err(|error| Failure::new("get the backup status", error))?;
    if let Some(leader) = leader(run, status.node_id).await
        && let Ok(seen) = leader.backup_status().await
    {
        status = seen;
    }
    run.output.text(status_json(&status), &status_text(&status));
    Ok(())
}

/// Returns a client for the leader, which archives the log and therefore knows the archive's status. Returns `None` if
/// the leader is unknown or is `queried_node` itself.
async fn leader(run: &Run, queried_node: u64) -> Option<Client> {
    let status = run.client.cluster_status().await.ok()?;
    let is_other_leader =
        |member: &&MemberInfo| Some(member.node_id) == status.leader_id && member.node_id != queried_node;
    let leader = status.members.iter().find(is_other_leader)?;
    run.access.client_at(&leader.api_address, LEADER_TIMEOUT).ok()
}

async fn list(run: &Run, source: &Source) -> Result<(), Failure> {
    let action = "list backups";
    let (location, trust) = source.open(action)?;
    let to_failure = |error| failed(action, &error);
    let bar = Bar::new(run.output.format);
    bar.show(LISTING, 0, 0);
    let mut clusters = location.clusters().await.map_err(to_failure)?;
    if let Some(only) = source.from_cluster {
        clusters.retain(|cluster| *cluster == only);
    }
    let mut catalogs = Vec::new();
    for cluster in clusters {
        let catalog = Catalog::load(&location.repository(cluster), &trust).await;
        catalogs.push((cluster, catalog.map_err(to_failure)?));
    }
    drop(bar);
    let (mut values, mut bad) = (Vec::new(), 0);
    if catalogs.is_empty() {
        run.output.remark(&format!("no backups found in {location}"));
    }
    for (cluster, catalog) in catalogs {
        bad += catalog.backups.iter().filter(|listed| listed.manifest.is_err()).count();
        values.push(catalog_json(cluster, &catalog));
        if run.output.format == Format::Table {
            run.output
                .text(Value::Null, &format!("cluster {cluster:032x} in {location}"));
            let rows = catalog.backups.iter().map(listed_row).collect();
            run.output.rows(Value::Null, &LIST, rows);
            run.output.text(Value::Null, &archive_text(&catalog));
        }
    }
    if run.output.format == Format::Json {
        run.output.text(Value::Array(values), "");
    }
    if bad > 0 {
        return Err(Failure::local(
            action,
            format!("{bad} backup(s) are unusable; see the list above"),
            exit::FAILED,
        ));
    }
    Ok(())
}

async fn verify(run: &Run, args: &VerifyArgs) -> Result<(), Failure> {
    let action = args.backup.as_ref().map_or_else(
        || "verify the newest backup".to_owned(),
        |id| format!("verify backup {id}"),
    );
    let (location, trust) = args.source.open(&action)?;
    let to_failure = |error| failed(&action, &error);
    let location = args.decryption.apply_to(location).map_err(to_failure)?;
    let named = args.backup.as_deref();
    let cluster = args
        .source
        .cluster(run, &location, named, Purpose::Verify)
        .await
        .map_err(to_failure)?;
    let repository = location.repository(cluster);
    let bar = Bar::new(run.output.format);
    bar.show(LISTING, 0, 0);
    let scratch = args.scratch.clone().unwrap_or_else(std::env::temp_dir);
    let mut options = args
        .source
        .config
        .load_if_present(&action)
        // `open` has already failed if the configuration is required.
        .unwrap_or_default()
        .map_or_default(|config| config.payloads);
    options.url = args.payloads_url.clone().or(options.url);
    let payloads = Payloads::open(&options).map_err(to_failure)?;
    let verified =
        muster_object_storage::verify(&repository, named, &trust, payloads.as_ref(), &scratch, &bar.sink()).await;
    drop(bar);
    let verified = verified.map_err(to_failure)?;
    run.output.text(verified_json(&verified), &verified_text(&verified));
    Ok(())
}

async fn restore(run: &Run, args: &RestoreArgs) -> Result<(), Failure> {
    let action = "restore";
    let config = args.source.config.load(action)?;
    let (location, trust) = args.source.open(action)?;
    let nodes: Vec<u64> = if args.all_nodes {
        config.nodes.iter().map(|node| node.id).collect()
    } else {
        args.node.clone()
    };
    let to_failure = |error| failed(action, &error);
    let location = args.decryption.apply_to(location).map_err(to_failure)?;
    let named = args.backup.as_deref();
    let from_cluster = args
        .source
        .cluster(run, &location, named, Purpose::Restore)
        .await
        .map_err(to_failure)?;
    let request = RestoreRequest {
        location,
        from_cluster: Some(from_cluster),
        backup: args.backup.clone(),
        at: args.at,
        trust,
        nodes: muster_server::restore_nodes(&config, &nodes).map_err(|error| Failure::usage(action, error))?,
        members: muster_server::members(&config),
        cluster: args.cluster_id,
        begin_index: args.begin_index,
        read_only: args.read_only,
    };
    let bar = Bar::new(run.output.format);
    bar.show(LISTING, 0, 0);
    let restored = muster_object_storage::restore(&request, &bar.sink()).await;
    drop(bar);
    let restored = restored.map_err(to_failure)?;
    let rest: Vec<u64> = config
        .nodes
        .iter()
        .map(|node| node.id)
        .filter(|id| !nodes.contains(id))
        .collect();
    let text = restored_text(&restored, &args.source.config, &rest);
    run.output.text(restored_json(&restored), &text);
    if config.payloads.url.is_some() && !args.read_only {
        muster_print::remark(format_args!(
            "warning: any large payloads of the restored jobs remain in the folders of earlier clusters, such as \
             payloads-{from_cluster:032x}/; keep those folders, and stop the old cluster, which would delete the payloads"
        ));
    }
    Ok(())
}

async fn prune(run: &Run, args: &PruneArgs) -> Result<(), Failure> {
    let action = "remove old backups";
    let (location, trust) = args.source.open(action)?;
    let to_failure = |error| failed(action, &error);
    let configured = args.source.config.load_if_present(action)?;
    let default = configured.map_or_else(
        || muster_object_storage::BackupOptions::default().retention(),
        |config| config.backup.retention(),
    );
    let retention = Retention {
        keep: args.keep.map_or(default.keep, |keep| keep as usize),
        keep_for: args.keep_for.unwrap_or(default.keep_for),
    };
    let cluster = args
        .source
        .cluster(run, &location, None, Purpose::Prune)
        .await
        .map_err(to_failure)?;
    let bar = Bar::new(run.output.format);
    bar.show(if args.dry_run { LISTING } else { "removing old backups" }, 0, 0);
    let pruned = muster_object_storage::prune(&location.repository(cluster), retention, &trust, args.dry_run)
        .await
        .map_err(to_failure)?;
    drop(bar);
    run.output.text(
        pruned_json(cluster, &pruned, args.dry_run),
        &pruned_text(&pruned, args.dry_run),
    );
    Ok(())
}

fn keygen(run: &Run, file: &Path, encryption: bool) -> Result<(), Failure> {
    let action = format!("create the key {}", file.display());
    let to_failure = |error| failed(&action, &error);
    let mut name = file.as_os_str().to_owned();
    name.push(".pub");
    let public_path = PathBuf::from(name);
    let (secret, public) = (file.display(), public_path.display());
    let (key, text, value) = if encryption {
        let key = DecryptKey::create(file).map_err(to_failure)?.encrypt_key().to_string();
        let text = format!(
            "{secret} decrypts backups. Store it securely, away from the cluster: encrypted backups cannot be \
             restored without it\n{public} encrypts backups. Set [backup] encrypt_to on every node to its contents:\n\
             {key}"
        );
        let value =
            json!({ "decrypt_key": secret.to_string(), "encrypt_key_file": public.to_string(), "encrypt_key": key });
        (key, text, value)
    } else {
        let key = SigningKey::create(file).map_err(to_failure)?.verify_key().to_string();
        let text = format!(
            "{secret} signs backups. Give it only to the nodes, as [backup] sign_key\n{public} verifies backups. \
             Store a copy away from the cluster\n{key}"
        );
        let value = json!({ "sign_key": secret.to_string(), "verify_key_file": public.to_string(), "verify_key": key });
        (key, text, value)
    };
    std::fs::write(&public_path, format!("{key}\n"))
        .map_err(|error| Failure::local(&action, format!("{public}: {error}"), exit::FAILED))?;
    run.output.text(value, &text);
    Ok(())
}
