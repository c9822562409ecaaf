//! Tests `http` workers against an endpoint with a private certificate authority.

use std::path::PathBuf;
use std::sync::Arc;

use muster_core::JobState;
use rustls::ServerConfig;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpListener;
use tokio_rustls::TlsAcceptor;

use super::http::{call, error_message, receive, response, worker};
use crate::HttpWorkerOptions;
use crate::task::OwnedTask;

fn fixture(name: &str) -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("fixtures").join(name)
}

/// Starts an HTTPS server that responds to every request with 200, and returns its port.
async fn endpoint() -> (u16, OwnedTask) {
    let certificate = CertificateDer::from_pem_file(fixture("endpoint.pem")).unwrap();
    let key = PrivateKeyDer::from_pem_file(fixture("endpoint.key")).unwrap();
    #[expect(deprecated, reason = "Muster uses ring: docs/internals/adr/041")]
    let config = ServerConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()))
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(vec![certificate], key)
        .unwrap();
    let acceptor = TlsAcceptor::from(Arc::new(config));
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    let task = OwnedTask::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let Ok(mut stream) = acceptor.accept(stream).await else {
                continue;
            };
            if receive(&mut stream).await.is_some() {
                let _ = stream.write_all(response("200 OK", "", "fine").as_bytes()).await;
                let _ = stream.shutdown().await;
            }
        }
    });
    (port, task)
}

#[tokio::test(flavor = "multi_thread")]
async fn private_ca_is_trusted_only_when_configured() {
    let (port, _task) = endpoint().await;
    let without_ca = worker(format!("https://localhost:{port}/"));
    let row = call(without_ca.clone(), 1).await;
    assert_eq!(row.state, JobState::Dead);
    assert!(error_message(&row).contains("UnknownIssuer"), "{}", error_message(&row));
    let with_ca = HttpWorkerOptions {
        ca: Some(fixture("authority.pem")),
        ..without_ca
    };
    let row = call(with_ca, 1).await;
    assert_eq!((row.state, &*row.result), (JobState::Succeeded, &b"fine"[..]));
}

#[test]
fn invalid_ca_file_is_rejected_with_its_name() {
    let check = |file: &str, expected: &str| {
        let options = HttpWorkerOptions {
            ca: Some(fixture(file)),
            ..worker("https://localhost/".to_owned())
        };
        let error = options.check_files().unwrap_err().to_string();
        assert!(error.contains(file) && error.contains(expected), "{error}");
    };
    check("endpoint.key", "contains no certificate");
    check("none.pem", "cannot be read");
}
