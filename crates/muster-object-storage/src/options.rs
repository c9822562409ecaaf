//! The `[backup]` table of `cluster.toml`.

use std::path::PathBuf;
use std::time::Duration;

use muster_text::duration;
use serde::Deserialize;

use crate::age::EncryptKey;
use crate::error::{Error, Result};
use crate::keys::SigningKey;
use crate::location::Location;
use crate::prune::Retention;

/// Backups of the cluster and archiving of its log.
#[derive(Clone, Debug, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct BackupOptions {
    /// Where backups are stored: a directory that all nodes share, or an object store. If absent, no backups are made.
    /// Credentials come from the environment.
    pub url: Option<String>,
    /// PEM file with additional root certificates for the object store, relative to the configuration file. Default for S3:
    /// `AWS_CA_BUNDLE`.
    pub ca: Option<PathBuf>,
    /// The file with the key that signs backups, created by `muster backup keygen`. The path is relative to the
    /// configuration file.
    pub sign_key: Option<PathBuf>,
    /// The public key to which jobs, history and the log are encrypted in the location, created by
    /// `muster backup keygen --encryption`. Default: no encryption.
    pub encrypt_to: Option<EncryptKey>,
    /// Whether to write unsigned backups. Default false, in which case `sign_key` is required.
    pub unsigned: bool,
    /// The interval between the leader's automatic backups; `"0s"` disables them. Default `"1h"`.
    #[serde(with = "duration")]
    pub interval: Duration,
    /// The number of most recent backups to retain. Default 24; at least 1.
    pub keep: usize,
    /// Backups younger than this are retained, in addition to the most recent `keep`. Default `"7d"`.
    #[serde(with = "duration")]
    pub keep_for: Duration,
    /// Whether to archive the log, so that any point in time can be restored. Default true.
    pub archive: bool,
    /// The interval between two log uploads, which bounds the data lost in a disaster. Default `"2s"`; `"100ms"` to
    /// `"5m"`.
    #[serde(with = "duration")]
    pub archive_interval: Duration,
    /// Maximum uncompressed size of the log entries in one upload. Default `"4MiB"`; `"64KiB"` to `"64MiB"`.
    #[serde(deserialize_with = "muster_text::size::deserialize")]
    pub archive_bytes: u64,
    /// How much unarchived log is retained while the archive is unreachable, before it is purged anyway. Default
    /// `"1GiB"`; at least `log_keep_bytes`.
    #[serde(deserialize_with = "muster_text::size::deserialize")]
    pub archive_hold_bytes: u64,
    /// Maximum bytes per second that one node uploads for backups. Log archiving is not limited by it. Default
    /// `"64MiB"`; `"0B"` means unlimited.
    #[serde(deserialize_with = "muster_text::size::deserialize")]
    pub bandwidth: u64,
}

impl Default for BackupOptions {
    fn default() -> Self {
        Self {
            url: None,
            ca: None,
            sign_key: None,
            encrypt_to: None,
            unsigned: false,
            interval: Duration::from_hours(1),
            keep: 24,
            keep_for: Duration::from_hours(7 * 24),
            archive: true,
            archive_interval: Duration::from_secs(2),
            archive_bytes: 4 << 20,
            archive_hold_bytes: 1 << 30,
            bandwidth: 64 << 20,
        }
    }
}

impl BackupOptions {
    /// Checks the range of each option and the constraints between options.
    pub fn validate(&self) -> std::result::Result<(), String> {
        if self.url.is_none() {
            if let Some(ca) = &self.ca {
                return Err(format!("ca is {}, but url is not set", ca.display()));
            }
            return match (&self.sign_key, self.encrypt_to) {
                (Some(key), _) => Err(format!("sign_key is {}, but url is not set", key.display())),
                (None, Some(key)) => Err(format!("encrypt_to is {key}, but url is not set")),
                (None, None) => Ok(()),
            };
        }
        if self.sign_key.is_none() != self.unsigned {
            return Err(if self.unsigned {
                "unsigned = true conflicts with sign_key; remove one of them".to_owned()
            } else {
                "sign_key is missing; create a key with `muster backup keygen`, or set unsigned = true if only this \
                 cluster can write to the location"
                    .to_owned()
            });
        }
        let interval = self.archive_interval;
        if !(Duration::from_millis(100)..=Duration::from_mins(5)).contains(&interval) {
            return Err(format!("archive_interval is {interval:?}; expected 100 ms to 5 min"));
        }
        if !self.interval.is_zero() && self.interval < Duration::from_secs(1) {
            return Err(format!("interval is {:?}; expected 0 or at least 1 s", self.interval));
        }
        if !(64 << 10..=64 << 20).contains(&self.archive_bytes) {
            return Err(format!(
                "archive_bytes is {} bytes; expected 64 KiB to 64 MiB",
                self.archive_bytes
            ));
        }
        if self.archive && self.archive_hold_bytes == 0 {
            return Err("archive_hold_bytes is 0; expected at least the value of log_keep_bytes in [raft]".to_owned());
        }
        if self.keep == 0 {
            return Err("keep is 0; expected at least 1".to_owned());
        }
        Ok(())
    }

    /// Checks that the backup location and the signing key are usable, as far as possible without sending a request. A
    /// node calls this before it joins a cluster, because an error afterwards would come too late.
    pub fn check(&self) -> Result<()> {
        self.validate().map_err(Error::Invalid)?;
        self.url
            .as_deref()
            .map(|url| Location::check(url, self.ca.as_deref()))
            .transpose()?;
        self.sign_key.as_deref().map(SigningKey::load).transpose()?;
        Ok(())
    }

    /// Returns whether the log is archived.
    pub fn archives(&self) -> bool {
        self.url.is_some() && self.archive
    }

    /// Returns the retention policy for backups.
    pub fn retention(&self) -> Retention {
        Retention {
            keep: self.keep,
            keep_for: self.keep_for,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_key_is_detected_before_any_request() {
        let dir = tempfile::tempdir().unwrap();
        let key = dir.path().join("backup.key");
        let options = BackupOptions {
            url: Some(dir.path().join("not-made-yet").display().to_string()),
            sign_key: Some(key.clone()),
            ..BackupOptions::default()
        };
        assert!(options.check().unwrap_err().to_string().contains("backup.key"));
        SigningKey::create(&key).unwrap();
        options.check().unwrap();
        assert!(!dir.path().join("not-made-yet").exists());
        let elsewhere = BackupOptions {
            url: Some("ftp://host/dir".into()),
            ..options
        };
        assert!(elsewhere.check().is_err());
    }

    #[test]
    fn invalid_options_are_reported_by_name() {
        let with_url = || BackupOptions {
            url: Some("/backups".into()),
            unsigned: true,
            ..BackupOptions::default()
        };
        let check = |change: fn(&mut BackupOptions), part: &str| {
            let mut options = with_url();
            change(&mut options);
            let error = options.validate().unwrap_err();
            assert!(error.contains(part), "{error}");
        };
        assert!(BackupOptions::default().validate().is_ok() && with_url().validate().is_ok());
        check(|options| options.unsigned = false, "keygen");
        check(|options| options.sign_key = Some("key".into()), "remove one of them");
        check(
            |options| {
                options.url = None;
                options.sign_key = Some("key".into());
            },
            "url is not set",
        );
        check(
            |options| options.archive_interval = Duration::from_millis(1),
            "archive_interval",
        );
        check(|options| options.archive_bytes = 1, "archive_bytes");
        check(|options| options.keep = 0, "keep is 0");
        check(|options| options.interval = Duration::from_millis(1), "interval");
    }
}
