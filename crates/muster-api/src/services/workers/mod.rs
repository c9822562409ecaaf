//! `WorkerService`: delivers jobs to workers and receives their reports.

pub(crate) mod children;
pub(crate) mod fetch;
pub(crate) mod heartbeat;
pub(crate) mod steps;
pub(crate) mod stream;
