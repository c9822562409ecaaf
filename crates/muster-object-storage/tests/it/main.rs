//! Tests of backups, using an in-process node with real stores and locations.

#![allow(missing_docs, clippy::unwrap_used, clippy::expect_used)]

mod archive;
mod create;
mod encryption;
mod harness;
mod large_payloads;
mod rejections;
mod restore;
