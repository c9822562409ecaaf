-- Selects the next batch and records it as a claim. It follows tenants.sql.
-- $1: tenants to skip. $2: the seq of each row that is being sent. $3: maximum number of rows. $4: size at which the batch is full.
-- $5: whether to return the text columns. $6: the ids of the rows in $2, whose seq a new row can have after a reset.
, ready AS (
    SELECT tenant, random() AS turn FROM tenants WHERE tenant <> ALL ($1::text[]) ORDER BY turn LIMIT 256
), candidates AS (
    SELECT turn, oldest.*, sum(bytes) OVER (ORDER BY turn, oldest.tenant, seq ROWS UNBOUNDED PRECEDING) - bytes AS bytes_before
    FROM ready, LATERAL (
        -- With an equality, the planner could use the primary key and scan the backlogs of other tenants.
        SELECT *, xmin AS version FROM {table}
        WHERE tenant BETWEEN ready.tenant AND ready.tenant AND error_reason IS NULL
            AND (seq <> ALL ($2::bigint[]) OR id NOT IN (SELECT unnest($6::uuid[])))
            -- A seal waits for the tenant's earlier pending jobs, and for the jobs of its batch that were set aside.
            -- Neither subquery depends on the row, so each runs at most once per tenant.
            AND (kind <> 'muster:seal' OR (
                seq > (
                    SELECT seq FROM {table}
                    WHERE tenant BETWEEN ready.tenant AND ready.tenant AND error_reason IS NULL AND kind <> 'muster:seal'
                    ORDER BY tenant, seq LIMIT 1
                ) OR lower(options->>'batch') = ANY (ARRAY(
                    SELECT DISTINCT lower(options->>'batch') FROM {table} WHERE error_reason IS NOT NULL AND kind <> 'muster:seal'
                ))
            ) IS NOT TRUE)
        ORDER BY tenant, seq
        LIMIT (SELECT $3::bigint / count(*) FROM ready)
    ) oldest
), batch AS (
    SELECT * FROM candidates WHERE bytes_before < $4::bigint
), claim AS (
    INSERT INTO {claims} (seqs) SELECT array_agg(seq) FROM batch HAVING count(*) > 0 RETURNING claim
)
SELECT seq, CASE WHEN $5::boolean THEN kind END, CASE WHEN $5 THEN queue END, CASE WHEN $5 THEN ordering_key END,
    CASE WHEN $5 THEN payload::text END, CASE WHEN $5 THEN options::text END, id, tenant, (SELECT claim FROM claim),
    -- The margin covers the lifetime of the claim and differences between clocks.
    coalesce(sent_at < now() - interval '23 hours 55 minutes', false)
        -- A row that was locked has its time in an older claim. The first condition permits an index scan.
        OR seq = ANY (ARRAY(SELECT unnest(seqs) FROM {claims} WHERE claim > 0 AND sent_at < now() - interval '23 hours 55 minutes')),
    version::text::bigint
FROM batch
ORDER BY turn, tenant, seq
