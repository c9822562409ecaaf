//! The stored form of the state: rows, change tracking, and restoring the state from rows.

pub(crate) mod dirty;
pub(crate) mod gate_row;
pub(crate) mod recent_names;
pub(crate) mod restore;
pub(crate) mod row;
pub(crate) mod rows;
pub(crate) mod stored_text;
