"""The sending call."""

import enum
import json
import logging
import traceback
from contextlib import AsyncExitStack, suppress
from datetime import timedelta

import pytest
import sealmq.aio.postgres
import sealmq.postgres
import sqlalchemy
from conftest import enter
from opentelemetry.sdk.trace import TracerProvider

SECRET = "secret"  # A traceback shows this name, and not the value.


class Level(str, enum.Enum):
    HIGH = "high"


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
        ("^bad_request.*cannot store", None, {"delay": 1e18}),
        ("^bad_request.*NUL", None, {"headers": {"note": SECRET + "\0"}}),
        ("^bad_request.*Unicode", None, {"body": SECRET + "\ud800"}),
        ("^config.*sealmq outbox init", None, {"schema": "other"}),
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
