-- If data_key is set, the body is encrypted with that key, and has the row's other content too.
ALTER TABLE {schema}.outbox ADD task uuid, ADD data_key integer, ADD resent_at timestamptz;
ALTER TABLE {schema}.outbox_sent ADD task uuid, ADD data_key integer, ADD resent_at timestamptz;

CREATE TABLE {schema}.outbox_keys (
    id integer PRIMARY KEY,
    identity_key bytea NOT NULL,
    wrapped bytea NOT NULL
);

-- This is an index of the column task in both tables of rows. To build a real one, the upgrade would have to lock them
-- for long, or run outside a transaction. A waiting row has the time infinity.
CREATE TABLE {schema}.outbox_tasks (
    task uuid,
    sent_at timestamptz,
    id bigint,
    destination text COLLATE "C",
    PRIMARY KEY (task, sent_at, id, destination)
);
CREATE FUNCTION {schema}.outbox_index_task() RETURNS trigger LANGUAGE plpgsql
SECURITY DEFINER SET search_path = {schema}, pg_temp SET enable_seqscan = off AS $$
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
CREATE TRIGGER index_new_task AFTER INSERT OR UPDATE OF destination ON {schema}.outbox
    FOR EACH ROW WHEN (NEW.task IS NOT NULL) EXECUTE FUNCTION {schema}.outbox_index_task();
CREATE TRIGGER index_deleted_task AFTER DELETE ON {schema}.outbox
    FOR EACH ROW WHEN (OLD.task IS NOT NULL) EXECUTE FUNCTION {schema}.outbox_index_task();
CREATE TRIGGER index_new_task AFTER INSERT OR UPDATE OF sent_at ON {schema}.outbox_sent
    FOR EACH ROW WHEN (NEW.task IS NOT NULL) EXECUTE FUNCTION {schema}.outbox_index_task();
CREATE TRIGGER index_deleted_task AFTER DELETE ON {schema}.outbox_sent
    FOR EACH ROW WHEN (OLD.task IS NOT NULL) EXECUTE FUNCTION {schema}.outbox_index_task();

-- This deletes the waiting and kept rows of a task, and returns their number. It follows a row that a relay is moving.
CREATE FUNCTION {schema}.outbox_drop_task(chosen uuid) RETURNS bigint LANGUAGE plpgsql
SECURITY DEFINER SET search_path = {schema}, pg_temp SET enable_seqscan = off AS $$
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
REVOKE ALL ON FUNCTION {schema}.outbox_index_task, {schema}.outbox_drop_task FROM PUBLIC;

-- This returns the range of each destination's rows that the snapshot seen could not see, and the snapshot that has
-- found them. While there are none, it pauses for 5 ms, up to a number of times.
--
-- Numbers commit out of order, so it cannot go on from the highest one. Starting from the lowest would read every dead
-- row that an old transaction keeps. It therefore looks up the transactions that have ended since that snapshot.
CREATE FUNCTION {schema}.outbox_poll(INOUT seen pg_snapshot, pauses integer,
    OUT destinations text[], OUT firsts bigint[], OUT lasts bigint[]) LANGUAGE plpgsql
SET search_path = {schema}, pg_temp SET plan_cache_mode = force_generic_plan AS $$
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
        ('FUNCTION', 'outbox_drop_task'), ('FUNCTION', 'outbox_poll')) AS objects (kind, name)
    UNION ALL
    SELECT 'GRANT ' || gets || ' ' || schema_name || '.' || name || ' TO '
        || CASE WHEN grantee = 0 THEN 'PUBLIC' ELSE grantee::regrole::text END
    FROM (VALUES
        ('outbox', 'INSERT', 'INSERT (task) ON', 'outbox'),
        ('outbox', 'INSERT', 'EXECUTE ON FUNCTION', 'outbox_drop_task'),
        ('outbox_sent', 'SELECT', 'SELECT ON', 'outbox_keys'),
        ('outbox_sent', 'SELECT', 'SELECT ON', 'outbox_tasks'),
        ('outbox_sent', 'INSERT', 'INSERT, UPDATE, DELETE ON', 'outbox_keys'),
        ('outbox_sent', 'INSERT', 'EXECUTE ON FUNCTION', 'outbox_poll')
    ) AS rules (old_table, has, gets, name)
    JOIN pg_class ON pg_class.oid = to_regclass(schema_name || '.' || old_table)
    JOIN pg_attribute ON attrelid = pg_class.oid AND attname = 'body'
    JOIN aclexplode(relacl || attacl) ON privilege_type = has AND grantee <> table_owner
LOOP
    EXECUTE item;
END LOOP;

-- A relay of version 1 stops with its term.
UPDATE {schema}.outbox_state SET version = 2, term = gen_random_uuid();
