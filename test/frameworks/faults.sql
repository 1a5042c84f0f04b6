-- These triggers make the guide's handlers fail without a change to their code. A rollback does not undo a sequence.
CREATE SEQUENCE attempts;
CREATE SEQUENCE errors;
CREATE SEQUENCE disconnects;

CREATE FUNCTION disturb() RETURNS trigger LANGUAGE plpgsql AS $$
DECLARE
    attempt bigint := nextval('attempts');
BEGIN
    PERFORM pg_sleep(0.01);
    IF attempt % 20 = 0 THEN
        PERFORM nextval('errors');
        RAISE 'the test fails this job';
    ELSIF attempt % 33 = 0 THEN
        PERFORM nextval('disconnects');
        PERFORM pg_terminate_backend(pg_backend_pid());
    END IF;
    RETURN NEW;
END $$;
CREATE TRIGGER disturb BEFORE INSERT ON shop_invoice FOR EACH ROW EXECUTE FUNCTION disturb();

-- While the test has this lock, each COMMIT of an invoice waits.
CREATE FUNCTION await_lock() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    PERFORM pg_advisory_xact_lock_shared(17);
    RETURN NULL;
END $$;
CREATE CONSTRAINT TRIGGER await_lock AFTER INSERT ON shop_invoice INITIALLY DEFERRED
    FOR EACH ROW EXECUTE FUNCTION await_lock();
