-- Copies the time of their earliest claim to the rows in $1, unless another transaction has locked them.
WITH sent AS (
    SELECT seq, min(sent_at) AS at FROM {claims}, unnest(seqs) AS seq WHERE seq IN (SELECT unnest($1::bigint[])) GROUP BY seq
), marked AS (
    UPDATE {table} AS outbox SET sent_at = least(outbox.sent_at, sent.at)
    FROM sent
    WHERE outbox.seq = sent.seq AND sent.seq IN (SELECT seq FROM {table} WHERE seq = ANY ($1) FOR UPDATE SKIP LOCKED)
)
-- PostgreSQL evaluates this before the update, so the timeout applies to the locks that triggers wait for.
SELECT set_config('lock_timeout', '100ms', true)
