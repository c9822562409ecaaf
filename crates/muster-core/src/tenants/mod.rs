//! Tenants, with their queues, job kinds, limits and quotas.

pub(crate) mod gcra;
pub(crate) mod kind;
pub(crate) mod limit;
pub(crate) mod patterns;
pub(crate) mod pauses;
pub(crate) mod quota;
pub(crate) mod tenant;
