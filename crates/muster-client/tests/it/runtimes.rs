//! Tests for using one client from several runtimes, as happens when tests share it in a `static`.

use std::sync::mpsc;
use std::time::Duration;

use muster_client::{Client, Enqueue, JobId, JobState, RawJob};
use tokio::runtime::{Builder, Runtime};

use crate::fake::{Act, Cluster, Fake, within};

fn current_thread_runtime() -> Runtime {
    Builder::new_current_thread().enable_all().build().unwrap()
}

async fn enqueue_and_cancel(client: &Client) {
    let enqueued = within(client.enqueue_raw(RawJob::new("k", "x"), Enqueue::new())).await;
    assert!(!enqueued.unwrap().existed);
    assert_eq!(within(client.cancel(JobId::new())).await.unwrap(), JobState::Cancelled);
}

#[test]
fn client_outlives_runtimes_that_use_it() {
    let servers = Builder::new_multi_thread()
        .worker_threads(1)
        .enable_all()
        .build()
        .unwrap();
    let node = servers.block_on(Fake::start(&Cluster::default(), |_| Act::Accept));
    let client = Client::builder()
        .addresses([node.address.clone()])
        .deadline(Duration::from_secs(8))
        .connect_lazy()
        .unwrap();
    current_thread_runtime().block_on(enqueue_and_cancel(&client));
    current_thread_runtime().block_on(enqueue_and_cancel(&client));
    // One runtime shuts down while another is using the client.
    let (runtime, (dropped_tx, dropped_rx)) = (current_thread_runtime(), mpsc::channel());
    runtime.block_on(enqueue_and_cancel(&client));
    let shared = &client;
    std::thread::scope(|scope| {
        scope.spawn(move || {
            current_thread_runtime().block_on(async {
                enqueue_and_cancel(shared).await;
                dropped_rx.recv().unwrap();
                enqueue_and_cancel(shared).await;
            });
        });
        drop(runtime);
        dropped_tx.send(()).unwrap();
    });
    let log = node.log.lock().unwrap();
    assert_eq!((log.frames.len(), log.calls), (5, 5), "nothing was sent twice");
}
