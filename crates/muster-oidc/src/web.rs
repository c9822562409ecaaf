//! HTTP requests to an identity provider. They have time and size limits, and require TLS unless the provider is on
//! this machine.

use std::fmt;
use std::path::Path;
use std::time::Duration;

use reqwest::{Client, RequestBuilder, StatusCode, redirect};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use url::{Host, Url, form_urlencoded};

/// The timeout of one request to an identity provider.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum size of an identity provider's response. The key sets of large providers take 20 KiB.
const RESPONSE_BYTES_MAX: usize = 1 << 20;

/// An identity provider's response to a POST request: an OAuth error or the expected value.
#[derive(Deserialize)]
#[serde(untagged)]
pub(crate) enum Answer<T> {
    Refused(Refused),
    Given(T),
}

/// An OAuth error response.
#[derive(Deserialize)]
pub(crate) struct Refused {
    /// The machine-readable error code.
    pub(crate) error: String,
    error_description: Option<String>,
}

impl fmt::Display for Refused {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.error_description.as_ref().unwrap_or(&self.error))
    }
}

/// The HTTP client for one identity provider.
#[derive(Clone, Debug)]
pub(crate) struct Web {
    client: Client,
    issuer: Url,
}

impl Web {
    /// Creates a client. `ca` is a file of CA certificates to trust in addition to the default roots.
    pub(crate) fn new(issuer: &str, ca: Option<&Path>) -> Result<Self, String> {
        let issuer = address(issuer)?;
        let mut client = Client::builder()
            .tls_backend_preconfigured(muster_tls::web_client(ca)?)
            .timeout(REQUEST_TIMEOUT)
            .user_agent(concat!("muster/", env!("CARGO_PKG_VERSION")))
            // A provider's metadata is at a fixed URL, so redirects are not followed.
            .redirect(redirect::Policy::none());
        if is_local(&issuer) {
            client = client.no_proxy();
        }
        let client = client.build().map_err(|error| error.to_string())?;
        Ok(Self { client, issuer })
    }

    /// Parses a URL that the provider advertises. It must use HTTPS or have the issuer's origin, so that it is as
    /// secure as the issuer's URL.
    pub(crate) fn endpoint(&self, text: &str) -> Result<Url, String> {
        let url: Url = text.parse().map_err(|error| format!("{text:?}: {error}"))?;
        if url.scheme() == "https" || url.origin() == self.issuer.origin() {
            Ok(url)
        } else {
            Err(format!("{text:?} is not encrypted; the URL must start with https://"))
        }
    }

    pub(crate) async fn get<T: DeserializeOwned>(&self, url: Url) -> Result<T, String> {
        let (status, body) = send(self.client.get(url.clone())).await?;
        if !status.is_success() {
            return Err(format!("{url} returned {status}"));
        }
        serde_json::from_slice(&body).map_err(|error| format!("{url} returned an invalid response: {error}"))
    }

    /// Posts a form to the identity provider, and parses the JSON response as an OAuth error or the expected value.
    pub(crate) async fn post<T: DeserializeOwned>(
        &self,
        url: &Url,
        form: &[(&str, &str)],
    ) -> Result<Answer<T>, String> {
        let (status, body) = self.send_form(url, form).await?;
        // The body may be a whole page, so it is not quoted. A server error is an outage and not a rejection,
        // regardless of its body.
        let answer = serde_json::from_slice(&body).ok().filter(|_| !status.is_server_error());
        answer.ok_or_else(|| format!("{url} responded with {status}"))
    }

    /// Posts a form and checks only the status of the response.
    pub(crate) async fn post_expecting_success(&self, url: &Url, form: &[(&str, &str)]) -> Result<(), String> {
        let (status, _) = self.send_form(url, form).await?;
        if status.is_success() {
            Ok(())
        } else {
            Err(format!("{url} returned {status}"))
        }
    }

    async fn send_form(&self, url: &Url, form: &[(&str, &str)]) -> Result<(StatusCode, Vec<u8>), String> {
        let body = form_urlencoded::Serializer::new(String::new())
            .extend_pairs(form)
            .finish();
        let request = self.client.post(url.clone()).body(body);
        send(request.header("content-type", "application/x-www-form-urlencoded")).await
    }
}

async fn send(request: RequestBuilder) -> Result<(StatusCode, Vec<u8>), String> {
    let mut response = request.send().await.map_err(describe_error)?;
    let mut body = Vec::new();
    while let Some(part) = response.chunk().await.map_err(describe_error)? {
        if body.len() + part.len() > RESPONSE_BYTES_MAX {
            return Err(format!(
                "{} returned more than {RESPONSE_BYTES_MAX} bytes",
                response.url()
            ));
        }
        body.extend_from_slice(&part);
    }
    Ok((response.status(), body))
}

/// Formats an error with its root cause, which is more informative than `error sending request`.
fn describe_error(error: reqwest::Error) -> String {
    match std::error::Error::source(&error) {
        Some(cause) => format!("{error}: {}", muster_tls::root_cause(cause)),
        None => error.to_string(),
    }
}

/// Parses a provider's URL. Only a loopback address may use HTTP, so that tokens and keys never cross a network in
/// plaintext.
pub(crate) fn address(text: &str) -> Result<Url, String> {
    let url: Url = text.parse().map_err(|error: url::ParseError| error.to_string())?;
    match url.scheme() {
        "https" => Ok(url),
        "http" if is_local(&url) => Ok(url),
        _ => Err("must start with https:// unless it is a loopback address".to_owned()),
    }
}

fn is_local(url: &Url) -> bool {
    match url.host() {
        Some(Host::Domain(name)) => name == "localhost",
        Some(Host::Ipv4(ip)) => ip.is_loopback(),
        Some(Host::Ipv6(ip)) => ip.is_loopback(),
        None => false,
    }
}
