//! Writes the outcomes of a batch to the outbox table.

use std::collections::{BTreeMap, HashSet};
use std::sync::atomic::Ordering;

use tokio_postgres::types::Type;

use super::Session;
use crate::backend::Parameter;
use crate::batch::{Batch, Failure, Outcome};
use crate::bisection::Bisection;
use crate::{Error, metrics};

/// The SQL fragment that copies confirmed outbox rows to the table of relayed rows. It is appended to `settle.sql` if
/// those rows are retained.
const RETAIN: &str = ", retained AS (
    INSERT INTO {relayed} (kind, payload, queue, ordering_key, options, tenant, id, seq, sent_at)
    SELECT kind, payload, queue, ordering_key, options, tenant, id, seq, least(sent_at, (SELECT sent_at FROM claim))
    FROM {table} WHERE seq = ANY (ARRAY(TABLE confirmed))
)";

/// The final query of the statement that records a batch's outcomes (`settle.sql`). It sets a lock timeout, and returns
/// the rows that were locked or protected. PostgreSQL evaluates the first column before the modifications, so the
/// timeout applies to their row locks.
const SETTLED: &str = "SELECT set_config('lock_timeout', '100ms', true), ARRAY(TABLE locked), ARRAY(TABLE protected)";

/// An outbox row that must be deleted or updated: its tenant, and its sequence number, version and outcome.
type Change<'a> = (&'a str, (i64, i64, &'a Outcome));

/// The tenants that have a row that could not be deleted or updated, each with the first cause.
pub(crate) type Blocked = BTreeMap<String, Failure>;

/// The outcomes of a batch of outbox rows, by sequence number, as parameters for the statement that records them
/// (`settle.sql`).
#[derive(Default)]
struct Settlement {
    claim: i64,
    seqs: Vec<i64>,
    versions: Vec<i64>,
    confirmed: Vec<i64>,
    unknown: Vec<i64>,
    rejected: Vec<i64>,
    reasons: Vec<String>,
    messages: Vec<String>,
    /// The rows that remain claimed because they raised an error. `None` keeps the whole claim.
    still_claimed: Option<Vec<i64>>,
}

impl Settlement {
    /// Counts and logs the `changes` that were written, and adds the tenants of the other rows to `blocked`.
    fn report(&self, changes: &[Change<'_>], locked: &HashSet<i64>, protected: &HashSet<i64>, blocked: &mut Blocked) {
        let pending: HashSet<i64> = locked.union(protected).copied().collect();
        metrics::count_relayed(self.confirmed.iter().filter(|seq| !pending.contains(*seq)).count());
        self.log_set_aside(&pending);
        for &(tenant, (seq, ..)) in changes {
            if !pending.contains(&seq) || blocked.contains_key(tenant) {
                continue;
            }
            let failure = if locked.contains(&seq) {
                Failure::new("ROW_LOCKED", "an open transaction has locked a row of the outbox")
            } else {
                protected_row(seq, "a row-level security policy or a trigger skips the row")
            };
            blocked.insert(tenant.to_owned(), failure);
        }
    }

    /// Logs the number of rejected rows and the first error for each reason, except for the rows that remain `pending`.
    fn log_set_aside(&self, pending: &HashSet<i64>) {
        let mut reasons: BTreeMap<&str, (usize, &str)> = BTreeMap::new();
        for ((seq, reason), message) in self.rejected.iter().zip(&self.reasons).zip(&self.messages) {
            if !pending.contains(seq) {
                reasons.entry(reason.as_str()).or_insert((0, message.as_str())).0 += 1;
            }
        }
        for (reason, (rows, error)) in reasons {
            tracing::warn!(
                rows,
                reason,
                error,
                "rows were set aside, and later rows overtake them even within an ordering key; see `muster outbox list`"
            );
        }
    }
}

fn protected_row(seq: i64, cause: &str) -> Failure {
    let message = format!("cannot delete or update the row with seq {seq}: {cause}");
    Failure::new("ROW_PROTECTED", message)
}

/// Returns the statement that records a batch's outcomes, with placeholders for the table names.
pub(super) fn statement(retains: bool) -> String {
    [include_str!("settle.sql"), if retains { RETAIN } else { "" }, SETTLED].concat()
}

impl Session {
    /// Runs the statement without any rows, which reveals a missing privilege.
    pub(super) async fn settle_nothing(&self) -> Result<(), Error> {
        self.record(&Settlement::default(), false).await.map(drop)
    }

    /// Writes the outcomes of a batch to the outbox table, and removes the record that the batch is being sent. Rows
    /// without an outcome remain pending, as do rows that are locked or protected.
    pub(crate) async fn settle(&self, batch: &Batch, outcomes: &[Outcome]) -> Result<Blocked, Error> {
        let mut changes: Vec<Change<'_>> = Vec::with_capacity(outcomes.len());
        for (entry, outcome) in batch.entries.iter().zip(outcomes) {
            if !matches!(outcome, Outcome::Deferred(_) | Outcome::Skipped) {
                changes.push((entry.tenant.as_str(), (entry.seq, entry.version, outcome)));
            }
        }
        let mut rows = self.settlement(batch.claim, &changes);
        rows.still_claimed = Some(Vec::new());
        // Finding the locked rows requires locking all others, so it is done only after a conflict.
        let result = match self.record(&rows, false).await {
            Err(error) if error.is_lock_timeout() => self.record(&rows, true).await,
            result => result,
        };
        let mut blocked = Blocked::new();
        match result {
            Ok((locked, protected)) => rows.report(&changes, &locked, &protected, &mut blocked),
            Err(error) if error.is_row_failure() => blocked = self.settle_in_parts(batch.claim, &changes).await?,
            Err(error) => return Err(error),
        }
        self.needs_recovery.fetch_or(!blocked.is_empty(), Ordering::Relaxed);
        Ok(blocked)
    }

    /// Writes the outcomes of a batch in which a row raises an error. Only the last statement removes the claim, so the
    /// remaining rows count as sent if the relay dies before it.
    async fn settle_in_parts(&self, claim: i64, changes: &[Change<'_>]) -> Result<Blocked, Error> {
        let mut blocked = Blocked::new();
        let mut still_claimed: Vec<i64> = Vec::new();
        let mut bisection = Bisection::new(changes);
        while let Some(part) = bisection.next_part() {
            let rows = self.settlement(claim, part);
            match self.record(&rows, true).await {
                Ok((locked, protected)) => rows.report(part, &locked, &protected, &mut blocked),
                Err(error) if !error.is_row_failure() => return Err(error),
                Err(error) => {
                    if !bisection.split(part) {
                        let (tenant, (seq, ..)) = part[0];
                        let failure = protected_row(seq, &error.to_string());
                        blocked.entry(tenant.to_owned()).or_insert(failure);
                        still_claimed.extend(rows.confirmed.iter().chain(&rows.unknown));
                    }
                }
            }
        }
        let mut rest = self.settlement(claim, &[]);
        rest.still_claimed = Some(still_claimed);
        self.record(&rest, false).await?;
        Ok(blocked)
    }

    /// Converts changes to the parameters of a statement that keeps the claim.
    fn settlement(&self, claim: i64, changes: &[Change<'_>]) -> Settlement {
        let mut rows = Settlement {
            claim,
            ..Settlement::default()
        };
        for &(_, (seq, version, outcome)) in changes {
            rows.seqs.push(seq);
            rows.versions.push(version);
            match outcome {
                Outcome::Confirmed => rows.confirmed.push(seq),
                Outcome::Unknown(_) => rows.unknown.push(seq),
                Outcome::Rejected(failure) => {
                    rows.rejected.push(seq);
                    rows.reasons.push(self.storable(&failure.reason));
                    rows.messages.push(self.storable(&failure.message));
                }
                Outcome::Deferred(_) | Outcome::Skipped => {}
            }
        }
        rows
    }

    /// Writes a batch's outcomes to the outbox table (`settle.sql`). Returns the sequence numbers of the rows that it
    /// skipped because they are locked, and of the rows that a policy or a trigger protects.
    async fn record(&self, rows: &Settlement, skip_locked: bool) -> Result<(HashSet<i64>, HashSet<i64>), Error> {
        let parameters: [Parameter<'_>; 10] = [
            (&rows.claim, Type::INT8),
            (&rows.confirmed, Type::INT8_ARRAY),
            (&rows.unknown, Type::INT8_ARRAY),
            (&rows.rejected, Type::INT8_ARRAY),
            (&rows.reasons, Type::TEXT_ARRAY),
            (&rows.messages, Type::TEXT_ARRAY),
            (&skip_locked, Type::BOOL),
            (&rows.still_claimed, Type::INT8_ARRAY),
            (&rows.seqs, Type::INT8_ARRAY),
            (&rows.versions, Type::INT8_ARRAY),
        ];
        let row = self.backend.query_one(&self.settle, &parameters).await?;
        let (locked, protected): (Vec<i64>, Vec<i64>) = (row.try_get(1)?, row.try_get(2)?);
        Ok((locked.into_iter().collect(), protected.into_iter().collect()))
    }

    /// Escapes the characters that the database may be unable to store. Every server encoding includes ASCII, except for NUL.
    fn storable(&self, text: &str) -> String {
        let mut stored = String::with_capacity(text.len());
        for character in text.chars() {
            match character {
                '\0' => stored.push_str("\\0"),
                _ if self.is_utf8 || character.is_ascii() => stored.push(character),
                '…' => stored.push_str("..."),
                _ => stored.extend(character.escape_unicode()),
            }
        }
        stored
    }
}
