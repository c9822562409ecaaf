//! Invariant checkers for recorded histories, and a deterministic simulator that produces such histories.
//!
//! This crate is internal to Muster and has no stable API.
//!
//! [`history`] is the record of a run: calls, attempts, faults, the final scan and optionally the applied log.
//! [`facts`] indexes the records, and [`check`] has one checker per invariant. [`sim`] runs the core on a simulated log
//! with seeded faults and checks the result. [`workload`] generates the calls of both the simulator and the chaos test.

pub mod check;
pub mod facts;
pub mod generate;
pub mod sim;
mod tally;
pub mod workload;

pub use crate::tally::{Tally, check_file};
pub use muster_record as history;
