//! Shared code for commands that work without a running cluster: the configuration file, trusted signing keys and progress bars.

use std::io::IsTerminal;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use indicatif::{ProgressBar, ProgressStyle};
use muster_object_storage::{
    BackupPhase, Error, Location, ProgressSink, Trust, VerifyKey, Writer, is_read_only, silent,
};
use muster_server::ServerConfig;

use crate::commands::Run;
use crate::exit;
use crate::failure::Failure;
use crate::input::global::Format;

/// The timeout for requesting a running cluster's id, which selects its backups in a location shared by several
/// clusters.
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);

/// Where the configuration is.
#[derive(Args, Clone, Debug)]
pub struct ConfigFile {
    /// Configuration file that lists all nodes
    #[arg(long, default_value = "cluster.toml", env = "MUSTER_CONFIG", value_name = "FILE")]
    pub config: PathBuf,
}

impl ConfigFile {
    pub(super) fn load(&self, action: &str) -> Result<ServerConfig, Failure> {
        ServerConfig::load(&self.config).map_err(|error| Failure::usage(action, error.to_string()))
    }

    pub(crate) fn load_if_present(&self, action: &str) -> Result<Option<ServerConfig>, Failure> {
        self.config.exists().then(|| self.load(action)).transpose()
    }
}

/// The backup location and the signatures to trust.
#[derive(Args, Clone, Debug)]
pub struct Source {
    #[command(flatten)]
    pub config: ConfigFile,
    /// Location of the backups: a directory, file://, s3://, gs://, az:// [default: `url` of [backup] in the configuration]
    #[arg(long, value_name = "URL")]
    pub url: Option<String>,
    /// Cluster id, if the location contains backups of several clusters [default: the running cluster, otherwise the one that replaced the
    /// others]
    #[arg(long, value_name = "ID", value_parser = cluster_id)]
    pub from_cluster: Option<u128>,
    /// Accept only backups signed with this key, given as 64 hexadecimal digits or as a file; can be repeated [default: the public key of
    /// `sign_key` in the configuration]
    #[arg(long, value_name = "KEY", conflicts_with_all = ["any_signer", "unsigned"])]
    pub verify_key: Vec<String>,
    /// Accept a signature from any key; this detects corruption but not forgery
    #[arg(long, conflicts_with = "unsigned")]
    pub any_signer: bool,
    /// Accept backups without a signature
    #[arg(long)]
    pub unsigned: bool,
}

/// The operation for which a cluster is selected, which determines how certain the selection must be.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose {
    /// Accepts the cluster with the newest backup.
    Verify,
    /// Requires all of the cluster's backups to be newer than those of the others.
    Prune,
    /// Also requires that no other cluster has written to the location more recently.
    Restore,
}

impl Source {
    /// Loads the cluster's configuration file. Returns `None` if `--url` gives the backup location and either a
    /// signature option is given too or the file does not exist.
    fn configured(&self, action: &str) -> Result<Option<ServerConfig>, Failure> {
        let keyed = self.any_signer || self.unsigned || !self.verify_key.is_empty();
        if self.url.is_some() && (keyed || !self.config.config.exists()) {
            return Ok(None);
        }
        self.config.load(action).map(Some)
    }

    /// Opens the backup location, and returns it with the policy that decides which backup signatures are accepted.
    pub(super) fn open(&self, action: &str) -> Result<(Location, Trust), Failure> {
        let config = self.configured(action)?;
        let url = self.url.clone().or_else(|| config.as_ref()?.backup.url.clone());
        let url = url.ok_or_else(|| {
            Failure::usage(
                action,
                format!(
                    "{} has no [backup] url; specify the location with --url",
                    self.config.config.display()
                ),
            )
        })?;
        let ca = config.as_ref().and_then(|config| config.backup.ca.as_deref());
        let location = Location::open(&url, ca).map_err(|error| failed(action, &error))?;
        let trust = self.trust(config.as_ref()).map_err(|error| failed(action, &error))?;
        Ok((location, trust))
    }

    /// Selects one of the clusters that have backups in `location`. `backup` is the backup that the user named, if any.
    pub(super) async fn cluster(
        &self,
        run: &Run,
        location: &Location,
        backup: Option<&str>,
        purpose: Purpose,
    ) -> Result<u128, Error> {
        if purpose == Purpose::Prune && self.from_cluster.is_none() && self.is_read_only_copy() {
            return Err(Error::Invalid(format!(
                "{} describes a read-only copy, which has no backups of its own; to prune those of another cluster, \
                 pass --from-cluster",
                self.config.config.display()
            )));
        }
        let found = location.clusters().await?;
        if self.from_cluster.is_some() || found.len() < 2 {
            return Ok(location.find(self.from_cluster).await?.cluster());
        }
        if let Some(backup) = backup {
            for cluster in &found {
                if location.repository(*cluster).has_backup(backup).await? {
                    return Ok(*cluster);
                }
            }
        }
        let (cluster, why) = if let Some(running) = self.running(run).await.filter(|id| found.contains(id)) {
            (running, "it is running")
        } else {
            let writers = location.writers().await?;
            let newest = writers.last().filter(|_| purpose == Purpose::Verify).copied();
            let Some(writer) = Writer::successor(&writers).or(newest) else {
                return Err(location.ambiguous_cluster_error(&writers));
            };
            match location.check_not_forked(&writer, &writers).await {
                Ok(None) => {}
                Err(error) if purpose == Purpose::Restore => return Err(error),
                Ok(Some(error)) | Err(error) => muster_print::remark(format_args!("warning: {error}")),
            }
            (writer.cluster, "it created the latest backup")
        };
        run.output.remark(&format!(
            "{location} contains backups of {} clusters; using {cluster:032x} because {why} (select another with --from-cluster)",
            found.len()
        ));
        Ok(cluster)
    }

    /// Returns whether a configured data directory on this machine belongs to a read-only copy.
    fn is_read_only_copy(&self) -> bool {
        let configured = ServerConfig::load(&self.config.config).ok();
        let mut nodes = configured.iter().flat_map(|config| &config.nodes);
        nodes.any(|node| muster_store::offline::cluster_of(&node.data).is_some_and(is_read_only))
    }

    /// Returns the id of the cluster that responds at `--address` or at the configured addresses.
    async fn running(&self, run: &Run) -> Option<u128> {
        let configured = ServerConfig::load(&self.config.config).ok();
        let nodes = configured.iter().flat_map(|config| &config.nodes);
        let nodes: Vec<_> = nodes.map(|node| node.api.to_string()).collect();
        let client = run.access.client_among(&nodes, PROBE_TIMEOUT).ok()?;
        cluster_id(&client.cluster_status().await.ok()?.cluster_id).ok()
    }

    fn trust(&self, config: Option<&ServerConfig>) -> Result<Trust, Error> {
        if self.unsigned {
            return Ok(Trust::Unsigned);
        }
        if self.any_signer {
            return Ok(Trust::AnySigner);
        }
        let mut keys = Vec::new();
        for key in &self.verify_key {
            keys.push(VerifyKey::read(key)?);
        }
        if keys.is_empty()
            && let Some(config) = config
        {
            if let Some(file) = &config.backup.sign_key {
                keys.push(VerifyKey::read(&file.display().to_string())?);
            } else if config.backup.unsigned {
                return Ok(Trust::Unsigned);
            }
        }
        if keys.is_empty() {
            return Err(Error::Invalid(
                "no key to verify the backups with; pass --verify-key, or use --any-signer to detect corruption but not forgery"
                    .to_owned(),
            ));
        }
        Ok(Trust::Keys(keys))
    }
}

/// Converts the error of a backup, restore or other object storage operation to a command failure with the matching
/// exit code.
pub(super) fn failed(action: &str, error: &Error) -> Failure {
    let exit_code = match error {
        Error::Invalid(_) | Error::Key { .. } | Error::Location { .. } => exit::USAGE,
        Error::NoSuchBackup { .. } | Error::NoSuchCluster { .. } | Error::WhichCluster { .. } => exit::NOT_FOUND,
        Error::ObjectStore { .. } | Error::TimedOut { .. } => exit::UNAVAILABLE,
        _ => exit::FAILED,
    };
    Failure::local(action, error.to_string(), exit_code)
}

/// Parses a cluster id of up to 32 hexadecimal digits.
pub(super) fn cluster_id(text: &str) -> Result<u128, String> {
    let digits = text.bytes().all(|byte| byte.is_ascii_hexdigit());
    let id = u128::from_str_radix(text, 16).ok().filter(|id| digits && *id != 0);
    id.ok_or_else(|| format!("{text:?} is not a cluster id of up to 32 hexadecimal digits"))
}

/// A progress bar on standard error. It is shown only on a terminal, and not with JSON output.
pub(super) struct Bar(Option<ProgressBar>);

impl Bar {
    pub(super) fn new(format: Format) -> Self {
        let shown = format == Format::Table && std::io::stderr().is_terminal();
        Self(shown.then(|| {
            let bar = ProgressBar::new(0);
            bar.enable_steady_tick(Duration::from_millis(200));
            bar
        }))
    }

    /// Returns a callback that displays the progress of a local backup operation on this progress bar.
    pub(super) fn sink(&self) -> ProgressSink {
        let Some(bar) = self.0.clone() else { return silent() };
        Arc::new(move |progress| show(&bar, progress.step.name(), progress.done, progress.total))
    }

    /// Updates the progress bar with a node's report that `done` of `total` units of `step` are complete.
    pub(super) fn show(&self, step: &str, done: u64, total: u64) {
        if let Some(bar) = &self.0 {
            show(bar, step, done, total);
        }
    }
}

impl Drop for Bar {
    fn drop(&mut self) {
        if let Some(bar) = &self.0 {
            bar.finish_and_clear();
        }
    }
}

fn show(bar: &ProgressBar, step: &str, done: u64, total: u64) {
    if bar.message() != step {
        let entries =
            step == BackupPhase::Replay.name() || step == BackupPhase::Read.name() || step == BackupPhase::Write.name();
        let template = match (total, entries) {
            (0, _) => "{msg:26} {spinner} {human_pos}",
            (_, true) => "{msg:26} {wide_bar} {human_pos}/{human_len}",
            (_, false) => "{msg:26} {wide_bar} {bytes}/{total_bytes} {bytes_per_sec}",
        };
        if let Ok(style) = ProgressStyle::with_template(template) {
            bar.set_style(style);
        }
        bar.reset();
        bar.set_message(muster_print::escape_line(step).into_owned());
    }
    bar.set_length(total);
    bar.set_position(done);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cluster_ids_are_hexadecimal() {
        assert_eq!(cluster_id("0a"), Ok(10));
        for wrong in ["", "0", "+1", "xyz", "123456789012345678901234567890123"] {
            assert!(cluster_id(wrong).is_err(), "{wrong:?}");
        }
    }
}
