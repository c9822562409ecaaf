//! The relay's connection to the cluster.
//!
//! The client library is not used, because it retries rejected jobs individually, which would reorder them.

use std::error::Error;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use muster_proto::v1;
use muster_proto::v1::cluster_service_client::ClusterServiceClient;
use muster_proto::v1::enqueue_result::Result as ItemResult;
use muster_proto::v1::job_service_client::JobServiceClient;
use rustls::pki_types::ServerName;
use tonic::metadata::{Ascii, MetadataValue};
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, ConnectError, Request, Status};
use tonic_types::StatusExt;

use crate::batch::{Failure, Outcome};
use crate::tls;

const STATUS_TIMEOUT: Duration = Duration::from_secs(3);
const ENQUEUE_TIMEOUT: Duration = Duration::from_secs(20);

/// The settings for connecting to the cluster. This type deliberately does not implement `Debug`.
pub struct ClusterOptions {
    /// The nodes to contact first, each starting with `http://` or `https://`.
    pub addresses: Vec<String>,
    /// Whether to also use the addresses that the cluster reports.
    pub discovery: bool,
    /// A file of CA certificates to trust in addition to the system's.
    pub ca: Option<PathBuf>,
    /// The files that contain the client certificate and its private key.
    pub identity: Option<(PathBuf, PathBuf)>,
    /// A file that contains the API key. It is read again after the cluster rejects the key.
    pub key_file: Option<PathBuf>,
    /// The API key or token, if there is no `key_file`.
    pub key: Option<String>,
}

/// Finds a node to send jobs to.
pub(crate) struct Cluster {
    options: ClusterOptions,
    discovered: Vec<String>,
    /// Rotates the first address to try, so that one faulty node is not chosen repeatedly.
    turn: usize,
}

impl Cluster {
    pub(crate) fn new(options: ClusterOptions) -> Self {
        Self {
            options,
            discovered: Vec::new(),
            turn: 0,
        }
    }

    /// Connects to the leader, or to a node that can forward calls to it.
    pub(crate) async fn connect(&mut self) -> Result<Node, String> {
        let mut addresses = [&self.options.addresses[..], &self.discovered[..]].concat();
        let first = self.turn.checked_rem(addresses.len()).unwrap_or(0);
        addresses.rotate_left(first);
        self.turn += 1;
        let mut errors = Vec::new();
        for address in addresses {
            let (node, status) = match self.probe(&address).await {
                Ok(found) => found,
                Err(error) => {
                    errors.push(format!("{address}: {error}"));
                    continue;
                }
            };
            if !self.options.discovery {
                return Ok(node);
            }
            let scheme = address.split_once("://").map_or("http", |(scheme, _)| scheme);
            let address_of = |member: &v1::Member| format!("{scheme}://{}", member.api_address);
            self.discovered = status.members.iter().map(address_of).collect();
            self.discovered.retain(|found| !self.options.addresses.contains(found));
            let leader = status.members.iter().find(|member| member.node_id == status.leader_id);
            if let Some(leader) = leader.filter(|leader| leader.node_id != status.node_id)
                && let Ok((leader, _)) = self.probe(&address_of(leader)).await
            {
                return Ok(leader);
            }
            return Ok(node);
        }
        Err(errors.join("; "))
    }

    async fn probe(&self, address: &str) -> Result<(Node, v1::GetStatusResponse), String> {
        let node = Node {
            channel: self.channel(address)?,
            authorization: self.authorization()?,
            has_failed: AtomicBool::new(false),
        };
        let mut client = ClusterServiceClient::new(node.channel.clone());
        let call = client.get_status(node.request(v1::GetStatusRequest {}, STATUS_TIMEOUT));
        let status = with_timeout(STATUS_TIMEOUT, call).await;
        let status = status.map_err(|status| describe(&status))?;
        if status.leader_id == 0 {
            return Err("the cluster has no leader".to_owned());
        }
        Ok((node, status))
    }

    fn channel(&self, address: &str) -> Result<Channel, String> {
        let endpoint = Endpoint::from_shared(address.replacen("https://", "http://", 1));
        let endpoint = endpoint.map_err(|error| error.to_string())?;
        if !address.starts_with("https://") {
            return Ok(muster_net::connect_lazy(&endpoint));
        }
        let mut roots = muster_tls::web_roots(None)?;
        if let Some(file) = &self.options.ca {
            roots.extend(tls::certificates(file)?);
        }
        let config = Arc::new(tls::cluster_config(roots, self.options.identity.as_ref())?);
        let host = endpoint.uri().host().unwrap_or_default().trim_matches(['[', ']']);
        let name = ServerName::try_from(host.to_owned()).map_err(|error| error.to_string())?;
        let origin = address.parse().map_err(|_| "the address is invalid")?;
        let tls = Arc::new(move || io::Result::Ok((Arc::clone(&config), name.clone())));
        Ok(muster_net::connect_tls_lazy(&endpoint.origin(origin), tls))
    }

    fn authorization(&self) -> Result<Option<MetadataValue<Ascii>>, String> {
        let key = match (&self.options.key_file, &self.options.key) {
            (Some(file), _) => tls::read_secret(file)?,
            (None, Some(key)) => key.clone(),
            (None, None) => return Ok(None),
        };
        let value = MetadataValue::try_from(format!("Bearer {}", key.trim()));
        let mut value = value.map_err(|_| "the API key contains invalid characters")?;
        value.set_sensitive(true);
        Ok(Some(value))
    }
}

/// A connection to one node.
pub(crate) struct Node {
    channel: Channel,
    authorization: Option<MetadataValue<Ascii>>,
    has_failed: AtomicBool,
}

impl Node {
    /// Returns true after an error that calls for a new connection.
    pub(crate) fn has_failed(&self) -> bool {
        self.has_failed.load(Ordering::Relaxed)
    }

    /// Makes one call, without retries. Returns an outcome for each job, or the error of the whole call.
    pub(crate) async fn enqueue(&self, tenant: &str, request: v1::EnqueueManyRequest) -> Result<Vec<Outcome>, Outcome> {
        let count = request.jobs.len();
        let Ok(tenant) = tenant.parse() else {
            let failure = Failure::new("NAME_INVALID", "the tenant's name is invalid");
            return Err(Outcome::Rejected(failure));
        };
        let mut request = self.request(request, ENQUEUE_TIMEOUT);
        request.metadata_mut().insert("muster-tenant", tenant);
        let mut client = JobServiceClient::new(self.channel.clone()).max_decoding_message_size(20 << 20);
        let response = with_timeout(ENQUEUE_TIMEOUT, client.enqueue_many(request)).await;
        let results = response.map_err(|status| self.call_outcome(&status))?.results;
        let incomplete = || self.call_outcome(&Status::internal("the response is incomplete"));
        if results.len() != count {
            return Err(incomplete());
        }
        let outcomes = results.into_iter().map(|item| match item.result {
            Some(ItemResult::Job(_)) => Outcome::Confirmed,
            Some(ItemResult::Error(error)) => self.classify(
                Code::from(error.code),
                Failure::new(&error.reason, error.message),
                error.retry_after.is_some(),
            ),
            None => incomplete(),
        });
        Ok(outcomes.collect())
    }

    fn request<T>(&self, message: T, timeout: Duration) -> Request<T> {
        let mut request = Request::new(message);
        request.set_timeout(timeout);
        if let Some(value) = &self.authorization {
            request.metadata_mut().insert("authorization", value.clone());
        }
        request
    }

    fn call_outcome(&self, status: &Status) -> Outcome {
        match status.get_details_error_info().filter(|info| info.domain == "muster") {
            Some(info) => self.classify(
                status.code(),
                Failure::new(&info.reason, status.message()),
                status.get_details_retry_info().is_some(),
            ),
            None if is_connect_error(status) => {
                self.classify(Code::Unavailable, Failure::new("NO_ANSWER", describe(status)), true)
            }
            // The status comes from the transport or a proxy, so the call may have reached the node.
            None => self.classify(Code::Unknown, Failure::new("NO_ANSWER", describe(status)), true),
        }
    }

    fn classify(&self, code: Code, failure: Failure, has_retry_delay: bool) -> Outcome {
        match code {
            // The job is larger than the tenant's entire quota.
            Code::ResourceExhausted if failure.reason == "QUOTA_EXCEEDED" && !has_retry_delay => {
                Outcome::Rejected(failure)
            }
            _ if failure.reason == "TENANT_SUSPENDED" => Outcome::Deferred(failure),
            Code::InvalidArgument | Code::NotFound | Code::AlreadyExists | Code::FailedPrecondition => {
                Outcome::Rejected(failure)
            }
            Code::ResourceExhausted | Code::PermissionDenied => Outcome::Deferred(failure),
            _ => {
                self.has_failed.store(true, Ordering::Relaxed);
                if matches!(code, Code::Unavailable | Code::Unauthenticated) {
                    Outcome::Deferred(failure)
                } else {
                    Outcome::Unknown(failure)
                }
            }
        }
    }
}

async fn with_timeout<T>(
    limit: Duration,
    call: impl Future<Output = Result<tonic::Response<T>, Status>>,
) -> Result<T, Status> {
    match tokio::time::timeout(limit, call).await {
        Ok(response) => response.map(tonic::Response::into_inner),
        Err(_) => Err(Status::deadline_exceeded(format!("no response within {limit:?}"))),
    }
}

/// Returns true if the call was never sent, because no connection could be established.
fn is_connect_error(status: &Status) -> bool {
    std::iter::successors(status.source(), |&error| error.source()).any(<dyn Error>::is::<ConnectError>)
}

fn describe(status: &Status) -> String {
    status
        .source()
        .map_or_else(|| status.message().to_owned(), muster_tls::root_cause)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_errors_caused_by_the_row_are_permanent() {
        for (code, reason, expected, reconnects) in [
            (Code::AlreadyExists, "UNIQUE_CONFLICT", "Rejected", false),
            (Code::FailedPrecondition, "BATCH_SEALED", "Rejected", false),
            (Code::ResourceExhausted, "MEMORY_FULL", "Deferred", false),
            (Code::ResourceExhausted, "DISK_FULL", "Deferred", false),
            (Code::PermissionDenied, "NOT_PERMITTED", "Deferred", false),
            (Code::Unauthenticated, "KEY_EXPIRED", "Deferred", true),
            (Code::Unavailable, "NOT_DONE", "Deferred", true),
            (Code::DeadlineExceeded, "OUTCOME_UNKNOWN", "Unknown", true),
            (Code::Internal, "INTERNAL", "Unknown", true),
        ] {
            let node = Node {
                channel: Endpoint::from_static("http://127.0.0.1:1").connect_lazy(),
                authorization: None,
                has_failed: AtomicBool::new(false),
            };
            let outcome = format!("{:?}", node.classify(code, Failure::new(reason, ""), false));
            assert!(outcome.starts_with(expected), "{outcome}");
            assert_eq!(node.has_failed(), reconnects, "{reason}");
            // Without Muster's error details, the same status could come from a proxy.
            assert!(matches!(node.call_outcome(&Status::new(code, "")), Outcome::Unknown(_)));
            let refused = ConnectError(Box::new(io::Error::from(io::ErrorKind::ConnectionRefused)));
            let unsent = node.call_outcome(&Status::from_error(Box::new(refused)));
            assert!(matches!(unsent, Outcome::Deferred(_)));
        }
    }
}
