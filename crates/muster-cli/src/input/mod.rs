//! Parses what users pass to commands: global options, values, payloads and contexts.

pub(crate) mod backoff;
pub(crate) mod context;
pub(crate) mod defaults;
pub(crate) mod global;
pub(crate) mod job_filter;
pub(crate) mod options_file;
pub(crate) mod parse;
pub(crate) mod payload;
pub(crate) mod retention;
pub(crate) mod tenant_pattern;
pub(crate) mod unique;
