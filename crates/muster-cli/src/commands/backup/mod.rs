//! `muster backup …`

mod text;

use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::{ArgGroup, Args, Subcommand};
use muster_backup::{At, Catalog, DecryptKey, Location, Payloads, RestoreRequest, Retention, SigningKey};
use muster_client::{Client, MemberInfo};
use serde_json::{Value, json};

use self::text::{
    LIST, archive_text, catalog_json, created_json, created_text, listed_row, pruned_json, pruned_text, restored_json,
    restored_text, status_json, status_text, verified_json, verified_text,
};
use crate::commands::Run;
use crate::commands::offline::{Bar, Source, cluster_id, failed};
use crate::exit;
use crate::failure::Failure;
use crate::input::global::Format;
use crate::input::parse;

/// Time for the leader to answer when another node has already.
const LEADER: Duration = Duration::from_secs(3);
/// What every work on a location begins with.
const LISTING: &str = "looking what is there";

/// What to do with backups.
#[derive(Debug, Subcommand)]
pub enum Verb {
    /// Make a backup now, on a node of the running cluster
    Create,
    /// Show the newest backup, how far the archive of the log is behind, and the last error
    Status,
    /// List the backups and the archived log in a location; needs no cluster
    List(Source),
    /// Prove that a backup and the archived log after it can be restored; needs no cluster
    Verify(VerifyArgs),
    /// Restore a backup into the data directories of a new cluster; run it on the machine of each node
    Restore(RestoreArgs),
    /// Delete old backups
    Prune(PruneArgs),
    /// Create a key that signs backups, and print the public key that verifies them
    Keygen {
        /// The file to write; the public key goes to FILE.pub
        file: PathBuf,
        /// Create a key that decrypts backups instead; they are encrypted to the public one
        #[arg(long)]
        encryption: bool,
    },
}

/// What reads encrypted backups.
#[derive(Args, Debug)]
struct Decryption {
    /// File with the private key, if the backups are encrypted; repeat it for several
    #[arg(long, value_name = "FILE")]
    decrypt_key: Vec<PathBuf>,
}

impl Decryption {
    fn of(&self, location: Location) -> muster_backup::Result<Location> {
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
    /// Directory with room for the backup while it is read [default: the system's temporary directory]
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
    /// The node whose data directory is on this machine; repeat it for several
    #[arg(long, value_name = "ID")]
    node: Vec<u64>,
    /// The data directories of all nodes are on this machine
    #[arg(long)]
    all_nodes: bool,
    /// Name of the backup to start from [default: the newest one that fits]; without --at it is restored as it is
    #[arg(long, value_name = "NAME")]
    backup: Option<String>,
    /// Restore up to an instant (RFC 3339) or a log index [default: everything]
    #[arg(long, value_name = "INSTANT|INDEX", value_parser = at)]
    at: Option<At>,
    /// On the second machine and later: the id that the first one printed
    #[arg(long, value_name = "ID", value_parser = cluster_id, requires_all = ["begin_index", "at"])]
    cluster_id: Option<u128>,
    /// On the second machine and later: the index that the first one printed
    #[arg(long, value_name = "INDEX", requires = "cluster_id")]
    begin_index: Option<u64>,
}

/// `muster backup prune`
#[derive(Args, Debug)]
pub struct PruneArgs {
    #[command(flatten)]
    source: Source,
    /// Keep this many of the newest backups [default: `keep` of [backup], else 24]
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(1..))]
    keep: Option<u32>,
    /// Also keep all that are younger than this [default: `keep_for` of [backup], else 7d]
    #[arg(long, value_name = "DURATION", value_parser = parse::duration)]
    keep_for: Option<Duration>,
    /// Show what would be deleted, and change nothing
    #[arg(long)]
    dry_run: bool,
}

fn at(text: &str) -> Result<At, String> {
    if let Ok(index) = text.parse() {
        return Ok(At::Index(index));
    }
    let instant = text.parse().map(At::Instant);
    instant
        .map_err(|error| format!("{text:?} is neither a log index nor an instant like 2026-01-31T08:00:00Z: {error}"))
}

pub(super) async fn run(run: &Run, verb: Verb) -> Result<(), Failure> {
    match verb {
        Verb::Create => create(run).await,
        Verb::Status => status(run).await,
        Verb::List(source) => list(run, &source).await,
        Verb::Verify(args) => verify(run, &args).await,
        Verb::Restore(args) => restore(run, &args).await,
        Verb::Prune(args) => prune(run, &args).await,
        Verb::Keygen { file, encryption } => keygen(run, &file, encryption),
    }
}

async fn create(run: &Run) -> Result<(), Failure> {
    let bar = Bar::new(run.output.format);
    let made = run
        .client
        .create_backup(|progress| bar.show(&progress.step, progress.done, progress.total));
    let made = made.await.map_err(|error| Failure::new("make a backup", error));
    drop(bar);
    let backup = made.map_err(|failure| failure.if_unknown("see `muster backup list` before you repeat it"))?;
    run.output.text(created_json(&backup), &created_text(&backup));
    Ok(())
}

async fn status(run: &Run) -> Result<(), Failure> {
    let status = run.client.backup_status().await;
    let mut status = status.map_err(|error| Failure::new("ask for the status of backups", error))?;
    if let Some(leader) = leader(run, status.node_id).await
        && let Ok(seen) = leader.backup_status().await
    {
        status = seen;
    }
    run.output.text(status_json(&status), &status_text(&status));
    Ok(())
}

/// A client of the leader, which archives the log and knows how that goes. `None`: no other node than the one that was asked leads.
async fn leader(run: &Run, asked: u64) -> Option<Client> {
    let status = run.client.cluster_status().await.ok()?;
    let leads = |member: &&MemberInfo| Some(member.node_id) == status.leader_id && member.node_id != asked;
    let leader = status.members.iter().find(leads)?;
    run.access.client_at(&leader.api_address, LEADER).ok()
}

async fn list(run: &Run, source: &Source) -> Result<(), Failure> {
    let action = "list backups";
    let (location, trust) = source.open(action)?;
    let wrong = |error| failed(action, &error);
    let bar = Bar::new(run.output.format);
    bar.show(LISTING, 0, 0);
    let mut clusters = location.clusters().await.map_err(wrong)?;
    if let Some(only) = source.from_cluster {
        clusters.retain(|cluster| *cluster == only);
    }
    let mut catalogs = Vec::new();
    for cluster in clusters {
        let catalog = Catalog::load(&location.repository(cluster), &trust).await;
        catalogs.push((cluster, catalog.map_err(wrong)?));
    }
    drop(bar);
    let (mut values, mut bad) = (Vec::new(), 0);
    if catalogs.is_empty() {
        run.output.remark(&format!("there are no backups in {location}"));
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
            format!("{bad} of the backups cannot be used, see above"),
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
    let wrong = |error| failed(&action, &error);
    let location = args.decryption.of(location).map_err(wrong)?;
    let named = args.backup.as_deref();
    let cluster = args.source.cluster(run, &location, named, true).await.map_err(wrong)?;
    let repository = location.repository(cluster);
    let bar = Bar::new(run.output.format);
    bar.show(LISTING, 0, 0);
    let scratch = args.scratch.clone().unwrap_or_else(std::env::temp_dir);
    let mut options = args
        .source
        .config
        .load_if_present(&action)?
        .map(|config| config.payloads)
        .unwrap_or_default();
    options.url = args.payloads_url.clone().or(options.url);
    let payloads = Payloads::open(&options).map_err(wrong)?;
    let verified = muster_backup::verify(&repository, named, &trust, payloads.as_ref(), &scratch, &bar.sink()).await;
    drop(bar);
    let verified = verified.map_err(wrong)?;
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
    let wrong = |error| failed(action, &error);
    let location = args.decryption.of(location).map_err(wrong)?;
    let named = args.backup.as_deref();
    let from_cluster = args.source.cluster(run, &location, named, false).await.map_err(wrong)?;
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
    };
    let bar = Bar::new(run.output.format);
    bar.show(LISTING, 0, 0);
    let restored = muster_backup::restore(&request, &bar.sink()).await;
    drop(bar);
    let restored = restored.map_err(wrong)?;
    let rest: Vec<u64> = config
        .nodes
        .iter()
        .map(|node| node.id)
        .filter(|id| !nodes.contains(id))
        .collect();
    let text = restored_text(&restored, &args.source.config, &rest);
    run.output.text(restored_json(&restored), &text);
    Ok(())
}

async fn prune(run: &Run, args: &PruneArgs) -> Result<(), Failure> {
    let action = "remove old backups";
    let (location, trust) = args.source.open(action)?;
    let wrong = |error| failed(action, &error);
    let configured = args.source.config.load_if_present(action)?;
    let default = configured.map_or_else(
        || muster_backup::BackupOptions::default().retention(),
        |config| config.backup.retention(),
    );
    let retention = Retention {
        keep: args.keep.map_or(default.keep, |keep| keep as usize),
        keep_for: args.keep_for.unwrap_or(default.keep_for),
    };
    let cluster = args.source.cluster(run, &location, None, false).await.map_err(wrong)?;
    let bar = Bar::new(run.output.format);
    bar.show(if args.dry_run { LISTING } else { "removing old backups" }, 0, 0);
    let pruned = muster_backup::prune(&location.repository(cluster), retention, &trust, args.dry_run)
        .await
        .map_err(wrong)?;
    drop(bar);
    run.output.text(
        pruned_json(cluster, &pruned, args.dry_run),
        &pruned_text(&pruned, args.dry_run),
    );
    Ok(())
}

fn keygen(run: &Run, file: &Path, encryption: bool) -> Result<(), Failure> {
    let action = format!("make the key {}", file.display());
    let wrong = |error| failed(&action, &error);
    let mut name = file.as_os_str().to_owned();
    name.push(".pub");
    let beside = PathBuf::from(name);
    let (secret, public) = (file.display(), beside.display());
    let (key, text, value) = if encryption {
        let key = DecryptKey::create(file).map_err(wrong)?.encrypt_key().to_string();
        let text = format!(
            "{secret} decrypts backups: keep it where the cluster's disasters and its intruders do not reach; without it encrypted backups are lost\n\
             {public} encrypts them: give its line to the nodes ([backup] encrypt_to)\n{key}"
        );
        let value =
            json!({ "decrypt_key": secret.to_string(), "encrypt_key_file": public.to_string(), "encrypt_key": key });
        (key, text, value)
    } else {
        let key = SigningKey::create(file).map_err(wrong)?.verify_key().to_string();
        let text = format!(
            "{secret} signs backups: give it to the nodes ([backup] sign_key) and to nobody else\n\
             {public} verifies them: keep a copy where the cluster's disasters do not reach\n{key}"
        );
        let value = json!({ "sign_key": secret.to_string(), "verify_key_file": public.to_string(), "verify_key": key });
        (key, text, value)
    };
    std::fs::write(&beside, format!("{key}\n"))
        .map_err(|error| Failure::local(&action, format!("{public}: {error}"), exit::FAILED))?;
    run.output.text(value, &text);
    Ok(())
}
