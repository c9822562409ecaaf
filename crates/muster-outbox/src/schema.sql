-- The Muster outbox. Requires PostgreSQL 14 or later.

CREATE TABLE IF NOT EXISTS {table} (
    -- Columns that the application sets. Only kind is required.
    kind         text NOT NULL,
    payload      json,
    queue        text,
    ordering_key text,
    options      jsonb,
    tenant       text COLLATE "C" NOT NULL DEFAULT '{tenant}' CHECK (tenant ~ '^[A-Za-z0-9._-]{1,128}$'),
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

-- CREATE INDEX blocks inserts even if the index exists.
DO $$
DECLARE
    existing name[] := ARRAY(SELECT relname FROM pg_index JOIN pg_class ON oid = indexrelid WHERE indrelid = '{table}'::regclass);
BEGIN
    IF '{name}_pending' <> ALL (existing) THEN
        CREATE INDEX IF NOT EXISTS {name}_pending ON {table} (tenant, seq) WHERE error_reason IS NULL;
    END IF;
    IF '{name}_failed' <> ALL (existing) THEN
        CREATE INDEX IF NOT EXISTS {name}_failed ON {table} (seq) WHERE error_reason IS NOT NULL;
    END IF;
END
$$;

-- The batches that the relay is sending.
CREATE TABLE IF NOT EXISTS {claims} (
    claim   bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    seqs    bigint[] NOT NULL,
    sent_at timestamptz NOT NULL DEFAULT now()
) WITH (autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 1000, autovacuum_vacuum_cost_delay = 0);

-- The rows that `muster outbox relay --retain` has relayed.
CREATE TABLE IF NOT EXISTS {relayed} (
    kind         text NOT NULL,
    payload      json,
    queue        text,
    ordering_key text,
    options      jsonb,
    tenant       text COLLATE "C" NOT NULL,
    id           uuid NOT NULL,
    seq          bigint NOT NULL,
    -- The first time that the row was sent, and the time that the cluster confirmed it.
    sent_at      timestamptz,
    relayed_at   timestamptz NOT NULL DEFAULT now(),
    PRIMARY KEY (relayed_at, seq)
);

-- Wakes the relay when a transaction commits.
CREATE OR REPLACE FUNCTION {notify}() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    PERFORM pg_notify('{name}', '');
    RETURN NULL;
END
$$;

-- Replacing an existing trigger would enable it again.
DO $$
BEGIN
    IF NOT EXISTS (SELECT FROM pg_trigger WHERE tgrelid = '{table}'::regclass AND tgname = 'notify_relay') THEN
        CREATE TRIGGER notify_relay AFTER INSERT ON {table} FOR EACH STATEMENT EXECUTE FUNCTION {notify}();
    END IF;
END
$$;
