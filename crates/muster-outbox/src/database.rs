//! Connections to PostgreSQL, and failover between its hosts.

use std::sync::Arc;
use std::time::Duration;

use rand::seq::SliceRandom;
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};
use tokio_postgres::config::{Host, LoadBalanceHosts, SslMode, TargetSessionAttrs};
use tokio_postgres::{AsyncMessage, Client};
use tokio_postgres_rustls::MakeRustlsConnect;
use tokio_util::task::AbortOnDropHandle;

use crate::settings::Server;
use crate::{Database, Error, tls};

/// The time limit for one PostgreSQL statement.
const STATEMENT_TIMEOUT: Duration = Duration::from_secs(30);
/// The time limit for closing a PostgreSQL connection gracefully.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);
/// The interval between checks that the connected PostgreSQL server is still the primary.
const FAILOVER_CHECK: Duration = Duration::from_secs(5);

/// A connection to PostgreSQL, which is closed when it is dropped.
pub struct Connection {
    /// The underlying PostgreSQL client.
    pub client: Client,
    pub(crate) server: Server,
    /// Signalled when a PostgreSQL notification arrives or the connection closes.
    pub(crate) wake: Arc<Notify>,
    driver: AbortOnDropHandle<()>,
}

impl Connection {
    /// Closes the connection gracefully, so that the server does not log an error.
    pub(crate) async fn close(self) {
        drop(self.client);
        let _ = timeout(CLOSE_TIMEOUT, self.driver).await;
    }
}

impl Database {
    /// Connects to the first host that allows writes. As in libpq, each address has its own time limit.
    pub async fn connect(&self) -> Result<Connection, Error> {
        self.connect_except(None).await
    }

    /// Completes when `current` no longer accepts writable connections and another host does. An open session cannot detect this: it
    /// cannot distinguish a frozen server from a slow statement, and it can outlive a failover.
    pub(crate) async fn failed_over(&self, current: &Server) -> Error {
        if self.servers.len() == 1 {
            return std::future::pending().await;
        }
        loop {
            sleep(FAILOVER_CHECK).await;
            match self.connect_to(current, TargetSessionAttrs::ReadWrite).await {
                Ok(probe) => probe.close().await,
                Err(error) if error.is_connection_limit() => {}
                Err(error) => {
                    if let Ok(Connection { server, .. }) = self.connect_except(Some(current)).await {
                        return Error::Unavailable(format!("{current}: {error}; {server} now accepts writes"));
                    }
                }
            }
        }
    }

    async fn connect_except(&self, excluded: Option<&Server>) -> Result<Connection, Error> {
        let mut servers = self.servers.clone();
        if self.config.get_load_balance_hosts() == LoadBalanceHosts::Random {
            servers.shuffle(&mut rand::rng());
        }
        let mut failures = Vec::new();
        for server in servers {
            let addresses = self.resolve(&server).await.unwrap_or_else(|error| {
                failures.push((server, error));
                Vec::new()
            });
            for address in addresses.into_iter().filter(|address| Some(address) != excluded) {
                match self.connect_to(&address, TargetSessionAttrs::ReadWrite).await {
                    Ok(connection) => return Ok(connection),
                    Err(error) => failures.push((address, error)),
                }
            }
        }
        let describe = |(server, error): &(Server, Error)| format!("{server}: {error}");
        let mut descriptions: Vec<String> = failures.iter().map(describe).collect();
        // The relay recognises a repeated error by its text, which must not depend on the order of the attempts.
        descriptions.sort_unstable();
        let message = descriptions.join("; ");
        if failures.iter().any(|(_, error)| error.is_misconfiguration()) {
            return Err(Error::Rejected(message));
        }
        Err(Error::Unavailable(message))
    }

    /// Resolves a PostgreSQL server's host name, and returns a copy of the server for each of its IP addresses.
    async fn resolve(&self, server: &Server) -> Result<Vec<Server>, Error> {
        let (Host::Tcp(name), None) = (&server.host, server.ip) else {
            return Ok(vec![server.clone()]);
        };
        let lookup = tokio::net::lookup_host((name.as_str(), server.port));
        let found = timeout(self.connect_timeout, lookup).await;
        let found = found.unwrap_or_else(|elapsed| Err(elapsed.into()));
        let found = found.map_err(|error| Error::Unavailable(format!("cannot resolve the host name: {error}")))?;
        let resolved = found.map(|address| Server {
            ip: Some(address.ip()),
            ..server.clone()
        });
        Ok(resolved.collect())
    }

    /// Connects to one address. Certificate files are read each time, so renewals need no restart.
    pub(crate) async fn connect_to(&self, server: &Server, required: TargetSessionAttrs) -> Result<Connection, Error> {
        let mut config = self.config.clone();
        config.port(server.port).target_session_attrs(required);
        match &server.host {
            Host::Tcp(name) => config.host(name),
            Host::Unix(directory) => config.host_path(directory),
        };
        match server.ip {
            Some(ip) => config.hostaddr(ip),
            // PostgreSQL does not offer TLS on a Unix socket.
            None => config.ssl_mode(SslMode::Disable),
        };
        let tls = MakeRustlsConnect::new(tls::database_config(self).map_err(Error::Invalid)?);
        let connected = timeout(self.connect_timeout, config.connect(tls)).await;
        let (client, mut connection) = connected.map_err(|_| Error::Timeout(self.connect_timeout))??;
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
            server: server.clone(),
            wake,
            driver: AbortOnDropHandle::new(driver),
        })
    }
}

/// Limits the duration of a database call.
pub(crate) async fn with_timeout<T>(call: impl Future<Output = Result<T, tokio_postgres::Error>>) -> Result<T, Error> {
    let result = timeout(STATEMENT_TIMEOUT, call).await;
    Ok(result.map_err(|_| Error::Timeout(STATEMENT_TIMEOUT))??)
}
