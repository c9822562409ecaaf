//! Stores the CLI's contexts: named connection settings for a cluster, such as its addresses and the user's
//! credentials.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use muster_oidc::{LoginError, Session};
use muster_text::file::{self, Readers};
use serde::{Deserialize, Serialize};

use crate::exit;
use crate::failure::Failure;

/// The settings with which the CLI connects to a cluster: addresses, tenant and credential files. The user can save
/// them under a name.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Context {
    pub(crate) address: Vec<String>,
    pub(crate) tenant: Option<String>,
    pub(crate) ca: Option<PathBuf>,
    pub(crate) key_file: Option<PathBuf>,
    pub(crate) certificate: Option<PathBuf>,
    pub(crate) certificate_key: Option<PathBuf>,
    pub(crate) keyring: Option<PathBuf>,
    /// The file that holds the credentials from a login at an identity provider, which are used instead of an API key.
    pub(crate) login: Option<PathBuf>,
    /// The bearer token from the identity provider login, once it has been loaded and renewed if necessary.
    #[serde(skip)]
    pub(crate) token: Option<String>,
    /// Whether to connect only to the given addresses, ignoring the addresses that the cluster reports. Set by
    /// `--no-discovery`.
    #[serde(skip)]
    pub(crate) no_discovery: bool,
}

impl Context {
    /// Returns these options, with any unset option taken from `other`.
    pub(crate) fn or(self, other: Self) -> Self {
        Self {
            login: self.login.or(other.login.filter(|_| self.key_file.is_none())),
            token: None,
            no_discovery: self.no_discovery,
            address: if self.address.is_empty() {
                other.address
            } else {
                self.address
            },
            tenant: self.tenant.or(other.tenant),
            ca: self.ca.or(other.ca),
            key_file: self.key_file.or(other.key_file),
            certificate: self.certificate.or(other.certificate),
            certificate_key: self.certificate_key.or(other.certificate_key),
            keyring: self.keyring.or(other.keyring),
        }
    }

    /// Returns a copy of the context without its API key, login and token.
    pub(crate) fn without_credentials(&self) -> Self {
        Self {
            key_file: None,
            login: None,
            token: None,
            ..self.clone()
        }
    }
}

/// The user's saved connection settings for each cluster, as stored in `contexts.toml`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Contexts {
    /// The name of the saved connection settings to use when the command line specifies neither `--address` nor
    /// `--context`.
    pub(crate) current: Option<String>,
    #[serde(rename = "context")]
    pub(crate) named: BTreeMap<String, Context>,
}

impl Contexts {
    /// Reads the user's saved connection settings from `contexts.toml`. Returns an empty set if the file does not
    /// exist.
    pub(crate) fn read() -> Result<Self, String> {
        match dir() {
            Some(dir) => Self::read_from(&dir),
            None => Ok(Self::default()),
        }
    }

    fn read_from(dir: &Path) -> Result<Self, String> {
        let path = contexts(dir);
        let text = match file::read(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Self::default()),
            read => read.map_err(|error| format!("{}: cannot be read: {error}", path.display()))?,
        };
        toml::from_str(&text).map_err(|error| format!("{}: {error}", path.display()))
    }

    /// Saves the connection settings by replacing the user's `contexts.toml`.
    pub(crate) fn write(&self) -> Result<(), String> {
        self.write_to(&dir().ok_or(NO_CONFIG_DIR)?)
    }

    fn write_to(&self, dir: &Path) -> Result<(), String> {
        let text = toml::to_string(self).map_err(|error| error.to_string())?;
        write(&contexts(dir), &text)
    }

    /// Returns the context with the given name.
    pub(crate) fn get(&self, name: &str) -> Result<&Context, String> {
        self.named.get(name).ok_or_else(|| {
            let known: Vec<_> = self.named.keys().map(String::as_str).collect();
            let known = match known[..] {
                [] => "no contexts are defined".to_owned(),
                _ => format!("available contexts: {}", known.join(", ")),
            };
            format!("context {name:?} does not exist ({known}); to create it: muster context set {name} --address https://HOST:7001")
        })
    }

    /// Returns a command's connection settings. `given` holds the explicit options. Unset options come from the saved
    /// context `named`, or else from the current context unless an address is given.
    pub(crate) fn choose(&self, given: Context, named: Option<&str>) -> Result<Context, String> {
        if let Some(name) = named {
            return Ok(given.or(self.get(name)?.clone()));
        }
        // Ignore the current context if an address is given, so that its key is never sent to a different cluster.
        match &self.current {
            Some(current) if given.address.is_empty() => Ok(given.or(self.get(current)?.clone())),
            _ => Ok(given),
        }
    }
}

/// Saves the API key for the named connection settings in the user's configuration directory, and returns the path of
/// the file.
pub(crate) fn save_key(name: &str, key: &str) -> Result<PathBuf, String> {
    let path = dir().ok_or(NO_CONFIG_DIR)?.join("keys").join(name);
    write(&path, &format!("{key}\n"))?;
    Ok(path)
}

/// Saves the identity provider session for the named connection settings in the user's configuration directory, and
/// returns the path of the file.
pub(crate) fn save_login(name: &str, session: &Session) -> Result<PathBuf, String> {
    let path = dir().ok_or(NO_CONFIG_DIR)?.join("logins").join(name);
    write_login(&path, session)?;
    Ok(path)
}

/// Deletes the files that [`save_key`] and [`save_login`] saved for a context. Returns the login session, if there was
/// one, and whether any file was deleted.
pub(crate) fn delete_credentials(name: &str) -> Result<(Option<Session>, bool), String> {
    delete_credentials_in(&dir().ok_or(NO_CONFIG_DIR)?, name)
}

fn delete_credentials_in(dir: &Path, name: &str) -> Result<(Option<Session>, bool), String> {
    let login = dir.join("logins").join(name);
    let session = read_login(&login).ok();
    let mut found = false;
    for path in [login, dir.join("keys").join(name)] {
        match std::fs::remove_file(&path) {
            Ok(()) => found = true,
            Err(error) if error.kind() == ErrorKind::NotFound => {}
            Err(error) => return Err(format!("{}: cannot be deleted: {error}", path.display())),
        }
    }
    Ok((session, found))
}

fn write_login(path: &Path, session: &Session) -> Result<(), String> {
    write(
        path,
        &serde_json::to_string(session).map_err(|error| error.to_string())?,
    )
}

fn read_login(path: &Path) -> Result<Session, String> {
    let text = file::read(path).map_err(|error| error.to_string())?;
    serde_json::from_str(&text).map_err(|error| error.to_string())
}

/// Returns the token of the identity provider session saved at `path`, after renewing it if it is about to expire.
pub(crate) async fn token(path: &Path) -> Result<String, Failure> {
    const ACTION: &str = "renew the login";
    let login_expired = |why: String| {
        Failure::usage(
            ACTION,
            format!("{}: {why}; log in again: muster login --oidc", path.display()),
        )
    };
    let failed = |why: String| Failure::local(ACTION, why, exit::FAILED);
    let session = read_login(path).map_err(login_expired)?;
    if session.is_fresh() {
        return Ok(session.token);
    }
    // Providers that rotate refresh tokens end the login when one is used twice, so only one command may renew at a time.
    let _lock = lock(path).await.map_err(failed)?;
    let mut session = read_login(path).map_err(login_expired)?;
    if session.is_fresh() {
        return Ok(session.token);
    }
    match session.renew().await {
        Ok(()) => write_login(path, &session).map_err(failed)?,
        Err(_) if !session.is_expired() => {}
        Err(error @ LoginError::Refused(_)) => return Err(login_expired(error.to_string())),
        Err(error) => {
            return Err(Failure::local(ACTION, error.to_string(), exit::UNAVAILABLE).with_hint("try again later"));
        }
    }
    Ok(session.token)
}

/// Locks `PATH.lock` until the returned file is dropped, so that only one command at a time renews a saved login. The
/// login file itself is replaced on every write, so it cannot hold the lock.
async fn lock(path: &Path) -> Result<std::fs::File, String> {
    const TIMEOUT: Duration = Duration::from_mins(1);
    let path = path.with_added_extension("lock");
    let failed = |error: &dyn std::fmt::Display| format!("{}: cannot be locked: {error}", path.display());
    let file = std::fs::File::create(&path).map_err(|error| failed(&error))?;
    let started = Instant::now();
    loop {
        match file.try_lock() {
            Ok(()) => return Ok(file),
            Err(std::fs::TryLockError::WouldBlock) if started.elapsed() < TIMEOUT => {
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
            Err(error) => return Err(failed(&error)),
        }
    }
}

fn write(path: &Path, text: &str) -> Result<(), String> {
    file::write(path, text, Readers::Owner).map_err(|error| format!("{}: cannot be written: {error}", path.display()))
}

const NO_CONFIG_DIR: &str = "cannot locate the contexts file because neither HOME nor XDG_CONFIG_HOME is set";

fn dir() -> Option<PathBuf> {
    let variable = |name| {
        std::env::var_os(name)
            .filter(|value| !value.is_empty())
            .map(PathBuf::from)
    };
    let config = variable("XDG_CONFIG_HOME").or_else(|| Some(variable("HOME")?.join(".config")));
    Some(config?.join("muster"))
}

fn contexts(dir: &Path) -> PathBuf {
    dir.join("contexts.toml")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(address: &str) -> Context {
        Context {
            address: vec![address.to_owned()],
            ..Context::default()
        }
    }

    #[test]
    fn contexts_round_trip_and_file_is_owner_only() {
        use std::os::unix::fs::PermissionsExt;
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(Contexts::read_from(dir.path()), Ok(Contexts::default()));
        let contexts = Contexts {
            current: Some("prod".into()),
            named: BTreeMap::from([("prod".to_owned(), at("https://a:1")), ("test".to_owned(), at("b:1"))]),
        };
        contexts.write_to(dir.path()).unwrap();
        assert_eq!(Contexts::read_from(dir.path()), Ok(contexts));
        let path = dir.path().join("contexts.toml");
        assert_eq!(std::fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
        std::fs::write(&path, "current = 1").unwrap();
        assert!(Contexts::read_from(dir.path()).unwrap_err().contains("contexts.toml"));
    }

    #[test]
    fn logout_deletes_only_that_contexts_credentials() {
        let dir = tempfile::tempdir().unwrap();
        for name in ["prod", "test"] {
            write(&dir.path().join("keys").join(name), "mst_a").unwrap();
            write(&dir.path().join("logins").join(name), "damaged").unwrap();
        }
        let (session, found) = delete_credentials_in(dir.path(), "prod").unwrap();
        assert!(session.is_none() && found);
        assert!(!dir.path().join("keys/prod").exists() && !dir.path().join("logins/prod").exists());
        assert!(dir.path().join("keys/test").exists() && dir.path().join("logins/test").exists());
        assert!(!delete_credentials_in(dir.path(), "prod").unwrap().1);
    }

    #[test]
    fn explicit_options_win_and_keys_stay_with_their_cluster() {
        let mut prod = at("https://a:1");
        prod.key_file = Some("prod.key".into());
        let contexts = Contexts {
            current: Some("prod".into()),
            named: BTreeMap::from([("prod".to_owned(), prod.clone())]),
        };
        assert_eq!(contexts.choose(Context::default(), None), Ok(prod.clone()));
        assert_eq!(
            contexts.choose(at("https://b:1"), None),
            Ok(at("https://b:1")),
            "without its key"
        );
        let both = contexts.choose(at("https://b:1"), Some("prod")).unwrap();
        assert_eq!(
            (both.address, both.key_file),
            (at("https://b:1").address, prod.key_file)
        );
        let unknown = contexts.choose(Context::default(), Some("test")).unwrap_err();
        assert!(unknown.contains("\"test\"") && unknown.contains("prod"), "{unknown}");
    }
}
