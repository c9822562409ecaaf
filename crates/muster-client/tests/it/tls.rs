//! Tests for TLS and API keys: server verification, client authentication and error messages.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use muster_client::{Client, ClientBuilder, Code, Enqueue, Error, JobError, RawJob, Worker};
use rcgen::{BasicConstraints, CertificateParams, IsCa, Issuer, KeyPair, date_time_ymd};
use tempfile::TempDir;
use tokio::io::AsyncWriteExt;
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::rustls::server::WebPkiClientVerifier;
use tokio_rustls::rustls::{RootCertStore, ServerConfig, crypto};

use crate::fake::{Act, Cluster, Fake, within};

/// A test certificate authority that issues certificates and stores its own certificate in a file.
struct Authority {
    issuer: Issuer<'static, KeyPair>,
    pem: String,
    dir: TempDir,
}

impl Authority {
    fn new() -> Self {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let key = KeyPair::generate().unwrap();
        let pem = params.self_signed(&key).unwrap().pem();
        let authority = Self {
            issuer: Issuer::new(params, key),
            pem,
            dir: TempDir::new().unwrap(),
        };
        std::fs::write(authority.file(), &authority.pem).unwrap();
        authority
    }

    fn file(&self) -> PathBuf {
        self.dir.path().join("ca.pem")
    }

    /// Issues a certificate, and returns it and its private key in PEM format.
    fn issue(&self, name: &str, change: impl FnOnce(&mut CertificateParams)) -> (String, String) {
        let mut params = CertificateParams::new([name.to_owned()]).unwrap();
        change(&mut params);
        let key = KeyPair::generate().unwrap();
        let certificate = params.signed_by(&key, &self.issuer).unwrap();
        (certificate.pem(), key.serialize_pem())
    }

    /// Starts a TLS proxy in front of `node`, and returns its address. If `wants_certificate` is true, the proxy
    /// requires a client certificate.
    async fn tls_proxy(&self, node: &Fake, (certificate, key): (String, String), wants_certificate: bool) -> String {
        #[expect(deprecated, reason = "Muster uses ring: docs/internals/adr/041")]
        let provider = Arc::new(crypto::ring::default_provider());
        let builder = ServerConfig::builder_with_provider(Arc::clone(&provider))
            .with_safe_default_protocol_versions()
            .unwrap();
        let builder = if wants_certificate {
            let mut roots = RootCertStore::empty();
            roots
                .add(CertificateDer::from_pem_slice(self.pem.as_bytes()).unwrap())
                .unwrap();
            let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider);
            builder.with_client_cert_verifier(verifier.build().unwrap())
        } else {
            builder.with_no_client_auth()
        };
        let chain = vec![CertificateDer::from_pem_slice(certificate.as_bytes()).unwrap()];
        let mut config = builder
            .with_single_cert(chain, PrivateKeyDer::from_pem_slice(key.as_bytes()).unwrap())
            .unwrap();
        config.alpn_protocols = vec![b"h2".to_vec()];
        let acceptor = TlsAcceptor::from(Arc::new(config));
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = format!("https://{}", listener.local_addr().unwrap());
        let backend = node.address.trim_start_matches("http://").to_owned();
        tokio::spawn(async move {
            while let Ok((caller, _)) = listener.accept().await {
                let (acceptor, backend) = (acceptor.clone(), backend.clone());
                tokio::spawn(async move {
                    let mut caller = match acceptor.accept(caller).into_fallible().await {
                        Ok(caller) => caller,
                        Err((error, mut caller)) => {
                            // Drain the connection, because closing it immediately could discard the TLS alert that was
                            // just sent.
                            tokio::io::copy(&mut caller, &mut tokio::io::sink()).await?;
                            return Err(error);
                        }
                    };
                    let mut node = TcpStream::connect(backend).await?;
                    tokio::io::copy_bidirectional(&mut caller, &mut node).await
                });
            }
        });
        address
    }
}

fn builder(address: &str, ca: &Path) -> ClientBuilder {
    Client::builder()
        .addresses([address])
        .ca(ca)
        .deadline(Duration::from_secs(8))
}

async fn connect_error(builder: ClientBuilder) -> String {
    let builder = builder.deadline(Duration::from_secs(2));
    within(builder.connect()).await.unwrap_err().to_string()
}

#[tokio::test]
async fn client_uses_tls_and_sends_key_with_every_call_and_stream() {
    let cluster = Cluster::default();
    "mst_1_good".clone_into(&mut cluster.key.lock().unwrap());
    let mut node = Fake::start(&cluster, |_| Act::Accept).await;
    let authority = Authority::new();
    let address = authority
        .tls_proxy(&node, authority.issue("127.0.0.1", |_| ()), false)
        .await;
    // Nodes report their addresses without a scheme.
    *cluster.members.lock().unwrap() = vec![address.trim_start_matches("https://").to_owned()];

    let builder = builder(&address, &authority.file()).key("mst_1_good").tenant("shop");
    let client = within(builder.connect()).await.unwrap();
    assert_eq!(client.addresses(), std::slice::from_ref(&address));
    within(client.enqueue_raw(RawJob::new("k", "x"), Enqueue::new()))
        .await
        .unwrap();
    within(client.cancel(muster_client::JobId::new())).await.unwrap();
    let worker = Worker::builder(&client).raw_handler("k", |payload, _| async { Ok::<_, JobError>(payload.data) });
    tokio::spawn(worker.build().unwrap().run_until(std::future::pending()));
    node.worker().await;
}

#[tokio::test]
async fn node_status_uses_tls_settings_and_key_of_client() {
    let cluster = Cluster::default();
    "mst_1_good".clone_into(&mut cluster.key.lock().unwrap());
    let node = Fake::start(&cluster, |_| Act::Accept).await;
    let authority = Authority::new();
    let address = authority
        .tls_proxy(&node, authority.issue("127.0.0.1", |_| ()), false)
        .await;
    let builder = builder(&address, &authority.file()).key("mst_1_good");
    let client = builder.connect_lazy().unwrap();
    for address in [address.as_str(), address.trim_start_matches("https://")] {
        within(client.node_status(address)).await.unwrap();
    }
}

#[tokio::test]
async fn unknown_key_fails_immediately_as_not_done() {
    let cluster = Cluster::default();
    "mst_1_good".clone_into(&mut cluster.key.lock().unwrap());
    let node = Fake::start(&cluster, |_| Act::Accept).await;
    // The deadline exceeds the test's timeout, so the calls must fail without retrying.
    let builder = Client::builder()
        .addresses([node.address.clone()])
        .key("mst_1_bad")
        .deadline(Duration::from_mins(1));
    let connected = within(builder.clone().connect()).await.unwrap_err();
    let client = builder.connect_lazy().unwrap();
    let enqueued = within(client.enqueue_raw(RawJob::new("k", "x"), Enqueue::new())).await;
    let called = within(client.cancel(muster_client::JobId::new())).await;
    let worker = Worker::builder(&client).raw_handler("k", |payload, _| async { Ok::<_, JobError>(payload.data) });
    let worked = within(worker.build().unwrap().run_until(std::future::pending())).await;
    for error in [
        connected,
        enqueued.unwrap_err(),
        called.unwrap_err(),
        worked.unwrap_err(),
    ] {
        let Error::NotDone(reason) = error else {
            panic!("{error}")
        };
        assert_eq!((reason.code, &*reason.reason), (Code::Unauthenticated, "KEY_UNKNOWN"));
        assert!(!reason.to_string().contains("mst_"), "{reason}");
    }
}

#[tokio::test]
async fn certificate_errors_are_explained() {
    let node = Fake::start(&Cluster::default(), |_| Act::Accept).await;
    let (authority, other) = (Authority::new(), Authority::new());
    let check = async |certificate, ca: &Authority, expected: &str| {
        let address = authority.tls_proxy(&node, certificate, false).await;
        let message = connect_error(builder(&address, &ca.file())).await;
        assert!(message.contains(expected), "{message}");
    };
    let good = authority.issue("127.0.0.1", |_| ());
    check(
        good,
        &other,
        "was issued by an authority that is not trusted here: set MUSTER_CA",
    )
    .await;
    let for_others = authority.issue("other.example.org", |_| ());
    check(
        for_others,
        &authority,
        "is valid for other.example.org, but not for 127.0.0.1",
    )
    .await;
    let old = authority.issue("127.0.0.1", |params| params.not_after = date_time_ymd(2020, 1, 31));
    check(old, &authority, "expired at 2020-01-31T00:00:00Z").await;
}

#[tokio::test]
async fn scheme_mismatch_is_explained() {
    let node = Fake::start(&Cluster::default(), |_| Act::Accept).await;
    let authority = Authority::new();
    let plain = node.address.replace("http://", "https://");
    let message = connect_error(builder(&plain, &authority.file())).await;
    assert!(message.contains("this port does not use TLS: use http://"), "{message}");
    let proxy = authority
        .tls_proxy(&node, authority.issue("127.0.0.1", |_| ()), false)
        .await;
    let message = connect_error(builder(&proxy.replace("https://", "http://"), &authority.file())).await;
    assert!(message.contains("this port requires TLS: use https://"), "{message}");

    // A server that explains the mismatch in an HTTP/1 response.
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            let response = b"HTTP/1.1 400 Bad Request\r\nContent-Length: 19\r\n\r\nuse https:// please";
            stream.write_all(response).await.unwrap();
            tokio::spawn(async move { tokio::io::copy(&mut stream, &mut tokio::io::sink()).await });
        }
    });
    let message = connect_error(builder(&address, &authority.file())).await;
    assert!(
        message.ends_with("refused the connection: use https:// please"),
        "{message}"
    );
}

#[tokio::test]
async fn renewed_ca_file_applies_to_next_connection() {
    let node = Fake::start(&Cluster::default(), |_| Act::Accept).await;
    let (authority, old) = (Authority::new(), Authority::new());
    let address = authority
        .tls_proxy(&node, authority.issue("127.0.0.1", |_| ()), false)
        .await;
    // The deadline must exceed the wait of up to 500 ms before a failed node is retried.
    let builder = builder(&address, &old.file()).deadline(Duration::from_secs(3));
    let client = builder.connect_lazy().unwrap();
    let message = within(client.cancel(muster_client::JobId::new())).await.unwrap_err();
    assert!(!message.is_unknown(), "{message}");
    std::fs::copy(authority.file(), old.file()).unwrap();
    within(client.cancel(muster_client::JobId::new())).await.unwrap();
}

#[tokio::test]
async fn client_certificate_is_presented_when_required() {
    let node = Fake::start(&Cluster::default(), |_| Act::Accept).await;
    let authority = Authority::new();
    let address = authority
        .tls_proxy(&node, authority.issue("127.0.0.1", |_| ()), true)
        .await;
    let message = connect_error(builder(&address, &authority.file())).await;
    assert!(message.contains("it requires a client certificate"), "{message}");

    let (certificate, key) = authority.issue("client", |_| ());
    let file = |name: &str, text: &str| {
        let path = authority.dir.path().join(name);
        std::fs::write(&path, text).unwrap();
        path
    };
    let (certificate, key) = (file("client.pem", &certificate), file("client.key", &key));
    let builder = builder(&address, &authority.file()).client_certificate(certificate, &key);
    #[cfg(unix)]
    {
        use std::os::unix::fs::PermissionsExt;
        let with_mode = |mode| std::fs::set_permissions(&key, std::fs::Permissions::from_mode(mode)).unwrap();
        with_mode(0o644);
        let message = connect_error(builder.clone()).await;
        assert!(message.contains(&format!("chmod o-rwx {}", key.display())), "{message}");
        with_mode(0o600);
    }
    within(builder.connect()).await.unwrap();
}

#[test]
fn pem_files_may_start_with_byte_order_mark() {
    let authority = Authority::new();
    let (certificate, key) = authority.issue("app", |_| ());
    let [ca, certificate, key] = [&authority.pem, &certificate, &key].map(|text| {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, format!("\u{feff}{text}")).unwrap();
        file
    });
    let builder = builder("https://127.0.0.1:1", ca.path()).client_certificate(certificate.path(), key.path());
    builder.connect_lazy().unwrap();
}
