//! The `[tls]` table of `cluster.toml`.

use std::path::{Path, PathBuf};

use serde::Deserialize;

use crate::Error;

/// The placeholder for the node's id in a path, which lets all nodes share one configuration file.
const NODE_PLACEHOLDER: &str = "{node}";

/// The paths of certificates and keys, and the TLS settings of the listeners. Paths are relative to the configuration
/// file, and `{node}` in a path is replaced with the node's id.
#[derive(Clone, Debug, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct TlsOptions {
    /// The certificates of the authorities that sign node certificates. Default `"tls/ca.pem"`.
    pub authority: PathBuf,
    /// The authority's private key. A node that has this file signs certificates for new nodes. Default `"tls/ca.key"`.
    pub authority_key: PathBuf,
    /// The node's certificate, followed by any intermediate certificates. Default `"tls/node-{node}.pem"`.
    pub certificate: PathBuf,
    /// The private key of `certificate`. Default `"tls/node-{node}.key"`.
    pub key: PathBuf,
    /// A separate certificate to present to clients. Default: `certificate`.
    pub api_certificate: Option<PathBuf>,
    /// The private key of `api_certificate`.
    pub api_key: Option<PathBuf>,
    /// Whether clients must present a certificate signed by `authority`. Default false.
    pub client_certificates: bool,
    /// Whether the metrics port also uses TLS. Default false.
    pub metrics: bool,
}

impl Default for TlsOptions {
    fn default() -> Self {
        Self {
            authority: "tls/ca.pem".into(),
            authority_key: "tls/ca.key".into(),
            certificate: "tls/node-{node}.pem".into(),
            key: "tls/node-{node}.key".into(),
            api_certificate: None,
            api_key: None,
            client_certificates: false,
            metrics: false,
        }
    }
}

impl TlsOptions {
    /// Checks that `api_certificate` and `api_key` are set together. Does not read any files.
    pub fn validate(&self) -> Result<(), Error> {
        let (given, missing) = match (&self.api_certificate, &self.api_key) {
            (Some(certificate), None) => (("api_certificate", certificate), "api_key"),
            (None, Some(key)) => (("api_key", key), "api_certificate"),
            _ => return Ok(()),
        };
        Err(Error::Value {
            field: given.0,
            value: given.1.display().to_string(),
            allowed: format!("which also requires {missing}"),
        })
    }

    fn paths(&mut self) -> impl Iterator<Item = &mut PathBuf> {
        let always = [
            &mut self.authority,
            &mut self.authority_key,
            &mut self.certificate,
            &mut self.key,
        ];
        let more = [self.api_certificate.as_mut(), self.api_key.as_mut()];
        always.into_iter().chain(more.into_iter().flatten())
    }

    /// Resolves all relative paths against `dir`.
    #[must_use]
    pub fn relative_to(mut self, dir: &Path) -> Self {
        self.paths().for_each(|path| *path = dir.join(&*path));
        self
    }

    /// Replaces `{node}` in all paths with the node's id.
    #[must_use]
    pub fn for_node(mut self, node: u64) -> Self {
        for path in self.paths() {
            if let Some(text) = path.to_str().filter(|text| text.contains(NODE_PLACEHOLDER)) {
                *path = text.replace(NODE_PLACEHOLDER, &node.to_string()).into();
            }
        }
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_resolve_directory_and_node_placeholder() {
        let options = TlsOptions::default().relative_to(Path::new("/etc/muster")).for_node(3);
        assert_eq!(options.certificate, Path::new("/etc/muster/tls/node-3.pem"));
        assert_eq!(options.authority, Path::new("/etc/muster/tls/ca.pem"));
    }

    #[test]
    fn api_certificate_requires_api_key() {
        assert!(TlsOptions::default().validate().is_ok());
        let half = TlsOptions {
            api_certificate: Some("public.pem".into()),
            ..TlsOptions::default()
        };
        let error = half.validate().unwrap_err().to_string();
        assert!(
            error.contains("api_certificate is \"public.pem\"") && error.contains("api_key"),
            "{error}"
        );
    }
}
