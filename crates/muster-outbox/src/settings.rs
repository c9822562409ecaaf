//! Parses a PostgreSQL connection URL.

use std::fmt;
use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

use tokio_postgres::Config;
use tokio_postgres::config::{Host, SslMode};

use crate::Error;
use crate::verifier::Verification;

/// The default time limit for connecting to a PostgreSQL host if the URL lists several.
const FAILOVER_TIMEOUT: Duration = Duration::from_secs(5);
/// The default time limit for connecting to a PostgreSQL host if the URL lists only one.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(30);

/// The settings for connecting to a PostgreSQL database. This type deliberately does not implement `Debug`.
pub struct Database {
    /// The connection settings that all hosts in the URL share, such as the user and the database name. It contains no
    /// host.
    pub(crate) config: Config,
    pub(crate) servers: Vec<Server>,
    /// The time limit for connecting to one address, including TLS and authentication.
    pub(crate) connect_timeout: Duration,
    pub(crate) verification: Verification,
    pub(crate) root_certificate: Option<PathBuf>,
    pub(crate) identity: Option<(PathBuf, PathBuf)>,
}

/// One of the hosts in a PostgreSQL connection URL.
#[derive(Clone, PartialEq)]
pub(crate) struct Server {
    pub host: Host,
    /// The host's address, if the URL specifies it or the name has been resolved.
    pub ip: Option<IpAddr>,
    pub port: u16,
}

/// Selects how the `sslmode` parameter of a PostgreSQL URL is interpreted.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum SslModes {
    /// Every mode except `disable` requires TLS, and verifies the server's certificate and host name.
    Strict,
    /// The modes have the same meaning as in libpq, where only `verify-full` verifies the host name.
    Libpq,
}

impl Database {
    /// Parses a `postgres://` URL with [`SslModes::Strict`].
    pub fn parse(url: &str) -> Result<Self, Error> {
        Self::parse_with(url, SslModes::Strict)
    }

    /// Parses a `postgres://` URL. If it contains no password, `PGPASSWORD` is used.
    pub fn parse_with(url: &str, modes: SslModes) -> Result<Self, Error> {
        let (base, query) = url.split_once('?').unwrap_or((url, ""));
        let base = base.strip_prefix("postgres://").or(base.strip_prefix("postgresql://"));
        let base = base.filter(|base| base.matches('@').count() <= 1 && !query.contains('@'));
        let base = base.ok_or_else(invalid_url)?;
        let (credentials, rest) = base.split_at(base.find('@').map_or(0, |at| at + 1));
        let (hosts, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
        let parameters = Parameters::parse(query)?;
        let servers = parse_servers(hosts, &parameters.servers.join("&"))?;
        let mut config = parse_config(&format!("{credentials}{path}"), &parameters.other.join("&"))?;
        let (mode, verification) = parameters.tls_mode(modes, servers.iter().all(Server::is_local))?;
        config.ssl_mode(mode);
        if config.get_application_name().is_none() {
            config.application_name(parameters.fallback_name.as_deref().unwrap_or("muster-outbox"));
        }
        if let (None, Ok(password)) = (config.get_password(), std::env::var("PGPASSWORD")) {
            config.password(password);
        }
        let connect_timeout = match config.get_connect_timeout() {
            Some(timeout) => *timeout,
            None if servers.len() > 1 => FAILOVER_TIMEOUT,
            None => CONNECT_TIMEOUT,
        };
        if config.get_connect_timeout().is_none() {
            // tokio-postgres applies this limit only to the TCP connection. Even a single host can have several addresses.
            config.connect_timeout(FAILOVER_TIMEOUT);
        }
        let root_certificate = parameters.root_certificate.filter(|file| file != "system");
        Ok(Self {
            config,
            servers,
            connect_timeout,
            verification,
            root_certificate: root_certificate.map(PathBuf::from),
            identity: parameters.certificate.zip(parameters.key),
        })
    }
}

/// The query parameters of a PostgreSQL URL, sorted by who handles them, because tokio-postgres knows only some of
/// libpq's.
#[derive(Default)]
struct Parameters {
    mode: Option<String>,
    root_certificate: Option<String>,
    certificate: Option<PathBuf>,
    key: Option<PathBuf>,
    fallback_name: Option<String>,
    /// The `host`, `hostaddr` and `port` parameters, still percent-encoded.
    servers: Vec<String>,
    /// The remaining parameters for tokio-postgres, still percent-encoded.
    other: Vec<String>,
}

impl Parameters {
    fn parse(query: &str) -> Result<Self, Error> {
        let mut parsed = Self::default();
        let mut follows_password = false;
        for parameter in query.split('&') {
            let Some((name, value)) = url::form_urlencoded::parse(parameter.as_bytes()).next() else {
                continue;
            };
            match (&*name, &*value) {
                ("sslmode", _) => parsed.mode = Some(value.to_string()),
                ("sslrootcert", _) => parsed.root_certificate = Some(value.to_string()),
                ("sslcert", file) => parsed.certificate = Some(file.into()),
                ("sslkey", file) => parsed.key = Some(file.into()),
                ("fallback_application_name", _) => parsed.fallback_name = Some(value.to_string()),
                // These settings either describe what the relay does anyway, or do not affect it.
                ("client_encoding" | "sslcompression", _)
                | ("gssencmode", "disable" | "prefer")
                | ("sslsni", "1")
                | ("ssl_min_protocol_version", "TLSv1" | "TLSv1.1" | "TLSv1.2")
                | ("target_session_attrs", "primary") => {}
                _ => {
                    let parameter = match &*name {
                        "keepalives_count" => parameter.replacen("count", "retries", 1),
                        _ => parameter.to_owned(),
                    };
                    if parse_config("", &parameter).is_err() {
                        // After a password with an unencoded `&`, the name is part of that password.
                        let name = if follows_password { "after password" } else { &*name };
                        return Err(Error::Invalid(format!(
                            "the database URL's parameter {name} is unsupported or has an invalid value; correct or remove it"
                        )));
                    }
                    match &*name {
                        "host" | "hostaddr" | "port" => parsed.servers.push(parameter),
                        _ => parsed.other.push(parameter),
                    }
                }
            }
            follows_password = name == "password";
        }
        if parsed.certificate.is_some() != parsed.key.is_some() {
            return Err(Error::Invalid("sslcert and sslkey must be set together".to_owned()));
        }
        Ok(parsed)
    }

    fn tls_mode(&self, modes: SslModes, is_local: bool) -> Result<(SslMode, Verification), Error> {
        let root = self.root_certificate.as_deref();
        let has_root = root.is_some_and(|file| file != "system");
        let needs_tls = !is_local || has_root || self.certificate.is_some();
        let default = if needs_tls { "verify-full" } else { "disable" };
        // Anyone can obtain a certificate from a public CA, so it proves nothing without the host name.
        let is_weak = modes == SslModes::Libpq && root != Some("system");
        let weak = if has_root {
            Verification::Issuer
        } else {
            Verification::None
        };
        match self.mode.as_deref().unwrap_or(default) {
            "disable" => Ok((SslMode::Disable, Verification::Full)),
            "allow" | "prefer" if is_weak => Ok((SslMode::Prefer, weak)),
            "verify-ca" if is_weak && !has_root => Err(Error::Invalid(
                "sslmode=verify-ca with --libpq-sslmode requires sslrootcert; set it to the CA's certificate file"
                    .to_owned(),
            )),
            "require" | "verify-ca" if is_weak => Ok((SslMode::Require, weak)),
            "prefer" | "require" | "verify-ca" | "verify-full" => Ok((SslMode::Require, Verification::Full)),
            other => Err(Error::Invalid(format!(
                "sslmode must be disable, prefer, require, verify-ca or verify-full, or allow with --libpq-sslmode, got {other:?}"
            ))),
        }
    }
}

/// Combines the hosts before the URL's path with its `host`, `hostaddr` and `port` parameters.
fn parse_servers(authority: &str, parameters: &str) -> Result<Vec<Server>, Error> {
    let config = parse_config(authority, parameters)?;
    let ips = config.get_hostaddrs();
    let split = |host: &Host| match host {
        Host::Tcp(names) => names.split(',').map(|name| Host::Tcp(name.to_owned())).collect(),
        Host::Unix(_) => vec![host.clone()],
    };
    let mut hosts: Vec<Host> = config.get_hosts().iter().flat_map(split).collect();
    if hosts.is_empty() {
        hosts = ips.iter().map(|ip| Host::Tcp(ip.to_string())).collect();
    }
    if hosts.is_empty() {
        let message = "the database URL has no host; for a Unix socket, add ?host=/var/run/postgresql";
        return Err(Error::Invalid(message.to_owned()));
    }
    let count = hosts.len();
    let mut ports = config.get_ports();
    if ports.len() > count {
        // The `port` parameter overrides the ports in the authority.
        ports = &ports[parse_config(authority, "")?.get_ports().len()..];
    }
    if ![0, 1, count].contains(&ports.len()) || ![0, count].contains(&ips.len()) {
        return Err(Error::Invalid(format!(
            "the database URL has {count} host, {} port and {} hostaddr values; specify one value for each host",
            ports.len(),
            ips.len()
        )));
    }
    let server = |(index, host): (usize, Host)| Server {
        host,
        ip: ips.get(index).copied(),
        port: ports.get(index).or(ports.first()).copied().unwrap_or(5432),
    };
    Ok(hosts.into_iter().enumerate().map(server).collect())
}

fn parse_config(base: &str, query: &str) -> Result<Config, Error> {
    format!("postgres://{base}?{query}").parse().map_err(|_| invalid_url())
}

/// Returns the error for an invalid database URL. Neither the URL nor the parser's error is shown, because they can
/// contain parts of the password.
fn invalid_url() -> Error {
    let expected = "postgres://USER:PASSWORD@HOST:PORT/DATABASE, with special characters percent-encoded";
    Error::Invalid(format!("the database URL is invalid; expected {expected}"))
}

impl Server {
    fn is_local(&self) -> bool {
        let is_loopback = |name: &str| name == "localhost" || name.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
        match &self.host {
            Host::Tcp(name) => self.ip.is_none() && is_loopback(name),
            Host::Unix(_) => self.ip.is_none(),
        }
    }
}

impl fmt::Display for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (&self.host, self.ip) {
            (Host::Tcp(name), Some(ip)) if *name != ip.to_string() => write!(f, "{name} ({ip})")?,
            (Host::Tcp(name), _) => f.write_str(name)?,
            (Host::Unix(directory), _) => write!(f, "{}", directory.display())?,
        }
        write!(f, " port {}", self.port)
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
            let database = Database::parse(url).unwrap();
            assert_eq!(database.config.get_ssl_mode(), mode, "{url}");
            assert_eq!(database.verification, Verification::Full, "{url}");
        }
    }

    #[test]
    fn libpq_modes_never_trust_public_cas_without_the_host_name() {
        let parse = |query: &str| Database::parse_with(&format!("postgres://db?{query}"), SslModes::Libpq);
        for query in [
            "",
            "sslmode=verify-ca&sslrootcert=system",
            "sslmode=require&sslrootcert=system",
        ] {
            assert_eq!(parse(query).unwrap().verification, Verification::Full, "{query}");
        }
        assert!(parse("sslmode=verify-ca").is_err());
    }

    #[test]
    fn hosts_are_paired_with_their_ports_and_addresses() {
        for (url, expected) in [
            ("postgres://u:p@a:1,b/shop", "a port 1, b port 5432"),
            ("postgres://a,b/shop?port=7", "a port 7, b port 7"),
            ("postgres:///shop?host=a,b&port=1,2", "a port 1, b port 2"),
            ("postgres://a?hostaddr=127.0.0.2", "a (127.0.0.2) port 5432"),
            ("postgres://?hostaddr=127.0.0.2", "127.0.0.2 port 5432"),
            ("postgres://%2Frun:6/shop", "/run port 6"),
        ] {
            let database = Database::parse(url).unwrap();
            let servers: Vec<_> = database.servers.iter().map(Server::to_string).collect();
            assert_eq!(servers.join(", "), expected);
        }
        assert!(Database::parse("postgres://a,b?hostaddr=127.0.0.2").is_err());
        assert!(Database::parse("postgres://a?port=1,2").is_err());
    }

    #[test]
    fn errors_do_not_contain_the_password() {
        for url in [
            "postgres://app:hunter2@db:port/shop",
            "postgres://app:a@hunter2@db/shop",
            "postgres://app:1?hunter2=@db/shop",
            "postgres://app@db/shop?password=a&hunter2=b",
            "postgres://app:hunter2@db/shop?sslmode=maybe",
            "postgres://app:hunter2@db/shop?sslcert=a.pem",
            "postgres://app@db/shop?sslpassword=hunter2",
            "postgres://app:hunter2@/shop",
            "mysql://app:hunter2@db/shop",
            "host=db password=hunter2",
        ] {
            let error = Database::parse(url).err().expect(url);
            assert!(!format!("{error} {error:?}").contains("hunter2"), "{error}");
        }
    }
}
