//! Storage locations: a directory, a bucket, or process memory.

use std::fmt;
use std::path::{Path as FilePath, PathBuf};
use std::sync::Arc;

use jiff::Timestamp;
#[cfg(feature = "cloud")]
use object_store::ClientConfigKey::Timeout;
use object_store::ObjectStore;
use object_store::local::LocalFileSystem;
use object_store::memory::InMemory;
use object_store::path::Path;
use url::Url;

use crate::age::{DecryptKey, EncryptKey, Encryption};
use crate::error::{Error, Result};
use crate::repository::{DEADLINE, Repository, within};
#[cfg(feature = "cloud")]
use crate::roots::Roots;

const ALLOWED: &str =
    "expected a directory, file:///directory, s3://bucket/prefix, gs://bucket/prefix or az://container/prefix";

/// A directory or object storage bucket that holds the backups of any number of clusters. Cheap to clone.
#[derive(Clone)]
pub struct Location {
    /// The URL for display, without credentials.
    url: Arc<str>,
    store: Arc<dyn ObjectStore>,
    root: Path,
    encryption: Encryption,
}

impl fmt::Debug for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Location").field(&self.url).finish()
    }
}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.url)
    }
}

/// A cluster that has written to a backup location, with the number and times of its backups.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Writer {
    /// The id of the cluster that wrote the backups.
    pub cluster: u128,
    /// The number of backups that the cluster has in the location.
    pub backups: usize,
    /// When the cluster's oldest backup was written, by the object store's clock.
    pub first: Option<Timestamp>,
    /// When the cluster's newest backup was written, by the object store's clock.
    pub last: Option<Timestamp>,
}

impl Writer {
    /// Returns the cluster that replaced all the others in a backup location: its first backup is later than their
    /// last, as happens after a restore or recovery. Returns `None` if several clusters write to the location
    /// concurrently.
    pub fn successor(writers: &[Self]) -> Option<Self> {
        let (newest, others) = writers.split_last()?;
        let first_backup = newest.first?;
        let over = |other: &Self| other.last.is_none_or(|last| last < first_backup);
        others.iter().all(over).then_some(*newest)
    }
}

impl fmt::Display for Writer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.last {
            Some(last) => write!(f, "{:032x} (latest backup at {last:.0})", self.cluster),
            None => write!(f, "{:032x} (no backups)", self.cluster),
        }
    }
}

/// Converts a time from the object store's clock, in milliseconds, to a timestamp.
pub(crate) fn instant(ms: i64) -> Timestamp {
    Timestamp::from_millisecond(ms).unwrap_or(Timestamp::UNIX_EPOCH)
}

impl Location {
    /// Opens an object storage location by its URL, or an existing directory by its path. No request is sent yet.
    ///
    /// Credentials and endpoints come from the environment variables that each provider's own tools use (`AWS_…`,
    /// `GOOGLE_…`, `AZURE_…`). `ca` is a PEM file with additional root certificates.
    pub fn open(url: &str, ca: Option<&FilePath>) -> Result<Self> {
        Self::open_or_create(url, ca, false)
    }

    /// Opens a location like `open`, but creates a local directory if it does not exist.
    pub fn create(url: &str, ca: Option<&FilePath>) -> Result<Self> {
        Self::open_or_create(url, ca, true)
    }

    /// Validates a URL as far as possible without sending a request or creating anything.
    pub fn check(url: &str, ca: Option<&FilePath>) -> Result<()> {
        let wrong = wrong(url);
        let parsed = parse(url, &wrong)?;
        if parsed.scheme() == "file" {
            return directory(&parsed, &wrong).map(drop);
        }
        bucket(&parsed, ca, &wrong).map(drop)
    }

    fn open_or_create(url: &str, ca: Option<&FilePath>, make: bool) -> Result<Self> {
        let wrong = wrong(url);
        let parsed = parse(url, &wrong)?;
        let (store, root) = match parsed.scheme() {
            "file" => (local(directory(&parsed, &wrong)?, make, &wrong)?, Path::default()),
            _ => bucket(&parsed, ca, &wrong)?,
        };
        Ok(Self {
            url: without_credentials(url).into(),
            store,
            root,
            encryption: Encryption::default(),
        })
    }

    /// Creates an in-memory location for tests.
    pub fn in_memory() -> Self {
        Self {
            url: "memory".into(),
            store: Arc::new(InMemory::new()),
            root: Path::default(),
            encryption: Encryption::default(),
        }
    }

    /// Sets the key to which all written content is encrypted.
    #[must_use]
    pub fn encrypting_to(mut self, key: Option<EncryptKey>) -> Self {
        self.encryption.to = key;
        self
    }

    /// Sets the keys with which encrypted content is read.
    #[must_use]
    pub fn decrypting_with(mut self, keys: Vec<DecryptKey>) -> Self {
        self.encryption.keys = keys.into();
        self
    }

    /// Returns a handle to one cluster's backups and archived log in this location. They need not exist yet.
    pub fn repository(&self, cluster: u128) -> Repository {
        let root = self.root.clone().join(format!("cluster-{cluster:032x}"));
        Repository::new(self.store.clone(), root, cluster, self.encryption.clone())
    }

    /// Returns a handle to the objects that hold a cluster's job payloads that are too large for its Raft log.
    pub(crate) fn payloads(&self, cluster: u128) -> Repository {
        let root = self.root.clone().join(format!("payloads-{cluster:032x}"));
        Repository::new(self.store.clone(), root, cluster, self.encryption.clone())
    }

    /// Lists the ids of the clusters that have backups or an archived log in this location.
    pub async fn clusters(&self) -> Result<Vec<u128>> {
        let root = (!self.root.as_ref().is_empty()).then_some(&self.root);
        let doing = || format!("listing {}", self.url);
        let listed = within(DEADLINE, doing, self.store.list_with_delimiter(root)).await?;
        let mut found: Vec<u128> = listed
            .common_prefixes
            .iter()
            .filter_map(|prefix| prefix.filename()?.strip_prefix("cluster-"))
            .filter_map(|id| u128::from_str_radix(id, 16).ok())
            .collect();
        found.sort_unstable();
        Ok(found)
    }

    /// Returns a handle to the backups and archived log of the requested cluster, or of the only cluster in this
    /// location if none is requested. Fails if there is no such cluster or the choice is ambiguous.
    pub async fn find(&self, cluster: Option<u128>) -> Result<Repository> {
        let found = self.clusters().await?;
        match (cluster, &found[..]) {
            (Some(cluster), _) if found.contains(&cluster) => Ok(self.repository(cluster)),
            (None, [only]) => Ok(self.repository(*only)),
            (None, [_, ..]) => Err(self.ambiguous_cluster_error(&self.writers().await?)),
            (wanted, _) => Err(Error::NoSuchCluster {
                url: self.url.to_string(),
                wanted: wanted.map_or_else(|| "any cluster".to_owned(), |id| format!("cluster {id:032x}")),
                found: if found.is_empty() {
                    "none".to_owned()
                } else {
                    let names: Vec<_> = found.iter().map(|id| format!("{id:032x}")).collect();
                    names.join(", ")
                },
            }),
        }
    }

    /// Lists the clusters with the times of their backups. The cluster with the newest backup comes last.
    pub async fn writers(&self) -> Result<Vec<Writer>> {
        let mut writers = Vec::new();
        for cluster in self.clusters().await? {
            let backups = self.repository(cluster).list("backups", None).await?;
            let times = backups
                .iter()
                .map(|meta| instant(meta.last_modified.timestamp_millis()));
            writers.push(Writer {
                cluster,
                backups: backups.len(),
                first: times.clone().min(),
                last: times.max(),
            });
        }
        writers.sort_by_key(|writer| writer.last);
        Ok(writers)
    }

    /// Returns the error for a location with backups of several clusters, which asks the user to choose one of
    /// `writers`.
    pub fn ambiguous_cluster_error(&self, writers: &[Writer]) -> Error {
        let names: Vec<_> = writers.iter().map(ToString::to_string).collect();
        Error::WhichCluster {
            url: self.url.to_string(),
            found: names.join(", "),
        }
    }
}

/// Returns a function that turns a reason into an invalid-location error for `url`, with the URL's credentials removed.
fn wrong(url: &str) -> impl Fn(String) -> Error {
    let url = without_credentials(url);
    move |reason| Error::Location {
        url: url.clone(),
        reason,
    }
}

fn parse(url: &str, wrong: &impl Fn(String) -> Error) -> Result<Url> {
    let parsed = if url.contains("://") {
        Url::parse(url).map_err(|error| wrong(format!("{error}; {ALLOWED}")))?
    } else {
        let path = std::path::absolute(url).map_err(|error| wrong(error.to_string()))?;
        Url::from_directory_path(&path).map_err(|()| wrong(format!("it cannot be converted to a URL; {ALLOWED}")))?
    };
    if !parsed.username().is_empty() || parsed.password().is_some() || parsed.query().is_some() {
        return Err(wrong(
            "the URL must not contain credentials; set them in the environment instead".to_owned(),
        ));
    }
    Ok(parsed)
}

fn directory(url: &Url, wrong: &impl Fn(String) -> Error) -> Result<PathBuf> {
    url.to_file_path()
        .map_err(|()| wrong(format!("it is not a local path; {ALLOWED}")))
}

/// Returns a client for a bucket, and the prefix within it.
fn bucket(url: &Url, ca: Option<&FilePath>, wrong: &impl Fn(String) -> Error) -> Result<(Arc<dyn ObjectStore>, Path)> {
    if url.host_str().is_none_or(str::is_empty) {
        return Err(wrong(format!("the bucket name is missing; {ALLOWED}")));
    }
    let root = Path::from_url_path(url.path()).map_err(|error| wrong(error.to_string()))?;
    Ok((cloud(url.scheme(), url, ca, wrong)?, root))
}

fn local(dir: PathBuf, make: bool, wrong: &impl Fn(String) -> Error) -> Result<Arc<dyn ObjectStore>> {
    if make {
        std::fs::create_dir_all(&dir).map_err(|error| wrong(format!("could not create the directory: {error}")))?;
    } else if !dir.is_dir() {
        return Err(wrong("the directory does not exist".to_owned()));
    }
    let store = LocalFileSystem::new_with_prefix(dir).map_err(|error| wrong(error.to_string()))?;
    // Sync writes, so that acknowledged objects survive a power failure in a directory too.
    Ok(Arc::new(store.with_fsync(true)))
}

/// Returns the retry policy for requests to a cloud object store. If the retries are exhausted, the log archiver tries
/// again in its next pass.
#[cfg(feature = "cloud")]
fn retry() -> object_store::RetryConfig {
    object_store::RetryConfig {
        max_retries: 6,
        retry_timeout: std::time::Duration::from_secs(30),
        ..object_store::RetryConfig::default()
    }
}

/// The timeout of one request to a cloud object store. The library's default of 30 s includes the body, so a large file
/// would never get through a slow link. The deadlines in [`Repository`] end stalled requests.
#[cfg(feature = "cloud")]
const REQUEST_MAX: &str = "24h";

#[cfg(feature = "s3")]
fn s3(builder: object_store::aws::AmazonS3Builder) -> object_store::Result<object_store::aws::AmazonS3> {
    let builder = builder.with_config(object_store::aws::AmazonS3ConfigKey::Client(Timeout), REQUEST_MAX);
    with_checksums(builder).with_retry(retry()).build()
}

/// Enables upload checksums, which buckets with Object Lock require. Amazon S3 always accepts them. Other servers may
/// not, so they get checksums only if `AWS_CHECKSUM_ALGORITHM` is set.
#[cfg(feature = "s3")]
fn with_checksums(builder: object_store::aws::AmazonS3Builder) -> object_store::aws::AmazonS3Builder {
    use object_store::aws::{AmazonS3ConfigKey as Key, Checksum};
    let set = [Key::Checksum, Key::Endpoint, Key::S3Endpoint];
    if set.iter().any(|key| builder.get_config_value(key).is_some()) {
        return builder;
    }
    builder.with_checksum_algorithm(Checksum::SHA256)
}

#[allow(unused_variables, reason = "unused without a provider")]
fn cloud(
    scheme: &str,
    url: &Url,
    ca: Option<&FilePath>,
    wrong: &impl Fn(String) -> Error,
) -> Result<Arc<dyn ObjectStore>> {
    #[cfg(feature = "cloud")]
    {
        // `ring` is Muster's only crypto provider. It may already be installed.
        #[expect(deprecated, reason = "Muster uses ring: docs/internals/adr/041")]
        let _ = rustls::crypto::ring::default_provider().install_default();
    }
    let failed = |error: object_store::Error| wrong(error.to_string());
    match scheme {
        #[cfg(feature = "s3")]
        "s3" | "s3a" => {
            let builder = object_store::aws::AmazonS3Builder::from_env().with_url(url.as_str());
            let builder = builder.with_http_connector(Roots::load(scheme, ca).map_err(wrong)?);
            Ok(Arc::new(s3(builder).map_err(failed)?))
        }
        #[cfg(feature = "gcs")]
        "gs" => {
            let builder = object_store::gcp::GoogleCloudStorageBuilder::from_env().with_url(url.as_str());
            let builder = builder.with_http_connector(Roots::load(scheme, ca).map_err(wrong)?);
            let builder = builder.with_config(object_store::gcp::GoogleConfigKey::Client(Timeout), REQUEST_MAX);
            Ok(Arc::new(builder.with_retry(retry()).build().map_err(failed)?))
        }
        #[cfg(feature = "azure")]
        "az" | "abfs" | "abfss" => {
            let builder = object_store::azure::MicrosoftAzureBuilder::from_env().with_url(url.as_str());
            let builder = builder.with_http_connector(Roots::load(scheme, ca).map_err(wrong)?);
            let builder = builder.with_config(object_store::azure::AzureConfigKey::Client(Timeout), REQUEST_MAX);
            Ok(Arc::new(builder.with_retry(retry()).build().map_err(failed)?))
        }
        other => Err(wrong(format!(
            "this build does not support the scheme {other:?}; {ALLOWED}"
        ))),
    }
}

fn without_credentials(url: &str) -> String {
    let Some((scheme, rest)) = url.split_once("://") else {
        return url.to_owned();
    };
    let rest = rest.split('?').next().unwrap_or_default();
    let (authority, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
    let host = authority.rsplit('@').next().unwrap_or_default();
    format!("{scheme}://{host}{path}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn location_errors_omit_credentials() {
        let check = |url: &str, part: &str| {
            let error = Location::open(url, None).unwrap_err().to_string();
            assert!(error.contains(part), "{url}: {error}");
            assert!(!error.contains("hunter2"), "{error}");
        };
        check("ftp://host/dir", "does not support the scheme");
        check("s3:///prefix", "the bucket name is missing");
        check("s3://user:hunter2@bucket/prefix", "environment");
        check("s3://bucket/prefix?key=hunter2", "environment");
        check("file://host/dir", "not a local path");
        check("http ://x", "expected a directory");
        check("/no/such/directory", "the directory does not exist");
    }

    #[cfg(feature = "s3")]
    #[test]
    fn uploads_to_amazon_have_a_checksum() {
        use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey};
        let checksum =
            |builder: AmazonS3Builder| with_checksums(builder).get_config_value(&AmazonS3ConfigKey::Checksum);
        let builder = AmazonS3Builder::new;
        assert_eq!(checksum(builder()).as_deref(), Some("sha256"));
        assert_eq!(checksum(builder().with_endpoint("http://127.0.0.1:1")), None);
        let chosen = builder()
            .with_endpoint("http://127.0.0.1:1")
            .with_config(AmazonS3ConfigKey::Checksum, "crc64nvme");
        assert_eq!(checksum(chosen).as_deref(), Some("crc64nvme"));
    }

    #[test]
    fn successor_is_the_cluster_that_replaced_the_others() {
        let at = |second| Timestamp::from_second(second).ok();
        let writer = |cluster, first, last| Writer {
            cluster,
            backups: 2,
            first: at(first),
            last: at(last),
        };
        let successor = |writers: &[Writer]| Writer::successor(writers).map(|writer| writer.cluster);
        assert_eq!(successor(&[writer(7, 10, 20), writer(9, 21, 30)]), Some(9));
        assert_eq!(successor(&[writer(7, 10, 25), writer(9, 21, 30)]), None, "both write");
        let silent = Writer {
            first: None,
            last: None,
            ..writer(8, 0, 0)
        };
        assert_eq!(successor(&[silent, writer(9, 21, 30)]), Some(9));
        assert_eq!(successor(&[silent]), None);
        assert_eq!(successor(&[]), None);
    }

    #[tokio::test]
    async fn clusters_have_separate_repositories() {
        let dir = tempfile::tempdir().unwrap();
        let location = Location::open(&dir.path().display().to_string(), None).unwrap();
        assert!(matches!(location.find(None).await, Err(Error::NoSuchCluster { .. })));
        for cluster in [7, 9] {
            let repository = location.repository(cluster);
            repository.put(&repository.backup("x"), "x".into()).await.unwrap();
        }
        assert_eq!(location.clusters().await.unwrap(), [7, 9]);
        assert!(matches!(location.find(None).await, Err(Error::WhichCluster { .. })));
        assert_eq!(location.find(Some(9)).await.unwrap().cluster(), 9);
        assert!(matches!(location.find(Some(8)).await, Err(Error::NoSuchCluster { .. })));
    }

    #[cfg(feature = "s3")]
    #[tokio::test]
    async fn slow_download_from_bucket_does_not_time_out() {
        use object_store::ObjectStoreExt;
        use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
        #[expect(deprecated, reason = "Muster uses ring: docs/internals/adr/041")]
        let _ = rustls::crypto::ring::default_provider().install_default();
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = format!("http://{}", listener.local_addr().unwrap());
        // Use the test server as the proxy too, overriding any proxy from the environment.
        let builder = object_store::aws::AmazonS3Builder::new()
            .with_endpoint(&address)
            .with_proxy_url(&address)
            .with_allow_http(true)
            .with_bucket_name("far")
            .with_access_key_id("id")
            .with_secret_access_key("secret");
        let (store, path) = (s3(builder).unwrap(), Path::from("large"));
        let begin = async move {
            let mut lines = BufReader::new(listener.accept().await.unwrap().0).lines();
            while !lines.next_line().await.unwrap().unwrap().is_empty() {}
            let mut bucket = lines.into_inner();
            bucket
                .write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 4\r\n\r\nsl")
                .await
                .unwrap();
            bucket
        };
        let (opened, mut bucket) = tokio::join!(store.get(&path), begin);
        tokio::time::pause();
        tokio::time::sleep(10 * DEADLINE).await;
        tokio::time::resume();
        bucket.write_all(b"ow").await.unwrap();
        assert_eq!(opened.unwrap().bytes().await.unwrap(), "slow");
    }
}
