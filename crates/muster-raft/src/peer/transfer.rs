//! Transfers snapshots in checksummed parts of limited size. A transfer can resume at any offset.

use std::io::{self, Write};
use std::path::Path;
use std::sync::Arc;
use std::time::SystemTime;

use bytes::{Bytes, BytesMut};
use futures::{Stream, StreamExt};
use muster_failpoint::failpoint;
use muster_proto::peer as wire;
use muster_store::PinnedSnapshot;
use tokio::fs::OpenOptions;
use tokio::io::AsyncWriteExt;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

/// The size in bytes of each message into which a snapshot is split for transfer.
const PART_BYTES: usize = 1 << 20;
/// The number of snapshot parts that are read from disk before the network has taken them.
const PARTS_AHEAD: usize = 4;
/// The number of skipped bytes after which a resumed transfer sends an empty part. Reading the start of a large snapshot
/// takes minutes, and the receiver deletes a partial file that is not in use.
const SKIPPED_BYTES_PER_PART: u64 = 64 << 20;

/// Streams the packed snapshot as messages, starting at `head.offset`. After a read error, the stream ends early, which
/// the receiver detects from the missing last part.
pub(crate) fn parts(
    snapshot: Arc<PinnedSnapshot>,
    head: wire::SnapshotHead,
) -> impl Stream<Item = wire::SnapshotPart> + Send + 'static {
    let (sender, receiver) = mpsc::channel(PARTS_AHEAD);
    tokio::task::spawn_blocking(move || {
        let mut writer = PartWriter {
            skip: head.offset,
            head: Some(head),
            buffer: BytesMut::new(),
            sender,
        };
        let sent = snapshot
            .pack(&mut writer)
            .map_err(io::Error::other)
            .and_then(|()| writer.send(true));
        if let Err(error) = sent {
            tracing::warn!(%error, "the snapshot transfer was interrupted");
        }
    });
    ReceiverStream::new(receiver)
}

/// A writer that splits a snapshot into checksummed messages and queues them for sending.
struct PartWriter {
    /// The number of bytes to skip at the start of the snapshot, because the receiver already has them.
    skip: u64,
    /// The snapshot's header, until it is sent with the first part.
    head: Option<wire::SnapshotHead>,
    buffer: BytesMut,
    sender: mpsc::Sender<wire::SnapshotPart>,
}

impl PartWriter {
    fn send(&mut self, last: bool) -> io::Result<()> {
        failpoint!("peer.snapshot.before_part", io::Error::from);
        let data = self.buffer.split().freeze();
        let part = wire::SnapshotPart {
            head: self.head.take(),
            crc: crc32fast::hash(&data),
            last,
            data,
        };
        self.sender
            .blocking_send(part)
            .map_err(|_| io::Error::new(io::ErrorKind::BrokenPipe, "the connection was closed"))
    }
}

impl Write for PartWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let skipped = bytes.len().min(usize::try_from(self.skip).unwrap_or(usize::MAX));
        let before = self.skip;
        self.skip -= skipped as u64;
        if skipped > 0 && (self.head.is_some() || before / SKIPPED_BYTES_PER_PART != self.skip / SKIPPED_BYTES_PER_PART)
        {
            self.send(false)?;
        }
        let room = PART_BYTES - self.buffer.len();
        let taken = room.min(bytes.len() - skipped);
        self.buffer.extend_from_slice(&bytes[skipped..skipped + taken]);
        if self.buffer.len() == PART_BYTES {
            self.send(false)?;
        }
        Ok(skipped + taken)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Returns the number of bytes of a snapshot that have been received so far.
pub(crate) async fn received_bytes(path: &Path) -> u64 {
    tokio::fs::metadata(path).await.map_or(0, |found| found.len())
}

/// Appends the received parts of a snapshot to a file whose length must be `offset`, and returns its new length. Parts
/// that arrived before a failure are retained, so that a later attempt can resume.
pub(crate) async fn receive<S>(mut parts: S, path: &Path, offset: u64, first: wire::SnapshotPart) -> Result<u64, Status>
where
    S: Stream<Item = Result<wire::SnapshotPart, Status>> + Unpin,
{
    let failed = |err: io::Error| Status::internal(format!("writing the received snapshot: {err}"));
    let found = received_bytes(path).await;
    if found != offset {
        return Err(Status::failed_precondition(format!(
            "the transfer resumes at byte {offset}, but {found} bytes have been received"
        )));
    }
    let mut file = OpenOptions::new()
        .create(true)
        .append(true)
        .open(path)
        .await
        .map_err(failed)?;
    let (mut part, mut bytes) = (first, offset);
    loop {
        if crc32fast::hash(&part.data) != part.crc {
            return Err(Status::data_loss("a snapshot chunk was corrupted in transit"));
        }
        failpoint!("peer.snapshot.before_write", |injected| failed(io::Error::from(
            injected
        )));
        append(&mut file, &part.data).await.map_err(failed)?;
        bytes += part.data.len() as u64;
        if part.last {
            return Ok(bytes);
        }
        part = parts
            .next()
            .await
            .ok_or_else(|| Status::data_loss("the snapshot stream ended before the last chunk"))??;
    }
}

/// Writes and flushes a whole part of a snapshot, because an incomplete write would shift all later data.
/// An empty part only marks the file as being in use.
async fn append(file: &mut tokio::fs::File, data: &Bytes) -> io::Result<()> {
    if data.is_empty() {
        return file.try_clone().await?.into_std().await.set_modified(SystemTime::now());
    }
    file.write_all(data).await?;
    file.flush().await
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use muster_store::{Checkpoint, LogPosition, Store, StoreOptions};
    use rand::rngs::StdRng;
    use rand::{Rng, SeedableRng};

    use super::*;

    fn head(offset: u64) -> wire::SnapshotHead {
        wire::SnapshotHead {
            offset,
            ..wire::SnapshotHead::default()
        }
    }

    /// Returns a snapshot of the store that is large enough to be transferred in several parts.
    fn pinned(store: &Store) -> Arc<PinnedSnapshot> {
        let mut noise = vec![0; 7 << 19];
        StdRng::seed_from_u64(1).fill_bytes(&mut noise);
        let checkpoint = Checkpoint {
            applied: Some(LogPosition {
                term: 1,
                node: 1,
                index: 5,
            }),
            membership: noise.into(),
            ..Checkpoint::default()
        };
        store.state().write(checkpoint).unwrap();
        store.state().pin_snapshot().unwrap()
    }

    #[tokio::test]
    async fn resumed_transfer_marks_the_file_as_in_use_before_it_has_skipped_the_received_bytes() {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open(StoreOptions::new(dir.path().join("data"))).unwrap();
        let (path, offset) = (dir.path().join("received"), 2 * PART_BYTES as u64);
        let file = std::fs::File::create(&path).unwrap();
        file.set_len(offset).unwrap();
        file.set_modified(SystemTime::UNIX_EPOCH).unwrap();
        let first = parts(pinned(&store), head(offset)).next().await.unwrap();
        assert!(first.head.is_some() && first.data.is_empty());
        receive(futures::stream::empty(), &path, offset, first)
            .await
            .unwrap_err();
        assert!(file.metadata().unwrap().modified().unwrap() > SystemTime::UNIX_EPOCH);
    }

    #[tokio::test]
    async fn interrupted_transfer_resumes_at_received_offset() {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open(StoreOptions::new(dir.path().join("data"))).unwrap();
        let snapshot = pinned(&store);
        let mut whole = Vec::new();
        snapshot.pack(&mut whole).unwrap();
        let file = dir.path().join("received");
        for sent in [2, 2, usize::MAX] {
            let offset = received_bytes(&file).await;
            let mut stream = Box::pin(parts(snapshot.clone(), head(offset)).take(sent).map(Ok));
            let first = stream.next().await.unwrap().unwrap();
            assert_eq!(first.head.as_ref().unwrap().offset, offset);
            let received = receive(stream, &file, offset, first).await;
            assert_eq!(received.is_ok(), sent == usize::MAX, "{received:?}");
        }
        assert!(whole.len() > 3 * PART_BYTES);
        assert_eq!(std::fs::read(&file).unwrap(), whole);
        let first = parts(snapshot.clone(), head(7)).next().await.unwrap();
        let elsewhere = receive(futures::stream::empty(), &file, 7, first).await;
        assert_eq!(elsewhere.unwrap_err().code(), tonic::Code::FailedPrecondition);
        drop(snapshot);
        store.close().unwrap();
    }
}
