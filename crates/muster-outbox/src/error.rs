//! The crate's error type.

use std::error::Error as _;
use std::time::Duration;

use rustls::{AlertDescription, CertificateError};
use tokio_postgres::error::SqlState;

/// Parts of the messages with which PgBouncer rejects a login. It reports these errors and outages with the same
/// SQLSTATE, even when it forwards an error from PostgreSQL.
const POOLER_REJECTIONS: [&str; 9] = [
    "authentication failed",
    "no such user",
    "no such database",
    "does not exist",
    "not permitted to log in",
    "no pg_hba.conf entry",
    "login rejected",
    "SSL required",
    "unsupported startup parameter",
];

/// An error of the PostgreSQL outbox relay or of an outbox command. Its text never contains a password.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A setting is invalid.
    #[error("{0}")]
    Invalid(String),
    /// A PostgreSQL server cannot be used with these connection settings.
    #[error("{0}")]
    Rejected(String),
    /// A connection pooler shares the relay's PostgreSQL session with other clients.
    #[error("{0}")]
    SharedSession(String),
    /// No PostgreSQL server is available at the moment.
    #[error("{0}")]
    Unavailable(String),
    /// PostgreSQL rejected a statement, or the connection failed.
    #[error("{}", describe(.0))]
    Database(#[from] tokio_postgres::Error),
    /// PostgreSQL did not respond in time.
    #[error("PostgreSQL did not respond within {0:?}")]
    Timeout(Duration),
}

impl Error {
    /// Returns true if the cause is a wrong setting, password, certificate, privilege or schema, and not an outage.
    pub fn is_misconfiguration(&self) -> bool {
        match self {
            Self::Invalid(_) | Self::Rejected(_) | Self::SharedSession(_) => true,
            Self::Database(error) => match error.as_db_error() {
                Some(reported) if *reported.code() == SqlState::PROTOCOL_VIOLATION => {
                    POOLER_REJECTIONS.iter().any(|text| reported.message().contains(text))
                }
                // Unsupported feature, invalid authorization, unknown database, unknown schema, and access rule violation.
                Some(reported) => matches!(reported.code().code().get(..2), Some("0A" | "28" | "3D" | "3F" | "42")),
                None => remedy(error).is_some(),
            },
            Self::Unavailable(_) | Self::Timeout(_) => false,
        }
    }

    /// Returns true if the server, the database or the role has reached its connection limit.
    pub(crate) fn is_connection_limit(&self) -> bool {
        self.has_state(&SqlState::TOO_MANY_CONNECTIONS)
    }

    /// Returns true if a statement timed out while it waited for a lock.
    pub(crate) fn is_lock_timeout(&self) -> bool {
        self.has_state(&SqlState::LOCK_NOT_AVAILABLE)
    }

    /// Returns true if a single row may have caused a statement to fail, through a trigger, a constraint or a policy. A
    /// trigger can raise any SQLSTATE, so only the classes that describe the server or the session are excluded.
    pub(crate) fn is_row_failure(&self) -> bool {
        let Self::Database(error) = self else { return false };
        // Connection exception, invalid transaction state, insufficient resources, operator intervention, and system error.
        error
            .code()
            .is_some_and(|state| !matches!(state.code().get(..2), Some("08" | "25" | "53" | "57" | "58")))
    }

    /// Returns true if PostgreSQL could not convert text to UTF-8.
    pub(crate) fn is_conversion_failure(&self) -> bool {
        self.has_state(&SqlState::UNTRANSLATABLE_CHARACTER) || self.has_state(&SqlState::CHARACTER_NOT_IN_REPERTOIRE)
    }

    fn has_state(&self, state: &SqlState) -> bool {
        matches!(self, Self::Database(error) if error.code() == Some(state))
    }
}

fn describe(error: &tokio_postgres::Error) -> String {
    let problem = match (error.as_db_error(), error.source()) {
        (Some(reported), _) => reported.message().to_owned(),
        (None, Some(cause)) => format!("{error}: {cause}"),
        (None, None) => error.to_string(),
    };
    match remedy(error) {
        Some(remedy) => format!("PostgreSQL: {problem}; {remedy}"),
        None => format!("PostgreSQL: {problem}"),
    }
}

/// Returns advice for the user if a PostgreSQL error is caused by a wrong setting, certificate or missing table.
fn remedy(error: &tokio_postgres::Error) -> Option<&'static str> {
    if error.code() == Some(&SqlState::UNDEFINED_TABLE) {
        return Some("create it with the output of `muster outbox schema`");
    }
    let cause = error.source()?;
    let wrapped = cause.downcast_ref::<std::io::Error>().and_then(std::io::Error::get_ref);
    match wrapped.and_then(|inner| inner.downcast_ref::<rustls::Error>()) {
        Some(rustls::Error::InvalidCertificate(problem)) => Some(match problem {
            CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. } => {
                "connect to a host that the certificate names, or use sslmode=verify-ca with --libpq-sslmode"
            }
            CertificateError::Expired | CertificateError::ExpiredContext { .. } => "renew the server's certificate",
            _ => {
                "set sslrootcert to a file that contains the server's certificate or its issuer's unexpired CA certificate"
            }
        }),
        Some(rustls::Error::AlertReceived(
            AlertDescription::BadCertificate
            | AlertDescription::CertificateExpired
            | AlertDescription::CertificateRequired
            | AlertDescription::CertificateRevoked
            | AlertDescription::CertificateUnknown
            | AlertDescription::DecryptError
            | AlertDescription::UnknownCA
            | AlertDescription::UnsupportedCertificate,
        )) => Some("set sslcert and sslkey to a valid client certificate from a CA that the server trusts"),
        // tokio-postgres identifies these errors only by their text.
        _ => match cause.to_string().as_str() {
            "server does not support TLS" => Some("enable TLS on the server, or set sslmode=disable"),
            "password missing" => Some("set PGPASSWORD, or add the password to the URL"),
            _ => None,
        },
    }
}
