//! The table of RPCs that are available as JSON over HTTP, derived from the protobuf descriptors.

use std::collections::{HashMap, HashSet};
use std::sync::OnceLock;

use muster_proto::v1::Right;
use muster_service::Error;
use prost::Message;
use prost_reflect::{DescriptorError, DescriptorPool, DynamicMessage, MessageDescriptor, MethodDescriptor};
use serde_json::value::RawValue;

use super::parse::parse;
use super::payload::{self, Direction};

/// The protobuf package of the public services.
const PACKAGE: &str = "muster.v1";
/// The maximum length of an invalid JSON request that is parsed a second time exactly as it was sent, so that the error
/// has the correct line and column.
const EXACT_MAX: usize = 64 << 10;

/// The RPCs that are available as JSON over HTTP, by URL path, and the descriptors of their messages.
pub(super) struct Calls {
    pub(super) pool: DescriptorPool,
    by_path: HashMap<String, Call>,
    /// The names of the message types that contain, directly or in a nested message, a bytes field that can be written
    /// as inline JSON instead of base64.
    pub(super) holders: HashSet<String>,
    pub(super) openapi: OnceLock<String>,
}

/// An RPC that is available as JSON.
#[derive(Clone)]
pub(super) struct Call {
    pub(super) input: MessageDescriptor,
    pub(super) output: MessageDescriptor,
    /// Whether the response is a stream.
    pub(super) streams: bool,
    /// Whether the call is read-only, and therefore accepts GET.
    pub(super) reads: bool,
    /// The permission that a caller needs for this RPC.
    pub(super) right: Right,
}

impl Calls {
    pub(super) fn new() -> Result<Self, DescriptorError> {
        Self::decode(muster_proto::BARE_DESCRIPTORS)
    }

    /// Builds the table of RPCs including the comments of the `.proto` files, which only the OpenAPI description needs.
    pub(super) fn with_comments() -> Result<Self, DescriptorError> {
        Self::decode(muster_proto::DESCRIPTORS)
    }

    fn decode(descriptors: &[u8]) -> Result<Self, DescriptorError> {
        let mut pool = DescriptorPool::decode(descriptors)?;
        pool.decode_file_descriptor_set(tonic_types::pb::FILE_DESCRIPTOR_SET)?;
        let public = pool.services().filter(|service| service.package_name() == PACKAGE);
        // Browsers and most HTTP clients cannot send a stream.
        let calls = public.flat_map(|service| {
            service
                .methods()
                .filter(|call| !call.is_client_streaming())
                .collect::<Vec<_>>()
        });
        let rights = muster_proto::rights();
        let by_path = calls.map(|call| {
            let path = path(&call);
            let right = rights.get(&path).copied().unwrap_or_default();
            (path, Call::of(&call, right))
        });
        Ok(Self {
            holders: payload::holders(&pool),
            by_path: by_path.collect(),
            pool,
            openapi: OnceLock::new(),
        })
    }

    pub(super) fn get(&self, path: &str) -> Option<&Call> {
        self.by_path.get(path)
    }

    /// Converts a JSON message to its protobuf encoding.
    pub(super) fn read(&self, kind: &MessageDescriptor, text: &str) -> Result<Vec<u8>, Error> {
        // Windows editors start files with a byte order mark, and `curl -d @file` sends it unchanged.
        let text = text.trim_start_matches('\u{feff}');
        let text = if text.trim().is_empty() { "{}" } else { text };
        let whole: &RawValue = serde_json::from_str(text).map_err(|error| Error::Unreadable(error.to_string()))?;
        let moved = payload::walk(&self.holders, Direction::In, kind, whole)?;
        let message = parse(kind, &moved).map_err(|error| {
            let as_sent = (text.len() <= EXACT_MAX).then(|| parse(kind, text).err()).flatten();
            as_sent.unwrap_or(error)
        })?;
        Ok(message.encode_to_vec())
    }

    /// Converts an encoded protobuf message to JSON.
    pub(super) fn write(&self, kind: &MessageDescriptor, message: &[u8]) -> Result<String, Error> {
        let failed =
            |error: &dyn std::error::Error| Error::Internal(format!("could not encode the response as JSON: {error}"));
        let message = DynamicMessage::decode(kind.clone(), message).map_err(|error| failed(&error))?;
        let text = serde_json::value::to_raw_value(&message).map_err(|error| failed(&error))?;
        payload::walk(&self.holders, Direction::Out, kind, &text)
    }
}

pub(super) fn path(call: &MethodDescriptor) -> String {
    format!("/{}/{}", call.parent_service().full_name(), call.name())
}

impl Call {
    fn of(call: &MethodDescriptor, right: Right) -> Self {
        Self {
            input: call.input(),
            output: call.output(),
            streams: call.is_server_streaming(),
            reads: matches!(
                right,
                Right::Find | Right::Read | Right::ReadKeys | Right::ReadCluster | Right::Audit
            ),
            right,
        }
    }
}
