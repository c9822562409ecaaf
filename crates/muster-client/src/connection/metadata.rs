//! The tenant and credentials that are attached to every request.

use std::fmt;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;
use tonic::Request;
use tonic::metadata::{Ascii, MetadataMap, MetadataValue};

use crate::error::{Error, Result};
use crate::secret_file;

/// Metadata keys for the tenant and the credentials.
const TENANT: &str = "muster-tenant";
const AUTHORIZATION: &str = "authorization";
/// The environment variable that holds the default API key.
const KEY_VARIABLE: &str = "MUSTER_KEY";

/// Minimum interval between reloads of a key file.
const RELOAD_INTERVAL: Duration = Duration::from_secs(5);

/// An API key or token that authenticates the caller. The secret never appears in errors or in debug output.
#[derive(Clone)]
pub(crate) struct Key(Source);

#[derive(Clone)]
enum Source {
    Given(MetadataValue<Ascii>),
    /// A file that is reloaded periodically, because tokens from identity providers expire within minutes. Holds the
    /// time of the last read and the current value.
    File(Arc<Path>, Arc<Mutex<(Instant, MetadataValue<Ascii>)>>),
}

impl Key {
    pub(crate) fn new(text: &str) -> std::result::Result<Self, String> {
        Ok(Self(Source::Given(Self::value(text)?)))
    }

    fn value(text: &str) -> std::result::Result<MetadataValue<Ascii>, String> {
        let text = text.trim();
        let is_key = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_graphic());
        let value = if is_key {
            format!("Bearer {text}").parse().ok()
        } else {
            None
        };
        let mut value: MetadataValue<Ascii> =
            value.ok_or("not a valid key; expected the mst_… value that was shown when the key was created")?;
        value.set_sensitive(true);
        Ok(value)
    }

    pub(crate) fn from_file(path: &Path) -> std::result::Result<Self, String> {
        let known = (Instant::now(), Self::read(path)?);
        Ok(Self(Source::File(path.into(), Arc::new(Mutex::new(known)))))
    }

    fn read(path: &Path) -> std::result::Result<MetadataValue<Ascii>, String> {
        let bytes = secret_file::read(path)?;
        Self::value(&String::from_utf8_lossy(&bytes)).map_err(|why| format!("{}: {why}", path.display()))
    }

    /// Returns the key from `MUSTER_KEY`, or `None` if that variable is unset or empty.
    pub(crate) fn from_environment() -> Option<std::result::Result<Self, String>> {
        let text = std::env::var(KEY_VARIABLE).ok().filter(|text| !text.is_empty())?;
        Some(Self::new(&text).map_err(|why| format!("{KEY_VARIABLE}: {why}")))
    }

    pub(crate) fn add_to(&self, metadata: &mut MetadataMap) {
        let value = match &self.0 {
            Source::Given(value) => value.clone(),
            Source::File(path, known) => {
                let mut known = known.lock();
                if known.0.elapsed() >= RELOAD_INTERVAL {
                    known.0 = Instant::now();
                    match Self::read(path) {
                        Ok(value) => known.1 = value,
                        Err(error) => {
                            tracing::warn!(error, "cannot reload the key file; still using the previous key");
                        }
                    }
                }
                known.1.clone()
            }
        };
        metadata.insert(AUTHORIZATION, value);
    }
}

impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Key")
    }
}

/// The caller's credentials and the tenant to which its calls apply.
#[derive(Clone, Debug)]
pub(crate) struct Caller {
    tenant: MetadataValue<Ascii>,
    /// Whether the application set the tenant explicitly. If it did not, the cluster selects the tenant from the API
    /// key or certificate, which may be valid only for a tenant other than `default`.
    has_explicit_tenant: bool,
    key: Option<Key>,
    /// Whether the client presents a TLS certificate, which may identify the caller.
    has_certificate: bool,
}

impl Caller {
    /// Creates a caller. `tenant` is `None` if the application did not set a tenant.
    pub(crate) fn new(tenant: Option<&str>, key: Option<Key>) -> Result<Self> {
        let has_explicit_tenant = tenant.is_some();
        let tenant = tenant.unwrap_or("default");
        let value = if is_name(tenant) { tenant.parse().ok() } else { None };
        let tenant = value.ok_or_else(|| Error::Invalid {
            field: "tenant",
            message: format!("{NAME_RULE}, got {tenant:?}"),
        })?;
        Ok(Self {
            tenant,
            has_explicit_tenant,
            key,
            has_certificate: false,
        })
    }

    /// Sets whether the caller presents a TLS client certificate.
    pub(crate) fn with_certificate(mut self, has_certificate: bool) -> Self {
        self.has_certificate = has_certificate;
        self
    }

    /// Returns a copy of the caller that uses the same API key, but whose calls apply to `tenant`.
    pub(crate) fn with_tenant(&self, tenant: &str) -> Result<Self> {
        Self::new(Some(tenant), self.key.clone())
    }

    pub(crate) fn tenant(&self) -> &str {
        self.tenant.to_str().unwrap_or_default()
    }

    /// Returns true if the application set no tenant, so that the cluster selects it from the API key or the client
    /// certificate.
    pub(crate) fn leaves_tenant_open(&self) -> bool {
        (self.key.is_some() || self.has_certificate) && !self.has_explicit_tenant
    }

    /// Builds a request with the tenant and credentials, but without a timeout.
    pub(crate) fn request<T>(&self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        let metadata = request.metadata_mut();
        if !self.leaves_tenant_open() {
            metadata.insert(TENANT, self.tenant.clone());
        }
        if let Some(key) = &self.key {
            key.add_to(metadata);
        }
        request
    }
}

/// Describes the valid names of tenants, queues and kinds, for error messages.
pub(crate) const NAME_RULE: &str = "must be 1 to 128 letters, digits, '.', '_' or '-'";

pub(crate) fn is_name(text: &str) -> bool {
    let is_part = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'_' | b'-');
    (1..=128).contains(&text.len()) && text.bytes().all(is_part)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_is_sent_but_never_printed() {
        let key = Key::new(" mst_7_secret\n").unwrap();
        let caller = Caller::new(None, Some(key)).unwrap();
        assert!(caller.request(()).metadata().get(TENANT).is_none());
        let request = caller.with_tenant("shop").unwrap().request(());
        let sent = |name| request.metadata().get(name).unwrap().to_str().unwrap();
        assert_eq!([sent(AUTHORIZATION), sent(TENANT)], ["Bearer mst_7_secret", "shop"]);
        assert!(!format!("{caller:?} {request:?}").contains("secret"));
        for text in ["", "mst_secret secret", "mst_sécret"] {
            let message = Key::new(text).unwrap_err();
            assert!(!message.contains("cret"), "{message}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn replaced_key_file_is_reloaded() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("token");
        let write = |text: &str| {
            std::fs::write(&path, text).unwrap();
            #[cfg(unix)]
            std::fs::set_permissions(&path, std::os::unix::fs::PermissionsExt::from_mode(0o600)).unwrap();
        };
        write("a.b.c");
        let caller = Caller::new(None, Some(Key::from_file(&path).unwrap())).unwrap();
        let sent = || caller.request(()).metadata().get(AUTHORIZATION).unwrap().clone();
        write("d.e.f");
        assert_eq!(sent(), "Bearer a.b.c");
        tokio::time::advance(RELOAD_INTERVAL).await;
        assert_eq!(sent(), "Bearer d.e.f");
        write("");
        tokio::time::advance(RELOAD_INTERVAL).await;
        assert_eq!(sent(), "Bearer d.e.f", "a file that is being written");
    }

    #[cfg(unix)]
    #[test]
    fn world_readable_key_file_is_rejected() {
        use std::os::unix::fs::PermissionsExt;
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("key");
        std::fs::write(&path, "mst_7_secret").unwrap();
        let with_mode = |mode| {
            std::fs::set_permissions(&path, std::fs::Permissions::from_mode(mode)).unwrap();
            Key::from_file(&path)
        };
        let message = with_mode(0o644).unwrap_err();
        assert!(
            message.ends_with(&format!("chmod o-rwx {}", path.display())),
            "{message}"
        );
        assert!(with_mode(0o640).is_ok());
    }
}
