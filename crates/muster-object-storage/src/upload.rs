//! Multipart uploads of large objects.
//!
//! Object stores retain and charge for the invisible parts of an unfinished upload, so an upload that stops early is
//! always aborted. Only a crash leaves parts behind.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use object_store::path::Path;
use object_store::{MultipartUpload, ObjectStore, ObjectStoreExt, PutPayloadMut};
use tokio::runtime::Handle;
use tokio::task::JoinSet;

use crate::error::Result;
use crate::repository::within;

/// The size of each part of a multipart upload. Object stores require all parts except the last to have the same size
/// of at least 5 MiB.
const PART: usize = 8 << 20;
/// Maximum number of parts of a multipart upload that are sent concurrently.
const AT_ONCE: usize = 4;
/// The timeout for uploading one part of a multipart upload, and for completing the upload.
const DEADLINE: Duration = Duration::from_mins(2);

/// A multipart upload to object storage that is in progress. An object that fits into one part is sent in a single
/// request.
pub(crate) struct Upload {
    store: Arc<dyn ObjectStore>,
    path: Path,
    part: PutPayloadMut,
    parts: Option<Box<dyn MultipartUpload>>,
    sending: JoinSet<object_store::Result<()>>,
}

impl Upload {
    pub(crate) fn new(store: Arc<dyn ObjectStore>, path: Path) -> Self {
        Self {
            store,
            path,
            part: PutPayloadMut::new(),
            parts: None,
            sending: JoinSet::new(),
        }
    }

    /// Appends bytes, and uploads each part once it is full.
    pub(crate) async fn push(&mut self, mut bytes: Bytes) -> Result<()> {
        while !bytes.is_empty() {
            // Only now is it certain that this part is not the last.
            if self.part.content_length() >= PART {
                self.send_part().await?;
            }
            let remaining = PART - self.part.content_length();
            self.part.push(bytes.split_to(bytes.len().min(remaining)));
        }
        Ok(())
    }

    /// Uploads the remaining bytes. The object exists when this returns.
    pub(crate) async fn finish(&mut self) -> Result<()> {
        if self.parts.is_none() {
            let whole = std::mem::take(&mut self.part).freeze();
            let put = self.store.put(&self.path, whole);
            return within(DEADLINE, doing(&self.path), put).await.map(drop);
        }
        self.send_part().await?;
        self.at_most(0).await?;
        if let Some(parts) = &mut self.parts {
            within(DEADLINE, doing(&self.path), parts.complete()).await?;
        }
        self.parts = None;
        Ok(())
    }

    /// Aborts the upload and removes the parts that were sent.
    pub(crate) async fn give_up(mut self) {
        self.sending.shutdown().await;
        if let Some(parts) = self.parts.take() {
            remove(parts, &self.path).await;
        }
    }

    async fn send_part(&mut self) -> Result<()> {
        self.at_most(AT_ONCE - 1).await?;
        let parts = match &mut self.parts {
            Some(parts) => parts,
            none => {
                let started = within(DEADLINE, doing(&self.path), self.store.put_multipart(&self.path)).await?;
                none.insert(started)
            }
        };
        let part = std::mem::take(&mut self.part).freeze();
        self.sending.spawn(parts.put_part(part));
        Ok(())
    }

    /// Waits until at most `parts` parts are in flight.
    async fn at_most(&mut self, parts: usize) -> Result<()> {
        let (sending, path) = (&mut self.sending, &self.path);
        while sending.len() > parts {
            let sent = async {
                match sending.join_next().await {
                    Some(Ok(sent)) => sent,
                    Some(Err(source)) => Err(object_store::Error::JoinError { source }),
                    None => Ok(()),
                }
            };
            within(DEADLINE, doing(path), sent).await?;
        }
        Ok(())
    }
}

/// Aborts an upload that is dropped unfinished, for example when the node stops.
impl Drop for Upload {
    fn drop(&mut self) {
        if let Some(parts) = self.parts.take()
            && let Ok(runtime) = Handle::try_current()
        {
            let path = self.path.clone();
            runtime.spawn(async move { remove(parts, &path).await });
        }
    }
}

fn doing(path: &Path) -> impl Fn() -> String + '_ {
    move || format!("writing {path}")
}

async fn remove(mut parts: Box<dyn MultipartUpload>, path: &Path) {
    let removed = within(DEADLINE, || format!("aborting the upload of {path}"), parts.abort()).await;
    if let Err(error) = removed {
        tracing::warn!(
            %error,
            "parts of an incomplete upload remain in the object store until a lifecycle rule removes them"
        );
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU32, Ordering};

    use futures::FutureExt;
    use object_store::memory::InMemory;
    use object_store::{PutPayload, PutResult, UploadPart};
    use tokio::sync::Notify;

    use super::*;

    #[derive(Debug, Default)]
    struct Seen {
        parts: AtomicU32,
        removed: Notify,
    }

    /// A multipart upload that always fails to complete.
    #[derive(Debug)]
    struct Broken(Arc<Seen>);

    #[async_trait::async_trait]
    impl MultipartUpload for Broken {
        fn put_part(&mut self, _: PutPayload) -> UploadPart {
            self.0.parts.fetch_add(1, Ordering::Relaxed);
            async { Ok(()) }.boxed()
        }

        async fn complete(&mut self) -> object_store::Result<PutResult> {
            Err(object_store::Error::NotImplemented {
                operation: "complete".to_owned(),
                implementer: "a test".to_owned(),
            })
        }

        async fn abort(&mut self) -> object_store::Result<()> {
            self.0.removed.notify_one();
            Ok(())
        }
    }

    fn upload(seen: &Arc<Seen>) -> Upload {
        let mut upload = Upload::new(Arc::new(InMemory::new()), "x".into());
        upload.parts = Some(Box::new(Broken(seen.clone())));
        upload
    }

    #[tokio::test]
    async fn failed_or_dropped_upload_is_aborted() {
        let seen = Arc::new(Seen::default());
        let mut failed = upload(&seen);
        for _ in 0..3 {
            failed.push(Bytes::from(vec![7; PART])).await.unwrap();
        }
        assert!(failed.finish().await.is_err());
        assert_eq!(seen.parts.load(Ordering::Relaxed), 3);
        let removed = || tokio::time::timeout(Duration::from_secs(10), seen.removed.notified());
        failed.give_up().await;
        removed().await.unwrap();
        drop(upload(&seen));
        removed().await.unwrap();
    }

    #[tokio::test]
    async fn objects_of_any_size_upload_intact() {
        let store = Arc::new(InMemory::new());
        for length in [0, 5, PART, 3 * PART + 5] {
            let bytes = Bytes::from((0..length).map(|at| at as u8).collect::<Vec<_>>());
            let mut upload = Upload::new(store.clone(), "x".into());
            for piece in bytes.chunks(PART / 2) {
                upload.push(bytes.slice_ref(piece)).await.unwrap();
            }
            upload.finish().await.unwrap();
            let found = store.get(&"x".into()).await.unwrap().bytes().await.unwrap();
            assert!(found == bytes, "of {length} bytes {} arrived", found.len());
        }
    }
}
