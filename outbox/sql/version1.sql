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

-- The error of a CHECK constraint would copy the row into the server's log.
CREATE FUNCTION {schema}.outbox_check_row() RETURNS trigger LANGUAGE plpgsql AS $$
DECLARE
    fault text;
    all_headers jsonb;
BEGIN
    fault := CASE
        WHEN NEW.destination IS NULL OR length(NEW.destination) > 255
            OR NEW.destination !~ '^(([a-z0-9][a-z0-9_-]*|[*])[.])*([a-z0-9][a-z0-9_-]*|[*>])$'
            THEN 'destination must be the name of a mailbox, or a topic'
        WHEN NEW.body IS NULL OR octet_length(NEW.body) > 1048576
            THEN 'body must have 0 to 1048576 bytes'
        WHEN length(NEW.content_type) > 255 OR NEW.content_type COLLATE "C" !~ '^[ -~]*$'
            THEN 'content_type must have at most 255 printable ASCII characters'
        WHEN jsonb_typeof(NEW.headers) NOT IN ('object', 'null')
            THEN 'headers must be a JSON object'
        WHEN octet_length(convert_to(NEW.order_key, 'UTF8')) NOT BETWEEN 1 AND 255
            THEN 'order_key must have 1 to 255 bytes, or be NULL'
        WHEN NEW.priority NOT IN ('low', 'normal', 'high', 'urgent')
            THEN 'priority must be low, normal, high or urgent'
        WHEN NEW.priority <> 'normal' AND NEW.order_key IS NOT NULL
            THEN 'a row cannot have both an order_key and a priority'
        WHEN NEW.ttl NOT BETWEEN interval '1 minute' AND interval '10 years'
            THEN 'ttl must be between 1 minute and 10 years'
        WHEN NEW.delay >= coalesce(NEW.ttl, interval '10 years')
            THEN 'delay must be shorter than ttl'
        WHEN NEW.traceparent COLLATE "C" !~ '^([0-9a-f]{2}-[0-9a-f]{32}-[0-9a-f]{16}-[0-9a-f]{2}(-.*){0,1}){0,1}$'
            THEN 'traceparent must have the form of W3C Trace Context'
    END;
    IF fault IS NULL AND (NEW.headers IS NOT NULL OR NEW.traceparent <> '' OR NEW.tracestate <> '') THEN
        all_headers := coalesce(nullif(NEW.headers, 'null'), '{}')
            || CASE WHEN NEW.traceparent <> '' THEN jsonb_build_object('traceparent', NEW.traceparent) ELSE '{}' END
            || CASE WHEN NEW.tracestate <> '' THEN jsonb_build_object('tracestate', NEW.tracestate) ELSE '{}' END;
        SELECT CASE
            WHEN bool_or(key COLLATE "C" !~ '^[!-<>-~]{1,127}$')
                THEN 'the name of a header must have 1 to 127 printable ASCII characters, without spaces and ='
            WHEN bool_or(jsonb_typeof(value) <> 'string')
                THEN 'the value of a header must be a string'
            WHEN sum(length(key) + bytes + CASE WHEN bytes < 128 THEN 2 ELSE 3 END) > 1024
                THEN 'headers, traceparent and tracestate must together have at most 1024 bytes'
        END INTO fault
        FROM jsonb_each(all_headers), octet_length(convert_to(value #>> '{}', 'UTF8')) AS bytes;
    END IF;
    IF fault IS NOT NULL THEN
        RAISE check_violation USING MESSAGE = 'invalid row for the SealMQ outbox: ' || fault;
    END IF;
    RETURN NEW;
END
$$;
CREATE TRIGGER check_new_row BEFORE INSERT ON {schema}.outbox
    FOR EACH ROW WHEN (NEW.topic IS NULL AND NEW.mailbox_id IS NULL) EXECUTE FUNCTION {schema}.outbox_check_row();
CREATE TRIGGER check_changed_row BEFORE UPDATE
    OF destination, body, content_type, headers, order_key, delay, ttl, priority, traceparent, tracestate
    ON {schema}.outbox FOR EACH ROW EXECUTE FUNCTION {schema}.outbox_check_row();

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
