//! Lists, retries and discards the outbox rows that were set aside because of a permanent error.

use std::time::SystemTime;

use tokio_postgres::types::{ToSql, Type};
use uuid::Uuid;

use crate::batch::{ENCODING_INVALID, OUTCOME_UNKNOWN};
use crate::database::with_timeout;
use crate::{Connection, Error, Table};

const SELECTED: &str = "error_reason IS NOT NULL AND (cardinality($1::uuid[]) = 0 OR id = ANY ($1))
    AND ($2::text IS NULL OR tenant = $2) AND ($3::text IS NULL OR error_reason = $3)";

/// A filter for the outbox rows that were set aside because of a permanent error. An empty field matches every row.
#[derive(Debug, Default)]
pub struct Selection {
    /// Selects the failed outbox rows with these job ids. If empty, any id matches.
    pub ids: Vec<Uuid>,
    /// Selects the failed outbox rows of this tenant. If `None`, any tenant matches.
    pub tenant: Option<String>,
    /// Selects the failed outbox rows with this error reason. If `None`, any reason matches.
    pub reason: Option<String>,
}

impl Selection {
    /// Returns the filter's values as parameters for the SQL condition `SELECTED`. With explicit types, no prepared
    /// statement is needed, so any connection pooler can be used.
    fn parameters(&self) -> [(&(dyn ToSql + Sync), Type); 3] {
        [
            (&self.ids, Type::UUID_ARRAY),
            (&self.tenant, Type::TEXT),
            (&self.reason, Type::TEXT),
        ]
    }
}

/// An outbox row that the relay has set aside because of a permanent error.
#[derive(Debug)]
pub struct FailedRow {
    /// The id of the job that the outbox row describes.
    pub id: Uuid,
    /// The job's tenant.
    pub tenant: String,
    /// The job's kind.
    pub kind: String,
    /// When the row was inserted into the outbox table.
    pub created_at: SystemTime,
    /// The machine-readable error reason.
    pub reason: String,
    /// The error message.
    pub error: String,
}

/// The numbers of outbox rows that were made pending again.
#[derive(Debug)]
pub struct Retried {
    /// The number of rows.
    pub rows: u64,
    /// The number of those rows that have an ordering key, and so may have been overtaken.
    pub ordered: u64,
}

impl Connection {
    /// Returns up to `limit` of the failed outbox rows that match `rows`, oldest first.
    pub async fn list(&self, table: &Table, rows: &Selection, limit: u32) -> Result<Vec<FailedRow>, Error> {
        let sql = table.sql(&format!(
            "SELECT id, tenant,
                CASE error_reason WHEN '{ENCODING_INVALID}' THEN encode(convert_to(kind, 'SQL_ASCII'), 'escape') ELSE kind END,
                created_at, error_reason, coalesce(error, '') FROM {{table}}
            WHERE {SELECTED} ORDER BY seq LIMIT {limit}"
        ));
        let found = with_timeout(self.client.query_typed(&sql, &rows.parameters())).await?;
        let convert = |row: tokio_postgres::Row| {
            Ok(FailedRow {
                id: row.try_get(0)?,
                tenant: row.try_get(1)?,
                kind: row.try_get(2)?,
                created_at: row.try_get(3)?,
                reason: row.try_get(4)?,
                error: row.try_get(5)?,
            })
        };
        found.into_iter().map(convert).collect()
    }

    /// Makes the failed outbox rows that match `rows` pending again. A row whose enqueue had
    /// an unknown outcome could become a second job, so it must be selected by its id or reason.
    pub async fn retry(&self, table: &Table, rows: &Selection) -> Result<Retried, Error> {
        let sql = format!(
            "WITH retried AS (
                UPDATE {{table}} SET error_reason = NULL, error = NULL,
                    sent_at = CASE WHEN error_reason <> '{OUTCOME_UNKNOWN}' THEN sent_at END
                WHERE {SELECTED} AND (error_reason <> '{OUTCOME_UNKNOWN}' OR cardinality($1) > 0 OR $3 IS NOT NULL)
                RETURNING coalesce(ordering_key, options ->> 'orderingKey', options ->> 'ordering_key') AS key
            ) SELECT count(*), count(nullif(key, '')) FROM retried"
        );
        let counts = with_timeout(self.client.query_typed_one(&table.sql(&sql), &rows.parameters())).await?;
        let count = |column| counts.try_get(column).map(i64::unsigned_abs);
        Ok(Retried {
            rows: count(0)?,
            ordered: count(1)?,
        })
    }

    /// Deletes the failed outbox rows that match `rows`, and returns their number.
    pub async fn discard(&self, table: &Table, rows: &Selection) -> Result<u64, Error> {
        let sql = format!("DELETE FROM {{table}} WHERE {SELECTED}");
        with_timeout(self.client.execute_typed(&table.sql(&sql), &rows.parameters())).await
    }
}
