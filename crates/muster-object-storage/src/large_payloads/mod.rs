//! Stores payloads that are too large for the log, each as the object `payloads-CLUSTER/TENANT/HASH-TIME-JOB`.

mod loss;
mod sweep;

use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use futures::TryStreamExt;
use futures::stream::BoxStream;
use muster_core::{Blob, JobId, JobSpec, TenantId, Timestamp};
use object_store::ObjectMeta;
use object_store::path::Path;
use parking_lot::Mutex;
use serde::Deserialize;

use crate::error::{Error, Result};
use crate::location::Location;
use crate::repository::{DEADLINE, Repository, within};

/// The `[payloads]` table of `cluster.toml`.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct PayloadOptions {
    /// The location for payloads that exceed a tenant's limit for the log: a directory that all nodes share, or a
    /// bucket. Default: none, in which case such payloads are rejected.
    pub url: Option<String>,
    /// PEM file with additional root certificates for the object store, relative to the configuration file. Default for S3:
    /// `AWS_CA_BUNDLE`.
    pub ca: Option<PathBuf>,
}

impl PayloadOptions {
    /// Validates the payload store's URL as far as possible without sending a request.
    pub fn validate(&self) -> std::result::Result<(), String> {
        if let (None, Some(ca)) = (&self.url, &self.ca) {
            return Err(format!("ca is {}, but url is not set", ca.display()));
        }
        // `ca` is not checked until the store is opened, because its path is not resolved yet.
        match self.url.as_deref().map(|url| Location::check(url, None)) {
            None | Some(Ok(())) => Ok(()),
            Some(Err(Error::Location { url, reason })) => Err(format!("url is {url:?}: {reason}")),
            Some(Err(error)) => Err(error.to_string()),
        }
    }
}

/// The object store for job payloads that are too large for the Raft log. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Payloads {
    location: Location,
    /// The cluster id and time of the earliest marker object that this process has seen or written. A marker proves
    /// that the store is the one in which later payloads were stored.
    marked: Arc<Mutex<Option<(u128, Timestamp)>>>,
}

/// A job's payload, as listed in object storage.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredPayload {
    /// The id of the job for which the payload was uploaded. The job may never have been accepted.
    pub job: JobId,
    /// When the payload was stored, by the state machine's clock.
    pub stored_at: Timestamp,
    path: Path,
}

/// An iterator over all stored payloads of a cluster.
pub struct StoredPayloads {
    objects: BoxStream<'static, object_store::Result<ObjectMeta>>,
}

impl Payloads {
    /// Opens the store, if one is configured. No request is sent yet.
    pub fn open(options: &PayloadOptions) -> Result<Option<Self>> {
        let location = options
            .url
            .as_deref()
            .map(|url| Location::open(url, options.ca.as_deref()));
        Ok(location.transpose()?.map(Self::at))
    }

    fn at(location: Location) -> Self {
        let marked = Arc::default();
        Self { location, marked }
    }

    /// Creates an in-memory store for tests.
    pub fn in_memory() -> Self {
        Self::at(Location::in_memory())
    }

    /// Checks the store by writing, reading and deleting a test object.
    pub async fn check(&self) -> Result<()> {
        let repository = self.location.payloads(0);
        let path = repository.payload(TenantId(0), &format!("check-{:016x}", rand::random::<u64>()));
        let bytes = Bytes::from_static(b"muster");
        repository.put(&path, bytes.clone()).await?;
        let read = repository.get(&path).await?;
        repository.delete(&path).await?;
        if read == bytes {
            Ok(())
        } else {
            Err(Error::Tampered {
                object: path.to_string(),
                reason: "the test object was read back with different content".to_owned(),
            })
        }
    }

    /// Records in the job's `spec` where in object storage its payload will be stored. The payload stays in `spec`
    /// until the caller uploads it.
    pub fn plan(spec: &mut JobSpec, cluster: u128, tenant: TenantId, now: Timestamp) {
        let data = &spec.payload.data;
        let blob = Blob {
            cluster,
            tenant,
            job: spec.id,
            hash: *blake3::hash(data).as_bytes(),
            bytes: data.len() as u64,
            stored_at: now,
            fingerprint: spec.fingerprint(),
        };
        spec.set_blob(Some(blob));
    }

    /// Stores a payload.
    pub async fn put(&self, blob: &Blob, data: Bytes) -> Result<()> {
        self.mark(blob).await?;
        let (repository, path) = self.locate(blob);
        repository.put(&path, data).await
    }

    /// Fetches a payload and checks its hash. [`Error::Missing`] and [`Error::Tampered`] mean that it is permanently lost.
    pub async fn get(&self, blob: &Blob) -> Result<Bytes> {
        self.confirming_loss(blob, || self.read(blob)).await
    }

    async fn read(&self, blob: &Blob) -> Result<Bytes> {
        let (repository, path) = self.locate(blob);
        let data = repository.get(&path).await?;
        if *blake3::hash(&data).as_bytes() == blob.hash {
            return Ok(data);
        }
        Err(Error::Tampered {
            object: path.to_string(),
            reason: "its content does not match what was stored".to_owned(),
        })
    }

    /// Copies a payload for the new job that a redrive creates.
    pub async fn copy(&self, from: &Blob, to: &Blob) -> Result<()> {
        let ((repository, source), (_, target)) = (self.locate(from), self.locate(to));
        self.confirming_loss(from, || repository.copy(&source, &target)).await?;
        self.mark(to).await
    }

    /// Lists all payloads of a cluster, in no particular order.
    pub fn stored(&self, cluster: u128) -> StoredPayloads {
        StoredPayloads {
            objects: self.location.payloads(cluster).objects(),
        }
    }

    /// Deletes payloads. Missing payloads are not an error.
    pub async fn remove(&self, cluster: u128, payloads: &[StoredPayload]) -> Result<()> {
        let paths: Vec<_> = payloads.iter().map(|payload| payload.path.clone()).collect();
        self.location.payloads(cluster).delete_all(&paths).await
    }

    fn locate(&self, blob: &Blob) -> (Repository, Path) {
        let repository = self.location.payloads(blob.cluster);
        let name = format!("{}-{:016x}-{:032x}", hex::encode(blob.hash), blob.stored_at, blob.job.0);
        let path = repository.payload(blob.tenant, &name);
        (repository, path)
    }
}

impl StoredPayloads {
    /// Returns up to `most` further payloads. An empty result marks the end.
    pub async fn next(&mut self, most: usize) -> Result<Vec<StoredPayload>> {
        let mut found = Vec::new();
        while found.len() < most {
            let next = within(DEADLINE, || "listing payloads".to_owned(), self.objects.try_next());
            let Some(object) = next.await? else { break };
            found.extend(parse(object.location));
        }
        Ok(found)
    }
}

/// Parses the name of a payload object. Returns `None` for other objects, so that they are left alone.
fn parse(path: Path) -> Option<StoredPayload> {
    let (rest, job) = path.filename()?.rsplit_once('-')?;
    let (_, time) = rest.rsplit_once('-')?;
    let job = JobId(u128::from_str_radix(job, 16).ok().filter(|_| job.len() == 32)?);
    let stored_at = u64::from_str_radix(time, 16).ok().filter(|_| time.len() == 16)?;
    Some(StoredPayload { job, stored_at, path })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn blob(job: u128, data: &[u8]) -> Blob {
        Blob {
            cluster: 7,
            tenant: TenantId(3),
            job: JobId(job),
            hash: *blake3::hash(data).as_bytes(),
            bytes: data.len() as u64,
            stored_at: 1_000,
            fingerprint: 0,
        }
    }

    #[tokio::test]
    async fn each_job_has_its_own_payload_until_removed() {
        let dir = tempfile::tempdir().unwrap();
        let url = Some(dir.path().display().to_string());
        let payloads = Payloads::open(&PayloadOptions { url, ca: None }).unwrap().unwrap();
        payloads.check().await.unwrap();
        let (first, second) = (blob(1, b"large"), blob(2, b"large"));
        payloads.put(&first, Bytes::from_static(b"large")).await.unwrap();
        payloads.copy(&first, &second).await.unwrap();

        let mut stored = payloads.stored(7);
        let mut found = stored.next(1).await.unwrap();
        found.extend(stored.next(10).await.unwrap());
        assert!(stored.next(1).await.unwrap().is_empty());
        found.sort_by_key(|payload| payload.job);
        let listed: Vec<_> = found.iter().map(|payload| (payload.job.0, payload.stored_at)).collect();
        assert_eq!(listed, [(1, 1_000), (2, 1_000)]);
        assert!(
            payloads.stored(8).next(1).await.unwrap().is_empty(),
            "of another cluster"
        );

        payloads.remove(7, &found[..1]).await.unwrap();
        payloads.remove(7, &found[..1]).await.unwrap();
        assert!(matches!(payloads.get(&first).await, Err(Error::Missing { .. })));
        assert!(matches!(
            payloads.copy(&first, &second).await,
            Err(Error::Missing { .. })
        ));
        assert_eq!(payloads.get(&second).await.unwrap(), "large");
    }

    #[tokio::test]
    async fn payload_with_wrong_hash_is_rejected() {
        let payloads = Payloads::in_memory();
        let blob = blob(1, b"large");
        payloads.put(&blob, Bytes::from_static(b"other")).await.unwrap();
        assert!(matches!(payloads.get(&blob).await, Err(Error::Tampered { .. })));
    }

    #[test]
    fn invalid_url_is_reported() {
        let check = |url: &str| {
            PayloadOptions {
                url: Some(url.to_owned()),
                ca: None,
            }
            .validate()
        };
        assert_eq!(PayloadOptions::default().validate(), Ok(()));
        assert_eq!(check("/not/there/yet"), Ok(()));
        let wrong = check("ftp://host/dir").unwrap_err();
        assert!(
            wrong.contains("ftp://host/dir") && wrong.contains("s3://bucket/prefix"),
            "{wrong}"
        );
    }

    #[tokio::test]
    async fn loss_is_confirmed_only_by_original_store() {
        let (right, wrong) = (Payloads::in_memory(), Payloads::in_memory());
        let (old, copy) = (blob(1, b"large"), blob(2, b"large"));
        right.put(&old, Bytes::from_static(b"large")).await.unwrap();
        assert!(matches!(wrong.get(&old).await, Err(Error::StoreUnconfirmed { .. })));
        assert!(matches!(
            wrong.copy(&old, &copy).await,
            Err(Error::StoreUnconfirmed { .. })
        ));

        let newer = Blob {
            stored_at: 2_000,
            ..copy
        };
        wrong.put(&newer, Bytes::from_static(b"large")).await.unwrap();
        assert!(matches!(wrong.get(&old).await, Err(Error::StoreUnconfirmed { .. })));

        right.remove(7, &right.stored(7).next(10).await.unwrap()).await.unwrap();
        assert!(matches!(right.get(&old).await, Err(Error::Missing { .. })));
    }

    #[tokio::test]
    async fn older_payload_confirms_store_without_marker() {
        let payloads = Payloads::in_memory();
        let (repository, path) = payloads.locate(&blob(1, b"large"));
        repository.put(&path, Bytes::from_static(b"large")).await.unwrap();
        assert!(matches!(
            payloads.get(&blob(2, b"large")).await,
            Err(Error::Missing { .. })
        ));
    }
}
