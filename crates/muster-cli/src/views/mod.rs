//! Formats jobs, queues, schedules and the other API objects for the CLI, as tables, detail pages and JSON.

pub(crate) mod abandoned;
pub(crate) mod alerts;
pub(crate) mod batches;
pub(crate) mod cluster;
pub(crate) mod events;
pub(crate) mod jobs;
pub(crate) mod kinds;
pub(crate) mod limits;
pub(crate) mod queues;
pub(crate) mod rollout_warnings;
pub(crate) mod rollouts;
pub(crate) mod routing;
pub(crate) mod schedules;
pub(crate) mod stats;
pub(crate) mod stats_groups;
pub(crate) mod tenants;
pub(crate) mod usage;
pub(crate) mod workers;
pub(crate) mod workflows;
