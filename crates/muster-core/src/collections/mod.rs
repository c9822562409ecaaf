//! The data structures in which the state is held.

pub(crate) mod fifo;
pub(crate) mod list;
pub(crate) mod refs;
pub(crate) mod shared;
pub(crate) mod slab;
pub(crate) mod small_map;
pub(crate) mod table;
pub(crate) mod timer_queue;
