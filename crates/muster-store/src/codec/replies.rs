//! Encodes the replies that the leader returns for a forwarded batch.

use bytes::Bytes;
use muster_core::Reply;

use crate::Result;
use crate::codec::value::{decode, encode};

const WHAT: &str = "replies";

/// Encodes the state machine's replies to a batch of commands, for the leader to return to the node that forwarded
/// them.
pub fn encode_replies(replies: &[Reply]) -> Result<Bytes> {
    encode(WHAT, &replies).map(Bytes::from)
}

/// Decodes the replies that the leader returned for a forwarded batch of commands.
pub fn decode_replies(bytes: &[u8]) -> Result<Vec<Reply>> {
    decode(WHAT, bytes)
}
