//! Reads and writes one cluster's objects in object storage, with a deadline on every operation.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};
use muster_core::TenantId;
use muster_failpoint::failpoint;
use object_store::path::Path;
use object_store::{GetResultPayload, ObjectMeta, ObjectStore, ObjectStoreExt};
use tokio::io::AsyncReadExt;
use tokio_util::sync::CancellationToken;

use crate::age::{EncryptKey, Encryption, Sealer};
use crate::error::{Error, Result};
use crate::throttle::Throttle;
use crate::upload::Upload;

/// The timeout for an object store request for one small object or one page of a listing, including the client's
/// retries.
pub(crate) const DEADLINE: Duration = Duration::from_mins(1);
/// The timeout for downloading one chunk of a large object.
const CHUNK_DEADLINE: Duration = Duration::from_mins(2);
/// The number of bytes of a file that are read, uploaded and reported as progress at a time.
const CHUNK: usize = 4 << 20;
/// Maximum number of objects that an object store deletes in one request.
pub(crate) const REMOVED_AT_ONCE: usize = 1_000;

/// A handle to one cluster's objects in a directory or bucket: its backups and archived log, or its large payloads.
/// Cheap to clone.
#[derive(Clone)]
pub struct Repository {
    store: Arc<dyn ObjectStore>,
    root: Path,
    cluster: u128,
    pub(crate) encryption: Encryption,
}

impl fmt::Debug for Repository {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Repository").field(&self.root).finish()
    }
}

impl Repository {
    pub(crate) fn new(store: Arc<dyn ObjectStore>, root: Path, cluster: u128, encryption: Encryption) -> Self {
        Self {
            store,
            root,
            cluster,
            encryption,
        }
    }

    /// Returns the cluster's id.
    pub fn cluster(&self) -> u128 {
        self.cluster
    }

    /// Returns whether a backup with this name exists.
    pub async fn has_backup(&self, id: &str) -> Result<bool> {
        self.exists(&self.backup(id)).await
    }

    pub(crate) fn at(&self, folder: &str, name: &str) -> Path {
        self.root.clone().join(folder).join(name)
    }

    /// Returns the path of a backup's manifest.
    pub(crate) fn backup(&self, id: &str) -> Path {
        self.at("backups", &format!("{id}.json"))
    }

    /// Returns the object path of a backed-up file, derived from its content hash and the key to which it is encrypted.
    pub(crate) fn file(&self, hash: &[u8; 32], to: Option<EncryptKey>) -> Path {
        let hash = hex::encode(hash);
        match to {
            None => self.at("files", &hash),
            // This part of the key is long enough to distinguish keys.
            Some(to) => self.at("files", &format!("{hash}.{}.age", &to.to_string()[4..20])),
        }
    }

    /// Returns the path of the object whose modification time records when a verification last found a corrupt file.
    pub(crate) fn corruption_report(&self) -> Path {
        self.at("files", "corruption-found")
    }

    /// Returns the object path of the archived log segment with the entries `first` to `last`.
    pub(crate) fn segment(&self, first: u64, last: u64) -> Path {
        self.at("log", &format!("{first:020}-{last:020}.seg"))
    }

    /// Returns the object path of the lock that a running backup or prune operation holds.
    pub(crate) fn marker(&self, name: &str) -> Path {
        self.at("running", name)
    }

    /// Returns the path of a large payload of a tenant's job.
    pub(crate) fn payload(&self, tenant: TenantId, name: &str) -> Path {
        self.at(&tenant.0.to_string(), name)
    }

    /// Lists all objects, in no particular order.
    pub(crate) fn objects(&self) -> BoxStream<'static, object_store::Result<ObjectMeta>> {
        self.store.list(Some(&self.root))
    }

    pub(crate) async fn copy(&self, from: &Path, to: &Path) -> Result<()> {
        let copy = self.store.copy(from, to);
        missing(from, within(DEADLINE, || format!("copying {from}"), copy).await)
    }

    pub(crate) async fn put(&self, path: &Path, bytes: Bytes) -> Result<()> {
        failpoint!("backup.object.before_put", Error::injected);
        let put = self.store.put(path, bytes.into());
        within(DEADLINE, || format!("writing {path}"), put).await.map(drop)
    }

    /// Reads a whole object. The timeout applies to each chunk, so the read continues as long as data arrives.
    pub(crate) async fn get(&self, path: &Path) -> Result<Bytes> {
        let doing = || format!("reading {path}");
        let opened = missing(path, within(DEADLINE, doing, self.store.get(path)).await)?;
        // Streaming a local file would switch threads for every 8 KiB.
        if matches!(opened.payload, GetResultPayload::File(..)) {
            return within(DEADLINE, doing, opened.bytes()).await;
        }
        let (mut stream, mut chunks) = (opened.into_stream(), Vec::new());
        while let Some(chunk) = within(DEADLINE, doing, stream.try_next()).await? {
            chunks.push(chunk);
        }
        Ok(chunks.concat().into())
    }

    pub(crate) async fn exists(&self, path: &Path) -> Result<bool> {
        match missing(
            path,
            within(DEADLINE, || format!("checking for {path}"), self.store.head(path)).await,
        ) {
            Ok(_) => Ok(true),
            Err(Error::Missing { .. }) => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Deletes an object. A missing object is not an error.
    pub(crate) async fn delete(&self, path: &Path) -> Result<()> {
        let delete = self.store.delete(path);
        match missing(path, within(DEADLINE, || format!("removing {path}"), delete).await) {
            Err(Error::Missing { .. }) => Ok(()),
            other => other,
        }
    }

    /// Deletes objects, in one request if there are at most [`REMOVED_AT_ONCE`] and the store supports it. Missing
    /// objects are not an error.
    pub(crate) async fn delete_all(&self, paths: &[Path]) -> Result<()> {
        let doing = || format!("removing objects in {}", self.root);
        let paths = paths.to_vec();
        let paths = futures::stream::iter(paths.into_iter().map(Ok)).boxed();
        let mut removed = self.store.delete_stream(paths);
        while let Some(outcome) = within(DEADLINE, doing, async { Ok(removed.next().await) }).await? {
            match outcome {
                Ok(_) | Err(object_store::Error::NotFound { .. }) => {}
                Err(source) => return Err(Error::object_store(doing())(source)),
            }
        }
        Ok(())
    }

    /// Lists the objects in a folder, in no particular order. With `after`, lists only names that sort after it, which
    /// is cheap however many objects precede it.
    pub(crate) async fn list(&self, folder: &str, after: Option<&Path>) -> Result<Vec<ObjectMeta>> {
        let folder = self.root.clone().join(folder);
        let mut listed = match after {
            Some(after) => self.store.list_with_offset(Some(&folder), after),
            None => self.store.list(Some(&folder)),
        };
        let mut found = Vec::new();
        // Objects arrive in pages of 1,000. Each page has a timeout, but the whole listing does not.
        while let Some(meta) = within(DEADLINE, || format!("listing {folder}"), listed.try_next()).await? {
            // Some S3-compatible servers ignore the offset.
            if after.is_none_or(|after| meta.location > *after) {
                found.push(meta);
            }
        }
        Ok(found)
    }

    /// Uploads a file in chunks at the rate of `throttle`, and calls `sent` with the size of each chunk. The file is
    /// encrypted if the repository has an encryption key. If it does not match `hash`, the stored object is unchanged.
    pub(crate) async fn put_file(
        &self,
        hash: &[u8; 32],
        from: &std::path::Path,
        throttle: &Throttle,
        stop: &CancellationToken,
        sent: impl FnMut(u64),
    ) -> Result<()> {
        let to = self.encryption.to;
        let mut upload = Upload::new(self.store.clone(), self.file(hash, to));
        let done = send(&mut upload, to.as_ref(), from, hash, throttle, stop, sent).await;
        if done.is_err() {
            upload.give_up().await;
        }
        done
    }

    /// Reads at most the first `bytes` bytes of an object.
    pub(crate) async fn get_start(&self, path: &Path, bytes: u64) -> Result<Bytes> {
        let get = self.store.get_range(path, 0..bytes);
        missing(path, within(DEADLINE, || format!("reading {path}"), get).await)
    }

    /// Downloads an object and passes each chunk to `got`.
    pub(crate) async fn get_chunks(&self, path: &Path, mut got: impl FnMut(Bytes) -> Result<()>) -> Result<()> {
        let doing = || format!("reading {path}");
        let opened = missing(path, within(DEADLINE, doing, self.store.get(path)).await)?;
        let mut chunks = opened.into_stream();
        while let Some(chunk) = within(CHUNK_DEADLINE, doing, async { chunks.next().await.transpose() }).await? {
            got(chunk)?;
        }
        Ok(())
    }
}

async fn send(
    upload: &mut Upload,
    to: Option<&EncryptKey>,
    from: &std::path::Path,
    hash: &[u8; 32],
    throttle: &Throttle,
    stop: &CancellationToken,
    mut sent: impl FnMut(u64),
) -> Result<()> {
    let reading = || Error::io(format!("reading {}", from.display()));
    let mut file = tokio::fs::File::open(from).await.map_err(reading())?;
    let mut chunk = vec![0; CHUNK];
    let mut hasher = Box::new(blake3::Hasher::new());
    let mut sealed = Vec::new();
    let mut sealer = to.map(|to| Sealer::new(to, &mut sealed)).transpose()?;
    loop {
        let read = read_full(&mut file, &mut chunk).await.map_err(reading())?;
        if read == 0 {
            break;
        }
        tokio::select! {
            () = throttle.take(read as u64) => {}
            () = stop.cancelled() => return Err(Error::Cancelled),
        }
        failpoint!("backup.file.before_chunk");
        hasher.update(&chunk[..read]);
        match &mut sealer {
            None => upload.push(Bytes::copy_from_slice(&chunk[..read])).await?,
            Some(sealer) => {
                sealer.push(&chunk[..read], &mut sealed)?;
                upload.push(std::mem::take(&mut sealed).into()).await?;
            }
        }
        sent(read as u64);
    }
    // Hashes are cached, so a file that has since become corrupt would replace an intact object.
    if hasher.finalize().as_bytes() != hash {
        let reason = "it has changed on this node's disk; stop the node and run `muster fsck`";
        return Err(Error::tampered(from.display(), reason));
    }
    if let Some(sealer) = sealer {
        sealer.finish(&mut sealed)?;
        upload.push(sealed.into()).await?;
    }
    failpoint!("backup.file.before_finish", Error::injected);
    upload.finish().await
}

async fn read_full(file: &mut tokio::fs::File, buffer: &mut [u8]) -> std::io::Result<usize> {
    let mut filled = 0;
    while filled < buffer.len() {
        match file.read(&mut buffer[filled..]).await? {
            0 => break,
            read => filled += read,
        }
    }
    Ok(filled)
}

/// Runs an object store operation with a timeout.
pub(crate) async fn within<T>(
    deadline: Duration,
    doing: impl Fn() -> String,
    work: impl Future<Output = object_store::Result<T>>,
) -> Result<T> {
    match tokio::time::timeout(deadline, work).await {
        Ok(done) => done.map_err(|source| Error::object_store(doing())(source)),
        Err(_) => Err(Error::TimedOut {
            doing: doing(),
            seconds: deadline.as_secs(),
        }),
    }
}

/// Converts a not-found error to `Error::Missing`, to distinguish a missing object from a failing store.
fn missing<T>(path: &Path, outcome: Result<T>) -> Result<T> {
    outcome.map_err(|error| match &error {
        Error::ObjectStore { source, .. } if matches!(**source, object_store::Error::NotFound { .. }) => {
            Error::Missing {
                object: path.to_string(),
            }
        }
        _ => error,
    })
}

#[cfg(test)]
mod tests {
    use object_store::chunked::ChunkedStore;
    use object_store::memory::InMemory;
    use object_store::throttle::{ThrottleConfig, ThrottledStore};

    use super::*;

    /// Returns a repository on a slow store that delivers objects one byte at a time.
    fn slow_repository(config: ThrottleConfig) -> Repository {
        let store = ThrottledStore::new(ChunkedStore::new(Arc::new(InMemory::new()), 1), config);
        Repository::new(Arc::new(store), Path::from("far"), 7, Encryption::default())
    }

    #[tokio::test]
    async fn corrupt_local_file_does_not_replace_its_object() {
        let repository = crate::Location::in_memory().repository(7);
        let (file, hash) = (tempfile::NamedTempFile::new().unwrap(), blake3::hash(b"intact"));
        let (throttle, stop) = (Throttle::new(0), CancellationToken::new());
        for content in ["intact", "broken"] {
            std::fs::write(file.path(), content).unwrap();
            let put = repository.put_file(hash.as_bytes(), file.path(), &throttle, &stop, drop);
            assert_eq!(put.await.is_ok(), content == "intact");
        }
        let stored = repository.get(&repository.file(hash.as_bytes(), None)).await;
        assert_eq!(stored.unwrap(), "intact");
    }

    #[tokio::test(start_paused = true)]
    async fn listing_continues_while_objects_arrive() {
        let list = async |wait_list_per_entry| {
            let repository = slow_repository(ThrottleConfig {
                wait_list_per_entry,
                ..ThrottleConfig::default()
            });
            for index in 0..10 {
                repository
                    .put(&repository.segment(index, index), Bytes::new())
                    .await
                    .unwrap();
            }
            repository.list("log", None).await
        };
        assert_eq!(list(DEADLINE / 2).await.unwrap().len(), 10);
        assert!(matches!(list(DEADLINE * 2).await, Err(Error::TimedOut { .. })));
    }

    #[tokio::test(start_paused = true)]
    async fn read_continues_while_bytes_arrive() {
        let get = async |wait_get_per_byte| {
            let repository = slow_repository(ThrottleConfig {
                wait_get_per_byte,
                ..ThrottleConfig::default()
            });
            let path = repository.payload(TenantId(1), "large");
            repository.put(&path, "0123456789".into()).await.unwrap();
            repository.get(&path).await
        };
        assert_eq!(get(DEADLINE / 2).await.unwrap(), "0123456789");
        assert!(matches!(get(DEADLINE * 2).await, Err(Error::TimedOut { .. })));
    }
}
