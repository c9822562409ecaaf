//! Encodes a batch of commands as the data of a log entry.
//!
//! The layout is `version, packing, body`. With packing 0, the body is the encoded batch. With packing 1, it is the
//! batch's length (little-endian u32) followed by an LZ4 block.

use std::borrow::Cow;

use bytes::Bytes;
use muster_core::{CommandBatch, Timestamp};

use super::value::{VERSION, check_size, decode_body, decode_error, encode_body, strip_version};
use crate::{Error, Result};

/// The maximum size of the batch of commands in one log entry, before and after compression: 32 MiB. Real batches are
/// far smaller.
pub const BATCH_BYTES_MAX: usize = 32 << 20;

const WHAT: &str = "command batch";
const PLAIN: u8 = 0;
const LZ4: u8 = 1;
/// The encoded size, in bytes, above which a batch of commands is compressed. Below it, compression costs more than it
/// saves.
const PACK_ABOVE: usize = 1024;
const HEADER: usize = 2;
const PACKED_HEADER: usize = HEADER + 4;

/// Encodes the batch of commands of one log entry. The same bytes are used for the log, replication and the disk.
pub fn encode_batch(batch: &CommandBatch) -> Result<Bytes> {
    let mut out = Vec::with_capacity(1024);
    out.extend([VERSION, PLAIN]);
    encode_body(WHAT, batch, &mut out)?;
    check_size(WHAT, out.len(), BATCH_BYTES_MAX)?;
    let body = &out[HEADER..];
    if body.len() > PACK_ABOVE {
        let mut packed = vec![0; PACKED_HEADER + lz4_flex::block::get_maximum_output_size(body.len())];
        let size = lz4_flex::block::compress_into(body, &mut packed[PACKED_HEADER..])
            .map_err(|err| Error::damaged(WHAT, format!("it cannot be compressed: {err}")))?;
        if PACKED_HEADER + size < out.len() {
            packed[..HEADER].copy_from_slice(&[VERSION, LZ4]);
            packed[HEADER..PACKED_HEADER].copy_from_slice(&(body.len() as u32).to_le_bytes());
            packed.truncate(PACKED_HEADER + size);
            return Ok(shrink(packed));
        }
    }
    Ok(shrink(out))
}

/// Releases unused capacity, because the log's tail cache retains these bytes for a long time and counts only their
/// length.
fn shrink(mut bytes: Vec<u8>) -> Bytes {
    bytes.shrink_to_fit();
    bytes.into()
}

/// Decodes the batch of commands of one log entry. Malformed input returns an error and allocates at most a few times
/// [`BATCH_BYTES_MAX`].
pub fn decode_batch(bytes: &[u8]) -> Result<CommandBatch> {
    check_size(WHAT, bytes.len(), BATCH_BYTES_MAX)?;
    let (counts, rest) = strip_version(WHAT, bytes)?;
    decode_body(WHAT, counts, &body(rest)?)
}

/// Returns the timestamp of an encoded batch without decoding its commands.
pub fn batch_stamp(bytes: &[u8]) -> Result<Timestamp> {
    check_size(WHAT, bytes.len(), BATCH_BYTES_MAX)?;
    let (counts, rest) = strip_version(WHAT, bytes)?;
    // The timestamp is the first field of a batch.
    muster_encoding::decode_first_field(&body(rest)?, counts).map_err(|err| decode_error(WHAT, err))
}

/// Strips the compression header from a stored batch of commands, and returns the encoded batch, decompressed if
/// necessary.
fn body(packed: &[u8]) -> Result<Cow<'_, [u8]>> {
    match packed.split_first() {
        Some((&PLAIN, body)) => Ok(Cow::Borrowed(body)),
        Some((&LZ4, packed)) => unpack(packed).map(Cow::Owned),
        Some((packing, _)) => Err(Error::damaged(WHAT, format!("unknown compression method {packing}"))),
        None => Err(Error::damaged(WHAT, "it is truncated after the version")),
    }
}

/// Returns an encoded batch without compression. The compressed bytes depend on the version of the LZ4 library.
#[cfg(test)]
pub(crate) fn uncompressed_batch(bytes: &[u8]) -> Result<Vec<u8>> {
    let (_, rest) = strip_version(WHAT, bytes)?;
    Ok([&[bytes[0], PLAIN], &*body(rest)?].concat())
}

fn unpack(packed: &[u8]) -> Result<Vec<u8>> {
    let (size, block) = packed
        .split_first_chunk::<4>()
        .ok_or_else(|| Error::damaged(WHAT, "it is truncated before the size"))?;
    let size = u32::from_le_bytes(*size) as usize;
    check_size(WHAT, size, BATCH_BYTES_MAX)?;
    let body = lz4_flex::block::decompress(block, size)
        .map_err(|err| Error::damaged(WHAT, format!("it cannot be decompressed: {err}")))?;
    if body.len() != size {
        return Err(Error::damaged(
            WHAT,
            format!("it decompresses to {} bytes; expected {size}", body.len()),
        ));
    }
    Ok(body)
}
