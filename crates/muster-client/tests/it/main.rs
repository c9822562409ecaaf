//! Integration tests of the client against scripted fake servers.
#![allow(clippy::unwrap_used, clippy::expect_used)]

mod calls;
mod durable;
mod durable_driver;
mod durable_kit;
mod durable_stops;
mod fake;
mod groups;
mod lines;
mod logs;
mod producer;
mod release_0_2;
mod resumption;
mod runtimes;
mod secrets;
mod testing;
mod tls;
mod worker;
