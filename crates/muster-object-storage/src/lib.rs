//! Everything that Muster stores in object storage: backups, the log archive and large payloads. It also restores
//! clusters.
//!
//! This crate is internal to Muster and has no stable API.
//!
//! No other crate uses `object_store`. A *location* is a directory or bucket, and contains one *repository* per
//! cluster:
//!
//! | Object | Contents |
//! |---|---|
//! | `cluster-ID/backups/INDEX-X.json` | The signed manifest of a backup, written last |
//! | `cluster-ID/files/HASH` | A file of the state store, named by its hash and shared between backups |
//! | `cluster-ID/files/HASH.KEY.age` | The same file, encrypted |
//! | `cluster-ID/files/corruption-found` | Written by a verification. No backup reuses a file that is older |
//! | `cluster-ID/log/FIRST-LAST.seg` | A signed, hash-chained segment of the log |
//! | `cluster-ID/running/…` | Markers of operations in progress |
//! | `payloads-ID/TENANT/HASH-TIME-JOB` | A large payload, which is not part of any backup |
//!
//! A file may be uploaded again, but the contents of a backup never change. See `docs/operations/backup.md` for usage and
//! `docs/internals/adr/012` for the design.

mod age;
mod archive;
mod catalog;
mod chain;
mod create;
mod error;
#[cfg(any(test, fuzzing))]
#[doc(hidden)]
pub mod fuzz;
mod hash;
mod keys;
mod large_payloads;
mod location;
mod manifest;
mod marker;
mod merge;
mod options;
mod progress;
mod prune;
mod repository;
mod restore;
#[cfg(feature = "cloud")]
mod roots;
mod sealed;
mod segment;
mod serde_hex;
mod service;
mod throttle;
mod upload;
mod verify;

pub use muster_raft::is_read_only;

pub use crate::age::{DecryptKey, EncryptKey};
pub use crate::archive::ArchiveStatus;
pub use crate::catalog::{Catalog, Listed, Segment};
pub use crate::create::{Created, create};
pub use crate::error::{Error, Result};
pub use crate::keys::{SigningKey, Trust, VerifyKey};
pub use crate::large_payloads::{PayloadOptions, Payloads, StoredPayload, StoredPayloads};
pub use crate::location::{Location, Writer};
pub use crate::manifest::{Jobs, Manifest, ManifestFile, Member, Position};
pub use crate::options::BackupOptions;
pub use crate::progress::{BackupPhase, Progress, ProgressSink, silent};
pub use crate::prune::{Pruned, Retention, prune};
pub use crate::repository::Repository;
pub use crate::restore::{At, RestoreNode, RestoreRequest, Restored, restore};
pub use crate::service::{BackupStatus, Backups, LastBackup};
pub use crate::verify::{Verified, verify};

/// Generates a unique cluster id.
pub fn new_cluster_id() -> u128 {
    loop {
        let id = rand::random();
        // 0 means "no cluster".
        if id != 0 {
            return id;
        }
    }
}
