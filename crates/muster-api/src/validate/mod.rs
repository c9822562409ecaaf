//! What comes from outside is checked here, before anything is logged, and leaves as the core's types.
//!
//! Each function names the field as the proto does, and its bound. A path like `jobs[3]` is put before it only when
//! there is an error, so that good input costs no text.

mod defaults;
mod field;
pub(crate) mod filter;
mod job;
pub(crate) mod large_payload;
mod limit;
mod log;
pub(crate) mod retention;
mod tenant;
mod unique;
mod value;
mod worker;

pub(crate) use defaults::{defaults, option_names};
pub(crate) use field::{
    absent, count, instant, job_id, labels, name, node, number, optional_address, optional_id, required, shown, span,
    text, within_bytes,
};
pub(crate) use job::{Context, job_spec, ordering_key, priority, states, template};
pub(crate) use limit::{level, limit, limit_key, limiter_name, rate_limit, selector};
pub(crate) use tenant::{create_tenant, update_tenant};
pub(crate) use worker::{ended_attempt, fetch, frame, hello, note};
