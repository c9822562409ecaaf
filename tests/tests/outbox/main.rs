//! Tests the transactional outbox with a real PostgreSQL server, relay processes and a three-node cluster.

#![allow(clippy::unwrap_used, clippy::expect_used, reason = "test helpers")]

mod certificates;
mod encodings;
mod failing_rows;
mod failover;
mod failures;
mod harness;
mod locks;
mod poolers;
mod rejections;
mod row_security;
mod rows;
mod schema;
mod security;
