//! The crate's error type.

use std::time::Duration;

use tokio_postgres::error::SqlState;

/// An error of the relay or of an outbox command. Its text never contains a password.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A setting is invalid.
    #[error("{0}")]
    Invalid(String),
    /// PostgreSQL rejected a statement, or the connection failed.
    #[error("{}", describe(.0))]
    Database(#[from] tokio_postgres::Error),
    /// PostgreSQL did not respond in time.
    #[error("PostgreSQL did not respond within {0:?}")]
    Timeout(Duration),
}

impl Error {
    /// Returns true if the cause is a wrong setting, password, privilege or schema, and not an outage.
    pub fn is_misconfiguration(&self) -> bool {
        match self {
            Self::Invalid(_) => true,
            // Invalid authorization, unknown database, unknown schema, and access rule violation.
            Self::Database(error) => error
                .code()
                .is_some_and(|state| matches!(state.code().get(..2), Some("28" | "3D" | "3F" | "42"))),
            Self::Timeout(_) => false,
        }
    }
}

fn describe(error: &tokio_postgres::Error) -> String {
    match error.as_db_error() {
        Some(reported) if *reported.code() == SqlState::UNDEFINED_TABLE => format!(
            "PostgreSQL: {}; create it with the output of `muster outbox schema`",
            reported.message()
        ),
        Some(reported) => format!("PostgreSQL: {}", reported.message()),
        None => match std::error::Error::source(error) {
            Some(cause) => format!("PostgreSQL: {error}: {cause}"),
            None => format!("PostgreSQL: {error}"),
        },
    }
}
