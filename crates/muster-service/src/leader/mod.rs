//! Background tasks that run only on the leader.

pub(crate) mod alerts;
pub(crate) mod history_quotas;
pub(crate) mod payload_sweep;
pub(crate) mod redrives;
