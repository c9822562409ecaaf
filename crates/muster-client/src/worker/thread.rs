//! Runs the worker's main loop on its own thread, so that it keeps running while handlers block their runtime.

use std::future::Future;
use std::io;
use std::panic::AssertUnwindSafe;

use futures_util::FutureExt;
use tokio::sync::oneshot;
use tracing::subscriber::NoSubscriber;
use tracing::{Dispatch, Instrument};

/// Runs `future` on a new thread with its own runtime, and with the caller's tracing subscriber and span. Dropping the returned
/// future drops `future` too, and a panic is propagated.
pub(super) async fn run<T: Send + 'static>(future: impl Future<Output = T> + Send + 'static) -> io::Result<T> {
    let future = Box::pin(AssertUnwindSafe(future.in_current_span()).catch_unwind());
    // Without a subscriber, the thread uses whichever global subscriber is set later.
    let subscriber = Some(tracing::dispatcher::get_default(Dispatch::clone)).filter(|own| !own.is::<NoSubscriber>());
    let (mut sender, receiver) = oneshot::channel();
    std::thread::Builder::new()
        .name("muster-worker".to_owned())
        .spawn(move || {
            let _guard = subscriber.as_ref().map(tracing::dispatcher::set_default);
            let output = tokio::runtime::Builder::new_current_thread()
                .enable_all()
                .build()
                .map(|runtime| {
                    let output = runtime.block_on(async {
                        tokio::select! {
                            output = future => Some(output),
                            () = sender.closed() => None,
                        }
                    });
                    // Do not wait for blocking tasks, because a DNS lookup may still be in progress.
                    runtime.shutdown_background();
                    output
                });
            if let Some(output) = output.transpose() {
                let _ = sender.send(output);
            }
        })?;
    let output = receiver.await.map_err(io::Error::other)??;
    Ok(output.unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
}
