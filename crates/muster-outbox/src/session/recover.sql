-- Removes all claims, except for the rows whose sent_at does not yet cover the time of their earliest claim. Returns those rows.
WITH abandoned AS (
    DELETE FROM {claims} RETURNING seqs, sent_at
), sent AS (
    SELECT seq, min(sent_at) AS at FROM abandoned, unnest(seqs) AS seq GROUP BY seq
), unmarked AS (
    SELECT tenant, seq, at FROM sent JOIN {table} USING (seq) WHERE sent_at IS NULL OR sent_at > at
), remaining AS (
    INSERT INTO {claims} (seqs, sent_at) SELECT array_agg(seq), at FROM unmarked GROUP BY at
)
SELECT tenant, seq FROM unmarked ORDER BY tenant, seq
