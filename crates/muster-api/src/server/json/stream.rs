//! Converts the responses of a server-streaming call to JSON, and sends each to the HTTP client as it arrives.

use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use bytes::{Buf, BufMut, Bytes, BytesMut};
use http_body_util::BodyExt;
use serde_json::json;
use tokio::time::interval;
use tonic::Status;
use tonic::codegen::http::header::{self, HeaderValue};

use super::calls::Call;
use super::request::{HEADER, ResponseFormat};
use super::unary::{failure, remove_grpc_headers};
use super::{HttpResponse, JsonGateway, error_response};
use crate::server::status::to_status;

/// The keepalive interval of an idle stream, so that neither this node nor a proxy closes the connection.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(10);

pub(super) fn to_json_stream(
    gateway: Arc<JsonGateway>,
    call: Call,
    form: ResponseFormat,
    response: HttpResponse,
) -> HttpResponse {
    let (mut parts, mut body) = response.into_parts();
    let mut end = failure(&parts.headers);
    // Connect clients and `EventSource` read errors from the body. Other clients check the HTTP status.
    if let (ResponseFormat::Lines, Some(status)) = (form, &end) {
        return error_response::from_status(&gateway.calls, status);
    }
    remove_grpc_headers(&mut parts.headers);
    let kind = match form {
        ResponseFormat::Events => "text/event-stream",
        ResponseFormat::Connect => "application/connect+json",
        ResponseFormat::Lines | ResponseFormat::One => "application/x-ndjson",
    };
    parts
        .headers
        .insert(header::CONTENT_TYPE, HeaderValue::from_static(kind));
    parts
        .headers
        .insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
    let chunks = async_stream::stream! {
        let mut arrived = BytesMut::new();
        let mut quiet = interval(KEEPALIVE_INTERVAL);
        quiet.reset();
        while end.is_none() {
            let frame = tokio::select! {
                frame = body.frame() => frame,
                _ = quiet.tick(), if form != ResponseFormat::Connect => {
                    yield Ok::<Bytes, std::convert::Infallible>(Bytes::from_static(if form == ResponseFormat::Events { b":\n\n" } else { b"\n" }));
                    continue;
                }
            };
            match frame {
                None => break,
                Some(Err(error)) => end = Some(Status::unavailable(error.to_string())),
                Some(Ok(frame)) => match frame.into_data() {
                    Ok(data) => arrived.extend_from_slice(&data),
                    Err(frame) => end = frame.trailers_ref().and_then(failure),
                },
            }
            while let Some(message) = next(&mut arrived) {
                quiet.reset();
                match gateway.calls.write(&call.output, &message) {
                    Ok(text) => yield Ok(encode_message(form, &text)),
                    Err(error) => end = Some(to_status(error)),
                }
            }
        }
        let error = end.map(|status| error_response::body(&gateway.calls, &status));
        if let Some(last) = encode_end(form, error) {
            yield Ok(last);
        }
    };
    HttpResponse::from_parts(parts, Body::from_stream(chunks))
}

/// Removes and returns the next complete gRPC message from the buffer.
fn next(arrived: &mut BytesMut) -> Option<BytesMut> {
    let [_, length @ ..] = *arrived.first_chunk::<HEADER>()?;
    let length = u32::from_be_bytes(length) as usize;
    if arrived.len() < HEADER + length {
        return None;
    }
    arrived.advance(HEADER);
    Some(arrived.split_to(length))
}

fn encode_message(form: ResponseFormat, text: &str) -> Bytes {
    match form {
        ResponseFormat::Events => format!("data: {text}\n\n").into(),
        ResponseFormat::Connect => framed(0, text),
        ResponseFormat::Lines | ResponseFormat::One => format!("{text}\n").into(),
    }
}

fn encode_end(form: ResponseFormat, error: Option<serde_json::Value>) -> Option<Bytes> {
    match (form, error) {
        (ResponseFormat::Connect, error) => Some(framed(
            2,
            &error
                .map_or_else(|| json!({}), |error| json!({ "error": error }))
                .to_string(),
        )),
        (ResponseFormat::Events, Some(error)) => Some(format!("event: failed\ndata: {error}\n\n").into()),
        // Without an explicit end event, `EventSource` would reconnect.
        (ResponseFormat::Events, None) => Some(Bytes::from_static(b"event: end\ndata: {}\n\n")),
        (_, Some(error)) => Some(format!("{}\n", json!({ "error": error })).into()),
        (_, None) => None,
    }
}

fn framed(flag: u8, text: &str) -> Bytes {
    let mut frame = BytesMut::with_capacity(HEADER + text.len());
    frame.put_u8(flag);
    frame.put_u32(text.len() as u32);
    frame.put_slice(text.as_bytes());
    frame.into()
}
