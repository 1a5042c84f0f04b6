CREATE TABLE {schema}.outbox (
    -- The application sets these columns. Only the first two are required.
    destination text COLLATE "C" NOT NULL,
    body bytea NOT NULL,
    content_type text,
    headers jsonb,
    order_key text COLLATE "C",
    delay interval,
    ttl interval,
    priority text,
    traceparent text,
    tracestate text,

    -- The database sets these.
    id bigint GENERATED ALWAYS AS IDENTITY,
    token uuid NOT NULL DEFAULT gen_random_uuid(),
    created_at timestamptz NOT NULL DEFAULT clock_timestamp(),
    xid xid8 NOT NULL DEFAULT pg_current_xact_id(),

    -- The relay sets these.
    topic text COLLATE "C",
    mailbox_id bytea,
    owner text,
    owner_key bytea,
    owner_since timestamptz,
    held boolean NOT NULL DEFAULT false,
    problem text,
    problem_detail text,

    PRIMARY KEY (destination, id)
) WITH (autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 10000);
CREATE INDEX outbox_by_xid ON {schema}.outbox (xid);
CREATE INDEX outbox_held ON {schema}.outbox ((destination || ' ' || coalesce(order_key, '')), id) WHERE held;

-- The relay remembers which rows it has passed. After these changes by hand, it must look at all of them again.
CREATE FUNCTION {schema}.outbox_end_term() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    IF current_setting('sealmq.term_ended', true) IS DISTINCT FROM TG_TABLE_SCHEMA::text THEN
        PERFORM set_config('sealmq.term_ended', TG_TABLE_SCHEMA, true);
        EXECUTE 'UPDATE ' || quote_ident(TG_TABLE_SCHEMA) || '.outbox_state SET term = gen_random_uuid()';
    END IF;
    RETURN NULL;
END
$$;
CREATE TRIGGER end_term_on_update AFTER UPDATE OF destination, order_key, held ON {schema}.outbox
    FOR EACH ROW WHEN (OLD.held OR (OLD.destination, OLD.order_key) IS DISTINCT FROM (NEW.destination, NEW.order_key))
    EXECUTE FUNCTION {schema}.outbox_end_term();
CREATE TRIGGER end_term_on_delete AFTER DELETE ON {schema}.outbox
    FOR EACH ROW WHEN (OLD.held) EXECUTE FUNCTION {schema}.outbox_end_term();
CREATE TRIGGER end_term_on_truncate AFTER TRUNCATE ON {schema}.outbox EXECUTE FUNCTION {schema}.outbox_end_term();

CREATE TABLE {schema}.outbox_sent (
    sent_at timestamptz NOT NULL,
    expired boolean NOT NULL,
    destination text COLLATE "C" NOT NULL,
    body bytea NOT NULL,
    content_type text,
    headers jsonb,
    order_key text COLLATE "C",
    delay interval,
    ttl interval,
    priority text,
    traceparent text,
    tracestate text,
    id bigint NOT NULL,
    token uuid NOT NULL,
    created_at timestamptz NOT NULL,
    topic text COLLATE "C",
    mailbox_id bytea,
    owner text,
    owner_key bytea,
    owner_since timestamptz,
    PRIMARY KEY (sent_at, id, destination)
);
CREATE INDEX outbox_expired ON {schema}.outbox_sent (sent_at) WHERE expired;

CREATE TABLE {schema}.outbox_attempts (
    attempt uuid PRIMARY KEY DEFAULT gen_random_uuid(),
    destination text COLLATE "C" NOT NULL,
    ids bigint[] NOT NULL,
    mailbox_id bytea NOT NULL,
    owner text NOT NULL,
    owner_key bytea NOT NULL,
    owner_since timestamptz NOT NULL
);

CREATE TABLE {schema}.outbox_state (
    only_row boolean PRIMARY KEY DEFAULT true CHECK (only_row),
    version integer NOT NULL,
    term uuid NOT NULL UNIQUE DEFAULT gen_random_uuid(),
    holder uuid,
    lease_until timestamptz,
    history jsonb NOT NULL DEFAULT '{}',
    pruned_until timestamptz
);
INSERT INTO {schema}.outbox_state (version) VALUES (1);

CREATE TABLE {schema}.inbox (
    key text COLLATE "C" PRIMARY KEY,
    handled_at timestamptz NOT NULL DEFAULT now()
);
CREATE INDEX inbox_by_time ON {schema}.inbox (handled_at);
