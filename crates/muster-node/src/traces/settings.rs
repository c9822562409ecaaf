//! Combines the `[tracing]` table with the standard `OTEL_*` environment variables.
//!
//! The variables apply only if the table has no `endpoint`. They may have been set for other programs, and their
//! credentials must not be sent to the receiver that the table names.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use reqwest::header::{CONTENT_TYPE, HeaderMap, HeaderValue};
use reqwest::{Client, Url, redirect};

use super::options::{TracingOptions, parse_header, parse_url};

const SERVICE_NAME: &str = "service.name";
const SERVICE_NAME_DEFAULT: &str = "muster";
const TIMEOUT_DEFAULT: Duration = Duration::from_secs(10);

/// The effective settings of the exporter.
pub(super) struct Settings {
    pub url: Url,
    /// The resource attributes, which always include `service.name`.
    pub resource: BTreeMap<String, String>,
    pub ca: Option<PathBuf>,
    headers: HeaderMap,
    timeout: Duration,
}

impl Settings {
    /// Returns `None` if the environment disables the export.
    pub(super) fn load(options: &TracingOptions) -> Result<Option<Self>, String> {
        Self::resolve(options, &Environment(&|name: &str| std::env::var(name).ok()))
    }

    fn resolve(options: &TracingOptions, environment: &Environment<'_>) -> Result<Option<Self>, String> {
        let (url, environment) = match options.url()? {
            Some(url) => (url, None),
            None if environment.disables_export() => return Ok(None),
            None => (environment.url()?, Some(environment)),
        };
        let mut settings = Self {
            url,
            resource: BTreeMap::from([(SERVICE_NAME.to_owned(), SERVICE_NAME_DEFAULT.to_owned())]),
            ca: None,
            headers: HeaderMap::new(),
            timeout: TIMEOUT_DEFAULT,
        };
        if let Some(environment) = environment {
            settings.apply_environment(environment)?;
        }
        if let Some(name) = &options.service_name {
            settings.resource.insert(SERVICE_NAME.to_owned(), name.clone());
        }
        settings.ca = options.ca.clone().or(settings.ca);
        settings.headers.extend(options.header_map()?);
        settings.timeout = options.timeout.unwrap_or(settings.timeout);
        Ok(Some(settings))
    }

    fn apply_environment(&mut self, environment: &Environment<'_>) -> Result<(), String> {
        if let Some(attributes) = environment.get("OTEL_RESOURCE_ATTRIBUTES") {
            self.resource
                .extend(parse_pairs("OTEL_RESOURCE_ATTRIBUTES", &attributes)?);
        }
        if let Some(name) = environment.get("OTEL_SERVICE_NAME") {
            self.resource.insert(SERVICE_NAME.to_owned(), name);
        }
        self.ca = environment
            .exporter_option("CERTIFICATE")
            .map(|(_, file)| PathBuf::from(file));
        if let Some((variable, list)) = environment.exporter_option("HEADERS") {
            for (name, value) in parse_pairs(&variable, &list)? {
                let header = parse_header(&name, &value);
                let (name, value) = header.ok_or_else(|| format!("{variable} contains an invalid HTTP header"))?;
                self.headers.insert(name, value);
            }
        }
        if let Some((variable, text)) = environment.exporter_option("TIMEOUT") {
            let Ok(millis @ 1..) = text.parse::<u64>() else {
                return Err(format!(
                    "{variable} is {text:?}; expected a positive number of milliseconds"
                ));
            };
            self.timeout = Duration::from_millis(millis);
        }
        if let Some((variable, protocol)) = environment.exporter_option("PROTOCOL")
            && protocol.eq_ignore_ascii_case("grpc")
        {
            return Err(format!(
                "{variable} is {protocol:?}; expected http/json or http/protobuf"
            ));
        }
        Ok(())
    }

    pub(super) fn client(&self) -> Result<Client, String> {
        let mut headers = self.headers.clone();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
        Client::builder()
            .no_proxy()
            .tls_backend_preconfigured(muster_tls::web_client(self.ca.as_deref())?)
            .timeout(self.timeout)
            .default_headers(headers)
            .user_agent(concat!("muster/", env!("CARGO_PKG_VERSION")))
            // A redirect could send the headers to another host.
            .redirect(redirect::Policy::none())
            .build()
            .map_err(|error| error.to_string())
    }
}

/// Looks up environment variables by name.
struct Environment<'a>(&'a dyn Fn(&str) -> Option<String>);

impl Environment<'_> {
    /// Returns a variable's value. OpenTelemetry treats an empty variable as unset.
    fn get(&self, name: &str) -> Option<String> {
        (self.0)(name).filter(|value| !value.is_empty())
    }

    /// Returns the name and value of an exporter option's variable. The variable for traces takes precedence.
    fn exporter_option(&self, option: &str) -> Option<(String, String)> {
        ["OTEL_EXPORTER_OTLP_TRACES", "OTEL_EXPORTER_OTLP"]
            .into_iter()
            .find_map(|prefix| {
                let name = format!("{prefix}_{option}");
                let value = self.get(&name)?;
                Some((name, value))
            })
    }

    fn disables_export(&self) -> bool {
        let equals =
            |name: &str, expected: &str| self.get(name).is_some_and(|value| value.eq_ignore_ascii_case(expected));
        equals("OTEL_SDK_DISABLED", "true") || equals("OTEL_TRACES_EXPORTER", "none")
    }

    fn url(&self) -> Result<Url, String> {
        let Some((variable, text)) = self.exporter_option("ENDPOINT") else {
            return Err(
                "endpoint is missing; set it, OTEL_EXPORTER_OTLP_ENDPOINT or OTEL_EXPORTER_OTLP_TRACES_ENDPOINT"
                    .to_owned(),
            );
        };
        let mut url = parse_url(&variable, &text)?;
        // The general variable is a base URL for all signals.
        if variable == "OTEL_EXPORTER_OTLP_ENDPOINT" {
            let path = format!("{}/v1/traces", url.path().trim_end_matches('/'));
            url.set_path(&path);
        }
        Ok(url)
    }
}

/// Parses a list such as `a=1,b=2`. The error omits the list, because it can contain credentials.
fn parse_pairs(variable: &str, list: &str) -> Result<Vec<(String, String)>, String> {
    let entries = list.split(',').filter(|entry| !entry.trim().is_empty());
    let pairs = entries.map(|entry| {
        let (key, value) = entry.split_once('=').filter(|(key, _)| !key.trim().is_empty())?;
        Some((percent_decode(key.trim())?, percent_decode(value.trim())?))
    });
    pairs.collect::<Option<Vec<_>>>().ok_or_else(|| {
        format!("{variable} is invalid; expected comma-separated key=value pairs with percent-encoded values")
    })
}

fn percent_decode(text: &str) -> Option<String> {
    let mut parts = text.split('%');
    let mut bytes = parts.next()?.as_bytes().to_vec();
    for part in parts {
        let (digits, rest) = part.split_at_checked(2)?;
        bytes.extend(hex::decode(digits).ok()?);
        bytes.extend_from_slice(rest.as_bytes());
    }
    String::from_utf8(bytes).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    const BASE: (&str, &str) = ("OTEL_EXPORTER_OTLP_ENDPOINT", "http://localhost:4318/otlp/");

    fn resolve(table: &str, variables: &[(&str, &str)]) -> Result<Option<Settings>, String> {
        let options: TracingOptions = toml::from_str(table).unwrap();
        let lookup = |name: &str| {
            let found = variables.iter().find(|(known, _)| *known == name);
            found.map(|(_, value)| (*value).to_owned())
        };
        Settings::resolve(&options, &Environment(&lookup))
    }

    #[test]
    fn table_with_an_endpoint_ignores_the_environment() {
        let variables = [
            BASE,
            ("OTEL_SDK_DISABLED", "true"),
            ("OTEL_SERVICE_NAME", "shop"),
            ("OTEL_EXPORTER_OTLP_HEADERS", "key=secret"),
            ("OTEL_EXPORTER_OTLP_TIMEOUT", "soon"),
            ("OTEL_EXPORTER_OTLP_CERTIFICATE", "missing.pem"),
        ];
        let settings = resolve("endpoint = \"http://localhost:1\"", &variables)
            .unwrap()
            .unwrap();
        assert_eq!(settings.url.as_str(), "http://localhost:1/v1/traces");
        assert_eq!(settings.resource[SERVICE_NAME], "muster");
        assert_eq!(settings.timeout, Duration::from_secs(10));
        assert!(settings.headers.is_empty() && settings.ca.is_none());
    }

    #[test]
    fn keys_override_trace_variables_which_override_general_variables() {
        let variables = [
            BASE,
            ("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", "http://localhost:2"),
            ("OTEL_EXPORTER_OTLP_TRACES_TIMEOUT", ""),
            ("OTEL_EXPORTER_OTLP_TIMEOUT", "250"),
            ("OTEL_EXPORTER_OTLP_HEADERS", "a=1, b = x%2Cy=,"),
            ("OTEL_RESOURCE_ATTRIBUTES", "service.name=attribute"),
            ("OTEL_SERVICE_NAME", "variable"),
        ];
        let settings = resolve("", &variables).unwrap().unwrap();
        assert_eq!(settings.url.as_str(), "http://localhost:2/");
        assert_eq!(settings.resource[SERVICE_NAME], "variable");
        assert_eq!(settings.timeout, Duration::from_millis(250));

        let table = "service_name = \"key\"\ntimeout = \"3s\"\nheaders = { A = \"2\" }";
        let settings = resolve(table, &variables).unwrap().unwrap();
        assert_eq!(settings.resource[SERVICE_NAME], "key");
        assert_eq!(settings.timeout, Duration::from_secs(3));
        assert_eq!(settings.headers.len(), 2);
        assert_eq!(settings.headers["a"], "2");
        assert_eq!(settings.headers["b"], "x,y=");
    }

    #[test]
    fn environment_can_disable_the_export() {
        for variable in [("OTEL_SDK_DISABLED", "TRUE"), ("OTEL_TRACES_EXPORTER", "none")] {
            assert!(resolve("", &[variable]).unwrap().is_none());
        }
    }

    #[test]
    fn errors_name_the_variable_and_hide_secrets() {
        assert!(resolve("", &[]).is_err_and(|error| error.contains("endpoint is missing")));
        for (name, value) in [
            ("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", "localhost/TOKEN"),
            ("OTEL_EXPORTER_OTLP_HEADERS", "TOKEN"),
            ("OTEL_EXPORTER_OTLP_HEADERS", "key=TOKEN%0A"),
            ("OTEL_RESOURCE_ATTRIBUTES", "share=5%"),
            ("OTEL_EXPORTER_OTLP_TIMEOUT", "0"),
            ("OTEL_EXPORTER_OTLP_PROTOCOL", "grpc"),
        ] {
            let Err(error) = resolve("", &[BASE, (name, value)]) else {
                panic!("{name}={value} was accepted");
            };
            assert!(error.contains(name) && !error.contains("TOKEN"), "{error}");
        }
    }
}
