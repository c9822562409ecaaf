//! A TCP proxy with one listener and two copy tasks per connection.

use std::net::SocketAddr;
use std::sync::Arc;

use rand::RngExt;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio::time::Instant;

use super::flow::Flow;

/// The maximum number of bytes that the proxy reads from a connection at once.
const CHUNK: usize = 16 << 10;
/// The maximum number of chunks that the proxy buffers per direction of a connection. Beyond this, the sender's TCP
/// window fills, as it does on a slow network.
const CHUNKS: usize = 256;

/// Spawns a task that accepts connections on `address` and proxies them to the local `port`. Aborting the task does not
/// close open connections.
pub(super) async fn open(
    address: SocketAddr,
    port: u16,
    forward: Arc<Flow>,
    reverse: Arc<Flow>,
) -> std::io::Result<JoinHandle<()>> {
    let listener = TcpListener::bind(address).await?;
    Ok(tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(serve(stream, port, Arc::clone(&forward), Arc::clone(&reverse)));
        }
    }))
}

async fn serve(near: TcpStream, port: u16, forward: Arc<Flow>, reverse: Arc<Flow>) {
    if forward.mode().refuse || reverse.mode().refuse {
        forward.connection_lost();
        return;
    }
    let (mut cut_forward, mut cut_reverse) = (forward.watch_cuts(), reverse.watch_cuts());
    let relay = async {
        // The TCP handshake needs both directions.
        forward.note(1);
        reverse.note(1);
        forward.wait_while_held().await;
        reverse.wait_while_held().await;
        let Ok(far) = TcpStream::connect(("127.0.0.1", port)).await else {
            return;
        };
        let _ = (near.set_nodelay(true), far.set_nodelay(true));
        let ((near_in, near_out), (far_in, far_out)) = (near.into_split(), far.into_split());
        tokio::select! {
            () = pump(near_in, far_out, &forward) => {}
            () = pump(far_in, near_out, &reverse) => {}
        }
    };
    tokio::select! {
        () = relay => {}
        _ = cut_forward.changed() => forward.connection_lost(),
        _ = cut_reverse.changed() => reverse.connection_lost(),
    }
}

/// Copies one direction of a proxied connection while applying the faults of `flow`, until either side closes it or a
/// fault cuts it.
async fn pump(from: OwnedReadHalf, to: OwnedWriteHalf, flow: &Flow) {
    let (chunks, arriving) = mpsc::channel(CHUNKS);
    let reading = async {
        read_chunks(from, chunks, flow).await;
        // Let the other branch deliver the chunks that are still in flight.
        std::future::pending::<()>().await;
    };
    tokio::select! {
        () = reading => {}
        () = write_chunks(to, arriving, flow) => {}
    }
}

async fn read_chunks(mut from: OwnedReadHalf, chunks: mpsc::Sender<(Instant, Vec<u8>)>, flow: &Flow) {
    loop {
        let mut chunk = vec![0; CHUNK];
        match from.read(&mut chunk).await {
            Ok(0) | Err(_) => return,
            Ok(count) => chunk.truncate(count),
        }
        flow.note(chunk.len());
        let mode = flow.mode();
        let delay = mode.delay + mode.jitter.mul_f64(rand::rng().random_range(0.0..1.0));
        if chunks.send((Instant::now() + delay, chunk)).await.is_err() {
            return;
        }
    }
}

async fn write_chunks(mut to: OwnedWriteHalf, mut arriving: mpsc::Receiver<(Instant, Vec<u8>)>, flow: &Flow) {
    while let Some((due, chunk)) = arriving.recv().await {
        tokio::time::sleep_until(due).await;
        flow.wait_while_held().await;
        let mut rest = &chunk[..];
        while !rest.is_empty() {
            let part;
            (part, rest) = rest.split_at(rest.len().min(flow.turn()));
            flow.pass(part.len()).await;
            if let Some(allowed) = flow.allowed(part.len()) {
                let _ = to.write_all(&part[..allowed]).await;
                flow.connection_lost();
                return;
            }
            if to.write_all(part).await.is_err() {
                return;
            }
        }
    }
}
