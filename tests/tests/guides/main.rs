//! The Rust examples of the manual. `docs/internals/testing.md` explains how they are compared with its pages.

#![allow(
    clippy::unused_async,
    clippy::unwrap_used,
    reason = "example handlers and test helpers"
)]

/// Defines a job type that the examples use without showing it.
macro_rules! job {
    ($name:ident { $($field:ident: $type:ty),* }, $kind:literal, $output:ty) => {
        #[derive(serde::Serialize, serde::Deserialize)]
        struct $name { $($field: $type),* }

        impl muster_client::Job for $name {
            const KIND: &'static str = $kind;
            type Output = $output;
        }
    };
}

mod application_tests;
mod coordination;
mod durable_functions;
mod handlers;
mod producers;
mod reference;

use std::time::{Duration, UNIX_EPOCH};

use anyhow::Result;
use muster_client::testing::TestServer;
use muster_client::{Client, Worker, WorkerBuilder};

const MINUTE: Duration = Duration::from_mins(1);

/// Starts a test server at 2030-01-01T00:00:00Z, and a worker that `configure` sets up.
async fn start(
    configure: impl FnOnce(WorkerBuilder) -> WorkerBuilder,
) -> Result<(TestServer, Client)> {
    let builder = TestServer::builder().binary(muster_tests::binary());
    let server =
        builder.start_time(UNIX_EPOCH + Duration::from_hours(24 * 21_915)).start().await?;
    let client = server.client().clone();
    let worker = configure(Worker::builder(&client)).build()?;
    tokio::spawn(worker.run_until(std::future::pending()));
    Ok((server, client))
}
