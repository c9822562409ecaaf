//! The relay's database session and the statements that it runs.

use std::convert::Infallible;
use std::time::Duration;

use tokio_postgres::Statement;
use tokio_postgres::types::ToSql;

use crate::batch::{Batch, ClaimTime, Outcome};
use crate::database::{Connection, with_timeout};
use crate::{Database, Error, Table, metrics};

const BATCH_ROWS_MAX: i64 = 5_000;
const BATCH_BYTES_MAX: i64 = 8 << 20;
/// The interval at which the session reports metrics and proves to PostgreSQL that the relay is alive.
const HEARTBEAT: Duration = Duration::from_secs(1);

/// The timeouts make PostgreSQL release the lock of a relay that is frozen or unreachable. A claim must be durable before its rows are
/// sent. The table's size changes faster than its statistics, so the planner is restricted to index scans.
const SETTINGS: &str = "
    SET idle_session_timeout = '10s'; SET tcp_user_timeout = '10s'; SET statement_timeout = '25s';
    SET synchronous_commit = on; SET default_transaction_isolation = 'read committed';
    SET enable_seqscan = off; SET enable_bitmapscan = off; SET jit = off;
    SET plan_cache_mode = force_custom_plan; SET work_mem = '32MB'";

/// The first key is `must` in ASCII.
const LOCK: &str = "SELECT pg_try_advisory_lock(1836413812, '{table}'::regclass::oid::integer)";

/// Marks the rows that an earlier session may have sent.
const RECOVER: &str = "
    WITH abandoned AS (DELETE FROM {claims} RETURNING seqs, sent_at)
    UPDATE {table} AS outbox SET sent_at = least(outbox.sent_at, sent.at)
    FROM (SELECT seq, min(sent_at) AS at FROM abandoned, unnest(seqs) AS seq GROUP BY seq) sent
    WHERE outbox.seq = sent.seq;
    LISTEN \"{name}\"";

const CLAIM: &str = concat!(include_str!("tenants.sql"), include_str!("claim.sql"));

const SETTLE: &str = "
    WITH claim AS (DELETE FROM {claims} WHERE claim = $1 RETURNING sent_at),
    confirmed AS (DELETE FROM {table} WHERE seq = ANY ($2)),
    unknown AS (UPDATE {table} SET sent_at = (SELECT sent_at FROM claim) WHERE seq = ANY ($3) AND sent_at IS NULL)
    UPDATE {table} AS outbox SET error_reason = rejected.reason, error = rejected.message
    FROM unnest($4::bigint[], $5::text[], $6::text[]) AS rejected (seq, reason, message)
    WHERE outbox.seq = ANY ($4) AND outbox.seq = rejected.seq";

const MEASURE: &str = concat!(
    include_str!("tenants.sql"),
    "SELECT greatest(extract(epoch FROM clock_timestamp() - min(created_at)), 0)::float8,
        (SELECT count(*) FROM {table} WHERE error_reason IS NOT NULL)
    FROM tenants"
);

/// A connection with the relay's settings and prepared statements.
pub(crate) struct Session {
    connection: Connection,
    table: Table,
    claim: Statement,
    settle: Statement,
    measure: Statement,
}

impl Session {
    pub(crate) async fn open(database: &Database, table: &Table) -> Result<Self, Error> {
        let connection = database.connect().await?;
        let client = &connection.client;
        with_timeout(client.batch_execute(SETTINGS)).await?;
        // Such a database stores invalid UTF-8, and one such row would fail the query for all rows.
        let encoding = with_timeout(client.query_one("SHOW server_encoding", &[])).await?;
        if encoding.try_get::<_, &str>(0)? == "SQL_ASCII" {
            let message = "the database's encoding is SQL_ASCII; the outbox needs another encoding, such as UTF8";
            return Err(Error::Invalid(message.to_owned()));
        }
        Ok(Self {
            claim: with_timeout(client.prepare(&table.sql(CLAIM))).await?,
            settle: with_timeout(client.prepare(&table.sql(SETTLE))).await?,
            measure: with_timeout(client.prepare(&table.sql(MEASURE))).await?,
            table: table.clone(),
            connection,
        })
    }

    /// Tries to become the active relay, which this session then remains until it closes.
    pub(crate) async fn try_activate(&self) -> Result<bool, Error> {
        let client = &self.connection.client;
        let row = with_timeout(client.query_one(&self.table.sql(LOCK), &[])).await?;
        let is_locked = row.try_get(0)?;
        if is_locked {
            with_timeout(client.batch_execute(&self.table.sql(RECOVER))).await?;
        }
        Ok(is_locked)
    }

    /// Keeps the session alive and updates the metrics until the session fails.
    pub(crate) async fn keep_alive(&self) -> Result<Infallible, Error> {
        loop {
            let row = with_timeout(self.connection.client.query_one(&self.measure, &[])).await?;
            metrics::set_table(row.try_get(0)?, row.try_get::<_, i64>(1)? as f64);
            tokio::time::sleep(HEARTBEAT).await;
        }
    }

    /// Waits until a transaction may have inserted rows.
    pub(crate) async fn notified(&self) {
        self.connection.wake.notified().await;
    }

    /// Claims the oldest rows of each tenant, except for `skipped_tenants` and the rows of the batch that is being sent.
    pub(crate) async fn claim(
        &self,
        skipped_tenants: &[String],
        sending: Option<&Batch>,
    ) -> Result<Option<Batch>, Error> {
        let sending = sending.iter().flat_map(|batch| &batch.entries);
        let sending: Vec<i64> = sending.map(|entry| entry.seq).collect();
        let parameters: [&(dyn ToSql + Sync); 4] = [&skipped_tenants, &sending, &BATCH_ROWS_MAX, &BATCH_BYTES_MAX];
        let claimed_at = ClaimTime::now();
        let rows = with_timeout(self.connection.client.query(&self.claim, &parameters)).await?;
        Ok(Batch::decode(&rows, claimed_at)?)
    }

    /// Records the outcomes of a batch and removes its claim. Rows without an outcome remain pending.
    pub(crate) async fn settle(&self, batch: &Batch, outcomes: &[Outcome]) -> Result<(), Error> {
        let (mut confirmed, mut unknown) = (Vec::new(), Vec::new());
        let (mut rejected, mut reasons, mut messages) = (Vec::new(), Vec::new(), Vec::new());
        for (entry, outcome) in batch.entries.iter().zip(outcomes) {
            match outcome {
                Outcome::Confirmed => confirmed.push(entry.seq),
                Outcome::Unknown(_) => unknown.push(entry.seq),
                Outcome::Rejected(failure) => {
                    rejected.push(entry.seq);
                    reasons.push(&failure.reason);
                    messages.push(&failure.message);
                }
                Outcome::Deferred(_) | Outcome::Skipped => {}
            }
        }
        let parameters: [&(dyn ToSql + Sync); 6] = [&batch.claim, &confirmed, &unknown, &rejected, &reasons, &messages];
        with_timeout(self.connection.client.execute(&self.settle, &parameters)).await?;
        metrics::count_relayed(confirmed.len());
        if let (Some(reason), Some(error)) = (reasons.first(), messages.first()) {
            let rows = rejected.len();
            tracing::warn!(rows, reason, error, "rows were set aside; see `muster outbox list`");
        }
        Ok(())
    }
}
