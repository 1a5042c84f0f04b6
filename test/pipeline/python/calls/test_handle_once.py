"""The receiving call."""

import asyncio
import gc
import io
import itertools
import os
import socket
import time
import unittest
from contextlib import suppress
from functools import partial
from types import SimpleNamespace

import psycopg
import pytest
import sealmq.aio.postgres
import sealmq.postgres
import sqlalchemy
from sqlalchemy import exc, orm
from sqlalchemy.ext import asyncio as orm_asyncio


class Base(orm.DeclarativeBase):
    pass


class Charge(Base):
    __tablename__ = "charges"
    id: orm.Mapped[str] = orm.mapped_column(primary_key=True)


async def charge(site, db):
    await site.run(db, "INSERT INTO charges VALUES (gen_random_uuid())")
    await site.send(db, "invoices", "paid")


async def test_a_message_takes_effect_once_also_in_another_schema(site, count_rows, read_value):
    message, odd = await site.receive(), os.environ["ODD_SCHEMA"]
    for schema in [None, None, odd, odd]:
        await site.handle_once(message, partial(charge, site), schema=schema)
    async with site.transact() as db:
        await site.send(db, "a", "", schema=odd)
    assert count_rows() == [1, 2, 2]
    assert read_value("SELECT key FROM sealmq.inbox") == message.inbox_key


async def test_another_body_under_a_known_key_is_never_tried_again(site, count_rows, read_value):
    mailbox = await site.fill_mailbox()
    await site.receive(mailbox)
    await site.settle(site.mq.send(mailbox, "refunded", idempotency_key="order-17"))
    refund, handler = await site.receive(mailbox), partial(charge, site)
    paid = SimpleNamespace(inbox_key=refund.inbox_key, inbox_tag="a" * 32)
    for copy in [paid, paid, SimpleNamespace(inbox_key=refund.inbox_key)]:
        await site.handle_once(copy, handler)
    with pytest.raises(sealmq.NeverAgain, match=r"^id_conflict"):
        await site.handle_once(refund, handler)
    read_value("DELETE FROM sealmq.inbox WHERE key LIKE '% % % %' RETURNING 1")
    await site.handle_once(refund, handler)
    assert count_rows() == [1, 1, 1]


async def test_a_transaction_that_cannot_commit_is_neither_recorded_nor_acknowledged(site, count_rows):
    async def raise_error(error):
        raise error

    endings = {
        "an error of the database": lambda db: site.run(db, "SELECT 1/0"),
        "COMMIT": lambda db: site.run(db, "COMMIT"),
        "ROLLBACK": lambda db: site.run(db, "ROLLBACK"),
        "a new transaction": lambda db: site.run(db, "ROLLBACK AND CHAIN"),
        "a commit that fails": lambda db: site.run(db, "INSERT INTO charges VALUES ('twice'), ('twice')"),
        "commit()": lambda db: site.settle(db.commit()),
        "rollback()": lambda db: site.settle(db.rollback()),
        "an error": lambda _: raise_error(KeyError()),
        "psycopg's Rollback": lambda _: raise_error(psycopg.Rollback()),
    }
    # psycopg refuses the two methods itself, so a handler that catches that error still has its transaction.
    harmless = ["an error", "psycopg's Rollback"] + (["commit()", "rollback()"] if site.driver == "psycopg" else [])

    async def handle(end, is_caught, db):
        await charge(site, db)
        with suppress(*[Exception] * is_caught):
            await end(db)

    for (name, end), is_caught in itertools.product(endings.items(), [False, True]):
        if not (is_caught and name in harmless):
            fate, error = await site.deliver(partial(site.handle_once, handler=partial(handle, end, is_caught)))
            assert (fate, count_rows()) == ("failed", [0, 0, 0]), (name, is_caught)
            assert "COMMIT" not in name or "leave the commit to handle_once" in error.hint
    fate, _ = await site.deliver(partial(site.handle_once, handler=partial(charge, site)))
    assert (fate, count_rows()) == ("acknowledged", [1, 1, 1])


async def test_a_lost_connection_is_not_acknowledged(site, count_rows):
    async def handle(db):
        await charge(site, db)
        with suppress(Exception):
            await site.run(db, "SELECT pg_terminate_backend(pg_backend_pid())")

    fate, _ = await site.deliver(partial(site.handle_once, handler=handle))
    assert (fate, count_rows()) == ("failed", [0, 0, 0])


async def test_a_savepoint_lets_the_handler_go_on_after_an_error(site, count_rows):
    async def handle(db):
        await site.run(db, "SAVEPOINT risky")
        with suppress(Exception):
            await site.run(db, "SELECT 1/0")
        await site.run(db, "ROLLBACK TO risky")
        await charge(site, db)

    await site.handle_once(await site.receive(), handle)
    assert count_rows() == [1, 1, 1]


async def test_a_nack_rolls_back_even_if_it_fails(site, count_rows):
    async def handle(message, delay, db):
        await charge(site, db)
        with suppress(TypeError):
            await site.settle(message.nack(delay=delay))

    for delay, expected in [(60, "postponed"), ("invalid", "failed")]:
        fate, _ = await site.deliver(lambda m, delay=delay: site.handle_once(m, partial(handle, m, delay)))
        assert (fate, count_rows()) == (expected, [0, 0, 0])


@pytest.mark.only("SQLAlchemy", "session")
async def test_a_session_writes_its_changes_before_a_send_and_before_the_commit(site, count_rows):
    async def handle(db):
        db.add(Charge(id="before"))
        await site.send(db, "a", "")
        assert not db.new
        db.add(Charge(id="after"))

    async def catch_failed_flush(db):
        db.add(Charge(id="\0"))
        with pytest.raises((exc.DBAPIError, ValueError)):
            await site.settle(db.flush())

    message = await site.receive()
    with pytest.raises((sealmq.InvalidRequestError, exc.InvalidRequestError)):
        await site.handle_once(message, catch_failed_flush)
    await site.handle_once(message, handle)
    assert count_rows() == [1, 2, 1]


async def test_errors_name_their_cause(site, count_rows):
    message, handler = await site.receive(), partial(charge, site)
    async with site.transact() as db:
        await site.run(db, "INSERT INTO charges VALUES ('own')")
        with pytest.raises(sealmq.InvalidRequestError, match="already open"):
            await site.handle_once(message, handler, db)
    with pytest.raises(sealmq.ConfigError, match="sealmq outbox init --schema other"):
        await site.handle_once(message, handler, schema="other")
    with pytest.raises(sealmq.InvalidRequestError, match="isolation must be"):
        await site.handle_once(message, handler, isolation="x; DROP")
    with pytest.raises(TypeError, match="unexpected keyword"):
        await site.handle_once(message, handler, isolation_level="serializable")
    with pytest.raises(TypeError, match="a message"):
        await site.handle_once(None, handler)
    assert count_rows() == [0, 1, 0]


@pytest.mark.only("SQLAlchemy+psycopg, sessionmaker, PgBouncer")
async def test_a_session_that_would_join_an_open_transaction_is_refused(site):
    with site.pool.begin() as connection, pytest.raises(sealmq.InvalidRequestError, match="already open"):
        await site.handle_once(await site.receive(), partial(charge, site), orm.Session(connection))


@pytest.mark.only("SQLAlchemy", "session")
async def test_only_a_test_may_use_a_session_inside_an_outer_transaction(site, count_rows, monkeypatch, caplog):
    async def commit_early(db):
        await charge(site, db)
        await site.settle(db.commit())

    async def fail(db):
        await charge(site, db)
        raise KeyError

    message, handler = await site.receive(), partial(charge, site)
    connection = await site.settle(site.plain_engine.connect())
    outer = await site.settle(connection.begin())
    session = site.make_sessions(connection, join_transaction_mode="create_savepoint")()
    with pytest.raises(KeyError):
        await site.handle_once(message, fail, session)
    for _ in range(2):
        await site.handle_once(message, handler, session, isolation="serializable")
    assert await site.run(connection, "SELECT count(*) FROM charges") == 1
    with pytest.raises(sealmq.InvalidRequestError, match="has failed or has ended"):
        await site.handle_once(await site.receive(), commit_early, session)
    monkeypatch.delenv("PYTEST_CURRENT_TEST")
    with pytest.raises(sealmq.InvalidRequestError, match="already open"):
        await site.handle_once(message, handler, session)
    if not site.is_async:
        case = unittest.FunctionTestCase(lambda: sealmq.postgres.handle_once(session, message, print))
        assert unittest.TextTestRunner(io.StringIO()).run(case).wasSuccessful()
        gc.collect()
    monkeypatch.undo()
    for end in (session.close, outer.rollback, connection.close):
        await site.settle(end())
    assert count_rows() == [0, 0, 0]
    assert "were not sent" not in caplog.text


async def test_work_that_has_not_run_is_not_committed(site, count_rows):
    async def handle_later(db):
        await charge(site, db)

    async def forget_await(db):
        return handle_later(db)

    def generate(db):
        yield db

    message = await site.receive()
    for handler in [lambda _: None, forget_await] if site.is_async else [handle_later, lambda db: handle_later(db)]:
        for wrong in (handler, generate):
            with pytest.raises(TypeError, match="the handler"):
                await site.settle(site.calls.handle_once(site.source, message, wrong))
    with pytest.raises(TypeError, match=f"use {site.calls.__name__}$"):
        (sealmq.postgres if site.is_async else sealmq.aio.postgres).handle_once(site.source, message, print)
    assert count_rows() == [0, 0, 0]


async def test_a_locked_key_postpones_its_message(site, count_rows, caplog):
    for isolation in ["read committed", "repeatable read", "serializable"]:
        mailbox = await site.fill_mailbox()
        first = await site.receive(mailbox)
        await site.settle(first.nack(release=True))
        caplog.clear()
        with psycopg.connect(os.environ["DATABASE_URL"]) as other:
            other.execute("INSERT INTO sealmq.inbox (key) VALUES (%s)", [first.inbox_key])
            handle = partial(site.handle_once, handler=partial(charge, site), isolation=isolation)
            fate, error = await site.deliver(handle, mailbox)
        assert (fate, error.seconds) == ("postponed", 10)
        assert "locked its inbox key" in caplog.text
    assert count_rows() == [3, 0, 0]


async def test_an_outage_of_the_database_postpones_the_message(site, count_rows, read_value, caplog):
    read_value("""SELECT 1; CREATE FUNCTION fail() RETURNS trigger LANGUAGE plpgsql AS $$
        BEGIN RAISE 'the disk is full' USING ERRCODE = '53100'; END $$;
        CREATE TRIGGER fail BEFORE INSERT ON sealmq.inbox EXECUTE FUNCTION fail()""")
    handle = partial(site.handle_once, handler=partial(charge, site))
    try:
        fate, error = await site.deliver(handle)
    finally:
        read_value("SELECT 1; DROP FUNCTION fail CASCADE")
    assert (fate, error.seconds) == ("postponed", 10)
    assert "the disk is full" in caplog.text and "billing." not in caplog.text
    assert (await site.deliver(partial(handle, schema="other")))[0] == "failed"
    assert count_rows() == [0, 0, 0]


@pytest.mark.only("SQLAlchemy")
async def test_an_engine_that_cannot_connect_postpones_the_message(site, caplog):
    create = orm_asyncio.create_async_engine if site.is_async else sqlalchemy.create_engine
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        engine = create(site.pool.url.set(host="127.0.0.1", port=unused.getsockname()[1]))
        with pytest.raises(sealmq.NotNow):
            await site.handle_once(await site.receive(), partial(charge, site), engine)
    assert "database cannot be used" in caplog.text
    with pytest.raises(exc.UnboundExecutionError):
        await site.handle_once(await site.receive(), partial(charge, site), site.make_sessions())


@pytest.mark.only("psycopg, pool")
async def test_a_pool_without_a_free_connection_postpones_the_message(site, caplog):
    handle = partial(site.handle_once, handler=partial(charge, site))
    async with site.connect(), site.connect():
        if site.is_async:
            assert (await site.deliver(handle, time_limit=1))[0] == "postponed"
        site.pool.timeout = 0.1
        assert (await site.deliver(handle))[0] == "postponed"
    assert "PoolTimeout" in caplog.text


SETTINGS = """SELECT concat_ws(', ', current_setting('lock_timeout'), current_setting('transaction_isolation'),
    ceil(extract(epoch FROM CAST(current_setting('idle_in_transaction_session_timeout') AS interval)) / 60))"""


async def test_the_handler_has_no_short_lock_timeout_and_may_be_idle_for_its_limit_and_grace(site):
    seen = []

    async def read_settings(db):
        seen.append(await site.run(db, SETTINGS))

    handle = partial(site.handle_once, handler=read_settings)
    await site.deliver(partial(handle, isolation="serializable"), time_limit=300, grace=120)
    await site.deliver(handle, time_limit=300, grace=120, own_process=True)
    await site.deliver(handle)
    assert seen == ["0, serializable, 7", "0, read committed, 7", "0, read committed, 0"]


@pytest.mark.only("psycopg, pool, autocommit")
async def test_the_database_ends_the_transaction_of_a_job_that_hangs(site, count_rows, read_value):
    async def hang(db):
        await charge(site, db)
        give_up = time.monotonic() + 60
        while read_value("SELECT count(*) FROM pg_stat_activity WHERE state = 'idle in transaction'"):
            assert time.monotonic() < give_up
            time.sleep(0.1)

    ended = asyncio.get_running_loop().create_future()

    async def handle(message):
        try:
            await site.handle_once(message, hang)
        except Exception as error:
            ended.get_loop().call_soon_threadsafe(ended.set_result, error)
            raise

    with suppress(sealmq.UnavailableError):  # The worker ends if the sidecar is faster than the database.
        await site.deliver(handle, time_limit=1, grace=1)
    assert "has failed or has ended" in str(await asyncio.wait_for(ended, 90))
    assert count_rows() == [0, 0, 0]


@pytest.mark.only("async")
async def test_a_time_limit_cancels_a_statement_and_rolls_back(site, count_rows):
    async def hang(db):
        await charge(site, db)
        await site.run(db, "SELECT pg_sleep(60)")

    fate, error = await site.deliver(partial(site.handle_once, handler=hang), time_limit=0.5)
    assert (fate, type(error), count_rows()) == ("failed", asyncio.CancelledError, [0, 0, 0])


@pytest.mark.only("async", "pool")
async def test_a_cancellation_at_any_moment_leaves_psycopgs_pool_usable(site, count_rows):
    await cancel_at_each_moment(site, count_rows)


@pytest.mark.only("async", "SQLAlchemy")
async def test_a_cancellation_at_any_moment_leaves_sqlalchemy_usable(site, count_rows):
    await cancel_at_each_moment(site, count_rows)


@pytest.mark.only("psycopg, connection", "async")
async def test_a_cancellation_at_any_moment_leaves_a_connection_idle_or_closed(site):
    for moment in itertools.count():
        message, db = await site.receive(), await psycopg.AsyncConnection.connect(site.url)
        task = asyncio.ensure_future(CancelledAt(moment, site.handle_once(message, partial(charge, site), db)))
        await asyncio.wait([task])
        state = db.info.transaction_status.name
        await db.close()
        assert state in ("IDLE", "UNKNOWN")
        if not task.cancelled():
            break
    task.result()
    assert moment > 2


@pytest.mark.only("async")
async def test_two_jobs_cannot_share_a_connection_or_a_session(site, count_rows):
    messages = [await site.receive(), await site.receive()]
    async with site.connect() as db:
        shared = db() if site.kind == "scoped session" else db
        calls = [site.handle_once(message, partial(charge, site), shared) for message in messages]
        first, second = await asyncio.gather(*calls, return_exceptions=True)
    assert first is None and "already open" in str(second)
    assert count_rows() == [1, 1, 1]


async def cancel_at_each_moment(site, count_rows):
    """Cancel the call at its first wait, then at its second, and so on, until it has succeeded."""
    await site.handle_once(await site.receive(), partial(charge, site))
    message = await site.receive()
    for moment in itertools.count():
        await site.handle_once(await site.receive(), partial(charge, site))  # It opens a connection if there is none.
        task = asyncio.ensure_future(CancelledAt(moment, site.handle_once(message, partial(charge, site))))
        await asyncio.wait([task])
        if not task.cancelled():
            break
    task.result()
    await site.handle_once(message, partial(charge, site))
    assert moment > 2
    assert count_rows() == [moment + 3] * 3


class CancelledAt:
    """Awaits a coroutine, and cancels the task when that waits for the nth time."""

    def __init__(self, moment, coroutine):
        self._moment, self._coroutine = moment, coroutine

    def __await__(self):
        resume = partial(self._coroutine.send, None)
        for count in itertools.count():
            try:
                waiting = resume()
            except StopIteration:
                return
            if count == self._moment:
                asyncio.current_task().cancel()
            try:
                resume = partial(self._coroutine.send, (yield waiting))
            except BaseException as error:
                resume = partial(self._coroutine.throw, error)
