//! `muster job watch-token`, `muster batch watch-token` and `muster workflow watch-token`: create a token with which a
//! browser can watch the progress of one job, batch or workflow.

use std::time::Duration;

use clap::Args;
use muster_client::JobId;
use muster_client::proto::CreateWatchTokenRequest;
use serde_json::json;

use crate::commands::Run;
use crate::failure::Failure;
use crate::input::parse;
use crate::output::message;

/// The arguments of a `watch-token` command.
#[derive(Args, Debug)]
pub struct TokenArgs {
    /// Id of the job, batch or workflow
    id: JobId,
    /// How long the token is valid, from 1s to 24h; it cannot be revoked [default: 15m]
    #[arg(long, value_parser = parse::duration, value_name = "DURATION")]
    ttl: Option<Duration>,
    /// Also let the holder of the token cancel the work
    #[arg(long)]
    allow_cancel: bool,
}

/// Creates and prints a token with which a browser can watch one job, batch or workflow. `target` selects the field of
/// the request that receives the id.
pub(super) async fn run(
    run: &Run,
    args: TokenArgs,
    target: fn(&mut CreateWatchTokenRequest) -> &mut String,
) -> Result<(), Failure> {
    let mut request = CreateWatchTokenRequest {
        ttl: args.ttl.map(message::duration),
        allow_cancel: args.allow_cancel,
        ..CreateWatchTokenRequest::default()
    };
    *target(&mut request) = args.id.to_string();
    let created = run.client.create_watch_token(request).await;
    let created = created.map_err(|error| Failure::new(format!("create a watch token for {}", args.id), error))?;
    run.output.text(
        json!({ "token": created.token, "expires_at": message::instant(created.expires_at) }),
        &created.token,
    );
    Ok(())
}
