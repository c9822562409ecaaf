//! The audit log: who asked for what is written here, and read.
//!
//! All calls pass [`crate::api::Api::call`], which knows caller, call and request. What such a call proposes carries that into the log, and
//! the core makes the record in the same entry. Calls that propose nothing, payloads that are shown, and calls that were denied are noted here
//! and follow within a second.

mod calls;
mod search;
