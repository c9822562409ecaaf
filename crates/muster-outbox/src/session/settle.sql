-- Records the outcomes of a batch. The session appends the final SELECT.
-- $1: the claim. $2: confirmed rows. $3: rows with an unknown outcome. $4, $5, $6: rejected rows, with their reasons and messages.
-- $7: whether to skip the rows that other transactions have locked.
-- $8: further rows that remain claimed, or NULL to keep the whole claim because the statement covers only a part of the batch.
-- $9, $10: the seq and xmin of each row. A row that was updated, or replaced after a reset of the sequence, remains pending.
-- IS TRUE keeps the planner from turning these comparisons into joins.
WITH sent AS MATERIALIZED (
    SELECT * FROM unnest($9::bigint[], $10::bigint[])
), locked AS MATERIALIZED (
    SELECT seq FROM {table}
    WHERE $7::boolean AND seq = ANY ($2::bigint[] || $3::bigint[] || $4::bigint[])
        AND seq NOT IN (SELECT seq FROM {table} WHERE seq = ANY ($2 || $3 || $4) FOR UPDATE SKIP LOCKED)
), claim AS (
    SELECT sent_at FROM {claims} WHERE claim = $1
), released AS (
    DELETE FROM {claims} WHERE claim = $1 AND $8::bigint[] IS NOT NULL
), confirmed AS (
    DELETE FROM {table} WHERE seq = ANY ($2) AND seq NOT IN (TABLE locked)
        AND (seq, xmin::text::bigint) IN (TABLE sent) IS TRUE
    RETURNING seq
), unknown AS (
    UPDATE {table} SET sent_at = (SELECT sent_at FROM claim)
    WHERE seq = ANY ($3 || ARRAY(SELECT unnest($2) EXCEPT TABLE confirmed)) AND seq NOT IN (TABLE locked) AND sent_at IS NULL
        AND (seq = ANY ($3) OR (seq, xmin::text::bigint) NOT IN (TABLE sent))
), set_aside AS (
    UPDATE {table} AS outbox SET error_reason = rejected.reason, error = rejected.message
    FROM unnest($4, $5::text[], $6::text[]) AS rejected (seq, reason, message)
    WHERE outbox.seq = ANY ($4) AND outbox.seq = rejected.seq AND outbox.seq NOT IN (TABLE locked)
        AND (outbox.seq, outbox.xmin::text::bigint) IN (TABLE sent) IS TRUE
    RETURNING outbox.seq
), protected AS (
    -- The rows that exist, but that a policy or a trigger excluded from their change.
    SELECT seq FROM {table}
    WHERE seq = ANY (ARRAY(SELECT unnest($2 || $4) EXCEPT TABLE confirmed EXCEPT TABLE set_aside EXCEPT TABLE locked))
        AND (seq, xmin::text::bigint) IN (TABLE sent) IS TRUE
), remaining AS (
    -- A locked or protected row has not recorded that it was sent, so it remains claimed.
    INSERT INTO {claims} (seqs, sent_at)
    SELECT array_agg(seq), sent_at FROM (TABLE locked UNION ALL TABLE protected UNION ALL SELECT unnest($8)) AS pending, claim
    WHERE seq <> ALL ($4) GROUP BY sent_at
)
