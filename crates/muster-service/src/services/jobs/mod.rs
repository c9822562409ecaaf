//! `JobService`: enqueues, reads, signals, cancels and redrives jobs.

pub(crate) mod cancel;
mod copy;
pub(crate) mod enqueue;
pub(crate) mod enqueue_stream;
pub(crate) mod explain;
pub(crate) mod get;
pub(crate) mod legacy_redrives;
pub(crate) mod lineage;
pub(crate) mod list;
pub(crate) mod operate;
pub(crate) mod priority;
pub(crate) mod redrive;
pub(crate) mod redrive_warnings;
mod scans;
pub(crate) mod selection;
pub(crate) mod signal;
pub(crate) mod view;
pub(crate) mod wait;
pub(crate) mod watch_many;
