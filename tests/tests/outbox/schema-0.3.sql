-- The Muster outbox. Requires PostgreSQL 14 or later.

CREATE TABLE IF NOT EXISTS "muster_outbox" (
    -- Columns that the application sets. Only kind is required.
    kind         text NOT NULL,
    payload      json,
    queue        text,
    ordering_key text,
    options      jsonb,
    tenant       text COLLATE "C" NOT NULL DEFAULT 'default' CHECK (tenant ~ '^[A-Za-z0-9._-]{1,128}$'),
    -- The job id. The default is a version 7 UUID.
    id           uuid NOT NULL DEFAULT (
        lpad(to_hex((extract(epoch FROM clock_timestamp()) * 1000)::bigint), 12, '0')
        || '7' || substr(replace(gen_random_uuid()::text, '-', ''), 14)
    )::uuid,

    -- Columns that PostgreSQL and the relay maintain.
    seq          bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    created_at   timestamptz NOT NULL DEFAULT clock_timestamp(),
    bytes        integer GENERATED ALWAYS AS (
        octet_length(kind) + coalesce(octet_length(payload::text), 0) + coalesce(octet_length(queue), 0)
        + coalesce(octet_length(ordering_key), 0) + coalesce(octet_length(options::text), 0)
    ) STORED CONSTRAINT at_most_24_mib CHECK (bytes <= 25165824),
    -- The first time that the row was sent without a confirmation.
    sent_at      timestamptz,
    -- The error of a row that was set aside.
    error_reason text,
    error        text
) WITH (autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 1000, autovacuum_vacuum_cost_delay = 0);

CREATE INDEX IF NOT EXISTS muster_outbox_pending ON "muster_outbox" (tenant, seq) WHERE error_reason IS NULL;
CREATE INDEX IF NOT EXISTS muster_outbox_failed ON "muster_outbox" (seq) WHERE error_reason IS NOT NULL;

-- The batches that the relay is sending.
CREATE TABLE IF NOT EXISTS "muster_outbox_claims" (
    claim   bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    seqs    bigint[] NOT NULL,
    sent_at timestamptz NOT NULL DEFAULT now()
) WITH (autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 1000, autovacuum_vacuum_cost_delay = 0);

-- Wakes the relay when a transaction commits.
CREATE OR REPLACE FUNCTION "muster_outbox_notify"() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    PERFORM pg_notify('muster_outbox', '');
    RETURN NULL;
END
$$;

CREATE OR REPLACE TRIGGER notify_relay AFTER INSERT ON "muster_outbox"
    FOR EACH STATEMENT EXECUTE FUNCTION "muster_outbox_notify"();
