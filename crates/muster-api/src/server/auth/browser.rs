//! The endpoints through which the dashboard obtains a token from the identity provider. They are unauthenticated, and
//! return nothing that the provider would not give the caller directly.

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::response::{IntoResponse, Response};
use axum::routing::post;
use muster_oidc::{Departure, LoginError, LoginGrant};
use muster_service::{Error, Guard, Peer};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::sync::Semaphore;
use tonic::codegen::http::{Request, header};

use crate::server::json::JsonLayer;
use crate::server::status::to_status;

/// The maximum body size of a login request. Refresh tokens of large identity providers take a few KiB.
const BYTES_MAX: usize = 16 << 10;
/// The timeout for receiving the body of a login request.
const RECEIVE_TIMEOUT: Duration = Duration::from_secs(5);
/// The maximum number of concurrent login and logout requests to the identity provider. The endpoint is
/// unauthenticated, so this protects the provider from a flood.
const STEPS_MAX: usize = 16;

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
enum LoginAction {
    Begin(Departure),
    Redeem(LoginGrant),
    /// Logs out the holder of this refresh token.
    End(String),
}

/// Returns the router for `POST /login`.
pub(crate) fn logins(guard: &Arc<Guard>, json: &JsonLayer) -> Router {
    let shared = Arc::new((Arc::clone(guard), json.clone(), Semaphore::new(STEPS_MAX)));
    let answer = move |request: Request<Body>| async move {
        let (guard, json, steps) = &*shared;
        let from = guard.address_of(request.extensions().get::<Peer>(), request.headers());
        match run_step(guard, steps, request.into_body()).await {
            Ok(answer) => uncached_json(&answer),
            Err(error) => {
                guard.slow_down(from).await;
                json.error_response(&to_status(error))
            }
        }
    };
    Router::new().route("/login", post(answer))
}

fn uncached_json(answer: &Value) -> Response {
    let headers = [
        (header::CONTENT_TYPE, "application/json"),
        (header::CACHE_CONTROL, "no-store"),
    ];
    (headers, answer.to_string()).into_response()
}

async fn run_step(guard: &Guard, steps: &Semaphore, body: Body) -> Result<Value, Error> {
    let none = || Error::Unsupported("no identity provider is configured for this cluster".to_owned());
    let (provider, client) = guard.provider().ok_or_else(none)?;
    let bytes = tokio::time::timeout(RECEIVE_TIMEOUT, to_bytes(body, BYTES_MAX)).await;
    let bytes = bytes.map_err(|_| Error::DeadlinePassed("timed out receiving the request body"))?;
    let bytes =
        bytes.map_err(|_| Error::Unreadable(format!("the body is incomplete or larger than {BYTES_MAX} bytes")))?;
    let step = serde_json::from_slice(&bytes).map_err(|error| Error::Unreadable(error.to_string()))?;
    let busy = |_| LoginError::Unusable(format!("{STEPS_MAX} logins are already waiting for it"));
    let _permit = steps.try_acquire().map_err(busy)?;
    Ok(match step {
        LoginAction::Begin(departure) => json!({ "page": provider.login_page(&client, &departure).await?.as_str() }),
        LoginAction::Redeem(grant) => {
            let given = provider.redeem(&client, &grant).await?;
            json!({ "token": given.token, "refreshToken": given.refresh_token, "seconds": given.valid_for.as_secs() })
        }
        LoginAction::End(refresh_token) => {
            provider.end_login(&client, &refresh_token).await?;
            json!({})
        }
    })
}
