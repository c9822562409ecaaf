//! The interface of the state machine: commands, replies, queries, ids and hashes.

pub(crate) mod command;
pub(crate) mod command_size;
pub(crate) mod explain;
pub(crate) mod hash;
pub(crate) mod ids;
pub(crate) mod query;
pub(crate) mod reply;
pub(crate) mod requests;
pub(crate) mod required_level;
pub(crate) mod settings;
