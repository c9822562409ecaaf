//! Runs the outbox relay's statements in one PostgreSQL server process, each in a transaction with the relay's settings.
//!
//! A pooler can start to share the relay's session at any time, when its configuration is reloaded. The relay therefore uses
//! transaction-local settings and unnamed statements, and verifies in each transaction that it still has the same server process.

use futures::future::join3;
use tokio_postgres::Row;
use tokio_postgres::error::SqlState;
use tokio_postgres::types::{ToSql, Type};

use crate::database::with_timeout;
use crate::pooler::{self, BACKEND_ID};
use crate::{Connection, Database, Error};

/// Starts a transaction of the relay. Commits are synchronous, because the record of a batch (its claim) must be durable
/// before its rows are sent. The table's size changes faster than its statistics, so the planner is restricted to index
/// scans.
const BEGIN: &str = "BEGIN ISOLATION LEVEL READ COMMITTED;
    SET LOCAL statement_timeout = '25s'; SET LOCAL idle_in_transaction_session_timeout = '10s';
    SET LOCAL synchronous_commit = on; SET LOCAL work_mem = '32MB';
    SET LOCAL enable_seqscan = off; SET LOCAL enable_bitmapscan = off; SET LOCAL jit = off";

/// The value and the type of a statement's parameter.
pub(crate) type Parameter<'a> = (&'a (dyn ToSql + Sync), Type);

/// A connection that runs statements only in the server process that it had when it was opened.
pub(crate) struct Backend {
    pub connection: Connection,
    /// `BEGIN`, followed by a query that divides by zero in any other server process, which aborts the transaction.
    begin: String,
}

impl Backend {
    pub(crate) async fn open(database: &Database) -> Result<Self, Error> {
        let connection = database.connect().await?;
        pooler::require_own_session(database, &connection).await?;
        let id = pooler::backend(&connection).await?.unwrap_or_default();
        let begin = format!("{BEGIN}; SELECT 1 / ({BACKEND_ID} = '{id}')::integer AS is_relay_session");
        Ok(Self { connection, begin })
    }

    /// Runs one statement in its own transaction, in a single round trip.
    pub(crate) async fn query(&self, sql: &str, parameters: &[Parameter<'_>]) -> Result<Vec<Row>, Error> {
        self.in_transaction(self.connection.client.query_typed(sql, parameters))
            .await
    }

    /// Like `query`, for a statement that returns exactly one row.
    pub(crate) async fn query_one(&self, sql: &str, parameters: &[Parameter<'_>]) -> Result<Row, Error> {
        self.in_transaction(self.connection.client.query_typed_one(sql, parameters))
            .await
    }

    /// Like `query`, but returns the number of rows that the statement changed or selected.
    pub(crate) async fn execute(&self, sql: &str, parameters: &[Parameter<'_>]) -> Result<u64, Error> {
        self.in_transaction(self.connection.client.execute_typed(sql, parameters))
            .await
    }

    /// Runs several statements without parameters in one transaction.
    pub(crate) async fn batch_execute(&self, sql: &str) -> Result<(), Error> {
        self.in_transaction(self.connection.client.batch_execute(sql)).await
    }

    /// `request` must queue its whole request when it is first polled. All three requests are then queued together and
    /// in order, so neither a concurrent call nor a cancellation can separate them.
    async fn in_transaction<T>(
        &self,
        request: impl Future<Output = Result<T, tokio_postgres::Error>>,
    ) -> Result<T, Error> {
        let client = &self.connection.client;
        let requests = join3(
            client.batch_execute(&self.begin),
            request,
            client.batch_execute("COMMIT"),
        );
        let (begin, result, commit) = with_timeout(async { Ok(Box::pin(requests).await) }).await?;
        if begin
            .as_ref()
            .is_err_and(|error| error.code() == Some(&SqlState::DIVISION_BY_ZERO))
        {
            return Err(Error::Unavailable(format!(
                "{} moved the relay to another PostgreSQL session; the previous session may still hold the relay's lock, so \
                 make the pooler close it (RECONNECT in PgBouncer)",
                self.connection.server
            )));
        }
        begin?;
        let value = result?;
        commit?;
        Ok(value)
    }
}
