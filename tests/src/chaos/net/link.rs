//! A TCP proxy with one listener and two copy tasks per connection.

use std::net::SocketAddr;
use std::sync::Arc;

use rand::Rng;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio::time::Instant;

use super::flow::Flow;

/// The maximum size of one read.
const CHUNK: usize = 16 << 10;
/// The maximum number of chunks in flight. Beyond this, the sender's TCP window fills, as it does on a slow network.
const CHUNKS: usize = 256;

/// Spawns a task that accepts connections on `address` and proxies them to the local `port`. Aborting the task does not
/// close open connections.
pub(super) async fn open(
    address: SocketAddr,
    port: u16,
    there: Arc<Flow>,
    back: Arc<Flow>,
) -> std::io::Result<JoinHandle<()>> {
    let listener = TcpListener::bind(address).await?;
    Ok(tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(serve(stream, port, Arc::clone(&there), Arc::clone(&back)));
        }
    }))
}

async fn serve(near: TcpStream, port: u16, there: Arc<Flow>, back: Arc<Flow>) {
    if there.mode().refuse || back.mode().refuse {
        there.connection_lost();
        return;
    }
    let (mut cut_there, mut cut_back) = (there.watch_cuts(), back.watch_cuts());
    let relay = async {
        // The TCP handshake needs both directions.
        there.note(1);
        back.note(1);
        there.passable().await;
        back.passable().await;
        let Ok(far) = TcpStream::connect(("127.0.0.1", port)).await else {
            return;
        };
        let _ = (near.set_nodelay(true), far.set_nodelay(true));
        let ((near_in, near_out), (far_in, far_out)) = (near.into_split(), far.into_split());
        tokio::select! {
            () = pump(near_in, far_out, &there) => {}
            () = pump(far_in, near_out, &back) => {}
        }
    };
    tokio::select! {
        () = relay => {}
        _ = cut_there.changed() => there.connection_lost(),
        _ = cut_back.changed() => back.connection_lost(),
    }
}

/// Copies one direction of a connection, until either side closes it or the flow cuts it.
async fn pump(from: OwnedReadHalf, to: OwnedWriteHalf, flow: &Flow) {
    let (chunks, arriving) = mpsc::channel(CHUNKS);
    let taking = async {
        take_in(from, chunks, flow).await;
        // Let the other branch deliver the chunks that are still in flight.
        std::future::pending::<()>().await;
    };
    tokio::select! {
        () = taking => {}
        () = hand_out(to, arriving, flow) => {}
    }
}

async fn take_in(mut from: OwnedReadHalf, chunks: mpsc::Sender<(Instant, Vec<u8>)>, flow: &Flow) {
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

async fn hand_out(mut to: OwnedWriteHalf, mut arriving: mpsc::Receiver<(Instant, Vec<u8>)>, flow: &Flow) {
    while let Some((due, chunk)) = arriving.recv().await {
        tokio::time::sleep_until(due).await;
        flow.passable().await;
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
