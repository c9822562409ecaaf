//! Tests the transactional outbox with a real PostgreSQL server, relay processes and a three-node cluster.

#![allow(clippy::unwrap_used, clippy::expect_used, reason = "helpers of tests")]

mod failures;
mod harness;
mod rejections;
mod rows;
mod security;
