//! Tests the limit on the bytes of messages that are still arriving. The calls use gRPC over HTTP/1.1, so that a test can
//! stop in the middle of a message.

#![allow(clippy::unwrap_used, reason = "test helpers")]

use std::time::Duration;

use futures::future::select_all;
use muster_tests::Cluster;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tonic::Code;

const LONG: Duration = Duration::from_mins(1);
const MESSAGE_BYTES: u32 = 16 << 20;
/// The number of such messages that exceeds the largest possible limit, 128 MiB.
const CALLS: usize = 9;

/// Starts a call, and sends only the length of its message.
async fn start_call(api: &str, rpc: &str) -> TcpStream {
    let length = MESSAGE_BYTES + 5;
    let mut request = format!(
        "POST /muster.v1.{rpc} HTTP/1.1\r\nhost: {api}\r\ncontent-type: application/grpc\r\ncontent-length: {length}\r\n\r\n"
    )
    .into_bytes();
    request.push(0);
    request.extend(MESSAGE_BYTES.to_be_bytes());
    let mut call = TcpStream::connect(api).await.unwrap();
    call.write_all(&request).await.unwrap();
    call
}

/// Waits for the error status of a call.
async fn status(call: &mut TcpStream) -> Code {
    let mut lines = BufReader::new(call).lines();
    loop {
        let line = tokio::time::timeout(LONG, lines.next_line()).await;
        let line = line.unwrap().unwrap().unwrap();
        if let Some(code) = line.strip_prefix("grpc-status: ") {
            return Code::from_bytes(code.as_bytes());
        }
    }
}

/// Starts more calls than the limit allows, and asserts that one is rejected. Returns their open connections.
async fn exceed_limit(api: &str, rpc: &str) -> Vec<TcpStream> {
    let mut calls = Vec::new();
    for _ in 0..CALLS {
        calls.push(start_call(api, rpc).await);
    }
    let first = select_all(calls.iter_mut().map(|call| Box::pin(status(call)))).await.0;
    assert_eq!(first, Code::ResourceExhausted, "{rpc}");
    calls
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn calls_that_carry_jobs_are_limited_and_cancellations_are_not() {
    let cluster = Cluster::start().await;
    let api = cluster.api(cluster.leader().await);

    let enqueues = exceed_limit(&api, "JobService/EnqueueMany").await;
    let mut cancel = start_call(&api, "JobService/CancelJob").await;
    // The message repeats an empty `id`, so the handler rejects it once all of it has arrived.
    let message = [0x0a_u8, 0].repeat(MESSAGE_BYTES as usize / 2);
    cancel.write_all(&message).await.unwrap();
    assert_eq!(status(&mut cancel).await, Code::InvalidArgument);
    drop(enqueues);

    for rpc in [
        "WorkflowService/RunWorkflow",
        "BatchService/ExtendBatch",
        "BatchService/OpenBatch",
        "EventService/PublishEvent",
        "ScheduleService/CreateSchedule",
    ] {
        exceed_limit(&api, rpc).await;
    }
}
