//! Tests that depend on timing or machine capacity. Each runs alone (`.config/nextest.toml`).

mod bench;
pub mod dev;
mod heartbeats;
mod lag;
mod limits;
#[cfg(target_os = "linux")]
mod overload;
mod purge;
#[cfg(target_os = "linux")]
mod slow_disk;
mod starts;
#[cfg(target_os = "linux")]
mod syncs;
