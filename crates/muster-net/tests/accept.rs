//! Tests of connection limits.

#![allow(clippy::unwrap_used, reason = "tests")]

use std::net::SocketAddr;
use std::pin::Pin;
use std::time::Duration;

use futures::{FutureExt, Stream, StreamExt};
use muster_net::{Connection, Port, incoming};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

const LONG: Duration = Duration::from_secs(30);

type Connections = Pin<Box<dyn Stream<Item = std::io::Result<Connection>> + Send>>;

async fn listen(connections_max: usize) -> (Connections, SocketAddr) {
    listen_with(connections_max, LONG).await
}

async fn listen_with(connections_max: usize, silence: Duration) -> (Connections, SocketAddr) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let port = Port {
        key: "api",
        connections_max,
        silence,
        tls: None,
        age_max: None,
    };
    (Box::pin(incoming(listener, port)), address)
}

/// Reads from `caller` until EOF while polling the listener, which must not accept any connection.
async fn read_rejection(connections: &mut Connections, caller: &mut TcpStream) -> Vec<u8> {
    let mut received = Vec::new();
    tokio::select! {
        _ = connections.next() => panic!("a full port accepted a connection"),
        read = caller.read_to_end(&mut received) => drop(read.unwrap()),
    }
    received
}

#[tokio::test]
async fn full_port_rejects_with_reason_and_recovers() {
    let (mut connections, address) = listen(2).await;
    let _callers = [
        TcpStream::connect(address).await.unwrap(),
        TcpStream::connect(address).await.unwrap(),
    ];
    let first = connections.next().await.unwrap().unwrap();
    let _second = connections.next().await.unwrap().unwrap();
    let mut third = TcpStream::connect(address).await.unwrap();
    let received = read_rejection(&mut connections, &mut third).await;
    // SETTINGS, then GOAWAY with the error ENHANCE_YOUR_CALM.
    assert_eq!(received[..9], [0, 0, 0, 4, 0, 0, 0, 0, 0]);
    assert_eq!((received[12], received[25]), (7, 0xb));
    let why = String::from_utf8_lossy(&received[26..]).into_owned();
    assert_eq!(usize::from(received[11]), 8 + why.len());
    assert!(why.contains("2 connections on the api port"), "{why}");
    drop(first);
    let _fourth = TcpStream::connect(address).await.unwrap();
    assert!(connections.next().await.unwrap().is_ok(), "the port has capacity again");
}

#[tokio::test]
async fn connection_closes_at_maximum_age() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let port = Port {
        key: "peer",
        connections_max: 1,
        silence: LONG,
        tls: None,
        age_max: Some(Duration::from_millis(100)),
    };
    let mut connections = Box::pin(incoming(listener, port));
    let _caller = TcpStream::connect(address).await.unwrap();
    let mut connection = connections.next().await.unwrap().unwrap();
    let ended = tokio::time::timeout(LONG, connection.read_u8()).await.unwrap();
    assert_eq!(ended.unwrap_err().kind(), std::io::ErrorKind::ConnectionAborted);
}

#[tokio::test]
async fn http_1_callers_get_longer_stall_timeout() {
    let (mut connections, address) = listen_with(2, Duration::from_millis(100)).await;
    let mut callers = Vec::new();
    let mut opened = Vec::new();
    for words in [b"GET / HTTP/1.1", b"PRI * HTTP/2.0"] {
        let mut caller = TcpStream::connect(address).await.unwrap();
        caller.write_all(words).await.unwrap();
        callers.push(caller);
        let mut connection = connections.next().await.unwrap().unwrap();
        let mut received = [0; 14];
        connection.read_exact(&mut received).await.unwrap();
        assert_eq!(received, *words);
        opened.push(connection);
    }
    let cut = tokio::time::timeout(LONG, opened[1].read_u8()).await.unwrap();
    assert_eq!(cut.unwrap_err().kind(), std::io::ErrorKind::TimedOut);
    // The HTTP/1.1 connection has been idle for even longer, but is still open.
    assert!(
        opened[0].read_u8().now_or_never().is_none(),
        "the HTTP/1.1 connection must stay open"
    );
}
