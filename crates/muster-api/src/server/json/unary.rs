//! Converts the response of a unary call to JSON.

use std::sync::Arc;

use axum::body::Body;
use http_body_util::BodyExt;
use tonic::Status;
use tonic::codegen::http::header::{self, HeaderMap, HeaderName, HeaderValue};

use super::calls::Call;
use super::request::HEADER;
use super::{HttpResponse, JsonGateway, offload};
use crate::server::status::to_status;

pub(super) async fn to_json(
    gateway: Arc<JsonGateway>,
    call: Call,
    response: HttpResponse,
) -> Result<HttpResponse, Status> {
    let (mut parts, body) = response.into_parts();
    let whole = body
        .collect()
        .await
        .map_err(|error| Status::unknown(error.to_string()))?;
    if let Some(status) = failure(&parts.headers).or_else(|| whole.trailers().and_then(failure)) {
        return Err(status);
    }
    let bytes = whole.to_bytes();
    let text = offload::if_large(bytes.len(), move || {
        let message = bytes
            .get(HEADER..)
            .ok_or_else(|| Status::unknown("the call finished without a response"))?;
        gateway.calls.write(&call.output, message).map_err(to_status)
    });
    let text = text.await?;
    remove_grpc_headers(&mut parts.headers);
    parts
        .headers
        .insert(header::CONTENT_TYPE, HeaderValue::from_static("application/json"));
    // Otherwise a proxy could cache the response to a GET and serve it to a caller of another tenant.
    parts
        .headers
        .insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
    Ok(HttpResponse::from_parts(parts, Body::from(text)))
}

/// Returns the gRPC status in the headers, unless it is absent or `OK`.
pub(super) fn failure(headers: &HeaderMap) -> Option<Status> {
    Status::from_header_map(headers).filter(|status| status.code() != tonic::Code::Ok)
}

pub(super) fn remove_grpc_headers(headers: &mut HeaderMap) {
    let own = headers.keys().filter(|name| name.as_str().starts_with("grpc-"));
    for name in own.cloned().collect::<Vec<HeaderName>>() {
        headers.remove(name);
    }
}
