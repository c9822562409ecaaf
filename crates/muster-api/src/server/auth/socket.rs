//! The Unix socket in a node's data directory, for local administrators.

use std::fs::Permissions;
use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::Path;
use std::time::Duration;

use futures::Stream;
use tokio::net::{UnixListener, UnixStream};

/// The delay after a failure to accept a connection.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);

/// Listens on a Unix socket, accepting only connections from root and from the user that the node runs as.
pub(crate) fn listen(path: &Path) -> io::Result<impl Stream<Item = io::Result<UnixStream>> + Send + use<>> {
    match std::fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    let listener = UnixListener::bind(path)?;
    std::fs::set_permissions(path, Permissions::from_mode(0o600))?;
    let owner = std::fs::metadata(path)?.uid();
    Ok(futures::stream::unfold(listener, move |listener| async move {
        loop {
            match listener.accept().await {
                // Check the peer's user too, because the socket briefly existed before its permissions were set.
                Ok((stream, _)) if stream.peer_cred().is_ok_and(|peer| [0, owner].contains(&peer.uid())) => {
                    return Some((Ok(stream), listener));
                }
                Ok(_) => {}
                Err(_) => tokio::time::sleep(ACCEPT_RETRY_DELAY).await,
            }
        }
    }))
}
