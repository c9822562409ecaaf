//! The `[tracing]` table of `cluster.toml`.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use muster_text::duration;
use reqwest::header::{CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue};
use reqwest::{Client, Url, redirect};
use serde::Deserialize;

use crate::Secret;

/// The OTLP receiver to which the leader sends spans.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TracingOptions {
    /// The URL of an OTLP/HTTP receiver. If it has no path, `/v1/traces` is added.
    pub endpoint: String,
    /// Additional request headers, such as an API key. Default: none.
    #[serde(default)]
    pub headers: BTreeMap<String, Secret>,
    /// The `service.name` of the spans. Default `"muster"`.
    #[serde(default = "default_service_name")]
    pub service_name: String,
    /// The timeout of one request. Default `"10s"`; must not be 0.
    #[serde(default = "default_timeout", with = "duration")]
    pub timeout: Duration,
    /// A PEM file of additional CA certificates. Default: none.
    pub ca: Option<PathBuf>,
}

fn default_service_name() -> String {
    "muster".to_owned()
}

fn default_timeout() -> Duration {
    Duration::from_secs(10)
}

impl TracingOptions {
    /// Validates all options except the `ca` file.
    pub fn validate(&self) -> Result<(), String> {
        if self.service_name.is_empty() {
            return Err("service_name is \"\"; expected at least one character".to_owned());
        }
        if self.timeout.is_zero() {
            return Err("timeout is 0s; expected more than 0s".to_owned());
        }
        self.url()?;
        self.header_map().map(drop)
    }

    /// Checks that the `ca` file, if any, can be loaded.
    pub fn check_files(&self) -> Result<(), String> {
        let Some(file) = &self.ca else { return Ok(()) };
        let authorities = muster_tls::web_authorities(file);
        authorities
            .map(drop)
            .map_err(|reason| format!("ca {}: {reason}", file.display()))
    }

    pub(super) fn url(&self) -> Result<Url, String> {
        let url = self.endpoint.parse::<Url>().ok();
        let url = url.filter(|url| matches!(url.scheme(), "http" | "https"));
        // The value is not shown, because it can contain credentials.
        let mut url = url.ok_or("endpoint must be an http or https URL, such as \"http://localhost:4318\"")?;
        if url.path() == "/" {
            url.set_path("/v1/traces");
        }
        Ok(url)
    }

    fn header_map(&self) -> Result<HeaderMap, String> {
        let mut headers = HeaderMap::new();
        for (name, value) in &self.headers {
            let (Ok(key), Ok(mut value)) = (name.parse::<HeaderName>(), HeaderValue::from_str(&value.0)) else {
                return Err(format!(
                    "the entry {name:?} in headers is invalid; expected an HTTP header name and a value without control characters"
                ));
            };
            value.set_sensitive(true);
            headers.insert(key, value);
        }
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
        Ok(headers)
    }

    pub(super) fn client(&self) -> Result<Client, String> {
        Client::builder()
            .no_proxy()
            .tls_backend_preconfigured(muster_tls::web_client(self.ca.as_deref())?)
            .timeout(self.timeout)
            .default_headers(self.header_map()?)
            .user_agent(concat!("muster/", env!("CARGO_PKG_VERSION")))
            // A redirect could send the headers to another host.
            .redirect(redirect::Policy::none())
            .build()
            .map_err(|error| error.to_string())
    }
}
