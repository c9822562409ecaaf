//! Obtains a node's certificates at startup and renews them before they expire.

use std::time::Duration;

use muster_raft::{JoinToken, Raft};
use muster_tls::{Enrolment, Tls, TlsOptions};
use tracing::{info, warn};

use crate::{Error, NodeConfig, ServerConfig};

/// The interval between checks of the certificate's remaining lifetime.
const RENEWAL_CHECK_INTERVAL: Duration = Duration::from_hours(1);

impl ServerConfig {
    fn tls_options(&self, node: &NodeConfig) -> Option<TlsOptions> {
        self.tls.clone().map(|options| options.for_node(node.id))
    }

    /// Reads a node's certificates. Returns `None` if the configuration has no `[tls]` table.
    pub(crate) fn read_certificates(&self, node: &NodeConfig) -> Result<Option<Tls>, Error> {
        let Some(options) = self.tls_options(node) else {
            return Ok(None);
        };
        let read = if options.certificate.exists() {
            Tls::load(options.clone(), node.id).and_then(|tls| check_advertised_name(&options, node).map(|()| tls))
        } else {
            let reason = format!(
                "is missing. Run `muster tls issue {} --host {}` on the machine that has the certificate authority's \
                 key, and copy the certificate and its key to this machine. A joining node obtains its certificate \
                 automatically with the token from `muster cluster add`",
                node.id,
                node.api.host()
            );
            Err(muster_tls::Error::File {
                file: options.certificate,
                reason,
            })
        };
        read.map(Some).map_err(|source| Error::Tls { node: node.id, source })
    }

    /// Returns whether the node has no certificate yet and can obtain one with its join token.
    pub(crate) fn needs_enrolment(&self, node: &NodeConfig, token: Option<&JoinToken>) -> bool {
        let missing = self
            .tls_options(node)
            .is_some_and(|options| !options.certificate.exists());
        missing && token.is_some_and(|token| token.authority.is_some())
    }
}

/// Checks that the node's certificate covers its advertised name, because clients that learn the name from the cluster
/// verify the certificate against it. An advertised IP address is not checked, because clusters with DNS-only
/// certificates advertise IP addresses that their clients never use.
fn check_advertised_name(options: &TlsOptions, node: &NodeConfig) -> Result<(), muster_tls::Error> {
    let file = options.api_certificate.as_ref().unwrap_or(&options.certificate);
    let host = node.api.host();
    if node.api.ip().is_some() || muster_tls::covers_host(file, &host)? {
        return Ok(());
    }
    Err(muster_tls::Error::File {
        file: file.clone(),
        reason: format!(
            "is not valid for {host}, the host in api of node {id}. Issue a certificate that includes it (muster tls issue {id} --host \
             {host}), or change api",
            id = node.id
        ),
    })
}

/// Obtains the certificate with which a new node joins the cluster.
pub(crate) async fn enrol(config: &ServerConfig, node: &NodeConfig, token: &JoinToken) -> Result<(), Error> {
    let Some(options) = config.tls_options(node) else {
        return Ok(());
    };
    let failed = |source| Error::Tls { node: node.id, source };
    let enrolment = Enrolment::begin().map_err(failed)?;
    let signed = muster_raft::enrol(&config.raft_options(node.id), token, enrolment.public_key()).await;
    let signed = signed.map_err(|source| Error::Raft { node: node.id, source })?;
    enrolment.finish(&signed, &options).map_err(failed)
}

/// Renews the node's certificate before it expires, provided that a member has the certificate authority's key. Never
/// returns.
pub(crate) async fn keep_renewed(config: &ServerConfig, node: &NodeConfig, raft: &Raft) {
    let (Some(options), Some(tls)) = (config.tls_options(node), &config.certificates) else {
        return std::future::pending().await;
    };
    loop {
        if tls.needs_renewal() {
            match renew(&options, raft).await {
                Ok(()) => info!(node = node.id, "renewed this node's certificate"),
                Err(error) => warn!(
                    node = node.id,
                    error,
                    "this node's certificate has passed two thirds of its lifetime, and no member has renewed it"
                ),
            }
        }
        tokio::time::sleep(RENEWAL_CHECK_INTERVAL).await;
    }
}

async fn renew(options: &TlsOptions, raft: &Raft) -> Result<(), String> {
    let enrolment = Enrolment::begin().map_err(|error| error.to_string())?;
    let signed = raft.renew_certificate(enrolment.public_key()).await;
    let signed = signed.map_err(|error| error.to_string())?;
    enrolment.finish(&signed, options).map_err(|error| error.to_string())
}
