//! Validates all input before it reaches the log, and converts it to core types.
//!
//! Errors name the protobuf field and its limit. A path such as `jobs[3]` is added only on failure, so valid input
//! needs no string formatting.

mod defaults;
mod field;
pub(crate) mod filter;
mod job;
pub(crate) mod large_payload;
mod limit;
mod log;
pub(crate) mod retention;
mod signal;
mod step;
mod tenant;
mod unique;
mod value;
mod worker;

pub(crate) use defaults::{defaults, option_names};
pub use field::shown;
pub(crate) use field::{
    absent, count, instant, job_id, labels, name, node, number, optional_address, optional_id, required, span, text,
    within_bytes,
};
pub(crate) use job::{Context, job_spec, ordering_key, priority, states, template};
pub(crate) use limit::{level, limit, limit_key, limiter_name, rate_limit, selector, tenant_pattern};
pub(crate) use signal::{signal, start_job};
pub(crate) use step::{StepChildren, amendments, function_step, new_steps};
pub(crate) use tenant::{create_tenant, tenant_name, update_tenant};
pub(crate) use worker::{abandoned, fetch, frame, hello, invalid_report, note, unary_report};
