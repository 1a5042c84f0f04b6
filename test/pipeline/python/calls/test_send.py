"""The sending call."""

import enum
import gc
import json
import logging
import os
import re
import traceback
from contextlib import AsyncExitStack, suppress
from datetime import timedelta
from pathlib import Path

import psycopg
import psycopg2.extensions
import psycopg2.extras
import pytest
import sealmq.aio.postgres
import sealmq.postgres
import sqlalchemy
from conftest import enter
from opentelemetry.sdk.trace import TracerProvider
from sqlalchemy import event, orm

SECRET = "secret"  # A traceback shows this name, and not the value.


class Level(str, enum.Enum):
    HIGH = "high"


class Base(orm.DeclarativeBase):
    pass


class Charge(Base):
    __tablename__ = "charges"
    id: orm.Mapped[str] = orm.mapped_column(primary_key=True)


def read_samples():
    text = Path(os.environ["MESSAGES"]).read_text()
    return json.loads(re.sub(r"\{(.)\*(\d+)\}", lambda found: found[1] * int(found[2]), text))


def list_losses(caplog):
    """Return and forget the levels of the reports about sends that nobody has committed or rolled back."""
    levels = [record.levelname for record in caplog.records if "were not sent" in record.getMessage()]
    caplog.clear()
    return levels


async def test_text_and_bytes_are_stored_unchanged_and_only_by_a_commit(site, read_value):
    texts = ["", json.dumps({"path": "C:\\new\\table", "text": '"ä"\n?'}), "\\x00 %s :a $1 ä\0"]
    async with site.transact() as db:
        for body in [*texts, b"\0\xff", bytearray(b"\\"), memoryview(b"abc")[::2]]:
            await site.send(db, "a", body)
    with suppress(KeyError):
        async with site.transact() as db:
            await site.send(db, "a", "undone")
            raise KeyError
    stored = read_value("SELECT array_agg(body ORDER BY id) FROM sealmq.outbox")
    assert stored == [text.encode() for text in texts] + [b"\0\xff", b"\\", b"ac"]


async def test_options_become_columns(site, read_value):
    async with site.transact() as db:
        await site.send(db, "a", "", order_key="k", content_type="a/b", headers={"note": '"ä"?'}, ttl=None)
        await site.send(db, "b.>", "", delay=1.5, ttl=timedelta(days=400), priority=Level.HIGH)
    rows = read_value("""SELECT string_agg(concat_ws(' ', destination, order_key, content_type, headers->>'note', delay,
        ttl, priority), ', ' ORDER BY id) FROM sealmq.outbox""")
    assert rows == 'a k a/b "ä"?, b.> 00:00:01.5 9600:00:00 high'


async def test_errors_name_their_cause_and_quote_no_content(site, count_rows, caplog):
    caplog.set_level(logging.INFO, "sqlalchemy.engine")
    for expected, statement, changes in [
        ("^bad_request.*destination must be", None, {"destination": "Orders"}),
        ("^bad_request.*ttl must be", None, {"ttl": 1}),
        ("^bad_request.*delay must be", None, {"delay": 1e308}),
        ("^bad_request.*constraint", "ALTER TABLE sealmq.outbox ADD CHECK (false)", {}),
        ("^bad_request.*NUL", None, {"headers": {"note": SECRET + "\0"}}),
        ("^bad_request.*Unicode", None, {"body": SECRET + "\ud800"}),
        ("^config.*sealmq outbox init --schema other", None, {"schema": "other"}),
        ("^config.*--app-role", "SET LOCAL ROLE pg_monitor", {}),
        ("read-only", "SET TRANSACTION READ ONLY", {}),
        ("json.dumps", None, {"body": {SECRET: 1}}),
        ("header must be a str", None, {"headers": {"note": 1}}),
        ("unexpected keyword", None, {"key": "k"}),
    ]:
        with pytest.raises(Exception, match=expected) as raised:
            async with site.transact() as db:
                await site.run(db, statement or "SELECT 1")
                await site.send(db, **{"destination": "a", "body": SECRET, "headers": {"note": SECRET}, **changes})
        told = "".join(traceback.format_exception(raised.value)) + caplog.text
        assert SECRET not in told and SECRET.encode().hex() not in told
    assert count_rows() == [0, 0, 0]


async def test_a_pool_and_a_database_of_the_wrong_kind_are_refused(site, count_rows):
    with pytest.raises(sealmq.InvalidRequestError, match="not in a transaction"):
        await site.send(site.pool, "a", "")
    with pytest.raises(TypeError, match="psycopg 3, SQLAlchemy or Django"):
        await site.send(site.url, "a", "")
    async with site.transact() as db:
        with pytest.raises(TypeError, match=f"use {site.calls.__name__}$"):
            (sealmq.postgres if site.is_async else sealmq.aio.postgres).send(db, "a", "")
    assert count_rows() == [0, 0, 0]


@pytest.mark.only("autocommit")
async def test_autocommit_mode_is_refused_even_after_handle_once(site, count_rows):
    await site.handle_once(await site.receive(), lambda db: site.send(db, "a", "committed"))
    async with site.connect() as pooled:
        for db in [pooled, site.source]:
            await site.run(pooled, "SELECT 1")
            with pytest.raises(sealmq.InvalidRequestError, match="not in a transaction"):
                await site.send(db, "a", "alone")
    assert count_rows() == [1, 0, 1]


@pytest.mark.only("psycopg, connection", "async")
async def test_a_pipeline_is_no_transaction(site, count_rows):
    db = site.source
    async with AsyncExitStack() as stack:
        await enter(stack, db.pipeline())
        await db.execute("SELECT 1")
        with pytest.raises(sealmq.InvalidRequestError, match="not in a transaction"):
            await site.send(db, "a", "alone")
        await site.handle_once(await site.receive(), lambda db: site.send(db, "a", "committed"))
    assert count_rows() == [1, 0, 1]


@pytest.mark.only("SQLAlchemy+psycopg, connection")
async def test_another_database_is_refused(site):
    engine = sqlalchemy.create_engine("sqlite://")
    with engine.begin() as db, pytest.raises(sealmq.ConfigError, match="sqlite"):
        await site.send(db, "a", "")
    with pytest.raises(sealmq.ConfigError, match="sqlite"):
        await site.handle_once(await site.receive(), site.send, engine)


async def test_the_current_trace_continues_as_far_as_there_is_room(site, read_value):
    own = "00-" + "1" * 32 + "-" + "2" * 16 + "-01"
    with TracerProvider().get_tracer("test").start_as_current_span("request") as span:
        async with site.transact() as db:
            for headers in [None, {"note": "x" * 949}, {"note": "x" * 950}, {"traceparent": own}]:
                await site.send(db, "a", "", headers=headers)
    mailbox = await site.fill_mailbox()
    await site.settle((await site.receive(mailbox)).ack())
    await site.settle(site.mq.send(mailbox, "", headers={"traceparent": own, "tracestate": "a=b"}))
    await site.deliver(lambda message: site.handle_once(message, lambda db: site.send(db, "a", "")), mailbox)
    traces = read_value("""SELECT array_agg(concat(substr(headers->>'traceparent', 4, 32), headers->>'tracestate')
        ORDER BY id) FROM sealmq.outbox""")
    current = f"{span.get_span_context().trace_id:032x}"
    assert traces == [current, current, "", "1" * 32, "1" * 32 + "a=b"]


async def test_an_invalid_message_leaves_the_transaction_intact(site, count_rows):
    samples = read_samples()

    async def send_sample(db, sample):
        times = {name: timedelta(milliseconds=sample[name]) for name in ("delay", "ttl") if name in sample}
        await site.send(db, **{"destination": "a", "body": ""} | sample | times)

    async with site.transact() as db:
        for cause, refused in [*samples["refused"].items(), ("body", [{"body": "\ud800"}])]:
            for sample in refused:
                with pytest.raises((sealmq.InvalidRequestError, TypeError), match=cause):
                    await send_sample(db, sample)
        for sample in samples["accepted"]:
            await send_sample(db, sample)
    assert count_rows() == [0, 0, len(samples["accepted"])]


async def test_a_send_works_in_another_schema_and_with_version_1(site, read_value):
    for schema, role in [(os.environ["ODD_SCHEMA"], "NONE"), ("version1", "app")]:
        async with site.transact() as db:
            await site.run(db, f"SET LOCAL ROLE {role}")
            await site.send(db, "z", "", order_key="ä😀", headers={"note": "ä😀"}, schema=schema)
        table = '"' + schema.replace('"', '""') + '".outbox'
        texts = read_value(f"DELETE FROM {table} WHERE destination = 'z' RETURNING order_key || (headers->>'note')")
        assert texts == "ä😀ä😀"


async def fail_send(site, statement, logged):
    """Check the server's log and the error of a send that fails after a statement."""
    log = Path(os.environ["SERVER_LOG"])
    start = log.stat().st_size
    with pytest.raises(Exception) as raised:  # noqa: B017  # Each driver has its own classes.
        async with site.transact() as db:
            with suppress(Exception):
                await site.run(db, statement)
            await site.send(db, "a", SECRET, headers={"note": SECRET})
    told = log.read_bytes()[start:].decode()
    assert logged in told
    told += "".join(traceback.format_exception(raised.value))
    assert SECRET not in told and SECRET.encode().hex() not in told


async def test_the_server_logs_no_content_of_a_failed_send(site):
    await fail_send(site, "ALTER TABLE sealmq.outbox RENAME TO absent", '"sealmq.outbox" does not exist')
    await fail_send(site, "SET LOCAL ROLE pg_monitor", "permission denied")
    await fail_send(site, "SET TRANSACTION READ ONLY", "read-only transaction")
    await fail_send(site, "SELECT 1/0", "transaction is aborted")
    take_next_id = """INSERT INTO sealmq.outbox (id, destination, body) OVERRIDING SYSTEM VALUE
        SELECT nextval('sealmq.outbox_id_seq') + 1, 'a', ''"""
    await fail_send(site, take_next_id, "duplicate key")


@pytest.mark.only("SQLAlchemy+psycopg, ")
async def test_a_client_cursor_puts_no_content_into_the_log(site):
    kind = psycopg.AsyncClientCursor if site.is_async else psycopg.ClientCursor
    opened = []

    @event.listens_for(getattr(site.plain_engine, "sync_engine", site.plain_engine), "connect")
    def choose_cursor(_, entry):
        opened.append(entry.driver_connection)
        opened[-1].cursor_factory = kind

    await fail_send(site, "SET TRANSACTION READ ONLY", "read-only transaction")
    assert [connection.cursor_factory for connection in opened] == [kind]


@pytest.mark.only("psycopg2, engine")
async def test_psycopg2_says_where_it_cannot_copy(site, count_rows):
    with pytest.raises(sealmq.ConfigError, match="row-level security.*psycopg 3"):
        async with site.transact() as db:
            await site.run(db, "ALTER TABLE version1.outbox ENABLE ROW LEVEL SECURITY; SET LOCAL ROLE app")
            await site.send(db, "a", "", schema="version1")
    psycopg2.extensions.set_wait_callback(psycopg2.extras.wait_select)
    try:
        with pytest.raises(sealmq.ConfigError, match="green threads.*psycopg 3"):
            async with site.transact() as db:
                await site.send(db, "a", "")
    finally:
        psycopg2.extensions.set_wait_callback(None)
    assert count_rows() == [0, 0, 0]


@pytest.mark.only("psycopg2, engine")
async def test_psycopg2_follows_its_encoding_and_notices_a_lost_connection(site, read_value):
    with site.pool.connect() as db:
        db.connection.driver_connection.set_client_encoding("LATIN1")
        with pytest.raises(sealmq.InvalidRequestError, match="order_key"):
            await site.send(db, "a", "", order_key="😀")
        await site.send(db, "a", "", order_key="ä")
        db.commit()
        assert read_value("SELECT order_key FROM sealmq.outbox") == "ä"
        pid = db.connection.driver_connection.info.backend_pid
        while read_value(f"SELECT count(pg_terminate_backend(pid)) FROM pg_stat_activity WHERE pid = {pid}"):
            pass
        with pytest.raises(sqlalchemy.exc.DBAPIError):
            await site.send(db, "a", "")
        assert db.invalidated


@pytest.mark.only("SQLAlchemy")
async def test_a_close_reports_undecided_sends(site, count_rows, caplog):
    async def follow(steps):
        """Return the reports of the steps, and the number of all stored rows."""
        engine = site.plain_engine
        db = site.make_sessions(engine)() if site.has_sessions else await site.settle(engine.connect())
        for step in [*steps.split(), "close"]:
            if step == "send":
                await site.send(db, "a", "")
            elif step == "read":
                await site.run(db, "SELECT 1")
            elif step == "savepoint":
                savepoint = await site.settle(db.begin_nested())
            elif step in ("release", "undo"):
                await site.settle(savepoint.commit() if step == "release" else savepoint.rollback())
            else:
                await site.settle(getattr(db, step)())
        return list_losses(caplog), count_rows()[2]

    assert await follow("read commit send send") == (["ERROR"], 0)
    assert await follow("savepoint send release") == (["ERROR"], 0)
    assert await follow("savepoint send") == (["ERROR"], 0)
    assert await follow("send savepoint read undo") == (["ERROR"], 0)
    assert await follow("send rollback") == ([], 0)
    assert await follow("savepoint send rollback read") == ([], 0)
    assert await follow("send commit") == ([], 1)
    assert await follow("savepoint send release commit read") == ([], 2)
    assert await follow("savepoint send commit") == ([], 3)
    assert await follow("send commit send") == (["ERROR"], 4)
    assert await follow("read") == ([], 4)
    if site.has_sessions:
        assert await follow("savepoint send undo") == ([], 4)


@pytest.mark.only("SQLAlchemy+psycopg, sessionmaker, PgBouncer")
async def test_a_dropped_session_reports_its_sends_and_a_joined_one_does_not(site, count_rows, caplog):
    await site.send(site.source(), "a", "dropped")
    gc.collect()
    assert list_losses(caplog) == ["ERROR"]
    for mode, losses in [("rollback_only", []), ("create_savepoint", ["ERROR"])]:
        with site.pool.begin() as outer, orm.Session(outer, join_transaction_mode=mode) as session:
            await site.send(session, "a", mode)
        assert list_losses(caplog) == losses
    assert count_rows() == [0, 0, 1]


@pytest.mark.only("SQLAlchemy", "session")
@pytest.mark.parametrize("moment", ["before_flush", "after_flush", "after_flush_postexec", "before_commit"])
async def test_an_event_of_a_flush_can_send(site, count_rows, caplog, moment):
    db = site.make_sessions(site.plain_engine)()

    @event.listens_for(getattr(db, "sync_session", db), moment, once=True)
    def announce(session, *_):
        sealmq.postgres.send(session, "a", "")

    db.add(Charge(id="1"))
    await site.settle(db.commit())
    await site.settle(db.close())
    assert (count_rows(), list_losses(caplog)) == ([0, 1, 1], [])


@pytest.mark.only("SQLAlchemy", "session")
async def test_a_session_with_only_binds_needs_a_single_engine(site, count_rows):
    async def charge(db):
        db.add(Charge(id="1"))
        await site.send(db, "a", "")

    engine = site.plain_engine
    await site.handle_once(await site.receive(), charge, site.make_sessions(binds={Base: engine, Charge: engine}))
    several = site.make_sessions(binds={Base: engine, Charge: engine.execution_options(logging_token="other")})
    with pytest.raises(sealmq.ConfigError, match="2 engines"):
        await site.send(several(), "a", "")
    assert count_rows() == [1, 1, 1]
