//! Converts core types to protobuf messages. The opposite direction is in `validate`, because input must be checked
//! first.

mod access;
pub(crate) mod attempts;
pub(crate) mod events;
pub(crate) mod groups;
mod jobs;
mod limits;
pub(crate) mod options;
pub(crate) mod routing;
pub(crate) mod stats;
pub(crate) mod steps;
mod tenants;
mod time;
mod workers;

pub(crate) use access::{join_token, right_name};
pub(crate) use jobs::{
    detailed_error, enqueued, id, job, job_withheld, job_without_data, ordering_key, ordering_policy, origin, pairs,
    payload, priority, state, state_name,
};
pub(crate) use limits::{level, limit, rate};
pub(crate) use tenants::{held_order, kind_of, queue, retention, tenant, tenant_load};
pub(crate) use time::{TimeOfDay, duration, millis, some_millis, timestamp};
pub(crate) use workers::{
    ack, finished_attempt, leased, running_attempt, session_id, unroutable, worker, worker_match,
};
