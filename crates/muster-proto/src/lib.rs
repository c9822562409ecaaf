//! Code generated from `proto/`: the public API `muster.v1` and, with the `server` feature, the internal node-to-node
//! protocol `muster.peer.v2`.

#[cfg(feature = "server")]
mod rights;
mod traits;

#[cfg(feature = "server")]
pub use crate::rights::rights;

/// Messages and gRPC stubs for the public API.
#[allow(missing_docs, clippy::all, clippy::pedantic, unused_qualifications)]
pub mod v1 {
    #[cfg(feature = "server")]
    tonic::include_proto!("muster.v1");
    #[cfg(not(feature = "server"))]
    include!("public.rs");
}

/// Messages and gRPC stubs for the internal node-to-node protocol, which can change between releases.
#[cfg(feature = "server")]
#[allow(missing_docs, clippy::all, clippy::pedantic, unused_qualifications)]
pub mod peer {
    tonic::include_proto!("muster.peer.v2");
}

/// The protobuf descriptors of the public API and the node-to-node protocol, encoded as a `FileDescriptorSet` for gRPC
/// reflection.
#[cfg(feature = "server")]
pub const DESCRIPTORS: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/descriptors.bin"));

/// The protobuf descriptors in [`DESCRIPTORS`], without comments and source locations, which take most of the memory
/// once decoded.
#[cfg(feature = "server")]
pub const BARE_DESCRIPTORS: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/bare_descriptors.bin"));

/// Returns the size of an encoded message in bytes.
pub fn encoded_len(message: &impl prost::Message) -> usize {
    message.encoded_len()
}
