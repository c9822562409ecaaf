//! The HTTP endpoints with which an end user's browser reads progress or cancels, using a watch token. Web pages of
//! other origins may call only these endpoints, which accept no other credential.

use std::sync::Arc;

use axum::Router;
use axum::body::Body;
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use muster_service::{Code, Error, Peer, Service, shown};
use tonic::codegen::http::{HeaderValue, Method, Request, StatusCode, header, request::Parts};

use crate::server::json::JsonLayer;
use crate::server::status::to_status;

struct Endpoints {
    service: Arc<Service>,
    json: JsonLayer,
}

/// Serves `GET /watch` and `POST /watch/cancel`.
pub(super) fn router(service: &Arc<Service>, json: &JsonLayer) -> Router {
    let endpoints = Arc::new(Endpoints {
        service: Arc::clone(service),
        json: json.clone(),
    });
    let serve = move |request: Request<Body>| async move { endpoints.serve(request.into_parts().0).await };
    Router::new()
        .route("/watch", get(serve.clone()).options(serve.clone()))
        .route("/watch/cancel", post(serve.clone()).options(serve))
}

impl Endpoints {
    async fn serve(&self, request: Parts) -> Response {
        let origin = request.headers.get(header::ORIGIN);
        let is_allowed = |origin: &&HeaderValue| self.service.watch_origins().iter().any(|allowed| allowed == *origin);
        let mut response = match origin {
            Some(origin) if !is_allowed(&origin) => {
                let origin = shown(&String::from_utf8_lossy(origin.as_bytes()));
                self.json.error_response(&to_status(Error::WatchForbidden(format!(
                    "the origin {origin} is not listed in api.watch_origins"
                ))))
            }
            _ if request.method == Method::OPTIONS => {
                let headers = [
                    (header::ACCESS_CONTROL_ALLOW_METHODS, "GET, POST"),
                    (header::ACCESS_CONTROL_ALLOW_HEADERS, "authorization"),
                    (header::ACCESS_CONTROL_MAX_AGE, "600"),
                ];
                (StatusCode::NO_CONTENT, headers).into_response()
            }
            _ => self
                .watch(&request)
                .await
                .unwrap_or_else(|error| self.json.error_response(&to_status(error))),
        };
        let headers = response.headers_mut();
        headers.insert(header::VARY, HeaderValue::from_static("origin"));
        headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
        if let Some(origin) = origin.filter(is_allowed) {
            headers.insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, origin.clone());
        }
        response
    }

    async fn watch(&self, request: &Parts) -> Result<Response, Error> {
        let credential = request
            .headers
            .get(header::AUTHORIZATION)
            .and_then(|value| value.to_str().ok()?.split_once(' '));
        let token = credential
            .filter(|(scheme, _)| scheme.eq_ignore_ascii_case("bearer"))
            .map_or("", |(_, token)| token.trim());
        let from = self
            .service
            .guard()
            .address_of(request.extensions.get::<Peer>(), &request.headers);
        let progress = match self.service.watch(token, request.method == Method::POST, from).await {
            Ok(progress) => progress,
            Err(error)
                if error.reason().code() == Code::Unauthenticated || matches!(error, Error::WatchForbidden(_)) =>
            {
                return Err(error);
            }
            // Other errors can name tenants and nodes, which end users must not see.
            Err(error) if error.reason().code() == Code::NotFound => return Err(Error::WatchTargetGone),
            Err(error) => {
                tracing::debug!(%error, "a watch request failed");
                return Err(Error::NotDone("the progress is temporarily unavailable".to_owned()));
            }
        };
        let body = serde_json::to_string(&progress).map_err(|error| Error::Internal(error.to_string()))?;
        Ok(([(header::CONTENT_TYPE, "application/json")], body).into_response())
    }
}
