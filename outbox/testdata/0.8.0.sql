-- The outbox and the inbox of SealMQ, version 2. They need PostgreSQL 13 or later.
-- This creates them, or upgrades those of version 1. It rewrites no table, and can run again.
DO $sealmq$
DECLARE
    schema_name text := $sealmq_name$"sealmq"$sealmq_name$;
    own_timeout text := current_setting('lock_timeout');
    table_owner regrole;
    item text;
BEGIN
-- Replicas of an application may all run this when they start.
PERFORM pg_advisory_xact_lock(hashtext('sealmq outbox ' || schema_name));

-- Even IF NOT EXISTS takes the right to create schemas.
IF to_regnamespace(schema_name) IS NULL THEN
    CREATE SCHEMA "sealmq";
END IF;

IF to_regclass(schema_name || '.outbox_state') IS NULL THEN
CREATE TABLE "sealmq".outbox (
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
CREATE INDEX outbox_by_xid ON "sealmq".outbox (xid);
CREATE INDEX outbox_held ON "sealmq".outbox ((destination || ' ' || coalesce(order_key, '')), id) WHERE held;

-- The relay remembers which rows it has passed. After these changes by hand, it must look at all of them again.
CREATE FUNCTION "sealmq".outbox_end_term() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    IF current_setting('sealmq.term_ended', true) IS DISTINCT FROM TG_TABLE_SCHEMA::text THEN
        PERFORM set_config('sealmq.term_ended', TG_TABLE_SCHEMA, true);
        EXECUTE 'UPDATE ' || quote_ident(TG_TABLE_SCHEMA) || '.outbox_state SET term = gen_random_uuid()';
    END IF;
    RETURN NULL;
END
$$;
CREATE TRIGGER end_term_on_update AFTER UPDATE OF destination, order_key, held ON "sealmq".outbox
    FOR EACH ROW WHEN (OLD.held OR (OLD.destination, OLD.order_key) IS DISTINCT FROM (NEW.destination, NEW.order_key))
    EXECUTE FUNCTION "sealmq".outbox_end_term();
CREATE TRIGGER end_term_on_delete AFTER DELETE ON "sealmq".outbox
    FOR EACH ROW WHEN (OLD.held) EXECUTE FUNCTION "sealmq".outbox_end_term();
CREATE TRIGGER end_term_on_truncate AFTER TRUNCATE ON "sealmq".outbox EXECUTE FUNCTION "sealmq".outbox_end_term();

CREATE TABLE "sealmq".outbox_sent (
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
CREATE INDEX outbox_expired ON "sealmq".outbox_sent (sent_at) WHERE expired;

CREATE TABLE "sealmq".outbox_attempts (
    attempt uuid PRIMARY KEY DEFAULT gen_random_uuid(),
    destination text COLLATE "C" NOT NULL,
    ids bigint[] NOT NULL,
    mailbox_id bytea NOT NULL,
    owner text NOT NULL,
    owner_key bytea NOT NULL,
    owner_since timestamptz NOT NULL
);

CREATE TABLE "sealmq".outbox_state (
    only_row boolean PRIMARY KEY DEFAULT true CHECK (only_row),
    version integer NOT NULL,
    term uuid NOT NULL UNIQUE DEFAULT gen_random_uuid(),
    holder uuid,
    lease_until timestamptz,
    history jsonb NOT NULL DEFAULT '{}',
    pruned_until timestamptz
);
INSERT INTO "sealmq".outbox_state (version) VALUES (1);

CREATE TABLE "sealmq".inbox (
    key text COLLATE "C" PRIMARY KEY,
    handled_at timestamptz NOT NULL DEFAULT now()
);
CREATE INDEX inbox_by_time ON "sealmq".inbox (handled_at);
END IF;

-- An application's role may not read the version.
IF to_regclass(schema_name || '.outbox_tasks') IS NOT NULL THEN
    RETURN;
END IF;

SELECT relowner INTO table_owner FROM pg_class WHERE oid = to_regclass(schema_name || '.outbox');
IF NOT pg_has_role(table_owner, 'USAGE') THEN
    RAISE insufficient_privilege USING MESSAGE = 'the tables of SealMQ need an upgrade, for which their owner '
        || table_owner::text || ' must run sealmq outbox init';
END IF;

-- Inserts queue behind a request for a lock, so each attempt is short. They add up to about ten minutes.
FOR attempt IN 1..100 LOOP
    BEGIN
        -- This lock holds up no insert. An autovacuum yields it only after a second.
        PERFORM set_config('lock_timeout', '1500ms', true);
        LOCK TABLE "sealmq".outbox_sent, "sealmq".outbox IN SHARE UPDATE EXCLUSIVE MODE;
        PERFORM set_config('lock_timeout', '900ms', true);
        LOCK TABLE "sealmq".outbox_state, "sealmq".outbox_sent, "sealmq".outbox;
        EXIT;
    EXCEPTION WHEN lock_not_available OR deadlock_detected THEN
        IF attempt = 100 THEN
            RAISE;
        END IF;
    END;
    PERFORM pg_sleep(least(attempt, 5));
END LOOP;

-- If data_key is set, the body is encrypted with that key, and has the row's other content too.
ALTER TABLE "sealmq".outbox ADD task uuid, ADD data_key integer, ADD resent_at timestamptz,
    ADD untitled_since timestamptz, ADD unreadable_since timestamptz;
ALTER TABLE "sealmq".outbox_sent ADD task uuid, ADD data_key integer, ADD resent_at timestamptz;

-- Each data key was created for an identity key of a service, and is encrypted to that or a later one.
CREATE TABLE "sealmq".outbox_keys (
    id integer PRIMARY KEY,
    service text NOT NULL,
    identity_key bytea NOT NULL,
    lineage bytea,
    wrapped_to bytea NOT NULL,
    wrapped bytea NOT NULL
);

-- The error of a CHECK constraint would copy the row into the server's log.
CREATE OR REPLACE FUNCTION "sealmq".outbox_check_row() RETURNS trigger LANGUAGE plpgsql AS $$
DECLARE
    fault text;
    all_headers jsonb;
BEGIN
    fault := CASE
        WHEN NEW.destination IS NULL OR length(NEW.destination) > 255
            OR NEW.destination !~ '^(([a-z0-9][a-z0-9_-]*|[*])[.])*([a-z0-9][a-z0-9_-]*|[*>])$'
            THEN 'destination must be the name of a mailbox, or a topic'
        WHEN NEW.body IS NULL OR NEW.data_key IS NULL AND octet_length(NEW.body) > 1048576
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
    IF OLD.data_key IS NOT NULL THEN
        IF NEW.data_key IS NULL AND NEW.body = OLD.body OR NEW.data_key IS NOT NULL AND (
            (NEW.destination, NEW.body) <> (OLD.destination, OLD.body)
            OR num_nonnulls(NEW.content_type, NEW.headers, NEW.traceparent, NEW.tracestate) > 0
        ) THEN
            fault := 'the row is encrypted: to change its destination or content, set a new body and data_key = NULL';
        END IF;
    END IF;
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
IF EXISTS (SELECT FROM pg_trigger WHERE tgrelid = to_regclass(schema_name || '.outbox') AND tgname = 'check_new_row')
THEN
    DROP TRIGGER check_new_row ON "sealmq".outbox;
    DROP TRIGGER check_changed_row ON "sealmq".outbox;
END IF;
CREATE TRIGGER check_new_row BEFORE INSERT ON "sealmq".outbox
    FOR EACH ROW WHEN (NEW.topic IS NULL AND NEW.mailbox_id IS NULL) EXECUTE FUNCTION "sealmq".outbox_check_row();
CREATE TRIGGER check_changed_row BEFORE UPDATE
    OF destination, body, content_type, headers, order_key, delay, ttl, priority, traceparent, tracestate, data_key
    ON "sealmq".outbox FOR EACH ROW EXECUTE FUNCTION "sealmq".outbox_check_row();

-- This is an index of the column task in both tables of rows. To build a real one, the upgrade would have to lock them
-- for long, or run outside a transaction. A waiting row has the time infinity.
CREATE TABLE "sealmq".outbox_tasks (
    task uuid,
    sent_at timestamptz,
    id bigint,
    destination text COLLATE "C",
    PRIMARY KEY (task, sent_at, id, destination)
);
CREATE FUNCTION "sealmq".outbox_index_task() RETURNS trigger LANGUAGE plpgsql
SECURITY DEFINER SET search_path = "sealmq", pg_temp SET enable_seqscan = off AS $$
DECLARE
    old_time timestamptz := 'infinity';
    new_time timestamptz := 'infinity';
BEGIN
    IF TG_TABLE_NAME = 'outbox_sent' THEN
        old_time := OLD.sent_at;
        new_time := NEW.sent_at;
    END IF;
    IF OLD.task IS NOT NULL THEN
        DELETE FROM outbox_tasks WHERE (task, sent_at, id, destination) = (OLD.task, old_time, OLD.id, OLD.destination);
    END IF;
    IF NEW.task IS NOT NULL THEN
        INSERT INTO outbox_tasks VALUES (NEW.task, new_time, NEW.id, NEW.destination) ON CONFLICT DO NOTHING;
    END IF;
    RETURN NULL;
END
$$;
CREATE TRIGGER index_new_task AFTER INSERT OR UPDATE OF destination ON "sealmq".outbox
    FOR EACH ROW WHEN (NEW.task IS NOT NULL) EXECUTE FUNCTION "sealmq".outbox_index_task();
CREATE TRIGGER index_deleted_task AFTER DELETE ON "sealmq".outbox
    FOR EACH ROW WHEN (OLD.task IS NOT NULL) EXECUTE FUNCTION "sealmq".outbox_index_task();
CREATE TRIGGER index_new_task AFTER INSERT OR UPDATE OF sent_at ON "sealmq".outbox_sent
    FOR EACH ROW WHEN (NEW.task IS NOT NULL) EXECUTE FUNCTION "sealmq".outbox_index_task();
CREATE TRIGGER index_deleted_task AFTER DELETE ON "sealmq".outbox_sent
    FOR EACH ROW WHEN (OLD.task IS NOT NULL) EXECUTE FUNCTION "sealmq".outbox_index_task();

-- This deletes the waiting and kept rows of a task, and returns their number. It follows a row that a relay is moving.
CREATE FUNCTION "sealmq".outbox_drop_task(chosen uuid) RETURNS bigint LANGUAGE plpgsql
SECURITY DEFINER SET search_path = "sealmq", pg_temp SET enable_seqscan = off AS $$
DECLARE
    place record;
    dropped bigint := 0;
BEGIN
    LOOP
        SELECT * INTO place FROM outbox_tasks WHERE task = chosen LIMIT 1;
        EXIT WHEN NOT FOUND;
        IF place.sent_at = 'infinity' THEN
            DELETE FROM outbox WHERE (destination, id, task) = (place.destination, place.id, chosen);
        ELSE
            DELETE FROM outbox_sent
            WHERE (sent_at, id, destination, task) = (place.sent_at, place.id, place.destination, chosen);
        END IF;
        dropped := dropped + FOUND::integer;
        -- A TRUNCATE leaves entries behind.
        DELETE FROM outbox_tasks
        WHERE (task, sent_at, id, destination) = (chosen, place.sent_at, place.id, place.destination);
    END LOOP;
    RETURN dropped;
END
$$;

-- This returns when the newest kept row of a task was sent: infinity if a row waits, and NULL if there is none.
CREATE FUNCTION "sealmq".outbox_find_task(chosen uuid) RETURNS timestamptz LANGUAGE plpgsql STABLE
SECURITY DEFINER SET search_path = "sealmq", pg_temp SET enable_seqscan = off AS $$
BEGIN
    RETURN (SELECT max(sent_at) FROM outbox_tasks WHERE task = chosen);
END
$$;

-- This sends the waiting rows of a task, or else its newest kept row, to whichever mailbox has the name today. It
-- returns waiting, unreadable if the last relay had no key for a row, or NULL if there is no row. It leaves out the
-- copies of topics. Each row gets a new number, so that a relay finds it as it finds any new row.
CREATE FUNCTION "sealmq".outbox_resend_task(chosen uuid) RETURNS text LANGUAGE plpgsql
SECURITY DEFINER SET search_path = "sealmq", pg_temp SET enable_seqscan = off AS $$
DECLARE
    place record;
    moved record;
    outcome text;
BEGIN
    -- A relay can move a row between the search and the deletion, and the second search then finds it.
    FOR search IN 1..2 LOOP
        FOR place IN SELECT * FROM outbox_tasks WHERE task = chosen ORDER BY sent_at DESC LOOP
            IF place.sent_at = 'infinity' THEN
                DELETE FROM outbox WHERE (destination, id, task) = (place.destination, place.id, chosen)
                    AND topic IS NULL
                RETURNING body, content_type, headers, order_key, delay, ttl, priority, traceparent, tracestate,
                    token, created_at, data_key INTO moved;
            ELSE
                EXIT WHEN outcome IS NOT NULL;
                DELETE FROM outbox_sent
                WHERE (sent_at, id, destination, task) = (place.sent_at, place.id, place.destination, chosen)
                    AND topic IS NULL AND NOT expired
                RETURNING body, content_type, headers, order_key, delay, ttl, priority, traceparent, tracestate,
                    token, created_at, data_key INTO moved;
            END IF;
            CONTINUE WHEN NOT FOUND;
            INSERT INTO outbox (destination, body, content_type, headers, order_key, delay, ttl, priority, traceparent,
                tracestate, token, created_at, data_key, task, resent_at)
            VALUES (place.destination, moved.body, moved.content_type, moved.headers, moved.order_key, moved.delay,
                moved.ttl, moved.priority, moved.traceparent, moved.tracestate, moved.token, moved.created_at,
                moved.data_key, chosen, clock_timestamp());
            outcome := CASE WHEN moved.data_key IS NULL
                OR (SELECT wrapped_to FROM outbox_keys WHERE id = moved.data_key)
                = (SELECT wrapped_to FROM outbox_keys ORDER BY id DESC LIMIT 1) THEN 'waiting' ELSE 'unreadable' END;
        END LOOP;
        EXIT WHEN outcome IS NOT NULL;
    END LOOP;
    RETURN outcome;
END
$$;
REVOKE ALL ON FUNCTION "sealmq".outbox_index_task, "sealmq".outbox_drop_task, "sealmq".outbox_find_task,
    "sealmq".outbox_resend_task FROM PUBLIC;

-- This returns the range of each destination's rows that the snapshot seen could not see, and the snapshot that has
-- found them. While there are none, it pauses for 5 ms, up to a number of times.
--
-- Numbers commit out of order, so it cannot go on from the highest one. Starting from the lowest would read every dead
-- row that an old transaction keeps. It therefore looks up the transactions that have ended since that snapshot.
CREATE FUNCTION "sealmq".outbox_poll(INOUT seen pg_snapshot, pauses integer,
    OUT destinations text[], OUT firsts bigint[], OUT lasts bigint[]) LANGUAGE plpgsql
SET search_path = "sealmq", pg_temp SET plan_cache_mode = force_generic_plan AS $$
BEGIN
    LOOP
        IF pg_current_snapshot()::text <> seen::text THEN
            WITH fresh AS MATERIALIZED (
                SELECT destination, id FROM outbox
                WHERE xid >= pg_snapshot_xmax(seen) AND xid < pg_snapshot_xmax(pg_current_snapshot())
                UNION ALL
                SELECT destination, id FROM outbox WHERE xid = ANY (ARRAY (
                    SELECT ended FROM pg_snapshot_xip(seen) AS ended
                    WHERE pg_visible_in_snapshot(ended, pg_current_snapshot())
                ))
            )
            SELECT pg_current_snapshot(), array_agg(destination), array_agg(min), array_agg(max)
            INTO seen, destinations, firsts, lasts
            FROM (SELECT destination, min(id), max(id) FROM fresh GROUP BY destination) AS ranges;
        END IF;
        EXIT WHEN destinations IS NOT NULL OR pauses <= 0;
        pauses := pauses - 1;
        PERFORM pg_sleep(0.005);
    END LOOP;
END
$$;

-- The new objects get the owner of the tables, and each role gets what corresponds to its privileges.
FOR item IN
    SELECT 'ALTER ' || kind || ' ' || schema_name || '.' || name || ' OWNER TO ' || table_owner::text
    FROM (VALUES ('TABLE', 'outbox_keys'), ('TABLE', 'outbox_tasks'), ('FUNCTION', 'outbox_index_task'),
        ('FUNCTION', 'outbox_drop_task'), ('FUNCTION', 'outbox_find_task'), ('FUNCTION', 'outbox_resend_task'),
        ('FUNCTION', 'outbox_poll')) AS objects (kind, name)
    UNION ALL
    SELECT 'GRANT ' || gets || ' ' || schema_name || '.' || name || ' TO '
        || CASE WHEN grantee = 0 THEN 'PUBLIC' ELSE grantee::regrole::text END
    FROM (VALUES
        ('outbox', 'INSERT', 'INSERT (task) ON', 'outbox'),
        ('outbox', 'INSERT', 'EXECUTE ON FUNCTION', 'outbox_drop_task'),
        ('outbox', 'INSERT', 'EXECUTE ON FUNCTION', 'outbox_find_task'),
        ('outbox', 'INSERT', 'EXECUTE ON FUNCTION', 'outbox_resend_task'),
        ('outbox_sent', 'SELECT', 'SELECT ON', 'outbox_keys'),
        ('outbox_sent', 'SELECT', 'SELECT ON', 'outbox_tasks'),
        ('outbox_sent', 'INSERT', 'INSERT, UPDATE ON', 'outbox_keys'),
        ('outbox_sent', 'INSERT', 'EXECUTE ON FUNCTION', 'outbox_poll')
    ) AS rules (old_table, has, gets, name)
    JOIN pg_class ON pg_class.oid = to_regclass(schema_name || '.' || old_table)
    JOIN pg_attribute ON attrelid = pg_class.oid AND attname = 'body'
    JOIN aclexplode(relacl || attacl) ON privilege_type = has AND grantee <> table_owner
LOOP
    EXECUTE item;
END LOOP;

-- A relay of version 1 stops with its term.
UPDATE "sealmq".outbox_state SET version = 2, term = gen_random_uuid();

PERFORM set_config('lock_timeout', own_timeout, true);
END
$sealmq$;

GRANT USAGE ON SCHEMA "sealmq" TO "app";
GRANT INSERT (destination, body, content_type, headers, order_key, delay, ttl, priority, traceparent, tracestate, task),
    SELECT (destination, id, token, created_at) ON "sealmq".outbox TO "app";
GRANT SELECT, INSERT, DELETE ON "sealmq".inbox TO "app";
GRANT EXECUTE ON FUNCTION "sealmq".outbox_drop_task,
    "sealmq".outbox_find_task, "sealmq".outbox_resend_task TO "app";

GRANT USAGE ON SCHEMA "sealmq" TO "relay";
GRANT SELECT, INSERT, UPDATE, DELETE ON "sealmq".outbox, "sealmq".outbox_sent, "sealmq".outbox_attempts TO "relay";
GRANT SELECT, INSERT, UPDATE ON "sealmq".outbox_keys TO "relay";
GRANT SELECT ON "sealmq".outbox_tasks TO "relay";
GRANT EXECUTE ON FUNCTION "sealmq".outbox_poll, "sealmq".outbox_drop_task,
    "sealmq".outbox_find_task, "sealmq".outbox_resend_task TO "relay";
GRANT SELECT, UPDATE ON "sealmq".outbox_state TO "relay";
GRANT SELECT, UPDATE ON SEQUENCE "sealmq".outbox_id_seq TO "relay";
