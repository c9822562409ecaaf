//! The outbox relay's PostgreSQL session and the statements that it runs.

mod settle;

use std::convert::Infallible;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::sync::Mutex;
use tokio::time::Instant;
use tokio_postgres::Row;
use tokio_postgres::types::Type;
use uuid::Uuid;

pub(crate) use self::settle::Blocked;
use crate::backend::{Backend, Parameter};
use crate::batch::{Batch, ClaimTime, ENCODING_INVALID, Entry, Failure, Texts};
use crate::batch_limit::BatchLimit;
use crate::bisection::Bisection;
use crate::settings::Server;
use crate::{Database, Error, Table, metrics, row_security};

/// Maximum number of expired rows that one statement deletes from the table of already relayed outbox rows.
const PURGE_ROWS_MAX: i64 = 10_000;
/// How long the relay waits before it tries again to delete expired rows, after that statement has failed.
const PURGE_PAUSE: Duration = Duration::from_mins(1);
/// The interval at which the outbox relay queries its table, to update its metrics and to prove to PostgreSQL that it
/// is alive.
const HEARTBEAT: Duration = Duration::from_secs(1);
/// How long the relay waits before it tries again to mark rows as sent, after one of them raised an error.
const RECOVERY_PAUSE: Duration = Duration::from_secs(2);

/// The timeouts that make PostgreSQL release the lock of a relay that is frozen or unreachable. They must apply between
/// transactions, so they are the only settings of the whole session.
const TIMEOUTS: &str = "SET idle_session_timeout = '10s'; SET tcp_user_timeout = '10s'";

/// Tries to take the advisory lock that makes a relay the only active one for an outbox table. The lock's first key is
/// `must` in ASCII.
const LOCK: &str = "SELECT pg_try_advisory_lock(1836413812, '{table}'::regclass::oid::integer)";
const UNLOCK: &str = "UNLISTEN \"{name}\"; SELECT pg_advisory_unlock(1836413812, '{table}'::regclass::oid::integer)";

const CLAIM: &str = concat!(include_str!("session/tenants.sql"), include_str!("session/claim.sql"));

const READ_TEXT: &str =
    "SELECT seq, kind, queue, ordering_key, payload::text, options::text FROM {table} WHERE seq = ANY ($1)";

const PURGE: &str = "
    DELETE FROM {relayed} WHERE relayed_at < now() - make_interval(secs => $1) AND (relayed_at, seq) IN (
        SELECT relayed_at, seq FROM {relayed} WHERE relayed_at < now() - make_interval(secs => $1)
        ORDER BY relayed_at LIMIT $2 FOR UPDATE SKIP LOCKED
    )";

/// The query for the age of the oldest pending outbox row, the number of failed rows and the table's OID. It subtracts
/// epoch seconds, because PostgreSQL cannot subtract an infinite timestamp, which a row may contain.
const MEASURE: &str = concat!(
    include_str!("session/tenants.sql"),
    "SELECT greatest(extract(epoch FROM clock_timestamp()) - extract(epoch FROM min(created_at)), 0)::float8,
        (SELECT count(*) FROM {table} WHERE error_reason IS NOT NULL), '{table}'::regclass::oid
    FROM tenants"
);

/// The outbox relay's PostgreSQL session, with the text of its frequent statements.
pub(crate) struct Session {
    backend: Backend,
    table: Table,
    is_utf8: bool,
    claim: String,
    settle: String,
    measure: String,
    retention: Option<Duration>,
    /// True if the database may hold records of earlier batches (claims) whose rows have yet to be marked as possibly
    /// sent.
    needs_recovery: AtomicBool,
    /// The earliest time of the next recovery.
    next_recovery: Mutex<Instant>,
}

impl Session {
    pub(crate) async fn open(database: &Database, table: &Table, retention: Option<Duration>) -> Result<Self, Error> {
        let backend = Backend::open(database).await?;
        backend.batch_execute(TIMEOUTS).await?;
        let encoding = backend.query_one("SHOW server_encoding", &[]).await?;
        let session = Self {
            is_utf8: encoding.try_get::<_, &str>(0)? == "UTF8",
            claim: table.sql(CLAIM),
            settle: table.sql(&settle::statement(retention.is_some())),
            measure: table.sql(MEASURE),
            table: table.clone(),
            retention,
            needs_recovery: AtomicBool::new(false),
            next_recovery: Mutex::new(Instant::now()),
            backend,
        };
        // These statements change nothing, but reveal a missing policy or privilege before any row is sent.
        row_security::check(&session.backend, table, retention.is_some()).await?;
        session.settle_nothing().await?;
        session.purge(0).await?;
        Ok(session)
    }

    pub(crate) fn server(&self) -> &Server {
        &self.backend.connection.server
    }

    /// Tries to take the advisory lock that makes this the only active relay for the outbox table. The session holds
    /// the lock until it closes or calls `deactivate`.
    pub(crate) async fn try_activate(&self) -> Result<bool, Error> {
        let row = self.backend.query_one(&self.table.sql(LOCK), &[]).await?;
        let is_locked = row.try_get(0)?;
        if is_locked {
            self.recover().await?;
            self.backend.batch_execute(&self.table.sql("LISTEN \"{name}\"")).await?;
        }
        Ok(is_locked)
    }

    /// Releases the advisory lock, so that another relay can become active. No batch may be in flight.
    pub(crate) async fn deactivate(&self) -> Result<(), Error> {
        self.backend.batch_execute(&self.table.sql(UNLOCK)).await
    }

    /// Marks the outbox rows that earlier, unfinished batches may have sent to the cluster, and removes their claims.
    /// Rows that are locked or cannot be updated remain claimed. No batch may be in flight.
    async fn recover(&self) -> Result<(), Error> {
        let recover = self.table.sql(include_str!("session/recover.sql"));
        let mark = self.table.sql(include_str!("session/mark.sql"));
        let unmarked = self.backend.query(&recover, &[]).await?;
        let mut rows: Vec<(&str, i64)> = Vec::with_capacity(unmarked.len());
        for row in &unmarked {
            rows.push((row.try_get(0)?, row.try_get(1)?));
        }
        let mut bisection = Bisection::new(&rows);
        while let Some(part) = bisection.next_part() {
            let seqs: Vec<i64> = part.iter().map(|row| row.1).collect();
            let parameters: [Parameter<'_>; 1] = [(&seqs, Type::INT8_ARRAY)];
            if let Err(error) = self.backend.execute(&mark, &parameters).await {
                if !error.is_row_failure() {
                    return Err(error);
                }
                bisection.split(part);
                *self.next_recovery.lock().await = Instant::now() + RECOVERY_PAUSE;
            }
        }
        let has_remaining = !rows.is_empty() && self.backend.execute(&recover, &[]).await? > 0;
        self.needs_recovery.store(has_remaining, Ordering::Relaxed);
        Ok(())
    }

    /// Keeps the session alive, checks row-level security, updates the metrics and deletes relayed rows whose retention
    /// period has expired, until the session fails.
    pub(crate) async fn keep_alive(&self) -> Result<Infallible, Error> {
        let mut reported: Vec<String> = Vec::new();
        let mut first_oid: Option<u32> = None;
        let mut next_purge = Instant::now();
        loop {
            let tables = row_security::check(&self.backend, &self.table, self.retention.is_some()).await?;
            for table in tables.iter().filter(|table| !reported.contains(*table)) {
                tracing::warn!(
                    table,
                    "row-level security applies to the relay; rows that it hides are neither sent nor measured"
                );
            }
            metrics::set_row_security(!tables.is_empty());
            reported = tables;
            let row = self.backend.query_one(&self.measure, &[]).await?;
            // The advisory lock is derived from the OID, so it no longer excludes other relays.
            let oid = row.try_get(2)?;
            if *first_oid.get_or_insert(oid) != oid {
                return Err(Error::Unavailable("the outbox table has been replaced".to_owned()));
            }
            metrics::set_table(row.try_get(0)?, row.try_get::<_, i64>(1)? as f64);
            if next_purge <= Instant::now() {
                match self.purge(PURGE_ROWS_MAX).await {
                    Ok(PURGE_ROWS_MAX..) => continue,
                    Ok(_) => {}
                    // New rows do not depend on the purge. If the session has failed, the next statement fails too.
                    Err(error @ Error::Database(_)) => {
                        tracing::warn!(%error, "could not delete the expired relayed rows; retrying in a minute");
                        next_purge = Instant::now() + PURGE_PAUSE;
                    }
                    Err(error) => return Err(error),
                }
            }
            tokio::time::sleep(HEARTBEAT).await;
        }
    }

    /// Deletes up to `limit` already relayed rows whose retention period has expired, and returns their number.
    async fn purge(&self, limit: i64) -> Result<i64, Error> {
        let Some(retention) = self.retention else { return Ok(0) };
        let (sql, seconds) = (self.table.sql(PURGE), retention.as_secs_f64());
        let parameters: [Parameter<'_>; 2] = [(&seconds, Type::FLOAT8), (&limit, Type::INT8)];
        Ok(self.backend.execute(&sql, &parameters).await? as i64)
    }

    /// Waits for a notification that a transaction may have inserted outbox rows.
    pub(crate) async fn notified(&self) {
        self.backend.connection.wake.notified().await;
    }

    /// Reads the oldest outbox rows of each tenant as the next batch, and durably records that they are being sent.
    /// Skips `skipped_tenants` and the rows of the batch that is already being sent.
    pub(crate) async fn claim(
        &self,
        skipped_tenants: &[String],
        sending: Option<&Batch>,
        limit: BatchLimit,
    ) -> Result<Option<Batch>, Error> {
        if sending.is_none() && self.needs_recovery.load(Ordering::Relaxed) {
            let next_recovery: Instant = *self.next_recovery.lock().await;
            if next_recovery <= Instant::now() {
                self.recover().await?;
            }
        }
        let sending = sending.map_or(&[][..], |batch| &batch.entries);
        let claimed_at = ClaimTime::now();
        let (rows, texts) = match self.claim_rows(skipped_tenants, sending, limit, true).await {
            Err(error) if error.is_conversion_failure() => {
                let rows = self.claim_rows(skipped_tenants, sending, limit, false).await?;
                let texts = self.read_texts(&rows).await?;
                (rows, Some(texts))
            }
            result => (result?, None),
        };
        Ok(Batch::decode(&rows, texts.as_ref(), claimed_at)?)
    }

    async fn claim_rows(
        &self,
        skipped: &[String],
        sending: &[Entry],
        limit: BatchLimit,
        with_text: bool,
    ) -> Result<Vec<Row>, Error> {
        let (seqs, ids): (Vec<i64>, Vec<Uuid>) = sending.iter().map(|entry| (entry.seq, entry.id)).unzip();
        let parameters: [Parameter<'_>; 6] = [
            (&skipped, Type::TEXT_ARRAY),
            (&seqs, Type::INT8_ARRAY),
            (&limit.rows(), Type::INT8),
            (&limit.bytes(), Type::INT8),
            (&with_text, Type::BOOL),
            (&ids, Type::UUID_ARRAY),
        ];
        self.backend.query(&self.claim, &parameters).await
    }

    /// Reads the text columns of a batch's outbox rows. A row that has no UTF-8 equivalent fails the whole query, so it
    /// is found by bisection.
    async fn read_texts(&self, claimed: &[Row]) -> Result<Texts, Error> {
        let sql = self.table.sql(READ_TEXT);
        let seqs: Vec<i64> = claimed.iter().map(|row| row.try_get(0)).collect::<Result<_, _>>()?;
        let (mut texts, mut parts) = (Texts::new(), vec![seqs.as_slice()]);
        while let Some(part) = parts.pop() {
            let parameters: [Parameter<'_>; 1] = [(&part, Type::INT8_ARRAY)];
            match (self.backend.query(&sql, &parameters).await, part) {
                (Ok(rows), _) => {
                    for row in rows {
                        texts.insert(row.try_get(0)?, Ok(row));
                    }
                }
                (Err(error), _) if !error.is_conversion_failure() => return Err(error),
                (Err(error), [seq]) => {
                    texts.insert(*seq, Err(Failure::new(ENCODING_INVALID, error.to_string())));
                }
                (Err(_), _) => parts.extend(part.chunks(part.len().div_ceil(2))),
            }
        }
        Ok(texts)
    }
}
