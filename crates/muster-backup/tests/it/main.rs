//! Tests of backups, using an in-process node with real stores and locations.

#![allow(missing_docs, clippy::unwrap_used, clippy::expect_used)]

mod archive;
mod bed;
mod create;
mod encryption;
mod payloads;
mod refusals;
mod restore;
