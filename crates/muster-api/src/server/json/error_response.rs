//! JSON error responses in the format of the Connect protocol, with the error's reason, field and limit as readable
//! details.

use axum::body::Body;
use base64::Engine;
use base64::prelude::BASE64_STANDARD_NO_PAD;
use muster_service::{Error, shown};
use prost::Message;
use prost_reflect::DynamicMessage;
use serde_json::{Value, json};
use tonic::codegen::http::header::{self, HeaderValue};
use tonic::codegen::http::{Response, StatusCode};
use tonic::{Code, Status};
use tonic_types::StatusExt;

use super::HttpResponse;
use super::calls::Calls;
use crate::server::status::to_status;

/// Returns the Connect name of a gRPC code, and the corresponding HTTP status.
fn code(code: Code) -> (&'static str, u16) {
    match code {
        Code::Ok => ("ok", 200),
        Code::Cancelled => ("canceled", 499),
        Code::Unknown => ("unknown", 500),
        Code::InvalidArgument => ("invalid_argument", 400),
        Code::DeadlineExceeded => ("deadline_exceeded", 504),
        Code::NotFound => ("not_found", 404),
        Code::AlreadyExists => ("already_exists", 409),
        Code::PermissionDenied => ("permission_denied", 403),
        Code::ResourceExhausted => ("resource_exhausted", 429),
        Code::FailedPrecondition => ("failed_precondition", 400),
        Code::Aborted => ("aborted", 409),
        Code::OutOfRange => ("out_of_range", 400),
        Code::Unimplemented => ("unimplemented", 501),
        Code::Internal => ("internal", 500),
        Code::Unavailable => ("unavailable", 503),
        Code::DataLoss => ("data_loss", 500),
        Code::Unauthenticated => ("unauthenticated", 401),
    }
}

pub(super) fn from_status(calls: &Calls, status: &Status) -> HttpResponse {
    let mut response = Response::new(Body::from(body(calls, status).to_string()));
    *response.status_mut() = StatusCode::from_u16(code(status.code()).1).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/json"));
    if status.code() == Code::Unauthenticated {
        headers.insert(
            header::WWW_AUTHENTICATE,
            HeaderValue::from_static("Bearer realm=\"muster\""),
        );
    }
    let wait = status.get_details_retry_info().and_then(|info| info.retry_delay);
    if let Some(wait) = wait {
        // `Retry-After` is in whole seconds. Round up, so that the client never retries too early.
        let seconds = wait.as_secs() + u64::from(wait.subsec_nanos() > 0);
        headers.insert(header::RETRY_AFTER, HeaderValue::from(seconds));
    }
    response
}

/// Builds a 404 response for an unknown path. gRPC would use the HTTP status 200, which `curl` would treat as success.
pub(super) fn not_found(calls: &Calls, path: &str) -> HttpResponse {
    let why = format!(
        "{} is not a method of the HTTP API; see {} for the available methods",
        shown(path),
        super::OPENAPI
    );
    let mut response = from_status(calls, &to_status(Error::Unsupported(why)));
    *response.status_mut() = StatusCode::NOT_FOUND;
    response
}

pub(super) fn body(calls: &Calls, status: &Status) -> Value {
    let details = tonic_types::pb::Status::decode(status.details())
        .unwrap_or_default()
        .details;
    let details = details.into_iter().map(|detail| {
        let kind = detail.type_url.rsplit('/').next().unwrap_or_default();
        let message = calls.pool.get_message_by_name(kind);
        let message = message.and_then(|message| DynamicMessage::decode(message, &*detail.value).ok());
        json!({
            "type": kind,
            "value": BASE64_STANDARD_NO_PAD.encode(&detail.value),
            "debug": message.and_then(|message| serde_json::to_value(&message).ok()),
        })
    });
    json!({
        "code": code(status.code()).0,
        "message": status.message(),
        "details": details.collect::<Vec<_>>(),
    })
}
