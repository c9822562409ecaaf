//! Reads a JSON request and converts it to a gRPC request.

use axum::body::Body;
use bytes::{BufMut, Bytes, BytesMut};
use muster_core::{DEFAULT_TENANT, Name};
use muster_service::{Access, Error, MESSAGE_BYTES_MAX, Permit, Reason, Violation};
use prost_reflect::{Kind, MessageDescriptor};
use serde_json::{Map, Value};
use tonic::codegen::http::header::{self, HeaderMap, HeaderValue};
use tonic::codegen::http::request::Parts;
use tonic::codegen::http::{Method, Request, Version};
use url::form_urlencoded;

use super::JsonGateway;
use super::calls::Call;
use crate::server::inbound::is_metered;

/// The maximum size of a request without a `Content-Length` header.
const UNKNOWN_LENGTH_MAX: usize = 1 << 20;
/// The memory that parsing a request takes, as a multiple of the request's length.
const COPIES: usize = 4;
/// The length of the header before each gRPC message: a flag byte and the message length.
pub(super) const HEADER: usize = 5;
/// The header that carries the caller's timeout.
const TIMEOUT: &str = "connect-timeout-ms";

/// The format in which the JSON API sends the response or the stream of responses of a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ResponseFormat {
    /// A single JSON object, for a unary call.
    One,
    /// One JSON object per line.
    Lines,
    /// Server-sent events, for the `EventSource` of browsers.
    Events,
    /// The stream framing of the Connect protocol.
    Connect,
}

impl ResponseFormat {
    pub(super) fn of(call: &Call, method: &Method, headers: &HeaderMap) -> Result<Self, Error> {
        let text = |name| {
            headers
                .get(name)
                .map(|value: &HeaderValue| String::from_utf8_lossy(value.as_bytes()).into_owned())
        };
        let kind = text(header::CONTENT_TYPE).unwrap_or_default();
        let kind = kind.split(';').next().unwrap_or_default().trim().to_ascii_lowercase();
        let connect = kind == "application/connect+json";
        if method == Method::GET {
            if !call.reads {
                return Err(invalid_request(
                    "method",
                    "GET",
                    "POST, because this call modifies data",
                ));
            }
        } else if method != Method::POST {
            return Err(invalid_request(
                "method",
                method.as_str(),
                "POST, or GET for read-only calls",
            ));
        } else if connect != (connect && call.streams)
            || !(connect || kind == "application/json" || is_curl_style(&kind, headers))
        {
            return Err(invalid_request("content-type", &kind, "application/json"));
        }
        let events = text(header::ACCEPT).is_some_and(|accepted| accepted.contains("text/event-stream"));
        Ok(match call.streams {
            false => Self::One,
            true if connect => Self::Connect,
            true if events => Self::Events,
            true => Self::Lines,
        })
    }
}

/// Returns whether a request has no content type or a form content type, as `curl -d` sends, and does not come from a
/// browser.
///
/// Pages of other sites can send such requests without a CORS preflight, so they are recognised by the headers that
/// browsers add.
fn is_curl_style(kind: &str, headers: &HeaderMap) -> bool {
    let browser = [header::ORIGIN.as_str(), "sec-fetch-site", header::COOKIE.as_str()];
    ["", "application/x-www-form-urlencoded"].contains(&kind) && !browser.iter().any(|name| headers.contains_key(*name))
}

/// Rejects a request from a browser. Browsers send an `Origin` header with every POST, and a page cannot suppress it.
pub(super) fn reject_browsers(headers: &HeaderMap) -> Result<(), Error> {
    if !headers.contains_key(header::ORIGIN) {
        return Ok(());
    }
    let allowed = "a client library or the CLI, because this node has dashboard_read_only = true";
    Err(Violation::new(Reason::NotPermitted, "origin", "a browser", allowed).into())
}

fn invalid_request(field: &str, value: &str, allowed: &str) -> Error {
    let value = muster_service::shown(value);
    Violation::new(Reason::RequestUnreadable, field, value, allowed).into()
}

impl super::JsonLayer {
    /// Converts a JSON request that will not be served to its protobuf encoding, for the audit log.
    pub(crate) fn encode_request(&self, kind: &MessageDescriptor, parts: &Parts, body: &[u8]) -> Option<Vec<u8>> {
        let text = match parts.method {
            Method::GET => query(kind, parts.uri.query().unwrap_or_default()).ok()?,
            _ => String::from_utf8_lossy(body).into_owned(),
        };
        self.0.calls.read(kind, &text).ok()
    }
}

impl JsonGateway {
    /// Reads a JSON request from the HTTP body or, for a GET, from the query string. Returns the request's head, its
    /// JSON text and the permit that accounts for its memory.
    pub(super) async fn receive(
        &self,
        call: &Call,
        form: ResponseFormat,
        request: Request<Body>,
    ) -> Result<(Parts, String, Permit), Error> {
        let (parts, body) = request.into_parts();
        let access = parts.extensions.get::<Access>();
        let tenant = access.map_or_else(|| Name::from(DEFAULT_TENANT), |access| access.tenant().clone());
        let permits = if is_metered(parts.uri.path()) {
            &self.inbound_permits
        } else {
            &self.other_permits
        };
        if parts.method == Method::GET {
            let text = query(&call.input, parts.uri.query().unwrap_or_default())?;
            let permit = permits.enter_with_jobs(&tenant, COPIES * text.len())?;
            return Ok((parts, text, permit));
        }
        let content_length = parts
            .headers
            .get(header::CONTENT_LENGTH)
            .and_then(|length| length.to_str().ok()?.parse().ok());
        let longest = content_length.unwrap_or(UNKNOWN_LENGTH_MAX);
        if longest > MESSAGE_BYTES_MAX {
            return Err(too_large(longest, MESSAGE_BYTES_MAX));
        }
        let permit = permits.enter_with_jobs(&tenant, COPIES * longest)?;
        let bytes = tokio::time::timeout(self.receive_timeout, axum::body::to_bytes(body, longest)).await;
        let bytes = bytes.map_err(|_| Error::DeadlinePassed("timed out receiving the request body"))?;
        let mut bytes = bytes.map_err(|_| too_large(longest + 1, longest))?;
        if form == ResponseFormat::Connect {
            bytes = bytes.slice(HEADER.min(bytes.len())..);
        }
        let text = String::from_utf8(bytes.into()).map_err(|error| Error::Unreadable(error.to_string()))?;
        Ok((parts, text, permit))
    }
}

fn too_large(length: usize, allowed: usize) -> Error {
    let value = format!("at least {length} bytes long");
    Violation::new(
        Reason::RequestTooLarge,
        "request",
        value,
        format!("at most {allowed} bytes"),
    )
    .into()
}

/// Converts the query string of a GET to a JSON request. The query contains either the whole request in `message`, or
/// one parameter per field.
fn query(kind: &MessageDescriptor, query: &str) -> Result<String, Error> {
    let mut fields = Map::new();
    for (name, value) in form_urlencoded::parse(query.as_bytes()) {
        if name == "message" {
            return Ok(value.into_owned());
        }
        let field = kind
            .get_field_by_json_name(&name)
            .or_else(|| kind.get_field_by_name(&name));
        match field {
            Some(field) if field.is_list() => match fields.entry(name).or_insert_with(|| Value::Array(Vec::new())) {
                Value::Array(items) => items.push(value.into()),
                other => *other = value.into(),
            },
            // Protobuf JSON accepts a string for every other scalar type.
            Some(field) if field.kind() == Kind::Bool => {
                let truth = value
                    .parse()
                    .map_err(|_| invalid_request(&name, &value, "true or false"))?;
                fields.insert(name.into_owned(), Value::Bool(truth));
            }
            Some(_) => drop(fields.insert(name.into_owned(), value.into())),
            // These parameters belong to the Connect protocol.
            None if ["connect", "encoding"].contains(&&*name) => {}
            None => return Err(invalid_request("query", &name, "the name of a request field")),
        }
    }
    Ok(Value::Object(fields).to_string())
}

/// Builds a gRPC request from the head of a JSON request and its message in protobuf encoding.
pub(super) fn grpc(mut parts: Parts, message: &[u8]) -> Result<Request<Body>, Error> {
    let length = u32::try_from(message.len()).map_err(|_| too_large(message.len(), MESSAGE_BYTES_MAX))?;
    let mut frame = BytesMut::with_capacity(HEADER + message.len());
    frame.put_u8(0);
    frame.put_u32(length);
    frame.put_slice(message);
    let own = [
        header::CONTENT_LENGTH,
        header::TRANSFER_ENCODING,
        header::CONNECTION,
        header::ACCEPT_ENCODING,
        header::EXPECT,
    ];
    for name in own {
        parts.headers.remove(name);
    }
    if let Some(timeout) = parts.headers.remove(TIMEOUT) {
        let millis = timeout
            .to_str()
            .ok()
            .filter(|text| text.len() <= 8 && text.bytes().all(|byte| byte.is_ascii_digit()));
        let millis = millis
            .ok_or_else(|| invalid_request(TIMEOUT, &String::from_utf8_lossy(timeout.as_bytes()), "1 to 99999999"))?;
        let value = HeaderValue::try_from(format!("{millis}m")).map_err(|error| Error::Internal(error.to_string()))?;
        parts.headers.insert("grpc-timeout", value);
    }
    parts
        .headers
        .insert(header::CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
    parts.headers.insert(header::TE, HeaderValue::from_static("trailers"));
    parts.method = Method::POST;
    parts.version = Version::HTTP_2;
    Ok(Request::from_parts(parts, Body::from(Bytes::from(frame))))
}
