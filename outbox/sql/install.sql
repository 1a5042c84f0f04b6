-- The outbox and the inbox of SealMQ, version 2. They need PostgreSQL 13 or later.
-- This creates them, or upgrades those of version 1. It rewrites no table, and can run again.
DO $sealmq$
DECLARE
    schema_name text := $sealmq_name${schema}$sealmq_name$;
    own_timeout text := current_setting('lock_timeout');
    table_owner regrole;
    item text;
BEGIN
-- Replicas of an application may all run this when they start.
PERFORM pg_advisory_xact_lock(hashtext('sealmq outbox ' || schema_name));

-- Even IF NOT EXISTS takes the right to create schemas.
IF to_regnamespace(schema_name) IS NULL THEN
    CREATE SCHEMA {schema};
END IF;

IF to_regclass(schema_name || '.outbox_state') IS NULL THEN
{version 1}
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
        LOCK TABLE {schema}.outbox_sent, {schema}.outbox IN SHARE UPDATE EXCLUSIVE MODE;
        PERFORM set_config('lock_timeout', '900ms', true);
        LOCK TABLE {schema}.outbox_state, {schema}.outbox_sent, {schema}.outbox;
        EXIT;
    EXCEPTION WHEN lock_not_available OR deadlock_detected THEN
        IF attempt = 100 THEN
            RAISE;
        END IF;
    END;
    PERFORM pg_sleep(least(attempt, 5));
END LOOP;

{version 2}
PERFORM set_config('lock_timeout', own_timeout, true);
END
$sealmq$;
