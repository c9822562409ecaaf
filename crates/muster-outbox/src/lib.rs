//! The transactional outbox for PostgreSQL: its schema, and the relay that turns committed rows into jobs.
//!
//! This crate is internal to Muster and has no stable API. `docs/guides/outbox.md` describes the guarantees, which rest on these rules:
//!
//! - **Exactly one job.** A row contains its job id and is deleted only after the cluster has confirmed the job, so sending it again is
//!   harmless while the cluster remembers the id. A batch is durably recorded as a *claim* before it is sent, which tells a later relay
//!   how long each row has been unconfirmed.
//! - **No missed rows.** The relay has no cursor. Each batch starts at the oldest rows that remain.
//! - **One active relay.** The relay holds an advisory lock on the connection that changes the table, so it cannot do so after losing
//!   the lock.
//! - **Order.** A row is sent only if every earlier row with the same key is confirmed, set aside, or part of the same atomic call. A
//!   delayed call from a deposed relay therefore cannot reorder jobs either.

mod backend;
mod batch;
mod batch_limit;
mod bisection;
mod cluster;
mod database;
mod error;
mod failed;
mod metrics;
mod pauses;
mod pooler;
mod relay;
mod row_security;
mod send;
mod session;
mod settings;
mod table;
mod tls;
mod verifier;

pub use database::Connection;
pub use error::Error;
pub use failed::{FailedRow, Retried, Selection};
pub use metrics::serve_metrics;
pub use relay::run_relay;
pub use settings::{Database, SslModes};
pub use table::Table;
