//! Runs blocking disk operations outside the async runtime.

use tokio::task::JoinError;

/// Does work that waits for a disk on a thread for such, so that nothing else waits for it. It is done to its end once this was polled.
pub async fn blocking<R: Send + 'static>(work: impl FnOnce() -> R + Send + 'static) -> Result<R, JoinError> {
    tokio::task::spawn_blocking(work).await
}
