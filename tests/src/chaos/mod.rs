//! Runs real clusters and clients under process, network and worker faults. All observations are recorded in a history,
//! which the checkers of `muster-sim` examine.

mod applied;
mod drill;
mod end;
mod entities;
mod excluded;
pub mod failpoints;
mod faults;
mod load;
pub(crate) mod net;
mod observer;
mod options;
mod panics;
mod report;
mod residency;
mod run;
mod scan;
mod sqs;
mod work;
mod world;

pub use faults::Fault;
pub use net::enter_private_namespace;
pub use options::Options;
pub use report::{FaultCount, Report};
pub use residency::ColdActivity;
pub use run::run;

/// Returns a requirement of the fault that this machine does not meet, or `None` if the fault can be injected.
pub fn missing_requirement(fault: Fault) -> Option<&'static str> {
    faults::missing_requirement(fault)
}
