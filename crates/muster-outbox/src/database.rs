//! Connections to PostgreSQL.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Notify;
use tokio_postgres::config::{Host, SslMode, TargetSessionAttrs};
use tokio_postgres::{AsyncMessage, Client, Config};
use tokio_postgres_rustls::MakeRustlsConnect;
use tokio_util::task::AbortOnDropHandle;

use crate::{Error, tls};

/// The time limit for connecting to one host, unless the URL specifies another.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// The time limit for a statement, and for connecting to any of the hosts.
const TIMEOUT: Duration = Duration::from_secs(30);

/// The settings for connecting to a database. This type deliberately does not implement `Debug`.
pub struct Database {
    config: Config,
    root_certificate: Option<PathBuf>,
    identity: Option<(PathBuf, PathBuf)>,
}

/// A connection, which is closed when it is dropped.
pub struct Connection {
    /// The underlying client.
    pub client: Client,
    /// Signalled when a notification arrives or the connection closes.
    pub(crate) wake: Arc<Notify>,
    _driver: AbortOnDropHandle<()>,
}

impl Database {
    /// Parses a `postgres://` URL. If it contains no password, `PGPASSWORD` is used.
    pub fn parse(url: &str) -> Result<Self, Error> {
        // Neither the URL nor the parser's error is shown, because they can contain parts of the password.
        let invalid = || {
            Error::Invalid(
                "the database URL is invalid or has an unsupported parameter; expected \
                 postgres://USER:PASSWORD@HOST:PORT/DATABASE, with special characters percent-encoded"
                    .to_owned(),
            )
        };
        let (base, query) = url.split_once('?').unwrap_or((url, ""));
        let has_scheme = base.starts_with("postgres://") || base.starts_with("postgresql://");
        if !has_scheme || base.matches('@').count() > 1 || query.contains('@') {
            return Err(invalid());
        }
        // tokio-postgres does not know libpq's certificate parameters or its verifying modes.
        let (mut mode, mut root_certificate, mut certificate, mut key) = (None, None, None, None);
        let mut other = Vec::new();
        for parameter in query.split('&') {
            let Some((name, value)) = url::form_urlencoded::parse(parameter.as_bytes()).next() else {
                continue;
            };
            match &*name {
                "sslmode" => mode = Some(ssl_mode(&value)?),
                "sslrootcert" => root_certificate = (value != "system").then(|| PathBuf::from(&*value)),
                "sslcert" => certificate = Some(PathBuf::from(&*value)),
                "sslkey" => key = Some(PathBuf::from(&*value)),
                _ => other.push(parameter),
            }
        }
        if certificate.is_some() != key.is_some() {
            return Err(Error::Invalid("sslcert and sslkey must be set together".to_owned()));
        }
        let mut config: Config = format!("{base}?{}", other.join("&")).parse().map_err(|_| invalid())?;
        if config.get_hosts().is_empty() {
            return Err(Error::Invalid(
                "the database URL has no host; for a Unix socket, add ?host=/var/run/postgresql".to_owned(),
            ));
        }
        let is_local = config.get_hosts().iter().all(is_local) && config.get_hostaddrs().is_empty();
        let needs_tls = !is_local || root_certificate.is_some() || certificate.is_some();
        config.ssl_mode(mode.unwrap_or(if needs_tls { SslMode::Require } else { SslMode::Disable }));
        config.target_session_attrs(TargetSessionAttrs::ReadWrite);
        if config.get_connect_timeout().is_none() {
            config.connect_timeout(CONNECT_TIMEOUT);
        }
        if config.get_application_name().is_none() {
            config.application_name("muster-outbox");
        }
        if let (None, Ok(password)) = (config.get_password(), std::env::var("PGPASSWORD")) {
            config.password(password);
        }
        Ok(Self {
            config,
            root_certificate,
            identity: certificate.zip(key),
        })
    }

    /// Opens a connection. Certificate files are read each time, so renewals need no restart.
    pub async fn connect(&self) -> Result<Connection, Error> {
        let roots = match &self.root_certificate {
            _ if self.config.get_ssl_mode() == SslMode::Disable => Ok(Vec::new()),
            Some(file) => tls::certificates(file),
            None => muster_tls::web_roots(None),
        };
        let tls = roots.and_then(|roots| tls::config(roots, self.identity.as_ref()));
        let tls = MakeRustlsConnect::new(tls.map_err(Error::Invalid)?);
        let (client, mut connection) = with_timeout(self.config.connect(tls)).await?;
        let wake = Arc::new(Notify::new());
        let waker = Arc::clone(&wake);
        let driver = tokio::spawn(async move {
            while let Some(message) = std::future::poll_fn(|context| connection.poll_message(context)).await {
                match message {
                    Ok(AsyncMessage::Notification(_)) => waker.notify_one(),
                    Ok(_) => {}
                    Err(error) => {
                        tracing::warn!(error = %Error::from(error), "the database connection was closed");
                        break;
                    }
                }
            }
            waker.notify_one();
        });
        Ok(Connection {
            client,
            wake,
            _driver: AbortOnDropHandle::new(driver),
        })
    }
}

/// Limits the duration of a database call.
pub(crate) async fn with_timeout<T>(call: impl Future<Output = Result<T, tokio_postgres::Error>>) -> Result<T, Error> {
    let result = tokio::time::timeout(TIMEOUT, call).await;
    Ok(result.map_err(|_| Error::Timeout(TIMEOUT))??)
}

/// Every mode except `disable` requires TLS, and verifies the server's certificate and host name.
fn ssl_mode(text: &str) -> Result<SslMode, Error> {
    match text {
        "disable" => Ok(SslMode::Disable),
        "prefer" | "require" | "verify-ca" | "verify-full" => Ok(SslMode::Require),
        _ => Err(Error::Invalid(format!(
            "sslmode must be disable, prefer, require, verify-ca or verify-full, got {text:?}"
        ))),
    }
}

fn is_local(host: &Host) -> bool {
    match host {
        Host::Tcp(name) => name == "localhost" || name.parse().is_ok_and(|ip: std::net::IpAddr| ip.is_loopback()),
        Host::Unix(_) => true,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tls_is_the_default_except_on_this_machine() {
        for (url, mode) in [
            ("postgres://app@db.example/shop", SslMode::Require),
            ("postgres://app@localhost,db.example/shop", SslMode::Require),
            ("postgres://app@db.example/shop?sslmode=disable", SslMode::Disable),
            ("postgres://app@db.example/shop?sslmode=prefer", SslMode::Require),
            ("postgresql://app@127.0.0.1:5433/shop", SslMode::Disable),
            ("postgres:///shop?host=/run/postgresql", SslMode::Disable),
            ("postgres://localhost?sslrootcert=ca.pem", SslMode::Require),
            ("postgres://[::1]?sslmode=verify-full&user=app", SslMode::Require),
        ] {
            assert_eq!(Database::parse(url).unwrap().config.get_ssl_mode(), mode, "{url}");
        }
    }

    #[test]
    fn errors_do_not_contain_the_password() {
        for url in [
            "postgres://app:hunter2@db:port/shop",
            "postgres://app:a@hunter2@db/shop",
            "postgres://app:1?hunter2=@db/shop",
            "postgres://app:hunter2@db/shop?sslmode=maybe",
            "postgres://app:hunter2@db/shop?sslcert=a.pem",
            "postgres://app:hunter2@/shop",
            "mysql://app:hunter2@db/shop",
            "host=db password=hunter2",
        ] {
            let error = Database::parse(url).err().expect(url);
            assert!(!format!("{error} {error:?}").contains("hunter2"), "{error}");
        }
    }
}
