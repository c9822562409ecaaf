//! The data structures in which the state is held.

pub(crate) mod fifo;
pub(crate) mod shared;
pub(crate) mod slab;
pub(crate) mod small_map;
pub(crate) mod table;
