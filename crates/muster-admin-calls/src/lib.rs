//! The administrative calls of `muster-service`, as functions from an encoded request to an encoded response.
//!
//! This crate is internal to Muster and has no stable API.
//!
//! The compiler generates the code of an `async fn` in the crate that awaits it. This crate therefore contains the machine code of
//! all administrative handlers and of their messages' codecs. No call that an application makes for each job is
//! among them, so development builds compile it without optimisation.

use bytes::Bytes;
use muster_proto::v1;
use muster_service::{Error, Method};
use prost::{DecodeError, Message};

macro_rules! encoded_methods {
    (
        per_job { $($per_job:tt)* }
        administrative { $($enter:ident $verb:ident($request:ident) -> $response:ident;)* }
    ) => {
        /// Returns the handler of an administrative RPC, such as `PauseQueue`.
        // Inlining would move the code of all handlers into the calling crate.
        #[inline(never)]
        pub fn method(name: &str) -> Option<Method<Bytes, Vec<u8>>> {
            match format!("{name}Request").as_str() {
                $(stringify!($request) => Some(|service, context, encoded| {
                    Box::pin(async move {
                        let request = v1::$request::decode(encoded).map_err(unreadable)?;
                        Ok(service.$verb(context, request).await?.encode_to_vec())
                    })
                }),)*
                _ => None,
            }
        }
    };
}

muster_service::call_table!(encoded_methods);

fn unreadable(error: DecodeError) -> Error {
    Error::Unreadable(error.to_string())
}
