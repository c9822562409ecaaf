//! The `[tracing]` table of `cluster.toml`.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use muster_text::duration;
use reqwest::Url;
use reqwest::header::{HeaderMap, HeaderName, HeaderValue};
use serde::{Deserialize, Deserializer};

use super::settings::Settings;
use crate::Secret;

/// The OTLP receiver to which the leader sends spans.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TracingOptions {
    /// The URL of an OTLP/HTTP receiver. If it has no path, `/v1/traces` is added. If it is not set, the `OTEL_*`
    /// environment variables supply the URL and the defaults of the other options.
    pub endpoint: Option<String>,
    /// Additional request headers, such as an API key. Default: none.
    #[serde(default)]
    pub headers: BTreeMap<String, Secret>,
    /// The `service.name` of the spans. Default `"muster"`.
    pub service_name: Option<String>,
    /// The timeout of one request. Default `"10s"`; must not be 0.
    #[serde(default, deserialize_with = "some_duration")]
    pub timeout: Option<Duration>,
    /// A PEM file of additional CA certificates. Default: none.
    pub ca: Option<PathBuf>,
}

fn some_duration<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Duration>, D::Error> {
    duration::deserialize(deserializer).map(Some)
}

impl TracingOptions {
    /// Validates all options except the `ca` file. It does not read the environment.
    pub fn validate(&self) -> Result<(), String> {
        if self.service_name.as_deref() == Some("") {
            return Err("service_name is \"\"; expected at least one character".to_owned());
        }
        if self.timeout == Some(Duration::ZERO) {
            return Err("timeout is 0s; expected more than 0s".to_owned());
        }
        self.url()?;
        self.header_map().map(drop)
    }

    /// Checks the environment variables that apply, and that the CA file, if any, can be loaded.
    pub fn check_files(&self) -> Result<(), String> {
        let Some(file) = Settings::load(self)?.and_then(|settings| settings.ca) else {
            return Ok(());
        };
        let authorities = muster_tls::web_authorities(&file);
        authorities
            .map(drop)
            .map_err(|reason| format!("ca {}: {reason}", file.display()))
    }

    pub(super) fn url(&self) -> Result<Option<Url>, String> {
        let Some(endpoint) = &self.endpoint else {
            return Ok(None);
        };
        let mut url = parse_url("endpoint", endpoint)?;
        if url.path() == "/" {
            url.set_path("/v1/traces");
        }
        Ok(Some(url))
    }

    pub(super) fn header_map(&self) -> Result<HeaderMap, String> {
        let mut headers = HeaderMap::new();
        for (name, value) in &self.headers {
            let Some((key, value)) = parse_header(name, &value.0) else {
                return Err(format!(
                    "the entry {name:?} in headers is invalid; expected an HTTP header name and a value without control characters"
                ));
            };
            headers.insert(key, value);
        }
        Ok(headers)
    }
}

/// Parses the URL in the key or variable `source`. The error omits the value, because it can contain credentials.
pub(super) fn parse_url(source: &str, text: &str) -> Result<Url, String> {
    let url = text.parse::<Url>().ok();
    url.filter(|url| matches!(url.scheme(), "http" | "https"))
        .ok_or_else(|| format!("{source} must be an http or https URL, such as \"http://localhost:4318\""))
}

/// Parses a header, and marks its value as sensitive.
pub(super) fn parse_header(name: &str, value: &str) -> Option<(HeaderName, HeaderValue)> {
    let mut value = HeaderValue::from_bytes(value.as_bytes()).ok()?;
    value.set_sensitive(true);
    Some((name.parse().ok()?, value))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn header_value_may_contain_non_ascii_text_but_no_control_characters() {
        let (_, value) = parse_header("x-team", "Zürich").unwrap();
        assert_eq!(value.as_bytes(), "Zürich".as_bytes());
        assert!(parse_header("x-team", "a\nb").is_none());
    }
}
