-- Returns a row for each of the relay's tables to which row-level security applies: the table, the role, and the required
-- commands that no policy permits. $1: whether the relay retains relayed rows.
SELECT relation::text, current_user::text, array_to_string(ARRAY(
    SELECT command FROM (VALUES ('r', 'SELECT'), ('a', 'INSERT'), ('w', 'UPDATE'), ('d', 'DELETE')) AS commands (code, command)
    WHERE strpos(required, code) > 0 AND NOT EXISTS (
        SELECT FROM pg_policy, unnest(polroles) AS grantee
        WHERE polrelid = relation AND polpermissive AND polcmd::text IN ('*', code) AND (polqual IS NOT NULL OR code = 'a')
            -- Role 0 is PUBLIC.
            AND CASE WHEN grantee = 0 THEN true ELSE pg_has_role(grantee, 'USAGE') END
    )
), ', ')
FROM (VALUES
    ('{table}'::regclass, 'rwd'), ('{claims}'::regclass, 'rad'), (CASE WHEN $1::boolean THEN to_regclass('{relayed}') END, 'rawd')
) AS tables (relation, required)
WHERE row_security_active(relation)
