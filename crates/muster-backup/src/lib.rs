//! Backups of a cluster, its archived log, and clusters made of them.
//!
//! The only crate that knows object stores. A *location* (a directory, a bucket) holds a *repository* for each cluster:
//!
//! | Object | Content |
//! |---|---|
//! | `cluster-ID/backups/INDEX-X.json` | signed manifest of a backup, written last |
//! | `cluster-ID/files/HASH` | a file of the state store, named by its content; shared by backups |
//! | `cluster-ID/files/HASH.KEY.age` | the same, encrypted |
//! | `cluster-ID/log/FIRST-LAST.seg` | a stretch of the replicated log, signed and chained |
//! | `cluster-ID/running/…` | who is at work here |
//! | `payloads-ID/TENANT/HASH-TIME-JOB` | a payload that is too large for the log; no part of a backup |
//!
//! Nothing is ever changed in place. `docs/operations/backup.md` tells the whole to operators, `docs/internals/adr/012` why it is so.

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
mod hex;
mod keys;
mod location;
mod manifest;
mod marker;
mod merge;
mod options;
mod payloads;
mod progress;
mod prune;
mod repository;
mod restore;
#[cfg(feature = "cloud")]
mod roots;
mod sealed;
mod segment;
mod service;
mod throttle;
mod upload;
mod verify;

pub use crate::age::{DecryptKey, EncryptKey};
pub use crate::archive::ArchiveStatus;
pub use crate::catalog::{Catalog, Listed, Segment};
pub use crate::create::{Created, create};
pub use crate::error::{Error, Result};
pub use crate::keys::{SigningKey, Trust, VerifyKey};
pub use crate::location::{Location, Writer};
pub use crate::manifest::{Jobs, Manifest, ManifestFile, Member, Position};
pub use crate::options::BackupOptions;
pub use crate::payloads::{PayloadOptions, Payloads, StoredPayload, StoredPayloads};
pub use crate::progress::{Progress, ProgressSink, Step, silent};
pub use crate::prune::{Pruned, Retention, prune};
pub use crate::repository::Repository;
pub use crate::restore::{At, RestoreNode, RestoreRequest, Restored, restore};
pub use crate::service::{BackupStatus, Backups, LastBackup};
pub use crate::verify::{Verified, verify};

/// An id that no other cluster has.
pub fn new_cluster_id() -> u128 {
    loop {
        let id = rand::random();
        // 0 stands for none.
        if id != 0 {
            return id;
        }
    }
}
