//! Tests a process that has run out of file descriptors. It is a separate binary because it exhausts them.

#![allow(clippy::unwrap_used, reason = "tests")]

use std::fs::File;
use std::pin::pin;
use std::time::Duration;

use futures::StreamExt;
use muster_net::{Port, incoming};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::net::{TcpListener, TcpStream};

const LONG: Duration = Duration::from_secs(30);

#[tokio::test]
async fn listener_retries_until_file_descriptors_are_available() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let port = Port {
        key: "api",
        connections_max: 10,
        silence: LONG,
        tls: None,
        age_max: None,
    };
    let mut connections = pin!(incoming(listener, port));
    let _caller = TcpStream::connect(address).await.unwrap();
    let few = Rlimit {
        current: Some(64),
        ..getrlimit(Resource::Nofile)
    };
    setrlimit(Resource::Nofile, few).unwrap();
    let mut files: Vec<File> = std::iter::from_fn(|| File::open("/dev/null").ok()).collect();
    let waited = tokio::time::timeout(Duration::from_millis(300), connections.next()).await;
    assert!(waited.is_err(), "nothing could be accepted");
    files.clear();
    let accepted = tokio::time::timeout(LONG, connections.next()).await.unwrap();
    assert!(accepted.unwrap().is_ok());
}
