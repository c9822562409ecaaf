-- The tenants that have pending rows, each with its oldest row. It takes one index lookup per tenant, regardless of the backlog.
WITH RECURSIVE tenants AS (
    (SELECT tenant, created_at FROM {table} WHERE error_reason IS NULL ORDER BY tenant, seq LIMIT 1)
    UNION ALL
    SELECT following.* FROM tenants, LATERAL (
        SELECT tenant, created_at FROM {table} WHERE error_reason IS NULL AND tenant > tenants.tenant ORDER BY tenant, seq LIMIT 1
    ) following
)
