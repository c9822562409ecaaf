//! Suspension and purging of tenants.
//!
//! A suspended tenant's gate (limiter) is closed, so none of its jobs start, and new jobs are rejected. A purged tenant
//! leaves an empty record under an unusable name, so its id is never reused and a new tenant with the old name starts
//! empty.

mod apply;
mod command;
mod export;
mod owner;
#[cfg(test)]
mod purge_tests;

pub use command::{PurgeReceipt, TenancyCommand};
pub use export::ExportRecord;
pub(crate) use export::{Export, RowKind};
pub use owner::Owner;
