//! Code generated from `proto/`: the public interface `muster.v1` and, with the feature `server`, the one between nodes,
//! `muster.peer.v2`.

#[cfg(feature = "server")]
mod rights;

#[cfg(feature = "server")]
pub use crate::rights::rights;

/// The public interface.
#[allow(missing_docs, clippy::all, clippy::pedantic, unused_qualifications)]
pub mod v1 {
    #[cfg(feature = "server")]
    tonic::include_proto!("muster.v1");
    #[cfg(not(feature = "server"))]
    include!("public.rs");
}

/// Between nodes; changes with the version.
#[cfg(feature = "server")]
#[allow(missing_docs, clippy::all, clippy::pedantic, unused_qualifications)]
pub mod peer {
    tonic::include_proto!("muster.peer.v2");
}

/// Descriptors of both, encoded as a `FileDescriptorSet`, for gRPC reflection.
#[cfg(feature = "server")]
pub const DESCRIPTORS: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/descriptors.bin"));

/// Bytes that a message takes on its way.
pub fn encoded_len(message: &impl prost::Message) -> usize {
    message.encoded_len()
}
