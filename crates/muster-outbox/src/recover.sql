-- Marks the rows of all claims as sent, and removes the claims. Rows that another transaction has locked remain claimed.
WITH abandoned AS (
    DELETE FROM {claims} RETURNING seqs, sent_at
), sent AS (
    SELECT seq, min(sent_at) AS at FROM abandoned, unnest(seqs) AS seq GROUP BY seq
), locked AS MATERIALIZED (
    SELECT seq FROM {table}
    WHERE seq = ANY (ARRAY(SELECT seq FROM sent))
        AND seq NOT IN (SELECT seq FROM {table} WHERE seq = ANY (ARRAY(SELECT seq FROM sent)) FOR UPDATE SKIP LOCKED)
), marked AS (
    UPDATE {table} AS outbox SET sent_at = least(outbox.sent_at, sent.at)
    FROM sent WHERE outbox.seq = sent.seq AND sent.seq NOT IN (TABLE locked)
)
INSERT INTO {claims} (seqs, sent_at) SELECT array_agg(seq), at FROM sent WHERE seq = ANY (ARRAY(TABLE locked)) GROUP BY at
