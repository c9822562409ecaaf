//! Encodes commands and rows as a version byte followed by `muster-encoding` data.
//!
//! Old data must remain readable. `fixtures/` contains samples of each released format.

mod audit;
mod batch;
mod format_1;
mod job;
mod key;
mod meta;
mod replies;
mod row;
mod stats;
mod value;

#[cfg(test)]
mod tests;

pub(crate) use audit::{decode_audit, encode_audit};
#[cfg(test)]
pub(crate) use batch::uncompressed_batch;
pub use batch::{BATCH_BYTES_MAX, batch_stamp, decode_batch, encode_batch};
pub(crate) use job::{
    decode_group, decode_known, decode_posting, decode_removal, encode_group, encode_known, encode_posting,
    encode_removal,
};
pub use job::{decode_job, encode_job};
pub use key::{decode_key, encode_key};
pub(crate) use meta::{Meta, decode_meta, encode_meta};
pub use replies::{decode_replies, encode_replies};
pub use row::{decode_row, encode_row};
pub(crate) use stats::{decode_stats, encode_stats};
