//! The TLS root certificates that object store clients trust.

use std::path::{Path, PathBuf};

use object_store::client::{HttpClient, HttpConnector, ReqwestConnector};
use object_store::{Certificate, ClientOptions};

/// Builds HTTP clients for object stores that trust the same TLS root certificates as every other outbound connection.
/// The library's default depends on the machine's roots alone, and fails in a container without them even for
/// `http://`.
#[derive(Debug)]
pub(crate) struct Roots(Vec<Certificate>);

impl Roots {
    /// Loads the TLS root certificates to trust. `ca` is a PEM file with additional roots. For S3 it defaults to
    /// `AWS_CA_BUNDLE`, as in Amazon's tools.
    pub(crate) fn load(scheme: &str, ca: Option<&Path>) -> Result<Self, String> {
        let bundle = std::env::var_os("AWS_CA_BUNDLE").filter(|file| scheme.starts_with("s3") && !file.is_empty());
        let (setting, file) = ca.map_or(("AWS_CA_BUNDLE", bundle.map(PathBuf::from)), |ca| {
            ("ca", Some(ca.to_owned()))
        });
        let roots = muster_tls::web_roots(file.as_deref());
        let roots = roots.map_err(|error| format!("{setting}: {} {error}", file.unwrap_or_default().display()))?;
        Ok(Self(
            roots
                .iter()
                .filter_map(|root| Certificate::from_der(root).ok())
                .collect(),
        ))
    }
}

impl HttpConnector for Roots {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let options = options.clone().with_no_system_certificates(true);
        let options = self
            .0
            .iter()
            .cloned()
            .fold(options, ClientOptions::with_root_certificate);
        ReqwestConnector::default().connect(&options)
    }
}
