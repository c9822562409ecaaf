//! `muster login` and `muster logout`: store and remove the credentials of a context, which are an API key or an identity provider's token.

use std::io::{IsTerminal, Read};
use std::path::PathBuf;

use clap::Args;
use muster_client::{Error, Reason};
use muster_oidc::{Login, OAuthClient, Session};
use serde_json::json;

use crate::exit;
use crate::failure::Failure;
use crate::input::context::{Context, Contexts, delete_credentials, save_key, save_login};
use crate::input::global::{Access, Global, KEY};
use crate::output::Output;

/// `muster login`
#[derive(Args, Debug)]
pub struct LoginArgs {
    /// Log in through the cluster's identity provider, on any device with a browser; if the provider requires a client secret, set
    /// MUSTER_OIDC_CLIENT_SECRET
    #[arg(long)]
    oidc: bool,
    #[command(flatten)]
    pub(super) global: Global,
}

/// `muster logout`
#[derive(Args, Debug)]
pub struct LogoutArgs {
    #[command(flatten)]
    pub(super) global: Global,
}

/// The environment variable that holds the OAuth client secret. The cluster does not disclose the secret to callers
/// that have not logged in.
const CLIENT_SECRET: &str = "MUSTER_OIDC_CLIENT_SECRET";
const ACTION: &str = "log in";
const LOGOUT: &str = "log out";

fn failed(message: String) -> Failure {
    Failure::local(ACTION, message, exit::FAILED)
}

/// Runs `muster login`: obtains an API key or a token, verifies that the cluster accepts it, and saves it with the
/// cluster's connection settings.
pub(super) async fn run(args: LoginArgs) -> Result<(), Failure> {
    let output = Output::new(args.global.output);
    let mut contexts = Contexts::read().map_err(failed)?;
    let name = args
        .global
        .context()
        .map(str::to_owned)
        .or_else(|| contexts.current.clone());
    let name = name.ok_or_else(|| {
        let message = "no current context; select one with --context, or create one: muster context set prod --address https://HOST:7001";
        Failure::usage(ACTION, message)
    })?;
    let context = contexts.get(&name).map_err(|error| Failure::usage(ACTION, error))?;
    // Connect without the stored credentials, because they may be invalid.
    let access = Access(context.without_credentials());
    let (key_file, login, text) = if args.oidc {
        let session = log_in_with_provider(&access, &args.global, output).await?;
        verify_credentials(&access, &name, &session.token, &args.global).await?;
        let file = save_login(&name, &session).map_err(failed)?;
        (
            None,
            Some(file),
            "logged in until the identity provider ends the session",
        )
    } else {
        let key = read_key(&name).map_err(|error| Failure::usage(ACTION, error))?;
        verify_credentials(&access, &name, &key, &args.global).await?;
        let file = save_key(&name, &key).map_err(failed)?;
        (Some(file), None, "the cluster accepted the key")
    };
    let file: PathBuf = key_file.iter().chain(&login).cloned().collect();
    contexts.named.insert(
        name.clone(),
        Context {
            key_file,
            login,
            ..access.0
        },
    );
    contexts.write().map_err(failed)?;
    let text = format!("{text}; credentials saved in {}", file.display());
    output.text(json!({ "context": name, "key_file": file }), &text);
    if std::env::var_os(KEY).is_some_and(|key| !key.is_empty()) {
        output.remark(&format!(
            "{KEY} is set and overrides the saved credentials; to use them: unset {KEY}"
        ));
    } else if contexts.current.as_ref() != Some(&name) {
        output.remark(&format!("to make this the current context: muster context use {name}"));
    }
    Ok(())
}

/// Runs `muster logout`: deletes the credentials that a login stored, and removes any reference to a user-supplied key
/// file from the cluster's connection settings.
pub(super) async fn logout(args: LogoutArgs) -> Result<(), Failure> {
    let failed = |message: String| Failure::local(LOGOUT, message, exit::FAILED);
    let output = Output::new(args.global.output);
    let mut contexts = Contexts::read().map_err(failed)?;
    let name = args
        .global
        .context()
        .map(str::to_owned)
        .or_else(|| contexts.current.clone());
    let name = name.ok_or_else(|| Failure::usage(LOGOUT, "no current context; select one with --context"))?;
    let context = contexts.get(&name).map_err(|error| Failure::usage(LOGOUT, error))?;
    let had_credentials = context.key_file.is_some() || context.login.is_some();
    let without = context.without_credentials();
    contexts.named.insert(name.clone(), without);
    contexts.write().map_err(failed)?;
    let (session, had_secret) = delete_credentials(&name).map_err(failed)?;
    let revoked = match &session {
        Some(session) => session.end().await,
        None => Ok(()),
    };
    let text = if had_credentials || had_secret {
        format!("logged out of {name}")
    } else {
        format!("you were not logged in to {name}")
    };
    output.text(
        json!({ "context": name, "was_logged_in": had_credentials || had_secret }),
        &text,
    );
    if let Err(error) = revoked {
        output.remark(&format!(
            "the session could not be revoked at the identity provider ({error}); any copy of its token remains valid \
             until the session ends there"
        ));
    }
    if std::env::var_os(KEY).is_some_and(|key| !key.is_empty()) {
        output.remark(&format!(
            "{KEY} is set, so commands will continue to use that key; to stop this: unset {KEY}"
        ));
    }
    Ok(())
}

async fn verify_credentials(access: &Access, name: &str, key: &str, global: &Global) -> Result<(), Failure> {
    let client = access.client_with_key(key, global.deadline())?;
    let response = client.cluster_status().await;
    response
        .map(drop)
        .map_err(|error| Failure::new(format!("log in to {name}"), error))
}

/// Logs the user in with the cluster's identity provider.
async fn log_in_with_provider(access: &Access, global: &Global, output: Output) -> Result<Session, Failure> {
    if std::env::var_os(KEY).is_some_and(|key| !key.is_empty()) {
        return Err(Failure::usage(
            ACTION,
            format!("{KEY} is set and overrides any login; first run: unset {KEY}"),
        ));
    }
    let result = access.client(global.deadline())?.cluster_status().await;
    let reason = match result {
        Ok(_) => return Err(Failure::usage(ACTION, "this cluster does not require a login")),
        Err(Error::NotDone(reason)) if reason.reason == "KEY_REQUIRED" => reason,
        Err(error) => return Err(Failure::new(ACTION, error)),
    };
    let Some((issuer, client_id)) = provider(&reason) else {
        let message = "this cluster has no identity provider; ask an administrator for an API key and enter it with `muster login`";
        return Err(Failure::usage(ACTION, message));
    };
    let client = OAuthClient {
        id: client_id.to_owned(),
        secret: std::env::var(CLIENT_SECRET).ok().filter(|secret| !secret.is_empty()),
        scope: reason.facts.get("scope").cloned(),
    };
    if client.secret.is_none() && reason.facts.contains_key("client_secret_required") {
        let message = format!(
            "the identity provider requires a client secret; ask an administrator for it, and set {CLIENT_SECRET}"
        );
        return Err(Failure::usage(ACTION, message));
    }
    let login = Login::begin(issuer, &client, access.0.ca.as_deref())
        .await
        .map_err(failed)?;
    muster_print::remark(login.instruction());
    let session = login.finish().await.map_err(failed)?;
    output.remark("");
    Ok(session)
}

fn provider(reason: &Reason) -> Option<(&str, &str)> {
    Some((reason.facts.get("issuer")?, reason.facts.get("client_id")?))
}

/// Reads an API key from the terminal without echoing it, or from standard input.
fn read_key(name: &str) -> Result<String, String> {
    let key = if std::io::stdin().is_terminal() {
        let result = rpassword::prompt_password(format!("Key for {name}: "));
        result.map_err(|error| format!("cannot read from the terminal: {error}"))?
    } else {
        // The 64 KiB limit is enough for the longest token, even in UTF-16.
        let mut bytes = Vec::new();
        let read = std::io::stdin().take(64 << 10).read_to_end(&mut bytes);
        read.map_err(|error| format!("cannot read standard input: {error}"))?;
        muster_text::file::decode(&bytes)
            .map_err(|error| format!("standard input: {error}"))?
            .into_owned()
    };
    let key = key.trim();
    if key.is_empty() {
        return Err("no key was entered; type it at the prompt or pipe it to standard input".to_owned());
    }
    Ok(key.to_owned())
}
