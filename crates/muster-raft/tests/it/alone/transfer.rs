//! Tests of snapshot transfers.

#![allow(clippy::unwrap_used, clippy::expect_used)]

use crate::common::{Cluster, eventually, header};
use muster_proto::peer as wire;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Request};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn offset_request_does_not_disturb_transfer_from_another_sender() {
    let mut cluster = Cluster::started(1).await;
    let id = cluster.raft(1).status().cluster;
    let mut client = cluster.peer_client(1).await;
    let (parts, sent) = mpsc::channel(1);
    let data = bytes::Bytes::from(vec![7; 1_000]);
    let first = wire::SnapshotPart {
        head: Some(wire::SnapshotHead {
            header: Some(header(id, 2, 1)),
            bytes: 2_000,
            id: 5,
            ..Default::default()
        }),
        crc: crc32fast::hash(&data),
        last: false,
        data,
    };
    parts.send(first).await.unwrap();
    let mut sender = client.clone();
    let transfer = tokio::spawn(async move { sender.snapshot(ReceiverStream::new(sent)).await });
    let arrived = cluster.nodes[&1].store.state().receiving_path(2, 5).unwrap();
    let bytes = || std::fs::metadata(&arrived).map_or(0, |found| found.len());
    eventually("the first part", || bytes() == 1_000).await;

    let offset_request = |from, id_of_snapshot| wire::SnapshotOffsetRequest {
        header: Some(header(id, from, 1)),
        id: id_of_snapshot,
    };
    let refused = client
        .snapshot_offset(Request::new(offset_request(3, 9)))
        .await
        .unwrap_err();
    assert_eq!(refused.code(), Code::Unavailable, "{refused}");
    assert_eq!(bytes(), 1_000, "the received bytes must be retained");

    // The sender disconnects, and can later resume at the received offset.
    drop(parts);
    transfer.await.unwrap().unwrap_err();
    let offset = client
        .snapshot_offset(Request::new(offset_request(2, 5)))
        .await
        .unwrap();
    assert_eq!(offset.into_inner().offset, 1_000);
    let offset = client
        .snapshot_offset(Request::new(offset_request(3, 9)))
        .await
        .unwrap();
    assert_eq!(
        (offset.into_inner().offset, bytes()),
        (0, 0),
        "another sender can now start a transfer"
    );
    cluster.stop_all().await;
}
