//! Converts large messages on another thread, so that one tenant's large calls do not delay all others on this node.

use tonic::Status;

/// The largest message that is converted on the calling task. It takes a few milliseconds.
const INLINE_BYTES_MAX: usize = 256 << 10;

/// Runs `convert`, which converts a message of `bytes` bytes to or from JSON.
pub(super) async fn if_large<T: Send + 'static>(
    bytes: usize,
    convert: impl FnOnce() -> Result<T, Status> + Send + 'static,
) -> Result<T, Status> {
    if bytes <= INLINE_BYTES_MAX {
        return convert();
    }
    let converted = muster_raft::blocking(convert).await;
    converted.map_err(|error| Status::internal(format!("converting a message failed: {error}")))?
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;
    use std::time::Duration;

    use super::*;

    #[tokio::test]
    async fn other_calls_run_while_large_message_is_converted() {
        let (sender, receiver) = mpsc::channel();
        let large = if_large(1 << 20, move || Ok(receiver.recv_timeout(Duration::from_secs(30))));
        let small = if_large(100, move || Ok(sender.send(())));
        let (large, small) = tokio::join!(biased; large, small);
        assert!(matches!((large, small), (Ok(Ok(())), Ok(Ok(())))));
    }
}
