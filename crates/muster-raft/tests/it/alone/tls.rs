//! Tests of TLS between members, with joining nodes and with unauthorised peers.

#![allow(clippy::unwrap_used)]

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use muster_core::{ClusterCommand, Command};
use muster_net::{Port, connect_tls_lazy, incoming};
use muster_proto::peer as wire;
use muster_proto::peer::peer_client::PeerClient;
use muster_raft::{JoinToken, enrol};
use muster_tls::{Authority, Certificate, Enrolment, Subject, Tls, TlsOptions, first_contact};
use rustls::pki_types::ServerName;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsConnector;
use tonic::transport::Endpoint;
use tonic::{Code, Status};

use crate::common::{Cluster, TIMEOUT, enqueue, eventually, has, soon};

fn options(dir: &Path, node: u64) -> TlsOptions {
    let mut options = TlsOptions::default().relative_to(dir).for_node(node);
    if node != 1 {
        // Only node 1 has the CA key, and so can sign certificates for new nodes.
        options.authority_key = dir.join("none");
    }
    options
}

fn issue(authority: &Authority, dir: &Path, node: u64) {
    let hosts = vec!["127.0.0.1".to_owned(), format!("node-{node}.example.com")];
    let own = options(dir, node);
    let holder = Subject::Node { node, hosts };
    authority.issue(&holder, 30, &own.certificate, &own.key).unwrap();
}

fn authority(dir: &Path) -> Authority {
    let own = options(dir, 1);
    Authority::create(&own.authority, &own.authority_key, None).unwrap()
}

pub fn load(dir: &Path, node: u64) -> Tls {
    Tls::load(options(dir, node), node).unwrap()
}

async fn encrypted(size: u64) -> (Cluster, tempfile::TempDir) {
    let dir = tempfile::tempdir().unwrap();
    let authority = authority(dir.path());
    (1..=size).for_each(|node| issue(&authority, dir.path(), node));
    let mut cluster = Cluster::new(size);
    cluster.certificates = Some(dir.path().to_owned());
    cluster.start_all().await;
    (cluster, dir)
}

async fn token(cluster: &Cluster, node: u64) -> JoinToken {
    let raft = cluster.raft(cluster.leader().await);
    let mut token = JoinToken::mint(raft.status().cluster, node);
    token.authority = raft.authority();
    let create = ClusterCommand::CreateJoinToken {
        node,
        hash: token.hash(),
        ttl: 60_000,
        voter: true,
        replaces: 0,
        peer: "".into(),
        api: "".into(),
    };
    let command = Command::Cluster(Box::new(create));
    raft.propose(command, soon()).await.unwrap();
    token
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_node_obtains_certificate_with_join_token() {
    let (mut cluster, dir) = encrypted(2).await;
    enqueue(cluster.raft(1), 1).await.unwrap();
    let token = token(&cluster, 3).await;
    cluster.allocate_address(3);
    let enrolment = Enrolment::begin().unwrap();
    let mut new = cluster.plain_options(3);
    let signed = enrol(&new, &token, enrolment.public_key()).await.unwrap();
    enrolment.finish(&signed, &options(dir.path(), 3)).unwrap();
    let certificate = Certificate::read(&options(dir.path(), 3).certificate)
        .unwrap()
        .remove(0);
    assert_eq!(certificate.addresses, [std::net::IpAddr::from([127, 0, 0, 1])]);

    // Simulate a man in the middle: the members' CA does not match the fingerprint in the token.
    let mut forged = token.clone();
    forged.authority = Some([7; 32]);
    let waiting = enrol(&new, &forged, enrolment.public_key());
    assert!(tokio::time::timeout(Duration::from_secs(1), waiting).await.is_err());
    // A token that the members do not know.
    let mut unknown = JoinToken::mint(token.cluster, 3);
    unknown.authority = token.authority;
    let refused = enrol(&new, &unknown, enrolment.public_key())
        .await
        .unwrap_err()
        .to_string();
    assert!(
        refused.contains("the token is unknown") && refused.contains("muster tls issue 3"),
        "{refused}"
    );
    new.members.retain(|member| member.id != 1);
    let refused = enrol(&new, &token, enrolment.public_key())
        .await
        .unwrap_err()
        .to_string();
    assert!(refused.contains("node 2: this member cannot sign"), "{refused}");

    cluster.start_with(3, token).await.unwrap();
    eventually("the new node has the job", || cluster.raft(3).read(|core| has(core, 1))).await;
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn member_renews_its_certificate() {
    let (mut cluster, dir) = encrypted(2).await;
    let own = options(dir.path(), 2);
    let enrolment = Enrolment::begin().unwrap();
    // Node 1 signs only for members in its applied state, so wait until it has caught up.
    cluster.raft(1).linearize(soon()).await.unwrap();
    let signed = cluster.raft(2).renew_certificate(enrolment.public_key()).await.unwrap();
    let before = Certificate::read(&own.certificate).unwrap().remove(0);
    enrolment.finish(&signed, &own).unwrap();
    let after = Certificate::read(&own.certificate).unwrap().remove(0);
    assert_ne!(after.digest, before.digest);
    assert_eq!(after.validity_period(), before.validity_period());
    assert_eq!((after.names, after.addresses), (before.names, before.addresses));
    cluster.stop_all().await;
}

async fn hello(cluster: &Cluster, tls: Tls) -> Status {
    let peer = &cluster.members[0].peer;
    let endpoint = Endpoint::from_shared(format!("http://{peer}")).unwrap();
    let channel = connect_tls_lazy(&endpoint, Arc::new(move || tls.dial(1)));
    let answer = PeerClient::new(channel)
        .hello(wire::HelloRequest { from: 2, to: 1 })
        .await;
    answer.unwrap_err()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn untrusted_callers_are_rejected() {
    let (mut cluster, dir) = encrypted(1).await;
    let plain = cluster
        .peer_client(1)
        .await
        .hello(wire::HelloRequest { from: 2, to: 1 })
        .await;
    let plain = plain.unwrap_err();
    assert!(format!("{plain:?}").contains("This port requires TLS"), "{plain:?}");

    // A caller that trusts the cluster's CA but presents no certificate.
    let config = first_contact(cluster.raft(1).authority().unwrap()).unwrap();
    let name = ServerName::try_from("anybody").unwrap();
    let endpoint = Endpoint::from_shared(format!("http://{}", cluster.members[0].peer)).unwrap();
    let channel = connect_tls_lazy(&endpoint, Arc::new(move || Ok((Arc::clone(&config), name.clone()))));
    let anonymous = PeerClient::new(channel)
        .hello(wire::HelloRequest { from: 2, to: 1 })
        .await;
    let anonymous = anonymous.unwrap_err();
    assert_eq!(anonymous.code(), Code::PermissionDenied, "{anonymous:?}");
    assert!(
        anonymous.message().contains("did not present a certificate"),
        "{anonymous:?}"
    );

    // A node of another cluster, which has a different CA.
    let other = tempfile::tempdir().unwrap();
    issue(&authority(other.path()), other.path(), 2);
    let foreign = hello(&cluster, load(other.path(), 2)).await;
    assert_eq!(foreign.code(), Code::Unavailable, "{foreign:?}");
    // A caller that expects a different node at this address.
    let tls = load(dir.path(), 1);
    let endpoint = Endpoint::from_shared(format!("http://{}", cluster.members[0].peer)).unwrap();
    let channel = connect_tls_lazy(&endpoint, Arc::new(move || tls.dial(9)));
    let wrong = PeerClient::new(channel)
        .hello(wire::HelloRequest { from: 1, to: 9 })
        .await;
    assert!(format!("{:?}", wrong.unwrap_err()).contains("NotValidForName"));
    cluster.stop_all().await;
}

/// Connects, checks that a byte is echoed, and returns the server's certificate.
async fn connect(address: std::net::SocketAddr, tls: &Tls) -> Vec<u8> {
    let (config, name) = tls.dial(1).unwrap();
    let stream = TcpStream::connect(address).await.unwrap();
    let mut stream = TlsConnector::from(config).connect(name, stream).await.unwrap();
    stream.write_all(b"a").await.unwrap();
    assert_eq!(stream.read_u8().await.unwrap(), b'a');
    stream.get_ref().1.peer_certificates().unwrap()[0].to_vec()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn certificate_reload_causes_no_connection_failure() {
    let dir = tempfile::tempdir().unwrap();
    let authority = authority(dir.path());
    issue(&authority, dir.path(), 1);
    let tls = load(dir.path(), 1);
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let shown = tls.clone();
    let port = Port {
        key: "api",
        connections_max: 100,
        silence: TIMEOUT,
        tls: Some(Arc::new(move || shown.peer())),
        age_max: None,
    };
    let serving = tokio::spawn(incoming(listener, port).for_each_concurrent(None, |accepted| async {
        let mut stream = accepted.unwrap();
        while let Ok(byte) = stream.read_u8().await {
            stream.write_u8(byte).await.unwrap();
        }
    }));
    let reloading = tokio::spawn(tls.clone().watch_files());
    let first = connect(address, &tls).await;
    issue(&authority, dir.path(), 1);
    let changed = async { while connect(address, &tls).await == first {} };
    tokio::time::timeout(TIMEOUT, changed).await.unwrap();
    reloading.abort();
    serving.abort();
}

#[tokio::test]
async fn plaintext_request_receives_explanatory_error() {
    let dir = tempfile::tempdir().unwrap();
    issue(&authority(dir.path()), dir.path(), 1);
    let tls = load(dir.path(), 1);
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let port = Port {
        key: "api",
        connections_max: 100,
        silence: TIMEOUT,
        tls: Some(Arc::new(move || tls.api())),
        age_max: None,
    };
    let mut connections = std::pin::pin!(incoming(listener, port));
    let ask = async {
        let mut caller = TcpStream::connect(address).await.unwrap();
        caller.write_all(b"GET / HTTP/1.1\r\n\r\n").await.unwrap();
        let mut response = String::new();
        caller.read_to_string(&mut response).await.unwrap();
        response
    };
    tokio::select! {
        _ = connections.next() => panic!("it was not encrypted"),
        response = ask => assert!(
            response.starts_with("HTTP/1.1 400 ") && response.ends_with("This port requires TLS: use https://\n"),
            "{response}"
        ),
    }
}
