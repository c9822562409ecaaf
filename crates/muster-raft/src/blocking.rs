//! Runs blocking disk operations outside the async runtime.

use tokio::task::JoinError;

/// Runs `work` on the blocking thread pool, so that disk I/O does not stall other tasks. Once the future has been
/// polled, `work` runs to completion even if the future is dropped.
pub async fn blocking<R: Send + 'static>(work: impl FnOnce() -> R + Send + 'static) -> Result<R, JoinError> {
    tokio::task::spawn_blocking(work).await
}
